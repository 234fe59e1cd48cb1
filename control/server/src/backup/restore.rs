//! Restores a backup of the control server into an empty data folder. If the server uses PostgreSQL, the tables go into
//! an empty database there.

use std::fs::{self, File};
use std::io::{self, BufReader, Read};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _, lchown};
use std::path::{Component, Path, PathBuf};

use anyhow::{Result, anyhow, bail};
use flate2::bufread::GzDecoder;
use hearsay_base::atomic::sync_folder;
use hearsay_control::model::job::JobId;
use hearsay_service::folder::{lock_folder, write_secret};
use tar::{Archive, Entries};

use super::{Backup, BackupManifest, FORMAT_VERSION, MANIFEST_FILE, SQLITE_FILE, UNFINISHED_MARKER, record_database};
use crate::clock::wall_time;
use crate::secret::IDENTITY_FILE;
use crate::store::{DatabaseLocation, Store, preflight};
use crate::{files, opening};

/// The maximum size of a manifest, in bytes.
const MANIFEST_BYTES_MAX: u64 = 4096;

/// The maximum number of open jobs that a warning lists.
const NAMED_JOBS_MAX: usize = 20;

type BackupDecoder = GzDecoder<BufReader<File>>;

/// The treatment of the accounts and tokens in a backup.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RestoredAccess {
    /// They may have been removed since, so each waits for an admin. The account `admin` gets a new password.
    Hold,
    /// The backup is up to date, so they stay as they are.
    Keep,
}

/// Restores a backup into a data folder that is missing or empty. If `database` is a URL, the tables go into that
/// database, which must be empty too. A failure leaves the folder empty.
///
/// # Errors
/// The backup is damaged or of a newer version, or a target is in use or cannot be written.
pub fn restore(file: &Path, data: &Path, database: Option<String>, access: RestoredAccess) -> Result<Backup> {
    let place = DatabaseLocation::new(database, data)?;
    let unreadable = |error| anyhow!("cannot restore {}: {error}", file.display());
    let mut archive = open_archive(file).map_err(unreadable)?;
    let mut entries = archive.entries().map_err(unreadable)?;
    let manifest = read_manifest(&mut entries).map_err(unreadable)?;
    if manifest.format != FORMAT_VERSION {
        let file = file.display();
        let format = manifest.format;
        bail!("{file} has the format {format} of a newer release: install that release");
    }

    let _lock = lock_folder(data)?;
    let unusable = |error| anyhow!("cannot restore into {}: {error}", data.display());
    // Hand over the lock file at once. If root runs the restore and it is refused below, the folder's owner could
    // otherwise not open that file.
    give_to_owner(data, &data.join("lock")).map_err(unusable)?;

    if !data.join(UNFINISHED_MARKER).exists() && !folder_contents(data).map_err(unusable)?.is_empty() {
        let data = data.display();
        bail!("{data} is not empty: move it away, and delete it once the restore has worked");
    }

    let refused = |error| anyhow!("cannot restore into the database {place}: {error}");
    let target = (!place.is_sqlite())
        .then(|| Store::open_empty(&place))
        .transpose()
        .map_err(refused)?;

    write_secret(&data.join(UNFINISHED_MARKER), "")?;
    let unpacked = clear_folder(data).and_then(|()| unpack(entries, data));
    let restored = unpacked
        .and_then(|files| verify_checksum(archive).map(|()| files))
        .map_err(|error| {
            anyhow!(
                "cannot restore {} into {}: {}",
                file.display(),
                data.display(),
                describe_unpack_error(&error)
            )
        });
    let restored = restored.and_then(|files| restore_database(&place, target.as_ref(), &manifest, files, access));

    // If the folder cannot be emptied after a failure, the marker stays, so that no server starts with it.
    if restored.is_err() && clear_folder(data).is_err() {
        return restored;
    }
    fs::remove_file(data.join(UNFINISHED_MARKER))
        .and_then(|()| sync_folder(data))
        .map_err(unusable)?;
    restored
}

/// Returns the manifest of a backup, or `None` if the file is not a readable backup.
pub(super) fn manifest_of(file: &Path) -> Option<BackupManifest> {
    open_archive(file)
        .and_then(|mut archive| read_manifest(&mut archive.entries()?))
        .ok()
}

fn open_archive(file: &Path) -> io::Result<Archive<BackupDecoder>> {
    Ok(Archive::new(GzDecoder::new(BufReader::new(File::open(file)?))))
}

fn read_manifest(entries: &mut Entries<'_, BackupDecoder>) -> io::Result<BackupManifest> {
    let first = entries
        .next()
        .and_then(Result::ok)
        .filter(|entry| *entry.path_bytes() == *MANIFEST_FILE.as_bytes());
    let manifest = first.and_then(|entry| serde_json::from_reader(entry.take(MANIFEST_BYTES_MAX)).ok());
    manifest.ok_or_else(|| io::Error::other("it is not a file that `hearsay server backup` has written"))
}

/// Describes an error during unpacking. An error that does not come from the operating system means a damaged backup.
fn describe_unpack_error(error: &io::Error) -> String {
    match error.raw_os_error() {
        Some(_) => error.to_string(),
        None => format!("the backup is damaged or incomplete ({error}): use another one"),
    }
}

/// Returns the entries of a data folder, except for the lock, `lost+found` and the marker of an unfinished restore.
fn folder_contents(data: &Path) -> io::Result<Vec<PathBuf>> {
    let mut paths = files::list_folder(data)?;
    paths.retain(|path| {
        ["lock", "lost+found", UNFINISHED_MARKER]
            .iter()
            .all(|name| *path != data.join(name))
    });
    Ok(paths)
}

