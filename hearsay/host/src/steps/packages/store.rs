//! The package files of one update: `releases/TICKET/new` and `releases/TICKET/old`.

use std::fs;
use std::path::{Path, PathBuf};

use control::installer::{Record, Side};
use control::model::digest::Digest;
use control::model::release::Release;
use control::model::step::Ticket;

use super::{Change, Manager, Package};
use crate::steps::cannot;
use crate::steps::component::{create_folder, list};
use crate::steps::kind::Bench;

pub(super) struct Store {
    manager: &'static dyn Manager,
    path: PathBuf,
}

impl Store {
    pub(super) fn new(manager: &'static dyn Manager, at: &Bench, ticket: &Ticket) -> Self {
        Self { manager, path: at.component.releases().join(ticket.as_str()) }
    }

    fn folder(&self, side: Side) -> PathBuf {
        self.path.join(if side == Side::New { "new" } else { "old" })
    }

    pub(super) fn file(&self, side: Side, package: &Package) -> PathBuf {
        self.folder(side).join(self.manager.file_name(package))
    }

    /// Stores the release's package and those that it needs. Returns them with their rounds.
    pub(super) fn fill_new(&self, at: &mut Bench, new: &Release) -> Result<Vec<(Package, u32)>, String> {
        for folder in [self.path.clone(), self.folder(Side::New), self.folder(Side::Old)] {
            create_folder(&folder, 0o755)?;
        }
        let is_wanted = |package: &Package| package.name == new.name && self.manager.has_version(package, &new.version);
        let given = new.artifact.as_ref().map(|artifact| self.download(at, artifact, Side::New)).transpose()?;
        if let Some(Package { name, version, .. }) = given.as_ref().filter(|package| !is_wanted(package)) {
            return Err(format!("the file has the package {name} {version}: update to {name}={version}"));
        }
        let (file, folder) = (given.map(|package| self.file(Side::New, &package)), self.folder(Side::New));
        let wanted = self.manager.resolve(at, new, file.as_deref(), &folder).or_else(|error| {
            at.shell.say(&error);
            // Another program may be halfway through a change, or the lists may be stale.
            self.manager.acquire(at)?;
            at.guard = None;
            self.refresh(at);
            self.manager.resolve(at, new, file.as_deref(), &folder)
        })?;
        if !wanted.iter().any(|(package, _)| is_wanted(package)) {
            return Err(format!("no repository has a package {} with version {}", new.name, new.version));
        }
        Ok(wanted)
    }

    /// Stores the installed version of each package that changes.
    pub(super) fn fill_old(
        &self,
        at: &mut Bench,
        new: &Release,
        current: Option<&Record>,
        changes: &[Change],
    ) -> Result<(), String> {
        let (mut previous, mut is_refreshed) = (new.previous.as_ref(), false);
        for old in changes.iter().filter_map(|change| change.old.as_ref()) {
            let (file, folder) = (self.file(Side::Old, old), self.folder(Side::Old));
            if !self.reuse(at, current, old)
                && let Some(previous) = previous.take()
            {
                let Package { name, version, .. } = self.download(at, previous, Side::Old)?;
                at.shell.say(&format!("--previous has {name} {version}"));
            }
            let fetch = |at: &mut Bench| {
                if !file.exists() {
                    self.manager.fetch_installed(at, old, &folder).unwrap_or_else(|error| at.shell.say(&error));
                }
                file.exists()
            };
            if fetch(at) || new.no_rollback {
                continue;
            }
            if !std::mem::replace(&mut is_refreshed, true) {
                self.refresh(at);
            }
            if !fetch(at) {
                let Package { name, version, .. } = old;
                return Err(format!(
                    "no cache or repository has the installed {name} {version}, so it could not be restored: give its \
                     file with --previous FILE, or use --no-rollback"
                ));
            }
        }
        Ok(())
    }

    /// One broken repository must not fail an update from another.
    fn refresh(&self, at: &mut Bench) {
        at.shell.say("refreshing the package lists");
        if let Err(error) = self.manager.refresh(at) {
            at.shell.say(&format!("warning: {error}"));
        }
    }

    /// Links the file of an installed package from an earlier update. Returns whether the store has it.
    fn reuse(&self, at: &Bench, current: Option<&Record>, package: &Package) -> bool {
        let (releases, file) = (at.component.releases(), self.file(Side::Old, package));
        let others = list(&releases).unwrap_or_default();
        let others = || others.iter().map(|name| releases.join(name)).filter(|other| *other != self.path);
        // Files of the same version may differ, and the new ones of another update may have been rolled back.
        let installed = current.map(|record| releases.join(record.ticket.as_str()).join("new"));
        let mut folders =
            installed.into_iter().chain(others().map(|it| it.join("old"))).chain(others().map(|it| it.join("new")));
        file.exists()
            || folders.any(|folder| fs::hard_link(folder.join(self.manager.file_name(package)), &file).is_ok())
    }

    /// Fetches a package from the server.
    fn download(&self, at: &mut Bench, artifact: &Digest, side: Side) -> Result<Package, String> {
        let file = at.download(artifact)?;
        adopt(self.manager, at, &file, &self.folder(side))
    }
}

/// Moves a package file into a folder, under its usual name.
pub(super) fn adopt(manager: &dyn Manager, at: &mut Bench, file: &Path, folder: &Path) -> Result<Package, String> {
    let package = manager.inspect(at, file)?;
    let name = manager.file_name(&package);
    if name.contains('/') || name.starts_with('-') {
        return Err(format!("{name:?} is not the name of a package"));
    }
    fs::rename(file, folder.join(name)).map_err(cannot("move", file))?;
    Ok(package)
}
