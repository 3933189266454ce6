//! Selects objects of a backup, and requests them from a control plane.

use std::ops::ControlFlow;

use quorate_proto::Backup;
use quorate_proto::backup_objects::{Part, Query, Target, Wanted, is_name};
use serde::Serialize;

use super::{CliError, ClusterArgs, Exit};
use crate::backup_reader::{self, Reader};
use crate::run::driver::now_ms;
use crate::ui::backup_text;
use crate::workflow::Session;

/// The arguments that select objects, as those of `kubectl get` do.
#[derive(Debug, clap::Args)]
pub(super) struct QueryArgs {
    /// Types and names as for kubectl: `secrets`, `deploy,svc`, `secret db` or `secret/db`; label selectors are not supported
    #[arg(value_name = "TYPE")]
    objects: Vec<String>,
    /// Select this namespace; without a type, all its objects and their volumes
    #[arg(short, long, value_name = "NAME", value_parser = name)]
    namespace: Option<String>,
    /// Select the objects of all namespaces
    #[arg(short = 'A', long, conflicts_with = "namespace")]
    pub(super) all_namespaces: bool,
    /// Read this backup from `quorate backup list`; default: the newest one
    #[arg(long, value_name = "ID", value_parser = name)]
    snapshot: Option<String>,
}

impl QueryArgs {
    pub(super) fn query(&self, wanted: Wanted) -> Result<Query, CliError> {
        let mut query = Query { wanted, ..Query::default() };
        query.snapshot.clone_from(&self.snapshot);
        query.namespace.clone_from(&self.namespace);
        query.targets = targets(&self.objects).ok_or_else(|| {
            CliError::message(
                Exit::Usage,
                format!("{:?} does not name objects", self.objects.join(" ")),
            )
            .hint("write TYPE[,TYPE] [NAME...], or TYPE/NAME for each object")
        })?;
        Ok(query)
    }
}

fn name(text: &str) -> Result<String, &'static str> {
    if is_name(text) { Ok(text.to_owned()) } else { Err("this is not a valid name") }
}

/// Parses the arguments of `kubectl get`; `None` if they are invalid.
fn targets(words: &[String]) -> Option<Vec<Target>> {
    let Some((first, names)) = words.split_first() else { return Some(Vec::new()) };
    let pairs: Vec<(&str, Option<&str>)> = if first.contains('/') {
        let pairs =
            words.iter().map(|word| word.split_once('/').map(|(kind, name)| (kind, Some(name))));
        pairs.collect::<Option<_>>()?
    } else if names.is_empty() {
        first.split(',').map(|kind| (kind, None)).collect()
    } else {
        let with_names = |kind| names.iter().map(move |name| (kind, Some(name.as_str())));
        first.split(',').flat_map(with_names).collect()
    };
    let target = |(kind, name): (&str, Option<&str>)| {
        (is_name(kind) && name.is_none_or(is_name)).then(|| Target::new(kind, name))
    };
    pairs.into_iter().map(target).collect()
}

/// A resource or an API group whose objects are unknown.
#[derive(Debug, Serialize)]
pub(super) struct Unread {
    pub(super) resource: String,
    why: String,
}

/// The parts that all answers have.
#[derive(Debug, Default)]
pub(super) struct Answer {
    backup: Option<Box<Backup>>,
    pub(super) unread: Vec<Unread>,
}

impl Answer {
    /// Returns the ID of the backup that was read.
    pub(super) fn backup(&self) -> &str {
        self.backup.as_ref().map_or("?", |backup| &backup.id)
    }

    /// Returns a warning for each unread resource.
    pub(super) fn warnings(&self) -> String {
        let line =
            |Unread { resource, why }: &Unread| format!("warning: {resource} is unread: {why}\n");
        self.unread.iter().map(line).collect()
    }
}

/// Sends a query, prints its progress to standard error, and passes the other parts to `consume`
/// until that breaks.
pub(super) async fn read(
    cluster: &ClusterArgs,
    session: &Session,
    mut query: Query,
    mut consume: impl FnMut(Part) -> ControlFlow<()>,
) -> Result<Answer, CliError> {
    session.require_role(query.right().least())?;
    let (spec, observed) = (&session.loaded.spec, session.observe().await);
    let reader =
        backup_reader::select(&*session.fleet, spec, &observed, query.snapshot.as_deref()).await;
    let Reader { node, snapshot } = reader.map_err(|why| CliError::with(Exit::Blocked, *why))?;
    query.snapshot = snapshot;

    let (output, node, mut answer) = (&cluster.output, &node, Answer::default());
    let receive = |part| {
        match part {
            Part::Progress(text) => output.print_error(&format!("{node}: {text}\n")),
            Part::Selected(backup) => {
                output.print_error(&backup_text::selected(&backup, false, now_ms()));
                answer.backup = Some(backup);
            }
            Part::Unread { resource, why } => answer.unread.push(Unread { resource, why }),
            Part::Object(_)
            | Part::Revision(_)
            | Part::Changed { .. }
            | Part::Note { .. }
            | Part::Ended { .. } => {
                return consume(part);
            }
        }
        ControlFlow::Continue(())
    };
    let received = backup_reader::read(&*session.fleet, node, query, receive).await;
    let failed = |why: String| {
        CliError::message(Exit::Failed, format!("{node} cannot return the objects of the backup"))
            .because(why)
    };
    match received {
        Ok(Ok(())) => Ok(answer),
        Ok(Err(why)) => Err(failed(why).hint("`quorate backup list` shows the backups that --snapshot selects")),
        Err(error) => Err(failed(error.why())
            .hint("discard the output so far, check the node with `quorate status`, and run the same command again; an agent that is older than quorate needs `quorate agent upgrade`")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn objects_are_named_as_for_kubectl() {
        let parsed = |line: &str| {
            let targets = targets(&Vec::from_iter(line.split_whitespace().map(str::to_owned)))?;
            let text =
                |target: Target| format!("{}:{}", target.resource, target.name.unwrap_or_default());
            Some(Vec::from_iter(targets.into_iter().map(text)).join(" "))
        };
        for (line, expected) in [
            ("", ""),
            ("deploy,svc", "deploy: svc:"),
            ("secret,cm a b", "secret:a secret:b cm:a cm:b"),
            ("secret/a sts.apps/b", "secret:a sts.apps:b"),
        ] {
            assert_eq!(parsed(line).as_deref(), Some(expected));
        }
        for line in ["secret/a b", "secret a/b", "secret/", "secret,", "a/b/c"] {
            assert_eq!(parsed(line), None, "{line}");
        }
    }
}
