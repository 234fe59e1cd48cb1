//! Keeps the shared paths of an archive that is installed with `--into DIR`. Each is a folder or file below
//! `DIR/shared` that lasts across versions, and each release has a link to it at the same relative path.
//!
//! A path that is not shared yet is moved there from the present release, or else from the new archive, or else becomes
//! an empty folder. From then on, what an archive has at that path is ignored. If an update names a folder around a
//! shared path, the rest of that folder is moved too.

use std::os::unix::fs::{MetadataExt as _, chown, symlink};
use std::path::{Path, PathBuf};
use std::{fs, io};

use anyhow::{Context, Result, anyhow};
use hearsay_base::atomic::sync_folder;
use hearsay_control::model::release::Release;

use crate::steps::cannot;
use crate::steps::component::{create_folder, delete};

pub(super) struct SharedPaths {
    /// The folder `DIR/shared`.
    pub(super) folder: PathBuf,
    /// The paths, relative to that folder and to a release.
    pub(super) paths: Vec<PathBuf>,
}

impl SharedPaths {
    pub(super) fn of(release: &Release) -> Self {
        Self {
            folder: Path::new(release.into.as_deref().unwrap_or_default()).join("shared"),
            paths: Vec::from_iter(release.shared.iter().map(|path| path.trim_end_matches('/').into())),
        }
    }

    /// Returns whether a file is one of the paths, or lies within one.
    pub(super) fn covers(&self, file: &Path) -> bool {
        self.paths.iter().any(|path| file.starts_with(path))
    }

    /// Returns whether the shared folder has something at a path.
    pub(super) fn has(&self, path: &Path) -> bool {
        exists(&self.folder.join(path))
    }

    /// Returns the outermost entries of the shared folder that have nothing to do with the paths.
    pub(super) fn uncovered_entries(&self) -> Result<Vec<PathBuf>> {
        let mut unvisited = Vec::from_iter(self.folder.is_dir().then(PathBuf::new));
        let mut uncovered = Vec::new();

        while let Some(folder) = unvisited.pop() {
            for entry in entries(&self.folder, &folder)? {
                // A file system of its own has `lost+found` from the start.
                if self.covers(&entry) || entry == *"lost+found" {
                    continue;
                }
                let is_parent = self.paths.iter().any(|path| path.starts_with(&entry));
                if is_parent { &mut unvisited } else { &mut uncovered }.push(entry);
            }
        }

        uncovered.sort();
        Ok(uncovered)
    }

    /// Returns the paths that the installation will move from the present release into the shared folder.
    pub(super) fn to_adopt(&self, release: &Path) -> Result<Vec<PathBuf>> {
        let mut paths = self.paths.clone();
        for folder in self.partly_shared_folders(release)? {
            paths.extend(entries(release, &folder)?);
        }

        paths.retain(|path| !self.has(path));
        for path in &paths {
            require_reachable(&release.join(path))?;
        }

        paths.retain(|path| has_own(release, path));
        Ok(paths)
    }

    /// Returns the folders that are to be shared whole, and of which a release shares only a part so far. An example
    /// is `conf`, if the release was installed with `--shared conf/app.ini`.
    fn partly_shared_folders(&self, release: &Path) -> Result<Vec<PathBuf>> {
        let is_on_both_sides = |path: &Path| has_own(release, path) && self.folder.join(path).is_dir();
        let mut unvisited = Vec::from_iter(self.paths.iter().filter(|path| is_on_both_sides(path)).cloned());
        let mut folders = Vec::new();

        while let Some(folder) = unvisited.pop() {
            for entry in entries(release, &folder)? {
                if is_on_both_sides(&entry) {
                    unvisited.push(entry);
                } else if is_linked(release, &entry) {
                    let parents = folder.ancestors().take_while(|parent| self.covers(parent));
                    folders.extend(parents.map(Path::to_path_buf));
                }
            }
        }

        folders.sort();
        folders.dedup();
        Ok(folders)
    }

    /// Fails if a release has a link or a file where a shared path needs a folder.
    pub(super) fn check_room(&self, release: &Path) -> Result<()> {
        match self.paths.iter().find(|path| !has_plain_parents(release, path)) {
            Some(path) => Err(anyhow!(
                "--shared {} leads through a link or a file of the archive: share that instead",
                path.display()
            )),
            None => Ok(()),
        }
    }

