//! Steps or checks of many nodes, each text once.

use std::collections::{BTreeMap, BTreeSet};

use quorate_proto::{Drift, NodeName};

use super::{change, doing, drifts, shown};
use crate::plan::{DesiredSteps, Plan, Step};
use crate::spec::{ClusterSpec, NodeSpec, first_few};
use crate::ui::{lists, plural};

/// The most differences that are listed for several nodes, unless a running component changes.
const FEW: usize = 4;

/// A step with the nodes on which it is pending, in the order of the specification.
#[derive(Default)]
struct Group<'a> {
    doing: String,
    nodes: BTreeMap<usize, &'a [Drift]>,
}

impl Group<'_> {
    fn text(&self, spec: &ClusterSpec) -> String {
        let Self { doing, nodes } = self;
        let counts = || nodes.values().map(|drifts| drifts.len());
        let (least, most) =
            (counts().min().unwrap_or_default(), counts().max().unwrap_or_default());
        let mut all = nodes.values().copied();
        let first = all.next().unwrap_or_default();
        if nodes.len() == 1 || (most <= FEW && all.all(|other| other == first)) {
            return format!("  {doing}\n{}", shown(first));
        }
        let differences = plural(most, "difference");
        let differences =
            if least == most { differences } else { format!("{least} to {differences}") };
        format!("  {doing}: {differences} on each\n{}{}", self.settings(), self.foreign(spec))
    }

    /// Returns each setting of a running component that changes, by name.
    fn settings(&self) -> String {
        let running = self.nodes.values().filter(|drifts| drifts.iter().any(|drift| drift.in_use));
        let mut settings: BTreeMap<&str, BTreeSet<String>> = BTreeMap::new();
        for drift in running.copied().flatten().filter(|drift| !drift.foreign) {
            settings.entry(&drift.what).or_default().insert(change(drift));
        }
        let line = |(name, changes): (&str, BTreeSet<String>)| match changes.first() {
            Some(only) if changes.len() == 1 => format!("      {only}\n"),
            _ => format!("      {name}: the values depend on the node\n"),
        };
        settings.into_iter().map(line).collect()
    }

    /// Returns each difference that concerns something of the administrator, with its nodes.
    fn foreign(&self, spec: &ClusterSpec) -> String {
        let mut changes: BTreeMap<String, Vec<usize>> = BTreeMap::new();
        for (place, drifts) in &self.nodes {
            for drift in drifts.iter().filter(|drift| drift.foreign) {
                changes.entry(change(drift)).or_default().push(*place);
            }
        }
        let line =
            |(change, nodes): (_, Vec<_>)| format!("      {}: {change}\n", ranges(spec, &nodes));
        changes.into_iter().map(line).collect()
    }
}

/// Returns each step once, below the names of its nodes.
pub(super) fn steps(spec: &ClusterSpec, plan: &Plan) -> String {
    let steps = plan.steps.iter();
    by_nodes(spec, steps.map(|it| (&it.step.id.node, doing(it), drifts(it))))
}

/// Returns the command for each check once, below the names of its nodes.
pub fn commands(spec: &ClusterSpec, desired: &DesiredSteps) -> String {
    let lasting = desired.steps.iter().filter(|step| !step.transient);
    let text = |step: &Step| {
        let command = step.goal.by_hand().replace("NODE", step.id.node.as_str());
        let command = command.replace("PORT", &spec.api_port.to_string());
        format!("{}\n    {command}", step.goal.done())
    };
    by_nodes(spec, lasting.map(|step| (&step.id.node, text(step), &[][..])))
}

/// Returns each text once, below the names of its nodes, with the differences on them.
fn by_nodes<'a>(
    spec: &ClusterSpec,
    items: impl Iterator<Item = (&'a NodeName, String, &'a [Drift])>,
) -> String {
    let places = places(spec);
    let mut groups: Vec<Group<'_>> = Vec::new();
    let mut known: BTreeMap<String, usize> = BTreeMap::new();
    for (node, doing, drifts) in items {
        let Some(place) = places.get(node) else { continue };
        let at = *known.entry(doing.clone()).or_insert(groups.len());
        if at == groups.len() {
            groups.push(Group { doing, ..Group::default() });
        }
        if let Some(group) = groups.get_mut(at) {
            group.nodes.insert(*place, drifts);
        }
    }
    let mut text = String::new();
    let mut above: Vec<usize> = Vec::new();
    for group in groups {
        let nodes: Vec<usize> = group.nodes.keys().copied().collect();
        if nodes != above {
            text.extend(["\n", &named(spec, &nodes), "\n"]);
        }
        text += &group.text(spec);
        above = nodes;
    }
    text
}

