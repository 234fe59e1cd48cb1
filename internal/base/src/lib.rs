//! Helpers that several crates of Hearsay share: atomic file replacement, the reading of text, certificates and stored
//! files, and escaping for terminals. The crate is internal, and may change with any release.
//!
//! It depends on no other crate of the workspace, and builds on Linux, macOS and Windows.

#![forbid(unsafe_code)]

pub mod atomic;
#[cfg(feature = "pem")]
pub mod pem;
pub mod stored;
pub mod terminal;
pub mod text;
