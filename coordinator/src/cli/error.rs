//! Errors of commands, and the exit codes of `quorate`.

use std::error::Error;

use quorate_proto::causes;
use serde::Serialize;
use serde_json::{Value, json};

use crate::context::ContextError;
use crate::kubeconfig::KubeconfigError;
use crate::run::Outcome;
use crate::run::driver::{DriveError, LockError, LockHolder, now_ms};
use crate::site::SiteError;
use crate::store::StoreError;
use crate::ui::lists::abridged;
use crate::ui::{self, Output};
use crate::workflow::{Problem, ProblemKind, WorkflowError};

/// The result of a command. The exit codes are part of the interface.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Exit {
    /// The command succeeded.
    Success,
    /// A step failed, or a difference was found.
    Failed,
    /// The command line is invalid.
    Usage,
    /// The specification is invalid.
    Spec,
    /// The plan is blocked.
    Blocked,
    /// A newer run has taken over.
    Superseded,
    /// `plan --detailed-exitcode` has found steps that are not satisfied.
    Pending,
    /// A bug in quorate.
    Bug,
    /// Ctrl-C.
    Interrupted,
}

impl Exit {
    /// Returns the exit code of a run.
    pub(super) fn of(outcome: &Outcome) -> Self {
        match outcome {
            Outcome::Satisfied => Self::Success,
            Outcome::Failed { .. } => Self::Failed,
            Outcome::Blocked { .. } => Self::Blocked,
            Outcome::Superseded { .. } => Self::Superseded,
            Outcome::Interrupted { .. } => Self::Interrupted,
        }
    }

    /// Returns the number of the exit code.
    pub fn code(self) -> u8 {
        match self {
            Self::Success => 0,
            Self::Failed => 1,
            Self::Usage => 2,
            Self::Spec => 3,
            Self::Blocked => 4,
            Self::Superseded => 5,
            Self::Pending => 6,
            Self::Bug => 70,
            Self::Interrupted => 130,
        }
    }
}

/// Why a command failed. Printed once, by `main`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CliError {
    pub exit: Exit,
    /// From the failed action to the innermost cause.
    causes: Vec<String>,
    /// Independent reasons, each with its own hint.
    reasons: Vec<String>,
    /// What to do next.
    hints: Vec<String>,
    /// What was printed for people before the error, such as the problems of a specification.
    details: Option<Box<str>>,
}

