//! Flags that the kubelet gets from files of the administrator. They come after those of kubeadm,
//! and override them.

use quorate_proto::goal::Inspection;

/// The files with `KUBELET_EXTRA_ARGS`, of deb and of rpm packages.
pub(super) const DEFAULTS: [&str; 2] = ["/etc/default/kubelet", "/etc/sysconfig/kubelet"];
/// Flags of old guides, which Kubernetes has removed before the oldest supported version.
const LONG_REMOVED: [&str; 10] = [
    "allow-privileged",
    "alsologtostderr",
    "cni-bin-dir",
    "cni-conf-dir",
    "container-runtime",
    "docker-endpoint",
    "dynamic-config-dir",
    "image-pull-progress-deadline",
    "logtostderr",
    "network-plugin",
];

/// Returns the flags of a file that contradict the specification, as they are written there.
pub(super) fn conflicting<'a>(text: &'a str, goal: &Inspection) -> Vec<&'a str> {
    let lines = text.lines().filter(|line| !line.trim_start().starts_with('#'));
    let conflicts = |flag: &&str| {
        let (name, value) = flag.split_once(['=', ' ']).unwrap_or((flag, ""));
        let name = name.trim_start_matches('-').replace('_', "-");
        // A socket has several spellings.
        let value = value.trim_matches([' ', '"', '\'', '\\']);
        let value = value.trim_start_matches("unix://").replace("/var/run/", "/run/");
        // The value of a variable is not known.
        let differs =
            |wanted: &String| *wanted != value && !value.is_empty() && !value.contains('$');
        LONG_REMOVED.contains(&name.as_str())
            || goal.removed_flags.contains(&name)
            || goal.fixed_flags.get(&name).is_some_and(differs)
    };
    lines.flat_map(flags).filter(conflicts).collect()
}

/// Returns each `--name`, `--name=value` and `--name value` of a line.
fn flags(line: &str) -> impl Iterator<Item = &str> {
    let is_start =
        |at: &usize| line.get(..*at).is_some_and(|it| it.ends_with([' ', '=', '"', '\'']));
    line.match_indices("--").map(|(at, _)| at).filter(is_start).filter_map(|at| {
        let rest = line.get(at..)?.split(" -").next()?.split(" $").next()?;
        let end = rest.find(['"', '\'', '\\']).unwrap_or(rest.len());
        let (flag, after) = rest.split_at(end);
        // Quotes after the name enclose the value. Others end the line's list of flags.
        let quote = after.get(..if after.starts_with('\\') { 2 } else { 1 });
        let value = quote
            .filter(|_| flag.ends_with(['=', ' ']))
            .and_then(|quote| Some(after.strip_prefix(quote)?.find(quote)? + 2 * quote.len()));
        Some(rest.get(..end + value.unwrap_or(0))?.trim_end())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quoted_value_belongs_to_its_flag() {
        let line = r#"A="--a='1' --b=\"2\" --c 3 --d=${D} --e" "B=4""#;
        assert_eq!(
            Vec::from_iter(flags(line)),
            ["--a='1'", r#"--b=\"2\""#, "--c 3", "--d=${D}", "--e"]
        );
    }
}
