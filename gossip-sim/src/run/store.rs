//! Stores the log of a simulated experiment while its runs execute, so that an interrupted experiment can be resumed.
//!
//! The records of each finished run are appended to the log at once, so the log is readable at any time. A line in a
//! second file, the *journal*, then says where in the log those records are. When the experiment is resumed, everything
//! that the journal does not confirm is dropped. At the end the log is replaced by a copy in the order of the plan, and
//! the journal is removed.

use std::collections::BTreeMap;
use std::fs::{self, File, TryLockError};
use std::io::{self, BufRead as _, BufReader, Read, Seek as _, SeekFrom, Write as _};
use std::path::{Path, PathBuf};

use gossip_records::folder::RECORDS;
use gossip_records::manifest::{Manifest, Simulation};
use gossip_records::trace::Assembly;
use serde::{Deserialize, Serialize};

use super::RunDone;

/// Name of the journal in the folder of an unfinished result.
const JOURNAL_FILE: &str = "finished-runs.jsonl";
/// The temporary name of the final, sorted log while it is being written.
const SORTED_LOG_FILE: &str = "records.jsonl.sorted";

/// A line of the journal, which confirms that the records of one run are in the log.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
struct SavedRun {
    /// The index of the run within the plan.
    run: u32,
    /// The offset of the run's records in the log, in bytes.
    start: u64,
    len: u64,
    /// The checksum of the records. It detects records that did not reach the disk before a power failure.
    crc32: u32,
    /// The virtual time that the run took.
    virtual_ns: u64,
    /// The number of steps that the simulator executed for the run.
    steps: u64,
    /// The wall-clock time that the experiment had taken at the end of this run, including the time before any
    /// interruptions.
    wall_ns: u64,
}

/// The log and the journal of an unfinished result.
#[derive(Debug)]
pub(super) struct SweepStore {
    folder: PathBuf,
    log: File,
    /// The journal, which is locked for as long as this process works on the result.
    journal: File,
    /// The confirmed runs, by their index.
    saved: BTreeMap<u32, SavedRun>,
    /// The wall-clock time that earlier processes spent on this result.
    earlier_wall_ns: u64,
}

impl SweepStore {
    /// Creates the log and the journal of a new result.
    pub(super) fn create(folder: &Path, manifest: &Manifest) -> io::Result<Self> {
        let journal = lock_journal(folder)?;
        Assembly::create(&folder.join(RECORDS), manifest)?;
        Self::with_journal(folder, journal)
    }

    /// Opens an unfinished result, and drops everything after its last saved run.
    pub(super) fn open(folder: &Path) -> io::Result<Self> {
        if !folder.join(JOURNAL_FILE).exists() {
            let remedy = "copy it too, or create an empty one to discard all finished runs";
            return Err(io::Error::other(format!("{JOURNAL_FILE} is missing: {remedy}")));
        }
        Self::with_journal(folder, lock_journal(folder)?)
    }

    /// Opens the log, verifies it against the journal, and truncates both files after the last intact run.
    fn with_journal(folder: &Path, journal: File) -> io::Result<Self> {
        let log = File::options().read(true).append(true).open(folder.join(RECORDS))?;
        // The first line of the log is the manifest, and the records of the runs follow it.
        let mut log_end = BufReader::new(&log).skip_until(b'\n')? as u64;

        let mut text = Vec::new();
        (&journal).read_to_end(&mut text)?;

        let mut journal_end = 0;

        let mut saved = BTreeMap::new();
        let mut earlier_ns = 0;
        for line in text
            .split_inclusive(|&byte| byte == b'\n')
            .filter(|line| line.ends_with(b"\n"))
        {
            let Ok(run) = serde_json::from_slice::<SavedRun>(line) else {
                break;
            };
            if run.start != log_end
                || copy_with_checksum(read_records(&log, &run)?, &mut io::sink())? != (run.len, run.crc32)
            {
                break;
            }

            log_end += run.len;
            journal_end += line.len() as u64;
            earlier_ns = run.wall_ns;
            saved.insert(run.run, run);
        }

        journal.set_len(journal_end)?;
        log.set_len(log_end)?;
        Ok(Self {
            folder: folder.to_owned(),
            log,
            journal,
            saved,
            earlier_wall_ns: earlier_ns,
        })
    }

