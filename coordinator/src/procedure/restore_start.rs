//! Decides how the servers start after a restore, and checks that they can before they stop.
//!
//! They resume from their own files, whatever cluster.yaml says by now. They start as specified only
//! on new machines, to undo an upgrade, or if they could not read the backup.

use quorate_proto::goal::{EtcdGoal, Resumption};
use quorate_proto::{
    Backup, CertificateFacts, Diagnostic, EtcdDatabase, Goal, Restore, RestoreSource, RestoreStage,
    Servers, StepId, Version,
};

use super::restore::{members, restored_member};
use super::restore_source::{known, kubernetes_of};
use crate::plan::{
    Blocked, ConcurrencyGroup, ENDPOINT, Observed, StepsBuilder, VERSION, VERSIONS, check_etcd,
    check_immutable, check_kubelets, check_machines,
};
use crate::spec::{ClusterSpec, NodeSpec, Role};

/// The fields from which a restore takes the members and their addresses.
const MEMBERSHIP: [&str; 2] = ["spec.etcd", "spec.nodes[].address"];

/// The start of the servers after a restore.
pub(super) struct Start<'a> {
    pub(super) restore: &'a Restore,
    pub(super) spec: &'a ClusterSpec,
    pub(super) observed: &'a Observed,
    /// The node that gets the data.
    pub(super) node: &'a NodeSpec,
    /// The newest version of the API servers that resume; `None` if they start as specified.
    pub(super) resumed: Option<Version>,
}

impl<'a> Start<'a> {
    pub(super) fn of(
        restore: &'a Restore,
        spec: &'a ClusterSpec,
        observed: &'a Observed,
    ) -> Result<Self, Blocked> {
        let lost = || Blocked::RestoreNodeLost { node: restore.node.clone() };
        // It gets the password of the backups, and all data.
        let node = spec.etcd_members().find(|it| it.name == restore.node).ok_or_else(lost)?;
        let start = Self { restore, spec, observed, node, resumed: None };
        Ok(Self { resumed: start.resumable(), ..start })
    }

    fn resumable(&self) -> Option<Version> {
        if self.spec.custom.rolls_back {
            return None;
        }
        let etcd = self.servers(self.node)?.etcd?;
        let newest = self.all_servers().filter_map(|servers| servers.api_server).max()?;
        let Some(backup) = self.backup() else { return Some(newest) };
        let suits = kubernetes_of(backup, self.observed).is_none_or(|saved| {
            let undoes_upgrade = saved == self.spec.version && saved < newest;
            newest.reads_data_of(saved) && !undoes_upgrade
        });
        (suits && backup.etcd.is_none_or(|it| it.version.minor <= etcd.minor)).then_some(newest)
    }

