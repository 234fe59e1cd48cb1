//! The kinds `apt` and `dnf`.
//!
//! Preparing lets apt or dnf choose the packages, and stores the old and the new file of each. Installing and restoring
//! use only those files, with dpkg or rpm, so neither depends on a repository.

mod apt;
mod dnf;
mod needs;
mod relations;
mod store;

use std::path::{Path, PathBuf};

use control::installer::{Findings, Record, Side};
use control::model::release::Release;
use control::model::step::Ticket;
use serde::{Deserialize, Serialize};

use super::kind::{Bench, Kind, changed, details, findings, require};
use super::module;
use needs::Need;
use store::Store;

pub(super) const APT: Packages = Packages(&apt::Apt);
pub(super) const DNF: Packages = Packages(&dnf::Dnf);

pub(super) struct Packages(&'static dyn Manager);

/// A version of a package.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Package {
    name: String,
    version: String,
    architecture: String,
}

/// A package in the host's database.
#[derive(Debug, PartialEq)]
struct Installed {
    package: Package,
    /// False if its installation or removal did not finish.
    is_complete: bool,
    is_held: bool,
    /// True if it may have taken over files of another package.
    replaces: bool,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct Change {
    old: Option<Package>,
    new: Package,
    /// Changes are installed in rounds, since a package may need another one to be configured before it is unpacked.
    round: u32,
}

#[derive(Serialize, Deserialize)]
struct Details {
    changes: Vec<Change>,
    /// The release's kernel module, if it was loaded.
    module: Option<module::Identity>,
}

/// A package manager.
trait Manager {
    /// Returns the programs that it needs.
    fn tools(&self) -> [&'static str; 2];

    /// Waits until no other program changes packages.
    fn acquire(&self, at: &mut Bench) -> Result<(), String>;

    /// Returns whether a package has the version that a user wrote.
    fn has_version(&self, package: &Package, version: &str) -> bool;

    fn file_name(&self, package: &Package) -> String;

    /// Returns the package in a file.
    fn inspect(&self, at: &mut Bench, file: &Path) -> Result<Package, String>;

    fn installed(&self, at: &mut Bench, names: &[&str]) -> Result<Vec<Installed>, String>;

    /// Puts the files of a release and of all that it needs into a folder, which may have the release's `file` already.
    /// Returns their packages with their rounds. It fails if a package would be removed, or the disk is too small.
    fn resolve(
        &self,
        at: &mut Bench,
        new: &Release,
        file: Option<&Path>,
        folder: &Path,
    ) -> Result<Vec<(Package, u32)>, String>;

    /// Reads the lists of the repositories again.
    fn refresh(&self, at: &mut Bench) -> Result<(), String>;

    /// Puts the file of an installed package into a folder, from a cache or a repository.
    fn fetch_installed(&self, at: &mut Bench, package: &Package, folder: &Path) -> Result<(), String>;

    /// Installs files, whatever versions are installed. Edited configuration stays.
    fn install(&self, at: &mut Bench, files: &[PathBuf]) -> Result<(), String>;

    /// Notes that packages were only installed as dependencies.
    fn mark_dependencies(&self, _at: &mut Bench, _packages: &[&Package]) {}

    /// Returns the names of the packages that somebody has asked for, if it keeps track of them.
    fn requested(&self, _at: &mut Bench) -> Vec<String> {
        Vec::new()
    }

    /// Returns what would break if these changes were undone with the `old` files.
    fn needs(&self, at: &mut Bench, changes: &[&Change], old: &[PathBuf]) -> Result<Vec<Need>, String>;

    /// Removes packages, but not their configuration. With `force` it ignores the packages that need them.
    fn remove(&self, at: &mut Bench, packages: &[&Package], force: bool) -> Result<(), String>;
}

impl Package {
    /// Returns whether installing one replaces the other.
    fn is_same(&self, other: &Self) -> bool {
        let is_neutral = |package: &Self| matches!(&*package.architecture, "all" | "noarch");
        self.name == other.name && (self.architecture == other.architecture || is_neutral(self) || is_neutral(other))
    }
}

impl Change {
    /// Returns the versions of its package that the host has.
    fn found<'a>(&self, installed: &'a [Installed]) -> Vec<&'a Installed> {
        installed.iter().filter(|found| found.package.is_same(&self.new)).collect()
    }

    /// Returns whether the host has exactly one side of it.
    fn is_at(&self, side: Side, installed: &[Installed]) -> bool {
        let wanted = if side == Side::New { Some(&self.new) } else { self.old.as_ref() };
        let found = self.found(installed);
        found.iter().all(|found| found.is_complete) && found.iter().map(|found| &found.package).eq(wanted)
    }
}

