//! The configuration of keepalived, as far as facts and goals share it.

/// The path of the configuration.
pub const PATH: &str = "/etc/keepalived/keepalived.conf";

/// Returns the virtual IP address in a configuration that quorate wrote; `None` for others.
pub fn virtual_ip(config: &str) -> Option<&str> {
    let own = config.strip_prefix("# Written by quorate")?;
    let (_, addresses) = own.split_once("virtual_ipaddress {")?;
    Some(addresses.trim_start().split_once('/')?.0)
}
