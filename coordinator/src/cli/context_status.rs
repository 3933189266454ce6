//! `quorate context status`: shows the cluster and the service of each context in one line.

use clap::CommandFactory as _;
use futures_util::future::join_all;
use serde_json::json;

use super::args::OutputArgs;
use super::{Cli, CliError, Exit};
use crate::context::{Context, Contexts, Ports};
use crate::run::driver::{last_survey, now_ms};
use crate::service::Ledger;
use crate::spec::{self, Variant};
use crate::ui::context_text::{self, ClusterLine, ContextStatus, ServiceLine};
use crate::ui::hints::Hints;
use crate::workflow::judging::Explained;
use crate::workflow::{Paths, Session};

/// As in the alert ServiceStalled.
const STALLED_S: i64 = 3 * 3_600;

/// Show the health of each context's cluster, and when its quorate daemon last checked it
///
/// It judges each cluster as `quorate status` does. `quorate doctor` examines more.
#[derive(Debug, clap::Args)]
pub(super) struct StatusOfAllArgs {
    /// Exit with 1 unless all clusters are healthy, no backup fails, no rotation is unfinished, and no daemon has failed or stopped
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
        let is_healthy = !all.is_empty() && all.iter().all(ContextStatus::is_in_order);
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
    let Explained { judgement, mut summary, .. } =
        session.explain(last_survey(&session.fleet, spec).await).await;
    let hints = Hints::new(vec![("context", context.name.clone())], Cli::command);
    summary.next.text = hints.text(&summary.next.text);
    let nodes = &judgement.status.nodes;
    status.cluster = Some(ClusterLine {
        health: summary,
        unprotected: judgement.health.lost_protection().map(ToString::to_string).collect(),
        versions: judgement.status.versions.iter().copied().collect(),
        nodes: nodes.len(),
        reachable: nodes.iter().filter(|node| node.unreachable.is_none()).count(),
    });
    let ledger = Ledger::read(state, &spec.name)?;
    let now_s = i64::try_from(now_ms() / 1_000).unwrap_or(i64::MAX);
    let service = ServiceLine { checked_s: ledger.checked_s, failures: failures(&ledger, now_s) };
    status.service = (service.checked_s > 0).then_some(service);
    Ok(())
}

fn failures(ledger: &Ledger, now_s: i64) -> Vec<String> {
    if now_s - ledger.checked_s > STALLED_S {
        return vec!["its quorate daemon has stopped or stalled".to_owned()];
    }
    let failures = ledger.duties.iter().filter_map(|(duty, due)| match &due.failure {
        Some(why) => Some(format!("duty {duty} has failed: {why}")),
        None => ledger.is_overdue(*duty, now_s).then(|| format!("duty {duty} is overdue")),
    });
    failures.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stopped_service_is_a_failure() {
        assert_eq!([600, 86_400].map(|now_s| failures(&Ledger::default(), now_s).len()), [0, 1]);
    }
}
