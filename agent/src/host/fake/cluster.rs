//! The fake cluster. kubeadm and requests change it, and the API and etcd return its state.
//!
//! kubeadm signs real certificates, so that checks can verify them. Nothing takes time: a static
//! pod runs as soon as its manifest exists.

mod addons;
mod certificates;
mod kubeadm;
mod objects;
mod pki;
pub(super) mod server;
pub mod serving;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use quorate_proto::{Divergence, EtcdFacts, EtcdMember};
use serde_json::Value;

pub(super) use self::objects::merge;
use super::{State, failed, printed};
use crate::host::{ApiAnswer, ApiMethod, ApiRequest, ApiServer, Command, HostError, Output};
use crate::kubeadm::manifest;
use crate::kubeadm::paths::{ADMIN_CONF, CA, KUBELET_PEM};

/// The cluster of a machine. Clones are the same cluster, so that several machines can share one.
#[derive(Debug, Clone, Default)]
pub struct Cluster(Arc<Mutex<Shared>>);

/// The state of the cluster.
#[derive(Debug, Clone, Default)]
pub struct Shared {
    /// Objects by their path in the API.
    pub objects: BTreeMap<String, Value>,
    pub members: Vec<EtcdMember>,
    pub database: super::etcd::Database,
    /// The keys that clients other than Kubernetes use.
    pub keys: super::etcd::Keys,
    /// The same on members with other data, by their client URL.
    pub other_keys: BTreeMap<String, super::etcd::Keys>,
    /// The members whose hashes differ.
    pub diverged: Vec<Divergence>,
    /// Nodes whose machine has failed. Their Nodes and mirror pods still exist.
    pub lost: BTreeSet<String>,
    /// `ADDRESS:PORT` of each running API server, and of the endpoint.
    pub api_servers: BTreeSet<String>,
    /// The API servers reject all tokens before this uptime of a machine.
    pub tokens_known_ms: u64,
    /// The API servers do not reach their etcd before this uptime of a machine.
    pub ready_from_ms: u64,
    /// The controller managers and schedulers do not answer before this uptime of a machine.
    pub controllers_from_ms: u64,
    /// `ADDRESS:PORT` of the servers of another cluster.
    pub strangers: BTreeSet<String>,
    /// Whether kubeadm has granted the administrator's rights.
    pub rights: bool,
    /// The key with which the controller manager signs: the newest one of a control plane.
    pub signing_key: Vec<u8>,
    /// Resources, such as `pods`, whose writes fail at a webhook.
    pub behind_dead_webhook: BTreeSet<&'static str>,
    /// Counts the requests to all API servers.
    pub requests: usize,
    /// Counts those of them for the objects that operators share. Their number depends on time: a
    /// command renews its Lease, and repeats a slow call at the next control plane.
    pub team_requests: usize,
    /// So many further requests get the status 429.
    pub throttled: u32,
    /// The most items of a page, if it is to be more than a few.
    pub page: Option<usize>,
    /// The version of each kubelet at its last start.
    kubelets: BTreeMap<String, String>,
    /// The serving certificates that the cluster has signed.
    pub(super) kubelet_certificates: BTreeMap<SocketAddr, String>,
    /// Only the first page of a list can be read.
    pub pages_expire: bool,
    /// The number of DNS queries so far, if every second one goes to a pod that is gone.
    pub queries_with_dead_pod: Option<u32>,
    /// The paths of the Secrets that are stored with a former key, and their sizes.
    pub stale_secrets: BTreeMap<String, u64>,
    /// The revisions of etcd that have created no object.
    pub(crate) rewrites: i64,
    /// Content of the Secret kubeadm-certs, by path.
    sealed: BTreeMap<String, Vec<u8>>,
}

