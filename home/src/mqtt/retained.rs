//! Keeps the retained MQTT messages of the embedded broker in memory, within limits on their number and size. Times are
//! Unix time in milliseconds.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use rmqtt::topic::Topic;

use super::RetainedProperties;

/// The maximum number of retained messages.
pub(super) const RETAINED_COUNT_MAX: usize = 20_000;

/// The maximum total size of all topics, payloads and properties, in bytes.
const RETAINED_BYTES_MAX: usize = 64 << 20;

/// A retained message. An empty payload means that the topic has no retained message.
#[derive(Clone, Default)]
pub(crate) struct RetainedMessage {
    pub(crate) payload: Bytes,
    pub(crate) properties: Option<Arc<RetainedProperties>>,
}

impl RetainedMessage {
    /// Returns a message without properties.
    pub(super) fn plain(payload: impl Into<Bytes>) -> Self {
        Self { payload: payload.into(), properties: None }
    }

    fn size(&self, topic: &str) -> usize {
        topic.len() + self.payload.len() + self.properties.as_ref().map_or(0, |it| it.size())
    }

    /// Returns the message's entry for `RetainedStore::expiries`, or `None` if it never expires.
    fn expiry(&self, topic: &str) -> Option<(i64, String)> {
        Some((self.properties.as_ref()?.expires_at?, topic.to_owned()))
    }
}

/// The retained messages, by topic.
#[derive(Default)]
pub(super) struct RetainedStore {
    messages: BTreeMap<String, RetainedMessage>,
    /// The expiry time and topic of each message that expires, earliest first.
    expiries: BTreeSet<(i64, String)>,
    total_bytes: usize,
}

impl RetainedStore {
    /// Replaces the message of a topic; an empty payload deletes it. Returns whether the new message is within the
    /// limits. If it is not, the topic is left without a message, because the old one is out of date.
    pub(super) fn set(&mut self, topic: &str, message: RetainedMessage) -> bool {
        if let Some(old) = self.messages.remove(topic) {
            self.total_bytes -= old.size(topic);
            if let Some(expiry) = old.expiry(topic) {
                self.expiries.remove(&expiry);
            }
        }

        if message.payload.is_empty() {
            return true;
        }

        let size = self.total_bytes + message.size(topic);
        let fits = size <= RETAINED_BYTES_MAX && self.messages.len() < RETAINED_COUNT_MAX;
        if fits {
            self.total_bytes = size;
            self.expiries.extend(message.expiry(topic));
            self.messages.insert(topic.to_owned(), message);
        }
        fits
    }

    pub(super) fn expire(&mut self, now: i64) {
        while let Some((_, topic)) = self.expiries.first().filter(|(end, _)| *end <= now).cloned() {
            self.set(&topic, RetainedMessage::default());
        }
    }

    pub(super) fn len(&self) -> usize {
        self.messages.len()
    }

    /// Returns the messages that match a topic filter.
    pub(super) fn matching(&self, filter: &str) -> Vec<(&str, &RetainedMessage)> {
        let Ok(parsed) = filter.parse::<Topic>() else {
            return Vec::new();
        };

        // Only topics that start with the filter's literal prefix can match. The trailing slash is removed, because
        // `a/#` also matches `a`.
        let prefix = filter
            .split(['+', '#'])
            .next()
            .unwrap_or_default()
            .trim_end_matches('/');
        let candidates = self
            .messages
            .range::<str, _>((Bound::Included(prefix), Bound::Unbounded))
            .take_while(|(topic, _)| topic.starts_with(prefix));

        candidates
            .filter(|(topic, _)| parsed.matches_str(topic))
            .map(|(topic, message)| (topic.as_str(), message))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filters_match_as_mqtt_says() {
        let mut retained = RetainedStore::default();
        for topic in ["a", "a/b", "a/b/c", "ab", "/a", "$SYS/a", "a//c"] {
            assert!(retained.set(topic, RetainedMessage::plain("x")));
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
        let mut retained = RetainedStore::default();
        assert!((0..RETAINED_COUNT_MAX).all(|n| retained.set(&n.to_string(), RetainedMessage::plain("x"))));

        assert!(!retained.set("more", RetainedMessage::plain("x")));
        assert!(retained.set("7", RetainedMessage::plain("y")));
        assert!(!retained.set("7", RetainedMessage::plain(vec![0; RETAINED_BYTES_MAX])));
        assert!(retained.matching("7").is_empty());
        assert!(retained.set("more", RetainedMessage::plain("x")));
    }
}
