//! Follows a job of the control server until it ends, for the commands that start or watch jobs. It prints the job's
//! output, cancels the job on a signal, and turns the job's result into the exit code.

pub(super) mod collect;
pub(super) mod group;
mod identity;
mod lines;
pub(super) mod live;
pub(super) mod progress;
pub(super) mod stream;
#[cfg(feature = "kafka")]
pub(super) mod via;

use std::pin::pin;
use std::time::{Duration, Instant};

use hearsay_control::model::action::Action;
use hearsay_control::model::job::{JobId, State};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::time::{sleep, timeout};

use super::view::Job;
use crate::client::Client;
use crate::error::Error;
use crate::output;
pub(super) use identity::IdReuseGuard;
use live::LivePrinter;
use progress::JobProgress;
use stream::{JobStream, RECONNECT_DELAY, RECONNECT_TIMEOUT, StreamFilter};

/// After standard output was closed, a job gets this long to end by itself before it may be cancelled.
const CLOSED_STDOUT_GRACE: Duration = Duration::from_secs(1);

/// Flags for the form of a job's output.
#[derive(Debug, Clone, Copy, clap::Args)]
pub(crate) struct OutputStyle {
    /// Print the output when the job has ended, once for all hosts on which it is equal.
    #[arg(long)]
    group: bool,
    /// Print nothing but the output of hosts that fail. The warnings of the other hosts are left out too.
    #[arg(long, short)]
    quiet: bool,
    /// Only the commands that start a job have this flag.
    #[arg(skip)]
    pub(super) cancel_on_close: bool,
}

impl OutputStyle {
    /// Returns the style for a job that exists only for its output: the output is printed as it arrives, and the job is
    /// cancelled when standard output is closed.
    pub(super) fn live() -> Self {
        Self { group: false, quiet: false, cancel_on_close: true }
    }
}

/// Ctrl-C and SIGTERM, which cancel a job that this process has started.
pub(super) struct Interrupts([Signal; 2]);

impl Interrupts {
    /// Installs the signal handlers. From then on, these signals no longer terminate the process.
    pub(super) fn catch() -> Result<Self, Error> {
        let catch = |kind| signal(kind).map_err(Error::failed);
        Ok(Self([catch(SignalKind::interrupt())?, catch(SignalKind::terminate())?]))
    }

    /// Waits for the next of these signals.
    pub(super) async fn next(&mut self) {
        let [interrupt, terminate] = &mut self.0;
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
    }
}

/// Follows a job until it ends, prints its output, and fails unless it succeeds. `interrupts` is given if this process
/// has started the job, which a signal then cancels. Without `interrupts`, this process never cancels the job.
pub(super) async fn run(
    client: &Client,
    job: &Job,
    style: OutputStyle,
    json: bool,
    interrupts: Option<Interrupts>,
) -> Result<(), Error> {
    let work = watch_and_report(client, job, style, json, interrupts.is_some());
    let Some(mut interrupts) = interrupts else {
        return work.await;
    };
    cancel_on_signal(client, job.id, &mut interrupts, work).await
}

/// Waits until a job has ended, successfully or not. Prints no output, only notices about what the job waits for.
pub(super) async fn wait(client: &Client, job: &Job, interrupts: &mut Interrupts) -> Result<(), Error> {
    let is_quiet = false;
    let work = async { watch(client, job, is_quiet, None).await.map(drop) };
    cancel_on_signal(client, job.id, interrupts, work).await
}

/// Runs `work`, which follows the job `id`. The first signal cancels the job while `work` continues, and the second
/// signal stops the waiting.
pub(super) async fn cancel_on_signal(
    client: &Client,
    id: JobId,
    interrupts: &mut Interrupts,
    work: impl Future<Output = Result<(), Error>>,
) -> Result<(), Error> {
    let mut work = pin!(work);
    tokio::select! {
        result = &mut work => return result,
        () = interrupts.next() => {}
    }

    output::warn(format_args!("cancelling job {id}. Ctrl-C again stops waiting for it"));
    let cancelled = async {
        cancel_job(client, id).await?;
        work.await
    };
    tokio::select! {
        result = cancelled => result,
        () = interrupts.next() => Err(Error::Failed(format!("job {id} may still be running: hearsay job show {id}"))),
    }
}

/// Sends a request without a body, and retries it for a while if the server is unreachable, as during a restart.
pub(super) async fn send_with_retry(client: &Client, method: &str, path: &str) -> Result<String, Error> {
    let deadline = Instant::now() + RECONNECT_TIMEOUT;
    loop {
        match client.send(method, path, "").await {
            Err(Error::Lost(_) | Error::NoServer(..)) if Instant::now() < deadline => sleep(RECONNECT_DELAY).await,
            result => return result,
        }
    }
}

/// Cancels a job. A refusal is no error if the job has ended meanwhile.
async fn cancel_job(client: &Client, id: JobId) -> Result<(), Error> {
    let Err(error) = send_with_retry(client, "POST", &format!("/api/jobs/{id}/cancel")).await else {
        return Ok(());
    };
    if Job::fetch(client, id).await.is_ok_and(|job| !job.state.is_open()) {
        return Ok(());
    }

    output::warn(format_args!("job {id} was not cancelled: hearsay job cancel {id}"));
    Err(error)
}

