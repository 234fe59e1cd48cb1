//! Recognises the old events that a new member receives when it joins. Serf runs no handlers for them: an event that
//! restarts the agent would otherwise run again and again.

use crate::event::Event;

/// Time after the first contact in which old events are expected, in milliseconds. It bounds the harm of a sender whose
/// clock is behind.
const WINDOW_MS: u64 = 5_000;

#[derive(Debug, Clone)]
pub(crate) struct Replay {
    started_ms: u64,
    joined_ms: Option<u64>,
}

impl Replay {
    /// Takes the Unix time at which the agent started.
    pub(crate) fn before(started_ms: u64) -> Self {
        Self { started_ms, joined_ms: None }
    }

    /// Takes each entry of the history. A Lamport time is at least the sender's Unix time in microseconds.
    pub(super) fn is_old(&mut self, event: &Event) -> bool {
        if event.what == "member.alive" {
            self.joined_ms.get_or_insert(event.at);
        }
        event.what == "event"
            && event.ltime.is_some_and(|time| time / 1000 < self.started_ms)
            && self.joined_ms.is_none_or(|joined| event.at < joined + WINDOW_MS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_events_from_before_the_start_that_arrive_with_the_join_are_old() {
        let mut replay = Replay::before(100);
        for (what, sent_ms, at, expected) in [
            ("member.alive", 0, 9_000, false),
            ("event", 99, 9_001, true),
            ("event", 100, 9_002, false),
            ("query", 99, 9_003, false),
            ("event", 99, 9_000 + WINDOW_MS, false),
        ] {
            let event = Event { what: what.to_owned(), ltime: Some(sent_ms * 1000), at, ..Event::default() };
            assert_eq!(replay.is_old(&event), expected, "{event:?}");
        }
    }
}
