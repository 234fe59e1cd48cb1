//! Undoes the package changes of an update or patch. A package is left as it is if another package now needs it, if
//! somebody has changed, held or requested it since, or if it is the running kernel.

use std::collections::BTreeSet;

use control::installer::{Record, Side};
use control::model::release::Kind;

use super::manager::{Change, Installed, Transaction};
use super::needs::{self, Need};
use super::store::Store;
use super::{Details, Packages, refuse_held};
use crate::steps::kind::{Bench, details};
use crate::steps::stale::kernel;
use crate::steps::{cannot, reserved};

impl Packages {
    /// Fails if a restore would break other packages, or the manager would refuse it.
    pub(super) fn rehearse_restore(&self, context: &mut Bench, record: &Record) -> Result<(), String> {
        let (changes, _) = self.plan_restore(context, record)?;
        let installed = self.0.state(context, &changes)?;
        refuse_held(&installed)?;

        let transaction = self.backward(context, record, &changes, false)?;
        // The simulation is skipped if another program has left packages half installed, because the restore repairs
        // those first.
        if transaction.is_empty() || installed.iter().any(|found| !found.is_complete) {
            return Ok(());
        }
        self.0.rehearse(context, &transaction)
    }

    /// Restores the old packages, and returns the changes that it has undone.
    pub(super) fn restore_packages(&self, context: &mut Bench, record: &Record) -> Result<Vec<Change>, String> {
        let (changes, kept) = self.plan_restore(context, record)?;
        for Need { package, reason } in &kept {
            context.warn(&format!("{package} stays, since {reason}"));
        }
        self.warn_of_later_versions(context, &changes)?;

        self.0.undo(context, &changes, &|context, is_whole| {
            self.backward(context, record, &changes, is_whole)
        })?;
        self.expect(context, &changes, Side::Old)?;

        self.note_kept(context, record, &kept);
        Ok(changes)
    }

    /// Returns true if a finished restore has left packages in place, and the reason for leaving one of them is gone.
    pub(super) fn can_restore_more(&self, context: &mut Bench, record: &Record) -> Result<bool, String> {
        if !Store::new(self.0, context, &record.ticket).kept().exists() {
            return Ok(false);
        }

        let (changes, kept) = self.plan_restore(context, record)?;
        let installed = self.0.state(context, &changes)?;
        let has_work = changes.iter().any(|change| !change.is_at(Side::Old, &installed));
        if !has_work {
            self.note_kept(context, record, &kept);
        }
        Ok(has_work)
    }

    /// Saves the names of the packages that the restore has left in place, for a repeated restore and for the update's
    /// summary.
    fn note_kept(&self, context: &mut Bench, record: &Record, kept: &[Need]) {
        let names: BTreeSet<String> = kept.iter().map(|need| need.package.clone()).collect();
        let names = Vec::from_iter(names);
        let file = Store::new(self.0, context, &record.ticket).kept();

        // A full disk must not fail a restore that has worked, since the warnings name the packages too. The file is
        // replaced atomically, because a repeated restore would mistake a truncated list for all the packages that are
        // left.
        let _ = if names.is_empty() {
            reserved::remove(&file)
        } else {
            reserved::write(&file, &names)
        };
        let _ = context.notes.change(|report| report.notes.kept = names);
    }

    /// Warns of each version that somebody has installed after the update, and that the restore replaces.
    fn warn_of_later_versions(&self, context: &mut Bench, changes: &[Change]) -> Result<(), String> {
        let installed = self.0.state(context, changes)?;
        for change in changes {
            for Installed { package, .. } in change.found(&installed) {
                if package == change.new || Some(&package) == change.old.as_ref() {
                    continue;
                }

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
        Ok(())
    }

    /// Returns the transaction that undoes the changes. Unless `is_whole` is true, it leaves out the packages that are
    /// at their old version already.
    fn backward(
        &self,
        context: &mut Bench,
        record: &Record,
        changes: &[Change],
        is_whole: bool,
    ) -> Result<Transaction, String> {
        let installed = self.0.state(context, changes)?;
        let store = Store::new(self.0, context, &record.ticket);
        let mut transaction = Transaction::default();
        for change in changes {
            match &change.old {
                // If the update reinstalled the same version, the old file is installed anyway, because two files of
                // one version may differ.
                Some(old) if is_whole || *old == change.new || !change.is_at(Side::Old, &installed) => {
                    transaction.installed.push((old.clone(), store.file(Side::Old, old)));
                }
                Some(_) => {}
                None => transaction
                    .removed
                    .extend(change.found(&installed).into_iter().map(|found| found.package)),
            }
        }
        Ok(transaction)
    }

    /// Returns the changes that a restore undoes, and the packages that it leaves in place, each with the reason.
    fn plan_restore(&self, context: &mut Bench, record: &Record) -> Result<(Vec<Change>, Vec<Need>), String> {
        let Details { mut changes, .. } = details(record)?;
        let name = &record.release.name;
        let store = Store::new(self.0, context, &record.ticket);

        // A repeated restore considers only the packages that the first one left, because somebody may have upgraded
        // the restored packages again since.
        let kept_file = store.kept();
        let kept_before: Option<Vec<String>> = reserved::read(&kept_file).map_err(cannot("read", &kept_file))?;
        if let Some(listed) = &kept_before {
            changes.retain(|change| listed.contains(&change.new.name));
        }

        let installed = self.0.state(context, &changes)?;
        // Added packages may get their mark as dependencies only at the end of an installation. So the list of
        // requested packages can be trusted only if the installation has finished.
        let is_complete = changes
            .iter()
            .all(|change| change.found(&installed).iter().any(|found| found.is_complete));
        let is_finished = is_complete && !changes.iter().any(|change| change.is_at(Side::Old, &installed));
        // An agent of release 0.1.2 wrote no file `marked`, and marked the added packages only with apt.
        let is_marked =
            (is_finished || kept_before.is_some()) && (store.marked().exists() || self.0.kind() == Kind::Apt);
        let has_added = changes
            .iter()
            .any(|change| change.old.is_none() && change.new.name != *name);
        let requested = (is_marked && has_added)
            .then(|| self.0.requested(context))
            .flatten()
            .unwrap_or_default();

        let reason_to_stay = |change: &Change| {
            let is_other_version =
                |found: &Installed| found.package != change.new && Some(&found.package) != change.old.as_ref();
            let is_changed = change
                .found(&installed)
                .iter()
                .any(|found| found.is_complete && (found.is_held || is_other_version(found)));
            let new = &change.new;
            let is_added = change.old.is_none();
            let is_kernel =
                new.name.ends_with(&kernel()) || format!("{}.{}", new.version, new.architecture) == kernel();

            if new.name == *name {
                None
            } else if is_added && is_kernel {
                Some("it is the running kernel: boot the old one to leave it")
            } else {
                let is_taken_over = is_changed || is_added && !change.is_beside && requested.contains(&new.name);
                is_taken_over.then_some("somebody has installed, changed or held it after the update")
            }
        };

        let candidates = changes
            .iter()
            .filter(|change| reason_to_stay(change).is_none())
            .collect();
        let (undone, mut kept) = needs::choose(name, candidates, |undone| {
            let old = store.old_files(undone.iter().copied());
            self.0.needs(context, undone, &old)
        })?;

        for change in changes.iter().filter(|change| !change.is_at(Side::Old, &installed)) {
            if let Some(reason) = reason_to_stay(change) {
                kept.push(Need {
                    package: change.new.name.clone(),
                    reason: reason.to_owned(),
                });
            }
        }
        Ok((undone.into_iter().cloned().collect(), kept))
    }
}
