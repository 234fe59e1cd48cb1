//! Packs the files that `hearsay get` selects with a folder or a pattern into a tar archive, which the host then
//! uploads to the server.
//!
//! A symbolic link that the path itself names is followed, as it is for a single file. Links inside a folder are packed
//! as links.

use std::fs::{self, File, Metadata};
use std::io::{self, BufReader, BufWriter, ErrorKind, Read};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use anyhow::{Context, anyhow};
use hearsay_control::model::step::patterns::{Exclusions, Selection};
use hearsay_control::model::step::transfer::{ENTRIES_MAX, FOLDER_BYTES_MAX, Get};
use rustix::fs::{Mode, OFlags};
use tar::{Builder, EntryType, Header};

use super::download::check_disk_space;
use crate::task::{Task, TaskStop};

/// The size up to which a file is read into memory before its tar header is written. That is needed for the files of
/// `/proc` and `/sys`, which do not report their true length.
const SMALL_FILE_BYTES_MAX: u64 = 1 << 20;

const BUFFER_BYTES: usize = 128 << 10;

/// The most skipped entries that the log names.
const NAMED_SKIPS_MAX: usize = 10;

/// A file, folder or link that goes into the archive.
struct ArchiveEntry {
    /// The path relative to the base folder of the selection, which is also its path in the archive.
    path: PathBuf,
    metadata: Metadata,
    /// True if the requested path or pattern names this entry itself, so that a symbolic link is followed.
    is_followed: bool,
}

struct Packer<'a> {
    request: &'a Get,
    selection: Selection<'a>,
    exclusions: Exclusions,
    /// The entries that are left out although they were asked for, each with the reason.
    skipped: Vec<String>,
}

/// Packs the selected files, and returns the open archive. Its file is already unlinked, so it disappears when this
/// process exits.
pub(super) fn pack(get: &Get, task: &mut Task<'_>) -> Result<File, TaskStop> {
    let selection = get.selection()?;
    let exclusions = Exclusions::new(&get.exclude)?;
    let mut packer = Packer {
        request: get,
        selection,
        exclusions,
        skipped: Vec::new(),
    };
    let packed = packer
        .list_entries(task)
        .and_then(|entries| packer.write_archive(&entries, task));

    for what in packer.skipped.iter().take(NAMED_SKIPS_MAX) {
        task.warn(&format!("skipped {what}"));
    }
    if packer.skipped.len() > NAMED_SKIPS_MAX {
        task.warn(&format!("skipped {} more", packer.skipped.len() - NAMED_SKIPS_MAX));
    }
    packed
}

fn read_error(path: &Path, error: &io::Error) -> TaskStop {
    anyhow!("cannot read {}: {error}", path.display()).into()
}

/// Returns whether an error says that the path does not exist, or no longer does.
fn is_gone(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory)
}

