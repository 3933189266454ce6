//! Decides whether the cause of a failure is in what a reset or a new etcd member replaces.

use quorate_proto::diagnosis::{Cause, Evidence, RunState};
use quorate_proto::goal::{Component, HostGoal, Vacated, Vacating};
use quorate_proto::inquiry::{Inquiry, Item};
use quorate_proto::{Goal, NodeName};

use super::rejoin::Options;
use crate::doctor::Case;
use crate::doctor::prescription::Referral;
use crate::plan::Observed;
use crate::procedure::RepairWork;
use crate::workflow::Session;

/// Causes that are in a member's data, or in its membership.
const OF_DATA: [Cause; 6] = [
    Cause::EtcdDamaged,
    Cause::EtcdDataForeign,
    Cause::EtcdDataMissing,
    Cause::EtcdDataOlder,
    Cause::MemberRemoved,
    Cause::NodeNotJoined,
];
/// With these errors, the next files at the same place would fail too.
const OF_MACHINE: [&str; 7] = [
    "input/output error",
    "permission denied",
    "operation not permitted",
    "read-only file system",
    "no space left",
    "cannot allocate memory",
    "too many open files",
];
/// The kubelet names these in errors about the state that a reset removes.
const OF_KUBELET_STATE: [&str; 4] =
    ["checkpoint", "bootstrap", "kubelet.conf", "/var/lib/kubelet/pki"];
/// etcd names these when it exits because of its data.
const OF_ETCD_DATA: [&str; 5] = ["wal", "snap", "backend", "mvcc", "raft"];
/// The lines before the exit of a kubelet that may have the cause.
const LAST_LINES: usize = 3;

