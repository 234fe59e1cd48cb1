//! Prints the output of a batch's items to standard output, and the batch's progress and failures to standard error.

use std::io::{self, IsTerminal as _};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hearsay_control::model::job::{JobId, State};
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressFinish, ProgressStyle};
use serde::Deserialize;
use serde_json::value::RawValue;

use super::show::{Batch, shorten};
use crate::client::parse;
use crate::error::Error;
use crate::output::{self, escape};

/// The limits, in bytes and in lines, on the end of a failed item's output that is shown with `--stdout-only`.
const TAIL_BYTES_MAX: usize = 1024;
const TAIL_LINES_MAX: usize = 5;

/// Consecutive bytes of an item's output.
#[derive(Deserialize)]
struct OutputPart {
    number: u32,
    item: String,
    state: State,
    reason: Option<String>,
    job: JobId,
    host: String,
    /// The number of bytes before this part that the server does not have.
    lost: u64,
    /// The bytes if they are valid UTF-8. Otherwise they are in `base64`.
    text: Option<String>,
    base64: Option<String>,
    /// True if this is the item's last part.
    last: bool,
}

pub(super) struct BatchPrinter {
    /// The progress bar, which appears only on a terminal and is erased when the printer is dropped.
    bar: ProgressBar,
    is_json: bool,
    is_terminal: bool,
    /// True if the output on the terminal ends in the middle of a line. The progress bar would overwrite that line.
    is_mid_line: bool,
    /// True if some output could not be printed because the server does not have it.
    pub(super) has_gaps: bool,
    /// The reason last reported for why items are waiting, so that it is not printed again.
    wait_reason: Option<String>,
    /// The last bytes of the current item's output, if that output is kept off standard output.
    withheld_tail: Vec<u8>,
}

impl BatchPrinter {
    pub(super) fn new(is_json: bool) -> Self {
        let style = ProgressStyle::with_template("{prefix} [{wide_bar}] {pos}/{len}  {msg}  {eta:>3}");
        let style = style.expect("the template is valid").progress_chars("=> ");
        let bar = ProgressBar::with_draw_target(None, ProgressDrawTarget::stderr_with_hz(10));
        let bar = bar.with_style(style).with_finish(ProgressFinish::AndClear);
        Self {
            bar,
            is_json,
            is_terminal: io::stdout().is_terminal(),
            is_mid_line: false,
            has_gaps: false,
            wait_reason: None,
            withheld_tail: Vec::new(),
        }
    }

    /// Updates the progress bar, and prints the reason why items are waiting whenever it changes.
    pub(super) fn update_progress(&mut self, batch: &Batch) {
        let Batch { id, count, pending, running, failed, .. } = *batch;
        let done = u64::from(count - pending - running);
        let is_first = self.bar.length().is_none();
        self.bar.update(|state| {
            state.set_len(count.into());
            state.set_pos(done);
        });
        if is_first {
            self.bar.set_prefix(format!("batch {id}"));
            self.bar.reset_eta();
        }
        self.bar.set_message(format!("{running} running, {failed} failed"));

        let wait_reason = batch.reason.clone().filter(|_| pending > 0);
        if let Some(reason) = &wait_reason
            && wait_reason != self.wait_reason
        {
            self.warn(&format!("batch {id} {}", escape(reason)));
        }
        self.wait_reason = wait_reason;
    }

    /// Prints a message to standard error without disturbing the progress bar.
    pub(super) fn warn(&self, text: &str) {
        self.bar.suspend(|| output::warn(text));
    }

    /// Writes parts of the output to standard output, and reports failed items on standard error.
    pub(super) fn print_parts(&mut self, batch: &Batch, parts: &[Box<RawValue>]) -> Result<(), Error> {
        if parts.is_empty() {
            return Ok(());
        }
        self.bar.clone().suspend(|| {
            parts
                .iter()
                .try_for_each(|json| self.print_part(json.get(), batch.options.stdout_only))
        })
    }

    fn print_part(&mut self, json: &str, stdout_only: bool) -> Result<(), Error> {
        let OutputPart {
            number,
            item,
            state,
            reason,
            job,
            host,
            lost,
            text,
            base64,
            last,
        } = parse(json)?;
        self.has_gaps |= lost > 0;
        if self.is_json {
            return output::print(json);
        }

        if lost > 0 {
            output::warn(format_args!(
                "{}: {lost} bytes of its output are lost",
                item_label(number, &item)
            ));
        }

        let bytes = match base64 {
            Some(encoded) => STANDARD.decode(encoded).map_err(Error::failed)?,
            None => text.unwrap_or_default().into_bytes(),
        };
        if stdout_only && state != State::Successful {
            // The host appends standard error to the output of an item that did not succeed, so this output must not
            // reach standard output.
            self.withheld_tail.extend(bytes);
            self.withheld_tail
                .drain(..self.withheld_tail.len().saturating_sub(TAIL_BYTES_MAX));
        } else if self.is_terminal {
            self.write_to_terminal(&bytes, last)?;
        } else {
            output::write(&bytes)?;
        }

        if last && state == State::Failed {
            output::warn(failure_message(number, &item, &host, job, reason.as_deref()));

            let tail = String::from_utf8_lossy(&self.withheld_tail);
            let last_lines: Vec<&str> = tail.lines().rev().take(TAIL_LINES_MAX).collect();
            for line in last_lines.into_iter().rev() {
                // `prompt` writes to standard error without a prefix.
                output::prompt(format_args!("  {}\n", escape(line)));
            }
        }
        if last {
            self.withheld_tail.clear();
        }
        Ok(())
    }

    /// Writes output to a terminal, with control characters escaped. After an item's last part it completes the line,
    /// so that the next item starts on a new one.
    fn write_to_terminal(&mut self, bytes: &[u8], is_last: bool) -> Result<(), Error> {
        let escape_char = |c: char| {
            if "\n\t".contains(c) {
                c.to_string()
            } else {
                escape(c.encode_utf8(&mut [0; 4]))
            }
        };
        let mut text: String = String::from_utf8_lossy(bytes)
            .replace("\r\n", "\n")
            .chars()
            .map(escape_char)
            .collect();

        if !text.is_empty() {
            self.is_mid_line = !text.ends_with('\n');
        }
        if is_last && self.is_mid_line {
            text.push('\n');
            self.is_mid_line = false;
        }
        output::write(text.as_bytes())
    }
}

/// Returns the message that says where and why an item failed.
pub(super) fn failure_message(number: u32, item: &str, host: &str, job: JobId, reason: Option<&str>) -> String {
    format!(
        "{} failed on {host} (job {job}): {}",
        item_label(number, item),
        escape(reason.unwrap_or_default())
    )
}

/// Returns how messages refer to an item: by its number, and also by its text if that differs.
fn item_label(number: u32, item: &str) -> String {
    if item == number.to_string() {
        format!("item {number}")
    } else {
        format!("item {number} `{}`", shorten(item))
    }
}
