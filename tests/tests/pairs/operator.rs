//! An operator who knows only which machines are lost, and does what quorate prints.

use quorate::plan::{Blocked, Observed, Plan};
use quorate::procedure::Outside;
use quorate::procedure::{
    AuthorityRotation, Procedure, Recovery, Removal, Restoration, RestoreFrom, Upgrade,
};
use quorate::run::driver::Survey;
use quorate::spec::NodeSpec;
use quorate::status::{Runs, Status};
use quorate_proto::{NodeName, RunId, Term};
use quorate_tests::sim::{End, Log, Random, Rules, SimCluster, apply, name, observe, plan};

/// More commands than this count as a circle.
const PATIENCE: usize = 30;
const STATUS: &str = "status";

#[derive(Clone)]
pub(super) struct Operator {
    pub(super) world: SimCluster,
    pub(super) lost: Vec<NodeName>,
    pub(super) restores: usize,
    /// The state folder knows their addresses.
    enrolled: Vec<NodeSpec>,
    random: Random,
    runs: u64,
    transcript: Vec<String>,
}

impl Operator {
    pub(super) fn new(world: SimCluster, seed: usize) -> Self {
        let (enrolled, random) = (world.spec.nodes.clone(), Random::new(seed.try_into().unwrap()));
        let (lost, transcript) = Default::default();
        Self { world, lost, restores: 0, enrolled, random, runs: 1, transcript }
    }

    pub(super) fn observe(&mut self) -> Observed {
        observe(&mut self.world, Rules::ALL)
    }

    /// Runs a procedure, and kills it after a number of results.
    pub(super) fn run(&mut self, procedure: Procedure, results: usize) -> End {
        self.runs += 1;
        self.world.procedure = procedure;
        let term = Term { number: self.runs, run: RunId(format!("run-{}", self.runs)) };
        apply(&mut self.world, &mut self.random, Rules::ALL, &term, results, &mut Log::default())
    }

    fn plan(&mut self, procedure: Procedure) -> Result<Plan, Blocked> {
        self.world.procedure = procedure;
        plan(&mut self.world, &mut self.random, Rules::ALL, None)
    }

    /// Begins with `quorate status`, and returns to it after each output without a command.
    pub(super) fn follow_hints(&mut self, title: &str) {
        self.transcript.push(format!("{title}, lost: {:?}", self.lost));
        let mut command = STATUS.to_owned();
        for _ in 0..PATIENCE {
            self.world.wait_for_nodes(&mut self.random);
            let printed = self.execute(&command);
            self.transcript.push(format!("$ quorate {command}\n{printed}"));
            self.require(self.world.violations.is_empty(), &self.world.violations.join("; "));
            if command == "verify" && printed.is_empty() {
                return self.require(self.world.is_complete_cluster(), "the cluster is incomplete");
            }
            command = self.read(&command, &printed);
        }
        self.require(false, "the hints lead in a circle");
    }

    fn require(&self, condition: bool, otherwise: &str) {
        assert!(condition, "{otherwise}\n{}", self.transcript.join("\n"));
    }

    /// Makes the edit that an output asks for, and returns the next command.
    fn read(&mut self, former: &str, printed: &str) -> String {
        let printed = printed.replace("`quorate apply` does not", "");
        // The operator knows that the machines are lost, and takes the steps of the runbook.
        let printed = printed
            .replace(
                "if that does not help, see docs/runbooks/README.md",
                "remove it from cluster.yaml and run `quorate node remove NODE`",
            )
            .replace(
                "follow docs/runbooks/control-plane-lost.md",
                "remove it from cluster.yaml and run `quorate node remove NODE`",
            )
            .replace(
                "follow docs/runbooks/quorum-lost.md",
                "remove them from cluster.yaml and run `quorate restore --from-survivor`",
            );
        let quoted = printed.split('`').skip(1).step_by(2);
        let mut commands = Vec::from_iter(quoted.filter_map(|it| it.strip_prefix("quorate ")));
        let count = self.world.spec.nodes.len();
        if printed.contains("from cluster.yaml") || printed.contains("from it first") {
            self.world.spec.nodes.retain(|node| !self.lost.contains(&node.name));
        }
        if self.world.spec.nodes.len() < count {
            commands.push(former);
        }
        if printed.contains("until the restore is complete") {
            let (_, rest) = printed.split_once("set it back to ").unwrap();
            self.world.spec.version = rest.split(' ').next().unwrap().parse().unwrap();
            return former.to_owned();
        }
        // Of several commands, the one for lost machines applies.
        let of_loss = ["restore --from-survivor", "node remove NODE", "node remove"]
            .into_iter()
            .find_map(|start| commands.iter().find(|it| it.starts_with(start)));
        let command = of_loss.or_else(|| commands.first()).unwrap_or(&STATUS);
        let named = self.lost.iter().find(|node| printed.contains(node.as_str()));
        let node = named.unwrap_or(&self.lost[0]).as_str();
        let alive = if printed.contains("--alive") { " --alive" } else { "" };
        command.replace("NODE", node).replace("NAME", node) + alive
    }

