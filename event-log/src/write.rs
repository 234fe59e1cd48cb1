//! Writes a log line by line.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::path::Path;

use crate::manifest::{ExtendedManifest, Manifest};
use crate::record::Line;

/// Writes one log.
#[derive(Debug)]
pub struct Writer<W: Write = BufWriter<File>> {
    out: W,
    /// Least number of the next record of each node.
    next: BTreeMap<String, u64>,
    lines: u64,
}

impl Writer {
    /// Creates the file and writes the manifest as its first line.
    ///
    /// # Errors
    /// If the file exists already or cannot be written.
    pub fn create(path: &Path, manifest: &Manifest) -> io::Result<Self> {
        Self::new(BufWriter::new(File::create_new(path)?), manifest)
    }

    /// Same as [`Self::create`], with the whole first line.
    ///
    /// # Errors
    /// If the file exists already or cannot be written.
    pub fn create_extended(path: &Path, manifest: &ExtendedManifest) -> io::Result<Self> {
        let mut writer = Self { out: BufWriter::new(File::create_new(path)?), next: BTreeMap::new(), lines: 0 };
        writer.put(manifest)?;
        writer.flush()?;
        Ok(writer)
    }

    /// Continues a log that ends with a complete line. All nodes begin a new life.
    ///
    /// # Errors
    /// If the file cannot be opened.
    pub fn append(path: &Path) -> io::Result<Self> {
        Ok(Self { out: BufWriter::new(File::options().append(true).open(path)?), next: BTreeMap::new(), lines: 0 })
    }
}

impl<W: Write> Writer<W> {
    /// Writes the manifest to `out` as its first line.
    ///
    /// # Errors
    /// If `out` cannot be written.
    pub fn new(out: W, manifest: &Manifest) -> io::Result<Self> {
        let mut writer = Self { out, next: BTreeMap::new(), lines: 0 };
        writer.put(manifest)?;
        writer.flush()?;
        Ok(writer)
    }

    /// Writes one record. Returns false, and writes nothing, if it was written before (same node, same life, same
    /// number).
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn write(&mut self, line: &Line) -> io::Result<bool> {
        let next = self.next.entry(line.node.clone()).or_default();
        if line.record.number < *next {
            return Ok(false);
        }
        *next = line.record.number.saturating_add(1);
        self.put(line)?;
        self.lines += 1;
        Ok(true)
    }

    /// Begins a new life of a node, whose records count from 0 again.
    pub fn restart(&mut self, node: &str) {
        self.next.remove(node);
    }

    /// Returns the least number that the next record of `node` can have.
    #[must_use]
    pub fn next(&self, node: &str) -> u64 {
        self.next.get(node).copied().unwrap_or(0)
    }

    /// Returns the number of records written so far.
    #[must_use]
    pub fn lines(&self) -> u64 {
        self.lines
    }

    /// Passes everything to the operating system, so that it survives the end of this process.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }

    fn put(&mut self, value: &impl serde::Serialize) -> io::Result<()> {
        serde_json::to_writer(&mut self.out, value)?;
        self.out.write_all(b"\n")
    }
}
