//! Detects entries that were trimmed or deleted from the Redis stream `tasks` before the server read them. This module
//! does no IO.
//!
//! Entry IDs have gaps anyway, so they cannot reveal a loss. Since version 7, Redis counts the entries that were ever
//! added to a stream, and this module compares that number with its own count.

use std::fmt;

use super::tasks::EntryId;

/// The result of `XINFO STREAM`.
#[derive(Debug, Clone, Copy)]
pub(super) struct StreamInfo {
    /// The ID of the oldest entry, unless the stream is empty.
    pub(super) first_id: Option<EntryId>,
    /// The highest ID that the stream has ever had.
    pub(super) last_id: EntryId,
    pub(super) length: u64,
    /// The number of entries that were ever added. Redis before version 7 does not report it.
    pub(super) added: Option<u64>,
}

/// A count of the stream's entries up to an ID. All of them were either read or reported as lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct EntryTally {
    /// The ID up to which entries have been counted.
    id: EntryId,
    /// The number of entries up to `id`, if it is known.
    count: Option<u64>,
}

/// Entries that left the stream before they were read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum EntryLoss {
    /// This many entries were lost.
    Entries(u64),
    /// The last entry that was read is gone, so unread entries after it may be gone too.
    Possible,
}

impl EntryTally {
    /// Creates the first tally of a stream that was read up to `position`. Earlier losses are not reported.
    pub(super) fn new(position: Option<EntryId>, info: Option<StreamInfo>) -> Self {
        match position {
            Some(id) => Self { id, count: None },
            None => Self {
                id: EntryId::default(),
                count: info.map_or(Some(0), StreamInfo::removed),
            },
        }
    }

    /// Parses the form that `Display` writes: `ID COUNT`, with `?` for an unknown count.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let (id, count) = text.split_once(' ')?;
        Some(Self {
            id: EntryId::parse(id).ok()?,
            count: count.parse().ok(),
        })
    }

    /// Counts the entries of one read, and returns the loss that this reveals, if any.
    ///
    /// `info` must have been queried after the read. It is `None` if the stream does not exist.
    pub(super) fn count_read(&mut self, read: &[EntryId], info: Option<StreamInfo>) -> Option<EntryLoss> {
        let Some(info) = info else {
            *self = Self::new(None, None);
            return None;
        };

        // Skip the entries that are already counted, because some are read again after a restart.
        let read = &read[read.partition_point(|&id| id <= self.id)..];
        let read_count = read.len() as u64;
        let is_replaced = info.last_id < self.id
            || info
                .added
                .zip(self.count)
                .is_some_and(|(added, counted)| added < counted + read_count);
        if is_replaced {
            // The stream was replaced. Part of the new stream may have been counted already, so the count is unknown.
            *self = Self { id: EntryId::default(), count: None };
        }

        let Self { id: previous_id, count } = *self;
        self.id = if info.length == 0 {
            info.last_id
        } else {
            read.last().copied().unwrap_or(previous_id)
        };
        let is_gone = |&id: &EntryId| info.first_id.is_none_or(|first| id < first);
        let is_at_end = self.id == info.last_id;

        // Without both counts, a loss can only be suspected. The tally adopts the count of Redis once the reader has
        // reached the end of the stream.
        let (Some(count), Some(added), Some(removed)) = (count, info.added, info.removed()) else {
            self.count = info.added.filter(|_| is_at_end);
            let is_possible = previous_id != EntryId::default() && self.id > previous_id && is_gone(&previous_id);
            return (is_possible && info.removed() != Some(0)).then_some(EntryLoss::Possible);
        };

        // Until the end of the stream is reached, unread entries may still lie ahead, so only removed entries can count
        // as lost.
        let lost = if is_at_end {
            added.saturating_sub(count + read_count)
        } else {
            let read_and_gone = read.iter().copied().filter(is_gone).count() as u64;
            removed.saturating_sub(count + read_and_gone)
        };
        self.count = Some(count + read_count + lost);
        (lost > 0).then_some(EntryLoss::Entries(lost))
    }
}

