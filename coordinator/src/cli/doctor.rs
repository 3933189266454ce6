//! `quorate doctor`: finds the causes of failures, and checks best practices.

use std::path::{Path, PathBuf};

use quorate_proto::{Diagnose, NodeName};
use quorate_trust::Role;
use serde_json::json;

use super::{CliError, ClusterArgs, Exit};
use crate::bmc::{self, BmcError};
use crate::doctor::bundle::{self, Entry};
use crate::doctor::pod_probe::PodProbe;
use crate::doctor::{Diagnosis, Finding, Known, gather, verdict};
use crate::plan::Observed;
use crate::run::driver::now_ms;
use crate::service::fences_from;
use crate::site::replace_private;
use crate::spec::plural;
use crate::status::BackupStatus;
use crate::ui::hints::Hints;
use crate::ui::{self, doctor_text};
use crate::workflow::Session;

/// Find the causes of failures, and check best practices
///
/// It reads the logs and state of all nodes, and has them probe each other. Without --probe it changes no file and no object. It
/// also works while the API or nodes are down. On machines that have not joined yet it measures the
/// ports that the cluster will need, the path MTU, and etcd's disk. The exit code is 1 if it finds
/// a problem; best practices and notices about workloads do not count.
#[derive(Debug, clap::Args)]
pub(super) struct DoctorArgs {
    #[command(flatten)]
    cluster: ClusterArgs,
    /// Also write the report, the logs and all other evidence to this .tar.gz file, without secrets
    #[arg(long, value_name = "FILE")]
    bundle: Option<PathBuf>,
    /// Also start short-lived pods on each node, or on a sample of 20, and test their network and DNS
    #[arg(long)]
    probe: bool,
}

impl DoctorArgs {
    pub(super) async fn run(&self) -> Result<Exit, CliError> {
        let session = self.cluster.open_tolerantly()?;
        session.require_role(Role::Operator)?;
        let session = session.without_new_defaults().await?;
        let spec = &session.loaded.spec;
        if !self.cluster.output.is_structured() {
            ui::print_error(&format!("examining {}\n", plural(spec.nodes.len(), "node")));
        }
        let mut gathered = gather(&session.fleet, spec).await;
        let behind_endpoint = gathered.behind_endpoint(spec);
        for (from, server) in &behind_endpoint {
            tracing::info!("through the endpoint, {from} has reached the API server of {server}");
        }
        let mut further = vec![("behind_endpoint".to_owned(), json!(behind_endpoint))];
        let mut probed = String::new();
        let probe = if self.probe {
            if !self.cluster.output.is_structured() {
                ui::print_error(&format!("starting pods, for up to {} s\n", PodProbe::DIAGNOSIS_S));
            }
            let nodes = spec.kubernetes_nodes().map(|node| node.name.clone()).collect();
            let observed = &gathered.survey.observed;
            let probe = Box::pin(PodProbe::with_paths(
                &*session.fleet,
                observed,
                spec,
                &nodes,
                PodProbe::DIAGNOSIS_S,
            ))
            .await;
            probed = probe.lines().join("\n") + "\n\n";
            further.push(("probe".to_owned(), json!(probe)));
            Some(probe)
        } else {
            None
        };
        let observed = &gathered.survey.observed;
        let (judgement, (unusable_bmcs, unchecked)) = tokio::join!(
            Box::pin(session.judge(&gathered.survey)),
            Box::pin(check_bmcs(&session, observed))
        );
        probe.iter().for_each(|probe| probe.add_to(&mut gathered));
        gathered.copies = session.copies();
        let backups = BackupStatus::of(spec, &gathered.survey.observed, now_ms())
            .with_copies(gathered.copies.as_deref(), now_ms());
        further.push(("outside_copy".to_owned(), json!(backups.outside_copy)));
        let known =
            Known { probe: probe.as_ref(), unusable_bmcs: &unusable_bmcs, ..Known::of(&judgement) };
        let Diagnosis { mut report, mut remarks, .. } =
            Diagnosis::of(spec, &gathered, known, now_ms());
        report.not_examined.extend(unchecked);
        further.push(("young".to_owned(), json!(remarks.young)));
        further.push(("notices".to_owned(), json!(remarks.notices)));
        let cause = verdict::of_report(&report, spec, &gathered.survey.observed);
        let summary =
            judgement.summary(session.role(), cause.as_ref().map(Finding::explain).as_ref());
        remarks.health = Some(summary.clone());
        let output = &self.cluster.output;
        let text = |hints: &Hints| {
            let copy = hints.text(&ui::backup_text::outside_copy(&backups));
            probed.clone() + &copy + &doctor_text::text(&report, &remarks, hints)
        };
        let all = Vec::from_iter(report.findings.iter().map(Diagnose::diagnostic));
        let verdict = report.worst().map(Diagnose::diagnostic);
        let value = ui::json::with_health(json!(report), &summary, &output.hints);
        let mut value = ui::json::diagnosed(value, verdict.as_ref(), &all, &output.hints);
        if let Some(fields) = value.as_object_mut() {
            fields.extend(further);
        }
        output.format.print_result(&value, || text(&output.hints));
        if let Some(path) = &self.bundle {
            write(path, &bundle::entries(spec, &gathered, &report, &text(&Hints::default())))?;
        }
        Ok(if report.is_healthy() { Exit::Success } else { Exit::Failed })
    }
}

/// Returns the workers that could not be fenced, and why some BMCs were not checked.
async fn check_bmcs(
    session: &Session,
    observed: &Observed,
) -> (Vec<(NodeName, String)>, Option<String>) {
    let (spec, state) = (&session.loaded.spec, session.state());
    let results = match bmc::check_all(&*session.fleet, spec, observed, state).await {
        Ok(results) => results,
        Err(why) => return (Vec::new(), Some(format!("the BMCs: {why}"))),
    };
    let (mut unusable, mut unchecked) = (Vec::new(), None);
    let is_of_daemon = fences_from(state, &spec.name);
    for (node, result) in results {
        match result {
            Ok(()) => {}
            // The machines of other operators need neither the password nor a fence agent.
            Err(BmcError::NotSetUp(why)) if !is_of_daemon => {
                unchecked =
                    Some(format!("the BMCs, which only the daemon's machine has to reach: {why}"));
            }
            Err(error) => unusable.push((node, error.to_string())),
        }
    }
    (unusable, unchecked)
}

fn write(path: &Path, entries: &[Entry]) -> Result<(), CliError> {
    let shown = path.display();
    let failed = |why: String| {
        let error = CliError::message(Exit::Failed, format!("cannot write {shown}")).because(why);
        error.hint("select another file with --bundle")
    };
    if path.metadata().is_ok_and(|found| !found.is_file()) {
        return Err(failed("it is not a regular file".to_owned()));
    }
    let written =
        bundle::archive(entries, now_ms() / 1_000).and_then(|it| replace_private(path, it));
    written.map_err(|error| failed(error.to_string()))?;
    ui::print_error(&format!(
        "wrote {} to {shown}, which contents.txt lists; they contain names and addresses, so read \
         them before you pass them on\n",
        plural(entries.len(), "file")
    ));
    Ok(())
}