    fn backup(&self) -> Option<&'a Backup> {
        let RestoreSource::Backup(id) = &self.restore.source else { return None };
        Some(known(id.as_deref(), self.spec, self.observed)?.1)
    }

    /// Returns the servers of a node, if it can resume all that its role has.
    fn servers(&self, node: &NodeSpec) -> Option<&'a Servers> {
        let facts = self.observed.facts(&node.name)?;
        let (held, has_member) = (&facts.kubernetes, self.spec.has_member(&node.name));
        let servers = held.servers.as_ref()?;
        let is_complete = servers.etcd.is_some() == has_member
            && servers.api_server.is_some() == node.has_kubelet();
        // An earlier restore may still have their files.
        let are_there = held.restore.as_ref().is_none_or(|record| {
            let has_resumed = (!has_member || record.stage == RestoreStage::Restored)
                && (!node.has_kubelet() || held.in_force.version.is_some());
            record.restore == *self.restore || has_resumed
        });
        let has_expired = |it: &CertificateFacts| {
            it.path.starts_with("/etc/kubernetes/")
                && it.expires_s.unsigned_abs() < facts.machine.clock_ms / 1000
        };
        (is_complete && are_there && !held.certificates.iter().any(has_expired)).then_some(servers)
    }

    fn all_servers(&self) -> impl Iterator<Item = &'a Servers> {
        members(self.spec).filter_map(|node| self.servers(node))
    }

    /// Checks all that would keep the first API server from starting.
    pub(super) fn check(&self) -> Result<(), Blocked> {
        let Self { spec, observed, .. } = *self;
        let servers = ClusterSpec { nodes: members(spec).cloned().collect(), ..spec.clone() };
        if self.resumed.is_some() {
            let checked = check_immutable(&servers, observed, &[]);
            let Err(Blocked::Edited(mut edits)) = checked else { return checked };
            edits.retain(|edit| MEMBERSHIP.contains(&edit.field));
            return if edits.is_empty() { Ok(()) } else { Err(Blocked::Edited(edits)) };
        }
        let saved = self.backup().and_then(|it| Some((it, kubernetes_of(it, observed)?)));
        if let Some((backup, version)) = saved.filter(|it| !spec.version.reads_data_of(it.1)) {
            let (id, wanted) = (backup.id.clone(), spec.version);
            return Err(Blocked::BackupVersion { id, version, wanted });
        }
        // A change that has begun can only be completed. Any other needs the checks of its command.
        let in_force = || observed.all_facts().map(|facts| &facts.kubernetes.in_force);
        let versions = [in_force().filter_map(|it| it.version).max(), saved.map(|it| it.1)];
        let version = versions.contains(&Some(spec.version)).then_some(VERSION);
        let endpoint = in_force().any(|it| it.endpoint == Some(spec.endpoint.to_string()));
        let mut begun = Vec::from_iter(version.into_iter().chain(endpoint.then_some(ENDPOINT)));
        begun.extend(VERSIONS.into_iter().filter(|_| spec.custom.rolls_back));
        match check_immutable(&servers, observed, &begun) {
            Err(Blocked::Edited(edits)) => {
                let refusal = |edit: crate::plan::Edit| {
                    let crate::plan::Edit { field, specified, in_force, nodes, .. } = edit;
                    let message = format!(
                        "it has to start as in cluster.yaml, where {field} is {specified}, but ran \
                         with {in_force}"
                    );
                    let why = Diagnostic::new("edited", message)
                        .hint(format!("set it back to {in_force} until the restore is complete"));
                    (nodes.first().unwrap_or(&self.node.name).clone(), why.to_string())
                };
                return Err(Blocked::Refused(edits.into_iter().map(refusal).collect()));
            }
            checked => checked?,
        }
        check_machines(&servers, observed)?;
        // A rollback checks its restore before it replaces the kubelets, and the restore replaces etcd.
        if spec.custom.rolls_back {
            return Ok(());
        }
        check_etcd(spec, observed)?;
        check_kubelets(spec, observed)
    }

    /// Returns the nodes that need the specified packages and images for the first API server.
    pub(super) fn needing_software(&self) -> Vec<&'a NodeSpec> {
        let plane = self.spec.with_role(Role::ControlPlane).next();
        let nodes = std::iter::once(self.node).chain(plane.filter(|_| !self.node.has_kubelet()));
        nodes.filter(|_| self.resumed.is_none()).collect()
    }

    /// Returns the version of Kubernetes that has to read the backup. One that no node knows may be
    /// of a lost control plane that was already upgraded, beside which the others ran.
    pub(super) fn reader(&self) -> Version {
        let specified = self.spec.version;
        let is_known =
            self.backup().is_some() && self.restore.source != RestoreSource::Backup(None);
        self.resumed.filter(|it| is_known || !specified.reads_data_of(*it)).unwrap_or(specified)
    }

    /// Returns the highest number of a key for Secrets that is in use or specified.
    pub(super) fn encryption(&self) -> u16 {
        let resumed = self.all_servers().filter(|_| self.resumed.is_some());
        resumed.map(|it| it.encryption).chain(self.spec.encryption).max().unwrap_or_default()
    }

    /// Returns the quota of the restored member. A greater one is the only edit that a restore
    /// applies, since the data may need it.
    pub(super) fn quota_bytes(&self) -> u64 {
        let own = self.resumed.and_then(|_| self.servers(self.node));
        own.map_or(0, |own| own.quota_bytes).max(self.specified_quota())
    }

    fn specified_quota(&self) -> u64 {
        EtcdDatabase::quota_of(self.spec.kubeadm.extra_args.etcd.get(EtcdDatabase::QUOTA))
    }

    /// Returns whether a node starts its servers again as they ran.
    pub(super) fn resumes(&self, node: &NodeSpec) -> bool {
        let Some((own, first)) =
            self.resumed.and_then(|_| self.servers(node).zip(self.servers(self.node)))
        else {
            return false;
        };
        // Alone, a member raises the version of its cluster, which an older one cannot join.
        own.etcd.zip(first.etcd).is_none_or(|(own, first)| own.minor >= first.minor)
    }

    /// Adds the steps that resume the restored member, then the others. A later run starts those
    /// that cannot. Returns these steps.
    pub(super) fn resume(&self, builder: &mut StepsBuilder, restored: &[StepId]) -> Vec<StepId> {
        let Some(first) = self.resumed.and_then(|_| self.servers(self.node)) else {
            return Vec::new();
        };
        let mut add = |node: &NodeSpec, servers: &Servers, after: &[StepId]| {
            let has_member = servers.etcd.is_some();
            let quota = Some(self.specified_quota());
            let goal = EtcdGoal::ServersResumed(Resumption {
                restore: self.restore.clone(),
                node: node.name.clone(),
                address: node.address,
                first: self.node.address,
                quota_bytes: quota.filter(|quota| has_member && *quota > servers.quota_bytes),
            });
            let group =
                if has_member { ConcurrencyGroup::Membership } else { ConcurrencyGroup::Unlimited };
            builder.add_in_group(group, &node.name, Goal::Etcd(goal), after)
        };
        let mut after = vec![add(self.node, first, restored)];
        let mut all = after.clone();
        let mut others = Vec::from_iter(members(self.spec).filter(|it| it.name != self.node.name));
        others.sort_by_key(|node| self.spec.has_member(&node.name));
        // The last run ends the restore on one node after the other.
        let has_ended = |node: &NodeSpec| {
            restored_member(self.observed).is_some()
                && self.observed.facts(&node.name).is_some_and(|it| it.kubernetes.restore.is_none())
        };
        for node in others.into_iter().filter(|node| !has_ended(node)) {
            let Some(servers) = self.servers(node).filter(|_| self.resumes(node)) else { continue };
            let step = add(node, servers, &after);
            // In a fixed order, the learner of an interrupted run comes first again.
            after.extend(servers.etcd.map(|_| step.clone()));
            all.push(step);
        }
        all
    }
}
