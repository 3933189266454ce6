//! Reads what older agents report only in sentences. `quorate_proto::compat` does that for drifts.

use quorate_proto::Facts;

/// Returns whether the refusal of the kernel parameters is about forwarding. Agents before 0.5.0
/// do not report whether their node forwards packets.
pub(crate) fn refuses_forwarding(why: &str) -> bool {
    why.contains("forward")
}

/// Returns the Deployments of others in kube-system that lack ready pods. Agents before 0.5.0 do
/// not list them in their evidence.
pub(crate) fn troubled_deployments(facts: &Facts) -> impl Iterator<Item = &str> {
    let lines = facts.kubernetes.troubled_workloads.iter();
    lines.filter_map(|line| Some(line.strip_prefix("Deployment ")?.split_once(':')?.0))
}

/// Returns whether a drift is about a setting that the kubelet checkpoints. Agents of 0.1.0 show
/// that only as the name of a field or flag. Reservations count only with a CPU or memory manager.
pub(crate) fn names_checkpointed_setting(what: &str, has_managers: bool) -> bool {
    let name = what.replace('-', "").to_lowercase();
    let is_reserved = name.split([' ', '.']).next().is_some_and(|first| first.contains("reserved"));
    name.contains("cpumanagerpolicy")
        || name.contains("memorymanagerpolicy")
        || (is_reserved && has_managers)
}
