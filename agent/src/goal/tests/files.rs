//! The files of cluster.yaml.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use quorate_proto::goal::{AddonContent, HostGoal, NodeFile, NodeFiles};
use quorate_proto::{Goal, JoinMaterial, Secret};

use super::{apply, shown};
use crate::host::fake::FakeHost;
use crate::kubeadm::sample;

const PATH: &str = "/etc/multipath.conf";
const CONTENTS: [&str; 2] = ["first", "second"];

pub(super) fn material() -> JoinMaterial {
    let file =
        |it: &str| (NodeFile::digest_of(it.as_bytes()), Secret::new(BASE64_STANDARD.encode(it)));
    let content = AddonContent { files: CONTENTS.map(file).into(), ..AddonContent::default() };
    JoinMaterial {
        addons: [(NodeFiles::MATERIAL.to_owned(), content)].into(),
        ..sample::material()
    }
}

pub(super) fn goal(content: Option<&str>) -> Goal {
    let mut file = content.map(|it| NodeFile::new(PATH, it.as_bytes(), 0o640));
    file.iter_mut().for_each(|it| it.restart = Some("containerd".to_owned()));
    Goal::Host(HostGoal::Files(NodeFiles::new(false, file.into_iter().collect())))
}

pub(super) fn with_own_file() -> FakeHost {
    let host = FakeHost::with_packages(&["containerd"]);
    host.state().put(PATH, "by hand");
    host
}

#[tokio::test]
async fn original_returns_wherever_the_changes_are_interrupted() {
    let goals = [goal(Some("first")), goal(Some("second")), goal(None)];
    for changes in 0.. {
        let host = with_own_file();
        host.interrupt_after(changes);
        let mut was_interrupted = false;
        for goal in &goals {
            if apply(goal, &host).await.is_err() {
                was_interrupted = host.revive();
                apply(goal, &host).await.unwrap();
            }
            assert_eq!(shown(goal, &host).await, "");
        }
        assert_eq!(host.state().text(PATH), "by hand", "{:?}", host.history());
        if !was_interrupted {
            break;
        }
    }
}

#[tokio::test]
async fn check_is_no_oracle_for_files_of_others() {
    let host = with_own_file();
    assert_eq!(
        shown(&goal(Some("by hand")), &host).await,
        shown(&goal(Some("other")), &host).await
    );
}

#[tokio::test]
async fn agent_rejects_its_own_paths() {
    let host = FakeHost::bare();
    for path in
        ["/etc/quorate/agent.toml", "/etc/kubernetes/pki/ca.key", "/bin/kubelet", "/etc//hosts"]
    {
        let files = NodeFiles::new(false, vec![NodeFile::new(path, b"first", 0o644)]);
        apply(&Goal::Host(HostGoal::Files(files)), &host).await.unwrap_err();
    }
    assert_eq!(host.changes(), 0);
}
