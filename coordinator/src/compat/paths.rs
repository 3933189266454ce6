//! The public paths of 0.1.0 for modules that have moved.

pub use crate::run::{driver, engine};
