//! Goal: no kubelet of the specification waits for the approval of its serving certificate.
//!
//! Kubernetes approves only client certificates of kubelets itself, since it does not know which
//! names and addresses a node has.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::certificates::v1::CertificateSigningRequest as Request;
use kube::ResourceExt as _;
use kube::api::ListParams;
use quorate_proto::goal::Kubelet;
use quorate_proto::{ActivityKind, Drift, Finding, NodeName};

use super::recorded_kubelets;
use crate::goal::Work;
use crate::host::{Host, HostError, Result};
use crate::kubeadm::pki;
use crate::kubernetes::{Pages, all, nodes, signing_requests};

/// Each kubelet adds a request every quarter of an hour while none is approved, and Kubernetes
/// deletes them after a day: a large cluster may have a hundred thousand.
const REQUESTS: &str = "spec.signerName=kubernetes.io/kubelet-serving";
const PAGE: u32 = 1_000;
/// A kubelet waits that long for its certificate. Then it sends another request, for another key.
const VALID_S: i64 = 15 * 60;
/// Most requests in an error.
const MAX_IN_ERROR: usize = 3;
const OTHER_ADDRESSES: &str = "has other names or addresses than in cluster.yaml";

/// The request for which a kubelet waits.
struct Pending<'a> {
    kubelet: &'a Kubelet,
    name: String,
    /// Why only a person may approve it.
    flaw: Option<&'static str>,
}

/// Reads only the first requests. If many are pending, some of them are recent.
pub(super) async fn check(host: &dyn Host, kubelets: &[Kubelet]) -> Result<Finding> {
    let drift = |Pending { kubelet, name, flaw }| {
        let what = format!("request {name} of the kubelet on {}", kubelet.node);
        Drift::new(what, flaw.unwrap_or("pending"), "approved")
    };
    let mut drifts = Vec::from_iter(pending(host, kubelets, None, 1).await?.into_iter().map(drift));
    drifts.extend(recorded_kubelets::gap(host, kubelets).await?);
    Ok(Finding::from_drifts(drifts))
}

pub(super) async fn apply(host: &dyn Host, work: &Work<'_>, kubelets: &[Kubelet]) -> Result<()> {
    recorded_kubelets::add(host, kubelets).await?;
    approve(host, work, kubelets, None).await
}

/// Approves the requests of the recorded kubelets that have exactly their names and addresses.
pub(crate) async fn approve_renewals(host: &dyn Host) -> Result<()> {
    let any = ListParams::default().fields(REQUESTS).limit(1);
    if all::<Request>(host).await?.list(&any).await?.items.is_empty() {
        return Ok(());
    }
    let kubelets = recorded_kubelets::read(host).await?;
    for Pending { kubelet, name, flaw } in pending(host, &kubelets, None, usize::MAX).await? {
        if flaw.is_none() {
            signing_requests::approve(host, &name).await?;
            tracing::info!("approved the serving certificate {name} of {}", kubelet.node);
        }
    }
    Ok(())
}

/// Approves the requests for which these kubelets wait.
///
/// # Errors
/// Names those that a person has to decide about, once all others are approved. With `needed`, only
/// the request of that node is an error, and it is approved first.
pub(super) async fn approve(
    host: &dyn Host,
    work: &Work<'_>,
    kubelets: &[Kubelet],
    needed: Option<&NodeName>,
) -> Result<()> {
    let mut pending = pending(host, kubelets, needed, usize::MAX).await?;
    pending.sort_by_key(|it| needed != Some(&it.kubelet.node));
    let (wrong, right): (Vec<_>, Vec<_>) = pending.iter().partition(|it| it.flaw.is_some());
    if let Some(first) = right.first() {
        let others = right.len() - 1;
        let others = if others > 0 { format!(" and {others} others") } else { String::new() };
        let doing = format!("approving the serving certificate of {}{others}", first.kubelet.node);
        work.progress.doing(ActivityKind::Own, doing);
        for Pending { name, .. } in right {
            signing_requests::approve(host, name).await?;
        }
    }
    if wrong.is_empty() { Ok(()) } else { Err(refusal(&wrong)) }
}

