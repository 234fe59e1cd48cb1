//! Implements `--via`, which submits and follows jobs through Kafka instead of the control server's HTTP API, without a
//! login. The server takes jobs from Kafka topics, and publishes their status and their output in two other topics.

mod screen;
mod track;

use std::time::Duration;

use hearsay_control::model::job::NewJob;
use hearsay_control::model::job::{JobId, State};
use hearsay_control::model::spec::Parallel;
use hearsay_server::kafka::{Client, Received, Sent, Start, Status};
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::stream::{RECONNECT_DELAY, RECONNECT_TIMEOUT, StreamFilter};
use super::{CLOSED_STDOUT_GRACE, Interrupts, is_plain_command};
use crate::error::Error;
use crate::output;
use screen::KafkaPrinter;
use track::JobTracker;

/// The timeout for the server's answer to a submitted job, and for the remaining output of a job that has ended.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(30);

/// The largest size of a message, in bytes. By default a broker accepts batches of 1 MiB, including their headers.
const MESSAGE_BYTES_MAX: usize = 1_000_000;

#[derive(Debug, Clone, clap::Args)]
pub(crate) struct ViaFlag {
    /// Reach the server through Kafka, without a login: kafka://b1:9092, as in its --kafka. --json then prints the
    /// job's messages from the topics `status` and `logs`.
    #[arg(long, value_name = "URL", env = "HEARSAY_VIA", hide_env_values = true)]
    via: Option<String>,
}

/// Reads the messages about one job from Kafka, and prints them.
struct KafkaFollower {
    client: Client,
    id: JobId,
    /// Picks the job's messages, and records its state.
    tracker: JobTracker,
    printer: KafkaPrinter,
    /// The error with which writing to standard output has failed. A job that this process has started is followed to
    /// its end nevertheless.
    print_error: Option<Error>,
    /// The message with which this process has submitted the job, if it has.
    submission: Option<Sent>,
}

/// The reasons to cancel a job that this process has started.
struct CancelTriggers {
    is_interrupted: watch::Receiver<bool>,
    /// True if the job is cancelled when nobody reads its output any more.
    needs_reader: bool,
}

impl ViaFlag {
    pub(crate) fn is_given(&self) -> bool {
        self.via.as_ref().is_some_and(|url| !url.is_empty())
    }

    async fn connect(&self, start: Start) -> Result<Client, Error> {
        let client = Client::new(self.via.as_deref().unwrap_or_default());
        let mut client = client.map_err(|error| Error::Usage(format!("--via: {error:#}")))?;
        match client.start(start).await {
            Ok(()) => Ok(client),
            Err(error) => Err(Error::Unanswered(format!("cannot use {client}: {error:#}"))),
        }
    }

    /// Submits a job with the idempotency key `key`, and follows it to its end unless `detach` is true.
    pub(in crate::admin) async fn submit(
        &self,
        spec: &NewJob,
        key: String,
        detach: bool,
        json: bool,
    ) -> Result<(), Error> {
        let mut message = json!(spec);
        message["key"] = key.as_str().into();
        if message.to_string().len() > MESSAGE_BYTES_MAX {
            return Err(Error::Usage(format!(
                "the job has more than {MESSAGE_BYTES_MAX} bytes: submit it without --via"
            )));
        }

        let client = self.connect(Start::Now).await?;
        let (cancel, is_interrupted) = watch::channel(false);
        // A single command of the user that runs on all hosts at once may be endless, so it is cancelled when nobody
        // reads its output.
        let needs_reader = match &spec.stage[..] {
            [stage] => stage.parallel == Parallel::Hosts(0) && is_plain_command(&stage.action),
            _ => false,
        };
        let cancel_triggers = (!detach).then_some(CancelTriggers { is_interrupted, needs_reader });
        let work = submit_and_follow(client, &message, &key, cancel_triggers, json);
        if detach {
            return work.await;
        }

        let mut interrupts = Interrupts::catch()?;
        let interrupted = async {
            interrupts.next().await;
            output::warn("cancelling the job. Ctrl-C again stops waiting for it");
            cancel.send_replace(true);
            interrupts.next().await;
        };
        tokio::select! {
            result = work => result,
            () = interrupted => Err(Error::Failed(format!("the job with the key '{key}' may still run"))),
        }
    }

