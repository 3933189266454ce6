//! The specification of a command whose purpose is not to carry out edits of cluster.yaml.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::join_all;
use quorate_proto::Backup;
use quorate_proto::NodeName;
use quorate_proto::goal::NodeFile;
use quorate_proto::inquiry::{Inquiry, Item};

use super::basis::{Basis, Comparison, Standing};
use crate::plan::{Observed, VERSIONS, check_immutable};
use crate::procedure::Source;
use crate::run::driver::watch_for_drift;
use crate::spec::migrations::Edition;
use crate::spec::{ClusterSpec, Loaded, Plugin, Problems};
use crate::workflow::team::Shared;
use crate::workflow::{Applied, Notice, Observer, Problem, Session, WorkflowError};

/// The settings from which the add-ons are made.
const OF_ADDONS: [&str; 4] = ["spec.addons", "spec.network.plugin", "spec.helm", "spec.bundle"];

/// The cluster as it was applied last, whatever cluster.yaml has now.
pub(crate) struct Baseline {
    pub(crate) session: Session,
    /// False if no complete run is recorded, or a later one is unfinished. Nodes may then rightly
    /// differ from the specification.
    pub(in crate::workflow) is_applied: bool,
    /// Whether the specification is that of cluster.yaml.
    pub(in crate::workflow) is_file: bool,
    /// Whether it has its add-ons and all its secrets, which the record lacks.
    is_whole: bool,
    pub(in crate::workflow) shared: Shared,
}

impl Session {
    /// Opens the cluster with the specification from which a procedure with this source works.
    pub(crate) async fn as_applied(&self, source: Source) -> Result<Self, WorkflowError> {
        if source != Source::Repository {
            return Ok(Baseline::of(self).await?.session);
        }
        let baseline = Baseline::after(self, |applied| applied.with_repository_of(self.file()));
        baseline.await?.with_new_credentials().await
    }

    /// Opens the cluster with cluster.yaml, but without the defaults that wait for the next apply.
    pub(crate) async fn without_new_defaults(&self) -> Result<Self, WorkflowError> {
        self.in_recorded_edition(Edition::CURRENT).await
    }

    /// Opens the cluster with the defaults in its own record, after its API has returned. Until then,
    /// only the local copy could tell them, which may be missing or outdated.
    pub(in crate::workflow) async fn with_shared_defaults(&self) -> Result<Self, WorkflowError> {
        let shared = Box::pin(self.shared(None)).await;
        if shared.activity.is_none() {
            let problem = Problem::failed("cannot read the cluster's record of its defaults")
                .because("no API server has answered");
            return Err(problem.hint("run the same command again").into());
        }
        let edition = shared.applied.map(|applied| applied.edition_for(&self.loaded));
        let Some(edition) = edition.filter(|edition| *edition != self.loaded.origin.edition) else {
            return Ok(self.reopened()?);
        };
        Ok(self.with(self.loaded.read_in(edition).map_err(|problems| invalid(&problems))?)?)
    }

    /// Opens the cluster for a restore. Without a record, it is unknown which defaults the backup's
    /// cluster had until the backup is read, so it begins without the changed ones.
    pub(crate) async fn for_restore(&self) -> Result<Self, WorkflowError> {
        self.in_recorded_edition(Edition::default()).await
    }

    /// Returns the cluster with the defaults that it had at a backup, if this session lacks some of them.
    pub(in crate::workflow) fn with_defaults_of(
        &self,
        backup: Option<&Backup>,
    ) -> Result<Self, WorkflowError> {
        let edition = backup.map(Edition::of_backup).unwrap_or_default();
        if edition <= self.loaded.origin.edition {
            return Ok(self.reopened()?);
        }
        let loaded = self.loaded.read_in(edition);
        Ok(self.with(loaded.map_err(|problems| invalid(&problems).unchanged())?)?)
    }

    async fn in_recorded_edition(&self, otherwise: Edition) -> Result<Self, WorkflowError> {
        // Editions only rise, so this saves the calls to control planes that may be down.
        let local = Applied::read(&self.paths.state, &self.loaded.spec.name).ok().flatten();
        if local.is_some_and(|local| local.edition() == Edition::CURRENT) {
            return Ok(self.reopened()?);
        }
        let shared = Box::pin(self.shared(None)).await;
        let applied = shared.newest(&self.loaded).or(shared.applied);
        let edition = applied.map_or(otherwise, |applied| applied.edition_for(&self.loaded));
        Ok(self.with(in_edition(&self.loaded, edition)?)?)
    }
}

impl Baseline {
    pub(in crate::workflow) async fn of(session: &Session) -> Result<Self, WorkflowError> {
        Self::after(session, |applied| applied).await
    }

