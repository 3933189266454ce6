//! Whether the cluster does its job, and the node its part. All requests are reads or dry runs.

mod admission;
mod issuers;
mod kubelets;
mod names;
mod proxy;
mod resolver;
mod safeguards;
mod sandboxes;
mod search;
mod secrets;
mod workloads;

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::join_all;
use k8s_openapi::api::coordination::v1::{Lease, LeaseSpec};
use k8s_openapi::kube_aggregator::pkg::apis::apiregistration::v1::APIService;
use kube::ResourceExt as _;
use kube::api::ListParams;
use quorate_proto::Sha256;
use quorate_proto::diagnosis::{
    Cause, DnsProbes, Malfunction, Outcomes, Readiness, YoungMalfunction,
};

use super::evidence::{or_note, timed};
use super::servers::{Servers, behind_endpoint, readiness};
use super::{host_name, host_ports, identity, packets, runtime};
use crate::host::{Host, HostError, Result, within};
use crate::kubeadm::{KUBELET_CONFIG, PKI, manifest, pki};
use crate::kubernetes::events::quoted;
use crate::kubernetes::workloads::troubled_deployments;
use crate::kubernetes::{SYSTEM, all, list, namespaced, network_policies};

/// The coordinator waits 9 s for all evidence, and the API server 10 s for a webhook.
const ALL: Duration = Duration::from_millis(7_500);
/// With a slower /readyz, a late admission does not show that a webhook hangs.
const PROMPT: Duration = Duration::from_secs(1);
/// A leader renews its Lease every 2 s, and loses it after 15 s.
const LEADERLESS_S: u64 = 90;
const LEASE_S: i32 = 15;

/// Returns the readiness of the node's API server, and the work that the node and its cluster fail to
/// do. `missing` receives what could not be examined.
pub(super) async fn of(
    host: &dyn Host,
    servers: &Servers,
    dns: Option<&DnsProbes>,
    missing: &mut Vec<String>,
) -> (Option<Readiness>, Outcomes) {
    let of_api = async {
        let readiness = readiness(host, servers.api_server.as_deref()).await;
        let Some(Readiness { problem: None, took_ms }) = readiness else {
            return (readiness, Outcomes::default());
        };
        (readiness, of_cluster(host, dns, Duration::from_millis(took_ms), missing).await)
    };
    let (
        (readiness, mut outcomes),
        of_runtime,
        of_ports,
        of_resolver,
        of_search,
        of_proxy,
        to_services,
        routes,
        rules,
        server,
        safeguards,
    ) = tokio::join!(
        of_api.boxed(),
        timed(host, "the runtime", runtime::malfunctions(host)),
        host_ports::closed(host).boxed(),
        timed(host, "the kubelet's resolver", resolver::of_kubelet(host, dns)),
        timed(host, "the search domains", search::wildcards(host, dns)),
        timed(host, "the health of kube-proxy", proxy::hanging(host)),
        packets::missing_service_route(host, dns).boxed(),
        packets::missing_routes(host).boxed(),
        timed(host, "the firewall", packets::dropping_rules(host)),
        behind_endpoint(host, servers).boxed(),
        timed(host, "the kubelet's safeguards", safeguards::of_kubelet(host)),
    );
    outcomes.machine = or_note(of_runtime, missing);
    outcomes.machine.extend(or_note(of_ports, missing));
    outcomes.machine.extend(or_note(identity::lost(host).await, missing));
    outcomes.machine.extend(or_note(host_name::changed(host).await, missing));
    outcomes.machine.extend(or_note(of_resolver, missing));
    outcomes.machine.extend(or_note(of_search, missing));
    outcomes.machine.extend(or_note(of_proxy, missing));
    outcomes.machine.extend(routes.into_iter().chain(to_services));
    outcomes.shared_keys = or_note(shared_keys(host).await, missing);
    outcomes.forwards = packets::forwards(host, dns).await;
    outcomes.dropping_rules = rules;
    outcomes.behind_endpoint = server;
    outcomes.safeguards = or_note(safeguards, missing);
    (readiness, outcomes)
}