    /// Prints the output of a job, as far as the topics still have it.
    pub(in crate::admin) async fn print_log(&self, id: JobId, filter: StreamFilter, json: bool) -> Result<(), Error> {
        let follow = filter.follow;
        let host = filter.host.clone();
        let mut follower = KafkaFollower::new(self.connect(Start::Oldest).await?, id, filter, json);
        while !follower.client.has_caught_up() && follower.print_error.is_none() {
            follower.receive_round().await?;
        }

        if follower.tracker.is_empty() {
            return Err(Error::Failed(format!(
                "{} has nothing about job {id}. It does not exist, is too old, or the server's account does not see it",
                follower.client
            )));
        }

        if follow || follower.tracker.final_status.is_some() {
            follower.run(None).await?;
        }
        follower.finish()?;

        match host.filter(|host| follower.tracker.hosts().all(|name| name != host)) {
            Some(host) => Err(Error::Failed(format!("job {id} has started no task on {host}"))),
            None => Ok(()),
        }
    }
}

/// Sends the job's message, and waits for the server's answer. If `cancel_triggers` is given, it then follows the job
/// to its end.
async fn submit_and_follow(
    mut client: Client,
    message: &Value,
    key: &str,
    cancel_triggers: Option<CancelTriggers>,
    json: bool,
) -> Result<(), Error> {
    let mut last_error = None;
    let answered = timeout(
        ANSWER_TIMEOUT,
        send_until_answered(&mut client, message, key, &mut last_error),
    )
    .await;
    let Ok((sent, answer, received)) = answered else {
        let cause = last_error.map_or_default(|error| format!(" ({error:#})"));
        return Err(Error::Unanswered(format!(
            "no server has answered through {client} within {} s{cause}. The job may still start: with --key '{key}' a \
             repetition starts it once",
            ANSWER_TIMEOUT.as_secs()
        )));
    };

    let id = answer
        .job
        .ok_or_else(|| Error::Failed(output::escape(&answer.detail)))?;
    let is_repeated = answer.what == "repeated";
    if is_repeated {
        output::warn(format_args!("the key belongs to job {id}: nothing new starts"));
    }

    let Some(cancel_triggers) = cancel_triggers else {
        return if json {
            output::print(json!(answer))
        } else {
            output::print(format_args!("job {id}"))
        };
    };

    let mut follower = KafkaFollower::new(client, id, StreamFilter::default(), json);
    follower.submission = Some(sent);
    if is_repeated {
        follower.rewind(answer).await?;
    } else {
        follower.on_messages(received)?;
    }
    follower.run(Some(cancel_triggers)).await?;

    let printed = follower.finish();
    let summary = follower.summary()?;
    printed?;
    if json { Ok(()) } else { output::print(summary) }
}

