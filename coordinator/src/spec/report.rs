//! Collects the results of checks: problems, and defaults.

use std::fmt::Display;
use std::ops::Range;
use std::sync::Arc;

use serde::de::DeserializeOwned;
use serde_json::Value;

use super::problem::{self, Problem, Problems, Severity, Source};
use super::shape;
use super::tree::{Kind, Tree};
use super::yaml::{self, Malformed};

/// The problems and defaults of a file so far.
pub(super) struct Report {
    source: Arc<Source>,
    /// Empty until the file is read.
    tree: Tree,
    pub(super) problems: Vec<Problem>,
    /// Fields that are not set, with their defaults.
    pub(super) defaults: Vec<(String, String)>,
}

impl Report {
    pub(super) fn new(name: &str, text: &str) -> Self {
        let source = Arc::new(Source { name: name.to_owned(), text: text.to_owned() });
        let tree = Tree { kind: Kind::Null, span: 0..0 };
        Self { source, tree, problems: Vec::new(), defaults: Vec::new() }
    }

    /// Reads the file, whose structure is `schema`. `hint` is for invalid YAML.
    pub(super) fn read<T: DeserializeOwned>(&mut self, schema: &Value, hint: &str) -> Option<T> {
        let source = Arc::clone(&self.source);
        let tree = yaml::read(&source.text).map_err(|Malformed { message, span }| {
            let twice = "remove one of them; for a flag with several values, write the extraArgs of its \
                         component as a list: [{name: FLAG, value: A}, {name: FLAG, value: B}]";
            let hint = if message.starts_with(yaml::DUPLICATE) { twice } else { hint };
            self.error_at(span, "", &message, hint.to_owned());
        });
        self.tree = tree.ok()?;
        let value = shape::fit(&self.tree.clone(), &source.text, schema, self)?;
        self.parsed("", serde_json::from_value(value), "see docs/SPEC.md for every field")
    }

    /// Reports an error.
    pub(super) fn error(
        &mut self,
        path: &str,
        message: impl Into<String>,
        hint: impl Into<String>,
    ) {
        self.add(Severity::Error, path, &message.into(), hint.into());
    }

    /// Reports an error at a position without a value.
    pub(super) fn error_at(&mut self, span: Range<usize>, path: &str, message: &str, hint: String) {
        let problem = Problem::new(&self.source, Severity::Error, path, span, message, hint);
        self.problems.push(problem);
    }

    /// Reports a warning.
    pub(super) fn warn(&mut self, path: &str, message: impl Into<String>, hint: impl Into<String>) {
        self.add(Severity::Warning, path, &message.into(), hint.into());
    }

    /// Returns the value or the default, which is recorded.
    pub(super) fn or<T: Display>(&mut self, path: &str, given: Option<T>, default: T) -> T {
        given.unwrap_or_else(|| {
            self.default(path, &default.to_string());
            default
        })
    }

    /// Records the default of a field that is not set.
    pub(super) fn default(&mut self, path: &str, value: &str) {
        self.defaults.push((path.to_owned(), value.to_owned()));
    }

    /// Returns the value, or reports the error.
    pub(super) fn parsed<T, E: Display>(
        &mut self,
        path: &str,
        value: Result<T, E>,
        hint: &str,
    ) -> Option<T> {
        value.map_err(|why| self.error(path, why.to_string(), hint)).ok()
    }

    /// Returns the result, or all problems if it is missing or there is an error.
    pub(super) fn finish<T>(&mut self, result: Option<T>) -> Result<T, Problems> {
        let mut problems = std::mem::take(&mut self.problems);
        problem::sort(&mut problems, &self.source);
        match result {
            Some(result) if problems.iter().all(|it| it.severity != Severity::Error) => {
                self.problems = problems;
                Ok(result)
            }
            _ => Err(Problems(problems)),
        }
    }

    fn add(&mut self, severity: Severity, path: &str, message: &str, hint: String) {
        let span = self.tree.locate(path);
        self.problems.push(Problem::new(&self.source, severity, path, span, message, hint));
    }
}
