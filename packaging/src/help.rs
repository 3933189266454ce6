//! Checks the help texts of both programs.

use clap::Command;
use insta::assert_snapshot;

use crate::program::PROGRAMS;

/// Verbs that a command's help can begin with. Another one has to be in the imperative too.
const VERBS: [&str; 38] = [
    "Accept", "Approve", "Back", "Build", "Change", "Check", "Copy", "Create", "Delete", "Enrol",
    "Find", "Get", "Install", "Issue", "List", "Manage", "Mark", "Move", "Prepare", "Print",
    "Read", "Reboot", "Reissue", "Remove", "Renew", "Replace", "Report", "Restore", "Revoke",
    "Run", "Send", "Serve", "Show", "Test", "Upgrade", "Validate", "Verify", "Write",
];

/// Returns a command and all commands below it, with their full names.
fn commands(command: &Command, parent: &str) -> Vec<(String, Command)> {
    let name = format!("{parent} {}", command.get_name()).trim_start().to_owned();
    let below = command.get_subcommands().filter(|command| command.get_name() != "help");
    let below = below.flat_map(|command| commands(command, &name));
    std::iter::once((name.clone(), command.clone())).chain(below).collect()
}

fn all() -> Vec<(String, Command)> {
    let commands = |mut program: Command| {
        // Adds the name of the program and global options to the commands below it.
        program.build();
        commands(&program, "")
    };
    PROGRAMS.iter().flat_map(|program| commands((program.command)())).collect()
}

#[test]
fn help_begins_with_a_verb() {
    let about = |command: &Command| command.get_about().map(ToString::to_string);
    let begins = |about: &str| {
        about.split(|c: char| !c.is_alphabetic()).next().is_some_and(|word| VERBS.contains(&word))
    };
    let wrong: Vec<_> = all()
        .into_iter()
        .map(|(name, command)| (name, about(&command).unwrap_or_default()))
        .filter(|(_, about)| !begins(about))
        .collect();
    assert_eq!(wrong, []);
}

#[test]
fn help_of_all_commands() {
    let help = |(name, command): (String, Command)| {
        // The values of environment variables are those of this machine.
        let mut command = command.term_width(100).mut_args(|arg| arg.hide_env_values(true));
        format!("$ {name} --help\n{}\n", command.render_long_help())
    };
    assert_snapshot!(all().into_iter().map(help).collect::<String>());
}
