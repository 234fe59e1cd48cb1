//! Installs and restores the updates of the kinds `apt`, `dnf` and `patch`, and the packages of a configuration.
//!
//! The prepare step lets the package manager (`manager`) choose the packages, and saves the old and the new file of
//! each (`store`). Installing and restoring (`restore`) are then each one transaction of apt or dnf on those files, so
//! neither depends on a repository. `etc` saves what the transaction does to the host's configuration, and restores it.

mod apt;
mod declared;
mod dnf;
mod etc;
mod manager;
mod needs;
mod patch;
mod removal;
mod restore;
mod store;
mod tested;
mod tracked;
mod unfinished;

use anyhow::{Context, Result, anyhow, bail, ensure};
use hearsay_control::installer::{Findings, Record, Side};
use hearsay_control::model::patch::Manager as ManagerName;
use hearsay_control::model::release::Release;
use hearsay_control::model::step::Ticket;
use serde::{Deserialize, Serialize};

use super::kind::{
    Footprint, StepContext, UnitEffect, UpdateKind, build_findings, changed_error, read_details,
    require_programs_and_root,
};
use super::shell::is_on_path;
use super::transaction::TransactionGuard;
use super::{module, own, usage};
pub(super) use apt::uses_dpkg_root;
pub(super) use declared::{declared_versions, prepare_declared};
use manager::{InstalledPackage, Package, PackageChange, PackageManager, Transaction, WantedPackages};
pub(super) use patch::{read_pending, scan};
use store::PackageStore;

pub(super) const APT: Packages = Packages(&apt::Apt);
pub(super) const DNF: Packages = Packages(&dnf::Dnf);

/// The implementation of `UpdateKind` for one package manager.
pub(super) struct Packages(&'static dyn PackageManager);

/// What the prepare step saves in the update's record for the later steps.
#[derive(Default, Serialize, Deserialize)]
struct PackageDetails {
    changes: Vec<PackageChange>,
    /// The identity of the release's kernel module, if it was loaded before the update.
    module: Option<module::ModuleIdentity>,
    /// True if the release's package was only installed as a dependency before the update.
    #[serde(default)]
    was_dependency: bool,
    /// For a configuration: the changing packages that it names, except dependencies that it removes. They take the
    /// place of the release's own package.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    declared: Vec<String>,
}

/// Returns the implementation for the chosen package manager, or for this host's own if none was chosen.
pub(super) fn for_manager(chosen: Option<ManagerName>) -> Result<&'static Packages> {
    match chosen.map_or_else(system_manager, Ok)? {
        ManagerName::Apt => Ok(&APT),
        _ => Ok(&DNF),
    }
}

/// Returns the package manager of this host's system. A Debian system may have dnf installed and an RPM system apt, so
/// if both exist, dpkg's database decides.
pub(super) fn system_manager() -> Result<ManagerName> {
    let has_debs = apt::database_path().metadata().is_ok_and(|status| status.len() > 0);
    match [&APT, &DNF].map(|packages| packages.0.tools().into_iter().all(is_on_path)) {
        [true, has_dnf] if has_debs || uses_dpkg_root() || !has_dnf => Ok(ManagerName::Apt),
        [_, true] => Ok(ManagerName::Dnf),
        _ => Err(anyhow!("this host has neither apt nor dnf: exclude it")),
    }
}

/// Returns whether an update replaces the agent's program.
pub(super) fn changes_hearsay(record: &Record) -> bool {
    let includes_hearsay = |details: PackageDetails| details.changes.iter().any(|change| change.new.name == "hearsay");
    let is_of_many = record.release.is_patch() || record.release.is_configuration();
    record.release.is_hearsay()
        || is_of_many && read_details(record).is_ok_and(includes_hearsay) && own::runs_in_agent_unit()
}

impl Packages {
    /// Fails unless every changed package is completely installed in its old or its new version, as `side` selects.
    fn ensure_at_side(&self, context: &mut StepContext, changes: &[PackageChange], side: Side) -> Result<()> {
        let installed = self.0.installed_versions(context, changes)?;
        match changes.iter().find(|change| !change.is_at(side, &installed)) {
            Some(change) => Err(anyhow!(describe_versions(
                &change.new.name,
                &change.matching_installed(&installed)
            ))),
            None => Ok(()),
        }
    }

    /// Returns the transaction that installs the stored new files of the changes.
    fn install_transaction(&self, context: &StepContext, record: &Record, changes: &[PackageChange]) -> Transaction {
        let store = PackageStore::new(self.0, context, &record.ticket);
        let (removals, others): (Vec<_>, Vec<_>) = changes.iter().partition(|change| change.is_removal);
        let with_file = |change: &PackageChange| (change.new.clone(), store.file(Side::New, &change.new));
        Transaction {
            installed: others.into_iter().map(with_file).collect(),
            removed: removals.into_iter().map(|change| change.new.clone()).collect(),
            suspends_needrestart: record.release.no_needrestart,
            is_undoing: false,
        }
    }

