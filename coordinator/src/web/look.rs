//! One survey of the nodes, with all that the pages derive from it for each node.

use std::collections::HashSet;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use quorate_proto::team::SharedRun;
use quorate_proto::{NodeName, Sha256, in_one_line};

use super::examination::Examination;
use super::links::Visitor;
use super::parts::{Badge, Tone, clean, pairs};
use crate::health::may_be_lost;
use crate::plan::{Absence, Observed};
use crate::run::driver::{confirmed, now_ms, survey};
use crate::site::{TrustReport, history};
use crate::spec::{NodeSpec, Role};
use crate::status::{
    CertificatesStatus, Judgement, MemberState, MemberStatus, NodeStatus, Stage, Status, Summary,
};
use crate::ui::status_text;
use crate::workflow::Session;
use crate::workflow::judging::Context;

/// The pause between two surveys, and its increase for each node.
const PAUSE_MS: u64 = 2_000;
const PAUSE_PER_NODE_MS: u64 = 4;
/// How long the next survey may be late.
const GRACE_MS: u64 = 15_000;

pub(super) struct Look {
    pub(super) session: Arc<Session>,
    /// Its start, in milliseconds since 1970.
    pub(super) at_ms: u64,
    took_ms: u64,
    pub(super) judgement: Judgement,
    context: Context,
    /// In the order of the specification, as the nodes of the status.
    pub(super) rows: Vec<NodeRow>,
    /// The unreachable nodes that have been away for so long that a page may offer their removal.
    pub(super) lost: HashSet<NodeName>,
    /// The certificate of Kubernetes that expires first, and those of quorate. Empty if they are
    /// unknown.
    pub(super) expiries: Vec<Expiry>,
    /// The recent runs of other state directories; `None` if they are unknown.
    pub(super) other_runs: Option<Vec<SharedRun>>,
    /// Changes with the state of the cluster, its specification and its runs, but not with time.
    pub(super) state: Sha256,
}

/// A node in a list.
pub(super) struct NodeRow {
    pub(super) name: String,
    pub(super) address: String,
    pub(super) roles: String,
    /// Empty if it has none.
    pub(super) zone: String,
    pub(super) state: Badge,
    pub(super) conditions: Vec<&'static str>,
    pub(super) doing: Option<String>,
    pub(super) etcd: Option<Badge>,
    pub(super) version: String,
    /// All that a search finds, in lower case.
    pub(super) words: String,
}

/// The expiry of a certificate.
pub(super) struct Expiry {
    pub(super) what: String,
    /// The node whose page lists it.
    pub(super) node: Option<NodeName>,
    pub(super) is_of_agent: bool,
    /// Seconds since 1970.
    pub(super) ends_s: i64,
    /// The command that renews it.
    pub(super) command: &'static str,
}

impl Look {
    pub(super) async fn take(session: Arc<Session>, state: &Path, last: Option<&Self>) -> Self {
        let (at_ms, spec) = (now_ms(), &session.loaded.spec);
        let survey = survey(&session.fleet, spec, None).await;
        let survey = Box::pin(confirmed(survey, &session.fleet, spec)).await;
        let last = last.map(|last| &last.context);
        let context = Box::pin(session.context(&survey.observed, last)).await;
        let judgement = Judgement::of(spec, &survey, &context.circumstances, now_ms());
        let (status, runs) = (&judgement.status, &context.circumstances.runs);
        let own = || history(state).ok()?.runs().ok();
        let other_runs = context.activity.clone().map(|it| it.others(&own().unwrap_or_default()));
        let objects = survey.observed.cluster_nodes().iter();
        let cordoned: HashSet<&str> =
            objects.filter(|it| it.unschedulable).map(|it| it.name.as_str()).collect();
        let rows = spec.nodes.iter().zip(&status.nodes).map(|(node, found)| {
            NodeRow::of(
                node,
                found,
                status,
                found.is(spec.etcd_role()),
                cordoned.contains(node.name.as_str()),
            )
        });
        let rows = Vec::from_iter(rows);
        let absent = survey.observed.unreachable().map(|(node, _)| node);
        let lost = absent.filter(|node| may_be_lost(node, &survey.observed)).cloned().collect();
        let parts = [
            status_text::state(status),
            rows.iter().map(|row| row.state.word).collect(),
            session.loaded.sha256.as_str().to_owned(),
            runs.recorded.first().map(|run| run.id.0.clone()).unwrap_or_default(),
        ];
        let state = Sha256::of(parts.concat().as_bytes());
        let expiries = Expiry::all(&session, &survey.observed);
        Self {
            at_ms,
            took_ms: now_ms().saturating_sub(at_ms),
            judgement,
            context,
            rows,
            lost,
            expiries,
            other_runs,
            state,
            session,
        }
    }

