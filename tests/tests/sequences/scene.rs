//! A running cluster, and what an administrator can do to it.

use std::fs;

use quorate_tests::fleet::{FIRST, Fleet, Machine, NEXT_MINOR, NEXT_PATCH};

use super::rules::{Rules, file};
use crate::programs::site::program;

pub(super) const NOTICE: &str = "/etc/notice";
pub(super) const SWAPPINESS: &str = "/proc/sys/vm/swappiness";
const SETTINGS: &str = "  backup: {repository: /var/backups/r0, schedule: '00:00'}
  files: [{path: /etc/notice, from: notice}]
";
const WORKER: &str = "{name: worker-1, sysctls: {vm.swappiness: '0'}, labels: {draft: v0},";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Command {
    Apply,
    Upgrade,
    RollBack,
    Repair,
    RotatePassword,
    RotateKeys,
    PauseKeys,
    Renew,
    BackUp,
    Reboot,
    /// Removes the worker that was added last, after its machine has failed.
    Remove,
    ShutDown,
    Resume,
    /// No machine changes its address, so this has to change nothing.
    Move,
}

/// An edit of cluster.yaml, or of a file that it names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Edit {
    Label,
    Sysctl,
    Schedule,
    /// The content of a node's file, which the record does not have.
    Notice,
    Repository,
    Version,
    NewWorker,
}

pub(super) struct Scene {
    pub(super) fleet: Fleet,
    /// The state directory of the next command.
    pub(super) state: &'static str,
    /// The next command gets Ctrl-C after so many writes of the machines.
    pub(super) interrupt_after: Option<usize>,
    /// All that has happened, for the message of a failure.
    pub(super) story: Vec<String>,
    rules: Rules,
    edits: u8,
    is_upgraded: bool,
}

impl Scene {
    /// Brings up three control planes and a worker, and copies the state directory to `older`.
    pub(super) async fn running() -> Self {
        let fleet = Fleet::of(&program("quorate"), 4).await;
        fleet.edit("  backup: none\n", SETTINGS);
        fleet.edit("{name: worker-1,", WORKER);
        fs::write(fleet.path("notice"), "0").unwrap();
        fleet.machines[3].host.state().put(SWAPPINESS, "60\n");
        fleet.quorate(0, "apply").await;
        // No pod starts on these machines, so a probe would wait for two minutes.
        fleet.cluster.shared().behind_dead_webhook.insert("jobs");
        fleet.quorate(0, "state backup older").await;
        let (mut rules, story) = (Rules::default(), Vec::new());
        rules.before(&fleet).unwrap();
        Self {
            fleet,
            state: "state",
            interrupt_after: None,
            story,
            rules,
            edits: 0,
            is_upgraded: false,
        }
    }

    pub(super) fn machine(&self, name: &str) -> &Machine {
        self.fleet.machines.iter().find(|machine| machine.name.as_str() == name).unwrap()
    }

    /// Boots the machines that a shutdown has powered off, and returns their number.
    pub(super) fn switch_on(&mut self) -> usize {
        self.story.push("all machines are switched on".to_owned());
        self.fleet.machines.iter().filter(|machine| machine.switch_on()).count()
    }

    /// Returns the names of the cordoned nodes.
    pub(super) fn cordoned(&self) -> Vec<String> {
        let cluster = self.fleet.cluster.shared();
        let is_cordoned = |name: &String| {
            let node = cluster.objects.get(&format!("/api/v1/nodes/{name}"));
            node.is_some_and(|node| node["spec"]["unschedulable"] == true)
        };
        self.fleet
            .machines
            .iter()
            .map(|machine| machine.name.to_string())
            .filter(is_cordoned)
            .collect()
    }

    /// Gives a setting a value that it never had.
    pub(super) async fn edit(&mut self, edit: Edit) {
        self.story.push(format!("edit: {edit:?}"));
        self.edits += 1;
        let number = self.edits;
        match edit {
            Edit::Label => self.set("draft: v", '}', &number.to_string()),
            Edit::Sysctl => self.set("vm.swappiness: '", '\'', &number.to_string()),
            Edit::Schedule => self.set("schedule: '00:", '\'', &format!("{number:02}")),
            Edit::Notice => fs::write(self.fleet.path("notice"), number.to_string()).unwrap(),
            Edit::Repository => self.set("/var/backups/r", ',', &number.to_string()),
            Edit::Version => self.set("kubernetes: {version: ", '}', NEXT_MINOR),
            Edit::NewWorker => self.fleet.grow(1).await,
        }
    }

