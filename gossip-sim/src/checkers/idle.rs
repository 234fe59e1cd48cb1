//! Checks that a cluster without news is quiet, which shows that there is no livelock.
//!
//! *Promised* after the last news (`World::set_idle`), measured over 16 protocol periods or more: all members
//! together send at most 1.5 times `Bounds::idle_datagrams`, plus a few
//! datagrams. A ping is repeated every `probe_timeout` / `probe_pings` until the response arrives, so it counts as many
//! times as that interval fits into a round trip. Permanent loss causes repetitions and indirect probes, so ten more
//! datagrams are allowed for each lost datagram.

use core::time::Duration;

use super::world::World;
use super::{Checker, Nodes, Verdict};
use crate::addresses::{Addresses, NodeId};

/// Checks the traffic of a cluster without news.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Idle {
    /// Permanent probability of loss.
    pub loss: f64,
    /// Longest round trip.
    pub round_trip: Duration,
    /// The start of the idle time that is being measured.
    since: Option<Duration>,
    /// The number of datagrams that all nodes have sent in that time.
    sent: u64,
}

impl Idle {
    /// Creates the checker for a network with the given permanent loss and longest round trip.
    #[must_use]
    pub(crate) fn new(loss: f64, round_trip: Duration) -> Self {
        Self { loss, round_trip, ..Self::default() }
    }
}

/// The minimum duration of a measurement, in units of the longest protocol period.
pub(crate) const PERIODS: u32 = 16;

impl<A: Addresses> Checker<A> for Idle {
    fn name(&self) -> &'static str {
        "idle"
    }

    fn on_sent(&mut self, world: &World, _from: NodeId, _to: A, _bytes: &[u8]) -> Verdict {
        if world.idle_since() != self.since {
            self.since = world.idle_since();
            self.sent = 0;
        }
        self.sent += u64::from(self.since.is_some());
        Ok(())
    }

    fn on_tick(&mut self, world: &World, _nodes: &Nodes<'_, A>) -> Verdict {
        let Some(since) = world.idle_since().filter(|since| Some(*since) == self.since) else {
            return Ok(());
        };
        let elapsed = world.now().saturating_sub(since);

        let mut allowed = 0.0;
        for id in world.members() {
            let Some(bounds) = world.bounds(id) else { return Ok(()) };
            if elapsed < bounds.config.probe_interval * PERIODS {
                return Ok(());
            }

            let ping_spacing = bounds.config.probe_timeout / u32::from(bounds.config.probe_pings);
            let repetitions = 2.0 * libm::floor(self.round_trip.as_secs_f64() / ping_spacing.as_secs_f64());
            allowed += (bounds.idle_datagrams() + repetitions) * elapsed.as_secs_f64()
                / bounds.config.probe_interval.as_secs_f64();
        }
        // The margins are those of the module comment, with four spare datagrams for each member.
        allowed = allowed * 1.5 * (1.0 + 10.0 * self.loss) + 4.0 * world.members().count() as f64;

        if self.sent as f64 > allowed {
            return Err(format!(
                "{} datagrams in {elapsed:?} without news, at most {allowed:.0} expected",
                self.sent
            ));
        }
        Ok(())
    }
}