impl Packer<'_> {
    fn skip(&mut self, path: &Path, reason: &str) {
        let path = self.selection.base.join(path);
        self.skipped.push(format!(
            "{}: {reason}",
            hearsay_base::terminal::escape(&path.to_string_lossy())
        ));
    }

    fn is_excluded(&self, path: &Path, is_folder: bool) -> bool {
        // When a single folder is fetched, the exclusion patterns are relative to that folder, as those of
        // `hearsay put` are. So its own name is dropped from the path.
        let path: PathBuf = path.iter().skip(usize::from(!self.request.glob)).collect();
        !path.as_os_str().is_empty() && self.exclusions.has(&path, is_folder)
    }

    /// Returns the paths of a folder's entries. The list is empty if the path is missing or is not a folder.
    fn children(&self, folder: &Path, task: &Task<'_>) -> Result<Vec<PathBuf>, TaskStop> {
        task.check_stop()?;
        let full_path = self.selection.base.join(folder);
        let entries = fs::read_dir(&full_path)
            .and_then(|listing| listing.map(|entry| Ok(folder.join(entry?.file_name()))).collect());
        entries.or_else(|error| {
            if is_gone(&error) {
                Ok(Vec::new())
            } else {
                Err(read_error(&full_path, &error))
            }
        })
    }

    fn check_entry_count(&self, count: usize) -> Result<(), TaskStop> {
        if count > ENTRIES_MAX {
            let path = &self.request.path;
            return Err(anyhow!("{path} has more than {ENTRIES_MAX} entries: get a part, or exclude some").into());
        }
        Ok(())
    }

    /// Returns the paths that the request itself names: its single path, or all matches of its pattern.
    fn requested_paths(&self, task: &Task<'_>) -> Result<Vec<PathBuf>, TaskStop> {
        if !self.request.glob {
            let path = Path::new(&self.request.path);
            fs::metadata(path).map_err(|error| read_error(path, &error))?;
            return Ok(path.file_name().map(PathBuf::from).into_iter().collect());
        }

        // Each level is the pattern for one component of the path below the base folder.
        let mut paths = vec![PathBuf::new()];
        for level in &self.selection.levels {
            for folder in std::mem::take(&mut paths) {
                let matching = self.children(&folder, task)?.into_iter();
                let matching = matching.filter(|path| path.file_name().is_some_and(|name| level.matches(name)));
                paths.extend(matching.filter(|path| !self.is_excluded(path, self.selection.base.join(path).is_dir())));
                self.check_entry_count(paths.len())?;
            }
        }
        Ok(paths)
    }

    /// Returns all entries to pack, sorted so that each folder comes before its content.
    fn list_entries(&mut self, task: &Task<'_>) -> Result<Vec<ArchiveEntry>, TaskStop> {
        let mut pending: Vec<(PathBuf, bool)> = self
            .requested_paths(task)?
            .into_iter()
            .map(|path| (path, true))
            .collect();
        let mut entries = Vec::new();

        while let Some((path, is_followed)) = pending.pop() {
            let full_path = self.selection.base.join(&path);
            let lookup = if is_followed {
                fs::metadata(&full_path)
            } else {
                fs::symlink_metadata(&full_path)
            };
            match lookup {
                Err(error) if is_gone(&error) => self.skip(&path, "it has vanished, or is a link to nothing"),
                Err(error) => return Err(read_error(&full_path, &error)),
                Ok(found) if self.is_excluded(&path, found.is_dir()) => {}
                Ok(found) if found.is_dir() && !self.request.recursive => {
                    self.skip(&path, "a folder needs --recursive");
                }
                Ok(metadata) if metadata.is_dir() || metadata.is_file() || metadata.is_symlink() => {
                    if metadata.is_dir() {
                        pending.extend(self.children(&path, task)?.into_iter().map(|child| (child, false)));
                    }
                    entries.push(ArchiveEntry { path, metadata, is_followed });
                }
                Ok(_) => self.skip(&path, "it is a socket, a pipe or a device"),
            }
            self.check_entry_count(entries.len())?;
        }

        if entries.is_empty() {
            let remedy = if self.request.recursive {
                ""
            } else {
                ". Folders need --recursive"
            };
            return Err(anyhow!("no file matches {}{remedy}", self.request.path).into());
        }

        entries.sort_by(|one, other| one.path.cmp(&other.path));
        Ok(entries)
    }

    /// Writes the entries into an archive in the task's folder, and returns its open, unlinked file.
    fn write_archive(&mut self, entries: &[ArchiveEntry], task: &Task<'_>) -> Result<File, TaskStop> {
        let files = entries.iter().filter(|entry| entry.metadata.is_file());
        let bytes = files.fold(0_u64, |sum, entry| sum.saturating_add(entry.metadata.len()));
        if bytes > FOLDER_BYTES_MAX {
            let path = &self.request.path;
            let max = FOLDER_BYTES_MAX >> 30;
            return Err(anyhow!("{path} has more than {max} GiB: get a part, or exclude some").into());
        }

        let path = task.folder.path().join("archive");
        let cannot_write = |error: io::Error| anyhow!("cannot write {}: {error}", path.display());
        let file = File::options()
            .read(true)
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(&path);
        let file = file
            .and_then(|file| fs::remove_file(&path).map(|()| file))
            .map_err(cannot_write)?;
        // Each entry gets 1024 bytes for its tar header and its padding.
        check_disk_space(&file, bytes + 1024 * entries.len() as u64, &path)?;

        let mut archive = Builder::new(BufWriter::with_capacity(BUFFER_BYTES, file));
        for entry in entries {
            let full_path = self.selection.base.join(&entry.path);
            let appended = append_entry(&mut archive, entry, &full_path, task);
            task.check_stop()?;
            match appended {
                Err(error) if is_gone(&error) => self.skip(&entry.path, "it has vanished"),
                appended => appended.with_context(|| format!("cannot pack {}", full_path.display()))?,
            }
        }

        let file = archive
            .into_inner()
            .and_then(|buffer| buffer.into_inner().map_err(io::IntoInnerError::into_error));
        Ok(file.map_err(cannot_write)?)
    }
}

