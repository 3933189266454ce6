//! Imported images, which have to survive the kubelet's garbage collection.

use quorate_proto::Goal;
use quorate_proto::goal::RuntimeGoal;

use super::conformance::{apply, archives, images};
use crate::goal::protect_images;
use crate::host::fake::FakeHost;
use crate::host::fake::images::VERSION;

fn kept(host: &FakeHost) -> Vec<String> {
    let state = host.state();
    let lists = state.files.keys().filter(|path| path.ends_with(".images-v1"));
    let lists = lists.filter(|it| state.files.contains_key(it.trim_end_matches(".images-v1")));
    let mut names = Vec::from_iter(
        lists.flat_map(|it| Vec::from_iter(state.text(it).lines().map(str::to_owned))),
    );
    names.sort();
    names
}

fn held(host: &FakeHost) -> Vec<String> {
    host.state().images.held.iter().cloned().collect()
}

fn pinned(host: &FakeHost) -> Vec<String> {
    host.state().images.pinned.iter().cloned().collect()
}

#[tokio::test]
async fn needed_images_are_pinned_and_others_released() {
    let host = archives();
    host.state().put(VERSION, "2.2.1");
    host.state().images.pinned.insert("registry.k8s.io/kube-proxy:v1.34.0".to_owned());
    apply(&images(true), &host).await.unwrap();
    assert_eq!((pinned(&host), kept(&host)), (held(&host), Vec::new()));
    apply(&images(false), &host).await.unwrap();
    assert_eq!(pinned(&host), ["registry.k8s.io/pause:3.10.1"]);
}

#[tokio::test]
async fn old_containerd_keeps_archives_until_it_pins() {
    let Goal::Runtime(RuntimeGoal::Images(mut unnamed)) = images(true) else { unreachable!() };
    unnamed.archives.iter_mut().for_each(|archive| archive.names.clear());
    for goal in [images(true), Goal::Runtime(RuntimeGoal::Images(unnamed))] {
        let host = archives();
        apply(&goal, &host).await.unwrap();
        assert_eq!(kept(&host), held(&host));
        assert!(host.state().systemd.active("quorate-images"));

        host.state().put(VERSION, "1.7.24");
        protect_images(&host, &[goal]).await.unwrap();
        assert_eq!(pinned(&host), held(&host));
        assert!(!host.state().systemd.active("quorate-images"));
        assert!(
            !host.state().files.keys().any(|it| it.contains("images") || it.contains("archives"))
        );
    }
}

#[tokio::test]
async fn rejected_import_leaves_no_download() {
    let host = archives();
    host.state().machine.architecture = "aarch64".to_owned();
    apply(&images(true), &host).await.unwrap_err();
    assert!(host.history().contains(&"fetching all of http://mirror/flannel.tar".to_owned()));
    assert!(!host.state().files.keys().any(|it| it.contains("/archives/")));
}
