//! Computes the hash of the records in an experiment's log, and assembles a log from runs that were produced
//! separately. The simulator and the merge of results use it.
//!
//! # The hash
//! The hash is the SHA-256 of the bytes of `records.jsonl` from its second line on, in hexadecimal. `tail -n +2
//! records.jsonl | sha256sum` computes the same value. The first line, the manifest, is not included, because it
//! differs between executions (date, machine, duration).

use std::fs::File;
use std::io::{self, BufRead, BufReader, BufWriter, Read, Seek, SeekFrom, Write};
use std::path::Path;

use gossip_plan::file;
use sha2::{Digest, Sha256};

use crate::manifest::Manifest;
use crate::read::LINE_LENGTH_MAX;
use crate::record::Line;

/// The number of spaces that are reserved at the end of the first line, for the values that are known only when the log
/// is complete: the hash and the cost of the simulation.
const RESERVED_BYTES: usize = 512;

/// Writes one record.
///
/// # Errors
/// If `out` cannot be written.
pub fn write_line(out: &mut impl Write, line: &Line) -> io::Result<()> {
    serde_json::to_writer(&mut *out, line)?;
    out.write_all(b"\n")
}

/// A log that is being assembled. Even if it is never finished, the file is a valid log, like that of an interrupted
/// experiment.
#[derive(Debug)]
pub struct Assembly {
    out: BufWriter<File>,
    /// The length of the first line in bytes, including the reserved space and the newline.
    first_line_len: usize,
    hash: Sha256,
    records: u64,
}

impl Assembly {
    /// Creates the file and writes the manifest, with space for the values that are still unknown.
    ///
    /// # Errors
    /// If the file exists already or cannot be written.
    pub fn create(path: &Path, manifest: &Manifest) -> io::Result<Self> {
        let mut first_line = serde_json::to_vec(manifest)?;
        first_line.resize(first_line.len() + RESERVED_BYTES, b' ');
        first_line.push(b'\n');

        let mut out = BufWriter::new(File::create_new(path)?);
        out.write_all(&first_line)?;
        out.flush()?;
        Ok(Self {
            out,
            first_line_len: first_line.len(),
            hash: Sha256::new(),
            records: 0,
        })
    }

    /// Appends records, which `lines` supplies as serialised lines, and adds them to the hash.
    ///
    /// # Errors
    /// If they cannot be read or the log cannot be written.
    pub fn append(&mut self, mut lines: impl Read) -> io::Result<()> {
        let mut buffer = vec![0; 1 << 18];
        loop {
            let chunk = match lines.read(&mut buffer) {
                Ok(0) => return self.out.flush(),
                Ok(len) => &buffer[..len],
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(error) => return Err(error),
            };

            self.hash.update(chunk);
            self.records += chunk.iter().filter(|byte| **byte == b'\n').count() as u64;
            self.out.write_all(chunk)?;
        }
    }

    /// Returns the number of records so far.
    #[must_use]
    pub fn records(&self) -> u64 {
        self.records
    }

    /// Returns the hash of the records so far.
    #[must_use]
    pub fn hash(&self) -> String {
        hex::encode(self.hash.clone().finalize())
    }

    /// Replaces the manifest with its final version, which is padded with spaces so that the records do not move.
    ///
    /// # Errors
    /// If it does not fit into the reserved space, or cannot be written.
    pub fn finish(mut self, manifest: &Manifest) -> io::Result<()> {
        let mut first_line = serde_json::to_vec(manifest)?;
        if first_line.len() >= self.first_line_len {
            return Err(io::Error::other(
                "the final manifest does not fit into the reserved space",
            ));
        }

        first_line.resize(self.first_line_len - 1, b' ');
        self.out.seek(SeekFrom::Start(0))?;
        self.out.write_all(&first_line)?;
        self.out.flush()
    }
}

