//! Invalid and hostile input, with the numbers of the list in README.md.

mod agent;
mod certificates;
mod coordinator;
mod enrolment;
mod protocol;
mod spec;
mod unclaimed;
