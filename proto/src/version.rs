//! A released version of Kubernetes or etcd, such as v1.35.4.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// The text is not a released version.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a released version: write all three numbers, as in v1.35.4")]
pub struct VersionError(String);

/// A released version. Printed with a leading `v`, which is optional in input.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Version {
    pub major: u16,
    pub minor: u16,
    pub patch: u16,
}

impl Version {
    /// The supported minor versions of Kubernetes. Others are not tested.
    pub const MINORS: std::ops::RangeInclusive<u16> = 30..=38;

    /// Returns whether quorate supports this version of Kubernetes.
    pub fn supported(&self) -> bool {
        self.major == 1 && Self::MINORS.contains(&self.minor)
    }

    /// Returns the first patch version with which a cluster can be created, if this one is older.
    /// Before kubernetes/kubernetes#127491, kubeadm cannot continue an interrupted join of etcd.
    pub fn first_for_new_clusters(self) -> Option<Self> {
        let patch = match self.minor {
            30 => 6,
            31 => 2,
            _ => 0,
        };
        (self.patch < patch).then_some(Self { patch, ..self })
    }

    /// Returns whether a running component of Kubernetes can change to another version, which is at
    /// most this number of minor versions newer. Kubernetes supports no downgrade.
    pub fn can_change_to(self, wanted: Self, minors: u16) -> bool {
        let newer = wanted.minor.checked_sub(self.minor);
        wanted >= self && wanted.major == self.major && newer.is_some_and(|newer| newer <= minors)
    }

    /// Returns whether an API server of this version reads the data that one of another version has
    /// written: those of the same minor version, and of the one before.
    pub fn reads_data_of(self, other: Self) -> bool {
        self.minor.checked_sub(other.minor).is_some_and(|newer| newer <= 1)
    }
}

impl FromStr for Version {
    type Err = VersionError;

    fn from_str(text: &str) -> Result<Self, VersionError> {
        let error = || VersionError(text.to_owned());
        let mut parts = text.strip_prefix('v').unwrap_or(text).split('.');
        let mut part = || -> Option<u16> {
            let part = parts.next()?;
            let canonical = part == "0" || !part.starts_with(['0', '+']);
            if canonical { part.parse().ok() } else { None }
        };
        let (major, minor, patch) =
            (part().ok_or_else(error)?, part().ok_or_else(error)?, part().ok_or_else(error)?);
        if parts.next().is_some() { Err(error()) } else { Ok(Self { major, minor, patch }) }
    }
}

impl TryFrom<String> for Version {
    type Error = VersionError;

    fn try_from(text: String) -> Result<Self, VersionError> {
        text.parse()
    }
}

impl From<Version> for String {
    fn from(version: Version) -> Self {
        version.to_string()
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "v{}.{}.{}", self.major, self.minor, self.patch)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn minor_versions_change_one_after_the_other() {
        let changes = |found: &str, wanted: &str| {
            let [found, wanted] = [found, wanted].map(|it| it.parse::<Version>().unwrap());
            found.can_change_to(wanted, 1)
        };
        assert!(["v1.34.2", "v1.34.4", "v1.35.0"].iter().all(|it| changes("v1.34.2", it)));
        let others = ["v1.34.1", "v1.33.9", "v1.36.0", "v2.34.2"];
        assert!(!others.iter().any(|it| changes("v1.34.2", it)));
        assert!(changes("v1.30.0", "v1.31.4") && changes("v1.32.2", "v1.33.0"));
    }

    #[test]
    fn malformed_version_is_rejected() {
        assert_eq!("v1.35.4".parse::<Version>().unwrap().to_string(), "v1.35.4");
        assert_eq!("1.33.0".parse::<Version>().unwrap().to_string(), "v1.33.0");
        for bad in ["1.35", "v1.35.4.1", "v1.35.x", "v1.035.4", "", "latest", "v1.35.4-rc.1"] {
            assert!(bad.parse::<Version>().is_err(), "{bad}");
        }
    }
}
