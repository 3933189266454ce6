//! Upgrades the agents.
