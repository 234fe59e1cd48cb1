//! Lists the inventories in a folder as Ansible does, with its default for `inventory_ignore_extensions`.

use std::ffi::OsStr;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use crate::error::Error;
use crate::output::escape;

/// The names under which Ansible expects variables and plugins beside the inventories.
const IGNORED_NAMES: [&str; 3] = ["group_vars", "host_vars", "vars_plugins"];

/// The ends of the names that Ansible ignores. They count only in this letter case.
const IGNORED_SUFFIXES: [&str; 12] = [
    ".pyc", ".pyo", ".swp", ".bak", "~", ".rpm", ".md", ".txt", ".rst", ".orig", ".cfg", ".retry",
];

/// Returns the inventories in a folder and its subfolders, in the order in which Ansible reads them. Fails if there is
/// none.
pub(super) fn list_inventories(folder: &Path) -> Result<Vec<PathBuf>, Error> {
    let files = list_files(folder, is_no_inventory)?;
    if files.is_empty() {
        return Err(Error::Usage(escape(&format!(
            "the folder {} has no inventory: hidden files, {} and names that end with {} are left out",
            folder.display(),
            IGNORED_NAMES.join(", "),
            IGNORED_SUFFIXES.join(" ")
        ))));
    }
    Ok(files)
}

/// Returns the files in a folder and its subfolders, sorted by the bytes of their names.
pub(super) fn list_files(folder: &Path, is_ignored: fn(&Path) -> bool) -> Result<Vec<PathBuf>, Error> {
    let mut listing = FolderListing {
        is_ignored,
        files: Vec::new(),
        open_folders: Vec::new(),
    };
    listing.add_folder(folder)?;
    Ok(listing.files)
}

struct FolderListing {
    is_ignored: fn(&Path) -> bool,
    files: Vec<PathBuf>,
    /// The real paths of the folders that are being listed, the outermost first.
    open_folders: Vec<PathBuf>,
}

impl FolderListing {
    fn add_folder(&mut self, folder: &Path) -> Result<(), Error> {
        let real_path = fs::canonicalize(folder).map_err(|error| unreadable(folder, &error))?;
        if self.open_folders.contains(&real_path) {
            let detail = format!(
                "{} links to a folder that contains it: remove the link",
                folder.display()
            );
            return Err(Error::Usage(escape(&detail)));
        }

        self.open_folders.push(real_path);
        for path in sorted_entries(folder, self.is_ignored).map_err(|error| unreadable(folder, &error))? {
            let metadata = fs::metadata(&path).map_err(|error| unreadable(&path, &error))?;
            if metadata.is_dir() {
                self.add_folder(&path)?;
            } else if metadata.is_file() {
                self.files.push(path);
            }
        }
        self.open_folders.pop();
        Ok(())
    }
}

/// Returns the entries of a folder that are not ignored, sorted by the bytes of their names.
fn sorted_entries(folder: &Path, is_ignored: fn(&Path) -> bool) -> io::Result<Vec<PathBuf>> {
    let entries = fs::read_dir(folder)?.map(|entry| Ok(entry?.path()));
    let mut paths = entries.collect::<io::Result<Vec<_>>>()?;

    paths.retain(|path| !is_ignored(path));
    paths.sort();
    Ok(paths)
}

fn is_no_inventory(path: &Path) -> bool {
    let name = path.file_name().map_or_default(OsStr::to_string_lossy);
    name.starts_with('.') || IGNORED_NAMES.contains(&&*name) || IGNORED_SUFFIXES.iter().any(|end| name.ends_with(end))
}

pub(super) fn unreadable(path: &Path, error: &io::Error) -> Error {
    Error::Usage(escape(&format!("cannot read {}: {error}", path.display())))
}
