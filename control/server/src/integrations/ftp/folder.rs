//! The file operations of the drop folder. Uploads arrive in `in/`, jobs in progress are kept in `work/`, and results
//! go to `out/`. All functions block.
//!
//! Uploaders can put anything into `in/` and `out/`. The server therefore follows no link there, and reads jobs and
//! writes results only in its private `work/`. A job in `work/` is *claimed*. Its file is named `KEY.NAME.FORMAT`,
//! where the *key* consists of the time of its upload and a random number.

use std::fs::{self, DirBuilder, File, OpenOptions, Permissions};
use std::io::{self, ErrorKind, Read as _, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use hearsay_base::atomic::sync_folder;
use hearsay_control::model::time::Time;
use rustix::fs::OFlags;

use super::names::{self, ClaimedJob, MarkedUpload};
use crate::integrations::inbox::{MESSAGE_BYTES_MAX, MessageContent};

/// The maximum time by which file timestamps lag behind the clock, in milliseconds: one tick of the kernel.
const TIMESTAMP_LAG_MS_MAX: u64 = 10;

#[derive(Debug, Clone)]
pub(crate) struct DropFolder(PathBuf);

/// Treats "not found" as success.
fn ignore_not_found(result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

fn remove_if_exists(path: &Path) -> io::Result<()> {
    ignore_not_found(fs::remove_file(path).or_else(|error| match error.kind() {
        ErrorKind::IsADirectory => fs::remove_dir_all(path),
        _ => Err(error),
    }))
}

/// Returns the names in a folder, except for names that are not UTF-8.
fn list_names(folder: &Path) -> io::Result<Vec<String>> {
    let names = fs::read_dir(folder)?.map(|entry| Ok(entry?.file_name().into_string().ok()));
    names.filter_map(Result::transpose).collect()
}

/// Reads a file up to one byte beyond the size limit of a job, so that the caller can detect an oversized file. It
/// neither follows a link nor blocks on a pipe.
fn read_plain_file(path: &Path) -> io::Result<Vec<u8>> {
    let flags = (OFlags::NOFOLLOW | OFlags::NONBLOCK).bits().cast_signed();
    let file = OpenOptions::new().read(true).custom_flags(flags).open(path)?;
    let mut bytes = Vec::new();
    file.take(MESSAGE_BYTES_MAX as u64 + 1).read_to_end(&mut bytes)?;
    Ok(bytes)
}

impl DropFolder {
    /// Opens a drop folder, and creates the subfolders that are missing. Existing ones keep their owner and mode.
    pub(crate) fn open(path: &str) -> Result<Self> {
        if path.is_empty() {
            bail!("the path is empty: name a folder");
        }

        let root = Self(PathBuf::from(path));
        fs::create_dir_all(path).with_context(|| format!("cannot make the folder {path}"))?;
        if !root.0.join("work").exists() && list_names(&root.0.join("out")).is_ok_and(|files| !files.is_empty()) {
            bail!(
                "{path} is new as a drop folder, but results could replace the files in its out/: move those away, or \
                 accept that with mkdir -m 2700 {path}/work"
            );
        }

        for (name, mode) in [("in", 0o2770), ("out", 0o2770), ("work", 0o2700)] {
            let folder = root.0.join(name);
            let created = match DirBuilder::new().mode(0o700).create(&folder) {
                Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(()),
                created => created.and_then(|()| fs::set_permissions(&folder, Permissions::from_mode(mode))),
            };
            let metadata = created.and_then(|()| fs::symlink_metadata(&folder));
            let shown = folder.display();
            let metadata = metadata.with_context(|| format!("cannot make the folder {shown}"))?;

            ensure!(
                metadata.is_dir(),
                "{shown} is a file or a link, and must be a folder: remove it"
            );
            if name == "work" && metadata.mode() & 0o077 != 0 {
                bail!("{shown} is open to other users, who could change jobs: chmod 2700 {shown}");
            }
        }

        Ok(root)
    }

    pub(super) fn path(&self) -> &Path {
        &self.0
    }

    /// Returns the jobs in `work/`, the oldest first.
    pub(super) fn unfinished_jobs(&self) -> io::Result<Vec<ClaimedJob>> {
        let mut jobs: Vec<ClaimedJob> = list_names(&self.0.join("work"))?
            .iter()
            .filter_map(|file| ClaimedJob::parse(file))
            .collect();
        jobs.sort_by(|a, b| (a.marked_at, &a.name).cmp(&(b.marked_at, &b.name)));
        Ok(jobs)
    }

    /// Returns the markers (the files `NAME.ready`) with their upload times, the oldest first.
    pub(super) fn markers(&self) -> io::Result<Vec<(Time, MarkedUpload)>> {
        let folder = self.0.join("in");
        let with_upload_time = |marked: MarkedUpload| {
            // Use the ctime, because clients can set the modification time, and some do so by default.
            let metadata = fs::symlink_metadata(folder.join(&marked.marker)).ok()?;
            let time = u64::try_from(metadata.ctime() * 1000 + metadata.ctime_nsec() / 1_000_000).ok()?;
            Some((Time(time + TIMESTAMP_LAG_MS_MAX), marked))
        };

        let mut markers: Vec<_> = names::find_markers(&list_names(&folder)?)
            .into_iter()
            .filter_map(with_upload_time)
            .collect();
        markers.sort_by(|a, b| (a.0, &a.1.name).cmp(&(b.0, &b.1.name)));
        Ok(markers)
    }

    /// Deletes the result and the logs that an earlier job of this name has left in `out/`.
    pub(super) fn remove_result(&self, name: &str) -> io::Result<()> {
        let out = self.0.join("out");
        let prefix = format!("{name}.");
        remove_if_exists(&out.join(format!("{name}.json")))?;

        // `a.b.h1.log` may belong to the job `a` on the host `b.h1`, or to the job `a.b`.
        let belongs_to_other_job = |file: &str| {
            let mut name_ends = file.match_indices('.').map(|(at, _)| at).filter(|&at| at > name.len());
            name_ends.any(|at| out.join(format!("{}.json", &file[..at])).exists())
        };

        for file in list_names(&out)? {
            if let Some(stem) = file.strip_suffix(".log")
                && stem.starts_with(&prefix)
                && !belongs_to_other_job(stem)
            {
                remove_if_exists(&out.join(&file))?;
            }
        }
        Ok(())
    }

    /// Keeps the existing result of a name by renaming it, unless it is a refusal. Returns whether any renamed result
    /// of this name exists.
    pub(super) fn set_result_aside(&self, name: &str) -> io::Result<bool> {
        let result = self.0.join("out").join(format!("{name}.json"));
        if result.symlink_metadata().is_ok() && !read_plain_file(&result).is_ok_and(|bytes| super::is_refusal(&bytes)) {
            // This appends `.replaced-N` to the file's name.
            gossip_node::keep_replaced(&result)?;
        }
        Ok(result.with_added_extension("replaced-1").symlink_metadata().is_ok())
    }

    /// Moves a job back into `in/`, unless a newer upload has its name.
    pub(super) fn unclaim(&self, work: &ClaimedJob) -> io::Result<()> {
        let file = work.file_name();
        // In `work/`, the name of the upload is preceded by the job's key and a separator.
        let upload = self.0.join("in").join(&file[work.key.len() + 1..]);
        if upload.symlink_metadata().is_ok() {
            return Ok(());
        }

        ignore_not_found(fs::rename(self.0.join("work").join(file), upload))
    }

    /// Moves a job into `work/`, so that it cannot be taken again under another key.
    pub(super) fn claim(&self, file: &str, work: &ClaimedJob) -> io::Result<()> {
        fs::rename(self.0.join("in").join(file), self.0.join("work").join(work.file_name()))
    }

    /// Deletes a marker, and syncs the folders so that the deletion and the move of its job survive a power failure.
    pub(super) fn remove_marker(&self, marker: &str) -> io::Result<()> {
        remove_if_exists(&self.0.join("in").join(marker))?;
        sync_folder(&self.0.join("work"))?;
        sync_folder(&self.0.join("in"))
    }

    /// Reads and parses a job in `work/`. A file that cannot be read becomes content that will be refused.
    pub(super) fn read_job(&self, work: &ClaimedJob) -> MessageContent {
        let path = self.0.join("work").join(work.file_name());
        let read = || {
            let metadata = fs::symlink_metadata(&path)?;
            if !metadata.is_file() || metadata.nlink() > 1 {
                return Ok(MessageContent::invalid(
                    "the job is a link, a folder or a device: upload a plain file".to_owned(),
                ));
            }
            Ok(MessageContent::parse(&read_plain_file(&path)?, work.format))
        };

        read().unwrap_or_else(|error: io::Error| {
            let remedy = "uploads must be readable by the server's group, as with the umask 007";
            MessageContent::invalid(format!("the server cannot read the job: {error}: {remedy}"))
        })
    }

    /// Creates an empty folder in `work/` for the files of a job's result. It removes what an earlier attempt has left.
    pub(super) fn create_draft(&self, key: &str) -> io::Result<ResultDraft> {
        let folder = self.0.join("work").join(key);
        remove_if_exists(&folder)?;
        fs::create_dir(&folder)?;
        Ok(ResultDraft { folder, out: self.0.join("out") })
    }

    /// Deletes a job whose result is in `out/`.
    pub(super) fn remove_job(&self, work: &ClaimedJob) -> io::Result<()> {
        remove_if_exists(&self.0.join("work").join(work.file_name()))
    }
}

/// The files of a result while they are being written in `work/`.
#[derive(Debug, Clone)]
pub(super) struct ResultDraft {
    folder: PathBuf,
    out: PathBuf,
}

impl ResultDraft {
    pub(super) fn append(&self, file: &str, bytes: &[u8]) -> io::Result<()> {
        OpenOptions::new()
            .append(true)
            .create(true)
            .open(self.folder.join(file))?
            .write_all(bytes)
    }

    /// Moves the logs into `out/`, and `NAME.json` last, so that its presence shows that the result is complete.
    pub(super) fn publish(&self, name: &str, json: &str) -> io::Result<()> {
        let mut files = list_names(&self.folder)?;
        let result = format!("{name}.json");
        self.append(&result, format!("{json}\n").as_bytes())?;
        files.push(result);

        for file in files {
            let from = self.folder.join(&file);
            let to = self.out.join(&file);
            fs::set_permissions(&from, Permissions::from_mode(0o640))?;
            File::open(&from)?.sync_all()?;
            if fs::rename(&from, &to).is_err() {
                // A folder may be in the way.
                remove_if_exists(&to)?;
                fs::rename(&from, &to)?;
            }
        }

        sync_folder(&self.out)?;
        fs::remove_dir(&self.folder)
    }
}
