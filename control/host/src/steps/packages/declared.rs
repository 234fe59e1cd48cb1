//! Examines the packages that a configuration declares, and prepares their changes. Installing and restoring them is
//! the same as for an update of one package.

use std::collections::BTreeMap;

use anyhow::{Result, bail};
use hearsay_control::installer::Side;
use hearsay_control::model::configuration::WantedPackage;
use hearsay_control::model::patch::Manager as ManagerName;
use hearsay_control::model::release::Release;
use hearsay_control::model::step::Ticket;
use serde_json::Value;

use super::manager::{Package, PackageChange, WantedPackages};
use super::needs::KeptPackage;
use super::store::PackageStore;
use super::{PackageDetails, Packages, ensure_not_held, for_manager, system_manager, uses_dpkg_root};
use crate::steps::kind::{StepContext, require_programs_and_root};

/// Packages by name, each with the state that it should have.
type Declared = BTreeMap<String, WantedPackage>;

/// Returns the versions of those of the packages that are installed. One that is the wanted version is spelt like that.
pub(in crate::steps) fn declared_versions(
    context: &mut StepContext,
    declared: &Declared,
) -> Result<BTreeMap<String, String>> {
    if declared.is_empty() {
        return Ok(BTreeMap::new());
    }
    let manager = for_manager(None)?.0;
    let names = Vec::from_iter(declared.keys().map(String::as_str));

    let mut versions = BTreeMap::new();
    for found in manager.installed(context, &names)? {
        let Package { name, version, .. } = &found.package;
        match declared.get(name) {
            // A half-installed package has to be installed again, or removed.
            Some(WantedPackage::Present | WantedPackage::Version(_)) if !found.is_complete => {}
            Some(WantedPackage::Version(wanted)) if manager.has_version(&found.package, wanted) => {
                versions.insert(name.clone(), wanted.clone());
            }
            _ => drop(versions.entry(name.clone()).or_insert_with(|| version.clone())),
        }
    }
    Ok(versions)
}

/// Stores the files with which the `differing` ones of the `declared` packages change, and return. Returns the package
/// manager, unless there are no such packages, and the details for the update's record.
pub(in crate::steps) fn prepare_declared(
    context: &mut StepContext,
    ticket: &Ticket,
    release: &Release,
    declared: &Declared,
    differing: &Declared,
) -> Result<(Option<ManagerName>, Value)> {
    if differing.is_empty() {
        return Ok((None, serde_json::to_value(PackageDetails::default())?));
    }

    let name = system_manager()?;
    let packages = for_manager(Some(name))?;
    if !uses_dpkg_root() {
        require_programs_and_root(release, &packages.0.tools())?;
    }
    let store = PackageStore::new(packages.0, context, ticket);
    store.create()?;

    let mut changes = packages.additions(context, &store, declared, differing)?;
    changes.extend(packages.removals(context, differing)?);
    packages.ensure_unneeded(context, &store, &changes)?;
    store.fill_old(context, release, None, &changes)?;

    let requested = packages.0.requested_packages(context).unwrap_or_default();
    let is_requested = |name: &&String| differing[*name] != WantedPackage::Absent || requested.contains(name);
    let declared = differing.keys().filter(is_requested).cloned().collect();
    let details = PackageDetails { changes, declared, ..PackageDetails::default() };
    Ok((Some(name), serde_json::to_value(details)?))
}

