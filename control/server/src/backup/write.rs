//! Writes a backup of the control server, which may be running.
//!
//! The database is copied first. The files can be read afterwards, because the server only appends to them or deletes
//! them.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, BufWriter, Read, Seek as _, Write};
use std::path::{Path, PathBuf};

use anyhow::{Result, anyhow, bail};
use flate2::Compression;
use flate2::write::GzEncoder;
use hearsay_base::atomic::{AtomicFile, folder_of};
use tar::{Builder, Header};

use super::{
    Backup, BackupManifest, FORMAT_VERSION, LAST_DATABASE_FILE, MANIFEST_FILE, SQLITE_FILE, check_restore_complete,
    database_label, last_database, restore,
};
use crate::clock::wall_time;
use crate::files;
use crate::files::last_backup::LAST_BACKUP_FILE;
use crate::secret::IDENTITY_FILE;
use crate::store::{DatabaseLocation, Store};

/// Writes a backup of the server with this data folder to `file`. `database` is the URL of the server's database,
/// unless it uses SQLite. The server may be running. Only its owner can read `file`, and only a complete backup
/// replaces it.
///
/// # Errors
/// Something cannot be read or written, or the database is not the one that the data folder was last used with.
pub fn back_up(data: &Path, database: Option<String>, file: &Path) -> Result<Backup> {
    let location = DatabaseLocation::new(database, data)?;
    check_source(&location)?;
    let (file, earlier) = &check_target(data, file)?;
    let write_error = |error| anyhow!("cannot write the backup {}: {error}", file.display());
    let scratch = ScratchFolder::beside(file).map_err(write_error)?;

    let created_at = wall_time();
    let copy_error = |error| anyhow!("cannot copy the database {location}: {error}");
    let source = Store::open_source(&location).map_err(copy_error)?;
    // Rows are unreadable if the key that decrypts them is missing.
    if let Some(lost) = source.find_unreadable().map_err(copy_error)? {
        bail!("a backup would be incomplete, so none is written: {}", lost.describe());
    }

    let mut snapshot = source.snapshot(&location, &scratch.folder).map_err(copy_error)?;
    let contents = snapshot.summary().map_err(copy_error)?;
    let earlier_last_job = earlier.as_ref().map(|manifest| manifest.last_job);
    if let Some(newer) = earlier_last_job.filter(|&last_job| last_job > contents.last_job) {
        bail!(
            "{} has jobs up to {newer}, but the database {location} only up to {}. If that is the right one, move the \
             file away",
            file.display(),
            contents.last_job
        );
    }

    let draft = AtomicFile::with_temporary_path(scratch.folder.join("archive"), file).map_err(write_error)?;
    let tar = Builder::new(GzEncoder::new(BufWriter::new(draft.file()), Compression::fast()));
    let mut archive = ArchiveWriter {
        tar,
        data_folder: data,
        last_job: contents.last_job,
        file_count: 0,
        artifacts: BTreeSet::new(),
    };
    let manifest = serde_json::json!(BackupManifest {
        format: FORMAT_VERSION,
        created_at,
        last_job: contents.last_job
    })
    .to_string();
    archive
        .append(Path::new(MANIFEST_FILE), manifest.len() as u64, manifest.as_bytes())
        .map_err(write_error)?;
    archive.add_tree(Path::new("")).map_err(write_error)?;

    let missing_artifacts =
        snapshot.drop_missing_artifacts(|name| archive.artifacts.contains(Path::new(name.as_str())));
    let warning = |name| format!("the artifact {name} is left out: its file is gone");
    let mut warnings: Vec<String> = missing_artifacts.map_err(copy_error)?.iter().map(warning).collect();

    // Closing the snapshot merges its write-ahead log into the database file.
    drop(snapshot);
    let files = archive.file_count;
    archive
        .finish(&scratch.folder.join(SQLITE_FILE))
        .and_then(|()| draft.commit())
        .map_err(write_error)?;

    if let Err(error) = leave_manifest(data, &manifest) {
        warnings.push(format!(
            "the backup is complete, but the server's history and metrics will not show it: cannot write {}: {error}",
            data.join(LAST_BACKUP_FILE).display()
        ));
    }

    Ok(Backup {
        created_at,
        database: location.to_string(),
        hosts: contents.hosts,
        last_job: contents.last_job,
        files,
        warnings,
    })
}

