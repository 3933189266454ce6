//! Reads an inventory of Ansible, in INI or YAML, with its folders `group_vars` and `host_vars`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use quorate_proto::goal::NODES;
use serde_json::{Map, Value};

use super::{ImportError, documents};
use crate::spec::parser::{companion, ranges, yaml};

/// The names of inventories in the samples and the guides of Kubespray.
const FILES: [&str; 6] =
    ["hosts.yaml", "hosts.yml", "hosts.ini", "inventory.yaml", "inventory.yml", "inventory.ini"];
const ALL: &str = "all";

pub(super) type Variables = Map<String, Value>;

#[derive(Debug, Default)]
pub(super) struct Inventory {
    /// The own variables of each host.
    hosts: BTreeMap<String, Variables>,
    groups: BTreeMap<String, Group>,
}

#[derive(Debug, Default)]
struct Group {
    hosts: BTreeSet<String>,
    parents: BTreeSet<String>,
    variables: Variables,
}

/// Returns the inventory in a folder, or else the path itself.
pub(super) fn file_in(path: &Path) -> PathBuf {
    FILES.iter().map(|name| path.join(name)).find(|it| it.is_file()).unwrap_or_else(|| path.into())
}

/// Whether a line of the text is the head of a section.
pub(super) fn is_ini(text: &str) -> bool {
    text.lines().any(|line| line.starts_with('[') && section(line).is_some())
}

fn section(line: &str) -> Option<(&str, &str)> {
    let name = line.split('#').next()?.trim().strip_prefix('[')?.strip_suffix(']')?;
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "_-.:".contains(letter);
    name.chars().all(is_plain).then(|| name.split_once(':').unwrap_or((name, "")))
}

impl Inventory {
    pub(super) fn of_ini(path: &Path, text: &str) -> Result<Self, ImportError> {
        let mut inventory = Self::default();
        let (mut group, mut part) = (ALL, "");
        for (number, line) in (1..).zip(text.trim_start_matches('\u{feff}').lines().map(str::trim))
        {
            let invalid = |message| {
                let hint = "write [GROUP], HOST NAME=VALUE, or NAME=VALUE below [GROUP:vars]";
                ImportError::invalid(path, Some(number), message, hint)
            };
            let variable = |word: &str| {
                let (name, text) =
                    word.split_once('=').ok_or_else(|| invalid("a variable has no `=`"))?;
                Ok::<_, ImportError>((name.trim().to_owned(), literal(text.trim())))
            };
            if line.is_empty() || line.starts_with(['#', ';']) {
                continue;
            }
            if let Some(head) = section(line) {
                (group, part) = head;
            } else if part == "vars" {
                inventory.group(group).variables.extend([variable(line)?]);
            } else {
                let words = shlex::split(line).ok_or_else(|| invalid("a quote is not closed"))?;
                let Some((name, rest)) = words.split_first() else { continue };
                if part == "children" {
                    inventory.group(name).parents.insert(group.to_owned());
                } else {
                    let variables = rest.iter().map(|word| variable(word));
                    inventory.add(group, name, variables.collect::<Result<_, _>>()?);
                }
            }
        }
        Ok(inventory)
    }

    pub(super) fn of_yaml(documents: &[Value]) -> Self {
        let mut inventory = Self::default();
        for (name, group) in documents.iter().filter_map(Value::as_object).flatten() {
            inventory.add_group(name, group);
        }
        inventory
    }

    fn add_group(&mut self, name: &str, group: &Value) {
        let fields = |part| group.get(part).and_then(Value::as_object).cloned().unwrap_or_default();
        self.group(name).variables.extend(fields("vars"));
        for (host, variables) in fields("hosts") {
            self.add(name, &host, variables.as_object().cloned().unwrap_or_default());
        }
        for (child, group) in fields("children") {
            self.group(&child).parents.insert(name.to_owned());
            self.add_group(&child, &group);
        }
    }

    fn group(&mut self, name: &str) -> &mut Group {
        self.groups.entry(name.to_owned()).or_default()
    }

    /// Adds `NAME`, `NAME:PORT` or a range such as `node[01:20]`.
    fn add(&mut self, group: &str, pattern: &str, mut variables: Variables) {
        let with_port =
            pattern.split_once(':').and_then(|(it, port)| Some((it, port.parse::<u16>().ok()?)));
        variables.extend(with_port.map(|(_, port)| ("ansible_port".to_owned(), port.into())));
        let pattern = with_port.map_or(pattern, |(name, _)| name);
        let range = pattern.contains('[').then(|| ranges::names(&pattern.replace(':', "-")).ok());
        // Any other pattern stays a name, which `spec check` reports.
        for name in range.flatten().unwrap_or_else(|| vec![pattern.to_owned()]) {
            if self.hosts.len() <= 2 * NODES {
                self.hosts.entry(name.clone()).or_default().extend(variables.clone());
                self.group(group).hosts.insert(name);
            }
        }
    }

