//! Commands that a compromised front end could send to the executor, and trust bundles.

use std::time::{Duration, SystemTime};

use quorate_proto::audit::{AuditEvent, Entry};
use quorate_proto::backup_objects::{Query, Wanted};
use quorate_proto::goal::{AddonContent, ClusterGoal, HostGoal, NodeRemoval, Sysctls};
use quorate_proto::wire::{OperationRequest, Statement};
use quorate_proto::{Goal, NodeName, OperationId, RunId, Term};
use quorate_trust::{Credentials, Denial, Denied, Role, RootKeys, Roots, SiteId, TrustBundle};

use super::*;
use crate::executor::operators::fake;
use crate::goal;
use crate::host::fake::FakeHost;

struct Node {
    keys: RootKeys,
    roots: Roots,
    host: Arc<FakeHost>,
    executor: Arc<Dispatcher>,
}

impl Node {
    async fn new() -> Self {
        let now = SystemTime::now();
        let keys = RootKeys::create(SiteId::random(), now).unwrap();
        let roots = keys.issue(now).unwrap();
        let host = Arc::new(FakeHost::bare());
        let executor = fake::executor(&host, goal::of, &roots).await;
        Self { keys, roots, host, executor }
    }

    /// Calls the executor as a front end that reports mallory as the caller.
    async fn call(&self, call: Call) -> Vec<Reply> {
        let operator = "mallory".try_into().unwrap();
        let caller = Caller { operator, address: "10.0.0.9:40000".parse().unwrap() };
        let replies = self.executor.call(Request { caller, call });
        replies.map(Result::unwrap).collect().await
    }

    async fn command(&self, signed: &SignedCommand) -> Vec<Reply> {
        self.call(Call::Command(signed.clone())).await
    }

    fn bundle(&self, generation: u64, deny: Vec<Denial>) -> String {
        let bundle = self.keys.first_bundle(SystemTime::now());
        self.keys.sign(&TrustBundle { generation, deny, ..bundle }).unwrap().to_json()
    }

    /// Returns the last event of the audit log.
    async fn recorded(&self) -> AuditEvent {
        let replies = self.call(Call::Audit { after: 0 }).await;
        let Some(Reply::AuditLines(lines)) = replies.first() else { panic!("{replies:?}") };
        serde_json::from_str::<Entry>(lines.last().unwrap()).unwrap().event
    }
}

fn ensure(operation: &str, number: u64, goal: Goal) -> Command {
    let term = Term { number, run: RunId("r".to_owned()) };
    let operation = OperationId(operation.to_owned());
    Command::Ensure(Box::new(OperationRequest { operation, term, goal, material: None }))
}

fn swap_off(operation: &str, number: u64) -> Command {
    ensure(operation, number, Goal::Host(HostGoal::SwapOff))
}

#[tokio::test]
async fn signed_command_is_executed_for_its_signer() {
    let node = Node::new().await;
    let alice = fake::alice(&node.roots, Role::Operator);
    let replies = node.command(&fake::sign(&alice, swap_off("1", 1))).await;
    let ended = Event::Ended { finding: Finding::Satisfied, failure: None };
    assert_eq!(replies.last(), Some(&Reply::Event(ended)));
    let claim = Command::Claim(Term { number: 2, run: RunId("r".to_owned()) });
    assert_eq!(node.command(&fake::sign(&alice, claim)).await, [Reply::Recorded]);
    let AuditEvent::NodeClaimed { by, .. } = node.recorded().await else {
        panic!("the claim is recorded")
    };
    assert_eq!(by.operator, "alice", "not the caller that the front end reports");
}

