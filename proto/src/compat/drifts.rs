//! Derives the meaning of a drift from the words of agents before 0.5.0.
//!
//! Coordinators before 0.5.0 decide by the same words, so agents have to keep sending them. Each
//! check in the agent's tests compares its words with its meaning.

use crate::Drift;
use crate::deviation::{Change, Deviation, Subject};
use crate::goal::Kind;

/// The goals whose missing objects have a cause of their own.
const OF_OBJECTS: [Kind; 4] = [Kind::Addons, Kind::Network, Kind::ClusterConfig, Kind::JoinAccess];

impl Drift {
    /// Returns what the difference from a goal of this kind means; `None` if no decision depends
    /// on it.
    pub fn deviation_in(&self, goal: Kind) -> Option<Deviation> {
        self.deviation.as_deref().cloned().or_else(|| of_words(self, goal))
    }
}

fn of_words(Drift { what, found, wanted, .. }: &Drift, goal: Kind) -> Option<Deviation> {
    let is_missing = found == "missing";
    let missing_or_other = if is_missing { Change::Missing } else { Change::Differs };
    let (subject, change) = if goal == Kind::Packages && what.contains("quorate-") {
        (Subject::Agent, missing_or_other)
    } else if let Some(unit) = what.strip_prefix("service ") {
        let change = if wanted == "active" { Change::Stopped } else { Change::Differs };
        (Subject::Service { unit: unit.to_owned() }, change)
    } else if found == "not granted yet" {
        (Subject::AdminRights, Change::Missing)
    } else if goal == Kind::Files && what.starts_with('/') {
        let change = if wanted.starts_with("removed") { Change::Surplus } else { missing_or_other };
        (Subject::File { path: what.clone() }, change)
    } else if is_missing && OF_OBJECTS.contains(&goal) {
        let (kind, name) = what.split_once(' ')?;
        (Subject::Object { kind: kind.to_owned(), name: name.to_owned() }, Change::Missing)
    } else {
        return None;
    };
    Some(Deviation { subject, change })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// These words are those of released agents and coordinators, so no row may change.
    #[test]
    fn released_words_keep_their_meaning() {
        use Change::{Differs, Missing, Stopped, Surplus};
        let kubelet = || Subject::Service { unit: "kubelet".to_owned() };
        let hook = || Subject::File { path: "/etc/hook".to_owned() };
        let role = Subject::Object { kind: "Role".to_owned(), name: "a/b".to_owned() };
        for (goal, words, subject, change) in [
            (Kind::KubeletStarted, ["service kubelet", "failed", "active"], kubelet(), Stopped),
            (Kind::KubeletStarted, ["service kubelet", "disabled", "enabled"], kubelet(), Differs),
            (Kind::Files, ["/etc/hook", "missing", "as specified"], hook(), Missing),
            (Kind::Files, ["/etc/hook", "written", "removed, and a restarted"], hook(), Surplus),
            (Kind::Files, ["/etc/hook", "written", "as it was before"], hook(), Differs),
            (Kind::Network, ["Role a/b", "missing", "present"], role, Missing),
            (Kind::Packages, ["/usr/bin/quorate-agent", "missing", ""], Subject::Agent, Missing),
            (Kind::Packages, ["service quorate-agent", "disabled", ""], Subject::Agent, Differs),
            (Kind::ClusterConfig, ["", "not granted yet", ""], Subject::AdminRights, Missing),
        ] {
            let [what, found, wanted] = words;
            let meaning = Drift::new(what, found, wanted).deviation_in(goal);
            assert_eq!(meaning, Some(Deviation { subject, change }), "{words:?}");
        }
        assert_eq!(Drift::new("image a", "missing", "present").deviation_in(Kind::Images), None);
    }

    #[test]
    fn meaning_precedes_words() {
        let drift = Drift::new("service a", "", "active").about(Subject::Agent, Change::Missing);
        assert_eq!(drift.deviation_in(Kind::Files).unwrap().subject, Subject::Agent);
    }
}
