//! The applications that lack replicas because of lost nodes, and what brings each back.
//!
//! The list comes from facts, so every view shows the same one to every role.

use quorate_proto::goal::ApplicationStop;
use quorate_proto::victims::{Recovery, Replicas, Victim, VictimFacts};
use serde::Serialize;

use crate::plan::{Absence, AbsenceCause, Observed};
use crate::spec::first_few;

/// The most victims in a text. JSON has all.
const SHOWN: usize = 10;

/// The field `victims` of `status` and `doctor`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct Victims {
    pub(crate) coverage: Coverage,
    /// Those without a ready replica come first.
    pub(crate) applications: Vec<Named>,
}

/// Whether a list has all victims.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Coverage {
    Complete,
    /// A node is lost, and no control plane has examined all of its pods.
    Partial,
    /// No API server answers.
    Unknown,
}

/// A victim with its sentence.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct Named {
    #[serde(flatten)]
    pub(crate) victim: Victim,
    pub(crate) text: String,
}

/// Returns the victims in the most complete report of a control plane.
pub(crate) fn of(observed: &Observed) -> Victims {
    let without_list = |coverage| Victims { coverage, applications: Vec::new() };
    let planes = observed.all_facts().filter(|facts| facts.nodes.is_some());
    let planes = Vec::from_iter(planes.map(|facts| &facts.kubernetes));
    if planes.is_empty() {
        return without_list(Coverage::Unknown);
    }
    // After `quorate cluster shutdown`, the applications are stopped on purpose.
    if planes.iter().all(|held| held.additions.iter().any(|name| name == ApplicationStop::NOTE)) {
        return without_list(Coverage::Complete);
    }
    let reports = planes.iter().filter_map(|held| held.victims.as_ref());
    let Some(report) = reports.max_by_key(|report| (report.is_complete, report.victims.len()))
    else {
        let is_lost = observed.cluster_nodes().iter().any(|node| !node.ready || node.released)
            || !observed.out_of_service().is_empty();
        return without_list(if is_lost { Coverage::Partial } else { Coverage::Complete });
    };
    let mut victims = Vec::from_iter(report.victims.iter().take(VictimFacts::MOST).cloned());
    for victim in &mut victims {
        // The taint would let two pods write to one volume.
        if victim.recovery == Recovery::PoweredOff && may_be_running(observed, &victim.node) {
            victim.recovery = Recovery::NodeReturn;
        }
    }
    victims.sort_by_key(|victim| {
        (victim.replicas.is_none_or(|replicas| replicas.ready > 0), victim.recovery)
    });
    let named = victims.into_iter().map(|victim| Named { text: sentence(&victim), victim });
    Victims {
        coverage: if report.is_complete { Coverage::Complete } else { Coverage::Partial },
        applications: named.collect(),
    }
}

fn may_be_running(observed: &Observed, node: &str) -> bool {
    // ssh at a jump host does not report why it cannot reach a machine.
    let may_be_off =
        |absence: &Absence| absence.is_silence() || absence.cause == AbsenceCause::BehindJumpHost;
    let mut answers = observed.nodes.iter();
    answers.any(|(name, answer)| name.as_str() == node && !answer.as_ref().is_err_and(may_be_off))
}

/// Returns what an application has lost, and what brings it back. A viewer reads it too, so it names
/// the role for each command.
fn sentence(victim: &Victim) -> String {
    let Victim { workload, node, .. } = victim;
    let pods = first_few(&victim.pods, 2);
    let loss = match victim.replicas {
        Some(Replicas { ready: 0, .. }) => format!("is down without {node}"),
        Some(Replicas { ready, desired }) => {
            format!("has {ready} of {desired} replicas ready without {node}")
        }
        None => format!("has lost pods with {node}"),
    };
    let recovery = match victim.recovery {
        Recovery::LocalVolume => {
            format!("a local volume binds {pods} to that node, so only the node's return helps")
        }
        Recovery::NodeReturn => format!("{pods} will not move, so only the node's return helps"),
        Recovery::PoweredOff => format!(
            "{pods} cannot move until an operator makes sure that the machine is off, and runs \
             `quorate repair --powered-off {node}`"
        ),
        Recovery::Recreate => {
            "it has no controller, so create it again unless it returns with the node".to_owned()
        }
        Recovery::NoOtherNode => {
            "no other node can run a replacement, so it waits for that node or a new one".to_owned()
        }
        Recovery::Automatic => format!("Kubernetes replaces {pods} by itself"),
    };
    let then = if victim.is_released && victim.recovery != Recovery::Automatic {
        "; once the machine is running, an operator has to run `quorate repair`"
    } else {
        ""
    };
    format!("{workload} {loss}: {recovery}{then}")
}

