//! Implements the action `file` (`hearsay put`) on a managed host: it writes a file, and restores the old one if the
//! user's check command fails.
//!
//! The content is either a text in the task or an artifact that is downloaded from the control server.

mod attributes;
mod change;
mod compare;
mod folder;
mod lock;
pub(crate) mod managed;
mod parents;
mod target;

use std::io::{self, Write as _};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use hearsay_base::log_lines::{FileOutcome, FileResult};
use hearsay_control::model::action::{File, PrivateSource};
use hearsay_control::model::digest::Digest;
use hearsay_control::model::step::transfer::Put;

use super::account::Owner;
use super::command::CommandSpec;
use super::task::{Task, TaskStop};
use super::transfer;
use change::FileChange;
use lock::TargetLock;
use target::{FileContent, OldFile, TargetPath, WantedFile};

/// The first interval between two attempts to take a lock. It doubles each time, up to `LOCK_RETRY_DELAY_MAX`.
const LOCK_RETRY_DELAY_MIN: Duration = Duration::from_millis(2);
const LOCK_RETRY_DELAY_MAX: Duration = Duration::from_millis(50);

/// Writes an artifact as a file or folder.
pub(super) fn put(put: &Put, task: &mut Task<'_>) -> Result<(), TaskStop> {
    match (put.folder, put.parents) {
        (false, _) => run(&put.file, Some(&put.artifact), put.owner.as_deref(), put.parents, task),
        (true, false) => folder::run(put, task),
        (true, true) => parents::create_and_run(&put.file.to, put.file.dry_run, task, |task| folder::run(put, task)),
    }
}

/// Like [`recover`], but for a file or folder whose content is an artifact.
pub(super) fn recover_put(put: &Put, order_folder: &Path) -> Result<()> {
    match (put.folder, put.file.dry_run) {
        (true, _) => folder::recover(put, order_folder),
        (false, false) => recover(&put.file),
        (false, true) => Ok(()),
    }
}

/// Writes one file, whose content is the artifact if there is one, and otherwise the text in `file`. With
/// `with_parents`, missing folders above it are created first.
pub(super) fn run(
    file: &File,
    artifact: Option<&Digest>,
    owner: Option<&str>,
    with_parents: bool,
    task: &mut Task<'_>,
) -> Result<(), TaskStop> {
    let work = |task: &mut Task<'_>| write_file(file, artifact, owner, with_parents, task);
    if with_parents {
        parents::create_and_run(&file.to, file.dry_run, task, work)
    } else {
        work(task)
    }
}

/// Does the work of `run` once the parent folders have been dealt with.
fn write_file(
    file: &File,
    artifact: Option<&Digest>,
    owner: Option<&str>,
    with_parents: bool,
    task: &mut Task<'_>,
) -> Result<(), TaskStop> {
    let target = TargetPath::resolve(&file.to)?;
    let text = file.content.as_deref().unwrap_or_default();
    let wanted = WantedFile {
        content: artifact.map_or(FileContent::Text(text), |artifact| {
            FileContent::Hashed(artifact.to_bytes())
        }),
        mode: file.mode_bits()?,
        // These are the permission bits that a new file may have if no mode is given.
        allowed_mode: attributes::default_acl_mode(target.folder())
            & file.source.map_or(0o777, PrivateSource::new_mode),
        owner: owner.map_or(Ok(Owner::default()), Owner::resolve)?,
    };

    // In a dry run, the missing parent folders have not been created.
    let old = if with_parents && !target.folder().exists() {
        None
    } else {
        target.open_old()?
    };
    if let Some(old) = &old {
        check_readers(file, old, &wanted)?;
    }
    if file.dry_run {
        let difference = match artifact {
            None => compare::with_text(&file.to, old.as_ref(), text)?,
            Some(_) if old.as_ref().is_some_and(|old| old.has_content(wanted.content)) => String::new(),
            Some(artifact) => compare::with_artifact(&file.to, old.as_ref(), artifact, task)?,
        };
        task.write(compare::describe(difference, old.as_ref(), &wanted).as_bytes());
        return Ok(());
    }

    // If the file is already as wanted and there is no check, nothing needs to be written, not even the lock. An
    // artifact is compared by its checksum, so it is not downloaded either.
    let already_as_wanted = || {
        old.as_ref()
            .filter(|old| old.matches(&wanted) && TargetLock::is_absent(&target) && target.still_leads_to(old))
    };
    if file.check.is_none()
        && let Some(old) = already_as_wanted()
    {
        return check_unchanged(file, old, task);
    }

    let lock = match wait_for_lock(&target, task, |journal| change::undo_abandoned(&target, journal))? {
        Ok(lock) => lock,
        // The folder may be read-only. That is no error if the file is already as wanted.
        Err(error) => {
            let old = already_as_wanted().with_context(|| format!("cannot write {}: {error}", file.to))?;
            return check_unchanged(file, old, task);
        }
    };

    // The file is opened again, because another task may have changed it before the lock was taken.
    match target.open_old()? {
        Some(old) if old.matches(&wanted) => check_unchanged(file, &old, task),
        old => {
            old.iter().try_for_each(|old| check_readers(file, old, &wanted))?;
            let change = FileChange::new(&target, lock);
            replace_file(file, artifact, change, old.as_ref(), &wanted, task)
        }
    }
}

