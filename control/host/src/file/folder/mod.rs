//! Copies a folder to a managed host for `hearsay put`: either all differences are applied, or none. The folder arrives
//! from the server as a tar archive. Symbolic links within the folder are never followed.

mod plan;
mod surplus;
mod survey;

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, anyhow};
use hearsay_base::stored;
use hearsay_control::model::step::patterns::Exclusions;
use hearsay_control::model::step::transfer::Put;

use super::lock::TargetLock;
use super::target::TargetPath;
use super::{run_check, wait_for_lock};
use crate::account::Owner;
use crate::task::{Task, TaskStop};
use crate::transfer;
use crate::unpack::{self, LinkPolicy};
use plan::FolderPlan;
pub(super) use plan::create_folder;
use surplus::SurplusEntry;
use survey::{FolderDifference, FolderSurvey};

/// The most entries that the log lists of each kind: deletions and differences.
const LISTED_MAX: usize = 200;

/// A temporary folder, inside the task's own folder, with the downloaded archive and its unpacked content. Dropping
/// this value deletes it.
struct UnpackedArchive(PathBuf);

/// Downloads and unpacks the archive, and applies its differences to the destination. A dry run only reports them.
pub(super) fn run(put: &Put, task: &mut Task<'_>) -> Result<(), TaskStop> {
    let to = &put.file.to;
    let root = TargetPath::resolve(&put.file.to)?;
    let is_new = stored::is_missing(&root.path);
    if is_new && !root.folder().is_dir() && !(put.parents && put.file.dry_run) {
        return Err(anyhow!(
            "there is no folder {}: create it first, or add --parents",
            root.folder().display()
        )
        .into());
    }
    if !is_new && !root.path.is_dir() {
        return Err(anyhow!("{to} is no folder: name another path").into());
    }
    if put.delete && fs::canonicalize(task.folder.path()).is_ok_and(|task_path| task_path.starts_with(&root.path)) {
        return Err(anyhow!("{to} has the agent's own data, so nothing is deleted in it: name another folder").into());
    }

    let exclusions = &Exclusions::new(&put.exclude)?;
    let owner = put.owner.as_deref().map_or(Ok(Owner::default()), Owner::resolve)?;
    let unpacked = UnpackedArchive::fetch(put, task)?;
    let from = unpacked.0.join("content");
    let survey = FolderSurvey {
        from: &from,
        to: &root.path,
        mode: put.file.mode_bits()?,
        preserves_mode: put.preserve,
        owner,
        exclusions,
        deletes: put.delete,
    };

    if put.file.dry_run {
        let is_dry_run = true;
        log_changes(
            &survey.differences(task)?,
            &survey.surplus(task)?,
            is_new,
            is_dry_run,
            task,
        );
        return Ok(());
    }

    let is_created = is_new
        && match plan::create_folder(&root.path, unpacked.top_mode(), owner) {
            // Another host that shares the file system may have just created the folder.
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => false,
            created => created
                .and_then(|()| root.sync_folder())
                .map(|()| true)
                .map_err(|error| cannot_write(to, &error))?,
        };

    let result = apply_differences(put, &survey, is_created, task);
    // After a failure, a destination that was created here is removed again if it is empty.
    if result.is_err() && is_created {
        let _ = fs::remove_dir(&root.path);
    }
    result
}

/// Cleans up after a runner (the process of a task) that has died: undoes its change, or completes it if it was
/// committed. `order_folder` is that task's folder.
pub(super) fn recover(put: &Put, order_folder: &Path) -> Result<()> {
    // Dropping the value deletes the unpacked archive.
    drop(UnpackedArchive(order_folder.join("unpacked")));

    let anchor = anchor(&TargetPath::resolve(&put.file.to)?.path);
    if put.file.dry_run || !anchor.folder().is_dir() || TargetLock::is_absent(&anchor) {
        return Ok(());
    }

    // `journal` is the record of the change that the dead runner has left in its lock. The recovery sets `is_new` if
    // the undone change had created the destination.
    let mut is_new = false;
    match TargetLock::clear_abandoned(&anchor, |journal| {
        plan::recover_abandoned(&anchor, journal, &mut is_new)
    }) {
        Ok(warning) => {
            if is_new {
                let _ = fs::remove_dir(anchor.folder());
            }
            warning.flatten().map_or(Ok(()), |warning| Err(anyhow!(warning)))
        }
        Err(error) => Err(anyhow!("cannot bring back {}: {error}", put.file.to)),
    }
}

/// Returns the *anchor*: a path that need not exist, beside which the lock and the plan are stored. It is inside the
/// destination, because the folder above may be read-only.
fn anchor(root: &Path) -> TargetPath {
    TargetPath { path: root.join("hearsay-put") }
}

fn cannot_write(path: &str, error: &io::Error) -> anyhow::Error {
    anyhow!("cannot write {path}: {error}")
}