/// Returns the number of pending steps by node, and the services that they restart.
pub(super) fn counts(spec: &ClusterSpec, plan: &Plan) -> String {
    let places = places(spec);
    let mut of_nodes: BTreeMap<usize, (usize, Vec<&str>)> = BTreeMap::new();
    for pending in &plan.steps {
        let Some(place) = places.get(&pending.step.id.node) else { continue };
        let (count, restarts) = of_nodes.entry(*place).or_default();
        *count += 1;
        let new = pending.step.restarts.as_deref().filter(|what| !restarts.contains(what));
        restarts.extend(new);
    }
    let mut groups: Vec<(_, Vec<usize>)> = Vec::new();
    for (place, work) in of_nodes {
        match groups.iter_mut().find(|(known, _)| *known == work) {
            Some((_, nodes)) => nodes.push(place),
            None => groups.push((work, vec![place])),
        }
    }
    let line = |((count, restarts), nodes): ((usize, Vec<&str>), Vec<usize>)| {
        let each = if nodes.len() > 1 { " each" } else { "" };
        let restarts: String = restarts.iter().map(|what| format!(", {what}")).collect();
        format!("{}: {}{each}{restarts}\n", ranges(spec, &nodes), plural(count, "step"))
    };
    groups.into_iter().map(line).collect()
}

fn places(spec: &ClusterSpec) -> BTreeMap<&NodeName, usize> {
    spec.nodes.iter().enumerate().map(|(place, node)| (&node.name, place)).collect()
}

fn named(spec: &ClusterSpec, nodes: &[usize]) -> String {
    match nodes {
        [one] => {
            let node = spec.nodes.get(*one);
            node.map(|NodeSpec { name, address, .. }| format!("{name} ({address})"))
                .unwrap_or_default()
        }
        all if all.len() == spec.nodes.len() => format!("all {} nodes", all.len()),
        some => format!("{} ({} nodes)", ranges(spec, some), some.len()),
    }
}

