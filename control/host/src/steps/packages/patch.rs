//! Searches for the pending package upgrades of this host, and prepares a patch, which installs a selection of them.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, anyhow, bail};
use hearsay_control::installer::Findings;
use hearsay_control::model::patch::{self, Choice, PACKAGES_MAX, Pending, Scan, Upgrade};
use hearsay_control::model::release::Release;
use hearsay_control::model::report::{LeftOut, Omission, Plan};
use hearsay_control::model::time::Time;
use hearsay_control::model::version::is_newer;
use serde::{Deserialize, Serialize};

use super::manager::{Package, PackageChange, PackageManager, WantedPackages};
use super::store::{self, PackageStore};
use super::{PackageDetails, Packages, for_manager, uses_dpkg_root};
use crate::steps::component::{ComponentFolder, create_folder};
use crate::steps::kind::{StepContext, build_findings};
use crate::steps::stale::StaleProcesses;
use crate::steps::{cannot, reserved};

/// The content of the file `.pending`, which keeps the result of the last search.
#[derive(Serialize, Deserialize)]
struct StoredScan {
    pending: Pending,
    /// The path of the database of installed packages.
    database: PathBuf,
    /// The modification time of the database at the time of the search.
    modified: Option<SystemTime>,
}

fn scan_path(data: &Path) -> PathBuf {
    data.join("components/.pending")
}

fn modification_time(file: &Path) -> Option<SystemTime> {
    fs::metadata(file).and_then(|file| file.modified()).ok()
}

/// Returns the result of the last search, marked as outdated if the installed packages have changed since.
pub(in crate::steps) fn read_pending(data: &Path) -> Option<Pending> {
    let StoredScan { mut pending, database, modified: modified_at_scan } = reserved::read(&scan_path(data)).ok()??;
    pending.outdated = modification_time(&database) != modified_at_scan;
    Some(pending)
}

/// Searches for upgrades, and saves the result. If the list may be incomplete, it saves the result and then fails.
pub(in crate::steps) fn scan(data: &Path, scan: &Scan) -> Result<()> {
    let Packages(manager) = for_manager(scan.manager)?;
    create_folder(&data.join("components"), 0o755)?;
    // Standard output is the log of the server's task, and there is no update for a ticket to identify.
    let has_task = true;
    let ticket = None;
    let context = &mut StepContext::new(ComponentFolder::new(data, patch::NAME), has_task, ticket)?;
    context.shell.set_time_limit(Scan::TIMEOUT);

    let refreshed = if scan.no_refresh {
        Ok(())
    } else {
        manager.refresh(context)
    };
    let database = manager.database_path(context)?;
    let modified = modification_time(&database);
    let mut pending = Pending {
        packages: manager.pending_upgrades(context)?,
        ..Pending::default()
    };
    match mark_missing_old_files(*manager, context, &mut pending.packages) {
        Ok(()) => pending.old_files_checked = true,
        Err(error) => context.shell.log(&format!("cannot look for the old files: {error:#}")),
    }

    // Processes are not searched if the packages are those below `DPKG_ROOT` instead of this machine's.
    if !uses_dpkg_root() {
        pending.staleness = StaleProcesses::find().staleness().cleaned();
    }
    pending.problem = refreshed
        .err()
        .map(|error| format!("the package lists are not up to date: {error:#}"));

    let count = pending.packages.len();
    if count > PACKAGES_MAX {
        // Security updates are sorted first, so that they are the last to be cut off.
        pending.packages.sort_by_key(|upgrade| !upgrade.security);
        pending.packages.truncate(PACKAGES_MAX);
        pending.problem = Some(format!("only {PACKAGES_MAX} of {count} updates are listed"));
    }

    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    pending.checked_at = Time(now.as_millis().try_into().unwrap_or_default());
    context.shell.log(&format!("pending updates: {count}"));

    let problem = pending.problem.clone();
    let path = scan_path(data);
    reserved::write(&path, &StoredScan { pending, database, modified }).with_context(cannot("write", &path))?;
    problem.map_or(Ok(()), |problem| Err(anyhow!(problem)))
}

