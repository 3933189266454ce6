//! Answers the questions of an operator that change nothing of the cluster.

mod clients;
mod placement;

use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::api::ListParams;
use quorate_proto::inquiry::{Inquiry, Item};

use super::addon::release;
use super::host::updated;
use crate::host::{Host, HostError, Result};
use crate::kubernetes::{all, full_name, gates, list};

pub(crate) async fn answer(host: &dyn Host, inquiry: &Inquiry) -> Result<Vec<Item>> {
    match inquiry {
        Inquiry::Updates { refresh } => {
            if *refresh {
                updated::refresh(host).await?;
            }
            Ok(updated::pending(host).await?.into_iter().map(Item::Update).collect())
        }
        Inquiry::Unplaced(nodes) => Box::pin(placement::unplaced(host, nodes)).await,
        Inquiry::Clients(version) => clients::of_removed_apis(host, *version).await,
        Inquiry::Releases => Box::pin(release::deployed(host)).await,
        Inquiry::Budgets => list(all(host).await?, ListParams::default(), closed).await,
        Inquiry::Gates(all) => {
            let mut closed = Vec::new();
            for gate in all {
                let why = gates::why_closed(host, gate).await;
                closed.extend(why.map(|why| Item::Closed { name: gate.name.clone(), why }));
            }
            Ok(closed)
        }
        _ => Err(HostError::Refused("this agent does not know the question".to_owned())),
    }
}

fn closed(budget: PodDisruptionBudget) -> Option<Item> {
    let name = full_name(&budget);
    let status = budget.status.filter(|it| it.disruptions_allowed == 0 && it.expected_pods > 0)?;
    let (healthy, needed) = (status.current_healthy, status.desired_healthy);
    let why = format!("it needs {needed} healthy pods, and has {healthy}");
    Some(Item::Closed { name, why })
}