    /// `change` is what the command itself takes from cluster.yaml.
    async fn after(
        session: &Session,
        change: impl FnOnce(Applied) -> Applied + Send,
    ) -> Result<Self, WorkflowError> {
        let shared = Box::pin(session.shared(None)).await;
        let applied = shared.newest(session.file());
        let file =
            &without_new_defaults(session.file(), applied.as_ref().or(shared.applied.as_ref()))?;
        let applied = applied.map(change);
        let own = applied.as_ref().filter(|applied| !applied.is_of(file)).map(Applied::load);
        // A record that this release cannot load must hold up no renewal and no removal.
        let (applied, own) = match (applied, own.transpose()) {
            (Some(applied), Ok(own)) => (applied, own),
            (applied, _) => {
                let is_recorded = applied.is_some() || shared.is_current().is_some();
                let standing = if is_recorded { Standing::Unknown } else { Standing::Unrecorded };
                let basis = Basis { file: file.clone(), standing, edits: None };
                return Self::working_from(None, true, basis, session, shared);
            }
        };
        let edits = own.as_ref().map(|own| applied.edits_in(file, own)).unwrap_or_default();
        let comparison = Comparison::of(&applied, file, &edits);
        let standing = comparison.standing();

        let has_secrets = !applied.text().1.is_empty();
        let has_other_nodes = !applied.removed.is_empty() || !applied.joined().is_empty();
        // After a removal or a join, only the file has the text for the present nodes. The paths of
        // the edits would not show another secret in it.
        let prefers_file = edits.is_empty() && has_other_nodes && !has_secrets;
        let has_addons =
            edits.iter().all(|path| !OF_ADDONS.iter().any(|start| path.starts_with(start)));
        let own = own.filter(|_| comparison.is_usable() && !prefers_file);
        let own = own.map(|own| completed(own, file, has_addons));
        let is_whole = own.is_none() || (has_addons && !has_secrets);
        let basis = Basis { file: file.clone(), standing, edits: Some(edits) };
        Self::working_from(own, is_whole, basis, session, shared)
    }

    /// Opens the cluster with the record's `own` specification, or else with cluster.yaml.
    fn working_from(
        own: Option<Loaded>,
        is_whole: bool,
        basis: Basis,
        session: &Session,
        shared: Shared,
    ) -> Result<Self, WorkflowError> {
        let is_file = own.is_none();
        let is_applied = basis.standing == Standing::Applied;
        let mut session = session.with(own.unwrap_or_else(|| basis.file.clone()))?;
        session.basis = Some(Arc::new(basis));
        Ok(Self { session, is_applied, is_file, is_whole, shared })
    }

    /// Takes the `files` of each node from that node, because the applied specification has none.
    /// Their contents still come from this machine, by their digests.
    pub(in crate::workflow) async fn with_applied_files(mut self) -> Result<Self, WorkflowError> {
        let mut loaded = self.session.loaded.clone();
        let Some(files) = &mut loaded.spec.custom.upkeep.files else { return Ok(self) };
        if !self.is_applied || (self.is_file && files.contents.files.is_empty()) {
            return Ok(self);
        }
        let observed = self.session.observe().await;
        let nodes = Vec::from_iter(observed.all_facts().map(|facts| &facts.node));
        // The files of a node that does not answer are left to `quorate apply`.
        for (node, answer) in nodes.iter().zip(applied_files(&self.session, &nodes).await) {
            files.applied.extend(answer.map(|applied| ((*node).clone(), applied)));
        }
        self.session = self.session.with(loaded)?;
        Ok(self)
    }

    /// Returns the session in which the nodes with backups have their applied files, and the
    /// credentials of cluster.yaml for the repository.
    async fn with_new_credentials(self) -> Result<Session, WorkflowError> {
        let mut loaded = self.session.loaded.clone();
        let spec = &self.session.loaded.spec;
        let Some(files) = &mut loaded.spec.custom.upkeep.files else { return Ok(self.session) };
        let servers = spec.nodes.iter().filter(|node| !node.is_only_worker());
        let nodes = Vec::from_iter(servers.map(|node| &node.name));
        let is_credentials = |file: &NodeFile| file.path == NodeFile::BACKUP_CREDENTIALS;
        for (node, answer) in nodes.iter().zip(applied_files(&self.session, &nodes).await) {
            // The plan rejects a node that is unreachable or too old.
            let Some(mut applied) = answer else { continue };
            if let Some(new) = files.of(node, true).files.into_iter().find(is_credentials) {
                applied.retain(|file| !is_credentials(file));
                applied.push(new);
            }
            files.applied.insert((*node).clone(), applied);
        }
        Ok(self.session.with(loaded)?)
    }

    /// Gives the nodes their goals again after a rotation has changed some, so that they do not
    /// report its work as drift.
    pub(super) async fn watch(
        session: &Session,
        observed: &Observed,
        observer: &dyn Observer,
    ) -> Result<(), WorkflowError> {
        let baseline = Self::of(session).await?;
        if baseline.is_applied && baseline.is_whole {
            let Self { session, shared, .. } = baseline.with_applied_files().await?;
            let failed = watch_for_drift(&session.fleet, &session.loaded.spec, observed).await;
            observer.notify(Notice::NotWatched(&failed));
            session.confirm(&shared).await;
        }
        Ok(())
    }

