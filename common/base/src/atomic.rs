//! Replaces files atomically. A reader finds either the old or the new content, even after a crash or a power failure.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write as _};
use std::path::{Path, PathBuf};

/// Creates or replaces a file atomically. Only its owner may read the new file.
pub fn write(path: &Path, content: &[u8]) -> io::Result<()> {
    let draft = AtomicFile::new(path)?;
    draft.file().write_all(content)?;
    draft.commit()
}

/// The future content of a file, written under a temporary name. Dropping an uncommitted draft leaves the target as it
/// was.
///
/// Only the owner may read the draft, unless the caller gives its [`file`](Self::file) another owner or mode. On
/// Windows the draft inherits the access control list of its folder.
#[derive(Debug)]
pub struct AtomicFile {
    file: File,
    temporary: PathBuf,
    target: PathBuf,
    is_committed: bool,
}

impl AtomicFile {
    /// Creates a draft named `TARGET.hearsay-new`. The name is fixed, so the target must have only one writer at a
    /// time.
    pub fn new(target: &Path) -> io::Result<Self> {
        Self::with_temporary_path(target.with_added_extension("hearsay-new"), target)
    }

    /// Creates a draft under the name `temporary`, which must be on the same file system as the target.
    pub fn with_temporary_path(temporary: PathBuf, target: &Path) -> io::Result<Self> {
        // A file left by an interrupted write is not reused, because it may have other permissions or be a link.
        let _ = fs::remove_file(&temporary);

        let mut options = File::options();
        #[cfg(unix)]
        std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
        let file = options.write(true).create_new(true).open(&temporary)?;
        Ok(Self {
            file,
            temporary,
            target: target.to_owned(),
            is_committed: false,
        })
    }

    /// Returns the file, which is open for writing.
    pub fn file(&self) -> &File {
        &self.file
    }

    /// Replaces the target with the draft, and syncs the change to disk.
    pub fn commit(mut self) -> io::Result<()> {
        move_into_place(&self.file, &self.temporary, &self.target)?;
        self.is_committed = true;
        Ok(())
    }
}

impl Drop for AtomicFile {
    fn drop(&mut self) {
        if !self.is_committed {
            let _ = fs::remove_file(&self.temporary);
        }
    }
}

/// Replaces `target` with the fully written file `complete`, and syncs the change to disk. After a failure the new
/// content is under one of the two names.
pub fn rename(complete: &Path, target: &Path) -> io::Result<()> {
    // Windows syncs only a file that is open for writing.
    let file = File::options().read(true).write(cfg!(windows)).open(complete)?;
    move_into_place(&file, complete, target)
}

/// Syncs the entries of a folder to disk, if the system supports that.
pub fn sync_folder(folder: &Path) -> io::Result<()> {
    // Windows cannot open a folder like a file.
    if cfg!(windows) {
        return Ok(());
    }

    match File::open(folder)?.sync_all() {
        // Some network file systems cannot sync folders.
        Err(error) if matches!(error.kind(), ErrorKind::InvalidInput | ErrorKind::Unsupported) => Ok(()),
        synced => synced,
    }
}

/// Returns the folder that contains a file, which is `.` for a bare file name.
pub fn folder_of(path: &Path) -> &Path {
    path.parent()
        .filter(|folder| !folder.as_os_str().is_empty())
        .unwrap_or(Path::new("."))
}

/// Syncs `file`, renames it from `name` to `target`, and syncs the target's folder.
fn move_into_place(file: &File, name: &Path, target: &Path) -> io::Result<()> {
    file.sync_all()?;
    fs::rename(name, target)?;
    sync_folder(folder_of(target))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file_names(folder: &Path) -> Vec<String> {
        fs::read_dir(folder)
            .unwrap()
            .map(|entry| entry.unwrap().file_name().into_string().unwrap())
            .collect()
    }

    #[test]
    fn a_file_keeps_its_content_until_the_commit() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("a");
        write(&path, b"old").unwrap();

        for (commits, expected) in [(false, "old"), (true, "new")] {
            let draft = AtomicFile::new(&path).unwrap();
            draft.file().write_all(b"new").unwrap();
            assert_eq!(fs::read_to_string(&path).unwrap(), "old");

            if commits {
                draft.commit().unwrap();
            } else {
                drop(draft);
            }

            assert_eq!(fs::read_to_string(&path).unwrap(), expected);
            assert_eq!(file_names(folder.path()), ["a"]);
        }
    }

    #[test]
    fn a_failed_commit_leaves_no_draft_and_a_failed_rename_keeps_its_file() {
        let folder = tempfile::tempdir().unwrap();
        let occupied = folder.path().join("a");
        let complete = folder.path().join("b");
        fs::create_dir(&occupied).unwrap();

        assert!(write(&occupied, b"new").is_err());
        assert_eq!(file_names(folder.path()), ["a"]);

        fs::write(&complete, "new").unwrap();
        assert!(rename(&complete, &occupied).is_err());

        fs::remove_dir(&occupied).unwrap();
        rename(&complete, &occupied).unwrap();
        assert_eq!(fs::read_to_string(&occupied).unwrap(), "new");
        assert_eq!(file_names(folder.path()), ["a"]);
    }

    #[test]
    #[cfg(unix)]
    fn a_file_is_private_unless_its_writer_sets_a_mode() {
        use std::os::unix::fs::{PermissionsExt as _, symlink};

        let folder = tempfile::tempdir().unwrap();
        let [path, other] = ["a", "other"].map(|name| folder.path().join(name));
        let mode = || fs::metadata(&path).unwrap().permissions().mode() & 0o777;

        fs::write(&other, "other").unwrap();
        symlink(&other, folder.path().join("a.hearsay-new")).unwrap();
        write(&path, b"secret").unwrap();
        assert_eq!((mode(), fs::read_to_string(&other).unwrap().as_str()), (0o600, "other"));

        let draft = AtomicFile::new(&path).unwrap();
        draft.file().set_permissions(fs::Permissions::from_mode(0o644)).unwrap();
        draft.commit().unwrap();
        assert_eq!(mode(), 0o644);
    }

    #[test]
    fn a_bare_name_is_in_the_working_folder() {
        assert_eq!(
            [folder_of(Path::new("a")), folder_of(Path::new("b/a"))],
            [Path::new("."), Path::new("b")]
        );
    }
}
