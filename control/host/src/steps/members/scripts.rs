//! Builds the commands that run the scripts of a stack for a member on this host. It chooses the user and the
//! environment variables of each script.

use std::ffi::OsString;
use std::fs;
use std::os::unix::fs::chown;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, anyhow, ensure};
use hearsay_control::model::step::service::{ServiceStep, Subject};
use hearsay_control::services::member::Release;
use rustix::process::geteuid;

use super::folder::MemberFolder;
use super::secrets;
use crate::account::Account;
use crate::steps::{archive::hooks, cannot};

/// Environment variables, as pairs of name and value.
pub(super) type Variables = Vec<(String, OsString)>;

/// Returns the user as which the role's scripts run, or `None` if they run as the agent's user. Only root can switch
/// users. An agent of `hearsay demo` switches only if the role asks for that, because other users usually may not enter
/// its folder.
pub(super) fn script_user<'a>(folder: &MemberFolder, release: &'a Release) -> Option<&'a str> {
    release
        .user
        .as_deref()
        .filter(|_| geteuid().is_root() && (release.user_in_demo || !folder.is_in_demo()))
}

/// Makes the role's user the owner of the folders in which it writes: `storage` for the data, and `root` for other
/// files of the scripts. The files inside them keep their owners.
pub(super) fn chown_folders(folder: &MemberFolder, release: &Release) -> Result<()> {
    let Some(user) = script_user(folder, release).map(Account::find).transpose()? else {
        return Ok(());
    };
    if folder.is_in_demo() {
        check_demo_reachable(folder, &user)?;
    }

    let give = |path: &PathBuf| chown(path, Some(user.uid()), None).with_context(cannot("hand over", path));
    [folder.storage(), folder.root()].iter().try_for_each(give)
}

/// Fails if the user may not enter the member's folder, as in a demo below root's home.
fn check_demo_reachable(folder: &MemberFolder, user: &Account) -> Result<()> {
    // The folders below a closed one cannot be entered either, so the topmost is the one to blame.
    let is_closed = |path: &&Path| !path.as_os_str().is_empty() && fs::metadata(path.join(".")).is_err();
    let Some(closed) = user.run_as(|| Ok(folder.path().ancestors().filter(is_closed).last()))? else {
        return Ok(());
    };

    Err(anyhow!(
        "the user {} may not enter {}: run `hearsay demo down`, and start the demo where all users may go, as after \
         `umask 022; export HEARSAY_LOGIN=/var/lib/hearsay-demo/login.toml`",
        user.name(),
        closed.display()
    ))
}

/// Returns the environment variables that all scripts get. The secrets come first, so that a secret can never override
/// one of the other variables.
pub(super) fn variables(folder: &MemberFolder, release: &Release) -> Result<Variables> {
    let package = release.package.as_ref().map(|package| folder.archive(package));
    let builtin: [(&str, OsString); 11] = [
        ("HOST", std::env::var_os("HEARSAY_HOST").unwrap_or_default()),
        ("SERVICE", folder.service().into()),
        ("ROLE", folder.role_in(release).into()),
        ("VERSION", release.stack_version.clone().into()),
        ("STACK", folder.archive(&release.stack).into()),
        ("CONFIG", folder.config(release).into()),
        ("STORAGE", folder.storage().into()),
        ("ROOT", folder.root().into()),
        ("PACKAGE", package.unwrap_or_default().into()),
        ("USER", script_user(folder, release).unwrap_or_default().into()),
        ("DEMO", if folder.is_in_demo() { "1" } else { "" }.into()),
    ];

    let secrets = secrets::read(folder, release)?
        .into_iter()
        .map(|(name, value)| (name, value.into()));
    Ok(secrets
        .chain(builtin.map(|(name, value)| (format!("HEARSAY_{name}"), value)))
        .collect())
}

/// Returns the variables that tell scripts about the current operation, and about the member that it concerns.
pub(super) fn step_variables(step: &ServiceStep) -> Variables {
    let flag = |is_set: bool| if is_set { "1" } else { "" }.to_owned();
    let mut pairs = vec![
        ("OPERATION", step.operation.clone()),
        ("FORCE", flag(step.manner.force)),
        ("ACCEPT_LOSS", flag(step.manner.accept_loss)),
    ];
    // The subject is another member: the one that leaves, or the former primary in a promotion. Its `offset` is added
    // to its ports, to tell apart members with the same address.
    if let Some(Subject { host, id, address, offset, is_present }) = &step.subject {
        pairs.extend([
            ("MEMBER_HOST", host.clone()),
            ("MEMBER_ID", id.to_string()),
            ("MEMBER_ADDRESS", address.clone()),
            ("MEMBER_OFFSET", offset.to_string()),
            ("MEMBER_CONNECTED", flag(*is_present)),
        ]);
    }

    pairs
        .into_iter()
        .map(|(name, value)| (format!("HEARSAY_{name}"), value.into()))
        .collect()
}

/// Returns the command that runs a script, or `None` if the role has no such script.
pub(super) fn command(folder: &MemberFolder, release: &Release, name: &str) -> Result<Option<Command>> {
    let scripts = folder.scripts(release);
    ensure!(
        scripts.is_dir(),
        "{} is gone: `hearsay service start {}` fetches it",
        scripts.display(),
        folder.service()
    );
    if fs::symlink_metadata(scripts.join(name)).is_err() {
        return Ok(None);
    }

    let mut command = hooks::command(&scripts, name)?;
    command.envs(variables(folder, release)?);
    Ok(Some(command))
}

/// Calls `start`, which starts the command, as the given user. Without a user, it calls `start` as the agent's own
/// user.
pub(super) fn as_user<T: Send>(
    user: Option<&str>,
    command: &mut Command,
    start: impl FnOnce(&mut Command) -> Result<T> + Send,
) -> Result<T> {
    let Some(user) = user.map(Account::find).transpose()? else {
        return start(command);
    };
    command.envs(user.variables());
    user.run_as(|| start(command))
}