/// Returns the hash and the number of the records in the log at `path`.
///
/// # Errors
/// Fails if the log cannot be read, or if its first line does not end with a newline.
pub fn hash_of(path: &Path) -> io::Result<(String, u64)> {
    let mut input = BufReader::with_capacity(1 << 18, file::open(path)?);
    let mut first_line = Vec::new();
    input
        .by_ref()
        .take(LINE_LENGTH_MAX as u64)
        .read_until(b'\n', &mut first_line)?;
    if first_line.last() != Some(&b'\n') {
        return Err(io::Error::new(
            io::ErrorKind::UnexpectedEof,
            "a log begins with its manifest, a line of its own",
        ));
    }

    let mut hash = Sha256::new();
    let mut records = 0;
    loop {
        let chunk = input.fill_buf()?;
        if chunk.is_empty() {
            return Ok((hex::encode(hash.finalize()), records));
        }

        hash.update(chunk);
        records += chunk.iter().filter(|byte| **byte == b'\n').count() as u64;
        let len = chunk.len();
        input.consume(len);
    }
}

#[cfg(test)]
mod tests {
    use gossip_plan::{Backend, Plan};

    use super::*;
    use crate::circumstances::{Build, describe};
    use crate::manifest::Simulation;
    use crate::record::{MASTER, Record, RecordBody};

    fn manifest() -> Manifest {
        let plan = Plan::parse("p", "name = \"p\"\n[cluster]\nsizes = [2]\n").expect("a plan");
        let build = Build { commit: "unknown".to_owned(), ..Build::default() };
        describe(
            "p-sim-x".to_owned(),
            &plan,
            Backend::Sim,
            build,
            std::time::SystemTime::UNIX_EPOCH,
        )
    }

    /// Returns three serialised records of the run with the given index.
    fn serialized_run(run: u32) -> Vec<u8> {
        let mut bytes = Vec::new();
        for number in 0..3 {
            let record = Record {
                number,
                at_ns: 5,
                what: RecordBody::RunEnded { complete: true },
            };
            write_line(&mut bytes, &Line { run, node: MASTER.to_owned(), record }).expect("memory holds it");
        }
        bytes
    }

    #[test]
    fn a_log_is_put_together_and_its_manifest_knows_the_end() {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let path = folder.path().join("records.jsonl");
        let mut log = Assembly::create(&path, &manifest()).expect("a new file");
        for index in 0..2 {
            log.append(&serialized_run(index)[..]).expect("written");
        }

        let unfinished = crate::read::read(&path).expect("a log at any time");
        assert_eq!((unfinished.lines.len(), &unfinished.manifest.trace_hash), (6, &None));

        let simulation = Simulation {
            records: 6,
            virtual_ns: u64::MAX,
            steps: u64::MAX,
            wall_ns: u64::MAX,
            threads: u32::MAX,
        };
        let whole = Manifest {
            trace_hash: Some(log.hash()),
            simulation: Some(simulation),
            ..manifest()
        };
        log.finish(&whole).expect("written");

        let finished = crate::read::read(&path).expect("a log");
        assert_eq!(finished.lines, unfinished.lines);
        assert_eq!(finished.manifest, whole);

        let (hash, records) = hash_of(&path).expect("a log");
        assert_eq!((Some(hash), records), (finished.manifest.trace_hash, 6));
    }

    #[test]
    fn the_hash_is_that_of_the_bytes_after_the_first_line() {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let path = folder.path().join("log");
        let hash = |text: &str| {
            std::fs::write(&path, text).expect("written");
            hash_of(&path)
        };

        // This is the SHA-256 of "abc", from FIPS 180-2, appendix B.1.
        let published = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
        assert_eq!(
            hash("{\"any\": \"manifest\"}   \nabc").expect("a log"),
            (published.to_owned(), 0)
        );
        assert_eq!(hash("other\nabc").expect("a log").0, published);
        assert_ne!(hash("other\nabc\n").expect("a log").0, published);
        assert!(hash("cut off").is_err());
    }
}
