//! Whether the cluster does its job, and the node its part. All requests are reads or dry runs.

mod admission;
mod issuers;
mod kubelets;
mod names;
mod resolver;
mod sandboxes;
mod workloads;

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::join_all;
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::kube_aggregator::pkg::apis::apiregistration::v1::APIService;
use kube::ResourceExt as _;
use kube::api::ListParams;
use quorate_proto::Sha256;
use quorate_proto::diagnosis::{Cause, DnsProbes, Malfunction, Outcomes, Readiness};

use super::evidence::or_note;
use super::servers::{Servers, behind_endpoint, readiness};
use super::{host_ports, identity, packets, runtime};
use crate::host::{Host, HostError, Result, within};
use crate::kubeadm::{PKI, manifest, pki};
use crate::kubernetes::events::quoted;
use crate::kubernetes::workloads::troubled_deployments;
use crate::kubernetes::{SYSTEM, all, list, namespaced};

/// The coordinator waits 9 s for all evidence, and the API server 10 s for a webhook.
const ALL: Duration = Duration::from_millis(7_500);
/// With a slower /readyz, a late admission does not show that a webhook hangs.
const PROMPT: Duration = Duration::from_secs(1);
/// A leader renews its Lease every 2 s, and loses it after 15 s.
const LEADERLESS_S: i64 = 90;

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
        to_services,
        routes,
        rules,
        server,
    ) = tokio::join!(
        of_api.boxed(),
        runtime::malfunctions(host).boxed(),
        host_ports::closed(host).boxed(),
        resolver::of_kubelet(host, dns).boxed(),
        packets::missing_service_route(host, dns).boxed(),
        packets::missing_routes(host).boxed(),
        packets::dropping_rules(host).boxed(),
        behind_endpoint(host, servers).boxed(),
    );
    outcomes.machine = or_note(of_runtime, missing);
    outcomes.machine.extend(or_note(of_ports, missing));
    outcomes.machine.extend(or_note(identity::lost(host).await, missing));
    outcomes.machine.extend(or_note(of_resolver, missing));
    outcomes.machine.extend(routes.into_iter().chain(to_services));
    outcomes.shared_keys = or_note(shared_keys(host).await, missing);
    outcomes.forwards = packets::forwards(host, dns).await;
    outcomes.dropping_rules = rules;
    outcomes.behind_endpoint = server;
    (readiness, outcomes)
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
    let checks = [
        (
            "the admission of a pod",
            Awaits::Others,
            admission::dead_webhooks(host, latency > PROMPT).boxed(),
        ),
        ("the list of APIServices", Awaits::Api, discovery(host).boxed()),
        ("the Leases of the controllers", Awaits::Api, leaders(host, now_s).boxed()),
        ("the list of pending pods", Awaits::Api, sandboxes::failing(host, now_s).boxed()),
        ("the list of system workloads", Awaits::Api, workloads::rejected(host).boxed()),
        ("the list of namespaces", Awaits::Api, admission::stuck_namespaces(host).boxed()),
        ("the Service kube-dns", Awaits::Api, resolver::unselected(host).boxed()),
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
            within(host, deadline, check).map(move |result| (result.unwrap_or(Err(late)), awaits)),
        );
    }
    let troubled = within(host, deadline, troubled_deployments(host).boxed());
    let (results, troubled) = tokio::join!(join_all(bounded), troubled);
    let mut outcomes = Outcomes::default();
    outcomes.troubled_deployments = troubled.and_then(Result::ok);
    let mut found = Vec::new();
    for (result, awaits) in results {
        let is_unanswered =
            matches!(result, Err(HostError::WaitTimeout(_) | HostError::Unreachable { .. }));
        outcomes.is_partial |= is_unanswered && awaits == Awaits::Api;
        found.extend(or_note(result, missing));
    }
    outcomes.cluster = Some(found);
    outcomes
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

async fn leaders(host: &dyn Host, now_s: i64) -> Result<Vec<Malfunction>> {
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
        let renewed = leases.get_opt(name).await?.and_then(|lease| lease.spec?.renew_time);
        if let Some(age_s) =
            renewed.map(|time| now_s - time.0.as_second()).filter(|age_s| *age_s > LEADERLESS_S)
        {
            let message = format!("the Lease {SYSTEM}/{name} was last renewed {age_s} s ago");
            found.push(Malfunction::new(Cause::ControllerIdle, name, message));
        }
    }
    Ok(found)
}
