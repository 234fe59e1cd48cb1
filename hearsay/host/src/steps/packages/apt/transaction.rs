//! Simulates, runs and undoes the apt transactions of updates and patches. They use only the package files that the
//! prepare step has stored, and no repository.

use std::fs;
use std::process::Command;

use super::resolve::OPTIONS;
use super::{Apt, in_root, output, qualified};
use crate::steps::kind::Bench;
use crate::steps::packages::manager::{Change, Manager as _, Package, Planner, Transaction, would_remove};
use crate::steps::shell::{Mode, tool};

/// Settings with which apt knows only the installed packages and the given files, and leaves its caches alone.
const OFFLINE: [&str; 10] = [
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

fn command(transaction: &Transaction, options: &[&str]) -> Command {
    let mut apt = tool(
        "apt-get",
        &["install", "--mark-auto", "--reinstall", "--allow-downgrades"],
    );
    apt.args(OPTIONS)
        .args(OFFLINE.map(|setting| format!("--option={setting}")))
        .args(options);
    // Removing an essential package is allowed, because only packages that the update has added are ever removed.
    apt.args((!transaction.removed.is_empty()).then_some("--allow-remove-essential"));
    apt.arg("--")
        .args(transaction.files())
        .args(transaction.removed.iter().map(|package| qualified(package) + "-"));
    apt
}

/// Simulates a transaction, and fails if apt would remove an unexpected package or leave out a planned one.
pub(super) fn rehearse(at: &mut Bench, transaction: &Transaction) -> Result<(), String> {
    let ended = at
        .shell
        .execute("apt-get", &mut command(transaction, &["--simulate"]), Mode::Asked)?;
    let simulation = output::simulation(&output::success(ended)?)?;

    let is_meant = |name: &&String| {
        transaction
            .removed
            .iter()
            .any(|it| it.name == **name || qualified(it) == **name)
    };
    if let Some(name) = simulation.removed.iter().find(|name| !is_meant(name)) {
        return Err(would_remove(name));
    }

    let is_unpacked = |package: &Package| simulation.installed.iter().any(|found| found.package == *package);
    match transaction.installed.iter().find(|(package, _)| !is_unpacked(package)) {
        Some((package, _)) => Err(format!("apt would not install {} {}", package.name, package.version)),
        None => Ok(()),
    }
}

pub(super) fn run(at: &mut Bench, transaction: &Transaction) -> Result<(), String> {
    change(at, "apt-get", &mut command(transaction, &[]))
}

/// Undoes changes with apt. If that fails because an interrupted run has left packages half installed, it repairs them
/// with dpkg first.
///
/// `plan` returns the transaction that the present state needs, or with `true` a transaction with all old files.
pub(super) fn undo(at: &mut Bench, changes: &[Change], plan: &Planner<'_>) -> Result<(), String> {
    let with_apt = |at: &mut Bench, is_whole| match plan(at, is_whole)? {
        transaction if transaction.is_empty() => Ok(()),
        transaction => rehearse(at, &transaction).and_then(|()| run(at, &transaction)),
    };

    if fs::read_dir(in_root("var/lib/dpkg/updates")).is_ok_and(|mut journal| journal.next().is_some()) {
        // apt does not read the journal that a killed dpkg leaves. Without input, this command merges the journal into
        // the database, and changes nothing else.
        change(at, "dpkg", &mut tool("dpkg", &["--set-selections"]))?;
    }

    let Err(error) = with_apt(at, false) else { return Ok(()) };
    if Apt.state(at, changes)?.iter().all(|found| found.is_complete) {
        return Err(error);
    }

    at.shell
        .say(&format!("{error}. Repairing the interrupted run with dpkg"));
    let transaction = plan(at, true)?;
    let install = |at: &mut Bench| {
        let options = [
            "--install",
            "--auto-deconfigure",
            "--force-confdef",
            "--force-confold",
            "--force-downgrade",
        ];
        change(at, "dpkg", tool("dpkg", &options).args(transaction.files()))
    };

    // The scripts of the new version may need the added packages, so those are removed last, unless they keep the old
    // version from being installed.
    let is_installed = transaction.installed.is_empty() || install(at).is_ok();
    if !transaction.removed.is_empty() {
        let mut remove = tool("dpkg", &["--remove", "--force-remove-reinstreq", "--force-depends"]);
        change(at, "dpkg", remove.args(transaction.removed.iter().map(qualified)))?;
    }
    if !is_installed {
        // The first pass may fail, and yet install packages that others need while they are unpacked. So there is a
        // second pass.
        install(at).or_else(|_| install(at))?;
    }

    // A last run of apt executes apt's hooks, and restores the files that an added package had taken over.
    with_apt(at, true)
}

/// Runs apt or dpkg without prompts, for a step that already holds dpkg's frontend lock.
fn change(at: &mut Bench, name: &str, command: &mut Command) -> Result<(), String> {
    command
        .env("DPKG_FRONTEND_LOCKED", "1")
        .env("DEBIAN_FRONTEND", "noninteractive")
        .env("UCF_FORCE_CONFFOLD", "1");
    // apt-listbugs is switched off, because it needs the network. `LC_ALL` is removed, because the scripts of packages
    // may create databases, which would get the C locale that `tool` sets.
    command.env("APT_LISTBUGS_FRONTEND", "none").env_remove("LC_ALL");
    // sudo refuses its own removal where root has no password. It is only ever removed by the rollback of its first
    // installation, so that refusal is overridden.
    command.env("SUDO_FORCE_REMOVE", "yes");

    output::success(at.shell.execute(name, command, Mode::Shown)?).map(drop)
}
