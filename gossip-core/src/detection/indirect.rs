//! The schedule of an indirect probe (SWIM §3.1), in which this node, the *helper*, pings a target on behalf of another
//! member, the *asker*. `node/indirect.rs` carries out the scheduled actions.

use core::time::Duration;

use crate::base::time::Instant;
use crate::config::Config;

/// The maximum number of indirect probes that a node runs at a time. Further requests are refused and counted.
pub(crate) const INDIRECT_PROBES_MAX: usize = 64;

/// A probe that another member asked for.
///
/// A helper pings for a whole protocol period, as the asker does. If the target does not answer, that is as good a
/// reason for a suspicion as a failed probe of the helper's own. So the helper confirms the suspicion as soon as it
/// learns of it. Otherwise LHA-Suspicion would wait a protocol period for each confirmation. A helper that did reach
/// the target confirms nothing, so a suspicion caused by the asker's own trouble stays unconfirmed. This mechanism is
/// not in the SWIM and Lifeguard papers.
#[derive(Debug, Clone, Copy)]
pub(crate) struct IndirectProbe<A> {
    /// The sequence number of this node's pings to the target.
    pub(crate) seq: u32,
    pub(crate) target: A,
    pub(crate) asker: A,
    /// The sequence number of the asker's request, which the `Ack` or `Nack` to the asker carries.
    pub(crate) asker_seq: u32,
    /// The time of the next ping, or `None` if no more pings follow.
    retry_at: Option<Instant>,
    /// The time at which a `Nack` is sent to the asker, or `None` once it was sent.
    nack_at: Option<Instant>,
    /// The end of the period, at which the unanswered probe counts as failed. `None` once it has failed.
    fails_at: Option<Instant>,
    /// The time until which an `Ack` is still passed on and a failure is remembered.
    expires_at: Instant,
}

/// Action that is due for an indirect probe.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum IndirectProbeAction {
    /// Ping the target again.
    Ping,
    /// Notify the asker that the target has not answered.
    Nack,
    /// Treat the probe as failed, because the target did not answer for a whole period.
    Fail,
    /// Drop the probe.
    Forget,
}

impl<A> IndirectProbe<A> {
    pub(crate) fn new(now: Instant, seq: u32, target: A, asker: A, asker_seq: u32, config: &Config) -> Self {
        Self {
            seq,
            target,
            asker,
            asker_seq,
            retry_at: (config.probe_pings > 1).then_some(now + ping_interval(config)),
            // The `Nack` has to reach the asker before the asker's period ends. It is sent at four fifths of the probe
            // timeout, as in memberlist.
            nack_at: Some(now + config.probe_timeout / 5 * 4),
            fails_at: Some(now + config.probe_interval),
            expires_at: now + config.probe_interval.saturating_mul(2),
        }
    }

    /// Returns the time of the next action.
    pub(crate) fn deadline(&self) -> Instant {
        [self.retry_at, self.nack_at, self.fails_at]
            .into_iter()
            .flatten()
            .fold(self.expires_at, Instant::min)
    }

    /// Returns an action that is due, and schedules what follows it.
    pub(crate) fn take_due(&mut self, now: Instant, config: &Config) -> Option<IndirectProbeAction> {
        let due = |time: Option<Instant>| time.is_some_and(|time| time <= now);
        if self.expires_at <= now {
            Some(IndirectProbeAction::Forget)
        } else if due(self.nack_at) {
            self.nack_at = None;
            Some(IndirectProbeAction::Nack)
        } else if due(self.fails_at) {
            self.fails_at = None;
            self.retry_at = None;
            Some(IndirectProbeAction::Fail)
        } else if due(self.retry_at) {
            self.retry_at = Some(now + ping_interval(config));
            Some(IndirectProbeAction::Ping)
        } else {
            None
        }
    }

    /// Returns true if the target did not answer for a whole period.
    pub(crate) fn has_failed(&self) -> bool {
        self.fails_at.is_none()
    }
}

/// Returns the time between two pings of a helper.
fn ping_interval(config: &Config) -> Duration {
    config.probe_timeout / u32::from(config.probe_pings)
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;

    #[test]
    fn a_helper_pings_for_a_period_says_nack_once_and_remembers_its_verdict_for_another() {
        let config = Config::lan();
        let mut probe = IndirectProbe::new(Instant::ZERO, 1, 2_u16, 3, 4, &config);
        let mut actions: Vec<(u64, IndirectProbeAction)> = Vec::new();

        while actions
            .last()
            .is_none_or(|(_, action)| *action != IndirectProbeAction::Forget)
        {
            let now = probe.deadline();
            actions.extend(
                probe
                    .take_due(now, &config)
                    .map(|action| (now.as_nanos() / 1_000_000, action)),
            );
        }

        assert_eq!(
            actions[..4],
            [
                (125, IndirectProbeAction::Ping),
                (250, IndirectProbeAction::Ping),
                (375, IndirectProbeAction::Ping),
                (400, IndirectProbeAction::Nack)
            ]
        );
        assert_eq!(
            actions[8..],
            [(1_000, IndirectProbeAction::Fail), (2_000, IndirectProbeAction::Forget)]
        );
        assert!(probe.has_failed());
    }
}
