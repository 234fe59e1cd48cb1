//! Answers the timeline's questions from the true state of the simulated nodes.

use std::time::Duration;

use gossip_plan::schedule::Strike;
use gossip_records::record::EventKey;
use gossip_records::timeline::{ClusterView, Departure, DepartureKind};

use super::{Conductor, Host, HostState};
use crate::NodeId;

impl Conductor<'_> {
    pub(super) fn nodes_where(&self, is_wanted: impl Fn(&Host) -> bool) -> Vec<NodeId> {
        let hosts = (0..).zip(&self.hosts);
        hosts.filter(|(_, host)| is_wanted(host)).map(|(id, _)| id).collect()
    }
}

impl ClusterView for Conductor<'_> {
    fn name(&self, node: NodeId) -> &str {
        &self.names[node as usize]
    }

    fn is_living(&self, node: NodeId) -> bool {
        self.hosts[node as usize].is_living()
    }

    fn members_since(&self, time: Duration) -> Vec<NodeId> {
        self.nodes_where(|host| host.is_living() && host.state != HostState::Joining && host.started_at <= time)
    }

    fn awake(&self) -> Vec<NodeId> {
        self.nodes_where(|host| host.state == HostState::Alive)
    }

    /// A simulated cluster ends with its run, so no later run needs it to be whole.
    fn rejoining(&self) -> Vec<NodeId> {
        Vec::new()
    }

    fn event_key(&self, event: u32) -> Option<&EventKey> {
        let place = *self.event_places.get(&event)?;
        Some(self.nodes.recorder().event_key(place))
    }

    fn retain_uninformed(&self, event: u32, nodes: &mut Vec<NodeId>) {
        let place = self.event_places[&event];
        let recorder = self.nodes.recorder();
        nodes.retain(|&node| !recorder.knows(place, node));
    }

    fn departures(&self, kind: DepartureKind) -> Vec<Departure> {
        match kind {
            DepartureKind::Leave => self.left.clone(),
            DepartureKind::Crash => self.crashed.clone(),
        }
    }

    fn retain_unaware(&self, departed: NodeId, _: DepartureKind, observers: &mut Vec<NodeId>) {
        let recorder = self.nodes.recorder();
        observers.retain(|&observer| !recorder.knows_departure(observer, departed));
    }

    fn strikes(&self) -> &[Strike] {
        &self.strikes
    }

    fn faults_pending_until(&self) -> Option<Duration> {
        self.agenda.last_key_value().map(|(&(at, _), _)| at)
    }
}
