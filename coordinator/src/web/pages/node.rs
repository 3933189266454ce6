//! One node: its facts, its checks, and the commands for it.

use std::sync::Arc;

use askama::Template;
use axum::Extension;
use axum::extract::{Path, State};
use quorate_proto::inquiry::UpdateBacklog;
use quorate_proto::{Component, Drift, Facts, Finding, Right, Role as OperatorRole};

use super::{Frame, Page, before_first_look, last_look, render};
use crate::plan::{Absence, AbsenceCause};
use crate::run::driver::now_ms;
use crate::spec::{ClusterSpec, NodeSpec, Role};
use crate::status::{AGENT, NodeStatus, recovery};
use crate::ui::backup_text::size;
use crate::ui::{duration, utc_s};
use crate::web::App;
use crate::web::links::Visitor;
use crate::web::look::NodeRow;
use crate::web::parts::{Age, Badge, Text, Tone, clean, pairs, roughly};
use crate::web::refusal::Refusal;

#[derive(Template)]
#[template(path = "node.html")]
struct Node<'a> {
    frame: Frame,
    row: &'a NodeRow,
    /// Why it is unreachable, and what to do.
    absent: Option<(String, Text)>,
    facts: Vec<(&'static str, String)>,
    labels: Vec<String>,
    /// The path and the expiry of each.
    certificates: Vec<(String, String)>,
    checked: Option<Age>,
    open: Vec<Check>,
    satisfied: Vec<Check>,
    /// Empty unless the role allows logs.
    components: Vec<&'static str>,
    sees_audit: bool,
    commands: Vec<(&'static str, Text)>,
}

struct Check {
    result: Badge,
    text: String,
    lines: Vec<String>,
}

pub(super) fn no_such_node() -> Refusal {
    Refusal::not_found("cluster.yaml has no node of this name.")
}

pub(in crate::web) async fn node(
    State(app): State<Arc<App>>,
    Extension(visitor): Extension<Visitor>,
    Path(name): Path<String>,
) -> Page {
    let look = last_look(&app).await;
    let frame = Frame::of(&app, &visitor, "Nodes", &name);
    let Some(look) = look else { return before_first_look(&app, frame) };
    let (node, found, row) = look.nodes().find(|it| it.2.name == name).ok_or_else(no_such_node)?;
    let (now_ms, examination) = (now_ms(), app.live.examination.load_full());
    // The checks of an unreachable node would look current.
    let checks = examination.as_ref().filter(|_| found.unreachable.is_none());
    let checks = checks.and_then(|it| it.checks.get(&node.name)).into_iter().flatten();
    let (satisfied, open): (Vec<_>, Vec<_>) = checks
        .map(|(text, finding)| Check::of(text, finding))
        .partition(|it| it.result.tone == Tone::Good);
    let is_checked = !satisfied.is_empty() || !open.is_empty();
    let held = found.facts.iter().flat_map(|facts| &facts.kubernetes.certificates);
    let mut held = Vec::from_iter(held.map(|file| (file.expires_s, file.path.as_str())));
    let of_agents = look.expiries.iter().filter(|expiry| expiry.is_of_agent);
    let of_agent = of_agents.filter(|expiry| expiry.node.as_ref() == Some(&node.name));
    held.extend(of_agent.map(|expiry| (expiry.ends_s, AGENT)));
    held.sort_unstable();
    let taints = node.labels.taints.iter().map(|taint| clean(&format!("taint {taint}")));
    let labels = pairs(&node.labels.labels).into_iter().chain(pairs(&node.labels.annotations));
    let sees_logs = visitor.role >= Right::Logs.least();
    // Any other advice would work against the shutdown or the command.
    let only_step = look.judgement.is_on_purpose().then(|| look.summary(&visitor, None).next.text);
    let absent = |why: &Absence| {
        let next = only_step.clone().unwrap_or_else(|| recovery([(&node.name, why)]));
        (clean(why.why()), Text::of(&next))
    };
    let commands = if let Some(next) = &only_step {
        vec![("Next", Text::of(next))]
    } else {
        let cause = found.unreachable.as_ref().map(|why| why.cause);
        let offers = offers(node.has_kubelet(), cause, look.lost.contains(&node.name));
        let allowed = offers.into_iter().filter(|offer| visitor.role >= offer.least_role());
        allowed.map(|offer| offer.text(node)).collect()
    };
    render(
        &app,
        &Node {
            frame,
            row,
            absent: found.unreachable.as_ref().map(absent),
            facts: facts(found, row),
            labels: labels.chain(taints).collect(),
            certificates: held
                .into_iter()
                .map(|(ends_s, path)| (clean(path), utc_s(ends_s)))
                .collect(),
            checked: examination
                .as_ref()
                .filter(|_| is_checked)
                .map(|it| Age::of(it.at_ms, now_ms)),
            open,
            satisfied,
            components: if sees_logs {
                components(&look.session.loaded.spec, node)
            } else {
                Vec::new()
            },
            sees_audit: visitor.role >= Right::Audit.least(),
            commands,
        },
    )
}

impl Check {
    fn of(text: &str, finding: &Finding) -> Self {
        let (tone, word) = match finding {
            Finding::Satisfied => (Tone::Good, "Satisfied"),
            Finding::Drifted(_) => (Tone::Warn, "Differs"),
            Finding::Unknown { .. } => (Tone::Unknown, "Unknown"),
            Finding::Refused { .. } => (Tone::Bad, "Refused"),
        };
        Self { result: Badge { tone, word }, text: clean(text), lines: lines(finding) }
    }
}

/// Returns the differences or the reasons of a finding.
pub(super) fn lines(finding: &Finding) -> Vec<String> {
    let line =
        |Drift { what, found, wanted, .. }| clean(&format!("{what}: {found}, expected {wanted}"));
    match finding.without_secrets() {
        Finding::Satisfied => Vec::new(),
        Finding::Drifted(drifts) => drifts.into_iter().map(line).collect(),
        Finding::Unknown { why } | Finding::Refused { why } => why.split('\t').map(clean).collect(),
    }
}

fn facts(node: &NodeStatus, row: &NodeRow) -> Vec<(&'static str, String)> {
    let mut all = vec![
        ("Address", row.address.clone()),
        ("Roles", row.roles.clone()),
        ("Zone", row.zone.clone()),
        ("Kubelet", row.version.clone()),
    ];
    if let Some(Facts { machine, kubernetes, agent_version, .. }) = &node.facts {
        let mebibytes = |count: u64| size(count.saturating_mul(1 << 20));
        let database = kubernetes.etcd_database.as_ref().map(|it| {
            let alarms = it.alarms.iter().map(|alarm| format!(", alarm {alarm}"));
            let sizes = format!("{}, {} in use", size(it.bytes), size(it.used_bytes));
            [sizes].into_iter().chain(alarms).collect::<String>()
        });
        let offset = node.clock_offset_ms.filter(|ms| ms.unsigned_abs() > 500).map(|ms| {
            format!("{} {}", duration(ms.unsigned_abs()), if ms > 0 { "ahead" } else { "behind" })
        });
        all.extend([
            (
                "API server",
                kubernetes.in_force.version.map(|it| it.to_string()).unwrap_or_default(),
            ),
            ("etcd database", database.unwrap_or_default()),
            ("containerd", kubernetes.containerd_version.clone().unwrap_or_default()),
            ("Agent", agent_version.clone()),
            ("System", machine.os.clone()),
            ("Kernel", format!("{} {}", machine.kernel, machine.architecture)),
            (
                "Updates",
                kubernetes
                    .updates
                    .as_ref()
                    .map(|it| backlog(it, machine.clock_ms))
                    .unwrap_or_default(),
            ),
            ("Processors", machine.cpus.to_string()),
            ("Memory", mebibytes(machine.memory_mib)),
            ("Free disk", mebibytes(machine.disk_free_mib)),
            ("Up for", roughly(machine.up_ms / 1000)),
            ("Clock", offset.unwrap_or_default()),
            ("Drift", node.drift().map(|it| it.drifted.join("\n")).unwrap_or_default()),
        ]);
    }
    let known = all.into_iter().filter(|(_, value)| !value.trim().is_empty());
    known.map(|(name, value)| (name, clean(&value))).collect()
}

fn backlog(updates: &UpdateBacklog, now_ms: u64) -> String {
    let age = |at_s: i64| roughly((now_ms / 1_000).saturating_sub(at_s.unsigned_abs()));
    let pending =
        updates.since_s.map(|it| format!("{} pending for up to {}", updates.all, age(it)));
    let security = updates
        .security_since_s
        .map(|it| format!(", {} for security for up to {}", updates.security, age(it)));
    let (pending, security) = (pending.as_deref().unwrap_or("none"), security.unwrap_or_default());
    format!("{pending}{security}; listed {} ago", age(updates.checked_s))
}

/// Returns the components that a node may run.
pub(super) fn components(spec: &ClusterSpec, node: &NodeSpec) -> Vec<&'static str> {
    let (is_plane, is_member) =
        (node.roles.contains(&Role::ControlPlane), spec.has_member(&node.name));
    let runs = |component: &&Component| match component {
        Component::Kubelet | Component::Containerd | Component::KubeProxy | Component::Coredns => {
            node.has_kubelet()
        }
        Component::Flannel => node.has_kubelet() && spec.has_vxlan(),
        Component::KubeRouter => node.has_kubelet() && spec.custom.security.has_policy_controller,
        Component::Etcd => is_member,
        Component::KubeApiserver | Component::KubeControllerManager | Component::KubeScheduler => {
            is_plane
        }
        Component::Haproxy | Component::Nginx => {
            let program = spec.load_balancer.as_ref().map_or("", |it| it.program.name());
            spec.runs_balancer(node) && program.eq_ignore_ascii_case(component.as_str())
        }
        Component::Keepalived => {
            spec.virtual_ip().is_some() && node.roles.contains(&Role::LoadBalancer)
        }
        Component::Agent => true,
        Component::Backup => is_plane || is_member,
    };
    Component::ALL.iter().filter(runs).map(|component| component.as_str()).collect()
}