/// Sends a job, and waits for the server's answer. Returns the sent message, the answer, and all messages received
/// meanwhile, which may be about the job.
///
/// Failures are retried without limit, and the latest one is stored in `last_error`.
async fn send_until_answered(
    client: &mut Client,
    message: &Value,
    key: &str,
    last_error: &mut Option<anyhow::Error>,
) -> (Sent, Status, Vec<Received>) {
    // Sending again is safe, because the idempotency key prevents a second job.
    let sent = loop {
        match client.send(message).await {
            Ok(sent) => break sent,
            Err(error) => *last_error = Some(error),
        }
        sleep(RECONNECT_DELAY).await;
    };

    // All messages are kept, because the job's output may arrive before the answer.
    let mut received = Vec::new();
    loop {
        let old_count = received.len();
        match client.receive().await {
            Ok(more) => received.extend(more),
            Err(error) => {
                *last_error = Some(error);
                sleep(RECONNECT_DELAY).await;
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

impl KafkaFollower {
    fn new(client: Client, id: JobId, filter: StreamFilter, json: bool) -> Self {
        Self {
            client,
            id,
            tracker: JobTracker::new(id),
            printer: KafkaPrinter::new(filter, json),
            print_error: None,
            submission: None,
        }
    }

    /// Reads the topics from their beginning, for a job that an earlier message with the same key has started. If they
    /// no longer have that job, the server's answer `repeated` supplies its final state.
    async fn rewind(&mut self, repeated: Status) -> Result<(), Error> {
        let started = self.client.start(Start::Oldest).await;
        started.map_err(|error| self.connection_error(&error))?;
        while !self.client.has_caught_up() {
            self.receive_round().await?;
        }

        let has_ended = repeated.state.is_some_and(|state| !state.is_open());
        if has_ended && !self.tracker.has_submission && self.tracker.final_status.is_none() {
            self.tracker.final_status = Some(repeated);
        }
        Ok(())
    }

    /// Reads until the job has ended and its output is complete. `cancel_triggers` is given if this process has
    /// started the job, and only then may it be cancelled.
    async fn run(&mut self, cancel_triggers: Option<CancelTriggers>) -> Result<(), Error> {
        let mut last_news_at = Instant::now();
        let mut closed_at = None;
        let mut has_cancelled = false;
        while self.tracker.final_status.is_none() || !self.tracker.has_all_output() {
            if self.print_error.is_some() && closed_at.is_none() {
                let Some(CancelTriggers { needs_reader, .. }) = cancel_triggers else {
                    break;
                };
                let verb = if needs_reader { "cancelling" } else { "waiting for" };
                output::warn(format_args!("standard output was closed: {verb} job {}", self.id));
                closed_at = Some(Instant::now());
            }

            let is_unread = closed_at.is_some_and(|at| at.elapsed() > CLOSED_STDOUT_GRACE);
            let must_cancel = cancel_triggers
                .as_ref()
                .is_some_and(|triggers| *triggers.is_interrupted.borrow() || (triggers.needs_reader && is_unread));
            if must_cancel && !has_cancelled && self.tracker.final_status.is_none() {
                has_cancelled = self.client.send(&json!({ "cancel": self.id })).await.is_ok();
            }

            if self.receive_round().await? || !self.client.has_caught_up() {
                last_news_at = Instant::now();
            } else if self.tracker.final_status.is_some() && last_news_at.elapsed() > ANSWER_TIMEOUT {
                self.printer.has_gaps = true;
                break;
            }
        }
        Ok(())
    }

    /// Receives and prints one round of messages, and returns whether any had news about the job. It retries for a
    /// while if the brokers are unreachable, as during a restart.
    async fn receive_round(&mut self) -> Result<bool, Error> {
        let mut failing_since = None;
        loop {
            let error = match self.client.receive().await {
                Ok(received) => return self.on_messages(received),
                Err(error) => error,
            };

            if failing_since.is_none() {
                let seconds = RECONNECT_TIMEOUT.as_secs();
                output::warn(format_args!(
                    "lost {} while reading job {}: retrying for {seconds} s",
                    self.client, self.id
                ));
            }
            if failing_since.get_or_insert_with(Instant::now).elapsed() > RECONNECT_TIMEOUT {
                return Err(self.connection_error(&error));
            }
            sleep(RECONNECT_DELAY).await;
        }
    }

    /// Prints the news about the job in these messages, and returns whether there was any.
    fn on_messages(&mut self, received: Vec<Received>) -> Result<bool, Error> {
        // The server may still refuse this process's message, because the followed job may come from an earlier message
        // with the same key.
        let is_refusal = |status: &&Status| {
            status.job.is_none() && self.submission.as_ref().is_some_and(|sent| sent.is_answered_by(status))
        };
        if let Some(refusal) = statuses(&received).find(is_refusal) {
            return Err(Error::Failed(output::escape(&refusal.detail)));
        }

        let news: Vec<_> = received
            .into_iter()
            .flat_map(|message| self.tracker.on_message(message))
            .collect();
        self.printer.host_width = self.tracker.hosts().map(String::len).max().unwrap_or(0);
        if self.print_error.is_none() {
            self.print_error = news.iter().try_for_each(|news| self.printer.print(news)).err();
        }
        Ok(!news.is_empty())
    }

    /// Prints the unfinished lines, and the failures that were held back because their output has not arrived. If
    /// writing to standard output has failed earlier, it returns that error instead.
    fn finish(&mut self) -> Result<(), Error> {
        if let Some(error) = self.print_error.take() {
            return Err(error);
        }
        self.printer.finish()?;
        self.tracker
            .take_held_failures()
            .iter()
            .try_for_each(|news| self.printer.print(news))?;

        if self.printer.has_gaps {
            return Err(Error::Incomplete(format!(
                "part of the output of job {} is missing",
                self.id
            )));
        }
        Ok(())
    }

    /// Returns the summary of a job that has ended: in `Ok` if the job succeeded, and otherwise as the error.
    fn summary(&self) -> Result<String, Error> {
        let JobTracker {
            succeeded,
            ended,
            has_submission: has_beginning,
            final_status: end,
            ..
        } = &self.tracker;
        let state = end.as_ref().and_then(|end| end.state).unwrap_or(State::Failed);
        let head = format!("job {} {}", self.id, state.name());
        let end_with_detail = end
            .as_ref()
            .filter(|end| end.what == "job.ended" && !end.detail.is_empty());

        // Tasks that never had their turn have no events, so the counts are complete only for a successful job.
        match (state, end_with_detail) {
            // The topic no longer has the job's submission, so other status events may be missing too.
            (State::Successful, _) if !has_beginning => Ok(head),
            (State::Successful, _) => {
                let unit = if *ended == self.tracker.hosts().count() {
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

    fn connection_error(&self, error: &anyhow::Error) -> Error {
        Error::Unanswered(format!(
            "cannot use {}: {error:#}. Job {} may still be running",
            self.client, self.id
        ))
    }
}