/// Appends one entry to the archive. Fails if a file is truncated or rewritten while it is read.
fn append_entry(
    archive: &mut Builder<BufWriter<File>>,
    entry: &ArchiveEntry,
    full_path: &Path,
    task: &Task<'_>,
) -> io::Result<()> {
    let mut header = Header::new_gnu();
    header.set_mode(entry.metadata.mode() & 0o777);
    header.set_uid(0);
    header.set_gid(0);
    header.set_mtime(entry.metadata.mtime().try_into().unwrap_or(0));
    header.set_size(0);

    if entry.metadata.is_dir() {
        header.set_entry_type(EntryType::Directory);
        return archive.append_data(&mut header, &entry.path, io::empty());
    }
    if entry.metadata.is_symlink() {
        header.set_entry_type(EntryType::Symlink);
        return archive.append_link(&mut header, &entry.path, fs::read_link(full_path)?);
    }

    let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::NOCTTY | OFlags::CLOEXEC;
    let flags = if entry.is_followed {
        flags
    } else {
        flags | OFlags::NOFOLLOW
    };
    let file = File::from(rustix::fs::open(full_path, flags, Mode::empty())?);
    let before = file.metadata()?;
    let changed = || io::Error::other("it changed while it was read: try again, or exclude it");
    if !before.is_file() {
        return Err(changed());
    }

    header.set_entry_type(EntryType::Regular);
    if before.len() <= SMALL_FILE_BYTES_MAX {
        let limit = if before.len() == 0 {
            SMALL_FILE_BYTES_MAX + 1
        } else {
            before.len()
        };
        let mut content = Vec::new();
        (&file).take(limit).read_to_end(&mut content)?;
        if content.len() as u64 > SMALL_FILE_BYTES_MAX {
            return Err(io::Error::other("it is long and has no length: get it by itself"));
        }
        header.set_size(content.len() as u64);
        archive.append_data(&mut header, &entry.path, &content[..])?;
    } else {
        // Only the length at the time of opening is packed, because a log may grow faster than it is read.
        header.set_size(before.len());
        let mut content = BufReader::with_capacity(BUFFER_BYTES, CancellableReader(&file, task)).take(before.len());
        archive.append_data(&mut header, &entry.path, &mut content)?;
        if content.limit() > 0 {
            return Err(changed());
        }
    }

    let after = file.metadata()?;
    let is_rewritten =
        after.len() <= before.len() && (after.len(), after.modified().ok()) != (before.len(), before.modified().ok());
    if is_rewritten { Err(changed()) } else { Ok(()) }
}

/// A reader of a file that fails once its task is cancelled or has timed out.
struct CancellableReader<'a>(&'a File, &'a Task<'a>);

impl Read for CancellableReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.1.check_stop().map_err(|stop| io::Error::other(stop.reason))?;
        self.0.read(buffer)
    }
}
