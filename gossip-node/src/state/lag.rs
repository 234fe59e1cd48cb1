//! For how long this agent has known of states that it does not hold.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use gossip_core::Instant;

use super::wire::Head;

/// For each owner, the first state that is lacking and the newest, each with the time at which that lack began.
#[derive(Debug, Default)]
pub(super) struct Lags(BTreeMap<SocketAddr, Vec<(Head, Instant)>>);

impl Lags {
    pub(super) fn on_lacking(&mut self, now: Instant, head: Head) {
        let marks = self.0.entry(head.owner).or_default();
        match &mut marks[..] {
            [.., (newest, _)] if newest.rank() >= head.rank() => {}
            [_, (newest, _)] => *newest = head,
            _ => marks.push((head, now)),
        }
    }

    pub(super) fn on_held(&mut self, head: Head) {
        if let Some(marks) = self.0.get_mut(&head.owner) {
            marks.retain(|(lacking, _)| lacking.rank() > head.rank());
            if marks.is_empty() {
                self.0.remove(&head.owner);
            }
        }
    }

    pub(super) fn retain(&mut self, is_wanted: impl Fn(&Head) -> bool) {
        self.0.retain(|_, marks| {
            marks.retain(|(head, _)| is_wanted(head));
            !marks.is_empty()
        });
    }

    /// Returns the first lacking state of each owner, and the time since which it is.
    pub(super) fn oldest(&self) -> impl Iterator<Item = (Head, Instant)> {
        self.0.values().map(|marks| marks[0])
    }
}
