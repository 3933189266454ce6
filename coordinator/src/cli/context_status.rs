//! `quorate context status`: shows the cluster and the service of each context in one line.

use futures_util::future::join_all;
use serde_json::json;

use super::args::OutputArgs;
use super::{CliError, Exit};
use crate::context::{Context, Contexts, Ports};
use crate::health::{Health, State};
use crate::run::driver::{last_survey, now_ms};
use crate::service::Ledger;
use crate::spec::{self, Variant};
use crate::ui::context_text::{self, ClusterLine, ContextStatus, ServiceLine};
use crate::workflow::{Paths, Session};

/// Show the health of each context's cluster, and when its service has last checked it
///
/// Like `quorate status`, it reads the facts of nodes. `quorate doctor` examines more.
#[derive(Debug, clap::Args)]
pub(super) struct StatusOfAllArgs {
    /// Exit with 1 unless all clusters are healthy
    #[arg(long)]
    strict: bool,
    #[command(flatten)]
    format: OutputArgs,
}

impl StatusOfAllArgs {
    pub(super) async fn run(&self, contexts: &Contexts) -> Result<Exit, CliError> {
        let ports = contexts.ports()?;
        let calls =
            contexts.all().iter().map(|context| status(context, ports.get(&context.name).copied()));
        let all = join_all(calls).await;
        self.format
            .output
            .print_result(&json!({ "contexts": all }), || context_text::status(&all, now_ms()));
        let is_healthy =
            !all.is_empty() && all.iter().all(|status| status.state() == State::Healthy);
        Ok(if self.strict && !is_healthy { Exit::Failed } else { Exit::Success })
    }
}

/// A context that cannot be read hides no other.
async fn status(context: &Context, ports: Option<Ports>) -> ContextStatus {
    let mut status =
        ContextStatus { name: context.name.clone(), ports, ..ContextStatus::default() };
    let completed = Box::pin(complete(&mut status, context)).await;
    ContextStatus { error: completed.err().map(|error| error.in_one_line()), ..status }
}

async fn complete(status: &mut ContextStatus, context: &Context) -> Result<(), CliError> {
    let Context { file, state, credentials, .. } = context;
    let Ok(loaded) = spec::load_as(file, Variant::Tolerant) else {
        return Err(CliError::message(
            Exit::Spec,
            format!("{} is missing or invalid", file.display()),
        ));
    };
    let paths = Paths { state: state.clone(), credentials: credentials.clone() };
    let session = Session::open(loaded, paths)?;
    let spec = &session.loaded.spec;
    let observed = last_survey(&session.fleet, spec).await.observed;
    status.cluster = Some(ClusterLine {
        health: Health::of(spec, &observed, now_ms()).summary(None),
        versions: observed
            .all_facts()
            .filter_map(|facts| facts.kubernetes.in_force.version)
            .collect(),
        nodes: spec.nodes.len(),
        reachable: observed.all_facts().count(),
    });
    let ledger = Ledger::read(state, &spec.name)?;
    let failed = ledger.duties.iter().filter_map(|(duty, due)| {
        due.failure.as_ref().map(|why| format!("duty {duty} has failed: {why}"))
    });
    let service = ServiceLine { checked_s: ledger.checked_s, failures: failed.collect() };
    status.service = (service.checked_s > 0).then_some(service);
    Ok(())
}
