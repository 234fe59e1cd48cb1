//! Writes the result folder of an experiment.
//!
//! ```text
//! <out>/latest                                  → the newest result
//! <out>/<plan>-<backend>-<UTC yyyymmdd-hhmmss>/
//!     records.jsonl                             manifest, then every record
//!     plan.toml                                 the plan as it was given
//!     master.log                                log of the master, for people
//!     nodes/<name>.log                          output of each node, for people
//!     discarded.jsonl                           records of attempts that were repeated, if there were any
//!     inputs/<name>.<life>.rec                  inputs of each node, if they were recorded
//! ```

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Seek as _, SeekFrom, Write as _};
use std::path::{Path, PathBuf};

use gossip_records::clock;
pub use gossip_records::folder::StoreError;
use gossip_records::folder::{self, RECORDS};
use gossip_records::folder::{REPORT_STEM, remove_report};
use gossip_records::manifest::Manifest;
use gossip_records::record::{Line, MASTER, Record, RecordBody};
use gossip_records::write::Writer;

/// The name of the file that receives the records of an incomplete run when that run is repeated.
const DISCARDED_FILE: &str = "discarded.jsonl";

/// Creates the folder of a result in `out`, with a subfolder for the nodes' logs, and points `latest` to it.
///
/// # Errors
/// [`StoreError`] if the folder cannot be created, which includes the case that it exists already.
pub fn create_folder(out: &Path, name: &str, plan_text: &str) -> Result<PathBuf, StoreError> {
    let folder = folder::create(out, name, plan_text)?;
    let nodes = folder.join("nodes");
    std::fs::create_dir(&nodes).map_err(|cause| StoreError { path: nodes, cause })?;
    Ok(folder)
}

/// Writes the records of one result.
#[derive(Debug)]
pub struct Store {
    path: PathBuf,
    writer: Writer,
    /// The index of the run that new records belong to.
    run: u32,
    /// The number of the master's next record. The master and each node number their records separately.
    next_number: u64,
}

impl Store {
    /// Creates `records.jsonl` in `folder`.
    ///
    /// # Errors
    /// [`StoreError`] if the file cannot be created.
    pub fn create(folder: &Path, manifest: &Manifest) -> Result<Self, StoreError> {
        let path = folder.join(RECORDS);
        let writer = Writer::create(&path, manifest).map_err(|cause| StoreError { path: path.clone(), cause })?;
        Ok(Self { path, writer, run: 0, next_number: 0 })
    }

    /// Reopens the records in `folder` to continue after the last complete run. Returns the store, and the indices of
    /// the complete runs. The records after the last complete run are moved to [`DISCARDED_FILE`], and a report of the
    /// unfinished result is removed.
    pub(crate) fn resume(folder: &Path) -> Result<(Self, BTreeSet<u32>), StoreError> {
        let path = folder.join(RECORDS);
        let open = || {
            let kept = KeptRecords::scan(&path)?;
            remove_report(folder, REPORT_STEM)?;
            discard_from(&path, kept.len)?;
            Ok((Writer::append(&path)?, kept))
        };
        let (writer, kept) = open().map_err(|cause| StoreError { path: path.clone(), cause })?;
        Ok((
            Self {
                path,
                writer,
                run: 0,
                next_number: kept.next_number,
            },
            kept.runs,
        ))
    }

    /// Moves the records after the last complete run to [`DISCARDED_FILE`].
    pub(crate) fn discard_incomplete_run(&mut self) -> Result<(), StoreError> {
        self.flush()?;
        let (store, _) = Self::resume(&self.path.with_file_name(""))?;
        *self = Self { run: self.run, ..store };
        Ok(())
    }

    /// Writes all records to the disk, so that they survive a failure of the machine.
    pub(crate) fn sync(&mut self) -> Result<(), StoreError> {
        self.flush()?;
        let synced = File::open(&self.path).and_then(|file| file.sync_data());
        synced.map_err(|cause| StoreError { path: self.path.clone(), cause })
    }

    /// Sets the index of the run that the following records belong to.
    pub(crate) fn begin_run(&mut self, run: u32) {
        self.run = run;
    }

    /// Writes a node's record. Returns false and writes nothing if the record was written before.
    ///
    /// # Errors
    /// [`StoreError`] if the file cannot be written.
    pub(crate) fn node_record(&mut self, node: &str, record: Record) -> Result<bool, StoreError> {
        self.write_line(&Line { run: self.run, node: node.to_owned(), record })
    }

    /// Writes a record of the master with the present time.
    ///
    /// # Errors
    /// [`StoreError`] if the file cannot be written.
    pub(crate) fn tell(&mut self, what: RecordBody) -> Result<(), StoreError> {
        self.tell_at(clock::now_ns(), what)
    }

    /// Writes a record of the master with the time `at_ns`.
    ///
    /// # Errors
    /// [`StoreError`] if the file cannot be written.
    pub(crate) fn tell_at(&mut self, at_ns: u64, what: RecordBody) -> Result<(), StoreError> {
        let record = Record { number: self.next_number, at_ns, what };
        self.next_number += 1;
        self.write_line(&Line { run: self.run, node: MASTER.to_owned(), record })?;
        Ok(())
    }

    /// Returns the number of the first record of `node` that is still missing.
    #[must_use]
    pub fn next(&self, node: &str) -> u64 {
        self.writer.next(node)
    }

    /// Notes that a node has restarted, so that its records are numbered from 0 again.
    pub fn restart(&mut self, node: &str) {
        self.writer.restart(node);
    }