/// Fails if private content would reach more readers by keeping the old file's mode.
fn check_readers(file: &File, old: &OldFile, wanted: &WantedFile<'_>) -> Result<()> {
    match file.source.map(|source| source.check_replacement(&file.to, old.mode())) {
        Some(Err(refusal)) if wanted.mode.is_none() && !old.has_content(wanted.content) => Err(refusal),
        _ => Ok(()),
    }
}

/// Cleans up after a runner that has died: the old file is restored, unless the check had succeeded.
pub(super) fn recover(file: &File) -> Result<()> {
    let target = TargetPath::resolve(&file.to)?;
    if TargetLock::is_absent(&target) {
        return Ok(());
    }

    // If another host holds the lock by now, that host has undone the change before taking it.
    match TargetLock::clear_abandoned(&target, |journal| change::undo_abandoned(&target, journal)) {
        Ok(warning) => warning.flatten().map_or(Ok(()), |warning| Err(anyhow!(warning))),
        Err(error) => Err(anyhow!("cannot bring back {}: {error}", file.to)),
    }
}

/// Waits for the lock of a file. If the lock's holder has died, `undo` is called with its journal first, and may return
/// a warning.
///
/// The outer error is a cancellation or a timeout. The inner error means that the lock cannot be created or cleared.
fn wait_for_lock(
    target: &TargetPath,
    task: &mut Task<'_>,
    mut undo: impl FnMut(&[u8]) -> io::Result<Option<String>>,
) -> Result<io::Result<TargetLock>, TaskStop> {
    let mut retry_delay = LOCK_RETRY_DELAY_MIN;
    loop {
        if let Some(lock) = TargetLock::try_take(target).transpose() {
            return Ok(lock);
        }

        match TargetLock::clear_abandoned(target, &mut undo) {
            Ok(Some(warning)) => warning.iter().for_each(|warning| task.warn(warning)),
            // No lock was abandoned, so wait for its holder. `[]` means that no file descriptors are watched.
            Ok(None) => {
                task.wait(retry_delay.min(task.time_left()), []);
                retry_delay = LOCK_RETRY_DELAY_MAX.min(retry_delay * 2);
            }
            Err(error) => return Ok(Err(error)),
        }

        task.check_cancel("cancelled before it started")?;
        if task.time_left().is_zero() {
            let lock = TargetLock::path(target);
            let seconds = task.order.timeout_seconds;
            let error = anyhow!(
                "another task still holds {} after {seconds} s: try again later",
                lock.display()
            );
            return Err(error.into());
        }
    }
}

/// Handles a file that is already as wanted: runs the check, and reports the file as unchanged.
fn check_unchanged(file: &File, old: &OldFile, task: &mut Task<'_>) -> Result<(), TaskStop> {
    run_check(file, task).map_err(|stop| TaskStop {
        reason: format!("{}: {} is as before", stop.reason, file.to),
        ..stop
    })?;

    let result = FileResult { outcome: FileOutcome::Unchanged, mode: old.mode() };
    task.log_line(&result.to_string());
    Ok(())
}

/// Installs the new file and runs the check. Commits the change if both succeed, and undoes it otherwise.
fn replace_file(
    file: &File,
    artifact: Option<&Digest>,
    mut change: FileChange<'_>,
    old: Option<&OldFile>,
    wanted: &WantedFile<'_>,
    task: &mut Task<'_>,
) -> Result<(), TaskStop> {
    // `fill` can only return an I/O error, so the real reason for a failed download is kept here.
    let mut download_error = None;
    // An artifact is downloaded straight into the new file, so the disk needs room for only one copy.
    let fill = |new: &mut std::fs::File| match artifact {
        None => new.write_all(file.content.as_deref().unwrap_or_default().as_bytes()),
        Some(artifact) => transfer::fetch_into(task, artifact, new, Path::new(&file.to)).map_err(|stop| {
            download_error = Some(stop);
            io::ErrorKind::Other.into()
        }),
    };

    let installed = change.install(old, wanted, file.check.is_some(), fill);
    let installed = installed
        .map_err(|error| download_error.unwrap_or_else(|| anyhow!("cannot write {}: {error}", file.to).into()));

    let mode = match installed.and_then(|mode| run_check(file, task).map(|()| mode)) {
        Ok(mode) => mode,
        Err(stop) => {
            let outcome = match change.undo() {
                Ok(None) => format!("{} is as before", file.to),
                Ok(Some(saved)) => {
                    task.warn(&format!("what was written during the check is in {}", saved.display()));
                    format!("{} is as before", file.to)
                }
                Err(error) => format!("{error:#}"),
            };
            return Err(TaskStop {
                reason: format!("{}: {outcome}", stop.reason),
                ..stop
            });
        }
    };

    change
        .commit()
        .with_context(|| format!("{} has the new content, but may lose it again", file.to))?;
    if old.is_some_and(OldFile::has_hard_links) {
        task.warn(&format!("the other hard links of {} keep the old file", file.to));
    }

    let outcome = if old.is_some() {
        FileOutcome::Changed
    } else {
        FileOutcome::Created
    };
    task.log_line(&FileResult { outcome, mode }.to_string());
    Ok(())
}

/// Runs the user's check command, if there is one, and fails unless it exits with 0.
fn run_check(file: &File, task: &mut Task<'_>) -> Result<(), TaskStop> {
    let Some(command) = file.check.as_deref() else {
        return Ok(());
    };
    match CommandSpec::new(&["sh", "-c", command]).run(task)? {
        0 => Ok(()),
        code => Err(anyhow!("the check ended with exit code {code}").into()),
    }
}