/// A command that the page of a node can offer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Offer {
    Drain,
    Uncordon,
    Reboot,
    PoweredOff,
    Remove,
}

/// Returns the commands that fit the state of a node. `absence` is `None` if it is reachable.
fn offers(has_kubelet: bool, absence: Option<AbsenceCause>, may_be_lost: bool) -> Vec<Offer> {
    let is_reachable = absence.is_none();
    let may_be_off = matches!(absence, Some(AbsenceCause::Silent | AbsenceCause::BehindJumpHost));
    let all = [
        (Offer::Drain, is_reachable && has_kubelet),
        (Offer::Uncordon, is_reachable && has_kubelet),
        (Offer::Reboot, is_reachable),
        (Offer::PoweredOff, may_be_off && has_kubelet),
        (Offer::Remove, is_reachable || may_be_lost),
    ];
    all.into_iter().filter_map(|(offer, applies)| applies.then_some(offer)).collect()
}

impl Offer {
    fn least_role(self) -> OperatorRole {
        match self {
            Self::Drain | Self::Uncordon | Self::Reboot | Self::PoweredOff => {
                OperatorRole::Operator
            }
            Self::Remove => OperatorRole::Admin,
        }
    }

    /// Returns its purpose and its command.
    fn text(self, NodeSpec { name, .. }: &NodeSpec) -> (&'static str, Text) {
        let (purpose, command) = match self {
            Self::Drain => ("Move its pods away", format!("`quorate node drain {name}`")),
            Self::Uncordon => ("Let it accept pods", format!("`quorate node uncordon {name}`")),
            Self::Reboot => {
                ("Reboot it safely", format!("`quorate node maintain {name} --reboot`"))
            }
            Self::PoweredOff => (
                "If you are sure that its machine is off, move its pods without local volumes",
                format!("`quorate repair --powered-off {name}`"),
            ),
            Self::Remove => (
                "Remove it, after an edit of cluster.yaml",
                format!("`quorate node remove {name}`"),
            ),
        };
        (purpose, Text::of(&command))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn silent_node_is_removed_only_when_lost() {
        let silent = Some(AbsenceCause::Silent);
        assert_eq!(offers(true, silent, false), [Offer::PoweredOff]);
        assert_eq!(offers(true, silent, true), [Offer::PoweredOff, Offer::Remove]);
    }

    #[test]
    fn running_machine_is_not_offered_powered_off() {
        assert!(offers(true, Some(AbsenceCause::AgentStopped), false).is_empty());
        assert_eq!(offers(false, None, false), [Offer::Reboot, Offer::Remove]);
    }
}
