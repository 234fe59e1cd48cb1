//! Tests of `Backlog`.

use alloc::vec::Vec;

use proptest::prelude::{Strategy, any, prop, prop_oneof, proptest};

use super::*;

/// Fills one datagram that has room for `room` items, and returns their slots in order. An item leaves the backlog when
/// it has been sent `limit` times.
fn fill_datagram(backlog: &mut Backlog, limit: u8, room: usize) -> Vec<u32> {
    let mut sent = Vec::new();
    backlog.offer(|slot, transmissions| {
        if sent.len() == room {
            return OfferOutcome::Full;
        }
        sent.push(slot);
        OfferOutcome::Sent { last: transmissions == limit }
    });
    sent
}

#[test]
fn items_sent_least_often_come_first_and_each_once_per_datagram() {
    let mut backlog = Backlog::default();
    (0..3).for_each(|slot| backlog.insert(slot));

    assert_eq!(fill_datagram(&mut backlog, 3, 2), [0, 1]);
    assert_eq!(fill_datagram(&mut backlog, 3, 10), [2, 0, 1]);

    backlog.insert(7);
    assert_eq!(fill_datagram(&mut backlog, 3, 10), [7, 2, 0, 1]);
    assert_eq!(
        fill_datagram(&mut backlog, 3, 10),
        [7, 2],
        "0 and 1 were sent three times"
    );
    assert_eq!(fill_datagram(&mut backlog, 3, 10), [7]);
    assert!(backlog.is_empty());
}

#[test]
fn the_search_for_an_item_that_fits_the_last_bytes_ends() {
    let mut backlog = Backlog::default();
    (0..1_000).for_each(|slot| backlog.insert(slot));

    let mut offered = 0;
    backlog.offer(|slot, _| {
        offered += 1;
        if slot % 4 == 3 {
            OfferOutcome::Sent { last: false }
        } else {
            OfferOutcome::Skip
        }
    });

    // An offer passes over at most `SKIPS_MAX` (8) items that do not fit, and ends at the next one.
    assert_eq!(offered, 2 + 9, "two are sent on the way to the ninth that does not fit");
}

#[test]
fn items_that_are_queued_again_and_again_do_not_grow_the_queues() {
    let mut backlog = Backlog::default();
    (0..10_000).for_each(|turn| backlog.insert(turn % 3));

    assert_eq!(backlog.len(), 3);
    // `entry_count` includes the outdated queue entries that inserting an item again leaves behind. They are dropped
    // when they outnumber the items by more than `OUTDATED_MAX`.
    assert!(
        backlog.entry_count <= 2 * 3 + OUTDATED_MAX + 1,
        "{} entries",
        backlog.entry_count
    );
    assert_eq!(fill_datagram(&mut backlog, 1, 10), [1, 2, 0]);
    assert!(backlog.is_queued_or_finished(2) && !backlog.is_queued_or_finished(4));
}

/// A simple reference implementation of the backlog. It lists the slots in the order in which they will be offered,
/// each with its number of transmissions.
#[derive(Default)]
struct BacklogModel(Vec<(u32, u8)>);

impl BacklogModel {
    fn remove(&mut self, slot: u32) {
        self.0.retain(|&(other, _)| other != slot);
    }

    /// Inserts an item behind all items that were sent at most `sent` times.
    fn push(&mut self, slot: u32, sent: u8) {
        let behind = self
            .0
            .iter()
            .position(|&(_, other)| other > sent)
            .unwrap_or(self.0.len());
        self.0.insert(behind, (slot, sent));
    }

    fn offer(&mut self, mut send: impl FnMut(u32, u8) -> OfferOutcome) {
        let mut skips = 0;
        for (slot, sent) in self.0.clone() {
            match send(slot, sent + 1) {
                OfferOutcome::Sent { last } => {
                    self.remove(slot);
                    if !last {
                        self.push(slot, (sent + 1).min(TRANSMISSIONS_MAX));
                    }
                }
                OfferOutcome::Skip if skips < SKIPS_MAX => skips += 1,
                OfferOutcome::Skip | OfferOutcome::Full => return,
            }
        }
    }
}

/// An operation that the property test applies to both the backlog and the model.
#[derive(Debug, Clone)]
enum BacklogStep {
    Insert(u32),
    Remove(u32),
    /// Fills a datagram. The random bytes in `draws` decide which items fit (see `draw_outcome`), and `limit` is the
    /// number of transmissions after which an item is dropped.
    Offer {
        draws: Vec<u8>,
        limit: u8,
    },
}

fn arb_step() -> impl Strategy<Value = BacklogStep> {
    prop_oneof![
        3 => (0..24_u32).prop_map(BacklogStep::Insert),
        1 => (0..26_u32).prop_map(BacklogStep::Remove),
        2 => (prop::collection::vec(any::<u8>(), 1..40), 1..6_u8)
            .prop_map(|(draws, limit)| BacklogStep::Offer { draws, limit }),
    ]
}

/// Decides what happens to the item that was offered last. About one item in three does not fit, and one in thirty-two
/// ends the offer.
fn draw_outcome(draws: &[u8], offered: &[(u32, u8)], sent: u8, limit: u8) -> OfferOutcome {
    match draws[offered.len() % draws.len()] {
        0..8 => OfferOutcome::Full,
        8..92 => OfferOutcome::Skip,
        92.. => OfferOutcome::Sent { last: sent >= limit },
    }
}

proptest! {
    #[test]
    fn a_backlog_offers_what_a_sorted_list_would(steps in prop::collection::vec(arb_step(), 0..60)) {
        let mut backlog = Backlog::default();
        let mut model = BacklogModel::default();

        for step in steps {
            match step {
                BacklogStep::Insert(slot) => {
                    backlog.insert(slot);
                    model.remove(slot);
                    model.push(slot, 0);
                }
                BacklogStep::Remove(slot) => {
                    backlog.remove(slot);
                    model.remove(slot);
                }
                BacklogStep::Offer { draws, limit } => {
                    let mut offered = Vec::new();
                    let mut expected = Vec::new();
                    backlog.offer(|slot, sent| {
                        offered.push((slot, sent));
                        draw_outcome(&draws, &offered, sent, limit)
                    });
                    model.offer(|slot, sent| {
                        expected.push((slot, sent));
                        draw_outcome(&draws, &expected, sent, limit)
                    });
                    assert_eq!(offered, expected);
                }
            }

            assert!(backlog.iter().eq(model.0.iter().copied()));
            assert_eq!(backlog.len(), model.0.len());
        }
    }
}
