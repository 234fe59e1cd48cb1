//! The API routes for the output of jobs: a stream of JSON lines with the states and output of a whole job, and the
//! plain log of one task (one stage of a job on one host). Both can follow a running job.
//!
//! A `Follower` decides what to send next. This file checks the account's access, and formats the response.

use std::io::{self, Write as _};
use std::sync::Arc;
use std::time::Instant;

use axum::Extension;
use axum::extract::State;
use axum::http::HeaderName;
use axum::response::{IntoResponse as _, Response};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use control::engine::SavedJob;
use control::model::account::Role;
use control::model::job::{Job, JobId};
use control::model::options::JobOptions;
use futures_util::stream::try_unfold;
use gossip_node::http::{Parameters, Problem, Segment};
use serde::{Deserialize, Serialize};
use tokio::sync::OwnedSemaphorePermit;
use tokio::task::spawn_blocking;
use tokio::time::timeout_at;

use super::access::{Account, Sight};
use super::job_view::{StageView, TaskView};
use super::jobs::job_id;
use super::streams::{HEARTBEAT, NDJSON, abort, respond};
use super::{App, Shares, broken, problem};
use crate::feed::Subscriber;
use crate::follower::{Follower, Item, Until};
use crate::store::no_job;

/// The response header with the offset in the log at which the response begins.
const OFFSET: HeaderName = HeaderName::from_static("log-offset");

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct StreamFilter {
    host: Option<String>,
    stage: Option<u32>,
    /// The first stage to send, for a client that resumes.
    #[serde(default)]
    from_stage: u32,
    /// The largest number of bytes to send of each task's output.
    max_bytes: Option<u64>,
    #[serde(default)]
    follow: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct LogFilter {
    host: Option<String>,
    stage: Option<u32>,
    /// The offset of the first byte to send. A negative number counts from the end.
    #[serde(default)]
    offset: i64,
    #[serde(default)]
    follow: bool,
}

/// A line of the stream.
#[derive(Serialize)]
#[serde(rename_all = "snake_case")]
enum Frame {
    Job(Job),
    Stage {
        #[serde(flatten)]
        view: StageView,
        hosts: usize,
    },
    Task(TaskView),
    Output {
        stage: u32,
        host: String,
        offset: u64,
        #[serde(flatten)]
        data: Data,
    },
    /// A range of a task's output that the server does not have.
    Gap {
        stage: u32,
        host: String,
        offset: u64,
        bytes: u64,
    },
    /// The last line of a complete response.
    End {},
}

/// Output as text if it is valid UTF-8, and as base64 otherwise.
#[derive(Serialize)]
#[serde(rename_all = "snake_case")]
enum Data {
    Text(String),
    Base64(String),
}

/// The format of a response.
enum Format {
    /// JSON lines, for which the job's options are needed to describe its stages.
    Frames(JobOptions),
    /// Only the bytes of the log.
    Plain,
}

/// The state of one response of either route.
struct Reader {
    app: Arc<App>,
    account: Account,
    sight: Sight,
    job: JobId,
    /// Collects the job's changes since the last poll.
    subscriber: Arc<Subscriber>,
    /// The source of the response's items. It is `None` before `open_follower`, while `next_chunk` is using it, and
    /// after the response has ended.
    follower: Option<Follower>,
    format: Format,
    /// The time at which the account's access was last checked.
    checked_at: Instant,
    /// The permit that counts this response against the limit on streams.
    _permit: OwnedSemaphorePermit,
}

/// `GET /api/jobs/{id}/stream`
pub(super) async fn stream(
    State(app): Shares,
    Extension(account): Extension<Account>,
    Segment(id): Segment,
    Parameters(filter): Parameters<StreamFilter>,
) -> Result<Response, Problem> {
    let job = job_id(&id)?;
    let StreamFilter { host, stage, from_stage, max_bytes, follow } = filter;
    let mut reader = Reader::new(app, account, job, host.clone()).await?;

    let (saved, options) = reader
        .app
        .read(move |store| Ok((store.job(job)?, store.options(job)?)))
        .await?;
    let mut saved = saved.ok_or_else(|| problem(no_job(job)))?;

    saved.tasks.retain(|task| {
        host.as_ref().is_none_or(|name| *name == task.host) && stage.is_none_or(|number| number == task.stage)
    });
    if saved.tasks.is_empty() {
        return Err(no_task(job, host.as_deref(), stage));
    }
    saved.tasks.retain(|task| task.stage >= from_stage);

    let until = match (follow, host.is_some() || stage.is_some()) {
        (false, _) => Until::Now,
        (true, true) => Until::TasksEnd,
        (true, false) => Until::JobEnds,
    };

    reader.open(saved, until, max_bytes.unwrap_or(u64::MAX)).await?;
    reader.format = Format::Frames(options);
    Ok(respond(NDJSON, try_unfold(reader, Reader::next)))
}

/// `GET /api/jobs/{id}/log`
pub(super) async fn log(
    State(app): Shares,
    Extension(account): Extension<Account>,
    Segment(id): Segment,
    Parameters(filter): Parameters<LogFilter>,
) -> Result<Response, Problem> {
    let job = job_id(&id)?;
    let LogFilter { host, stage, offset, follow } = filter;
    let mut reader = Reader::new(app, account, job, host.clone()).await?;

    let task_host = host.clone();
    let saved = reader.app.read(move |store| {
        store
            .task(job, task_host.as_deref(), stage)?
            .map_or(Ok(None), |task| store.job_around(task))
    });
    let saved = saved.await?.ok_or_else(|| match host {
        Some(host) => no_task(job, Some(&host), stage),
        None => Problem::new(
            400,
            "no such task",
            format!("job {job} has several hosts: name one with `host`"),
        )
        .at("host"),
    })?;

    if saved
        .stages
        .iter()
        .any(|stage| reader.sight.hides_output(&stage.action))
    {
        let detail = "the output of a dry run shows the content of files, so it needs the role operator";
        return Err(Problem::new(403, "not allowed", detail));
    }

    let until = if follow { Until::TasksEnd } else { Until::Now };
    let offset = reader.open(saved, until, u64::MAX).await?.seek(offset);
    let response = respond("text/plain; charset=utf-8", try_unfold(reader, Reader::next));
    Ok(([(OFFSET, offset.to_string())], response).into_response())
}

fn no_task(job: JobId, host: Option<&str>, stage: Option<u32>) -> Problem {
    let (what, field) = match host {
        Some(host) => (format!("such task on {host}"), "host"),
        None => (format!("stage {}", stage.unwrap_or_default()), "stage"),
    };
    let detail = format!("job {job} has no {what}: `hearsay job show {job}` lists its tasks");
    Problem::new(400, "no such task", detail).at(field)
}

impl Reader {
    /// Checks that the account may view the job, and subscribes to its changes. The caller must read the job only
    /// afterwards, so that no change is missed.
    async fn new(app: Arc<App>, account: Account, job: JobId, host: Option<String>) -> Result<Self, Problem> {
        let subscriber = app.shared.feed.subscribe(job, host);
        let visibility = app.check_job(&account, job, Role::Viewer).await?;
        let _permit = app.admit_stream()?;
        Ok(Self {
            app,
            account,
            sight: visibility,
            job,
            subscriber,
            follower: None,
            format: Format::Plain,
            checked_at: Instant::now(),
            _permit,
        })
    }

    /// Creates the follower for a job that was read from the database. `limit` is the largest number of bytes of each
    /// task's output.
    async fn open(&mut self, saved: SavedJob, until: Until, limit: u64) -> Result<&mut Follower, Problem> {
        let data = self.app.data.clone();
        let opened = spawn_blocking(move || Follower::open(&data, saved, until, limit))
            .await
            .map_err(broken)?;
        let unreadable = |error| Problem::new(500, "no logs", format!("the server cannot read the logs: {error}"));
        let mut follower = opened.map_err(unreadable)?;

        follower.hide(|stage| self.sight.hides_output(&stage.action));
        Ok(self.follower.insert(follower))
    }

    /// Fails if the account has lost a right that it had when its request began.
    async fn check_access(&mut self) -> Result<(), Problem> {
        let account = self.app.check_again(&self.account).await?;
        let role = if self.sight == Sight::Operator {
            Role::Operator
        } else {
            Role::Viewer
        };
        self.checked_at = Instant::now();
        self.app.check_job(&account, self.job, role).await.map(drop)
    }

    /// Waits for the next bytes of the response, and returns `None` after its end.
    async fn next(mut self) -> io::Result<Option<(Vec<u8>, Self)>> {
        let Some(mut follower) = self.follower.take() else {
            return Ok(None);
        };

        let mut bytes = Vec::new();
        let mut heartbeat_at = Instant::now() + HEARTBEAT;
        while bytes.is_empty() {
            let changes = self.subscriber.take();
            if changes.access || self.checked_at.elapsed() >= HEARTBEAT {
                self.check_access().await.map_err(abort)?;
            }

            follower.apply(changes, Instant::now());
            let items;
            (items, follower) = spawn_blocking(move || (follower.poll(Instant::now()), follower)).await?;
            let items = items?;

            let is_idle = items.is_empty();
            let has_ended = matches!(items.last(), Some(Item::End));
            items.into_iter().try_for_each(|item| self.write(item, &mut bytes))?;
            if has_ended {
                // The follower is not put back, so the next call ends the response.
                return Ok(Some((bytes, self)));
            }

            if Instant::now() >= heartbeat_at {
                heartbeat_at = Instant::now() + HEARTBEAT;
                if matches!(self.format, Format::Frames(_)) {
                    bytes.push(b'\n');
                }
            } else if is_idle {
                let deadline = follower
                    .deadline()
                    .map_or(heartbeat_at, |deadline| deadline.min(heartbeat_at));
                let _ = timeout_at(deadline.into(), self.subscriber.changed()).await;
            }
        }

        self.follower = Some(follower);
        Ok(Some((bytes, self)))
    }

    /// Appends an item to the response, in the response's format.
    fn write(&self, item: Item, out: &mut Vec<u8>) -> io::Result<()> {
        let Format::Frames(options) = &self.format else {
            return match item {
                Item::Output { data, .. } => out.write_all(&data),
                Item::Gap { bytes, .. } => write!(out, "\n[{bytes} bytes are missing]\n"),
                _ => Ok(()),
            };
        };

        let frame = match item {
            Item::Job(job) => Frame::Job(job),
            Item::Stage(stage, hosts) => Frame::Stage {
                view: StageView::new(stage, options, self.sight).without_script(),
                hosts,
            },
            Item::Task(task) => Frame::Task(task.into()),
            Item::Output { stage, host, offset, data } => {
                let base64 = |error: std::string::FromUtf8Error| Data::Base64(STANDARD.encode(error.as_bytes()));
                Frame::Output {
                    stage,
                    host,
                    offset,
                    data: String::from_utf8(data).map_or_else(base64, Data::Text),
                }
            }
            Item::Gap { stage, host, offset, bytes } => Frame::Gap { stage, host, offset, bytes },
            Item::End => Frame::End {},
        };

        serde_json::to_writer(&mut *out, &frame)?;
        out.write_all(b"\n")
    }
}
