//! Simulates the application traffic of an experiment's plan: each host sends requests to other hosts at random times.
//! The responses are sent where a node's events are handled, in `wire.rs`.

use gossip_core::raw::Command;
use gossip_plan::{Requests, Traffic};

use super::Cluster;
use super::run::SimEvent;
use crate::addresses::{Addresses, NodeId};
use crate::observe::Observer;

/// The state of the request traffic while it runs.
#[derive(Debug)]
pub(super) struct RequestTraffic {
    pub(super) traffic: Traffic,
    /// For each host, the source of its future requests.
    requests: Vec<Requests>,
}

impl<A: Addresses, O: Observer<A>> Cluster<A, O> {
    /// Makes all existing hosts send requests and respond to requests, for the rest of the run.
    pub(crate) fn start_requests(&mut self, traffic: Traffic, seed: u64) {
        let size = self.hosts.len() as NodeId;
        let requests = (0..size).map(|id| traffic.requests(seed, id, size)).collect();
        self.requests = Some(RequestTraffic { traffic, requests });
        (0..size).for_each(|id| self.schedule_request(id));
    }

    fn schedule_request(&mut self, from: NodeId) {
        if let Some((gap, to)) = self
            .requests
            .as_mut()
            .and_then(|running| running.requests[from as usize].next())
        {
            self.push_event(self.nanos_after(gap), SimEvent::Request { from, to });
        }
    }

    /// Sends a request that is due, unless its sender is down or has left, and schedules the sender's next request.
    pub(super) fn on_request(&mut self, from: NodeId, to: NodeId) {
        let Some(running) = self.requests.as_ref().filter(|_| self.hosts[from as usize].is_some()) else {
            return;
        };

        if self.is_up(from) && !self.has_left(from) {
            let request = Command::Send {
                to: A::of(to),
                payload: running.traffic.request().into(),
            };
            // The error is ignored, because a node refuses a request to a member that is gone.
            let _ = self.command(from, request);
        }
        self.schedule_request(from);
    }
}
