//! Gives a runner the log, the time limit and the cancellation of its task.
//!
//! The code of each action writes its output through `Task`, which masks secrets and wakes the agent to send the new
//! output to the server.

use std::fs::File;
use std::io::Read as _;
use std::os::fd::{AsFd as _, BorrowedFd};
use std::time::{Duration, Instant};

use anyhow::anyhow;
use hearsay_base::log_lines;
use hearsay_control::host::without_code;
use hearsay_control::session::{Order, Outcome, TaskResult};
use rustix::event::{PollFd, PollFlags, Timespec, poll};

use super::log::LogWriter;
use super::machine::OrderFolder;
use super::mask::SecretMask;
use super::wake;

/// The longest interval between two checks for the file `cancel`, which marks the order as cancelled, in case nothing
/// wakes the runner.
const CANCEL_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The shortest interval at which the agent is woken for new output, so that many small writes do not become as many
/// messages.
const WAKE_INTERVAL_MIN: Duration = Duration::from_millis(10);

/// The most bytes that are kept in memory of the end of the log, and of held-back standard error.
const TAIL_BYTES_MAX: usize = 8192;

/// The order that this runner carries out, with the state of its log.
pub(super) struct Task<'a> {
    pub(super) order: &'a Order,
    pub(super) folder: &'a OrderFolder<'a>,
    started_at: Instant,
    log: LogWriter,
    /// The end of the log, kept in memory so that it is available even if the disk is full.
    tail: Vec<u8>,
    /// The end of standard error and of the warnings while they are held back from the log, and otherwise `None`.
    held_errors: Option<Vec<u8>>,
    /// The values that `masks` hide.
    secrets: Vec<String>,
    /// The filters that hide secrets: one for the log, and one for standard error while it is held back.
    masks: Option<[SecretMask; 2]>,
    /// The length of the log when the agent was last woken.
    announced_length: u64,
    next_announcement: Instant,
    /// The pipe by which the agent wakes this runner.
    wake_pipe: Option<File>,
}

/// The end of an order that has a reason instead of an exit code. The order has failed or was cancelled, or it is a
/// successful survey step (which measures how far a Redis primary's data goes), whose result is passed on as the
/// reason.
#[derive(Debug)]
pub(super) struct TaskStop {
    pub(super) outcome: Outcome,
    pub(super) reason: String,
}

impl From<anyhow::Error> for TaskStop {
    fn from(error: anyhow::Error) -> Self {
        Self {
            outcome: Outcome::Failed,
            reason: format!("{error:#}"),
        }
    }
}

impl<'a> Task<'a> {
    pub(super) fn new(order: &'a Order, folder: &'a OrderFolder<'a>) -> Self {
        let now = Instant::now();
        let wake_pipe = wake::create_for_runner(folder.path()).ok();
        let log = LogWriter::new(folder.path());
        Self {
            order,
            folder,
            started_at: now,
            log,
            tail: Vec::new(),
            held_errors: None,
            secrets: Vec::new(),
            masks: None,
            announced_length: 0,
            next_announcement: now,
            wake_pipe,
        }
    }

