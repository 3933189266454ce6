//! The rules that hold after each command, judged by what the machines have.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use quorate::workflow::Applied;
use quorate_agent::backup::{PASSWORD, SETTINGS};
use quorate_agent::host::fake::restic::PASSWORDS;
use quorate_agent::kubeadm::{CA_KEY, ETCD_CA_KEY, KUBELET_CONF};
use quorate_proto::goal::{BackupPlan, Backups};
use quorate_tests::fleet::{Fleet, Machine};

use super::scene::{Command, NOTICE, SWAPPINESS};

const SECRETS: [&str; 4] = [PASSWORD, CA_KEY, ETCD_CA_KEY, "/etc/kubernetes/pki/sa.pub"];
const REPOSITORY: &str = "repository";

/// The value of each setting that a sequence edits, by its name and its node.
type Settings = BTreeMap<(&'static str, String), String>;

#[derive(Default)]
pub(super) struct Rules {
    settings: Settings,
    /// cluster.yaml as an apply or an upgrade has begun with it, and not succeeded.
    unfinished: Option<String>,
    /// The keys and passwords that the nodes had at the last look, with their paths.
    secrets: BTreeSet<(&'static str, String)>,
    /// Those that all nodes have given up.
    retired: BTreeSet<(&'static str, String)>,
}

impl Rules {
    /// Returns the rule that has been broken since the last look, without a command of a sequence.
    pub(super) fn before(&mut self, fleet: &Fleet) -> Result<(), String> {
        self.settings = settings(fleet);
        self.nothing_retired_returns(fleet)
    }

    /// Returns the first rule that the command has broken.
    pub(super) async fn after(
        &mut self,
        fleet: &Fleet,
        state: &Path,
        command: Command,
        has_succeeded: bool,
    ) -> Result<(), String> {
        self.no_edit_on_the_side(fleet, command)?;
        self.nothing_retired_returns(fleet)?;
        if [Command::Apply, Command::Upgrade].contains(&command) {
            self.unfinished = (!has_succeeded).then(|| file(fleet));
        }
        if has_succeeded && command == Command::RotatePassword {
            password_opens_all(fleet)?;
            repository_is_recorded(fleet, state)?;
        }
        // Otherwise `status` advises to complete that, which gives the nodes their goals.
        if has_succeeded && self.unfinished.is_none() && command != Command::ShutDown {
            no_change_counts_as_drift(fleet, state).await?;
        }
        Ok(())
    }

    /// No sequence damages a node, so this also shows that a repair undoes no command.
    fn no_edit_on_the_side(&self, fleet: &Fleet, command: Command) -> Result<(), String> {
        // A backup has to be possible while an apply is unfinished, and gets its settings.
        let is_announced =
            self.unfinished.as_ref().is_some_and(|text| text.starts_with(&file(fleet)));
        let of_backup = |setting: &str| is_announced && [REPOSITORY, "schedule"].contains(&setting);
        let may_change = |setting: &str| match command {
            Command::Apply | Command::Upgrade => true,
            // The record does not have the content of a file, so a rollback uses the present one.
            Command::RollBack => ["version", "notice"].contains(&setting),
            Command::RotatePassword => setting == REPOSITORY,
            Command::Remove => setting == "label" || of_backup(setting),
            Command::Repair | Command::BackUp | Command::ShutDown => of_backup(setting),
            Command::RotateKeys
            | Command::PauseKeys
            | Command::Renew
            | Command::Reboot
            | Command::Move
            | Command::Resume => false,
        };
        let now = settings(fleet);
        for key @ (setting, node) in self.settings.keys().chain(now.keys()) {
            let (before, after) = (self.settings.get(key), now.get(key));
            if before != after && !may_change(setting) {
                return Err(format!(
                    "{command:?} has changed the {setting} of {node} from {before:?} to {after:?}"
                ));
            }
        }
        Ok(())
    }

    fn nothing_retired_returns(&mut self, fleet: &Fleet) -> Result<(), String> {
        let now = secrets(fleet);
        if let Some((path, _)) = now.intersection(&self.retired).next() {
            return Err(format!("a node has a retired {path} again"));
        }
        self.retired.extend(self.secrets.difference(&now).cloned());
        self.secrets = now;
        Ok(())
    }
}

fn password_opens_all(fleet: &Fleet) -> Result<(), String> {
    let passwords = secrets(fleet).into_iter().filter(|(path, _)| *path == PASSWORD);
    if passwords.count() != 1 {
        return Err("the nodes have different passwords after a rotation".to_owned());
    }
    for machine in &fleet.machines {
        let Some(Backups { repository, .. }) = backups(machine) else { continue };
        let state = machine.host.state();
        if state.text(&format!("{PASSWORDS}{repository}")) != state.text(PASSWORD) {
            return Err(format!("the password of {} does not open {repository}", machine.name));
        }
    }
    Ok(())
}

fn repository_is_recorded(fleet: &Fleet, state: &Path) -> Result<(), String> {
    let applied = Applied::read(state, "fleet").unwrap().unwrap();
    let recorded = applied.load().unwrap().spec.backups.unwrap().repository;
    match fleet.machines.iter().filter_map(backups).find(|own| own.repository != recorded) {
        // No command takes a setting from an outdated record.
        Some(own) if !applied.is_outdated => {
            Err(format!("the nodes back up to {}, and the record has {recorded}", own.repository))
        }
        Some(_) | None => Ok(()),
    }
}

/// `status` advises a repair for drift, unless a rotation of the password has to be completed first,
/// or a node has to return.
async fn no_change_counts_as_drift(fleet: &Fleet, state: &Path) -> Result<(), String> {
    for machine in fleet.machines.iter().filter(|machine| backups(machine).is_some()) {
        let drifted = machine.drift().await;
        if let Some(line) = drifted.iter().find(|line| line.contains(SETTINGS)) {
            let (_, status) =
                fleet.attempt(&format!("status --state {}", state.display()), None).await;
            let next = status.lines().find(|line| line.starts_with("next: ")).unwrap_or_default();
            let awaits_node = status.contains("Unreachable")
                && !next.contains("quorate repair")
                && !next.contains("run `quorate apply");
            if !next.contains("quorate backup rotate-key") && !awaits_node {
                return Err(format!("{} reports drift: {line}\n{status}", machine.name));
            }
        }
    }
    Ok(())
}

pub(super) fn file(fleet: &Fleet) -> String {
    std::fs::read_to_string(fleet.path("cluster.yaml")).unwrap()
}

fn backups(machine: &Machine) -> Option<Backups> {
    let plan = serde_json::from_str::<BackupPlan>(&machine.host.state().text(SETTINGS));
    plan.ok().map(|plan| plan.backups)
}

fn settings(fleet: &Fleet) -> Settings {
    let mut settings = Settings::new();
    for machine in &fleet.machines {
        let node = machine.name.to_string();
        let mut note = |setting, value: String| settings.insert((setting, node.clone()), value);
        if let Some(Backups { repository, schedule, .. }) = backups(machine) {
            note(REPOSITORY, repository);
            note("schedule", schedule);
        }
        let object = fleet.cluster.shared().objects.get(&format!("/api/v1/nodes/{node}")).cloned();
        if let Some(object) = object {
            note("label", object["metadata"]["labels"]["draft"].to_string());
        }
        let state = machine.host.state();
        note("notice", state.text(NOTICE));
        note("swappiness", state.text(SWAPPINESS));
        note("membership", state.files.contains_key(KUBELET_CONF).to_string());
        note("version", state.apt.installed("kubelet").unwrap_or_default());
    }
    settings
}

fn secrets(fleet: &Fleet) -> BTreeSet<(&'static str, String)> {
    let of_machine =
        |machine: &Machine| SECRETS.map(|path| (path, machine.host.state().text(path)));
    fleet.machines.iter().flat_map(of_machine).filter(|(_, text)| !text.is_empty()).collect()
}
