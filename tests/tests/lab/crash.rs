//! Twelve points of the crash matrix, which are other ones for each commit.

use quorate_tests::lab::Selection;

use crate::cluster::lab;

#[test]
#[ignore = "needs the lab"]
fn crash_matrix_passes_in_turn() {
    // tests/lab/play sets it to the commit's hash.
    let turn = std::env::var("TURN").map_or(0, |turn| turn.parse().unwrap());
    let selection = Selection::in_turn(turn);
    let points = selection.points();
    println!("in turn, of the crash matrix:\n{}", points.join("\n"));
    let lab = lab();
    let table = selection.play(&lab, &mut |line| println!("{line}"));
    println!("{table}");
    assert_eq!((table.rows.len(), table.failed()), (points.len(), 0), "see the table");
}
