//! Simulates, runs and undoes the dnf or yum transactions of updates and patches. They use only the package files that
//! the prepare step has stored, and no repository.

use std::fs;
use std::process::Command;

use anyhow::{Context, Result, anyhow};
use hearsay_control::installer::Side;
use hearsay_control::model::release::Kind;
use hearsay_control::model::version::is_newer;

use super::output::{failed_scriptlet, obsoleted_package};
use super::{Dnf, Frontend, RPM_UPGRADE_OPTIONS, full_name};
use crate::steps::cannot;
use crate::steps::kind::StepContext;
use crate::steps::packages::manager::{
    Package, PackageChange, PackageManager as _, Transaction, UndoPlanner, removal_error,
};
use crate::steps::shell::{OutputMode, tool_command};

/// The option that keeps dnf from removing the oldest kernel, which no rollback could bring back.
pub(super) const KEEP_KERNELS_OPTION: &str = "--setopt=installonly_limit=0";

/// The messages with which dnf and yum end under `--assumeno`, after they have resolved a transaction.
const DECLINED_MESSAGES: [&str; 2] = ["Operation aborted", "Exiting on user command"];

/// Returns a command for dnf or yum with all repositories disabled. It removes only the packages that it is told to
/// remove.
pub(super) fn offline_command(arguments: &[&str]) -> Command {
    let options = [
        "--assumeyes",
        "--disablerepo=*",
        "--setopt=clean_requirements_on_remove=0",
        KEEP_KERNELS_OPTION,
    ];
    let mut command = tool_command(Frontend::detect().name(), &options);
    command.args(arguments);

    // Without a terminal, dnf 5.2 cuts rpm's messages to 80 columns. With a long package name, that would remove the
    // words by which a failed scriptlet is noticed.
    command.env("FORCE_COLUMNS", "250");
    command
}

/// Returns the verb of dnf or yum that installs the files of a transaction, and the packages that are not installed in
/// any version yet.
fn verb_and_added_packages(
    context: &mut StepContext,
    transaction: &Transaction,
) -> Result<(&'static str, Vec<Package>)> {
    let changes: Vec<PackageChange> = transaction
        .installed
        .iter()
        .map(|(package, _)| PackageChange::adding(package.clone()))
        .collect();
    let installed = Dnf.installed_versions(context, &changes)?;

    let is_installed = |change: &PackageChange| installed.iter().any(|found| found.package == change.new);
    let is_downgrade = |PackageChange { new, .. }: &PackageChange| {
        let exceeds = |version| is_newer(Kind::Dnf, version, &new.version);
        installed
            .iter()
            .any(|found| found.package.is_same_package(new) && exceeds(&found.package.version))
    };

    let verb = match Frontend::detect() {
        _ if changes.iter().all(is_installed) => "reinstall",
        Frontend::Yum if changes.iter().any(is_downgrade) => "downgrade",
        _ => "install",
    };

    let added = changes
        .into_iter()
        .filter(|change| change.matching_installed(&installed).is_empty())
        .map(|change| change.new)
        .collect();
    Ok((verb, added))
}

/// Simulates a transaction, and fails if it cannot be resolved or would remove a package.
///
/// A transaction with removals is not simulated. `PackageManager::packages_to_keep` has already checked
/// them together with its files.
pub(super) fn rehearse(context: &mut StepContext, transaction: &Transaction) -> Result<()> {
    if !transaction.removed.is_empty() {
        return Ok(());
    }

    let name = Frontend::detect().name();
    let (verb, _) = verb_and_added_packages(context, transaction)?;
    let mut trial = tool_command(name, &["--assumeno", "--disablerepo=*", KEEP_KERNELS_OPTION, verb]);
    let ended = context
        .shell
        .execute(name, trial.args(transaction.files()), OutputMode::Quiet)?;

    let packages: Vec<Package> = transaction
        .installed
        .iter()
        .map(|(package, _)| package.clone())
        .collect();
    if let Some(name) = obsoleted_package(&ended.stdout, &packages) {
        return Err(removal_error(name));
    }
    if DECLINED_MESSAGES.iter().any(|words| ended.stdout.contains(words)) && !ended.stdout.contains("Skipping packages")
    {
        return Ok(());
    }

    context.shell.output.write(ended.stdout.as_bytes());
    let cause = ended
        .stdout
        .lines()
        .find(|line| line.contains("nothing provides") || line.contains("Problem"));
    Err(anyhow!(
        "{name} cannot resolve the transaction: {}",
        cause.unwrap_or("see the log").trim()
    ))
}

