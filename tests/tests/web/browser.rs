//! Runs a script of tests/web, which drives Chromium and directs the cluster behind the page.

use std::process::Stdio;
use std::time::Duration;

use quorate::procedure::Procedure;
use quorate::run::driver::now_ms;
use quorate_proto::team::Holder;
use quorate_proto::victims::{Recovery, Replicas, Victim, VictimFacts};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::process::Command;

use super::stage::Stage;
use crate::house::root;

/// The script prints directions after this, and reads one line for each.
const DIRECTION: &str = "stage: ";

fn direct(stage: &mut Stage, direction: &str) -> String {
    let words = Vec::from_iter(direction.split(' '));
    let some = |text: &str| Some(text.to_owned()).filter(|text| text != "nothing");
    match words[..] {
        ["link"] => return stage.local_link(Duration::ZERO),
        ["expired-link"] => return stage.local_link(Duration::from_hours(2)),
        ["link", name, role] => return stage.team_link(name, role.parse().unwrap()),
        ["folder"] => return stage.path("").display().to_string(),
        ["restart"] => *stage = Stage::start(),
        ["recorded-runs"] => stage.add_recorded_runs(),
        ["deny", name] => stage.deny(name),
        ["lose", node] => stage.lose(node),
        ["shut-down", answer] => stage.fleet.nodes().is_shut_down = answer == "yes",
        ["dns", answer] => stage.fleet.nodes().vitals.serves_dns = answer == "yes",
        ["taint", node] => stage.fleet.nodes().vitals.tainted = some(node).into_iter().collect(),
        ["lease", operator] => stage.fleet.nodes().holder = some(operator).map(applying),
        ["database-on", node] => stage.fleet.nodes().victims = Some(database_on(node)),
        ["grow", nodes] => stage.grow(nodes.parse().unwrap()),
        ["pace", ms] => stage.fleet.nodes().pace = Duration::from_millis(ms.parse().unwrap()),
        ["hold", step] => stage.fleet.nodes().held = some(step),
        ["break", step] => stage.fleet.nodes().broken = some(step),
        ["specify-next-version"] => drop(stage.next_version()),
        ["apply"] => drop(stage.run(Procedure::BringUp)),
        ["upgrade"] => {
            let procedure = stage.fleet.nodes().world.procedure.clone();
            drop(stage.run(procedure));
        }
        _ => panic!("unknown direction {direction:?}"),
    }
    "done".to_owned()
}

fn applying(operator: String) -> Holder {
    let command = "quorate apply".to_owned();
    Holder { id: "other".to_owned(), operator, command, since_ms: now_ms(), ..Holder::default() }
}

fn database_on(node: &str) -> VictimFacts {
    let victim = Victim {
        workload: "StatefulSet shop/db".to_owned(),
        node: node.to_owned(),
        pods: vec!["shop/db-0".to_owned()],
        replicas: Some(Replicas { ready: 0, desired: 1 }),
        recovery: Recovery::LocalVolume,
        is_released: false,
    };
    VictimFacts { victims: vec![victim], is_complete: true }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Chromium: make web-test"]
#[expect(clippy::print_stdout, reason = "it passes on the output of the script")]
async fn script_succeeds_in_chromium() {
    let script = std::env::var("WEB_SCRIPT").unwrap_or_else(|_| "check".to_owned());
    let mut command = Command::new(root().join("tests/web/run"));
    command.arg(script).stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true);
    let (mut child, mut stage) = (command.spawn().unwrap(), Stage::start());
    let mut input = child.stdin.take().unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
    while let Some(line) = lines.next_line().await.unwrap() {
        match line.strip_prefix(DIRECTION) {
            Some(direction) => {
                let answer = direct(&mut stage, direction) + "\n";
                input.write_all(answer.as_bytes()).await.unwrap();
            }
            None => println!("{line}"),
        }
    }
    assert!(child.wait().await.unwrap().success());
}
