//! Completes the commands in hints, so that a pasted one acts on the same cluster.
//!
//! Messages name a command as `` `quorate apply` ``, also those of agents and of stored runs. The
//! flags that select the cluster are added when a text for people is printed. Data is printed with
//! [`print`](super::print), and never passes through here.

use std::borrow::Cow;
use std::sync::{Arc, OnceLock};

use arc_swap::ArcSwapOption;
use clap::Command;

const START: &str = "`quorate ";

static SELECTED: ArcSwapOption<Hints> = ArcSwapOption::const_empty();

struct Hints {
    /// Long flags without their dashes, and their values.
    flags: Vec<(&'static str, String)>,
    command_line: fn() -> Command,
    /// Built for the first hint.
    commands: OnceLock<Command>,
}

/// Sets the long flags that are added to each command of `command_line` that has them.
pub fn select(flags: Vec<(&'static str, String)>, command_line: fn() -> Command) {
    let hints = Hints { flags, command_line, commands: OnceLock::new() };
    SELECTED.store((!hints.flags.is_empty()).then(|| Arc::new(hints)));
}

/// Returns a text whose commands select the cluster of this process.
pub fn completed(text: &str) -> Cow<'_, str> {
    match SELECTED.load_full().filter(|_| text.contains(START)) {
        Some(hints) => hints.text(text).into(),
        None => text.into(),
    }
}

impl Hints {
    fn text(&self, text: &str) -> String {
        let mut is_evidence = false;
        let line = |line: &str| {
            // The evidence of `doctor` has lines of logs, aligned below its label.
            is_evidence =
                line.starts_with("  evidence: ") || (is_evidence && line.starts_with("   "));
            if is_evidence || is_quotation(line) { line.to_owned() } else { self.line(line) }
        };
        text.split_inclusive('\n').map(line).collect()
    }

    fn line(&self, mut rest: &str) -> String {
        let mut line = String::new();
        while let Some((before, from)) = rest.split_once(START)
            && let Some((words, after)) = from.split_once('`')
        {
            line.extend([before, START, words, &self.missing(words), "`"]);
            rest = after;
        }
        line + rest
    }

    /// Returns the flags that a command accepts and does not have yet, each after a space.
    fn missing(&self, words: &str) -> String {
        let words: Vec<&str> = words.split(' ').collect();
        let mut command = self.commands.get_or_init(self.command_line);
        for word in &words {
            let Some(below) = command.find_subcommand(word) else { break };
            command = below;
            // The flags of such a command also apply to its subcommands.
            if command.get_arguments().any(clap::Arg::is_global_set) {
                break;
            }
        }
        let flag = |(long, value): &(&str, String)| {
            let arg = command.get_arguments().find(|arg| arg.get_long() == Some(long));
            let arg = arg.filter(|arg| !arg.is_hide_set())?;
            let long = format!("--{long}");
            let name = arg.get_short().map_or_else(|| long.clone(), |short| format!("-{short}"));
            let has = words.iter().any(|word| [&name, &long, "--help"].contains(word));
            let value = shlex::try_quote(value).ok().filter(|_| !has)?;
            Some(format!(" {name}{}{value}", if value.starts_with('-') { '=' } else { ' ' }))
        };
        // A command without credentials is for the machine of the site, which has other paths.
        let has_credentials = command.get_arguments().any(|arg| arg.get_id() == "credentials");
        let is_remote = self.flags.iter().any(|(long, _)| *long == "credentials");
        if is_remote && !has_credentials && command.get_name() != "runs" {
            return String::new();
        }
        self.flags.iter().filter_map(flag).collect()
    }
}

/// Returns whether a line shows the text of others: a line of a file or of a program's output, which
/// is printed after `|`, or the two values of a difference.
fn is_quotation(line: &str) -> bool {
    let line = line.trim_start();
    if line.starts_with("hint: ") || line.starts_with("next: ") {
        return false;
    }
    let unnumbered = line.trim_start_matches(|it: char| it.is_ascii_digit() || it == ' ');
    unnumbered.starts_with('|') || line.contains(" -> ") || line.contains(", expected ")
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;

    fn completed(text: &str) -> String {
        let flags = vec![("file", "my staging.yaml".to_owned()), ("state", "/srv/s".to_owned())];
        Hints { flags, command_line: crate::cli::Cli::command, commands: OnceLock::new() }
            .text(text)
    }

    #[test]
    fn command_gets_the_flags_that_it_lacks() {
        assert_eq!(
            completed("run `quorate node remove a --reset`, then `quorate plan -f b.yaml`\n"),
            "run `quorate node remove a --reset -f 'my staging.yaml' --state /srv/s`, then `quorate \
             plan -f b.yaml --state /srv/s`\n"
        );
    }

    #[test]
    fn other_text_is_unchanged() {
        for text in [
            "12 | # after an edit, run `quorate apply`\n",
            "      | hint: hook failed, see `quorate status`\n",
            "  evidence: job: `quorate apply`\n            job: `quorate plan`\n",
            "      annotation note: none -> run `quorate apply`\n",
            "    annotation note: missing, expected run `quorate apply`\n",
            "quorate apply, `quorate-agent enrol`, `quorate spec schema`, `quorate node` `quorate plan",
            "see `quorate endpoint change --help`, or `quorate bakes bread`",
        ] {
            assert_eq!(completed(text), text);
        }
    }
}
