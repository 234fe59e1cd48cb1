//! A bounded log of the members that changed recently. It backs `Node::changes_since`, with which an application
//! follows the membership without reading all members.

use alloc::collections::VecDeque;

/// The addresses of the members in the most recent changes, oldest first.
#[derive(Debug, Clone)]
pub(crate) struct ChangeLog<A> {
    log: VecDeque<A>,
    /// The maximum length of `log`.
    len_max: usize,
    /// The number of changes so far, including those that are no longer kept.
    version: u64,
}

impl<A: Copy> ChangeLog<A> {
    pub(crate) const fn new(max: usize) -> Self {
        Self { log: VecDeque::new(), len_max: max, version: 0 }
    }

    /// Sets how many changes are kept.
    pub(crate) fn set_max(&mut self, max: usize) {
        self.len_max = max;
        self.log.drain(..self.log.len().saturating_sub(max));
        self.log.shrink_to(max);
    }

    /// Returns the number of changes so far.
    pub(crate) fn version(&self) -> u64 {
        self.version
    }

    pub(crate) fn record(&mut self, addr: A) {
        self.version += 1;

        if self.log.len() >= self.len_max {
            self.log.pop_front();
        }
        if self.len_max > 0 {
            self.log.push_back(addr);
        }
    }

    /// Returns the changes after `version`, or `None` if some of them are no longer kept.
    pub(crate) fn since(&self, version: u64) -> Option<impl Iterator<Item = A> + '_> {
        let missed = usize::try_from(self.version.checked_sub(version)?).ok()?;
        let start = self.log.len().checked_sub(missed)?;
        Some(self.log.range(start..).copied())
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;

    fn since(changes: &ChangeLog<u16>, version: u64) -> Option<Vec<u16>> {
        changes.since(version).map(Iterator::collect)
    }

    #[test]
    fn the_last_changes_are_known_and_a_reader_learns_when_it_missed_some() {
        let mut changes = ChangeLog::new(3);
        assert_eq!(since(&changes, 0), Some(Vec::new()));

        (10..15).for_each(|addr| changes.record(addr));
        assert_eq!(changes.version(), 5);
        assert_eq!(since(&changes, 5), Some(Vec::new()));
        assert_eq!(since(&changes, 2), Some(alloc::vec![12, 13, 14]));
        assert_eq!(since(&changes, 1), None);
        assert_eq!(since(&changes, 6), None, "a version of another node");

        changes.set_max(1);
        assert_eq!((since(&changes, 3), since(&changes, 4)), (None, Some(alloc::vec![14])));

        changes.set_max(0);
        changes.record(15);
        assert_eq!((since(&changes, 5), since(&changes, 6)), (None, Some(Vec::new())));
    }
}
