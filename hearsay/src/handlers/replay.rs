//! Recognises the old events that a new member receives when it joins, so that the event handlers can skip them.
//!
//! Serf runs no handlers for such events either. Otherwise, a handler that restarts the agent would run again and
//! again. `HandledEvents` recognises the events that a restarted agent receives for the second time.

use std::collections::VecDeque;

use crate::event::Event;

/// The time after the first contact with the cluster in which old events are expected, in milliseconds. The limit
/// bounds how long new events are wrongly skipped if their sender's clock is behind.
const REPLAY_WINDOW_MS: u64 = 5_000;

/// A detector for the events that were sent before the agent started.
#[derive(Debug, Clone)]
pub(crate) struct ReplayDetector {
    /// The Unix time at which the agent started.
    started_ms: u64,
    /// The Unix time of the first `member.alive` entry in the agent's history.
    joined_ms: Option<u64>,
}

impl ReplayDetector {
    /// Returns a detector for events that were sent before `started_ms`, the Unix time at which the agent started.
    pub(crate) fn before(started_ms: u64) -> Self {
        Self { started_ms, joined_ms: None }
    }

    /// Returns whether an entry is an old event. Call this for every entry of the history, because it also notes the
    /// time of the join.
    ///
    /// The time of sending is estimated from the Lamport time, which is at least the sender's Unix time in
    /// microseconds.
    pub(super) fn is_old(&mut self, event: &Event) -> bool {
        if event.what == "member.alive" {
            self.joined_ms.get_or_insert(event.at);
        }

        event.what == "event"
            && event.ltime.is_some_and(|time| time / 1000 < self.started_ms)
            && self.joined_ms.is_none_or(|joined| event.at < joined + REPLAY_WINDOW_MS)
    }
}

/// The number of events that are remembered, which is as many as an agent's history holds.
const HANDLED_EVENTS_MAX: usize = 4_096;

/// The sender's address and the Lamport time of the latest events, oldest first. The two identify an event.
#[derive(Debug, Default)]
pub(super) struct HandledEvents(VecDeque<(String, u64)>);

impl HandledEvents {
    /// Returns whether an entry is an event that has been seen before, and otherwise remembers it.
    pub(super) fn is_repeat(&mut self, event: &Event) -> bool {
        let ("event", Some(from), Some(time @ 1..)) = (event.what.as_str(), &event.from, event.ltime) else {
            return false;
        };
        if self.0.iter().any(|handled| handled.1 == time && handled.0 == *from) {
            return true;
        }

        if self.0.len() == HANDLED_EVENTS_MAX {
            self.0.pop_front();
        }
        self.0.push_back((from.clone(), time));
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_event_with_the_same_sender_and_time_is_a_repeat() {
        let mut handled = HandledEvents::default();
        for (from, ltime, expected) in [
            ("a", Some(7), false),
            ("b", Some(7), false),
            ("a", Some(6), false),
            ("a", Some(7), true),
            ("core", None, false),
            ("core", None, false),
        ] {
            let event = Event {
                what: "event".to_owned(),
                from: Some(from.to_owned()),
                ltime,
                ..Event::default()
            };
            assert_eq!(handled.is_repeat(&event), expected, "{event:?}");
        }
    }

    #[test]
    fn only_events_from_before_the_start_that_arrive_with_the_join_are_old() {
        let mut replay = ReplayDetector::before(100);
        for (what, sent_ms, at, expected) in [
            ("member.alive", 0, 9_000, false),
            ("event", 99, 9_001, true),
            ("event", 100, 9_002, false),
            ("query", 99, 9_003, false),
            ("event", 99, 9_000 + REPLAY_WINDOW_MS, false),
        ] {
            let event = Event {
                what: what.to_owned(),
                ltime: Some(sent_ms * 1000),
                at,
                ..Event::default()
            };
            assert_eq!(replay.is_old(&event), expected, "{event:?}");
        }
    }
}