    /// Returns the judgement for a visitor. `examination` is `None` unless it is current.
    pub(super) fn summary(&self, visitor: &Visitor, examination: Option<&Examination>) -> Summary {
        let explanation = examination.and_then(|found| found.explanation.as_ref());
        self.judgement.summary(visitor.role, explanation)
    }

    fn pause_ms(&self) -> u64 {
        PAUSE_MS + PAUSE_PER_NODE_MS * u64::try_from(self.rows.len()).unwrap_or_default()
    }

    /// Returns the time until the next survey.
    pub(super) fn pause(&self) -> Duration {
        Duration::from_millis(self.pause_ms())
    }

    /// Returns whether a newer survey should have replaced it.
    pub(super) fn is_stale(&self, now_ms: u64) -> bool {
        now_ms.abs_diff(self.at_ms) > 2 * self.took_ms + self.pause_ms() + GRACE_MS
    }

    /// Returns whether an API server or a kubelet has another version than cluster.yaml.
    pub(super) fn has_other_version(&self) -> bool {
        let kubelets = self.judgement.status.nodes.iter().filter_map(|node| node.kubelet_version);
        let mut versions = kubelets.chain(self.judgement.status.versions.iter().copied());
        versions.any(|version| version != self.session.loaded.spec.version)
    }

    /// Returns the specification, the status and the row of each node.
    pub(super) fn nodes(&self) -> impl Iterator<Item = (&NodeSpec, &NodeStatus, &NodeRow)> + Clone {
        let all =
            self.session.loaded.spec.nodes.iter().zip(&self.judgement.status.nodes).zip(&self.rows);
        all.map(|((node, found), row)| (node, found, row))
    }
}

impl NodeRow {
    fn of(
        node: &NodeSpec,
        found: &NodeStatus,
        status: &Status,
        is_member: bool,
        is_cordoned: bool,
    ) -> Self {
        let conditions = [
            (found.out_of_service, "out of service"),
            (is_cordoned && !found.in_maintenance, "cordoned"),
            (found.drift().is_some(), "drifted"),
            (found.facts.as_ref().is_some_and(|it| it.machine.reboot_required), "needs a reboot"),
            (
                found
                    .facts
                    .iter()
                    .filter_map(|it| it.kubernetes.updates.as_ref())
                    .any(|it| it.security > 0),
                "has security updates",
            ),
        ];
        let mut members = status.etcd.iter().flat_map(|etcd| &etcd.members);
        let member = members.find(|it| it.node.as_ref() == Some(&node.name)).map(member_state);
        let may_be_member = is_member && status.etcd.is_none();
        let mut row = Self {
            name: node.name.to_string(),
            address: node.address.to_string(),
            roles: Vec::from_iter(node.roles.iter().map(|role| role.as_str())).join(", "),
            zone: node.zone().map(clean).unwrap_or_default(),
            state: state(found),
            conditions: conditions
                .into_iter()
                .filter_map(|(is, word)| is.then_some(word))
                .collect(),
            doing: found.under_way.as_ref().map(|it| clean(&it.doing)),
            etcd: member.or_else(|| may_be_member.then_some(Badge::UNKNOWN)),
            version: found.kubelet_version.map(|it| it.to_string()).unwrap_or_default(),
            words: String::new(),
        };
        let Self { name, address, roles, zone, state, conditions, version, .. } = &row;
        let labels = pairs(&node.labels.labels).join(" ");
        let (state, conditions) = (state.word, conditions.join(" "));
        row.words =
            format!("{name} {address} {roles} {zone} {state} {conditions} {version} {labels}")
                .to_lowercase();
        row
    }
}

