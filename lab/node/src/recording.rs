//! Writes the *recording* of a node: a file with all inputs of its protocol, from which `gossip-sim inputs` can replay
//! one life of the node.
//!
//! Recorded data are written to the file within `FLUSH_INTERVAL`, and from then on survive however the process ends.
//! After a panic, a panic hook writes the data that are still buffered.

use std::fs::{File, OpenOptions};
use std::io::{self, Read as _, Write};
use std::net::SocketAddr;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use gossip_core::Instant;
use gossip_core::recording::{Birth, MAGIC, Reader, Recording};
use gossip_core::typed::TypedError;
use gossip_node::Step;
use gossip_records::clock::boot_id;
use tracing::{info, warn};

/// The maximum time for which recorded data stay buffered.
pub(crate) const FLUSH_INTERVAL: Duration = Duration::from_millis(250);

/// The number of buffered bytes at which they are written without waiting for the interval.
const BUFFERED_BYTES_MAX: usize = 64 << 10;

/// The limit on the number of recordings of one node in one folder. It is far above the number of restarts in any
/// experiment.
const LIVES_MAX: u32 = 100_000;

/// A recording that is being written to a file.
#[derive(Debug)]
pub(crate) struct RecordingFile {
    /// `None` before the node starts, and after the end of the recording.
    recording: Option<Recording>,
    file: File,
    path: PathBuf,
    /// Name of the node.
    node_name: String,
    /// The maximum size of the recording, in bytes.
    bytes_max: u64,
    /// Time of the next write.
    next_flush: Instant,
}

impl RecordingFile {
    /// Creates the file `path` for a recording of at most `max` bytes, which replaces an older recording. If `path` is
    /// a folder, the recording goes to a new file `<name>.<life>.rec` in it, with the first free number from 1 on. Only
    /// the file's owner can read it.
    ///
    /// # Errors
    /// Returns an error if the file cannot be created, or if another node is recording into it.
    pub(crate) fn create(path: &Path, name: &str, max: u64) -> io::Result<Self> {
        if path.exists() && !path.is_file() && !path.is_dir() {
            return Err(io::Error::other("this is a pipe or a device, not a file"));
        }

        let (file, path) = if path.is_dir() {
            create_numbered(path, name)?
        } else {
            open_and_lock(path)?
        };
        info!(file = %path.display(), "recording all inputs");
        Ok(Self {
            recording: None,
            file,
            path,
            node_name: name.to_owned(),
            bytes_max: max,
            next_flush: Instant::ZERO,
        })
    }

    /// Records a step of the agent's driver. The datagrams that the node sends are recorded separately, by
    /// [`transmit`](Self::transmit).
    pub(crate) fn observe(&mut self, at: Instant, step: &Step<'_>) {
        match step {
            Step::Start { config, setup, snapshot, .. } => {
                // An older recording in the file is discarded only now that the node has really started.
                if let Err(error) = self.file.set_len(0) {
                    return self.abort_recording(error);
                }

                let snapshot = snapshot.map(|(bytes, ago)| (bytes.to_vec(), ago));
                let labels = self.labels(setup.local);
                // The *birth* is the head of a recording: all that is needed to create the same node again.
                let birth = Birth { labels, snapshot, ..Birth::new(at, config, setup) };
                match Recording::new(self.bytes_max, &birth) {
                    Ok(recording) => self.recording = Some(recording),
                    Err(error) => self.abort_recording(error),
                }
                self.flush_now(at);
            }

            Step::Input(input) => self.record(|recording| recording.input(at, input)),
            Step::Request(request) => self.record(|recording| recording.request(at, request)),
            Step::Result(result) => self.record(|recording| {
                recording.outputs().result(result);
                Ok(())
            }),
            Step::Event(event) => self.record(|recording| {
                recording.outputs().event(event);
                Ok(())
            }),
            // The driver has pulled all outputs that the node had ready.
            Step::Drained => self.record(|recording| recording.pulled(at)),

            Step::End { .. } => {
                self.record(|recording| {
                    recording.end();
                    Ok(())
                });
                self.flush_now(at);
            }
            _ => {}
        }
    }

    /// Records a datagram that the node sends.
    pub(crate) fn transmit(&mut self, to: SocketAddr, bytes: &[u8]) {
        self.record(|recording| {
            recording.outputs().transmit(&to, bytes);
            Ok(())
        });
    }

    /// Returns the time at which [`flush`](Self::flush) should next be called, or `None` if nothing is buffered.
    #[must_use]
    pub(crate) fn flush_due(&self) -> Option<Instant> {
        self.recording
            .as_ref()
            .filter(|recording| recording.waiting() > 0)
            .map(|_| self.next_flush)
    }

