//! Replacement of the root certificates of a running site: real agents behind real TLS, a
//! coordinator that is killed, and nodes that are unreachable meanwhile.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::SystemTime;

use arc_swap::ArcSwap;
use insta::assert_snapshot;
use quorate::fleet::{Fleet as _, FleetError, GrpcFleet};
use quorate::site::{OperatorCredentials, Phase, Rotated, Rotation, Site};
use quorate::spec::ClusterSpec;
use quorate_agent::enrol::EnrolError;
use quorate_agent::host::fake::FakeHost;
use quorate_proto::NodeName;
use quorate_trust::TrustError;

use super::node_and_site::{Cluster, cp_1, enrol_at, killed_after, spec_at, start, token};

/// A run of `quorate trust rotate`.
struct Run {
    spec: ClusterSpec,
    without: BTreeSet<NodeName>,
    retire: bool,
}

impl Run {
    fn at(address: SocketAddr) -> Self {
        Self { spec: spec_at(address), without: BTreeSet::new(), retire: false }
    }

    fn retiring(address: SocketAddr) -> Self {
        Self { retire: true, ..Self::at(address) }
    }

    fn rotation<'a>(&'a self, state: &'a Path) -> Rotation<'a> {
        let Self { spec, without, retire } = self;
        Rotation { state, spec, root_keys: None, without, retire: *retire }
    }

    async fn go(&self, cluster: &Cluster) -> Rotated {
        let state = cluster.folder.path().join("state");
        self.rotation(&state).run(SystemTime::now(), &mut |_, _| Ok(())).await.unwrap()
    }
}

fn reopened(cluster: &Cluster) -> Arc<Site> {
    Arc::new(Site::open(&cluster.folder.path().join("state")).unwrap())
}

fn admin(site: &Site) -> OperatorCredentials {
    site.run_credentials(SystemTime::now()).unwrap()
}

async fn describe(operator: &OperatorCredentials, address: SocketAddr) -> Result<(), FleetError> {
    let credentials = Arc::new(ArcSwap::from_pointee(operator.credentials.clone()));
    let fleet = GrpcFleet::new(&spec_at(address), &operator.identity.site, &credentials).unwrap();
    fleet.describe(&cp_1(), None).await.map(drop)
}

/// Returns an address at which no server can listen. Another test could take a port that was free.
fn nowhere() -> SocketAddr {
    ([127, 0, 0, 1], 0).into()
}

#[tokio::test]
async fn old_roots_work_until_retired() {
    let cluster = Cluster::enrolled(1).await;
    let address = cluster.start().await;
    let before = admin(&cluster.site);
    let old = cluster.site.bundle().unwrap().0;
    assert_eq!(Run::at(address).go(&cluster).await, Rotated::ReadyToRetire);
    let site = reopened(&cluster);
    assert_eq!(site.phase().unwrap(), Phase::InUse);
    let between = site.bundle().unwrap().0;
    assert_eq!(between.operator_roots.len(), 2);
    assert_ne!(between.operator_roots[0], old.operator_roots[0]);
    let after = admin(&site);
    describe(&after, address).await.unwrap();
    // Credentials with only the old nodes' root do not accept the node's new certificate.
    let mut old_operator = before.clone();
    assert!(matches!(describe(&before, address).await, Err(FleetError::WrongPeer { .. })));
    old_operator.credentials.peer_roots_pem = between.node_roots_pem();
    describe(&old_operator, address).await.unwrap();
    // A second run changes nothing.
    assert_eq!(Run::at(address).go(&cluster).await, Rotated::ReadyToRetire);
    assert_eq!(site.bundle().unwrap().0, between);

    assert_eq!(Run::retiring(address).go(&cluster).await, Rotated::Complete);
    let whole = reopened(&cluster).bundle().unwrap().0;
    assert_eq!(whole.operator_roots, [between.operator_roots[0].clone()]);
    assert_eq!(whole.node_roots, [between.node_roots[0].clone()]);
    assert!(matches!(describe(&old_operator, address).await, Err(FleetError::WrongPeer { .. })));
    describe(&admin(&reopened(&cluster)), address).await.unwrap();
    // A second retirement does not start another rotation.
    assert_eq!(Run::retiring(address).go(&cluster).await, Rotated::Complete);
    assert_eq!(reopened(&cluster).bundle().unwrap().0, whole);
    // The agent has stored the new bundle.
    describe(&admin(&reopened(&cluster)), cluster.start().await).await.unwrap();
}

#[tokio::test]
async fn killed_rotation_is_completed() {
    let cluster = Cluster::enrolled(1).await;
    let address = cluster.start().await;
    for wakes in (0..).step_by(7) {
        let run = Run::at(address);
        let done = killed_after(wakes, run.go(&cluster)).await.is_some();
        describe(&admin(&reopened(&cluster)), address).await.unwrap();
        let run = Run::retiring(address);
        killed_after(wakes, run.go(&cluster)).await;
        describe(&admin(&reopened(&cluster)), address).await.unwrap();
        assert_eq!(run.go(&cluster).await, Rotated::Complete, "{wakes}");
        describe(&admin(&reopened(&cluster)), address).await.unwrap();
        if done {
            break;
        }
    }
}