#[tokio::test]
async fn forged_commands_are_denied() {
    let node = Node::new().await;
    let alice = fake::alice(&node.roots, Role::Operator);
    let good = fake::sign(&alice, swap_off("1", 1));
    let removal = NodeRemoval { node: fake::cp_1(), alive: false };
    let removal = ensure("1", 1, Goal::Cluster(ClusterGoal::NodeRemoved(removal)));
    let signed = |statement: &Statement| alice.sign(statement.to_json()).unwrap();
    let now = SystemTime::now();
    let statement =
        |name: &str, at| Statement::new(NodeName::try_from(name).unwrap(), swap_off("1", 1), at);
    let minute = Duration::from_mins(1);
    let changed = good.statement.replace("swap-off", "node-ready");
    let other = fake::sign(&alice, swap_off("2", 1)).signature;
    let foreign = Roots::create(node.roots.site(), SystemTime::now()).unwrap();
    let cases = [
        ("unsigned", SignedCommand { signature: Vec::new(), ..good.clone() }),
        ("changed", SignedCommand { statement: changed, ..good.clone() }),
        ("signature of another command", SignedCommand { signature: other, ..good.clone() }),
        ("another site's operator", {
            fake::sign(&fake::alice(&foreign, Role::Admin), swap_off("1", 1))
        }),
        ("an expired certificate", {
            let (name, hour) = ("alice".try_into().unwrap(), Duration::from_hours(1));
            let expired = node.roots.operator(&name, Role::Operator, hour, now - 2 * hour);
            fake::sign(&expired.unwrap(), swap_off("1", 1))
        }),
        ("a viewer", fake::sign(&fake::alice(&node.roots, Role::Viewer), swap_off("1", 1))),
        ("a removal by an operator", fake::sign(&alice, removal)),
        ("the kubeconfig for an operator", fake::sign(&alice, Command::Kubeconfig)),
        ("for another node", signed(&statement("cp-2", now))),
        ("expired", signed(&statement("cp-1", now - 6 * minute))),
        ("valid for too long", signed(&statement("cp-1", now + 6 * minute))),
    ];
    for (case, command) in cases {
        let replies = node.command(&command).await;
        assert!(
            matches!(&replies[..], [Reply::Refused(Refusal::Denied(_))]),
            "{case}: {replies:?}"
        );
        assert!(matches!(node.recorded().await, AuditEvent::RequestRejected { .. }), "{case}");
    }
    let recent = signed(&statement("cp-1", now - 4 * minute));
    let replies = node.command(&recent).await;
    assert!(matches!(replies.last(), Some(Reply::Event(Event::Ended { .. }))), "{replies:?}");
}

#[tokio::test]
async fn older_operations_are_not_repeated() {
    let mut node = Node::new().await;
    let alice = fake::alice(&node.roots, Role::Operator);
    let sign = |operation, number| fake::sign(&alice, swap_off(operation, number));
    let (first, second) = (sign("1", 1), sign("2", 1));
    for command in [&first, &first, &second] {
        let replies = node.command(command).await;
        assert!(matches!(replies.last(), Some(Reply::Event(Event::Ended { .. }))), "{replies:?}");
    }
    for _ in 0..2 {
        let replies = node.command(&first).await;
        assert!(matches!(&replies[..], [Reply::Refused(Refusal::Denied(_))]), "{replies:?}");
        // The same holds after a restart.
        node.executor = fake::executor(&node.host, goal::of, &node.roots).await;
    }
    node.command(&sign("1", 2)).await;
    let replies = node.command(&second).await;
    assert!(matches!(&replies[..], [Reply::Refused(Refusal::Superseded { .. })]), "{replies:?}");
}

#[tokio::test]
async fn invalid_texts_are_rejected_without_secrets() {
    let node = Node::new().await;
    let alice = fake::alice(&node.roots, Role::Admin);
    let token = "abcdef.0123456789abcdef";
    let value = "1\nkernel.core_pattern = |/bin/sh".to_owned();
    let values = [("vm.swappiness".to_owned(), value)].into();
    let sysctls = Goal::Host(HostGoal::Sysctls(Sysctls { values }));
    let run = RunId("a b".to_owned());
    for command in [
        ensure("1", 1, sysctls),
        swap_off(&format!("--token {token}"), 1),
        Command::Claim(Term { number: 9, run }),
    ] {
        let replies = node.command(&fake::sign(&alice, command)).await;
        assert!(matches!(&replies[..], [Reply::Refused(Refusal::Invalid(_))]), "{replies:?}");
        assert!(!format!("{replies:?}").contains(token), "{replies:?}");
    }
    let unreadable = alice.sign(format!("{{\"token\":\"{token}\"}}")).unwrap();
    let replies = node.command(&unreadable).await;
    assert!(matches!(&replies[..], [Reply::Refused(Refusal::Invalid(_))]), "{replies:?}");
    assert!(!format!("{replies:?}").contains(token), "{replies:?}");
}

