//! Finds the *stray* files in a release that was installed with `--into`: those that its archive did not have, or that
//! have changed since. They are usually a program's data, which is lost when an update deletes the release.

use std::collections::BTreeMap;
use std::fs::{self, Metadata};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use crate::steps::cannot;
use crate::steps::kind::StepContext;

/// The most files that a warning names. The log names all of them.
const NAMED_FILES_MAX: usize = 5;

/// The size and the modification time in seconds of each file, by its path within the release.
type FileList = BTreeMap<String, (u64, i64)>;

/// Saves the list of the files in a release that was just unpacked.
pub(super) fn save_list(context: &StepContext, release: &Path) -> Result<(), String> {
    let list: FileList = list_files(release)
        .iter()
        .map(|(path, file)| (path.to_string_lossy().into_owned(), (file.len(), file.mtime())))
        .collect();

    let path = list_file(context, release);
    let text = serde_json::to_vec(&list).unwrap_or_default();
    base::atomic::write(&path, &text).map_err(cannot("write", &path))
}

pub(super) fn delete_list(context: &StepContext, release: &Path) {
    let _ = fs::remove_file(list_file(context, release));
}

/// Returns the stray files of a release. Links into the `shared` folder do not count.
pub(super) fn find(context: &StepContext, release: &Path, shared: &Path) -> Vec<PathBuf> {
    let text = fs::read(list_file(context, release)).unwrap_or_default();
    let list = serde_json::from_slice::<FileList>(&text).ok();
    let unpacked_at = release.metadata().and_then(|folder| folder.created()).ok();

    let is_stray = |path: &Path, file: &Metadata| match &list {
        Some(list) => list.get(&*path.to_string_lossy()) != Some(&(file.len(), file.mtime())),
        // An agent of release 0.1.3 saved no list. The files of an archive are older than the folder that got them.
        None => file.is_file() && unpacked_at.is_some() && file.modified().ok() > unpacked_at,
    };
    let is_shared = |path: &Path| fs::read_link(release.join(path)).is_ok_and(|target| target.starts_with(shared));

    let files = list_files(release).into_iter();
    let strays = files.filter(|(path, file)| is_stray(path, file) && !is_shared(path));
    strays.map(|(path, _)| path).collect()
}

/// Warns of stray files, if there are any. `fate` says what happens to them.
pub(super) fn warn(context: &mut StepContext, release: &Path, strays: &[PathBuf], fate: &str) {
    if strays.is_empty() {
        return;
    }

    let names = Vec::from_iter(strays.iter().map(|path| path.display().to_string()));
    let (named, others) = names.split_at(names.len().min(NAMED_FILES_MAX));
    let more = if others.is_empty() {
        String::new()
    } else {
        format!(" and {} more", others.len())
    };
    context.warn(&format!(
        "{fate} files in {} that no update has installed (--shared keeps data across versions): {}{more}",
        release.display(),
        named.join(", ")
    ));
    for name in others {
        context.shell.log(&format!("also {name}"));
    }
}

/// Returns the path of a release's list. It is named after the folder's inode, which stays when the folder is renamed.
fn list_file(context: &StepContext, release: &Path) -> PathBuf {
    let inode = release.metadata().map_or(0, |folder| folder.ino());
    context.component.state_file(&format!("files-{inode}"))
}

/// Returns all entries below a folder but for folders, by their relative paths. Python's caches are left out.
fn list_files(top: &Path) -> BTreeMap<PathBuf, Metadata> {
    let mut files = BTreeMap::new();
    let mut folders = vec![PathBuf::new()];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(top.join(&folder)).into_iter().flatten().flatten() {
            let path = folder.join(entry.file_name());
            match entry.metadata() {
                Ok(_) if entry.file_name() == "__pycache__" => {}
                Ok(found) if found.is_dir() => folders.push(path),
                Ok(found) => drop(files.insert(path, found)),
                Err(_) => {}
            }
        }
    }
    files
}
