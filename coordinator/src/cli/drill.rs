//! `quorate drill`: injects faults into a healthy cluster, and measures their effect.

use std::fs::DirBuilder;
use std::io::{self, IsTerminal as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::builder::{PossibleValuesParser, TypedValueParser as _};
use quorate_proto::EtcdMember;
use quorate_proto::drill::{Fault, Measurement, Sample};
use quorate_trust::Role;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use super::args::duration;
use super::{CliError, ClusterArgs, Exit};
use crate::doctor::{Gathered, Report, dns_query, gather};
use crate::drill::{DrillReport, FaultResult, Moments, Series, Stopwatch, leader_changes};
use crate::driver::now_ms;
use crate::procedure::{FaultDrill, Intolerable, Procedure};
use crate::run::Outcome;
use crate::session::{Session, interrupts, lock};
use crate::ui::{self, Output, doctor_text, drill_text};

/// Requests before a fault show that the measurement works.
const BEFORE: Duration = Duration::from_secs(2);
/// How long other components may take after the node of a fault has recovered. The kubelet waits
/// up to five minutes before it starts a container again.
const SETTLING: Duration = Duration::from_secs(330);
const PAUSE: Duration = Duration::from_secs(1);
/// Longer than a reboot may take.
const MEASUREMENT_S: u16 = 3_600;

/// Test that the cluster survives faults, and measure their effect
///
/// The faults are real: requests may fail for seconds. They are injected one at a time, and only
/// while `quorate doctor` finds no problem and the cluster has the redundancy for them. Each fault
/// ends by itself on its node, even if this command is killed.
#[derive(Debug, clap::Args)]
pub(super) struct DrillArgs {
    /// Inject these faults, instead of all that the cluster can tolerate
    #[arg(long = "fault", value_name = "NAME", num_args = 1.., value_delimiter = ',', value_parser = fault())]
    faults: Vec<Fault>,
    /// Keep a fault that lasts, such as a stopped kubelet, for this time, at most 10m
    #[arg(long, value_name = "DURATION", default_value = "60s", value_parser = seconds)]
    duration: u16,
    /// Count a fault as failed if no request succeeds for longer than this
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = duration)]
    max_gap: Duration,
    /// Write the report to this folder, and compare it with those there
    ///
    /// Default: the folder drills in the state folder.
    #[arg(long, value_name = "DIR")]
    reports: Option<PathBuf>,
    /// Do not ask for the name of the cluster as consent
    #[arg(long)]
    yes: bool,
    /// Show the faults and their nodes without changing anything
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    cluster: ClusterArgs,
}

fn fault() -> impl clap::builder::TypedValueParser<Value = Fault> {
    let names = PossibleValuesParser::new(Fault::ALL.iter().map(|fault| fault.id()));
    names.try_map(|name| Fault::of(&name).ok_or("there is no such fault"))
}

fn seconds(text: &str) -> Result<u16, String> {
    let seconds = u16::try_from(duration(text)?.as_secs()).ok().filter(|it| (1..=600).contains(it));
    seconds.ok_or_else(|| "a fault lasts between 1s and 10m".to_owned())
}

impl DrillArgs {
    pub(super) async fn run(&self) -> Result<Exit, CliError> {
        let session = self.cluster.open()?;
        session.require_role(Role::Operator)?;
        // The run of each fault takes the lock of the state folder, and this one covers them all.
        let own = self.cluster.state.join("drills");
        let folder = self.reports.as_deref().unwrap_or(&own);
        [&own, folder].into_iter().try_for_each(create)?;
        let _lock = lock(&own)?;
        let spec = &session.loaded.spec;
        let mut report = DrillReport {
            cluster: spec.name.clone(),
            kubernetes: spec.version.to_string(),
            started_ms: now_ms(),
            most_gap_ms: self.max_gap.as_millis().try_into().unwrap_or(u64::MAX),
            ..DrillReport::default()
        };
        let faults = self.select(&session, &healthy(&session).await?, &mut report)?;
        if self.dry_run {
            return Ok(Exit::Success);
        }
        let (former, unreadable) = DrillReport::read_all(folder, &spec.name);
        if !unreadable.is_empty() {
            return Err(CliError::message(Exit::Failed, unreadable.join("\n")));
        }
        self.obtain_consent(&spec.name)?;
        let ended = self.inject_all(&session, &faults, &mut report).await;
        if !report.faults.is_empty() {
            self.publish(&report, &former, folder)?;
        }
        let has_passed = report.faults.iter().all(|it| it.has_passed(report.most_gap_ms));
        ended.map(|exit| if exit == Exit::Success && !has_passed { Exit::Failed } else { exit })
    }

