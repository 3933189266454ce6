//! Plays the crash matrix on the lab's nodes, and prints the table at the end:
//! `crash-matrix [--list] [--turn NUMBER | PART...]`. `--turn` selects 12 points, `--list` only
//! prints the points.
#![expect(clippy::print_stdout, reason = "prints its progress and result")]

use std::process::ExitCode;
use std::time::Instant;

use quorate_tests::lab::{Lab, Selection};

fn main() -> ExitCode {
    let mut args: Vec<String> = std::env::args().skip(1).collect();
    let list = args.first().is_some_and(|arg| arg == "--list");
    if list {
        args.remove(0);
    }
    let selection = match args.as_slice() {
        [] => Ok(Selection::all()),
        [option, number] if option == "--turn" => {
            number.parse().map(Selection::in_turn).map_err(|_invalid| number.as_str())
        }
        parts => Selection::named(parts),
    };
    let selection = match selection {
        Ok(selection) => selection,
        Err(unknown) => {
            let parts = Selection::all().names().join(" ");
            println!("{unknown} is not a part of the crash matrix; the parts are: {parts}");
            return ExitCode::from(2);
        }
    };
    if list {
        println!("{}", selection.points().join("\n"));
        return ExitCode::SUCCESS;
    }
    let lab = Lab::of_environment();
    if let Some(obstacle) = lab.obstacle() {
        println!("{obstacle}");
        return ExitCode::FAILURE;
    }
    let began = Instant::now();
    let mut report = |line: &str| println!("{:>6.1} s {line}", began.elapsed().as_secs_f64());
    let table = selection.play(&lab, &mut report);
    println!("\n{table}");
    ExitCode::from(u8::from(table.failed() > 0))
}