/// Follows a job, and prints its output and its summary in the chosen style. `is_submitter` is true if this process has
/// started the job.
async fn watch_and_report(
    client: &Client,
    job: &Job,
    style: OutputStyle,
    json: bool,
    is_submitter: bool,
) -> Result<(), Error> {
    let is_live = !json && !style.group && !style.quiet;
    let live = is_live.then(|| LivePrinter::for_job(job));
    // `Closed` means that the reader of standard output has closed it.
    let watched = match watch(client, job, style.quiet, live).await {
        Err(Error::Closed) if style.cancel_on_close => {
            output::warn(format_args!("standard output was closed: cancelling job {}", job.id));
            cancel_job(client, job.id).await?;
            if Job::fetch(client, job.id).await?.state != State::Failed {
                return Err(Error::Closed);
            }
            // The job has failed by itself. It is read again, quietly and without output, to report that failure.
            watch(client, job, true, None).await
        }
        Err(Error::Closed) => finish_after_stdout_closed(client, job, is_submitter).await,
        watched => watched,
    };

    let mut progress = watched.inspect_err(|_| {
        output::warn(format_args!(
            "job {0} may still be running: hearsay job follow {0}",
            job.id
        ));
    })?;

    let printed = if json {
        print_json(client, job.id, &mut progress).await
    } else if is_live || (style.quiet && !progress.has_failures()) {
        Ok(())
    } else {
        print_groups(client, job, &StreamFilter::default(), style.quiet, &mut progress).await
    };

    let printed = printed.and_then(|()| progress.check_complete());

    // If both the job and the printing have failed, the job's failure is returned, and the printing error is only
    // reported.
    let summary = progress.summary().inspect_err(|_| match &printed {
        Ok(()) | Err(Error::Closed) => {}
        Err(error) => output::warn(error),
    })?;
    printed?;
    if json || style.quiet {
        Ok(())
    } else {
        output::print(summary)
    }
}

/// Prints a job as JSON, with the output of its tasks. If the output is too large, the job is printed without it.
async fn print_json(client: &Client, id: JobId, progress: &mut JobProgress) -> Result<(), Error> {
    match collect::job_with_output(client, id, &StreamFilter::default(), progress).await {
        Err(Error::Failed(reason)) => {
            output::print_json(&client.get(&format!("/api/jobs/{id}")).await?)?;
            Err(Error::Incomplete(format!("the tasks have no `output`: {reason}")))
        }
        job => output::print(job?),
    }
}

/// Reads the job's stream until the job ends, and returns the final progress. The output is requested and printed only
/// if `live` is given.
async fn watch(
    client: &Client,
    job: &Job,
    is_quiet: bool,
    mut live: Option<LivePrinter>,
) -> Result<JobProgress, Error> {
    let filter = StreamFilter {
        follow: true,
        without_output: live.is_none(),
        ..StreamFilter::default()
    };
    let mut stream = JobStream::new(client, job.id, &filter);
    let mut progress = JobProgress::new(job, is_quiet);
    // The guard remembers the creation time, so that another job with the same number is not mistaken for this one.
    stream
        .reuse_guard
        .check(job.created_at, format_args!("job {}", job.id))?;

    while let Some(frame) = stream.next().await? {
        progress.on_frame(&frame);
        if let Some(live) = &mut live {
            live.print(&frame)?;
        }
    }
    Ok(progress)
}

/// Waits for a job whose output nobody reads any more, as after `| head`.
///
/// If this process has started the job, and the job is a single command on all hosts at once, it is cancelled as it
/// would be under ssh, because it may be endless. Any other job counts as a rollout, which must not stop halfway.
async fn finish_after_stdout_closed(client: &Client, job: &Job, is_submitter: bool) -> Result<JobProgress, Error> {
    let mut job_end = pin!(watch(client, job, true, None));
    if let Ok(progress) = timeout(CLOSED_STDOUT_GRACE, &mut job_end).await {
        return progress;
    }

    // A `parallel` of 0 means that all hosts run at once.
    let is_command = matches!(&job.stages[..], [stage] if stage.parallel == 0 && is_plain_command(&stage.action));
    if is_submitter && is_command {
        output::warn(format_args!("standard output was closed: cancelling job {}", job.id));
        cancel_job(client, job.id).await?;
    } else {
        output::warn(format_args!(
            "standard output was closed: waiting for job {}, which continues",
            job.id
        ));
    }
    job_end.await
}

/// Returns whether an action runs a user's command, rather than writing a file, rebooting or running the agent's own
/// program, as for an update.
fn is_plain_command(action: &Action) -> bool {
    matches!(action, Action::Exec(_))
}

/// Prints the output that a job has so far, once for each group of hosts on which it is equal.
pub(super) async fn print_groups(
    client: &Client,
    job: &Job,
    filter: &StreamFilter,
    only_failures: bool,
    progress: &mut JobProgress,
) -> Result<(), Error> {
    let mut stages = collect::read_outcomes(client, job.id, filter).await?;
    for (stage, outcomes) in &mut stages {
        progress.has_hidden_output |= stage.output_hidden;
        outcomes.retain(|outcome| !only_failures || outcome.task.state != State::Successful);
        for outcome in outcomes.iter().filter(|outcome| outcome.missing_bytes > 0) {
            progress.note_gap(&outcome.task.host);
        }
    }
    group::print(&stages, job.stages.len())
}