/// Marks the upgrades that could not be rolled back, because the file of the installed version is nowhere to be found.
fn mark_missing_old_files(
    manager: &dyn PackageManager,
    context: &mut StepContext,
    upgrades: &mut [Upgrade],
) -> Result<()> {
    let is_replaced = |upgrade: &Upgrade, package: &Package| {
        package.is_same_package(&Package::new(&upgrade.name, &upgrade.new, &upgrade.architecture))
            && upgrade.old.as_ref() == Some(&package.version)
    };

    // An empty list of names asks for all installed packages.
    let installed = manager.installed(context, &[])?;
    let mut replaced = Vec::from_iter(installed.iter().map(|found| &found.package));
    replaced.retain(|package| upgrades.iter().any(|upgrade| is_replaced(upgrade, package)));
    replaced.retain(|package| !store::is_stored(manager, context, package));
    if replaced.is_empty() {
        return Ok(());
    }

    let missing = manager.unobtainable(context, &replaced)?;
    for upgrade in upgrades {
        let is_missing = missing.iter().any(|package| is_replaced(upgrade, package));
        upgrade.no_old_file = is_missing && !manager.is_installed_beside(context, &upgrade.name);
    }
    Ok(())
}

impl Packages {
    /// Prepares a patch: chooses the upgrades, stores the new and the old file of each package, and puts the plan into
    /// the report for the server.
    pub(super) fn prepare_patch(
        &self,
        context: &mut StepContext,
        store: &PackageStore,
        new: &Release,
        choice: &Choice,
    ) -> Result<Findings> {
        if !choice.no_refresh {
            let remedy = "repair the repository, or use the lists as they are with --no-refresh";
            self.0
                .refresh(context)
                .map_err(|error| anyhow!("cannot refresh the package lists: {error:#}. Either {remedy}"))?;
        }

        let pending = if choice.is_only_reboot() {
            Vec::new()
        } else {
            self.0.pending_upgrades(context)?
        };
        let mut changes = Vec::new();
        if choice.like.is_some() {
            changes = self.fill_tested(context, store, choice, &os_release())?;
            self.leave_out_untested(context, choice, &pending, &changes)?;
        } else {
            let wanted = self.choose_packages(context, choice, &pending)?;
            if !wanted.offered.is_empty() || !wanted.pinned.is_empty() {
                store.create()?;
                let may_refresh = false;
                changes = store.fill_new(context, &wanted, may_refresh)?;
            }
        }

        self.fill_old_versions(context, &mut changes)?;
        if let Some(PackageChange { new, .. }) = changes.iter().find(|change| choice.excludes(&change.new.name)) {
            bail!(
                "{} is excluded, and other upgrades need it: exclude those too",
                new.name
            );
        }
        if changes.len() > PACKAGES_MAX {
            bail!(
                "{} packages would change, and {PACKAGES_MAX} may: patch in parts",
                changes.len()
            );
        }

        let current_record = None;
        store.fill_old(context, new, current_record, &changes)?;

        let upgrade = |PackageChange { old, new, .. }: &PackageChange| {
            let mut upgrade = new.upgrade_from(old.as_ref().map(|old| &*old.version));
            upgrade.security = pending
                .iter()
                .any(|offered| offered.security && offered.name == new.name);
            upgrade
        };
        let plan = Plan {
            system: os_release(),
            packages: changes.iter().map(upgrade).collect(),
        };
        context.notes.update(|report| report.plan = Some(plan))?;

        let previous_version = Some("packages".to_owned());
        let is_identical = changes.is_empty();
        Ok(build_findings(
            previous_version,
            is_identical,
            &PackageDetails { changes, ..PackageDetails::default() },
        ))
    }

