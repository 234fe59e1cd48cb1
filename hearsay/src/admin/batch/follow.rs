//! Follows a batch until it ends, even across restarts of the server.
//!
//! A command that has started the batch cancels it on Ctrl-C or SIGTERM, and its exit code tells whether the batch
//! succeeded. `hearsay batch output` and `hearsay batch cancel` are also here.

use std::pin::pin;
use std::time::{Duration, Instant};

use hearsay_control::model::batch::BatchId;
use hearsay_control::model::job::State;
use serde::Deserialize;
use serde_json::value::RawValue;
use tokio::time::sleep;

use super::print::{BatchPrinter, failure_message};
use super::show::{self, Batch};
use crate::admin::follow::{IdReuseGuard, Interrupts, send_with_retry};
use crate::client::{Client, parse};
use crate::error::Error;
use crate::output;

/// The shortest and the longest interval between two polls. Within these limits, the interval is a fiftieth of the time
/// waited so far.
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(25);
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(500);

/// The largest number of failed items that are listed when the output is not printed.
const LISTED_FAILURES_MAX: usize = 10;

/// The behaviour of a command after it has started or retried a batch.
pub(super) struct BatchFollower {
    /// The caught signals, or `None` if the command detaches instead of waiting.
    interrupts: Option<Interrupts>,
    prints_output: bool,
    json: bool,
}

/// One response with output of a batch.
#[derive(Deserialize)]
struct OutputPage {
    batch: Batch,
    /// Pieces of the items' output, as unparsed JSON.
    parts: Vec<Box<RawValue>>,
    /// The position at which the next page begins, or `None` after the last item.
    next: Option<OutputPosition>,
}

/// A place in a batch's output: the number of an item, and a byte offset in that item's output.
#[derive(Default, Deserialize)]
struct OutputPosition {
    number: u32,
    offset: u64,
}

impl BatchFollower {
    /// Starts to catch signals, unless `detach` is true. Call this before the request that starts the batch, so that no
    /// signal can kill the process and leave the batch running unnoticed.
    pub(super) fn new(detach: bool, prints_output: bool, json: bool) -> Result<Self, Error> {
        let interrupts = (!detach).then(Interrupts::catch).transpose()?;
        Ok(Self {
            interrupts,
            prints_output: prints_output && !json,
            json,
        })
    }

    /// Follows the batch that `text`, the server's JSON response, describes. Fails unless the batch succeeds and no
    /// printed output is missing.
    pub(super) async fn run(self, client: &Client, text: &str) -> Result<(), Error> {
        let Batch { id, replayed, created_at, .. } = parse(text)?;
        // The request's idempotency key may have belonged to an earlier batch.
        if replayed {
            output::warn(format_args!(
                "the key belongs to batch {id} of {created_at}: nothing new starts"
            ));
        }

        let Some(mut interrupts) = self.interrupts else {
            return if self.json {
                output::print_json(text)
            } else {
                output::print(format_args!("batch {id}"))
            };
        };

        let prints_json_parts = false;
        let mut printer = BatchPrinter::new(prints_json_parts);
        let work = async {
            if self.prints_output {
                // With `true`, this also waits for the items that have not ended yet.
                match print_items(client, id, true, &mut printer).await {
                    Err(Error::Closed) => {
                        printer.warn(&format!(
                            "standard output was closed: waiting for batch {id}, which continues"
                        ));
                    }
                    printed => drop(printed?),
                }
            }
            wait_for_end(client, id, &mut printer).await
        };

        let ended = tokio::select! {
            ended = work => ended,
            () = cancel_on_signal(client, id, &mut interrupts) => Err(Error::Reported),
        };

        // A gap is output that could not be printed, because the server does not have it.
        let has_gaps = printer.has_gaps;
        // Dropping the printer erases its progress bar before the summary is printed.
        drop(printer);
        let (batch, text) = ended.inspect_err(|_| {
            output::warn(format_args!("batch {id} may still be open: hearsay batch show {id}"));
        })?;

        if !self.prints_output && !self.json && batch.failed > 0 {
            let failed_items = show::fetch_items(client, id, State::Failed, LISTED_FAILURES_MAX).await;
            for item in failed_items.unwrap_or_default() {
                output::warn(failure_message(
                    item.number,
                    &item.item,
                    &item.host,
                    item.job,
                    item.reason.as_deref(),
                ));
            }
        }

        let printed = if self.prints_output {
            // The summary goes to standard error, because standard output is reserved for the output of the items.
            output::prompt(format_args!("{}\n", batch.summary()));
            Ok(())
        } else {
            output::print(if self.json { text } else { batch.summary() })
        };

        match batch.state {
            State::Successful if has_gaps => Err(missing_output(id)),
            State::Successful => printed,
            _ => Err(Error::Reported),
        }
    }
}

