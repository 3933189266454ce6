//! Expands ranges: `worker-[1-50]` is fifty names, `10.0.1.[1-50]` fifty addresses.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::ops::RangeInclusive;

use quorate_proto::goal::NODES;

/// The address of a node, and the one of the other family.
pub(in crate::spec) type Addresses = (IpAddr, Option<IpAddr>);

/// More than any name in DNS with a range.
const LONGEST: usize = 512;

/// Why a range cannot be expanded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(in crate::spec) enum RangeError {
    #[error("invalid range in {0:?}")]
    Brackets(String),
    #[error("the range in {0:?} is reversed")]
    Backwards(String),
    #[error("the range in {text:?} has {count} elements, the limit is {NODES}")]
    Long { text: String, count: u64 },
    #[error("a name or an address with a range has more than {LONGEST} bytes")]
    Large,
    #[error("{0:?} is not an IP address")]
    Address(String),
    #[error("{names} names, but {addresses} addresses")]
    Lengths { names: usize, addresses: usize },
    #[error("there are fewer than {count} addresses after {first}")]
    Overflow { first: IpAddr, count: usize },
    #[error("{0} and {1} are of the same family")]
    Families(IpAddr, IpAddr),
}

/// Returns the names of a text with or without a range, in order.
pub(in crate::spec) fn names(text: &str) -> Result<Vec<String>, RangeError> {
    let Some(Range { before, numbers, width, after }) = range(text)? else {
        return Ok(vec![text.to_owned()]);
    };
    Ok(numbers.map(|number| format!("{before}{number:0width$}{after}")).collect())
}

/// Returns how many names a text has, without expanding it. An invalid range counts as one.
pub(in crate::spec) fn count(text: &str) -> usize {
    range(text).ok().flatten().map_or(1, |range| range.numbers.size_hint().0)
}

struct Range<'a> {
    before: &'a str,
    numbers: RangeInclusive<u64>,
    width: usize,
    after: &'a str,
}

fn range(text: &str) -> Result<Option<Range<'_>>, RangeError> {
    let Some((before, rest)) = text.split_once('[') else {
        return if text.contains(']') { Err(brackets(text)) } else { Ok(None) };
    };
    if text.len() > LONGEST {
        return Err(RangeError::Large);
    }
    let (bounds, after) = rest.split_once(']').ok_or_else(|| brackets(text))?;
    let (from, to) = bounds.split_once('-').ok_or_else(|| brackets(text))?;
    if after.contains(['[', ']']) {
        return Err(brackets(text));
    }
    let (first, last) = (bound(from, text)?, bound(to, text)?);
    if last < first {
        return Err(RangeError::Backwards(text.to_owned()));
    }
    let count = last - first + 1;
    if usize::try_from(count).map_or(true, |count| count > NODES) {
        return Err(RangeError::Long { text: text.to_owned(), count });
    }
    let width = if from.starts_with('0') { from.len() } else { 0 };
    Ok(Some(Range { before, numbers: first..=last, width, after }))
}

/// Returns the address of each of `count` nodes and, if the text has two, separated by a comma, the
/// one of the other family.
pub(in crate::spec) fn node_addresses(
    text: &str,
    count: usize,
) -> Result<Vec<Addresses>, RangeError> {
    let Some((first, second)) = text.split_once(',') else {
        return Ok(addresses(text, count)?.into_iter().map(|first| (first, None)).collect());
    };
    let second = addresses(second.trim(), count)?;
    let pairs = addresses(first.trim(), count)?.into_iter().zip(second).map(|(first, second)| {
        let differ = first.is_ipv4() != second.is_ipv4();
        if differ { Ok((first, Some(second))) } else { Err(RangeError::Families(first, second)) }
    });
    pairs.collect()
}

/// Returns one address for each of `count` names: from a range of the same length, or counted up
/// from the first.
fn addresses(text: &str, count: usize) -> Result<Vec<IpAddr>, RangeError> {
    let parse = |text: &String| text.parse().ok().ok_or_else(|| RangeError::Address(text.clone()));
    let written: Vec<IpAddr> = names(text)?.iter().map(parse).collect::<Result<_, _>>()?;
    match &written[..] {
        [first] if !text.contains('[') => (0..count)
            .map(|step| later(*first, step).ok_or(RangeError::Overflow { first: *first, count }))
            .collect(),
        _ if written.len() == count => Ok(written),
        _ => Err(RangeError::Lengths { names: count, addresses: written.len() }),
    }
}

