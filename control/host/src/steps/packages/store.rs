//! Stores the package files that one update needs for installing and for rolling back. They are in the component's
//! folders `releases/TICKET/new` and `releases/TICKET/old`, where the ticket is the update's identifier.
//!
//! Repositories drop old versions, which a later rollback may need. So the agent also keeps a *pool* with the file of
//! each package that an update has installed, for as long as that version stays installed.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, anyhow, bail};
use hearsay_control::installer::{Record, Side};
use hearsay_control::model::digest::Digest;
use hearsay_control::model::release::{Kind, Release};
use hearsay_control::model::step::Ticket;

use super::etc::EtcCopy;
use super::manager::{Package, PackageChange, PackageManager, WantedPackages};
use crate::steps::cannot;
use crate::steps::component::{create_folder, delete, list_names};
use crate::steps::kind::StepContext;

/// The most packages that an error message names. The log names all of them.
const NAMED_PACKAGES_MAX: usize = 4;

pub(super) struct PackageStore {
    manager: &'static dyn PackageManager,
    path: PathBuf,
}

impl PackageStore {
    pub(super) fn new(manager: &'static dyn PackageManager, context: &StepContext, ticket: &Ticket) -> Self {
        Self {
            manager,
            path: context.component.releases().join(ticket.as_str()),
        }
    }

    fn folder(&self, side: Side) -> PathBuf {
        self.path.join(if side == Side::New { "new" } else { "old" })
    }

    pub(super) fn file(&self, side: Side, package: &Package) -> PathBuf {
        self.folder(side).join(self.manager.file_name(package))
    }

    /// Returns the path of a marker file, which exists once the added packages are marked as dependencies.
    pub(super) fn marked_file(&self) -> PathBuf {
        self.path.join("marked")
    }

    /// Returns the path of the file that lists the packages which a finished restore has left in place.
    pub(super) fn kept_file(&self) -> PathBuf {
        self.path.join("kept")
    }

    pub(super) fn etc_copy(&self) -> EtcCopy {
        EtcCopy::new(self.manager, self.path.join("etc"))
    }

