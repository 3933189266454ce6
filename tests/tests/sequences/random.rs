//! Random sequences. Between two commands an administrator edits cluster.yaml, changes to another
//! copy of the state directory, presses Ctrl-C, or turns a node off.

use futures_util::{StreamExt as _, stream};
use quorate_tests::sim::Random;

use super::scene::{Command, Edit, Scene};

const COMMANDS: [Command; 12] = [
    Command::Apply,
    Command::Upgrade,
    Command::Repair,
    Command::Repair,
    Command::RotatePassword,
    Command::RotatePassword,
    Command::RotateKeys,
    Command::PauseKeys,
    Command::Renew,
    Command::BackUp,
    Command::Reboot,
    Command::Remove,
];
const EDITS: [Edit; 6] =
    [Edit::Label, Edit::Sysctl, Edit::Schedule, Edit::Notice, Edit::Repository, Edit::NewWorker];

/// Where Ctrl-C stops a run depends on the load of the machine, so only long runs have it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Interruptions {
    Never,
    Sometimes,
}

/// What a sequence has once, beside its random commands.
#[derive(Clone, Copy)]
enum Episode {
    Shutdown,
    Rollback,
    Move,
}

/// The seeds take these in turn.
const EPISODES: [Option<Episode>; 4] =
    [Some(Episode::Shutdown), Some(Episode::Rollback), None, Some(Episode::Move)];

struct Sequence {
    scene: Scene,
    random: Random,
    interruptions: Interruptions,
    /// Whether a command was disturbed, after which others may rightly fail or be refused.
    is_disturbed: bool,
}

impl Sequence {
    async fn play(seed: u64, commands: usize, interruptions: Interruptions) {
        let mut scene = Scene::running().await;
        scene.story.push(format!("seed {seed}"));
        // The numbers of a seed are those of the previous one without the first, so it is mixed.
        let random = Random::new(Random::new(seed).below(usize::MAX).try_into().unwrap());
        let mut sequence = Self { scene, random, interruptions, is_disturbed: false };
        let episode = EPISODES[usize::try_from(seed).unwrap() % EPISODES.len()];
        let at = match episode {
            Some(Episode::Shutdown | Episode::Move) => sequence.random.below(commands),
            Some(Episode::Rollback) | None => 0,
        };
        for number in 0..commands {
            match episode.filter(|_| number == at) {
                Some(Episode::Shutdown) => Box::pin(sequence.pause()).await,
                Some(Episode::Rollback) => Box::pin(sequence.roll_back()).await,
                Some(Episode::Move) => {
                    sequence.draft().await;
                    sequence.run(Command::Move).await;
                }
                None => {
                    let command = sequence.prepare().await;
                    sequence.run(command).await;
                }
            }
        }
        sequence.settle().await;
    }

    /// Shuts the cluster down, and types another command after the boot, before it resumes.
    async fn pause(&mut self) {
        let cordoned = self.scene.cordoned();
        self.run(Command::ShutDown).await;
        self.scene.switch_on();
        self.is_disturbed = true;
        let command = self.prepare().await;
        self.run(command).await;
        self.run(Command::Resume).await;
        self.scene.exits(0, Command::Resume).await;
        let is_new = |node: &String| !cordoned.contains(node);
        assert!(!self.scene.cordoned().iter().any(is_new), "{}", self.scene.story.join("\n"));
    }

    /// Upgrades to a patch version, and may edit and apply cluster.yaml before it rolls that back.
    async fn roll_back(&mut self) {
        self.scene.patch().await;
        self.draft().await;
        if self.random.percent(50) {
            self.scene.exits(0, Command::Apply).await;
            self.draft().await;
        }
        self.run(Command::RollBack).await;
        self.scene.unpatch().await;
    }

    /// May edit cluster.yaml, and may change to the other copy of the state directory.
    async fn draft(&mut self) {
        let Self { scene, random, .. } = self;
        if random.percent(50) {
            scene.edit(random.one_of(EDITS)).await;
        }
        if random.percent(30) {
            scene.state = if scene.state == "state" { "older" } else { "state" };
        }
    }

    /// Draws a command, and makes the edits that come before it.
    async fn prepare(&mut self) -> Command {
        self.draft().await;
        let Self { scene, random, .. } = self;
        let command = random.one_of(COMMANDS);
        if command == Command::RotatePassword {
            scene.edit(Edit::Repository).await;
        } else if command == Command::Upgrade {
            scene.edit(Edit::Version).await;
        } else if command == Command::Remove && scene.spare_worker().is_none() {
            scene.edit(Edit::NewWorker).await;
            return scene.applying();
        }
        if command == Command::Apply { scene.applying() } else { command }
    }

    async fn run(&mut self, command: Command) {
        let Self { scene, random, .. } = self;
        let (is_interrupted, writes) = (random.percent(25), 1 + random.below(40));
        let (is_off, node) = (random.percent(10), random.one_of(["cp-2", "worker-1"]));
        // A repair would log in to start the agent, and a lost worker stays in its way.
        // A resumption would wait half an hour for the node.
        let is_off =
            is_off && ![Command::Repair, Command::Remove, Command::Resume].contains(&command);
        if is_interrupted
            && self.interruptions == Interruptions::Sometimes
            && command != Command::Remove
        {
            scene.interrupt_after = Some(writes);
            self.is_disturbed = true;
        } else if is_off {
            scene.story.push(format!("{node} is off for one command"));
            scene.machine(node).set_off(true);
            self.is_disturbed = true;
        }
        let (code, output) = scene.attempt(command).await;
        scene.machine(node).set_off(false);
        // A refusal keeps all rules, so it needs a reason, such as the password of an older copy.
        let needs_password = [Command::RotateKeys, Command::PauseKeys].contains(&command);
        let is_repair = command == Command::Repair && code == Some(1);
        let may_fail = self.is_disturbed || is_repair || (needs_password && code == Some(4));
        assert!(code == Some(0) || may_fail, "{output}{}", scene.story.join("\n"));
    }

    /// Shows that no sequence ends in a state from which the commands do not lead out.
    async fn settle(&mut self) {
        let scene = &mut self.scene;
        if self.is_disturbed {
            scene.edit(Edit::Repository).await;
            scene.exits(0, Command::RotatePassword).await;
        }
        scene.exits(0, scene.applying()).await;
    }
}

/// These seeds have no upgrade and no rotation of keys, which take half a minute each.
#[tokio::test(flavor = "multi_thread")]
async fn few_sequences_keep_the_rules() {
    for seed in [126, 658] {
        Box::pin(Sequence::play(seed, 5, Interruptions::Never)).await;
    }
}

/// `QUORATE_SEEDS` has their number, and `QUORATE_FIRST_SEED` the first one.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes long: `make sim` runs it"]
async fn many_sequences_keep_the_rules() {
    let number = |name, default| std::env::var(name).map_or(default, |text| text.parse().unwrap());
    let first: u64 = number("QUORATE_FIRST_SEED", 1);
    // Much of a sequence is waiting.
    let seeds = stream::iter(first..first + number("QUORATE_SEEDS", 1));
    let play = |seed| Box::pin(Sequence::play(seed, 6, Interruptions::Sometimes));
    seeds.for_each_concurrent(6, play).await;
}
