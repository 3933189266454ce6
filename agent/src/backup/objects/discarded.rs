//! Serves a copy of the data that the last restore has moved aside on a control plane.
//!
//! Clients write until the API servers stop, so no backup has their last writes. The copy is read by
//! the versions of etcd and of the API server that the node ran at that time.

use quorate_proto::backup_objects::Part;

use super::Sink;
use super::servers::{self, Connection};
use crate::backup::restore::make_folder;
use crate::backup::temporary_etcd::{self, Programs};
use crate::backup::{KUBERNETES, RESTORED, check_space};
use crate::host::{Command, Host, HostError, Result};
use crate::kubeadm::etcd_folder;
use crate::kubeadm::manifest::StaticPod;

/// The contents of `before-TIME` after a restore.
struct Replaced {
    member: String,
    etcd: StaticPod,
    api_server: StaticPod,
}

/// Starts the temporary servers; `None` if the member has no write after a revision.
pub(super) async fn serve(
    host: &dyn Host,
    after: u64,
    sink: Sink<'_>,
) -> Result<Option<Connection>> {
    let Replaced { member, etcd, api_server } = newest(host).await?;
    check_space(host).await?;
    sink.progress("starting a temporary etcd")?;
    let programs = Programs::of_image(host, &etcd.image).await?;
    temporary_etcd::serve_member(host, &programs, &member).await?;
    let revision = temporary_etcd::served(host, &programs).await?.revision;
    if revision <= after {
        return Ok(None);
    }
    sink.send(&Part::Revision(revision))?;

    sink.progress("starting a temporary API server")?;
    // The temporary server reads its certificates and keys where those of a backup would be.
    let source = format!("{KUBERNETES}/.");
    let target = format!("{RESTORED}{KUBERNETES}");
    make_folder(host, &target).await?;
    host.output_of(&Command::new("cp", &["--archive", "--", &source, &target])).await?;
    servers::start(host, &api_server).await.map(Some)
}

/// Finds the data of the last restore. Repairs and resets move no manifests beside their data.
async fn newest(host: &dyn Host) -> Result<Replaced> {
    let folder = etcd_folder::path(host).await?;
    let mut names = host.list(&folder).await?;
    names.retain(|name| name.starts_with("before-"));
    names.sort_unstable();
    while let Some(name) = names.pop() {
        let etcd = pod(host, &format!("{folder}/{name}/etcd.yaml")).await?;
        let api_server = pod(host, &format!("{folder}/{name}/kube-apiserver.yaml")).await?;
        if let Some((etcd, api_server)) = etcd.zip(api_server) {
            return Ok(Replaced { member: format!("{folder}/{name}/member"), etcd, api_server });
        }
    }
    Err(HostError::Refused(format!("{folder} has no data from before a restore")))
}

async fn pod(host: &dyn Host, path: &str) -> Result<Option<StaticPod>> {
    Ok(host.read(path).await?.and_then(|text| StaticPod::parse(&text)))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::host::fake::FakeHost;

    #[tokio::test]
    async fn data_of_the_last_restore_are_selected() {
        let host = FakeHost::bare();
        assert!(newest(&host).await.is_err());
        for time in ["1", "2"] {
            for name in ["etcd", "kube-apiserver"] {
                let container = json!({"name": name, "image": time, "command": [name]});
                let manifest = json!({"spec": {"containers": [container]}}).to_string();
                host.state().put(&format!("/var/lib/etcd/before-{time}/{name}.yaml"), &manifest);
            }
        }
        host.state().put("/var/lib/etcd/before-3/member/snap/db", "of a repair");
        let found = newest(&host).await.unwrap();
        assert_eq!(found.member, "/var/lib/etcd/before-2/member");
        assert_eq!(found.api_server.image, "2");
    }
}
