//! Chooses the packages of a patch that installs the versions which other hosts have tested, instead of the newest
//! ones.

use std::collections::BTreeMap;

use anyhow::{Context, Result, bail};
use hearsay_control::model::patch::{Choice, Upgrade};
use hearsay_control::model::report::{LeftOut, Omission};
use hearsay_control::model::version::is_newer;

use super::Packages;
use super::manager::{Package, PackageChange, WantedPackages};
use super::patch::leave_out;
use super::store::PackageStore;
use crate::steps::kind::StepContext;

impl Packages {
    /// Stores the files of the tested versions that are newer than the installed ones, with their dependencies, and
    /// returns the changes. `system` is the name and release of this host's operating system.
    pub(super) fn fill_tested(
        &self,
        context: &mut StepContext,
        store: &PackageStore,
        choice: &Choice,
        system: &str,
    ) -> Result<Vec<PackageChange>> {
        let tested = choice
            .tested
            .get(system)
            .with_context(|| format!("no host with {system} has tested versions: patch this host without --like"))?;

        let pinned = self.tested_upgrades(context, tested)?;
        if pinned.is_empty() {
            return Ok(Vec::new());
        }
        let mut wanted = WantedPackages { pinned, ..WantedPackages::default() };

        store.create()?;
        let mut resolve = |wanted: &WantedPackages| {
            let may_refresh = false;
            store
                .fill_new(context, wanted, may_refresh)
                .context("cannot get the tested versions, which a repository must still have")
        };
        let mut changes = resolve(&wanted)?;

        // For a dependency that is not installed yet, the manager takes the newest version until it is pinned too.
        let strays = self.stray_versions(&changes, tested);
        if !strays.is_empty() {
            wanted.pinned.extend(strays);
            changes = resolve(&wanted)?;
        }
        if let Some(Package { name, version, .. }) = self.stray_versions(&changes, tested).first() {
            bail!("the other packages need another version of {name} than the tested {version}");
        }

        for PackageChange { new, .. } in changes.iter().filter(|change| !tested.contains_key(&change.new.name)) {
            let Package { name, version, .. } = new;
            context.warn(&format!(
                "{name} {version} is needed here, and is not among the tested versions"
            ));
        }
        Ok(changes)
    }

    /// Reports the chosen security updates among the `pending` upgrades that these changes do not install.
    pub(super) fn leave_out_untested(
        &self,
        context: &mut StepContext,
        choice: &Choice,
        pending: &[Upgrade],
        changes: &[PackageChange],
    ) -> Result<()> {
        let is_installed = |offer: &Upgrade| {
            let mut versions = changes.iter().filter(|change| change.new.name == offer.name);
            versions.any(|change| !is_newer(self.0.kind(), &offer.new, &change.new.version))
        };
        let entry = |offer: &Upgrade| {
            let reason = if offer.kept_back {
                Omission::KeptBack
            } else {
                Omission::Untested
            };
            LeftOut::upgrade(offer, reason)
        };

        let untested = pending
            .iter()
            .filter(|offer| offer.security && choice.includes(offer) && !is_installed(offer));
        leave_out(context, untested.map(entry).collect())
    }

    /// Returns the tested versions of the installed packages that are older. A held package is left out.
    fn tested_upgrades(&self, context: &mut StepContext, tested: &BTreeMap<String, String>) -> Result<Vec<Package>> {
        let mut upgrades = Vec::new();
        // An empty list of names asks for all installed packages.
        for found in self.0.installed(context, &[])? {
            let name = &found.package.name;
            let is_older = |version: &&String| is_newer(self.0.kind(), version, &found.package.version);
            let Some(version) = tested.get(name).filter(is_older) else {
                continue;
            };

            // A package is listed once for each of its architectures.
            let upgrade = Package::new(name, version, "");
            if found.is_held {
                leave_out(context, vec![LeftOut::new(name, version, Omission::KeptBack)])?;
            } else if !upgrades.contains(&upgrade) {
                upgrades.push(upgrade);
            }
        }
        Ok(upgrades)
    }

    /// Returns the tested version of each package that these changes would install in another version.
    fn stray_versions(&self, changes: &[PackageChange], tested: &BTreeMap<String, String>) -> Vec<Package> {
        let stray = |PackageChange { new, .. }: &PackageChange| {
            let version = tested.get(&new.name)?;
            (!self.0.has_version(new, version)).then(|| Package::new(&new.name, version, ""))
        };
        changes.iter().filter_map(stray).collect()
    }
}
