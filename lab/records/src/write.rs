//! Writes the log of an experiment line by line: first the manifest, then the records. A node sends records again after
//! a lost connection, so the writer drops duplicates. Record numbers start from 0 in each life of a node.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::path::Path;

use crate::manifest::Manifest;
use crate::record::Line;

/// Writes one log.
#[derive(Debug)]
pub struct Writer<W: Write = BufWriter<File>> {
    out: W,
    /// For each node, the lowest record number that is not a duplicate.
    next_numbers: BTreeMap<String, u64>,
    /// The number of records written.
    lines_written: u64,
}

impl Writer {
    /// Creates the file and writes the manifest as its first line.
    ///
    /// # Errors
    /// If the file exists already or cannot be written.
    pub fn create(path: &Path, manifest: &Manifest) -> io::Result<Self> {
        Self::new(BufWriter::new(File::create_new(path)?), manifest)
    }

    /// Opens an existing log to append to it. The log must end with a complete line. Every node is assumed to begin a
    /// new life.
    ///
    /// # Errors
    /// If the file cannot be opened.
    pub fn append(path: &Path) -> io::Result<Self> {
        Ok(Self {
            out: BufWriter::new(File::options().append(true).open(path)?),
            next_numbers: BTreeMap::new(),
            lines_written: 0,
        })
    }
}

impl<W: Write> Writer<W> {
    /// Writes the manifest to `out` as its first line.
    ///
    /// # Errors
    /// If `out` cannot be written.
    pub fn new(out: W, manifest: &Manifest) -> io::Result<Self> {
        let mut writer = Self {
            out,
            next_numbers: BTreeMap::new(),
            lines_written: 0,
        };
        writer.write_json_line(manifest)?;
        writer.flush()?;
        Ok(writer)
    }

    /// Writes one record and returns true. Returns false and writes nothing if the record is a duplicate, which means
    /// that the node has already had this or a higher number in its current life.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn write(&mut self, line: &Line) -> io::Result<bool> {
        let next = self.next_numbers.entry(line.node.clone()).or_default();
        if line.record.number < *next {
            return Ok(false);
        }

        *next = line.record.number.saturating_add(1);
        self.write_json_line(line)?;
        self.lines_written += 1;
        Ok(true)
    }

    /// Begins a new life of a node, whose records count from 0 again.
    pub fn restart(&mut self, node: &str) {
        self.next_numbers.remove(node);
    }

    /// Returns the lowest number that the next record of `node` can have.
    #[must_use]
    pub fn next(&self, node: &str) -> u64 {
        self.next_numbers.get(node).copied().unwrap_or(0)
    }

    /// Returns the number of records written so far.
    #[must_use]
    pub fn lines(&self) -> u64 {
        self.lines_written
    }

    /// Passes all buffered lines to the operating system, so that they survive if this process is killed.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }

    /// Writes a value as one line of JSON.
    fn write_json_line(&mut self, value: &impl serde::Serialize) -> io::Result<()> {
        serde_json::to_writer(&mut self.out, value)?;
        self.out.write_all(b"\n")
    }
}
