//! The state and the timeout of a suspicion (SWIM §4.2; Lifeguard, LHA-Suspicion).
//!
//! A suspect that does not refute the suspicion before the timeout is declared dead. An *accuser* is a member that has
//! raised or confirmed the suspicion. Below, N is the number of members and T′ is the protocol period. α, β and K are
//! the settings `suspicion_multiplier`, `suspicion_max_multiplier` and `suspicion_confirmations`.
//!
//! ```text
//!   min = max(α · max(1, log10 N) · T′, suspicion_min)          max = β · min
//!   timeout(c) = max(min, max − (max − min) · log(c + 1) / log(K + 1))      c of K confirmations
//! ```
//! An unconfirmed suspicion may be the fault of its accuser, so it lasts long. Each independent confirmation shortens
//! it. If K is 0, or if the cluster is too small for confirmations, the timeout is `min`.

use core::time::Duration;

use crate::base::math::{LOG2_10, log2_fixed};
use crate::base::time::Instant;
use crate::config::{ACCUSERS_MAX, Config};
use crate::model::address::Address;

/// A running suspicion.
#[derive(Debug, Clone)]
pub(crate) struct Suspicion<A> {
    started: Instant,
    /// The distinct accusers, the first one included. Only the first `accuser_count` elements are in use.
    accusers: [A; ACCUSERS_MAX],
    accuser_count: u8,
    /// The index of the accuser that the next update about the suspect names.
    next_accuser_index: u8,
    /// K: the number of confirmations at which the timeout is `min`.
    confirmations_max: u8,
    /// The timeout of a fully confirmed suspicion.
    timeout_min: Duration,
    /// The timeout of an unconfirmed suspicion.
    timeout_max: Duration,
    /// An upper limit on the timeout, which is set while no further confirmation can come.
    timeout_cap: Option<Duration>,
    /// True if a datagram from the suspect has arrived that did not refute the suspicion.
    pub(crate) heard_from_suspect: bool,
    /// The first other member that declared the suspect dead.
    declared_by: Option<A>,
}

impl<A: Address> Suspicion<A> {
    /// Starts a suspicion by `accuser` in a cluster of size `members`.
    pub(crate) fn new(now: Instant, accuser: A, members: u32, config: &Config) -> Self {
        // The accuser and the suspect cannot confirm.
        let possible_confirmations = members.saturating_sub(2).min(u32::from(config.suspicion_confirmations));
        let base_timeout = config
            .probe_interval
            .saturating_mul(u32::from(config.suspicion_multiplier));
        let min = scale_by_cluster_size(base_timeout, members).max(config.suspicion_min);

        Self {
            started: now,
            accusers: [accuser; ACCUSERS_MAX],
            accuser_count: 1,
            next_accuser_index: 0,
            confirmations_max: possible_confirmations as u8,
            timeout_min: min,
            timeout_max: min.saturating_mul(u32::from(config.suspicion_max_multiplier)),
            timeout_cap: None,
            heard_from_suspect: false,
            declared_by: None,
        }
    }

    /// Adds another accuser. Returns true if this is a new confirmation, which other members should learn of.
    pub(crate) fn confirm(&mut self, accuser: A) -> bool {
        let count = usize::from(self.accuser_count);
        if self.confirmations() >= self.confirmations_max || self.accusers[..count].contains(&accuser) {
            return false;
        }

        self.accusers[count] = accuser;
        self.next_accuser_index = self.accuser_count;
        self.accuser_count += 1;
        true
    }

    /// Reduces the timeout to `min`, because another member has declared the suspect dead and no confirmation is needed
    /// any more.
    pub(crate) fn shorten(&mut self, declared_by: A) {
        self.confirmations_max = 0;
        self.declared_by.get_or_insert(declared_by);
    }

    /// Returns the member that declared the suspect dead before this node did.
    pub(crate) fn declared_by(&self) -> Option<A> {
        self.declared_by
    }

    /// Returns the accuser to name in the next update about the suspect: the newest first, then the others in turn. So
    /// a member that receives several updates learns of all accusers.
    pub(crate) fn next_accuser(&self) -> A {
        self.accusers[usize::from(self.next_accuser_index)]
    }

    /// Moves on to the next accuser, after an update that names the current one was sent.
    pub(crate) fn on_sent(&mut self) {
        self.next_accuser_index = self.next_accuser_index.checked_sub(1).unwrap_or(self.accuser_count - 1);
    }

    pub(crate) fn first_accuser(&self) -> A {
        self.accusers[0]
    }

    /// Returns the time at which the suspect is declared dead.
    pub(crate) fn deadline(&self) -> Instant {
        let timeout = suspicion_timeout(
            self.confirmations(),
            self.confirmations_max,
            self.timeout_min,
            self.timeout_max,
        );
        self.started + self.timeout_cap.map_or(timeout, |limit| limit.min(timeout))
    }

    /// Returns the deadline that the suspicion would have with all confirmations.
    pub(crate) fn earliest_deadline(&self) -> Instant {
        self.started + self.timeout_min
    }

    /// Sets an upper limit on the deadline, or removes the limit if `end` is `None`. The deadline never moves before
    /// `earliest_deadline`.
    pub(crate) fn cap_deadline(&mut self, end: Option<Instant>) {
        self.timeout_cap = end.map(|end| end.since(self.started).max(self.timeout_min));
    }

