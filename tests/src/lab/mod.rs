//! Tests on the lab's real nodes: they run the real `quorate`, cause faults at chosen moments, and
//! measure interruptions of the cluster. The scripts in tests/lab create the nodes.

mod fault;
mod journey;
mod leaks;
mod matrix;
mod moment;
mod run;
mod site;
mod strikes;
mod table;
mod versions;
mod watch;

pub use fault::Fault;
pub use journey::{Journey, Stage};
pub use leaks::leaks;
pub use matrix::{SECOND, Selection};
pub use moment::Moment;
pub use run::{Run, RunEnd};
pub use site::{Lab, Nodes, edit, text};
pub use strikes::{STRIKES, Strike};
pub use table::{Row, Table};
pub use versions::{FIRST, NEXT_MINOR, NEXT_PATCH};
pub use watch::{Watch, Watcher};
