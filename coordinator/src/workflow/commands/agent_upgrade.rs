//! Upgrades the agents: sends each node its package over mutual TLS, and lets it install that.
//! Agents that are too old for this get their package over SSH.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures_util::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
use quorate_proto::goal::AgentRelease;
use quorate_proto::{
    Capability, Diagnose as _, Diagnostic, Facts, InstalledAgent, NodeName, PackageForm, Role,
    Sha256,
};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use crate::agent_package::{AgentPackage, AgentPackages, Form, PackageError};
use crate::fleet::FleetError;
use crate::plan::absence;
use crate::procedure::{AgentUpgrade, Procedure};
use crate::run::Outcome;
use crate::spec::first_few;
use crate::ssh::Access;
use crate::workflow::install::upgrade_over_ssh;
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
    /// For agents that are upgraded over SSH. It may have a password, and is not stored.
    #[serde(skip)]
    pub access: Access,
}

/// What an [`AgentUpgradeRequest`] would do.
#[derive(Debug, Clone, Default)]
pub struct AgentUpgradeCourse {
    /// The nodes that are not known to have their package, in the order of their upgrades.
    pub pending: Vec<PendingAgent>,
    /// The nodes whose agents cannot upgrade themselves.
    pub over_ssh: Vec<NodeName>,
    /// The nodes that have their package.
    pub current: Vec<NodeName>,
    packages: AgentPackages,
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
        let mut course = AgentUpgradeCourse { packages, ..AgentUpgradeCourse::default() };
        let observed = session.observe().await;
        let (mut able, mut obstacles) = (Vec::new(), BTreeMap::<String, Vec<String>>::new());
        let mut block =
            |node: &NodeName, why| obstacles.entry(why).or_default().push(node.to_string());
        for node in nodes.iter().map(|node| &node.name) {
            match observed.facts(node) {
                None => {
                    block(node, without_facts(observed.why_unreachable(node).unwrap_or_default()));
                }
                Some(facts) if facts.supports(Capability::AGENT_UPGRADE) => able.push(facts),
                Some(Facts { under_way: Some(it), .. }) => {
                    let busy = Diagnostic::new("busy", format!("running {}", it.goal));
                    block(
                        node,
                        busy.hint("wait until `quorate status` shows that it has ended")
                            .to_string(),
                    );
                }
                Some(_) => course.over_ssh.push(node.clone()),
            }
        }
        let queries =
            Vec::from_iter(able.iter().map(|facts| session.fleet.agent_package(&facts.node)));
        let answers: Vec<_> = stream::iter(queries).buffered(QUERIES).collect().boxed().await;
        let (id, mut contents) = (Uuid::now_v7().to_string(), Contents::new());
        for (facts, answer) in able.into_iter().zip(answers) {
            let answer = answer.map_err(|error| {
                let hint = "upgrade the agent on the node itself, or name the other nodes";
                Diagnostic::new("unknown-package", error.why()).hint(hint).to_string()
            });
            match answer
                .and_then(|it| self.pending(facts, it, &course.packages, &id, &mut contents))
            {
                Ok(it) if it.former.installed.contains(&it.release.sha256) => {
                    course.current.push(it.node);
                }
                Ok(pending) => course.pending.push(pending),
                Err(why) => block(&facts.node, why),
            }
        }
        let reasons =
            obstacles.into_iter().map(|(why, nodes)| format!("{}: {why}", first_few(&nodes, 8)));
        let reasons = Vec::from_iter(reasons);
        if reasons.is_empty() { Ok(course) } else { Err(WorkflowError::Blocked(reasons)) }
    }

    async fn run(
        &self,
        AgentUpgradeCourse { pending, over_ssh, packages, .. }: AgentUpgradeCourse,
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
        if !nodes.is_empty() || over_ssh.is_empty() {
            let upgrade = AgentUpgrade { nodes, parallel, command: self.command() };
            let outcome = flow.run(Procedure::UpgradeAgents(upgrade)).await?;
            if outcome != Outcome::Satisfied {
                return Ok(outcome);
            }
        }
        let (first, others) = over_ssh.split_at(over_ssh.len().min(1));
        for group in first.chunks(1).chain(others.chunks(parallel)) {
            if flow.caller.has_interrupted() {
                return Ok(flow.interrupted());
            }
            upgrade_over_ssh(&session.loaded.spec, group, &packages, &self.access, observer)
                .await?;
            for node in group {
                let version = self.new_version(session, node).await?;
                flow.notify(Notice::Result(&format!("{node}: agent {version} answers")));
            }
        }
        Ok(Outcome::Satisfied)
    }
}

impl AgentUpgradeRequest {
    /// Selects the package for a node. An error has a hint.
    fn pending(
        &self,
        facts: &Facts,
        former: InstalledAgent,
        packages: &AgentPackages,
        id: &str,
        contents: &mut Contents,
    ) -> Result<PendingAgent, String> {
        let form = match former.form {
            PackageForm::Deb => Form::Deb,
            PackageForm::Rpm => Form::Rpm,
        };
        let package = packages.select(form, &facts.machine.architecture);
        let package @ AgentPackage { path, version, .. } = package.map_err(|it| it.to_string())?;
        if self.packages.is_empty() && numbers(version) < numbers(&former.version) {
            let newer = format!(
                "agent {} is newer than {version}, which came with quorate",
                former.version
            );
            let hint =
                "upgrade quorate first or, to go back, name the package with --agent-package";
            return Err(Diagnostic::new("newer-agent", newer).hint(hint).to_string());
        }
        let (sha256, content) = match contents.get(path) {
            Some(known) => known.clone(),
            None => {
                let content = package.content().map_err(|it| it.to_string())?;
                let known = (Sha256::of(&content), Arc::from(content));
                contents.entry(path.clone()).or_insert(known).clone()
            }
        };
        let (id, version, trial_s) = (id.to_owned(), version.clone(), self.trial_s);
        let release = AgentRelease { id, sha256, form: former.form, version, trial_s };
        Ok(PendingAgent { node: facts.node.clone(), former, release, content })
    }

    /// Waits until an agent that was upgraded over SSH answers, and returns its version.
    async fn new_version(&self, session: &Session, node: &NodeName) -> Result<String, Problem> {
        let deadline = Instant::now() + Duration::from_secs(self.trial_s.into());
        loop {
            let why = match session.fleet.describe(node, None).await {
                Ok(facts) if facts.supports(Capability::AGENT_UPGRADE) => {
                    return Ok(facts.agent_version);
                }
                Ok(facts) => format!("agent {} is running", facts.agent_version),
                Err(error) => error.why(),
            };
            if Instant::now() >= deadline {
                let failed = Problem::failed(format!("the new agent of {node} does not answer"));
                return Err(failed.because(why).hint(format!(
                    "see `journalctl -u quorate-agent -u quorate-executor` on {node}; after an upgrade \
                     over SSH, a node does not return to its former package by itself"
                )));
            }
            sleep(Duration::from_secs(1)).await;
        }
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

fn without_facts(why: &str) -> String {
    let absent = Diagnostic::new("unreachable", format!("{}: {why}", absence(why)));
    absent.hint("start the machine and its agent, or name the other nodes").to_string()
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