impl Packages {
    /// Stores the new files of the packages to install, and of their dependencies.
    fn additions(
        &self,
        context: &mut StepContext,
        store: &PackageStore,
        declared: &Declared,
        differing: &Declared,
    ) -> Result<Vec<PackageChange>> {
        let mut wanted = WantedPackages::default();
        for (name, state) in differing {
            match state {
                WantedPackage::Present => wanted.pinned.push(Package::new(name, "", "")),
                WantedPackage::Version(version) => wanted.pinned.push(Package::new(name, version, "")),
                WantedPackage::Absent => wanted.unwanted.push(name.clone()),
            }
        }
        if wanted.pinned.is_empty() {
            return Ok(Vec::new());
        }

        let may_refresh = true;
        let mut changes = store.fill_new(context, &wanted, may_refresh)?;
        let contradicts = |change: &&PackageChange| match declared.get(&change.new.name) {
            Some(WantedPackage::Absent) => true,
            Some(WantedPackage::Version(version)) => !self.0.has_version(&change.new, version),
            Some(WantedPackage::Present) | None => false,
        };

        // apt can often do without a package, but must not be told of one that it does not know.
        while let Some(PackageChange { new, .. }) = changes.iter().find(contradicts) {
            let Package { name, version, .. } = new;
            if declared[name] != WantedPackage::Absent || wanted.unwanted.contains(name) {
                bail!("the other packages need {name} {version}, which the folder declares otherwise: change that");
            }
            wanted.unwanted.push(name.clone());
            changes = store.fill_new(context, &wanted, may_refresh)?;
        }

        for Package { name, version, .. } in &wanted.pinned {
            // The manager also accepts a name that other packages provide, which would never count as installed.
            let is_wanted = |change: &PackageChange| {
                change.new.name == *name && (version.is_empty() || self.0.has_version(&change.new, version))
            };
            if !changes.iter().any(is_wanted) {
                bail!("no repository has a package {name} {version}: declare it by its own name and whole version");
            }
        }

        self.fill_old_versions(context, &mut changes)?;
        Ok(changes)
    }

    /// Returns the changes that remove packages.
    fn removals(&self, context: &mut StepContext, differing: &Declared) -> Result<Vec<PackageChange>> {
        let unwanted = differing.iter().filter(|(_, state)| **state == WantedPackage::Absent);
        let names = Vec::from_iter(unwanted.map(|(name, _)| &**name));
        if names.is_empty() {
            return Ok(Vec::new());
        }

        let installed = self.0.installed(context, &names)?;
        ensure_not_held(&installed)?;
        Ok(installed
            .into_iter()
            .map(|found| PackageChange::removing(found.package))
            .collect())
    }

    /// Fails if these changes remove a package that another one needs afterwards.
    pub(super) fn ensure_unneeded(
        &self,
        context: &mut StepContext,
        store: &PackageStore,
        changes: &[PackageChange],
    ) -> Result<()> {
        let (removals, others): (Vec<_>, Vec<_>) = changes.iter().partition(|change| change.is_removal);
        if removals.is_empty() {
            return Ok(());
        }

        // The manager knows what would break if changes were undone, so it is asked about the reverse of these.
        let reversed = Vec::from_iter(changes.iter().filter_map(PackageChange::reversed));
        let new_files = Vec::from_iter(others.iter().map(|change| store.file(Side::New, &change.new)));
        let needed = self
            .0
            .packages_to_keep(context, &Vec::from_iter(&reversed), &new_files)?;

        match needed
            .iter()
            .find(|need| removals.iter().any(|change| change.new.name == need.package))
        {
            Some(KeptPackage { package, reason }) => {
                bail!("the package {package} cannot be removed, since {reason}: declare that absent too")
            }
            None => Ok(()),
        }
    }

    /// Marks those of a configuration's `declared` packages as requested that the host has at this side of the changes.
    pub(super) fn mark_declared(&self, context: &mut StepContext, details: &PackageDetails, side: Side) -> Result<()> {
        // A package that an update has only upgraded keeps its mark, so that a restore has none to undo.
        let arriving = details.changes.iter().filter(|change| match side {
            Side::New => change.old.is_none(),
            Side::Old => change.is_removal,
        });
        let packages = Vec::from_iter(
            arriving
                .map(|change| &change.new)
                .filter(|new| details.declared.contains(&new.name)),
        );
        if packages.is_empty() {
            return Ok(());
        }

        let is_dependency = false;
        self.0.mark(context, &packages, is_dependency)
    }
}
