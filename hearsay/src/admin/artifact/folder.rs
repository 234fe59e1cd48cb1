//! Packs a local folder into a tar archive for upload to the control server.
//!
//! The entries are sorted and have no owners or times. Equal folders therefore give equal archives, and a second upload
//! is skipped.

use std::fs::{self, File, Metadata};
use std::io::{self, BufWriter, Read as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use hearsay_control::model::step::patterns::{Exclusions, is_link_inside};
use hearsay_control::model::step::transfer::{ENTRIES_MAX, FOLDER_BYTES_MAX};
use serde::Deserialize;
use tar::{Builder, EntryType, Header};

use super::source::{Spool, UploadSource, changed_error, is_unchanged, read_error};
use crate::error::Error;

/// Flags of `put`, and keys beside `from`, that only a folder has.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize, clap::Args)]
#[command(next_help_heading = "Folder")]
#[serde(default)]
pub(in crate::admin) struct FolderOptions {
    /// Copy links that are absolute or lead out of the folder, as they are.
    #[arg(long)]
    pub(in crate::admin) outside_links: bool,
    /// Delete at the hosts what the local folder lacks. It comes back if the check fails.
    ///
    /// Excluded entries stay, and so do the targets of links. An empty local folder is refused. So is the deletion of a
    /// mount point, and a destination that contains the agent's own data.
    #[arg(long)]
    pub(in crate::admin) delete: bool,
    /// Neither copy nor delete what matches, such as '*.bak', .git or, for only the top, /cache. May be repeated.
    ///
    /// A pattern such as `logs/*.gz` matches at any depth, and `tmp/` only folders. `?`, `[a-z]` and `[!a-z]` match one
    /// character, and only `**` spans folders. There may be 100 patterns.
    #[arg(long, value_name = "PATTERN")]
    pub(in crate::admin) exclude: Vec<String>,
}

/// Packs a folder into a temporary file. `options` is `None` for a command that lacks these flags, so that no error
/// message suggests them.
pub(in crate::admin) fn pack(root: &Path, options: Option<&FolderOptions>) -> Result<UploadSource, Error> {
    let entries = list_entries(root, options)?;
    // The build that should have filled the folder has probably failed. The first entry is the folder itself.
    if entries.len() == 1 && options.is_some_and(|options| options.delete) {
        return Err(Error::Failed(format!(
            "{} has nothing to copy, so --delete would erase all at the hosts: fill it, or delete with `hearsay exec`",
            root.display()
        )));
    }

    // The spool is an unnamed temporary file that hashes what is written to it.
    let spool = Spool::new(root.display().to_string())?;
    let mut archive = Builder::new(BufWriter::with_capacity(64 << 10, spool));
    for (path, metadata) in &entries {
        append_entry(&mut archive, &root.join(path), path, metadata)?;
    }

    let spool = archive
        .into_inner()
        .and_then(|buffer| buffer.into_inner().map_err(io::IntoInnerError::into_error));
    spool.map_err(Error::failed)?.finish()
}

/// Returns the relative path and the metadata of the folder itself and of everything in it, each folder before its
/// entries. Fails if there is a special file or a forbidden link, or if the folder is too large.
fn list_entries(root: &Path, options: Option<&FolderOptions>) -> Result<Vec<(PathBuf, Metadata)>, Error> {
    let exclusions = Exclusions::new(options.map_or(&[], |options| &options.exclude)).map_err(Error::usage)?;
    let cannot_read = |path: &Path, error| read_error(&path.display().to_string(), &error);

    let root_metadata = fs::metadata(root).map_err(|error| cannot_read(root, error))?;
    let mut entries = vec![(PathBuf::new(), root_metadata)];
    let mut folders = vec![PathBuf::new()];
    let mut total_bytes = 0_u64;

    while let Some(folder) = folders.pop() {
        let folder_path = root.join(&folder);
        for entry in fs::read_dir(&folder_path).map_err(|error| cannot_read(&folder_path, error))? {
            let entry = entry.map_err(|error| cannot_read(&folder_path, error))?;
            let metadata = entry.metadata().map_err(|error| cannot_read(&entry.path(), error))?;
            let path = folder.join(entry.file_name());
            if exclusions.has(&path, metadata.is_dir()) {
                continue;
            }

            if metadata.is_dir() {
                folders.push(path.clone());
            } else if metadata.is_file() {
                total_bytes = total_bytes.saturating_add(metadata.len());
            } else if metadata.is_symlink() {
                let target = fs::read_link(entry.path()).map_err(|error| cannot_read(&entry.path(), error))?;
                if options.is_none_or(|options| !options.outside_links) {
                    check_link(&entry.path(), &target, folder.components().count(), options.is_some())?;
                }
            } else {
                return Err(Error::Usage(format!(
                    "{} is no file, folder or link: move it away",
                    entry.path().display()
                )));
            }

            entries.push((path, metadata));
            if entries.len() > ENTRIES_MAX {
                return Err(Error::Usage(format!(
                    "{} has more than {ENTRIES_MAX} entries: split it",
                    root.display()
                )));
            }
        }
    }

    if total_bytes > FOLDER_BYTES_MAX {
        return Err(Error::Usage(format!(
            "{} has more than {} GiB: split it",
            root.display(),
            FOLDER_BYTES_MAX >> 30
        )));
    }

    entries.sort_by(|(one, _), (other, _)| one.cmp(other));
    Ok(entries)
}

/// Refuses a link that may lead out of the packed folder. `depth` is the number of folders between the link and the
/// top. `has_flag` is true if the command has the flag `--outside-links`, which the error then suggests.
fn check_link(link: &Path, target: &Path, depth: usize, has_flag: bool) -> Result<(), Error> {
    if is_link_inside(target, depth) {
        return Ok(());
    }
    Err(Error::Usage(format!(
        "{} is a link to {}, which may lead out of the folder: make it relative, with `..` only at its start, \
         or {}",
        link.display(),
        target.display(),
        if has_flag {
            "allow that with --outside-links"
        } else {
            "replace it by a copy"
        }
    )))
}

/// Appends the file, folder or link at `local_path` to the archive, under the name `path`. Fails if a file changes
/// while it is read.
fn append_entry(
    archive: &mut Builder<BufWriter<Spool>>,
    local_path: &Path,
    path: &Path,
    metadata: &Metadata,
) -> Result<(), Error> {
    let name = local_path.display().to_string();
    let path = if path.as_os_str().is_empty() {
        Path::new(".")
    } else {
        path
    };

    let mut header = Header::new_gnu();
    // The setuid and setgid bits are dropped, because they would apply to a different owner on the host.
    header.set_mode(metadata.mode() & 0o777);
    header.set_uid(0);
    header.set_gid(0);
    header.set_mtime(0);
    header.set_size(if metadata.is_file() { metadata.len() } else { 0 });

    let cannot_pack = |error| Error::Failed(format!("cannot pack {name}: {error}"));
    if metadata.is_dir() {
        header.set_entry_type(EntryType::Directory);
        return archive.append_data(&mut header, path, io::empty()).map_err(cannot_pack);
    }

    if metadata.is_symlink() {
        header.set_entry_type(EntryType::Symlink);
        let target = fs::read_link(local_path).map_err(|error| read_error(&name, &error))?;
        return archive.append_link(&mut header, path, target).map_err(cannot_pack);
    }

    header.set_entry_type(EntryType::Regular);
    let mut content = File::open(local_path)
        .map_err(|error| read_error(&name, &error))?
        .take(metadata.len());
    archive
        .append_data(&mut header, path, &mut content)
        .map_err(cannot_pack)?;

    let is_whole = content.limit() == 0
        && content
            .get_ref()
            .metadata()
            .is_ok_and(|now| is_unchanged(metadata, &now));
    if is_whole { Ok(()) } else { Err(changed_error(&name)) }
}