    /// Returns true if the run with this index has been saved.
    pub(super) fn is_saved(&self, run: u32) -> bool {
        self.saved.contains_key(&run)
    }

    /// Appends the records of a finished run to the log, and confirms them in the journal. `wall_ns` is the wall-clock
    /// time that this process has spent on the result so far.
    pub(super) fn save(&mut self, run: u32, records: &mut File, done: RunDone, wall_ns: u64) -> io::Result<()> {
        let start = self.log.metadata()?.len();
        let (len, crc32) = self.append(records)?;

        let saved = SavedRun {
            run,
            start,
            len,
            crc32,
            virtual_ns: done.virtual_time.as_nanos() as u64,
            steps: done.steps,
            wall_ns: self.earlier_wall_ns + wall_ns,
        };
        let line = format!("{}\n", serde_json::to_string(&saved)?);
        self.journal.write_all(line.as_bytes())?;
        self.saved.insert(run, saved);
        Ok(())
    }

    /// Appends records to the log without confirming them in the journal. Returns their length and checksum.
    pub(super) fn append(&mut self, records: &mut File) -> io::Result<(u64, u32)> {
        records.rewind()?;
        copy_with_checksum(records, &mut self.log)
    }

    /// Rewrites the log with the runs in the order of the plan, adds the hash and the totals to the manifest, and
    /// removes the journal.
    pub(super) fn finish(self, manifest: &mut Manifest, threads: u32, wall_ns: u64) -> io::Result<()> {
        let sorted = self.folder.join(SORTED_LOG_FILE);
        remove_if_exists(&sorted)?;
        let mut log = Assembly::create(&sorted, manifest)?;
        for run in self.saved.values() {
            log.append(read_records(&self.log, run)?)?;
        }

        manifest.trace_hash = Some(log.hash());
        manifest.simulation = Some(Simulation {
            records: log.records(),
            virtual_ns: self.saved.values().map(|run| run.virtual_ns).sum(),
            steps: self.saved.values().map(|run| run.steps).sum(),
            wall_ns: self.earlier_wall_ns + wall_ns,
            threads,
        });
        log.finish(manifest)?;

        hearsay_base::atomic::rename(&sorted, &self.folder.join(RECORDS))?;
        remove_journal(&self.folder)
    }
}

/// Removes the journal of a finished result.
pub(super) fn remove_journal(folder: &Path) -> io::Result<()> {
    remove_if_exists(&folder.join(JOURNAL_FILE))
}

/// Removes a file if it exists.
fn remove_if_exists(path: &Path) -> io::Result<()> {
    if path.exists() { fs::remove_file(path) } else { Ok(()) }
}

/// Opens or creates the journal, and locks it. Fails if another process holds the lock.
fn lock_journal(folder: &Path) -> io::Result<File> {
    let journal = File::options()
        .read(true)
        .append(true)
        .create(true)
        .open(folder.join(JOURNAL_FILE))?;
    match journal.try_lock() {
        Err(TryLockError::WouldBlock) => Err(io::Error::other(
            "another process works on this result: wait for it, or end it",
        )),
        // Other errors are ignored, because some shared file systems do not support locks.
        Ok(()) | Err(TryLockError::Error(_)) => Ok(journal),
    }
}

/// Returns a reader for the records of one run in the log.
fn read_records<'a>(mut log: &'a File, run: &SavedRun) -> io::Result<io::Take<&'a File>> {
    log.seek(SeekFrom::Start(run.start))?;
    Ok(log.take(run.len))
}

/// Copies all bytes of `from` to `to`, and returns their length and CRC-32.
fn copy_with_checksum(from: impl Read, to: &mut impl io::Write) -> io::Result<(u64, u32)> {
    let mut from = BufReader::with_capacity(1 << 18, from);
    let mut len = 0;
    let mut crc32 = crc32fast::Hasher::new();
    loop {
        let bytes = from.fill_buf()?;
        if bytes.is_empty() {
            return Ok((len, crc32.finalize()));
        }

        to.write_all(bytes)?;
        crc32.update(bytes);

        let count = bytes.len();
        len += count as u64;
        from.consume(count);
    }
}
