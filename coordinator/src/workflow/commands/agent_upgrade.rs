//! Upgrades the agents: sends each node its package over mutual TLS, and lets it install that.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use async_trait::async_trait;
use futures_util::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
use quorate_proto::goal::AgentRelease;
use quorate_proto::{
    Diagnose as _, Diagnostic, Facts, InstalledAgent, NodeName, PackageForm, Role, Sha256,
};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::agent_package::{AgentPackage, AgentPackages, Form, PackageError};
use crate::fleet::FleetError;
use crate::plan::Absence;
use crate::procedure::{AgentUpgrade, Procedure};
use crate::run::Outcome;
use crate::workflow::install::by_reason;
use crate::workflow::{
    Flow, Notice, Observer, Problem, Selection, Session, Workflow, WorkflowError,
};

/// How many nodes are asked for their package at a time.
const QUERIES: usize = 64;

/// A request to install packages of the agent.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct AgentUpgradeRequest {
    pub nodes: Selection,
    /// Without any, those that came with quorate.
    pub packages: Vec<PathBuf>,
    /// How many nodes are upgraded at a time, after the first one.
    pub parallel: usize,
    /// After how many seconds a node returns to its former agent, unless the new one has answered.
    pub trial_s: u16,
}

/// What an [`AgentUpgradeRequest`] would do.
#[derive(Debug, Clone, Default)]
pub struct AgentUpgradeCourse {
    /// The nodes that are not known to have their package, in the order of their upgrades.
    pub pending: Vec<PendingAgent>,
    /// The nodes that have their package.
    pub current: Vec<NodeName>,
}

/// A node, and the package that it gets.
#[derive(Debug, Clone)]
pub struct PendingAgent {
    pub node: NodeName,
    pub former: InstalledAgent,
    pub release: AgentRelease,
    content: Arc<[u8]>,
}

/// The packages that were read, with their digests. Each is read once, so all nodes get the same.
type Contents = BTreeMap<PathBuf, (Sha256, Arc<[u8]>)>;

#[async_trait]
impl Workflow for AgentUpgradeRequest {
    const KIND: &str = "agent-upgrade";
    const COMMAND: &str = "quorate agent upgrade";
    type Progress = ();
    type Course = AgentUpgradeCourse;

    fn least_role(&self) -> Role {
        Role::Admin
    }

    fn continues(&self, former: &Self) -> bool {
        (&self.nodes, &self.packages) == (&former.nodes, &former.packages)
    }

    /// An unreachable node blocks the request: the same package may have made it unreachable.
    async fn judge(
        &self,
        session: &Session,
        _: &mut (),
        _: &dyn Observer,
    ) -> Result<AgentUpgradeCourse, WorkflowError> {
        let mut nodes = self.nodes.of(&session.loaded.spec, |_| true)?;
        // The first node is one that the cluster needs least.
        nodes.sort_by_key(|node| node.main_role() != crate::spec::Role::Worker);
        let packages = AgentPackages::find(&self.packages).map_err(|error| invalid(&error))?;
        let mut course = AgentUpgradeCourse::default();
        let observed = session.observe().await;
        let names = nodes.iter().map(|node| &node.name);
        let able = Vec::from_iter(names.clone().filter_map(|node| observed.facts(node)));
        let absent = |node: &NodeName| Some((node.clone(), without_facts(observed.absence(node)?)));
        let mut obstacles = Vec::from_iter(names.filter_map(absent));
        let queries =
            Vec::from_iter(able.iter().map(|facts| session.fleet.agent_package(&facts.node)));
        let answers: Vec<_> = stream::iter(queries).buffered(QUERIES).collect().boxed().await;
        let (id, mut contents) = (Uuid::now_v7().to_string(), Contents::new());
        for (facts, answer) in able.into_iter().zip(answers) {
            let answer = answer.map_err(|error| {
                let hint =
                    "install the package on the node with apt or dnf, or name the other nodes";
                Diagnostic::new("unknown-package", error.why()).hint(hint).into()
            });
            match answer
                .and_then(|former| self.pending(facts, former, &packages, &id, &mut contents))
            {
                Ok(it) if it.former.installed.contains(&it.release.sha256) => {
                    course.current.push(it.node);
                }
                Ok(pending) => course.pending.push(pending),
                Err(why) => obstacles.push((facts.node.clone(), *why)),
            }
        }
        if obstacles.is_empty() {
            Ok(course)
        } else {
            Err(WorkflowError::Blocked(by_reason(obstacles)))
        }
    }

