//! Keeps the shared paths of an archive that is installed with `--into DIR`. Each is a folder or file below
//! `DIR/shared` that lasts across versions, and each release has a link to it at the same relative path.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use base::atomic::sync_folder;
use control::model::release::Release;

use crate::steps::cannot;
use crate::steps::component::{create_folder, delete};

pub(super) struct SharedPaths {
    /// The folder `DIR/shared`.
    pub(super) folder: PathBuf,
    /// The paths, relative to that folder and to a release.
    paths: Vec<PathBuf>,
}

impl SharedPaths {
    pub(super) fn of(release: &Release) -> Self {
        Self {
            folder: Path::new(release.into.as_deref().unwrap_or_default()).join("shared"),
            paths: Vec::from_iter(release.shared.iter().map(|path| path.trim_end_matches('/').into())),
        }
    }

    /// Returns a path that `earlier` shares and this release does not, unless it is within one that is shared.
    pub(super) fn first_dropped<'a>(&self, earlier: &'a Self) -> Option<&'a PathBuf> {
        earlier.paths.iter().find(|path| !self.covers(path))
    }

    fn covers(&self, file: &Path) -> bool {
        self.paths.iter().any(|path| file.starts_with(path))
    }

    /// Returns whether the installation will move a file of the present release into the shared folder.
    pub(super) fn will_adopt(&self, release: &Path, file: &Path) -> bool {
        let is_new = |path: &PathBuf| !exists(&self.folder.join(path)) && has_own(release, path);
        self.paths.iter().any(|path| file.starts_with(path) && is_new(path))
    }

    /// Fails if a release has a link or a file where a shared path needs a folder.
    pub(super) fn check_room(&self, release: &Path) -> Result<(), String> {
        match self.paths.iter().find(|path| !has_plain_parents(release, path)) {
            Some(path) => Err(format!(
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
    pub(super) fn install(&self, old: Option<&Path>, new: &Path) -> Result<(), String> {
        self.check_room(new)?;
        for path in &self.paths {
            let shared = self.folder.join(path);
            if !exists(&shared) {
                create_parents(&shared)?;
                match old.into_iter().chain([new]).find(|release| has_own(release, path)) {
                    Some(release) => self.adopt(release, path)?,
                    None => create_folder(&shared, 0o755)?,
                }
            }

            delete(&new.join(path))?;
            self.link(new, path)?;
        }
        Ok(())
    }

    /// Gives a release the links that it lacks, as it does if an installation was killed just after moving its data.
    pub(super) fn repair(&self, release: &Path) -> Result<(), String> {
        let is_lacking = |path: &&PathBuf| {
            exists(&self.folder.join(path)) && has_plain_parents(release, path) && !exists(&release.join(path))
        };
        let mut lacking = self.paths.iter().filter(is_lacking);
        lacking.try_for_each(|path| self.link(release, path))
    }

    /// Moves a path of a release into the shared folder, and leaves a link.
    fn adopt(&self, release: &Path, path: &Path) -> Result<(), String> {
        let own = release.join(path);
        let shared = self.folder.join(path);
        fs::rename(&own, &shared)
            .and_then(|()| sync_folder(shared.parent().unwrap_or(&shared)))
            .map_err(|error| format!("cannot move {} to {}: {error}", own.display(), shared.display()))?;
        self.link(release, path)
    }

    fn link(&self, release: &Path, path: &Path) -> Result<(), String> {
        let link = release.join(path);
        create_parents(&link)?;
        symlink(self.folder.join(path), &link)
            .and_then(|()| sync_folder(link.parent().unwrap_or(release)))
            .map_err(cannot("create", &link))
    }
}

/// Unlike `Path::exists`, this is also true for a link that leads nowhere.
fn exists(path: &Path) -> bool {
    path.symlink_metadata().is_ok()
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

fn create_parents(path: &Path) -> Result<(), String> {
    let missing = Vec::from_iter(path.ancestors().skip(1).take_while(|folder| !folder.exists()));
    missing
        .into_iter()
        .rev()
        .try_for_each(|folder| create_folder(folder, 0o755))
}