/// Cancels a batch at the first signal, and returns at the second.
async fn cancel_on_signal(client: &Client, id: BatchId, interrupts: &mut Interrupts) {
    interrupts.next().await;
    output::warn(format_args!(
        "cancelling batch {id}. Ctrl-C again stops waiting for its items"
    ));

    let mut second_signal = pin!(interrupts.next());
    let path = format!("/api/batches/{id}/cancel");
    tokio::select! {
        cancelled = send_with_retry(client, "POST", &path) => drop(cancelled.map_err(output::warn)),
        () = &mut second_signal => return,
    }
    second_signal.await;
}

/// Runs `hearsay batch output`. Fails unless it has printed the complete output of a successful batch.
pub(super) async fn output(client: &Client, id: BatchId, follows: bool, json: bool) -> Result<(), Error> {
    // Unlike the requests that follow, this one is not retried, so the command fails at once if no server answers.
    client.get(&format!("/api/batches/{id}")).await?;

    let mut printer = BatchPrinter::new(json);
    let (batch, stopped_at) = print_items(client, id, follows, &mut printer).await?;
    let has_gaps = printer.has_gaps;
    drop(printer);

    match stopped_at {
        Some(number) if number < batch.count => Err(Error::Failed(format!(
            "{}. The output ends before item {number}: --follow waits for the rest",
            batch.summary()
        ))),
        _ if batch.state != State::Successful => Err(Error::Failed(batch.summary())),
        _ if has_gaps => Err(missing_output(id)),
        _ => Ok(()),
    }
}

fn missing_output(id: BatchId) -> Error {
    Error::Incomplete(format!("part of the output of batch {id} is missing"))
}

/// Runs `hearsay batch cancel`, and waits until the batch has ended.
pub(super) async fn cancel(client: &Client, id: BatchId, json: bool) -> Result<(), Error> {
    client.send("POST", &format!("/api/batches/{id}/cancel"), "").await?;
    let prints_json_parts = false;
    let (batch, text) = wait_for_end(client, id, &mut BatchPrinter::new(prints_json_parts)).await?;
    output::print(if json { text } else { batch.summary() })
}

/// Prints the output of the items in their order. Unless `follows` is true, it stops at the first item that has not
/// ended.
///
/// Returns the batch's latest state, and the number of the item at which it stopped, or `None` if it printed all items.
async fn print_items(
    client: &Client,
    id: BatchId,
    follows: bool,
    printer: &mut BatchPrinter,
) -> Result<(Batch, Option<u32>), Error> {
    let started_at = Instant::now();
    let mut position = OutputPosition::default();
    let mut reuse_guard = IdReuseGuard::default();
    loop {
        let path = format!(
            "/api/batches/{id}/output?number={}&offset={}",
            position.number, position.offset
        );
        let OutputPage { batch, parts, next } = parse(&send_with_retry(client, "GET", &path).await?)?;
        reuse_guard.check(batch.created_at, format_args!("batch {id}"))?;
        printer.print_parts(&batch, &parts)?;
        let Some(next) = next else { return Ok((batch, None)) };

        let ended_items = batch.count - batch.pending - batch.running;
        // The next page is requested without a pause only if much output is waiting. A few more items may have ended,
        // but a request for each one would keep the server busy.
        let is_behind =
            !parts.is_empty() && (!follows || next.offset > 0 || ended_items > next.number + batch.running + 100);
        let waits_for_more = follows && batch.state.is_open();
        if parts.is_empty() && !waits_for_more {
            return Ok((batch, Some(next.number)));
        }

        if waits_for_more {
            printer.update_progress(&batch);
            if !is_behind {
                sleep_until_poll(started_at).await;
            }
        }
        position = next;
    }
}

/// Polls a batch until it has ended. Returns the batch, both parsed and as the server's JSON.
async fn wait_for_end(client: &Client, id: BatchId, printer: &mut BatchPrinter) -> Result<(Batch, String), Error> {
    let started_at = Instant::now();
    let mut reuse_guard = IdReuseGuard::default();
    loop {
        let text = send_with_retry(client, "GET", &format!("/api/batches/{id}")).await?;
        let batch: Batch = parse(&text)?;
        reuse_guard.check(batch.created_at, format_args!("batch {id}"))?;

        if !batch.state.is_open() {
            return Ok((batch, text));
        }
        printer.update_progress(&batch);
        sleep_until_poll(started_at).await;
    }
}

/// Sleeps until the next poll. `started_at` is the time at which the waiting began.
async fn sleep_until_poll(started_at: Instant) {
    sleep((started_at.elapsed() / 50).clamp(POLL_INTERVAL_MIN, POLL_INTERVAL_MAX)).await;
}
