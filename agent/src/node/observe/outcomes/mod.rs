//! Whether the cluster does its job, as far as its API shows. All requests are reads or dry runs.

mod admission;
mod kubelets;
mod names;
mod sandboxes;
mod workloads;

use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::join_all;
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::kube_aggregator::pkg::apis::apiregistration::v1::APIService;
use kube::ResourceExt as _;
use kube::api::ListParams;
use quorate_proto::diagnosis::{Cause, DnsProbes, Malfunction};

use crate::host::{Host, HostError, Result, within};
use crate::kubeadm::manifest;
use crate::kubernetes::events::quoted;
use crate::kubernetes::{SYSTEM, all, list, namespaced};

const READING: Duration = Duration::from_secs(5);
/// The coordinator waits 9 s for all evidence, and the API server 10 s for a webhook.
const LONGEST: Duration = Duration::from_secs(7);
/// A leader renews its Lease every 2 s, and loses it after 15 s.
const LEADERLESS_S: i64 = 90;

/// Returns the result of each check. One that hangs does not hide the others.
pub(super) async fn malfunctions(
    host: &dyn Host,
    dns: Option<&DnsProbes>,
) -> Vec<Result<Vec<Malfunction>>> {
    let now_s = host.clock_s().await;
    let checks = [
        ("the admission of a pod", LONGEST, admission::dead_webhooks(host).boxed()),
        ("the list of APIServices", READING, discovery(host).boxed()),
        ("the Leases of the controllers", READING, leaders(host, now_s).boxed()),
        ("the list of pending pods", READING, sandboxes::failing(host, now_s).boxed()),
        ("the list of system workloads", READING, workloads::rejected(host).boxed()),
        ("a call of the kubelets", LONGEST, kubelets::unreachable(host).boxed()),
        ("a query for an outside name", LONGEST, names::unresolved(host, dns).boxed()),
    ];
    let mut bounded = Vec::new();
    for (what, deadline, check) in checks {
        let late = move || {
            HostError::WaitTimeout(format!("{what} took more than {} s", deadline.as_secs()))
        };
        bounded.push(within(host, deadline, check).map(move |result| result.ok_or_else(late)?));
    }
    join_all(bounded).await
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