impl Packages {
    fn installed(&self, at: &mut Bench, changes: &[Change]) -> Result<Vec<Installed>, String> {
        let names: Vec<&str> = changes.iter().map(|change| &*change.new.name).collect();
        if names.is_empty() { Ok(Vec::new()) } else { self.0.installed(at, &names) }
    }

    /// Fails unless the host has exactly one side of all changes.
    fn expect(&self, at: &mut Bench, changes: &[Change], side: Side) -> Result<(), String> {
        let installed = self.installed(at, changes)?;
        let wrong = changes.iter().find(|change| !change.is_at(side, &installed));
        wrong.map_or(Ok(()), |change| Err(describe(&change.new.name, &change.found(&installed))))
    }

    /// Removes those packages that the update added and that are there.
    fn remove_added(&self, at: &mut Bench, changes: &[Change], force: bool) -> Result<(), String> {
        let installed = self.installed(at, changes)?;
        let added = changes.iter().filter(|change| change.old.is_none()).flat_map(|change| change.found(&installed));
        let added: Vec<&Package> = added.map(|found| &found.package).collect();
        if added.is_empty() { Ok(()) } else { self.0.remove(at, &added, force) }
    }

    fn old_files<'a>(
        &self,
        at: &Bench,
        record: &Record,
        changes: impl IntoIterator<Item = &'a Change>,
    ) -> Vec<PathBuf> {
        let store = Store::new(self.0, at, &record.ticket);
        changes.into_iter().filter_map(|change| Some(store.file(Side::Old, change.old.as_ref()?))).collect()
    }

    /// Returns the changes that a restore undoes, and why it leaves the others.
    fn plan_restore(&self, at: &mut Bench, record: &Record) -> Result<(Vec<Change>, Vec<Need>), String> {
        let (Details { changes, .. }, name) = (details(record)?, &record.release.name);
        let installed = self.installed(at, &changes)?;
        // Dependencies are marked as such only at the end of an installation.
        let is_complete = changes.iter().all(|change| change.found(&installed).iter().any(|it| it.is_complete));
        let is_marked = is_complete && !changes.iter().any(|change| change.is_at(Side::Old, &installed));
        let requested = if is_marked { self.0.requested(at) } else { Vec::new() };
        let is_taken_over = |change: &&Change| {
            let is_other = |it: &&Installed| it.package != change.new && Some(&it.package) != change.old.as_ref();
            let is_changed = change.found(&installed).iter().any(|it| it.is_complete && (it.is_held || is_other(it)));
            change.new.name != *name && (is_changed || change.old.is_none() && requested.contains(&change.new.name))
        };
        let (foreign, own): (Vec<&Change>, _) = changes.iter().partition(is_taken_over);
        let (undone, mut kept) = needs::choose(name, own, |undone| {
            let old = self.old_files(at, record, undone.iter().copied());
            self.0.needs(at, undone, &old)
        })?;
        let reason = "somebody has installed, changed or held it after the update";
        kept.extend(foreign.iter().map(|it| Need { package: it.new.name.clone(), reason: reason.to_owned() }));
        Ok((undone.into_iter().cloned().collect(), kept))
    }

    /// Undoes changes that no other package needs, so a forced removal breaks only what is replaced next.
    fn restore_packages(&self, at: &mut Bench, record: &Record, changes: &[Change]) -> Result<(), String> {
        // The database of a killed rpm does not show which files it has replaced, so all are installed again.
        let old = self.old_files(at, record, changes);
        let installed = self.installed(at, changes)?;
        let mut added = changes.iter().filter(|change| change.old.is_none()).flat_map(|it| it.found(&installed));
        // The scripts of the new version may need the added packages, so those go last unless they are in the way.
        if !old.is_empty() && (added.any(|found| found.replaces) || self.0.install(at, &old).is_err()) {
            self.remove_added(at, changes, true)?;
            // The first pass may be needed for the packages that others need while they are unpacked.
            self.0.install(at, &old).or_else(|_| self.0.install(at, &old))?;
        }
        self.remove_added(at, changes, false)?;
        self.expect(at, changes, Side::Old)
    }
}

