//! Rotations that are paused or were interrupted.

use quorate_proto::diagnosis::Cause;

use crate::doctor::Cluster;
use crate::doctor::symptom::Confidence::High;
use crate::doctor::symptom::{Part, Symptom};

pub(super) fn add(cluster: Cluster<'_>, found: &mut Vec<Symptom>) {
    for fault in &cluster.health.faults {
        let Some(command) = fault.rotation() else { continue };
        let symptom = Symptom::new(Cause::RotationUnfinished, Part::Plan, High, fault.to_string());
        // Each stage of a rotation is a working cluster.
        found.push(Symptom { explains_nothing: true, ..symptom.about(command) });
    }
}
