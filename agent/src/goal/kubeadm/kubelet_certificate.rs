//! Goal: the kubelet has its own certificate, which it renews itself, and no bootstrap token is
//! left on the node.

use std::time::Duration;

use quorate_proto::goal::{Entry, KubeNode};
use quorate_proto::{ActivityKind, Drift, Finding, Secret};

use super::guard;
use super::kubelet_credentials::{self, UNTESTED};
use crate::goal::{Work, wait};
use crate::host::systemd::systemctl;
use crate::host::{ApiMethod, ApiRequest, ApiServer, Host, HostError, Result};
use crate::kubeadm::dialect::Dialect;
use crate::kubeadm::kubeconfig::{Kubeconfig, User};
use crate::kubeadm::{BOOTSTRAP_CONF, CA, KUBELET_CONF, KUBELET_PEM, config, phase, pki, transfer};

/// A certificate is signed within a second. The kubelet repeats its request after 15 s at most.
const SIGNING_TIMEOUT: Duration = Duration::from_secs(25);
/// After a restart, the kubelet sends its request as soon as the API answers.
const TIMEOUT: Duration = Duration::from_secs(120);

pub(super) async fn check(host: &dyn Host, node: &KubeNode) -> Result<Finding> {
    let mut drifts = Vec::new();
    let conf = host.read(KUBELET_CONF).await?;
    let conf = conf.map(|conf| Kubeconfig::parse(&conf));
    if let Some(Ok(conf)) = &conf {
        drifts.extend(server_drift(node, &conf.server).map(Drift::in_use));
        drifts.extend(authority_drift(host, conf).await?.map(Drift::in_use));
    }
    let found = match conf.map(|conf| conf.map(|conf| conf.user)) {
        Some(Ok(User::File(path))) if path == KUBELET_PEM => None,
        Some(Ok(User::File(path))) => Some(path),
        Some(Ok(User::Embedded { .. } | User::Other)) => Some("a fixed certificate".to_owned()),
        Some(Err(error)) => Some(error.to_string()),
        None => Some("missing".to_owned()),
    };
    if let Some(found) = found {
        drifts.push(Drift::new(KUBELET_CONF, found, KUBELET_PEM));
    }
    drifts.extend(certificate_drift(host, node).await?);
    if host.read(UNTESTED).await?.is_some() {
        drifts.push(Drift::new(KUBELET_CONF, "not tested yet", "in use").in_use());
    }
    if host.read(BOOTSTRAP_CONF).await?.is_some() {
        drifts.push(Drift::new(BOOTSTRAP_CONF, "present", "removed"));
    }
    Ok(Finding::from_drifts(drifts))
}

pub(super) async fn apply(host: &dyn Host, work: &Work<'_>, node: &KubeNode) -> Result<()> {
    guard::refuse_foreign_data(host, node, work.material).await?;
    if certificate_drift(host, node).await?.is_some_and(|drift| drift.in_use)
        && host.read(KUBELET_CONF).await?.is_some()
        && let Some(next) = kubelet_credentials::successor(host, work, node).await?
    {
        kubelet_credentials::switch(host, work, node, Some(&next)).await?;
        return host.remove(BOOTSTRAP_CONF).await;
    }
    if certificate_drift(host, node).await?.is_some() {
        if host.read(KUBELET_PEM).await?.is_some() {
            // The kubelet would use it until it expires, also if API servers reject it.
            host.remove(KUBELET_PEM).await?;
        }
        if !node.is_control_plane() || bootstraps(host).await? {
            request(host, work, node).await?;
        } else if names_its_certificate(host).await? {
            sign(host, work, node).await?;
        }
        wait(host, work, node).await?;
    }
    let conf = host.read(KUBELET_CONF).await?.and_then(|conf| Kubeconfig::parse(&conf).ok());
    let is_outdated = match &conf {
        Some(conf) if matches!(conf.user, User::File(_)) => {
            server_drift(node, &conf.server).is_some()
                || authority_drift(host, conf).await?.is_some()
        }
        // On a control plane, `kubelet-finalize` replaces it.
        Some(_) => !node.is_control_plane(),
        None => false,
    };
    if is_outdated || host.read(UNTESTED).await?.is_some() {
        change_server(host, work, node).await?;
    }
    if !bootstraps(host).await? {
        // It needs the key of the authority.
        if !node.is_control_plane() {
            return Ok(());
        }
        use_own_api_server(host, node).await?;
        phase::init(host, work, node, "kubelet-finalize all").await
    } else if Dialect::of(node.cluster.version).has_bootstrap_phase() {
        phase::join(host, work, node, "kubelet-wait-bootstrap").await
    } else {
        // `kubelet-start` was interrupted before it did this.
        host.remove(BOOTSTRAP_CONF).await
    }
}

