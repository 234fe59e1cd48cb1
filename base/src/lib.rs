//! Code that several crates of Hearsay share. It is internal, and may change with any release.
//!
//! It depends on no other crate of the workspace, and builds on Linux, macOS and Windows.

#![forbid(unsafe_code)]

pub mod atomic;
#[cfg(feature = "pem")]
pub mod pem;
pub mod stored;
pub mod terminal;
pub mod text;
