//! Takes a cluster down.