impl Victims {
    /// Returns the sentences that a view shows, with one about the victims that they leave out.
    pub(crate) fn lines(&self) -> Vec<String> {
        let shown = self.applications.iter().take(SHOWN);
        let mut lines = Vec::from_iter(shown.map(|named| named.text.clone()));
        let more = self.applications.len().saturating_sub(SHOWN);
        if more > 0 {
            lines.push(format!("and {more} more: `quorate status --output json` lists all"));
        }
        if self.coverage == Coverage::Partial {
            lines.push("this list may be incomplete: not all lost pods were examined".to_owned());
        }
        lines
    }

    /// Returns the victims of a node that recover in one way.
    pub(crate) fn of_node(&self, node: &str, recovery: Recovery) -> Vec<&Named> {
        let all = self.applications.iter();
        all.filter(|named| named.victim.node == node && named.victim.recovery == recovery).collect()
    }
}

#[cfg(test)]
mod tests {
    use insta::assert_snapshot;

    use super::*;
    use crate::status::tests::Site;

    impl Site {
        /// Lets cp-1 report a victim of worker-2 for each recovery.
        pub(crate) fn report_victims(&mut self, recoveries: &[Recovery]) {
            let victims = recoveries.iter().copied().map(victim).collect();
            self.facts("cp-1").kubernetes.victims =
                Some(VictimFacts { victims, is_complete: true });
        }
    }

    fn victim(recovery: Recovery) -> Victim {
        Victim {
            workload: "StatefulSet shop/db".to_owned(),
            node: "worker-2".to_owned(),
            pods: vec!["shop/db-0".to_owned()],
            replicas: Some(Replicas { ready: 1, desired: 2 }),
            recovery,
            is_released: false,
        }
    }

    #[test]
    fn lost_node_without_report_is_not_complete() {
        let mut site = Site::healthy();
        assert_eq!(of(&site.survey.observed).coverage, Coverage::Complete);
        site.facts("cp-2").kubernetes.out_of_service.insert("worker-2".to_owned());
        assert_eq!(of(&site.survey.observed).coverage, Coverage::Partial);
        site.report_victims(&[]);
        assert_eq!(of(&site.survey.observed).coverage, Coverage::Complete);
        assert_eq!(of(&Observed::default()).coverage, Coverage::Unknown);
    }

    #[test]
    fn running_machine_is_never_to_be_released() {
        let mut site = Site::healthy();
        site.report_victims(&[Recovery::PoweredOff]);
        let recovery = |site: &Site| of(&site.survey.observed).applications[0].victim.recovery;
        assert_eq!(recovery(&site), Recovery::NodeReturn);
        site.set_unreachable("worker-2");
        assert_eq!(recovery(&site), Recovery::PoweredOff);
    }

    #[test]
    fn each_recovery_has_its_sentence() {
        let replicas = Some(Replicas { ready: 0, desired: 1 });
        let victims = [
            Victim { replicas, is_released: true, ..victim(Recovery::LocalVolume) },
            Victim { replicas: None, ..victim(Recovery::NodeReturn) },
            victim(Recovery::PoweredOff),
            Victim { replicas, workload: "Pod shop/db-0".to_owned(), ..victim(Recovery::Recreate) },
            victim(Recovery::NoOtherNode),
            victim(Recovery::Automatic),
        ];
        assert_snapshot!(victims.each_ref().map(sentence).join("\n"));
    }
}
