//! Follows the output of a job for a source of jobs, with the rights of that source's account.

use std::sync::Arc;
use std::time::Instant;

use hearsay_control::model::account::Role;
use hearsay_control::model::job::JobId;
use hearsay_web::Problem;
use tokio::task::spawn_blocking;
use tokio::time::timeout_at;

use super::inbox::Inbox;
use crate::feed::JobSubscriber;
use crate::follower::{FollowItem, FollowUntil, JobFollower};
use crate::service::access::Visibility;
use crate::service::{internal_error, refusal_to_problem};
use crate::store::unknown_job;

/// A reader of one job's progress and output.
pub(super) struct JobTail {
    /// The receiving side of the source, which has its account and leads to the server's state.
    inbox: Arc<Inbox>,
    job: JobId,
    /// The account's level of access to the job, which decides whether some output is hidden.
    visibility: Visibility,
    subscriber: Arc<JobSubscriber>,
    /// `None` after the job's last item, and while a blocking task uses the follower to read the logs.
    follower: Option<JobFollower>,
    /// True if the last poll returned items, in which case there may be more.
    has_more: bool,
}

impl JobTail {
    /// Starts to follow `job`.
    ///
    /// Like [`poll`](Self::poll), this fails with status 503 for a temporary problem. Any other status means that the
    /// job is gone, or that the account may not see it.
    pub(super) async fn open(inbox: &Arc<Inbox>, job: JobId) -> Result<Self, Problem> {
        let app = &inbox.app;
        let data = inbox.app.data_folder.clone();
        let only_host = None;
        let subscriber = app.shared.feed.subscribe(job, only_host);
        let visibility = app.check_job(&inbox.account().await?, job, Role::Viewer).await?;
        let saved = app
            .read(move |store| store.job_without_options(job))
            .await?
            .ok_or_else(|| refusal_to_problem(unknown_job(job)))?;

        let log_bytes_max = u64::MAX;
        let opened = spawn_blocking(move || JobFollower::open(&data, saved, FollowUntil::JobEnds, log_bytes_max)).await;
        let mut follower = opened.map_err(internal_error)?.map_err(unreadable_logs)?;
        follower.hide_output(|stage| visibility.hides_output(&stage.action));

        Ok(Self {
            inbox: Arc::clone(inbox),
            job,
            visibility,
            subscriber,
            follower: Some(follower),
            has_more: true,
        })
    }

    pub(super) fn has_ended(&self) -> bool {
        self.follower.is_none()
    }

    /// Returns the items that are available now. This is very cheap if nothing has changed.
    pub(super) async fn poll(&mut self) -> Result<Vec<FollowItem>, Problem> {
        let changes = self.subscriber.take_changes();
        let now = Instant::now();
        if changes.access_changed {
            let role = if self.visibility == Visibility::Operator {
                Role::Operator
            } else {
                Role::Viewer
            };
            let account = self.inbox.account().await?;
            self.inbox.app.check_job(&account, self.job, role).await?;
        }

        let is_due = self.has_more || !changes.is_empty() || self.deadline().is_some_and(|at| at <= now);
        let Some(mut follower) = self.follower.take_if(|_| is_due) else {
            return Ok(Vec::new());
        };

        follower.apply(changes, now);
        let (items, follower) = spawn_blocking(move || (follower.poll(now), follower))
            .await
            .map_err(internal_error)?;
        let items = items.map_err(unreadable_logs)?;

        self.has_more = !items.is_empty();
        let has_ended = matches!(items.last(), Some(FollowItem::End));
        self.follower = (!has_ended).then_some(follower);
        Ok(items)
    }

    /// Waits until [`poll`](Self::poll) may have items.
    pub(super) async fn wait(&self) {
        if self.has_more {
            return;
        }

        match self.deadline() {
            Some(at) => drop(timeout_at(at.into(), self.subscriber.changed()).await),
            None => self.subscriber.changed().await,
        }
    }

    /// Returns the time at which there will be items even without a change, because the wait for a log times out.
    fn deadline(&self) -> Option<Instant> {
        self.follower.as_ref()?.deadline()
    }
}

/// Converts a failure to read the logs into a temporary problem.
#[allow(clippy::needless_pass_by_value, reason = "so it fits `map_err`")]
fn unreadable_logs(error: std::io::Error) -> Problem {
    Problem::new(503, "no logs", format!("the server cannot read the logs: {error}"))
}
