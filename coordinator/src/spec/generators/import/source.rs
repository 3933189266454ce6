//! Reads the arguments of an import, and finds out what each is.

use std::path::{Path, PathBuf};

use serde_json::Value;

use super::inventory::Inventory;
use super::{ImportError, Invalid, kubespray, malformed, names_in};
use crate::spec::Machines;
use crate::spec::checks::version::API_VERSION;
use crate::spec::parser::foreign::{Foreign, is_ini};
use crate::spec::parser::yaml::ansible::{self, Size};
use crate::spec::parser::{companion, yaml};

/// The names of inventories in the samples and the guides of Kubespray, by preference.
const FILES: [&str; 6] =
    ["hosts.yaml", "hosts.yml", "hosts.ini", "inventory.yaml", "inventory.yml", "inventory.ini"];
/// The extensions of other files in a directory that may be inventories.
const EXTENSIONS: [&str; 4] = ["ini", "json", "yaml", "yml"];

pub(super) enum Source {
    Kubeadm(Vec<Value>),
    Inventory(Found),
}

/// An inventory without its `group_vars` and `host_vars`.
pub(super) struct Found {
    pub(super) inventory: Inventory,
    pub(super) path: PathBuf,
    /// The names of further inventories in the directory that was given.
    pub(super) others: Vec<String>,
}

impl Found {
    /// Returns the directory of the file; `None` for standard input.
    pub(super) fn base(&self) -> Option<&Path> {
        self.path.parent().filter(|_| self.path != Path::new("-"))
    }
}

/// Reads a file, the inventory in a directory, or standard input for `-`.
pub(super) fn read(path: &Path, spent: &mut Size) -> Result<Source, ImportError> {
    if path == Path::new("-") {
        return of_text(path, &companion::read_input()?, spent);
    }
    if path.is_dir() {
        return of_directory(path, spent).map(Source::Inventory);
    }
    if !path.exists() && path.to_str().is_some_and(|it| it.parse::<Machines>().is_ok()) {
        let hint = "separate the machines of an option with commas, without spaces";
        return Err(Invalid::new("this is an address, not a file", hint).at(path, None));
    }
    of_text(path, &companion::read_commented(path)?, spent)
}

fn of_text(path: &Path, text: &str, spent: &mut Size) -> Result<Source, ImportError> {
    let found =
        |inventory| Source::Inventory(Found { inventory, path: path.into(), others: Vec::new() });
    if is_ini(text) {
        return Inventory::of_ini(path, text).map(found);
    }
    let documents = ansible::read(text, spent).map_err(|error| malformed(path, text, error))?;
    let error = match Foreign::of_documents(&documents) {
        Some(Foreign::Kubeadm) => {
            // kubeadm has the YAML of kubectl, not that of Ansible.
            let documents = yaml::documents(text).map_err(|error| malformed(path, text, error))?;
            return Ok(Source::Kubeadm(documents));
        }
        Some(Foreign::Inventory) => match Inventory::of_yaml(&documents) {
            Ok(inventory) => return Ok(found(inventory)),
            Err(error) => error,
        },
        Some(other) => Invalid::new(format!("this is {}", other.title()), other.hint()),
        None if text.contains(API_VERSION) => {
            Invalid::new("this is a cluster.yaml already", "`quorate spec check` validates it")
        }
        None => Invalid::new(
            if documents.is_empty() {
                "the file is empty"
            } else {
                "neither a configuration of kubeadm, nor an inventory with groups"
            },
            "an inventory of Kubespray has hosts in the group kube_control_plane; without such \
             files, `quorate spec new` writes a cluster.yaml",
        ),
    };
    Err(error.at(path, None))
}

/// Takes the first inventory with control planes. Those of one directory may be of several clusters.
fn of_directory(directory: &Path, spent: &mut Size) -> Result<Found, ImportError> {
    let mut names = Vec::from_iter(names_in(directory)?);
    names.sort_by_key(|name| FILES.iter().position(|it| it == name).unwrap_or(FILES.len()));
    let (mut first, mut others) = (None::<Found>, Vec::new());
    for name in names {
        let path = directory.join(&name);
        let may_be = path.extension().is_none_or(|it| EXTENSIONS.iter().any(|known| it == *known));
        if !may_be || !path.is_file() {
            continue;
        }
        let is_usual = FILES.contains(&name.as_str()) || ["hosts", "inventory"].contains(&&*name);
        match read(&path, spent) {
            Ok(Source::Inventory(found))
                if first.is_none() && kubespray::has_control_planes(&found.inventory) =>
            {
                first = Some(found);
            }
            Ok(Source::Inventory(found)) if found.inventory.has_hosts() => others.push(name),
            Err(error) if is_usual && first.is_none() => return Err(error),
            Err(_) if is_usual => others.push(name),
            Ok(_) | Err(_) => {}
        }
    }
    let none = || {
        let hint = "name the file itself; in a directory, quorate looks for one such as hosts.yaml \
                    or inventory.ini with hosts in the group kube_control_plane";
        Invalid::new("the directory has no inventory with control planes", hint).at(directory, None)
    };
    first.map(|found| Found { others, ..found }).ok_or_else(none)
}
