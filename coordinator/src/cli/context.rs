//! `quorate context`: lists, selects, adds and removes contexts.

use std::path::PathBuf;

use serde_json::json;

use super::args::OutputArgs;
use super::context_status::StatusOfAllArgs;
use super::{CliError, Exit, load};
use crate::context::{Context, Contexts, DEFAULT_FILE};
use crate::site::Site;
use crate::ui::context_text;

#[derive(Debug, clap::Subcommand)]
pub(super) enum ContextCommand {
    /// List the contexts, and mark the current one
    #[command(visible_alias = "ls")]
    List(OutputArgs),
    Status(StatusOfAllArgs),
    /// Make a context the current one
    ///
    /// Commands use it unless they have --context, --file or --state, or their working directory
    /// has a cluster.yaml.
    Use(NameArgs),
    Add(AddArgs),
    /// Remove a context; its cluster and its state directory stay
    #[command(visible_alias = "rm")]
    Remove(NameArgs),
}

#[derive(Debug, clap::Args)]
pub(super) struct NameArgs {
    /// Name of the context
    #[arg(value_name = "CONTEXT")]
    name: String,
    #[command(flatten)]
    format: OutputArgs,
}

/// Give a name to a specification and its state directory
///
/// `quorate up` does this for the clusters that it creates. The first context becomes the current
/// one.
#[derive(Debug, clap::Args)]
pub(super) struct AddArgs {
    /// Name of the context [default: the name of the cluster]
    name: Option<String>,
    /// Use this cluster specification
    #[arg(short, long, value_name = "FILE", default_value = DEFAULT_FILE)]
    file: PathBuf,
    /// Use this state directory [default: $XDG_DATA_HOME/quorate/sites/NAME]
    #[arg(long, value_name = "DIR")]
    state: Option<PathBuf>,
    /// Authenticate with this file from `quorate operator issue`
    #[arg(long, value_name = "FILE")]
    credentials: Option<PathBuf>,
    /// Do not ask for confirmation before disruptive commands
    #[arg(long)]
    no_confirm: bool,
    #[command(flatten)]
    format: OutputArgs,
}

impl ContextCommand {
    pub(super) async fn run(&self) -> Result<Exit, CliError> {
        let mut contexts = Contexts::of_user()?;
        match self {
            Self::List(OutputArgs { output }) => {
                let current = contexts.current().map(|context| &context.name);
                let list = json!({ "current": current, "contexts": contexts.all() });
                output.print_result(&list, || context_text::list(&contexts));
            }
            Self::Status(args) => return args.run(&contexts).await,
            Self::Use(NameArgs { name, format }) => {
                contexts.set_current(name)?;
                let text = || format!("the current context is {name}\n");
                format.output.print_result(&json!({ "current": name }), text);
            }
            Self::Add(args) => args.run(&mut contexts)?,
            Self::Remove(NameArgs { name, format }) => {
                let removed = contexts.remove(name)?;
                let state = removed.state.display();
                let text =
                    || format!("removed context {name}; its state directory {state} stays\n");
                format.output.print_result(&json!({ "removed": removed }), text);
            }
        }
        Ok(Exit::Success)
    }
}

impl AddArgs {
    fn run(&self, contexts: &mut Contexts) -> Result<(), CliError> {
        let cluster = load(&self.file)?.spec.name;
        let draft = contexts.draft(self.name.as_ref().unwrap_or(&cluster), &self.file)?;
        if let Some(path) = &self.credentials {
            crate::site::OperatorCredentials::read(path, std::time::SystemTime::now())?;
        }
        let added = contexts.add(&Context {
            state: self.state.clone().unwrap_or_else(|| draft.state.clone()),
            credentials: self.credentials.clone(),
            confirm: !self.no_confirm,
            ..draft
        })?;
        let is_usable = added.credentials.is_some() || Site::open(&added.state).is_ok();
        let text = || context_text::added(&added, is_usable);
        self.format.output.print_result(&json!({ "added": added }), text);
        Ok(())
    }
}