    /// Returns the packages that a patch should install on this host, and reports the chosen upgrades that it has to
    /// leave out.
    fn choose_packages(
        &self,
        context: &mut StepContext,
        choice: &Choice,
        pending: &[Upgrade],
    ) -> Result<WantedPackages> {
        let has_names = !choice.packages.is_empty() || !choice.exclude.is_empty();
        // An empty list of names asks for all installed packages.
        let installed = if has_names {
            self.0.installed(context, &[])?
        } else {
            Vec::new()
        };
        let installed_names = Vec::from_iter(installed.iter().map(|found| &*found.package.name));
        for name in choice.unmatched(&installed_names) {
            context.warn(&format!("{name} is not installed"));
            if !choice.exclude.iter().any(|excluded| excluded == name) {
                context
                    .notes
                    .update(|report| report.notes.not_installed.push(name.to_owned()))?;
            }
        }

        let (kept_back, chosen): (Vec<&Upgrade>, Vec<_>) = pending
            .iter()
            .filter(|offer| choice.includes(offer))
            .partition(|offer| offer.kept_back);
        if let Some(Upgrade { name, .. }) = kept_back.iter().find(|offer| choice.packages.contains(&offer.name)) {
            bail!(
                "{name} cannot be upgraded, since it is held, or its upgrade needs a held package or removes another"
            );
        }
        let mut left_out = Vec::from_iter(
            kept_back
                .iter()
                .map(|offer| LeftOut::upgrade(offer, Omission::KeptBack)),
        );

        // A phased upgrade is one that the distribution has not yet released to this host.
        let is_deferred = |upgrade: &&Upgrade| upgrade.phased && !upgrade.security && choice.packages.is_empty();
        let (deferred, chosen): (Vec<&Upgrade>, Vec<_>) = chosen.into_iter().partition(is_deferred);
        for Upgrade { name, new, .. } in deferred {
            context.warn(&format!(
                "{name} does not get the update {new}, since that is still being phased in: name it to get it"
            ));
        }

        for (name, version) in choice.pinned() {
            let mut other_versions = installed
                .iter()
                .map(|found| &found.package)
                .filter(|package| package.name == name && !self.0.has_version(package, version));
            if other_versions.any(|package| is_newer(self.0.kind(), &package.version, version)) {
                left_out.push(LeftOut::new(name, version, Omission::NewerInstalled));
            }
        }
        leave_out(context, left_out)?;

        let is_left_out =
            |offer: &&Upgrade| choice.security && !offer.security && choice.packages.contains(&offer.name);
        for upgrade in pending.iter().filter(is_left_out) {
            context.warn(&format!(
                "{} stays, since {} is no security update",
                upgrade.name, upgrade.new
            ));
        }

        let is_upgrade = |(name, version): &(&str, &str)| {
            let mut versions = installed.iter().filter(|found| found.package.name == *name).peekable();
            versions.peek().is_some() && versions.all(|found| is_newer(self.0.kind(), version, &found.package.version))
        };
        Ok(WantedPackages {
            unwanted: Vec::new(),
            pinned: choice
                .pinned()
                .filter(is_upgrade)
                .map(|(name, version)| Package::new(name, version, ""))
                .collect(),
            file: None,
            offered: chosen
                .iter()
                .map(|offer| Package::new(&offer.name, &offer.new, &offer.architecture))
                .collect(),
        })
    }
}

/// Reports upgrades that were chosen, and that the patch does not install. That makes the patch incomplete.
pub(super) fn leave_out(context: &mut StepContext, upgrades: Vec<LeftOut>) -> Result<()> {
    for LeftOut { name, version, .. } in &upgrades {
        context.shell.log(&format!("leaving out {name} {version}"));
    }
    context.notes.update(|report| {
        let known = &mut report.notes.left_out;
        known.retain(|old| {
            !upgrades
                .iter()
                .any(|new| (&new.name, &new.version) == (&old.name, &old.version))
        });
        known.extend(upgrades);
    })
}

/// Returns the name and release of the operating system. Hosts with the same value must get the same package versions
/// in a patch.
fn os_release() -> String {
    let text = fs::read_to_string("/etc/os-release").unwrap_or_default();
    let field = |key| {
        text.lines()
            .find_map(|line| line.strip_prefix(key))
            .unwrap_or_default()
            .trim_matches(['"', '\''])
    };
    format!("{} {}", field("ID="), field("VERSION_ID=")).trim().to_owned()
}