    /// Replaces the text between `before` and `end` in cluster.yaml.
    fn set(&self, before: &str, end: char, value: &str) {
        let text = file(&self.fleet);
        let (head, rest) = text.split_once(before).unwrap();
        let (_, tail) = rest.split_once(end).unwrap();
        fs::write(self.fleet.path("cluster.yaml"), format!("{head}{before}{value}{end}{tail}"))
            .unwrap();
    }

    /// Upgrades a cluster without edits to the next patch version.
    pub(super) async fn patch(&mut self) {
        self.fleet.edit(FIRST, NEXT_PATCH);
        self.exits(0, Command::Upgrade).await;
    }

    /// Completes the rollback of that upgrade, and edits cluster.yaml as the command advises.
    pub(super) async fn unpatch(&mut self) {
        self.exits(0, Command::RollBack).await;
        for Machine { name, host, .. } in &self.fleet.machines {
            let kubelet = host.state().apt.installed("kubelet").unwrap_or_default();
            assert!(
                !kubelet.starts_with(NEXT_PATCH.trim_start_matches('v')),
                "{name}: {}",
                self.story.join("\n")
            );
        }
        self.fleet.edit(NEXT_PATCH, FIRST);
        self.is_upgraded = false;
    }

    /// Returns the command that carries out all edits.
    pub(super) fn applying(&self) -> Command {
        if self.is_upgraded || file(&self.fleet).contains(FIRST) {
            Command::Apply
        } else {
            Command::Upgrade
        }
    }

    /// Returns the last worker of cluster.yaml, unless that is the first one.
    pub(super) fn spare_worker(&self) -> Option<String> {
        let file = file(&self.fleet);
        let (name, _) = file.rsplit_once("{name: ")?.1.split_once(',')?;
        (name != "worker-1").then(|| name.to_owned())
    }

    /// Turns the spare worker off for good, takes it out of cluster.yaml, and returns its name.
    fn lose_worker(&self) -> String {
        let (name, file) = (self.spare_worker().unwrap(), file(&self.fleet));
        self.machine(&name).set_off(true);
        self.fleet.cluster.shared().lost.insert(name.clone());
        fs::write(self.fleet.path("cluster.yaml"), file.rsplit_once("  - {name: ").unwrap().0)
            .unwrap();
        name
    }

    fn words(&self, command: Command) -> String {
        let words = match command {
            Command::Apply => "apply",
            Command::Upgrade => "upgrade",
            Command::RollBack => "upgrade --rollback",
            Command::Repair => "repair",
            Command::RotatePassword => "backup rotate-key",
            Command::RotateKeys => "certs rotate-keys --again",
            Command::PauseKeys => "certs rotate-keys --until trusted",
            Command::Renew => "certs renew",
            Command::BackUp => "backup now",
            Command::Reboot => "node maintain worker-1 --reboot-if-required",
            Command::ShutDown => "cluster shutdown",
            Command::Resume => "cluster resume",
            Command::Move => "cluster move --no-kubeconfig",
            Command::Remove => &format!("node remove {}", self.lose_worker()),
        };
        format!("{words} --yes --state {}", self.state)
    }

    /// Runs a command, checks the rules, and returns its exit code and its output.
    pub(super) async fn attempt(&mut self, command: Command) -> (Option<i32>, String) {
        let (words, interrupt_after) = (self.words(command), self.interrupt_after.take());
        self.rules.before(&self.fleet).unwrap();
        let (code, output) = self.fleet.attempt(&words, interrupt_after).await;
        let interruption = interrupt_after.map(|writes| format!(", Ctrl-C after {writes} writes"));
        self.story.push(format!("{words}{}: {code:?}", interruption.unwrap_or_default()));
        self.is_upgraded |= command == Command::Upgrade && code == Some(0);
        let state = self.fleet.path(self.state);
        if let Err(broken) = self.rules.after(&self.fleet, &state, command, code == Some(0)).await {
            panic!("{output}{}\n{broken}", self.story.join("\n"));
        }
        (code, output)
    }

    /// Does the same, and requires an exit code.
    pub(super) async fn exits(&mut self, code: i32, command: Command) -> String {
        let (found, output) = self.attempt(command).await;
        assert_eq!(found, Some(code), "{output}{}", self.story.join("\n"));
        output
    }
}
