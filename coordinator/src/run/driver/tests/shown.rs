//! The output of `plan`, `verify` and `status` for the nodes in memory.

use std::sync::Arc;

use insta::assert_snapshot;

use super::fake::order_of_another;
use super::{Fault, Site};
use crate::fleet::Fleet;
use crate::procedure::Procedure;
use crate::run::driver::{Assessment, Checks, assess, check, survey};
use crate::status::{Runs, Status};
use crate::ui::hints::Hints;
use crate::ui::plan_text::{self, Detail};
use crate::ui::{drift_text, json, status_text};
use quorate_proto::goal::HostGoal;
use quorate_proto::{Goal, Term};

impl Site {
    async fn drawn(&self) -> Assessment {
        let fleet: Arc<dyn Fleet> = Arc::new(self.fleet.clone());
        assess(&fleet, &self.spec, &Procedure::BringUp, None).await.unwrap()
    }

    async fn planned(&self) -> String {
        let title = Procedure::BringUp.title(&self.spec.name);
        plan_text::text(
            &self.spec,
            &title,
            &self.drawn().await.plan,
            Detail::Grouped,
            None,
            &Hints::default(),
        )
    }

    async fn verified(&self) -> String {
        let fleet: Arc<dyn Fleet> = Arc::new(self.fleet.clone());
        let seen = survey(&fleet, &self.spec, None).await;
        let Checks { desired, findings, observed, .. } =
            check(&fleet, &self.spec, &Procedure::BringUp, seen).await.unwrap();
        drift_text::text(&self.spec, &desired, &findings, &observed, &Hints::default())
    }

    async fn status(&self) -> Status {
        let fleet: Arc<dyn Fleet> = Arc::new(self.fleet.clone());
        let seen = survey(&fleet, &self.spec, None).await;
        Status::of(&self.spec, &seen, &Runs::default(), crate::run::driver::now_ms())
    }
}

#[tokio::test(start_paused = true)]
async fn plan_text_lists_changes_and_tolerance() {
    let site = Site::new();
    site.fleet.fault("cp-3", "etcd-member", &[Fault::Fails]);
    site.apply().await;
    let text = site.planned().await;
    assert_snapshot!(text);
    let read: serde_json::Value = json::plan(&site.spec, &site.drawn().await.plan, &[]);
    assert_eq!(read["plan"]["tolerance"]["after"]["voters"], 3, "{read}");
}

#[tokio::test(start_paused = true)]
async fn plan_of_complete_cluster_is_empty() {
    let site = Site::new();
    site.apply().await;
    assert_snapshot!(site.planned().await);
}

#[tokio::test(start_paused = true)]
async fn plan_text_names_blocked_steps() {
    let site = Site::new();
    site.apply().await;
    site.fleet.set_unreachable("worker-1", true);
    let text = site.planned().await;
    assert!(!text.contains("quorate node remove"), "{text}");
    assert_snapshot!(text);
}

#[tokio::test(start_paused = true)]
async fn plan_of_bare_nodes_lists_no_restart() {
    let site = Site::new();
    order_of_another(&site.fleet, "cp-1", Goal::Host(HostGoal::SwapOff)).await;
    let plan = site.drawn().await.plan;
    let whole = plan_text::text(
        &site.spec,
        &Procedure::BringUp.title("lab"),
        &plan,
        Detail::Full,
        None,
        &Hints::default(),
    );
    assert_snapshot!([whole, plan_text::brief(&site.spec, &plan)].join("\n"));
}

#[tokio::test(start_paused = true)]
async fn verify_lists_differences_and_lost_node() {
    let site = Site::new();
    site.apply().await;
    let satisfied = site.verified().await;
    site.fleet.forget("cp-2", "swap-off");
    site.fleet.set_unreachable("cp-1", true);
    assert_snapshot!([satisfied, site.verified().await].join("\n"));
}

#[tokio::test(start_paused = true)]
async fn status_shows_nodes_operations_and_etcd() {
    let site = Site::new();
    site.apply().await;
    site.fleet.set_unreachable("worker-1", true);
    site.fleet.set_term("cp-1", Term::default());
    order_of_another(&site.fleet, "cp-1", Goal::Host(HostGoal::SwapOff)).await;
    let mut status = site.status().await;
    let operation = status.nodes[0].under_way.as_mut().unwrap();
    // The fake nodes have the clock of this machine.
    (operation.since_ms, operation.for_ms) = (0, 0);
    assert_snapshot!(status_text::text(&status, false, None, None, &Hints::default()));
}