    /// Returns the installed files of the packages that the update removes, or of those that it installs.
    fn installed_files(&self, context: &mut StepContext, record: &Record, is_removal: bool) -> Result<Footprint> {
        let PackageDetails { mut changes, .. } = read_details(record)?;
        changes.retain(|change| change.is_removal == is_removal);

        let installed = self.0.installed_versions(context, &changes)?;
        let packages: Vec<&Package> = installed.iter().map(|found| &found.package).collect();
        let paths = if packages.is_empty() || uses_dpkg_root() {
            String::new()
        } else {
            self.0.owned_paths(context, &packages)?
        };

        // Folders are left out, because many packages own a folder such as /etc, and a process that names one in its
        // arguments would count as a user of the package.
        let is_file = |path: &&str| path.starts_with('/') && !std::path::Path::new(path).is_dir();
        let files = paths
            .lines()
            .filter(is_file)
            .map(|path| usage::without_usr_prefix(path).to_owned())
            .collect();
        Ok(Footprint { files, folders: Vec::new() })
    }

    /// Fills in the installed version of each change as its old version, and logs the change. Fails if a package is
    /// held.
    fn fill_old_versions(&self, context: &mut StepContext, changes: &mut [PackageChange]) -> Result<()> {
        let installed = self.0.installed_versions(context, changes)?;
        for change in changes {
            let found = change.matching_installed(&installed);
            ensure_not_held(&found)?;
            change.old = found.first().map(|found| found.package.clone());

            let old = change.old.as_ref().map_or("absent", |old| &old.version);
            context
                .shell
                .log(&format!("{}: {old} -> {}", change.new.name, change.new.version));
        }
        Ok(())
    }

    /// Prepares the update of a single package, as opposed to a patch.
    fn prepare_single(
        &self,
        context: &mut StepContext,
        store: &PackageStore,
        new: &Release,
        current: Option<&Record>,
    ) -> Result<Findings> {
        let module = match &new.module {
            Some(name) => module::prepare(new, name)?,
            None => None,
        };

        let installed = self.0.installed(context, &[&new.name])?;
        let previous = installed.first().map(|found| found.package.version.clone());
        let is_wanted = |package: &Package| package.name == new.name && self.0.has_version(package, &new.version);

        // The installer refuses or skips a host with a newer version, so its files are not needed.
        if previous.as_ref().is_some_and(|version| new.is_behind(version)) {
            let is_identical = true;
            return Ok(build_findings(previous, is_identical, &PackageDetails::default()));
        }

        // If the wanted version is installed already, there is nothing to store.
        let is_up_to_date = |found: &InstalledPackage| found.is_complete && is_wanted(&found.package);
        if !new.force && !installed.is_empty() && installed.iter().all(is_up_to_date) {
            let installed_artifact = current
                .map(|record| &record.release)
                .filter(|old| old.version == new.version)
                .and_then(|old| old.artifact.as_ref());
            if let (Some(old_file), Some(new_file)) = (installed_artifact, &new.artifact)
                && old_file != new_file
            {
                bail!("this version is installed from another file: raise the version, or use --force");
            }
            if self.was_dependency(context, new) {
                context.warn(&format!(
                    "{} is marked as manually installed, which no rollback undoes",
                    new.name
                ));
            }
            let is_identical = true;
            return Ok(build_findings(
                previous,
                is_identical,
                &PackageDetails { module, ..PackageDetails::default() },
            ));
        }

        ensure_not_held(&installed)?;
        if let Some(name) = &new.module {
            module::ensure_unused(name, &new.services)?;
        }

        store.create()?;
        let given = new
            .artifact
            .as_ref()
            .map(|artifact| store.download(context, artifact, Side::New))
            .transpose()?;
        if let Some(Package { name, version, .. }) = given.as_ref().filter(|package| !is_wanted(package)) {
            bail!("the file has the package {name} {version}: update to {name}={version}");
        }
        let wanted = WantedPackages {
            pinned: vec![Package::new(&new.name, &new.version, "")],
            file: given.map(|package| store.file(Side::New, &package)),
            ..WantedPackages::default()
        };
        // `fill_new` lets the manager choose the changes, and stores their new files. `fill_old` stores the old ones.
        let may_refresh = true;
        let mut changes = store.fill_new(context, &wanted, may_refresh)?;
        ensure!(
            changes.iter().any(|change| is_wanted(&change.new)),
            "no repository has a package {} with version {}",
            new.name,
            new.version
        );
        if let Some(PackageChange { new, .. }) = changes.iter().find(|change| change.is_beside) {
            bail!(
                "{} is installed beside its other versions: use `hearsay patch apply`",
                new.name
            );
        }

        self.fill_old_versions(context, &mut changes)?;
        store.fill_old(context, new, current, &changes)?;
        let was_dependency = previous.is_some() && self.was_dependency(context, new);
        let is_identical = false;
        Ok(build_findings(
            previous,
            is_identical,
            &PackageDetails {
                changes,
                module,
                was_dependency,
                declared: Vec::new(),
            },
        ))
    }

