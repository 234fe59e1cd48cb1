//! Stores the files that `get` tasks fetch from hosts, so that an operator can download them. Each task has a folder
//! with the content in `file` and its attributes in `about`.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use hearsay_control::model::digest::Digest;
use hearsay_control::model::job::Task;
use serde::{Deserialize, Serialize};

use super::parts::PathClaim;
use super::sink::HashingFile;
use super::sync_ancestors;

/// The folder for fetched files, within the server's data folder.
pub(crate) const FOLDER: &str = "fetched";

/// The attributes of a fetched file. They are written last, so their presence shows that the file is complete.
#[derive(Serialize, Deserialize)]
pub(crate) struct FileAttributes {
    pub(crate) sha256: Digest,
    pub(crate) size: u64,
    pub(crate) mode: u32,
}

/// A file that a host is still sending. It is deleted on drop, unless `commit` has succeeded.
pub(crate) struct IncomingFile {
    pub(crate) sink: HashingFile,
    folder: PathBuf,
    is_committed: bool,
    /// Keeps a second attempt from writing the same folder.
    _claim: PathClaim,
}

/// Returns the folder of a task, which is `fetched/JOB/STAGE-HOST` in the data folder.
pub(crate) fn task_folder(data: &Path, task: &Task) -> PathBuf {
    data.join(FOLDER)
        .join(task.job.to_string())
        .join(format!("{}-{}", task.stage, task.host))
}

pub(crate) fn open(folder: &Path) -> io::Result<(File, FileAttributes)> {
    let attributes = serde_json::from_slice(&fs::read(folder.join("about"))?)?;
    Ok((File::open(content_path(folder))?, attributes))
}

/// Returns the path of the file that a task has sent.
pub(crate) fn content_path(folder: &Path) -> PathBuf {
    folder.join("file")
}

pub(crate) fn remove(folder: &Path) -> io::Result<()> {
    super::remove_if_exists(folder)
}

impl IncomingFile {
    /// Starts a file of about `size` bytes, replacing any earlier attempt. Fails if the disk has no room for it.
    pub(crate) fn begin(folder: PathBuf, claim: PathClaim, size: u64) -> io::Result<Self> {
        remove(&folder)?;
        fs::create_dir_all(&folder)?;
        let offset = 0;
        let saved_progress = None;
        let incoming = Self {
            sink: HashingFile::open(&folder.join("file"), offset, saved_progress)?,
            folder,
            is_committed: false,
            _claim: claim,
        };
        incoming.sink.check_room(size)?;
        Ok(incoming)
    }

    /// Completes the file: writes its attributes, and syncs everything to disk.
    pub(crate) fn commit(mut self, mode: u32) -> io::Result<()> {
        self.sink.sync()?;

        let attributes = FileAttributes {
            sha256: self.sink.digest(),
            size: self.sink.length(),
            mode: mode & 0o777,
        };
        let path = self.folder.join("about");
        let mut file = File::create(&path)?;
        file.write_all(&serde_json::to_vec(&attributes)?)?;
        file.sync_all()?;

        // The four levels are the task's folder, the job's folder, `fetched` and the data folder.
        sync_ancestors(&path, 4)?;
        self.is_committed = true;
        Ok(())
    }
}

impl Drop for IncomingFile {
    fn drop(&mut self) {
        if !self.is_committed {
            // If this fails, the periodic clean-up tries again.
            let _ = remove(&self.folder);
        }
    }
}
