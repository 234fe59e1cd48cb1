//! Installs and restores the updates of the kinds `apt`, `dnf` and `patch`.
//!
//! The prepare step lets the package manager (`manager`) choose the packages, and saves the old and the new file of
//! each (`store`). Installing and restoring (`restore`) are then each one transaction of apt or dnf on those files, so
//! neither depends on a repository.

mod apt;
mod dnf;
mod manager;
mod needs;
mod patch;
mod restore;
mod store;
mod tracked;

use control::installer::{Findings, Record, Side};
use control::model::patch::Manager as ManagerName;
use control::model::release::Release;
use control::model::step::Ticket;
use serde::{Deserialize, Serialize};

use super::kind::{Bench, Footprint, Kind, changed, details, findings, require};
use super::shell::has;
use super::{module, own, usage};
pub(super) use apt::has_other_root;
use manager::{Change, Installed, Manager, Package, Transaction, Wanted};
pub(super) use patch::{pending, scan};
use store::Store;

pub(super) const APT: Packages = Packages(&apt::Apt);
pub(super) const DNF: Packages = Packages(&dnf::Dnf);

/// The implementation of `Kind` for one package manager.
pub(super) struct Packages(&'static dyn Manager);

/// What the prepare step saves in the update's record for the later steps.
#[derive(Default, Serialize, Deserialize)]
struct Details {
    changes: Vec<Change>,
    /// The identity of the release's kernel module, if it was loaded before the update.
    module: Option<module::Identity>,
    /// True if the release's package was only installed as a dependency before the update.
    #[serde(default)]
    was_dependency: bool,
}

/// Returns the implementation for the chosen package manager, or for this host's own if none was chosen.
pub(super) fn of(chosen: Option<ManagerName>) -> Result<&'static Packages, String> {
    match chosen.map_or_else(of_system, Ok)? {
        ManagerName::Apt => Ok(&APT),
        _ => Ok(&DNF),
    }
}

/// Returns the package manager of this host's system. A Debian system may have dnf installed and an RPM system apt, so
/// if both exist, dpkg's database decides.
pub(super) fn of_system() -> Result<ManagerName, String> {
    let has_debs = apt::database().metadata().is_ok_and(|status| status.len() > 0);
    match [&APT, &DNF].map(|packages| packages.0.tools().into_iter().all(has)) {
        [true, has_dnf] if has_debs || has_other_root() || !has_dnf => Ok(ManagerName::Apt),
        [_, true] => Ok(ManagerName::Dnf),
        _ => Err("this host has neither apt nor dnf: exclude it".to_owned()),
    }
}

/// Returns whether an update replaces the agent's program.
pub(super) fn changes_hearsay(record: &Record) -> bool {
    let includes_hearsay = |details: Details| details.changes.iter().any(|change| change.new.name == "hearsay");
    record.release.is_hearsay()
        || record.release.is_patch() && details(record).is_ok_and(includes_hearsay) && own::is_in_unit()
}

impl Packages {
    /// Fails unless every changed package is completely installed in its old or its new version, as `side` selects.
    fn expect(&self, context: &mut Bench, changes: &[Change], side: Side) -> Result<(), String> {
        let installed = self.0.state(context, changes)?;
        match changes.iter().find(|change| !change.is_at(side, &installed)) {
            Some(change) => Err(describe(&change.new.name, &change.found(&installed))),
            None => Ok(()),
        }
    }

    /// Returns the transaction that installs the stored new files of the changes.
    fn forward(&self, context: &Bench, record: &Record, changes: &[Change]) -> Transaction {
        let store = Store::new(self.0, context, &record.ticket);
        let installed = changes
            .iter()
            .map(|change| (change.new.clone(), store.file(Side::New, &change.new)))
            .collect();
        Transaction { installed, removed: Vec::new() }
    }

    /// Fills in the installed version of each change as its old version, and logs the change. Fails if a package is
    /// held.
    fn complete(&self, context: &mut Bench, changes: &mut [Change]) -> Result<(), String> {
        let installed = self.0.state(context, changes)?;
        for change in changes {
            let found = change.found(&installed);
            refuse_held(&found)?;
            change.old = found.first().map(|found| found.package.clone());

            let old = change.old.as_ref().map_or("absent", |old| &old.version);
            context
                .shell
                .say(&format!("{}: {old} -> {}", change.new.name, change.new.version));
        }
        Ok(())
    }