impl Cluster {
    /// Returns the state, to prepare or to check it. It must not be held across an await.
    pub fn shared(&self) -> MutexGuard<'_, Shared> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Runs a program of the cluster; `None` for other programs.
pub(super) fn run(state: &mut State, command: &Command) -> Option<Result<Output, HostError>> {
    let args: Vec<&str> = command.args.iter().map(String::as_str).collect();
    Some(match command.program.as_str() {
        "kubeadm" if args.starts_with(&["init", "phase", "addon"]) && command.stdin.is_some() => {
            Ok(addons::print(command))
        }
        "kubeadm" if args.contains(&"--dry-run") => kubeadm::dry_run(state, command),
        "kubeadm" if args.starts_with(&["kubeconfig", "user"]) => {
            Ok(kubeadm::kubeconfig_user(state))
        }
        "kubeadm" => kubeadm::run(state, &args),
        "kubelet" => Ok(printed(format!("Kubernetes {}\n", kubelet_version(state)))),
        "journalctl" => Ok(printed(&state.systemd.journal)),
        _ => return None,
    })
}

/// Models the kubelet's identity at its start.
pub(super) fn kubelet_started(state: &mut State) -> Result<(), HostError> {
    let version = kubelet_version(state);
    state.cluster.shared().kubelets.insert(state.node.clone(), version);
    kubeadm::kubelet_started(state)
}

fn kubelet_version(state: &State) -> String {
    let package = state.apt.installed("kubelet");
    format!("v{}", package.as_deref().and_then(|it| it.split('-').next()).unwrap_or("1.35.4"))
}

/// Signs the certificate that the kubelet has requested.
pub(super) fn sign_kubelet(state: &mut State) {
    kubeadm::sign_kubelet(state);
}

pub(super) fn api(state: &mut State, request: &ApiRequest) -> Result<ApiAnswer, HostError> {
    if !request.path.contains("/kube-public/") {
        return verified(state, request);
    }
    if let ApiServer::Controller(unverified) = request.at {
        let at = ApiServer::Endpoint(unverified.to_string());
        return verified(state, &ApiRequest { at, ..request.clone() });
    }
    if !state.files.contains_key(CA) && !state.files.contains_key(ADMIN_CONF) {
        return Err(HostError::Refused("the node has no CA to verify the server".to_owned()));
    }
    verified(state, request)
}

fn verified(state: &mut State, request: &ApiRequest) -> Result<ApiAnswer, HostError> {
    if let ApiServer::At(address) | ApiServer::Endpoint(address) = &request.at
        && state.cluster.shared().strangers.contains(address)
    {
        return Err(HostError::Refused(format!("the server at {address} is not this cluster")));
    }
    let cluster = state.cluster.clone();
    let up = match &request.at {
        ApiServer::At(address) | ApiServer::Endpoint(address) | ApiServer::Anonymous(address) => {
            cluster.shared().api_servers.contains(address)
        }
        ApiServer::Own | ApiServer::OfKubelet => !cluster.shared().api_servers.is_empty(),
        ApiServer::Controller(_) => {
            let is_up = state.uptime_ms >= cluster.shared().controllers_from_ms;
            return Ok(answer(if is_up { 200 } else { 500 }, Value::Null));
        }
    };
    let is_anonymous = matches!(request.at, ApiServer::Endpoint(_) | ApiServer::Anonymous(_))
        && (request.path == "/readyz" || request.path.contains("/kube-public/"));
    let credentials = if request.at == ApiServer::OfKubelet { KUBELET_PEM } else { ADMIN_CONF };
    if !state.files.contains_key(credentials) && !is_anonymous {
        let attempt = format!("reading {credentials}");
        return Err(HostError::Io { attempt, source: io::ErrorKind::NotFound.into() });
    }
    // An API server with an unknown argument does not start.
    let broken = state.text(&manifest::path("kube-apiserver")).contains("--broken=");
    let ending = matches!(request.at, ApiServer::At(_)) && !state.former_api_server.is_empty();
    if !up || broken || ending {
        return Err(unreachable("the Kubernetes API"));
    }
    if state.uptime_ms < cluster.shared().ready_from_ms {
        return Ok(answer(500, Value::Null));
    }
    if request.path == "/readyz" {
        return Ok(answer(200, Value::from("ok")));
    }
    if !cluster.shared().rights {
        return Ok(server::status(
            403,
            "it is forbidden: User \"kubernetes-admin\" cannot do that",
        ));
    }
    let is_list = |kind: &str| request.path.split('?').next().is_some_and(|it| it.ends_with(kind));
    if request.at == ApiServer::OfKubelet && ["budgets", "attachments"].into_iter().any(is_list) {
        return Ok(server::status(403, "it is forbidden: User \"system:node\" cannot do that"));
    }
    match request.method {
        ApiMethod::Get => Ok(server::get(state, &request.path)),
        ApiMethod::Table => {
            let ApiAnswer { status, body } = server::get(state, &request.path);
            Ok(answer(
                status,
                if status == 200 {
                    objects::table_of_nodes(&cluster.shared(), &body)
                } else {
                    body
                },
            ))
        }
        ApiMethod::Delete => server::delete(state, &request.path),
    }
}

/// Returns the members of etcd. Learners do not serve the list, and a machine needs its
/// certificates.
pub(super) fn etcd(state: &mut State, _peers: &[String]) -> Result<EtcdFacts, HostError> {
    let certificate = "/etc/kubernetes/pki/etcd/healthcheck-client.crt";
    let of_member = "/etc/kubernetes/pki/etcd/server.crt";
    if ![certificate, of_member].iter().any(|path| state.files.contains_key(*path)) {
        let attempt = format!("reading {certificate}");
        return Err(HostError::Io { attempt, source: io::ErrorKind::NotFound.into() });
    }
    let written = i64::try_from(state.cluster.shared().objects.len()).unwrap_or_default();
    let members = state.cluster.shared().members.clone();
    let leader = members.iter().find(|member| member.healthy).map(|member| member.id);
    let Some(leader) = leader else { return Err(unreachable("etcd")) };
    let cluster_id = state.cluster.shared().keys.cluster_id;
    Ok(EtcdFacts {
        cluster_id,
        leader: Some(leader),
        revision: 1 + written + state.cluster.shared().rewrites,
        database_bytes: 20 << 20,
        members,
    })
}

pub(super) fn resolve(
    state: &mut State,
    name: &str,
    _server: SocketAddr,
) -> Result<usize, HostError> {
    let wildcard = state.text("/fake/wildcard");
    let exists =
        !name.contains(".example.com") || (!wildcard.is_empty() && name.ends_with(&wildcard));
    let coredns = "/apis/apps/v1/namespaces/kube-system/deployments/coredns";
    let mut shared = state.cluster.shared();
    shared.queries_with_dead_pod = shared.queries_with_dead_pod.map(|queries| queries + 1);
    let answers = shared.objects.contains_key(coredns)
        && shared.queries_with_dead_pod.is_none_or(|queries| queries % 2 == 1);
    if answers { Ok(exists.into()) } else { Err(unreachable("DNS")) }
}

fn answer(status: u16, body: Value) -> ApiAnswer {
    ApiAnswer { status, body }
}

fn unreachable(service: &str) -> HostError {
    HostError::Unreachable { service: service.to_owned(), source: "connection refused".into() }
}

/// Writes a file as a program does. An unchanged file is not a change.
fn write(state: &mut State, path: &str, content: impl Into<Vec<u8>>) -> Result<(), HostError> {
    let content = content.into();
    if state.files.get(path) != Some(&content) {
        state.change(format!("kubeadm writes {path}"))?;
        state.store(path, content);
    }
    Ok(())
}

/// Writes an object to the cluster. An unchanged object is not a change.
fn put(state: &mut State, path: &str, object: Value) -> Result<(), HostError> {
    let cluster = state.cluster.clone();
    cluster.shared().rights = true;
    if cluster.shared().objects.get(path) != Some(&object) {
        state.change(format!("writing {path} in the cluster"))?;
        cluster.shared().objects.insert(path.to_owned(), object);
    }
    Ok(())
}

fn failure(message: &str) -> Output {
    failed(1, format!("error: {message}\n"))
}
