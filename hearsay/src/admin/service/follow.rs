//! Follows an operation on a service to its end.
//!
//! The module prints the output of the hosts and cancels the operation on a signal. The command succeeds only if the
//! operation does.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hearsay_base::log_lines;
use hearsay_control::model::job::{self, JobId};
use hearsay_control::model::update::State;
use tokio::time::sleep;

use super::show::Operation;
use crate::admin::follow::stream::{JobFrame, JobStream, StreamFilter};
use crate::admin::follow::{IdReuseGuard, Interrupts, cancel_on_signal, send_with_retry};
use crate::client::{Client, parse};
use crate::error::Error;
use crate::output::{self, escape};

/// The interval at which the operation is polled while it has no job whose output is still to be printed.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Follows an operation, prints its result, and fails unless it has succeeded.
///
/// A signal cancels the operation only if `interrupts` is given.
pub(super) async fn run(client: &Client, id: JobId, json: bool, interrupts: Option<Interrupts>) -> Result<(), Error> {
    let work = async {
        let (operation, text) = watch(client, id, json).await.inspect_err(|_| {
            output::warn(format_args!(
                "job {id} continues on the server: see `hearsay service follow`"
            ));
        })?;

        if !json {
            let lines = operation.follow_up_lines().into_iter();
            lines.chain(operation.kept_down_reminder()).for_each(output::warn);
        }
        let printed = output::print(if json { text } else { operation.summary() });
        if operation.state == State::Successful {
            printed
        } else {
            Err(Error::Reported)
        }
    };

    match interrupts {
        Some(mut interrupts) => cancel_on_signal(client, id, &mut interrupts, work).await,
        None => work.await,
    }
}

/// Prints the output of the operation's jobs, unless `is_quiet` is set, until the operation is settled: it has ended,
/// or its rollback is deferred, for example until an absent host is back. Returns the operation and its JSON text.
async fn watch(client: &Client, id: JobId, is_quiet: bool) -> Result<(Operation, String), Error> {
    let mut shown_jobs = BTreeSet::new();
    let mut reuse_guard = IdReuseGuard::default();

    loop {
        let text = send_with_retry(client, "GET", &format!("/api/service-operations/{id}")).await?;
        let operation: Operation = parse(&text)?;
        // A server that was restored from a backup may have given the same number to another operation.
        reuse_guard.check(operation.created_at, format_args!("operation {id}"))?;

        let is_settled = !operation.state.is_open() || operation.deferred;
        // A deferred rollback continues with further jobs, but this command does not wait for them.
        let next_job = operation
            .jobs
            .iter()
            .copied()
            .filter(|_| !operation.deferred)
            .find(|job| !shown_jobs.contains(job));

        // No output is printed for an operation that was already settled before any of its jobs was shown.
        let skips_output = is_quiet || (is_settled && shown_jobs.is_empty());
        match next_job.filter(|_| !skips_output) {
            Some(job) => {
                // The jobs after the operation's own job belong to its rollback.
                if job != id && shown_jobs.len() == 1 {
                    print_ignoring_errors(format_args!(
                        "rolling back: {}",
                        escape(operation.reason.as_deref().unwrap_or_default())
                    ));
                }
                shown_jobs.insert(job);
                print_output(client, job).await?;
            }
            None if is_settled => return Ok((operation, text)),
            None => sleep(POLL_INTERVAL).await,
        }
    }
}

/// Prints a line and ignores errors. A closed standard output must not stop the command, because its exit code reports
/// how the operation ended.
fn print_ignoring_errors(line: impl std::fmt::Display) {
    let _ = output::print(line);
}

/// Prints the output of a job's hosts until the job ends. The name of a stage is printed before the stage's first line.
async fn print_output(client: &Client, job: JobId) -> Result<(), Error> {
    let filter = StreamFilter { follow: true, ..StreamFilter::default() };
    let mut stream = JobStream::new(client, job, &filter);
    let mut heading: Option<String> = None;
    // The output of each host that does not form a complete line yet.
    let mut partial_lines = BTreeMap::<String, Vec<u8>>::new();

    while let Some(frame) = stream.next().await? {
        match frame {
            JobFrame::Job(job) if job.state == job::State::Pending => {
                if let Some(reason) = &job.reason {
                    print_ignoring_errors(escape(reason));
                }
            }

            JobFrame::Stage(stage) => heading = Some(stage.action_text()),

            JobFrame::Output { host, data } => {
                let buffer = partial_lines.entry(host.clone()).or_default();
                buffer.extend(data);
                let complete_bytes = buffer.iter().rposition(|&byte| byte == b'\n').map_or(0, |end| end + 1);

                for line in String::from_utf8_lossy(buffer.drain(..complete_bytes).as_slice()).lines() {
                    if let Some(heading) = heading.take() {
                        print_ignoring_errors(format_args!("--- {}", escape(&heading)));
                    }

                    // A message of the program `hearsay` on the host is the reason why its step has failed.
                    let line = match log_lines::parse_message(line) {
                        Some(message) => format!("failed: {message}"),
                        None => line.to_owned(),
                    };
                    print_ignoring_errors(format_args!("{host}  {}", escape(&line.replace('\t', "  "))));
                }
            }

            _ => {}
        }
    }
    Ok(())
}
