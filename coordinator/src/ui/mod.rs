//! All output of quorate. No other module prints.
//!
//! A run has three views of the same events: `plain`, `live` and `json`. Results go to standard
//! output, errors and warnings to standard error.

pub mod audit_text;
pub mod backup_text;
pub mod certs_text;
mod console;
pub mod context_text;
pub mod doctor_text;
pub mod drift_text;
pub mod drill_text;
pub(crate) mod error_text;
pub mod etcd_text;
pub mod hints;
pub mod json;
pub(crate) mod lists;
mod live;
mod node_table;
pub mod nodes_text;
pub(crate) mod objects_text;
mod output;
pub(crate) mod plain;
pub mod plan_text;
pub(crate) mod repair_text;
pub mod runs_text;
mod security_text;
pub mod status_text;
pub mod summary;
#[cfg(test)]
mod tests;
pub(crate) mod timeline;
pub mod trust_text;
pub(crate) mod upkeep_text;
mod victims_text;

use std::io::{self, IsTerminal as _};
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};

use jiff::Timestamp;
use quorate_proto::StepId;
use quorate_proto::log::{self, LevelFilter, Time};

pub(crate) use self::console::Console;
pub use self::output::Output;
pub use crate::elapsed::duration;
use crate::elapsed::seconds;
use crate::spec::{escaped, first_few, plural};

/// Whether the command has `--verbose`.
static VERBOSE: AtomicBool = AtomicBool::new(false);
/// Whether a write to standard output has failed.
static CLOSED: AtomicBool = AtomicBool::new(false);

/// Prints to standard output, with control characters as text. A closed pipe, such as to `head`,
/// is not an error.
pub fn print(text: &str) {
    print_styled(&escaped(text));
}

/// Prints quorate's own escape sequences. The caller has escaped the text between them.
pub(crate) fn print_styled(text: &str) {
    if io::Write::write_all(&mut io::stdout().lock(), text.as_bytes()).is_err() {
        CLOSED.store(true, Ordering::Relaxed);
    }
}

/// Returns whether standard output has been closed, so that a command without an end can stop.
pub fn is_closed() -> bool {
    CLOSED.load(Ordering::Relaxed)
}

/// Returns whether standard output is a terminal that [`clear_screen`] can clear.
pub(crate) fn can_redraw() -> bool {
    io::stdout().is_terminal() && std::env::var_os("TERM").is_some_and(|term| term != "dumb")
}

/// Moves the cursor to the top of the terminal, and erases all below it.
pub(crate) fn clear_screen() {
    print_styled("\x1b[H\x1b[J");
}

/// Prints a warning or an error, above the live view if there is one.
pub(crate) fn print_error(text: &str) {
    print_styled_error(&escaped(text));
}

/// Prints to standard error like [`print_styled`].
pub(crate) fn print_styled_error(text: &str) {
    io::Write::write_all(&mut live::Stderr, text.as_bytes()).ok();
}

/// Prints the log to standard error: warnings, with verbosity 1 also runs and steps, and with 2
/// also calls. Keeps a log that was started before.
pub(crate) fn start_log(verbosity: u8) {
    VERBOSE.fetch_or(verbosity > 0, Ordering::Relaxed);
    let level = match verbosity {
        0 => LevelFilter::WARN,
        1 => LevelFilter::INFO,
        2.. => LevelFilter::DEBUG,
    };
    #[cfg(test)]
    crate::test_log::start();
    log::init(level, Time::Shown, || live::Stderr);
}

/// Whether standard error can have colours (<https://no-color.org>).
pub(crate) fn use_colours() -> bool {
    io::stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none_or(|no| no.is_empty())
}

/// Indents every line after the first.
pub(crate) fn indented(text: &str, width: usize) -> String {
    text.replace('\n', &format!("\n{:width$}", ""))
}

/// Returns rows with aligned columns. Those in `right` are aligned to the right.
fn table<const COLUMNS: usize>(rows: &[[String; COLUMNS]], right: Range<usize>) -> String {
    let width = |column| {
        let cells = rows.iter().filter_map(|row| row.get(column));
        cells.map(|cell: &String| ::console::measure_text_width(cell)).max().unwrap_or(0)
    };
    let widths: Vec<usize> = (0..COLUMNS).map(width).collect();
    let line = |row: &[String; COLUMNS]| {
        let cells = row.iter().zip(&widths).enumerate().map(|(column, (cell, width))| {
            let alignment = if right.contains(&column) {
                ::console::Alignment::Right
            } else {
                ::console::Alignment::Left
            };
            ::console::pad_str(cell, *width, alignment, None)
        });
        format!("{}\n", cells.collect::<Vec<_>>().join("  ").trim_end())
    };
    rows.iter().map(line).collect()
}

/// Returns the number of blocked steps, and the texts of the first few.
fn blocked<'a>(steps: impl Iterator<Item = &'a StepId>) -> String {
    let (mut count, mut doing) = (0, Vec::new());
    for step in steps {
        count += 1;
        let text = step.goal.doing();
        if !doing.contains(&text) {
            doing.push(text);
        }
    }
    format!("{} blocked ({})", plural(count, "step"), first_few(&doing, 3))
}

/// Formats milliseconds since 1970 as UTC.
fn utc(ms: u64) -> String {
    let moment = i64::try_from(ms).ok().and_then(|ms| Timestamp::from_millisecond(ms).ok());
    moment.map_or_else(|| "?".to_owned(), |at| at.strftime("%Y-%m-%d %H:%M:%S").to_string())
}

/// Formats seconds since 1970 as UTC.
pub(crate) fn utc_s(seconds: i64) -> String {
    utc(u64::try_from(seconds).unwrap_or_default().saturating_mul(1000))
}
