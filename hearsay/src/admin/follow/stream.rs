//! The stream of a job. It continues after a lost connection, and repeats nothing.

use std::collections::{HashMap, HashSet};
use std::fmt::Write as _;
use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use control::model::job::JobId;
use serde::Deserialize;
use tokio::time::{sleep, timeout};

use super::Identity;
use crate::admin::view::{Job, Stage, Task};
use crate::client::{Answer, Client, encode, parse};
use crate::error::Error;
use crate::output;

/// Longest time without a server. Its restart takes seconds, and the job goes on.
pub(crate) const RECONNECT_TIMEOUT: Duration = Duration::from_secs(60);
pub(crate) const RECONNECT_PAUSE: Duration = Duration::from_millis(200);

/// Silence after which a connection counts as dead. The server sends a heartbeat every 10 s.
pub(crate) const READ_TIMEOUT: Duration = Duration::from_secs(35);

/// The part of a job that a stream has.
#[derive(Debug, Clone, Default)]
pub(crate) struct Filter {
    pub(crate) host: Option<String>,
    pub(crate) stage: Option<u32>,
    pub(crate) follow: bool,
    pub(crate) without_output: bool,
}

#[derive(Debug)]
pub(in crate::admin) enum Frame {
    Job(Job),
    Stage(Box<Stage>),
    Task(Task),
    Output { host: String, data: Vec<u8> },
    Gap { host: String, bytes: u64 },
}

/// A line of the response. One of a later version has none of these keys.
#[derive(Deserialize)]
struct Line {
    job: Option<Job>,
    stage: Option<Stage>,
    task: Option<Task>,
    output: Option<Span>,
    gap: Option<Span>,
    end: Option<serde::de::IgnoredAny>,
}

#[derive(Deserialize)]
struct Span {
    host: String,
    offset: u64,
    text: Option<String>,
    base64: Option<String>,
    bytes: Option<u64>,
}

pub(in crate::admin) struct Stream<'a> {
    client: &'a Client,
    id: JobId,
    filter: &'a Filter,
    response: Option<Answer>,
    position: Position,
    pub(super) identity: Identity,
    /// Time of the first failure since the last progress.
    failing_since: Option<Instant>,
}

/// The part that was passed on already. A new connection begins with the present stage again.
#[derive(Default)]
struct Position {
    stage: u32,
    offsets: HashMap<String, u64>,
    ended: HashSet<String>,
}

impl<'a> Stream<'a> {
    pub(in crate::admin) fn new(client: &'a Client, id: JobId, filter: &'a Filter) -> Self {
        Self {
            client,
            id,
            filter,
            response: None,
            position: Position::default(),
            identity: Identity::default(),
            failing_since: None,
        }
    }

    /// Returns the next frame, or nothing after the last one.
    pub(in crate::admin) async fn next(&mut self) -> Result<Option<Frame>, Error> {
        loop {
            let line = match self.line().await {
                Ok(line) => line,
                Err(error @ (Error::Lost(_) | Error::NoServer(..))) => {
                    self.pause(error).await?;
                    continue;
                }
                Err(error) => return Err(error),
            };
            if line.trim_ascii().is_empty() {
                self.failing_since = None;
                continue;
            }
            let line: Line = parse(&String::from_utf8_lossy(&line))?;
            if let Some(job) = &line.job {
                self.identity.confirm(job.created_at, format_args!("job {}", self.id))?;
            }
            if line.end.is_some() {
                return Ok(None);
            }
            if let Some(frame) = self.position.advance(line)? {
                // Open states come again with each connection, so they are no progress.
                if !matches!(&frame, Frame::Job(_)) && !matches!(&frame, Frame::Task(task) if task.state.is_open()) {
                    self.failing_since = None;
                }
                return Ok(Some(frame));
            }
        }
    }

    /// Reads a whole line. It is empty if the connection was silent for too long.
    async fn line(&mut self) -> Result<Vec<u8>, Error> {
        let mut response = match self.response.take() {
            Some(response) => response,
            None => self.client.lines(&self.path()).await?,
        };
        let Ok(line) = timeout(READ_TIMEOUT, response.bytes()).await else { return Ok(Vec::new()) };
        let line = line.ok().filter(|line| line.ends_with(b"\n"));
        let line = line.ok_or_else(|| Error::Lost(format!("the connection to {} was lost", self.client)))?;
        self.response = Some(response);
        Ok(line)
    }

    async fn pause(&mut self, error: Error) -> Result<(), Error> {
        if self.failing_since.is_none() {
            let (id, seconds) = (self.id, RECONNECT_TIMEOUT.as_secs());
            output::complain(format_args!("lost the connection while reading job {id}: retrying for {seconds} s"));
        }
        if self.failing_since.get_or_insert_with(Instant::now).elapsed() > RECONNECT_TIMEOUT {
            return Err(error);
        }
        sleep(RECONNECT_PAUSE).await;
        Ok(())
    }

    fn path(&self) -> String {
        let Filter { host, stage, follow, without_output } = self.filter;
        let mut path = format!("/api/jobs/{}/stream?follow={follow}&from_stage={}", self.id, self.position.stage);
        let max_bytes = without_output.then(|| "0".to_owned());
        let values = [("host", host.clone()), ("stage", stage.map(|it| it.to_string())), ("max_bytes", max_bytes)];
        for (name, value) in values.iter().filter_map(|(name, value)| Some((name, value.as_ref()?))) {
            let _ = write!(path, "&{name}={}", encode(value));
        }
        path
    }
}

impl Position {
    /// Returns what is new in a line.
    fn advance(&mut self, line: Line) -> Result<Option<Frame>, Error> {
        Ok(match line {
            Line { job: Some(job), .. } => Some(Frame::Job(job)),
            Line { stage: Some(stage), .. } if stage.number > self.stage => {
                *self = Self { stage: stage.number, ..Self::default() };
                Some(Frame::Stage(Box::new(stage)))
            }
            Line { task: Some(task), .. } if !self.ended.contains(&task.host) => {
                if !task.state.is_open() {
                    self.ended.insert(task.host.clone());
                }
                Some(Frame::Task(task))
            }
            Line { output: Some(Span { host, offset, text, base64, .. }), .. } => {
                let decode = || STANDARD.decode(base64.unwrap_or_default()).map_err(Error::failed);
                let mut data = text.map_or_else(decode, |text| Ok(text.into_bytes()))?;
                let new = self.count_new(&host, offset, data.len() as u64) as usize;
                data.drain(..data.len() - new);
                (new > 0).then_some(Frame::Output { host, data })
            }
            Line { gap: Some(Span { host, offset, bytes, .. }), .. } => {
                let bytes = self.count_new(&host, offset, bytes.unwrap_or(0));
                (bytes > 0).then_some(Frame::Gap { host, bytes })
            }
            _ => None,
        })
    }

    /// Returns how many bytes at the end of a span of a log are new.
    fn count_new(&mut self, host: &str, offset: u64, length: u64) -> u64 {
        if self.ended.contains(host) {
            return 0;
        }
        let (known, end) = (self.offsets.entry(host.to_owned()).or_default(), offset.saturating_add(length));
        let new = end.saturating_sub(*known).min(length);
        *known = end.max(*known);
        new
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_connection_repeats_nothing() {
        let mut position = Position::default();
        let mut advance = |line| match position.advance(parse(line).unwrap()).unwrap() {
            Some(Frame::Output { data, .. }) => String::from_utf8(data).unwrap(),
            Some(Frame::Gap { bytes, .. }) => format!("[{bytes}]"),
            other => other.map(|_| "?".to_owned()).unwrap_or_default(),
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