/// Returns whether a new member can end a failure of etcd.
pub(super) fn by_new_member(cause: Cause, evidence: Option<&Evidence>) -> bool {
    let is_exit = |line: &&String| {
        ["panic: ", r#""level":"panic""#, r#""level":"fatal""#]
            .iter()
            .any(|mark| line.contains(mark))
    };
    // Every stack trace names these packages.
    let message = |line: &String| line.split("\"stacktrace\"").next().unwrap_or(line).to_owned();
    // etcd logs the error, and then panics with the message alone.
    let exits = log_until_exit(evidence, Component::Etcd).iter().filter(is_exit).map(message);
    let exit = Vec::from_iter(exits).join("\n");
    !has_any(&exit, &OF_MACHINE) && (OF_DATA.contains(&cause) || has_any(&exit, &OF_ETCD_DATA))
}

/// Returns whether a reset can end a failure of the kubelet.
pub(super) fn by_reset(cause: Cause, evidence: Option<&Evidence>) -> bool {
    // The other lines are those of systemd, and of checks in drop-ins.
    let own = log_until_exit(evidence, Component::Kubelet)
        .iter()
        .filter(|line| line.contains(" kubelet["));
    let last = Vec::from_iter(own.rev().take(LAST_LINES));
    let is_of_state = |line: &&String| {
        has_any(line, &OF_KUBELET_STATE)
            && (cause == Cause::CredentialsMissing || has_any(line, &["err", "fail"]))
    };
    last.iter().any(is_of_state) && !last.iter().any(|line| has_any(line, &OF_MACHINE))
}

/// Returns the log of a component that has exited; none of one that runs, or was stopped.
fn log_until_exit(evidence: Option<&Evidence>, component: Component) -> &[String] {
    let mut components = evidence.into_iter().flat_map(|evidence| &evidence.components);
    let exited =
        components.find(|found| found.name == component.id() && found.state == RunState::Exited);
    exited.map_or(&[], |exited| &exited.log)
}

fn has_any(line: &str, texts: &[&str]) -> bool {
    let line = line.to_lowercase();
    texts.iter().any(|text| line.contains(text))
}

/// Asks a node for the faults that its rebuild would not cure.
///
/// # Errors
/// If it has one, or does not say.
pub(super) async fn require_no_obstacle(
    case: &Case,
    (node, part): (&NodeName, Vacated),
    session: &Session,
    observed: &Observed,
    options: &Options,
) -> Result<(), Referral> {
    let hint = format!("to rebuild the node nevertheless, run `quorate node rejoin {node}`");
    let unknown = |why: String| {
        Referral::of(
            case,
            format!("it is unknown whether a rebuild can cure it: {why}"),
            Some(hint.clone()),
        )
    };
    let vacate = options.procedure(RepairWork::Vacate { node: node.clone(), part });
    let desired = vacate.desired_steps(&session.loaded.spec, observed);
    let steps = desired.map_err(|blocked| unknown(blocked.to_string()))?.steps;
    let Some(goal) = steps.into_iter().find_map(|step| vacating(step.goal)) else {
        return Err(unknown("the node has no step for it".to_owned()));
    };
    let items = session.fleet.inquire(node, Inquiry::Obstacles(goal)).await;
    let items = items.map_err(|error| Referral { may_pass: true, ..unknown(error.why()) })?;
    let obstacle = |item| if let Item::Obstacle(why) = item { Some(why) } else { None };
    let obstacles = Vec::from_iter(items.into_iter().filter_map(obstacle));
    if obstacles.is_empty() {
        return Ok(());
    }
    let reason = format!("a rebuild would not cure it: {}", obstacles.join("; "));
    let hint = format!("correct that on {node}, then run `quorate repair` again");
    Err(Referral::of(case, reason, Some(hint)))
}

fn vacating(goal: Goal) -> Option<Box<Vacating>> {
    if let Goal::Host(HostGoal::Vacated(goal)) = goal { Some(goal) } else { None }
}

#[cfg(test)]
pub(super) mod tests {
    use quorate_proto::diagnosis;

    use super::*;

    pub(in crate::workflow::commands::repair) const CHECKPOINT: &str =
        r#"w-1 kubelet[7]: "Failed to start" err="could not restore state from checkpoint""#;

    pub(in crate::workflow::commands::repair) fn exited(name: &str, line: &str) -> Evidence {
        let log = vec![line.to_owned(), "w-1 systemd[1]: Failed to start".to_owned()];
        let component =
            diagnosis::Component { name: name.to_owned(), state: RunState::Exited, log };
        Evidence { components: vec![component], ..Evidence::default() }
    }

    #[test]
    fn reset_cures_only_the_state_of_the_kubelet() {
        for (line, cures) in [
            (CHECKPOINT, true),
            ("w-1 kubelet[7]: failed to write checkpoint: read-only file system", false),
            ("w-1 kubelet[7]: failed to run Kubelet: validate service connection", false),
            ("w-1 test[7]: error: /var/lib/kubelet/pki is not a mount point", false),
            ("w-1 (kubelet)[7]: Failed to locate executable /usr/bin/kubelet", false),
        ] {
            let evidence = exited("kubelet", line);
            assert_eq!(by_reset(Cause::ComponentFails, Some(&evidence)), cures, "{line}");
        }
        assert!(!by_reset(Cause::ComponentFails, None));
    }

    #[test]
    fn new_member_cures_only_its_data() {
        for (line, cures) in [
            (r#"{"level":"fatal","msg":"discovery failed","error":"wal: file not found"}"#, true),
            (r#"{"level":"fatal","msg":"failed to open WAL","error":"permission denied"}"#, false),
            (
                r#"{"level":"fatal","msg":"bind: cannot assign","stacktrace":"etcdserver/raft"}"#,
                false,
            ),
            ("etcd-1 systemd[1]: etcd.service: Control process exited", false),
        ] {
            let evidence = exited("etcd", line);
            assert_eq!(by_new_member(Cause::ComponentFails, Some(&evidence)), cures, "{line}");
        }
        let denied =
            r#"{"level":"panic","msg":"failed to open database","error":"permission denied"}"#;
        let mut evidence = exited("etcd", denied);
        evidence.components[0].log.push("panic: failed to open database".to_owned());
        assert!(!by_new_member(Cause::EtcdDamaged, Some(&evidence)));
    }
}
