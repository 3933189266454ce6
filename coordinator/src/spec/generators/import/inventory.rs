//! An inventory of Ansible: hosts, groups, and the variables that each host gets.
//!
//! `tests/ansible` compares it with `ansible-inventory`.

mod ini;
mod literal;
mod patterns;
mod variable_files;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;

use quorate_proto::goal::NODES;
use serde_json::{Map, Value};

use super::Invalid;
use crate::spec::parser::yaml::ansible::Node;

const ALL: &str = "all";
const UNGROUPED: &str = "ungrouped";
/// An inventory may also have hosts that are no nodes.
const HOSTS: usize = 2 * NODES;
const GROUPS: usize = 10_000;
const LEVELS: usize = 32;
/// Most pairs of a group and a member, as written and as inherited.
const MEMBERSHIPS: usize = 150_000;
/// The longest name in DNS.
const NAME_BYTES: usize = 253;

pub(super) type Variables = Map<String, Value>;

#[derive(Debug, Default)]
pub(super) struct Inventory {
    hosts: BTreeMap<Rc<str>, Host>,
    groups: BTreeMap<Rc<str>, Group>,
    memberships: usize,
}

#[derive(Debug, Default)]
struct Host {
    groups: BTreeSet<Rc<str>>,
    /// Those of each entry that names it. The hosts of a range share them.
    inline: Vec<Rc<Variables>>,
    of_files: Variables,
}

#[derive(Debug, Default)]
struct Group {
    hosts: Vec<Rc<str>>,
    children: Vec<Rc<str>>,
    parents: BTreeSet<Rc<str>>,
    /// `ansible_group_priority`
    priority: Option<i64>,
    inline: Variables,
    of_files: Variables,
}

/// A host with its variables.
#[derive(Debug)]
pub(super) struct Scope<'a> {
    pub(super) name: &'a str,
    /// Also those that contain its own.
    pub(super) groups: BTreeSet<&'a str>,
    /// The first that has a variable wins.
    pub(super) layers: Vec<&'a Variables>,
}

impl<'a> Scope<'a> {
    pub(super) fn get(&self, name: &str) -> Option<&'a Value> {
        self.layers.iter().find_map(|layer| layer.get(name))
    }
}

fn beyond(limit: usize, noun: &str) -> Invalid {
    let hint = "import a copy with only the hosts and groups of this cluster";
    Invalid::new(format!("the inventory exceeds the limit of {limit} {noun}"), hint)
}

impl Inventory {
    pub(super) fn of_yaml(documents: &[Rc<Node>]) -> Result<Self, Invalid> {
        let mut inventory = Self::default();
        for (name, group) in documents.iter().flat_map(|document| document.entries()) {
            inventory.read_group(name, group)?;
        }
        Ok(inventory)
    }

    fn read_group(&mut self, name: &str, group: &Node) -> Result<(), Invalid> {
        let invalid = |message| {
            let hint =
                "write hosts, children and vars as mappings: `hosts: {node1: {ip: 10.0.0.1}}`";
            Invalid::new(message, hint)
        };
        let name = self.add_group(name)?;
        let empty = Rc::new(Node::Scalar(Value::Null));
        let parts = group.entries().iter();
        for (part, content) in parts.filter(|it| ["children", "hosts", "vars"].contains(&&*it.0)) {
            // A single name may stand for a mapping with that key.
            let single = content.as_str().map(|key| (key.to_owned(), Rc::clone(&empty)));
            if !matches!(**content, Node::Map(_)) && !content.is_null() && single.is_none() {
                return Err(invalid(format!("{part} of the group {name} is not a mapping")));
            }
            for (key, value) in content.entries().iter().chain(&single) {
                match (part.as_str(), &**value) {
                    ("vars", _) => self.set(&name, key, value.to_value()),
                    ("children", _) => {
                        self.read_group(key, value)?;
                        self.nest(&name, key)?;
                    }
                    (_, Node::Map(_) | Node::Scalar(Value::Null)) => {
                        let all = value.entries().iter();
                        let all = all.map(|(name, it)| (name.clone(), it.to_value()));
                        self.add_hosts(&name, key, all.collect())?;
                    }
                    _ => return Err(invalid(format!("the variables of {key} are not a mapping"))),
                }
            }
        }
        Ok(())
    }

    fn add_group(&mut self, name: &str) -> Result<Rc<str>, Invalid> {
        if name.len() > NAME_BYTES {
            return Err(beyond(NAME_BYTES, "bytes in a name"));
        }
        if self.groups.len() >= GROUPS && !self.groups.contains_key(name) {
            return Err(beyond(GROUPS, "groups"));
        }
        let name = Rc::<str>::from(name);
        self.groups.entry(Rc::clone(&name)).or_default();
        Ok(name)
    }

    fn set(&mut self, group: &Rc<str>, name: &str, value: Value) {
        let group = self.groups.entry(Rc::clone(group)).or_default();
        if name == "ansible_group_priority" {
            group.priority = value.as_i64().or_else(|| value.as_str()?.trim().parse().ok());
        } else {
            group.inline.insert(name.to_owned(), value);
        }
    }

    fn count_membership(&mut self) -> Result<(), Invalid> {
        self.memberships += 1;
        if self.memberships > MEMBERSHIPS {
            return Err(beyond(MEMBERSHIPS, "memberships in groups"));
        }
        Ok(())
    }

