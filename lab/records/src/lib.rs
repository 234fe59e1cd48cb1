//! The records of an experiment, and the messages between its master and its nodes.
//!
//! A log is a file of JSON Lines. Its first line is the [`manifest::Manifest`], every other line is a
//! [`record::Line`]. [`write::Writer`] writes a log, and [`read::read`] reads it. Only this crate knows the file format
//! and the names of the fields. No program parses logs that are meant for people.

#![forbid(unsafe_code)]

pub mod audience;
pub mod circumstances;
pub mod clock;
pub mod control;
pub mod folder;
#[cfg(feature = "tokio")]
pub mod lines;
pub mod manifest;
#[allow(missing_docs, reason = "only sibling crates use it")]
pub mod program;
pub mod read;
pub mod record;
pub mod sweep;
pub mod timeline;
pub mod token;
pub mod trace;
pub mod write;

/// The version, `major.minor`, of everything in this crate that is stored or sent. A reader refuses an unknown major
/// version and ignores unknown fields.
pub const SCHEMA: Version = Version { major: 1, minor: 7 };

/// A schema version.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Version {
    /// Raised if an old reader would misread new data.
    pub major: u32,
    /// Raised if something was added.
    pub minor: u32,
}

impl core::fmt::Display for Version {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        write!(f, "{}.{}", self.major, self.minor)
    }
}
