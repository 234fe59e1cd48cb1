//! Tracks the state of a job that a command follows. It reports on standard error what the job waits for, and turns the
//! job's result into the command's summary or error.

use std::collections::BTreeSet;

use hearsay_control::model::job::{JobId, State};

use super::group::format_host_list;
use super::stream::JobFrame;
use crate::admin::view::Job;
use crate::error::Error;
use crate::output;

/// The largest number of hosts that get a notice of the same kind.
const NOTICES_MAX: usize = 5;

#[derive(Debug)]
pub(in crate::admin) struct JobProgress {
    id: JobId,
    /// The word by which the summary counts tasks: `hosts` or `tasks`.
    unit: &'static str,
    is_quiet: bool,
    state: State,
    succeeded: usize,
    ended: usize,
    /// The reason last reported for why the job is pending, such as another job that it waits for.
    wait_reason: Option<String>,
    /// The hosts that have been reported as not connected.
    absent_hosts: BTreeSet<String>,
    /// The hosts whose output is incomplete.
    truncated_hosts: BTreeSet<String>,
    /// True if the account may not see the output of a stage.
    pub(in crate::admin) has_hidden_output: bool,
}

impl JobProgress {
    /// Starts to track a job. With `is_quiet`, nothing is printed about what the job waits for.
    pub(in crate::admin) fn new(job: &Job, is_quiet: bool) -> Self {
        Self {
            id: job.id,
            unit: if job.stages.len() == 1 { "hosts" } else { "tasks" },
            is_quiet,
            state: job.state,
            succeeded: 0,
            ended: 0,
            wait_reason: None,
            absent_hosts: BTreeSet::new(),
            truncated_hosts: BTreeSet::new(),
            has_hidden_output: false,
        }
    }

    /// Updates the state from a frame of the job's stream, and prints any new notice.
    pub(in crate::admin) fn on_frame(&mut self, frame: &JobFrame) {
        let id = self.id;
        match frame {
            JobFrame::Job(job) => {
                self.state = job.state;
                if let Some(reason) = &job.reason
                    && job.state == State::Pending
                    && !self.is_quiet
                    && self.wait_reason.as_ref() != Some(reason)
                {
                    output::warn(format_args!("job {id} {}", output::escape(reason)));
                    self.wait_reason = Some(reason.clone());
                }
            }
            JobFrame::Stage(stage) => self.has_hidden_output |= stage.output_hidden,
            JobFrame::Task(task) if !task.state.is_open() => {
                self.ended += 1;
                self.succeeded += usize::from(task.state == State::Successful);
            }
            JobFrame::Task(task) => {
                // `start_by` is the time until which the task waits for its host.
                if let Some(until) = task.start_by
                    && task.state == State::Pending
                    && !self.is_quiet
                {
                    let notice = format!(
                        "job {id} waits for {}, which is not connected, until {until}",
                        task.host
                    );
                    notify_once(&mut self.absent_hosts, &task.host, &notice, id);
                }
            }
            JobFrame::Gap { host, .. } => self.note_gap(host),
            JobFrame::Output { .. } => {}
        }
    }

    /// Notes that part of a host's output is missing.
    pub(in crate::admin) fn note_gap(&mut self, host: &str) {
        self.truncated_hosts.insert(host.to_owned());
    }

    /// Fails if part of the output that was read is missing.
    pub(in crate::admin) fn check_complete(&self) -> Result<(), Error> {
        if self.truncated_hosts.is_empty() {
            return Ok(());
        }
        Err(Error::Incomplete(format!(
            "part of the output of job {} on {} is missing. A log keeps its first and last 8 MiB, and only while the \
             server's data folder has room and is not replaced: write long output to a file, and `hearsay get` it",
            self.id,
            format_host_list(&Vec::from_iter(self.truncated_hosts.iter().map(String::as_str)))
        )))
    }

    pub(super) fn has_failures(&self) -> bool {
        self.succeeded < self.ended
    }

    /// Returns the summary of a job that has ended: in `Ok` if the job succeeded, and otherwise as the error.
    pub(super) fn summary(&self) -> Result<String, Error> {
        let Self { id, succeeded, ended, unit, .. } = self;
        let summary = format!(
            "job {id} {}: {succeeded} of {ended} {unit} succeeded",
            self.state.name()
        );
        if self.state != State::Successful {
            return Err(Error::Failed(summary));
        }

        if self.has_failures() && !self.is_quiet {
            let count = ended - succeeded;
            output::warn(format_args!(
                "warning: job {id} tolerated failures on {count} of {ended} {unit}. With --keep-going it would fail, \
                 and could be retried"
            ));
        }
        Ok(summary)
    }
}

/// Prints a notice about a host, unless `notified` shows that the host already had one. After `NOTICES_MAX` hosts, one
/// last line stands for all others.
fn notify_once(notified: &mut BTreeSet<String>, host: &str, notice: &str, id: JobId) {
    if notified.len() <= NOTICES_MAX && notified.insert(host.to_owned()) {
        if notified.len() <= NOTICES_MAX {
            output::warn(notice);
        } else {
            output::warn(format_args!("the same holds for more hosts: hearsay job show {id}"));
        }
    }
}