    /// Masks these values too in all further output.
    pub(super) fn mask<'v>(&mut self, values: impl IntoIterator<Item = &'v String>) {
        self.flush();
        self.secrets.extend(values.into_iter().cloned());
        self.masks = SecretMask::new(&self.secrets).map(|mask| [mask.clone(), mask]);
    }

    /// Appends output to the log.
    pub(super) fn write(&mut self, bytes: &[u8]) {
        let masked = self.masks.as_mut().map(|[mask, _]| mask.push(bytes));
        self.append(masked.as_deref().unwrap_or(bytes));
    }

    /// Appends the output that the mask has held back because it could be the beginning of a secret.
    pub(super) fn flush(&mut self) {
        let held = self.masks.as_mut().map(|[mask, _]| mask.finish());
        self.append(&held.unwrap_or_default());
    }

    /// Returns whether a secret has been masked, so that the log differs from the real output.
    pub(super) fn has_masked_secret(&mut self) -> bool {
        self.flush();
        self.masks.as_ref().is_some_and(|[mask, _]| mask.has_replaced)
    }

    /// Appends bytes to the log and to its tail in memory, without masking them.
    fn append(&mut self, bytes: &[u8]) {
        if !bytes.is_empty() {
            self.tail.extend(&bytes[bytes.len().saturating_sub(TAIL_BYTES_MAX)..]);
            self.tail.drain(..self.tail.len().saturating_sub(TAIL_BYTES_MAX));
            self.log.write(bytes);
        }
    }

    /// Returns the last line of the log.
    pub(super) fn last_line(&self) -> String {
        String::from_utf8_lossy(&self.tail)
            .lines()
            .next_back()
            .unwrap_or_default()
            .to_owned()
    }

    /// Appends a message to the log, on a line of its own.
    pub(super) fn log_line(&mut self, line: &str) {
        self.flush();
        let line_break = if self.tail.last().is_none_or(|&last| last == b'\n') {
            ""
        } else {
            "\n"
        };
        self.write(format!("{line_break}{line}\n").as_bytes());
    }

    /// Writes a warning to the log, or adds it to standard error while that is held back.
    pub(super) fn warn(&mut self, warning: &str) {
        let line = log_lines::warning_line(warning);
        if self.holds_errors() {
            self.write_error(format!("{line}\n").as_bytes());
        } else {
            self.log_line(&line);
        }
    }

    /// Holds standard error and warnings back from the log, until `release_stderr` is called.
    pub(super) fn hold_stderr(&mut self) {
        self.held_errors = Some(Vec::new());
    }

    pub(super) fn holds_errors(&self) -> bool {
        self.held_errors.is_some()
    }

    /// Collects standard error while it is held back. Only the last `TAIL_BYTES_MAX` bytes are kept, and the cut is
    /// made at the start of a line if possible.
    pub(super) fn write_error(&mut self, bytes: &[u8]) {
        let Some(errors) = &mut self.held_errors else { return };
        let masked = self.masks.as_mut().map(|[_, mask]| mask.push(bytes));
        errors.extend(masked.as_deref().unwrap_or(bytes));

        if let Some(excess) = errors.len().checked_sub(TAIL_BYTES_MAX) {
            let line_end = errors[excess..errors.len() - 1]
                .iter()
                .position(|byte| b"\r\n".contains(byte));
            errors.drain(..excess + line_end.map_or(0, |end| end + 1));
        }
    }

    /// Appends the held-back standard error and warnings to the log, and stops holding them back.
    pub(super) fn release_stderr(&mut self) {
        let Some(mut errors) = self.held_errors.take() else {
            return;
        };
        errors.extend(self.masks.iter_mut().flat_map(|[_, mask]| mask.finish()));
        if !errors.is_empty() {
            self.log_line(String::from_utf8_lossy(&errors).trim_end_matches('\n'));
        }
    }

    /// Returns the time that remains until the order's timeout.
    pub(super) fn time_left(&self) -> Duration {
        Duration::from_secs(self.order.timeout_seconds.into()).saturating_sub(self.started_at.elapsed())
    }

    /// Fails with this reason if the order is cancelled.
    pub(super) fn check_cancel(&self, reason: &str) -> Result<(), TaskStop> {
        if self.folder.is_cancelled() {
            return Err(TaskStop {
                outcome: Outcome::Canceled,
                reason: reason.to_owned(),
            });
        }
        Ok(())
    }

    /// Fails if the order is cancelled or has timed out. The runner calls it regularly during long work of its own.
    pub(super) fn check_stop(&self) -> Result<(), TaskStop> {
        self.check_cancel("cancelled")?;
        if self.time_left().is_zero() {
            return Err(anyhow!("the task took longer than {} s", self.order.timeout_seconds).into());
        }
        Ok(())
    }

    /// Waits until the order is cancelled or one of the `sources` is readable, for at most `time`. It may return
    /// earlier. The result says for each source whether it is readable.
    ///
    /// It also wakes the agent if the log has new output.
    pub(super) fn wait<const N: usize>(&mut self, time: Duration, sources: [Option<BorrowedFd<'_>>; N]) -> [bool; N] {
        let time = time.min(self.announce_output());
        let time = Timespec {
            tv_sec: time.as_secs().cast_signed(),
            tv_nsec: time.subsec_nanos().into(),
        };

        let descriptors = sources
            .iter()
            .copied()
            .chain([self.wake_pipe.as_ref().map(File::as_fd)])
            .flatten();
        let mut descriptors: Vec<_> = descriptors
            .map(|source| PollFd::from_borrowed_fd(source, PollFlags::IN))
            .collect();
        let _ = poll(&mut descriptors, Some(&time));

        let mut ready = descriptors.iter().map(|source| !source.revents().is_empty());
        let readable = sources.map(|source| source.is_some() && ready.next() == Some(true));
        // The wake-up pipe comes last. It is emptied, so that the next call blocks again.
        if let (Some(true), Some(mut pipe)) = (ready.next(), self.wake_pipe.as_ref()) {
            let _ = pipe.read(&mut [0; 64]);
        }
        readable
    }

    /// Wakes the agent if the log has new output, unless it was woken too recently. Returns the longest time that may
    /// pass until the next call.
    fn announce_output(&mut self) -> Duration {
        let now = Instant::now();
        if self.announced_length < self.log.length() {
            if now < self.next_announcement {
                return self.next_announcement - now;
            }
            wake::notify_agent();
            self.announced_length = self.log.length();
            self.next_announcement = now + WAKE_INTERVAL_MIN;
        }
        CANCEL_POLL_INTERVAL
    }

    /// Builds the task's result from its exit code, or from the reason why it has none.
    pub(super) fn result(&self, end: Result<i32, TaskStop>) -> TaskResult {
        let order = self.order.number;
        let log_bytes = self.log.length();
        match end {
            Ok(exit_code) => {
                let outcome = if exit_code == 0 {
                    Outcome::Successful
                } else {
                    Outcome::Failed
                };
                TaskResult {
                    order,
                    outcome,
                    exit_code,
                    reason: String::new(),
                    log_bytes,
                }
            }
            Err(TaskStop { outcome, reason }) => without_code(order, outcome, &reason, log_bytes),
        }
    }
}
