//! Protects the *stray* files in an unpacked release: those that its archive did not have, or that have changed since.
//! They are usually a program's data. An update does not leave them behind unasked, and never deletes them.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use anyhow::{Context, Result};
use hearsay_base::atomic::sync_folder;

use super::shared::is_linked;
use crate::steps::cannot;
use crate::steps::component::{create_folder, delete};
use crate::steps::kind::StepContext;

/// The most paths that a message names.
const NAMED_PATHS_MAX: usize = 5;

/// The folder that gets what is left of a deleted release. It lies beside the folder `releases`.
const LEFT_FOLDER: &str = "left";

/// The size and the modification time in seconds of each file, by its path within the release.
type FileList = BTreeMap<String, (u64, i64)>;

/// The content of a release, by paths within it. Python's caches, sockets and pipes hold no data, and are left out.
#[derive(Default)]
pub(super) struct ReleaseContent {
    /// The files that are as they were unpacked, and the links into the folder `shared`.
    installed: Vec<PathBuf>,
    /// Those links alone, unless the archive has brought them.
    shared_links: Vec<PathBuf>,
    /// The stray files, and the folders that the agent may not examine, with the times of their last changes.
    strays: BTreeMap<PathBuf, Option<SystemTime>>,
    /// The other folders, each before its subfolders.
    folders: Vec<PathBuf>,
}

impl ReleaseContent {
    pub(super) fn read(context: &StepContext, release: &Path) -> Self {
        let text = fs::read(list_file(context, release)).unwrap_or_default();
        let list = serde_json::from_slice::<FileList>(&text).ok();
        let unpacked_at = release.metadata().and_then(|folder| folder.created()).ok();

        let is_unchanged = |path: &Path, file: &Metadata| match &list {
            Some(list) => list.get(&*path.to_string_lossy()) == Some(&(file.len(), file.mtime())),
            // Older agents saved no list. The files of an archive are older than the folder that got them.
            None => file.is_symlink() || file.modified().is_ok_and(|time| Some(time) <= unpacked_at),
        };

        let FoundEntries { files, folders, unreadable } = FoundEntries::below(release);
        let mut content = Self { folders, ..Self::default() };
        content.strays.extend(unreadable.into_iter().map(|path| (path, None)));
        for (path, file) in files {
            let is_shared = file.is_symlink() && is_linked(release, &path);
            if is_shared && (list.is_none() || !is_unchanged(&path, &file)) {
                content.shared_links.push(path.clone());
            }

            if is_shared || is_unchanged(&path, &file) {
                content.installed.push(path);
            } else {
                content.strays.insert(path, file.modified().ok());
            }
        }
        content
    }

    pub(super) fn strays(&self) -> impl Iterator<Item = &Path> {
        self.strays.keys().map(PathBuf::as_path)
    }

    pub(super) fn shared_links(&self) -> impl Iterator<Item = &Path> {
        self.shared_links.iter().map(PathBuf::as_path)
    }

    /// Returns the outermost folder of a stray file that holds nothing of the archive, or else the file itself.
    pub(super) fn data_path<'a>(&self, stray: &'a Path) -> &'a Path {
        let has_only_data = |folder: &&Path| {
            !folder.as_os_str().is_empty() && !self.installed.iter().any(|file| file.starts_with(folder))
        };
        stray.ancestors().take_while(has_only_data).last().unwrap_or(stray)
    }
}

/// Saves the list of the files in a release that was just unpacked.
pub(super) fn save_list(context: &StepContext, release: &Path) -> Result<()> {
    let list: FileList = FoundEntries::below(release)
        .files
        .iter()
        .map(|(path, file)| (path.to_string_lossy().into_owned(), (file.len(), file.mtime())))
        .collect();

    let path = list_file(context, release);
    let text = serde_json::to_vec(&list).unwrap_or_default();
    hearsay_base::atomic::write(&path, &text).with_context(cannot("write", &path))
}

/// Notes that the hook which installs a release has ended. What it has built belongs to the installation.
pub(super) fn note_installation(context: &StepContext, release: &Path) {
    // Without this time, more files count as data.
    let _ = File::open(list_file(context, release)).and_then(|list| list.set_modified(SystemTime::now()));
}