    pub(crate) fn accusers(&self) -> &[A] {
        &self.accusers[..usize::from(self.accuser_count)]
    }

    /// Extends the suspicion by `span`, a time in which this node could not hear a refutation. The start never moves
    /// past `now`, so reporting the same lost time repeatedly at most restarts the suspicion.
    pub(crate) fn extend(&mut self, now: Instant, span: Duration) {
        self.started = (self.started + span).min(self.started.max(now));
    }

    /// Moves the deadline to a later time. An earlier time is ignored.
    pub(crate) fn postpone(&mut self, deadline: Instant) {
        self.started += deadline.since(self.deadline());
    }

    /// Returns the number of accusers other than the first.
    pub(crate) fn confirmations(&self) -> u8 {
        self.accuser_count - 1
    }
}

/// Computes timeout(c) of the module comment, with `confirmations` as c and `confirmations_max` as K.
fn suspicion_timeout(confirmations: u8, confirmations_max: u8, min: Duration, max: Duration) -> Duration {
    if confirmations_max == 0 || confirmations >= confirmations_max {
        return min;
    }

    let span = u64::try_from(max.saturating_sub(min).as_micros()).unwrap_or(u64::MAX);
    // This is log(c + 1) / log(K + 1) in units of 1/1024.
    let share = log2_fixed(u32::from(confirmations) + 1) * 1024 / log2_fixed(u32::from(confirmations_max) + 1).max(1);
    max.saturating_sub(Duration::from_micros(span / 1024 * share))
}

/// Returns `span` · max(1, log10 `members`).
fn scale_by_cluster_size(span: Duration, members: u32) -> Duration {
    // The factor and both logarithms are in units of 1/65,536.
    let factor = (log2_fixed(members.max(1)) * 65_536 / LOG2_10).max(65_536);
    let micros = u64::try_from(span.as_micros()).unwrap_or(u64::MAX);
    Duration::from_micros(micros.saturating_mul(factor) / 65_536)
}

#[cfg(test)]
mod tests {
    use super::*;

    const S: fn(u64) -> Duration = Duration::from_secs;

    #[test]
    fn hand_worked_timeouts() {
        // α = 4, β = 3, T′ = 1 s: N = 100 gives min 8 s and max 24 s; with K = 3 the log2 steps are 0, ½, 0.79, 1.
        let within = |got: Duration, expected: f64| {
            assert!(
                (got.as_secs_f64() - expected).abs() < 0.02,
                "{got:?}, expected {expected} s"
            );
        };

        within(suspicion_timeout(0, 3, S(8), S(24)), 24.0);
        within(suspicion_timeout(1, 3, S(8), S(24)), 16.0);
        within(suspicion_timeout(2, 3, S(8), S(24)), 11.32);
        within(suspicion_timeout(3, 3, S(8), S(24)), 8.0);
        within(suspicion_timeout(0, 0, S(8), S(24)), 8.0);

        within(scale_by_cluster_size(S(4), 100), 8.0);
        within(scale_by_cluster_size(S(4), 3), 4.0);
        within(scale_by_cluster_size(S(4), 1000), 12.0);
    }

    #[test]
    fn only_distinct_accusers_confirm_and_only_k_of_them() {
        let config = Config::lan();
        let mut suspicion = Suspicion::<u16>::new(Instant::ZERO, 1, 100, &config);
        let unconfirmed = suspicion.deadline();

        assert!(!suspicion.confirm(1), "the first accuser cannot confirm itself");
        assert!(suspicion.confirm(2) && suspicion.confirm(3) && suspicion.confirm(4));
        assert!(!suspicion.confirm(5), "K = 3 are enough");
        assert!(suspicion.deadline() < unconfirmed);

        let named: [u16; 5] = core::array::from_fn(|_| {
            let accuser = suspicion.next_accuser();
            suspicion.on_sent();
            accuser
        });
        assert_eq!(named, [4, 3, 2, 1, 4], "the newest first");
    }

    #[test]
    fn lost_time_that_is_found_twice_extends_a_suspicion_at_most_to_a_new_start() {
        let at = |seconds| Instant::ZERO + S(seconds);
        let mut suspicion = Suspicion::<u16>::new(at(10), 1, 100, &Config::lan());
        let timeout = suspicion.deadline().since(at(10));

        suspicion.extend(at(13), S(2));
        assert_eq!(suspicion.deadline(), at(12) + timeout);
        suspicion.extend(at(13), S(2));
        assert_eq!(suspicion.deadline(), at(13) + timeout);
        suspicion.extend(at(11), S(2));
        assert_eq!(suspicion.deadline(), at(13) + timeout, "never back");

        suspicion.postpone(at(500));
        assert_eq!(suspicion.deadline(), at(500));
        suspicion.postpone(at(400));
        assert_eq!(suspicion.deadline(), at(500), "never back");
    }

    #[test]
    fn two_nodes_cannot_wait_for_confirmations() {
        let config = Config::lan();
        assert_eq!(
            Suspicion::<u16>::new(Instant::ZERO, 1, 2, &config).deadline(),
            Instant::ZERO + S(3)
        );
    }
}
