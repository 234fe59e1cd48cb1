//! The entries that `delete` removes: those that the archive lacks, unless they are excluded.

use std::ffi::OsStr;
use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use base::stored;
use control::model::step::patterns::Exclusions;
use rustix::fs::{Access, access};

use super::survey::Survey;
use crate::task::{Stop, Task};

/// An entry to delete. A folder goes with all that is in it.
pub(super) struct Surplus {
    /// Its path below the top.
    pub(super) path: PathBuf,
    pub(super) is_folder: bool,
}

/// Returns the entries in order. None is within another.
pub(super) fn find(survey: &Survey<'_>, exclusions: &Exclusions, task: &Task<'_>) -> Result<Vec<Surplus>, Stop> {
    let device = match fs::metadata(survey.to) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        top => top.map_err(|error| format!("cannot read {}: {error}", survey.to.display()))?.dev(),
    };
    let mut found = Vec::new();
    Search { survey, exclusions, task }.visit(Path::new(""), device, &mut found)?;
    found.sort_by(|one, other| one.path.cmp(&other.path));
    Ok(found)
}

struct Search<'a> {
    survey: &'a Survey<'a>,
    exclusions: &'a Exclusions,
    task: &'a Task<'a>,
}

impl Search<'_> {
    /// Adds what is surplus in a folder, and returns whether that is all its content. PATH_MAX limits the depth.
    fn visit(&self, folder: &Path, device: u64, found: &mut Vec<Surplus>) -> Result<bool, Stop> {
        let place = self.survey.to.join(folder);
        let cannot = |error: io::Error| format!("cannot delete in {}: {error}", place.display());
        let (mut is_all, mut has_surplus) = (true, false);
        for entry in fs::read_dir(&place).and_then(Iterator::collect::<io::Result<Vec<_>>>).map_err(cannot)? {
            self.task.check_stop()?;
            let old = match entry.metadata() {
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
                old => old.map_err(cannot)?,
            };
            let (path, is_folder, start) = (folder.join(entry.file_name()), old.is_dir(), found.len());
            if is_own(&entry.file_name()) || self.exclusions.has(&path, is_folder) {
                is_all = false;
                continue;
            }
            let is_missing = stored::is_missing(&self.survey.from.join(&path));
            if is_missing && is_folder && old.dev() != device {
                return Err(
                    format!("{} is a mount point, and would be deleted: exclude it", entry.path().display()).into()
                );
            }
            let is_empty_then = !is_folder || self.visit(&path, old.dev(), found)?;
            if is_missing && is_empty_then {
                found.truncate(start);
                found.push(Surplus { path, is_folder });
                has_surplus = true;
            } else {
                is_all = false;
            }
        }
        // Otherwise this would show only after the change is final.
        if has_surplus {
            access(&place, Access::WRITE_OK).map_err(|error| cannot(error.into()))?;
        }
        Ok(is_all)
    }
}

/// Returns whether a name is that of a lock, a plan or a kept file of some task.
fn is_own(name: &OsStr) -> bool {
    name.to_string_lossy().strip_prefix('.').is_some_and(|rest| rest.contains(".hearsay-"))
}
