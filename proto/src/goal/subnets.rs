//! The subnets of pods and of Services.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::str::FromStr;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

/// Why a text names no subnets.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SubnetsError {
    #[error("{0:?} is not a network")]
    Network(String),
    #[error("{0} and {1} are of the same family")]
    Families(IpNet, IpNet),
}

/// A subnet or, in a dual-stack cluster, one of each address family. Written as in Kubernetes:
/// `10.244.0.0/16,fd00:244::/56`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Subnets {
    /// Of the family of the nodes' first addresses. Services use it by default.
    pub first: IpNet,
    pub second: Option<IpNet>,
}

impl Subnets {
    /// Returns each subnet.
    pub fn iter(&self) -> impl Iterator<Item = IpNet> {
        std::iter::once(self.first).chain(self.second)
    }

    /// Returns an address in the first subnet by its number. In the subnet of services kubeadm uses
    /// 1 for the API and 10 for the cluster's DNS.
    pub fn address(&self, number: u8) -> IpAddr {
        match self.first.network() {
            IpAddr::V4(base) => Ipv4Addr::from(u32::from(base).wrapping_add(number.into())).into(),
            IpAddr::V6(base) => Ipv6Addr::from(u128::from(base).wrapping_add(number.into())).into(),
        }
    }
}

impl From<IpNet> for Subnets {
    fn from(first: IpNet) -> Self {
        Self { first, second: None }
    }
}

impl FromStr for Subnets {
    type Err = SubnetsError;

    fn from_str(text: &str) -> Result<Self, SubnetsError> {
        let net =
            |text: &str| network(text.trim()).ok_or_else(|| SubnetsError::Network(text.to_owned()));
        let Some((first, second)) = text.split_once(',') else { return net(text).map(Self::from) };
        let (first, second): (IpNet, IpNet) = (net(first)?, net(second)?);
        if first.addr().is_ipv4() == second.addr().is_ipv4() {
            return Err(SubnetsError::Families(first, second));
        }
        Ok(Self { first, second: Some(second) })
    }
}

/// Reads one subnet. An octet with leading zeros is decimal, as it is for Kubernetes. ipnet rejects
/// it, but a stored specification may have one.
fn network(text: &str) -> Option<IpNet> {
    text.parse().ok().or_else(|| {
        let (address, length) = text.split_once('/')?;
        let octet = |digits: &str| {
            let is_octet = digits.len() <= 3 && digits.bytes().all(|byte| byte.is_ascii_digit());
            digits.parse::<u8>().ok().filter(|_| is_octet)
        };
        let octets = address.split('.').map(octet).collect::<Option<Vec<_>>>()?;
        let address = Ipv4Addr::from(<[u8; 4]>::try_from(octets).ok()?);
        format!("{address}/{length}").parse().ok()
    })
}

impl TryFrom<String> for Subnets {
    type Error = SubnetsError;

    fn try_from(text: String) -> Result<Self, SubnetsError> {
        text.parse()
    }
}

impl From<Subnets> for String {
    fn from(subnets: Subnets) -> Self {
        subnets.to_string()
    }
}

impl fmt::Display for Subnets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.first)?;
        self.second.iter().try_for_each(|second| write!(f, ",{second}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subnets_are_written_as_in_kubernetes() {
        for text in ["10.244.0.0/16", "10.244.0.0/16,fd00:244::/56", "fd00:10::/112"] {
            assert_eq!(text.parse::<Subnets>().unwrap().to_string(), text);
        }
    }

    #[test]
    fn leading_zeros_are_decimal() {
        let subnets: Subnets = "010.096.0.00/12,fd00:10::/112".parse().unwrap();
        assert_eq!(subnets.to_string(), "10.96.0.0/12,fd00:10::/112");
        for bad in ["10.0096.0.0/12", "10.+96.0.0/12", "10.096.0/12", "10.096.0.0/33"] {
            assert!(matches!(bad.parse::<Subnets>(), Err(SubnetsError::Network(_))), "{bad}");
        }
    }

    #[test]
    fn more_than_one_subnet_a_family_is_refused() {
        let two = "10.244.0.0/16,10.245.0.0/16".parse::<Subnets>();
        assert!(matches!(two, Err(SubnetsError::Families(..))));
        for bad in ["", "10.244.0.0", "10.244.0.0/16,", "10.244.0.0/16,fd00::/56,fd01::/56"] {
            assert!(matches!(bad.parse::<Subnets>(), Err(SubnetsError::Network(_))), "{bad}");
        }
    }
}
