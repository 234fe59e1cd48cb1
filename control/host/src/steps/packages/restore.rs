//! Undoes the package changes of an update or patch. A package is left as it is if another package now needs it, if
//! somebody has changed, held or requested it since, or if it is the running kernel.

use std::collections::BTreeSet;

use anyhow::{Context, Result};
use hearsay_control::installer::{Record, Side};
use hearsay_control::model::release::Kind;

use super::etc::RestoreScope;
use super::manager::{InstalledPackage, PackageChange, Transaction};
use super::needs::{self, KeptPackage};
use super::store::PackageStore;
use super::{PackageDetails, Packages, ensure_not_held, unfinished};
use crate::steps::kind::{StepContext, read_details};
use crate::steps::stale::running_kernel;
use crate::steps::{cannot, reserved};

impl Packages {
    /// Fails if a restore would break other packages or would not last, or if the manager would refuse it.
    pub(super) fn simulate_restore(&self, context: &mut StepContext, record: &Record) -> Result<()> {
        let (changes, _) = self.plan_restore(context, record)?;
        unfinished::ensure_stays_undone(context, &changes)?;

        let installed = self.0.installed_versions(context, &changes)?;
        ensure_not_held(&installed)?;

        // With `false`, the transaction leaves out the packages that are at their old version already.
        let transaction = self.restore_transaction(context, record, &changes, false)?;
        // The simulation is skipped if another program has left packages half installed, because the restore repairs
        // those first.
        if transaction.is_empty() || installed.iter().any(|found| !found.is_complete) {
            return Ok(());
        }
        self.0.simulate(context, &transaction)
    }

    /// Restores the old packages and their configuration, and returns the changes that it has undone.
    pub(super) fn restore_packages(&self, context: &mut StepContext, record: &Record) -> Result<Vec<PackageChange>> {
        let (changes, kept) = self.plan_restore(context, record)?;
        for KeptPackage { package, reason } in &kept {
            context.warn(&format!("{package} stays, since {reason}"));
        }
        let mut scope = self.restore_scope(context, record, &changes, &kept)?;
        scope.has_later_versions = self.warn_of_later_versions(context, &changes)?;
        self.warn_of_removed_packages(context, &changes)?;

        let undo = |context: &mut StepContext| {
            self.0.undo(context, &changes, &|context, is_whole| {
                self.restore_transaction(context, record, &changes, is_whole)
            })?;
            self.ensure_at_side(context, &changes, Side::Old)
        };
        let etc_copy = PackageStore::new(self.0, context, &record.ticket).etc_copy();
        etc_copy.restore(context, &scope, &undo)?;

        self.record_kept(context, record, &kept);
        Ok(changes)
    }

    /// Sorts the installed packages of an update by what the restore does with them.
    fn restore_scope(
        &self,
        context: &mut StepContext,
        record: &Record,
        undone: &[PackageChange],
        kept: &[KeptPackage],
    ) -> Result<RestoreScope> {
        let PackageDetails { changes, .. } = read_details(record)?;
        let installed = self.0.installed_versions(context, &changes)?;

        let mut scope = RestoreScope::default();
        for change in changes.iter().filter(|change| !change.is_at(Side::Old, &installed)) {
            let list = match change.old {
                _ if kept.iter().any(|need| need.package == change.new.name) => &mut scope.staying,
                _ if !undone.contains(change) => continue,
                Some(_) => &mut scope.downgraded,
                None => &mut scope.removed,
            };
            list.extend(
                change
                    .matching_installed(&installed)
                    .into_iter()
                    .map(|found| found.package),
            );
        }
        Ok(scope)
    }

