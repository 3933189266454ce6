//! `quorate backup get`: prints objects of a backup for `kubectl apply`.

use std::io::{self, Write as _};
use std::ops::ControlFlow;

use quorate_proto::backup_objects::{Part, Query, Wanted};

use super::backup_query::{self, QueryArgs};
use super::{CliError, ClusterArgs, Exit};
use crate::backup_reader;
use crate::spec::{first_few, plural};
use crate::ui::Output;
use crate::ui::objects_text::Notes;

/// Print objects of a backup as YAML for `kubectl apply --server-side`
///
/// It changes nothing in the cluster. Objects that exist in the cluster are left out unless you give
/// their names, so applying the output reverts nothing else. The output can contain Secrets, so the
/// command needs the admin role, and the node records it in its audit log.
///
/// A claim is printed with its volume, so that a surviving volume is bound again. Finished Jobs and
/// the objects that controllers create are left out, unless you give their names. Standard error says what
/// was left out, and what needs a manual step. With a type and without --namespace, the namespace is
/// `default`.
///
/// For a whole namespace, use --namespace without a type. As in kubectl, `all` omits Secrets,
/// ConfigMaps and claims, and `namespace NAME` is only the Namespace object.
#[derive(Debug, clap::Args)]
pub(super) struct GetArgs {
    #[command(flatten)]
    objects: QueryArgs,
    /// Also print the objects that exist, which applying the output reverts
    ///
    /// While the cluster's API is down, the command needs this flag, or the name of each object.
    #[arg(long)]
    include_existing: bool,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl GetArgs {
    pub(super) async fn run(&self) -> Result<Exit, CliError> {
        let query = self.query()?;
        let session = self.cluster.open_tolerantly()?;
        let (mut notes, mut count, mut written) = (Notes::default(), 0, Ok(()));
        let print = |part| {
            if let Part::Object(json) = part {
                written = self.print(json.expose());
                count += 1;
            } else if let Part::Note { about, text, needs_action } = part {
                notes.add(about, text, needs_action);
            }
            if written.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        };
        let answer = Box::pin(backup_query::read(&self.cluster, &session, query, print)).await;
        let output = &self.cluster.output;
        output.print_error(&notes.text());
        match written {
            // A reader such as `head` has all that it wants.
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => return Ok(Exit::Success),
            Err(error) => return Err(incomplete().because(format!("writing it failed: {error}"))),
            Ok(()) => {}
        }
        let answer = answer?;
        output.print_error(&answer.warnings());
        if !answer.unread.is_empty() {
            let resources = Vec::from_iter(answer.unread.into_iter().map(|unread| unread.resource));
            return Err(incomplete()
                .because(format!("it lacks objects of {}", first_few(&resources, 8)))
                .hint("apply it only if the other objects work without these, or choose another --snapshot"));
        }
        output.print_error(&format!(
            "printed {} of backup {}\n",
            plural(count, "object"),
            answer.backup()
        ));
        Ok(Exit::Success)
    }

    fn query(&self) -> Result<Query, CliError> {
        let mut query = self.objects.query(Wanted::Objects)?;
        query.only_missing = !self.include_existing;
        if query.targets.is_empty() && query.namespace.is_none() {
            return Err(CliError::message(Exit::Usage, "no objects are selected").hint(
                "name a type or a namespace, as in `quorate backup get --namespace NAME`; `quorate \
                 restore` restores the whole cluster",
            ));
        }
        if !self.objects.all_namespaces {
            query.namespace.get_or_insert_with(|| "default".to_owned());
        }
        Ok(query)
    }

    fn print(&self, json: &str) -> io::Result<()> {
        let text = if self.cluster.output.format == Output::Json {
            Some(format!("{json}\n"))
        } else {
            backup_reader::document(json)
        };
        let text = text.ok_or_else(|| io::Error::other("the node has sent an invalid object"))?;
        io::stdout().lock().write_all(text.as_bytes())
    }
}

fn incomplete() -> CliError {
    CliError::message(Exit::Failed, "the output is incomplete")
}
