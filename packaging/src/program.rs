//! The man pages and shell completions of one program.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;

use clap::{Command, CommandFactory as _};
use clap_complete::{Shell, generate_to};
use clap_mangen::Man;
use quorate::cli;

/// The programs of the packages.
pub(crate) const PROGRAMS: &[Program] = &[
    Program {
        command: cli::Cli::command,
        section: "1",
        manual: "quorate",
        rest: include_str!("../man/quorate.roff"),
    },
    Program {
        command: quorate_agent::cli::Cli::command,
        section: "8",
        manual: "quorate",
        rest: include_str!("../man/quorate-agent.roff"),
    },
];

const SHELLS: [(Shell, cli::Shell); 3] = [
    (Shell::Bash, cli::Shell::Bash),
    (Shell::Zsh, cli::Shell::Zsh),
    (Shell::Fish, cli::Shell::Fish),
];

pub(crate) struct Program {
    pub(crate) command: fn() -> Command,
    section: &'static str,
    manual: &'static str,
    /// Sections that follow the generated ones of the first page, as roff.
    rest: &'static str,
}

impl Program {
    /// Writes a page for each command, and completions for each shell.
    pub(crate) fn write(&self, folder: &Path) -> io::Result<()> {
        let pages = folder.join("man");
        fs::create_dir_all(&pages)?;
        let mut command = (self.command)().disable_help_subcommand(true);
        command.build();
        self.pages(&command, &pages)?;
        let page = pages.join(format!("{}.{}", command.get_name(), self.section));
        File::options().append(true).open(page)?.write_all(self.rest.as_bytes())?;

        let completions = folder.join("completions");
        fs::create_dir_all(&completions)?;
        for (shell, own) in SHELLS {
            let mut command = (self.command)();
            let name = command.get_name().to_owned();
            let path = generate_to(shell, &mut command, &name, &completions)?;
            // That of `quorate` also completes names.
            if name == "quorate" {
                fs::write(path, own.script())?;
            }
        }
        Ok(())
    }

    /// Writes the pages of a command and its subcommands.
    fn pages(&self, command: &Command, folder: &Path) -> io::Result<()> {
        for subcommand in command.get_subcommands().filter(|command| !command.is_hide_set()) {
            self.pages(subcommand, folder)?;
        }
        let version = env!("CARGO_PKG_VERSION");
        Man::new(command.clone())
            .section(self.section)
            .source(format!("quorate {version}"))
            .manual(self.manual)
            .generate_to(folder)?;
        Ok(())
    }
}
