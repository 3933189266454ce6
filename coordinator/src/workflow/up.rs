//! From machines with SSH to a cluster.
