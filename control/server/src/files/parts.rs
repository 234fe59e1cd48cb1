//! Stores unfinished uploads of artifacts, called parts, so that a later request can resume them. Each account has its
//! own parts, so that nobody can complete or corrupt the upload of another account.

use std::collections::{HashMap, HashSet};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use hearsay_control::model::digest::Digest;

use super::sink::{HashProgress, HashingFile};
use super::{is_older_than, list_folder, remove_if_exists, sync_ancestors};
use crate::secret;

/// The maximum number of running checksums that are kept between requests. A part without one is read again on
/// resuming.
const PAUSED_UPLOADS_MAX: usize = 1024;

/// The folder of all unfinished uploads.
pub(crate) struct PartFolder {
    folder: PathBuf,
    state: Mutex<PartFolderState>,
}

#[derive(Default)]
struct PartFolderState {
    /// The paths for which a `PathClaim` exists.
    claimed: HashSet<PathBuf>,
    /// The length and running checksum of each part that is waiting for its next request.
    paused: HashMap<PathBuf, HashProgress>,
}

/// The exclusive right to change a part. It is moved into the blocking work, so it lasts until a write has ended, even
/// if the request was dropped.
pub(crate) struct PathClaim {
    parts: Arc<PartFolder>,
    path: PathBuf,
}

/// A part that is open for writing.
pub(crate) struct PartialUpload {
    pub(crate) sink: HashingFile,
    claim: PathClaim,
    /// False if no later request can continue the part. It is then deleted on drop.
    pub(crate) is_resumable: bool,
}

/// The total size of an upload, and the offset at which it resumes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct UploadProgress {
    pub(crate) size: u64,
    pub(crate) received: u64,
}

impl PartFolder {
    pub(super) fn new(folder: PathBuf) -> Self {
        Self { folder, state: Mutex::default() }
    }

    fn lock_state(&self) -> MutexGuard<'_, PartFolderState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn path(&self, sha256: &Digest, account: &str) -> PathBuf {
        // The account's name is hashed because names are case-sensitive, and some file systems are not.
        self.folder.join(format!("{sha256}.{}", &secret::hash(account)[..16]))
    }

    /// Claims a path. Returns `None` while another claim on it exists.
    pub(crate) fn claim(self: &Arc<Self>, path: PathBuf) -> Option<PathClaim> {
        let is_free = self.lock_state().claimed.insert(path.clone());
        is_free.then(|| PathClaim { parts: Arc::clone(self), path })
    }

    /// Deletes the parts that have not been written for the time `max_age`, and the size files that have no part.
    pub(crate) fn remove_stale(self: &Arc<Self>, max_age: Duration) -> io::Result<()> {
        for path in list_folder(&self.folder)? {
            let part = if path.extension().is_some_and(|extension| extension == "size") {
                path.with_extension("")
            } else {
                path
            };
            if let Some(claim) = self.claim(part)
                && (!claim.path.exists() || is_older_than(&claim.path, max_age))
            {
                claim.discard()?;
            }
        }
        Ok(())
    }
}

/// Returns the path of the file that stores the total size of an upload.
fn size_path(part: &Path) -> PathBuf {
    part.with_added_extension("size")
}

/// Returns the progress of the upload at a path, or `None` if there is nothing to resume. The last byte is never
/// counted, because an upload is complete only once its checksum is verified.
pub(crate) fn upload_progress(part: &Path) -> Option<UploadProgress> {
    let size: u64 = fs::read_to_string(size_path(part)).ok()?.parse().ok()?;
    let written = fs::metadata(part).ok()?.len();
    Some(UploadProgress { size, received: written.min(size.checked_sub(1)?) })
}

impl PathClaim {
    pub(crate) fn upload_progress(&self) -> Option<UploadProgress> {
        upload_progress(&self.path)
    }

    /// Opens the part for writing from `offset` on. `size` is the total size, without which the upload cannot be
    /// resumed.
    pub(crate) fn open(self, offset: u64, size: Option<u64>) -> io::Result<PartialUpload> {
        fs::create_dir_all(&self.parts.folder)?;
        let saved_progress = self.parts.lock_state().paused.remove(&self.path);
        let mut part = PartialUpload {
            sink: HashingFile::open(&self.path, offset, saved_progress)?,
            claim: self,
            is_resumable: offset > 0,
        };
        part.sink.check_room(size.unwrap_or(0).saturating_sub(offset))?;

        if offset == 0
            && let Some(size) = size
        {
            fs::write(size_path(&part.claim.path), size.to_string())?;
            part.is_resumable = true;
        }
        Ok(part)
    }

    pub(crate) fn discard(&self) -> io::Result<()> {
        self.parts.lock_state().paused.remove(&self.path);
        remove_if_exists(&self.path).and_then(|()| remove_if_exists(&size_path(&self.path)))
    }
}

impl Drop for PathClaim {
    fn drop(&mut self) {
        self.parts.lock_state().claimed.remove(&self.path);
    }
}

impl PartialUpload {
    /// Syncs the complete file and renames it to its final path.
    pub(crate) fn commit_to(mut self, path: &Path) -> io::Result<()> {
        self.is_resumable = false;
        self.sink.sync()?;
        fs::rename(&self.claim.path, path)?;
        // The two levels are the folder of artifacts, which may be new, and the data folder.
        sync_ancestors(path, 2)
    }
}

impl Drop for PartialUpload {
    fn drop(&mut self) {
        let Some(progress) = self.sink.progress().filter(|_| self.is_resumable) else {
            // If this fails, the periodic clean-up tries again.
            let _ = self.claim.discard();
            return;
        };

        let mut state = self.claim.parts.lock_state();
        if state.paused.len() < PAUSED_UPLOADS_MAX {
            state.paused.insert(self.claim.path.clone(), progress);
        }
    }
}
