//! The clusters from which stories start. Each is brought up once, and later booted from its disks.

use std::fs;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::time::Duration;

use quorate_tests::lab::text;

use crate::cluster::{Cluster, external_etcd, lab, until};
use crate::doctor::await_health;
use crate::parts::timed;

/// Plans are blocked until etcd has its quorum again.
const BOOTED_WITHIN: Duration = Duration::from_mins(3);

impl Cluster {
    /// Returns the cluster of `make demo`: the running one, if it matches the unedited sample.
    pub(crate) fn ready() -> Self {
        Self::running_sample().unwrap_or_else(|| {
            Self::saved("sample", || {
                let lab = lab();
                lab.lab(&["down"]);
                assert!(lab.command("demo").status().unwrap().success(), "make demo");
                Self { lab }
            })
        })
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
            let lab = lab();
            lab.lab(&["prepare"]);
            if !lab.script("lab", &["saved", name]).status.success() {
                bring_up().lab.lab(&["save", name]);
            }
            let agent = std::env::var("QUORATE_AGENT").unwrap();
            lab.lab(&["down"]);
            lab.lab(&["load", name, &agent]);
            let cluster = Self { lab };
            cluster.await_boot();
            cluster
        })
    }

    /// Applies what a newer quorate wants, and waits for doctor. Kubernetes itself reports the pods
    /// from before the boot as ready.
    fn await_boot(&self) {
        let applies = || self.quorate(&["apply"]).status.success().then_some(());
        assert!(until(BOOTED_WITHIN, applies).is_some(), "`tests/lab/lab forget` discards it");
        assert!(await_health(self).is_some(), "{}", text(&self.quorate(&["doctor"])));
        self.must(&["apply"]);
        self.lab.write_kubeconfig(&self.spec());
    }
}
