//! Warns when a job copies a private local file to a host, and the copy is readable by more users than the original.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use base::log_lines::{FileOutcome, FileResult};
use control::model::action::File;
use control::model::job::{JobId, State};

use super::follow::collect::{self, TaskOutcome};
use super::follow::group::format_host_list;
use super::follow::stream::StreamFilter;
use crate::client::Client;
use crate::output;

/// The permission bits that let the group and all other users read a file.
const GROUP_OTHER_READ_BITS: u32 = 0o044;

/// A local file that not everybody may read, and that a stage copies without setting a mode.
#[derive(Debug)]
pub(super) struct PrivateFile {
    stage: u32,
    local_path: PathBuf,
    mode: u32,
    is_dry_run: bool,
    /// The advice, shown in the warning, on how to keep the file's mode.
    remedy: String,
}

impl PrivateFile {
    /// Returns `Some` if `local` is a private file and the action `file` sets no mode. `remedy` is called with the
    /// local mode, and returns the advice on how to keep it.
    pub(super) fn detect(stage: u32, local: &Path, file: &File, remedy: impl FnOnce(u32) -> String) -> Option<Self> {
        let mode = local.metadata().ok().filter(std::fs::Metadata::is_file)?.mode() & 0o777;
        let is_private = mode & 0o004 == 0;
        (file.mode.is_none() && is_private).then(|| Self {
            stage,
            local_path: local.to_owned(),
            mode,
            is_dry_run: file.dry_run,
            remedy: remedy(mode),
        })
    }

    /// Prints a general warning, for when the modes of the copies are not known.
    pub(super) fn warn_in_advance(&self) {
        self.warn("a new copy is readable by all users");
    }

    fn warn(&self, exposure: &str) {
        let local = self.local_path.display();
        let mode = self.mode;
        let remedy = &self.remedy;
        output::warn(format_args!(
            "warning: {local} is private (mode {mode:o}), but {exposure}: {remedy}"
        ));
    }

    /// Returns whether a host's copy is readable by more users than the local file, judging by the mode in the last
    /// line of the task's output. Returns `None` if that line has no mode.
    fn is_exposed(&self, outcome: &TaskOutcome) -> Option<bool> {
        let text = String::from_utf8_lossy(&outcome.output);
        let last_line = text.lines().last().unwrap_or_default();

        match FileResult::parse(last_line) {
            Some(result) if result.outcome == FileOutcome::Unchanged => Some(false),
            Some(result) => Some(result.mode & GROUP_OTHER_READ_BITS & !self.mode != 0),
            None => self.is_dry_run.then_some(false),
        }
    }
}

/// Warns about each private file whose copies are exposed, according to the modes that the hosts reported in a job that
/// has ended.
pub(super) async fn warn_of_exposed(client: &Client, job: JobId, files: &[PrivateFile]) {
    for file in files {
        let filter = StreamFilter { stage: Some(file.stage), ..StreamFilter::default() };
        let Ok(stages) = collect::read_outcomes(client, job, &filter).await else {
            file.warn_in_advance();
            continue;
        };

        let copies = stages
            .iter()
            .flat_map(|(_, outcomes)| outcomes)
            .filter(|outcome| outcome.task.state == State::Successful);
        for (verdict, verb) in [
            (Some(true), if file.is_dry_run { "would be" } else { "is" }),
            (None, "may be"),
        ] {
            let hosts = copies.clone().filter(|outcome| file.is_exposed(outcome) == verdict);
            let hosts: Vec<&str> = hosts.map(|outcome| outcome.task.host.as_str()).collect();
            if !hosts.is_empty() {
                file.warn(&format!(
                    "its copy {verb} readable by other users on {}",
                    format_host_list(&hosts)
                ));
            }
        }
    }
}
