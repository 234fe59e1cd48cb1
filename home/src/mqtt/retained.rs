//! The embedded broker's retained messages.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;
use rmqtt::topic::Topic;

pub(super) const COUNT_MAX: usize = 20_000;

/// Most bytes of all topics and payloads.
const SIZE_MAX: usize = 64 << 20;

/// Payloads by topic, within limits.
#[derive(Default)]
pub(super) struct Retained {
    messages: BTreeMap<String, Bytes>,
    size: usize,
}

impl Retained {
    /// Replaces the message of a topic; an empty payload deletes it. Returns whether it is within the limits. If not,
    /// the topic has no message, since the old one is out of date.
    pub(super) fn set(&mut self, topic: &str, payload: Bytes) -> bool {
        if let Some(old) = self.messages.remove(topic) {
            self.size -= topic.len() + old.len();
        }
        if payload.is_empty() {
            return true;
        }
        let size = self.size + topic.len() + payload.len();
        let fits = size <= SIZE_MAX && self.messages.len() < COUNT_MAX;
        if fits {
            self.size = size;
            self.messages.insert(topic.to_owned(), payload);
        }
        fits
    }

    pub(super) fn len(&self) -> usize {
        self.messages.len()
    }

    /// Returns the messages that match a topic filter.
    pub(super) fn matching(&self, filter: &str) -> Vec<(&str, &Bytes)> {
        let Ok(parsed) = filter.parse::<Topic>() else { return Vec::new() };
        // `a/#` also matches `a`.
        let prefix = filter.split(['+', '#']).next().unwrap_or_default().trim_end_matches('/');
        let candidates = self.messages.range::<str, _>((Bound::Included(prefix), Bound::Unbounded));
        let candidates = candidates.take_while(|(topic, _)| topic.starts_with(prefix));
        candidates.filter(|(topic, _)| parsed.matches_str(topic)).map(|(topic, text)| (topic.as_str(), text)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filters_match_as_mqtt_says() {
        let mut retained = Retained::default();
        for topic in ["a", "a/b", "a/b/c", "ab", "/a", "$SYS/a", "a//c"] {
            assert!(retained.set(topic, Bytes::from_static(b"x")));
        }
        for (filter, expected) in [
            ("a", "a"),
            ("a/#", "a a//c a/b a/b/c"),
            ("a/+/c", "a//c a/b/c"),
            ("+/a", "/a"),
            ("#", "/a a a//c a/b a/b/c ab"),
            ("$SYS/#", "$SYS/a"),
            ("a/b#", ""),
        ] {
            let topics: Vec<_> = retained.matching(filter).into_iter().map(|(topic, _)| topic).collect();
            assert_eq!(topics.join(" "), expected, "{filter}");
        }
    }

    #[test]
    fn a_message_beyond_a_limit_is_not_kept_and_removes_the_old_one() {
        let mut retained = Retained::default();
        assert!((0..COUNT_MAX).all(|n| retained.set(&n.to_string(), Bytes::from_static(b"x"))));
        assert!(!retained.set("more", Bytes::from_static(b"x")));
        assert!(retained.set("7", Bytes::from_static(b"y")));
        assert!(!retained.set("7", vec![0; SIZE_MAX].into()));
        assert!(retained.matching("7").is_empty());
        assert!(retained.set("more", Bytes::from_static(b"x")));
    }
}