/// Copies the manifest of a complete backup into the data folder, where the server finds it.
fn leave_manifest(data: &Path, manifest: &str) -> io::Result<()> {
    let path = data.join(LAST_BACKUP_FILE);
    hearsay_base::atomic::write(&path, manifest.as_bytes())?;
    restore::give_to_owner(data, &path)
}

/// Checks that the data folder belongs to a server, is completely restored, and was last used with this database.
fn check_source(place: &DatabaseLocation) -> Result<()> {
    let data = place.data.display();
    match File::open(place.data.join(IDENTITY_FILE)) {
        Ok(_) => {}
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            bail!("{data} has no {IDENTITY_FILE}: name the server's data folder with --data");
        }
        Err(error) => {
            bail!("cannot read {data}: {error}. Run this as the server's user or root");
        }
    }

    check_restore_complete(&place.data)?;
    match last_database(place).filter(|last| *last != database_label(place)) {
        None => Ok(()),
        Some(last) if last == SQLITE_FILE => Err(anyhow!(
            "the server of {data} was last started with SQLite, not {place}: start it with that database, or leave \
             out --database and HEARSAY_DATABASE"
        )),
        Some(last) => Err(anyhow!(
            "the server of {data} uses the database {last}, not {place}: give its URL in HEARSAY_DATABASE or with \
             --database"
        )),
    }
}

/// Checks that `file` may be written. Returns its path with symbolic links resolved, and the manifest of the backup
/// that it currently holds, if any.
fn check_target(data: &Path, file: &Path) -> Result<(PathBuf, Option<BackupManifest>)> {
    let refuse = |problem| {
        Err(anyhow!(
            "{} {problem}: name another file for the backup",
            file.display()
        ))
    };
    if file == Path::new("-") || fs::metadata(file).is_ok_and(|target| !target.is_file()) {
        return refuse("is not a regular file");
    }

    let target = fs::canonicalize(file).unwrap_or_else(|_| file.to_owned());
    let folders = fs::canonicalize(folder_of(&target)).and_then(|folder| Ok((folder, fs::canonicalize(data)?)));
    if folders.is_ok_and(|(folder, data)| folder.starts_with(data)) {
        return refuse("is in the data folder");
    }

    let earlier = restore::manifest_of(&target);
    if earlier.is_none() && fs::metadata(&target).is_ok_and(|old| old.len() > 0) {
        return refuse("exists, and is not a backup of a server");
    }
    Ok((target, earlier))
}

/// A private folder for the copy of the database and the unfinished archive. It is deleted when this value is dropped.
struct ScratchFolder {
    folder: PathBuf,
    _lock: File,
}

impl ScratchFolder {
    /// Creates and locks the folder next to the backup's file.
    fn beside(file: &Path) -> io::Result<Self> {
        use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};

        let folder = file.with_added_extension("hearsay-new");
        match fs::DirBuilder::new().mode(0o700).create(&folder) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
            _ => {}
        }

        let metadata = fs::symlink_metadata(&folder)?;
        if !metadata.is_dir() || metadata.uid() != rustix::process::geteuid().as_raw() || metadata.mode() & 0o077 != 0 {
            return Err(io::Error::other(format!(
                "{} is in the way: remove it",
                folder.display()
            )));
        }

        let lock = File::open(&folder)?;
        lock.try_lock()
            .map_err(|_| io::Error::other("another backup is writing it"))?;

        // A backup that was killed may have left files.
        files::list_folder(&folder)?.iter().try_for_each(fs::remove_file)?;
        Ok(Self { folder, _lock: lock })
    }
}

impl Drop for ScratchFolder {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.folder);
    }
}

/// A backup archive that is being written.
struct ArchiveWriter<'a, W: Write> {
    tar: Builder<GzEncoder<W>>,
    data_folder: &'a Path,
    /// The newest job in the copy of the database. The files of later jobs are left out.
    last_job: u64,
    /// The number of files added from the data folder.
    file_count: u64,
    /// The names of the artifacts that have been added.
    artifacts: BTreeSet<PathBuf>,
}