    pub(super) fn old_files<'a>(&self, changes: impl IntoIterator<Item = &'a PackageChange>) -> Vec<PathBuf> {
        changes
            .into_iter()
            .filter_map(|change| Some(self.file(Side::Old, change.old.as_ref()?)))
            .collect()
    }

    pub(super) fn create(&self) -> Result<()> {
        [self.path.clone(), self.folder(Side::New), self.folder(Side::Old)]
            .iter()
            .try_for_each(|folder| create_folder(folder, 0o755))
    }

    /// Stores the files of the wanted packages and of their dependencies, and returns their changes. After a failure it
    /// tries once more, and refreshes the package lists first if `may_refresh` is true.
    pub(super) fn fill_new(
        &self,
        context: &mut StepContext,
        wanted: &WantedPackages,
        may_refresh: bool,
    ) -> Result<Vec<PackageChange>> {
        let folder = self.folder(Side::New);
        self.manager.resolve(context, wanted, &folder).or_else(|error| {
            context.shell.log(&format!("{error:#}"));
            // Another program may be halfway through a change, so wait for its lock and release it again. The lists may
            // also be out of date.
            self.manager.await_lock(context)?;
            context.package_lock = None;
            if may_refresh {
                self.refresh_lists(context);
            }
            self.manager.resolve(context, wanted, &folder)
        })
    }

    /// Stores the file of the installed version of each package that changes. It looks among the files of earlier
    /// updates, then in those given with `--previous`, and then in the manager's cache and repositories. With
    /// `--repack` it rebuilds the rest. Fails if a file is missing, unless the update has `--no-rollback`.
    pub(super) fn fill_old(
        &self,
        context: &mut StepContext,
        new: &Release,
        current: Option<&Record>,
        changes: &[PackageChange],
    ) -> Result<()> {
        let mut missing: Vec<&Package> = changes.iter().filter_map(|change| change.old.as_ref()).collect();
        let is_missing = |package: &&Package| !self.file(Side::Old, package).exists();
        missing.retain(|package| !self.link_stored_file(context, current, package));

        for artifact in new.previous_files() {
            if !missing.is_empty() {
                let Package { name, version, .. } = self.download(context, artifact, Side::Old)?;
                context.shell.log(&format!("--previous has {name} {version}"));
                missing.retain(is_missing);
            }
        }

        // The second attempt refreshes the package lists first. A patch (an upgrade of the packages that the host
        // already has) has refreshed them before, and an update without a rollback can do without the files, so both
        // get only one attempt.
        let attempts = if new.no_rollback || new.is_patch() { 1 } else { 2 };
        for attempt in 0..attempts {
            if missing.is_empty() {
                break;
            }
            if attempt > 0 {
                self.refresh_lists(context);
            }

            if let Err(error) = self.manager.fetch_installed(context, &missing, &self.folder(Side::Old)) {
                context.shell.log(&format!("{error:#}"));
            }
            missing.retain(is_missing);
        }

        if missing.is_empty() || new.no_rollback {
            return Ok(());
        }
        if new.repack && self.manager.kind() == Kind::Apt {
            return self.repack_missing(context, changes);
        }
        Err(self.refuse_missing(context, new, &missing))
    }

    /// Rebuilds the old files that are still missing from the installed packages.
    fn repack_missing(&self, context: &mut StepContext, changes: &[PackageChange]) -> Result<()> {
        for PackageChange { old, new, .. } in changes {
            let Some(old) = old.as_ref().filter(|old| !self.file(Side::Old, old).exists()) else {
                continue;
            };

            let Package { name, version, .. } = old;
            context
                .shell
                .log(&format!("rebuilding {name} {version} from its installed files"));
            self.manager
                .repack(context, old, &self.file(Side::New, new), &self.file(Side::Old, old))
                .map_err(|error| {
                    anyhow!("cannot rebuild {name} {version}: {error:#}. Give its file with --previous FILE instead")
                })?;
        }
        Ok(())
    }

    /// Warns of each missing old file, and returns the error with the user's choices.
    fn refuse_missing(&self, context: &mut StepContext, new: &Release, missing: &[&Package]) -> anyhow::Error {
        let names: Vec<String> = missing
            .iter()
            .map(|package| format!("{} {}", package.name, package.version))
            .collect();
        for name in &names {
            context.warn(&format!("no cache or repository has the file of the installed {name}"));
        }

        let more = if names.len() > NAMED_PACKAGES_MAX {
            format!(" and {} more", names.len() - NAMED_PACKAGES_MAX)
        } else {
            String::new()
        };
        let named = names[..names.len().min(NAMED_PACKAGES_MAX)].join(", ");
        if new.is_configuration() {
            return anyhow!(
                "a rollback would lack the installed {named}{more}: add a repository that has the file, or first change \
                 the package with `hearsay update`"
            );
        }

        let exclude = if new.is_patch() {
            "leave the packages out with --exclude, "
        } else {
            ""
        };
        let (repack, limit) = match self.manager.kind() {
            Kind::Apt => ("rebuild them from the host with --repack, ", ""),
            _ => ("", ". --repack cannot rebuild RPMs"),
        };
        anyhow!(
            "a rollback would lack the installed {named}{more}: give each file with --previous FILE, \
             {repack}{exclude}or use --no-rollback{limit}"
        )
    }

    /// Links the old or the new files of the changes into the pool for later updates, and deletes the pool's files of
    /// versions that are no longer installed. A failure is only a warning.
    pub(super) fn update_pool(&self, context: &mut StepContext, changes: &[PackageChange], side: Side) {
        let pool = pool_folder(context);
        let mut update = || {
            create_folder(&pool, 0o755)?;
            for package in changes.iter().filter_map(|change| change.package_at(side)) {
                let pooled = pool.join(self.manager.file_name(package));
                delete(&pooled)?;
                fs::hard_link(self.file(side, package), &pooled).with_context(cannot("create", &pooled))?;
            }

            // An empty list of names asks for all installed packages.
            let installed = self.manager.installed(context, &[])?;
            let needed: BTreeSet<String> = installed
                .iter()
                .map(|found| self.manager.file_name(&found.package))
                .collect();
            let names = list_names(&pool).with_context(cannot("read", &pool))?;
            names
                .iter()
                .filter(|name| !needed.contains(*name))
                .try_for_each(|name| delete(&pool.join(name)))
        };

        update().unwrap_or_else(|error| {
            context
                .shell
                .log(&format!("warning: a later update may lack these files: {error:#}"));
        });
    }

    /// Refreshes the package lists. A failure is only a warning, because one broken repository must not fail an update
    /// from another repository.
    fn refresh_lists(&self, context: &mut StepContext) {
        context.shell.log("refreshing the package lists");
        if let Err(error) = self.manager.refresh(context) {
            context.shell.log(&format!("warning: {error:#}"));
        }
    }

    /// Hard-links the file of an installed package from the pool or from an earlier update. Returns whether the store
    /// has the file afterwards.
    fn link_stored_file(&self, context: &StepContext, current: Option<&Record>, package: &Package) -> bool {
        let releases = context.component.releases();
        let file = self.file(Side::Old, package);
        let others = list_names(&releases).unwrap_or_default();
        let others = || {
            others
                .iter()
                .map(|name| releases.join(name))
                .filter(|other| *other != self.path)
        };

        // The order of the folders matters: files of the same version may differ, and the new files of another update
        // may have been rolled back.
        let installed = current.map(|record| releases.join(record.ticket.as_str()).join("new"));
        let others = others()
            .map(|release_folder| release_folder.join("old"))
            .chain(others().map(|release_folder| release_folder.join("new")));
        let mut folders = [pool_folder(context)].into_iter().chain(installed).chain(others);

        file.exists()
            || folders.any(|folder| fs::hard_link(folder.join(self.manager.file_name(package)), &file).is_ok())
    }

    /// Downloads a package file from the Hearsay server into the store, and returns the package that it contains.
    pub(super) fn download(&self, context: &mut StepContext, artifact: &Digest, side: Side) -> Result<Package> {
        let file = context.download(artifact)?;
        move_into_folder(self.manager, context, &file, &self.folder(side))
    }
}

/// Returns whether the pool or an earlier update of this component has the file of a package.
pub(super) fn is_stored(manager: &dyn PackageManager, context: &StepContext, package: &Package) -> bool {
    let releases = context.component.releases();
    let tickets = list_names(&releases).unwrap_or_default();
    let earlier = tickets
        .iter()
        .flat_map(|ticket| ["old", "new"].map(|side| releases.join(ticket).join(side)));

    let mut folders = earlier.chain([pool_folder(context)]);
    folders.any(|folder| folder.join(manager.file_name(package)).exists())
}

/// Returns the folder of the pool, which all components share.
fn pool_folder(context: &StepContext) -> PathBuf {
    context.component.path().with_file_name(".packages")
}

/// Moves a package file into a folder, under the manager's usual file name. Returns the package that it contains.
pub(super) fn move_into_folder(
    manager: &dyn PackageManager,
    context: &mut StepContext,
    file: &Path,
    folder: &Path,
) -> Result<Package> {
    let package = manager.inspect_file(context, file)?;
    let name = manager.file_name(&package);
    if name.contains('/') || name.starts_with('-') {
        bail!("{name:?} is not the name of a package");
    }

    fs::rename(file, folder.join(name)).with_context(cannot("move", file))?;
    Ok(package)
}
