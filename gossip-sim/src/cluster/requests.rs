//! The application traffic of a plan: requests at random times, and their responses.

use event_log::plan::{Requests, Traffic};
use gossip_core::Command;

use super::Cluster;
use super::run::SimEvent;
use crate::addresses::{Addresses, NodeId};
use crate::observe::Observer;

#[derive(Debug)]
pub(super) struct Running {
    pub(super) traffic: Traffic,
    /// The coming requests of each host.
    requests: Vec<Requests>,
}

impl<A: Addresses, O: Observer<A>> Cluster<A, O> {
    /// Lets all present hosts send requests and respond to them, until the end.
    pub(crate) fn start_requests(&mut self, traffic: Traffic, seed: u64) {
        let size = self.hosts.len() as NodeId;
        let requests = (0..size).map(|id| traffic.requests(seed, id, size)).collect();
        self.requests = Some(Running { traffic, requests });
        (0..size).for_each(|id| self.schedule_request(id));
    }

    fn schedule_request(&mut self, from: NodeId) {
        if let Some((gap, to)) = self.requests.as_mut().and_then(|running| running.requests[from as usize].next()) {
            self.push(self.after(gap), SimEvent::Request { from, to });
        }
    }

    pub(super) fn on_request(&mut self, from: NodeId, to: NodeId) {
        let Some(running) = self.requests.as_ref().filter(|_| self.hosts[from as usize].is_some()) else { return };
        if self.is_up(from) && !self.has_left(from) {
            // A node refuses a request to a member that is gone.
            let _ = self.command(from, Command::Send { to: A::of(to), payload: running.traffic.request().into() });
        }
        self.schedule_request(from);
    }
}
