//! Artifacts, and files that travel between the command line and hosts.
