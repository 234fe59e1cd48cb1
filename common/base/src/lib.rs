//! Helpers that several crates of Hearsay share: atomic file replacement, the reading of text, certificates and stored
//! files, escaping for terminals, and the log lines that other processes read back. The crate is internal, and may
//! change with any release.
//!
//! It depends on no other crate of the workspace, and builds on Linux, macOS and Windows.

#![forbid(unsafe_code)]

pub mod aside;
pub mod atomic;
pub mod log_lines;
#[cfg(feature = "pem")]
pub mod pem;
pub mod stored;
pub mod terminal;
pub mod text;
