//! Stores what an update of packages has done to `/etc`, in one file that only the agent's user can read.
//!
//! The file begins with a line of JSON that has the `Progress`. Each entry of a snapshot follows as a line of JSON and
//! its content. The file is always replaced as a whole.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, BufWriter, ErrorKind, Read as _, Write};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, SystemTime};

use hearsay_base::atomic::AtomicFile;
use hearsay_control::model::report::DifferentFile;
use serde::{Deserialize, Serialize};

use super::daemons::{BootMoment, StartedDaemons};
use super::snapshot::{self, Entry, Snapshot};

/// The version of the file's format.
const FORMAT: u32 = 1;

/// The interval at which the file's modification time is renewed while the package manager runs.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);

/// The time after the last heartbeat within which a change still counts as the package manager's. That program outlives
/// a step that was killed, and a power failure loses the last heartbeats.
const HEARTBEAT_GRACE_SECONDS: i64 = 15;

#[derive(Debug, Default)]
pub(super) struct Journal {
    pub(super) progress: Progress,
    /// The entries before the installation. Once they were compared, only those of the changed paths remain.
    pub(super) before: Snapshot,
    /// The entries of the changed paths after the installation.
    pub(super) after: Snapshot,
    /// All entries at the start of the restore that is running, or was killed.
    pub(super) start: Snapshot,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Progress {
    /// False while the installation runs, or if it was killed.
    pub(super) is_compared: bool,
    /// The start of the restore that is running, or was killed.
    pub(super) restoring_since: Option<BootMoment>,
    /// True if a restore has set out to remove a package that may have configuration.
    pub(super) removes_configured: bool,
    /// True if the restore replaces a version that somebody has installed after the update.
    pub(super) has_later_versions: bool,
    /// The daemons that restores have started, and that may lack the restored configuration.
    pub(super) daemons: StartedDaemons,
    /// The result of the last restore.
    pub(super) different: Vec<DifferentFile>,
    /// True if a job has run during a transaction, so that nobody can tell its changes from those of the packages.
    #[serde(default)]
    pub(super) has_met_job: bool,
    /// The changes that the last restore should have undone, and has not.
    #[serde(default)]
    pub(super) unrestored: Vec<String>,
    /// The accounts and rights that restores have brought back.
    #[serde(default)]
    pub(super) brought_back: Vec<String>,
}

#[derive(Serialize, Deserialize)]
struct Header<P> {
    format: u32,
    progress: P,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Section {
    Before,
    After,
    Start,
}

/// The line before the content of an entry.
#[derive(Serialize, Deserialize)]
struct EntryLine<E> {
    section: Section,
    /// Unlike a `PathBuf`, this type can be saved even if it is not UTF-8.
    path: OsString,
    entry: E,
    length: u64,
}

impl Journal {
    /// Returns `None` if the file is missing.
    pub(super) fn read(file: &Path) -> io::Result<Option<Self>> {
        match File::open(file) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            opened => Self::decode(BufReader::new(opened?)).map(Some),
        }
    }

    /// Creates or replaces the file, atomically and durably.
    pub(super) fn write(&self, file: &Path) -> io::Result<()> {
        let draft = AtomicFile::new(file)?;
        self.encode(BufWriter::new(draft.file()))?;
        draft.commit()
    }

    /// Reduces the whole copy in `before` to the paths that the installation has changed. An entry that has changed
    /// after `ended_at` is recorded as unchanged by the installation, so that it counts as somebody's edit.
    pub(super) fn compare(&mut self, present: &Snapshot, ended_at: i64) {
        let changed = snapshot::differing_paths(&self.before, present);
        self.before.retain(|path, _| changed.contains(path));

        for path in changed {
            let after = match present.get(&path) {
                Some(entry) if entry.changed_at > ended_at => self.before.get(&path),
                entry => entry,
            };
            self.after.extend(after.map(|entry| (path, entry.clone())));
        }
        self.progress.is_compared = true;
    }

    fn encode(&self, mut writer: impl Write) -> io::Result<()> {
        serde_json::to_writer(&mut writer, &Header { format: FORMAT, progress: &self.progress })?;
        writeln!(writer)?;

        let sections = [
            (Section::Before, &self.before),
            (Section::After, &self.after),
            (Section::Start, &self.start),
        ];
        for (section, snapshot) in sections {
            for (path, entry) in snapshot {
                let length = entry.content.len() as u64;
                serde_json::to_writer(&mut writer, &EntryLine { section, path: path.into(), entry, length })?;
                writeln!(writer)?;
                writer.write_all(&entry.content)?;
            }
        }
        writer.flush()
    }

    fn decode(mut reader: impl BufRead) -> io::Result<Self> {
        let mut line = String::new();
        reader.read_line(&mut line)?;
        let header: Header<serde_json::Value> = serde_json::from_str(&line)?;
        if header.format > FORMAT {
            return Err(io::Error::other("a newer version of Hearsay wrote it"));
        }

        let mut journal = Self {
            progress: serde_json::from_value(header.progress)?,
            ..Self::default()
        };
        loop {
            line.clear();
            if reader.read_line(&mut line)? == 0 {
                return Ok(journal);
            }

            let EntryLine::<Entry> { section, path, mut entry, length } = serde_json::from_str(&line)?;
            if reader.by_ref().take(length).read_to_end(&mut entry.content)? as u64 != length {
                return Err(ErrorKind::UnexpectedEof.into());
            }
            let snapshot = match section {
                Section::Before => &mut journal.before,
                Section::After => &mut journal.after,
                Section::Start => &mut journal.start,
            };
            snapshot.insert(path.into(), entry);
        }
    }
}

/// Does some work, and meanwhile keeps renewing the modification time of the journal's file. If this process is killed,
/// that time tells the package manager's changes from the edits that people make later.
pub(super) fn with_heartbeat<T>(file: &Path, work: impl FnOnce() -> T) -> T {
    let (running, ended) = mpsc::channel::<()>();
    let beat = move || {
        while ended.recv_timeout(HEARTBEAT_INTERVAL) == Err(RecvTimeoutError::Timeout) {
            let _ = File::open(file).and_then(|file| file.set_modified(SystemTime::now()));
        }
    };

    std::thread::scope(|scope| {
        // Without the thread, more files count as edited after a kill. They are named, and none is lost.
        let _ = std::thread::Builder::new().spawn_scoped(scope, beat);
        let result = work();
        drop(running);
        result
    })
}

/// Returns the time by which the work of [`with_heartbeat`] had ended, in seconds since 1970.
pub(super) fn end_of_work(file: &Path) -> i64 {
    fs::metadata(file).map_or(i64::MAX, |metadata| metadata.mtime() + HEARTBEAT_GRACE_SECONDS)
}
