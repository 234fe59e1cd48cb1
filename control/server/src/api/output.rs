//! The API routes for the output of jobs: a stream of JSON lines with the states and output of a whole job, and the
//! plain log of one task. Both can follow a running job.

use std::io::{self, Write as _};
use std::sync::Arc;
use std::time::Instant;

use axum::Extension;
use axum::extract::State;
use axum::http::HeaderName;
use axum::response::{IntoResponse as _, Response};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use futures_util::stream::try_unfold;
use hearsay_control::engine::SavedJob;
use hearsay_control::model::account::Role;
use hearsay_control::model::job::{Job, JobId};
use hearsay_web::{Parameters, Problem, Segment};
use serde::{Deserialize, Serialize};
use tokio::sync::OwnedSemaphorePermit;
use tokio::task::spawn_blocking;
use tokio::time::timeout_at;

use super::AppState;
use super::streams::{HEARTBEAT_INTERVAL, NDJSON, abort_error, admit_stream, streaming_response};
use crate::feed::JobSubscriber;
use crate::follower::{FollowItem, FollowUntil, JobFollower};
use crate::service::access::{Account, Visibility};
use crate::service::job_view::{StageView, TaskView};
use crate::service::jobs::parse_job_id;
use crate::service::{App, internal_error, refusal_to_problem};
use crate::store::unknown_job;

