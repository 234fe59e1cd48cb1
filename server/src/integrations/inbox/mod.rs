//! Handles the messages of all job sources (Kafka, Redis and the drop folder). A message starts or cancels a job, or
//! gets an answer which says that it was refused or is a repeat.
//!
//! A position is a named value in the database that records how far a source has been read or written.

mod content;
mod rules;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use control::engine::{self, Request, Submission};
use control::model::account::Role;
use control::model::job::JobId;
use control::model::spec::JobSpec;
use control::model::text;
use control::model::time::Time;
use gossip_node::http::Problem;
use tokio::sync::Mutex;
use tokio::time::sleep;
use tracing::warn;

use super::retry::PAUSE;
use crate::api::App;
use crate::api::access::Account;
use crate::clock::wall;
use crate::driver;
use crate::error::Error;
use crate::store::Store;
use crate::store::inbox::{Answer, Position, RESTORED};
pub(super) use content::{BYTES_MAX, Content, Format};
pub(super) use rules::Message;
use rules::{Decision, Known, Rules, refusal};

/// The default age beyond which a message is refused.
const MAX_AGE: Duration = Duration::from_secs(600);

/// The maximum length of a refusal's text, in bytes. The text may quote the message.
const DETAIL_MAX: usize = 1000;

/// The name of the position that stores the time at which a source was first configured.
const SINCE: &str = "since";
/// The name of the position that stores the number of the last event at that time.
pub(super) const SINCE_EVENT: &str = "since-event";

/// The outcome of a message.
#[derive(Debug)]
pub(super) enum Outcome {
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
    rules: Rules,
    /// Serialises the messages, so that the second of two with the same key is answered as a repeat.
    turn: Mutex<()>,
}

impl Inbox {
    /// Opens the inbox of a source. On the source's first use, it records the time and the last event.
    pub(super) async fn open(
        app: &Arc<App>,
        source: &'static str,
        account: String,
        max_age: Option<Duration>,
    ) -> Result<Arc<Self>, Error> {
        let rules = Rules {
            since: wall(),
            restored: Time(0),
            max_age: max_age.unwrap_or(MAX_AGE),
        };
        let mut inbox = Self {
            app: Arc::clone(app),
            source,
            account,
            rules,
            turn: Mutex::new(()),
        };
        let setup_error = |problem: Problem| Error(format!("cannot set up --{source}: {}", problem.detail));

        let positions = inbox.positions().await.map_err(setup_error)?;
        let time = |name| positions.get(name).and_then(|time| time.parse().ok()).map(Time);
        inbox.rules.restored = time(RESTORED).unwrap_or_default();
        match time(SINCE) {
            Some(since) => inbox.rules.since = since,
            None => {
                let event = app.read(Store::last_event).await.map_err(setup_error)?;
                let first_use = vec![inbox.position(SINCE, rules.since.0), inbox.position(SINCE_EVENT, event)];
                inbox.save(first_use).await.map_err(setup_error)?;
            }
        }

        if let Err(problem) = inbox.author().await {
            warn!(
                "--{source}-account: {}. Until then all messages are refused",
                problem.detail
            );
        }

        // Register the source, so that the API lists it from the start.
        app.sources.change(source, |_| ());
        Ok(Arc::new(inbox))
    }

    /// Reports that messages have disappeared from the source before the server read them.
    #[cfg(any(feature = "kafka", feature = "redis"))]
    pub(super) fn report_loss(&self, detail: &str) {
        warn!("{detail}");
        self.app
            .sources
            .change(self.source, |source| source.on_loss(wall(), detail));
    }

    pub(super) fn position(&self, name: &str, value: impl std::fmt::Display) -> Position {
        Position {
            source: self.source,
            name: name.to_owned(),
            value: Some(value.to_string()),
        }
    }

    pub(super) async fn positions(&self) -> Result<BTreeMap<String, String>, Problem> {
        let source = self.source;
        self.app.read(move |store| store.positions(source)).await
    }

    pub(super) async fn save(&self, positions: Vec<Position>) -> Result<(), Problem> {
        if positions.is_empty() {
            return Ok(());
        }
        self.ask(|reply| driver::inbox::Message::Save(positions, reply))
            .await
            .map(drop)
    }

    /// Returns the source's account with its current roles.
    pub(super) async fn account(&self) -> Result<Account, Problem> {
        self.app.account_named(self.account.clone()).await
    }

    /// Returns the source's account, or an error if it does not exist or may not start jobs.
    async fn author(&self) -> Result<Account, Problem> {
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

        account.need_somewhere(Role::Operator).map(|()| account)
    }

