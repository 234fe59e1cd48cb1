//! The schedule of an indirect probe (SWIM §3.1), in which this node, the *helper*, pings a target on behalf of another
//! member, the *asker*. `node/indirect.rs` carries out the scheduled actions.

use core::time::Duration;

use crate::base::time::Instant;
use crate::config::Config;

/// The maximum number of indirect probes that a node runs at a time. Further requests are refused and counted.
pub(crate) const INDIRECT_MAX: usize = 64;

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
    retry: Option<Instant>,
    /// The time at which a `Nack` is sent to the asker, or `None` once it was sent.
    nack: Option<Instant>,
    /// The end of the period, at which the unanswered probe counts as failed. `None` once it has failed.
    verdict: Option<Instant>,
    /// The time until which an `Ack` is still passed on and a failure is remembered.
    expires: Instant,
}

/// Action that is due for an indirect probe.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Action {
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
            retry: (config.probe_pings > 1).then_some(now + spacing(config)),
            // The `Nack` has to reach the asker before the asker's period ends. It is sent at four fifths of the probe
            // timeout, as in memberlist.
            nack: Some(now + config.probe_timeout / 5 * 4),
            verdict: Some(now + config.probe_interval),
            expires: now + config.probe_interval.saturating_mul(2),
        }
    }

    /// Returns the time of the next action.
    pub(crate) fn deadline(&self) -> Instant {
        [self.retry, self.nack, self.verdict]
            .into_iter()
            .flatten()
            .fold(self.expires, Instant::min)
    }

    /// Returns an action that is due, and schedules what follows it.
    pub(crate) fn take_due(&mut self, now: Instant, config: &Config) -> Option<Action> {
        let due = |time: Option<Instant>| time.is_some_and(|time| time <= now);
        if self.expires <= now {
            Some(Action::Forget)
        } else if due(self.nack) {
            self.nack = None;
            Some(Action::Nack)
        } else if due(self.verdict) {
            self.verdict = None;
            self.retry = None;
            Some(Action::Fail)
        } else if due(self.retry) {
            self.retry = Some(now + spacing(config));
            Some(Action::Ping)
        } else {
            None
        }
    }

    /// Returns true if the target did not answer for a whole period.
    pub(crate) fn has_failed(&self) -> bool {
        self.verdict.is_none()
    }
}

/// Returns the time between two pings of a helper.
fn spacing(config: &Config) -> Duration {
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
        let mut actions: Vec<(u64, Action)> = Vec::new();

        while actions.last().is_none_or(|(_, action)| *action != Action::Forget) {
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
                (125, Action::Ping),
                (250, Action::Ping),
                (375, Action::Ping),
                (400, Action::Nack)
            ]
        );
        assert_eq!(actions[8..], [(1_000, Action::Fail), (2_000, Action::Forget)]);
        assert!(probe.has_failed());
    }
}
