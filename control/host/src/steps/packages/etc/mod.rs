//! Restores `/etc` when an update or patch of packages is rolled back. Installing the old packages is not enough for
//! that, because their scripts do not undo what the scripts of the new ones did.
//!
//! The installation copies `/etc` (`snapshot`) before its transaction, and afterwards keeps only what has changed
//! (`journal`). A restore brings that back in two passes, which `plan` decides and `apply` carries out:
//!
//! 1. The first pass comes before the downgrade. The old packages' scripts and daemons then find the configuration that
//!    they know, and dpkg forgets the configuration files that only the new versions had.
//! 2. The second pass undoes what those scripts have changed, and restores the `accounts` that no `owners` of files
//!    need. The `daemons` that the scripts have started then read their configuration again.
//!
//! `rights` names the accounts and rights that a restore has brought back.

mod accounts;
mod apply;
mod daemons;
mod journal;
mod owners;
mod plan;
mod restoration;
mod rights;
mod snapshot;

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use super::manager::{Package, PackageManager};
use crate::steps::cannot;
use crate::steps::component::create_folder;
use crate::steps::kind::StepContext;
use crate::steps::transaction::TransactionGuard;
use journal::{Journal, Progress};
use restoration::Restoration;

/// The copy of `/etc` that belongs to one update.
pub(super) struct EtcCopy {
    manager: &'static dyn PackageManager,
    /// The folder with the journal, which only the agent's user may enter.
    folder: PathBuf,
}

/// The installed packages of an update, by what a restore does with them.
#[derive(Default)]
pub(super) struct RestoreScope {
    pub(super) downgraded: Vec<Package>,
    pub(super) removed: Vec<Package>,
    pub(super) staying: Vec<Package>,
    /// True if somebody has installed another version of a package that is downgraded or removed.
    pub(super) has_later_versions: bool,
}

impl EtcCopy {
    pub(super) fn new(manager: &'static dyn PackageManager, folder: PathBuf) -> Self {
        Self { manager, folder }
    }

    /// Runs the transaction that installs the new packages, and saves what it does to `/etc`.
    pub(super) fn record(
        &self,
        context: &mut StepContext,
        install: impl FnOnce(&mut StepContext) -> Result<()>,
    ) -> Result<()> {
        context.transaction.iter().for_each(TransactionGuard::start_afresh);
        let root = self.manager.root();
        let file = self.journal_file();
        let mut journal = Journal {
            before: snapshot::read(&root),
            ..Journal::default()
        };
        create_folder(&self.folder, 0o700)?;
        journal.write(&file).with_context(cannot("copy /etc to", &file))?;

        // After a failure, the scripts of packages may still be running. So the restore makes the comparison then.
        begin_changes(context);
        journal::with_heartbeat(&file, || install(context))?;

        journal.compare(&snapshot::read(&root), i64::MAX);
        journal.progress.has_met_job = has_met_job(context);
        journal.write(&file).with_context(cannot("write", &file))?;
        end_changes(context);

        if journal.progress.has_met_job && !(journal.before.is_empty() && journal.after.is_empty()) {
            context.warn("a job ran while the packages changed, so a rollback would leave /etc as it is");
        }
        Ok(())
    }

    /// Runs `undo`, which brings back the old packages, and restores `/etc` with them. It is safe to repeat.
    pub(super) fn restore(
        &self,
        context: &mut StepContext,
        scope: &RestoreScope,
        undo: &dyn Fn(&mut StepContext) -> Result<()>,
    ) -> Result<()> {
        let file = self.journal_file();
        let problem = match Journal::read(&file) {
            Ok(Some(journal)) => return Restoration::begin(self, context, journal, scope)?.run(context, undo),
            // An agent of release 0.1.3 made no copy. Neither did an installation that ended before its transaction.
            Ok(None) => "this update has saved no copy of /etc".to_owned(),
            Err(error) => format!("cannot read {}: {error}", file.display()),
        };

        if !scope.downgraded.is_empty() || !scope.removed.is_empty() {
            context.report_unrestored(&format!("/etc, since {problem}"));
        }
        end_changes(context);
        undo(context)
    }

    /// Reports the files that the last restore has left different, and returns whether there are any. That restore may
    /// have been one that the agent began by itself, which reports nothing.
    pub(super) fn report_again(&self, context: &mut StepContext) -> bool {
        let Ok(Some(journal)) = Journal::read(&self.journal_file()) else {
            return false;
        };
        report(context, &journal.progress);
        !journal.progress.different.is_empty()
    }

    /// Returns whether the last restore has left files different that it should have brought back.
    pub(super) fn has_unrestored_files(&self) -> bool {
        let journal = Journal::read(&self.journal_file()).ok().flatten();
        journal.is_some_and(|journal| !journal.progress.unrestored.is_empty())
    }

    fn journal_file(&self) -> PathBuf {
        self.folder.join("journal")
    }
}

fn report(context: &mut StepContext, progress: &Progress) {
    // The log has all of this too, so a full disk must not fail the restore here.
    let _ = context.notes.update(|report| {
        report.notes.different_files.clone_from(&progress.different);
        report.notes.unrestored.clone_from(&progress.unrestored);
        report.notes.brought_back.clone_from(&progress.brought_back);
    });
}

/// Keeps jobs waiting until [`end_changes`], even if this step fails before.
fn begin_changes(context: &mut StepContext) {
    if let Some(guard) = &mut context.transaction {
        guard.has_unknown_changes = true;
    }
}

/// Lets jobs run again, once the journal has all that the transaction has changed.
fn end_changes(context: &mut StepContext) {
    if let Some(mut guard) = context.transaction.take() {
        guard.has_unknown_changes = false;
    }
}

fn has_met_job(context: &StepContext) -> bool {
    context.transaction.as_ref().is_some_and(TransactionGuard::has_met_job)
}

/// Returns whether a path is below `/etc`, and not one of the few others that a snapshot has.
fn is_in_etc(path: &Path) -> bool {
    path.starts_with("/etc")
}

#[cfg(test)]
mod tests;