    /// Returns the hints of a command.
    fn execute(&mut self, command: &str) -> String {
        let procedure = match command.split(' ').collect::<Vec<_>>()[..] {
            [STATUS | "doctor" | "repair"] => return self.status(),
            ["verify" | "plan"] => return self.verify(),
            ["restore", "--from-survivor", ..] => return self.restore(),
            ["apply"] => Procedure::BringUp,
            ["upgrade", ..] => Procedure::Upgrade(Upgrade::of(&self.world.spec)),
            ["endpoint", "change"] => Procedure::ChangeEndpoint,
            ["certs", "rotate-ca"] => Procedure::RotateAuthority(AuthorityRotation { before_s: 1 }),
            ["node", "remove", node, ..] => {
                let known = self.enrolled.iter().filter(|it| it.name.as_str() == node);
                let removal = Removal::of_failed(name(node), known.map(|it| it.address).collect());
                Procedure::Remove(Removal { alive: !self.lost.contains(&name(node)), ..removal })
            }
            _ => panic!("quorate {command}\n{}", self.transcript.join("\n")),
        };
        let end = self.run(procedure, usize::MAX);
        if let End::Blocked(why) = end { why.to_string() } else { format!("{end:?}") }
    }

    fn status(&mut self) -> String {
        let survey = Survey { observed: self.observe(), ..Survey::default() };
        let status = Status::of(&self.world.spec, &survey, &Runs::default(), 0);
        let reasons = status.blocked.iter().filter(|_| status.next.starts_with("resolve"));
        Vec::from_iter(reasons.chain([&status.next]).cloned()).join("\n")
    }

    fn verify(&mut self) -> String {
        match self.plan(Procedure::BringUp) {
            Err(why) => why.to_string(),
            Ok(plan) => {
                let differs = (!plan.is_complete()).then(|| "run `quorate apply`".to_owned());
                plan.warnings.iter().map(ToString::to_string).chain(differs).collect()
            }
        }
    }

    /// A restore is either blocked before its first change, or ends with an API that serves.
    fn restore(&mut self) -> String {
        let (id, from) = (self.runs.to_string(), RestoreFrom::Survivor(None));
        let restoration =
            Restoration { id, from, replace: false, backup: true, outside: Outside::default() };
        let restore = Procedure::Restore(restoration);
        if let Err(why) = self.plan(restore.clone()) {
            return why.to_string();
        }
        self.restores += 1;
        let (spec, before) = (self.world.spec.clone(), self.world.clone());
        let killed_after = self.random.below(5);
        self.run(restore.clone(), killed_after);
        let end = self.run(restore, usize::MAX);
        self.require(end == End::Success, &format!("the restore ends with {end:?}"));
        let whole = self.plan(Procedure::Recover(Recovery::Specification)).ok();
        let runs = Recovery::runs(&spec, &self.observe(), whole.as_ref());
        for run in runs {
            let end = self.run(Procedure::Recover(*run), usize::MAX);
            self.require(end == End::Success, &format!("{run:?} ends with {end:?}"));
        }
        let observed = self.observe();
        self.require(observed.node_list().is_ok(), "the API is down");
        for NodeSpec { name, .. } in &spec.nodes {
            let (former, now) = (before.servers_of(name), self.world.servers_of(name));
            let had_all = former[1].is_some() && (former[0].is_some() || !spec.has_member(name));
            self.require(!had_all || former == now, &format!("{name} has other settings"));
        }
        runs.last().unwrap().next(&spec, &observed).join("\n")
    }
}
