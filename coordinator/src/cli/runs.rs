//! `quorate runs`: lists past runs of this state folder, and shows one of them.

use std::path::{Path, PathBuf};

use serde_json::json;

use super::{CliError, Exit, SiteArgs};
use crate::run::driver::{LockHolder, RunLock, now_ms, past_runs};
use crate::run::{Fate, NoSuchRun, PastRun, find};
use crate::site::history;
use crate::store::{Store, StoredRun};
use crate::ui::timeline::Timeline;
use crate::ui::{self, runs_text};

/// List past runs, newest first, or show one of them
///
/// The purpose of a run of the service has its reason. The newest 100 runs are kept. Only `quorate node maintain` reads them, to continue an
/// interrupted run.
#[derive(Debug, clap::Args)]
#[command(mut_args(|arg| arg.global(true)))]
pub(super) struct RunsArgs {
    #[command(subcommand)]
    command: Option<RunsCommand>,
    /// List at most this many runs
    #[arg(short = 'n', long, value_name = "COUNT", default_value_t = 20)]
    limit: usize,
    #[command(flatten)]
    site: SiteArgs,
}

#[derive(Debug, clap::Subcommand)]
enum RunsCommand {
    /// List past runs, newest first, as without a subcommand
    #[command(visible_alias = "ls")]
    List,
    Show(ShowArgs),
}

/// Print the output of a past run again
#[derive(Debug, clap::Args)]
struct ShowArgs {
    /// ID of the run, or an unambiguous prefix of it [default: the newest run]
    run: Option<String>,
    /// Print the duration of each step at the end
    #[arg(long)]
    timings: bool,
    /// Draw the run into this file instead, with the chain of steps that decided its duration
    #[arg(long, value_name = "FILE.svg", conflicts_with = "timings")]
    timeline: Option<PathBuf>,
}

impl RunsArgs {
    /// Reads only the store.
    pub(super) fn run(&self) -> Result<Exit, CliError> {
        let store = history(&self.site.state)?;
        match &self.command {
            None | Some(RunsCommand::List) => self.list(&store),
            Some(RunsCommand::Show(args)) => self.show(args, &store, &store.runs()?),
        }
    }

    fn list(&self, store: &Store) -> Result<Exit, CliError> {
        let mut runs = past_runs(store, RunLock::holder(&self.site.state)?)?;
        let past = runs.by_ref().take(self.limit).collect::<Result<Vec<_>, _>>()?;
        if self.site.output.is_structured() {
            self.site.output.print_json(&ui::json::runs(&past, now_ms()));
        } else {
            self.site.output.print_report(&runs_text::list(&past, runs.len(), now_ms()));
        }
        Ok(Exit::Success)
    }

    fn show(&self, args: &ShowArgs, store: &Store, runs: &[StoredRun]) -> Result<Exit, CliError> {
        let run = match &args.run {
            Some(given) => find(runs, given).map_err(|error| no_such(&error))?,
            None => runs.first().ok_or_else(none_yet)?,
        };
        let events = store.events(&run.id)?;
        if let Some(file) = &args.timeline {
            self.draw(&Timeline::of(run, &events), file)?;
        } else if self.site.output.is_structured() {
            self.site.output.print_json(&events.iter().map(ui::json::stored).collect::<String>());
        } else {
            ui::print(&runs_text::replay_with(&events, args.timings, &self.site.output.hints));
        }
        // Standard output has exactly the original output.
        match PastRun::of(run.clone(), &events, running(&self.site.state, run)?).fate {
            Fate::Ended => {}
            Fate::Running { pid } => {
                ui::print_error(&format!("run {} is still active (process {pid})\n", run.id));
            }
            Fate::Aborted => self.site.output.print_error(&format!(
                "run {} was aborted here: its process was killed, or could not write to the store\n\
                 next: run `quorate status` to see the state of the cluster, then `quorate apply` to continue\n",
                run.id
            )),
        }
        Ok(Exit::Success)
    }

    fn draw(&self, timeline: &Timeline, file: &Path) -> Result<(), CliError> {
        if file.extension().is_none_or(|extension| extension != "svg") {
            let wrong =
                CliError::message(Exit::Usage, "--timeline needs a file that ends with .svg");
            return Err(wrong.hint("for example: `quorate runs show ID --timeline run.svg`"));
        }
        let svg = timeline.svg().map_err(|error| CliError::new(Exit::Bug, &error))?;
        std::fs::write(file, svg).map_err(|error| {
            CliError::message(Exit::Failed, format!("cannot write {}", file.display()))
                .because(error.to_string())
                .hint("check the path, its permissions and the free space")
        })?;
        let value = json!({ "timeline": file, "critical_path": timeline.critical_path() });
        let text = || format!("{}\nthe timeline is in {}\n", timeline.text(), file.display());
        self.site.output.print_result(&value, text);
        Ok(())
    }
}

/// Returns the process of an active run.
fn running(state: &Path, run: &StoredRun) -> Result<Option<u32>, CliError> {
    if run.ended_ms.is_some() {
        return Ok(None);
    }
    let holder = RunLock::holder(state)?;
    Ok(holder.filter(|LockHolder { run: held, .. }| *held == run.id).map(|holder| holder.pid))
}

fn no_such(error: &NoSuchRun) -> CliError {
    let hint = match error {
        NoSuchRun::Unknown(_) => "run `quorate runs -n 100` to list all runs",
        NoSuchRun::Ambiguous { .. } => "give a longer prefix of the ID",
    };
    CliError::new(Exit::Usage, error).hint(hint)
}

fn none_yet() -> CliError {
    CliError::message(Exit::Usage, "the state folder has no runs yet")
        .hint("run `quorate apply`, or select another folder with --state")
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use clap::Parser as _;
    use insta::assert_snapshot;
    use quorate_proto::RunId;

    use super::*;
    use crate::cli::Cli;
    use crate::site::Site;

    async fn run(folder: &Path, words: &[&str]) -> Result<Exit, CliError> {
        let state = folder.to_str().unwrap();
        let line = ["quorate", "runs", "--state", state];
        Cli::try_parse_from(line.iter().chain(words)).unwrap().run().await
    }

    #[tokio::test]
    async fn unknown_or_ambiguous_run_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        let folder = folder.path().join("state");
        let site = Site::create(&folder, SystemTime::now()).unwrap();
        assert_eq!(run(&folder, &[]).await, Ok(Exit::Success));
        let error = run(&folder, &["show"]).await.unwrap_err();
        assert_eq!(error.exit, Exit::Usage);

        let mut store = site.store().unwrap();
        for (id, term) in [("0197a3c2-5d1e", 1), ("0197a3c2-5d1f", 2)] {
            let (id, spec_sha256) = (RunId(id.to_owned()), String::new());
            let stored =
                StoredRun { id, term, spec_sha256, started_ms: 1, ended_ms: None, outcome: None };
            store.begin_run(&stored).unwrap();
        }
        assert_eq!(run(&folder, &["show"]).await, Ok(Exit::Success));
        assert_eq!(run(&folder, &["show", "0197a3c2-5d1e"]).await, Ok(Exit::Success));
        assert_eq!(run(&folder, &["-n", "1"]).await, Ok(Exit::Success));
        let unknown = run(&folder, &["show", "abc"]).await.unwrap_err();
        let ambiguous = run(&folder, &["show", "0197"]).await.unwrap_err();
        assert_eq!((unknown.exit, ambiguous.exit), (Exit::Usage, Exit::Usage));
        assert_snapshot!([unknown, ambiguous].map(|error| error.text()).join("\n"));
    }
}
