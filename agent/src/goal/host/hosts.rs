//! Goal: /etc/hosts has the nodes of the cluster, in a block between two marker lines.
//!
//! The rest of the file belongs to the administrator and does not change, with one exception: a
//! line that gives a node another address (Debian's installer writes `127.0.1.1 NODE`). quorate
//! turns it into a comment, and repeats its other names on a new line.

use std::net::IpAddr;

use quorate_proto::goal::Hosts;
use quorate_proto::{ActivityKind, Drift, Finding};

use crate::goal::Work;
use crate::goal::own_file::{self, Shared, WRITTEN};
use crate::host::{Host, Result};
use crate::node::facts::mounts;
use crate::node::hosts_file::{BEGIN, END, PATH, entry, split};

/// Prefix of an administrator's line that quorate disabled.
const SET_ASIDE: &str = "# quorate set aside: ";

const CLOUD_INIT: &str = "/etc/cloud/cloud.cfg";
/// It sorts after the files of distributions and clouds.
const CLOUD_INIT_OWN: &str = "/etc/cloud/cloud.cfg.d/zz-quorate.cfg";
/// User-data and vendor-data, which override /etc/cloud. The first one with a setting decides.
const OF_INSTANCE: [&str; 3] = [
    "/var/lib/cloud/instance/cloud-config.txt",
    "/var/lib/cloud/instance/vendor2-cloud-config.txt",
    "/var/lib/cloud/instance/vendor-cloud-config.txt",
];

pub(super) async fn check(host: &dyn Host, goal: &Hosts) -> Result<Finding> {
    let file = Shared::read(host, PATH).await?;
    let mut drifts = drifts(goal, &file.text);
    if !drifts.is_empty() {
        drifts.extend(file.announcement());
        if mounts::of(host).await?.iter().any(|mount| mount.path == PATH) {
            let why = format!("{PATH} is a mount, which cannot be replaced: run `umount {PATH}`");
            return Ok(Finding::Refused { why });
        }
    }
    if let Some(path) = managed_by_cloud_init(host).await? {
        let found = format!("cloud-init overwrites {PATH} at each boot");
        let wanted = format!("turned off in {CLOUD_INIT_OWN}");
        drifts.push(Drift::new(format!("manage_etc_hosts in {path}"), found, wanted).foreign());
    }
    if let Some((template, _)) = stale_template(host, goal).await? {
        let found = format!("cloud-init overwrites {PATH} at each boot");
        let wanted = "the nodes are also in its template";
        drifts.push(Drift::new("manage_etc_hosts in user-data", found, wanted).foreign());
        drifts.extend(template.announcement());
    }
    Ok(Finding::from_drifts(drifts))
}

pub(super) async fn apply(host: &dyn Host, work: &Work<'_>, goal: &Hosts) -> Result<()> {
    work.progress.doing(ActivityKind::Own, "adding the nodes to /etc/hosts");
    if managed_by_cloud_init(host).await?.is_some() {
        own_file::put(host, CLOUD_INIT_OWN, &format!("{WRITTEN}manage_etc_hosts: false\n")).await?;
    }
    if let Some((template, wanted)) = stale_template(host, goal).await? {
        template.write(host, &wanted).await?;
    }
    let file = Shared::read(host, PATH).await?;
    file.write(host, &rewrite(goal, &file.text)).await
}

/// Returns the template from which cloud-init writes /etc/hosts with its wanted text, if they
/// differ. No file of the machine can turn off a setting of the user-data.
async fn stale_template(
    host: &dyn Host,
    goal: &Hosts,
) -> Result<Option<(Shared<'static>, String)>> {
    if !instance_uses_template(host).await? {
        return Ok(None);
    }
    let path = match host.read("/etc/redhat-release").await? {
        Some(_) => "/etc/cloud/templates/hosts.redhat.tmpl",
        None => "/etc/cloud/templates/hosts.debian.tmpl",
    };
    let template = Shared::read(host, path).await?;
    let name = host.text("/proc/sys/kernel/hostname").await?.unwrap_or_default();
    let short = name.trim().split('.').next().unwrap_or_default();
    let is_node = goal.entries.keys().any(|node| node.as_str().eq_ignore_ascii_case(short));
    let lines = template.text.split_inclusive('\n').map(|line| match entry(line) {
        // The full name stays, unless it is the name of the node.
        Some((address, names)) if is_node && names == ["{{fqdn}}", "{{hostname}}"] => {
            let unless_same = "{{ '# ' if fqdn == hostname else '' }}";
            format!("{SET_ASIDE}{}\n{unless_same}{address} {{{{fqdn}}}}\n", line.trim_end())
        }
        Some(_) | None => line.to_owned(),
    });
    let wanted = rewrite(goal, &lines.collect::<String>());
    // Without a template, cloud-init writes nothing.
    Ok((!template.text.is_empty() && template.text != wanted).then_some((template, wanted)))
}

