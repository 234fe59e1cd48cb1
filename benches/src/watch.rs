//! A simulated cluster that records when members are declared dead and when events are delivered. The program
//! `cluster-figures` computes its tables from these records.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use gossip_core::{Config, Event, EventId, MemberState};
use gossip_sim::{Addresses as _, Cluster, Lifecycle, NodeId, Observer, StartOptions};

/// A cluster that records deaths and deliveries. The one-way latency is 1 ms by default.
pub type Watched = Cluster<SocketAddr, Watch>;

/// Creates `size` nodes that will join through node 0, spread evenly over one second.
#[must_use]
pub fn joining(size: u32, seed: u64, config: &Config) -> Watched {
    let mut cluster = Watched::new(seed, Watch::default());
    for id in 0..size {
        cluster.start_at(id, config, &StartOptions::default());
        let at = Duration::from_nanos(u64::from(id) * 1_000_000_000 / u64::from(size));
        cluster.at(at, move |cluster| cluster.join(id, &[0]));
    }
    cluster
}

/// Creates a cluster, and runs it until all nodes know each other.
///
/// # Panics
/// If that takes more than five minutes of virtual time.
#[must_use]
pub fn converged(size: u32, seed: u64, config: &Config) -> Watched {
    let mut cluster = joining(size, seed, config);
    cluster
        .run_until(Duration::from_secs(300), Watched::is_full)
        .expect("all find together");
    cluster.run_for(Duration::from_secs(5));
    cluster
}

/// One node's conclusion that a member is dead.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Death {
    /// Time of the declaration.
    pub at: Duration,
    /// The node that declared the death, or learnt of it.
    pub by: NodeId,
    /// The member that is considered dead.
    pub of: NodeId,
    /// True if the member had really crashed.
    pub is_true: bool,
}

/// Deliveries of an event.
#[derive(Debug, Clone, Default)]
struct Deliveries {
    /// Number of deliveries to each node.
    counts: BTreeMap<NodeId, u32>,
    /// The time at which the last node first received the event.
    last_arrival: Duration,
}

/// The observer that records a cluster's deaths and deliveries.
#[derive(Debug, Clone, Default)]
pub struct Watch {
    /// Deaths as each node declared or believed them, ordered by time.
    pub deaths: Vec<Death>,
    crashed: BTreeSet<NodeId>,
    events: BTreeMap<EventId<SocketAddr>, Deliveries>,
}

impl Watch {
    /// Returns the number of deaths of nodes that had not crashed.
    #[must_use]
    pub fn false_deaths(&self) -> usize {
        self.deaths.iter().filter(|death| !death.is_true).count()
    }

    /// Returns the deaths of one member that were declared after it had really crashed, ordered by time.
    pub fn deaths_of(&self, id: NodeId) -> impl Iterator<Item = Death> + '_ {
        self.deaths
            .iter()
            .copied()
            .filter(move |death| death.of == id && death.is_true)
    }

    /// Returns the number of nodes that received an event from others.
    #[must_use]
    pub fn delivered(&self, id: EventId<SocketAddr>) -> u32 {
        self.events.get(&id).map_or(0, |event| event.counts.len() as u32)
    }

    /// Returns the number of repeated deliveries of an event.
    #[must_use]
    pub fn repeated(&self, id: EventId<SocketAddr>) -> u32 {
        self.events
            .get(&id)
            .map_or(0, |event| event.counts.values().map(|times| times - 1).sum())
    }

    /// Returns the time at which the last node received an event.
    #[must_use]
    pub fn last_delivery(&self, id: EventId<SocketAddr>) -> Option<Duration> {
        self.events.get(&id).map(|event| event.last_arrival)
    }
}

impl Observer<SocketAddr> for Watch {
    fn on_event(&mut self, now: Duration, node: NodeId, event: &Event<SocketAddr>) {
        match event {
            Event::UserEvent { id, .. } => {
                let event = self.events.entry(*id).or_default();
                let count = event.counts.entry(node).or_default();
                *count += 1;
                if *count == 1 {
                    event.last_arrival = now;
                }
            }
            Event::MemberChanged { addr, state: MemberState::Dead, .. } => {
                let member = addr.id().expect("all members are hosts");
                self.deaths.push(Death {
                    at: now,
                    by: node,
                    of: member,
                    is_true: self.crashed.contains(&member),
                });
            }
            _ => {}
        }
    }

    fn on_lifecycle(&mut self, _: Duration, node: NodeId, lifecycle: Lifecycle) {
        match lifecycle {
            Lifecycle::Crashed => _ = self.crashed.insert(node),
            Lifecycle::Restarted => _ = self.crashed.remove(&node),
            _ => {}
        }
    }
}
