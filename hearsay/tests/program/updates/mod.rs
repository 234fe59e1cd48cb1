//! Updates of several hosts.
