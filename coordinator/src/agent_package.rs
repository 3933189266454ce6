//! The packages of the agent that this machine has for nodes.
