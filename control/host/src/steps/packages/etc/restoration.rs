//! Carries out one attempt to restore `/etc`, before and after the old packages are installed. The parent module
//! describes the two passes.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::Result;
use hearsay_control::model::report::DifferentFile;

use super::daemons::BootMoment;
use super::journal::{self, Journal};
use super::plan::{self, PackageClaims, PathPlan, StayReason};
use super::snapshot::{self, Entry, Snapshot};
use super::{
    EtcCopy, RestoreScope, accounts, apply, begin_changes, end_changes, has_met_job, is_in_etc, owners, report, rights,
};
use crate::steps::kind::StepContext;
use crate::steps::packages::manager::Package;
use crate::steps::shell::tool_command;
use crate::steps::{lock, services};

/// The lock that `useradd`, `passwd` and their like take (lckpwdf(3)).
const ACCOUNTS_LOCK: &str = "etc/.pwd.lock";

type Plans = BTreeMap<PathBuf, PathPlan>;

pub(super) struct Restoration<'a> {
    copy: &'a EtcCopy,
    root: PathBuf,
    journal: Journal,
    claims: PackageClaims,
    began_at: BootMoment,
    /// True if a daemon may have been started with other configuration than the restored one.
    has_outdated_daemons: bool,
    /// The reasons why paths could not be changed.
    errors: BTreeMap<PathBuf, io::Error>,
}

impl<'a> Restoration<'a> {
    /// Completes the journal of an interrupted step, and saves the state in which the restore finds `/etc`.
    pub(super) fn begin(
        copy: &'a EtcCopy,
        context: &mut StepContext,
        mut journal: Journal,
        scope: &RestoreScope,
    ) -> Result<Self> {
        let root = copy.manager.root();
        let present = snapshot::read(&root);
        let interrupted_at = journal::end_of_work(&copy.journal_file());
        // A job counts here only if it may have run during an interrupted transaction. The first pass recognises what
        // has changed after a finished one.
        let was_interrupted = !journal.progress.is_compared || journal.progress.restoring_since.is_some();
        journal.progress.has_met_job |= was_interrupted && has_met_job(context);
        if !journal.progress.is_compared {
            journal.compare(&present, interrupted_at);
        }

        let mut restoration = Self {
            copy,
            root,
            journal,
            claims: PackageClaims::default(),
            began_at: BootMoment::now(),
            has_outdated_daemons: false,
            errors: BTreeMap::new(),
        };
        match restoration.journal.progress.restoring_since.clone() {
            Some(since) => restoration.resume(context, present, &since, interrupted_at),
            None => restoration.journal.start = present,
        }
        restoration.find_claims(context, scope)?;

        let progress = &mut restoration.journal.progress;
        progress.has_later_versions |= scope.has_later_versions;
        progress.restoring_since = Some(restoration.began_at.clone());
        restoration.has_outdated_daemons = !progress.daemons.is_empty();
        restoration.save(context);
        Ok(restoration)
    }

    /// Takes over from a restore that was killed. Its start remains valid, but for the files that were edited later.
    fn resume(&mut self, context: &mut StepContext, present: Snapshot, since: &BootMoment, interrupted_at: i64) {
        let edited = present
            .into_iter()
            .filter(|(_, entry)| entry.changed_at > interrupted_at);
        self.journal.start.extend(edited);

        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let until = self.began_at.earlier_by(now.as_secs().cast_signed() - interrupted_at);
        self.note_daemons(context, since, &until);
    }

    fn find_claims(&mut self, context: &mut StepContext, scope: &RestoreScope) -> Result<()> {
        let manager = self.copy.manager;
        // Returns the paths that a package owns or names, or `None` if it cannot have made any configuration.
        let mut configuration_of = |package: &Package| {
            let scripts = manager.scripts(context, package)?;
            let files = manager.owned_paths(context, &[package])?;
            let own_files = files
                .lines()
                .filter(|file| file.starts_with("/etc/"))
                .map(PathBuf::from);
            let paths = Vec::from_iter(own_files.chain(plan::named_paths(&scripts)));
            anyhow::Ok((!scripts.is_empty() || !paths.is_empty()).then_some(paths))
        };

        let progress = &mut self.journal.progress;
        for package in &scope.removed {
            progress.removes_configured = progress.removes_configured || configuration_of(package)?.is_some();
        }
        self.claims.keeps_added = progress.removes_configured;

        for package in &scope.staying {
            if let Some(paths) = configuration_of(package)? {
                let claimed = paths.into_iter().map(|path| (path, package.name.clone()));
                self.claims.staying.extend(claimed);
                self.claims.keeps_added = true;
            }
        }

        if self.claims.keeps_added {
            let files = manager.owned_paths(context, &Vec::from_iter(&scope.downgraded))?;
            self.claims.downgraded = files
                .lines()
                .map(PathBuf::from)
                .filter(|path| is_in_etc(path))
                .collect();
        }
        Ok(())
    }

