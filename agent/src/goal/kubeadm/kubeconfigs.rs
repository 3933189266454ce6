//! Goal: the kubeconfigs of a control plane's components are valid, for this cluster and the right
//! server, and the components use them.

use quorate_proto::goal::{Entry, KubeNode};
use quorate_proto::{Drift, Finding};

use super::kubelet_certificate::names_its_certificate;
use super::{controllers, guard};
use crate::goal::Work;
use crate::host::{Host, Result};
use crate::kubeadm::issuance::Issuance;
use crate::kubeadm::kubeconfig::{Kubeconfig, User};
use crate::kubeadm::{
    ADMIN_CONF, CA, CONTROLLER_MANAGER_CONF, KUBELET_CONF, SCHEDULER_CONF, SUPER_ADMIN_CONF, phase,
    pki,
};

pub(super) async fn check(host: &dyn Host, node: &KubeNode) -> Result<Finding> {
    let (mut drifts, mut in_use) = (Vec::new(), false);
    for Flaw { path, text, .. } in flaws(host, node).await? {
        drifts.push(Drift::new(path, text, "valid"));
        in_use |= controllers::use_file(host, path).await?;
    }
    if in_use {
        drifts = drifts.into_iter().map(Drift::in_use).collect();
    } else if drifts.is_empty() {
        drifts = controllers::outdated(host).await?;
    }
    Ok(Finding::from_drifts(drifts))
}

pub(super) async fn apply(host: &dyn Host, work: &Work<'_>, node: &KubeNode) -> Result<()> {
    guard::refuse_foreign_data(host, node, work.material).await?;
    let (expiring, invalid): (Vec<_>, Vec<_>) =
        flaws(host, node).await?.into_iter().partition(|flaw| flaw.expires);
    if !invalid.is_empty() {
        replace(host, work, node, &invalid).await?;
    }
    for flaw in expiring {
        let file = flaw.path.rsplit('/').next().unwrap_or_default();
        phase::renew(host, work, node, file).await?;
    }
    controllers::restart_outdated(host, work, node).await
}

/// Returns the files that this goal renews, if they exist.
pub(super) fn renewed_paths(node: &KubeNode) -> impl Iterator<Item = &'static str> {
    let first = (node.entry == Entry::Init).then_some(SUPER_ADMIN_CONF);
    [ADMIN_CONF, CONTROLLER_MANAGER_CONF, SCHEDULER_CONF].into_iter().chain(first)
}

/// Returns whether this goal would do more than renew the certificates in valid files.
pub(super) async fn would_repair(host: &dyn Host, node: &KubeNode) -> Result<bool> {
    Ok(flaws(host, node).await?.iter().any(|flaw| !flaw.expires))
}

async fn replace(
    host: &dyn Host,
    work: &Work<'_>,
    node: &KubeNode,
    invalid: &[Flaw],
) -> Result<()> {
    // kubeadm keeps an existing file, whatever its server and its age.
    if invalid.iter().any(|flaw| flaw.path == KUBELET_CONF) {
        for flaw in invalid {
            host.remove(flaw.path).await?;
        }
        return phase::init(host, work, node, "kubeconfig all").await;
    }
    // `kubeadm join` would write the same, but needs a token and an API server. The phase `all`
    // fails if the kubelet still trusts the former authority.
    for flaw in invalid {
        let client = flaw.path.rsplit('/').next().and_then(|file| file.strip_suffix(".conf"));
        let client = client.unwrap_or_default();
        host.remove(flaw.path).await?;
        phase::init(host, work, node, &format!("kubeconfig {client}")).await?;
    }
    Ok(())
}

/// The problem of a kubeconfig.
struct Flaw {
    path: &'static str,
    text: String,
    /// Its certificate has to be renewed, and the rest is valid.
    expires: bool,
}

async fn flaws(host: &dyn Host, node: &KubeNode) -> Result<Vec<Flaw>> {
    let KubeNode { cluster, entry, .. } = node;
    let endpoint = format!("https://{}", cluster.endpoint);
    let own = format!("https://{}", node.own_api_server());
    let mut wanted =
        vec![(ADMIN_CONF, &endpoint), (CONTROLLER_MANAGER_CONF, &own), (SCHEDULER_CONF, &own)];
    // The first kubelet starts with a kubeconfig of kubeadm. super-admin.conf is needed only
    // until the kubelet has its own certificate, and administrators may remove it afterwards.
    let mut flaws = Vec::new();
    if *entry == Entry::Init {
        let is_first = !names_its_certificate(host).await?;
        if is_first || host.read(SUPER_ADMIN_CONF).await?.is_some() {
            wanted.push((SUPER_ADMIN_CONF, &endpoint));
        }
        if is_first && host.read(KUBELET_CONF).await?.is_none() {
            flaws.push(Flaw { path: KUBELET_CONF, text: "missing".to_owned(), expires: false });
        }
    }
    let ca = host.read(CA).await?.unwrap_or_default();
    let now_s = host.clock_s().await;
    let issuance = Issuance::of(host, cluster).await?;
    for (path, server) in wanted {
        let problem = match host.read(path).await? {
            None => Err("missing".to_owned()),
            Some(content) => certificate(&content, server, &ca, now_s),
        };
        let expires = problem.is_ok();
        let expiry = |pem: String| issuance.outdated(pem.as_bytes());
        let text = problem.map_or_else(Some, expiry);
        flaws.extend(text.map(|text| Flaw { path, text, expires }));
    }
    Ok(flaws)
}

/// Returns the client certificate in a kubeconfig, which may have expired.
///
/// # Errors
/// The problem of a kubeconfig that has to be replaced.
fn certificate(content: &[u8], server: &str, ca: &[u8], now_s: i64) -> Result<String, String> {
    let config = Kubeconfig::parse(content).map_err(|error| error.to_string())?;
    let trusted = pki::authority(&config.ca_pem).map(|authority| authority.spki);
    if trusted != pki::authority(&String::from_utf8_lossy(ca)).map(|authority| authority.spki) {
        return Err("trusts another certificate authority".to_owned());
    }
    if config.server != server {
        return Err(format!("its server is {}, not {server}", config.server));
    }
    let User::Embedded { certificate_pem, .. } = config.user else {
        return Err("without a certificate".to_owned());
    };
    let pem = certificate_pem.as_bytes();
    let valid_s = pki::expires_s(pem).map_or(now_s, |expires_s| now_s.min(expires_s - 1));
    let wanted = pki::Wanted { now_s: valid_s, ..pki::Wanted::default() };
    match pki::flaw(pem, ca, &wanted) {
        Some(flaw) => Err(format!("its user is {flaw}")),
        None => Ok(certificate_pem),
    }
}