/// Signs the first kubeconfig of the kubelet on a control plane that has just received the
/// authorities, and returns whether the kubelet has such a one. It names the endpoint, so that the
/// node registers before its own API server runs.
pub(super) async fn sign_first(host: &dyn Host, work: &Work<'_>, node: &KubeNode) -> Result<bool> {
    if node.entry != Entry::ControlPlane {
        return Ok(false);
    }
    if host.read(transfer::RECEIVED).await?.is_some() {
        write_signed(host, work, node).await?;
        host.remove(transfer::RECEIVED).await?;
    }
    Ok(signed(host).await?.is_some())
}

/// Returns kubelet.conf if it contains a certificate.
async fn signed(host: &dyn Host) -> Result<Option<Secret>> {
    let has_certificate = |conf: &Secret| {
        let conf = Kubeconfig::parse(conf.expose().as_bytes());
        conf.is_ok_and(|conf| matches!(conf.user, User::Embedded { .. }))
    };
    Ok(host.text(KUBELET_CONF).await?.map(Secret::new).filter(has_certificate))
}

async fn write_signed(host: &dyn Host, work: &Work<'_>, node: &KubeNode) -> Result<()> {
    let kubeconfig = phase::node_kubeconfig(host, work, node).await?;
    host.write(KUBELET_CONF, kubeconfig.expose().as_bytes(), 0o600).await
}

/// Gives a signed kubeconfig the server that `kubeadm join` writes from v1.33 on. The kubelet reads
/// it at its next start.
async fn use_own_api_server(host: &dyn Host, node: &KubeNode) -> Result<()> {
    let is_due = node.entry == Entry::ControlPlane
        && Dialect::of(node.cluster.version).has_bootstrap_phase();
    let Some(conf) = signed(host).await?.filter(|_| is_due) else { return Ok(()) };
    let [endpoint, own] = servers(node);
    let conf = Secret::new(conf.expose().replace(&endpoint, &own));
    host.write(KUBELET_CONF, conf.expose().as_bytes(), 0o600).await
}

/// Returns the URLs of the endpoint and of the node's own API server.
fn servers(node: &KubeNode) -> [String; 2] {
    [node.cluster.endpoint.to_string(), node.own_api_server()].map(|at| format!("https://{at}"))
}

/// Gives a kubelet whose certificate has expired the means to request another one. Without them it
/// exits at each start.
pub(super) async fn replace_expired(
    host: &dyn Host,
    work: &Work<'_>,
    node: &KubeNode,
) -> Result<()> {
    let expires_s = host.read(KUBELET_PEM).await?.and_then(|pem| pki::expires_s(&pem));
    let now_s = host.clock_s().await;
    if expires_s.is_none_or(|expires_s| expires_s > now_s) {
        return Ok(());
    }
    if node.is_control_plane() {
        write_signed(host, work, node).await?;
    } else {
        write_bootstrap(host, node, phase::material(work)?.token.expose()).await?;
    }
    host.remove(KUBELET_PEM).await
}

/// Writes the same file as `kubeadm join`, which rejects a node that is Ready. The node may be Ready
/// because its kubelet is still running with the lost certificate.
async fn write_bootstrap(host: &dyn Host, node: &KubeNode, token: &str) -> Result<()> {
    let ca = pki::first_certificate(&host.text(CA).await?.unwrap_or_default());
    let bootstrap = config::bootstrap_kubeconfig(&node.cluster, &ca, token);
    host.write(BOOTSTRAP_CONF, bootstrap.expose().as_bytes(), 0o600).await?;
    host.remove(KUBELET_CONF).await
}

/// Lets the kubelet use the endpoint of the specification, if that answers this node.
async fn change_server(host: &dyn Host, work: &Work<'_>, node: &KubeNode) -> Result<()> {
    let at = ApiServer::Endpoint(node.cluster.endpoint.to_string());
    let request = ApiRequest { method: ApiMethod::Get, path: "/readyz".to_owned(), at };
    host.api(&request).await?;
    kubelet_credentials::switch(host, work, node, None).await
}

