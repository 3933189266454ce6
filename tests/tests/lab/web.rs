//! The page in Chromium, while a control plane is lost and returns.

use std::path::Path;
use std::process::Command;

use crate::cluster::Cluster;

#[test]
#[ignore = "needs the lab"]
fn page_follows_the_loss_of_a_control_plane() {
    let cluster = Cluster::ready();
    let mut script = Command::new(Path::new(env!("CARGO_MANIFEST_DIR")).join("web/run"));
    script.arg("lab").env("QUORATE", cluster.lab.program("quorate"));
    script.env("QUORATE_STATE", &cluster.lab.site).current_dir(&cluster.lab.site);
    assert!(script.status().unwrap().success(), "tests/web/lab.mjs");
    cluster.must(&["verify"]);
}
