//! Answers the timeline's questions from what the nodes have reported.

use std::time::Duration;

use gossip_plan::node_index;
use gossip_plan::schedule::Strike;
use gossip_records::record::EventKey;
use gossip_records::timeline::{ClusterView, Departure, DepartureKind, NodeIndex};
use tokio::time::Instant;

use super::conductor::Conductor;
use crate::backend::Backend;
use crate::fleet::{Node, State};

pub(super) struct RunView<'a, B> {
    conductor: &'a Conductor<B>,
    /// The zero of the timeline's clock.
    origin: Instant,
}

impl<'a, B> RunView<'a, B> {
    pub(super) fn new(conductor: &'a Conductor<B>, origin: Instant) -> Self {
        Self { conductor, origin }
    }

    fn node(&self, node: NodeIndex) -> &'a Node {
        self.conductor.fleet.at(node)
    }

    fn nodes_where(&self, is_wanted: impl Fn(&Node) -> bool) -> Vec<NodeIndex> {
        let nodes = (0..).zip(self.conductor.fleet.iter());
        nodes
            .filter(|(_, node)| is_wanted(node))
            .map(|(index, _)| index)
            .collect()
    }
}

impl<B: Backend> ClusterView for RunView<'_, B> {
    fn name(&self, node: NodeIndex) -> &str {
        &self.node(node).name
    }

    fn is_living(&self, node: NodeIndex) -> bool {
        self.node(node).is_living()
    }

    fn members_since(&self, time: Duration) -> Vec<NodeIndex> {
        let is_restarted = |node: &Node| {
            self.conductor
                .restarts
                .is_restarted_after(&node.name, self.origin + time)
        };
        self.nodes_where(|node| node.is_living() && !node.is_joining() && !is_restarted(node))
    }

    fn awake(&self) -> Vec<NodeIndex> {
        self.nodes_where(|node| node.state == State::Alive && node.link.is_some())
    }

    fn rejoining(&self) -> Vec<NodeIndex> {
        let names = self.conductor.rejoining_nodes();
        names.iter().filter_map(|name| node_index(name)).collect()
    }

    fn event_key(&self, event: u32) -> Option<&EventKey> {
        self.conductor.knowledge.event(event)
    }

    fn retain_uninformed(&self, event: u32, nodes: &mut Vec<NodeIndex>) {
        let key = self
            .event_key(event)
            .expect("the timeline asks only about reported events");
        nodes.retain(|&node| !self.conductor.knowledge.has_event(self.name(node), key));
    }

    /// No node that was restarted in this run is awaited, because its first member list may lack the departed one.
    fn departures(&self, kind: DepartureKind) -> Vec<Departure> {
        let state = match kind {
            DepartureKind::Leave => State::Left,
            DepartureKind::Crash => State::Crashed,
        };
        let departed = self.nodes_where(|node| node.state == state).into_iter();
        departed.map(|node| Departure { node, since: Duration::ZERO }).collect()
    }

    fn retain_unaware(&self, departed: NodeIndex, kind: DepartureKind, observers: &mut Vec<NodeIndex>) {
        let knowledge = &self.conductor.knowledge;
        let member = self.node(departed).addr;
        observers.retain(|&observer| match kind {
            DepartureKind::Leave => knowledge.takes_for_member(self.name(observer), member),
            DepartureKind::Crash => !knowledge.has_declared_dead(self.name(observer), member),
        });
    }

    fn strikes(&self) -> &[Strike] {
        &self.conductor.all_strikes
    }

    fn faults_pending_until(&self) -> Option<Duration> {
        let conductor = self.conductor;
        let times = [
            conductor.next_strike_time(),
            conductor.fleet.next_wake(),
            conductor.restarts.next_due(),
        ];
        times.into_iter().flatten().max().map(|time| time - self.origin)
    }
}