    /// Returns the faults to inject, and prints them.
    fn select(
        &self,
        session: &Session,
        gathered: &Gathered,
        report: &mut DrillReport,
    ) -> Result<Vec<Fault>, CliError> {
        let wanted = if self.faults.is_empty() { Fault::ALL } else { &self.faults };
        let (mut faults, mut text) = (Vec::new(), String::new());
        for &fault in wanted {
            let line = match self.drill(fault, session, gathered) {
                Ok(drill) => {
                    faults.push(fault);
                    drill.text()
                }
                Err(why) if self.faults.is_empty() => {
                    report.skipped.push((fault, why.to_string()));
                    format!("skipped: {why}")
                }
                Err(why) => return Err(intolerable(fault, &why)),
            };
            text.extend([format!("  {:<20}{line}\n", fault.id())]);
        }
        ui::print_error(&format!("cluster {} is healthy; the drill:\n{text}", report.cluster));
        if faults.is_empty() {
            let error = CliError::message(
                Exit::Blocked,
                "the cluster tolerates no fault, no changes were made",
            );
            return Err(error.hint("`quorate doctor` lists the best practices that it lacks"));
        }
        Ok(faults)
    }

    fn drill(
        &self,
        fault: Fault,
        session: &Session,
        gathered: &Gathered,
    ) -> Result<FaultDrill, Intolerable> {
        let pods = gathered.objects.iter().flat_map(|objects| &objects.pods);
        let dns: Vec<&str> =
            pods.filter(|it| it.is_dns && it.is_ready).map(|it| it.node.as_str()).collect();
        let injection = (Uuid::now_v7().to_string(), self.duration);
        FaultDrill::of(fault, &session.loaded.spec, &gathered.survey.observed, &dns, injection)
    }

    fn obtain_consent(&self, cluster: &str) -> Result<(), CliError> {
        if self.yes {
            return Ok(());
        }
        let mut answer = String::new();
        if io::stdin().is_terminal() {
            ui::print_error("The faults are real. Type the name of the cluster to continue: ");
            // Without an answer there is no consent.
            io::stdin().read_line(&mut answer).ok();
        }
        if answer.trim() == cluster {
            return Ok(());
        }
        let error =
            CliError::message(Exit::Blocked, "the drill has no consent, no changes were made");
        Err(error.hint(format!("type `{cluster}` on a terminal, or add --yes")))
    }

    /// Injects the faults until one does not end in a healthy cluster.
    async fn inject_all(
        &self,
        session: &Session,
        faults: &[Fault],
        report: &mut DrillReport,
    ) -> Result<Exit, CliError> {
        let presses = interrupts();
        // The consent may have taken long.
        let mut gathered = healthy(session).await?;
        for &fault in faults {
            if *presses.borrow() > 0 {
                return Ok(Exit::Interrupted);
            }
            // The leader and the virtual IP address may have moved.
            let drill =
                self.drill(fault, session, &gathered).map_err(|why| intolerable(fault, &why))?;
            ui::print_error(&format!("\n{fault}: {}\n", drill.text()));
            let (outcome, moments, samples) = self.inject(session, &drill, presses.clone()).await?;
            if !moments.was_injected() || matches!(outcome, Outcome::Interrupted { .. }) {
                return Ok(if outcome == Outcome::Satisfied {
                    Exit::Failed
                } else {
                    Exit::of(&outcome)
                });
            }
            if moments.was_cut_short(drill.seconds()) {
                let message = format!("the fault {fault} was ended early on {}", drill.node);
                return Err(
                    CliError::message(Exit::Failed, message).hint("run the same command again")
                );
            }
            let problems;
            (gathered, problems) = settled(session, &presses).await;
            let result = FaultResult {
                fault,
                seconds: drill.seconds(),
                endpoint: Series::of(&samples, |sample| sample.endpoint_ms),
                service: Series::of(&samples, |sample| sample.service_ms),
                leader_changes: leader_changes(&samples),
                recovery_ms: moments.recovery_ms(drill.seconds()),
                problems,
                node: drill.node,
                observer: drill.observer,
            };
            let has_recovered = result.has_recovered();
            report.faults.push(result);
            if !has_recovered {
                let error = CliError::message(
                    Exit::Failed,
                    format!("the cluster has not recovered from the fault {fault}"),
                );
                return Err(error.hint("run `quorate doctor` for the cause"));
            }
        }
        Ok(Exit::Success)
    }

