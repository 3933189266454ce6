//! Finds what a command has lost of an administrator's work. It reads the nodes with the shell and
//! the cluster with kubectl, and shares no code with quorate.

use std::collections::BTreeMap;

use crate::cluster::Cluster;
use crate::handiwork::ARGUMENTS;

/// Prints each file after a line with its path and mode.
const READ: &str = r#"find /etc/kubernetes/manifests /etc/kubernetes/pki/site-* /etc/default/kubelet \
        /var/lib/kubelet/config.yaml /etc/containerd /etc/cni/net.d /etc/sysctl.d /etc/modules-load.d \
        /etc/systemd/system/{kubelet,containerd}.service.d /etc/{haproxy,keepalived,nginx}/site.txt \
        -type f 2>/dev/null |
    while read -r file; do printf '\0%s\nmode %s\n' "$file" "$(stat -c '%a %U' "$file")"; cat "$file"; done"#;
const COREDNS: &str = "-n kube-system get deployment coredns --output=jsonpath=\
    {.spec.replicas}{\"\\n\"}{.spec.template.spec.containers[0].resources}";

/// The texts of files and objects, by their places.
pub(crate) struct Inventory(BTreeMap<String, String>);

impl Inventory {
    pub(crate) fn of(cluster: &Cluster) -> Self {
        let mut texts = BTreeMap::new();
        for node in cluster.nodes() {
            let files = cluster.in_node(&node, READ);
            for (path, text) in files.split('\0').filter_map(|file| file.split_once('\n')) {
                texts.insert(format!("{node}:{path}"), text.to_owned());
            }
        }
        texts.insert("Corefile".to_owned(), cluster.corefile());
        texts.insert("Deployment coredns".to_owned(), cluster.typed(COREDNS));
        Self(texts)
    }

    /// Reads everything again. Returns the files and lines that are gone, and the arguments that are no
    /// longer in use.
    pub(crate) fn take_again(&mut self, cluster: &Cluster) -> Vec<String> {
        let mut lost = std::mem::replace(self, Self::of(cluster)).missing_in(self);
        lost.extend(cluster.unused_arguments());
        lost
    }

    fn missing_in(&self, later: &Self) -> Vec<String> {
        let mut lost = Vec::new();
        for (place, before) in &self.0 {
            let Some(after) = later.0.get(place) else {
                lost.push(format!("{place} is gone"));
                continue;
            };
            let is_upgraded = image(before) != image(after);
            let is_kept = |line: &str| after.lines().any(|other| other.trim() == line);
            let lines = before.lines().map(str::trim).filter(|line| has_to_stay(line, is_upgraded));
            lost.extend(lines.filter(|line| !is_kept(line)).map(|line| format!("{place}: {line}")));
        }
        lost
    }
}

fn image(manifest: &str) -> Option<&str> {
    manifest.lines().find(|line| line.trim_start().starts_with("image: "))
}

/// An upgrade writes kubeadm's own lines of a manifest again, and a new member lists the others.
fn has_to_stay(line: &str, is_upgraded: bool) -> bool {
    if is_upgraded {
        return line.starts_with("mode ") || ARGUMENTS.iter().any(|(_, own)| line.ends_with(own));
    }
    // kubeadm fills this field in from v1.34 on.
    let is_unset = line == "containerRuntimeEndpoint: \"\"";
    !line.is_empty()
        && !is_unset
        && !line.contains("--initial-cluster=")
        && !line.contains("/pause:")
}

#[test]
fn lost_lines_modes_and_files_are_found() {
    let of = |files: &[(&str, &str)]| {
        Inventory(files.iter().map(|(place, text)| ((*place).into(), (*text).into())).collect())
    };
    let before = of(&[("a", "mode 600\nimage: 1\n- --old\n- --event-ttl=2h"), ("b", "")]);
    let reverted = of(&[("a", "mode 644\nimage: 1\n- --event-ttl=2h")]);
    assert_eq!(before.missing_in(&reverted), ["a: mode 600", "a: - --old", "b is gone"]);
    let upgraded = of(&[("a", "mode 600\nimage: 2"), ("b", "")]);
    assert_eq!(before.missing_in(&upgraded), ["a: - --event-ttl=2h"]);
}
