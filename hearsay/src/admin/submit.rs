//! Submits a job, or prints what it would do.

use std::time::{Duration, Instant};

use control::model::spec::JobSpec;
use rand::TryRng as _;
use rand::rngs::SysRng;
use serde::Deserialize;
use tokio::time::sleep;

use super::exposure::{self, PrivateFile};
use super::follow::{self, Interrupts, Style};
use super::view::Job;
use crate::client::{Client, parse};
use crate::error::Error;
use crate::output;

/// Time for which a request is repeated whose response was lost.
const RETRY_TIME: Duration = Duration::from_secs(10);
const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// Flags of the commands that start a job.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Job")]
#[group(skip)]
pub(crate) struct Submit {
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
    style: Style,
}

impl Submit {
    /// Submits a job, and follows it to its end. `private` are the local files that it copies and few may read.
    pub(super) async fn run(
        self,
        client: &Client,
        spec: &JobSpec,
        private: &[PrivateFile],
        json: bool,
    ) -> Result<(), Error> {
        let Self { key, detach, cancel_on_close, mut style } = self;
        style.cancel_on_close = cancel_on_close;
        if !detach {
            check_can_follow(client).await?;
        }
        let interrupts = (!detach).then(Interrupts::catch).transpose()?;
        let has_key = key.is_some();
        let text = send_job(client, spec, key).await?;
        let job: Job = parse(&text)?;
        if has_key && job.replayed {
            output::complain(format_args!(
                "the key belongs to job {} of {}: nothing new starts",
                job.id, job.created_at
            ));
        }
        if interrupts.is_none() {
            private.iter().for_each(PrivateFile::warn_in_advance);
            return if json { output::print_json(&text) } else { output::print(format_args!("job {}", job.id)) };
        }
        let result = follow::run(client, &job, style, json, interrupts).await;
        match &result {
            Err(Error::Lost(_) | Error::NoServer(..)) => private.iter().for_each(PrivateFile::warn_in_advance),
            _ => exposure::warn(client, job.id, private).await,
        }
        result
    }

    /// Like [`run`](Self::run), through Kafka.
    #[cfg(feature = "kafka")]
    pub(super) async fn run_via(self, via: &follow::via::Via, spec: &JobSpec, json: bool) -> Result<(), Error> {
        if self.cancel_on_close {
            return Err(Error::Usage("--cancel-on-close needs a login: leave out --via".to_owned()));
        }
        via.submit(spec, self.key.map_or_else(draw_key, Ok)?, self.detach, json).await
    }
}

fn draw_key() -> Result<String, Error> {
    let draw = || SysRng.try_next_u64().map_err(Error::failed);
    Ok(format!("auto-{:016x}{:016x}", draw()?, draw()?))
}

/// Checks the key of a request.
pub(super) fn key(text: &str) -> Result<String, &'static str> {
    let is_valid = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_graphic() || byte == b' ');
    if is_valid { Ok(text.to_owned()) } else { Err("a key has printable ASCII characters, and at least one") }
}

pub(super) async fn send_job(client: &Client, spec: &JobSpec, key: Option<String>) -> Result<String, Error> {
    send(client, "/api/jobs", &serde_json::to_string(spec).map_err(Error::failed)?, key).await
}

/// Starts something. Each request has a key, so that it can be repeated if a proxy or the network loses the response.
pub(super) async fn send(client: &Client, path: &str, body: &str, key: Option<String>) -> Result<String, Error> {
    send_as(client, ("POST", path), body, key).await
}

/// Like [`send`], with any method.
pub(super) async fn send_as(
    client: &Client,
    (method, path): (&str, &str),
    body: &str,
    key: Option<String>,
) -> Result<String, Error> {
    let key = key.map_or_else(draw_key, Ok)?;
    let mut lost_at = None;
    loop {
        let error = match client.send_keyed(method, path, body, &key).await {
            Err(error @ Error::Lost(_)) => error,
            Err(error @ Error::NoServer(..)) if lost_at.is_some() => error,
            result => return result,
        };
        if lost_at.get_or_insert_with(Instant::now).elapsed() > RETRY_TIME {
            output::complain(format_args!("it may have started. With --key '{key}' a repetition starts it once"));
            return Err(error);
        }
        sleep(RETRY_PAUSE).await;
    }
}

/// Fails if the server lacks the stream of a job. A job would run there although its command fails.
pub(super) async fn check_can_follow(client: &Client) -> Result<(), Error> {
    let begin = Instant::now();
    loop {
        // No job has this number, so a server with the route refuses for another reason.
        match client.get("/api/jobs/0/stream").await {
            Err(Error::Outdated(_)) => {
                return Err(Error::Outdated(format!(
                    "{client} runs an older release, whose jobs this program cannot follow. Nothing was started: \
                     upgrade the server, or use the command line of its release"
                )));
            }
            Err(Error::Lost(_)) if begin.elapsed() < RETRY_TIME => sleep(RETRY_PAUSE).await,
            Err(error @ (Error::Lost(_) | Error::NoServer(..))) => return Err(error),
            _ => return Ok(()),
        }
    }
}

/// Fails if the server lacks the options of `put` and `get` for folders. It would take such a step for a command.
pub(super) async fn check_knows_folders(client: &Client) -> Result<(), Error> {
    let probe = r#"{"stage":[{"on":"all","get":{"path":"/etc","recursive":true}}]}"#;
    match client.send("POST", "/api/jobs?dry_run=true", probe).await {
        Err(Error::Outdated(_)) => Err(Error::Outdated(format!(
            "{client} runs an older release, which lacks these options for folders and patterns. Nothing was started: \
             upgrade it"
        ))),
        Err(error @ (Error::Lost(_) | Error::NoServer(..))) => Err(error),
        // Hosts and rights are checked with the real job.
        _ => Ok(()),
    }
}

/// Fails if the server would refuse a job.
pub(super) async fn check(client: &Client, spec: &JobSpec) -> Result<(), Error> {
    ask_for_plan(client, spec).await.map(drop)
}

pub(super) async fn ask_for_plan(client: &Client, spec: &JobSpec) -> Result<String, Error> {
    client.send("POST", "/api/jobs?dry_run=true", &serde_json::to_string(spec).map_err(Error::failed)?).await
}

/// Prints the hosts of each stage, and what the job would wait for.
pub(super) async fn plan(client: &Client, spec: &JobSpec, json: bool) -> Result<(), Error> {
    #[derive(Deserialize)]
    struct Plan {
        hosts: Vec<Vec<String>>,
        waits_for: Vec<String>,
    }
    let text = ask_for_plan(client, spec).await?;
    if json {
        return output::print_json(&text);
    }
    let Plan { hosts, waits_for } = parse(&text)?;
    for ((index, stage), hosts) in spec.job.stage.iter().enumerate().zip(hosts) {
        let name = spec.options.stage(index).name.as_ref().map(|name| format!(" ({})", output::escape(name)));
        let step = stage.action.view().into_step().map(|step| output::escape(&step.to_string()));
        let (number, action) = (index + 1, step.as_deref().unwrap_or(stage.action.name()));
        output::print(format_args!("{number} {action}{}  {}", name.unwrap_or_default(), hosts.join(" ")))?;
    }
    waits_for.iter().try_for_each(|what| output::print(format_args!("would wait for {what}")))
}
