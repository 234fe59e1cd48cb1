//! Defines the data formats of the laboratory's gossip experiments: plans ([`plan`]), the circumstances of a run
//! ([`manifest`]), its records ([`record`]), and the messages between the nodes and the master, the program that
//! conducts an experiment ([`control`]).
//!
//! A log is a file of JSON Lines. Its first line is the [`manifest::Manifest`], every other line is a
//! [`record::Line`]. [`write::Writer`] writes a log, and [`read::read`] reads it. Only this crate knows the file format
//! and the names of the fields. No program parses logs that are meant for people.
//!
//! Among the other modules, `sweep` resumes and merges the parts of an experiment, and `trace` hashes the records of a
//! log. `token` lets the master and a node prove that they belong to the same run, `lines` reads the connection between
//! them, and `sheet` reads and writes the text formats of spreadsheets. `circumstances` gathers the machine, the build
//! and the time for the manifest, and `program` has the lines that the laboratory exchanges with a user's program.

#![forbid(unsafe_code)]

pub mod audience;
pub mod circumstances;
pub mod clock;
pub mod control;
pub mod file;
pub mod folder;
#[cfg(feature = "tokio")]
pub mod lines;
pub mod manifest;
pub mod plan;
#[allow(missing_docs, reason = "only sibling crates use it")]
pub mod program;
pub mod read;
pub mod record;
pub mod sheet;
pub mod sweep;
pub mod token;
pub mod trace;
pub mod write;

pub use gossip_core::protocol;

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
