//! Troubles that an agent can name, with their remedies, in the log.
//!
//! The driver and its tasks say that something is wrong each time they notice it. A task beside them decides when to
//! write it: at once, then after one and ten minutes, then each hour, for as long as it goes on.

mod trouble;

use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};
use tracing::warn;

use crate::handle::WeakHandle;
use crate::socket::receive_buffer_overflows;
pub(crate) use trouble::Trouble;

/// Most troubles that wait for the task, and most that it remembers. Further ones are left out: the counters have all.
const TROUBLES_MAX: usize = 64;

/// Times between two lines about the same trouble. The last one repeats.
const PAUSES: [Duration; 3] = [Duration::from_secs(60), Duration::from_secs(600), Duration::from_secs(3600)];

/// Time after which a trouble that nobody noticed again is over.
const OVER_AFTER: Duration = Duration::from_secs(600);

/// Time between two looks at the counters of lost datagrams.
const LOOK_INTERVAL: Duration = Duration::from_secs(60);

/// Looks after which exchanges that needed short datagrams are counted anew. Single ones are ordinary loss.
const SHORTENED_LOOKS: u32 = 10;
const SHORTENED_MIN: u64 = 3;

/// Way to the task that writes warnings. It never waits.
#[derive(Debug, Clone)]
pub(crate) struct Warnings(mpsc::Sender<Trouble>);

impl Warnings {
    /// Returns the way, and the task.
    pub(crate) fn new() -> (Self, impl Future<Output = ()> + Send) {
        let (sender, troubles) = mpsc::channel(TROUBLES_MAX);
        (Self(sender), write(troubles))
    }

    pub(crate) fn note(&self, trouble: Trouble) {
        let _ = self.0.try_send(trouble);
    }

    /// Notes an address that everybody may reach, if nothing protects it.
    pub(crate) fn on_unprotected(&self, address: SocketAddr) {
        let is_private = match address.ip() {
            // The last one is for the customers of a provider (RFC 6598).
            IpAddr::V4(ip) => {
                ip.is_private() || ip.is_loopback() || ip.is_link_local() || ip.to_bits() >> 22 == 0x6440_0000 >> 22
            }
            IpAddr::V6(ip) => ip.is_loopback() || ip.is_unique_local() || ip.is_unicast_link_local(),
        };
        if !is_private {
            self.note(Trouble::Open(address));
        }
    }
}

/// Looks at the counters of lost datagrams, again and again.
pub(crate) async fn watch_losses(agent: WeakHandle, warnings: Warnings) {
    let mut losses = Losses::default();
    loop {
        sleep(LOOK_INTERVAL).await;
        let counts = agent.with(|driver| (driver.network.socket.bound(), driver.node.counters().syncs_shortened)).await;
        let Ok((bound, shortened)) = counts else { return };
        losses.look(bound.map_or(0, receive_buffer_overflows), shortened).for_each(|trouble| warnings.note(trouble));
    }
}

/// Counts at the last looks.
#[derive(Debug, Default)]
struct Losses {
    overflows: u64,
    shortened: u64,
    looks: u32,
}

impl Losses {
    /// Returns what has become worse.
    fn look(&mut self, overflows: u64, shortened: u64) -> impl Iterator<Item = Trouble> + use<> {
        let is_full = overflows > self.overflows;
        let is_long_lost = shortened >= self.shortened + SHORTENED_MIN;
        self.overflows = overflows;
        self.looks += 1;
        if is_long_lost || self.looks.is_multiple_of(SHORTENED_LOOKS) {
            self.shortened = shortened;
        }
        let troubles = [is_full.then_some(Trouble::FullBuffer), is_long_lost.then_some(Trouble::LongLost)];
        troubles.into_iter().flatten()
    }
}

async fn write(mut troubles: mpsc::Receiver<Trouble>) {
    let mut schedule = Schedule::default();
    while let Some(trouble) = troubles.recv().await {
        let (cause, remedy) = (trouble.cause(), trouble.remedy());
        if schedule.is_due(&cause, Instant::now()) {
            warn!("{cause}: {remedy}");
        }
    }
}

/// Troubles that were written lately.
#[derive(Debug, Default)]
struct Schedule(HashMap<String, Written>);

#[derive(Debug)]
struct Written {
    times: usize,
    last: Instant,
    noticed: Instant,
}

impl Schedule {
    /// Returns true if a trouble that was noticed now is to be written.
    fn is_due(&mut self, cause: &str, now: Instant) -> bool {
        self.0.retain(|_, written| now - written.noticed < OVER_AFTER);
        if let Some(written) = self.0.get_mut(cause) {
            written.noticed = now;
            let pause = PAUSES[written.times.min(PAUSES.len()) - 1];
            if now - written.last < pause {
                return false;
            }
            written.times += 1;
            written.last = now;
            return true;
        }
        let has_room = self.0.len() < TROUBLES_MAX;
        if has_room {
            self.0.insert(cause.to_owned(), Written { times: 1, last: now, noticed: now });
        }
        has_room
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_trouble_is_written_at_once_and_then_more_and_more_rarely() {
        let (start, mut schedule) = (Instant::now(), Schedule::default());
        let mut written = |cause, seconds| schedule.is_due(cause, start + Duration::from_secs(seconds));
        let minutes: Vec<u64> = (0..=200).filter(|minute| written("a", minute * 60)).collect();
        assert_eq!(minutes, [0, 1, 11, 71, 131, 191]);
        assert!(written("b", 12_000) && !written("b", 12_030));
        assert!(written("b", 12_030 + 601), "it was over, and is back");
    }

    #[test]
    fn losses_are_told_when_they_grow() {
        let mut losses = Losses::default();
        let mut told = |overflows, shortened| format!("{:?}", losses.look(overflows, shortened).collect::<Vec<_>>());
        assert_eq!(told(0, 1), "[]");
        assert_eq!(told(7, 2), "[FullBuffer]");
        assert_eq!(told(7, 3), "[LongLost]");
        assert_eq!(told(8, 6), "[FullBuffer, LongLost]");
        assert!((7..40).step_by(2).flat_map(|count| [count; 10]).all(|count| told(8, count) == "[]"), "rare losses");
    }

    #[test]
    fn a_flood_of_troubles_is_bounded() {
        let (now, mut schedule) = (Instant::now(), Schedule::default());
        let written = (0..1_000).filter(|number| schedule.is_due(&number.to_string(), now)).count();
        assert_eq!((written, schedule.0.len()), (TROUBLES_MAX, TROUBLES_MAX));
    }

    #[tokio::test]
    async fn only_an_address_that_everybody_may_reach_is_called_open() {
        let (sender, mut troubles) = mpsc::channel(8);
        let warnings = Warnings(sender);
        for address in ["127.0.0.1:1", "10.1.2.3:1", "100.64.0.1:1", "100.127.0.1:1", "[::1]:1", "[fd00::1]:1"] {
            warnings.on_unprotected(address.parse().unwrap());
            assert!(troubles.try_recv().is_err(), "{address}");
        }
        for address in ["192.0.2.7:1", "100.128.0.1:1", "[2001:db8::1]:1"] {
            warnings.on_unprotected(address.parse().unwrap());
            assert!(troubles.try_recv().is_ok(), "{address}");
        }
    }
}
