//! The crash matrix: each of its parts, and twelve points that a seed selects.

use quorate_tests::lab::{SECOND, STRIKES, Selection, Table};

use crate::cluster::{Cluster, lab};
use crate::parts::{seed, selected};

#[test]
#[ignore = "needs the lab"]
fn points_of_a_seed_pass() {
    play(Selection::in_turn(seed().try_into().unwrap()));
}

#[test]
#[ignore = "two hours: make crash-matrix"]
fn part_of_the_matrix_passes() {
    play(selected(Selection::journeys()));
}

#[test]
#[ignore = "needs the lab"]
fn join_completes_after_a_strike() {
    let strike = selected(STRIKES.iter().copied());
    let cluster = Cluster::saved_of(SECOND, &["cp-3"], &[]);
    let table = Table { rows: vec![strike(&cluster.lab, &mut |line| println!("  {line}"))] };
    println!("{table}");
    assert_eq!(table.failed(), 0, "see the table");
}

fn play(selection: Selection) {
    let points = selection.points();
    println!("{}", points.join("\n"));
    // Only the table at the end is for the runner, so that it begins with its headings.
    let table = selection.play(&lab(), &mut |line| println!("  {line}"));
    println!("{table}");
    assert_eq!((table.rows.len(), table.failed()), (points.len(), 0), "see the table");
}
