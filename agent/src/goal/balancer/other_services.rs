//! Finds what a load balancer serves beside the cluster, and would lose with quorate's file.

use std::net::IpAddr;

use quorate_proto::Finding;

use crate::goal::host::package_manager::package_manager;
use crate::goal::own_file;
use crate::host::{Host, Result};

/// Returns a refusal if a file of the administrator has lines that `lost` selects.
pub(super) async fn refusal(
    host: &dyn Host,
    path: &str,
    lost: impl FnOnce(&str) -> Vec<&str>,
) -> Result<Option<Finding>> {
    // The folders of nginx may have links that lead nowhere, and other folders.
    let text = host.text(path).await.ok().flatten().filter(|text| !own_file::is_own(text));
    let text = text.unwrap_or_default();
    let lines = lost(&text);
    if lines.is_empty() || package_manager(host).await?.is_as_packaged(host, path).await? {
        return Ok(None);
    }
    Ok(Finding::refused([format!(
        "{path} has lines that would be lost ({}): use another machine as load balancer or, if they \
         are not needed, run `mv {path} /root`",
        lines.join(", ")
    )]))
}

/// Returns the lines with a keyword, such as `bind`, and another port.
pub(super) fn at_other_ports<'a>(text: &'a str, keyword: &str, port: u16) -> Vec<&'a str> {
    let is_other = |line: &&str| {
        let mut words = line.split_whitespace().skip_while(|word| *word != keyword).skip(1);
        let found = words.next().and_then(|it| it.trim_end_matches(';').rsplit(':').next());
        !line.starts_with('#') && found.is_some_and(|found| found != port.to_string())
    };
    text.lines().map(str::trim).filter(is_other).collect()
}

/// Returns the virtual IP addresses in a configuration of keepalived, except this one.
pub(super) fn other_addresses(text: &str, own: IpAddr) -> Vec<&str> {
    let blocks = text.split("virtual_ipaddress").skip(1).filter_map(|rest| rest.split('}').next());
    let is_other = |word: &&str| {
        word.split('/').next().and_then(|it| it.parse().ok()).is_some_and(|it: IpAddr| it != own)
    };
    blocks.flat_map(str::split_whitespace).filter(is_other).collect()
}
