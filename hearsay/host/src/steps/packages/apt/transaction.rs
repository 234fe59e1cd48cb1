//! Runs of apt on stored files.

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
    // The step has the frontend's lock, so that nobody comes between its check and the transaction.
    "Debug::NoLocking=1",
    "Dpkg::Use-Pty=0",
    "Dpkg::Options::=--force-confdef",
    "Dpkg::Options::=--force-confold",
];

fn command(transaction: &Transaction, options: &[&str]) -> Command {
    let mut apt = tool("apt-get", &["install", "--mark-auto", "--reinstall", "--allow-downgrades"]);
    apt.args(OPTIONS).args(OFFLINE.map(|setting| format!("--option={setting}"))).args(options);
    // Only packages that the update has added are removed.
    apt.args((!transaction.removed.is_empty()).then_some("--allow-remove-essential"));
    apt.arg("--").args(transaction.files()).args(transaction.removed.iter().map(|package| qualified(package) + "-"));
    apt
}

pub(super) fn rehearse(at: &mut Bench, transaction: &Transaction) -> Result<(), String> {
    let ended = at.shell.execute("apt-get", &mut command(transaction, &["--simulate"]), Mode::Asked)?;
    let simulation = output::simulation(&output::success(ended)?)?;
    let is_meant = |name: &&String| transaction.removed.iter().any(|it| it.name == **name || qualified(it) == **name);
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

pub(super) fn undo(at: &mut Bench, changes: &[Change], plan: &Planner<'_>) -> Result<(), String> {
    let with_apt = |at: &mut Bench, is_whole| match plan(at, is_whole)? {
        transaction if transaction.is_empty() => Ok(()),
        transaction => rehearse(at, &transaction).and_then(|()| run(at, &transaction)),
    };
    if fs::read_dir(in_root("var/lib/dpkg/updates")).is_ok_and(|mut journal| journal.next().is_some()) {
        // apt does not read the journal of a killed dpkg. Without input this merges it, and changes nothing else.
        change(at, "dpkg", &mut tool("dpkg", &["--set-selections"]))?;
    }
    let Err(error) = with_apt(at, false) else { return Ok(()) };
    if Apt.state(at, changes)?.iter().all(|found| found.is_complete) {
        return Err(error);
    }
    at.shell.say(&format!("{error}. Repairing the interrupted run with dpkg"));
    let transaction = plan(at, true)?;
    let install = |at: &mut Bench| {
        let options = ["--install", "--auto-deconfigure", "--force-confdef", "--force-confold", "--force-downgrade"];
        change(at, "dpkg", tool("dpkg", &options).args(transaction.files()))
    };
    // The scripts of the new version may need the added packages, so those go last unless they are in the way.
    let is_installed = transaction.installed.is_empty() || install(at).is_ok();
    if !transaction.removed.is_empty() {
        let mut remove = tool("dpkg", &["--remove", "--force-remove-reinstreq", "--force-depends"]);
        change(at, "dpkg", remove.args(transaction.removed.iter().map(qualified)))?;
    }
    if !is_installed {
        // The first pass may be needed for the packages that others need while they are unpacked.
        install(at).or_else(|_| install(at))?;
    }
    // This runs apt's hooks, and returns the files that an added package had taken over.
    with_apt(at, true)
}

/// Runs apt or dpkg for a step that has the frontend's lock, and nobody to ask.
fn change(at: &mut Bench, name: &str, command: &mut Command) -> Result<(), String> {
    command.env("DPKG_FRONTEND_LOCKED", "1").env("DEBIAN_FRONTEND", "noninteractive").env("UCF_FORCE_CONFFOLD", "1");
    // apt-listbugs needs the network. Scripts of packages may create databases in the locale of a tool.
    command.env("APT_LISTBUGS_FRONTEND", "none").env_remove("LC_ALL");
    // Only the rollback of its first installation removes sudo, which refuses that where root has no password.
    command.env("SUDO_FORCE_REMOVE", "yes");
    output::success(at.shell.execute(name, command, Mode::Shown)?).map(drop)
}
