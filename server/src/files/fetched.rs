//! The files of `get` tasks, on their way from a host to an operator.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use control::model::digest::Digest;
use control::model::job::Task;
use serde::{Deserialize, Serialize};

use super::parts::Claim;
use super::sink::Sink;
use super::sync_names;

/// The folder below the server's.
pub(super) const FOLDER: &str = "fetched";

/// A complete file's attributes. It is written last.
#[derive(Serialize, Deserialize)]
pub(crate) struct About {
    pub(crate) sha256: Digest,
    pub(crate) size: u64,
    pub(crate) mode: u32,
}

/// A file that a host is sending. It is deleted unless it is kept.
pub(crate) struct Arrival {
    pub(crate) sink: Sink,
    folder: PathBuf,
    is_kept: bool,
    _claim: Claim,
}

pub(crate) fn folder(data: &Path, task: &Task) -> PathBuf {
    data.join(FOLDER).join(task.job.to_string()).join(format!("{}-{}", task.stage, task.host))
}

pub(crate) fn open(folder: &Path) -> io::Result<(File, About)> {
    let about = serde_json::from_slice(&fs::read(folder.join("about"))?)?;
    Ok((File::open(folder.join("file"))?, about))
}

pub(crate) fn remove(folder: &Path) -> io::Result<()> {
    super::remove(folder)
}

impl Arrival {
    /// Begins a file of about this size, in place of an earlier attempt.
    pub(crate) fn begin(folder: PathBuf, claim: Claim, size: u64) -> io::Result<Self> {
        remove(&folder)?;
        fs::create_dir_all(&folder)?;
        let arrival = Self { sink: Sink::open(&folder.join("file"), 0, None)?, folder, is_kept: false, _claim: claim };
        arrival.sink.check_room(size)?;
        Ok(arrival)
    }

    pub(crate) fn keep(mut self, mode: u32) -> io::Result<()> {
        self.sink.sync()?;
        let about = About { sha256: self.sink.digest(), size: self.sink.length(), mode: mode & 0o777 };
        let path = self.folder.join("about");
        let mut file = File::create(&path)?;
        file.write_all(&serde_json::to_vec(&about)?)?;
        file.sync_all()?;
        sync_names(&path, 4)?;
        self.is_kept = true;
        Ok(())
    }
}

impl Drop for Arrival {
    fn drop(&mut self) {
        if !self.is_kept {
            // The clean-up tries again.
            let _ = remove(&self.folder);
        }
    }
}
