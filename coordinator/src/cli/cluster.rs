//! The arguments that select a cluster and the output format.
//!
//! Parsing resolves them to a [`Selection`], whose fields `file`, `state`, `credentials` and
//! `context` are reached through `Deref`.

use std::any::Any;
use std::ops::Deref;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use clap::builder::{PossibleValuesParser, TypedValueParser as _};
use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Command, CommandFactory as _, ValueEnum as _, value_parser};

use super::{Cli, CliError, Exit, load};
use crate::context::{Choices, Context, Contexts, DEFAULT_FILE, Selection};
use crate::fleet::TrustCalls;
use crate::procedure::Source;
use crate::site::{Site, SiteError};
use crate::spec::{self, ClusterSpec, Loaded};
use crate::ui::hints::Hints;
use crate::ui::{Console, Output};
use crate::workflow::{Paths, Problem, Session};

/// The arguments of commands that call the nodes of a cluster.
pub(super) type ClusterArgs = Target<true>;
/// The arguments of commands that use only a state directory or a specification.
pub(super) type SiteArgs = Target<false>;

/// The selected cluster and format. `CREDENTIALS` says whether the command has `--credentials`.
#[derive(Debug, Clone)]
pub(super) struct Target<const CREDENTIALS: bool> {
    selection: Selection,
    pub(super) output: Console,
    pub(super) takes_over: bool,
    skips_gates: bool,
    deletes_empty_dirs: bool,
}

impl<const CREDENTIALS: bool> Deref for Target<CREDENTIALS> {
    type Target = Selection;

    fn deref(&self) -> &Selection {
        &self.selection
    }
}

impl<const CREDENTIALS: bool> Target<CREDENTIALS> {
    /// Reads the specification, and prints its problems if it has any.
    ///
    /// # Errors
    /// Also if it describes another cluster than the file of the selected context.
    pub(super) fn load(&self) -> Result<Loaded, CliError> {
        let loaded = load(&self.file)?;
        self.check_cluster(&loaded.spec)?;
        Ok(loaded)
    }

    fn check_cluster(&self, spec: &ClusterSpec) -> Result<(), CliError> {
        let Some(Context { name, file, .. }) = self.context_of_other_file() else { return Ok(()) };
        let (given, own) = (self.file.display(), file.display());
        let why = match spec::load_as(file, spec::Variant::Tolerant) {
            Ok(other) if is_same_cluster(spec, &other.spec) => return Ok(()),
            Ok(_) => format!("it differs from {own} in metadata.name, or in all nodes"),
            Err(_) => format!("{own} is missing or invalid, so the files cannot be compared"),
        };
        let message = format!("{given} is not a specification of context {name}");
        Err(CliError::message(Exit::Usage, message)
            .because(why)
            .hint("omit --file, or select the context of that cluster with --context"))
    }

    /// Reads the specification and opens a session. Calls no node yet.
    pub(super) fn open(&self) -> Result<Session, CliError> {
        self.open_with(self.load()?)
    }

    /// Does so for a diagnosis or a recovery, which no correction of cluster.yaml holds up.
    pub(super) fn open_tolerantly(&self) -> Result<Session, CliError> {
        let loaded = super::load_as(&self.file, spec::Variant::Tolerant)?;
        self.check_cluster(&loaded.spec)?;
        self.open_with(loaded)
    }

    /// Returns the session of a command that carries out no edit, and prints which edits are waiting.
    pub(super) async fn applied(
        &self,
        file: &Session,
        source: Source,
    ) -> Result<Session, CliError> {
        let session = Box::pin(file.as_applied(source)).await?;
        if let Some(edits) = session.pending_edits() {
            let hint = "this command does not apply them; `quorate plan` shows what they change";
            self.output.print_warning(&edits.hint(hint));
        }
        Ok(session)
    }

    /// Prints the pending edits, for a command that needs cluster.yaml. `hint` says what it does with
    /// them, and `own` has the fields that are its purpose. An unreadable record holds up no recovery.
    pub(super) async fn show_edits(&self, file: &Session, own: &[&str], hint: &str) {
        let applied = Box::pin(file.as_applied(Source::NoSetting)).await;
        if let Some(edits) = applied.ok().and_then(|session| session.pending_edits_except(own)) {
            self.output.print_warning(&edits.hint(hint));
        }
    }

