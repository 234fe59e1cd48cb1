//! Reads one partition of the Kafka topic `tasks` or `admin_commands`, and passes each message to the inbox.
//!
//! The read position is saved in the server's database. If the partition no longer has that position, reading continues
//! from the oldest record. A *hidden* record has an offset but no message to handle, such as a transaction's marker.

use std::time::Duration;

use hearsay_control::model::time::Time;
use tokio::time::{Instant, sleep};

use super::batches::{EntryBody, PageEntry};
use super::partition::{FetchOutcome, Partition};
use crate::integrations::inbox::{Inbox, InboxMessage, MessageContent, MessageFormat};
use crate::integrations::retry::{SourcePart, TransientError};

/// The longest time for which the broker holds a fetch while it waits for records, in milliseconds.
const FETCH_WAIT_MS: i32 = 500;

/// The pause after the read position was lost. It avoids a busy loop if the broker refuses the offset that it has
/// reported as its oldest.
const LOST_POSITION_DELAY: Duration = Duration::from_millis(500);

/// The time for which the high watermark may be below the read position before the broker is asked where the partition
/// really ends.
const WATERMARK_GRACE: Duration = Duration::from_secs(10);

/// The last record that was handled. If the topic was deleted and created again, the timestamp distinguishes this
/// record from a new one at the same offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct LastRecord {
    offset: i64,
    time: Time,
}

impl LastRecord {
    /// Parses a saved position, which has the form `OFFSET TIME`.
    fn parse(text: &str) -> Option<Self> {
        let (offset, time) = text.split_once(' ')?;
        Some(Self {
            offset: offset.parse().ok()?,
            time: Time(time.parse().ok()?),
        })
    }

    /// Returns whether `entries`, fetched from this record's offset, have a different record at that offset. The
    /// partition has then been replaced.
    fn is_lost(self, entries: &[PageEntry]) -> bool {
        entries
            .first()
            .is_some_and(|entry| entry.offset == self.offset && !self.may_match(entry))
    }

    /// Returns whether `entry` can be this record, judging by its timestamp.
    ///
    /// Earlier releases saved the producer's time even where the topic uses the broker's, and 0 for records that they
    /// could not decode. Both are accepted too.
    fn may_match(self, entry: &PageEntry) -> bool {
        [entry.time, entry.created_at, Time(0)].contains(&self.time) || matches!(entry.body, EntryBody::Unreadable(_))
    }
}

/// Distinguishes a new leader whose high watermark lags from a topic that was created again and is now shorter.
///
/// Both respond to a fetch beyond the watermark with no records and no error. The leader does so because it has the
/// records but does not know yet that they are committed. A new topic does so if it ends exactly at the fetched offset,
/// or if the broker is not Apache Kafka.
#[derive(Default)]
struct WatermarkLag {
    /// The time since which the watermark has been below the read position.
    lags_since: Option<Instant>,
}

impl WatermarkLag {
    /// Returns whether the partition really ends before `needed`. `high_watermark` comes from the latest fetch.
    async fn ends_before(
        &mut self,
        partition: &Partition,
        high_watermark: i64,
        needed: i64,
    ) -> Result<bool, TransientError> {
        if high_watermark >= needed {
            self.lags_since = None;
            return Ok(false);
        }

        if self.lags_since.get_or_insert_with(Instant::now).elapsed() < WATERMARK_GRACE {
            return Ok(false);
        }

        // From Kafka 2.2 on, a leader refuses this request until its watermark has caught up (KIP-207).
        self.lags_since = None;
        Ok(partition.end_offset().await? < needed)
    }
}

/// Returns the prefix of a message's ID. The full ID adds the record's timestamp.
pub(super) fn message_id_prefix(topic: &str, partition: i32, offset: i64) -> String {
    format!("kafka-{topic}-{partition}-{offset}-")
}

