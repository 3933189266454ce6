//! The size, the quota and the alarms of etcd's database.

use serde::{Deserialize, Serialize};

/// The database of a member of etcd, as that member reports it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct EtcdDatabase {
    /// The ID of the member.
    pub member: u64,
    /// The version of etcd, such as `3.6.5`.
    pub version: String,
    pub revision: i64,
    pub has_leader: bool,
    /// The size of the file, which counts for the quota.
    pub bytes: u64,
    /// The part of the file that a defragmentation leaves.
    pub used_bytes: u64,
    /// `None` if it is unknown, and `u64::MAX` without a limit.
    pub quota_bytes: Option<u64>,
    /// The alarms of the whole cluster, such as `NOSPACE`.
    pub alarms: Vec<String>,
}

impl EtcdDatabase {
    /// The alarm with which etcd rejects writes, after a member has reached its quota.
    pub const NOSPACE: &str = "NOSPACE";
    /// The argument of etcd that sets the quota.
    pub const QUOTA: &str = "quota-backend-bytes";
    /// The quota if none is set, in bytes.
    pub const DEFAULT_QUOTA: u64 = 2 << 30;

    /// Returns whether etcd rejects writes until its alarm is disarmed.
    pub fn is_full(&self) -> bool {
        self.alarms.iter().any(|alarm| alarm == Self::NOSPACE)
    }

    /// Returns the quota in bytes for a value of [`Self::QUOTA`]. A negative one disables it.
    pub fn quota_of(argument: Option<&str>) -> u64 {
        match argument.and_then(|text| text.parse::<i64>().ok()) {
            None | Some(0) => Self::DEFAULT_QUOTA,
            Some(bytes) => u64::try_from(bytes).unwrap_or(u64::MAX),
        }
    }
}
