//! The package files of one update: `releases/TICKET/new` and `releases/TICKET/old`.
//!
//! Repositories drop old versions. So the agent also keeps the file of each package that an update has brought, for as
//! long as that version is installed.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use control::installer::{Record, Side};
use control::model::digest::Digest;
use control::model::release::Release;
use control::model::step::Ticket;

use super::manager::{Change, Manager, Package, Wanted};
use crate::steps::cannot;
use crate::steps::component::{create_folder, delete, list};
use crate::steps::kind::Bench;

/// Most packages that an error names. The log has all.
const NAMED_MAX: usize = 4;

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

    /// Returns a file that exists once the added packages are marked as dependencies.
    pub(super) fn marked(&self) -> PathBuf {
        self.path.join("marked")
    }

    /// Returns a file that lists the packages which a finished restore has left.
    pub(super) fn kept(&self) -> PathBuf {
        self.path.join("kept")
    }

    pub(super) fn old_files<'a>(&self, changes: impl IntoIterator<Item = &'a Change>) -> Vec<PathBuf> {
        changes.into_iter().filter_map(|change| Some(self.file(Side::Old, change.old.as_ref()?))).collect()
    }

    pub(super) fn create(&self) -> Result<(), String> {
        [self.path.clone(), self.folder(Side::New), self.folder(Side::Old)]
            .iter()
            .try_for_each(|it| create_folder(it, 0o755))
    }

    /// Stores the wanted packages and those that they need. `may_refresh` allows a second try with new lists.
    pub(super) fn fill_new(&self, at: &mut Bench, wanted: &Wanted, may_refresh: bool) -> Result<Vec<Change>, String> {
        let folder = self.folder(Side::New);
        self.manager.resolve(at, wanted, &folder).or_else(|error| {
            at.shell.say(&error);
            // Another program may be halfway through a change, or the lists may be stale.
            self.manager.acquire(at)?;
            at.guard = None;
            if may_refresh {
                self.refresh(at);
            }
            self.manager.resolve(at, wanted, &folder)
        })
    }

    /// Stores the installed version of each package that changes.
    pub(super) fn fill_old(
        &self,
        at: &mut Bench,
        new: &Release,
        current: Option<&Record>,
        changes: &[Change],
    ) -> Result<(), String> {
        let mut missing: Vec<&Package> = changes.iter().filter_map(|change| change.old.as_ref()).collect();
        let remains = |package: &&Package| !self.file(Side::Old, package).exists();
        missing.retain(|package| !self.reuse(at, current, package));
        for artifact in new.previous_files() {
            if !missing.is_empty() {
                let Package { name, version, .. } = self.download(at, artifact, Side::Old)?;
                at.shell.say(&format!("--previous has {name} {version}"));
                missing.retain(remains);
            }
        }
        // A patch has refreshed the lists already.
        for is_second in [false, true].into_iter().take(if new.no_rollback || new.is_patch() { 1 } else { 2 }) {
            if !missing.is_empty() {
                is_second.then(|| self.refresh(at));
                let fetched = self.manager.fetch_installed(at, &missing, &self.folder(Side::Old));
                fetched.unwrap_or_else(|error| at.shell.say(&error));
                missing.retain(remains);
            }
        }
        if missing.is_empty() || new.no_rollback {
            return Ok(());
        }
        let names: Vec<String> = missing.iter().map(|it| format!("{} {}", it.name, it.version)).collect();
        names.iter().for_each(|name| at.warn(&format!("no cache or repository has the file of the installed {name}")));
        let more =
            if names.len() > NAMED_MAX { format!(" and {} more", names.len() - NAMED_MAX) } else { String::new() };
        let exclude = if new.is_patch() { "leave the packages out with --exclude, " } else { "" };
        Err(format!(
            "a rollback would lack the installed {}{more}: give each file with --previous FILE, {exclude}or use \
             --no-rollback",
            names[..names.len().min(NAMED_MAX)].join(", ")
        ))
    }

    /// Keeps the files of one side of some changes for later updates, and deletes those of replaced versions.
    pub(super) fn remember(&self, at: &mut Bench, changes: &[Change], side: Side) {
        let pool = pool(at);
        let mut fill = || {
            create_folder(&pool, 0o755)?;
            for package in changes.iter().filter_map(|change| change.side(side)) {
                let kept = pool.join(self.manager.file_name(package));
                delete(&kept)?;
                fs::hard_link(self.file(side, package), &kept).map_err(cannot("create", &kept))?;
            }
            let installed = self.manager.installed(at, &[])?;
            let needed: BTreeSet<String> = installed.iter().map(|it| self.manager.file_name(&it.package)).collect();
            let names = list(&pool).map_err(cannot("read", &pool))?;
            names.iter().filter(|name| !needed.contains(*name)).try_for_each(|name| delete(&pool.join(name)))
        };
        fill().unwrap_or_else(|error| at.shell.say(&format!("warning: a later update may lack these files: {error}")));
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
        let others = others().map(|it| it.join("old")).chain(others().map(|it| it.join("new")));
        let mut folders = [pool(at)].into_iter().chain(installed).chain(others);
        file.exists()
            || folders.any(|folder| fs::hard_link(folder.join(self.manager.file_name(package)), &file).is_ok())
    }

    /// Fetches a package from the server.
    pub(super) fn download(&self, at: &mut Bench, artifact: &Digest, side: Side) -> Result<Package, String> {
        let file = at.download(artifact)?;
        adopt(self.manager, at, &file, &self.folder(side))
    }
}

fn pool(at: &Bench) -> PathBuf {
    at.component.path().with_file_name(".packages")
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
