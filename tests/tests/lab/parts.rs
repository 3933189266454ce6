//! The contract with `tests/lab/run`, which starts a test once for each of its parts.

use std::env;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use crate::cluster::{Cluster, lab};

/// A part of a story, with its name in tests/lab/catalogue.toml.
pub(crate) type Part = (&'static str, fn(&Cluster));

/// Returns the part that `LAB_PART` names.
///
/// A test calls this before it touches the lab. Without such a part it prints all names and fails,
/// from which `tests/lab/run check` learns them.
pub(crate) fn selected<'a, T>(parts: impl IntoIterator<Item = (&'a str, T)>) -> T {
    let wanted = env::var("LAB_PART").unwrap_or_default();
    let (names, mut parts): (Vec<_>, Vec<_>) = parts.into_iter().unzip();
    let position = names.iter().position(|name| *name == wanted);
    if position.is_none() {
        names.iter().for_each(|name| println!("\npart: {name}"));
    }
    assert!(position.is_some(), "there is no part {wanted:?}: start this test with tests/lab/run");
    parts.swap_remove(position.unwrap())
}

/// Returns the number from which a test derives its random choices.
pub(crate) fn seed() -> u64 {
    env::var("LAB_SEED").unwrap().parse().unwrap()
}

impl Cluster {
    /// Returns the cluster that the previous part has left or, for the first part, starts one.
    pub(crate) fn continued(start: impl FnOnce() -> Self) -> Self {
        let left = Self { lab: lab() };
        if env::var_os("LAB_CONTINUES").is_some() && left.spec().exists() {
            return left;
        }
        timed(start)
    }
}

/// Starts a cluster, and prints the time for that, which the runner does not count for the part.
pub(crate) fn timed(start: impl FnOnce() -> Cluster) -> Cluster {
    // One cluster may be made from another, and is ready only at the end.
    static IS_STARTING: AtomicBool = AtomicBool::new(false);
    if IS_STARTING.swap(true, Ordering::Relaxed) {
        return start();
    }
    let began = Instant::now();
    let cluster = start();
    IS_STARTING.store(false, Ordering::Relaxed);
    println!("\ncluster ready after {} s", began.elapsed().as_secs());
    cluster
}

/// Prints rows of figures, which the runner collects, and checks that all have passed.
pub(crate) fn conclude(headings: &[&str], rows: &[(bool, String)]) {
    println!("\n| {} |\n{}|", headings.join(" | "), "|---".repeat(headings.len()));
    rows.iter().for_each(|(_, row)| println!("{row}"));
    let failed = rows.iter().filter(|(has_passed, _)| !has_passed);
    assert_eq!(Vec::from_iter(failed.map(|(_, row)| row)), [""; 0]);
}
