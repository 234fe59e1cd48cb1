//! Stores the output of tasks as files in `logs/JOB/STAGE/` in the control server's data folder.
//!
//! A log is a sequence of files, called pieces. `h4.0` is the first piece of the host `h4`, and the number is the
//! offset of the piece's first byte. Only the first piece and the last two are kept, so that both the beginning and the
//! end of an endless log can be read. An empty log has no file.

use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};
use std::path::{Path, PathBuf};

use hearsay_control::model::job::{JobId, Task};

/// The size in bytes at which a piece is full, so that the next write starts a new piece.
const PIECE_BYTES: u64 = 8 << 20;

/// The largest offset that is accepted. The limit exists because the database stores signed integers.
const OFFSET_MAX: u64 = 1 << 62;

/// The log of one task.
#[derive(Debug, Clone)]
pub(crate) struct TaskLog {
    pub(crate) job: JobId,
    pub(crate) stage: u32,
    pub(crate) host: String,
    folder: PathBuf,
    /// The offsets at which the pieces start, in ascending order.
    pieces: Vec<u64>,
    /// The offset just past the last byte.
    end: u64,
}

/// A range of bytes that was read from a log.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct LogChunk {
    /// The offset of the first byte. If it exceeds the requested offset, the bytes in between are lost.
    pub(crate) offset: u64,
    /// The bytes, which are empty at or beyond the end of the log.
    pub(crate) data: Vec<u8>,
}

/// Returns the folder with the logs of a job.
fn job_folder(data: &Path, job: JobId) -> PathBuf {
    data.join("logs").join(job.to_string())
}