#[tokio::test]
async fn rotation_waits_for_all_nodes() {
    let cluster = Cluster::enrolled(1).await;
    let (address, nowhere) = (cluster.start().await, nowhere());
    for retire in [false, true] {
        let run = Run { retire, ..Run::at(nowhere) };
        let waits = run.go(&cluster).await;
        if retire {
            // A rotation is running, and waits at the same phase with `--retire`.
            let Rotated::Waiting(Phase::Announced, late) = waits else { panic!("{waits:?}") };
            assert_eq!(late.keys().collect::<Vec<_>>(), [&cp_1()]);
        } else {
            assert!(matches!(waits, Rotated::Waiting(Phase::Announced, _)), "{waits:?}");
        }
        describe(&admin(&reopened(&cluster)), address).await.unwrap();
    }
    let state = cluster.folder.path().join("state");
    let looked = Run::at(address).rotation(&state).status(SystemTime::now()).await.unwrap();
    assert_eq!(looked.0, Phase::Announced);
    let has_old_bundle = looked.1[&cp_1()].clone();

    // The node gets the new bundle, and its disk fails before the renewal.
    cluster.host.interrupt_after(2);
    let waits = Run::retiring(address).go(&cluster).await;
    let Rotated::Waiting(Phase::InUse, late) = waits else { panic!("{waits:?}") };
    let not_renewed = late[&cp_1()].replace(&cluster.site.id().to_string(), "SITE");
    assert_snapshot!([has_old_bundle, not_renewed].join("\n"));
    assert!(reopened(&cluster).bundle().unwrap().0.operator_roots.len() == 2);
    assert!(cluster.host.revive());
    let waits = Run::retiring(nowhere).go(&cluster).await;
    assert!(matches!(waits, Rotated::Waiting(Phase::InUse, _)), "{waits:?}");
    assert_eq!(Run::retiring(address).go(&cluster).await, Rotated::Complete);
}

#[tokio::test]
async fn skipped_node_is_rejected() {
    let cluster = Cluster::enrolled(1).await;
    let (address, nowhere) = (cluster.start().await, nowhere());
    let without = BTreeSet::from([cp_1()]);
    let run = Run { without, ..Run::retiring(nowhere) };
    // With `--retire` alone no rotation starts.
    assert_eq!(run.go(&cluster).await, Rotated::Complete);
    let start_rotation = Run { retire: false, ..run };
    assert_eq!(start_rotation.go(&cluster).await, Rotated::ReadyToRetire);
    let run = Run { retire: true, ..start_rotation };
    assert_eq!(run.go(&cluster).await, Rotated::Complete);
    let error = describe(&admin(&reopened(&cluster)), address).await.unwrap_err();
    assert!(matches!(error, FleetError::WrongPeer { .. }), "{error:?}");
}

#[tokio::test]
async fn rotation_waits_for_unspecified_node() {
    let cluster = Cluster::enrolled(1).await;
    let mut run = Run::at(cluster.start().await);
    run.spec.nodes[0].name = NodeName::try_from("cp-2").unwrap();
    let Rotated::Waiting(Phase::Announced, late) = run.go(&cluster).await else {
        panic!("the rotation does not wait")
    };
    assert_snapshot!(late[&cp_1()]);
}

#[tokio::test]
async fn rotation_invalidates_old_tokens() {
    let cluster = Cluster::enrolled(1).await;
    let address = cluster.start().await;
    let now = SystemTime::now();
    let old = token(&cluster.site, now);
    assert_eq!(Run::at(address).go(&cluster).await, Rotated::ReadyToRetire);
    let site = reopened(&cluster);
    let fresh = Arc::new(FakeHost::bare());
    let error = enrol_at(&site, now, &old, &fresh).await.unwrap_err();
    assert!(matches!(error, EnrolError::Reach(TrustError::OtherCoordinator)), "{error:?}");
    // A coordinator process from before the rotation would issue certificates that no node accepts.
    let error = enrol_at(&cluster.site, now, &old, &fresh).await.unwrap_err();
    assert!(matches!(error, EnrolError::Refused(_)), "{error:?}");

    let fresh = Arc::new(FakeHost::bare());
    enrol_at(&site, now, &token(&site, now), &fresh).await.unwrap();
    let address = start(&fresh).await;
    describe(&admin(&site), address).await.unwrap();
    assert_eq!(Run::retiring(address).go(&cluster).await, Rotated::Complete);
    describe(&admin(&reopened(&cluster)), address).await.unwrap();
}

#[tokio::test]
async fn enrolment_without_new_bundle_is_refused() {
    let cluster = Cluster::enrolled(1).await;
    let (address, now) = (cluster.start().await, SystemTime::now());
    let bundle = cluster.folder.path().join("state/trust.json");
    let waits = Run::at(nowhere()).go(&cluster).await;
    assert!(matches!(waits, Rotated::Waiting(Phase::Announced, _)), "{waits:?}");
    let announced = std::fs::read(&bundle).unwrap();
    assert_eq!(Run::at(address).go(&cluster).await, Rotated::ReadyToRetire);
    // The state after a crash between both writes.
    std::fs::write(&bundle, announced).unwrap();
    let (site, fresh) = (reopened(&cluster), FakeHost::bare());
    let error = enrol_at(&site, now, &token(&site, now), &fresh).await.unwrap_err();
    assert!(matches!(error, EnrolError::Refused(_)), "{error:?}");
}
