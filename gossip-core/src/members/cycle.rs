//! The order in which a node probes the members.

use super::Slot;
use crate::base::permutation::Permutation;
use crate::base::rng::Rng;

/// The running probe cycle: a random order of slots, drawn anew for each cycle (SWIM §4.3).
///
/// The order covers more slots than the table has, so that a new member gets a random position in the running cycle.
/// Otherwise nodes that learn of the same new members in the same order would all probe them at the same time.
#[derive(Debug, Clone)]
pub(crate) struct ProbeCycle {
    order: Permutation,
    /// The position in `order` of the next slot.
    position: u32,
}

impl ProbeCycle {
    pub(crate) const NEW: Self = Self { order: Permutation::EMPTY, position: 0 };

    /// Returns the next slot, which may have no member. `rows` is the size of the table.
    pub(crate) fn next_slot(&mut self, rows: u32, rng: &mut Rng) -> Slot {
        if self.position == self.order.len() || rows > self.order.len() {
            *self = Self {
                order: Permutation::new((rows + 1).next_power_of_two(), rng),
                position: 0,
            };
        }

        self.position += 1;
        self.order.at(self.position - 1)
    }
}
