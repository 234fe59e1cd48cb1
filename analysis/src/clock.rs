//! Converts the nodes' timestamps to the master's clock.
//!
//! The master measures the offset of each node's clock, and writes it into the log. The loader collects these offsets
//! first, and then corrects the timestamp of every line.

use std::collections::BTreeMap;

use gossip_records::record::{Line, RecordBody};

use crate::load::Nanos;

/// The greatest magnitude of a corrected timestamp, about 73 years. Timestamps beyond it are clamped, so that their
/// differences cannot overflow.
pub(crate) const TIMESTAMP_MAX: Nanos = Nanos::MAX / 4;

/// All clock offsets that a log records for its nodes.
#[derive(Debug, Clone, Default)]
pub(crate) struct Offsets {
    /// Number of lines seen so far.
    line_count: usize,
    /// The offsets of each node, by its name, as pairs of the line's position in the log and the offset in nanoseconds.
    by_node: BTreeMap<String, Vec<(usize, i64)>>,
    /// The largest error bound of each node's offsets, in nanoseconds.
    error_bounds_ns: BTreeMap<String, u64>,
}

impl Offsets {
    /// Takes the next line of a log, and stores its offset if it has one. Every line must be passed, so that the
    /// positions are right.
    pub(crate) fn add(&mut self, line: &Line) {
        if let RecordBody::ClockOffset { name, offset_ns, error_ns } = &line.record.what {
            self.by_node
                .entry(name.clone())
                .or_default()
                .push((self.line_count, *offset_ns));
            let error = self.error_bounds_ns.entry(name.clone()).or_default();
            *error = (*error).max(*error_ns);
        }
        self.line_count += 1;
    }

    /// Converts `at_ns`, a timestamp of `node` in line `position`, to the master's clock.
    ///
    /// The node's latest offset up to that line applies, or its first offset if the log has none that early. A node
    /// without any offset shares the master's clock.
    #[must_use]
    pub(crate) fn correct(&self, position: usize, node: &str, at_ns: u64) -> Nanos {
        let offset = self.by_node.get(node).map_or(0, |offsets| {
            let earlier_count = offsets.partition_point(|(line, _)| *line <= position);
            offsets[earlier_count.saturating_sub(1)].1
        });
        Nanos::try_from(at_ns)
            .unwrap_or(Nanos::MAX)
            .saturating_add(offset)
            .clamp(-TIMESTAMP_MAX, TIMESTAMP_MAX)
    }

    /// Counts the nodes that have a clock of their own, that is, whose offset or error bound is not zero.
    #[must_use]
    pub(crate) fn foreign(&self) -> usize {
        let shares_clock = |name: &String, offsets: &Vec<(usize, i64)>| {
            self.error_bounds_ns.get(name) == Some(&0) && offsets.iter().all(|(_, offset)| *offset == 0)
        };
        self.by_node
            .iter()
            .filter(|(name, offsets)| !shares_clock(name, offsets))
            .count()
    }

    /// Returns the largest possible error between the timestamps of two nodes, which is the sum of the two largest
    /// error bounds.
    #[must_use]
    pub(crate) fn pair_error_ns(&self) -> u64 {
        let mut errors: Vec<u64> = self.error_bounds_ns.values().copied().collect();
        errors.sort_unstable_by(|a, b| b.cmp(a));
        errors.iter().take(2).sum()
    }
}

#[cfg(test)]
mod tests {
    use gossip_records::record::{MASTER, Record};

    use super::*;

    fn offsets_of(lines: &[Line]) -> Offsets {
        let mut offsets = Offsets::default();
        lines.iter().for_each(|line| offsets.add(line));
        offsets
    }

    fn offset_line(name: &str, offset_ns: i64, error_ns: u64) -> Line {
        let what = RecordBody::ClockOffset { name: name.to_owned(), offset_ns, error_ns };
        Line {
            run: 0,
            node: MASTER.to_owned(),
            record: Record { number: 0, at_ns: 0, what },
        }
    }

    #[test]
    fn a_stamp_gets_the_latest_offset_above_it_and_the_first_when_none_is_above() {
        let stopped = Line {
            run: 0,
            node: "a".into(),
            record: Record { number: 0, at_ns: 0, what: RecordBody::NodeStopped },
        };
        let lines = [
            stopped.clone(),
            offset_line("a", 10, 3),
            stopped.clone(),
            offset_line("a", -20, 5),
            stopped,
        ];
        let offsets = offsets_of(&lines);

        assert_eq!(offsets.correct(0, "a", 100), 110);
        assert_eq!(offsets.correct(2, "a", 100), 110);
        assert_eq!(offsets.correct(4, "a", 100), 80);
        assert_eq!(
            offsets.correct(4, "b", 100),
            100,
            "a node without a measurement shares the master's clock"
        );
    }

    #[test]
    fn nonsense_stamps_cannot_make_differences_overflow() {
        let offsets = offsets_of(&[offset_line("a", i64::MIN, 0), offset_line("b", i64::MAX, 0)]);
        let early = offsets.correct(5, "a", 0);
        let late = offsets.correct(5, "b", u64::MAX);
        assert!(late.checked_sub(early).is_some_and(|difference| difference > 0));
    }

    #[test]
    fn two_clocks_can_differ_by_the_sum_of_the_two_largest_errors() {
        let lines = [
            offset_line("a", 0, 3),
            offset_line("b", 0, 7),
            offset_line("c", 0, 5),
            offset_line("b", 0, 1),
        ];
        assert_eq!(offsets_of(&lines).pair_error_ns(), 12);
        assert_eq!(offsets_of(&lines).foreign(), 3);
        assert_eq!(
            offsets_of(&[offset_line("a", 0, 0), offset_line("b", 5, 0)]).foreign(),
            1,
            "a shares the master's clock"
        );
        assert_eq!(Offsets::default().pair_error_ns(), 0);
    }
}