    /// Runs both passes, and `undo` between them.
    pub(super) fn run(
        mut self,
        context: &mut StepContext,
        undo: &dyn Fn(&mut StepContext) -> Result<()>,
    ) -> Result<()> {
        let file = self.copy.journal_file();
        begin_changes(context);
        let undone = journal::with_heartbeat(&file, || self.undo_packages(context, undo));

        let present = snapshot::read(&self.root);
        self.journal.progress.has_met_job |= has_met_job(context);
        let since = self.began_at.clone();
        self.note_daemons(context, &since, &BootMoment::now());

        if undone.is_ok() {
            let plans = self.second_pass(context, &present);
            self.refresh_daemons(context, &plans);
            self.conclude(context, plans);
            self.report(context);
        } else {
            // The next attempt takes the scripts' changes for the installation's, and respects a repair by hand.
            let plans = self.plan(&present, None);
            self.conclude(context, plans);
        }
        end_changes(context);
        undone
    }

    /// Runs the first pass and `undo`.
    fn undo_packages(
        &mut self,
        context: &mut StepContext,
        undo: &dyn Fn(&mut StepContext) -> Result<()>,
    ) -> Result<()> {
        let present = snapshot::read(&self.root);
        let plans = self.plan(&present, None);
        let changed = self.change(context, &present, wanted_states(&plans));
        self.reload_units(context, &changed);

        let Err(error) = undo(context) else { return Ok(()) };
        // A job may have changed these files meanwhile.
        if changed.is_empty() || has_met_job(context) {
            return Err(error);
        }

        // The new packages' scripts run during a downgrade too, and may need the new configuration.
        context.shell.log(&format!(
            "{error:#}. Trying again with the configuration of the new packages"
        ));
        let states = changed.iter().map(|path| (&**path, present.get(path))).collect();
        let changed = self.change(context, &snapshot::read(&self.root), states);
        self.reload_units(context, &changed);
        undo(context)
    }

    /// Restores the files, and then the accounts, which may have owned some of those files.
    fn second_pass(&mut self, context: &mut StepContext, present: &Snapshot) -> Plans {
        self.claims.remembered = self.copy.manager.remembered_files(context);
        let plans = self.plan(present, None);
        let files = wanted_states(&plans).into_iter();
        let files = files.filter(|(path, _)| !accounts::is_table_or_backup(path)).collect();
        let changed = self.change(context, present, files);
        self.has_outdated_daemons |= changed.iter().any(|path| is_in_etc(path) && !plan::is_spare_copy(path));

        self.restore_accounts(context, present, plans)
    }

    fn restore_accounts(&mut self, context: &mut StepContext, present: &Snapshot, mut plans: Plans) -> Plans {
        if !plans.keys().any(|path| accounts::is_table_or_backup(path)) {
            return plans;
        }

        // Configuration that stays may name an account, and a reinstallation may not create the account again.
        let find_unused = || owners::unused(&self.root, accounts::added(&self.journal, present));
        let unused = (!self.claims.keeps_added).then(find_unused);

        let lock_file = self.root.join(ACCOUNTS_LOCK);
        let take_lock = || context.shell.await_lock("the accounts", || lock::try_take(&lock_file));
        let Ok(_lock) = lock_file.exists().then(take_lock).transpose() else {
            return plans;
        };

        // Somebody may have changed a password during the search for owners.
        let present = snapshot::read(&self.root);
        let mut tables = self.plan(&present, unused);
        tables.retain(|path, _| accounts::is_table_or_backup(path));
        self.change(context, &present, wanted_states(&tables));

        plans.extend(tables);
        plans
    }

    /// Plans all paths. The tables of accounts stay as they are, unless the `unused` accounts are known.
    fn plan(&self, present: &Snapshot, unused: Option<accounts::Accounts>) -> Plans {
        let mut plans = plan::plan(&self.journal, &self.claims, present);
        accounts::plan_tables(&mut plans, &self.journal, present, unused);
        plans
    }

    /// Gives paths the wanted states, and returns those that had another one.
    fn change(
        &mut self,
        context: &mut StepContext,
        present: &Snapshot,
        mut wanted: BTreeMap<&Path, Option<&Entry>>,
    ) -> Vec<PathBuf> {
        wanted.retain(|path, entry| present.get(*path) != *entry);

        for (&path, entry) in &wanted {
            let verb = if entry.is_some() { "restoring" } else { "deleting" };
            context.shell.log(&format!("{verb} {}", path.display()));
            // An edit that somebody made while the package manager ran looks like a script's, so its content is saved.
            if let Some(replaced) = present.get(path) {
                let _ = apply::save_copy(&self.copy.folder.join("replaced"), path, replaced);
            }
        }
        self.errors.extend(apply::apply(&self.root, present, &wanted));

        wanted.into_keys().map(Path::to_owned).collect()
    }

    fn has_systemd(&self) -> bool {
        self.root == Path::new("/") && services::has_systemd()
    }