    /// Returns whether the manager tracks which packages were requested, and the release's package is not among them.
    fn was_dependency(&self, context: &mut StepContext, new: &Release) -> bool {
        self.0
            .requested_packages(context)
            .is_some_and(|names| !names.contains(&new.name))
    }

    /// Marks the release's own package as a dependency, or as requested. A patch or a configuration has no package of
    /// its own, so nothing is marked.
    fn mark_own_package(&self, context: &mut StepContext, release: &Release, is_dependency: bool) -> Result<()> {
        if release.is_patch() || release.is_configuration() {
            return Ok(());
        }

        let installed = self.0.installed(context, &[&release.name])?;
        match installed.first() {
            Some(found) => self.0.mark(context, &[&found.package], is_dependency),
            None => Ok(()),
        }
    }
}

impl UpdateKind for Packages {
    fn prepare(
        &self,
        context: &mut StepContext,
        ticket: &Ticket,
        new: &Release,
        current: Option<&Record>,
    ) -> Result<Findings> {
        // With the variable `DPKG_ROOT`, the agent manages the packages below that folder instead of the machine's.
        if !uses_dpkg_root() {
            require_programs_and_root(new, &self.0.tools())?;
        }

        let store = PackageStore::new(self.0, context, ticket);
        let findings = match &new.patch {
            Some(choice) => self.prepare_patch(context, &store, new, choice),
            None => self.prepare_single(context, &store, new, current),
        }?;

        // A patch that lets needrestart run restarts the stale daemons anyway.
        if !findings.is_identical && !new.is_patch() && !new.no_needrestart && self.0.runs_needrestart(context) {
            context.warn(
                "needrestart will restart the daemons that use replaced files, without asking: --no-needrestart \
                 prevents that",
            );
        }
        Ok(findings)
    }

    fn acquire_lock(&self, context: &mut StepContext, _: &Record) -> Result<()> {
        // Jobs come first, because one of them may need the package manager to end.
        if context.transaction.is_none() {
            context.transaction = Some(TransactionGuard::begin(context));
        }
        self.0.await_lock(context)
    }

    fn confirm_unchanged(&self, context: &mut StepContext, record: &Record) -> Result<()> {
        let PackageDetails { changes, .. } = read_details(record)?;
        let installed = self.0.installed_versions(context, &changes)?;
        for change in &changes {
            let found = change.matching_installed(&installed);
            ensure_not_held(&found)?;
            if found.first().map(|first| &first.package) != change.old.as_ref() {
                bail!(
                    "{} now, so {:#}",
                    describe_versions(&change.new.name, &found),
                    changed_error(record)
                );
            }
        }

        // dnf would remove a package too that has come to need a removed one.
        self.ensure_unneeded(context, &PackageStore::new(self.0, context, &record.ticket), &changes)?;

        let transaction = self.install_transaction(context, record, &changes);
        if transaction.is_empty() {
            return Ok(());
        }
        self.0
            .simulate(context, &transaction)
            .context("the plan no longer fits this host, so start a new update")
    }

    fn footprint(&self, context: &mut StepContext, record: &Record) -> Result<Footprint> {
        let is_removal = false;
        self.installed_files(context, record, is_removal)
    }

    fn effect_on_units(&self, context: &mut StepContext, record: &Record) -> Result<UnitEffect> {
        let is_removal = true;
        let removed = self.installed_files(context, record, is_removal)?;
        Ok(UnitEffect { removed, ..UnitEffect::default() })
    }

