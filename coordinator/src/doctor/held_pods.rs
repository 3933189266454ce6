//! The pods that stay on a machine that is off, until a person confirms that it is.

use quorate_proto::diagnosis::Cause;
use quorate_proto::victims::Recovery;

use super::Case;
use crate::health::victims::Victims;
use crate::spec::first_few;

/// Adds such pods to the findings about lost machines, with the command that releases them.
pub(super) fn add_to(cases: &mut [Case], victims: &Victims) {
    for case in cases.iter_mut().filter(|case| case.finding.cause == Cause::MachineDown) {
        let mut first = None;
        for node in &case.finding.nodes {
            let held = victims.of_node(node.as_str(), Recovery::PoweredOff);
            let pods = Vec::from_iter(held.iter().flat_map(|named| named.victim.pods.clone()));
            if !pods.is_empty() {
                let pods = first_few(&pods, 3);
                case.finding.evidence.push(format!("{node}: these pods cannot move: {pods}"));
                first.get_or_insert(node);
            }
        }
        if let Some(node) = first {
            case.by_hand = format!(
                "{}. If you are sure that the machine is off, `quorate repair --powered-off {node}` \
                 lets these pods move",
                case.by_hand
            );
            case.finding.remedy.clone_from(&case.by_hand);
        }
    }
}