/// Passes the messages of `partition` to the inbox, starting after the saved position. Returns only with an error.
/// Each successful fetch is recorded in `reader_health`.
pub(super) async fn read(
    inbox: &Inbox,
    partition: &Partition,
    reader_health: &SourcePart,
) -> Result<(), TransientError> {
    let topic = partition.connection.topic_name(partition.topic);
    let number = partition.number;
    let position_name = format!("read {topic}/{number}");
    let mut saved = inbox
        .positions()
        .await?
        .get(&position_name)
        .and_then(|text| LastRecord::parse(text));

    // Records below `backlog_end` were already there when reading began from the oldest record, so the inbox may skip
    // them as older than the source's configuration.
    let (mut next_offset, mut backlog_end) = match saved {
        Some(last) => (last.offset, 0),
        None => (partition.oldest_offset().await?, partition.end_offset().await?),
    };
    let mut watermark = WatermarkLag::default();

    loop {
        let fetched = partition.fetch(next_offset, FETCH_WAIT_MS).await?;
        let last = saved.take();

        let needed = last.map_or(next_offset, |last| last.offset + 1);
        let is_lost = match &fetched {
            FetchOutcome::Page(page, high_watermark) => {
                last.is_some_and(|record| record.is_lost(&page.entries))
                    || watermark.ends_before(partition, *high_watermark, needed).await?
            }
            FetchOutcome::OutOfRange => true,
        };

        let page = match fetched {
            FetchOutcome::Page(page, _) if !is_lost => page,
            FetchOutcome::Page(..) | FetchOutcome::OutOfRange => {
                let lost_offset = next_offset;
                next_offset = partition.oldest_offset().await?;
                backlog_end = partition.end_offset().await?;

                // If only the last handled record is gone, nothing is lost. Retention does that to a quiet topic.
                if last.is_none_or(|last| next_offset - 1 != last.offset) {
                    let place = format!("the position {lost_offset} in {topic}/{number}");
                    inbox.report_loss(&format!("{place} is gone: continuing from the oldest, {next_offset}"));
                }

                sleep(LOST_POSITION_DELAY).await;
                continue;
            }
        };

        reader_health.record_success();

        let mut unsaved = None;
        for PageEntry { offset, time, body, .. } in page.entries {
            if last.is_some_and(|last| offset <= last.offset) {
                continue;
            }
            let position = inbox.position(&position_name, format!("{offset} {}", time.0));
            let content = match body {
                EntryBody::Value(value) => MessageContent::parse(&value, MessageFormat::Json),
                EntryBody::Unreadable(reason) => {
                    MessageContent::invalid(format!("the batch of this message cannot be read: {reason}"))
                }
                EntryBody::Hidden => {
                    // Do not save a position while old records remain, because they would count as new after a restart.
                    unsaved = (offset >= backlog_end).then_some(position);
                    continue;
                }
            };

            let message = InboxMessage {
                id: format!("{}{}", message_id_prefix(&topic, number, offset), time.0),
                sent_at: time,
                was_waiting: offset < backlog_end,
                content,
            };
            inbox.handle_message(&message, Some(position)).await;
            unsaved = None;
        }

        // Save the position of hidden records too. Otherwise it would look like a loss when retention deletes a
        // transaction's marker.
        inbox.save_positions(unsaved.into_iter().collect()).await?;

        next_offset = page.next_offset;
        // A fetch may return nothing although the partition has the last handled record, so keep that record for the
        // next comparison.
        saved = last.filter(|last| next_offset <= last.offset);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_that_was_made_anew_is_noticed() {
        let last = LastRecord::parse("5 1000").unwrap();
        let entry = |offset, time| {
            [PageEntry {
                offset,
                time: Time(time),
                created_at: Time(7),
                body: EntryBody::Hidden,
            }]
        };

        assert!(!last.is_lost(&entry(5, 1000)));
        assert!(!last.is_lost(&entry(7, 2000)), "compaction leaves holes");
        assert!(last.is_lost(&entry(5, 2000)));
        assert!(!last.is_lost(&[]), "a new leader may not serve it yet");

        for earlier in ["5 7", "5 0"] {
            assert!(
                !LastRecord::parse(earlier).unwrap().is_lost(&entry(5, 1000)),
                "{earlier}"
            );
        }
    }
}
