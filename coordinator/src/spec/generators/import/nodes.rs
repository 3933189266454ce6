//! Collects the nodes of the files and of the command line.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::put;
use crate::spec::checks::labels::WITHOUT_OWN_TAINT;
use crate::spec::{Role, first_few};

#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Node {
    /// Without one, it gets a number.
    pub(super) name: Option<String>,
    /// Empty if it is unknown.
    pub(super) address: String,
    pub(super) roles: Vec<Role>,
    /// As a control plane, it does not have kubeadm's taint.
    pub(super) runs_pods: bool,
    pub(super) taints: Vec<Value>,
    /// Its other fields in cluster.yaml.
    pub(super) fields: Value,
}

#[derive(Debug, Default)]
pub(super) struct Nodes {
    pub(super) all: Vec<Node>,
    by_name: BTreeMap<String, usize>,
    by_address: BTreeMap<String, usize>,
    /// Nodes that take the address of a machine on the command line.
    waiting: Vec<usize>,
    /// The machines that the command line has given so far.
    given: BTreeSet<(String, Role)>,
}

impl Node {
    pub(super) fn new(name: Option<&str>, address: &str, role: Role) -> Self {
        let (name, address) = (name.map(str::to_owned), address.to_owned());
        Self { name, address, roles: vec![role], ..Self::default() }
    }

    pub(super) fn first_address(&self) -> &str {
        self.address.split(',').next().unwrap_or_default().trim()
    }
}

impl Nodes {
    /// Adds a node, even if another one has its name or address, which `spec check` reports.
    pub(super) fn push(&mut self, node: Node) {
        self.all.push(node);
        self.index(self.all.len() - 1);
    }

    /// Adds a node of kubeadm, whose files often have a name and no address.
    pub(super) fn push_registered(&mut self, node: Node) {
        self.waiting.extend(node.address.is_empty().then_some(self.all.len()));
        self.push(node);
    }

    fn index(&mut self, at: usize) {
        let Some(node) = self.all.get(at) else { return };
        if let Some(name) = &node.name {
            self.by_name.entry(name.clone()).or_insert(at);
        }
        if !node.address.is_empty() {
            self.by_address.entry(node.first_address().to_owned()).or_insert(at);
        }
    }

    pub(super) fn with_role(&self, role: Role) -> impl Iterator<Item = &Node> {
        self.all.iter().filter(move |node| node.roles.contains(&role))
    }

    /// Adds a machine, or gives its name, address and role to the node that it is already.
    pub(super) fn add_machine(&mut self, name: Option<&str>, address: &str, role: Role) {
        let is_repeated = !self.given.insert((address.to_owned(), role));
        let known = self.by_address.get(address).or_else(|| self.by_name.get(name?)).copied();
        let Some((at, node)) = known.and_then(|at| Some((at, self.all.get_mut(at)?))) else {
            return self.push(Node::new(name, address, role));
        };
        let has_other_name = node.name.as_deref().zip(name).is_some_and(|(own, new)| own != new);
        // Machines behind one address. `spec check` reports them, and none is lost.
        let is_new_worker = role == Role::Worker && !node.roles.contains(&role);
        if has_other_name && (is_new_worker || is_repeated) {
            return self.push(Node::new(name, address, role));
        }
        // A further role does not rename a node.
        if !has_other_name || node.roles.contains(&role) {
            node.name = name.map(str::to_owned).or_else(|| node.name.take());
        }
        if !address.is_empty() && node.first_address() != address {
            address.clone_into(&mut node.address);
        }
        node.roles.extend(Some(role).filter(|role| !node.roles.contains(role)));
        self.index(at);
    }

    /// Lets these nodes wait for the address that the command line gives to their names.
    pub(super) fn reserve(&mut self, names: &[&str]) {
        let is_named = |node: &Node| node.name.as_deref().is_some_and(|it| names.contains(&it));
        self.waiting.retain(|at| !self.all.get(*at).is_some_and(is_named));
    }

    /// Gives a new address to the first node of its role that waits for one, and returns its name.
    pub(super) fn complete(&mut self, address: &str, role: Role) -> Option<String> {
        let waits = |node: &Node| node.address.is_empty() && node.roles.contains(&role);
        let at = self.waiting.iter().copied().find(|at| self.all.get(*at).is_some_and(waits))?;
        let node = self.all.get_mut(at).filter(|_| !self.by_address.contains_key(address))?;
        address.clone_into(&mut node.address);
        let name = node.name.clone();
        self.index(at);
        name
    }

    /// Returns `spec.nodes`, and adds a remark on taints that need one.
    pub(super) fn finish(self, assumed: &mut Vec<String>) -> Value {
        let mut taken = BTreeSet::from_iter(self.by_name.into_keys());
        let (mut numbers, mut tainted) = (BTreeMap::<Role, usize>::new(), Vec::new());
        let entry = |Node { name, address, mut roles, runs_pods, mut taints, fields }| {
            let is_plane = roles.contains(&Role::ControlPlane);
            let runs_pods = is_plane && (runs_pods || roles.contains(&Role::Worker));
            roles.retain(|role| !is_plane || *role != Role::Worker);
            let role = roles.first().copied().unwrap_or(Role::Worker);
            let number = numbers.entry(role).or_default();
            *number += 1;
            let name = name.unwrap_or_else(|| free_name(role, number, &mut taken));
            if runs_pods && !taints.is_empty() {
                taints.push(WITHOUT_OWN_TAINT.into());
                tainted.push(name.clone());
            }
            let mut entry = json!({"name": name, "roles": roles});
            put(&mut entry, "", fields);
            put(&mut entry, "/address", Some(address).filter(|it| !it.is_empty()).into());
            put(
                &mut entry,
                "/taints",
                Some(taints).filter(|it| runs_pods || !it.is_empty()).into(),
            );
            entry
        };
        let entries = self.all.into_iter().map(entry).collect();
        if !tainted.is_empty() {
            let names = first_few(&tainted, 3);
            assumed.push(format!("pods still run on {names}: the last taint removes kubeadm's"));
        }
        entries
    }
}

fn free_name(role: Role, number: &mut usize, taken: &mut BTreeSet<String>) -> String {
    let prefix = match role {
        Role::ControlPlane => "cp",
        Role::LoadBalancer => "lb",
        Role::Etcd | Role::Worker => role.as_str(),
    };
    while !taken.insert(format!("{prefix}-{number}")) {
        *number += 1;
    }
    format!("{prefix}-{number}")
}
