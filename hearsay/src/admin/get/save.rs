//! Downloads a host's file or archive from the control server for `hearsay get`, and saves it below `FOLDER/HOST/`. No
//! symbolic link within `FOLDER` is followed.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::fd::{AsFd, OwnedFd};
use std::path::{Path, PathBuf};

use hearsay_control::model::digest::Digest;
use hearsay_control::model::job::JobId;
use hearsay_control::model::step::transfer::Get;
use hearsay_control::model::text;
use indicatif::ProgressBar;
use rand::TryRng as _;
use rand::rngs::SysRng;
use rustix::fs::{Access, AtFlags, Mode, OFlags, access, mkdirat, openat, renameat, unlinkat};
use rustix::io::Errno;
use sha2::{Digest as _, Sha256};

use super::unpack::{ArchiveTotals, unpack};
use crate::admin::artifact::TransferOutage;
use crate::client::{Client, ResponseReader, encode};
use crate::error::Error;

/// The local folder in which each host gets a subfolder.
pub(super) struct DownloadFolder {
    path: PathBuf,
    folder: File,
    /// The name of the file within each host's subfolder.
    file_name: String,
    /// Set if the hosts send archives: the request that they have carried out, and whether links may lead out of the
    /// folder.
    archive: Option<(Get, bool)>,
}

pub(super) enum SavedDownload {
    File { path: String, size: u64, sha256: Digest },
    Archive { path: String, totals: ArchiveTotals },
}

/// A random name in a folder, for a file that is being written. Dropping this value deletes the file, unless
/// `persist_as` has renamed it.
pub(super) struct TemporaryName {
    pub(super) folder: OwnedFd,
    pub(super) name: String,
}

/// A file that is being downloaded.
struct PartialDownload {
    temporary: TemporaryName,
    file: File,
    hash: Sha256,
    received: u64,
    /// The checksum and the size that the server has announced.
    expected_sha256: Digest,
    expected_size: u64,
}

impl DownloadFolder {
    /// Opens the local folder, creating it if necessary. Fails if it is not writable.
    pub(super) fn open(path: &Path, name: &str, archive: Option<(Get, bool)>) -> Result<Self, Error> {
        let open = || {
            fs::create_dir_all(path)?;
            access(path, Access::WRITE_OK)?;
            File::open(path)
        };
        let folder =
            open().map_err(|error| Error::Usage(format!("cannot use the folder {}: {error}", path.display())))?;
        Ok(Self {
            path: path.to_owned(),
            folder,
            file_name: name.to_owned(),
            archive,
        })
    }

    /// Downloads and verifies the file of a host, and asks the server to delete its copy. An interrupted download is
    /// resumed.
    pub(super) async fn save(
        &self,
        client: &Client,
        job: JobId,
        host: &str,
        bar: &ProgressBar,
    ) -> Result<SavedDownload, Error> {
        text::check_name("the host", host).map_err(Error::failed)?;
        let route = format!("/api/jobs/{job}/file?host={}", encode(host));
        let is_pattern = self.archive.as_ref().is_some_and(|(get, _)| get.glob);
        let path = self
            .path
            .join(host)
            .join(if is_pattern { "" } else { &self.file_name })
            .display()
            .to_string();
        let cannot_write = |error: io::Error| Error::Failed(format!("cannot write {path}: {error}"));

        let mut partial = None::<PartialDownload>;
        // This tracks for how long the download has been failing. Any progress ends the outage.
        let mut outage = TransferOutage::default();
        let partial = loop {
            let attempt = async {
                let offset = partial.as_ref().map_or(0, |partial| partial.received);
                let mut answer = client.get_reader(&format!("{route}&offset={offset}")).await?;
                let partial = match &mut partial {
                    Some(partial) => partial,
                    none => none.insert(self.create_partial(host, &answer).map_err(cannot_write)?),
                };

                while let Some(chunk) = answer
                    .read_chunk()
                    .await
                    .map_err(|error| Error::Lost(error.to_string()))?
                {
                    partial.append(&chunk).map_err(cannot_write)?;
                    bar.inc(chunk.len() as u64);
                    outage.end();
                }

                let is_whole = partial.received >= partial.expected_size;
                if is_whole {
                    Ok(())
                } else {
                    Err(Error::Lost("the answer was cut off".to_owned()))
                }
            };
            match attempt.await {
                Ok(()) => break partial.expect("a successful attempt has made it"),
                Err(error @ (Error::Lost(_) | Error::NoServer(..))) => {
                    outage
                        .wait_before_retry(&format!("the download for {host}"), error, bar)
                        .await?;
                }
                Err(error) => return Err(error),
            }
        };

        let sha256 = partial.expected_sha256.clone();
        let size = partial.expected_size;
        let actual_sha256 = Digest::from(<[u8; 32]>::from(partial.hash.clone().finalize()));
        if actual_sha256 != sha256 {
            return Err(Error::Failed(
                "the file has arrived with another SHA-256: get it again".to_owned(),
            ));
        }

        let saved = if let Some((get, outside_links)) = self.archive.clone() {
            let work = move || {
                // The archive is unlinked first, so that nothing is left of it even if this process is killed.
                unlinkat(&partial.temporary.folder, &partial.temporary.name, AtFlags::empty())?;
                let selection = get.selection().map_err(io::Error::other)?;
                unpack(&partial.file, &partial.temporary.folder, &selection, outside_links)
            };
            let totals = tokio::task::spawn_blocking(work).await.map_err(Error::failed)?;
            SavedDownload::Archive {
                totals: totals.map_err(|error| Error::Failed(format!("cannot save {error}")))?,
                path,
            }
        } else {
            partial
                .file
                .sync_all()
                .and_then(|()| partial.temporary.persist_as(self.file_name.as_ref()))
                .map_err(cannot_write)?;
            SavedDownload::File { path, size, sha256 }
        };

        // A failure is ignored, because the server's clean-up deletes the file a day later.
        let _ = client.send("DELETE", &route, "").await;
        Ok(saved)
    }

