//! The local health score of failure detection (Lifeguard, LHA-Probe). A node that is itself in trouble waits longer
//! before it suspects other members.

use core::time::Duration;

/// Lifeguard's Local Health Multiplier. The score is 0 for a healthy node, and grows up to a maximum with each sign of
/// local trouble. Timeouts and the protocol period are multiplied by the score + 1.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Awareness {
    score: u8,
    /// True if the score was above 0 after the last answered probe.
    was_unhealthy: bool,
}

impl Awareness {
    /// Lowers the score by 1, because a probe was answered in time.
    pub(crate) fn on_probe_success(&mut self) {
        self.score = self.score.saturating_sub(1);
        self.was_unhealthy = self.score > 0;
    }

    /// Raises the score after a failed probe. `helpers` members were asked to probe indirectly, and `silent` of them
    /// sent neither an `Ack` nor a `Nack`. Each silent helper suggests that this node is at fault, and adds 1. If there
    /// were no helpers, the score rises by 1.
    pub(crate) fn on_probe_failure(&mut self, helpers: u8, silent: u8, max: u8) {
        let penalty = if helpers == 0 { 1 } else { silent };
        self.score = self.score.saturating_add(penalty).min(max);
    }

    /// Raises the score by 1, because this node had to refute a suspicion about itself, or was stalled. The Lifeguard
    /// paper has only the first of these cases.
    pub(crate) fn raise_score(&mut self, max: u8) {
        self.score = self.score.saturating_add(1).min(max);
    }

    /// Lowers the score to a new maximum.
    pub(crate) fn cap_score(&mut self, max: u8) {
        self.score = self.score.min(max);
    }

    pub(crate) fn score(self) -> u8 {
        self.score
    }

    /// Returns true if the node was healthy after its last answered probe. Unlike the score, this does not change when
    /// other members crash.
    pub(crate) fn was_healthy(self) -> bool {
        !self.was_unhealthy
    }

    /// Returns `span` × (score + 1).
    pub(crate) fn scale(self, span: Duration) -> Duration {
        span.saturating_mul(u32::from(self.score) + 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_score_follows_lifeguards_list_and_keeps_its_bounds() {
        let mut awareness = Awareness::default();
        awareness.on_probe_success();
        assert_eq!(awareness.score(), 0);

        awareness.on_probe_failure(3, 2, 8);
        assert_eq!(awareness.score(), 2);
        awareness.on_probe_failure(3, 0, 8);
        assert_eq!(awareness.score(), 2, "all helpers answered: the target is to blame");

        awareness.on_probe_failure(0, 0, 8);
        awareness.raise_score(8);
        assert_eq!(awareness.score(), 4);
        assert_eq!(awareness.scale(Duration::from_millis(500)), Duration::from_millis(2500));

        awareness.on_probe_failure(16, 16, 8);
        assert_eq!(awareness.score(), 8);
        awareness.on_probe_success();
        assert_eq!(awareness.score(), 7);
    }

    #[test]
    fn only_an_answered_probe_changes_whether_the_node_was_healthy() {
        let mut awareness = Awareness::default();
        awareness.on_probe_failure(2, 2, 8);
        assert!(awareness.was_healthy());

        awareness.on_probe_success();
        assert!(!awareness.was_healthy());

        awareness.on_probe_success();
        assert!(awareness.was_healthy());
    }
}
