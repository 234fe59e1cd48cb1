//! Warns when a local file that few may read becomes readable by more on a host.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use control::model::action::File;
use control::model::job::{JobId, State};

use super::follow::collect::{self, Outcome};
use super::follow::group::list_hosts;
use super::follow::stream::Filter;
use crate::client::Client;
use crate::output;

/// The bits that let a group and all others read.
const READABLE: u32 = 0o044;

/// A local file that not everybody may read, and that a stage copies without setting a mode.
#[derive(Debug)]
pub(super) struct PrivateFile {
    stage: u32,
    local: PathBuf,
    mode: u32,
    is_dry_run: bool,
    remedy: String,
}

impl PrivateFile {
    /// `remedy` gets the local mode, and says how to keep it.
    pub(super) fn find(stage: u32, local: &Path, file: &File, remedy: impl FnOnce(u32) -> String) -> Option<Self> {
        let mode = local.metadata().ok().filter(std::fs::Metadata::is_file)?.mode() & 0o777;
        let (local, is_dry_run) = (local.to_owned(), file.dry_run);
        (file.mode.is_none() && mode & 0o004 == 0).then(|| Self {
            stage,
            local,
            mode,
            is_dry_run,
            remedy: remedy(mode),
        })
    }

    pub(super) fn warn_in_advance(&self) {
        self.warn("a new copy is readable by all users");
    }

    fn warn(&self, exposure: &str) {
        let (local, mode, remedy) = (self.local.display(), self.mode, &self.remedy);
        output::complain(format_args!("warning: {local} is private (mode {mode:o}), but {exposure}: {remedy}"));
    }

    /// Returns whether a host's copy is readable by more users. `None` if its agent is too old to tell.
    fn is_exposed(&self, outcome: &Outcome) -> Option<bool> {
        let text = String::from_utf8_lossy(&outcome.output);
        let last = text.lines().last().unwrap_or_default();
        let mode = last.rsplit_once("mode ").and_then(|(_, mode)| u32::from_str_radix(mode.strip_suffix(')')?, 8).ok());
        match mode {
            Some(_) if last.starts_with("unchanged (") => Some(false),
            Some(mode) => Some(mode & READABLE & !self.mode != 0),
            None => self.is_dry_run.then_some(false),
        }
    }
}

/// Warns by the modes that the hosts of an ended job have reported.
pub(super) async fn warn(client: &Client, job: JobId, files: &[PrivateFile]) {
    for file in files {
        let Ok(stages) = collect::read(client, job, &Filter { stage: Some(file.stage), ..Filter::default() }).await
        else {
            file.warn_in_advance();
            continue;
        };
        let copies = stages.iter().flat_map(|(_, outcomes)| outcomes).filter(|it| it.task.state == State::Successful);
        for (verdict, verb) in [(Some(true), if file.is_dry_run { "would be" } else { "is" }), (None, "may be")] {
            let hosts = copies.clone().filter(|outcome| file.is_exposed(outcome) == verdict);
            let hosts: Vec<&str> = hosts.map(|outcome| outcome.task.host.as_str()).collect();
            if !hosts.is_empty() {
                file.warn(&format!("its copy {verb} readable by other users on {}", list_hosts(&hosts)));
            }
        }
    }
}
