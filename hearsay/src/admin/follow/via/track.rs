//! Picks the messages about one job from Kafka's topics of status and output, drops duplicates, and tracks the job's
//! state. It serves the option `--via`, with which a job is followed through Kafka, and does no IO.

use std::collections::BTreeMap;

use hearsay_control::model::job::{JobId, State};
use hearsay_server::kafka::{Log, Received, Status};

/// Something new about the job.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum JobNews {
    Status(Status),
    /// A piece of output, and the number of bytes that are missing before it.
    Output(Log, u64),
    /// The end of a task that did not succeed. It is held back until all of the task's output has been passed on.
    Failure(Status),
}

/// The state of one job, as far as the messages so far show it.
#[derive(Debug, Default)]
pub(super) struct JobTracker {
    job: JobId,
    /// The number of the latest status event. Events with this or a lower number are duplicates.
    last_event: u64,
    hosts: BTreeMap<String, HostProgress>,
    /// True if the topic still has the job's submission, and therefore all of its status events.
    pub(super) has_submission: bool,
    /// The status with which the job has ended.
    pub(super) final_status: Option<Status>,
    pub(super) succeeded: usize,
    pub(super) ended: usize,
}

#[derive(Debug, Default)]
struct HostProgress {
    /// The number of the host's tasks that have started.
    started_tasks: usize,
    /// The offset of the next expected output for each stage, or `None` after the stage's last piece.
    offsets: BTreeMap<u32, Option<u64>>,
    /// A failure that is held back until the host's output is complete.
    held_failure: Option<Status>,
}

impl HostProgress {
    fn has_all_output(&self) -> bool {
        self.offsets.values().filter(|offset| offset.is_none()).count() >= self.started_tasks
    }
}

impl JobTracker {
    pub(super) fn new(job: JobId) -> Self {
        Self { job, ..Self::default() }
    }

    /// Processes a message, and returns the news in it. Duplicates and messages about other jobs have none.
    pub(super) fn on_message(&mut self, message: Received) -> Vec<JobNews> {
        let (news, host) = match message {
            Received::Status(status) if status.job == Some(self.job) && status.event > self.last_event => {
                self.on_status(&status);
                (Some(JobNews::Status(status.clone())), status.host)
            }
            Received::Log(log) if log.job == self.job => {
                let host = log.host.clone();
                (self.on_output(log), Some(host))
            }
            _ => return Vec::new(),
        };

        let host = host
            .and_then(|host| self.hosts.get_mut(&host))
            .filter(|host| host.has_all_output());
        let failure = host.and_then(|host| host.held_failure.take()).map(JobNews::Failure);
        news.into_iter().chain(failure).collect()
    }

    fn on_status(&mut self, status: &Status) {
        self.last_event = status.event;
        let host = status.host.clone().map(|host| self.hosts.entry(host).or_default());
        match (status.what.as_str(), host) {
            ("job.submitted", _) => self.has_submission = true,
            ("job.ended", _) => self.final_status = Some(status.clone()),
            ("task.started", Some(host)) => host.started_tasks += 1,
            ("task.ended", Some(host)) => {
                self.ended += 1;
                if status.state == Some(State::Successful) {
                    self.succeeded += 1;
                } else {
                    host.held_failure = Some(status.clone());
                }
            }
            _ => {}
        }
    }

    /// Returns the part of a piece of output that has not been seen yet, or `None` for a duplicate.
    fn on_output(&mut self, mut log: Log) -> Option<JobNews> {
        let host = self.hosts.entry(log.host.clone()).or_default();
        let stored_offset = host.offsets.entry(log.stage).or_insert(Some(0));
        let expected_offset = (*stored_offset)?;
        let end = log.offset.saturating_add(log.data.len() as u64);
        if !log.last && end <= expected_offset {
            return None;
        }

        // `last` marks the empty piece that ends the output of a task.
        *stored_offset = (!log.last).then_some(end);
        let missing = log.offset.saturating_sub(expected_offset);
        let repeated = expected_offset.saturating_sub(log.offset).min(log.data.len() as u64);
        log.data.drain(..repeated as usize);
        log.offset = log.offset.max(expected_offset);
        Some(JobNews::Output(log, missing))
    }

    /// Returns true if no message about the job has arrived.
    pub(super) fn is_empty(&self) -> bool {
        self.last_event == 0 && self.hosts.is_empty()
    }

    pub(super) fn has_all_output(&self) -> bool {
        self.hosts.values().all(HostProgress::has_all_output)
    }

    /// Returns the names of the hosts that have appeared so far.
    pub(super) fn hosts(&self) -> impl Iterator<Item = &String> {
        self.hosts.keys()
    }

    /// Takes the failures that are still held back because their output has not arrived.
    pub(super) fn take_held_failures(&mut self) -> Vec<JobNews> {
        self.hosts
            .values_mut()
            .filter_map(|host| host.held_failure.take())
            .map(JobNews::Failure)
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(event: u64, what: &str, state: State) -> Received {
        let status = Status {
            event,
            job: Some(7),
            what: what.to_owned(),
            state: Some(state),
            host: what.starts_with("task").then(|| "h1".to_owned()),
            ..Status::default()
        };
        Received::Status(status)
    }

    fn log(job: JobId, offset: u64, data: &str) -> Received {
        let log = Log {
            job,
            stage: 1,
            host: "h1".to_owned(),
            offset,
            data: data.into(),
            last: data.is_empty(),
        };
        Received::Log(log)
    }

    #[test]
    fn duplicates_go_and_a_failure_follows_its_output() {
        let mut tracker = JobTracker::new(7);
        let started = || status(2, "task.started", State::Running);
        let states = [
            started(),
            status(3, "task.ended", State::Failed),
            started(),
            status(4, "job.ended", State::Failed),
        ];
        let count = states
            .into_iter()
            .flat_map(|message| tracker.on_message(message))
            .count();
        assert_eq!(
            (count, tracker.final_status.is_some(), tracker.has_all_output()),
            (3, true, false)
        );

        let pieces = [
            log(7, 0, "ab"),
            log(8, 2, "x"),
            log(7, 0, "abc"),
            log(7, 0, "a"),
            log(7, 5, ""),
            log(7, 5, ""),
        ];
        // Each piece of output is shown after the number of bytes that are missing before it.
        let shown = pieces
            .into_iter()
            .flat_map(|message| tracker.on_message(message))
            .map(|news| match news {
                JobNews::Output(log, missing) => format!("{missing}{}", String::from_utf8(log.data).unwrap()),
                JobNews::Failure(_) => "failed".to_owned(),
                JobNews::Status(status) => status.what,
            });
        assert_eq!(shown.collect::<Vec<_>>(), ["0ab", "0c", "2", "failed"]);
        assert_eq!(
            (tracker.has_all_output(), tracker.succeeded, tracker.ended),
            (true, 0, 1)
        );
    }
}
