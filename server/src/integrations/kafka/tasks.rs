//! Reads a partition of `tasks` or `admin_commands`.

use std::time::Duration;

use control::model::time::Time;
use tokio::time::sleep;
use tracing::warn;

use super::cluster::{Entry, Fetched, Partition};
use crate::integrations::inbox::{Content, Format, Inbox, Message};
use crate::integrations::retry::Trouble;

/// Time for which a fetch waits, in milliseconds.
const WAIT: i32 = 500;

/// Pause after a lost position, in case the broker contradicts itself about the oldest one.
const LOST_PAUSE: Duration = Duration::from_millis(500);

/// The last message that was handled. Its time tells it from another at its offset, in a topic that was made anew.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Last {
    offset: i64,
    time: Time,
}

impl Last {
    fn parse(text: &str) -> Option<Self> {
        let (offset, time) = text.split_once(' ')?;
        Some(Self { offset: offset.parse().ok()?, time: Time(time.parse().ok()?) })
    }

    /// Returns whether a fetch from its offset shows another partition than the one that it was in.
    fn is_lost(self, entries: &[Entry], end: i64) -> bool {
        end <= self.offset || entries.first().is_some_and(|it| it.offset == self.offset && it.time != self.time)
    }
}

/// Returns the beginning of the ID of a message.
pub(super) fn id_without_time(topic: &str, partition: i32, offset: i64) -> String {
    format!("kafka-{topic}-{partition}-{offset}-")
}

pub(super) async fn read(inbox: &Inbox, partition: &Partition, topic: &str, number: i32) -> Result<(), Trouble> {
    let name = format!("read {topic}/{number}");
    let mut saved = inbox.positions().await?.get(&name).and_then(|text| Last::parse(text));
    let (mut next, mut waiting) = match saved {
        Some(last) => (last.offset, 0),
        None => (partition.oldest().await?, partition.end().await?),
    };
    loop {
        let (fetched, last) = (partition.fetch(next, WAIT).await?, saved.take());
        let messages = match fetched {
            Fetched::Entries(entries, end) if end >= next && !last.is_some_and(|it| it.is_lost(&entries, end)) => {
                entries.into_iter().map(|it| (it.offset, it.time, Content::read(&it.value, Format::Json))).collect()
            }
            // Then the response is at fault, and no message.
            Fetched::Unreadable(reason) if next >= partition.end().await? => return Err(Trouble(reason)),
            Fetched::Unreadable(reason) => {
                vec![(next, Time(0), Content::wrong(format!("the batch of this message cannot be read: {reason}")))]
            }
            Fetched::Entries(..) | Fetched::OutOfRange => {
                let lost = next;
                (next, waiting) = (partition.oldest().await?, partition.end().await?);
                // Retention deletes the last message of a quiet topic, which loses nothing.
                if last.is_none_or(|last| next != last.offset + 1) {
                    warn!("the position {lost} in {topic}/{number} is gone: continuing from the oldest, {next}");
                }
                sleep(LOST_PAUSE).await;
                continue;
            }
        };
        for (offset, sent_at, content) in messages {
            next = offset + 1;
            if last.is_none_or(|last| offset > last.offset) {
                let id = format!("{}{}", id_without_time(topic, number, offset), sent_at.0);
                let message = Message { id, sent_at, was_waiting: offset < waiting, content };
                inbox.take(&message, Some(inbox.position(&name, format!("{offset} {}", sent_at.0)))).await;
            }
        }
        // A fetch may find nothing although the partition has the message.
        saved = last.filter(|last| next <= last.offset);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_that_was_made_anew_is_noticed() {
        let last = Last::parse("5 1000").unwrap();
        let entry = |offset, time| [Entry { offset, time: Time(time), value: Vec::new() }];
        assert!(!last.is_lost(&entry(5, 1000), 9));
        assert!(!last.is_lost(&entry(7, 2000), 9), "compaction leaves holes");
        assert!(last.is_lost(&entry(5, 2000), 9));
        assert!(last.is_lost(&[], 5));
    }
}
