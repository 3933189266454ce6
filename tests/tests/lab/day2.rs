//! What every cluster needs within a year: a renewal of its certificates and a minor version, with
//! a writing client. The stories `certs` and `upgrade` go further.

use std::time::Duration;

use quorate_tests::lab::{FIRST, NEXT_MINOR, Watch, text};

use crate::certs::days_left;
use crate::cluster::{CONTROL_PLANES, Cluster};
use crate::observer::observe;

/// While one of the nodes unpacks images, all of them share two slow cores and one disk.
const WRITE_GAP: Duration = Duration::from_secs(10);

#[test]
#[ignore = "needs the lab"]
fn certificates_and_minor_version_change() {
    let cluster = Cluster::lived_in();
    cluster.lab.expire_after(&CONTROL_PLANES, "1440h");
    let watch = Watch::start(&cluster.lab);
    let change = |command| {
        let output = cluster.roll(&watch, command, WRITE_GAP);
        assert!(output.status.success(), "{}", text(&output));
        cluster.is_as_specified();
    };
    change("certs renew");
    assert!(days_left(&cluster) >= 364);
    cluster.edit(&[(FIRST, NEXT_MINOR)]);
    let upgrade = observe(&cluster, || cluster.roll(&watch, "upgrade --output json", WRITE_GAP));
    assert!(upgrade.status.success(), "{}", text(&upgrade));
    cluster.is_as_specified();
    cluster.has_edits();
    cluster.backup_before("upgrade");

    // The running kubelet is not the installed one any more.
    cluster.in_node(
        "worker-1",
        "apt-get install --yes --reinstall --allow-change-held-packages kubelet=1.34.0-1.1",
    );
    assert!(!cluster.quorate(&["verify"]).status.success());
    change("apply");
}