pub(in crate::spec) fn later(first: IpAddr, step: usize) -> Option<IpAddr> {
    Some(match first {
        IpAddr::V4(ip) => {
            Ipv4Addr::from(u32::from(ip).checked_add(u32::try_from(step).ok()?)?).into()
        }
        IpAddr::V6(ip) => {
            Ipv6Addr::from(u128::from(ip).checked_add(u128::try_from(step).ok()?)?).into()
        }
    })
}

fn brackets(text: &str) -> RangeError {
    RangeError::Brackets(text.to_owned())
}

/// Parses a bound of at most nine digits, which cannot overflow.
fn bound(digits: &str, text: &str) -> Result<u64, RangeError> {
    let plain = (1..=9).contains(&digits.len()) && digits.bytes().all(|b| b.is_ascii_digit());
    let number = if plain { digits.parse().ok() } else { None };
    number.ok_or_else(|| brackets(text))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn range_keeps_leading_zeros() {
        assert_eq!(names("w-[8-10].x").unwrap(), ["w-8.x", "w-9.x", "w-10.x"]);
        assert_eq!(names("w[08-10]").unwrap(), ["w08", "w09", "w10"]);
        assert_eq!(names("w[0-1]").unwrap(), ["w0", "w1"]);
        assert_eq!(names("cp-1").unwrap(), ["cp-1"]);
    }

    #[test]
    fn invalid_range_is_refused() {
        for bad in ["w-[1-2", "w-]1-2[", "w-[12]", "w-[1-]", "w-[a-b]", "w-[1-2]-[1-2]", "w-[1--2]"]
        {
            assert_eq!(names(bad), Err(brackets(bad)));
        }
        assert!(matches!(names("w-[3-1]"), Err(RangeError::Backwards(_))));
        assert!(matches!(names("w-[1-5001]"), Err(RangeError::Long { count: 5001, .. })));
        assert!(matches!(names("w-[1-999999999]"), Err(RangeError::Long { .. })));
        assert!(matches!(names("w-[1-9999999999]"), Err(RangeError::Brackets(_))));
    }

    #[test]
    fn addresses_are_expanded() {
        let two = ["10.0.0.255", "10.0.1.0"].map(|ip| ip.parse::<IpAddr>().unwrap());
        assert_eq!(addresses("10.0.0.255", 2).unwrap(), two);
        assert_eq!(addresses("10.0.[1-2].7", 2).unwrap().len(), 2);
        let lengths = RangeError::Lengths { names: 3, addresses: 2 };
        assert_eq!(addresses("10.0.0.[1-2]", 3), Err(lengths));
        assert!(matches!(addresses("255.255.255.255", 2), Err(RangeError::Overflow { .. })));
        assert!(matches!(addresses("10.0.0.[255-256]", 2), Err(RangeError::Address(_))));
        assert!(matches!(addresses("node.example", 1), Err(RangeError::Address(_))));
    }

    #[test]
    fn second_address_is_of_the_other_family() {
        let both = node_addresses("10.0.0.[1-2], fd00::1", 2).unwrap();
        let second = both.iter().map(|(_, second)| second.unwrap().to_string());
        assert_eq!(second.collect::<Vec<_>>(), ["fd00::1", "fd00::2"]);
        let same = node_addresses("10.0.0.1,10.0.1.1", 1);
        assert!(matches!(same, Err(RangeError::Families(..))));
        let three = node_addresses("10.0.0.1,fd00::1,fd01::1", 1);
        assert!(matches!(three, Err(RangeError::Address(_))));
    }

    proptest! {
        #[test]
        fn range_has_each_number_once(first in 0_u64..5000, length in 1_u64..200) {
            let last = first + length - 1;
            let all = names(&format!("n[{first}-{last}]")).unwrap();
            let numbers: Vec<u64> = all.iter().map(|name| name.trim_start_matches('n').parse().unwrap()).collect();
            prop_assert_eq!(numbers, (first..=last).collect::<Vec<_>>());
        }

        #[test]
        fn range_never_panics(text in "[\\[\\]0-9a-z.:-]{0,20}") {
            let _ = names(&text).is_ok() || node_addresses(&text, 3).is_ok();
        }
    }
}
