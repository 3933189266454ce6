//! Finds gates that are well-formed, but would never open or never close.

use super::{Entry, Preset, pattern, without_comments};
use crate::spec::parser::report::Report;

impl Preset {
    /// Returns the values of its field, from the types of Rook and Longhorn.
    fn states(self) -> &'static [&'static str] {
        match self {
            Self::Rook => &["HEALTH_OK", "HEALTH_WARN", "HEALTH_ERR"],
            Self::Longhorn => &["healthy", "degraded", "faulted", "unknown"],
        }
    }
}

impl Entry {
    pub(super) fn check_effect(&self, path: &str, report: &mut Report) {
        let field = |name: &str| format!("{path}.{name}");
        if let Some(preset) = self.r#use
            && let Some(text) = self.texts().find(|text| !preset.states().contains(text))
        {
            let hint = format!("write one or a list of [{}]", preset.states().join(", "));
            report.correct(&field("is"), format!("{} never reports {text:?}", preset.name()), hint);
        }
        if let Some(alert) = &self.alert {
            check_alert(&pattern(alert), &field("alert"), report);
        }
        if self.query.as_deref().is_some_and(|query| without_comments(query).trim().is_empty()) {
            report.correct(&field("query"), "the query is empty", "write one such as up == 1");
        }
        let resource = self.resource.as_deref().map(str::to_lowercase);
        if matches!(resource.as_deref(), Some("secret" | "secrets")) {
            report.correct(&field("resource"), "a gate reads no Secrets", "test another object");
        }
        if self.prometheus.as_deref().is_some_and(names_service) {
            let message = "nodes usually cannot resolve the names of Services";
            report.warn(&field("prometheus"), message, "write NAMESPACE/NAME:PORT");
        }
    }
}

fn check_alert(pattern: &str, path: &str, report: &mut Report) {
    const HINT: &str =
        "write a regular expression for the names, such as CephHealthError|CephOSD.*";
    // A comma may also be in a repetition such as {1,3}.
    let is_list = pattern.contains(',') && !pattern.contains('{');
    let has_slashes = pattern.len() > 1 && pattern.starts_with('/') && pattern.ends_with('/');
    let is_matcher = pattern.contains("=\"") || pattern.contains("=~");
    let is_unclosed = pattern.matches('[').count() > pattern.matches(']').count();
    if pattern.is_empty() || is_list || has_slashes || is_matcher || is_unclosed {
        report.correct(path, format!("{pattern:?} matches the name of no alert"), HINT);
    } else if pattern.contains(' ') {
        report.warn(path, format!("{pattern:?} matches only names with a space"), HINT);
    }
}

fn names_service(url: &str) -> bool {
    let host = url.split_once("://").and_then(|(_, rest)| rest.split([':', '/']).next());
    host.is_some_and(|host| host.split('.').any(|label| label == "svc"))
}