    /// Writes the buffered data if the flush interval has passed, or if `BUFFERED_BYTES_MAX` bytes are buffered.
    pub(crate) fn flush(&mut self, now: Instant) {
        let waiting = self.recording.as_ref().map_or(0, Recording::waiting);
        if waiting >= BUFFERED_BYTES_MAX || (waiting > 0 && now >= self.next_flush) {
            self.flush_now(now);
        }
    }

    /// Writes the buffered data at once.
    ///
    /// # Errors
    /// Returns an error if the file cannot be written.
    pub(crate) fn write(&mut self) -> io::Result<()> {
        let bytes = self.recording.as_mut().map_or_default(Recording::take);
        self.file.write_all(&bytes)
    }

    /// Writes the buffered data and restarts the flush interval. Ends the recording if the write fails or the recording
    /// is complete.
    fn flush_now(&mut self, now: Instant) {
        let written = self.write();
        self.next_flush = now + FLUSH_INTERVAL;
        if let Err(error) = written {
            self.abort_recording(error);
        } else if self.recording.take_if(|recording| recording.is_ended()).is_some() {
            info!(file = %self.path.display(), "the recording has ended");
        }
    }

    /// Applies `update` to the recording, if one is active. On an error it writes the data so far, and ends the
    /// recording.
    fn record(&mut self, update: impl FnOnce(&mut Recording) -> Result<(), TypedError>) {
        if let Some(Err(error)) = self.recording.as_mut().map(update) {
            let _ = self.write();
            self.abort_recording(error);
        }
    }

    /// Ends the recording with a warning. The node keeps running.
    fn abort_recording(&mut self, error: impl std::fmt::Display) {
        warn!(file = %self.path.display(), %error, "the recording ends");
        self.recording = None;
    }

    /// Returns the labels that describe the node at the beginning of the recording.
    fn labels(&self, addr: SocketAddr) -> Vec<(String, String)> {
        let labels = [
            ("name", self.node_name.clone()),
            ("addr", addr.to_string()),
            (
                "program",
                concat!("hearsay-node ", env!("CARGO_PKG_VERSION")).to_owned(),
            ),
            (
                "started",
                humantime::format_rfc3339_millis(SystemTime::now()).to_string(),
            ),
            ("boot_id", boot_id()),
        ];
        labels.map(|(name, value)| (name.to_owned(), value)).to_vec()
    }
}

/// Returns the options for writing a file that only its owner can access.
fn private_file_options() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.write(true).mode(0o600);
    options
}

/// Checks that a file is a valid recording by reading it to its end. Returns `None` if it is damaged, has another
/// version, or is not a recording.
fn check_readable(path: &Path) -> Option<()> {
    // The magic bytes are checked first, so that a large file of another kind is not loaded.
    let mut file = File::open(path).ok()?;
    let mut bytes = vec![0; MAGIC.len()];
    file.read_exact(&mut bytes).ok().filter(|()| bytes == MAGIC)?;

    file.read_to_end(&mut bytes).ok()?;
    let (_, mut reader) = Reader::new::<SocketAddr>(&bytes).ok()?;
    while reader.next_entry::<SocketAddr>().ok()?.is_some() {}
    Some(())
}

/// Opens and locks the file. An earlier recording stays in it until the node has started. A file that is not a valid
/// recording is set aside under another name.
fn open_and_lock(path: &Path) -> io::Result<(File, PathBuf)> {
    if File::open(path).is_ok_and(|file| matches!(file.try_lock(), Err(std::fs::TryLockError::WouldBlock))) {
        return Err(io::Error::other(
            "another node records into this file: name another one",
        ));
    }

    if path.metadata().is_ok_and(|file| file.is_file() && file.len() > 0) && check_readable(path).is_none() {
        let set_aside_path = gossip_node::set_aside(&path.canonicalize()?)?;
        warn!(
            "{} is not a valid recording of this version: set aside as {}",
            path.display(),
            set_aside_path.display()
        );
    }

    let file = private_file_options().create(true).truncate(false).open(path)?;
    // The error is ignored, because some shared file systems do not support locks.
    let _ = file.try_lock();
    Ok((file, path.to_owned()))
}

/// Creates the file `<name>.<life>.rec` in `folder`, with the first free number as `life`.
fn create_numbered(folder: &Path, name: &str) -> io::Result<(File, PathBuf)> {
    // A node's name may contain any printable character, but a file's name must not contain a slash.
    let name: String = name.chars().map(|c| if c == '/' { '_' } else { c }).collect();

    for life in 1..LIVES_MAX {
        let path = folder.join(format!("{name}.{life}.rec"));
        match private_file_options().create_new(true).open(&path) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            result => return Ok((result?, path)),
        }
    }
    Err(io::Error::new(
        io::ErrorKind::AlreadyExists,
        "too many recordings of this node",
    ))
}

#[cfg(test)]
mod tests {
    use std::sync::{Mutex, MutexGuard, PoisonError};

    use gossip_core::Config;
    use gossip_core::raw::{Command, Input, Setup};
    use gossip_core::recording::Reader;
    use gossip_node::{DatagramDirection, Hook as _};

