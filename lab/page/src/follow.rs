//! Follows the log of an experiment. It finds the result folder to show, and reads each line of the growing log once.

use std::fs::{self, File};
use std::io::{BufRead as _, BufReader, Read as _, Seek as _, SeekFrom};
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use gossip_records::folder::RECORDS;
use gossip_records::read::{LINE_LENGTH_MAX, manifest_from};
use serde::Serialize;

use crate::state::{ExperimentState, ExperimentView};

/// The number of bytes after which one request stops reading. The limit lets the page show progress in a long log, and
/// lets the process react to signals.
const BYTES_PER_POLL: u64 = 4 << 20;

/// Follows the result in a folder.
#[derive(Debug)]
pub(crate) struct LogFollower {
    /// A result folder, or a folder of results with a symbolic link `latest`.
    folder: PathBuf,
    /// The name of an earlier result, which is not shown while `latest` still points to it.
    after: Option<String>,
    log: LogReader,
}

/// The part of a log that has been read.
#[derive(Debug, Default)]
struct LogReader {
    /// Device and inode of the file.
    file_id: (u64, u64),
    /// The number of bytes that have been read. Only complete lines count.
    bytes_read: u64,
    /// The number of complete lines that have been read.
    lines_read: u64,
    /// The last line that was read. If the file has different bytes at that position, it has been rewritten.
    last_line: Vec<u8>,
    /// The state of the experiment. `None` until the manifest has been read.
    state: Option<ExperimentState>,
    /// The error message for the first line that could not be parsed.
    first_parse_error: Option<String>,
}

/// The answer to `GET /state`.
#[derive(Debug, Default, Serialize)]
pub(crate) struct StateResponse {
    /// The experiment, once its log has a manifest.
    pub result: Option<ExperimentView>,
    /// An error message, if the log cannot be read or lines were skipped.
    pub problem: Option<String>,
    /// The fraction of the log that has been read. `None` once the reader has caught up.
    pub reading: Option<f64>,
    /// Seconds since the log was last written.
    pub unchanged_s: f64,
    /// True if `report.html` exists.
    pub report: bool,
}

impl LogFollower {
    /// Creates a follower for the result in `folder`. If `folder` holds several results, it follows the link `latest`,
    /// except while that link points to the result named `after`.
    pub(crate) fn new(folder: PathBuf, after: Option<String>) -> Self {
        Self { folder, after, log: LogReader::default() }
    }

    /// Returns the result folder to show, or `None` if there is none yet.
    fn result_folder(&self) -> Option<PathBuf> {
        if self.folder.join(RECORDS).exists() {
            return Some(self.folder.clone());
        }
        let name = fs::read_link(self.folder.join("latest")).ok()?;
        self.after
            .as_ref()
            .is_none_or(|after| name != Path::new(after))
            .then(|| self.folder.join(name))
    }

    /// Returns the path of a file of the result, if it exists.
    pub(crate) fn file_path(&self, name: &str) -> Option<PathBuf> {
        let folder = self.result_folder()?.canonicalize().ok()?;
        // A result may come from anyone, so a link in it must not lead to the user's other files.
        let path = folder.join(name).canonicalize().ok()?;
        (path.starts_with(folder) && path.is_file()).then_some(path)
    }

    /// Reads what has been added to the log, and returns the present state.
    pub(crate) fn poll(&mut self) -> StateResponse {
        let Some(path) = self
            .result_folder()
            .map(|result| result.join(RECORDS))
            .filter(|path| path.exists())
        else {
            self.log = LogReader::default();
            return StateResponse::default();
        };

        let mut response = StateResponse {
            report: self.file_path("report.html").is_some(),
            ..StateResponse::default()
        };
        let failure = self.log.read_new_lines(&path, &mut response).err();
        response.problem = failure
            .map(|error| format!("{error:#}"))
            .or_else(|| self.log.first_parse_error.clone());
        response.result = self.log.state.as_mut().map(ExperimentState::view);
        response
    }
}

impl LogReader {
    /// Applies the complete lines that were added to the log, up to about `BYTES_PER_POLL` bytes, and fills in the
    /// log's age and the reading progress in `response`. Starts again from the beginning if the file was replaced or
    /// rewritten.
    fn read_new_lines(&mut self, path: &Path, response: &mut StateResponse) -> anyhow::Result<()> {
        let name = path.display().to_string();
        let mut file = gossip_plan::file::open(path).with_context(|| name.to_string())?;
        let metadata = file.metadata().with_context(|| name.to_string())?;

        response.unchanged_s = metadata
            .modified()
            .ok()
            .and_then(|at| at.elapsed().ok())
            .unwrap_or_default()
            .as_secs_f64();

        let file_id = (metadata.dev(), metadata.ino());
        if file_id != self.file_id || !self.is_beginning_of(&file) {
            *self = Self { file_id, ..Self::default() };
        }

        file.seek(SeekFrom::Start(self.bytes_read))
            .with_context(|| name.to_string())?;
        let mut input = BufReader::new(file);
        let mut line = Vec::new();
        let limit = self.bytes_read + BYTES_PER_POLL;
        while self.bytes_read < limit {
            line.clear();
            input
                .by_ref()
                .take(LINE_LENGTH_MAX as u64)
                .read_until(b'\n', &mut line)
                .with_context(|| name.to_string())?;
            if line.len() == LINE_LENGTH_MAX {
                bail!(
                    "{name}:{}: a line of {LINE_LENGTH_MAX} bytes or more: this is not a log",
                    self.lines_read + 1
                );
            }
            // This is the end of the file. An incomplete line is read again by the next poll.
            if line.last() != Some(&b'\n') {
                return Ok(());
            }

            self.apply_line(&name, &line)?;
            self.bytes_read += line.len() as u64;
            self.lines_read += 1;
            std::mem::swap(&mut self.last_line, &mut line);
        }

        response.reading = (self.bytes_read < metadata.len()).then(|| self.bytes_read as f64 / metadata.len() as f64);
        Ok(())
    }

    /// Returns true if the last line that was read is still at its position in `file`.
    fn is_beginning_of(&self, file: &File) -> bool {
        let mut in_file = vec![0; self.last_line.len()];
        let offset = self.bytes_read - self.last_line.len() as u64;
        file.read_exact_at(&mut in_file, offset).is_ok() && in_file == self.last_line
    }

    /// Applies one line of the log called `name`. An invalid manifest is an error, whereas an invalid record is
    /// skipped.
    fn apply_line(&mut self, name: &str, line: &[u8]) -> anyhow::Result<()> {
        let Some(state) = &mut self.state else {
            let manifest = manifest_from(name, line)?;
            self.state = Some(ExperimentState::new(manifest));
            return Ok(());
        };

        match serde_json::from_slice(line) {
            Ok(line) => state.apply(line),
            Err(error) => {
                let number = self.lines_read + 1;
                self.first_parse_error
                    .get_or_insert_with(|| format!("{name}:{number}: {error:#}. Such lines are skipped."));
            }
        }
        Ok(())
    }
}
