//! Implements `--via`, which submits and follows jobs through Kafka instead of the control server's HTTP API, without a
//! login. The server takes jobs from Kafka topics, and publishes their status and their output in two other topics.

mod screen;
mod track;

use std::time::Duration;

use control::model::job::{JobId, State};
use control::model::spec::JobSpec;
use serde_json::{Value, json};
use server::kafka::{Client, Received, Sent, Start, Status};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::stream::{Filter, RECONNECT_PAUSE, RECONNECT_TIMEOUT};
use super::{CLOSED_GRACE, Interrupts, is_plain_command};
use crate::error::Error;
use crate::output;
use screen::Screen;
use track::Track;

/// The timeout for the server's answer to a submitted job, and for the remaining output of a job that has ended.
const ANSWER_MAX: Duration = Duration::from_secs(30);

/// The largest size of a message, in bytes. By default a broker accepts batches of 1 MiB, including their headers.
const MESSAGE_MAX: usize = 1_000_000;

#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Via {
    /// Reach the server through Kafka, without a login: kafka://b1:9092, as in its --kafka.
    #[arg(long, value_name = "URL", env = "HEARSAY_VIA", hide_env_values = true)]
    via: Option<String>,
}

/// Reads the messages about one job from Kafka, and prints them.
struct Follower {
    client: Client,
    id: JobId,
    /// Picks the job's messages, and records its state.
    track: Track,
    screen: Screen,
    /// The error with which writing to standard output has failed. A job that this process has started is followed to
    /// its end nevertheless.
    unprinted: Option<Error>,
    /// The message with which this process has submitted the job, if it has.
    sent: Option<Sent>,
}

/// The reasons to cancel a job that this process has started.
struct Own {
    is_interrupted: watch::Receiver<bool>,
    /// True if the job is cancelled when nobody reads its output any more.
    needs_reader: bool,
}

impl Via {
    pub(crate) fn is_given(&self) -> bool {
        self.via.as_ref().is_some_and(|url| !url.is_empty())
    }

    async fn connect(&self, start: Start) -> Result<Client, Error> {
        let client = Client::new(self.via.as_deref().unwrap_or_default());
        let mut client = client.map_err(|error| Error::Usage(format!("--via: {error}")))?;
        match client.start(start).await {
            Ok(()) => Ok(client),
            Err(error) => Err(Error::Unanswered(format!("cannot use {client}: {error}"))),
        }
    }

    /// Submits a job with the idempotency key `key`, and follows it to its end unless `detach` is true.
    pub(in crate::admin) async fn submit(
        &self,
        spec: &JobSpec,
        key: String,
        detach: bool,
        json: bool,
    ) -> Result<(), Error> {
        let mut message = json!(spec);
        message["key"] = key.as_str().into();
        if message.to_string().len() > MESSAGE_MAX {
            return Err(Error::Usage(format!(
                "the job has more than {MESSAGE_MAX} bytes: submit it without --via"
            )));
        }

        let client = self.connect(Start::Now).await?;
        let (cancel, is_interrupted) = watch::channel(false);
        let is_command =
            matches!(&spec.job.stage[..], [stage] if stage.parallel == 0 && is_plain_command(&stage.action));
        let needs_reader = is_command && spec.options.stage(0).parallel_percent.is_none();
        let cancel_triggers = (!detach).then_some(Own { is_interrupted, needs_reader });
        let work = submit(client, &message, &key, cancel_triggers, json);
        if detach {
            return work.await;
        }

        let mut interrupts = Interrupts::catch()?;
        let interrupted = async {
            interrupts.next().await;
            output::complain("cancelling the job. Ctrl-C again stops waiting for it");
            cancel.send_replace(true);
            interrupts.next().await;
        };
        tokio::select! {
            result = work => result,
            () = interrupted => Err(Error::Failed(format!("the job with the key '{key}' may still run"))),
        }
    }

    /// Prints the output of a job, as far as the topics still have it.
    pub(in crate::admin) async fn log(&self, id: JobId, filter: Filter, json: bool) -> Result<(), Error> {
        let follow = filter.follow;
        let host = filter.host.clone();
        let mut follower = Follower::new(self.connect(Start::Oldest).await?, id, filter, json);
        while !follower.client.has_caught_up() && follower.unprinted.is_none() {
            follower.step().await?;
        }

        if follower.track.is_empty() {
            return Err(Error::Failed(format!(
                "{} has nothing about job {id}. It does not exist, is too old, or the server's account does not see it",
                follower.client
            )));
        }

        if follow || follower.track.end.is_some() {
            follower.run(None).await?;
        }
        follower.finish()?;

        match host.filter(|host| follower.track.hosts().all(|name| name != host)) {
            Some(host) => Err(Error::Failed(format!("job {id} has started no task on {host}"))),
            None => Ok(()),
        }
    }
}

