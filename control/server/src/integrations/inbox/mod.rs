//! Handles the messages of all job sources. A message starts or cancels a job, or gets an answer which says that it was
//! refused or is a repeat.

mod content;
mod rules;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, anyhow};
use hearsay_control::engine::{self, Request, Submission};
use hearsay_control::model::account::Role;
use hearsay_control::model::job::JobId;
use hearsay_control::model::job::NewJob;
use hearsay_control::model::text;
use hearsay_control::model::time::Time;
use hearsay_web::Problem;
use tokio::sync::Mutex;
use tokio::time::sleep;
use tracing::warn;

use super::retry::RETRY_DELAY;
use crate::clock::wall_time;
use crate::driver;
use crate::service::App;
use crate::service::access::Account;
use crate::store::Store;
use crate::store::inbox::{InboxAnswer, RESTORED_POSITION, SourcePosition};
pub(super) use content::{MESSAGE_BYTES_MAX, MessageContent, MessageFormat};
pub(super) use rules::InboxMessage;
use rules::{AgeRules, MessageDecision, MessageHistory, refusal};

/// The default age beyond which a message is refused.
const DEFAULT_MAX_AGE: Duration = Duration::from_secs(600);

/// The maximum length of a refusal's text, in bytes. The text may quote the message.
const DETAIL_BYTES_MAX: usize = 1000;

/// The name of the position that stores the time at which a source was first configured.
const FIRST_USE_TIME: &str = "since";
/// The name of the position that stores the number of the last event at that time.
pub(super) const FIRST_USE_EVENT: &str = "since-event";

/// The outcome of a message.
#[derive(Debug)]
pub(super) enum MessageOutcome {
    /// The message was sent before the source was first configured.
    Skipped,
    /// The message has started, repeated or cancelled this job.
    Job(JobId),
    Refused(Problem),
}

/// Handles the messages of one source.
pub(super) struct Inbox {
    pub(super) app: Arc<App>,
    pub(super) source: &'static str,
    /// The name of the account as which the source acts.
    pub(super) account: String,
    rules: AgeRules,
    /// Serialises the messages, so that the second of two with the same key is answered as a repeat.
    handling_lock: Mutex<()>,
}

impl Inbox {
    /// Opens the inbox of a source. On the source's first use, it records the time and the last event.
    pub(super) async fn open(
        app: &Arc<App>,
        source: &'static str,
        account: String,
        max_age: Option<Duration>,
    ) -> Result<Arc<Self>> {
        let rules = AgeRules {
            first_used_at: wall_time(),
            restored_at: Time(0),
            max_age: max_age.unwrap_or(DEFAULT_MAX_AGE),
        };
        let mut inbox = Self {
            app: Arc::clone(app),
            source,
            account,
            rules,
            handling_lock: Mutex::new(()),
        };
        let setup_error = |problem: Problem| anyhow!("cannot set up --{source}: {}", problem.detail);

        let positions = inbox.positions().await.map_err(setup_error)?;
        let time = |name| positions.get(name).and_then(|time| time.parse().ok()).map(Time);
        // This position exists if the database was restored from a backup, and holds the time of that restore.
        inbox.rules.restored_at = time(RESTORED_POSITION).unwrap_or_default();
        match time(FIRST_USE_TIME) {
            Some(since) => inbox.rules.first_used_at = since,
            None => {
                let event = app.read(Store::last_event).await.map_err(setup_error)?;
                let first_use = vec![
                    inbox.position(FIRST_USE_TIME, rules.first_used_at.0),
                    inbox.position(FIRST_USE_EVENT, event),
                ];
                inbox.save_positions(first_use).await.map_err(setup_error)?;
            }
        }

        if let Err(problem) = inbox.operator_account().await {
            warn!(
                "--{source}-account: {}. Until then all messages are refused",
                problem.detail
            );
        }

        // Register the source, so that the API lists it from the start.
        app.source_health.update(source, |_| ());
        Ok(Arc::new(inbox))
    }

    /// Reports that messages have disappeared from the source before the server read them.
    #[cfg(any(feature = "kafka", feature = "redis"))]
    pub(super) fn report_loss(&self, detail: &str) {
        warn!("{detail}");
        self.app
            .source_health
            .update(self.source, |source| source.on_loss(wall_time(), detail));
    }

    pub(super) fn position(&self, name: &str, value: impl std::fmt::Display) -> SourcePosition {
        SourcePosition {
            source: self.source,
            name: name.to_owned(),
            value: Some(value.to_string()),
        }
    }

    pub(super) async fn positions(&self) -> Result<BTreeMap<String, String>, Problem> {
        let source = self.source;
        self.app.read(move |store| store.source_positions(source)).await
    }

    pub(super) async fn save_positions(&self, positions: Vec<SourcePosition>) -> Result<(), Problem> {
        if positions.is_empty() {
            return Ok(());
        }
        self.ask_driver(|reply| driver::inbox::InboxDriverMessage::SavePositions(positions, reply))
            .await
            .map(drop)
    }

    /// Returns the source's account with its current roles.
    pub(super) async fn account(&self) -> Result<Account, Problem> {
        self.app.account_named(self.account.clone()).await
    }

    /// Returns the source's account, or an error if it does not exist or may not start jobs.
    async fn operator_account(&self) -> Result<Account, Problem> {
        let name = self.account.clone();
        let account = self.account().await?;
        let stored = self.app.read(move |store| store.accounts(Some(&name))).await?;
        if stored.is_empty() {
            let remedy = format!(
                "`hearsay account add {} --role operator --no-password` adds it",
                self.account
            );
            let detail = format!("there is no account {}: {remedy}", self.account);
            return Err(refusal(403, &detail));
        }

        account.require_role_somewhere(Role::Operator).map(|()| account)
    }