async fn instance_uses_template(host: &dyn Host) -> Result<bool> {
    if host.read("/etc/cloud/cloud-init.disabled").await?.is_some() {
        return Ok(false);
    }
    for path in OF_INSTANCE {
        // cloud-init has merged and formatted these files, so each setting begins a line.
        let text = host.text(path).await?.unwrap_or_default();
        if let Some(value) = text.lines().find_map(|line| line.strip_prefix("manage_etc_hosts:")) {
            let value = value.trim().trim_matches('\'').to_lowercase();
            // With `localhost` it only adds a line.
            return Ok(["true", "1", "on", "yes", "template"].contains(&value.as_str()));
        }
    }
    Ok(false)
}

/// Returns the file that lets cloud-init write /etc/hosts, unless quorate has overridden it.
async fn managed_by_cloud_init(host: &dyn Host) -> Result<Option<String>> {
    let names = host.list(&format!("{CLOUD_INIT}.d")).await?;
    let names = names.iter().filter(|name| name.ends_with(".cfg"));
    let paths: Vec<String> = names.map(|name| format!("{CLOUD_INIT}.d/{name}")).collect();
    if paths.iter().any(|path| path == CLOUD_INIT_OWN) {
        return Ok(None);
    }
    for path in paths.into_iter().rev().chain([CLOUD_INIT.to_owned()]) {
        let text = host.text(&path).await?.unwrap_or_default();
        if let Some(value) = text.lines().find_map(|line| line.strip_prefix("manage_etc_hosts:")) {
            return Ok((!value.trim().to_lowercase().starts_with("false")).then_some(path));
        }
    }
    Ok(None)
}

/// Returns all differences between the file and the goal.
fn drifts(goal: &Hosts, found: &str) -> Vec<Drift> {
    let (block, rest) = split(found);
    let mut drifts = Vec::new();
    for (node, address) in &goal.entries {
        let named = block.iter().filter_map(|line| entry(line));
        let mut listed = named.filter(|(_, names)| names.contains(&node.as_str()));
        let found = listed.next().map_or("no entry", |(text, _)| text);
        if found.parse() != Ok(*address) {
            drifts.push(Drift::new(format!("{PATH}: {node}"), found, address.to_string()));
        }
    }
    for line in rest.iter().filter(|line| without_conflicts(goal, line).is_some()) {
        let what = format!("{PATH}: a line that gives a node another address");
        drifts.push(Drift::new(what, line.trim(), "set aside as a comment").foreign());
    }
    if drifts.is_empty() && found != rewrite(goal, found) {
        let what = format!("{PATH}: quorate's block");
        drifts.push(Drift::new(what, "other lines", "only the nodes"));
    }
    drifts
}

/// Returns the file with its wanted content.
fn rewrite(goal: &Hosts, found: &str) -> String {
    let (_, rest) = split(found);
    let mut wanted = String::new();
    for line in rest {
        match without_conflicts(goal, line) {
            None => wanted.push_str(line),
            Some(remaining) => {
                wanted.push_str(SET_ASIDE);
                wanted.push_str(line);
                wanted.push_str(if line.ends_with('\n') { "" } else { "\n" });
                wanted.push_str(&remaining);
            }
        }
    }
    if !wanted.is_empty() && !wanted.ends_with('\n') {
        wanted.push('\n');
    }
    wanted.push_str(BEGIN);
    wanted.push('\n');
    wanted.extend(goal.entries.iter().map(|(node, address)| format!("{address} {node}\n")));
    wanted.push_str(END);
    wanted.push('\n');
    wanted
}

/// Returns the line without the names of nodes to which it gives another address; `None` if it has
/// none.
fn without_conflicts(goal: &Hosts, line: &str) -> Option<String> {
    let (text, names) = entry(line)?;
    let address: IpAddr = text.parse().ok()?;
    let conflicts = |name: &&str| {
        let mut nodes = goal.entries.iter();
        // Names in this file are not case-sensitive (hosts(5)).
        nodes.any(|(node, wanted)| node.as_str().eq_ignore_ascii_case(name) && *wanted != address)
    };
    let (out, stay): (Vec<&str>, Vec<&str>) = names.into_iter().partition(conflicts);
    if out.is_empty() {
        return None;
    }
    Some(if stay.is_empty() { String::new() } else { format!("{text} {}\n", stay.join(" ")) })
}