    /// Runs the procedure of a fault while another control plane measures.
    async fn inject(
        &self,
        session: &Session,
        drill: &FaultDrill,
        presses: watch::Receiver<u32>,
    ) -> Result<(Outcome, Moments, Vec<Sample>), CliError> {
        let spec = &session.loaded.spec;
        let (service, name) = dns_query(spec);
        let etcd = spec.etcd_members().map(|node| EtcdMember::client_url(node.address)).collect();
        let measurement = Measurement { service, name, etcd, seconds: MEASUREMENT_S };
        let (sender, mut received) = mpsc::unbounded_channel();
        let mut measuring = session.fleet.measure(&drill.observer, &measurement, sender);
        let shown = (self.cluster.output != Output::Json).then(|| self.cluster.output.view(false));
        let (view, moments) = Stopwatch::around(shown);
        let mut run = Box::pin(async {
            sleep(BEFORE).await;
            let procedure = Procedure::Fault(drill.clone());
            let session = self.cluster.open()?.interrupted_by(presses);
            let run = session.carry_out(procedure, Instant::now(), Box::new(view), &|_| ());
            let outcome = run.await?;
            // Requests that began during the fault are still under way.
            sleep(BEFORE).await;
            Ok::<_, CliError>(outcome)
        });
        let outcome = tokio::select! {
            outcome = &mut run => outcome?,
            ended = &mut measuring => {
                let was_injected = moments.borrow().was_injected();
                if was_injected {
                    run.await?;
                }
                let why = ended.err().map(|error| error.why()).unwrap_or_default();
                let error = CliError::message(Exit::Failed, format!("the measurement on {} has failed", drill.observer));
                return Err(error.because(why).hint("run `quorate doctor`, then the same command again"));
            }
        };
        let moments = *moments.borrow();
        Ok((outcome, moments, std::iter::from_fn(|| received.try_recv().ok()).collect()))
    }

    fn publish(
        &self,
        report: &DrillReport,
        former: &[DrillReport],
        folder: &Path,
    ) -> Result<(), CliError> {
        if self.cluster.output == Output::Json {
            ui::print(&ui::json::line(report));
        } else {
            ui::print(&format!("\n{}", drill_text::text(report, former)));
        }
        let written = report.write(folder, &drill_text::markdown(report, former));
        let path = written.map_err(|error| unwritable(folder, &error))?;
        ui::print_error(&format!("report: {}, and .json\n", path.display()));
        Ok(())
    }
}

/// Examines the cluster.
///
/// # Errors
/// Unless it is healthy, and no run is changing it.
async fn healthy(session: &Session) -> Result<Gathered, CliError> {
    let gathered = gather(&session.fleet, &session.loaded.spec).await;
    let report = Report::of(&session.loaded.spec, &gathered, now_ms());
    let (why, hint) = if !report.exists {
        ("there is no cluster".to_owned(), "run `quorate apply` first")
    } else if let Some(operation) = report.operations.first() {
        (
            format!("an operation is running on {operation}"),
            "wait until `quorate status` shows none",
        )
    } else if !report.findings.is_empty() {
        ui::print_error(&doctor_text::findings(&report.findings));
        (
            "the cluster is not healthy".to_owned(),
            "resolve the above, then run the same command again",
        )
    } else if let Some(call) = gathered.failed_calls.first() {
        (format!("a node was not examined: {call}"), "run the same command again")
    } else {
        return Ok(gathered);
    };
    Err(CliError::message(Exit::Blocked, "drill blocked, no changes were made")
        .because(why)
        .hint(hint))
}

/// Examines the cluster until it is healthy, and returns the problems that remain otherwise.
async fn settled(session: &Session, presses: &watch::Receiver<u32>) -> (Gathered, Vec<String>) {
    let (spec, started) = (&session.loaded.spec, Instant::now());
    let mut shown = Vec::new();
    loop {
        let gathered = gather(&session.fleet, spec).await;
        let Report { findings, operations, .. } = Report::of(spec, &gathered, now_ms());
        let problems = findings.into_iter().map(|finding| finding.text).chain(operations);
        let problems: Vec<String> = problems.chain(gathered.failed_calls.clone()).collect();
        if problems.is_empty() || started.elapsed() > SETTLING || *presses.borrow() > 0 {
            return (gathered, problems);
        }
        if problems != shown {
            ui::print_error(&format!(
                "waiting until the cluster is healthy: {}\n",
                problems.join("; ")
            ));
            shown = problems;
        }
        sleep(PAUSE).await;
    }
}

fn intolerable(fault: Fault, why: &Intolerable) -> CliError {
    let message =
        format!("the cluster would not tolerate the fault {fault}, so it was not injected");
    CliError::message(Exit::Blocked, message)
        .because(why.to_string())
        .hint("select other faults with --fault")
}

fn create(folder: &Path) -> Result<(), CliError> {
    let created = DirBuilder::new().recursive(true).mode(0o700).create(folder);
    created.map_err(|error| unwritable(folder, &error))
}

fn unwritable(folder: &Path, error: &io::Error) -> CliError {
    let message = format!("cannot write to {}", folder.display());
    CliError::message(Exit::Failed, message)
        .because(error.to_string())
        .hint("select another folder with --reports")
}
