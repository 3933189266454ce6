//! Checks the newest backup: a temporary control plane of etcd and an API server has to serve its
//! objects. Both use only what the backup has.

use std::time::Duration;

use quorate_proto::goal::BackupPlan;
use quorate_proto::{Backup, BackupRecord, Drill};
use serde_json::Value;

use super::repository::Repository;
use super::temporary_etcd::{self, Programs, SOCKET};
use super::{
    KUBERNETES, RESTORED, SNAPSHOT, check_space, image, in_work_folder, parse, service, set_record,
    suitability,
};
use crate::host::{Command, Host, HostError, Result};
use crate::kubeadm::ADMIN_CONF;
use crate::kubeadm::manifest::{self, StaticPod};

pub(super) const UNIT: &str = "quorate-temporary-api-server.service";
pub(super) const PORT: &str = "26443";
const TIMEOUT: Duration = Duration::from_mins(2);
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// The arguments that the stored objects and their readers need.
const NEEDED: [&str; 13] = [
    // Without it, the server looks for a default route, which its network lacks.
    "advertise-address",
    "anonymous-auth",
    "client-ca-file",
    "encryption-provider-config",
    "etcd-prefix",
    "feature-gates",
    "runtime-config",
    "service-account-issuer",
    "service-account-key-file",
    "service-account-signing-key-file",
    "service-cluster-ip-range",
    "tls-cert-file",
    "tls-private-key-file",
];
/// Objects of every cluster. Secrets may be encrypted.
const OBJECTS: [&str; 6] = [
    "/api/v1/namespaces",
    "/api/v1/nodes",
    "/api/v1/services",
    "/api/v1/secrets",
    "/api/v1/configmaps",
    "/apis/apps/v1/deployments",
];

/// Checks the newest backup: `quorate-agent drill` with a [`BackupPlan`] as JSON.
///
/// # Errors
/// If the temporary control plane does not serve.
pub async fn run(host: &dyn Host, plan: &str) -> Result<()> {
    let plan = parse(plan)?;
    let drill = in_work_folder(host, drill(host, &plan)).await?;
    let record = super::record(host).await?.unwrap_or_default();
    set_record(host, &BackupRecord { drill: Some(drill), ..record }).await
}

/// Starts a temporary etcd with the newest backup.
pub(super) async fn serve_newest(host: &dyn Host, plan: &BackupPlan) -> Result<(Backup, Programs)> {
    check_space(host).await?;
    let repository = Repository::open(host, plan).await?;
    let backups = repository.backups().await?;
    let newest = Backup::select(backups.iter(), None);
    let newest = newest.ok_or_else(|| repository.lacks("backup of etcd"))?;
    Ok((newest.clone(), serve(host, &repository, newest).await?))
}

/// Reads a backup from its repository, and starts a temporary etcd with it.
pub(super) async fn serve(
    host: &dyn Host,
    repository: &Repository<'_>,
    backup: &Backup,
) -> Result<Programs> {
    suitability::check_not_empty(backup)?;
    repository.restore(&backup.id, RESTORED).await?;
    if backup.kubernetes.is_none() {
        repository.restore_control_plane(RESTORED).await?;
    }
    let programs = Programs::of_backup(host).await?;
    temporary_etcd::serve(host, &programs, &format!("{RESTORED}{SNAPSHOT}")).await?;
    Ok(programs)
}

/// One of the two API servers that a check compares.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Server {
    Temporary,
    Live,
}

/// Returns a call of kubectl for an API server.
pub(super) async fn kubectl(host: &dyn Host, server: Server, args: &[&str]) -> Result<Command> {
    let mut command = Command::new("kubectl", args);
    if server == Server::Live {
        command.args.push(format!("--kubeconfig={ADMIN_CONF}"));
        return Ok(command);
    }
    command.args.extend([
        format!("--kubeconfig={RESTORED}{ADMIN_CONF}"),
        format!("--server=https://127.0.0.1:{PORT}"),
        "--tls-server-name=kubernetes".to_owned(),
    ]);
    service::in_network_of(host, UNIT, command).await
}

async fn drill(host: &dyn Host, plan: &BackupPlan) -> Result<Drill> {
    let began_ms = host.uptime_ms();
    let (newest, _) = serve_newest(host, plan).await?;
    let since_s = host.clock_s().await;
    start_api_server(host, &saved_api_server(host).await?, &[]).await?;
    let started_ms = host.uptime_ms();
    let objects = loop {
        let waited = Duration::from_millis(host.uptime_ms().saturating_sub(started_ms));
        match count(host, Server::Temporary).await {
            Err(error) if !service::is_active(host, UNIT).await? => {
                return Err(service::failure(host, UNIT, since_s, &error).await);
            }
            Err(HostError::Failed { .. }) if waited < TIMEOUT => host.pause(RETRY_INTERVAL).await,
            counted => break counted?,
        }
    };
    let took_ms = host.uptime_ms().saturating_sub(began_ms);
    let in_cluster = count(host, Server::Live).await?;
    let (backup, at_s, bytes) = (newest.id, host.clock_s().await, newest.bytes);
    Ok(Drill { backup, at_s, took_ms, bytes, objects, in_cluster })
}

/// Returns the API server of the backup that was read.
pub(super) async fn saved_api_server(host: &dyn Host) -> Result<StaticPod> {
    let path = format!("{RESTORED}{}", manifest::path("kube-apiserver"));
    let pod = host.read(&path).await?.and_then(|text| StaticPod::parse(&text));
    pod.ok_or_else(|| HostError::Refused("the backup has no manifest of an API server".to_owned()))
}

/// Starts an API server with the files of the backup and further arguments, on the loopback
/// interface.
pub(super) async fn start_api_server(
    host: &dyn Host,
    pod: &StaticPod,
    further: &[&str],
) -> Result<()> {
    let name = |_: &[String]| ["kube-apiserver".to_owned()];
    let [program] = image::programs(host, &pod.image, name).await?;
    let needed = pod.args.iter().filter(|(name, _)| NEEDED.contains(&name.as_str()));
    let restored = format!("{RESTORED}{KUBERNETES}/");
    let needed: Vec<String> = needed
        .map(|(name, value)| {
            format!("--{name}={}", value.replace(&format!("{KUBERNETES}/"), &restored))
        })
        .collect();
    let etcd = format!("--etcd-servers={SOCKET}");
    let port = format!("--secure-port={PORT}");
    let mut args = vec![&*program, &etcd, &port];
    args.extend(["--bind-address=127.0.0.1", "--endpoint-reconciler-type=none"]);
    // Webhooks are Services of the real cluster.
    args.push("--disable-admission-plugins=MutatingAdmissionWebhook,ValidatingAdmissionWebhook");
    args.push("--authorization-mode=RBAC");
    args.extend(needed.iter().map(String::as_str).chain(further.iter().copied()));
    service::start_confined(host, UNIT, &[], &args).await
}

/// Counts objects, and reads one of each kind.
async fn count(host: &dyn Host, server: Server) -> Result<u64> {
    let mut count = 0;
    for kind in OBJECTS {
        let path = format!("{kind}?limit=1");
        let args = ["get", "--raw", &path, "--request-timeout=20s"];
        let answer = host.output_of(&kubectl(host, server, &args).await?).await?;
        let answer: Value = serde_json::from_str(&answer).unwrap_or_default();
        let read = answer.get("items").and_then(Value::as_array).map_or(0, Vec::len);
        let others = answer.pointer("/metadata/remainingItemCount").and_then(Value::as_u64);
        count += u64::try_from(read).unwrap_or_default() + others.unwrap_or_default();
    }
    Ok(count)
}
