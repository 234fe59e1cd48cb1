//! Decides when the server reports a host as lost: the host has no session, and either gossip considers it dead or a
//! timeout has passed.
//!
//! Gossip membership alone would miss a stopped agent, a host that is managed by SSH, and a host that died while the
//! server was down. This module does no IO and reads no clock.

use std::collections::BTreeMap;
use std::time::Duration;

use hearsay_control::model::event;

/// The time without a session after which a host is lost.
const LOST_TIMEOUT: Duration = Duration::from_secs(60);

/// The hosts that have no session but are not lost yet, each with the time at which its absence began.
#[derive(Debug, Default)]
pub(super) struct Absences(BTreeMap<String, Duration>);

impl Absences {
    /// Starts tracking `hosts` as absent since `now`.
    pub(super) fn new(now: Duration, hosts: Vec<String>) -> Self {
        Self(hosts.into_iter().map(|host| (host, now)).collect())
    }

    pub(super) fn on_event(&mut self, now: Duration, what: &str, host: &str) {
        match what {
            event::HOST_ENROLLED | event::HOST_DISCONNECTED => drop(self.0.insert(host.to_owned(), now)),
            event::HOST_CONNECTED | event::HOST_REMOVED => drop(self.0.remove(host)),
            _ => {}
        }
    }

    /// Removes and returns the hosts that are now lost, each with the reason. `alive` says for each member of the
    /// gossip network whether it is alive.
    pub(super) fn take_lost(&mut self, now: Duration, alive: &BTreeMap<String, bool>) -> Vec<(String, &'static str)> {
        let is_dead = |host: &String| alive.get(host) == Some(&false);
        let lost = self.0.extract_if(.., |host, since| {
            is_dead(host) || now.saturating_sub(*since) >= LOST_TIMEOUT
        });

        let reason = |host| {
            if is_dead(host) {
                "not connected, and dead by gossip"
            } else {
                "not connected for 60 s"
            }
        };
        let lost: Vec<String> = lost.map(|(host, _)| host).collect();
        lost.iter().map(|host| (host.clone(), reason(host))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_is_lost_once_for_each_absence() {
        let at = Duration::from_secs;
        let names = ["back", "dead", "removed", "silent"].map(str::to_owned);
        let mut absences = Absences::new(at(0), names.to_vec());
        let alive = BTreeMap::from([("back".to_owned(), false), ("dead".to_owned(), false)]);

        absences.on_event(at(1), event::HOST_CONNECTED, "back");
        absences.on_event(at(1), event::HOST_REMOVED, "removed");

        let mut lost = |now| {
            absences
                .take_lost(at(now), &alive)
                .into_iter()
                .map(|it| it.0)
                .collect::<Vec<_>>()
                .join(" ")
        };
        assert_eq!([lost(2), lost(59), lost(60), lost(600)], ["dead", "", "silent", ""]);

        absences.on_event(at(700), event::HOST_CONNECTED, "silent");
        absences.on_event(at(710), event::HOST_DISCONNECTED, "silent");
        assert_eq!([769, 770].map(|now| absences.take_lost(at(now), &alive).len()), [0, 1]);
    }
}