    /// Returns true if a finished restore has left packages in place, and the reason for leaving one of them is gone.
    pub(super) fn can_restore_more(&self, context: &mut StepContext, record: &Record) -> Result<bool> {
        let store = PackageStore::new(self.0, context, &record.ticket);
        let has_different_files = store.etc_copy().report_again(context);
        if !store.kept_file().exists() {
            return Ok(false);
        }

        let (changes, kept) = self.plan_restore(context, record)?;
        let installed = self.0.installed_versions(context, &changes)?;
        // If somebody has brought back the last old package by hand, its configuration remains to be restored.
        let has_work = changes.iter().any(|change| !change.is_at(Side::Old, &installed))
            || (kept.is_empty() && has_different_files);
        if !has_work {
            self.record_kept(context, record, &kept);
        }
        Ok(has_work)
    }

    /// Saves the names of the packages that the restore has left in place, for a repeated restore and for the update's
    /// summary.
    fn record_kept(&self, context: &mut StepContext, record: &Record, kept: &[KeptPackage]) {
        let names: BTreeSet<String> = kept.iter().map(|need| need.package.clone()).collect();
        let names = Vec::from_iter(names);
        let store = PackageStore::new(self.0, context, &record.ticket);
        let file = store.kept_file();

        // A full disk must not fail a restore that has worked, since the warnings name the packages too. The file is
        // replaced atomically, because a repeated restore would mistake a truncated list for all the packages that are
        // left. An empty list lets a repeated restore try only the files again.
        let _ = if names.is_empty() && !store.etc_copy().has_unrestored_files() {
            reserved::remove(&file)
        } else {
            reserved::write(&file, &names)
        };
        let _ = context.notes.update(|report| report.notes.kept = names);
    }

    /// Warns of each version that somebody has installed after the update, and that the restore replaces. Returns
    /// whether there is one.
    fn warn_of_later_versions(&self, context: &mut StepContext, changes: &[PackageChange]) -> Result<bool> {
        let installed = self.0.installed_versions(context, changes)?;
        let mut has_later_versions = false;
        for change in changes {
            for InstalledPackage { package, .. } in change.matching_installed(&installed) {
                if package == change.new || Some(&package) == change.old.as_ref() {
                    continue;
                }

                has_later_versions = true;
                let effect = change
                    .old
                    .as_ref()
                    .map_or("removes it".to_owned(), |old| format!("goes back to {}", old.version));
                context.warn(&format!(
                    "somebody has installed {} {} after this update, and the rollback {effect}. If that was a \
                     security update, install it again",
                    package.name, package.version
                ));
            }
        }
        Ok(has_later_versions)
    }

    /// Warns of each package that has been removed, and that the restore installs again.
    ///
    /// Such a package is not left out, because the old version of another package may need it, and because an
    /// interrupted transaction may have removed it.
    fn warn_of_removed_packages(&self, context: &mut StepContext, changes: &[PackageChange]) -> Result<()> {
        let installed = self.0.installed_versions(context, changes)?;
        let removed = changes
            .iter()
            .filter(|change| !change.is_removal && change.matching_installed(&installed).is_empty());

        for old in removed.filter_map(|change| change.old.as_ref()) {
            context.warn(&format!(
                "{} has been removed, and the rollback installs {} again. If it is not wanted, remove it again",
                old.name, old.version
            ));
        }
        Ok(())
    }

    /// Returns the transaction that undoes the changes. Unless `is_whole` is true, it leaves out the packages that are
    /// at their old version already.
    fn restore_transaction(
        &self,
        context: &mut StepContext,
        record: &Record,
        changes: &[PackageChange],
        is_whole: bool,
    ) -> Result<Transaction> {
        let installed = self.0.installed_versions(context, changes)?;
        let store = PackageStore::new(self.0, context, &record.ticket);
        let mut transaction = Transaction {
            suspends_needrestart: record.release.no_needrestart,
            is_undoing: true,
            ..Transaction::default()
        };
        for change in changes {
            match &change.old {
                // If the update reinstalled the same version, the old file is installed anyway, because two files of
                // one version may differ.
                Some(old)
                    if is_whole
                        || change.package_at(Side::New) == Some(old)
                        || !change.is_at(Side::Old, &installed) =>
                {
                    transaction.installed.push((old.clone(), store.file(Side::Old, old)));
                }
                Some(_) => {}
                None => transaction.removed.extend(
                    change
                        .matching_installed(&installed)
                        .into_iter()
                        .map(|found| found.package),
                ),
            }
        }
        Ok(transaction)
    }

