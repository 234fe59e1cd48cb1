//! The adapter's reads that a program has not answered yet, and the time at which to repeat them.
//!
//! Many programs wait with `select` and then take one line from a buffered reader. If two lines arrive together, the
//! second stays in that buffer until further input comes. So an unanswered read is repeated soon, which also frees the
//! messages in front of it. The pause follows the program's own speed, so that a slow one gets no flood of reads.

use std::collections::VecDeque;
use std::time::Duration;

/// Shortest and longest pause before the first repetition. Each further pause is twice as long.
const FIRST_PAUSE_MIN: Duration = Duration::from_millis(1);
const FIRST_PAUSE_MAX: Duration = Duration::from_millis(200);

#[derive(Debug, Clone, Copy)]
struct SentRead {
    id: u64,
    at: Duration,
}

#[derive(Debug, Default)]
pub(super) struct OpenReads {
    /// The oldest is first.
    sent: VecDeque<SentRead>,
    /// Number of repetitions since the last moment without an open read. Responses do not lower it, so the pauses
    /// outgrow the time that a slow program needs for each read.
    repetitions: u32,
    /// Time of the last read or response.
    last_activity: Duration,
    /// Time that the program needed for the last read with no repetition behind it.
    round_trip: Duration,
    /// Start of the present wait. `None` once a response has ended it, although repetitions may still be open.
    waiting_since: Option<Duration>,
    /// Number of waits that have ended, and their total length.
    pub(super) waits: u64,
    pub(super) wait_sum: Duration,
}

impl OpenReads {
    /// Notes that the read `id` was written.
    pub(super) fn on_sent(&mut self, now: Duration, id: u64) {
        if self.sent.is_empty() {
            self.waiting_since = Some(now);
            self.repetitions = 0;
        } else {
            self.repetitions += 1;
        }
        self.last_activity = now;
        self.sent.push_back(SentRead { id, at: now });
    }

    /// Closes the read `id` and all older ones. Returns false if it is not open.
    pub(super) fn on_response(&mut self, now: Duration, id: u64) -> bool {
        let Some(place) = self.sent.iter().position(|read| read.id == id) else { return false };
        let answered = self.sent[place];
        self.sent.drain(..=place);
        self.last_activity = now;

        if self.sent.is_empty() {
            self.round_trip = now.saturating_sub(answered.at);
        }
        if let Some(since) = self.waiting_since.take() {
            self.waits += 1;
            self.wait_sum += now.saturating_sub(since);
        }
        true
    }

    /// Returns the time at which the oldest open read was written.
    pub(super) fn oldest(&self) -> Option<Duration> {
        self.sent.front().map(|read| read.at)
    }

    /// Returns the time of the next repetition. `None` if no read is open.
    pub(super) fn repetition_due(&self) -> Option<Duration> {
        let first_pause = (2 * self.round_trip).clamp(FIRST_PAUSE_MIN, FIRST_PAUSE_MAX);
        let pause = first_pause * 2_u32.saturating_pow(self.repetitions);
        (!self.sent.is_empty()).then(|| self.last_activity + pause)
    }
}