/// Returns names as ranges: `cp-[1-3], worker-[01-50]`.
fn ranges(spec: &ClusterSpec, nodes: &[usize]) -> String {
    let names = nodes.iter().filter_map(|place| spec.nodes.get(*place));
    first_few(&lists::ranges(names.map(|node| node.name.as_str())), 12)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use insta::assert_snapshot;
    use quorate_proto::goal::{HostGoal, KernelModules, Sysctls};
    use quorate_proto::{Finding, Goal, StepId};

    use super::*;
    use crate::plan::{ConcurrencyGroup, LaterKind, LaterStage, PendingStep};
    use crate::procedure::Procedure;
    use crate::spec;
    use crate::ui::plan_text::{Detail, brief, markdown, text};

    fn spec() -> ClusterSpec {
        let node = "  - {name: cp-1, address: 10.0.0.11, roles: [control-plane]}\n";
        let workers = "  - {name: 'worker-[08-11]', address: 10.0.1.8, roles: [worker]}\n";
        let text = crate::cli::SPEC.replace(node, &format!("{node}{workers}"));
        spec::parse(&text, "cluster.yaml", Path::new("")).unwrap().spec
    }

    fn pending(node: &str, goal: Goal, drifts: &[&str]) -> PendingStep {
        let id = StepId { node: node.try_into().unwrap(), goal: goal.id() };
        let restarts = goal.interrupts().map(|what| what.to_string());
        let drift = |what: &&str| Drift { foreign: *what == "e", ..Drift::new(*what, "off", "on") };
        let finding = Finding::Drifted(drifts.iter().map(drift).collect());
        let (after, group) = (Vec::new(), ConcurrencyGroup::Unlimited);
        let (transient, restores) = (false, false);
        let step = Step { id, goal, after, group, restarts, transient, restores, deadline_s: 60 };
        PendingStep { step, finding }
    }

    #[test]
    fn steps_of_many_nodes_are_listed_once() {
        let swap = || Goal::Host(HostGoal::SwapOff);
        let modules = || KernelModules { modules: ["overlay".to_owned()].into() };
        let load = || Goal::Host(HostGoal::KernelModules(modules()));
        let sysctls = || Goal::Host(HostGoal::Sysctls(Sysctls { values: BTreeMap::new() }));
        let mut steps = vec![pending("cp-1", swap(), &["/swapfile"])];
        for node in ["worker-08", "worker-09", "worker-10", "worker-11"] {
            steps.push(pending(node, swap(), &["/swapfile"]));
        }
        steps.push(pending("worker-08", load(), &["a", "b", "c", "d", "e"]));
        steps.push(pending("worker-09", load(), &["a", "b", "c", "d", "e"]));
        steps.push(pending("worker-09", sysctls(), &["a"]));
        steps.push(pending("worker-08", sysctls(), &["a", "b"]));
        steps.push(pending("worker-11", sysctls(), &["c"]));
        let plan = Plan { steps, ..Plan::default() };
        let title = Procedure::BringUp.title("lab");
        let shown = text(
            &spec(),
            &title,
            &plan,
            Detail::Grouped,
            None,
            &crate::ui::hints::Hints::default(),
        );
        assert_snapshot!([shown, brief(&spec(), &plan)].join("\n"));
    }

    #[test]
    fn markdown_has_no_secret_and_no_digest() {
        let mut step = pending("cp-1", Goal::Host(HostGoal::SwapOff), &[]);
        step.finding = Finding::Drifted(vec![
            Drift::new("values.env", "not set", r#"[{"name":"DB_PASSWORD","value":"sesame"}]"#),
            Drift::new("valuesFiles[0]", "sha256 sesame", "not set"),
            Drift::new("values.banner", "none", "sesame"),
            Drift::new("version", "1", "2"),
        ]);
        let page = markdown(&spec(), &Plan { steps: vec![step], ..Plan::default() }, Detail::Full);
        assert!(!page.contains("sesame") && page.contains("version: 1 -> 2"), "{page}");
    }

    #[test]
    fn plan_with_stages_shows_the_whole_change() {
        let step = |node: &str| {
            let mut step = pending(node, Goal::Host(HostGoal::SwapOff), &[]);
            let flags = ["--a", "--b", "--c", "--d"].map(|flag| Drift::new(flag, "not set", "1"));
            let drifts = flags.into_iter().chain([Drift::new("--name", "not set", node)]);
            step.finding = Finding::from_drifts(drifts.map(Drift::in_use));
            step.step.restarts = Some("restarts the kubelet".to_owned());
            step
        };
        let mut plan =
            Plan { steps: ["worker-08", "worker-09"].map(step).to_vec(), ..Plan::default() };
        let stage = |kind, steps, restarts| LaterStage { kind, steps, restarts };
        plan.later = vec![
            stage(LaterKind::ApiServers, Some(4), plan.restarts()),
            stage(LaterKind::Backup, None, BTreeMap::new()),
        ];
        plan.irreversible.push("Secrets are encrypted".to_owned());
        let hints = crate::ui::hints::Hints::default();
        let title = Procedure::BringUp.title("lab");
        let shown = [
            text(&spec(), &title, &plan, Detail::Grouped, None, &hints),
            markdown(&spec(), &plan, Detail::Grouped),
        ];
        assert_snapshot!(shown.join("\n"));
    }

    #[test]
    fn restart_is_listed_once() {
        let mut step = pending("cp-1", Goal::Host(HostGoal::SwapOff), &["a"]);
        step.step.restarts = Some("restarts the kubelet".to_owned());
        let plan = Plan { steps: vec![step.clone(), step], ..Plan::default() };
        assert_snapshot!(brief(&spec(), &plan));
    }

    #[test]
    fn markdown_lists_interruptions_first() {
        let step = |node| {
            let mut step = pending(node, Goal::Host(HostGoal::SwapOff), &["a"]);
            step.step.restarts = Some("restarts the kubelet".to_owned());
            step
        };
        let plans = [["worker-09", "worker-08"].map(step).to_vec(), Vec::new()];
        let page = |steps| markdown(&spec(), &Plan { steps, ..Plan::default() }, Detail::Grouped);
        assert_snapshot!(plans.map(page).join("\n"));
    }
}