fn state(node: &NodeStatus) -> Badge {
    let (tone, word) = match node.stage {
        Stage::Unreachable if node.unreachable.as_ref().is_some_and(Absence::is_out_of_order) => {
            (Tone::Bad, "Out of order")
        }
        Stage::Unreachable => (Tone::Bad, "Unreachable"),
        Stage::LoadBalancer => (Tone::Good, "Reachable"),
        Stage::Bare => (Tone::Unknown, "Bare"),
        Stage::NoMember | Stage::Installed => (Tone::Unknown, "Not joined"),
        Stage::Certified
        | Stage::Configured
        | Stage::Joining
        | Stage::PodsInPlace
        | Stage::MemberUnstarted
        | Stage::Learner => (Tone::Warn, "Joining"),
        Stage::MemberRemoved => (Tone::Bad, "etcd removed"),
        Stage::MemberDown => (Tone::Bad, "etcd down"),
        Stage::NoApiServer => (Tone::Bad, "No API server"),
        Stage::Voting => (Tone::Good, "Running"),
        Stage::Serving | Stage::Running if !serves_api(node) => (Tone::Bad, "API down"),
        Stage::Joined | Stage::Serving | Stage::Running => match node.ready {
            Some(true) => (Tone::Good, "Ready"),
            Some(false) => (Tone::Bad, "Not ready"),
            None => (Tone::Unknown, "Unknown"),
        },
    };
    if node.in_maintenance {
        Badge { tone: Tone::Warn, word: "Maintenance" }
    } else if node.under_way.is_some() && tone != Tone::Bad {
        Badge { tone: Tone::Busy, word: "Changing" }
    } else {
        Badge { tone, word }
    }
}

/// Returns whether the API server on a node has answered its agent.
pub(super) fn serves_api(node: &NodeStatus) -> bool {
    node.is(Role::ControlPlane) && node.facts.as_ref().is_some_and(|facts| facts.nodes.is_some())
}

pub(super) fn member_state(member: &MemberStatus) -> Badge {
    let (tone, word) = match member.state {
        MemberState::Unstarted => (Tone::Warn, "Not started"),
        MemberState::Voter | MemberState::Learner if !member.healthy => (Tone::Bad, "Unhealthy"),
        MemberState::Learner => (Tone::Warn, "Learner"),
        MemberState::Voter if member.leader => (Tone::Good, "Leader"),
        MemberState::Voter => (Tone::Good, "Voter"),
    };
    Badge { tone, word }
}

impl Expiry {
    /// Considers the certificates of Kubernetes and, with the state folder, those of quorate.
    fn all(session: &Session, observed: &Observed) -> Vec<Self> {
        let spec = &session.loaded.spec;
        let held = CertificatesStatus::of(spec, observed, now_ms()).certificates;
        let first = held.iter().min_by_key(|it| it.expires_s).map(|it| Self {
            what: format!("{} on {}", it.path.rsplit('/').next().unwrap_or_default(), it.node),
            node: Some(it.node.clone()),
            is_of_agent: false,
            ends_s: it.expires_s,
            command: if it.is_authority() { "certs rotate-ca" } else { "certs renew" },
        });
        let mut all = Vec::from_iter(first);
        match session.site().map(|site| TrustReport::of(site, Vec::new(), SystemTime::now())) {
            Ok(Ok(TrustReport { authorities, nodes, .. })) => {
                let used = nodes.iter().filter(|it| it.state.is_of_use());
                let used = used.filter(|it| observed.nodes.contains_key(&it.node));
                all.extend(used.map(|it| Self {
                    what: format!("the agent of {}", it.node),
                    node: Some(it.node.clone()),
                    is_of_agent: true,
                    ends_s: it.not_after,
                    command: "trust renew",
                }));
                all.extend(authorities.iter().map(|it| Self {
                    what: format!("quorate's authority {}", it.name),
                    node: None,
                    is_of_agent: false,
                    ends_s: it.ends,
                    command: if it.name.ends_with("root") {
                        "trust rotate"
                    } else {
                        "trust reissue"
                    },
                }));
            }
            Ok(Err(error)) => {
                tracing::debug!(
                    "the certificates of the site are unknown: {}",
                    in_one_line(&error)
                );
                return Vec::new();
            }
            Err(_has_only_credentials) => {}
        }
        all
    }
}