    /// Takes the addresses and the login of a node from cluster.yaml. Returns whether it has moved.
    pub(in crate::workflow) fn follow(
        &mut self,
        file: &Session,
        name: &NodeName,
    ) -> Result<bool, WorkflowError> {
        let mut loaded = self.session.loaded.clone();
        let applied = loaded.spec.nodes.iter_mut().find(|node| node.name == *name);
        let Some((applied, specified)) = applied.zip(file.loaded.spec.node(name)) else {
            let message = format!("{name} is not a node of both cluster.yaml and the cluster");
            let hint = "`quorate status` lists the nodes, and `quorate apply` joins a new one";
            return Err(Problem::invalid(message).unchanged().hint(hint).into());
        };
        let has_moved = !applied.addresses().eq(specified.addresses());
        (applied.address, applied.second_address) = (specified.address, specified.second_address);
        applied.agent_address.clone_from(&specified.agent_address);
        applied.ssh.clone_from(&specified.ssh);
        self.session = self.session.with(loaded)?;
        Ok(has_moved)
    }
}

/// Returns a file with the defaults of the cluster's record. Without a record it has today's.
fn without_new_defaults(file: &Loaded, applied: Option<&Applied>) -> Result<Loaded, Problem> {
    applied.map_or_else(|| Ok(file.clone()), |applied| in_edition(file, applied.edition_for(file)))
}

fn in_edition(file: &Loaded, edition: Edition) -> Result<Loaded, Problem> {
    file.in_edition(edition).map_err(|problems| invalid(&problems).unchanged())
}

fn invalid(problems: &Problems) -> Problem {
    Problem::failed("cluster.yaml is invalid with the defaults that the cluster has")
        .because(problems.render(false))
        .hint("set the value in cluster.yaml, or run `quorate apply` first")
}

/// Returns whether nodes run other versions than those of a specification, and differ in nothing else
/// that blocks `quorate apply`.
pub(in crate::workflow) fn is_upgrading(spec: &ClusterSpec, observed: &Observed) -> bool {
    let differs = |except: &[&str]| check_immutable(spec, observed, except).is_err();
    differs(&[]) && !differs(&VERSIONS)
}

/// Returns the files that each node has from its last apply; `None` if it does not answer.
async fn applied_files(session: &Session, nodes: &[&NodeName]) -> Vec<Option<Vec<NodeFile>>> {
    let mut calls = Vec::new();
    for node in nodes {
        calls.push(session.fleet.inquire(node, Inquiry::AppliedFiles));
    }
    let mut all = Vec::new();
    for answer in join_all(calls).await {
        let first = answer.into_iter().flatten().next();
        all.push(if let Some(Item::AppliedFiles(applied)) = first { Some(applied) } else { None });
    }
    all
}

/// Adds to the applied specification what only this machine has. `has_addons` says that cluster.yaml
/// still has the applied add-ons.
fn completed(mut loaded: Loaded, file: &Loaded, has_addons: bool) -> Loaded {
    let (spec, file) = (&mut loaded.spec, &file.spec);
    spec.registries.credentials.clone_from(&file.registries.credentials);
    for host in &mut spec.registries.hosts {
        if let Some(own) = file.registries.hosts.iter().find(|own| own.name == host.name) {
            host.credentials_of_s = host.credentials_of_s.and(own.credentials_of_s);
        }
    }
    spec.custom.upkeep.files.clone_from(&file.custom.upkeep.files);
    if has_addons && matches!(spec.plugin, Plugin::None) {
        spec.plugin.clone_from(&file.plugin);
    }
    if has_addons {
        spec.addons.clone_from(&file.addons);
    }
    // A gate changes nothing, so a new one protects immediately. A removed one stays until an apply.
    let (gates, new) = (&mut spec.custom.upkeep.gates, &file.custom.upkeep.gates);
    gates.retain(|gate| new.iter().all(|other| other.name != gate.name));
    gates.extend(new.iter().cloned());
    // A lower limit protects immediately too.
    spec.max_unavailable = spec.max_unavailable.min(file.max_unavailable);
    // The consent changes nothing on a node, and a person who withdraws it expects that to count.
    spec.custom.upkeep.deletes_empty_dirs = file.custom.upkeep.deletes_empty_dirs;
    // How this machine reaches a node is no setting of the cluster.
    let specified = BTreeMap::from_iter(file.nodes.iter().map(|node| (&node.name, node)));
    for node in &mut spec.nodes {
        let Some(own) = specified.get(&node.name) else { continue };
        node.ssh.identity_file.clone_from(&own.ssh.identity_file);
        if own.address == node.address {
            node.agent_address = own.agent_address;
            node.ssh.clone_from(&own.ssh);
        }
    }
    loaded
}
