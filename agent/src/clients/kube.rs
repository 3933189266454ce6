//! Finds the address and the credentials for an API server, and probes servers of Kubernetes.

use std::io::ErrorKind;
use std::sync::Arc;

use async_trait::async_trait;
use http_body_util::{BodyExt as _, Empty, Limited};
use hyper::body::Bytes;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use quorate_proto::Sha256;
use rustls::ClientConfig;
use serde_json::Value;

use super::kube_connections::{Connections, DEADLINE, name};
use super::tls::{self, Authority};
use super::tls_server::unverified_config;
use crate::host::linux::LinuxHost;
use crate::host::{ApiAnswer, ApiMethod, ApiRequest, ApiServer, HostError, KubeApi, Result};
use crate::kubeadm::kubeconfig::{Kubeconfig, User};
use crate::kubeadm::paths::{ADMIN_CONF, CA, CONTROLLER_MANAGER_CONF, KUBELET_CONF, KUBELET_PEM};

/// No answer to a probe comes near it.
const LARGEST_ANSWER: usize = 32 << 20;

#[async_trait]
impl KubeApi for LinuxHost {
    /// Sends one request and reads the answer, over a connection of its own.
    async fn api(&self, request: &ApiRequest) -> Result<ApiAnswer> {
        let config = Arc::new(client_config(&request.at).await?);
        let server = address(&request.at).await?;
        let answer = talk(&server, config, request);
        self.servers.answer(&server, &name(&server), DEADLINE, answer).await
    }

    async fn client(&self, at: &ApiServer) -> Result<kube::Client> {
        let mut files = Vec::new();
        for path in files_of(at) {
            files.extend(tls::file(path).await?);
        }
        let files = Sha256::of(&files);
        if let Some(client) = self.kube_clients.get(at, &files) {
            return Ok(client);
        }
        let (config, servers) = (client_config(at).await?, Arc::clone(&self.servers));
        let client = Connections::new(address(at).await?, config, servers).client();
        self.kube_clients.insert(at, files, client.clone());
        Ok(client)
    }
}

/// Returns the files with the address and the credentials, which goals replace.
fn files_of(at: &ApiServer) -> &'static [&'static str] {
    match at {
        ApiServer::Own => &[ADMIN_CONF, CONTROLLER_MANAGER_CONF],
        ApiServer::OfKubelet => &[CA, KUBELET_PEM, KUBELET_CONF],
        ApiServer::At(_) | ApiServer::Endpoint(_) => &[ADMIN_CONF],
        ApiServer::Anonymous(_) => &[CA],
        ApiServer::Controller(_) => &[],
    }
}

async fn address(at: &ApiServer) -> Result<String> {
    Ok(match at {
        ApiServer::At(address) | ApiServer::Endpoint(address) | ApiServer::Anonymous(address) => {
            address.clone()
        }
        ApiServer::Controller(address) => address.to_string(),
        // admin.conf has the cluster's endpoint, and this file the API server of the node.
        ApiServer::Own => server(&kubeconfig(CONTROLLER_MANAGER_CONF).await?),
        ApiServer::OfKubelet => server(&kubeconfig(KUBELET_CONF).await?),
    })
}

async fn talk(server: &str, config: Arc<ClientConfig>, request: &ApiRequest) -> Result<ApiAnswer> {
    let service = name(server);
    let stream = tls::connect(server, config, &service).await?;
    let unreachable = |error: hyper::Error| HostError::unreachable(&service, error);
    let (mut sender, connection) =
        http1::handshake(TokioIo::new(stream)).await.map_err(unreachable)?;
    let answer = exchange(&mut sender, server, request);
    tokio::pin!(answer);
    // Drives the connection until the answer, so that no task remains.
    tokio::select! {
        answer = &mut answer => answer,
        ended = connection => {
            ended.map_err(unreachable)?;
            answer.await
        }
    }
}

async fn exchange(
    sender: &mut http1::SendRequest<Empty<Bytes>>,
    server: &str,
    request: &ApiRequest,
) -> Result<ApiAnswer> {
    let service = name(server);
    let method = match request.method {
        ApiMethod::Get | ApiMethod::Table => http::Method::GET,
        ApiMethod::Delete => http::Method::DELETE,
    };
    let accept = match request.method {
        ApiMethod::Table => "application/json;as=Table;v=v1;g=meta.k8s.io",
        ApiMethod::Get | ApiMethod::Delete => "application/json",
    };
    let http = http::Request::builder()
        .method(method)
        .uri(&request.path)
        .header(http::header::HOST, server)
        .header(http::header::ACCEPT, accept)
        .body(Empty::new())
        .map_err(|error| HostError::unreachable(&service, error))?;
    let answer =
        sender.send_request(http).await.map_err(|error| HostError::unreachable(&service, error))?;
    let status = answer.status().as_u16();
    let body = Limited::new(answer.into_body(), LARGEST_ANSWER).collect().await;
    let body = body
        .map_err(|error| HostError::Unreachable { service: service.clone(), source: error })?
        .to_bytes();
    let text = || Value::String(String::from_utf8_lossy(&body).into_owned());
    Ok(ApiAnswer { status, body: serde_json::from_slice(&body).unwrap_or_else(|_| text()) })
}

/// Returns the credentials of the kubelet or of the administrator. Probes are anonymous, and so are
/// requests to the endpoint before credentials exist.
async fn client_config(at: &ApiServer) -> Result<ClientConfig> {
    if matches!(at, ApiServer::Controller(_)) {
        return unverified_config();
    }
    if matches!(at, ApiServer::Anonymous(_)) {
        return tls::anonymous_config(&tls::file(CA).await?);
    }
    if *at == ApiServer::OfKubelet {
        let (ca, pem) = (tls::file(CA).await?, tls::secret_file(KUBELET_PEM).await?);
        // One file has both the certificate and its key.
        let pem = pem.expose().as_bytes();
        return tls::client_config(&Authority { ca_pem: &ca, certificate_pem: pem, key_pem: pem });
    }
    let admin = match kubeconfig(ADMIN_CONF).await {
        Err(error) if matches!(at, ApiServer::Endpoint(_)) && missing(&error) => {
            let ca_pem = match tls::file(CA).await {
                Err(error) if missing(&error) => Vec::new(),
                read => read?,
            };
            return tls::anonymous_config(&ca_pem);
        }
        admin => admin?,
    };
    let User::Embedded { certificate_pem, key_pem } = &admin.user else {
        return Err(HostError::Refused(format!(
            "{ADMIN_CONF} has no client certificate in it: have kubeadm write it again with \
             `kubeadm init phase kubeconfig admin`"
        )));
    };
    let authority = Authority {
        ca_pem: admin.ca_pem.as_bytes(),
        certificate_pem: certificate_pem.as_bytes(),
        key_pem: key_pem.expose().as_bytes(),
    };
    tls::client_config(&authority)
}

fn missing(error: &HostError) -> bool {
    matches!(error, HostError::Io { source, .. } if source.kind() == ErrorKind::NotFound)
}

async fn kubeconfig(path: &str) -> Result<Kubeconfig> {
    let content = tls::file(path).await?;
    Kubeconfig::parse(&content).map_err(|error| {
        HostError::Refused(format!("{path} cannot be used: {error}; restore it or remove it"))
    })
}

fn server(config: &Kubeconfig) -> String {
    config.server.trim_start_matches("https://").trim_end_matches('/').to_owned()
}