/// Returns the configuration of a kubelet with these arguments; `None` if other files may override the
/// one of kubeadm.
async fn kubelet_config(
    host: &dyn Host,
    args: &BTreeMap<String, String>,
) -> Result<Option<serde_json::Value>> {
    if args.contains_key("config-dir")
        || args.get("config").is_none_or(|path| path != KUBELET_CONFIG)
    {
        return Ok(None);
    }
    Ok(host.read(KUBELET_CONFIG).await?.map(|content| manifest::yaml(&content)))
}

/// Runs the checks of the cluster. One that hangs does not hide the others.
async fn of_cluster(
    host: &dyn Host,
    dns: Option<&DnsProbes>,
    latency: Duration,
    missing: &mut Vec<String>,
) -> Outcomes {
    let now_s = host.clock_s().await;
    let deadline = ALL.saturating_sub(latency);
    let (mut young_leases, mut young_pods) = (Vec::new(), Vec::new());
    let checks = [
        (
            "the admission of a pod",
            Awaits::Others,
            admission::dead_webhooks(host, latency > PROMPT).boxed(),
        ),
        ("the list of APIServices", Awaits::Api, discovery(host).boxed()),
        (
            "the Leases of the controllers",
            Awaits::Api,
            old_ones(leaders(host, now_s), &mut young_leases).boxed(),
        ),
        (
            "the list of pending pods",
            Awaits::Api,
            old_ones(sandboxes::failing(host, now_s), &mut young_pods).boxed(),
        ),
        ("the list of system workloads", Awaits::Api, workloads::rejected(host).boxed()),
        ("the list of namespaces", Awaits::Api, admission::stuck_namespaces(host).boxed()),
        ("the list of NetworkPolicies", Awaits::Api, ignored_policies(host).boxed()),
        ("the Service kube-dns", Awaits::Api, resolver::unselected(host).boxed()),
        ("the list of Secrets", Awaits::Api, secrets::unreadable(host).boxed()),
        ("a call of the kubelets", Awaits::Others, kubelets::unreachable(host).boxed()),
        (
            "the review of an OIDC token",
            Awaits::Others,
            issuers::unusable(host, latency > PROMPT).boxed(),
        ),
        ("a query for an outside name", Awaits::Others, names::unresolved(host, dns).boxed()),
    ];
    let mut bounded = Vec::new();
    for (what, awaits, check) in checks {
        let late =
            HostError::WaitTimeout(format!("{what} took more than {} s", deadline.as_secs()));
        bounded.push(
            within(host, deadline, timed(host, what, check))
                .map(move |result| (result.unwrap_or(Err(late)), awaits)),
        );
    }
    let troubled = within(host, deadline, troubled_deployments(host).boxed());
    let (results, troubled) = tokio::join!(join_all(bounded), troubled);
    let troubled_deployments = troubled.and_then(Result::ok);
    let mut outcomes = Outcomes { troubled_deployments, ..Outcomes::default() };
    let mut found = Vec::new();
    for (result, awaits) in results {
        let is_unanswered =
            matches!(result, Err(HostError::WaitTimeout(_) | HostError::Unreachable { .. }));
        outcomes.is_partial |= is_unanswered && awaits == Awaits::Api;
        found.extend(or_note(result, missing));
    }
    outcomes.cluster = Some(found);
    outcomes.young = [young_leases, young_pods].concat();
    outcomes
}

/// Returns the malfunctions of a check that have lasted long enough. `young` receives the others.
async fn old_ones(
    check: impl Future<Output = Result<Vec<YoungMalfunction>>>,
    young: &mut Vec<YoungMalfunction>,
) -> Result<Vec<Malfunction>> {
    let mut all = check.await?;
    young.extend(all.extract_if(.., |found| found.age_s < found.fault_from_s));
    Ok(all.into_iter().map(|found| found.malfunction).collect())
}

/// The servers that can delay a check.
#[derive(Clone, Copy, PartialEq)]
enum Awaits {
    Api,
    /// Also webhooks, kubelets or upstream name servers.
    Others,
}