/// Deletes the logs of a job.
pub(crate) fn remove(data: &Path, job: JobId) -> io::Result<()> {
    match fs::remove_dir_all(job_folder(data, job)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

/// Renames any logs that already exist under the number of a new job to `JOB.replaced-N`. Returns their new path, or
/// `None` if there were none.
pub(crate) fn set_aside(data: &Path, job: JobId) -> io::Result<Option<PathBuf>> {
    let folder = job_folder(data, job);
    folder.exists().then(|| gossip_node::keep_replaced(&folder)).transpose()
}

/// Returns whether more than a tenth of the disk, or more than 1 GiB, is free. Also returns true if the free space
/// cannot be determined.
pub(crate) fn has_room(data: &Path) -> bool {
    let is_enough_free = |disk: rustix::fs::StatVfs| {
        disk.f_bavail > disk.f_blocks / 10 || disk.f_bavail.saturating_mul(disk.f_frsize) > 1 << 30
    };
    rustix::fs::statvfs(data).map_or(true, is_enough_free)
}

impl TaskLog {
    /// Returns the log of a task that has written nothing yet.
    pub(crate) fn empty(data: &Path, task: &Task) -> Self {
        let folder = job_folder(data, task.job).join(task.stage.to_string());
        Self {
            job: task.job,
            stage: task.stage,
            host: task.host.clone(),
            folder,
            pieces: Vec::new(),
            end: 0,
        }
    }

    /// Finds the log of a task.
    pub(crate) fn open(data: &Path, task: &Task) -> io::Result<Self> {
        Ok(Self::open_all(data, std::slice::from_ref(task))?.remove(0))
    }

    /// Finds the logs of several tasks of one stage, in the order of `tasks`. The stage's folder is listed only once.
    pub(crate) fn open_all(data: &Path, tasks: &[Task]) -> io::Result<Vec<Self>> {
        let mut logs: Vec<Self> = tasks.iter().map(|task| Self::empty(data, task)).collect();
        let files = match logs.first().map(|log| fs::read_dir(&log.folder)) {
            Some(Ok(files)) => files,
            Some(Err(error)) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => return Ok(logs),
        };

        let indices: BTreeMap<&str, usize> = tasks.iter().map(|task| task.host.as_str()).zip(0..).collect();
        for file in files {
            let name = file?.file_name();
            if let Some((host, offset)) = name.to_str().and_then(|name| name.rsplit_once('.'))
                && let Some(&index) = indices.get(host)
                && let Ok(offset) = offset.parse::<u64>()
            {
                logs[index].pieces.push(offset);
            }
        }

        for log in &mut logs {
            log.pieces.sort_unstable();
            if let Some(&last) = log.pieces.last() {
                log.end = last + fs::metadata(log.piece_path(last))?.len();
            }
        }

        Ok(logs)
    }

    /// Returns the path of the piece that starts at `offset`.
    fn piece_path(&self, offset: u64) -> PathBuf {
        self.folder.join(format!("{}.{offset}", self.host))
    }

    /// Returns the offset just past the last byte.
    pub(crate) fn end(&self) -> u64 {
        self.end
    }

    /// Appends the part of `data` that the log does not have yet. `offset` is the offset of the first byte of `data`.
    ///
    /// An offset beyond the end leaves a gap. It does so even if `data` is empty, which means that the host has lost
    /// the end of the output.
    pub(crate) fn append(&mut self, offset: u64, data: &[u8]) -> io::Result<()> {
        if offset > OFFSET_MAX {
            return Err(io::Error::new(
                io::ErrorKind::InvalidInput,
                format!("offset {offset} is impossible"),
            ));
        }

        let already_stored = usize::try_from(self.end.saturating_sub(offset)).unwrap_or(usize::MAX);
        let Some(new_data) = data
            .get(already_stored..)
            .filter(|new_data| !new_data.is_empty() || offset > self.end)
        else {
            return Ok(());
        };

        let start = offset.max(self.end);
        // A gap or a full piece starts a new piece.
        let continued_piece = self
            .pieces
            .last()
            .copied()
            .filter(|last| start == self.end && self.end - last < PIECE_BYTES);
        let is_new_piece = continued_piece.is_none();
        let piece = continued_piece.unwrap_or(start);
        if is_new_piece {
            fs::create_dir_all(&self.folder)?;
        }

        let mut file = OpenOptions::new()
            .append(true)
            .create(true)
            .open(self.piece_path(piece))?;
        if let Err(error) = file.write_all(new_data) {
            // Part of the data may have been written.
            self.end = piece + file.metadata()?.len();
            return Err(error);
        }
        self.end = start + new_data.len() as u64;

        if is_new_piece {
            self.pieces.push(piece);
            // Keep the first piece and the last two.
            if self.pieces.len() > 3 {
                let middle = self.pieces.remove(1);
                fs::remove_file(self.piece_path(middle))?;
            }
        }

        Ok(())
    }

    /// Flushes the log to disk, so that it survives a power failure.
    pub(crate) fn sync(&self) -> io::Result<()> {
        for &piece in &self.pieces {
            File::open(self.piece_path(piece))?.sync_all()?;
        }
        if self.pieces.is_empty() {
            Ok(())
        } else {
            hearsay_base::atomic::sync_folder(&self.folder)
        }
    }

    /// Reads the last `max` bytes as text. Returns `None` if some of them are missing from a log of `length` bytes.
    pub(crate) fn read_end(&self, length: u64, max: usize) -> Option<String> {
        let offset = length.saturating_sub(max as u64);
        let chunk = self.read(offset, max).ok()?;
        let is_whole = chunk.offset == offset && offset + chunk.data.len() as u64 == length;
        is_whole.then(|| String::from_utf8_lossy(&chunk.data).into_owned())
    }

    /// Reads at most `max` bytes of one piece, starting at `offset` or, after a gap, at the next stored byte.
    pub(crate) fn read(&self, offset: u64, max: usize) -> io::Result<LogChunk> {
        for (i, &piece) in self.pieces.iter().enumerate() {
            if self.pieces.get(i + 1).is_some_and(|&next| next <= offset) {
                continue;
            }

            let mut file = match File::open(self.piece_path(piece)) {
                // The log has grown since it was opened, and this piece has been deleted.
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                file => file?,
            };

            let offset = offset.max(piece);
            // The file system refuses to seek far beyond the end.
            if offset - piece >= file.metadata()?.len() {
                continue;
            }

            file.seek(SeekFrom::Start(offset - piece))?;
            let mut data = Vec::new();
            file.take(max as u64).read_to_end(&mut data)?;
            if !data.is_empty() {
                return Ok(LogChunk { offset, data });
            }
        }

        Ok(LogChunk { offset: offset.max(self.end), data: Vec::new() })
    }
}

#[cfg(test)]
mod tests {
    use hearsay_control::model::job::State;

    use super::*;

    fn task(host: &str) -> Task {
        Task {
            job: 7,
            stage: 1,
            host: host.to_owned(),
            state: State::Running,
            reason: None,
            order_number: Some(1),
            exit_code: None,
            log_bytes: 0,
            start_by: None,
            started_at: None,
            deadline: None,
            ended_at: None,
            reported_at: None,
        }
    }

    fn text(log: &TaskLog, offset: u64) -> (u64, String) {
        let LogChunk { offset, data } = log.read(offset, 100).unwrap();
        (offset, String::from_utf8(data).unwrap())
    }

    #[test]
    fn bytes_are_kept_once_and_gaps_are_seen() {
        let data = tempfile::tempdir().unwrap();
        let mut log = TaskLog::open(data.path(), &task("h4")).unwrap();
        log.append(0, b"").unwrap();
        assert!(!data.path().join("logs").exists(), "an empty log has no file");

        log.append(0, b"abc").unwrap();
        log.append(1, b"bcde").unwrap();
        log.append(2, b"cd").unwrap();
        assert_eq!(text(&log, 1), (1, "bcde".to_owned()));

        log.append(10, b"xyz").unwrap();
        // The files of a host whose name has the same prefix must not be taken for pieces of this log.
        TaskLog::open(data.path(), &task("h4.1"))
            .unwrap()
            .append(0, b"other")
            .unwrap();

        let mut log = TaskLog::open(data.path(), &task("h4")).unwrap();
        assert_eq!(log.end(), 13);
        assert_eq!(text(&log, 0), (0, "abcde".to_owned()));
        assert_eq!(text(&log, 5), (10, "xyz".to_owned()));
        assert_eq!(text(&log, 12), (12, "z".to_owned()));
        assert_eq!(text(&log, 13), (13, String::new()));

        log.append(13, b"!").unwrap();
        log.sync().unwrap();
        assert_eq!(text(&log, 12), (12, "z!".to_owned()));
        assert!(log.append(u64::MAX, b"x").is_err());

        log.append(20, b"").unwrap();
        let log = TaskLog::open(data.path(), &task("h4")).unwrap();
        assert_eq!((log.end(), text(&log, 14)), (20, (20, String::new())));
    }

    #[test]
    fn a_long_log_keeps_its_beginning_and_its_end() {
        let data = tempfile::tempdir().unwrap();
        let mut log = TaskLog::open(data.path(), &task("h4")).unwrap();
        for i in 0..6 {
            log.append(
                i * PIECE_BYTES,
                &vec![b'0' + u8::try_from(i).unwrap(); usize::try_from(PIECE_BYTES).unwrap()],
            )
            .unwrap();
        }

        assert_eq!(log.pieces, [0, 4 * PIECE_BYTES, 5 * PIECE_BYTES]);
        assert_eq!(
            log.read(PIECE_BYTES, 1).unwrap(),
            LogChunk { offset: 4 * PIECE_BYTES, data: b"4".to_vec() }
        );
        assert_eq!(TaskLog::open(data.path(), &task("h4")).unwrap().pieces, log.pieces);
    }
}
