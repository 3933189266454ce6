//! Connects to the cluster's API server, and starts a temporary one for a backup.
//!
//! `kubectl proxy` makes both available at sockets in the work directory. The temporary server has
//! a network of its own, and a new kubectl for each page would take longer than the page.

use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::BoxStream;
use quorate_proto::backup_objects::{Part, Query, Wanted};
use quorate_proto::{Backup, Version};

use super::Sink;
use super::api::Api;
use crate::backup::drill::{self, Server, UNIT};
use crate::backup::repository::{Listed, Repository};
use crate::backup::restore::make_folder;
use crate::backup::{FOLDER, check_space, plan, service};
use crate::clients::kube_socket;
use crate::host::{Host, HostError, Result};
use crate::kubeadm::manifest::{self, StaticPod};

const READY_WITHIN: Duration = Duration::from_mins(2);
const RETRY_INTERVAL: Duration = Duration::from_millis(250);
const ARGUMENTS: [&str; 2] = [
    // The cache would hold all objects in memory, and convert custom resources by their webhooks.
    "--watch-cache=false",
    // A compaction would invalidate the position in a list while a slow reader holds it up.
    "--etcd-compaction-interval=0",
];
/// The arguments whose values can be invalid in another version.
const OF_VERSION: [&str; 2] = ["feature-gates", "runtime-config"];

/// An API server, for as long as this value exists.
pub(super) struct Connection {
    pub(super) api: Api,
    _proxy: BoxStream<'static, Result<Vec<u8>>>,
}

/// Connects to the running cluster.
///
/// # Errors
/// If its API does not return objects.
pub(super) async fn live(host: &dyn Host) -> Result<Connection> {
    make_folder(host, FOLDER).await?;
    let connection = connect(host, Server::Live, "live").await?;
    // Without the cluster, `get` loses its safeguards, so one slow answer must not decide.
    let namespaces = "/api/v1/namespaces?limit=1";
    if connection.api.probe(namespaces).await.is_err() {
        connection.api.probe(namespaces).await?;
    }
    Ok(connection)
}

/// Starts etcd and an API server with a backup, and connects to them.
pub(super) async fn temporary(
    host: &dyn Host,
    query: &Query,
    sink: Sink<'_>,
) -> Result<Connection> {
    let id = query.snapshot.as_deref();
    sink.progress("opening the repository")?;
    check_space(host).await?;
    let plan = plan(host).await?;
    let repository = Repository::read(host, &plan).await?;
    let Listed { verified, unverified } = repository.contents().await?;
    let named = unverified.iter().find(|backup| backup.is_named(id));
    let backup = Backup::select(verified.iter(), id).or(named).ok_or_else(|| {
        repository
            .lacks(&id.map_or_else(|| "backup of etcd".to_owned(), |id| format!("backup {id}")))
    })?;
    sink.send(&Part::Selected(Box::new(backup.clone())))?;

    sink.progress("starting a temporary etcd")?;
    drill::serve(host, &repository, backup).await?;

    sink.progress("starting a temporary API server")?;
    let saved = drill::saved_api_server(host).await?;
    let images = host.image_names().await?;
    // A rollback has to know which APIs the backup's own version serves.
    let keeps_version = query.wanted == Wanted::Undone && images.contains(&saved.image);
    let own = manifest::read(host, "kube-apiserver").await?.filter(|_| !keeps_version);
    start(host, &api_server(saved, own, &images)).await
}

/// Starts an API server for the temporary etcd, and connects to it.
pub(super) async fn start(host: &dyn Host, pod: &StaticPod) -> Result<Connection> {
    let since_s = host.clock_s().await;
    drill::start_api_server(host, pod, &ARGUMENTS).await?;
    match when_ready(host).await {
        Err(error) if !service::is_active(host, UNIT).await? => {
            Err(service::failure(host, UNIT, since_s, &error).await)
        }
        connection => connection,
    }
}

/// Returns the API server that reads a backup. After an upgrade, that is the node's present
/// version: it has the cluster's APIs and defaults, and the kubelet may have deleted the old image.
pub(super) fn api_server(
    mut saved: StaticPod,
    own: Option<StaticPod>,
    images: &[String],
) -> StaticPod {
    let Some(own) = own.filter(|own| own.image != saved.image && images.contains(&own.image))
    else {
        return saved;
    };
    let versions = own.tag().parse::<Version>().ok().zip(saved.tag().parse().ok());
    let reads_data = versions.is_some_and(|(own, saved)| own.reads_data_of(saved));
    let is_older = versions.is_some_and(|(own, saved)| own.minor < saved.minor);
    if reads_data || !(is_older || images.contains(&saved.image)) {
        saved.image = own.image;
        saved.args.retain(|name, _| !OF_VERSION.contains(&name.as_str()));
        saved
            .args
            .extend(own.args.into_iter().filter(|(name, _)| OF_VERSION.contains(&name.as_str())));
    }
    saved
}

async fn when_ready(host: &dyn Host) -> Result<Connection> {
    let connection = connect(host, Server::Temporary, "saved").await?;
    let started_ms = host.uptime_ms();
    loop {
        let Err(error) = connection.api.probe("/readyz").await else { return Ok(connection) };
        let waited = Duration::from_millis(host.uptime_ms().saturating_sub(started_ms));
        if waited > READY_WITHIN || !service::is_active(host, UNIT).await? {
            return Err(HostError::Refused(format!(
                "the temporary API server is not ready ({}): see `journalctl --identifier {UNIT}`",
                super::explained(&error)
            )));
        }
        host.pause(RETRY_INTERVAL).await;
    }
}

async fn connect(host: &dyn Host, server: Server, name: &str) -> Result<Connection> {
    let socket = format!("{FOLDER}/{name}.socket");
    let args =
        ["proxy", &format!("--unix-socket={socket}"), "--reject-methods=^(POST|PUT|PATCH|DELETE)$"];
    let mut proxy = host.stream(&drill::kubectl(host, server, &args).await?).await?;
    // It prints a line as soon as it listens.
    proxy.next().await.transpose()?;
    Ok(Connection { api: Api::new(kube_socket::client(socket)), _proxy: proxy })
}