    use super::*;
    use crate::faults::Faults;
    use crate::laboratory::Laboratory;

    const LEAVE: Input<'_, SocketAddr> = Input::Command(Command::Leave);

    fn addr() -> SocketAddr {
        "127.0.0.1:7400".parse().unwrap()
    }

    /// Keeps the other tests from recording. A process has only one panic hook, so a test could replace the hook of
    /// another, and its panic would write the recordings of all.
    fn take_turn() -> MutexGuard<'static, ()> {
        static TURN: Mutex<()> = Mutex::new(());
        TURN.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the instrumentation of a node that has just started and records into `path`.
    fn start_recording(path: &Path, max: u64) -> io::Result<Laboratory> {
        let file = RecordingFile::create(path, "a/b", max)?;
        let mut laboratory = Laboratory::new(Faults::new(1, addr()), Some(file));
        let setup = Setup::zeroed(addr());
        let start = Step::Start {
            config: &Config::lan(),
            setup: &setup,
            snapshot: None,
            receive_buffer: 0,
        };
        laboratory.observe(Instant::from_millis(1), start);
        Ok(laboratory)
    }

    /// Returns the entries of a file as text.
    fn entries(path: &Path) -> Vec<String> {
        let bytes = std::fs::read(path).unwrap();
        let (_, mut reader) = Reader::new::<SocketAddr>(&bytes).unwrap();
        std::iter::from_fn(|| reader.next_entry::<SocketAddr>().unwrap())
            .map(|entry| format!("{entry:?}"))
            .collect()
    }

    #[test]
    fn every_life_in_a_folder_gets_a_file_of_its_own_that_others_cannot_read() {
        use std::os::unix::fs::PermissionsExt;
        let _turn = take_turn();
        let folder = tempfile::tempdir().unwrap();

        for life in 1..=3 {
            start_recording(folder.path(), 1 << 20).unwrap();
            let path = folder.path().join(format!("a_b.{life}.rec"));
            assert_eq!(std::fs::metadata(path).unwrap().permissions().mode() & 0o777, 0o600);
        }
        assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 3);

        assert!(start_recording(&folder.path().join("missing").join("file"), 1 << 20).is_err());
        assert!(start_recording(Path::new("/dev/null"), 1 << 20).is_err());
    }

    #[test]
    fn data_that_waited_long_enough_are_in_the_file_and_the_rest_after_the_end() {
        let _turn = take_turn();
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("file");
        let mut laboratory = start_recording(&path, 1 << 20).unwrap();
        let at = Instant::from_millis;
        assert_eq!(
            (laboratory.poll_timeout(), entries(&path).len()),
            (None, 0),
            "the birth does not wait"
        );

        // `release` flushes the recording if that is due. It returns the next delayed datagram, and there is none.
        laboratory.observe(at(2), Step::Input(&LEAVE));
        assert_eq!(laboratory.release(at(250)), None);
        assert_eq!((laboratory.poll_timeout(), entries(&path).len()), (Some(at(251)), 0));

        assert_eq!(laboratory.release(at(251)), None);
        assert_eq!((laboratory.poll_timeout(), entries(&path).len()), (None, 1));

        laboratory.intercept(at(252), DatagramDirection::Out, addr(), b"goodbye");
        laboratory.observe(at(252), Step::Drained);
        laboratory.observe(at(253), Step::Drained);
        laboratory.observe(at(254), Step::End { counters: &gossip_node::Counters::new() });

        let kinds: Vec<String> = entries(&path).iter().map(|entry| entry[..5].to_owned()).collect();
        assert_eq!(
            kinds,
            ["Input", "Outpu", "End {"],
            "a second time without outputs leaves no entry"
        );
    }

    #[test]
    fn a_recording_at_its_bound_ends_and_the_node_goes_on() {
        let _turn = take_turn();
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("file");
        let mut laboratory = start_recording(&path, 2_000).unwrap();

        for ms in 2..1_000 {
            laboratory.observe(Instant::from_millis(ms), Step::Input(&Input::Timeout));
            laboratory.release(Instant::from_millis(ms));
        }

        assert!(std::fs::metadata(&path).unwrap().len() <= 2_000);
        assert_eq!(entries(&path).last().unwrap(), "End { is_full: true }");

        start_recording(&folder.path().join("short"), 10).unwrap();
    }

    #[test]
    fn a_panic_writes_the_data_that_wait() {
        let _turn = take_turn();
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("file");
        let mut laboratory = start_recording(&path, 1 << 20).unwrap();

        laboratory.observe(Instant::from_millis(2), Step::Input(&Input::Timeout));
        assert_eq!(entries(&path).len(), 0);

        let unwound = std::panic::catch_unwind(|| panic!("of this test"));
        assert!(unwound.is_err());
        assert_eq!(entries(&path).len(), 1);
    }
}
