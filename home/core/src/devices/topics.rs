//! Records which points listen to each MQTT topic, and remembers the last message of each topic. It also matches and
//! validates topic filters.

use std::collections::{BTreeMap, HashMap};

use anyhow::{Result, anyhow, bail};

use super::PointHandle;
use super::limits::{self, FuelMeter, Limit};
use super::spec::truncate;

/// A point, and the index (slot) of the input with which it listens to a topic.
pub(super) type Listener = (PointHandle, usize);

#[derive(Default)]
struct TopicEntry {
    /// The listeners that name this topic exactly, in sorted order.
    listeners: Vec<Listener>,
    /// The payload of the last message. It is empty if no message is remembered.
    payload: Vec<u8>,
    /// The position of the last message in the order in which messages were remembered.
    arrival: u64,
}

/// The number and the total size of the remembered messages.
#[derive(Default)]
struct MemoryUsage {
    topics: usize,
    bytes: usize,
    /// The number of messages that have ever been remembered.
    arrivals: u64,
}

impl MemoryUsage {
    /// Replaces the last message of a topic. If the new message exceeds the limits, the outdated one is still dropped.
    ///
    /// `has_listeners` is true if any point listens to the topic, which lets the message use the reserved memory.
    fn store(
        &mut self,
        name: &str,
        topic: &mut TopicEntry,
        payload: &[u8],
        has_listeners: bool,
        meter: &mut FuelMeter,
    ) {
        if !topic.payload.is_empty() {
            self.topics -= 1;
            self.bytes -= name.len() + topic.payload.len();
        }

        let bytes = self.bytes + name.len() + payload.len();
        // A wildcard matches any number of topics, so only topics that a listener names exactly are exempt from the
        // limit on their number.
        let is_topic_allowed = self.topics < limits::REMEMBERED_TOPICS_MAX || !topic.listeners.is_empty();
        let reserve = if has_listeners { limits::RESERVED_BYTES } else { 0 };
        let fits = is_topic_allowed && bytes <= limits::REMEMBERED_BYTES_MAX + reserve;

        topic.payload.clear();
        if fits && !payload.is_empty() {
            topic.payload.reserve_exact(payload.len());
            topic.payload.extend_from_slice(payload);
            self.arrivals += 1;
            self.topics += 1;
            self.bytes = bytes;
            topic.arrival = self.arrivals;
        } else if !payload.is_empty() {
            meter.count_exceeded_limit(Limit::Remembered);
        }

        if topic.payload.capacity() > topic.payload.len() + 32 {
            topic.payload.shrink_to_fit();
        }
    }
}

/// The listeners and the last messages of all topics.
#[derive(Default)]
pub(super) struct TopicTable {
    exact: HashMap<Box<str>, TopicEntry>,
    /// The sorted listeners of each filter that has a wildcard.
    wildcards: BTreeMap<Box<str>, Vec<Listener>>,
    usage: MemoryUsage,
}

impl TopicTable {
    pub(super) fn listen(&mut self, filter: &str, listener: Listener) {
        let listeners = if has_wildcard(filter) {
            self.wildcards.entry(filter.into()).or_default()
        } else {
            &mut self.exact.entry(filter.into()).or_default().listeners
        };
        if let Err(index) = listeners.binary_search(&listener) {
            listeners.insert(index, listener);
        }
    }

    pub(super) fn unlisten(&mut self, filter: &str, listener: Listener) {
        let remove = |listeners: &mut Vec<Listener>| {
            if let Ok(index) = listeners.binary_search(&listener) {
                listeners.remove(index);
            }
            if listeners.capacity() > 4 * listeners.len() {
                listeners.shrink_to_fit();
            }
            listeners.is_empty()
        };

        if self.wildcards.get_mut(filter).is_some_and(remove) {
            self.wildcards.remove(filter);
        } else if let Some(topic) = self.exact.get_mut(filter)
            && remove(&mut topic.listeners)
            && (topic.payload.is_empty() || self.usage.topics > limits::REMEMBERED_TOPICS_MAX + limits::POINTS_MAX)
        {
            // Storing an empty payload releases the memory of the remembered message.
            let has_listeners = false;
            self.usage
                .store(filter, topic, &[], has_listeners, &mut FuelMeter::default());
            self.exact.remove(filter);
        }
    }

    /// Returns the number of different filters with wildcards.
    pub(super) fn wildcard_count(&self) -> usize {
        self.wildcards.len()
    }

    pub(super) fn is_new_wildcard(&self, filter: &str) -> bool {
        has_wildcard(filter) && !self.wildcards.contains_key(filter)
    }

