//! Checks that docs/CLI.md has the help of both programs, and that these keep their commands.

use clap::Command;

use crate::program::PROGRAMS;

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/CLI.md");
const HEAD: &str = "# Command line

The help of every command. `UPDATE=1 make test` writes this page from the programs.
";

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
fn reference_has_the_help_of_all_commands() {
    let section = |(name, command): (String, Command)| {
        // The values of environment variables are those of this machine.
        let mut command = command.term_width(100).mut_args(|arg| arg.hide_env_values(true));
        let help = command.render_long_help().to_string();
        let help = Vec::from_iter(help.lines().map(str::trim_end)).join("\n");
        format!("\n## {name}\n\n```text\n{help}\n```\n")
    };
    let page = HEAD.to_owned() + &all().into_iter().map(section).collect::<String>();
    if std::env::var_os("UPDATE").is_some() {
        std::fs::write(PAGE, &page).unwrap();
    }
    assert!(std::fs::read_to_string(PAGE).unwrap() == page, "run `UPDATE=1 make test`");
}

#[test]
fn released_commands_and_flags_are_kept() {
    let released = [
        include_str!("../../tests/compat/1eb0058/commands.txt"),
        include_str!("../../tests/compat/30366e60/commands.txt"),
    ];
    let all = all();
    let is_kept = |line: &str| {
        let (path, flag) = line.split_once(" -").unwrap_or((line, "-help"));
        let mut words = path.split(' ');
        let program = words.next()?;
        let (_, program) = all.iter().find(|(name, _)| name == program)?;
        let command = words.try_fold(program, Command::find_subcommand)?;
        command.get_arguments().find(|arg| match flag.strip_prefix('-') {
            Some(long) => arg
                .get_long()
                .into_iter()
                .chain(arg.get_all_aliases().unwrap_or_default())
                .any(|it| it == long),
            None => arg.get_short() == flag.chars().next(),
        })
    };
    let lines = released.iter().flat_map(|text| text.lines()).chain(["quorate plan --never"]);
    assert_eq!(
        Vec::from_iter(lines.filter(|line| is_kept(line).is_none())),
        ["quorate plan --never"]
    );
}
