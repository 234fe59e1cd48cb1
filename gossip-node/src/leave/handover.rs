//! Decides how long a leaving agent waits for others to confirm its events, answers and state. It does no IO.

use std::time::Duration;

use gossip_core::Instant;

use crate::Error;

/// The longest wait for one member to confirm the events and the state, and for the askers to confirm the answers.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(5);
/// The longest wait for all members to confirm the events and the state.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(3);

/// The phase between the request to leave and the announcement to the cluster.
#[derive(Debug)]
pub(super) struct Handover {
    started_at: Instant,
    is_over: bool,
}

/// The confirmations that the other members still owe.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Confirmations {
    /// False if this agent is the whole cluster, so that nobody can miss anything.
    pub(super) expects_members: bool,
    /// The number of events that no other member is known to have.
    pub(super) events_at_risk: u64,
    /// True if no other member is known to have the last state.
    pub(super) is_state_at_risk: bool,
    pub(super) has_unconfirmed_answers: bool,
    /// True if some live member has not confirmed an event or the last state.
    pub(super) has_lagging_members: bool,
}

/// The events and state that a leaving agent could not hand over to any member.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct HandoverLoss {
    events: u64,
    is_state_lost: bool,
}

impl Handover {
    pub(super) const fn new(now: Instant) -> Self {
        Self { started_at: now, is_over: false }
    }

    pub(super) const fn is_over(&self) -> bool {
        self.is_over
    }

    /// Returns the outcome once, at the moment when the agent should announce its leave.
    pub(super) fn poll(&mut self, now: Instant, confirmations: Confirmations) -> Option<HandoverLoss> {
        let loss = confirmations.loss();
        // An unconfirmed answer is no loss, because an asker that has received it and closed its query sends no more
        // confirmations.
        let timeout = if loss.error().is_some() || confirmations.has_unconfirmed_answers {
            HANDOVER_TIMEOUT
        } else if confirmations.has_lagging_members {
            CONFIRM_TIMEOUT
        } else {
            Duration::ZERO
        };

        if self.is_over || now.since(self.started_at) < timeout {
            return None;
        }
        self.is_over = true;
        Some(loss)
    }
}

impl Confirmations {
    /// Returns what would be lost if the agent left now.
    fn loss(self) -> HandoverLoss {
        if !self.expects_members {
            return HandoverLoss::default();
        }
        HandoverLoss {
            events: self.events_at_risk,
            is_state_lost: self.is_state_at_risk,
        }
    }
}

impl HandoverLoss {
    /// Returns the error with which the leave fails, if any. Lost events take precedence over lost state.
    pub(super) const fn error(self) -> Option<Error> {
        match self {
            Self { events: 0, is_state_lost: false } => None,
            Self { events: 0, is_state_lost: true } => Some(Error::StateNotHandedOver),
            Self { events, .. } => Some(Error::NotHandedOver(events)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(millis: u64) -> Instant {
        Instant::from_nanos(millis * 1_000_000)
    }

    fn all_confirmed() -> Confirmations {
        Confirmations { expects_members: true, ..Confirmations::default() }
    }

    #[test]
    fn each_missing_confirmation_has_its_wait_and_its_loss() {
        let lost = |events, is_state_lost| HandoverLoss { events, is_state_lost };
        for (confirmations, wait, loss) in [
            (
                Confirmations { has_lagging_members: true, ..all_confirmed() },
                3_000,
                lost(0, false),
            ),
            (
                Confirmations { has_unconfirmed_answers: true, ..all_confirmed() },
                5_000,
                lost(0, false),
            ),
            (
                Confirmations { events_at_risk: 2, ..all_confirmed() },
                5_000,
                lost(2, false),
            ),
            (
                Confirmations { is_state_at_risk: true, ..all_confirmed() },
                5_000,
                lost(0, true),
            ),
        ] {
            let mut handover = Handover::new(at(100));
            assert_eq!(handover.poll(at(99 + wait), confirmations), None, "{confirmations:?}");
            assert_eq!(
                handover.poll(at(100 + wait), confirmations),
                Some(loss),
                "{confirmations:?}"
            );
        }
    }

    #[test]
    fn the_last_confirmation_ends_the_handover_at_once_and_only_once() {
        let mut handover = Handover::new(at(0));
        assert_eq!(
            handover.poll(at(10), Confirmations { events_at_risk: 1, ..all_confirmed() }),
            None
        );
        assert_eq!(handover.poll(at(20), all_confirmed()), Some(HandoverLoss::default()));
        assert_eq!(handover.poll(at(30), all_confirmed()), None);
    }

    #[test]
    fn an_agent_that_is_the_whole_cluster_loses_nothing() {
        let alone = Confirmations {
            events_at_risk: 3,
            is_state_at_risk: true,
            ..Confirmations::default()
        };
        assert_eq!(Handover::new(at(0)).poll(at(0), alone), Some(HandoverLoss::default()));
    }
}
