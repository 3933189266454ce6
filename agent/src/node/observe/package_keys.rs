//! Reads the ends of the keys of the package sources that quorate has written.

use std::collections::BTreeMap;

use quorate_proto::openpgp;

use crate::host::{Host, Result};

/// The folders of apt and dnf, with what precedes and follows the name of a source.
const FILES: [(&str, &str, &str); 2] =
    [("/etc/apt/sources.list.d", "", ".sources"), ("/etc/pki/rpm-gpg", "quorate-", "")];

/// Returns the end of each source's key by the name of the source; `None` if it has none.
pub(super) async fn ends_s(host: &dyn Host) -> Result<BTreeMap<String, Option<i64>>> {
    let mut ends = BTreeMap::new();
    for (folder, prefix, suffix) in FILES {
        for file in host.list(folder).await? {
            let name = file.strip_prefix(prefix).and_then(|it| it.strip_suffix(suffix));
            let Some(name) = name else { continue };
            let text = host.text(&format!("{folder}/{file}")).await?.unwrap_or_default();
            if openpgp::keys(&text).is_ok() {
                ends.insert(name.to_owned(), openpgp::end_s(&text));
            }
        }
    }
    Ok(ends)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::fake::FakeHost;

    #[tokio::test]
    async fn keys_of_apt_and_dnf_are_read() {
        let key = include_str!("../../../../proto/src/openpgp/expired.asc");
        let stanza = format!("Signed-By:\n{key}").replace("\n\n", "\n.\n").replace('\n', "\n ");
        let host = FakeHost::bare();
        host.state().put("/etc/apt/sources.list.d/deb.sources", &stanza);
        host.state().put("/etc/apt/sources.list.d/other.sources", "Signed-By: /etc/other.gpg\n");
        host.state().put("/etc/pki/rpm-gpg/quorate-rpm", key);
        let end_s = openpgp::end_s(key).unwrap();
        let expected = ["deb", "rpm"].map(|name| (name.to_owned(), Some(end_s)));
        assert_eq!(ends_s(&host).await.unwrap(), expected.into());
    }
}
