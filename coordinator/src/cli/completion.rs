//! `quorate completion`: the scripts for shells, and the names that they complete.
//!
//! clap generates the part for commands and flags. Before it, each script calls
//! `quorate completion SHELL -- WORDS`, which succeeds if the last word is a node or a context.

use std::any::TypeId;
use std::path::Path;

use clap::{Arg, Command, CommandFactory as _};
use quorate_proto::NodeName;

use super::{Cli, Exit};
use crate::context::{Choices, Contexts, DEFAULT_FILE, Selection};
use crate::{spec, ui};

/// Print a shell completion script
///
/// The packages install it. Otherwise add `source <(quorate completion bash)` to ~/.bashrc, the same
/// with zsh to ~/.zshrc after compinit, or `quorate completion fish | source` to config.fish.
#[derive(Debug, clap::Args)]
pub(super) struct CompletionArgs {
    /// Name of the shell
    shell: Shell,
    /// The words after the name of the program, up to the cursor
    #[arg(last = true, hide = true)]
    words: Vec<String>,
}

/// A shell for which quorate has completions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Shell {
    Bash,
    Zsh,
    Fish,
}

const FUNCTION: &str = "_quorate() {\n";
const BASH: &str = r#"    local names
    if names=$("$1" completion bash -- "${COMP_WORDS[@]:1:COMP_CWORD}" 2>/dev/null); then
        COMPREPLY=($names)
        return 0
    fi
"#;
const ZSH: &str = r#"    local names
    if names=$("$words[1]" completion zsh -- "${(@Q)words[2,CURRENT]}" 2>/dev/null); then
        compadd -- ${(f)names}
        return
    fi
"#;
const FISH: &str = r#"
function __fish_quorate_names
    set -l words (commandline -opc)
    set -l current (commandline -ct)
    $words[1] completion fish -- $words[2..] "$current" 2>/dev/null
end
complete -c quorate -n '__fish_quorate_names >/dev/null' -f -a '(__fish_quorate_names)'
complete -c quorate -n '__fish_quorate_names >/dev/null' -l context -l canary -l pause-after -l without -x -a '(__fish_quorate_names)'
"#;

impl Shell {
    /// Returns the script that completes `quorate`.
    pub fn script(self) -> String {
        let generated = |shell: clap_complete::Shell| {
            let mut script = Vec::new();
            clap_complete::generate(shell, &mut Cli::command(), "quorate", &mut script);
            String::from_utf8_lossy(&script).into_owned()
        };
        let with =
            |shell, start| generated(shell).replacen(FUNCTION, &format!("{FUNCTION}{start}"), 1);
        match self {
            Self::Bash => with(clap_complete::Shell::Bash, BASH),
            Self::Zsh => with(clap_complete::Shell::Zsh, ZSH),
            Self::Fish => generated(clap_complete::Shell::Fish) + FISH,
        }
    }
}

impl CompletionArgs {
    pub(super) fn run(&self) -> Exit {
        let Some((begun, before)) = self.words.split_last() else {
            ui::print(&self.shell.script());
            return Exit::Success;
        };
        let Some(names) = names(before).filter(|_| !begun.starts_with('-')) else {
            return Exit::Failed;
        };
        let names = names.iter().filter(|name| name.starts_with(begun));
        ui::print(&names.map(|name| format!("{name}\n")).collect::<String>());
        Exit::Success
    }
}

/// Returns the names that may follow some words; `None` if no name follows, or they are unknown.
fn names(words: &[String]) -> Option<Vec<String>> {
    let program = Cli::command();
    let (arg, flags) = next_arg(&program, words)?;
    if arg.get_id() == "context" || arg.get_value_names().is_some_and(|it| it == ["CONTEXT"]) {
        return Some(Contexts::of_user().ok()?.all().iter().map(|it| it.name.clone()).collect());
    }
    if arg.get_value_parser().type_id() != TypeId::of::<NodeName>() {
        return None;
    }
    let variables = Choices {
        context: std::env::var("QUORATE_CONTEXT").ok(),
        state: std::env::var_os("QUORATE_STATE").map(Into::into),
        ..Choices::default()
    };
    let local = Some(Path::new(DEFAULT_FILE)).filter(|file| file.exists());
    let file = Selection::of(flags, variables, local, Contexts::of_user).ok()?.file;
    // Reading a terminal or a pipe might never end.
    let loaded = spec::load(Some(&file).filter(|file| file.is_file())?).ok()?;
    Some(loaded.spec.nodes.iter().map(|node| node.name.to_string()).collect())
}

/// Returns the argument to which the next word belongs, and the cluster that the words select.
fn next_arg<'a>(mut command: &'a Command, words: &[String]) -> Option<(&'a Arg, Choices)> {
    let (mut flags, mut open, mut positionals) = (Choices::default(), None::<&Arg>, 0);
    // bash has split `--file=x` into three words, and other shells have not.
    for word in words.iter().flat_map(|word| word.splitn(2, '=')).filter(|word| !word.is_empty()) {
        if let Some(arg) = open.take() {
            match arg.get_id().as_str() {
                "context" => flags.context = Some(word.to_owned()),
                "file" => flags.file = Some(word.into()),
                "state" => flags.state = Some(word.into()),
                _ => {}
            }
        } else if word.starts_with('-') {
            let is_named = |arg: &&Arg| {
                arg.get_long().is_some_and(|long| word.strip_prefix("--") == Some(long))
                    || arg.get_short().is_some_and(|short| word == format!("-{short}"))
            };
            open =
                command.get_arguments().find(is_named).filter(|it| it.get_action().takes_values());
        } else if let Some(below) = command.find_subcommand(word) {
            command = below;
        } else {
            positionals += 1;
        }
    }
    let repeated = |arg: &&Arg| matches!(arg.get_action(), clap::ArgAction::Append);
    let positional = command.get_positionals().nth(positionals);
    let arg = open.or(positional).or_else(|| command.get_positionals().last().filter(repeated))?;
    Some((arg, flags))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn next_word_belongs_to_its_argument() {
        let program = Cli::command();
        let next = |line: &str| {
            let (arg, flags) =
                next_arg(&program, &Vec::from_iter(line.split(' ').map(Into::into)))?;
            Some(format!("{} {}", arg.get_id(), flags.file.unwrap_or_default().display()))
        };
        assert_eq!(next("node replace -f a.yaml --dry-run cp-1").unwrap(), "new a.yaml");
        assert_eq!(next("-v node maintain cp-1 cp-2 --file = a").unwrap(), "names a");
        assert_eq!(next("upgrade --file=a --canary").unwrap(), "canary a");
        assert_eq!((next("node"), next("node remove cp-1")), (None, None));
    }

    #[test]
    fn each_script_asks_for_names() {
        for shell in [Shell::Bash, Shell::Zsh, Shell::Fish] {
            let call = format!("completion {shell:?} -- ").to_lowercase();
            assert_eq!(shell.script().matches(&call).count(), 1, "{shell:?}");
        }
    }
}
