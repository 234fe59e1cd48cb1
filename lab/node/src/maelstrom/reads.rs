//! Tracks the `read` requests that a user's Maelstrom program has not answered yet, and decides when to repeat them.
//! The adapter polls the program with these reads to learn which values it has received.
//!
//! Many programs wait with `select` and then take one line from a buffered reader. If two lines arrive together, the
//! second stays in that buffer until further input comes. An unanswered read is therefore repeated soon, which also
//! releases the messages in front of it. The pause adapts to the program's own speed, so that a slow program is not
//! flooded with reads.

use std::collections::VecDeque;
use std::time::Duration;

/// Shortest and longest pause before the first repetition. Each further pause is twice as long.
const FIRST_PAUSE_MIN: Duration = Duration::from_millis(1);
const FIRST_PAUSE_MAX: Duration = Duration::from_millis(200);

#[derive(Debug, Clone, Copy)]
struct SentRead {
    id: u64,
    sent_at: Duration,
}

/// The reads that are *open*, which means written to the program but not yet answered.
#[derive(Debug, Default)]
pub(super) struct OpenReads {
    /// The open reads, oldest first.
    sent: VecDeque<SentRead>,
    /// The number of repetitions since the last moment without an open read. Responses do not lower it, so the pauses
    /// eventually grow longer than the time that a slow program needs for each read.
    repetitions: u32,
    /// Time of the last read or response.
    last_activity: Duration,
    /// The response time of the latest read whose response left no other read open.
    round_trip: Duration,
    /// The start of the current *wait*, which lasts from an original read until the first response. `None` once that
    /// response has come, even if repetitions are still open.
    waiting_since: Option<Duration>,
    /// The number of waits that have ended.
    pub(super) waits: u64,
    /// The total length of the waits that have ended.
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
        self.sent.push_back(SentRead { id, sent_at: now });
    }

    /// Closes the read `id` and all older reads. Returns false if `id` is not an open read.
    pub(super) fn on_response(&mut self, now: Duration, id: u64) -> bool {
        let Some(position) = self.sent.iter().position(|read| read.id == id) else {
            return false;
        };
        let answered = self.sent[position];
        self.sent.drain(..=position);
        self.last_activity = now;

        if self.sent.is_empty() {
            self.round_trip = now.saturating_sub(answered.sent_at);
        }
        if let Some(since) = self.waiting_since.take() {
            self.waits += 1;
            self.wait_sum += now.saturating_sub(since);
        }
        true
    }

    /// Returns the time at which the oldest open read was written.
    pub(super) fn oldest_sent_at(&self) -> Option<Duration> {
        self.sent.front().map(|read| read.sent_at)
    }

    /// Returns the time of the next repetition. `None` if no read is open.
    pub(super) fn repetition_due(&self) -> Option<Duration> {
        let first_pause = (2 * self.round_trip).clamp(FIRST_PAUSE_MIN, FIRST_PAUSE_MAX);
        let pause = first_pause * 2_u32.saturating_pow(self.repetitions);
        (!self.sent.is_empty()).then(|| self.last_activity + pause)
    }
}