impl<W: Write> ArchiveWriter<'_, W> {
    /// Returns whether a path below the data folder belongs in a backup.
    fn should_include(&self, path: &Path) -> bool {
        let mut names = path.iter().map(|name| name.to_str().unwrap_or_default());
        // `artifacts/parts` has unfinished uploads. `logs` and `fetched` have a folder for each job, with its output
        // and with the files that it has fetched from hosts.
        match (names.next(), names.next()) {
            (Some("lock" | "lost+found" | LAST_BACKUP_FILE | LAST_DATABASE_FILE | MANIFEST_FILE), _)
            | (Some("artifacts"), Some("parts")) => false,
            (Some("logs" | "fetched"), Some(job)) => job.parse::<u64>().ok().is_none_or(|job| job <= self.last_job),
            // Leave out the live database, the copies that migrations have made, and temporary files.
            (Some(name), _) => !name.starts_with(SQLITE_FILE) && !name.ends_with(".hearsay-new"),
            (None, _) => true,
        }
    }

    /// Adds a file, or a folder recursively, unless the server has deleted it meanwhile. Symbolic links are followed.
    fn add_tree(&mut self, path: &Path) -> io::Result<()> {
        let full_path = self.data_folder.join(path);
        let with_path = |error: io::Error| io::Error::new(error.kind(), format!("{}: {error}", full_path.display()));
        let opened = fs::metadata(&full_path).and_then(|metadata| {
            let file = metadata.is_file().then(|| File::open(&full_path)).transpose()?;
            Ok((file, metadata))
        });

        match opened {
            Err(error) if error.kind() == io::ErrorKind::NotFound && !full_path.is_symlink() => Ok(()),
            Err(error) => Err(with_path(error)),
            Ok((Some(file), _)) => {
                self.append_file(path, file).map_err(with_path)?;
                self.file_count += 1;
                self.artifacts
                    .extend(path.strip_prefix("artifacts").ok().map(Path::to_owned));
                Ok(())
            }
            Ok((None, metadata)) if metadata.is_dir() => {
                let entries = files::list_folder(&full_path).map_err(with_path)?;
                let paths = entries.iter().filter_map(|entry| Some(path.join(entry.file_name()?)));
                let wanted: BTreeSet<PathBuf> = paths.filter(|path| self.should_include(path)).collect();
                wanted.iter().try_for_each(|path| self.add_tree(path))
            }
            Ok((None, _)) => Ok(()),
        }
    }

    /// Appends a file up to its current length. Bytes that the server writes later are left out.
    fn append_file(&mut self, path: &Path, file: File) -> io::Result<()> {
        let length = file.metadata()?.len();
        let mut content = file.take(length);
        self.append(path, length, &mut content)?;

        if content.into_inner().stream_position()? < length {
            return Err(io::Error::other("it has shrunk meanwhile: try again"));
        }
        Ok(())
    }

    fn append(&mut self, path: &Path, length: u64, content: impl Read) -> io::Result<()> {
        let mut header = Header::new_gnu();
        header.set_size(length);
        header.set_mode(0o600);
        header.set_mtime(wall_time().0 / 1000);
        self.tar.append_data(&mut header, path, content)
    }

    /// Appends the copy of the database as the last entry, and completes the archive.
    fn finish(mut self, database: &Path) -> io::Result<()> {
        // SQLite does not report a failure to merge its write-ahead log on closing, but it then keeps the log's file.
        if database.with_extension("db-wal").try_exists()? {
            return Err(io::Error::other(
                "the copy of the database is incomplete: check that the disk has room",
            ));
        }

        self.append_file(Path::new(SQLITE_FILE), File::open(database)?)?;
        self.tar.into_inner()?.finish()?.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_database_whose_log_was_not_merged_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        let finish = || {
            let tar = Builder::new(GzEncoder::new(io::sink(), Compression::fast()));
            let data = folder.path();
            ArchiveWriter {
                tar,
                data_folder: data,
                last_job: 0,
                file_count: 0,
                artifacts: BTreeSet::new(),
            }
            .finish(&data.join(SQLITE_FILE))
        };

        let store = Store::open(&DatabaseLocation::sqlite(folder.path())).unwrap();
        assert!(finish().unwrap_err().to_string().contains("incomplete"));

        drop(store);
        finish().unwrap();
    }
}
