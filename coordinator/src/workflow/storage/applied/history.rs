//! What an applied specification records for other operators: its numbers, its author, the last
//! edits, and the nodes that have left.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use quorate_proto::team::Receipt;
use quorate_proto::{Diagnostic, NodeName, Sha256};
use serde::{Deserialize, Serialize};

use super::edits::{Edit, Edits, Settings};
use super::source::Source;
use super::undo::Undo;
use super::{Applied, Joined};
use crate::spec::{self, Loaded, NodeSpec, Role, first_few};
use crate::workflow::team::who;

/// The most nodes that have left whose addresses are kept.
const DEPARTED: usize = 200;

/// Identifies a write of the record. It is all zero before the first one.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Stamp {
    /// Counts all writes, and the complete applies among them.
    pub(crate) serial: u64,
    pub(crate) generation: u64,
    /// Seconds since 1970.
    pub(crate) at_s: u64,
}

/// The operator of a run.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Author {
    pub(crate) operator: String,
    pub(crate) machine: String,
    /// When its change was complete, in seconds since 1970.
    pub(crate) at_s: u64,
}

/// What the removal of a node needs, once cluster.yaml no longer has it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Departed {
    pub(crate) addresses: Vec<IpAddr>,
    pub(crate) was_balancer: bool,
}

impl Departed {
    fn of(node: &NodeSpec) -> Self {
        let was_balancer = node.roles.contains(&Role::LoadBalancer);
        Self { addresses: node.addresses().collect(), was_balancer }
    }
}

/// Release 0.2.0 has written none of this.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct History {
    stamp: Stamp,
    /// Of the last complete apply.
    author: Author,
    /// The serial of the last complete apply from this state directory. It is not shared.
    own_serial: u64,
    edits: Edits,
    departed: Vec<(NodeName, Departed)>,
    /// The change that has outdated the specification. Releases before 0.5.0 have not stored it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) begun: Option<Begun>,
    /// Releases up to 0.5.0 have not stored it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) undo: Option<Undo>,
}

/// A change that a run has begun, and has not completed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Begun {
    /// The change to the specification with this digest.
    Source(Sha256),
    /// The move of the backups to another repository.
    Repository,
}

impl History {
    fn edit(&self, by: &Author) -> Edit {
        let Author { operator, machine, .. } = by.clone();
        Edit { serial: self.stamp.serial + 1, operator, machine, previous: Vec::new() }
    }
}

impl Applied {
    pub(crate) fn stamp(&self) -> &Stamp {
        &self.history.stamp
    }

    pub(crate) fn author(&self) -> &Author {
        &self.history.author
    }

    /// Returns it as other operators may read it.
    pub(crate) fn shareable(&self) -> Self {
        let joined = self.joined.clone().map(|it| Joined { source: it.source.shareable(), ..it });
        let history = History { own_serial: 0, ..self.history.clone() };
        Self { source: self.source.shareable(), joined, history, ..self.clone() }
    }

    /// Returns a digest of the specification, which is the same for its shareable form.
    pub(crate) fn digest(&self) -> Sha256 {
        let Self { source, is_outdated, removed, joined, .. } = self.shareable();
        Sha256::of(&serde_json::to_vec(&(source, is_outdated, removed, joined)).unwrap_or_default())
    }

    pub(in crate::workflow) fn receipt(&self) -> Receipt {
        Receipt::new(self.stamp().serial, self.stamp().generation, self.digest())
    }

    /// Returns a record with what only the local copy knows.
    pub(in crate::workflow) fn after(mut self, local: Option<&Self>) -> Self {
        if let Some(local) = local {
            self.history.own_serial = local.history.own_serial;
            self.source.keep_folder_of(&local.source);
        }
        self
    }

    /// Gives it the numbers of the next record. They never go back, also after a restore.
    pub(in crate::workflow) fn number_after(
        &mut self,
        newest: Option<&Receipt>,
        is_complete: bool,
        at_s: u64,
    ) {
        let History { stamp, own_serial, .. } = &mut self.history;
        let serial = stamp.serial.max(newest.map_or(0, |it| it.serial)).saturating_add(1);
        let generation = stamp.generation.max(newest.map_or(0, |it| it.generation));
        *stamp = Stamp { serial, generation: generation.saturating_add(is_complete.into()), at_s };
        if is_complete {
            *own_serial = serial;
        }
    }

    /// Returns the history after a complete apply of another source.
    pub(super) fn history_with(previous: Option<Self>, source: &Source, by: Author) -> History {
        let Some(previous) = previous else { return History { author: by, ..History::default() } };
        let mut history = previous.history.clone();
        if !previous.source.is_like(source)
            || previous.joined.is_some()
            || !previous.removed.is_empty()
        {
            let nodes = |source: &Source| source.load().map(|it| it.spec.nodes).unwrap_or_default();
            let now = BTreeSet::from_iter(nodes(source).into_iter().map(|it| it.name));
            let joined = previous.joined.iter().flat_map(|it| nodes(&it.source));
            for node in nodes(&previous.source).into_iter().chain(joined) {
                history.departed.retain(|(name, _)| *name != node.name);
                history.departed.insert(0, (node.name.clone(), Departed::of(&node)));
                history.departed.retain(|(name, _)| !now.contains(name));
                history.departed.truncate(DEPARTED);
            }
            let new = history.settings(source, |node| now.contains(node));
            let edit = history.edit(&by);
            history.edits.add(&previous.source.settings(), &new, &edit);
            history.undo = Undo::after(history.undo.take(), &previous.source, source);
        }
        History { author: by, begun: None, ..history }
    }

