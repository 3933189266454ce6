//! Parses the machines of a role on a command line, such as `192.0.2.11-13,gpu-1=192.0.2.31`.

use std::net::IpAddr;
use std::str::FromStr;

use quorate_proto::NodeName;
use quorate_proto::goal::NODES;

use crate::spec::parser::ranges;

/// One item of a list: an address, a range of addresses, or `NAME=ADDRESS`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Machines {
    /// Only a single address has one.
    pub(crate) name: Option<NodeName>,
    pub(crate) addresses: Vec<IpAddr>,
}

impl FromStr for Machines {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let Some((name, address)) = text.trim().split_once('=') else {
            return Ok(Self { name: None, addresses: range(text.trim())? });
        };
        let name = NodeName::try_from(name).map_err(|error| error.to_string())?;
        Ok(Self { name: Some(name), addresses: vec![parse(address)?] })
    }
}

fn parse(text: &str) -> Result<IpAddr, String> {
    text.parse().map_err(|_syntax| {
        format!(
            "{text:?} is not an IP address; write 192.0.2.11, 192.0.2.11-13 or NAME=192.0.2.11, \
             with commas between several"
        )
    })
}

/// Expands `192.0.2.11-13`, `192.0.2.11-192.0.2.13` or `192.0.2.[11-13]`.
fn range(text: &str) -> Result<Vec<IpAddr>, String> {
    if text.contains('[') {
        let all = ranges::names(text).map_err(|error| error.to_string())?;
        return all.iter().map(|address| parse(address)).collect();
    }
    let halves = text.split_once('-').filter(|(first, _)| first.parse::<IpAddr>().is_ok());
    let Some((start, end)) = halves else { return Ok(vec![parse(text)?]) };
    let prefix = start.trim_end_matches(|letter| !['.', ':'].contains(&letter));
    let last = end.parse().or_else(|_part| parse(&format!("{prefix}{end}")))?;
    let first = parse(start)?;
    if last < first || last.is_ipv4() != first.is_ipv4() {
        return Err(format!("{last} does not come after {first}"));
    }
    let all = (0..=NODES).map_while(|step| ranges::later(first, step).filter(|it| *it <= last));
    let all = Vec::from_iter(all);
    if all.len() > NODES {
        return Err(format!("the range has more than {NODES} addresses, the limit for nodes"));
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn range_has_three_spellings() {
        let three = ["192.0.2.9", "192.0.2.10", "192.0.2.11"].map(|it| parse(it).unwrap());
        for text in ["192.0.2.9-11", "192.0.2.9-192.0.2.11", "192.0.2.[9-11]"] {
            assert_eq!(range(text).unwrap(), three, "{text}");
        }
        assert_eq!(range("fd00::9-b").unwrap().len(), 3);
        assert_eq!(range("10.0.0.255-10.0.1.1").unwrap().len(), 3);
    }

    #[test]
    fn invalid_item_is_rejected() {
        for text in
            ["", "cp-1", "10.0.0.9-8", "10.0.0.9-256", "10.0.0.1-::2", "10.0.0.1-11.0.0.1", "A=::1"]
        {
            assert!(text.parse::<Machines>().is_err(), "{text}");
        }
    }
}
