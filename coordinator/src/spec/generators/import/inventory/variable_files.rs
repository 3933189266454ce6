//! Reads `group_vars` and `host_vars` beside an inventory.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use super::{ALL, GROUPS, HOSTS, Inventory, UNGROUPED, Variables, beyond};
use crate::spec::generators::import::{ImportError, Invalid, malformed, names_in};
use crate::spec::parser::companion;
use crate::spec::parser::yaml::ansible::{self, Node, Size};

/// Ansible reads only the first of these that exists.
const ENDINGS: [&str; 4] = ["", ".yml", ".yaml", ".json"];
const FILES: usize = GROUPS + HOSTS;

/// The files whose variables are not in the inventory, relative to its directory.
#[derive(Debug, Default)]
pub(in crate::spec::generators::import) struct Unread {
    pub(in crate::spec::generators::import) encrypted: Vec<String>,
    /// Ansible does not read these either.
    pub(in crate::spec::generators::import) ignored: Vec<String>,
}

struct Reader<'a> {
    base: &'a Path,
    spent: &'a mut Size,
    files: usize,
    unread: Unread,
}

impl Inventory {
    /// Adds the variables of the directories in `base`.
    pub(in crate::spec::generators::import) fn read_variables(
        &mut self,
        base: &Path,
        spent: &mut Size,
    ) -> Result<Unread, ImportError> {
        for name in [ALL, UNGROUPED] {
            self.groups.entry(name.into()).or_default();
        }
        let mut reader = Reader { base, spent, files: 0, unread: Unread::default() };
        let groups = self.groups.iter_mut().map(|(name, it)| (&**name, &mut it.of_files));
        reader.directory("group_vars", groups)?;
        let hosts = self.hosts.iter_mut().map(|(name, it)| (&**name, &mut it.of_files));
        reader.directory("host_vars", hosts)?;
        Ok(reader.unread)
    }
}

impl Reader<'_> {
    fn directory<'v>(
        &mut self,
        directory: &str,
        owners: impl Iterator<Item = (&'v str, &'v mut Variables)>,
    ) -> Result<(), ImportError> {
        let path = self.base.join(directory);
        if !path.is_dir() {
            return Ok(());
        }
        let all = names_in(&path)?;
        let mut unused: BTreeSet<&String> = all.iter().collect();
        for (owner, variables) in owners {
            let mut names = ENDINGS.iter().map(|ending| format!("{owner}{ending}"));
            if let Some(name) = names.find(|name| all.contains(name)) {
                unused.remove(&name);
                self.read(&Path::new(directory).join(name), variables)?;
            }
        }
        self.unread.ignored.extend(unused.iter().map(|name| format!("{directory}/{name}")));
        Ok(())
    }

    /// Reads a file, or the files below a directory in the order of their names.
    fn read(&mut self, relative: &Path, variables: &mut Variables) -> Result<(), ImportError> {
        let mut stack = vec![relative.to_owned()];
        while let Some(relative) = stack.pop() {
            let path = self.base.join(&relative);
            // Links can make a directory endless.
            self.files += 1;
            if self.files > FILES {
                return Err(beyond(FILES, "files with variables").at(self.base, None));
            }
            if path.is_dir() {
                let names = names_in(&path)?.into_iter().rev().map(PathBuf::from);
                stack
                    .extend(names.filter(|it| is_read(&path.join(it))).map(|it| relative.join(it)));
                continue;
            }
            let text = companion::read_commented(&path)?;
            if text.starts_with("$ANSIBLE_VAULT") {
                self.unread.encrypted.push(relative.display().to_string());
                continue;
            }
            let documents = ansible::read(&text, self.spent);
            for document in documents.map_err(|error| malformed(&path, &text, error))? {
                let Node::Map(entries) = &*document else {
                    let hint = "write NAME: VALUE, with a plain space after the colon";
                    return Err(Invalid::new("the file is not a mapping", hint).at(&path, None));
                };
                variables.extend(entries.iter().map(|(name, it)| (name.clone(), it.to_value())));
            }
        }
        Ok(())
    }
}

fn is_read(path: &Path) -> bool {
    let is_yaml = |it: &std::ffi::OsStr| ["yml", "yaml", "json"].iter().any(|known| it == *known);
    path.extension().map_or_else(|| path.exists(), |it| is_yaml(it) && path.is_file())
}