    /// Handles a message, and saves `position`, the position after it. It keeps retrying while the server is at its
    /// limit of open tasks or cannot save.
    pub(super) async fn take(&self, message: &Message, position: Option<Position>) -> Outcome {
        if self.rules.skips(message) {
            return Outcome::Skipped;
        }

        let mut has_warned = false;
        loop {
            match self.attempt(message, position.as_ref()).await {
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
            sleep(PAUSE).await;
        }
    }

    /// Makes one attempt to handle a message. An error is always temporary, because a refusal is returned as an
    /// outcome.
    async fn attempt(&self, message: &Message, position: Option<&Position>) -> Result<Outcome, Problem> {
        let _guard = self.turn.lock().await;
        let source = self.source;
        let author = self.account.clone();
        let id = message.id.clone();
        let key = message.key().to_owned();
        let look_up = move |store: &Store| {
            Ok(Known {
                job: store.request(&author, &key)?,
                answer: store.answer(source, &id)?,
            })
        };
        let known = self.app.read(look_up).await?;

        let result = match self.rules.decide(wall(), message, known) {
            Decision::Done(result) => {
                self.save(position.into_iter().cloned().collect()).await?;
                return Ok(result.map_or_else(Outcome::Refused, Outcome::Job));
            }
            Decision::Refuse(problem) => Err(problem),
            Decision::Repeat(job) => self.repeat(message, job, position).await,
            Decision::Submit(spec, hash) => self.submit(spec, (message.key().to_owned(), hash), position).await,
            Decision::Cancel(job) => self.cancel(job, position).await,
        };

        match result {
            Ok(job) => Ok(Outcome::Job(job)),
            Err(problem) if matches!(problem.status, 429 | 503) => Err(problem),
            Err(Problem { status, detail, .. }) => {
                let detail = text::clean(&detail, DETAIL_MAX);
                self.answer(message, None, status, detail.clone(), position).await?;
                Ok(Outcome::Refused(refusal(status, &detail)))
            }
        }
    }

    /// Submits a job. `key` is its idempotency key and the hash of its request.
    async fn submit(
        &self,
        spec: &JobSpec,
        key: (String, String),
        position: Option<&Position>,
    ) -> Result<JobId, Problem> {
        let JobSpec { mut job, options, .. } = spec.clone();
        self.app.admit(&self.author().await?, &mut job).await?;

        let submission = Submission {
            author: self.account.clone(),
            job,
            key: Some(key),
            former: None,
        };
        let request = Box::new((submission, options));
        let answer = self
            .ask(|reply| driver::inbox::Message::Submit(request, position.cloned(), reply))
            .await?;

        match answer {
            engine::Answer::Job(job) => Ok(job),
            other => Err(refusal(500, &format!("the engine has answered a job with {other:?}"))),
        }
    }

    /// Answers a message whose key already belongs to `job`.
    async fn repeat(&self, message: &Message, job: JobId, position: Option<&Position>) -> Result<JobId, Problem> {
        self.app.check_job(&self.account().await?, job, Role::Viewer).await?;
        let detail = format!("the key belongs to job {job}: nothing new starts");
        self.answer(message, Some(job), 202, detail, position).await?;
        Ok(job)
    }

    /// Cancels a job. The position is saved in a separate transaction, because cancelling twice after a crash does no
    /// harm.
    async fn cancel(&self, job: JobId, position: Option<&Position>) -> Result<JobId, Problem> {
        self.app.check_job(&self.author().await?, job, Role::Operator).await?;
        let request = Request::Cancel { who: self.account.clone(), job };
        self.app.ask(|reply| driver::Message::Request(request, reply)).await?;
        self.save(position.into_iter().cloned().collect()).await?;
        Ok(job)
    }

    /// Saves the answer to a message that started no job, together with the position.
    async fn answer(
        &self,
        message: &Message,
        job: Option<JobId>,
        status: u16,
        detail: String,
        position: Option<&Position>,
    ) -> Result<(), Problem> {
        let who = self.account.clone();
        let answer = Answer {
            source: self.source,
            message: message.id.clone(),
            key: message.key().to_owned(),
            job,
            status,
            detail,
        };
        self.ask(|reply| driver::inbox::Message::Answer(who, answer, position.cloned(), reply))
            .await
            .map(drop)
    }

    async fn ask(
        &self,
        message: impl FnOnce(driver::Reply<engine::Answer>) -> driver::inbox::Message,
    ) -> Result<engine::Answer, Problem> {
        self.app.ask(|reply| driver::Message::Inbox(message(reply))).await
    }
}