#[tokio::test]
async fn newer_trust_bundle_denies_operator() {
    let node = Node::new().await;
    let alice: Credentials = fake::alice(&node.roots, Role::Operator);
    let denial = Denial { who: Denied::Party("operator:alice".to_owned()), until: i64::MAX };
    let replies = node.command(&fake::sign(&alice, swap_off("1", 1))).await;
    assert!(matches!(replies.last(), Some(Reply::Event(Event::Ended { .. }))), "{replies:?}");
    let bundle = node.bundle(2, vec![denial]);
    for _ in 0..2 {
        assert_eq!(node.call(Call::PutBundle(bundle.clone())).await, [Reply::Recorded]);
    }
    assert!(matches!(node.recorded().await, AuditEvent::FrontEndChanged { .. }));
    let replies = node.command(&fake::sign(&alice, swap_off("2", 1))).await;
    assert!(matches!(&replies[..], [Reply::Refused(Refusal::Denied(_))]), "{replies:?}");

    let forged = Node::new().await.bundle(9, Vec::new());
    for rejected in [node.bundle(1, Vec::new()), forged, "{}".to_owned()] {
        let replies = node.call(Call::PutBundle(rejected)).await;
        assert!(matches!(&replies[..], [Reply::Failed { .. }]), "{replies:?}");
    }
}

#[tokio::test]
async fn commands_need_an_enrolled_node() {
    let node = Node::new().await;
    let alice = fake::alice(&node.roots, Role::Operator);
    node.host.state().files.remove("/state/trust.json");
    let replies = node.command(&fake::sign(&alice, swap_off("1", 1))).await;
    let [Reply::Failed { why }] = &replies[..] else { panic!("{replies:?}") };
    assert!(why.contains("enrol it again"), "{why}");
}

#[tokio::test]
async fn enrolment_changes_operators_immediately() {
    let (node, other) = (Node::new().await, Node::new().await);
    let claim = |roots| {
        let term = Term { number: 1, run: RunId("r".to_owned()) };
        fake::sign(&fake::alice(roots, Role::Operator), Command::Claim(term))
    };
    let (before, after) = (claim(&node.roots), claim(&other.roots));
    assert_eq!(node.command(&before).await, [Reply::Recorded]);
    let enrolled = other.host.state().text("/state/trust.json");
    node.host.state().put("/state/trust.json", &enrolled);
    let replies = node.command(&before).await;
    assert!(matches!(&replies[..], [Reply::Refused(Refusal::Denied(_))]), "{replies:?}");
    assert_eq!(node.command(&after).await, [Reply::Recorded]);
}

#[tokio::test]
async fn only_an_operator_gets_a_preview() {
    let node = Node::new().await;
    let addon = serde_json::json!({
        "name": "web", "namespace": "shop", "source": {"manifests": []}, "values": [],
        "stage": "last", "timeout_s": 1, "wait": true, "operands": [],
    });
    let addon = serde_json::from_value(addon).unwrap();
    let command = Command::PreviewChart { addon, content: AddonContent::default() };
    let signed = |role| fake::sign(&fake::alice(&node.roots, role), command.clone());
    let denied = node.command(&signed(Role::Viewer)).await;
    assert!(matches!(denied[..], [Reply::Refused(Refusal::Denied(_))]), "{denied:?}");
    let answered = node.command(&signed(Role::Operator)).await;
    assert!(matches!(answered[..], [Reply::Event(Event::Ended { .. })]), "{answered:?}");
}

#[tokio::test]
async fn objects_of_a_backup_need_an_admin() {
    let node = Node::new().await;
    for (role, wanted, is_permitted) in [
        (Role::Viewer, Wanted::Changes, false),
        (Role::Operator, Wanted::Changes, true),
        (Role::Operator, Wanted::Objects, false),
        (Role::Operator, Wanted::Undone, false),
        (Role::Admin, Wanted::Objects, true),
    ] {
        let query = Query { wanted, ..Query::default() };
        let command = Command::ReadBackup(Box::new(query));
        let replies = node.command(&fake::sign(&fake::alice(&node.roots, role), command)).await;
        let is_recorded = matches!(node.recorded().await, AuditEvent::BackupRead { .. });
        let is_answered = matches!(replies.first(), Some(Reply::BackupParts(_)));
        assert_eq!([is_recorded, is_answered], [is_permitted; 2], "{role} {wanted:?}");
    }
}
