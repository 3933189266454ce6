//! The error with which a command ends.

use quorate_proto::Diagnostic;

use super::hints;

/// Returns one line for each cause, then the independent reasons, and hints last.
pub(crate) fn text(
    error: &Diagnostic,
    reasons: &[Diagnostic],
    verdict: Option<&Diagnostic>,
) -> String {
    let mut text = format!("error: {}\n", error.message);
    // Libraries may repeat a cause in the message of its source.
    let befores = std::iter::once(&error.message).chain(&error.causes);
    for (cause, before) in error.causes.iter().zip(befores) {
        if before.is_empty() || !cause.ends_with(before) {
            text.extend(["  caused by: ", cause, "\n"]);
        }
    }
    text.extend(reasons.iter().map(|reason| format!("  - {}\n", hints::entry(reason, 4))));
    text + &verdict.map_or_else(|| hints::lines(error), hints::verdict)
}