#[cfg(test)]
mod tests {
    use quorate_proto::Goal;
    use quorate_proto::goal::HostGoal;

    use super::*;
    use crate::host::fake::FakeHost;

    fn goal() -> Hosts {
        let entry =
            |name: &str, address: &str| (name.try_into().unwrap(), address.parse().unwrap());
        let entries = [entry("cp-1", "10.0.0.1"), entry("cp-2", "fd00::2")];
        Hosts { entries: entries.into_iter().collect() }
    }

    fn block(lines: &str) -> String {
        format!("{BEGIN}\n{lines}{END}\n")
    }

    const OURS: &str = "10.0.0.1 cp-1\nfd00::2 cp-2\n";

    #[tokio::test]
    async fn template_follows_user_data() {
        let path = "/etc/cloud/templates/hosts.debian.tmpl";
        let shipped = "127.0.1.1 {{fqdn}} {{hostname}}\n";
        let full_name = "{{ '# ' if fqdn == hostname else '' }}127.0.1.1 {{fqdn}}\n";
        for (value, name, wanted) in [
            ("true", "cp-1", format!("{SET_ASIDE}{shipped}{full_name}{}", block(OURS))),
            ("template", "vm-7", format!("{shipped}{}", block(OURS))),
            ("localhost", "cp-1", shipped.to_owned()),
            ("false", "cp-1", shipped.to_owned()),
        ] {
            let host = FakeHost::bare();
            host.state().put(PATH, &block(OURS));
            host.state().put(path, shipped);
            host.state().put("/proc/sys/kernel/hostname", name);
            host.state().put(OF_INSTANCE[0], &format!("manage_etc_hosts: {value}\n"));
            host.state().put(OF_INSTANCE[2], "manage_etc_hosts: true\n");
            assert_eq!(check(&host, &goal()).await.unwrap().is_satisfied(), wanted == shipped);
            crate::goal::tests::apply(&Goal::Host(HostGoal::Hosts(goal())), &host).await.unwrap();
            assert_eq!(host.state().text(path), wanted);
            assert_eq!(check(&host, &goal()).await.unwrap(), Finding::Satisfied);
        }
    }

    #[test]
    fn other_lines_do_not_change() {
        let rest = "127.0.0.1\tlocalhost # cp-1\n\n  # 1.2.3.4 cp-1\nfd00:0::2 CP-2\r\n::1 x";
        assert_eq!(rewrite(&goal(), rest), format!("{rest}\n{}", block(OURS)));
        assert_eq!(rewrite(&goal(), ""), block(OURS));
    }

    #[test]
    fn correct_file_has_no_drift() {
        let right = rewrite(&goal(), "127.0.0.1 localhost\n");
        assert_eq!(drifts(&goal(), &right), []);
        assert_eq!(rewrite(&goal(), &right), right);
    }

    #[test]
    fn conflicting_line_becomes_comment() {
        let found = "127.0.1.1 cp-1.example.com CP-1 # installer\n192.0.2.9 cp-2";
        let wanted = "# quorate set aside: 127.0.1.1 cp-1.example.com CP-1 # installer\n\
                      127.0.1.1 cp-1.example.com\n# quorate set aside: 192.0.2.9 cp-2\n";
        assert_eq!(rewrite(&goal(), found), format!("{wanted}{}", block(OURS)));
        let found = format!("{found}\n{}", block(OURS));
        let drifts = drifts(&goal(), &found);
        assert_eq!(drifts.len(), 2, "{drifts:?}");
        assert_eq!(drifts[1].found, "192.0.2.9 cp-2");
    }

    #[test]
    fn differing_entries_are_reported() {
        let drifts = drifts(&goal(), &block("10.0.0.9 cp-1\n"));
        let found: Vec<&str> = drifts.iter().map(|drift| drift.found.as_str()).collect();
        assert_eq!(found, ["10.0.0.9", "no entry"]);
    }

    #[test]
    fn surplus_entry_is_removed() {
        let found = block(&format!("{OURS}10.0.0.3 cp-3\n"));
        assert_eq!(drifts(&goal(), &found).len(), 1);
        assert_eq!(rewrite(&goal(), &found), block(OURS));
    }

    #[test]
    fn block_without_end_keeps_other_lines() {
        let found = format!("{BEGIN}\n192.0.2.7 printer\n");
        assert_eq!(rewrite(&goal(), &found), format!("192.0.2.7 printer\n{}", block(OURS)));
        let twice = format!("{BEGIN}\n192.0.2.7 printer\n{}", block("1.1.1.1 x\n"));
        assert_eq!(rewrite(&goal(), &twice), format!("192.0.2.7 printer\n{}", block(OURS)));
    }
}
