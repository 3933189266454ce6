//! The applications that lost nodes affect, as `status` and `doctor` print them.

use super::hints::Hints;
use crate::health::victims::Victims;

/// Returns a paragraph with a line for each victim; empty if there is none.
pub(super) fn text(victims: &Victims, hints: &Hints) -> String {
    let lines = victims.lines();
    if lines.is_empty() {
        return String::new();
    }
    format!("affected applications:\n  {}\n\n", hints.text(&lines.join("\n  ")))
}