    /// Prepares the update of a single package, as opposed to a patch.
    fn prepare_one(
        &self,
        context: &mut Bench,
        store: &Store,
        new: &Release,
        current: Option<&Record>,
    ) -> Result<Findings, String> {
        let module = match &new.module {
            Some(name) => module::prepare(new, name)?,
            None => None,
        };

        let installed = self.0.installed(context, &[&new.name])?;
        let previous = installed.first().map(|found| found.package.version.clone());
        let is_wanted = |package: &Package| package.name == new.name && self.0.has_version(package, &new.version);

        // If the wanted version is installed already, there is nothing to store.
        let is_up_to_date = |found: &Installed| found.is_complete && is_wanted(&found.package);
        if !new.force && !installed.is_empty() && installed.iter().all(is_up_to_date) {
            let installed_artifact = current
                .map(|record| &record.release)
                .filter(|old| old.version == new.version)
                .and_then(|old| old.artifact.as_ref());
            if let (Some(old_file), Some(new_file)) = (installed_artifact, &new.artifact)
                && old_file != new_file
            {
                return Err(
                    "this version is installed from another file: raise the version, or use --force".to_owned(),
                );
            }
            if self.was_dependency(context, new) {
                context.warn(&format!(
                    "{} is marked as manually installed, which no rollback undoes",
                    new.name
                ));
            }
            return Ok(findings(previous, true, &Details { module, ..Details::default() }));
        }

        refuse_held(&installed)?;
        if let Some(name) = &new.module {
            module::refuse_used(name, &new.services)?;
        }

        store.create()?;
        let given = new
            .artifact
            .as_ref()
            .map(|artifact| store.download(context, artifact, Side::New))
            .transpose()?;
        if let Some(Package { name, version, .. }) = given.as_ref().filter(|package| !is_wanted(package)) {
            return Err(format!(
                "the file has the package {name} {version}: update to {name}={version}"
            ));
        }
        let wanted = Wanted {
            pinned: vec![Package::new(&new.name, &new.version, "")],
            file: given.map(|package| store.file(Side::New, &package)),
            offered: Vec::new(),
        };
        let mut changes = store.fill_new(context, &wanted, true)?;
        if !changes.iter().any(|change| is_wanted(&change.new)) {
            return Err(format!(
                "no repository has a package {} with version {}",
                new.name, new.version
            ));
        }
        if let Some(Change { new, .. }) = changes.iter().find(|change| change.is_beside) {
            return Err(format!(
                "{} is installed beside its other versions: use `hearsay patch apply`",
                new.name
            ));
        }

        self.complete(context, &mut changes)?;
        store.fill_old(context, new, current, &changes)?;
        let was_dependency = previous.is_some() && self.was_dependency(context, new);
        Ok(findings(previous, false, &Details { changes, module, was_dependency }))
    }

    /// Returns whether the manager tracks which packages were requested, and the release's package is not among them.
    fn was_dependency(&self, context: &mut Bench, new: &Release) -> bool {
        self.0
            .requested(context)
            .is_some_and(|names| !names.contains(&new.name))
    }

    /// Marks the release's own package as a dependency, or as requested. A patch has no package of its own, so nothing
    /// is marked.
    fn mark(&self, context: &mut Bench, release: &Release, is_dependency: bool) -> Result<(), String> {
        if release.is_patch() {
            return Ok(());
        }

        let installed = self.0.installed(context, &[&release.name])?;
        match installed.first() {
            Some(found) => self.0.mark(context, &[&found.package], is_dependency),
            None => Ok(()),
        }
    }
}

impl Kind for Packages {
    fn prepare(
        &self,
        context: &mut Bench,
        ticket: &Ticket,
        new: &Release,
        current: Option<&Record>,
    ) -> Result<Findings, String> {
        if !has_other_root() {
            require(new, &self.0.tools())?;
        }

        let store = Store::new(self.0, context, ticket);
        match &new.patch {
            Some(choice) => self.prepare_patch(context, &store, new, choice),
            None => self.prepare_one(context, &store, new, current),
        }
    }

    fn acquire(&self, context: &mut Bench) -> Result<(), String> {
        self.0.acquire(context)
    }

    fn confirm(&self, context: &mut Bench, record: &Record) -> Result<(), String> {
        let Details { changes, .. } = details(record)?;
        let installed = self.0.state(context, &changes)?;
        for change in &changes {
            let found = change.found(&installed);
            refuse_held(&found)?;
            if found.first().map(|first| &first.package) != change.old.as_ref() {
                return Err(format!(
                    "{} now, so {}",
                    describe(&change.new.name, &found),
                    changed(record)
                ));
            }
        }

        let transaction = self.forward(context, record, &changes);
        if transaction.is_empty() {
            return Ok(());
        }
        self.0
            .rehearse(context, &transaction)
            .map_err(|error| format!("the plan no longer fits this host, so start a new update: {error}"))
    }