fn refusal(wrong: &[&Pending<'_>]) -> HostError {
    let each = wrong.iter().take(MAX_IN_ERROR).map(|Pending { kubelet, name, flaw }| {
        format!("{name} of {} {}", kubelet.node, flaw.unwrap_or_default())
    });
    let more = wrong.len().saturating_sub(MAX_IN_ERROR);
    let more = (more > 0).then(|| format!("and {more} more"));
    HostError::Refused(format!(
        "requests for serving certificates were not approved: {}. Read them with `kubectl describe \
         csr NAME`, and approve those that are right with `kubectl certificate approve NAME`",
        each.chain(more).collect::<Vec<_>>().join("; ")
    ))
}

/// Returns the requests for which kubelets wait, from so many pages of the list. With `needed`, it
/// leaves out the flawed ones of other nodes.
async fn pending<'a>(
    host: &dyn Host,
    kubelets: &'a [Kubelet],
    needed: Option<&NodeName>,
    pages: usize,
) -> Result<Vec<Pending<'a>>> {
    let users = by_user(kubelets);
    let latest = latest(host, &users, pages).await?;
    // It has a condition once it is approved, denied or failed.
    let open = latest.iter().filter(|(_, it)| it.status.iter().all(|it| it.conditions.is_none()));
    let mut pending = Vec::new();
    for (user, request) in open {
        let Some(kubelet) = users.get(user).copied() else { continue };
        let flaw = flaw(request, kubelet);
        if flaw.is_some() && needed.is_some_and(|node| *node != kubelet.node) {
            continue;
        }
        if flaw != Some(OTHER_ADDRESSES) || !is_abandoned(host, request, kubelet).await? {
            pending.push(Pending { kubelet, name: request.name_any(), flaw });
        }
    }
    Ok(pending)
}

/// Returns how many of these kubelets have a request without a certificate.
pub(super) async fn unsigned(host: &dyn Host, kubelets: &[Kubelet]) -> Result<usize> {
    let latest = latest(host, &by_user(kubelets), usize::MAX).await?;
    Ok(latest.values().filter(|it| it.status.iter().all(|it| it.certificate.is_none())).count())
}

fn by_user(kubelets: &[Kubelet]) -> BTreeMap<String, &Kubelet> {
    kubelets.iter().map(|it| (user(it), it)).collect()
}

/// Returns whether a request has addresses that its Node no longer reports. The kubelet has stopped
/// waiting for it, and sends no other one while its present certificate fits.
async fn is_abandoned(host: &dyn Host, request: &Request, kubelet: &Kubelet) -> Result<bool> {
    let status = nodes::get(host, &kubelet.node).await?.and_then(|node| node.status);
    let reported = status.and_then(|status| status.addresses).unwrap_or_default();
    let reported = BTreeSet::from_iter(reported.into_iter().map(|entry| entry.address));
    let requested = pki::request(&String::from_utf8_lossy(&request.spec.request.0));
    Ok(!reported.is_empty() && requested.is_some_and(|found| !found.sans.is_subset(&reported)))
}

/// Returns the latest request of each user that is still valid.
async fn latest(
    host: &dyn Host,
    users: &BTreeMap<String, &Kubelet>,
    pages: usize,
) -> Result<BTreeMap<String, Request>> {
    let oldest_s = host.clock_s().await - VALID_S;
    let mut latest: BTreeMap<String, Request> = BTreeMap::new();
    let selection = ListParams::default().fields(REQUESTS).limit(PAGE);
    let mut list = Pages::<Request>::of(all(host).await?, selection);
    for _ in 0..pages {
        let Some(page) = list.next().await? else { break };
        for request in page {
            let Some(user) = request.spec.username.clone() else { continue };
            let former_s = latest.get(&user).map_or(oldest_s, created_s);
            if users.contains_key(&user) && created_s(&request) >= former_s {
                latest.insert(user, request);
            }
        }
    }
    Ok(latest)
}

/// Returns the user as which a kubelet sends its requests.
pub(super) fn user(kubelet: &Kubelet) -> String {
    format!("system:node:{}", kubelet.node)
}

fn created_s(request: &Request) -> i64 {
    request.creation_timestamp().map_or(0, |time| time.0.as_second())
}

/// Returns how a request differs from the one that this kubelet sends
/// (pkg/kubelet/certificate/kubelet.go). The text quotes nothing from it.
fn flaw(request: &Request, kubelet: &Kubelet) -> Option<&'static str> {
    if !request.spec.groups.iter().flatten().any(|group| group == "system:nodes") {
        return Some("is not from a node");
    }
    let mut usages = BTreeSet::from_iter(request.spec.usages.iter().flatten().map(String::as_str));
    usages.remove("key encipherment"); // only with RSA keys
    if usages != ["digital signature", "server auth"].into() {
        return Some("is not for a server");
    }
    let Some(found) = pki::request(&String::from_utf8_lossy(&request.spec.request.0)) else {
        return Some("is not as a kubelet writes it");
    };
    if found.common_names != [user(kubelet)] || found.organizations != ["system:nodes"] {
        return Some("is for another user");
    }
    let addresses = [Some(kubelet.address), kubelet.second_address].into_iter().flatten();
    let own = addresses.map(|address| address.to_string()).chain([kubelet.node.to_string()]);
    let is_own = found.sans.is_subset(&own.collect());
    (!is_own).then_some(OTHER_ADDRESSES)
}
