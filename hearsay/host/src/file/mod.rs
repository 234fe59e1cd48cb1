//! The action `file`: puts a file in its place, and brings the old one back if a check fails.
//!
//! - `target`: the file that is there, and what it should become. `attributes` are its ACL, labels and the like.
//! - `lock`: one change of a file at a time, also among hosts that share its folder.
//! - `change`: the steps of a replacement, and the way back from each of them.
//! - `compare`: the text of a dry run.
//! - `folder`: the same for many files at once.
//! - `parents`: the missing folders above either.

mod attributes;
mod change;
mod compare;
mod compat;
mod folder;
mod lock;
mod parents;
mod target;

use std::io::{self, Write as _};
use std::path::Path;
use std::time::Duration;

use control::model::action::File;
use control::model::digest::Digest;
use control::model::step::transfer::Put;

use super::account::Owner;
use super::command::Launch;
use super::task::{Stop, Task};
use super::transfer;
use change::Change;
use lock::Lock;
use target::{Content, Old, Target, Wanted};

/// The first and the longest time between two attempts to take a lock. It doubles each time.
const RETRY_FIRST: Duration = Duration::from_millis(2);
const RETRY_LONGEST: Duration = Duration::from_millis(50);

/// Writes an artifact as a file or folder.
pub(super) fn put(put: &Put, task: &mut Task<'_>) -> Result<(), Stop> {
    match (put.folder, put.parents) {
        (false, _) => run(&put.file, Some(&put.artifact), put.owner.as_deref(), put.parents, task),
        (true, false) => folder::run(put, task),
        (true, true) => parents::around(&put.file.to, put.file.dry_run, task, |task| folder::run(put, task)),
    }
}

/// Like [`recover`], for an artifact.
pub(super) fn recover_put(put: &Put, order: &Path) -> Result<(), String> {
    match (put.folder, put.file.dry_run) {
        (true, _) => folder::recover(put, order),
        (false, false) => recover(&put.file, order),
        (false, true) => Ok(()),
    }
}

/// Writes a file: the artifact if there is one, or else the text of the action.
pub(super) fn run(
    file: &File,
    artifact: Option<&Digest>,
    owner: Option<&str>,
    with_parents: bool,
    task: &mut Task<'_>,
) -> Result<(), Stop> {
    let work = |task: &mut Task<'_>| write(file, artifact, owner, with_parents, task);
    if with_parents { parents::around(&file.to, file.dry_run, task, work) } else { work(task) }
}

fn write(
    file: &File,
    artifact: Option<&Digest>,
    owner: Option<&str>,
    with_parents: bool,
    task: &mut Task<'_>,
) -> Result<(), Stop> {
    compat::mark(task.folder.path());
    let target = Target::find(&file.to)?;
    let text = file.content.as_deref().unwrap_or_default();
    let wanted = Wanted {
        content: artifact.map_or(Content::Text(text), |artifact| Content::Hashed(artifact.to_bytes())),
        mode: file.mode_bits()?,
        allowed: attributes::allowed_in(target.folder()),
        owner: owner.map_or(Ok(Owner::default()), Owner::find)?,
    };
    // A dry run has not created them.
    let old = if with_parents && !target.folder().exists() { None } else { target.open()? };
    if file.dry_run {
        let difference = match artifact {
            None => compare::with_text(&file.to, old.as_ref(), text)?,
            Some(_) if old.as_ref().is_some_and(|old| old.has(wanted.content)) => String::new(),
            Some(artifact) => compare::with_artifact(&file.to, old.as_ref(), artifact, task)?,
        };
        task.write(compare::describe(difference, old.as_ref(), &wanted).as_bytes());
        return Ok(());
    }
    // Without a check, an equal file needs no write at all, not even that of a lock.
    let settled = || old.as_ref().filter(|old| old.is(&wanted) && Lock::is_absent(&target) && target.still_is(old));
    if let Some(old) = file.check.is_none().then(settled).flatten() {
        return keep(file, old, task);
    }
    let lock = match wait_for_lock(&target, task, |journal| change::undo_abandoned(&target, journal))? {
        Ok(lock) => lock,
        // The folder may be read-only.
        Err(error) => return keep(file, settled().ok_or_else(|| format!("cannot write {}: {error}", file.to))?, task),
    };
    match target.open()? {
        Some(old) if old.is(&wanted) => keep(file, &old, task),
        old => replace(file, artifact, Change::new(&target, lock), old.as_ref(), &wanted, task),
    }
}