    /// Opens a session with the flags of the command.
    pub(super) fn open_with(&self, loaded: Loaded) -> Result<Session, CliError> {
        let session = Session::open(loaded, self.paths());
        let mut session = session.map_err(|error| self.explained(&error))?;
        session.takes_over = self.takes_over;
        if self.skips_gates {
            session.skip_gates();
        }
        if self.deletes_empty_dirs {
            session.discard_empty_dirs();
        }
        Ok(session)
    }

    /// Opens the site.
    ///
    /// # Errors
    /// If the command runs with credentials instead of the state directory.
    pub(super) fn site(&self) -> Result<Site, CliError> {
        if CREDENTIALS && self.credentials.is_some() {
            return Err(Problem::needs_state_folder().into());
        }
        Site::open(&self.state).map_err(|error| self.explained(&error))
    }

    /// Adds to an error about the default state directory that no context was selected.
    fn explained(&self, error: &SiteError) -> CliError {
        let is_unusable = matches!(error, SiteError::Missing { .. } | SiteError::Io { .. });
        if !is_unusable || self.has_chosen_state() || self.credentials.is_some() {
            return error.into();
        }
        CliError::from(error).hint(format!(
            "no context has {}: `quorate up` creates a new cluster, and `quorate context list` shows \
             those that --context selects",
            self.file.display()
        ))
    }

    /// Returns the calls about trust to the nodes of the specification.
    pub(super) fn trust_calls(&self, site: &Site) -> Result<TrustCalls, CliError> {
        Ok(site.run_calls(&self.load()?.spec, SystemTime::now())?)
    }

    pub(super) fn paths(&self) -> Paths {
        Paths { state: self.state.clone(), credentials: self.credentials.clone() }
    }

    /// Returns whether a flag, a variable or a context has selected the state directory. Otherwise
    /// it is /var/lib/quorate.
    pub(super) fn has_chosen_state(&self) -> bool {
        self.chosen.state.is_some() || self.context.is_some()
    }

    /// Returns the specification if a flag or a context has selected one.
    pub(super) fn chosen_file(&self) -> Option<&Path> {
        (self.chosen.file.is_some() || self.context.is_some()).then_some(&self.file)
    }

    #[cfg(test)]
    pub(super) fn at(state: PathBuf) -> Self {
        let chosen = Choices { state: Some(state), ..Choices::default() };
        Self {
            selection: Selection::with(None, chosen),
            output: Console::default(),
            takes_over: false,
            skips_gates: false,
            deletes_empty_dirs: false,
        }
    }

    /// Returns these arguments with a context that the command has just added. From now on hints
    /// name it.
    pub(super) fn with_context(&self, context: Context) -> Self {
        let selection = Selection::with(Some(context), self.chosen.clone());
        Self { output: console(self.output.format, &selection), selection, ..*self }
    }
}

/// Returns the output whose hints select this cluster.
pub(super) fn console(format: Output, selection: &Selection) -> Console {
    Console { format, hints: Hints::new(selection.flags(), Cli::command) }
}

/// Returns whether two specifications have the same name and a node in common.
fn is_same_cluster(one: &ClusterSpec, other: &ClusterSpec) -> bool {
    let is_shared =
        |node: &spec::NodeSpec| other.node(&node.name).is_some_and(|it| it.address == node.address);
    one.name == other.name && one.nodes.iter().any(is_shared)
}

/// The variable that replaces `--output`.
pub(super) const OUTPUT_VARIABLE: &str = "QUORATE_OUTPUT";

fn output_arg() -> Arg {
    Arg::new("output")
        .short('o')
        .long("output")
        .value_name("FORMAT")
        .value_parser(value_parser!(Output))
        .default_value("auto")
        .env(OUTPUT_VARIABLE)
        .hide_possible_values(true)
        .hide_default_value(true)
        .help("Select the output format: json or yaml for programs; live or plain if the command shows progress")
}

/// Adds a format that only one command has to its `--output`.
pub(super) fn also_as(arg: Arg, format: Output) -> Arg {
    let (name, help) = if format == Output::Wide {
        ("wide", "Select the output format: wide for more columns; json or yaml for programs")
    } else {
        (
            "markdown",
            "Select the output format: markdown for a pull request; json or yaml for programs",
        )
    };
    let common = Output::value_variants().iter().filter_map(Output::to_possible_value);
    let names = PossibleValuesParser::new(common.chain([name.into()]));
    arg.help(help)
        .value_parser(names.map(move |name| Output::from_str(&name, false).unwrap_or(format)))
}

