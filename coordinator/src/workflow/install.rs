//! Installs and enrols agents over SSH.