impl StreamInfo {
    /// Returns the number of entries that were ever trimmed or deleted, if Redis reports enough to know it.
    fn removed(self) -> Option<u64> {
        self.added.map(|added| added.saturating_sub(self.length))
    }
}

impl fmt::Display for EntryTally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} {}",
            self.id,
            self.count.map_or_else(|| "?".to_owned(), |count| count.to_string())
        )
    }
}

#[cfg(test)]
mod tests {
    use std::ops::RangeInclusive;

    use super::*;

    fn ids(numbers: RangeInclusive<u64>) -> Vec<EntryId> {
        numbers.map(|number| EntryId(number * 10, 0)).collect()
    }

    /// Returns the facts of a stream that has had the entries 1 to `last`, and still has `first` to `last`.
    fn stream_info(first: u64, last: u64) -> Option<StreamInfo> {
        let left = ids(first..=last);
        Some(StreamInfo {
            first_id: left.first().copied(),
            last_id: EntryId(last * 10, 0),
            length: left.len() as u64,
            added: Some(last),
        })
    }

    #[test]
    fn only_entries_that_were_not_read_are_lost() {
        let mut tally = EntryTally::new(None, stream_info(3, 4));
        assert_eq!(
            tally.count_read(&ids(3..=4), stream_info(3, 4)),
            None,
            "trimmed before the first start"
        );
        assert_eq!(tally.count_read(&ids(5..=5), stream_info(5, 5)), None, "MAXLEN 1");
        assert_eq!(
            tally.count_read(&ids(6..=7), stream_info(8, 9)),
            None,
            "trimmed just after the read"
        );

        tally = EntryTally::parse(&tally.to_string()).unwrap();
        assert_eq!(
            tally.count_read(&ids(7..=8), stream_info(7, 20)),
            None,
            "read again after a restart"
        );
        assert_eq!(
            tally.count_read(&ids(12..=13), stream_info(12, 20)),
            Some(EntryLoss::Entries(3))
        );
        assert_eq!(tally.count_read(&ids(14..=20), stream_info(12, 20)), None);
        assert_eq!(
            tally.count_read(&[], stream_info(23, 22)),
            Some(EntryLoss::Entries(2)),
            "MAXLEN 0"
        );
        assert_eq!(tally.count_read(&[], stream_info(23, 22)), None);
        assert_eq!(
            tally.count_read(&ids(24..=24), stream_info(24, 24)),
            Some(EntryLoss::Entries(1))
        );
    }

    #[test]
    fn a_new_stream_is_no_loss() {
        let mut tally = EntryTally::parse("5-0 100").unwrap();
        assert_eq!(tally.count_read(&ids(1..=2), stream_info(1, 4)), None);
        assert_eq!(tally.count_read(&ids(3..=4), stream_info(1, 4)), None);
        assert_eq!(
            tally.count_read(&ids(6..=6), stream_info(6, 6)),
            Some(EntryLoss::Entries(1))
        );
        assert_eq!(tally.count_read(&[], None), None);
        assert_eq!(
            tally.count_read(&ids(2..=2), stream_info(2, 2)),
            Some(EntryLoss::Entries(1))
        );
    }

    #[test]
    fn without_a_count_a_loss_is_only_possible() {
        let uncounted_info = |first, last| stream_info(first, last).map(|info| StreamInfo { added: None, ..info });
        let mut tally = EntryTally::new(Some(EntryId(20, 0)), None);
        assert_eq!(tally.count_read(&ids(3..=3), uncounted_info(2, 3)), None);
        assert_eq!(
            tally.count_read(&ids(6..=6), uncounted_info(6, 6)),
            Some(EntryLoss::Possible)
        );
        assert_eq!(tally.count_read(&[], uncounted_info(7, 6)), None);
    }
}
