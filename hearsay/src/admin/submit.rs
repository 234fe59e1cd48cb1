//! Submits a job to the server and follows it, or prints what the job would do.
//!
//! Commands that start other work, such as updates, also send their requests through this module. Each request carries
//! an idempotency key, so that it can be retried without starting anything twice.

use std::time::{Duration, Instant};

use hearsay_control::model::job::NewJob;
use rand::TryRng as _;
use rand::rngs::SysRng;
use serde::Deserialize;
use tokio::time::sleep;

use super::follow::{self, Interrupts, OutputStyle};
use super::view::Job;
use crate::client::{Client, parse};
use crate::error::Error;
use crate::output;

/// The time for which a request is retried after its response was lost.
const RETRY_TIME_MAX: Duration = Duration::from_secs(10);
const RETRY_DELAY: Duration = Duration::from_millis(250);

/// Flags of the commands that start a job.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Job")]
#[group(skip)]
pub(crate) struct SubmitFlags {
    /// Key of the request. The same key means the same job, so a repeated command starts nothing twice.
    #[arg(long, value_parser = key)]
    key: Option<String>,
    /// Print the job's number, and do not wait. `hearsay job follow` waits for it later.
    #[arg(long, conflicts_with_all = ["group", "quiet"])]
    detach: bool,
    /// Cancel the job, even a rollout, and exit with 0 if standard output is closed, as by `| grep -q`.
    #[arg(long, conflicts_with = "detach")]
    cancel_on_close: bool,
    #[command(flatten)]
    style: OutputStyle,
}

impl SubmitFlags {
    /// Returns the idempotency key of the request, and whether the command ends without waiting.
    pub(super) fn into_key_and_detach(self) -> (Option<String>, bool) {
        (self.key, self.detach)
    }

    /// Submits a job and, unless `--detach` is given, follows it to its end.
    pub(super) async fn run(self, client: &Client, spec: &NewJob, json: bool) -> Result<(), Error> {
        let Self { key, detach, cancel_on_close, mut style } = self;
        style.cancel_on_close = cancel_on_close;

        let interrupts = (!detach).then(Interrupts::catch).transpose()?;
        let has_key = key.is_some();
        let text = send_job(client, spec, key).await?;
        let job: Job = parse(&text)?;
        if has_key && job.replayed {
            output::warn(format_args!(
                "the key belongs to job {} of {}: nothing new starts",
                job.id, job.created_at
            ));
        }

        if detach {
            return if json {
                output::print_json(&text)
            } else {
                output::print(format_args!("job {}", job.id))
            };
        }

        follow::run(client, &job, style, json, interrupts).await
    }

    /// Works like [`run`](Self::run), but submits the job through Kafka.
    #[cfg(feature = "kafka")]
    pub(super) async fn run_via(self, via: &follow::via::ViaFlag, spec: &NewJob, json: bool) -> Result<(), Error> {
        if self.cancel_on_close {
            return Err(Error::Usage(
                "--cancel-on-close needs a login: leave out --via".to_owned(),
            ));
        }
        let key = self.key.map_or_else(random_key, Ok)?;
        via.submit(spec, key, self.detach, json).await
    }
}

/// Generates a random idempotency key.
fn random_key() -> Result<String, Error> {
    let draw = || SysRng.try_next_u64().map_err(Error::failed);
    Ok(format!("auto-{:016x}{:016x}", draw()?, draw()?))
}

/// Validates the value of `--key`, the idempotency key of a request.
pub(super) fn key(text: &str) -> Result<String, &'static str> {
    let is_valid = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_graphic() || byte == b' ');
    if is_valid {
        Ok(text.to_owned())
    } else {
        Err("a key has printable ASCII characters, and at least one")
    }
}

pub(super) async fn send_job(client: &Client, spec: &NewJob, key: Option<String>) -> Result<String, Error> {
    let body = serde_json::to_string(spec).map_err(Error::failed)?;
    post_idempotent(client, "/api/jobs", &body, key).await
}

/// Sends a POST request that starts some work, and returns the body of the response.
///
/// The request carries `key`, or else a random idempotency key, so that it can be retried if a proxy or the network
/// loses the response.
pub(super) async fn post_idempotent(
    client: &Client,
    path: &str,
    body: &str,
    key: Option<String>,
) -> Result<String, Error> {
    send_idempotent(client, ("POST", path), body, key).await
}

/// Works like [`post_idempotent`], but with any HTTP method.
pub(super) async fn send_idempotent(
    client: &Client,
    (method, path): (&str, &str),
    body: &str,
    key: Option<String>,
) -> Result<String, Error> {
    let key = key.map_or_else(random_key, Ok)?;
    let mut lost_at = None;

    loop {
        let error = match client.send_keyed(method, path, body, &key).await {
            Err(error @ Error::Lost(_)) => error,
            // A failure to connect is retried only if an earlier attempt may have reached the server.
            Err(error @ Error::NoServer(..)) if lost_at.is_some() => error,
            result => return result,
        };

        if lost_at.get_or_insert_with(Instant::now).elapsed() > RETRY_TIME_MAX {
            output::warn(format_args!(
                "it may have started. With --key '{key}' a repetition starts it once"
            ));
            return Err(error);
        }
        sleep(RETRY_DELAY).await;
    }
}

/// Fails if the server would refuse a job.
pub(super) async fn check_job(client: &Client, spec: &NewJob) -> Result<(), Error> {
    fetch_plan(client, spec).await.map(drop)
}

/// Submits a job as a dry run, and returns the server's plan as JSON text.
pub(super) async fn fetch_plan(client: &Client, spec: &NewJob) -> Result<String, Error> {
    let body = serde_json::to_string(spec).map_err(Error::failed)?;
    client.send("POST", "/api/jobs?dry_run=true", &body).await
}

/// Prints the hosts of each stage, and what the job would wait for.
pub(super) async fn print_plan(client: &Client, spec: &NewJob, json: bool) -> Result<(), Error> {
    let text = fetch_plan(client, spec).await?;
    if json {
        return output::print_json(&text);
    }

    let Plan { hosts, waits_for } = parse(&text)?;
    for ((index, stage), hosts) in spec.stage.iter().enumerate().zip(hosts) {
        let name = stage.name.as_ref().map(|name| format!(" ({})", output::escape(name)));
        // A step has a description of its own.
        let step = stage.action.step().map(|step| output::escape(&step.to_string()));
        let number = index + 1;
        let action = step.as_deref().unwrap_or(stage.action.name());
        output::print(format_args!(
            "{number} {action}{}  {}",
            name.unwrap_or_default(),
            hosts.join(" ")
        ))?;
    }

    waits_for
        .iter()
        .try_for_each(|what| output::print(format_args!("would wait for {what}")))
}

/// The server's response to the dry run of a job.
#[derive(Deserialize)]
struct Plan {
    /// The hosts of each stage.
    hosts: Vec<Vec<String>>,
    waits_for: Vec<String>,
}