impl CliError {
    /// Creates an error with all its sources. The text of each may end with a line `hint: ...`.
    pub fn new(exit: Exit, error: &(dyn Error + 'static)) -> Self {
        let (mut facts, mut hints) = (Vec::new(), Vec::new());
        for cause in causes(error) {
            match cause.split_once("\nhint: ") {
                Some((fact, hint)) => {
                    facts.push(fact.to_owned());
                    hints.push(hint.to_owned());
                }
                None => facts.push(cause),
            }
        }
        Self { exit, causes: facts, reasons: Vec::new(), hints, details: None }
    }

    /// Creates an error from a text.
    pub fn message(exit: Exit, message: impl Into<String>) -> Self {
        Self {
            exit,
            causes: vec![message.into()],
            reasons: Vec::new(),
            hints: Vec::new(),
            details: None,
        }
    }

    /// Adds a cause that is not an `Error`.
    pub fn because(mut self, cause: impl Into<String>) -> Self {
        self.causes.push(cause.into());
        self
    }

    /// Adds independent reasons.
    pub fn reasons(mut self, reasons: impl IntoIterator<Item = String>) -> Self {
        self.reasons.extend(reasons);
        self
    }

    /// Adds a hint.
    pub fn hint(mut self, hint: impl Into<String>) -> Self {
        self.hints.push(hint.into());
        self
    }

    pub(super) fn details(self, details: Option<String>) -> Self {
        Self { details: details.map(Into::into), ..self }
    }

    /// Prints the text to standard error and, in a structured format, the error as a result.
    pub(super) fn print(&self, output: Output) {
        ui::print_error(&self.text());
        if output.is_structured() {
            output.print_value(&self.value());
        } else if output == Output::Markdown {
            ui::print_report(&ui::plan_text::failure(self.details.as_deref(), &self.text()));
        }
    }

    /// Returns the error for programs.
    pub(super) fn value(&self) -> Value {
        let completed =
            |texts: &[String]| Value::from_iter(texts.iter().map(|it| ui::hints::completed(it)));
        json!({ "error": {
            "kind": self.exit,
            "exit_code": self.exit.code(),
            "message": self.causes.first(),
            "causes": completed(self.causes.get(1..).unwrap_or_default()),
            "reasons": completed(&self.reasons),
            "hints": completed(&self.hints),
            "details": self.details,
        }})
    }

    /// Returns the causes without reasons and hints, for a log.
    pub fn in_one_line(&self) -> String {
        self.causes.join(": ")
    }

    /// Returns the text of the error: one line per cause, hints last.
    pub fn text(&self) -> String {
        let lead = |depth| if depth == 0 { "error: " } else { "  caused by: " };
        // Libraries may repeat a cause in the message of its source.
        let befores = std::iter::once("").chain(self.causes.iter().map(String::as_str));
        let fresh =
            |(cause, before): &(&String, &str)| before.is_empty() || !cause.ends_with(before);
        let causes = self.causes.iter().zip(befores).filter(fresh).map(|(cause, _)| cause);
        let causes = causes.enumerate();
        let causes = causes.map(|(depth, cause)| format!("{}{cause}\n", lead(depth)));
        let reasons = self
            .reasons
            .iter()
            .map(|reason| format!("  - {}\n", ui::indented(&abridged(reason), 4)));
        let hints = self.hints.iter().map(|hint| format!("hint: {hint}\n"));
        causes.chain(reasons).chain(hints).collect()
    }
}

impl From<SiteError> for CliError {
    fn from(error: SiteError) -> Self {
        Self::from(&error)
    }
}

/// Errors of the state folder.
impl From<&SiteError> for CliError {
    fn from(error: &SiteError) -> Self {
        let of_usage = matches!(error, SiteError::Ttl(_) | SiteError::OperatorLifetime(_));
        let shown = Self::new(if of_usage { Exit::Usage } else { Exit::Failed }, error);
        if let SiteError::Store(store) = error { shown.hint(store.advice()) } else { shown }
    }
}

impl From<ContextError> for CliError {
    fn from(error: ContextError) -> Self {
        let of_file = matches!(
            error,
            ContextError::Io { .. } | ContextError::Invalid { .. } | ContextError::Format(_)
        );
        Self::new(if of_file { Exit::Failed } else { Exit::Usage }, &error)
    }
}

impl From<KubeconfigError> for CliError {
    fn from(error: KubeconfigError) -> Self {
        Self::new(Exit::Failed, &error)
    }
}

/// Errors of the store.
impl From<StoreError> for CliError {
    fn from(error: StoreError) -> Self {
        Self::new(Exit::Failed, &error).hint(error.advice())
    }
}

impl From<WorkflowError> for CliError {
    fn from(error: WorkflowError) -> Self {
        Self::from(&error)
    }
}

/// Errors of a workflow.
impl From<&WorkflowError> for CliError {
    fn from(error: &WorkflowError) -> Self {
        match error {
            WorkflowError::Site(error) => error.into(),
            WorkflowError::Role { name, least, .. } => {
                Self::new(Exit::Failed, error).hint(format!(
                    "ask an administrator of the site to run `quorate operator issue {name} --role {least} \
                     --out FILE`"
                ))
            }
            WorkflowError::Lock(error) => error.into(),
            WorkflowError::Blocked(reasons) | WorkflowError::BlockedLater(reasons) => Self::new(Exit::Blocked, error)
                .reasons(reasons.iter().cloned())
                .hint("resolve the above, then run the same command again"),
            WorkflowError::Drive(error) => error.into(),
WorkflowError::Problem(problem) => problem.clone().into(),
        }
    }
}

impl From<LockError> for CliError {
    fn from(error: LockError) -> Self {
        Self::from(&error)
    }
}

/// Errors of the run lock.
impl From<&LockError> for CliError {
    fn from(error: &LockError) -> Self {
        let LockError::Held(holder) = error else {
            return Self::new(Exit::Failed, error)
                .hint("check that you can read and write the state folder");
        };
        let began = holder.as_ref().map(|LockHolder { pid, run, since_ms }| {
            let ago = ui::duration(now_ms().saturating_sub(*since_ms));
            format!("run {run} (process {pid}), started {ago} ago")
        });
        let stop = holder.as_ref().map_or_else(
            || "stop it with Ctrl-C".to_owned(),
            |holder| format!("stop it with Ctrl-C or `kill -INT {}`", holder.pid),
        );
        Self::message(Exit::Blocked, error.to_string())
            .because(began.unwrap_or_else(|| "it has just started".to_owned()))
            .hint("run `quorate status` to see its progress")
            .hint(format!("wait until it has finished, or {stop}, then run the same command again"))
    }
}

impl From<DriveError> for CliError {
    fn from(error: DriveError) -> Self {
        Self::from(&error)
    }
}

/// Errors of a run.
impl From<&DriveError> for CliError {
    fn from(error: &DriveError) -> Self {
        let first = match error {
            DriveError::Store(error) => error.advice(),
            DriveError::Random(_) => "check that /dev/urandom is readable",
        };
        Self::new(Exit::Failed, error).hint(first).hint(
            "then run the same command again: operations that are running on nodes continue, and the new \
             run follows them",
        )
    }
}

impl From<Problem> for CliError {
    fn from(Problem { kind, message, cause, hint }: Problem) -> Self {
        let exit = match kind {
            ProblemKind::Invalid => Exit::Usage,
            ProblemKind::Spec => Exit::Spec,
            ProblemKind::Blocked => Exit::Blocked,
            ProblemKind::Failed => Exit::Failed,
        };
        let causes = [message].into_iter().chain(cause).collect();
        Self { exit, causes, reasons: Vec::new(), hints: Vec::from_iter(hint), details: None }
    }
}

#[cfg(test)]
mod tests {
    use insta::assert_snapshot;

    use super::*;

    #[derive(Debug, thiserror::Error)]
    #[error("cannot read cluster.yaml\nhint: check its owner")]
    struct Reading(#[source] std::io::Error);

    #[test]
    fn repeated_cause_is_omitted() {
        let error = CliError::message(Exit::Failed, "opening it").because("not a database");
        assert_snapshot!(error.because("error 26: not a database").text());
    }

    #[test]
    fn error_prints_causes_before_hints() {
        let error = Reading(std::io::Error::other("no such file"));
        let error = CliError::new(Exit::Spec, &error).hint("name the file with -f");
        assert_eq!(error.exit.code(), 3);
        assert_snapshot!(error.text());
    }

    #[test]
    fn blocked_plan_lists_each_reason() {
        let reasons = vec!["cp-1: this\nhint: fix it".to_owned(), "cp-2: that".to_owned()];
        let error = CliError::from(WorkflowError::Blocked(reasons));
        assert_eq!(error.exit.code(), 4);
        assert_snapshot!(error.text());
    }
}
