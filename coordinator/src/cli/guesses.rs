//! Tips for command lines that users guess, where clap suggests the nearest spelling or nothing.

use std::ffi::OsString;

use clap::Command;
use clap::error::{ContextKind, ContextValue, ErrorKind};

use crate::manual::with_installed_paths;

/// Commands that do not exist, and the tip for them.
const GUESSES: &[(&[&str], &str)] = &[
    (&["health", "info", "node status"], "`quorate status` shows the health of the cluster"),
    (
        &["version"],
        "`quorate --version` shows quorate's version, and `quorate status` the cluster's",
    ),
    (&["fix"], "`quorate repair` finds what is broken, and repairs it"),
    (&["diff"], "`quorate plan` shows what an edit of cluster.yaml changes"),
    (&["create", "install"], "write cluster.yaml with `quorate spec new`, then run `quorate up`"),
    (&["node add", "node join", "join"], "add the node to cluster.yaml, then run `quorate up`"),
    (&["node reboot", "node restart", "reboot"], "run `quorate node maintain NAME --reboot`"),
    (
        &["node delete", "node rm"],
        "remove the node from cluster.yaml, then run `quorate node remove NAME`",
    ),
    (
        &["backup create", "backup make", "backup save", "etcd snapshot"],
        "`quorate backup now` makes a backup",
    ),
    (&["backup restore", "etcd restore"], "`quorate restore` restores etcd from a backup"),
    (
        &["reset", "delete", "down"],
        "`quorate destroy` removes the whole cluster, and `quorate node remove NAME --reset` one node",
    ),
    (&["validate", "spec validate", "spec lint"], "`quorate spec check` validates cluster.yaml"),
    (
        &["rollback", "downgrade", "undo"],
        "to undo an edit, revert it in cluster.yaml and run `quorate up`; to undo an upgrade, run \
         `quorate upgrade --rollback`",
    ),
];

const FILE_TIP: &str = "select the specification with --file FILE";
const VERSION_TIP: &str = "set spec.kubernetes.version in cluster.yaml, then run `quorate upgrade`";
const SNAPSHOT_TIP: &str =
    "select a backup with --snapshot ID; `quorate backup list` shows the IDs";
const FOLLOW_TIP: &str = "-f is short for --file; to print new lines, use --follow";
const MODE_TIP: &str =
    "choose one of --reboot, --reboot-if-required, --update WHICH and --until-uncordoned";

/// Replaces clap's suggestion for a wrong command line, if a better one is known. `args` begins
/// with the name of the program.
pub(super) fn with_tip(
    mut error: clap::Error,
    program: &Command,
    args: impl Iterator<Item = OsString>,
) -> clap::Error {
    let words = Vec::from_iter(args.skip(1).map(|word| word.to_string_lossy().into_owned()));
    let Some(unknown) = error.get(ContextKind::InvalidSubcommand).map(ToString::to_string) else {
        if let Some(tip) = argument_tip(&error, &words) {
            set_tip(&mut error, tip);
        }
        return error;
    };
    let names = words.into_iter().filter(|word| !word.starts_with('-'));
    let mut path = Vec::from_iter(names.take_while(|word| *word != unknown));
    path.push(unknown);
    let typed = path.join(" ");

    let spec = program.find_subcommand("spec");
    if let Some((_, tip)) = GUESSES.iter().find(|(guesses, _)| guesses.contains(&typed.as_str())) {
        set_tip(&mut error, tip);
    } else if spec.is_some_and(|spec| spec.find_subcommand(&typed).is_some()) {
        let similar = ContextValue::Strings(vec![format!("spec {typed}")]);
        error.insert(ContextKind::SuggestedSubcommand, similar);
    } else if let Some(ContextValue::Strings(similar)) = error.get(ContextKind::SuggestedSubcommand)
    {
        // clap lists the most similar command last.
        let best_first = ContextValue::Strings(similar.iter().rev().cloned().collect());
        error.insert(ContextKind::SuggestedSubcommand, best_first);
    }
    error
}

