//! Reads the log of an experiment: a file of JSON Lines with the manifest in its first line and one record in every
//! other line. A log whose writer was killed in the middle of a line can still be read.

use std::io::{self, BufRead, BufReader, Read};
use std::path::Path;

use gossip_plan::file;
use serde::Deserialize;
use serde_json::value::RawValue;
use sha2::{Digest as _, Sha256};
use thiserror::Error;

use crate::manifest::Manifest;
use crate::record::Line;
use crate::{SCHEMA, Version};

/// The maximum length of a line, in bytes. It is far more than any record or manifest needs. A file with a longer line
/// is not a log, and the limit keeps such a file from being read into memory.
pub const LINE_LENGTH_MAX: usize = 128 << 20;

/// A log in memory.
#[derive(Debug, Clone, PartialEq)]
pub struct Log {
    /// The first line.
    pub manifest: Manifest,
    /// All other lines.
    pub lines: Vec<Line>,
    /// True if the last line is incomplete, because the writer was killed. That line is ignored.
    pub truncated: bool,
    /// Number of ignored records of an unknown kind. Only logs of a newer minor version have any.
    pub unknown: u64,
}

/// Reason why a log cannot be read.
#[derive(Debug, Error)]
pub enum ReadError {
    /// The file cannot be read.
    #[error("{file}: {cause}")]
    Io {
        /// The file.
        file: String,
        /// Cause.
        cause: std::io::Error,
    },
    /// The file has no manifest.
    #[error("{file}: a log begins with its manifest, this file is empty or was cut off in its first line")]
    Empty {
        /// The file.
        file: String,
    },
    /// The schema version of the log is not supported.
    #[error("{file}: schema {found}, this program reads {SCHEMA} and other minor versions of it")]
    Version {
        /// The file.
        file: String,
        /// Version found.
        found: Version,
    },
    /// The records or the plan do not have the hash that the manifest states.
    #[error("{file}: its records were cut or changed after it was finished: copy it again, or run the plan again")]
    Damaged {
        /// The file.
        file: String,
    },
    /// A line is invalid.
    #[error("{file}:{line}: {message}")]
    Line {
        /// The file.
        file: String,
        /// Line number, from 1.
        line: usize,
        /// The problem.
        message: String,
    },
}

/// The schema version of a manifest, which can be parsed even if the other fields have changed.
#[derive(Deserialize)]
struct SchemaOnly {
    schema: Version,
}

/// The fields that a record of any kind has.
#[derive(Deserialize)]
#[expect(dead_code, reason = "read only to see that it is there")]
struct CommonRecordFields {
    run: u32,
    node: String,
    number: u64,
    at_ns: u64,
    what: String,
}

/// Reads the log at `path`.
///
/// # Errors
/// Returns a [`ReadError`] if the log cannot be read or is invalid. An incomplete last line is not an error: see
/// [`Log::truncated`].
pub fn read(path: &Path) -> Result<Log, ReadError> {
    let file = path.display().to_string();
    let input = file::open(path).map_err(|cause| ReadError::Io { file: file.clone(), cause })?;
    read_from(&file, BufReader::new(input))
}

/// Reads a log from `input`. `file` is used only in error texts.
///
/// # Errors
/// See [`read`].
pub fn read_from(file: &str, input: impl BufRead) -> Result<Log, ReadError> {
    let mut lines = Vec::new();
    let Summary { manifest, truncated, unknown } = visit_from(file, input, &mut lines)?;
    Ok(Log { manifest, lines, truncated, unknown })
}

/// Receives the lines of a log one by one, so that a long log need not be in memory.
pub trait Visit {
    /// Receives the next line after the manifest.
    fn line(&mut self, line: Line);
}

impl Visit for Vec<Line> {
    fn line(&mut self, line: Line) {
        self.push(line);
    }
}

/// The information about a log that remains after its records have been passed to a visitor.
#[derive(Debug, Clone, PartialEq)]
pub struct Summary {
    /// The first line.
    pub manifest: Manifest,
    /// See [`Log::truncated`].
    pub truncated: bool,
    /// See [`Log::unknown`].
    pub unknown: u64,
}

/// Reads only the manifest of the log at `path`.
///
/// # Errors
/// [`ReadError`].
pub fn manifest_of(path: &Path) -> Result<Manifest, ReadError> {
    let file = path.display().to_string();
    let input = file::open(path).map_err(|cause| ReadError::Io { file: file.clone(), cause })?;
    manifest_from(&file, BufReader::new(input))
}

