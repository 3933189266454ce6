//! Commands on nodes, through the system's OpenSSH.