    /// Lets systemd read its configuration again, if that is among the paths.
    fn reload_units(&self, context: &mut StepContext, paths: &[PathBuf]) {
        let is_unit = |path: &PathBuf| path.starts_with("/etc/systemd") || path.starts_with("/etc/init.d");
        if self.has_systemd() && paths.iter().any(is_unit) {
            let mut reload = tool_command("systemctl", &["--no-ask-password", "daemon-reload"]);
            if let Err(error) = context.shell.run("systemctl daemon-reload", &mut reload) {
                context.warn(&format!("{error:#}"));
            }
        }
    }

    fn note_daemons(&mut self, context: &mut StepContext, since: &BootMoment, until: &BootMoment) {
        if self.has_systemd()
            && let Err(error) = self
                .journal
                .progress
                .daemons
                .add_between(&mut context.shell, since, until)
        {
            context.warn(&format!("daemons may lack the restored configuration: {error:#}"));
        }
    }

    fn refresh_daemons(&mut self, context: &mut StepContext, plans: &Plans) {
        let daemons = std::mem::take(&mut self.journal.progress.daemons);
        if self.has_outdated_daemons {
            self.reload_units(context, &Vec::from_iter(plans.keys().cloned()));
            daemons.reread_configuration(context);
        }
    }

    /// Reduces the journal to the paths that still differ, so that a repeated restore considers only those.
    fn conclude(&mut self, context: &mut StepContext, plans: Plans) {
        let present = snapshot::read(&self.root);
        let mut before = Snapshot::new();
        let mut after = Snapshot::new();
        let mut different = Vec::new();
        let mut deleted = Vec::new();
        let mut unrestored = Vec::new();

        for (path, PathPlan { original, wanted, reason }) in plans {
            let found = present.get(&path);
            let installed = self.journal.after.get(&path);
            if found == original.as_ref() && wanted == original {
                deleted.extend((found.is_none() && installed.is_some()).then_some(path));
                continue;
            }

            let reason = reason.filter(|_| found == wanted.as_ref());
            // A folder that stays for the sake of its files is no failure.
            let has_content = self
                .errors
                .get(&path)
                .is_some_and(|error| error.kind() == io::ErrorKind::DirectoryNotEmpty);
            if is_in_etc(&path) && !has_content && matches!(reason, None | Some(StayReason::MetJob)) {
                unrestored.push(path.to_string_lossy().into_owned());
            }

            let (text, old, new) = match reason {
                Some(reason @ (StayReason::Edited | StayReason::Accounts)) => (reason.describe(), original, installed),
                Some(reason) => (reason.describe(), original, found),
                None => (self.describe_failure(&path), wanted, found),
            };
            if is_in_etc(&path) {
                different.push(DifferentFile::new(path.to_string_lossy().into_owned(), text));
            }
            before.extend(old.map(|entry| (path.clone(), entry)));
            after.extend(new.map(|entry| (path, entry.clone())));
        }
        self.copy.manager.forget_files(context, &deleted);

        // The restored files must be on the disk before the journal forgets them.
        let _ = File::open(self.root.join("etc")).map(rustix::fs::syncfs);
        let mut progress = std::mem::take(&mut self.journal.progress);
        progress.restoring_since = None;
        progress.different = different;
        progress.unrestored = unrestored;
        let mut brought_back = rights::brought_back(&self.journal.start, &present);
        brought_back.extend(progress.brought_back);
        progress.brought_back = brought_back.into_iter().collect();
        self.journal = Journal { progress, before, after, start: Snapshot::new() };
        self.save(context);
    }

    fn describe_failure(&self, path: &Path) -> String {
        match self.errors.get(path) {
            Some(error) => format!("it cannot be restored: {error}"),
            None => "it has changed again, or its attributes cannot be restored".to_owned(),
        }
    }

    /// Names the files that stay different, and saves their former content where people can compare it.
    fn report(&self, context: &mut StepContext) {
        let progress = &self.journal.progress;
        for right in &progress.brought_back {
            context.shell.log(&format!("brought back {right}"));
        }
        for DifferentFile { path, reason, .. } in &progress.different {
            context.shell.log(&format!("{path} stays different, since {reason}"));
        }
        report(context, progress);

        let folder = self.copy.folder.join("before");
        for (path, entry) in &self.journal.before {
            let _ = apply::save_copy(&folder, path, entry);
        }
        if folder.exists() {
            context
                .shell
                .log(&format!("their former content is below {}", folder.display()));
        }
    }

    /// Saves the journal. A full disk must not prevent the restore, which only loses its defence against being killed.
    fn save(&self, context: &mut StepContext) {
        let file = self.copy.journal_file();
        if let Err(error) = self.journal.write(&file) {
            context
                .shell
                .log(&format!("warning: cannot write {}: {error}", file.display()));
        }
    }
}

fn wanted_states(plans: &Plans) -> BTreeMap<&Path, Option<&Entry>> {
    plans
        .iter()
        .map(|(path, plan)| (&**path, plan.wanted.as_ref()))
        .collect()
}