    /// Takes the backup repository from a file, and nothing else.
    pub(super) fn note_move(&mut self, file: &Source, by: &Author) {
        let (moved, edit) = (self.source.with_repository_of(file), self.history.edit(by));
        self.history.edits.add(&self.source.settings(), &moved.settings(), &edit);
        self.source = moved;
        if self.is_moving() {
            (self.is_outdated, self.history.begun) = (false, None);
        }
    }

    /// Returns the paths of the settings that a file has otherwise. `own` is this specification.
    pub(in crate::workflow) fn edits_in(&self, file: &Loaded, own: &Loaded) -> Vec<String> {
        let (applied, edited) = (self.source.settings(), Source::read(file).settings());
        let mut paths = Vec::from_iter(applied.differences(&edited).cloned());
        // The text does not show which nodes have joined or left since.
        if self.joined.is_some() || !self.removed.is_empty() {
            paths.retain(|path| !path.starts_with("spec.nodes"));
            let (mut before, mut after) = (without_logins(own), without_logins(file));
            before.retain(|name, node| {
                let is_same = after.get(name) == Some(&*node);
                after.remove(name);
                !is_same
            });
            let names = before.keys().chain(after.keys());
            paths.extend(names.map(|name| format!("spec.nodes[{name}]")));
        }
        paths
    }

    pub(super) fn note_removal(&mut self, node: &NodeName, by: &Author) {
        let (mut before, edit) = (Settings::default(), self.history.edit(by));
        before.add_node(node);
        self.history.edits.add(&before, &Settings::default(), &edit);
    }

    /// Returns the nodes whose removal it remembers. Some may have joined again.
    pub(in crate::workflow) fn removed_nodes(&self) -> impl Iterator<Item = NodeName> {
        self.history.edits.removed_nodes()
    }

    /// Returns the settings in which it differs from an earlier copy, or that its author changed last.
    pub(in crate::workflow) fn changes_since(&self, earlier: Option<&Self>) -> Vec<String> {
        let mut paths =
            BTreeSet::from_iter(self.history.edits.by(&self.author().operator).cloned());
        // The author has written the history, and could have left something out.
        if let Some(earlier) = earlier {
            paths.extend(earlier.source.settings().differences(&self.source.settings()).cloned());
        }
        paths.into_iter().collect()
    }

    /// Returns what is known of a node that cluster.yaml no longer has.
    pub(in crate::workflow) fn departed(&self, name: &NodeName) -> Option<Departed> {
        let sources = self.joined.iter().map(|it| &it.source).chain([&self.source]);
        let mut loaded = sources.filter_map(|source| source.load().ok());
        let specified = loaded.find_map(|it| it.spec.node(name).map(Departed::of));
        let mut departed = self.history.departed.iter();
        specified.or_else(|| departed.find(|(node, _)| node == name).map(|(_, it)| it.clone()))
    }

    /// Returns a warning for each other operator whose changes a file would undo. It is about those
    /// since the last apply from this state directory or, before the first, those of other names.
    pub(in crate::workflow) fn undone_by(&self, file: &Loaded, operator: &str) -> Vec<Diagnostic> {
        let History { edits, own_serial, .. } = &self.history;
        let is_foreign = |edit: &Edit| {
            edit.serial > *own_serial && (*own_serial > 0 || edit.operator != operator)
        };
        if !edits.iter().any(is_foreign) {
            return Vec::new();
        }
        let source = Source::read(file);
        if self.removed.is_empty()
            && source.is_like(&self.source)
            && edits.removed_nodes().next().is_none()
        {
            return Vec::new();
        }
        let settings = self.history.settings(&source, |node| file.spec.node(node).is_some());
        let (applied, mut by_operator) = (self.source.settings(), BTreeMap::<_, Vec<_>>::new());
        for (path, edit) in edits.undone_by(&settings, &applied).filter(|it| is_foreign(it.1)) {
            by_operator.entry(who(&edit.operator, &edit.machine)).or_default().push(path.clone());
        }
        let warning = |(who, paths): (String, Vec<String>)| {
            let paths = first_few(&paths, 6);
            Diagnostic::new(
                Self::UNDOES,
                format!("this file undoes what {who} has applied: {paths}"),
            )
            .hint("compare it with `quorate spec get`, which prints the applied specification")
        };
        by_operator.into_iter().map(warning).collect()
    }

    /// The kind of these warnings.
    pub(crate) const UNDOES: &str = "undoes-applied-change";
}

impl History {
    /// Returns the settings of a source, with those of its nodes that were once removed.
    fn settings(&self, source: &Source, has: impl Fn(&NodeName) -> bool) -> Settings {
        let mut settings = source.settings();
        self.edits.removed_nodes().filter(has).for_each(|node| settings.add_node(&node));
        settings
    }
}

fn without_logins(loaded: &Loaded) -> BTreeMap<NodeName, NodeSpec> {
    let plain = |node: &NodeSpec| NodeSpec { ssh: Default::default(), ..node.clone() };
    loaded.spec.nodes.iter().map(|node| (node.name.clone(), plain(node))).collect()
}

impl Source {
    fn settings(&self) -> Settings {
        let shareable = self.shareable();
        Settings::of(&spec::document(&shareable.text), &shareable.files)
    }
}
