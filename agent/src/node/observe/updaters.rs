//! Finds the timers that install updates without a drain.

use crate::host::systemd::is_timer_active;
use crate::host::{Command, Host, Result};

/// It has the program's library. Its settings in /etc remain after a removal.
const UNATTENDED: &str = "/usr/share/unattended-upgrades";
const OF_APT: &str = "apt-daily-upgrade.timer";
const DNF_CONFIGS: [&str; 2] = ["/etc/dnf/dnf5-plugins/automatic.conf", "/etc/dnf/automatic.conf"];
/// Unlike the others, it installs whatever the configuration says.
const OF_DNF_ALWAYS: &str = "dnf-automatic-install.timer";
const OF_DNF: [&str; 2] = ["dnf-automatic.timer", "dnf5-automatic.timer"];

pub(super) async fn timers(host: &dyn Host) -> Result<Vec<String>> {
    let mut installing = Vec::new();
    if !host.list(UNATTENDED).await?.is_empty() {
        let settings =
            host.output_of(&Command::new("apt-config", &["dump", "APT::Periodic"])).await?;
        installing.extend(apt_installs(&settings).then_some(OF_APT));
    }
    let mut config = String::new();
    for path in DNF_CONFIGS {
        config.extend(host.text(path).await?.map(|text| text + "\n"));
    }
    if !config.is_empty() {
        installing.push(OF_DNF_ALWAYS);
        installing.extend(OF_DNF.into_iter().filter(|_| dnf_installs(&config)));
    }
    let mut active = Vec::new();
    for timer in installing {
        if is_timer_active(host, timer).await? {
            active.push(timer.to_owned());
        }
    }
    Ok(active)
}

fn apt_installs(settings: &str) -> bool {
    let settings = settings.to_lowercase();
    let is_on = |name: &str| {
        let start = format!("apt::periodic::{name} \"");
        let value =
            settings.lines().find_map(|line| line.strip_prefix(&start)?.strip_suffix("\";"));
        value.map(|value| !["", "0"].contains(&value))
    };
    is_on("enable") != Some(false) && is_on("unattended-upgrade") == Some(true)
}

fn dnf_installs(config: &str) -> bool {
    let settings = config.lines().filter_map(|line| line.split_once('='));
    let value = settings.rev().find(|(name, _)| name.trim() == "apply_updates");
    value.is_some_and(|(_, value)| {
        ["yes", "true", "1", "on"].contains(&&*value.trim().to_lowercase())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_enabled_installations_count() {
        let daily = "APT::Periodic::Unattended-Upgrade \"1\";\n";
        assert!(
            apt_installs(daily) && !apt_installs(&daily.replace('1', "0")) && !apt_installs("")
        );
        assert!(!apt_installs(&format!("{daily}APT::Periodic::Enable \"0\";\n")));
        assert!(dnf_installs("apply_updates = True") && !dnf_installs("#apply_updates = yes"));
    }
}
