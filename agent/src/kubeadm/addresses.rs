//! Finds and replaces IP addresses in texts, such as manifests.

use std::net::IpAddr;

/// Returns the addresses in a text.
pub(crate) fn all(text: &str) -> impl Iterator<Item = IpAddr> {
    let of_family = |is_ipv4| words(text, is_ipv4).filter_map(|(word, _)| word.parse().ok());
    of_family(true).chain(of_family(false))
}

/// Replaces an address, in any of its spellings. Longer ones that contain it stay.
pub(crate) fn replaced(text: &str, previous: IpAddr, next: IpAddr) -> String {
    let next = next.to_string();
    let replace = |(word, end)| [if str::parse(word) == Ok(previous) { &next } else { word }, end];
    words(text, previous.is_ipv4()).flat_map(replace).collect()
}

/// Splits a text into the runs of an address family's characters, each with the character after it.
fn words(text: &str, is_ipv4: bool) -> impl Iterator<Item = (&str, &str)> {
    let is_end = move |letter: char| {
        let is_part = if is_ipv4 {
            matches!(letter, '0'..='9' | '.')
        } else {
            letter.is_ascii_hexdigit() || letter == ':'
        };
        !is_part
    };
    text.split_inclusive(is_end)
        .map(move |piece| piece.split_at(piece.trim_end_matches(is_end).len()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_addresses_are_replaced() {
        for (text, previous, next, expected) in [
            (
                "a=https://10.0.0.1:2380,10.0.0.11,110.0.0.1 10.0.0.1",
                "10.0.0.1",
                "10.9.0.7",
                "a=https://10.9.0.7:2380,10.0.0.11,110.0.0.1 10.9.0.7",
            ),
            (
                "https://[fd00::1]:6443 host: FD00:0::1\nfd00::11 ä",
                "fd00::1",
                "fd09::7",
                "https://[fd09::7]:6443 host: fd09::7\nfd00::11 ä",
            ),
        ] {
            assert_eq!(replaced(text, previous.parse().unwrap(), next.parse().unwrap()), expected);
        }
    }

    #[test]
    fn ranges_and_urls_have_addresses() {
        let found =
            all(r#"["10.0.0.240-10.0.0.250", "nfs://[fd00::5]:2049", "v1.2.3", "12:30:00"]"#);
        assert_eq!(
            Vec::from_iter(found.map(|address| address.to_string())),
            ["10.0.0.240", "10.0.0.250", "fd00::5"]
        );
    }
}