/// Makes the kubelet request its certificate now, with a valid token.
async fn request(host: &dyn Host, work: &Work<'_>, node: &KubeNode) -> Result<()> {
    let bootstrap = host.read(BOOTSTRAP_CONF).await?.unwrap_or_default();
    let token = phase::material(work)?.token.expose();
    // kubeadm removes the file when it stops waiting, and the token of an earlier run is
    // invalid.
    if !String::from_utf8_lossy(&bootstrap).contains(token) {
        write_bootstrap(host, node, token).await?;
        return restart_kubelet(host, work).await;
    }
    if node.is_control_plane() {
        // The kubelet of a control plane uses the API server of its node. Its first request
        // failed because that was not up yet, and the next one may follow 15 s later. A restart
        // avoids this wait.
        restart_kubelet(host, work).await?;
    }
    Ok(())
}

/// Gives the kubelet of a control plane a signed kubeconfig, with which it requests its own
/// certificate. Control planes have the key of the authority.
async fn sign(host: &dyn Host, work: &Work<'_>, node: &KubeNode) -> Result<()> {
    write_signed(host, work, node).await?;
    restart_kubelet(host, work).await
}

/// Waits until the kubelet has written its certificate. If it does not request one, it was
/// started too early, and is restarted.
async fn wait(host: &dyn Host, work: &Work<'_>, node: &KubeNode) -> Result<()> {
    let what = format!("the kubelet of {} has a certificate of its own", node.node);
    let check = async || {
        let drift = certificate_drift(host, node).await?;
        Ok(Finding::from_drifts(drift))
    };
    match wait::until(check, host, work, &what, SIGNING_TIMEOUT).await {
        Err(HostError::WaitTimeout(_)) => restart_kubelet(host, work).await?,
        ended => return ended,
    }
    wait::until(check, host, work, &what, TIMEOUT).await
}

/// Returns whether the kubelet requests its certificate with a token.
async fn bootstraps(host: &dyn Host) -> Result<bool> {
    Ok(host.read(BOOTSTRAP_CONF).await?.is_some())
}

/// Returns whether kubelet.conf names the certificate that the kubelet renews, and not one of
/// kubeadm.
pub(super) async fn names_its_certificate(host: &dyn Host) -> Result<bool> {
    let conf = host.read(KUBELET_CONF).await?.unwrap_or_default();
    Ok(Kubeconfig::parse(&conf).is_ok_and(|conf| matches!(conf.user, User::File(_))))
}

async fn restart_kubelet(host: &dyn Host, work: &Work<'_>) -> Result<()> {
    work.progress.doing(ActivityKind::Own, "restarting the kubelet");
    systemctl(host, "restart", "kubelet").await
}

/// Returns the difference if the kubelet uses a former endpoint. Up to v1.32, that of a control
/// plane may use the endpoint, too.
pub(in crate::goal) fn server_drift(node: &KubeNode, server: &str) -> Option<Drift> {
    let [endpoint, own] = servers(node);
    let is_right = server == endpoint || (node.is_control_plane() && server == own);
    (!is_right).then(|| Drift::new(format!("server in {KUBELET_CONF}"), server, &endpoint))
}

/// Returns the difference if the kubelet trusts a former authority of the cluster. All API servers
/// have a certificate of the one that signs.
async fn authority_drift(host: &dyn Host, conf: &Kubeconfig) -> Result<Option<Drift>> {
    let ca = host.text(CA).await?.unwrap_or_default();
    let is_other = !conf.ca_pem.is_empty() && !pki::have_same_key(&conf.ca_pem, &ca);
    let what = format!("certificate authority in {KUBELET_CONF}");
    Ok(is_other.then(|| Drift::new(what, "a former one", CA)))
}

/// Returns the problem of the kubelet's certificate, whether or not kubelet.conf names it yet.
async fn certificate_drift(host: &dyn Host, node: &KubeNode) -> Result<Option<Drift>> {
    let wanted = pki::Wanted {
        common_name: Some(format!("system:node:{}", node.node)),
        now_s: host.clock_s().await,
        ..pki::Wanted::default()
    };
    let ca = host.text(CA).await?.unwrap_or_default();
    let drift = |flaw| Drift::new(KUBELET_PEM, flaw, "valid");
    let Some(pem) = host.read(KUBELET_PEM).await? else {
        return Ok(Some(drift("missing".to_owned())));
    };
    // API servers may still trust its authority, also if this node does not any more.
    let in_use =
        pki::expires_s(&pem) > Some(wanted.now_s) && pki::common_name(&pem) == wanted.common_name;
    Ok(pki::flaw(&pem, ca.as_bytes(), &wanted).map(|flaw| Drift { in_use, ..drift(flaw) }))
}
