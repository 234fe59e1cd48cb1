//! An append-only file that computes its SHA-256 as it grows, and checks that the disk has room. It receives uploaded
//! artifacts and the files that hosts send.

use std::fs::File;
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::time::Duration;

use hearsay_control::model::digest::Digest;
use sha2::{Digest as _, Sha256};

/// The timeout for a sender that has stopped sending a file. Until it expires, no other request can resume the file.
pub(crate) const STALL_TIMEOUT: Duration = Duration::from_secs(20);

/// The number of bytes that callers collect before they write.
pub(crate) const WRITE_BATCH_BYTES: usize = 256 << 10;

/// The number of bytes between two syncs, which keeps the final sync short. Free disk space is checked at the same
/// interval.
const SYNC_INTERVAL_BYTES: u64 = 16 << 20;

/// The disk space, in bytes, that must stay free for the database and the logs.
const DISK_RESERVE_BYTES: u64 = 64 << 20;

pub(crate) struct HashingFile {
    file: File,
    progress: HashProgress,
    /// False after a failed write, which may have left some of its bytes in the file.
    is_intact: bool,
}

/// The number of bytes written so far, and their running checksum.
#[derive(Clone, Default)]
pub(super) struct HashProgress {
    length: u64,
    hash: Sha256,
}

impl HashingFile {
    /// Opens or creates a file, and truncates it to `offset`. The remaining content is read to compute its checksum,
    /// unless `saved_progress` already covers exactly that length.
    pub(super) fn open(path: &Path, offset: u64, saved_progress: Option<HashProgress>) -> io::Result<Self> {
        let mut file = File::options()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .mode(0o600)
            .open(path)?;
        file.set_len(offset)?;

        let mut progress = saved_progress
            .filter(|saved_progress| saved_progress.length == offset)
            .unwrap_or_default();
        file.seek(SeekFrom::Start(progress.length))?;
        let mut buffer = vec![0; super::CHUNK_BYTES];
        while let length @ 1.. = file.read(&mut buffer)? {
            progress.hash.update(&buffer[..length]);
            progress.length += length as u64;
        }

        Ok(Self { file, progress, is_intact: true })
    }

    /// Fails unless the disk has room for `bytes` more bytes in addition to the reserve.
    pub(super) fn check_room(&self, bytes: u64) -> io::Result<()> {
        let disk = rustix::fs::fstatvfs(&self.file)?;
        let free = disk.f_bavail.saturating_mul(disk.f_frsize);
        // Some file systems report no sizes.
        if disk.f_blocks == 0 || free >= bytes.saturating_add(DISK_RESERVE_BYTES) {
            return Ok(());
        }

        let needed = bytes.div_ceil(1 << 20);
        let reserve = DISK_RESERVE_BYTES >> 20;
        let free = free >> 20;
        let detail = format!("{needed} MiB and a reserve of {reserve} MiB are needed, and {free} MiB are free");
        Err(io::Error::new(io::ErrorKind::StorageFull, detail))
    }

    pub(crate) fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        let old_length = self.progress.length;
        self.is_intact = false;
        self.file.write_all(bytes)?;
        self.progress.hash.update(bytes);
        self.progress.length += bytes.len() as u64;

        if old_length / SYNC_INTERVAL_BYTES != self.progress.length / SYNC_INTERVAL_BYTES {
            self.file.sync_data()?;
            self.check_room(0)?;
        }

        self.is_intact = true;
        Ok(())
    }

    pub(crate) fn length(&self) -> u64 {
        self.progress.length
    }

    pub(crate) fn digest(&self) -> Digest {
        <[u8; 32]>::from(self.progress.hash.clone().finalize()).into()
    }

    /// Returns the state from which writing can resume, or `None` after a failed write.
    pub(super) fn progress(&self) -> Option<HashProgress> {
        self.is_intact.then(|| self.progress.clone())
    }

    pub(super) fn sync(&self) -> io::Result<()> {
        self.file.sync_all()
    }
}