/// Sends the job's message, and waits for the server's answer. If `cancel_triggers` is given, it then follows the job
/// to its end.
async fn submit(
    mut client: Client,
    message: &Value,
    key: &str,
    cancel_triggers: Option<Own>,
    json: bool,
) -> Result<(), Error> {
    let mut last_error = None;
    let answered = timeout(ANSWER_MAX, request(&mut client, message, key, &mut last_error)).await;
    let Ok((sent, answer, received)) = answered else {
        let cause = last_error.map(|error| format!(" ({error})")).unwrap_or_default();
        return Err(Error::Unanswered(format!(
            "no server has answered through {client} within {} s{cause}. The job may still start: with --key '{key}' a \
             repetition starts it once",
            ANSWER_MAX.as_secs()
        )));
    };

    let id = answer
        .job
        .ok_or_else(|| Error::Failed(output::escape(&answer.detail)))?;
    let is_repeated = answer.what == "repeated";
    if is_repeated {
        output::complain(format_args!("the key belongs to job {id}: nothing new starts"));
    }

    let Some(cancel_triggers) = cancel_triggers else {
        return if json {
            output::print(json!(answer))
        } else {
            output::print(format_args!("job {id}"))
        };
    };

    let mut follower = Follower::new(client, id, Filter::default(), json);
    follower.sent = Some(sent);
    if is_repeated {
        follower.rewind(answer).await?;
    } else {
        follower.show(received)?;
    }
    follower.run(Some(cancel_triggers)).await?;

    let printed = follower.finish();
    let summary = follower.verdict()?;
    printed?;
    if json { Ok(()) } else { output::print(summary) }
}

/// Sends a job, and waits for the server's answer. Returns the sent message, the answer, and all messages received
/// meanwhile, which may be about the job.
///
/// Failures are retried without limit, and the latest one is stored in `last_error`.
async fn request(
    client: &mut Client,
    message: &Value,
    key: &str,
    last_error: &mut Option<server::Error>,
) -> (Sent, Status, Vec<Received>) {
    // Sending again is safe, because the idempotency key prevents a second job.
    let sent = loop {
        match client.send(message).await {
            Ok(sent) => break sent,
            Err(error) => *last_error = Some(error),
        }
        sleep(RECONNECT_PAUSE).await;
    };

    // All messages are kept, because the job's output may arrive before the answer.
    let mut received = Vec::new();
    loop {
        let old_count = received.len();
        match client.receive().await {
            Ok(more) => received.extend(more),
            Err(error) => {
                *last_error = Some(error);
                sleep(RECONNECT_PAUSE).await;
            }
        }

        let is_its_job = |status: &&Status| status.what == "job.submitted" && status.key.as_deref() == Some(key);
        let new_statuses = || statuses(&received[old_count..]);
        let answer = new_statuses()
            .find(|status| sent.is_answered_by(status))
            .or_else(|| new_statuses().find(is_its_job))
            .cloned();
        if let Some(answer) = answer {
            return (sent, answer, received);
        }
    }
}

fn statuses(received: &[Received]) -> impl Iterator<Item = &Status> {
    received.iter().filter_map(|message| {
        if let Received::Status(status) = message {
            Some(status)
        } else {
            None
        }
    })
}

impl Follower {
    fn new(client: Client, id: JobId, filter: Filter, json: bool) -> Self {
        Self {
            client,
            id,
            track: Track::new(id),
            screen: Screen::new(filter, json),
            unprinted: None,
            sent: None,
        }
    }

    /// Reads the topics from their beginning, for a job that an earlier message with the same key has started. If they
    /// no longer have that job, the server's answer `repeated` supplies its final state.
    async fn rewind(&mut self, repeated: Status) -> Result<(), Error> {
        let started = self.client.start(Start::Oldest).await;
        started.map_err(|error| self.lost(&error))?;
        while !self.client.has_caught_up() {
            self.step().await?;
        }

        let has_ended = repeated.state.is_some_and(|state| !state.is_open());
        if has_ended && !self.track.has_beginning && self.track.end.is_none() {
            self.track.end = Some(repeated);
        }
        Ok(())
    }

