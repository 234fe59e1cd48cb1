//! Kills a process whose host stays up, and gives its watchers the evidence that their idle connections would.
//!
//! Every watcher is taken to have a connection. Its segments meet the network's latency and loss, and cross no cut.

use std::time::Duration;

use gossip_core::raw::{Evidence, Request};
use gossip_plan::Route;
use netem::Endpoint;

use super::Cluster;
use crate::addresses::{Addresses, NodeId};
use crate::network::{DrawKey, Fate};
use crate::observe::Observer;

/// The time after which Linux first repeats a lost FIN, and a lost SYN. Each further wait is twice as long.
const FIN_TIMEOUT: Duration = Duration::from_millis(200);
const SYN_TIMEOUT: Duration = Duration::from_secs(1);

/// The number of transmissions after which probes have long found the death.
const TRANSMISSIONS_MAX: u32 = 5;

impl<A: Addresses, O: Observer<A>> Cluster<A, O> {
    /// Like [`crash`](Self::crash), but the host stays up, and closes the connections of the members that watch it.
    pub fn kill(&mut self, id: NodeId) {
        if !self.is_up(id) {
            return;
        }
        let member = A::of(self.host(id).address);

        for watcher in Vec::from_iter(self.live()) {
            let node = self.host_mut(watcher).node.as_mut().expect("a host that is up");
            let life = node.watched().find(|watched| watched.addr == member);
            if let Some(life) = life.map(|watched| watched.life())
                && !self.is_cut_off(watcher, id)
                && let Some(delay) = self.transmission_time(&[(id, watcher)], FIN_TIMEOUT)
            {
                self.at(self.now() + delay, move |cluster| cluster.on_closed(watcher, id, life));
            }
        }
        self.crash(id);
    }

    /// Tells a watcher that its connection was closed, and lets it connect again.
    fn on_closed(&mut self, watcher: NodeId, id: NodeId, life: u32) {
        self.report(watcher, id, life, Evidence::Closed);

        if let Some(after) = self.transmission_time(&[(watcher, id), (id, watcher)], SYN_TIMEOUT) {
            self.at(self.now() + after, move |cluster| {
                let has_restarted = cluster.is_up(id);
                let evidence = if has_restarted {
                    Evidence::Accepted
                } else {
                    Evidence::Refused { after }
                };
                cluster.report(watcher, id, life, evidence);
            });
        }
    }

    fn report(&mut self, watcher: NodeId, id: NodeId, life: u32, evidence: Evidence) {
        if !self.is_cut_off(watcher, id) {
            let member = A::of(self.host(id).address);
            // This fails only if the watcher is down or has left.
            let _ = self.request(watcher, Request::Evidence { member, life, evidence });
        }
    }

    /// Returns true if a fault lets nothing pass in one of the directions between two hosts, or stops either.
    fn is_cut_off(&mut self, one: NodeId, other: NodeId) -> bool {
        let now = self.now;
        [(one, other), (other, one)].into_iter().any(|(id, peer)| {
            self.blocks.is_cut(id, peer)
                || self.host_mut(id).faults.as_mut().is_some_and(|faults| {
                    let mut netem = faults.netem.iter_mut();
                    faults.disconnected_until.max(faults.stopped_until) > now
                        || netem.any(|netem| netem.cuts_off(Duration::from_nanos(now), Endpoint(peer.into())))
                })
        })
    }

    /// Returns the time until segments have made all these trips in a row, or `None` if every attempt is lost.
    fn transmission_time(&mut self, trips: &[(NodeId, NodeId)], first_timeout: Duration) -> Option<Duration> {
        (0..TRANSMISSIONS_MAX).find_map(|attempt| {
            let waited = first_timeout * ((1 << attempt) - 1);
            let delays = trips.iter().map(|&(from, to)| self.draw_trip(from, to, attempt));
            Some(waited + delays.sum::<Option<Duration>>()?)
        })
    }

    fn draw_trip(&mut self, from: NodeId, to: NodeId, attempt: u32) -> Option<Duration> {
        // The datagrams of the same instant are numbered from 0.
        let key = DrawKey { from, to, at: self.now, number: u32::MAX - attempt };
        let route = self
            .routes
            .as_mut()
            .map_or_else(Route::default, |routes| routes.between(from, to));

        let payload_len = 0;
        match self.network.draw_fate(&self.seeds, key, route, payload_len) {
            Fate::Sent { delay } | Fate::Twice { delays: [delay, _] } => Some(delay),
            Fate::Dropped(_) => None,
        }
    }
}
