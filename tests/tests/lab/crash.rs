//! The crash matrix: each of its parts, and twelve points that a seed selects.

use quorate_tests::lab::Selection;

use crate::cluster::lab;
use crate::parts::{seed, selected};

#[test]
#[ignore = "needs the lab"]
fn points_of_a_seed_pass() {
    play(Selection::in_turn(seed().try_into().unwrap()));
}

#[test]
#[ignore = "two hours: make crash-matrix"]
fn part_of_the_matrix_passes() {
    let names = Selection::all().names();
    let name = selected(names.into_iter().map(|name| (name, name.to_owned())));
    play(Selection::named(&[name]).unwrap());
}

fn play(selection: Selection) {
    let points = selection.points();
    println!("{}", points.join("\n"));
    // Only the table at the end is for the runner, so that it begins with its headings.
    let table = selection.play(&lab(), &mut |line| println!("  {line}"));
    println!("{table}");
    assert_eq!((table.rows.len(), table.failed()), (points.len(), 0), "see the table");
}