    fn footprint(&self, context: &mut Bench, record: &Record) -> Result<Footprint, String> {
        let installed = self.0.state(context, &details::<Details>(record)?.changes)?;
        let packages: Vec<&Package> = installed.iter().map(|found| &found.package).collect();
        let paths = if packages.is_empty() || has_other_root() {
            String::new()
        } else {
            self.0.contents(context, &packages)?
        };

        // Folders are left out, because many packages own a folder such as /etc, and a process that names one in its
        // arguments would count as a user of the package.
        let is_file = |path: &&str| path.starts_with('/') && !std::path::Path::new(path).is_dir();
        let files = paths
            .lines()
            .filter(is_file)
            .map(|path| usage::merged(path).to_owned())
            .collect();
        Ok(Footprint { files, folders: Vec::new() })
    }

    fn install(&self, context: &mut Bench, record: &Record) -> Result<(), String> {
        let Details { changes, .. } = details(record)?;

        self.0.run(context, &self.forward(context, record, &changes))?;
        self.expect(context, &changes, Side::New)?;

        self.mark(context, &record.release, false)?;
        // The error is ignored. Without this file, a restore with dnf removes the added packages even if somebody has
        // requested them since.
        let _ = std::fs::write(Store::new(self.0, context, &record.ticket).marked(), "");

        tracked::follow(self.0, context, &changes, Side::New)?;
        if let Some(name) = &record.release.module {
            module::reload(&mut context.shell, name)?;
        }
        Ok(())
    }

    fn keep(&self, context: &mut Bench, record: &Record) -> Result<(), String> {
        self.mark(context, &record.release, false)
    }

    fn commit(&self, context: &mut Bench, record: &Record) -> Result<(), String> {
        Store::new(self.0, context, &record.ticket).remember(context, &details::<Details>(record)?.changes, Side::New);
        Ok(())
    }

    fn confirm_way_back(&self, context: &mut Bench, record: &Record) -> Result<(), String> {
        let Details { changes, .. } = details(record)?;
        let store = Store::new(self.0, context, &record.ticket);
        if store.old_files(&changes).iter().all(|file| file.exists()) {
            return Ok(());
        }
        Err("the old packages are not stored: install them with another update".to_owned())
    }

    fn confirm_harmless(&self, context: &mut Bench, record: &Record) -> Result<(), String> {
        self.confirm_way_back(context, record)?;
        self.rehearse_restore(context, record)
    }

    fn has_leftovers(&self, context: &mut Bench, record: &Record) -> Result<bool, String> {
        self.can_restore_more(context, record)
    }

    fn restore(&self, context: &mut Bench, record: &Record) -> Result<(), String> {
        let Details { module, was_dependency, .. } = details(record)?;
        let undone = self.restore_packages(context, record)?;
        if was_dependency {
            self.mark(context, &record.release, true)?;
        }

        tracked::follow(self.0, context, &undone, Side::Old)?;
        Store::new(self.0, context, &record.ticket).remember(context, &undone, Side::Old);
        if let Some(name) = &record.release.module {
            module::restore(&mut context.shell, name, module.as_ref())?;
        }
        Ok(())
    }

    fn check(&self, context: &mut Bench, record: &Record, side: Side) -> Result<(), String> {
        if record.release.is_patch() {
            // The old side is not checked, because a restore may leave packages in place that other packages need.
            return if side == Side::New {
                self.expect(context, &details::<Details>(record)?.changes, side)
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
        let is_expected = |found: &Installed| found.is_complete && self.0.has_version(&found.package, version);
        if !installed.iter().any(is_expected) {
            return Err(describe(name, &installed));
        }

        let Some(module) = &record.release_of(side).module else {
            return Ok(());
        };
        let on_disk = module::Identity::of_file(&mut context.shell, module.as_ref())?;
        module::check(module, &on_disk)
    }
}

fn refuse_held(installed: &[Installed]) -> Result<(), String> {
    let held = installed.iter().find(|found| found.is_held);
    match held.map(|found| &found.package.name) {
        Some(name) => Err(format!(
            "the package {name} is held: release it with `apt-mark unhold {name}`"
        )),
        None => Ok(()),
    }
}

/// Describes the installed versions of a package, for an error message.
fn describe(name: &str, found: &[Installed]) -> String {
    let version = |found: &Installed| {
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