fn clear_folder(data: &Path) -> io::Result<()> {
    let remove = |path: &PathBuf| {
        if path.is_dir() {
            fs::remove_dir_all(path)
        } else {
            fs::remove_file(path)
        }
    };
    folder_contents(data)?.iter().try_for_each(remove)
}

/// Extracts the files into the data folder, and returns their number, not counting the database.
fn unpack(entries: Entries<'_, BackupDecoder>, data: &Path) -> io::Result<u64> {
    let mut count: u64 = 0;
    for entry in entries {
        let mut entry = entry?;
        let path = entry.path()?.into_owned();
        let stays_inside = path.components().all(|part| matches!(part, Component::Normal(_)));
        if !entry.header().entry_type().is_file() || !stays_inside {
            return Err(io::Error::other(format!(
                "{path:?} is not a file below the data folder"
            )));
        }

        let target = data.join(path);
        fs::DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(hearsay_base::atomic::folder_of(&target))?;
        let mut file = File::options().write(true).create_new(true).mode(0o600).open(target)?;
        if io::copy(&mut entry, &mut file)? < entry.size() {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        count += 1;
    }

    let missing = [SQLITE_FILE, IDENTITY_FILE]
        .into_iter()
        .find(|name| !data.join(name).exists());
    match missing {
        Some(name) => Err(io::Error::other(format!("it has no {name}"))),
        None => Ok(count - 1),
    }
}

/// Reads the archive to its end, so that the decoder verifies gzip's checksum.
fn verify_checksum(archive: Archive<BackupDecoder>) -> io::Result<()> {
    io::copy(&mut archive.into_inner(), &mut io::sink()).map(drop)
}

/// Migrates the unpacked database to the current version, and copies it into `target` if there is one. Open batches
/// (commands that run for many items) are cancelled, so that their items do not run twice.
fn restore_database(
    place: &DatabaseLocation,
    target: Option<&Store>,
    manifest: &BackupManifest,
    files: u64,
    access: RestoredAccess,
) -> Result<Backup> {
    let data = &place.data;
    let sqlite_place = DatabaseLocation::sqlite(&place.data);
    let failed = |error: &dyn std::fmt::Display| anyhow!("cannot restore into {place}: {error}");

    // The backup had a complete database, so an empty file counts as damage.
    let was_used = true;
    preflight::check_database(&sqlite_place, was_used)?;
    let mut store = Store::open(&sqlite_place)?;
    let cancelled_batches = store.prevent_repetition(wall_time()).map_err(|error| failed(&error))?;
    store
        .record_restore(manifest, wall_time())
        .map_err(|error| failed(&error))?;
    if access == RestoredAccess::Hold {
        store.hold_all_access().map_err(|error| failed(&error))?;
        opening::reset_first_account(data, &mut store)?;
    }
    let open_jobs = store.all_open_jobs().map_err(|error| failed(&error))?;
    let contents = store.summary().map_err(|error| failed(&error))?;

    // The data folder records which database the server uses, so that no later backup copies an outdated one.
    record_database(place)?;
    if let Some(target) = target {
        store.copy_into(target).map_err(|error| failed(&error))?;
    }
    drop(store);
    finalise_folder(data, place.is_sqlite()).map_err(|error| failed(&error))?;

    let warning = |batch| {
        format!(
            "batch {batch} was open and is cancelled, since its other items may have run after the backup. If they \
             may run again: `hearsay batch retry {batch}`"
        )
    };
    let warnings = cancelled_batches
        .iter()
        .map(warning)
        .chain(open_jobs_warning(&open_jobs))
        .collect();

    Ok(Backup {
        created_at: manifest.created_at,
        database: place.to_string(),
        hosts: contents.hosts,
        last_job: contents.last_job,
        files,
        warnings,
    })
}

/// Returns a warning that lists the open jobs, which may fail when their hosts connect. Returns `None` if there are
/// none.
fn open_jobs_warning(jobs: &[JobId]) -> Option<String> {
    let named: Vec<String> = jobs.iter().take(NAMED_JOBS_MAX).map(JobId::to_string).collect();
    let more = if jobs.len() > named.len() {
        format!(" and {} more", jobs.len() - named.len())
    } else {
        String::new()
    };

    (!jobs.is_empty()).then(|| {
        format!(
            "the backup has open jobs: {}{more}. Commands that still run go on. Tasks that have ended since, or that \
             may have, fail with an unknown outcome and do not run again",
            named.join(", ")
        )
    })
}

/// Deletes the database files that are not needed, gives the other files to the folder's owner, and syncs them to disk.
/// `keeps_database` is true if the server will use the SQLite database.
fn finalise_folder(data: &Path, keeps_database: bool) -> io::Result<()> {
    for path in folder_contents(data)? {
        let suffix = path
            .file_name()
            .and_then(|name| name.to_str()?.strip_prefix(SQLITE_FILE));
        // A suffix with a dot marks the copy that a migration has made. The version follows the dot.
        if suffix.is_some_and(|suffix| !keeps_database || suffix.starts_with('.')) {
            fs::remove_file(path)?;
        } else {
            give_to_owner(data, &path)?;
        }
    }

    Ok(rustix::fs::syncfs(File::open(data)?)?)
}

/// Gives `path` recursively to the owner of the data folder, if the restore runs as root.
pub(super) fn give_to_owner(data: &Path, path: &Path) -> io::Result<()> {
    let owner = fs::metadata(data)?;
    if !rustix::process::geteuid().is_root() || owner.uid() == 0 {
        return Ok(());
    }

    lchown(path, Some(owner.uid()), Some(owner.gid()))?;
    if fs::symlink_metadata(path)?.is_dir() {
        files::list_folder(path)?
            .iter()
            .try_for_each(|path| give_to_owner(data, path))?;
    }
    Ok(())
}
