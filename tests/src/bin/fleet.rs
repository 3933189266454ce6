//! Benchmarks of the real `quorate` with many agents in this process. Each prints a table.
//!
//! `fleet PROGRAM growth 50,500,5000`: the cost of commands for clusters of these sizes. It needs
//! three file descriptors for each node.
//!
//! `fleet PROGRAM compare 5000`: the cost of `status`, `plan` and a new worker over their baselines.
//!
//! `fleet PROGRAM waves`: kube-proxy is replaced on 103 nodes.
//!
//! `fleet PROGRAM rollout`: 100 workers reboot, ten at a time, and their pods take 10 s to end.
#![expect(clippy::print_stdout, reason = "prints its result")]

use std::collections::BTreeMap;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use futures_util::future::join_all;
use quorate_tests::fleet::daemons::Daemons;
use quorate_tests::fleet::tenants::Tenants;
use quorate_tests::fleet::{Cost, FIRST, Fleet, NEXT_MINOR, handshakes};

const ROUNDS: u16 = 3;

#[tokio::main]
async fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    match Vec::from_iter(args.iter().map(String::as_str)).as_slice() {
        [program, "growth", sizes] => {
            println!(
                "| nodes | command | processor, s | peak, MiB | took, s |\n|---|---|---|---|---|"
            );
            for nodes in sizes.split(',') {
                growth(Path::new(program), nodes.parse().unwrap()).await;
            }
            ExitCode::SUCCESS
        }
        [program, "compare", sizes] => {
            for nodes in sizes.split(',') {
                compare(Path::new(program), nodes.parse().unwrap()).await;
            }
            ExitCode::SUCCESS
        }
        [program, "waves"] => waves(Path::new(program)).await,
        [handshakes::COMMAND] => {
            handshakes::make_all().await;
            ExitCode::SUCCESS
        }
        [program, "rollout"] => rollout(Path::new(program)).await,
        _ => {
            println!("usage: fleet PROGRAM growth NODES,... | compare NODES,... | waves | rollout");
            ExitCode::from(2)
        }
    }
}

async fn growth(program: &Path, nodes: u16) {
    let fleet = Fleet::of(program, nodes).await;
    let rounds = |what: &str, costs: &[Cost]| {
        let processor = spread(costs.iter().map(|it| it.processor.as_secs_f64()), 2);
        let peak = spread(costs.iter().map(|it| it.peak_mib), 0);
        let took = spread(costs.iter().map(|it| it.took.as_secs_f64()), 1);
        println!("| {nodes} | {what} | {processor} | {peak} | {took} |");
    };
    let row = |what: &str, cost: &Cost| rounds(what, std::slice::from_ref(cost));
    row("apply, bare nodes", &fleet.quorate(0, "apply").await);
    for (what, command) in
        [("status", "status"), ("plan", "plan"), ("apply, nothing to do", "apply")]
    {
        let mut costs = Vec::new();
        for _ in 0..ROUNDS {
            costs.push(fleet.quorate(0, command).await);
        }
        let mut lines = costs.iter().flat_map(|cost| cost.output.lines());
        assert_eq!(lines.find(|line| line.contains("unreachable")), None, "{command}");
        rounds(what, &costs);
    }
    let tenth = || fleet.machines.iter().skip(5).step_by(10);
    tenth().for_each(|machine| machine.set_silent(true));
    row("status, a tenth silent", &fleet.quorate(0, "status").await);
    row("plan, a tenth silent", &fleet.quorate(0, "plan").await);
    tenth().for_each(|machine| machine.set_silent(false));
    row("maintain --all", &fleet.quorate(0, "node maintain --all --reboot --yes").await);
    fleet.edit(FIRST, NEXT_MINOR);
    row("upgrade", &fleet.quorate(0, "upgrade --yes").await);
}

