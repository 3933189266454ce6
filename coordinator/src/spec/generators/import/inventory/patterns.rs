//! Expands the host patterns of an inventory, such as `rack[a:c]-node[01:20:2]:2222`.

use std::net::Ipv6Addr;

use super::{HOSTS, NAME_BYTES, beyond};
use crate::spec::generators::import::Invalid;

const LETTERS: &str = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ";

/// Returns the names of the hosts, and their SSH port.
pub(super) fn expand(pattern: &str) -> Result<(Vec<String>, Option<u16>), Invalid> {
    if pattern.len() > NAME_BYTES {
        return Err(beyond(NAME_BYTES, "bytes in a name"));
    }
    let invalid = || {
        let hint = "write a range as node[1:3], node[01:20] or node-[a:c]";
        Invalid::new(format!("invalid range in {pattern:?}"), hint)
    };
    let (mut rest, port) = without_port(pattern);
    let mut names = vec![String::new()];
    while let Some((before, after)) = rest.split_once('[') {
        let (bounds, after) = after.split_once(']').ok_or_else(invalid)?;
        let items = range(bounds).filter(|items| !items.is_empty()).ok_or_else(invalid)?;
        if names.len() * items.len() > HOSTS {
            return Err(beyond(HOSTS, "hosts"));
        }
        let longer = names.iter().flat_map(|name| items.iter().map(move |item| (name, item)));
        names = longer.map(|(name, item)| format!("{name}{before}{item}")).collect();
        rest = after;
    }
    names.iter_mut().for_each(|name| name.push_str(rest));
    Ok((names, port))
}

/// Splits `HOST:PORT`. An IPv6 address has a port only in brackets.
fn without_port(pattern: &str) -> (&str, Option<u16>) {
    let split = pattern.rsplit_once(':').and_then(|(host, port)| Some((host, port.parse().ok()?)));
    let Some((host, port)) = split else { return (pattern, None) };
    let bracketed = host.strip_prefix('[').and_then(|it| it.strip_suffix(']'));
    if let Some(address) = bracketed.filter(|it| it.parse::<Ipv6Addr>().is_ok()) {
        return (address, Some(port));
    }
    let mut outside_ranges = host.split(['[', ']']).step_by(2);
    if outside_ranges.any(|part| part.contains(':')) { (pattern, None) } else { (host, Some(port)) }
}

/// Returns the items of `FIRST:LAST` or `FIRST:LAST:STEP`, and at most one more than the limit.
fn range(bounds: &str) -> Option<Vec<String>> {
    let (first, last, step) = match Vec::from_iter(bounds.split(':'))[..] {
        [first, last] => (first, last, 1),
        [first, last, step] => (first, last, step.parse().ok().filter(|step| *step > 0)?),
        _ => return None,
    };
    let letter = |text: &str| LETTERS.find(text.parse::<char>().ok()?);
    if let Some((from, to)) = letter(first).zip(letter(last)) {
        return Some(LETTERS.get(from..=to)?.chars().step_by(step).map(String::from).collect());
    }
    let width = if first.starts_with('0') { first.len() } else { 0 };
    let from: u64 = if first.is_empty() { 0 } else { first.parse().ok()? };
    let numbers = (from..=last.parse().ok()?).step_by(step).take(HOSTS + 1);
    Some(numbers.map(|number| format!("{number:0width$}")).collect())
}
