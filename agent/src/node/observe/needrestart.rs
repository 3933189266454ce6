//! Finds the services that needrestart restarts without a question after upgrades of libraries.

use crate::host::{Host, Result};

const CONFIG: &str = "/etc/needrestart/needrestart.conf";
const FOLDER: &str = "/etc/needrestart/conf.d";
const HOOK: &str = "/etc/apt/apt.conf.d/99needrestart";
/// It has the program that the hook calls. The files in /etc remain after a removal.
const PROGRAMS: &str = "/usr/lib/needrestart";
const SERVICES: [&str; 6] = ["containerd", "kubelet", "etcd", "haproxy", "nginx", "keepalived"];

/// Returns those services, installed or not. The configuration is Perl, of which only the usual
/// forms are recognised.
pub(super) async fn restarted(host: &dyn Host) -> Result<Vec<String>> {
    let hook = host.text(HOOK).await?.unwrap_or_default();
    if hook.is_empty() || host.list(PROGRAMS).await?.is_empty() {
        return Ok(Vec::new());
    }
    let mut texts = Vec::from_iter(host.text(CONFIG).await?);
    for name in host.list(FOLDER).await?.iter().filter(|name| name.ends_with(".conf")) {
        texts.extend(host.text(&format!("{FOLDER}/{name}")).await?);
    }
    let lines = texts.iter().flat_map(|text| text.lines()).filter_map(|it| it.split('#').next());
    let lines: Vec<String> = lines.map(|line| line.replace([' ', '\t', '\'', '"'], "")).collect();
    let mode = lines.iter().rev().find_map(|line| line.strip_prefix("$nrconf{restart}="));
    // From 24.04 on, Ubuntu's hook selects a mode whose default is automatic.
    let is_automatic = mode.map_or_else(|| hook.contains(" -m u"), |mode| mode.starts_with('a'));
    let is_exempt = |service: &str| {
        let enables = |line: &str| line.contains("=1") || line.contains("=>1");
        lines.iter().any(|line| line.contains("qr") && line.contains(service) && !enables(line))
    };
    Ok(SERVICES
        .into_iter()
        .filter(|it| is_automatic && !is_exempt(it))
        .map(str::to_owned)
        .collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::fake::FakeHost;

    #[tokio::test]
    async fn mode_and_exemptions_decide() {
        for (hook, own, count) in [
            ("apt-pinvoke", "", 0),
            ("apt-pinvoke", "$nrconf{restart} = 'a';", 6),
            ("apt-pinvoke -m u", "", 6),
            ("apt-pinvoke -m u", "$nrconf{restart} = 'l';", 0),
            ("apt-pinvoke -m u", "$nrconf{override_rc}{qr(^(haproxy|etcd))} = 0;", 4),
            ("apt-pinvoke -m u", "$nrconf{override_rc}{qr(^haproxy)} = 1;", 6),
        ] {
            let host = FakeHost::bare();
            host.state().put(HOOK, hook);
            host.state().put(CONFIG, "#$nrconf{restart} = 'i';\n");
            host.state().put(&format!("{FOLDER}/own.conf"), own);
            assert_eq!(restarted(&host).await.unwrap(), [""; 0], "it is not installed");
            host.state().put(&format!("{PROGRAMS}/apt-pinvoke"), "");
            assert_eq!(restarted(&host).await.unwrap().len(), count, "{hook} {own}");
        }
    }
}
