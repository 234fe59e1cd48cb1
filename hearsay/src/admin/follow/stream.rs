//! Reads the stream in which the control server sends a job's states and output, as lines of JSON. After a lost
//! connection it reconnects, and drops the output that it has already passed on.

use std::collections::{HashMap, HashSet};
use std::fmt::Write as _;
use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hearsay_control::model::job::JobId;
use serde::Deserialize;
use tokio::time::{sleep, timeout};

use super::IdReuseGuard;
use crate::admin::view::{Job, Stage, Task};
use crate::client::{Client, ResponseReader, encode, parse};
use crate::error::Error;
use crate::output;

/// How long a client tries to reconnect. A restart of the server takes seconds, and the job continues meanwhile.
pub(crate) const RECONNECT_TIMEOUT: Duration = Duration::from_secs(60);
pub(crate) const RECONNECT_DELAY: Duration = Duration::from_millis(200);

/// The length of silence after which a connection counts as dead. The server sends a heartbeat every 10 s.
pub(crate) const READ_TIMEOUT: Duration = Duration::from_secs(35);

/// Selects the part of a job that a stream contains.
#[derive(Debug, Clone, Default)]
pub(crate) struct StreamFilter {
    pub(crate) host: Option<String>,
    pub(crate) stage: Option<u32>,
    /// True if the stream stays open until the job has ended.
    pub(crate) follow: bool,
    pub(crate) without_output: bool,
}

/// One item of the stream: a state, the beginning of a stage, some output, or a gap of missing output.
#[derive(Debug)]
pub(in crate::admin) enum JobFrame {
    Job(Job),
    Stage(Box<Stage>),
    Task(Task),
    Output { host: String, data: Vec<u8> },
    Gap { host: String, bytes: u64 },
}

/// One line of the server's response. A kind of line that a later server adds has none of these keys, and is ignored.
#[derive(Deserialize)]
struct StreamLine {
    job: Option<Job>,
    stage: Option<Stage>,
    task: Option<Task>,
    output: Option<LogSpan>,
    gap: Option<LogSpan>,
    end: Option<serde::de::IgnoredAny>,
}

/// A range of a host's log: either its bytes as `text` or `base64`, or the length of a gap as `bytes`.
#[derive(Deserialize)]
struct LogSpan {
    host: String,
    offset: u64,
    text: Option<String>,
    base64: Option<String>,
    bytes: Option<u64>,
}

pub(in crate::admin) struct JobStream<'a> {
    client: &'a Client,
    id: JobId,
    filter: &'a StreamFilter,
    response: Option<ResponseReader>,
    position: StreamPosition,
    /// Detects that the job's number has been reused after the server was restored from a backup.
    pub(super) reuse_guard: IdReuseGuard,
    /// The time of the first failure since the last progress.
    failing_since: Option<Instant>,
}

/// Records what the caller has already received, because a new connection starts again at the beginning of the current
/// stage.
#[derive(Default)]
struct StreamPosition {
    stage: u32,
    /// The number of bytes of each host's log that have been received in this stage.
    offsets: HashMap<String, u64>,
    /// The hosts whose task in this stage has ended.
    ended_hosts: HashSet<String>,
}

impl<'a> JobStream<'a> {
    pub(in crate::admin) fn new(client: &'a Client, id: JobId, filter: &'a StreamFilter) -> Self {
        Self {
            client,
            id,
            filter,
            response: None,
            position: StreamPosition::default(),
            reuse_guard: IdReuseGuard::default(),
            failing_since: None,
        }
    }

    /// Returns the next frame, or `None` after the last one.
    pub(in crate::admin) async fn next(&mut self) -> Result<Option<JobFrame>, Error> {
        loop {
            let line = match self.read_line().await {
                Ok(line) => line,
                Err(error @ (Error::Lost(_) | Error::NoServer(..))) => {
                    self.wait_before_retry(error).await?;
                    continue;
                }
                Err(error) => return Err(error),
            };

            if line.trim_ascii().is_empty() {
                self.failing_since = None;
                continue;
            }

            let line: StreamLine = parse(&String::from_utf8_lossy(&line))?;
            if let Some(job) = &line.job {
                self.reuse_guard
                    .check(job.created_at, format_args!("job {}", self.id))?;
            }
            if line.end.is_some() {
                return Ok(None);
            }

            if let Some(frame) = self.position.advance(line)? {
                // The states of the job and of unfinished tasks are sent again on each connection, so they do not count
                // as progress.
                let is_progress = match &frame {
                    JobFrame::Job(_) => false,
                    JobFrame::Task(task) => !task.state.is_open(),
                    _ => true,
                };
                if is_progress {
                    self.failing_since = None;
                }
                return Ok(Some(frame));
            }
        }
    }

