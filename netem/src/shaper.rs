//! A queue that holds back delayed datagrams until they are due.
//!
//! The fault models only return a delay, in [`crate::Fate::Deliver`], and their caller uses this queue to wait it out.
//! The queue reads no clock, so it works in virtual and in real time.

use core::time::Duration;
use std::collections::BTreeMap;

/// A queue of at most `capacity` items that wait for their release times.
///
/// The owner sleeps until [`Shaper::next_due`] and then calls [`Shaper::pop_due`] until it returns `None`. Items come
/// out in the order of their release times. Items with equal release times come out in the order of insertion.
///
/// A full queue refuses and counts a new item, and keeps the waiting items because it has already accepted them. To
/// avoid refusals, choose a capacity above rate × delay.
#[derive(Debug, Clone)]
pub struct Shaper<T> {
    /// The waiting items, by release time and arrival number. The arrival number keeps items with the same release time
    /// in the order of insertion.
    queue: BTreeMap<(Duration, u64), T>,
    /// The number of items accepted so far, which is also the next arrival number.
    arrivals: u64,
    capacity: usize,
    dropped: u64,
    released: u64,
    /// The sum of the times by which items were released late.
    late_sum: Duration,
}

impl<T> Shaper<T> {
    /// Creates an empty queue for at most `capacity` items.
    #[must_use]
    pub fn new(capacity: usize) -> Self {
        Self {
            queue: BTreeMap::new(),
            arrivals: 0,
            capacity,
            dropped: 0,
            released: 0,
            late_sum: Duration::ZERO,
        }
    }

    /// Holds `item` back until `release`. A time before `now` counts as `now`.
    ///
    /// # Errors
    /// Returns the item if the queue is full, and counts it as dropped.
    pub fn push(&mut self, now: Duration, release: Duration, item: T) -> Result<(), T> {
        if self.queue.len() >= self.capacity {
            self.dropped += 1;
            return Err(item);
        }

        self.queue.insert((release.max(now), self.arrivals), item);
        self.arrivals += 1;
        Ok(())
    }

    /// Removes the next item that is due at `now`, and returns its release time and the item. The time by which it is
    /// late is added to [`Shaper::late_sum`].
    pub fn pop_due(&mut self, now: Duration) -> Option<(Duration, T)> {
        let entry = self.queue.first_entry()?;
        if entry.key().0 > now {
            return None;
        }

        let ((release, _), item) = entry.remove_entry();
        self.late_sum += now - release;
        self.released += 1;
        Some((release, item))
    }

    /// Returns the release time of the next item.
    #[must_use]
    pub fn next_due(&self) -> Option<Duration> {
        self.queue.first_key_value().map(|((release, _), _)| *release)
    }

    /// Returns the number of waiting items.
    #[must_use]
    pub fn len(&self) -> usize {
        self.queue.len()
    }

    /// Returns true if no item waits.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    /// Returns the number of items that were refused because the queue was full.
    #[must_use]
    pub fn dropped(&self) -> u64 {
        self.dropped
    }

    /// Returns the number of items that were released.
    #[must_use]
    pub fn released(&self) -> u64 {
        self.released
    }

    /// Returns the sum of the times by which items were released late.
    #[must_use]
    pub fn late_sum(&self) -> Duration {
        self.late_sum
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const fn ms(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }

    #[test]
    fn an_item_is_held_until_one_nanosecond_before_its_release() {
        let mut shaper = Shaper::new(4);
        shaper.push(ms(0), ms(20), 'a').expect("there is room");

        assert_eq!(shaper.next_due(), Some(ms(20)));
        assert_eq!(shaper.pop_due(ms(20) - Duration::from_nanos(1)), None);

        assert_eq!(shaper.pop_due(ms(20)), Some((ms(20), 'a')));
        assert_eq!((shaper.next_due(), shaper.pop_due(ms(99))), (None, None));
        assert_eq!(shaper.late_sum(), ms(0));
    }

    #[test]
    fn lateness_is_what_the_owner_added() {
        let mut shaper = Shaper::new(4);
        shaper.push(ms(0), ms(10), 'a').expect("there is room");
        shaper.push(ms(30), ms(10), 'b').expect("there is room");

        assert_eq!(shaper.pop_due(ms(13)), Some((ms(10), 'a')));
        assert_eq!(
            shaper.pop_due(ms(31)),
            Some((ms(30), 'b')),
            "a release in the past means now"
        );
        assert_eq!((shaper.late_sum(), shaper.released()), (ms(3 + 1), 2));
    }

    #[test]
    fn a_full_queue_gives_the_item_back_and_keeps_what_waits() {
        let mut shaper = Shaper::new(2);
        assert_eq!(shaper.push(ms(0), ms(5), 1), Ok(()));
        assert_eq!(shaper.push(ms(0), ms(6), 2), Ok(()));

        assert_eq!(shaper.push(ms(0), ms(1), 3), Err(3));
        assert_eq!((shaper.len(), shaper.dropped()), (2, 1));

        assert_eq!(shaper.pop_due(ms(5)), Some((ms(5), 1)));
        assert_eq!(shaper.push(ms(5), ms(7), 4), Ok(()));

        assert_eq!(Shaper::new(0).push(ms(0), ms(0), 'x'), Err('x'));
    }

    proptest! {
        /// Compares the queue with a list that is sorted stably by release time: both must give the same items in the
        /// same order.
        ///
        /// Each step lets `pause` milliseconds pass. It then pushes an item if it has a delay for it, and pops one
        /// otherwise.
        #[test]
        fn releases_in_order_first_in_first_out_among_equals(
            steps in proptest::collection::vec((0_u64..20, proptest::option::weighted(0.7, 0_u64..30)), 1..200),
            capacity in 1_usize..20,
        ) {
            let mut shaper = Shaper::new(capacity);
            let mut model: Vec<(Duration, usize)> = Vec::new();
            let (mut now, mut dropped) = (ms(0), 0);

            for (item, (pause, release)) in steps.into_iter().enumerate() {
                now += ms(pause);
                match release {
                    Some(after) if model.len() < capacity => {
                        prop_assert_eq!(shaper.push(now, now + ms(after), item), Ok(()));
                        model.push((now + ms(after), item));
                        model.sort_by_key(|(release, _)| *release);
                    }
                    Some(after) => {
                        prop_assert_eq!(shaper.push(now, now + ms(after), item), Err(item));
                        dropped += 1;
                    }
                    None => {
                        let due = model.first().is_some_and(|(release, _)| *release <= now);
                        prop_assert_eq!(shaper.pop_due(now), due.then(|| model.remove(0)));
                    }
                }

                prop_assert_eq!(shaper.next_due(), model.first().map(|(release, _)| *release));
                prop_assert_eq!((shaper.len(), shaper.dropped()), (model.len(), dropped));
            }
        }
    }
}
