//! Tips for commands that users guess, where clap would suggest the nearest spelling or nothing.

use std::ffi::OsString;

use clap::Command;
use clap::error::{ContextKind, ContextValue};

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
];

/// Replaces clap's suggestion for an unknown command, if a better one is known. `args` begins with
/// the name of the program.
pub(super) fn with_tip(
    mut error: clap::Error,
    program: &Command,
    args: impl Iterator<Item = OsString>,
) -> clap::Error {
    let Some(unknown) = error.get(ContextKind::InvalidSubcommand).map(ToString::to_string) else {
        return error;
    };
    let words = args.skip(1).map(|word| word.to_string_lossy().into_owned());
    let parents = words.filter(|word| !word.starts_with('-')).take_while(|word| *word != unknown);
    let mut path = Vec::from_iter(parents);
    path.push(unknown);
    let typed = path.join(" ");

    let spec = program.find_subcommand("spec");
    if let Some((_, tip)) = GUESSES.iter().find(|(guesses, _)| guesses.contains(&typed.as_str())) {
        error.remove(ContextKind::SuggestedSubcommand);
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![(*tip).into()]));
    } else if spec.is_some_and(|spec| spec.find_subcommand(&typed).is_some()) {
        let similar = ContextValue::Strings(vec![format!("spec {typed}")]);
        error.insert(ContextKind::SuggestedSubcommand, similar);
    }
    error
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
                assert!(text.contains(*tip), "{text}");
                assert_eq!(text.matches("tip:").count(), 1, "{text}");
            }
        }
    }

    #[test]
    fn tip_depends_on_the_parent_command() {
        assert!(printed("quorate explain").contains("spec explain"));
        assert!(!printed("quorate node explain").contains("spec explain"));
        assert!(!printed("quorate backup create").contains("quorate up"));
    }
}