/// Returns the tip for an argument that is unexpected or missing.
fn argument_tip(error: &clap::Error, words: &[String]) -> Option<&'static str> {
    let argument = error.get(ContextKind::InvalidArg)?.to_string();
    let command = words.iter().find(|word| !word.starts_with('-'))?;
    let is_value = !argument.starts_with('-');
    let is_yaml = is_value && (argument.ends_with(".yaml") || argument.ends_with(".yml"));
    let is_version = ["--version", "--kubernetes-version"].contains(&argument.as_str());
    let has_short_file = words.iter().any(|word| word == "-f");
    match (error.kind(), command.as_str()) {
        (ErrorKind::UnknownArgument, "up" | "plan" | "upgrade" | "status" | "verify")
            if is_yaml =>
        {
            Some(FILE_TIP)
        }
        (ErrorKind::UnknownArgument, "upgrade") if is_value || is_version => Some(VERSION_TIP),
        (ErrorKind::UnknownArgument, "restore") if is_value => Some(SNAPSHOT_TIP),
        // `-f` has taken the name of the node as its value, or is the last word.
        (ErrorKind::MissingRequiredArgument, "logs") if has_short_file => Some(FOLLOW_TIP),
        (ErrorKind::InvalidValue, "logs") if has_short_file && argument.starts_with("--file") => {
            Some(FOLLOW_TIP)
        }
        (ErrorKind::MissingRequiredArgument, "node") if argument.contains("--reboot") => {
            Some(MODE_TIP)
        }
        _ => None,
    }
}

/// Replaces all suggestions of an error with one tip.
fn set_tip(error: &mut clap::Error, tip: &str) {
    error.remove(ContextKind::SuggestedSubcommand);
    if error.remove(ContextKind::SuggestedArg).is_some() {
        // clap has put the suggested flag into the usage too.
        error.remove(ContextKind::Usage);
    }
    let tips = ContextValue::StyledStrs(vec![with_installed_paths(tip).into()]);
    error.insert(ContextKind::Suggested, tips);
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;
    use crate::cli::Cli;

    fn printed(line: &str) -> String {
        let mut program = Cli::command();
        let error = program.try_get_matches_from_mut(line.split(' ')).unwrap_err();
        with_tip(error, &program, line.split(' ').map(OsString::from)).to_string()
    }

    #[test]
    fn guessed_command_gets_only_its_tip() {
        for (guesses, tip) in GUESSES {
            for guess in *guesses {
                let text = printed(&format!("quorate -v {guess} worker-1"));
                assert!(text.contains(&with_installed_paths(tip)), "{text}");
                assert_eq!(text.matches("tip:").count(), 1, "{text}");
            }
        }
    }

    #[test]
    fn guessed_argument_gets_only_its_tip() {
        for (line, tip) in [
            ("quorate up cluster.yaml", FILE_TIP),
            ("quorate upgrade v1.37.2", VERSION_TIP),
            ("quorate upgrade --version v1.37.2", VERSION_TIP),
            ("quorate restore 07376582", SNAPSHOT_TIP),
            ("quorate logs -f cp-1 etcd", FOLLOW_TIP),
            ("quorate logs cp-1 etcd -f", FOLLOW_TIP),
            ("quorate node maintain cp-1", MODE_TIP),
        ] {
            let text = printed(line);
            assert!(text.contains(tip), "{text}");
            assert_eq!(text.matches("tip:").count(), 1, "{text}");
        }
    }

    #[test]
    fn most_similar_command_is_suggested_first() {
        let text = printed("quorate stauts");
        assert!(text.contains(": 'status'"), "{text}");
    }

    #[test]
    fn tip_depends_on_the_parent_command() {
        assert!(printed("quorate explain").contains("spec explain"));
        assert!(!printed("quorate node explain").contains("spec explain"));
        assert!(!printed("quorate backup create").contains("quorate up"));
    }
}
