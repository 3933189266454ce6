//! Contexts: named clusters of one user.
