//! Measures an agent's lag in replicating state. The lag is how long the agent has known of a newer state of some owner
//! without holding it.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use gossip_core::Instant;

use super::wire::StateHead;

/// For each owner, at most two *marks*: the first and the newest state that this agent lacks. Each has the time at
/// which the agent began to lag behind it.
#[derive(Debug, Default)]
pub(super) struct LagTracker(BTreeMap<SocketAddr, Vec<(StateHead, Instant)>>);

impl LagTracker {
    /// Notes that this agent has heard of the state `head`, and does not hold it.
    pub(super) fn on_lacking(&mut self, now: Instant, head: StateHead) {
        let marks = self.0.entry(head.owner).or_default();
        match &mut marks[..] {
            [.., (newest, _)] if newest.rank() >= head.rank() => {}
            // The second mark keeps its time, because the change that it first stood for is still lacking too.
            [_, (newest, _)] => *newest = head,
            _ => marks.push((head, now)),
        }
    }

    /// Notes that this agent now holds `head`, which ends the lag behind that state and all older ones.
    pub(super) fn on_held(&mut self, head: StateHead) {
        if let Some(marks) = self.0.get_mut(&head.owner) {
            marks.retain(|(lacking, _)| lacking.rank() > head.rank());
            if marks.is_empty() {
                self.0.remove(&head.owner);
            }
        }
    }

    pub(super) fn retain(&mut self, is_wanted: impl Fn(&StateHead) -> bool) {
        self.0.retain(|_, marks| {
            marks.retain(|(head, _)| is_wanted(head));
            !marks.is_empty()
        });
    }

    /// Returns the first lacking state of each owner, and the time since which it has been lacking.
    pub(super) fn oldest(&self) -> impl Iterator<Item = (StateHead, Instant)> {
        self.0.values().map(|marks| marks[0])
    }
}