    fn nest(&mut self, parent: &Rc<str>, child: &str) -> Result<(), Invalid> {
        self.count_membership()?;
        let child = self.add_group(child)?;
        if self.groups.entry(Rc::clone(&child)).or_default().parents.insert(Rc::clone(parent)) {
            self.groups.entry(Rc::clone(parent)).or_default().children.push(child);
        }
        Ok(())
    }

    /// Adds `NAME`, `NAME:PORT` or a range such as `node[01:20]`.
    fn add_hosts(
        &mut self,
        group: &Rc<str>,
        pattern: &str,
        variables: Variables,
    ) -> Result<(), Invalid> {
        let (names, port) = patterns::expand(pattern)?;
        let port = port.map(|it| Variables::from_iter([("ansible_port".to_owned(), it.into())]));
        let (port, variables) = (port.map(Rc::new), Rc::new(variables));
        for name in names {
            self.count_membership()?;
            let name = Rc::<str>::from(name);
            // Only the first entry of a host can give it a port in this way.
            let new = || Host { inline: Vec::from_iter(port.clone()), ..Host::default() };
            let host = self.hosts.entry(Rc::clone(&name)).or_insert_with(new);
            host.inline.push(Rc::clone(&variables));
            if host.groups.insert(Rc::clone(group)) {
                self.groups.entry(Rc::clone(group)).or_default().hosts.push(name);
            }
            if self.hosts.len() > HOSTS {
                return Err(beyond(HOSTS, "hosts"));
            }
        }
        Ok(())
    }

    pub(super) fn has_hosts(&self) -> bool {
        !self.hosts.is_empty()
    }

    /// Returns the hosts of a group in Ansible's order: its own, and then those of its children.
    pub(super) fn members(&self, group: &str) -> Vec<Rc<str>> {
        let (mut groups, mut hosts) = (BTreeSet::from([group]), BTreeSet::new());
        let (mut queue, mut members) = (VecDeque::from([group]), Vec::new());
        while let Some(group) = queue.pop_front().and_then(|name| self.groups.get(name)) {
            members.extend(group.hosts.iter().filter(|host| hosts.insert(*host)).cloned());
            queue.extend(group.children.iter().map(|it| &**it).filter(|it| groups.insert(*it)));
        }
        members
    }

    /// Adds the hosts of a group to another one, as `group_by` does: no group gets deeper.
    pub(super) fn group_by(&mut self, from: &str, to: &str) {
        let to = Rc::<str>::from(to);
        for name in self.members(from) {
            if self.hosts.get_mut(&name).is_some_and(|host| host.groups.insert(Rc::clone(&to))) {
                self.groups.entry(Rc::clone(&to)).or_default().hosts.push(name);
            }
        }
    }

    /// Returns the hosts, with node2 before node10.
    pub(super) fn scopes(&self) -> Result<Vec<Scope<'_>>, Invalid> {
        let mut depths = BTreeMap::from([(ALL, 0)]);
        for name in self.groups.keys() {
            self.depth(name, 0, &mut depths)?;
        }
        let (mut scopes, mut memberships) = (Vec::new(), 0);
        for (name, host) in &self.hosts {
            let own =
                host.groups.iter().map(|it| &**it).filter(|it| ![ALL, UNGROUPED].contains(it));
            let mut queue = Vec::from_iter(own);
            queue.extend(queue.is_empty().then_some(UNGROUPED));
            let mut groups = BTreeSet::from([ALL]);
            while let Some(name) = queue.pop() {
                memberships += 1;
                if let Some(group) = groups.insert(name).then(|| self.groups.get(name)).flatten() {
                    queue.extend(group.parents.iter().map(|it| &**it));
                }
            }
            if memberships > MEMBERSHIPS {
                return Err(beyond(MEMBERSHIPS, "memberships in groups"));
            }
            let ordered = groups.iter().filter_map(|name| Some((*name, self.groups.get(*name)?)));
            let mut ordered = Vec::from_iter(ordered);
            ordered.sort_by_key(|(name, it)| (depths.get(name), it.priority.unwrap_or(1), *name));
            // A file wins over the inventory, even that of `all` over the variables of a deep group.
            let layers = ordered.iter().map(|(_, group)| &group.inline);
            let layers = layers.chain(ordered.iter().map(|(_, group)| &group.of_files));
            let layers = layers.chain(host.inline.iter().map(|it| &**it)).chain([&host.of_files]);
            let layers = layers.rev().filter(|layer| !layer.is_empty()).collect();
            scopes.push(Scope { name, groups, layers });
        }
        scopes.sort_by_cached_key(|scope| {
            (scope.name.trim_end_matches(|it: char| it.is_ascii_digit()), scope.name.len())
        });
        Ok(scopes)
    }

    /// Returns the longest way from `all` to a group that is `level` parents above another one.
    fn depth<'a>(
        &'a self,
        name: &'a str,
        level: usize,
        known: &mut BTreeMap<&'a str, usize>,
    ) -> Result<usize, Invalid> {
        if let Some(depth) = known.get(name) {
            return Ok(*depth);
        }
        // This ends a cycle of groups.
        known.insert(name, 0);
        let mut depth = 1;
        let parents = self.groups.get(name).filter(|_| level <= LEVELS);
        for parent in parents.into_iter().flat_map(|group| &group.parents) {
            depth = depth.max(self.depth(parent, level + 1, known)? + 1);
        }
        if depth > LEVELS {
            return Err(beyond(LEVELS, "levels of groups"));
        }
        known.insert(name, depth);
        Ok(depth)
    }
}