async fn compare(program: &Path, nodes: u16) {
    let mut fleet = Fleet::of(program, nodes - ROUNDS).await;
    fleet.quorate(0, "apply").await;
    // Each cost with its ratio.
    let mut rows: BTreeMap<&str, Vec<(Cost, f64)>> = BTreeMap::new();
    let mut note = |row: &'static str, cost: &Cost, baseline: &Cost| {
        assert!(!cost.output.contains("unreachable"), "{row}: {}", cost.output);
        println!("{row}: {:.2} s, {:.0} MiB", cost.processor.as_secs_f64(), cost.peak_mib);
        let ratio = cost.processor.div_duration_f64(baseline.processor);
        rows.entry(row).or_default().push((cost.clone(), ratio));
    };
    for _ in 0..ROUNDS {
        let handshakes = handshakes::cost(&fleet).await;
        note("handshakes", &handshakes, &handshakes);
        note("status", &fleet.quorate(0, "status").await, &handshakes);
        let plan = fleet.quorate(0, "plan").await;
        note("plan", &plan, &handshakes);
        let before = fleet.writes_of_workers();
        fleet.grow(1).await;
        note("a new worker", &fleet.quorate(0, "apply --yes").await, &plan);
        let writes = before.into_iter().zip(fleet.writes_of_workers());
        let written = writes.filter(|(before, after)| before != after).count();
        assert_eq!(written, 0, "a new worker has to leave the others alone");
    }
    println!("| command | processor, s | ratio | peak, MiB | took, s |\n|---|---|---|---|---|");
    for (row, costs) in rows {
        let processor = spread(costs.iter().map(|(cost, _)| cost.processor.as_secs_f64()), 1);
        let ratio = spread(costs.iter().map(|(_, ratio)| *ratio), 2);
        let peak = spread(costs.iter().map(|(cost, _)| cost.peak_mib), 0);
        let took = spread(costs.iter().map(|(cost, _)| cost.took.as_secs_f64()), 1);
        println!("| {row} | {processor} | {ratio} | {peak} | {took} |");
    }
}

/// All rounds run at the same time, each with a fleet of its own, because they only wait.
async fn waves(program: &Path) -> ExitCode {
    let rounds = join_all((0..ROUNDS).map(|_| new_kube_proxy(program))).await;
    let mut is_paced = true;
    for (took_s, daemons) in &rounds {
        let sizes = Vec::from_iter(daemons.waves.iter().map(Vec::len));
        println!("{took_s:.0} s, waves of {sizes:?} nodes");
        is_paced &= sizes == [&[1; 3][..], &[10; 10]].concat() && daemons.most_zones() == 1;
    }
    println!("seconds: median {}", spread(rounds.iter().map(|(took_s, _)| *took_s), 0));
    ExitCode::from(u8::from(!is_paced))
}

async fn new_kube_proxy(program: &Path) -> (f64, Daemons) {
    let fleet = Fleet::of(program, 103).await;
    fleet.quorate(0, "apply").await;
    let mut daemons = Daemons::outdated(&fleet, Duration::from_secs(2));
    let cost = tokio::select! {
        cost = fleet.quorate(0, "apply") => cost,
        never = daemons.run() => match never {},
    };
    (cost.took.as_secs_f64(), daemons)
}

/// Returns the median, and the range if there are several values.
fn spread(values: impl Iterator<Item = f64>, digits: usize) -> String {
    let mut values = Vec::from_iter(values);
    values.sort_by(f64::total_cmp);
    let median = values.get(values.len() / 2).unwrap();
    match values.as_slice() {
        [least, .., most] => format!("{median:.digits$} ({least:.digits$} to {most:.digits$})"),
        _ => format!("{median:.digits$}"),
    }
}

async fn rollout(program: &Path) -> ExitCode {
    const GRACE: Duration = Duration::from_secs(10);
    let fleet = Fleet::of(program, 103).await;
    fleet.edit("maxUnavailable: 10%", "maxUnavailable: 10");
    fleet.quorate(0, "apply").await;
    let workers = Vec::from_iter(fleet.machines.iter().skip(3).map(|it| it.name.as_str()));
    let mut tenants = Tenants::on(workers.iter().copied(), &fleet.cluster, GRACE, 10);
    let command = format!("node maintain {} --reboot --yes", workers.join(" "));
    let cost = tokio::select! {
        cost = fleet.quorate(0, &command) => cost,
        never = tenants.run() => match never {},
    };
    println!("{}", fleet.quorate(0, "runs show --timeline run.svg").await.output);
    let Tenants { evicted, most_ending, most_cordoned, most_zones, .. } = tenants;
    println!("{evicted} pods were evicted; at most {most_ending} ended at the same time");
    println!("at most {most_cordoned} nodes of {most_zones} zone were cordoned at the same time");
    let ratio = cost.took.div_duration_f64(10 * GRACE);
    println!("{:.1} s, {ratio:.2} times the ideal", cost.took.as_secs_f64());
    ExitCode::from(u8::from(ratio > 1.25 || evicted != 100 || most_cordoned > 10 || most_zones > 1))
}