    /// Remembers a message, and calls `visit` for each of its listeners.
    pub(super) fn publish(
        &mut self,
        name: &str,
        payload: &[u8],
        meter: &mut FuelMeter,
        mut visit: impl FnMut(Listener, &mut FuelMeter),
    ) {
        let mut has_wildcard_listeners = false;
        for (_, listeners) in self.wildcards.iter().filter(|(filter, _)| filter_matches(filter, name)) {
            has_wildcard_listeners = true;
            listeners.iter().for_each(|&listener| visit(listener, meter));
        }

        if let Some(topic) = self.exact.get_mut(name) {
            topic.listeners.iter().for_each(|&listener| visit(listener, meter));
            self.usage.store(
                name,
                topic,
                payload,
                has_wildcard_listeners || !topic.listeners.is_empty(),
                meter,
            );
            if topic.payload.is_empty() && topic.listeners.is_empty() {
                self.exact.remove(name);
            }
        } else {
            let mut topic = TopicEntry::default();
            self.usage
                .store(name, &mut topic, payload, has_wildcard_listeners, meter);
            if !topic.payload.is_empty() {
                self.exact.insert(name.into(), topic);
            }
        }
    }

    /// Returns the remembered messages that match a filter, each with its position in the order of arrival.
    pub(super) fn remembered_messages(&self, filter: &str, meter: &mut FuelMeter) -> Vec<(u64, &[u8])> {
        let topics: Vec<&TopicEntry> = if !has_wildcard(filter) {
            self.exact.get(filter).into_iter().collect()
        } else if meter.is_exhausted() {
            Vec::new()
        } else {
            meter.spend(self.exact.len() * (1 + filter.len() / 8));
            self.exact
                .iter()
                .filter(|(name, _)| filter_matches(filter, name))
                .map(|(_, topic)| topic)
                .collect()
        };

        let kept = topics.into_iter().filter(|topic| !topic.payload.is_empty());
        kept.map(|topic| (topic.arrival, &topic.payload[..])).collect()
    }
}

fn has_wildcard(filter: &str) -> bool {
    filter.contains(['+', '#'])
}

/// Returns whether a valid filter matches a topic.
fn filter_matches(filter: &str, name: &str) -> bool {
    if name.starts_with('$') && filter.starts_with(['+', '#']) {
        return false;
    }

    let mut rest = name.as_bytes();
    for (index, &byte) in filter.as_bytes().iter().enumerate() {
        match (byte, rest.split_first()) {
            (b'#', _) => return true,
            (b'+', _) => rest = &rest[rest.iter().position(|&byte| byte == b'/').unwrap_or(rest.len())..],
            (_, Some((&first, others))) if first == byte => rest = others,
            (_, Some(_)) => return false,
            (_, None) => return &filter.as_bytes()[index..] == b"/#",
        }
    }
    rest.is_empty()
}

/// Checks that a topic filter is valid to listen to. The error is a sentence for the user.
pub(super) fn check_filter(filter: &str) -> Result<()> {
    // Brokers may close a connection that uses a control character or a Unicode noncharacter in a topic.
    let is_forbidden = |c: char| c.is_control() || matches!(c, '\u{fdd0}'..='\u{fdef}') || c as u32 & 0xfffe == 0xfffe;
    let fault = if filter.is_empty() {
        "is empty"
    } else if filter.len() > limits::TOPIC_BYTES_MAX {
        "is longer than 1,024 bytes"
    } else if filter.contains(is_forbidden) {
        "has a control character"
    } else if filter.contains("#/") || filter.split('/').any(|level| level.len() > 1 && has_wildcard(level)) {
        "has a misplaced wildcard"
    } else {
        return Ok(());
    };

    Err(anyhow!("The topic {:?} {fault}.", truncate(filter, 80)))
}

/// Checks that a topic is valid to publish commands on.
pub(super) fn check_name(name: &str) -> Result<()> {
    if has_wildcard(name) || name.starts_with('$') {
        bail!(
            "The topic {:?} for commands has a wildcard or starts with $.",
            truncate(name, 80)
        );
    }
    check_filter(name)
}

#[cfg(test)]
mod tests {
    #[test]
    fn wildcards_match_as_in_mqtt() {
        for (filter, name) in [
            ("a/+/c", "a/b/c"),
            ("a/+", "a/"),
            ("a/#", "a"),
            ("+/#", "a/b/c"),
            ("$SYS/#", "$SYS/a"),
        ] {
            assert!(super::filter_matches(filter, name), "{filter} {name}");
        }

        for (filter, name) in [
            ("a/+", "a"),
            ("a/+", "a/b/c"),
            ("a/#", "ab"),
            ("+/b", "a/bc"),
            ("#", "$SYS/a"),
        ] {
            assert!(!super::filter_matches(filter, name), "{filter} {name}");
        }
    }
}