    /// Writes all records to the file, so that they survive the end of this process.
    ///
    /// # Errors
    /// [`StoreError`] if the file cannot be written.
    pub fn flush(&mut self) -> Result<(), StoreError> {
        self.writer
            .flush()
            .map_err(|cause| StoreError { path: self.path.clone(), cause })
    }

    fn write_line(&mut self, line: &Line) -> Result<bool, StoreError> {
        self.writer
            .write(line)
            .map_err(|cause| StoreError { path: self.path.clone(), cause })
    }
}

/// The part of a record file that is kept when an experiment is resumed: everything up to the end of the last complete
/// run.
#[derive(Default)]
struct KeptRecords {
    /// The length of the part in bytes.
    len: u64,
    /// The indices of the complete runs.
    runs: BTreeSet<u32>,
    /// Number of the master's next record.
    next_number: u64,
}

impl KeptRecords {
    /// Scans the record file at `path`. Its first line, the manifest, is always kept.
    fn scan(path: &Path) -> io::Result<Self> {
        let mut input = BufReader::new(File::open(path)?);
        let mut line = Vec::new();
        let mut offset = input.read_until(b'\n', &mut line)? as u64;
        let mut kept = Self { len: offset, ..Self::default() };

        loop {
            line.clear();
            offset += input.read_until(b'\n', &mut line)? as u64;
            if line.last() != Some(&b'\n') {
                return Ok(kept);
            }

            if let Ok(Line { run, record, .. }) = serde_json::from_slice(&line)
                && record.what == (RecordBody::RunEnded { complete: true })
            {
                kept.len = offset;
                kept.next_number = record.number + 1;
                kept.runs.insert(run);
            }
        }
    }
}

/// Moves everything after `offset` from the record file to the end of [`DISCARDED_FILE`].
fn discard_from(path: &Path, offset: u64) -> io::Result<()> {
    let mut log = File::options().read(true).write(true).open(path)?;
    if log.metadata()?.len() > offset {
        let mut discarded = File::options()
            .create(true)
            .append(true)
            .open(path.with_file_name(DISCARDED_FILE))?;
        log.seek(SeekFrom::Start(offset))?;
        // Every line is written with a line break, even a last line that a killed master left incomplete.
        for line in BufReader::new(&log).split(b'\n') {
            let mut line = line?;
            line.push(b'\n');
            discarded.write_all(&line)?;
        }

        discarded.sync_data()?;
        log.set_len(offset)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use gossip_plan::{Backend, Plan};
    use gossip_records::circumstances::{Build, describe};

    use super::*;

    fn manifest() -> Manifest {
        let plan = Plan::parse("p", "name = \"p\"\n[cluster]\nsizes = [2]\n").expect("the plan is valid");
        let build = Build { commit: "unknown".to_owned(), ..Build::default() };
        describe(
            "p-local-x".to_owned(),
            &plan,
            Backend::Local,
            build,
            std::time::SystemTime::UNIX_EPOCH,
        )
    }

    #[test]
    fn a_folder_holds_plan_and_records_and_latest_points_to_the_newest() {
        let out = tempfile::tempdir().expect("a temporary folder");
        for name in ["p-local-1", "p-local-2"] {
            let folder = create_folder(out.path(), name, "name = \"p\"").expect("the folder is new");
            assert!(folder.join("nodes").is_dir());
            assert_eq!(
                fs::read_to_string(out.path().join("latest/plan.toml")).expect("a file"),
                "name = \"p\""
            );
            assert_eq!(
                fs::read_link(out.path().join("latest")).expect("a link"),
                Path::new(name)
            );
        }

        let again = create_folder(out.path(), "p-local-1", "");
        assert!(
            again.is_err_and(|error| error.to_string().contains("p-local-1")),
            "a result is never overwritten"
        );
    }

    #[test]
    fn what_was_flushed_is_read_back_in_order_and_without_repeats() {
        let out = tempfile::tempdir().expect("a temporary folder");
        let folder = create_folder(out.path(), "r", "").expect("the folder is new");
        let mut store = Store::create(&folder, &manifest()).expect("the file is new");
        let record = |number| Record { number, at_ns: 1, what: RecordBody::NodeStopped };

        store
            .tell(RecordBody::Warning { text: "w".to_owned() })
            .expect("written");
        assert!(store.node_record("n001", record(0)).expect("written"));
        assert!(
            !store.node_record("n001", record(0)).expect("written"),
            "a repeat is dropped"
        );
        assert_eq!(store.next("n001"), 1);

        store.restart("n001");
        store.begin_run(1);
        assert!(
            store.node_record("n001", record(0)).expect("written"),
            "a new life counts from 0"
        );
        store
            .tell_at(77, RecordBody::RunEnded { complete: true })
            .expect("written");
        store.flush().expect("flushed");

        let log = gossip_records::read::read(&folder.join("records.jsonl")).expect("the log is valid");
        assert_eq!(log.manifest, manifest_with(&log.manifest));
        let written: Vec<(u32, &str, u64)> = log
            .lines
            .iter()
            .map(|line| (line.run, line.node.as_str(), line.record.number))
            .collect();
        assert_eq!(
            written,
            [(0, MASTER, 0), (0, "n001", 0), (1, "n001", 0), (1, MASTER, 1)]
        );
        assert_eq!(log.lines[3].record.at_ns, 77);
    }

    /// Returns the test's manifest with the times and the load of `stored`.
    fn manifest_with(stored: &Manifest) -> Manifest {
        Manifest {
            started_ns: stored.started_ns,
            machine: stored.machine.clone(),
            ..manifest()
        }
    }
}
