//! The addresses of the node's servers, and their readiness.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use quorate_proto::diagnosis::Readiness;
use quorate_proto::{Redactor, in_one_line};

use crate::host::{ApiMethod, ApiRequest, ApiServer, Host, Result, within};
use crate::kubeadm::{ETCD_CONFIG, manifest};
use crate::node::facts;

/// `/readyz` itself waits two seconds for etcd.
const DEADLINE: Duration = Duration::from_secs(3);

/// The servers in the files of a node. Each is `None` if the node has none.
#[derive(Debug, Clone, Default)]
pub(super) struct Servers {
    /// `HOST:PORT` of the node's API server.
    pub(super) api_server: Option<String>,
    /// `HOST:PORT` of the cluster's endpoint.
    pub(super) endpoint: Option<String>,
    /// Where the node's member of etcd serves its metrics without TLS.
    pub(super) etcd: Option<SocketAddr>,
}

impl Servers {
    pub(super) async fn of(host: &dyn Host) -> Result<Self> {
        let pod = manifest::read(host, "kube-apiserver").await?.unwrap_or_default();
        let address = pod.arg("advertise-address").and_then(|it| it.parse::<IpAddr>().ok());
        let port = pod.arg("secure-port").and_then(|port| port.parse::<u16>().ok());
        let stacked = manifest::read(host, "etcd").await?.unwrap_or_default();
        let external = manifest::yaml(&host.read(ETCD_CONFIG).await?.unwrap_or_default());
        let name = "listen-metrics-urls";
        let urls = stacked.arg(name).or_else(|| external.get(name)?.as_str()).unwrap_or_default();
        Ok(Self {
            api_server: address.zip(port).map(|at| SocketAddr::from(at).to_string()),
            endpoint: facts::endpoint(host).await?,
            etcd: urls.split(',').find_map(|url| url.strip_prefix("http://")?.parse().ok()),
        })
    }
}

/// Requests `/readyz` of a server, if there is one.
pub(super) async fn readiness(host: &dyn Host, server: Option<&str>) -> Option<Readiness> {
    let at = ApiServer::Anonymous(server?.to_owned());
    let request = ApiRequest { method: ApiMethod::Get, path: "/readyz".to_owned(), at };
    let started_ms = host.uptime_ms();
    let problem = match within(host, DEADLINE, host.api(&request)).await {
        Some(Ok(answer)) if answer.status == 200 => None,
        Some(Ok(answer)) => {
            let lines = answer.body.as_str().unwrap_or_default().lines();
            let failed = lines.filter_map(|line| line.strip_prefix("[-]")?.split(' ').next());
            let failed = failed.collect::<Vec<_>>().join(", ");
            Some(format!("/readyz returns status {}; failed checks: {failed}", answer.status))
        }
        Some(Err(error)) => Some(in_one_line(&error)),
        None => Some(format!("/readyz does not answer within {} s", DEADLINE.as_secs())),
    };
    let problem = problem.map(|problem| Redactor::default().text(&problem));
    Some(Readiness { problem, took_ms: host.uptime_ms().saturating_sub(started_ms) })
}

/// Returns the advertised address of the API server that answers a control plane at the endpoint.
pub(super) async fn behind_endpoint(host: &dyn Host, servers: &Servers) -> Option<String> {
    let endpoint = servers.endpoint.clone().filter(|_| servers.api_server.is_some())?;
    let request =
        ApiRequest { method: ApiMethod::Get, path: "/api".to_owned(), at: ApiServer::At(endpoint) };
    let answer = within(host, DEADLINE, host.api(&request)).await?.ok()?;
    Some(answer.body.pointer("/serverAddressByClientCIDRs/0/serverAddress")?.as_str()?.to_owned())
}
