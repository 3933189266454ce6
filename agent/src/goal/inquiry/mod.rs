//! Answers the questions of an operator that leave the cluster as it is.

mod clients;
mod empty_dirs;
mod last_replicas;
mod local_volumes;
mod mentions;
mod placement;
mod policies;
mod token_users;

use std::collections::BTreeMap;

use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::api::ListParams;
use quorate_proto::Goal;
use quorate_proto::goal::Gate;
use quorate_proto::inquiry::{Inquiry, Item};

use super::addon::release;
use super::difference;
use super::host::updated;
use super::repair::{cordons, obstacles, replaced};
use crate::host::{Host, Result, redacted};
use crate::kubernetes::gates::{Reader, Reading};
use crate::kubernetes::{
    all, budgets, full_name, list, network_policies, nodes, probe, probe_service,
};
use crate::node::{drift, pod_network};

pub(crate) async fn answer(host: &dyn Host, inquiry: &Inquiry) -> Result<Vec<Item>> {
    match inquiry {
        Inquiry::Updates { refresh } => {
            if *refresh {
                updated::refresh(host).await?;
            }
            Ok(updated::pending(host).await?.into_iter().map(Item::Update).collect())
        }
        Inquiry::Unplaced(nodes) => Box::pin(placement::unplaced(host, nodes)).await,
        Inquiry::LastReplicas { drained, together } => {
            Box::pin(last_replicas::find(host, drained, *together)).await
        }
        Inquiry::EmptyDirs(drained) => Box::pin(empty_dirs::find(host, drained)).await,
        Inquiry::EmptyDirSizes(volumes) => empty_dirs::sizes(host, volumes).await,
        Inquiry::LocalVolumes(node) => Box::pin(local_volumes::find(host, node)).await,
        Inquiry::IgnoredPolicies => Ok(network_policies::ignored(host)
            .await?
            .into_iter()
            .map(Item::IgnoredPolicy)
            .collect()),
        Inquiry::Mentions(networks) => Box::pin(mentions::find(host, networks)).await,
        Inquiry::Clients(version) => clients::of_removed_apis(host, *version).await,
        Inquiry::TokenUsers => Box::pin(token_users::find(host)).await,
        Inquiry::Machines => {
            Ok(nodes::machines(host).await?.into_iter().map(Item::Machine).collect())
        }
        Inquiry::Releases => Box::pin(release::deployed(host)).await,
        Inquiry::Budgets => closed_budgets(host, false).await,
        Inquiry::OperatedBudgets => closed_budgets(host, true).await,
        Inquiry::Readings(gates) => Ok(readings(host, gates).await),
        Inquiry::Differences { goals, sources } => differences(host, goals, sources).await,
        Inquiry::Replaced(ids) => {
            Ok(replaced::by(host, ids).await?.into_iter().map(Item::Replaced).collect())
        }
        Inquiry::Obstacles(goal) => {
            Ok(Box::pin(obstacles::of(host, goal)).await?.into_iter().map(Item::Obstacle).collect())
        }
        Inquiry::Cordoned => {
            let nodes = cordons::recorded(host).await?.into_iter();
            Ok(nodes.map(|node| Item::Cordoned(Box::new(node))).collect())
        }
        Inquiry::AppliedFiles => Ok(Vec::from_iter(applied_files(host).await?)),
        Inquiry::Probe { nodes, image, timeout_s } => {
            let results = Box::pin(probe::run(host, nodes, image, (*timeout_s).into())).await?;
            Ok(results.into_iter().map(|(node, result)| Item::Probed(node, result)).collect())
        }
        Inquiry::StartProbe { id, nodes, image, timeout_s } => {
            let (results, pods) =
                Box::pin(probe::hold(host, id, nodes, image, (*timeout_s).into())).await?;
            let service = Box::pin(probe_service::create(host, id)).await;
            let results = results.into_iter().map(|(node, result)| Item::Probed(node, result));
            Ok(results
                .chain(pods.into_iter().map(|(node, pod)| Item::ProbePod(node, pod)))
                .chain([Item::ProbeService(service.map_err(|error| redacted(&error)))])
                .collect())
        }
        Inquiry::ListenInPod(pod) => pod_network::listen(host, pod).await.map(|()| Vec::new()),
        Inquiry::TestFromPod(tests) => Ok(vec![Item::Paths(pod_network::test(host, tests).await?)]),
        Inquiry::ProbePolicies(id) => policies::of_probe(host, id).await,
        Inquiry::EndProbe(id) => Box::pin(probe::remove(host, id)).await.map(|()| Vec::new()),
    }
}

async fn differences(
    host: &dyn Host,
    goals: &[Goal],
    sources: &BTreeMap<String, String>,
) -> Result<Vec<Item>> {
    let mut items = Vec::new();
    for (position, goal) in goals.iter().enumerate() {
        // The plan reports a check that fails.
        let (_, noted) = difference::collected(super::of(goal).check(host)).await;
        for mut file in noted {
            file.goal = position;
            if let Some(source) = sources.get(&file.path) {
                let found = host.read(&file.path).await?.unwrap_or_default();
                file.lines =
                    difference::shown(&file.path, &String::from_utf8_lossy(&found), source);
            }
            items.push(Item::Difference(file));
        }
    }
    Ok(items)
}

async fn applied_files(host: &dyn Host) -> Result<Option<Item>> {
    let goals = drift::watched(host).await?;
    let files = goals.iter().flat_map(Goal::files).cloned();
    Ok((!goals.is_empty()).then(|| Item::AppliedFiles(files.collect())))
}

async fn readings(host: &dyn Host, gates: &[Gate]) -> Vec<Item> {
    let mut items = Vec::new();
    for gate in gates {
        let name = gate.name.clone();
        items.push(match Reader::default().read(host, gate).await {
            Reading::Open(read) => Item::Open { name, read },
            Reading::Closed(why) => Item::Closed { name, why },
        });
    }
    items
}

async fn closed_budgets(host: &dyn Host, of_operators: bool) -> Result<Vec<Item>> {
    let closed = |budget: PodDisruptionBudget| Some((budgets::why_closed(&budget)?, budget));
    let mut items = Vec::new();
    for (mut why, budget) in list(all(host).await?, ListParams::default(), closed).await? {
        let lacks_standby = budgets::lacks_standby(host, &budget).await?;
        if lacks_standby {
            why.push_str(", and no instance is ready on another node");
        }
        if (budgets::is_operated(&budget) && !lacks_standby) == of_operators {
            items.push(Item::Closed { name: full_name(&budget), why });
        }
    }
    Ok(items)
}