/// Ends what a runner left that has died: the old file comes back, unless the check had succeeded.
pub(super) fn recover(file: &File, order: &Path) -> Result<(), String> {
    let target = Target::find(&file.to)?;
    compat::undo(&target, order)?;
    if Lock::is_absent(&target) {
        return Ok(());
    }
    // If another host has the lock, that one has undone the change first.
    match Lock::clear_abandoned(&target, |journal| change::undo_abandoned(&target, journal)) {
        Ok(warning) => warning.flatten().map_or(Ok(()), Err),
        Err(error) => Err(format!("cannot bring back {}: {error}", file.to)),
    }
}

/// Takes the lock of a file. The change of a holder that has died is undone first.
fn wait_for_lock(
    target: &Target,
    task: &mut Task<'_>,
    mut undo: impl FnMut(&[u8]) -> io::Result<Option<String>>,
) -> Result<io::Result<Lock>, Stop> {
    let mut pause = RETRY_FIRST;
    loop {
        if let Some(lock) = Lock::try_take(target).transpose() {
            return Ok(lock);
        }
        match Lock::clear_abandoned(target, &mut undo) {
            Ok(Some(warning)) => warning.iter().for_each(|warning| task.warn(warning)),
            Ok(None) => {
                task.wait(pause.min(task.time_left()), []);
                pause = RETRY_LONGEST.min(pause * 2);
            }
            Err(error) => return Ok(Err(error)),
        }
        task.check_cancel("cancelled before it started")?;
        if task.time_left().is_zero() {
            let (lock, seconds) = (Lock::path(target), task.order.timeout_seconds);
            let reason = format!("another task still holds {} after {seconds} s: try again later", lock.display());
            return Err(reason.into());
        }
    }
}

/// Leaves an equal file alone.
fn keep(file: &File, old: &Old, task: &mut Task<'_>) -> Result<(), Stop> {
    check(file, task).map_err(|stop| Stop { reason: format!("{}: {} is as before", stop.reason, file.to), ..stop })?;
    task.say(&format!("unchanged (mode {:03o})", old.mode()));
    Ok(())
}

fn replace(
    file: &File,
    artifact: Option<&Digest>,
    mut change: Change<'_>,
    old: Option<&Old>,
    wanted: &Wanted<'_>,
    task: &mut Task<'_>,
) -> Result<(), Stop> {
    let mut stopped = None;
    // An artifact goes straight into the new file, so the disk needs room for one copy only.
    let fill = |new: &mut std::fs::File| match artifact {
        None => new.write_all(file.content.as_deref().unwrap_or_default().as_bytes()),
        Some(artifact) => transfer::fetch_into(task, artifact, new, Path::new(&file.to)).map_err(|stop| {
            stopped = Some(stop);
            io::ErrorKind::Other.into()
        }),
    };
    let installed = change.install(old, wanted, file.check.is_some(), fill);
    let installed =
        installed.map_err(|error| stopped.unwrap_or_else(|| format!("cannot write {}: {error}", file.to).into()));
    let mode = match installed.and_then(|mode| check(file, task).map(|()| mode)) {
        Ok(mode) => mode,
        Err(stop) => {
            let end = match change.undo() {
                Ok(None) => format!("{} is as before", file.to),
                Ok(Some(kept)) => {
                    task.warn(&format!("what was written during the check is in {}", kept.display()));
                    format!("{} is as before", file.to)
                }
                Err(error) => error,
            };
            return Err(Stop { reason: format!("{}: {end}", stop.reason), ..stop });
        }
    };
    change.commit().map_err(|error| format!("{} has the new content, but may lose it again: {error}", file.to))?;
    if old.is_some_and(Old::has_other_names) {
        task.warn(&format!("the other hard links of {} keep the old file", file.to));
    }
    task.say(&format!("changed ({}mode {mode:03o})", if old.is_some() { "" } else { "new file, " }));
    Ok(())
}

/// Runs the check, if there is one.
fn check(file: &File, task: &mut Task<'_>) -> Result<(), Stop> {
    match file.check.as_deref().map_or(Ok(0), |check| Launch::new(&["sh", "-c", check]).run(task))? {
        0 => Ok(()),
        code => Err(format!("the check ended with exit code {code}").into()),
    }
}
