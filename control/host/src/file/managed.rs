//! Examines, writes and copies the files that a configuration manages.
//!
//! Unlike `hearsay put`, nothing here follows a symbolic link at a managed path. The link itself is replaced, as
//! Ansible does it.

use std::fs::{self, File, Metadata};
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::{MetadataExt as _, lchown, symlink};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use hearsay_base::atomic::{folder_of, sync_folder};
use hearsay_control::configuration::{FileState, FoundFile};
use hearsay_control::model::configuration::WantedFile as ManagedFile;
use hearsay_control::model::digest::Digest;

use super::change::{create_file, file_digest, put_in_place};
use super::compare::{DIFF_BYTES_MAX, unified_diff};
use super::folder::create_folder;
use super::parents::PARENT_MODE;
use super::target::{FileContent, OldFile, TargetPath, WantedFile, remove_if_exists};
use crate::account::{Owner, group_name, user_name};

/// The permission bit that lets everybody read a file.
const READABLE_BY_ALL: u32 = 0o004;

/// Returns the metadata of what is at a path, without following a link.
pub(crate) fn metadata(path: &Path) -> io::Result<Option<Metadata>> {
    match fs::symlink_metadata(path) {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => Ok(None),
        found => found.map(Some),
    }
}

/// Opens the regular file at a path, if there is one.
fn open(path: &Path) -> io::Result<Option<OldFile>> {
    // The type is checked first, because merely opening a device may have side effects.
    match metadata(path)? {
        Some(found) if found.is_file() => OldFile::open(path),
        _ => Ok(None),
    }
}

/// Returns what is at a path. `owner` is the wanted owner.
pub(crate) fn find(path: &Path, owner: Option<&str>) -> io::Result<FoundFile> {
    let Some(file) = open(path)? else {
        return Ok(match metadata(path)? {
            None => FoundFile::Missing,
            Some(found) if found.is_symlink() => FoundFile::Link,
            Some(_) => FoundFile::Special,
        });
    };

    let (uid, gid) = file.owner();
    // An account that does not exist yet is no error, since a package may bring it.
    let is_owner = |owner: &str| {
        Owner::resolve(owner).is_ok_and(|owner| (owner.uid.unwrap_or(uid), owner.gid.unwrap_or(gid)) == (uid, gid))
    };
    Ok(FoundFile::Regular(FileState {
        content: file.digest()?.into(),
        mode: file.mode(),
        other_owner: (!owner.is_none_or(is_owner)).then(|| format!("{}:{}", user_name(uid), group_name(gid))),
    }))
}

/// Returns the digest of a file's content or of a link's target, or `None` if nothing is at the path.
pub(crate) fn digest(path: &Path) -> io::Result<Option<Digest>> {
    if metadata(path)?.is_none() {
        return Ok(None);
    }
    Ok(file_digest(path)?.map(Digest::from))
}

/// Returns a unified diff from the file at a path to `content`.
///
/// There is none if either side is no text, is large, may not be read by everybody, or has one of the `secrets`.
/// Private files often have passwords that nobody has declared.
pub(crate) fn diff<'a>(
    path: &str,
    wanted: &ManagedFile,
    content: &[u8],
    mut secrets: impl Iterator<Item = &'a String>,
) -> Option<String> {
    let old = open(Path::new(path)).ok()?;
    let modes = [wanted.mode, old.as_ref().map(OldFile::mode)];
    let sizes = [content.len() as u64, old.as_ref().map_or(0, |old| old.metadata.len())];
    if modes.iter().flatten().any(|mode| mode & READABLE_BY_ALL == 0) || sizes.iter().any(|size| *size > DIFF_BYTES_MAX)
    {
        return None;
    }

    let old_content = old.as_ref().map_or(Ok(Vec::new()), OldFile::read).ok()?;
    let texts = [str::from_utf8(&old_content).ok()?, str::from_utf8(content).ok()?];
    let contains = |part: &str| texts.iter().any(|text| text.contains(part));
    if contains("\0") || secrets.any(|secret| contains(secret)) {
        return None;
    }

    let old_path = if old.is_some() { path } else { "/dev/null" };
    Some(unified_diff(old_path, texts[0], path, texts[1])).filter(|diff| !diff.is_empty())
}

/// Returns the folders above a path that do not exist, the innermost first.
pub(crate) fn missing_folders(path: &Path) -> impl Iterator<Item = &Path> {
    let folders = path.ancestors().skip(1);
    folders.take_while(|folder| matches!(metadata(folder), Ok(None)))
}

/// Creates the missing folders above a path, durably.
pub(crate) fn create_folders(path: &Path) -> io::Result<()> {
    for folder in Vec::from_iter(missing_folders(path)).into_iter().rev() {
        create_folder(folder, PARENT_MODE, Owner::default())?;
        sync_folder(folder_of(folder))?;
    }
    Ok(())
}

/// Replaces a file atomically and durably.
pub(crate) fn write(path: &Path, wanted: &ManagedFile, content: &[u8]) -> Result<()> {
    let owner = wanted.owner.as_deref().map(Owner::resolve).transpose()?;
    let new = new_file(wanted.mode, owner.unwrap_or_default());

    let write = || {
        create_folders(path)?;
        replace(path, |draft| {
            let fill = |file: &mut File| file.write_all(content);
            create_file(draft, fill, open(path)?.as_ref(), &new).map(drop)
        })
    };
    write().with_context(|| format!("cannot write {}", path.display()))
}

/// Removes a file or a link durably, together with the draft of an interrupted write.
pub(crate) fn remove(path: &Path) -> io::Result<()> {
    for entry in [&draft_path(path), path] {
        if metadata(entry)?.is_some() {
            fs::remove_file(entry)?;
            sync_folder(folder_of(path))?;
        }
    }
    Ok(())
}

/// Makes `to` a copy of the file or link at `from`, with its mode, owner and extended attributes. It is atomic and
/// durable, and leaves an equal copy alone.
pub(crate) fn copy(from: &Path, to: &Path) -> io::Result<()> {
    let identity = |path| -> io::Result<_> {
        let status = metadata(path)?.map(|found| (found.mode(), found.uid(), found.gid()));
        Ok((status, digest(path)?))
    };
    if identity(from)? == identity(to)? {
        return remove_if_exists(&draft_path(to));
    }

    create_folders(to)?;
    replace(to, |draft| {
        let Some(original) = open(from)? else {
            let link = fs::symlink_metadata(from)?;
            symlink(fs::read_link(from)?, draft)?;
            return lchown(draft, Some(link.uid()), Some(link.gid()));
        };
        let fill = |file: &mut File| io::copy(&mut &original.file, file).map(drop);
        create_file(draft, fill, Some(&original), &new_file(None, Owner::default())).map(drop)
    })
}

fn new_file(mode: Option<u32>, owner: Owner) -> WantedFile<'static> {
    WantedFile {
        // `create_file` gets the content from its caller.
        content: FileContent::Text(""),
        mode,
        allowed_mode: 0o777,
        owner,
    }
}

/// Lets `create` make a draft beside `path`, and renames that.
fn replace(path: &Path, create: impl FnOnce(&Path) -> io::Result<()>) -> io::Result<()> {
    let draft = draft_path(path);
    remove_if_exists(&draft)?;
    create(&draft)
        .and_then(|()| put_in_place(&draft, path))
        .inspect_err(|_| drop(fs::remove_file(&draft)))?;
    sync_folder(folder_of(path))
}

/// The name is fixed, so that a restore finds the draft of a step that was killed.
fn draft_path(path: &Path) -> PathBuf {
    TargetPath { path: path.to_owned() }.hidden_sibling("apply")
}