/// Applies all differences under the lock, and runs the user's check. Commits the change if that succeeds, and undoes
/// it otherwise. `is_new` is true if the destination was created for this change.
fn apply_differences(put: &Put, survey: &FolderSurvey<'_>, is_new: bool, task: &mut Task<'_>) -> Result<(), TaskStop> {
    let to = &put.file.to;
    let anchor = anchor(survey.to);
    let lock = wait_for_lock(&anchor, task, |journal| {
        // The destination stays in any case, so it does not matter whether the abandoned change had created it.
        plan::recover_abandoned(&anchor, journal, &mut false)
    })?;
    let mut lock = lock.map_err(|error| cannot_write(to, &error))?;

    let differences = survey.differences(task)?;
    let surplus = survey.surplus(task)?;
    let plan = FolderPlan::begin(&anchor, &mut lock, &differences, &surplus, is_new)
        .map_err(|error| cannot_write(to, &error))?;

    let checked = plan
        .install(survey, &differences, task)
        .and_then(|()| run_check(&put.file, task));
    if let Err(stop) = checked {
        let undone = plan.undo(&anchor).and_then(|warning| lock.release().map(|()| warning));
        let outcome = match undone {
            Ok(warning) => warning.unwrap_or_else(|| format!("{to} is as before")),
            Err(error) => format!("cannot bring back {to}: {error}"),
        };
        return Err(TaskStop {
            reason: format!("{}: {outcome}", stop.reason),
            ..stop
        });
    }

    let committed = plan
        .commit(&anchor)
        .and_then(|()| lock.release())
        .and_then(|()| anchor.sync_folder());
    committed.with_context(|| format!("{to} has the new content, but may lose it again"))?;
    let is_dry_run = false;
    log_changes(&differences, &surplus, is_new, is_dry_run, task);
    Ok(())
}

/// Logs the deleted entries and a summary. A dry run also lists each difference.
fn log_changes(
    differences: &[FolderDifference],
    surplus: &[SurplusEntry],
    is_new: bool,
    is_dry_run: bool,
    task: &mut Task<'_>,
) {
    for SurplusEntry { path, is_folder } in surplus.iter().take(LISTED_MAX) {
        let path = hearsay_base::terminal::escape(&path.to_string_lossy());
        let slash = if *is_folder { "/" } else { "" };
        let verb = if is_dry_run { "delete " } else { "deleted" };
        task.log_line(&format!("{verb} {path}{slash}"));
    }
    if surplus.len() > LISTED_MAX {
        task.log_line(&format!("and {} more", surplus.len() - LISTED_MAX));
    }

    if is_dry_run {
        for difference in differences.iter().take(LISTED_MAX) {
            task.log_line(&difference.to_string());
        }
        if differences.len() > LISTED_MAX {
            task.log_line(&format!("and {} more", differences.len() - LISTED_MAX));
        }
    }

    let replaced = differences.iter().filter(|difference| difference.exists).count();
    let created = differences.len() - replaced;
    let new_folder = if is_new { "new folder, " } else { "" };
    let deleted = if surplus.is_empty() {
        String::new()
    } else {
        format!(", {} deleted", surplus.len())
    };
    let counts = format!("{new_folder}{created} new, {replaced} replaced{deleted}");

    let is_unchanged = differences.is_empty() && surplus.is_empty() && !is_new;
    let summary = match (is_unchanged, is_dry_run) {
        (true, true) => "no change".to_owned(),
        (true, false) => "unchanged".to_owned(),
        (false, true) => format!("would change ({counts})"),
        (false, false) => format!("changed ({counts})"),
    };
    task.log_line(&summary);
}

impl UnpackedArchive {
    /// Downloads the archive from the server, and unpacks it.
    fn fetch(put: &Put, task: &mut Task<'_>) -> Result<Self, TaskStop> {
        let unpacked = Self(task.folder.path().join("unpacked"));
        let archive = unpacked.0.join("archive");
        let content = unpacked.0.join("content");
        let create = || {
            plan::create_folder(&unpacked.0, 0o700, Owner::default())?;
            fs::create_dir(&content)?;
            File::create(&archive)
        };
        let file = create().map_err(|error| cannot_write(&archive.display().to_string(), &error))?;

        transfer::fetch_into(task, &put.artifact, &file, &archive)?;
        let links = if put.outside_links {
            LinkPolicy::Anywhere
        } else {
            // The hint in the error is that `--outside-links` allows links that lead out of the archive.
            LinkPolicy::InsideWithHint
        };
        unpack::unpack(&archive, &content, links)?;
        Ok(unpacked)
    }

    /// Returns the mode for a new destination folder: that of the archive's first entry if this is `.`, and
    /// otherwise 755. The owner always gets all permissions, and nobody else may write.
    fn top_mode(&self) -> u32 {
        let read = || {
            let mut archive = tar::Archive::new(File::open(self.0.join("archive")).ok()?);
            let first = archive.entries().ok()?.next()?.ok()?;
            (first.path().ok()? == Path::new(".")).then(|| first.header().mode().ok())?
        };
        (read().unwrap_or(0o755) & 0o755) | 0o700
    }
}

impl Drop for UnpackedArchive {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}