    /// Reads until the job has ended and its output is complete. `cancel_triggers` is given if this process has
    /// started the job, and only then may it be cancelled.
    async fn run(&mut self, cancel_triggers: Option<Own>) -> Result<(), Error> {
        let mut last_news_at = Instant::now();
        let mut closed_at = None;
        let mut has_cancelled = false;
        while self.track.end.is_none() || !self.track.has_all_output() {
            if self.unprinted.is_some() && closed_at.is_none() {
                let Some(Own { needs_reader, .. }) = cancel_triggers else {
                    break;
                };
                let verb = if needs_reader { "cancelling" } else { "waiting for" };
                output::complain(format_args!("standard output was closed: {verb} job {}", self.id));
                closed_at = Some(Instant::now());
            }

            let is_unread = closed_at.is_some_and(|at| at.elapsed() > CLOSED_GRACE);
            let must_cancel = cancel_triggers
                .as_ref()
                .is_some_and(|triggers| *triggers.is_interrupted.borrow() || (triggers.needs_reader && is_unread));
            if must_cancel && !has_cancelled && self.track.end.is_none() {
                has_cancelled = self.client.send(&json!({ "cancel": self.id })).await.is_ok();
            }

            if self.step().await? || !self.client.has_caught_up() {
                last_news_at = Instant::now();
            } else if self.track.end.is_some() && last_news_at.elapsed() > ANSWER_MAX {
                output::complain(format_args!(
                    "warning: part of the output of job {} has not arrived",
                    self.id
                ));
                break;
            }
        }
        Ok(())
    }

    /// Receives and prints one round of messages, and returns whether any had news about the job. It retries for a
    /// while if the brokers are unreachable, as during a restart.
    async fn step(&mut self) -> Result<bool, Error> {
        let mut failing_since = None;
        loop {
            let error = match self.client.receive().await {
                Ok(received) => return self.show(received),
                Err(error) => error,
            };

            if failing_since.is_none() {
                let seconds = RECONNECT_TIMEOUT.as_secs();
                output::complain(format_args!(
                    "lost {} while reading job {}: retrying for {seconds} s",
                    self.client, self.id
                ));
            }
            if failing_since.get_or_insert_with(Instant::now).elapsed() > RECONNECT_TIMEOUT {
                return Err(self.lost(&error));
            }
            sleep(RECONNECT_PAUSE).await;
        }
    }

    /// Prints the news about the job in these messages, and returns whether there was any.
    fn show(&mut self, received: Vec<Received>) -> Result<bool, Error> {
        // The server may still refuse this process's message, because the followed job may come from an earlier message
        // with the same key.
        let is_refusal = |status: &&Status| {
            status.job.is_none() && self.sent.as_ref().is_some_and(|sent| sent.is_answered_by(status))
        };
        if let Some(refusal) = statuses(&received).find(is_refusal) {
            return Err(Error::Failed(output::escape(&refusal.detail)));
        }

        let news: Vec<_> = received
            .into_iter()
            .flat_map(|message| self.track.take(message))
            .collect();
        self.screen.width = self.track.hosts().map(String::len).max().unwrap_or(0);
        if self.unprinted.is_none() {
            self.unprinted = news.iter().try_for_each(|news| self.screen.print(news)).err();
        }
        Ok(!news.is_empty())
    }

    /// Prints the unfinished lines and the failures that were held back, or returns the earlier error of standard
    /// output.
    fn finish(&mut self) -> Result<(), Error> {
        if let Some(error) = self.unprinted.take() {
            return Err(error);
        }
        self.screen.finish()?;
        self.track.rest().iter().try_for_each(|news| self.screen.print(news))
    }

    /// Returns the summary of a job that has ended: in `Ok` if the job succeeded, and otherwise as the error.
    fn verdict(&self) -> Result<String, Error> {
        let Track { succeeded, ended, has_beginning, end, .. } = &self.track;
        let state = end.as_ref().and_then(|end| end.state).unwrap_or(State::Failed);
        let head = format!("job {} {}", self.id, state.name());
        let end_with_detail = end
            .as_ref()
            .filter(|end| end.what == "job.ended" && !end.detail.is_empty());

        // Tasks that never had their turn have no events, so the counts are complete only for a successful job.
        match (state, end_with_detail) {
            (State::Successful, _) if !has_beginning => Ok(head),
            (State::Successful, _) => {
                let unit = if *ended == self.track.hosts().count() {
                    "hosts"
                } else {
                    "tasks"
                };
                Ok(format!("{head}: {succeeded} of {ended} {unit} succeeded"))
            }
            (_, Some(end)) => Err(Error::Failed(format!("{head}: {}", output::escape(&end.detail)))),
            (_, None) => Err(Error::Failed(head)),
        }
    }

    fn lost(&self, error: &server::Error) -> Error {
        Error::Unanswered(format!(
            "cannot use {}: {error}. Job {} may still be running",
            self.client, self.id
        ))
    }
}