impl Kind for Packages {
    fn prepare(
        &self,
        at: &mut Bench,
        ticket: &Ticket,
        new: &Release,
        current: Option<&Record>,
    ) -> Result<Findings, String> {
        require(new, &self.0.tools())?;
        let module = new.module.as_deref().map(|name| module::prepare(new, name)).transpose()?.flatten();
        let installed = self.0.installed(at, &[&new.name])?;
        let previous = installed.first().map(|found| found.package.version.clone());
        let is_wanted = |found: &Installed| found.is_complete && self.0.has_version(&found.package, &new.version);
        if !new.force && !installed.is_empty() && installed.iter().all(is_wanted) {
            let known = current.map(|record| &record.release).filter(|old| old.version == new.version);
            if known.and_then(|old| old.artifact.as_ref()).zip(new.artifact.as_ref()).is_some_and(|(a, b)| a != b) {
                return Err("this version is installed from another file: raise the version, or use --force".to_owned());
            }
            return Ok(findings(previous, true, &Details { changes: Vec::new(), module }));
        }
        refuse_held(&installed)?;
        new.module.iter().try_for_each(|name| module::refuse_used(name, &new.services))?;
        let store = Store::new(self.0, at, ticket);
        let wanted = store.fill_new(at, new)?;
        let mut changes: Vec<Change> =
            wanted.into_iter().map(|(new, round)| Change { old: None, new, round }).collect();
        let installed = self.installed(at, &changes)?;
        refuse_held(&installed)?;
        for change in &mut changes {
            change.old = change.found(&installed).first().map(|found| found.package.clone());
            let old = change.old.as_ref().map_or("absent", |old| &old.version);
            at.shell.say(&format!("{}: {old} -> {}", change.new.name, change.new.version));
        }
        store.fill_old(at, new, current, &changes)?;
        Ok(findings(previous, false, &Details { changes, module }))
    }

    fn acquire(&self, at: &mut Bench) -> Result<(), String> {
        self.0.acquire(at)
    }

    fn confirm(&self, at: &mut Bench, record: &Record) -> Result<(), String> {
        let Details { changes, .. } = details(record)?;
        let installed = self.installed(at, &changes)?;
        refuse_held(&installed)?;
        let is_old = |change: &Change| change.found(&installed).first().map(|it| &it.package) == change.old.as_ref();
        if changes.iter().all(is_old) { Ok(()) } else { Err(changed(record)) }
    }

    fn install(&self, at: &mut Bench, record: &Record) -> Result<(), String> {
        let (Details { changes, .. }, store) = (details(record)?, Store::new(self.0, at, &record.ticket));
        for round in changes.chunk_by(|a, b| a.round == b.round) {
            self.0.install(at, &round.iter().map(|change| store.file(Side::New, &change.new)).collect::<Vec<_>>())?;
        }
        self.expect(at, &changes, Side::New)?;
        let added = changes.iter().filter(|change| change.old.is_none() && change.new.name != record.release.name);
        self.0.mark_dependencies(at, &added.map(|change| &change.new).collect::<Vec<_>>());
        record.release.module.as_ref().map_or(Ok(()), |name| module::reload(&mut at.shell, name))
    }

    fn confirm_way_back(&self, at: &mut Bench, record: &Record) -> Result<(), String> {
        let Details { changes, .. } = details(record)?;
        if self.old_files(at, record, &changes).iter().all(|file| file.exists()) {
            return Ok(());
        }
        Err("the old packages are not stored: install them with another update".to_owned())
    }

    fn confirm_harmless(&self, at: &mut Bench, record: &Record) -> Result<(), String> {
        self.confirm_way_back(at, record)?;
        self.plan_restore(at, record).map(drop)
    }

    fn restore(&self, at: &mut Bench, record: &Record) -> Result<(), String> {
        let (Details { module, .. }, (changes, kept)) = (details(record)?, self.plan_restore(at, record)?);
        kept.iter().for_each(|Need { package, reason }| at.shell.say(&format!("{package} stays, since {reason}")));
        self.restore_packages(at, record, &changes)?;
        record.release.module.as_ref().map_or(Ok(()), |name| module::restore(&mut at.shell, name, module.as_ref()))
    }

    fn check(&self, at: &mut Bench, record: &Record, side: Side) -> Result<(), String> {
        let Release { name, version, .. } = &record.release;
        let version = record.findings.previous.as_ref().filter(|_| side == Side::Old).unwrap_or(version);
        let installed = self.0.installed(at, &[name])?;
        if !installed.iter().any(|found| found.is_complete && self.0.has_version(&found.package, version)) {
            return Err(describe(name, &installed.iter().collect::<Vec<_>>()));
        }
        let Some(module) = &record.release_of(side).module else { return Ok(()) };
        let on_disk = module::Identity::of_file(&mut at.shell, module.as_ref())?;
        module::check(module, &on_disk)
    }
}

fn refuse_held(installed: &[Installed]) -> Result<(), String> {
    match installed.iter().find(|found| found.is_held).map(|found| &found.package.name) {
        Some(name) => Err(format!("the package {name} is held: release it with `apt-mark unhold {name}`")),
        None => Ok(()),
    }
}

/// Says what the host has of a package.
fn describe(name: &str, found: &[&Installed]) -> String {
    let version = |found: &&Installed| {
        format!("{}{}", found.package.version, if found.is_complete { "" } else { " (half installed)" })
    };
    match found.iter().map(version).collect::<Vec<_>>().join(" and ") {
        versions if versions.is_empty() => format!("the package {name} is not installed"),
        versions => format!("the package {name} has version {versions}"),
    }
}

fn would_remove(name: &str) -> String {
    format!("this update would remove the package {name}: remove that first, or choose another version")
}