pub(super) const TAKE_OVER: &str = "take-over";

/// Returns the flag of the commands that change a cluster.
pub(super) fn take_over_arg() -> Arg {
    let flag = Arg::new(TAKE_OVER).long(TAKE_OVER).action(clap::ArgAction::SetTrue);
    flag.help("Stop another operator's run, instead of waiting for it")
}

const SKIP_GATES: &str = "skip-gates";

/// Returns the flag of the commands that interrupt nodes.
pub(super) fn skip_gates_arg() -> Arg {
    let flag = Arg::new(SKIP_GATES).long(SKIP_GATES).action(clap::ArgAction::SetTrue);
    flag.help("Interrupt nodes without waiting for updates.gates")
}

const DELETE_EMPTY_DIRS: &str = "delete-emptydir-data";

/// Returns the flag of the commands that may drain nodes.
pub(super) fn delete_empty_dirs_arg() -> Arg {
    let flag = Arg::new(DELETE_EMPTY_DIRS).long(DELETE_EMPTY_DIRS).action(clap::ArgAction::SetTrue);
    flag.help("Continue even if a pod loses more than 1 MiB in an emptyDir volume on disk, which --yes alone does not permit")
}

fn path_arg(long: &'static str, value: &'static str) -> Arg {
    Arg::new(long).long(long).value_name(value).value_parser(value_parser!(PathBuf))
}

impl<const CREDENTIALS: bool> clap::Args for Target<CREDENTIALS> {
    fn augment_args(command: Command) -> Command {
        let context = Arg::new("context").long("context").value_name("NAME").env("QUORATE_CONTEXT");
        let context = context.help("Use this context [default: the file's, or the current one]");
        let file = path_arg("file", "FILE").short('f').help(
            "Read the cluster specification from this file [default: cluster.yaml, or that of the \
             context]",
        );
        let state = path_arg("state", "DIR").env("QUORATE_STATE").help(
            "Use the state directory at this path [default: the context's, or /var/lib/quorate]",
        );
        let credentials = path_arg("credentials", "FILE").env("QUORATE_CREDENTIALS").help(
            "Authenticate with a file from `quorate operator issue`, on a machine without the site; \
             runs are then recorded in --state",
        );
        let args = [context, file, state].into_iter().chain(CREDENTIALS.then_some(credentials));
        let args = args.map(|arg| arg.help_heading("Selection of the cluster"));
        command.arg(output_arg()).args(args)
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl<const CREDENTIALS: bool> clap::FromArgMatches for Target<CREDENTIALS> {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let selection = selection(matches).map_err(|error| {
            clap::Error::raw(ErrorKind::ValueValidation, error.text().trim_start_matches("error: "))
        })?;
        let format = matches.get_one("output").copied().unwrap_or_default();
        let takes_over = value(matches, TAKE_OVER, ValueSource::CommandLine).unwrap_or(false);
        let skips_gates = value(matches, SKIP_GATES, ValueSource::CommandLine).unwrap_or(false);
        let deletes_empty_dirs =
            value(matches, DELETE_EMPTY_DIRS, ValueSource::CommandLine).unwrap_or(false);
        let output = console(format, &selection);
        Ok(Self { output, selection, takes_over, skips_gates, deletes_empty_dirs })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

/// Resolves the arguments of a command that has those of a [`Target`].
pub(super) fn selection(matches: &ArgMatches) -> Result<Selection, CliError> {
    let [flags, variables] =
        [ValueSource::CommandLine, ValueSource::EnvVariable].map(|source| Choices {
            context: value(matches, "context", source),
            file: value(matches, "file", source),
            state: value(matches, "state", source),
            credentials: value(matches, "credentials", source),
        });
    let local = Some(Path::new(DEFAULT_FILE)).filter(|file| file.symlink_metadata().is_ok());
    // Unit tests must not depend on the contexts of their user.
    let contexts = || if cfg!(test) { Ok(Contexts::default()) } else { Contexts::of_user() };
    Ok(Selection::of(flags, variables, local, contexts)?)
}

fn value<T: Any + Clone + Send + Sync>(
    matches: &ArgMatches,
    id: &str,
    source: ValueSource,
) -> Option<T> {
    matches.try_get_one(id).ok()?.filter(|_| matches.value_source(id) == Some(source)).cloned()
}
