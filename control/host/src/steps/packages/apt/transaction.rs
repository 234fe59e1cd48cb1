//! Simulates, runs and undoes the apt transactions of updates and patches. They use only the package files that the
//! prepare step has stored, and no repository.

use std::fs;
use std::process::Command;

use anyhow::{Result, anyhow};

use super::resolve::COMMON_OPTIONS;
use super::{Apt, in_root, needrestart, output, qualified_name};
use crate::steps::kind::StepContext;
use crate::steps::packages::manager::{
    Package, PackageChange, PackageManager as _, Transaction, UndoPlanner, removal_error,
};
use crate::steps::shell::{OutputMode, tool_command};

/// Settings with which apt knows only the installed packages and the given files, and leaves its caches alone.
const OFFLINE_SETTINGS: [&str; 10] = [
    "Dir::Etc::SourceList=/dev/null",
    "Dir::Etc::SourceParts=/dev/null",
    "Dir::Cache::pkgcache=",
    "Dir::Cache::srcpkgcache=",
    "APT::Default-Release=",
    "APT::Sandbox::User=root",
    // The step holds dpkg's frontend lock itself, so that no other program comes between its check and the transaction.
    "Debug::NoLocking=1",
    "Dpkg::Use-Pty=0",
    "Dpkg::Options::=--force-confdef",
    "Dpkg::Options::=--force-confold",
];

/// Without this variable, sudo refuses its own removal where root has no password.
const SUDO_REMOVAL_VARIABLE: &str = "SUDO_FORCE_REMOVE";

fn install_command(transaction: &Transaction, options: &[&str]) -> Command {
    let mut apt = tool_command(
        "apt-get",
        &["install", "--mark-auto", "--reinstall", "--allow-downgrades"],
    );
    apt.args(COMMON_OPTIONS)
        .args(OFFLINE_SETTINGS.map(|setting| format!("--option={setting}")))
        .args(options);
    if transaction.is_undoing && !transaction.removed.is_empty() {
        apt.arg("--allow-remove-essential").env(SUDO_REMOVAL_VARIABLE, "yes");
    }
    if transaction.suspends_needrestart {
        apt.env(needrestart::SUSPEND_VARIABLE, "1");
    }
    apt.arg("--")
        .args(transaction.files())
        .args(transaction.removed.iter().map(|package| qualified_name(package) + "-"));
    apt
}

/// Simulates a transaction, and fails if apt would remove an unexpected package or leave out a planned one.
pub(super) fn rehearse(context: &mut StepContext, transaction: &Transaction) -> Result<()> {
    let ended = context.shell.execute(
        "apt-get",
        &mut install_command(transaction, &["--simulate"]),
        OutputMode::Captured,
    )?;
    let simulation = output::parse_simulation(&output::check_success(ended)?)?;

    let is_planned = |name: &&String| {
        transaction
            .removed
            .iter()
            .any(|package| package.name == **name || qualified_name(package) == **name)
    };
    if let Some(name) = simulation.removed.iter().find(|name| !is_planned(name)) {
        return Err(removal_error(name));
    }

    let is_unpacked = |package: &Package| simulation.installed.iter().any(|found| found.package == *package);
    match transaction.installed.iter().find(|(package, _)| !is_unpacked(package)) {
        Some((package, _)) => Err(anyhow!("apt would not install {} {}", package.name, package.version)),
        None => Ok(()),
    }
}

pub(super) fn run(context: &mut StepContext, transaction: &Transaction) -> Result<()> {
    run_noninteractive(context, "apt-get", &mut install_command(transaction, &[]))
}

/// Undoes changes with apt. If that fails because an interrupted run has left packages half installed, it repairs them
/// with dpkg first.
///
/// `plan` returns the transaction that the present state needs, or with `true` a transaction with all old files.
pub(super) fn undo(context: &mut StepContext, changes: &[PackageChange], plan: &UndoPlanner<'_>) -> Result<()> {
    let undo_with_apt = |context: &mut StepContext, is_whole| match plan(context, is_whole)? {
        transaction if transaction.is_empty() => Ok(()),
        transaction => rehearse(context, &transaction).and_then(|()| run(context, &transaction)),
    };

    if fs::read_dir(in_root("var/lib/dpkg/updates")).is_ok_and(|mut journal| journal.next().is_some()) {
        // apt does not read the journal that a killed dpkg leaves. Without input, this command merges the journal into
        // the database, and changes nothing else.
        run_noninteractive(context, "dpkg", &mut tool_command("dpkg", &["--set-selections"]))?;
    }

    let Err(error) = undo_with_apt(context, false) else {
        return Ok(());
    };
    // dpkg can only help if the installation or removal of some package did not finish.
    if Apt
        .installed_versions(context, changes)?
        .iter()
        .all(|found| found.is_complete)
    {
        return Err(error);
    }

    context
        .shell
        .log(&format!("{error:#}. Repairing the interrupted run with dpkg"));
    let transaction = plan(context, true)?;
    let install = |context: &mut StepContext| {
        let options = [
            "--install",
            "--auto-deconfigure",
            "--force-confdef",
            "--force-confold",
            "--force-downgrade",
        ];
        run_noninteractive(
            context,
            "dpkg",
            tool_command("dpkg", &options).args(transaction.files()),
        )
    };

    // The scripts of the new version may need the added packages, so those are removed last, unless they keep the old
    // version from being installed.
    let is_installed = transaction.installed.is_empty() || install(context).is_ok();
    if !transaction.removed.is_empty() {
        let mut remove = tool_command("dpkg", &["--remove", "--force-remove-reinstreq", "--force-depends"]);
        run_noninteractive(
            context,
            "dpkg",
            remove
                .env(SUDO_REMOVAL_VARIABLE, "yes")
                .args(transaction.removed.iter().map(qualified_name)),
        )?;
    }
    if !is_installed {
        // The first pass may fail, and yet install packages that others need while they are unpacked. So there is a
        // second pass.
        install(context).or_else(|_| install(context))?;
    }

    // A last run of apt executes apt's hooks, and restores the files that an added package had taken over.
    undo_with_apt(context, true)
}

/// Runs apt or dpkg without prompts, for a step that already holds dpkg's frontend lock.
fn run_noninteractive(context: &mut StepContext, name: &str, command: &mut Command) -> Result<()> {
    command
        .env("DPKG_FRONTEND_LOCKED", "1")
        .env("DEBIAN_FRONTEND", "noninteractive")
        .env("UCF_FORCE_CONFFOLD", "1");
    // apt-listbugs is switched off, because it needs the network. `LC_ALL` is removed, because the scripts of packages
    // may create databases, which would get the C locale that `tool_command` sets.
    command.env("APT_LISTBUGS_FRONTEND", "none").env_remove("LC_ALL");

    output::check_success(context.shell.execute(name, command, OutputMode::Logged)?).map(drop)
}