/// The response header with the offset in the log at which the response begins.
const LOG_OFFSET_HEADER: HeaderName = HeaderName::from_static("log-offset");

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct JobStreamQuery {
    /// Only this host.
    host: Option<String>,
    /// Only this stage.
    stage: Option<u32>,
    /// First stage, for a client that resumes.
    #[serde(default)]
    from_stage: u32,
    /// Most bytes of each task's output. 0: only states.
    max_bytes: Option<u64>,
    /// The response ends with the job, or with the tasks that `host` and `stage` choose.
    #[serde(default)]
    follow: bool,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct TaskLogQuery {
    /// It may be left out if the job has only one.
    host: Option<String>,
    /// Default: the last one that has started there.
    stage: Option<u32>,
    /// Number of bytes to pass over. A negative one counts from the end.
    #[serde(default)]
    offset: i64,
    /// The answer ends with the task.
    #[serde(default)]
    follow: bool,
}

/// A line of the stream.
#[derive(Serialize)]
#[serde(rename_all = "snake_case")]
enum StreamFrame {
    Job(Job),
    Stage {
        #[serde(flatten)]
        view: Box<StageView>,
        hosts: usize,
    },
    Task(TaskView),
    Output {
        stage: u32,
        host: String,
        offset: u64,
        #[serde(flatten)]
        data: OutputData,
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
enum OutputData {
    Text(String),
    Base64(String),
}

/// The format of a response.
enum OutputFormat {
    /// JSON lines.
    Frames,
    /// Only the bytes of the log.
    Plain,
}

/// The state of one response of either route.
struct OutputStream {
    app: Arc<App>,
    account: Account,
    /// The account's right to see scripts and the diffs of files. An operator of all the job's hosts has that right.
    visibility: Visibility,
    job: JobId,
    /// Collects the job's changes since the last poll.
    subscriber: Arc<JobSubscriber>,
    /// The source of the response's items. It is `None` before `open_follower`, while `next_chunk` is using it, and
    /// after the response has ended.
    follower: Option<JobFollower>,
    format: OutputFormat,
    /// The time at which the account's access was last checked.
    checked_at: Instant,
    /// The permit that counts this response against the limit on streams.
    _permit: OwnedSemaphorePermit,
}

/// `GET /api/jobs/{id}/stream`
pub(super) async fn stream(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Segment(id): Segment,
    Parameters(filter): Parameters<JobStreamQuery>,
) -> Result<Response, Problem> {
    let job = parse_job_id(&id)?;
    let JobStreamQuery { host, stage, from_stage, max_bytes, follow } = filter;
    let mut reader = OutputStream::new(app, account, job, host.clone()).await?;

    let saved = reader.app.read(move |store| store.job(job)).await?;
    let mut saved = saved.ok_or_else(|| refusal_to_problem(unknown_job(job)))?;

    saved.tasks.retain(|task| {
        host.as_ref().is_none_or(|name| *name == task.host) && stage.is_none_or(|number| number == task.stage)
    });
    if saved.tasks.is_empty() {
        return Err(no_task(job, host.as_deref(), stage));
    }
    saved.tasks.retain(|task| task.stage >= from_stage);

    let until = match (follow, host.is_some() || stage.is_some()) {
        (false, _) => FollowUntil::Now,
        (true, true) => FollowUntil::TasksEnd,
        (true, false) => FollowUntil::JobEnds,
    };

    reader
        .open_follower(saved, until, max_bytes.unwrap_or(u64::MAX))
        .await?;
    reader.format = OutputFormat::Frames;
    Ok(streaming_response(NDJSON, try_unfold(reader, OutputStream::next_chunk)))
}

/// `GET /api/jobs/{id}/log`
pub(super) async fn log(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Segment(id): Segment,
    Parameters(filter): Parameters<TaskLogQuery>,
) -> Result<Response, Problem> {
    let job = parse_job_id(&id)?;
    let TaskLogQuery { host, stage, offset, follow } = filter;
    let mut reader = OutputStream::new(app, account, job, host.clone()).await?;

    let task_host = host.clone();
    let saved = reader.app.read(move |store| {
        store
            .task(job, task_host.as_deref(), stage)?
            .map_or(Ok(None), |task| store.job_with_only_task(task))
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
        .any(|stage| reader.visibility.hides_output(&stage.action))
    {
        let detail = "this output shows the content of files, so it needs the role operator";
        return Err(Problem::new(403, "not allowed", detail));
    }

    let until = if follow {
        FollowUntil::TasksEnd
    } else {
        FollowUntil::Now
    };
    let offset = reader.open_follower(saved, until, u64::MAX).await?.seek(offset);
    let response = streaming_response(
        "text/plain; charset=utf-8",
        try_unfold(reader, OutputStream::next_chunk),
    );
    Ok(([(LOG_OFFSET_HEADER, offset.to_string())], response).into_response())
}

fn no_task(job: JobId, host: Option<&str>, stage: Option<u32>) -> Problem {
    let (what, field) = match host {
        Some(host) => (format!("such task on {host}"), "host"),
        None => (format!("stage {}", stage.unwrap_or_default()), "stage"),
    };
    let detail = format!("job {job} has no {what}: `hearsay job show {job}` lists its tasks");
    Problem::new(400, "no such task", detail).at(field)
}

impl OutputStream {
    /// Checks that the account may view the job, and subscribes to its changes. The caller must read the job only
    /// afterwards, so that no change is missed.
    async fn new(app: Arc<App>, account: Account, job: JobId, host: Option<String>) -> Result<Self, Problem> {
        let subscriber = app.shared.feed.subscribe(job, host);
        let visibility = app.check_job_output(&account, job).await?;
        let _permit = admit_stream(&app)?;
        Ok(Self {
            app,
            account,
            visibility,
            job,
            subscriber,
            follower: None,
            format: OutputFormat::Plain,
            checked_at: Instant::now(),
            _permit,
        })
    }

    /// Creates the follower for a job that was read from the database. `limit` is the largest number of bytes of each
    /// task's output.
    async fn open_follower(
        &mut self,
        saved: SavedJob,
        until: FollowUntil,
        limit: u64,
    ) -> Result<&mut JobFollower, Problem> {
        let data = self.app.data_folder.clone();
        let opened = spawn_blocking(move || JobFollower::open(&data, saved, until, limit))
            .await
            .map_err(internal_error)?;
        let unreadable = |error| Problem::new(500, "no logs", format!("the server cannot read the logs: {error}"));
        let mut follower = opened.map_err(unreadable)?;

        follower.hide_output(|stage| self.visibility.hides_output(&stage.action));
        Ok(self.follower.insert(follower))
    }

    /// Fails if the account has lost a right that it had when its request began.
    async fn check_access(&mut self) -> Result<(), Problem> {
        let account = self.app.recheck_account(&self.account).await?;
        self.checked_at = Instant::now();

        let checked = match self.visibility {
            Visibility::Grantee => self.app.check_job_output(&account, self.job).await,
            Visibility::Viewer => self.app.check_job(&account, self.job, Role::Viewer).await,
            Visibility::Operator => self.app.check_job(&account, self.job, Role::Operator).await,
        };
        checked.map(drop)
    }

    /// Waits for the next bytes of the response, and returns `None` after its end.
    async fn next_chunk(mut self) -> io::Result<Option<(Vec<u8>, Self)>> {
        let Some(mut follower) = self.follower.take() else {
            return Ok(None);
        };

        let mut bytes = Vec::new();
        let mut heartbeat_at = Instant::now() + HEARTBEAT_INTERVAL;
        while bytes.is_empty() {
            let changes = self.subscriber.take_changes();
            if changes.access_changed || self.checked_at.elapsed() >= HEARTBEAT_INTERVAL {
                self.check_access().await.map_err(abort_error)?;
            }

            follower.apply(changes, Instant::now());
            let items;
            (items, follower) = spawn_blocking(move || (follower.poll(Instant::now()), follower)).await?;
            let items = items?;

            let is_idle = items.is_empty();
            let has_ended = matches!(items.last(), Some(FollowItem::End));
            items
                .into_iter()
                .try_for_each(|item| self.write_item(item, &mut bytes))?;
            if has_ended {
                // The follower is not put back, so the next call ends the response.
                return Ok(Some((bytes, self)));
            }

            if Instant::now() >= heartbeat_at {
                heartbeat_at = Instant::now() + HEARTBEAT_INTERVAL;
                if matches!(self.format, OutputFormat::Frames) {
                    // The heartbeat is an empty line. A plain log has none, because it would become part of the output.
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
    fn write_item(&self, item: FollowItem, out: &mut Vec<u8>) -> io::Result<()> {
        if matches!(self.format, OutputFormat::Plain) {
            return match item {
                FollowItem::Output { data, .. } => out.write_all(&data),
                FollowItem::Gap { bytes, .. } => write!(out, "\n[{bytes} bytes are missing]\n"),
                _ => Ok(()),
            };
        }

        let frame = match item {
            FollowItem::Job(job) => StreamFrame::Job(job),
            FollowItem::Stage(stage, hosts) => StreamFrame::Stage {
                view: Box::new(StageView::new(*stage, self.visibility).without_script()),
                hosts,
            },
            FollowItem::Task(task) => StreamFrame::Task(task.into()),
            FollowItem::Output { stage, host, offset, data } => {
                let base64 = |error: std::string::FromUtf8Error| OutputData::Base64(STANDARD.encode(error.as_bytes()));
                StreamFrame::Output {
                    stage,
                    host,
                    offset,
                    data: String::from_utf8(data).map_or_else(base64, OutputData::Text),
                }
            }
            FollowItem::Gap { stage, host, offset, bytes } => StreamFrame::Gap { stage, host, offset, bytes },
            FollowItem::End => StreamFrame::End {},
        };

        serde_json::to_writer(&mut *out, &frame)?;
        out.write_all(b"\n")
    }
}
