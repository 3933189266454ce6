//! The flags of hints as a setting of the process, for programs that print through `ui`. The
//! command line passes its own as a value.

use std::borrow::Cow;
use std::sync::Arc;

use arc_swap::ArcSwapOption;
use clap::Command;

use crate::ui::hints::Hints;

static SELECTED: ArcSwapOption<Hints> = ArcSwapOption::const_empty();

/// Sets the long flags that are added to each command of `command_line` that has them.
pub fn select(flags: Vec<(&'static str, String)>, command_line: fn() -> Command) {
    SELECTED.store(Some(Arc::new(Hints::new(flags, command_line))));
}

/// Returns a text whose commands have the flags of [`select`].
pub fn completed(text: &str) -> Cow<'_, str> {
    SELECTED.load_full().map_or_else(|| text.into(), |hints| hints.text(text).into())
}