    /// Reads a whole line, connecting first if necessary. If the connection is silent for too long, it is dropped and
    /// the line is empty.
    async fn read_line(&mut self) -> Result<Vec<u8>, Error> {
        let mut response = match self.response.take() {
            Some(response) => response,
            None => self.client.get_reader(&self.path()).await?,
        };

        let Ok(line) = timeout(READ_TIMEOUT, response.read_raw_line()).await else {
            return Ok(Vec::new());
        };
        let line = line.ok().filter(|line| line.ends_with(b"\n"));
        let line = line.ok_or_else(|| Error::Lost(format!("the connection to {} was lost", self.client)))?;
        self.response = Some(response);
        Ok(line)
    }

    /// Waits before the next attempt to connect, or returns `error` if the attempts have failed for too long.
    async fn wait_before_retry(&mut self, error: Error) -> Result<(), Error> {
        if self.failing_since.is_none() {
            let id = self.id;
            let seconds = RECONNECT_TIMEOUT.as_secs();
            output::warn(format_args!(
                "lost the connection while reading job {id}: retrying for {seconds} s"
            ));
        }

        if self.failing_since.get_or_insert_with(Instant::now).elapsed() > RECONNECT_TIMEOUT {
            return Err(error);
        }
        sleep(RECONNECT_DELAY).await;
        Ok(())
    }

    fn path(&self) -> String {
        let StreamFilter { host, stage, follow, without_output } = self.filter;
        let mut path = format!(
            "/api/jobs/{}/stream?follow={follow}&from_stage={}",
            self.id, self.position.stage
        );

        let max_bytes = without_output.then(|| "0".to_owned());
        let values = [
            ("host", host.clone()),
            ("stage", stage.map(|number| number.to_string())),
            ("max_bytes", max_bytes),
        ];
        for (name, value) in values.iter().filter_map(|(name, value)| Some((name, value.as_ref()?))) {
            let _ = write!(path, "&{name}={}", encode(value));
        }
        path
    }
}

impl StreamPosition {
    /// Returns the part of a line that the caller has not received yet, or `None` if nothing in it is new.
    fn advance(&mut self, line: StreamLine) -> Result<Option<JobFrame>, Error> {
        Ok(match line {
            StreamLine { job: Some(job), .. } => Some(JobFrame::Job(job)),
            StreamLine { stage: Some(stage), .. } if stage.number > self.stage => {
                *self = Self { stage: stage.number, ..Self::default() };
                Some(JobFrame::Stage(Box::new(stage)))
            }
            StreamLine { task: Some(task), .. } if !self.ended_hosts.contains(&task.host) => {
                if !task.state.is_open() {
                    self.ended_hosts.insert(task.host.clone());
                }
                Some(JobFrame::Task(task))
            }
            StreamLine {
                output: Some(LogSpan { host, offset, text, base64, .. }),
                ..
            } => {
                let decode = || STANDARD.decode(base64.unwrap_or_default()).map_err(Error::failed);
                let mut data = text.map_or_else(decode, |text| Ok(text.into_bytes()))?;
                let new_bytes = self.record_range(&host, offset, data.len() as u64) as usize;
                data.drain(..data.len() - new_bytes);
                (new_bytes > 0).then_some(JobFrame::Output { host, data })
            }
            StreamLine { gap: Some(LogSpan { host, offset, bytes, .. }), .. } => {
                let bytes = self.record_range(&host, offset, bytes.unwrap_or(0));
                (bytes > 0).then_some(JobFrame::Gap { host, bytes })
            }
            _ => None,
        })
    }

    /// Records a range of a host's log as received, and returns how many bytes at its end are new.
    fn record_range(&mut self, host: &str, offset: u64, length: u64) -> u64 {
        if self.ended_hosts.contains(host) {
            return 0;
        }
        let received = self.offsets.entry(host.to_owned()).or_default();
        let end = offset.saturating_add(length);
        let new_bytes = end.saturating_sub(*received).min(length);
        *received = end.max(*received);
        new_bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_connection_repeats_nothing() {
        let mut position = StreamPosition::default();
        let mut advance = |line| match position.advance(parse(line).unwrap()).unwrap() {
            Some(JobFrame::Output { data, .. }) => String::from_utf8(data).unwrap(),
            Some(JobFrame::Gap { bytes, .. }) => format!("[{bytes}]"),
            other => other.map_or_default(|_| "?".to_owned()),
        };
        let lines = [
            r#"{"output":{"host":"h1","offset":0,"text":"abc"}}"#,
            r#"{"output":{"host":"h1","offset":0,"text":"ab"}}"#,
            r#"{"output":{"host":"h1","offset":2,"base64":"Y2Q="}}"#,
            r#"{"gap":{"host":"h1","offset":3,"bytes":5}}"#,
            r#"{"later":{}}"#,
            r#"{"output":{"host":"h2","offset":0,"text":"x"}}"#,
        ];
        assert_eq!(lines.map(&mut advance), ["abc", "", "d", "[4]", "", "x"]);
    }
}