/// Reads only the manifest of the log in `input`. `file` is used only in error texts.
///
/// # Errors
/// [`ReadError`].
pub fn manifest_from(file: &str, input: impl BufRead) -> Result<Manifest, ReadError> {
    LogLines { file, input, buffer: Vec::new() }.read_manifest()
}

/// Returns the SHA-256 of the plan exactly as the log stores it. [`Plan::sha256`](gossip_plan::Plan::sha256) gives
/// another hash if a key has been renamed since the log was written.
///
/// # Errors
/// Fails if the log cannot be read, or does not begin with a manifest.
pub fn stored_plan_sha256(log: &Path) -> io::Result<String> {
    #[derive(Deserialize)]
    struct PlanOnly {
        plan: Box<RawValue>,
    }

    let mut line = String::new();
    BufReader::new(file::open(log)?)
        .take(LINE_LENGTH_MAX as u64)
        .read_line(&mut line)?;
    let PlanOnly { plan } = serde_json::from_str(&line)?;
    Ok(hex::encode(Sha256::digest(plan.get())))
}

/// Passes the lines of the log at `path` to `visitor`.
///
/// # Errors
/// See [`read`].
pub fn visit(path: &Path, visitor: &mut impl Visit) -> Result<Summary, ReadError> {
    let file = path.display().to_string();
    let input = file::open(path).map_err(|cause| ReadError::Io { file: file.clone(), cause })?;
    visit_from(&file, BufReader::with_capacity(1 << 18, input), visitor)
}

/// Passes the lines of the log in `input` to `visitor`.
///
/// # Errors
/// See [`read`].
pub(crate) fn visit_from(file: &str, input: impl BufRead, visitor: &mut impl Visit) -> Result<Summary, ReadError> {
    let mut lines = LogLines { file, input, buffer: Vec::new() };
    let mut summary = Summary {
        manifest: lines.read_manifest()?,
        truncated: false,
        unknown: 0,
    };

    for number in 2.. {
        if !lines.read_next_line(number)? {
            summary.truncated = !lines.buffer.is_empty();
            break;
        }

        match serde_json::from_slice(&lines.buffer) {
            Ok(line) => visitor.line(line),
            // A newer minor version may have added kinds of records, which are counted and skipped.
            Err(_) if summary.manifest.schema.minor > SCHEMA.minor && has_record_fields(&lines.buffer) => {
                summary.unknown += 1;
            }
            Err(error) => {
                return Err(ReadError::Line {
                    file: file.to_owned(),
                    line: number,
                    message: error.to_string(),
                });
            }
        }
    }

    Ok(summary)
}

/// The lines of a file, each of bounded length.
struct LogLines<'a, R> {
    file: &'a str,
    input: R,
    buffer: Vec<u8>,
}

impl<R: BufRead> LogLines<'_, R> {
    /// Reads the first line and parses it as the manifest.
    fn read_manifest(&mut self) -> Result<Manifest, ReadError> {
        if !self.read_next_line(1)? {
            return Err(ReadError::Empty { file: self.file.to_owned() });
        }
        parse_manifest(self.file, &self.buffer)
    }

    /// Reads the next line into the buffer. `line` is its number, for errors. Returns false at the end of the file,
    /// where the buffer is empty or holds a last line without a newline.
    fn read_next_line(&mut self, line: usize) -> Result<bool, ReadError> {
        self.buffer.clear();
        self.input
            .by_ref()
            .take(LINE_LENGTH_MAX as u64)
            .read_until(b'\n', &mut self.buffer)
            .map_err(|cause| ReadError::Io { file: self.file.to_owned(), cause })?;

        let is_complete = self.buffer.last() == Some(&b'\n');
        if !is_complete && self.buffer.len() == LINE_LENGTH_MAX {
            let message = format!("a line of more than {LINE_LENGTH_MAX} bytes: this is not a log");
            return Err(ReadError::Line { file: self.file.to_owned(), line, message });
        }
        Ok(is_complete)
    }
}

/// Parses the first line. Its version is checked first, because another major version may have changed the other
/// fields.
fn parse_manifest(file: &str, line: &[u8]) -> Result<Manifest, ReadError> {
    let fail = |error: serde_json::Error| ReadError::Line {
        file: file.to_owned(),
        line: 1,
        message: format!("not a log's manifest: {error}"),
    };

    let found = serde_json::from_slice::<SchemaOnly>(line).map_err(fail)?.schema;
    if found.major != SCHEMA.major {
        return Err(ReadError::Version { file: file.to_owned(), found });
    }

    serde_json::from_slice(line).map_err(fail)
}

/// Returns true if a line has the fields that all records share, whatever its kind.
fn has_record_fields(line: &[u8]) -> bool {
    serde_json::from_slice::<CommonRecordFields>(line).is_ok()
}