    /// Returns the changes that a restore undoes, and the packages that it leaves in place, each with the reason.
    pub(super) fn plan_restore(
        &self,
        context: &mut StepContext,
        record: &Record,
    ) -> Result<(Vec<PackageChange>, Vec<KeptPackage>)> {
        let PackageDetails { mut changes, declared, .. } = read_details(record)?;
        // A configuration may have the name of one of its packages by chance.
        let name = if record.release.is_configuration() {
            ""
        } else {
            &record.release.name
        };
        let store = PackageStore::new(self.0, context, &record.ticket);

        // A repeated restore considers only the packages that the first one left, because somebody may have upgraded
        // the restored packages again since.
        let kept_file = store.kept_file();
        let kept_before: Option<Vec<String>> = reserved::read(&kept_file).with_context(cannot("read", &kept_file))?;
        if let Some(listed) = &kept_before {
            changes.retain(|change| listed.contains(&change.new.name));
        }

        let installed = self.0.installed_versions(context, &changes)?;
        // Added packages may get their mark as dependencies only at the end of an installation. So the list of
        // requested packages can be trusted only if the installation has finished.
        let is_complete = changes.iter().filter(|change| !change.is_removal).all(|change| {
            change
                .matching_installed(&installed)
                .iter()
                .any(|found| found.is_complete)
        });
        let is_finished = is_complete && !changes.iter().any(|change| change.is_at(Side::Old, &installed));
        // The marker file exists once the added packages are marked as dependencies. An agent of release 0.1.2 wrote no
        // such file, and marked the added packages only with apt.
        let is_marked =
            (is_finished || kept_before.is_some()) && (store.marked_file().exists() || self.0.kind() == Kind::Apt);
        let has_added = changes
            .iter()
            .any(|change| change.old.is_none() && change.new.name != name);
        let requested = (is_marked && has_added)
            .then(|| self.0.requested_packages(context))
            .flatten()
            .unwrap_or_default();

        let reason_to_stay = |change: &PackageChange| {
            let is_other_version =
                |found: &InstalledPackage| found.package != change.new && Some(&found.package) != change.old.as_ref();
            let is_changed = change
                .matching_installed(&installed)
                .iter()
                .any(|found| found.is_complete && (found.is_held || is_other_version(found)));
            let new = &change.new;
            let is_added = change.old.is_none();
            let is_kernel = new.name.ends_with(&running_kernel())
                || format!("{}.{}", new.version, new.architecture) == running_kernel();

            if new.name == name || declared.contains(&new.name) {
                None
            } else if is_added && is_kernel {
                Some("it is the running kernel: boot the old one to leave it")
            } else {
                let is_taken_over = is_changed || (is_added && !change.is_beside && requested.contains(&new.name));
                is_taken_over.then_some("somebody has installed, changed or held it after the update")
            }
        };

        let candidates = changes
            .iter()
            .filter(|change| reason_to_stay(change).is_none())
            .collect();
        let (undone, mut kept) = needs::split_undoable(name, candidates, |undone| {
            let old = store.old_files(undone.iter().copied());
            self.0.packages_to_keep(context, undone, &old)
        })?;

        for change in changes.iter().filter(|change| !change.is_at(Side::Old, &installed)) {
            if let Some(reason) = reason_to_stay(change) {
                kept.push(KeptPackage {
                    package: change.new.name.clone(),
                    reason: reason.to_owned(),
                });
            }
        }
        Ok((undone.into_iter().cloned().collect(), kept))
    }
}
