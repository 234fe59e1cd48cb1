//! Finds the entries that `hearsay put --delete` removes from the destination folder: those that the copied archive
//! lacks, unless they are excluded.

use std::ffi::OsStr;
use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context, anyhow};
use hearsay_base::stored;
use hearsay_control::model::step::patterns::Exclusions;
use rustix::fs::{Access, access};

use super::survey::FolderSurvey;
use crate::task::{Task, TaskStop};

/// An entry to delete. A folder is deleted with all its content.
pub(super) struct SurplusEntry {
    /// The path relative to the destination folder.
    pub(super) path: PathBuf,
    pub(super) is_folder: bool,
}

/// Returns the entries to delete, sorted by path. No entry lies within another. `survey` names the two folders:
/// `from` is the unpacked archive, and `to` is the destination.
pub(super) fn find(
    survey: &FolderSurvey<'_>,
    exclusions: &Exclusions,
    task: &Task<'_>,
) -> Result<Vec<SurplusEntry>, TaskStop> {
    let device = match fs::metadata(survey.to) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        top => top
            .with_context(|| format!("cannot read {}", survey.to.display()))?
            .dev(),
    };

    let mut found = Vec::new();
    SurplusSearch { survey, exclusions, task }.visit(Path::new(""), device, &mut found)?;
    found.sort_by(|one, other| one.path.cmp(&other.path));
    Ok(found)
}

/// The context of a recursive walk through the destination folder.
struct SurplusSearch<'a> {
    survey: &'a FolderSurvey<'a>,
    exclusions: &'a Exclusions,
    task: &'a Task<'a>,
}

impl SurplusSearch<'_> {
    /// Adds the entries to delete in `folder` to `found`, and returns whether nothing would remain in the folder.
    /// `device` is the folder's device number. PATH_MAX limits the depth of the recursion.
    fn visit(&self, folder: &Path, device: u64, found: &mut Vec<SurplusEntry>) -> Result<bool, TaskStop> {
        let full_path = self.survey.to.join(folder);
        let cannot_delete = |error: io::Error| anyhow!("cannot delete in {}: {error}", full_path.display());
        let mut is_all_surplus = true;
        let mut has_surplus = false;

        let entries = fs::read_dir(&full_path)
            .and_then(Iterator::collect::<io::Result<Vec<_>>>)
            .map_err(cannot_delete)?;
        for entry in entries {
            self.task.check_stop()?;
            let metadata = match entry.metadata() {
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
                metadata => metadata.map_err(cannot_delete)?,
            };
            let path = folder.join(entry.file_name());
            let is_folder = metadata.is_dir();
            let found_before = found.len();
            if is_hearsay_file(&entry.file_name()) || self.exclusions.has(&path, is_folder) {
                is_all_surplus = false;
                continue;
            }

            let is_missing = stored::is_missing(&self.survey.from.join(&path));
            if is_missing && is_folder && metadata.dev() != device {
                return Err(anyhow!(
                    "{} is a mount point, and would be deleted: exclude it",
                    entry.path().display()
                )
                .into());
            }

            let would_be_empty = !is_folder || self.visit(&path, metadata.dev(), found)?;
            if is_missing && would_be_empty {
                // The folder as a whole replaces the entries that were found within it.
                found.truncate(found_before);
                found.push(SurplusEntry { path, is_folder });
                has_surplus = true;
            } else {
                is_all_surplus = false;
            }
        }

        // Check the permission now, because otherwise its lack might show only after the change has been committed.
        if has_surplus {
            access(&full_path, Access::WRITE_OK).map_err(|error| cannot_delete(error.into()))?;
        }
        Ok(is_all_surplus)
    }
}

/// Returns whether a name is that of a working file of some Hearsay task, such as a lock or a temporary file.
fn is_hearsay_file(name: &OsStr) -> bool {
    name.to_string_lossy()
        .strip_prefix('.')
        .is_some_and(|rest| rest.contains(".hearsay-"))
}