    fn install(&self, context: &mut StepContext, record: &Record) -> Result<()> {
        let details: PackageDetails = read_details(record)?;
        let changes = &details.changes;

        let transaction = self.install_transaction(context, record, changes);
        if record.release.no_rollback {
            context.transaction = None;
            self.0.run(context, &transaction)?;
        } else {
            let etc_copy = PackageStore::new(self.0, context, &record.ticket).etc_copy();
            etc_copy.record(context, |context| self.0.run(context, &transaction))?;
        }
        self.ensure_at_side(context, changes, Side::New)?;

        let is_dependency = false;
        self.mark_own_package(context, &record.release, is_dependency)?;
        self.mark_declared(context, &details, Side::New)?;
        // This file records that the added packages are marked as dependencies. The error is ignored. Without the file,
        // a restore with dnf removes the added packages even if somebody has requested them since.
        let _ = std::fs::write(PackageStore::new(self.0, context, &record.ticket).marked_file(), "");

        tracked::update_recorded_versions(self.0, context, changes, Side::New)?;
        if let Some(name) = &record.release.module {
            module::reload(&mut context.shell, name)?;
        }
        Ok(())
    }

    fn adopt_installed(&self, context: &mut StepContext, record: &Record) -> Result<()> {
        // The wanted version was installed already, so the package is only marked as requested.
        self.mark_own_package(context, &record.release, false)
    }

    fn commit(&self, context: &mut StepContext, record: &Record) -> Result<()> {
        PackageStore::new(self.0, context, &record.ticket).update_pool(
            context,
            &read_details::<PackageDetails>(record)?.changes,
            Side::New,
        );
        Ok(())
    }

    fn confirm_restorable(&self, context: &mut StepContext, record: &Record) -> Result<()> {
        let PackageDetails { changes, .. } = read_details(record)?;
        let store = PackageStore::new(self.0, context, &record.ticket);
        if store.old_files(&changes).iter().all(|file| file.exists()) {
            return Ok(());
        }
        Err(anyhow!(
            "the old packages are not stored: install them with another update"
        ))
    }

    fn confirm_restore_harmless(&self, context: &mut StepContext, record: &Record) -> Result<()> {
        self.confirm_restorable(context, record)?;
        self.simulate_restore(context, record)
    }

    fn removed_files(&self, context: &mut StepContext, record: &Record) -> Result<Footprint> {
        self.files_of_added_packages(context, record)
    }

    fn has_leftovers(&self, context: &mut StepContext, record: &Record) -> Result<bool> {
        self.can_restore_more(context, record)
    }

    fn restore(&self, context: &mut StepContext, record: &Record) -> Result<()> {
        let details: PackageDetails = read_details(record)?;
        let undone = self.restore_packages(context, record)?;
        if details.was_dependency {
            self.mark_own_package(context, &record.release, true)?;
        }
        self.mark_declared(context, &details, Side::Old)?;

        tracked::update_recorded_versions(self.0, context, &undone, Side::Old)?;
        PackageStore::new(self.0, context, &record.ticket).update_pool(context, &undone, Side::Old);
        if let Some(name) = &record.release.module {
            module::restore(&mut context.shell, name, details.module.as_ref())?;
        }
        Ok(())
    }

    fn check_health(&self, context: &mut StepContext, record: &Record, side: Side) -> Result<()> {
        if record.release.is_patch() {
            // The old side is not checked, because a restore may leave packages in place that other packages need.
            return if side == Side::New {
                self.ensure_at_side(context, &read_details::<PackageDetails>(record)?.changes, side)
            } else {
                Ok(())
            };
        }

        let Release { name, version, .. } = &record.release;
        let version = match &record.findings.previous {
            Some(previous) if side == Side::Old => previous,
            _ => version,
        };
        let installed = self.0.installed(context, &[name])?;
        let is_expected = |found: &InstalledPackage| found.is_complete && self.0.has_version(&found.package, version);
        if !installed.iter().any(is_expected) {
            bail!(describe_versions(name, &installed));
        }

        let Some(module) = &record.release_of(side).module else {
            return Ok(());
        };
        let on_disk = module::ModuleIdentity::from_file(&mut context.shell, module.as_ref())?;
        module::ensure_loaded(module, &on_disk)
    }
}

fn ensure_not_held(installed: &[InstalledPackage]) -> Result<()> {
    let held = installed.iter().find(|found| found.is_held);
    match held.map(|found| &found.package.name) {
        Some(name) => Err(anyhow!(
            "the package {name} is held: release it with `apt-mark unhold {name}`"
        )),
        None => Ok(()),
    }
}

/// Describes the installed versions of a package, for an error message.
fn describe_versions(name: &str, found: &[InstalledPackage]) -> String {
    let version = |found: &InstalledPackage| {
        let remark = if found.is_complete { "" } else { " (half installed)" };
        format!("{}{remark}", found.package.version)
    };

    let versions = found.iter().map(version).collect::<Vec<_>>().join(" and ");
    if versions.is_empty() {
        format!("the package {name} is not installed")
    } else {
        format!("the package {name} has version {versions}")
    }
}