/// Returns the stray files of a release that have changed since [`note_installation`].
pub(super) fn written_after_installation(context: &StepContext, release: &Path) -> Vec<PathBuf> {
    let installed_at = list_file(context, release)
        .metadata()
        .and_then(|list| list.modified())
        .ok();
    let strays = ReleaseContent::read(context, release).strays.into_iter();
    let later = strays.filter(|(_, changed_at)| changed_at.is_none() || *changed_at > installed_at);
    later.map(|(path, _)| path).collect()
}

/// Deletes a release, except for its stray files, which move to the folder `left`.
pub(super) fn delete_release(context: &mut StepContext, release: &Path) -> Result<()> {
    let list = list_file(context, release);
    let content = ReleaseContent::read(context, release);
    let releases = release.parent().unwrap_or(release);

    // The folder is renamed first, so that a half-deleted release never keeps its name.
    let moved = if content.strays.is_empty() {
        let trash = releases.join(".deleting");
        if release != trash {
            delete(&trash)?;
        }
        trash
    } else {
        // Nobody else may enter, so that nobody can swap a folder for a link while its files are deleted.
        let left = releases.with_file_name(LEFT_FOLDER);
        create_folder(&left, 0o700)?;
        unused_path(&left, release)
    };
    fs::rename(release, &moved)
        .and_then(|()| sync_folder(releases))
        .with_context(cannot("move", release))?;
    let _ = fs::remove_file(list);

    if content.strays.is_empty() {
        return delete(&moved);
    }
    context.warn(&format!(
        "the files that no update has installed in an old release are kept in {}: {}",
        moved.display(),
        abbreviate(content.strays())
    ));
    for file in &content.installed {
        delete(&moved.join(file))?;
    }
    for folder in content.folders.iter().rev() {
        // This fails for the folders of stray files.
        let _ = fs::remove_dir(moved.join(folder));
    }
    Ok(())
}

/// Names the first few paths, and counts the rest.
pub(super) fn abbreviate<'a>(paths: impl IntoIterator<Item = &'a Path>) -> String {
    let paths = BTreeSet::from_iter(paths);
    let named = Vec::from_iter(paths.iter().take(NAMED_PATHS_MAX).map(|path| path.to_string_lossy())).join(", ");
    match paths.len().saturating_sub(NAMED_PATHS_MAX) {
        0 => named,
        more => format!("{named} and {more} more"),
    }
}

/// Returns a free path in `folder` that is named after a release.
fn unused_path(folder: &Path, release: &Path) -> PathBuf {
    let name = release.file_name().unwrap_or_default().to_string_lossy();
    let name = name.trim_start_matches('.');

    let mut path = folder.join(name);
    let mut number = 1;
    while path.symlink_metadata().is_ok() {
        number += 1;
        path = folder.join(format!("{name}_{number}"));
    }
    path
}

/// Returns the path of a release's list. It is named after the folder's inode, which stays when the folder is renamed.
fn list_file(context: &StepContext, release: &Path) -> PathBuf {
    let inode = release.metadata().map_or(0, |folder| folder.ino());
    context.component.state_file(&format!("files-{inode}"))
}

/// The entries below a folder that may hold data, by their relative paths.
#[derive(Default)]
struct FoundEntries {
    files: BTreeMap<PathBuf, Metadata>,
    folders: Vec<PathBuf>,
    unreadable: Vec<PathBuf>,
}

impl FoundEntries {
    fn below(top: &Path) -> Self {
        let mut found = Self::default();
        let mut unvisited = vec![PathBuf::new()];
        while let Some(folder) = unvisited.pop() {
            match found.add_entries(top, &folder, &mut unvisited) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => found.unreadable.push(folder),
                _ => found.folders.push(folder),
            }
        }
        found
    }

    fn add_entries(&mut self, top: &Path, folder: &Path, subfolders: &mut Vec<PathBuf>) -> io::Result<()> {
        for entry in fs::read_dir(top.join(folder))? {
            let entry = entry?;
            let path = folder.join(entry.file_name());
            match entry.metadata() {
                Ok(_) if entry.file_name() == "__pycache__" => {}
                Ok(found) if found.is_dir() => subfolders.push(path),
                Ok(found) if found.is_file() || found.is_symlink() => drop(self.files.insert(path, found)),
                // A running program may have deleted the file just now.
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }
}