/// Returns the digests of the keys with which the API server verifies pods and aggregated requests.
async fn shared_keys(host: &dyn Host) -> Result<BTreeMap<String, Vec<String>>> {
    const BEGIN: &str = "-----BEGIN ";
    // An extended certificate keeps its key, and a copy by hand may have other line ends.
    let digest = |block: &str| {
        let of_text = |_| Sha256::of(String::from_iter(block.split_whitespace()).as_bytes());
        let digest = pki::authority(&format!("{BEGIN}{block}")).map_or_else(of_text, |ca| ca.spki);
        format!("{:.12}", digest.as_str())
    };
    let mut digests = BTreeMap::new();
    for path in ["sa.pub", "front-proxy-ca.crt"].map(|file| format!("{PKI}/{file}")) {
        if let Some(text) = host.text(&path).await?.filter(|text| text.contains(BEGIN)) {
            digests.insert(path, text.split(BEGIN).skip(1).map(digest).collect());
        }
    }
    Ok(digests)
}

async fn discovery(host: &dyn Host) -> Result<Vec<Malfunction>> {
    let unavailable = |service: APIService| {
        let mut conditions = service.status.as_ref()?.conditions.iter().flatten();
        let failed = conditions
            .find(|condition| condition.type_ == "Available" && condition.status == "False")?;
        let message = quoted(failed.message.as_deref().unwrap_or_default());
        Some(Malfunction::new(Cause::ApiServiceDown, &service.name_any(), message))
    };
    list(all(host).await?, ListParams::default(), unavailable).await
}

async fn ignored_policies(host: &dyn Host) -> Result<Vec<Malfunction>> {
    let policies = network_policies::ignored(host).await?;
    let malfunction = |first| {
        let message = format!(
            "flannel runs without a controller for {first} and {} more",
            policies.len() - 1
        );
        Malfunction::new(Cause::PoliciesIgnored, "", message.replace(" and 0 more", ""))
    };
    Ok(Vec::from_iter(policies.first().map(malfunction)))
}

/// Returns the Leases of the controllers whose renewal is overdue.
pub(super) async fn leaders(host: &dyn Host, now_s: i64) -> Result<Vec<YoungMalfunction>> {
    let (leases, mut found) = (namespaced::<Lease>(host, SYSTEM).await?, Vec::new());
    for name in ["kube-controller-manager", "kube-scheduler"] {
        // The Lease of an earlier election stays.
        if host
            .text(&manifest::path(name))
            .await?
            .is_some_and(|text| text.contains("--leader-elect=false"))
        {
            continue;
        }
        let lease = leases.get_opt(name).await?.and_then(|lease| lease.spec);
        found.extend(lease.and_then(|lease| leaderless(name, &lease, now_s)));
    }
    Ok(found)
}

/// Reports a Lease whose renewal is overdue. A leader gives up after two thirds of its duration.
fn leaderless(name: &str, lease: &LeaseSpec, now_s: i64) -> Option<YoungMalfunction> {
    let age_s = u64::try_from(now_s - lease.renew_time.as_ref()?.0.as_second()).ok()?;
    // A leader that resigns shortens its Lease to one second.
    let duration_s = lease.lease_duration_seconds.unwrap_or(LEASE_S).max(LEASE_S).unsigned_abs();
    let overdue_s = u64::from(duration_s) * 2 / 3;
    let message = format!("the Lease {SYSTEM}/{name} was last renewed {age_s} s ago");
    let idle = Malfunction::new(Cause::ControllerIdle, name, message);
    (age_s > overdue_s.min(LEADERLESS_S)).then(|| YoungMalfunction::new(idle, age_s, LEADERLESS_S))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[tokio::test]
    async fn overdue_lease_is_young_before_it_is_a_fault() {
        let lease = json!({"renewTime": "1970-01-01T00:00:00.000000Z", "leaseDurationSeconds": 15});
        let lease: LeaseSpec = serde_json::from_value(lease).unwrap();
        for (now_s, expected) in [(-5, (0, 0)), (4, (0, 0)), (20, (1, 0)), (100, (0, 1))] {
            let found = Vec::from_iter(leaderless("kube-scheduler", &lease, now_s));
            let mut young = Vec::new();
            let old = old_ones(std::future::ready(Ok(found)), &mut young).await.unwrap();
            assert_eq!((young.len(), old.len()), expected, "{now_s}");
        }
    }
}