    /// Replaces the shared paths of the `new` release with links.
    ///
    /// A path that the shared folder does not have yet is moved there from the `old` release, which has the data so
    /// far, or else from the new one. If neither has it, it becomes an empty folder.
    pub(super) fn install(&self, old: Option<&Path>, new: &Path) -> Result<()> {
        self.check_room(new)?;

        if let Some(old) = old {
            // These folders were created only to hold the part that was shared, and now replace those of the release.
            for folder in self.partly_shared_folders(old)? {
                copy_access(&old.join(&folder), &self.folder.join(&folder))?;
            }
            for path in self.to_adopt(old)? {
                self.adopt(old, &path)?;
            }
        }

        for path in &self.paths {
            let shared = self.folder.join(path);
            if !exists(&shared) {
                if has_own(new, path) {
                    self.adopt(new, path)?;
                } else {
                    create_parents(&shared)?;
                    create_folder(&shared, 0o755)?;
                }
            }

            delete(&new.join(path))?;
            self.link(new, path)?;
        }
        Ok(())
    }

    /// Gives a release the links that it lacks, as it does if an installation was killed just after moving its data.
    pub(super) fn repair(&self, release: &Path) -> Result<()> {
        let is_lacking =
            |path: &&PathBuf| self.has(path) && has_plain_parents(release, path) && !exists(&release.join(path));

        let mut paths = self.paths.clone();
        for folder in self.partly_shared_folders(release)? {
            paths.extend(entries(&self.folder, &folder)?);
        }

        let mut lacking = paths.iter().filter(is_lacking);
        lacking.try_for_each(|path| self.link(release, path))
    }

    /// Moves a path of a release into the shared folder, and leaves a link.
    fn adopt(&self, release: &Path, path: &Path) -> Result<()> {
        let own = release.join(path);
        let shared = self.folder.join(path);
        create_parents(&shared)?;
        fs::rename(&own, &shared)
            .and_then(|()| sync_folder(shared.parent().unwrap_or(&shared)))
            .with_context(|| format!("cannot move {} to {}", own.display(), shared.display()))?;
        self.link(release, path)
    }

    fn link(&self, release: &Path, path: &Path) -> Result<()> {
        let link = release.join(path);
        create_parents(&link)?;
        symlink(self.folder.join(path), &link)
            .and_then(|()| sync_folder(link.parent().unwrap_or(release)))
            .with_context(cannot("create", &link))
    }
}

/// Returns whether a path of a release is a link to the same path in the shared folder.
pub(super) fn is_linked(release: &Path, path: &Path) -> bool {
    fs::read_link(release.join(path)).is_ok_and(|target| target.ends_with(Path::new("shared").join(path)))
}

/// Unlike `Path::exists`, this is also true for a link that leads nowhere.
fn exists(path: &Path) -> bool {
    path.symlink_metadata().is_ok()
}

/// Fails if the agent may not look at a path. Its data would otherwise count as absent, and be left behind.
fn require_reachable(path: &Path) -> Result<()> {
    match path.symlink_metadata() {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Err(unreadable(path, &error)),
        _ => Ok(()),
    }
}

/// Returns the entries of a folder below `top`, as paths relative to `top`.
fn entries(top: &Path, folder: &Path) -> Result<Vec<PathBuf>> {
    let full_path = top.join(folder);
    let found = fs::read_dir(&full_path)
        .and_then(Iterator::collect::<io::Result<Vec<_>>>)
        .map_err(|error| unreadable(&full_path, &error))?;

    for entry in &found {
        require_reachable(&entry.path())?;
    }
    Ok(found.iter().map(|entry| folder.join(entry.file_name())).collect())
}

fn unreadable(path: &Path, error: &io::Error) -> anyhow::Error {
    anyhow!(
        "--shared cannot keep the data in {}: {error}: give the agent's user access to it",
        path.display()
    )
}

/// Gives a folder the owner and the permissions of another.
fn copy_access(from: &Path, to: &Path) -> Result<()> {
    let model = from.metadata().with_context(cannot("read", from))?;
    chown(to, Some(model.uid()), Some(model.gid()))
        .and_then(|()| fs::set_permissions(to, model.permissions()))
        .with_context(cannot("change", to))
}

/// Returns whether a release itself has a folder or file at a path, and not just a link.
fn has_own(release: &Path, path: &Path) -> bool {
    let own = release.join(path);
    has_plain_parents(release, path) && own.exists() && !own.is_symlink()
}

/// Returns whether the way to a path within a release has only real folders, as far as it exists.
fn has_plain_parents(release: &Path, path: &Path) -> bool {
    let mut parents = path
        .ancestors()
        .skip(1)
        .filter_map(|parent| release.join(parent).symlink_metadata().ok());
    parents.all(|parent| parent.is_dir())
}

fn create_parents(path: &Path) -> Result<()> {
    let missing = Vec::from_iter(path.ancestors().skip(1).take_while(|folder| !folder.exists()));
    missing
        .into_iter()
        .rev()
        .try_for_each(|folder| create_folder(folder, 0o755))
}