/// Runs a transaction, and marks the packages that it adds as dependencies.
pub(super) fn run(context: &mut StepContext, transaction: &Transaction) -> Result<()> {
    let frontend = Frontend::detect();
    let (verb, added) = verb_and_added_packages(context, transaction)?;
    let removed: Vec<String> = transaction.removed.iter().map(full_name).collect();
    let mut install = offline_command(&[verb]);
    let mut remove = offline_command(&["remove"]);
    install.args(transaction.files());
    remove.args(&removed);

    let commands = match (transaction.installed.is_empty(), removed.is_empty()) {
        (true, true) => Vec::new(),
        (false, true) => vec![install],
        (true, false) => vec![remove],
        // Installing and removing in one transaction needs `dnf shell`, which dnf 5 does not have.
        (false, false) if frontend == Frontend::Dnf5 => {
            install.arg("--allowerasing");
            vec![install, remove]
        }
        (false, false) => {
            let script = context.component.state_file("transaction");
            let files = transaction.files();
            let files = Vec::from_iter(files.map(|file| format!("'{}'", file.display()))).join(" ");
            let text = format!("{verb} {files}\nremove {}\nrun\n", removed.join(" "));
            fs::write(&script, text).with_context(cannot("write", &script))?;
            let mut shell = offline_command(&["shell"]);
            shell.arg(script);
            vec![shell]
        }
    };

    for mut command in commands {
        Dnf.await_lock(context)?;
        run_checked(context, frontend.name(), &mut command)?;
    }

    if added.is_empty() {
        Ok(())
    } else {
        let is_dependency = true;
        Dnf.mark(context, &Vec::from_iter(&added), is_dependency)
    }
}

/// Undoes changes with dnf if they were installed completely, and otherwise with rpm.
///
/// `plan` returns the transaction that the present state needs, or with `true` a transaction with all old files.
pub(super) fn undo(context: &mut StepContext, changes: &[PackageChange], plan: &UndoPlanner<'_>) -> Result<()> {
    let installed = Dnf.installed_versions(context, changes)?;
    if changes.iter().all(|change| change.is_at(Side::New, &installed)) {
        let transaction = plan(context, false)?;
        return run(context, &transaction);
    }

    // After rpm was killed, its database does not show which files it has replaced, so all old packages are installed
    // again.
    context.shell.log("repairing an interrupted transaction with rpm");
    let transaction = plan(context, true)?;
    let install = |context: &mut StepContext| {
        Dnf.await_lock(context)?;
        run_checked(
            context,
            "rpm",
            tool_command("rpm", &RPM_UPGRADE_OPTIONS).args(transaction.files()),
        )
    };

    // The scripts of the new version may need the added packages, so those are removed last, unless they keep the old
    // version from being installed.
    if !transaction.installed.is_empty() && install(context).is_err() {
        erase(context, &transaction.removed, &["--nodeps"])?;
        install(context)?;
    }

    let remaining = plan(context, false)?.removed;
    erase(context, &remaining, &[])
}

fn erase(context: &mut StepContext, packages: &[Package], options: &[&str]) -> Result<()> {
    if packages.is_empty() {
        return Ok(());
    }

    Dnf.await_lock(context)?;
    run_checked(
        context,
        "rpm",
        tool_command("rpm", &["--erase", "--verbose"])
            .args(options)
            .arg("--")
            .args(packages.iter().map(full_name)),
    )
}

/// Runs dnf or rpm, and also fails if a `%post` or `%posttrans` scriptlet has failed, of which rpm only warns.
pub(super) fn run_checked(context: &mut StepContext, name: &str, command: &mut Command) -> Result<()> {
    // The scripts of packages may create databases, which would get the C locale that `tool_command` sets. Without
    // `LC_ALL`, rpm's warnings remain in English, because every step runs with `LANG=C.UTF-8`.
    let ended = context
        .shell
        .execute(name, command.env_remove("LC_ALL"), OutputMode::Logged)?;
    match failed_scriptlet(&ended.stdout) {
        Some(line) => Err(anyhow!("{name}: {line}")),
        None => ended.into_result(name).map(drop),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_scriptlet_of_a_long_package_name_survives_the_width_of_dnf_5() {
        let command = offline_command(&["install"]);
        let columns = command
            .get_envs()
            .find(|(name, _)| *name == "FORCE_COLUMNS")
            .and_then(|(_, value)| value);
        let columns = columns.map_or(80, |columns| columns.to_str().unwrap().parse().unwrap());

        let message = format!(
            ">>> [RPM] %posttrans({}-1.0-1.fc41.x86_64) scriptlet failed, exit status 1",
            "a".repeat(150)
        );
        assert!(failed_scriptlet(&message[..message.len().min(columns)]).is_some());
    }
}
