//! The clusters from which stories start. Each is brought up once, and later booted from its disks.

use std::fs;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::path::PathBuf;
use std::time::Duration;

use quorate_tests::lab::text;

use crate::cluster::{Cluster, external_etcd, lab, until};
use crate::parts::timed;

const BOOTED_WITHIN: Duration = Duration::from_mins(3);

impl Cluster {
    /// Returns the cluster of `make demo`: the running one, if it matches the unedited sample.
    pub(crate) fn ready() -> Self {
        Self::running_sample().unwrap_or_else(|| Self::saved("sample", Self::of_demo))
    }

    /// Brings up that cluster on new nodes.
    pub(crate) fn of_demo() -> Self {
        let cluster = Self { lab: lab() };
        cluster.lab.lab(&["down"]);
        assert!(cluster.lab.command("demo").status().unwrap().success(), "make demo");
        cluster.lab.write_kubeconfig(&cluster.spec());
        cluster
    }

    /// Returns the same with tenants.
    pub(crate) fn lived_in() -> Self {
        let moved_in = |cluster: Self| {
            if cluster.typed("get namespace shop --ignore-not-found").is_empty() {
                cluster.move_in();
            }
            cluster
        };
        match Self::running_sample() {
            Some(running) => moved_in(running),
            None => Self::saved("lived-in", || moved_in(Self::ready())),
        }
    }

    /// Returns a cluster with a stacked etcd and HAProxy, which survives the loss of any machine.
    pub(crate) fn redundant_stacked() -> Self {
        Self::redundant(&["cp-1", "cp-2", "cp-3"], "etcd: stacked", "haproxy")
    }

    /// Returns the same with an external etcd and nginx.
    pub(crate) fn redundant_external() -> Self {
        let etcd = external_etcd(&lab());
        Self::redundant(&["etcd-1", "etcd-2", "etcd-3", "cp-1", "cp-2"], &etcd, "nginx")
    }

    /// Returns what [`Self::of`] does, for a story whose subject is not the bring-up.
    pub(crate) fn saved_of(nodes: &[&str], spare: &[&str], edits: &[(&str, &str)]) -> Self {
        let mut shape = DefaultHasher::new();
        (nodes, spare, edits).hash(&mut shape);
        Self::saved(&format!("{:016x}", shape.finish()), || Self::of(nodes, spare, edits))
    }

    fn redundant(nodes: &[&str], etcd: &str, program: &str) -> Self {
        let balancer = format!("loadBalancer: {{{program}: {{}}, virtualIP: {{}}}}\n");
        let edits = [
            ("etcd: stacked", etcd),
            ("endpoint: {host: 10.77.0.10,", "endpoint: {host: 10.77.0.100,"),
            ("loadBalancer: haproxy\n", &balancer),
        ];
        Self::saved_of(&[&["lb-1", "lb-2"], nodes, &["worker-1"]].concat(), &[], &edits)
    }

    fn running_sample() -> Option<Self> {
        let cluster = Self { lab: lab() };
        let sample = cluster.lab.lab(&["sample"]);
        let is_sample = fs::read_to_string(cluster.spec()).is_ok_and(|spec| spec == sample);
        if !is_sample || !cluster.quorate(&["verify"]).status.success() {
            return None;
        }
        cluster.lab.write_kubeconfig(&cluster.spec());
        Some(cluster)
    }

    /// Boots the cluster that is saved under a name, after `bring_up` has made it if there is none.
    fn saved(name: &str, bring_up: impl FnOnce() -> Self) -> Self {
        timed(|| {
            let cluster = Self { lab: lab() };
            cluster.lab.lab(&["prepare"]);
            if cluster.lab.script("lab", &["saved", name]).status.success() {
                if cluster.boots(name) {
                    return cluster;
                }
                // Another commit may have saved it.
                println!("the saved cluster has not become healthy: bringing up a new one");
                cluster.lab.lab(&["down"]);
            }
            bring_up().lab.lab(&["save", name]);
            assert!(cluster.boots(name), "{}", text(&cluster.quorate(&["doctor"])));
            cluster
        })
    }

    /// Boots saved disks with the present agent, and returns whether the cluster becomes healthy.
    fn boots(&self, name: &str) -> bool {
        let agent = std::env::var_os("QUORATE_AGENT").map(PathBuf::from);
        let agent = agent.unwrap_or_else(|| self.lab.program("quorate-agent"));
        self.lab.lab(&["down"]);
        self.lab.lab(&["load", name, agent.to_str().unwrap()]);
        // Plans are blocked while etcd or the API servers are starting.
        let has_manifest = ["test", "-e", "/etc/kubernetes/manifests/kube-apiserver.yaml"];
        let is_plane = |node: &String| self.lab.in_node(node, &has_manifest).status.success();
        let mut planes = self.nodes().into_iter().filter(is_plane);
        if !planes.all(|node| self.awaits_api_server(&node)) {
            return false;
        }
        let applies = || self.quorate(&["apply"]).status.success().then_some(());
        // Kubernetes still reports the pods from before the boot as ready. A diagnosis probes them,
        // and that of a repair ignores the broken add-on of the tenants.
        let works = || self.quorate(&["repair", "--dry-run"]).status.success().then_some(());
        let is_healthy = until(BOOTED_WITHIN, applies).and_then(|()| until(BOOTED_WITHIN, works));
        is_healthy.inspect(|()| self.lab.write_kubeconfig(&self.spec())).is_some()
    }

    /// Returns whether the API server of a node becomes ready.
    pub(crate) fn awaits_api_server(&self, node: &str) -> bool {
        let ready = || self.lab.in_node(node, &["curl", "-fk", "https://127.0.0.1:6443/readyz"]);
        until(BOOTED_WITHIN, || ready().status.success().then_some(())).is_some()
    }
}