    async fn run(
        &self,
        AgentUpgradeCourse { pending, .. }: AgentUpgradeCourse,
        flow: &mut Flow<'_, ()>,
    ) -> Result<Outcome, WorkflowError> {
        let (session, observer, parallel) =
            (flow.session, flow.caller.observer, self.parallel.max(1));
        let transfers = Vec::from_iter(pending.into_iter().map(|it| send(session, it, observer)));
        let sent = stream::iter(transfers).buffered(parallel).try_collect::<Vec<_>>().boxed();
        let Some(sent) = flow.caller.unless_interrupted(sent).await else {
            return Ok(flow.interrupted());
        };
        let nodes = Vec::from_iter(sent?.into_iter().flatten());
        let upgrade = AgentUpgrade { nodes, parallel, command: self.command() };
        flow.expect_runs(1);
        flow.run(Procedure::UpgradeAgents(upgrade)).await
    }
}

impl AgentUpgradeRequest {
    /// Selects the package for a node.
    fn pending(
        &self,
        facts: &Facts,
        former: InstalledAgent,
        packages: &AgentPackages,
        id: &str,
        contents: &mut Contents,
    ) -> Result<PendingAgent, Box<Diagnostic>> {
        let form = match former.form {
            PackageForm::Deb => Form::Deb,
            PackageForm::Rpm => Form::Rpm,
        };
        let package = packages.select(form, &facts.machine.architecture);
        let package @ AgentPackage { path, version, .. } =
            package.map_err(|error| error.diagnostic())?;
        if self.packages.is_empty() && numbers(version) < numbers(&former.version) {
            let newer = format!(
                "agent {} is newer than {version}, which came with quorate",
                former.version
            );
            let hint =
                "upgrade quorate first or, to go back, name the package with --agent-package";
            return Err(Diagnostic::new("newer-agent", newer).hint(hint).into());
        }
        let (sha256, content) = match contents.get(path) {
            Some(known) => known.clone(),
            None => {
                let content = package.content().map_err(|error| error.diagnostic())?;
                let known = (Sha256::of(&content), Arc::from(content));
                contents.entry(path.clone()).or_insert(known).clone()
            }
        };
        let (id, version, trial_s) = (id.to_owned(), version.clone(), self.trial_s);
        let release = AgentRelease { id, sha256, form: former.form, version, trial_s };
        Ok(PendingAgent { node: facts.node.clone(), former, release, content })
    }

    fn command(&self) -> String {
        let mut words = vec!["quorate agent upgrade".to_owned()];
        words
            .extend(self.packages.iter().map(|file| format!("--agent-package {}", file.display())));
        words.extend((self.nodes != Selection::All).then(|| self.nodes.to_string()));
        words.join(" ")
    }
}

/// Sends a node its package, unless it has received it before. Returns `None` if the node finds
/// that its contents are installed.
async fn send(
    session: &Session,
    PendingAgent { node, former, release, content }: PendingAgent,
    observer: &dyn Observer,
) -> Result<Option<(NodeName, AgentRelease)>, Problem> {
    let failed = |why: String| {
        let failed =
            Problem::failed(format!("cannot send the package to {node}, no agent was changed"));
        failed.because(why).hint("run the same command again")
    };
    let of_node = |error: FleetError| failed(error.why());
    if former.received.as_ref() != Some(&release.sha256) {
        let (version, mib) = (&release.version, content.len().div_ceil(1 << 20));
        observer
            .notify(Notice::Note(&format!("{node}: sending quorate-agent {version} ({mib} MiB)")));
        let mut offset = 0;
        for part in content.chunks(InstalledAgent::PART) {
            session.fleet.put_package(&node, offset, part).await.map_err(of_node)?;
            offset += u64::try_from(part.len()).unwrap_or_default();
        }
        let agent = session.fleet.agent_package(&node).await.map_err(of_node)?;
        if agent.received.as_ref() != Some(&release.sha256) {
            return Err(failed("the node has a file with another digest".to_owned()));
        }
        if agent.installed.contains(&release.sha256) {
            return Ok(None);
        }
    }
    Ok(Some((node, release)))
}

fn without_facts(absence: &Absence) -> Diagnostic {
    Diagnostic::new("unreachable", format!("{}: {absence}", absence.word()))
        .hint("start the machine and its agent, or name the other nodes")
}

fn invalid(error: &PackageError) -> Problem {
    let Diagnostic { message, causes, hints, .. } = error.diagnostic().with_sources(error);
    let (cause, hint) = (causes.into_iter().next(), hints.into_iter().next().map(|it| it.text));
    Problem { cause, hint, ..Problem::invalid(message) }
}

/// Returns the major, minor and patch version at the start of a package's version.
fn numbers(version: &str) -> Vec<u64> {
    let numbers = version.split(|letter: char| !letter.is_ascii_digit());
    numbers.take(3).map_while(|number| number.parse().ok()).collect()
}
