//! Checks the invariants of the event store `Rumors`, in tests, in fuzzing and with the feature `check`.

use super::{Address, Config, Digests, Priority, Rumors, event_item, pool_of};

impl<A: Address> Rumors<A> {
    /// Verifies the indexes, totals and digests against the records, and checks the configured limits.
    ///
    /// # Panics
    /// Panics if an invariant is violated.
    pub(crate) fn check_invariants(&self, config: &Config) {
        let mut digests = Digests::default();
        let mut totals = [(0, 0); Priority::COUNT];

        for (slot, record) in (0..).zip(&self.records) {
            let Some(record) = record else { continue };
            assert_eq!(self.index.get(&record.id), Some(&slot), "{record:?}");
            assert!(self.deadlines.contains(&(record.deadline(), slot)), "{record:?}");
            let is_bare = self.identity_slots.contains_key(&(pool_of(&record.id), record.serial));
            assert_eq!(is_bare, record.event.is_none(), "{record:?}");

            let Some(event) = &record.event else { continue };
            let priority = event.attributes.priority as usize;
            totals[priority] = (totals[priority].0 + 1, totals[priority].1 + event.payload.len());
            assert_eq!(
                self.classes[priority].slots.get(&record.serial),
                Some(&slot),
                "{record:?}"
            );
            digests.toggle(event_item(&record.id));
        }

        for (class, total) in self.classes.iter().zip(totals) {
            assert_eq!(
                (class.slots.len(), class.bytes),
                total,
                "events and bytes of a priority"
            );
            assert!(
                class.backlog.iter().all(|(slot, _)| self.event(slot).is_some()),
                "only kept events are sent"
            );
        }

        assert_eq!(
            (self.index.len(), self.records.len() - self.free_slots.len()),
            (self.deadlines.len(), self.index.len())
        );
        for (index, pool) in self.pools.iter().enumerate() {
            assert_eq!(pool.len, self.index.keys().filter(|id| pool_of(id) == index).count());
            assert!(pool.len <= config.event_ids_max);
        }

        assert!(self.len() <= config.events_max);
        assert!(
            self.payload_bytes() <= config.event_bytes_max || self.len() == 1,
            "{} bytes of events",
            self.payload_bytes()
        );
        assert_eq!(self.digests, digests, "the digests are those of the kept events");
    }
}