    /// Handles a message, and saves `position`, the position after it. It keeps retrying while the server is at its
    /// limit of open tasks or cannot save.
    pub(super) async fn handle_message(
        &self,
        message: &InboxMessage,
        position: Option<SourcePosition>,
    ) -> MessageOutcome {
        if self.rules.should_skip(message) {
            return MessageOutcome::Skipped;
        }

        let mut has_warned = false;
        loop {
            match self.try_handle_message(message, position.as_ref()).await {
                Ok(outcome) => return outcome,
                Err(problem) if !has_warned => {
                    has_warned = true;
                    warn!(
                        source = self.source,
                        key = message.key(),
                        "a message has to wait: {}",
                        problem.detail
                    );
                }
                Err(_) => {}
            }
            sleep(RETRY_DELAY).await;
        }
    }

    /// Makes one attempt to handle a message. An error is always temporary, because a refusal is returned as an
    /// outcome.
    async fn try_handle_message(
        &self,
        message: &InboxMessage,
        position: Option<&SourcePosition>,
    ) -> Result<MessageOutcome, Problem> {
        let _guard = self.handling_lock.lock().await;
        let source = self.source;
        let author = self.account.clone();
        let id = message.id.clone();
        let key = message.key().to_owned();
        let look_up = move |store: &Store| {
            Ok(MessageHistory {
                job: store.job_by_request_key(&author, &key)?,
                answer: store.inbox_answer(source, &id)?,
            })
        };
        let known = self.app.read(look_up).await?;

        let result = match self.rules.decide(wall_time(), message, known) {
            MessageDecision::AlreadyHandled(result) => {
                self.save_positions(position.into_iter().cloned().collect()).await?;
                return Ok(result.map_or_else(MessageOutcome::Refused, MessageOutcome::Job));
            }
            MessageDecision::Refuse(problem) => Err(problem),
            MessageDecision::Repeat(job) => self.answer_repeat(message, job, position).await,
            MessageDecision::Submit(spec, hash) => self.submit(spec, (message.key().to_owned(), hash), position).await,
            MessageDecision::Cancel(job) => self.cancel(job, position).await,
        };

        match result {
            Ok(job) => Ok(MessageOutcome::Job(job)),
            Err(problem) if matches!(problem.status, 429 | 503) => Err(problem),
            Err(Problem { status, detail, .. }) => {
                let detail = text::clean(&detail, DETAIL_BYTES_MAX);
                self.save_answer(message, None, status, detail.clone(), position)
                    .await?;
                Ok(MessageOutcome::Refused(refusal(status, &detail)))
            }
        }
    }

    /// Submits a job. `key` is its idempotency key and the hash of its request.
    async fn submit(
        &self,
        spec: &NewJob,
        key: (String, String),
        position: Option<&SourcePosition>,
    ) -> Result<JobId, Problem> {
        let mut job = spec.clone();
        // This checks that the account may start jobs, and restricts the job to the hosts that it may operate.
        self.app.admit_job(&self.operator_account().await?, &mut job).await?;

        // The driver fills in `former`: the job that this key has started before.
        let submission = Submission {
            author: self.account.clone(),
            job,
            key: Some(key),
            former: None,
            follows: Vec::new(),
        };
        let request = Box::new(submission);
        let answer = self
            .ask_driver(|reply| driver::inbox::InboxDriverMessage::Submit(request, position.cloned(), reply))
            .await?;

        match answer {
            engine::Answer::Job(job) => Ok(job),
            other => Err(refusal(500, &format!("the engine has answered a job with {other:?}"))),
        }
    }

    /// Answers a message whose key already belongs to `job`.
    async fn answer_repeat(
        &self,
        message: &InboxMessage,
        job: JobId,
        position: Option<&SourcePosition>,
    ) -> Result<JobId, Problem> {
        self.app.check_job(&self.account().await?, job, Role::Viewer).await?;
        let detail = format!("the key belongs to job {job}: nothing new starts");
        self.save_answer(message, Some(job), 202, detail, position).await?;
        Ok(job)
    }

    /// Cancels a job. The position is saved in a separate transaction, because cancelling twice after a crash does no
    /// harm.
    async fn cancel(&self, job: JobId, position: Option<&SourcePosition>) -> Result<JobId, Problem> {
        self.app
            .check_job(&self.operator_account().await?, job, Role::Operator)
            .await?;
        let request = Request::Cancel { who: self.account.clone(), job };
        self.app
            .ask_driver(|reply| driver::DriverMessage::Request(request, reply))
            .await?;
        self.save_positions(position.into_iter().cloned().collect()).await?;
        Ok(job)
    }

    /// Saves the answer to a message that started no job, together with the position.
    async fn save_answer(
        &self,
        message: &InboxMessage,
        job: Option<JobId>,
        status: u16,
        detail: String,
        position: Option<&SourcePosition>,
    ) -> Result<(), Problem> {
        let who = self.account.clone();
        let answer = InboxAnswer {
            source: self.source,
            message_id: message.id.clone(),
            key: message.key().to_owned(),
            job,
            status,
            detail,
        };
        self.ask_driver(|reply| driver::inbox::InboxDriverMessage::Answer(who, answer, position.cloned(), reply))
            .await
            .map(drop)
    }

    async fn ask_driver(
        &self,
        message: impl FnOnce(driver::Reply<engine::Answer>) -> driver::inbox::InboxDriverMessage,
    ) -> Result<engine::Answer, Problem> {
        self.app
            .ask_driver(|reply| driver::DriverMessage::Inbox(message(reply)))
            .await
    }
}