    /// Adds the variables in the folders beside an inventory, and returns the encrypted files.
    pub(super) fn read_beside(&mut self, path: &Path) -> Result<Vec<PathBuf>, ImportError> {
        self.group(ALL);
        let groups =
            self.groups.iter_mut().map(|(name, it)| ("group_vars", name, &mut it.variables));
        let hosts = self.hosts.iter_mut().map(|(name, variables)| ("host_vars", name, variables));
        let mut encrypted = Vec::new();
        for (folder, name, variables) in groups.chain(hosts).filter(|it| !it.1.contains('/')) {
            for file in variable_files(&path.with_file_name(folder), name) {
                let text = companion::read(&file, companion::LARGEST)?;
                if text.starts_with("$ANSIBLE_VAULT") {
                    encrypted.push(file);
                } else {
                    let all = documents(&file, &text)?;
                    variables
                        .extend(all.iter().filter_map(Value::as_object).flat_map(Clone::clone));
                }
            }
        }
        Ok(encrypted)
    }

    /// Makes a group the parent of others.
    pub(super) fn nest(&mut self, parent: &str, children: &[&str]) {
        self.group(parent);
        for child in children {
            self.group(child).parents.insert(parent.to_owned());
        }
    }

    /// Returns the hosts, with node2 before node10.
    pub(super) fn hosts(&self) -> Vec<&str> {
        let mut names = Vec::from_iter(self.hosts.keys().map(String::as_str));
        names.sort_by_key(|name| {
            (name.trim_end_matches(|it: char| it.is_ascii_digit()), name.len())
        });
        names
    }

    /// Returns the groups of a host, each after those that contain it.
    pub(super) fn groups_of(&self, host: &str) -> Vec<&str> {
        let mut ordered = Vec::new();
        let mut seen = BTreeSet::new();
        let own = self.groups.iter().filter(|(_, group)| group.hosts.contains(host));
        for name in [ALL].into_iter().chain(own.map(|(name, _)| name.as_str())) {
            self.visit(name, &mut seen, &mut ordered);
        }
        ordered
    }

    fn visit<'a>(
        &'a self,
        name: &'a str,
        seen: &mut BTreeSet<&'a str>,
        ordered: &mut Vec<&'a str>,
    ) {
        if seen.insert(name) {
            for parent in self.groups.get(name).iter().flat_map(|group| &group.parents) {
                self.visit(parent, seen, ordered);
            }
            ordered.push(name);
        }
    }

    /// Returns the variables of a host: its own win over those of a group, and these over those of
    /// its parents.
    pub(super) fn variables(&self, host: &str) -> Variables {
        let groups = self.groups_of(host).into_iter().filter_map(|name| self.groups.get(name));
        groups
            .map(|group| &group.variables)
            .chain(self.hosts.get(host))
            .flat_map(Clone::clone)
            .collect()
    }
}

fn variable_files(folder: &Path, name: &str) -> Vec<PathBuf> {
    let inside = fs::read_dir(folder.join(name)).into_iter().flatten().flatten();
    let mut files = Vec::from_iter(inside.map(|entry| entry.path()));
    files.sort();
    let is_yaml = |file: &PathBuf| {
        file.extension().is_none_or(|it| ["yml", "yaml", "json"].iter().any(|end| it == *end))
            && !file.file_name().is_some_and(|it| it.as_encoded_bytes().starts_with(b"."))
    };
    files.retain(is_yaml);
    files.extend(["", ".yml", ".yaml", ".json"].map(|end| folder.join(format!("{name}{end}"))));
    files.retain(|file| file.is_file());
    files
}

/// Returns a value of INI, which Ansible reads as a literal of Python if it is one.
fn literal(text: &str) -> Value {
    let is_literal = text.starts_with(['[', '{', '"', '\''])
        || text.parse::<u32>().is_ok()
        || text.to_lowercase().parse::<bool>().is_ok();
    let value = if is_literal && !text.starts_with("{{") { yaml::value(text) } else { Value::Null };
    if value.is_null() { text.into() } else { value }
}