    /// Creates the temporary file for a download. As with `scp`, it gets the mode that it has on the host, less the
    /// umask. It is always readable by its owner, and never writable by others.
    fn create_partial(&self, host: &str, answer: &ResponseReader) -> io::Result<PartialDownload> {
        let headers = || {
            let mode = u32::from_str_radix(answer.header("file-mode")?, 8).ok()?;
            let sha256: Digest = answer.header("file-sha256")?.parse().ok()?;
            let size: u64 = answer.header("file-size")?.parse().ok()?;
            Some((mode, sha256, size))
        };
        let (mode, expected_sha256, expected_size) =
            headers().ok_or_else(|| io::Error::other("a proxy has removed the headers File-*"))?;

        let temporary = TemporaryName::new(open_subfolder(&self.folder, host.as_ref(), 0o777)?)?;
        let flags = OFlags::RDWR | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
        let mode = Mode::from_raw_mode(mode & 0o755 | 0o400);
        let file = File::from(openat(&temporary.folder, &temporary.name, flags, mode)?);
        Ok(PartialDownload {
            temporary,
            file,
            hash: Sha256::new(),
            received: 0,
            expected_sha256,
            expected_size,
        })
    }
}

impl PartialDownload {
    fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.hash.update(bytes);
        self.received += bytes.len() as u64;
        self.file.write_all(bytes)
    }
}

/// Opens a folder within another, and creates it if it is missing. Fails if the name is a symbolic link.
pub(super) fn open_subfolder(parent: impl AsFd, name: &OsStr, mode: u32) -> io::Result<OwnedFd> {
    match mkdirat(&parent, name, Mode::from_raw_mode(mode)) {
        Ok(()) | Err(Errno::EXIST) => {}
        Err(error) => return Err(error.into()),
    }
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    openat(&parent, name, flags, Mode::empty()).map_err(|error| match error {
        Errno::LOOP | Errno::NOTDIR => {
            io::Error::other(format!("{} is a link or a file there: move it away", name.display()))
        }
        error => error.into(),
    })
}

impl TemporaryName {
    pub(super) fn new(folder: OwnedFd) -> io::Result<Self> {
        Ok(Self {
            folder,
            name: format!(".hearsay-{:016x}", SysRng.try_next_u64().map_err(io::Error::other)?),
        })
    }

    /// Renames the file to `name`. An existing link with that name is replaced, not followed.
    pub(super) fn persist_as(&self, name: &OsStr) -> io::Result<()> {
        Ok(renameat(&self.folder, &self.name, &self.folder, name)?)
    }
}

impl Drop for TemporaryName {
    fn drop(&mut self) {
        let _ = unlinkat(&self.folder, &self.name, AtFlags::empty());
    }
}
