//! Goal: a kubelet serves with a certificate of the cluster's authority. Until then `kubectl logs`
//! and `kubectl exec` fail on its node.

use std::net::SocketAddr;
use std::slice;
use std::time::Duration;

use quorate_proto::goal::Kubelet;
use quorate_proto::{Drift, Finding};

use super::kubelet_requests::{approve, unsigned, user};
use super::recorded_kubelets;
use crate::goal::{Work, wait};
use crate::host::{Host, Result};
use crate::kubeadm::{CA, pki};

/// A kubelet sends its request two seconds after its start, and 32 s later if that fails. The
/// controller manager signs it within a second.
const TIMEOUT: Duration = Duration::from_secs(60);
/// It signs only 20 requests a second, and those of all other kubelets may come first.
const SIGNING: Duration = Duration::from_millis(50);

pub(super) async fn check(host: &dyn Host, kubelet: &Kubelet) -> Result<Finding> {
    let server = SocketAddr::new(kubelet.address, kubelet.port);
    let wanted = pki::Wanted {
        sans: [kubelet.address.to_string()].into(),
        common_name: Some(user(kubelet)),
        now_s: host.clock_s().await,
    };
    let ca = host.read(CA).await?.unwrap_or_default();
    let found = match host.served_certificate(server).await {
        Some(served) => pki::flaw(served.as_bytes(), &ca, &wanted),
        None => Some("none".to_owned()),
    };
    let drift =
        |found| Drift::new(format!("certificate of the kubelet at {server}"), found, "valid");
    Ok(Finding::from_drifts(found.map(drift)))
}

pub(super) async fn apply(host: &dyn Host, work: &Work<'_>, kubelet: &Kubelet) -> Result<()> {
    let what = format!("the kubelet of {} serves with a signed certificate", kubelet.node);
    recorded_kubelets::add(host, slice::from_ref(kubelet)).await?;
    if check(host, kubelet).await?.is_satisfied() {
        return Ok(());
    }
    // The steps of the others follow in turn. Each would list all requests, and wait for its own.
    let recorded = recorded_kubelets::read(host).await?;
    // The wait retries, and reports, a list that fails.
    let queued = unsigned(host, &recorded).await.unwrap_or(recorded.len());
    let timeout = TIMEOUT + SIGNING * u32::try_from(queued).unwrap_or(u32::MAX);
    let certify = async || {
        if check(host, kubelet).await?.is_satisfied() {
            return Ok(Finding::Satisfied);
        }
        approve(host, work, &recorded, Some(&kubelet.node)).await?;
        // Many approvals may have taken longer than the timeout.
        check(host, kubelet).await
    };
    wait::until(certify, host, work, &what, timeout).await
}
