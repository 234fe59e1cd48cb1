//! Simulates a whole cluster in virtual time. The scenario tests, the chaos tests and simulated experiments all drive
//! it through the methods of `Cluster`.
//!
//! Every host runs a real [`Node`]. The bytes of each datagram pass through the sender's fault models, the network, and
//! the receiver's fault models. A run depends only on the seed and the calls, and is the same on every machine.
//!
//! # How to drive it
//! ```
//! use std::net::SocketAddr;
//! use std::time::Duration;
//! use gossip_core::{Command, Config};
//! use gossip_sim::{Cluster, Journal, Latency, Network, Restart, StartOptions};
//!
//! // Eight nodes that joined through the first, and an observer that records everything.
//! let mut cluster = Cluster::<SocketAddr, _>::converged(1, &Config::lan(), 8, Journal::default());
//! cluster.set_network(Network {
//!     loss: 0.1,
//!     ..Network::with_latency(Latency::Uniform { min: Duration::from_millis(1), max: Duration::from_millis(20) })
//! });
//!
//! // A partition for ten seconds.
//! cluster.block(&[0, 1, 2, 3], &[4, 5, 6, 7]);
//! cluster.at(cluster.now() + Duration::from_secs(10), |cluster| cluster.unblock_all());
//! let event = cluster.start_event(0, b"to all");
//! cluster.run_for(Duration::from_secs(5));
//! assert_eq!(cluster.informed(event), 4);
//! let took = cluster.run_until(Duration::from_secs(60), |cluster| cluster.informed(event) == 8);
//! assert!(took.is_some_and(|took| took > Duration::from_secs(5)));
//!
//! // One node crashes and restarts while another one is paused.
//! cluster.crash(3);
//! cluster.pause(5, Duration::from_secs(1));
//! cluster.run_for(Duration::from_secs(10));
//! assert!(cluster.observer().of(0).changes.iter().any(|(_, addr, _)| addr.port() == 7400));
//! cluster.restart(3, &Restart::FromSnapshot).expect("its own snapshot");
//! assert!(cluster.run_until(Duration::from_secs(60), Cluster::is_complete).is_some());
//!
//! // A newcomer whose clock is 50 ppm too fast.
//! let id = cluster.start(&Config::lan(), &StartOptions { drift_ppm: 50, ..StartOptions::default() });
//! cluster.join(id, &[0]);
//! assert!(cluster.run_until(Duration::from_secs(10), Cluster::is_complete).is_some());
//! cluster.command(id, Command::Leave).expect("it is a member");
//! ```
//!
//! # Randomness
//! Every life (process) of a node has a seed of its own, derived from the master seed with the label `node/ID/LIFE`.
//! Starvation, application traffic, and each link and kind of random decision have their own seeds too (see
//! [`network`](crate::network)). An additional random draw in one place therefore changes no draw elsewhere.
//!
//! # Not simulated
//! Processor time: a node handles an input at once, unless it is [slowed down](Cluster::slow_down).

mod expect;
mod faults;
mod kill;
mod requests;
mod run;
mod silence;
mod start;
#[cfg(test)]
mod tests;
mod traffic;
mod wire;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use gossip_core::{Bytes, Config, Instant, Node};
use gossip_plan::Routes;

pub use expect::Host;
pub use traffic::Traffic;

use crate::addresses::{Addresses, NodeId};
use crate::host::HostState;
use crate::network::{BlockedLinks, Cause, Latency, Network, NetworkSeeds};
use crate::observe::{Lifecycle, Observer};
use crate::queue::EventQueue;
use run::SimEvent;

/// Length of the buffer that a node gets for a datagram, unless [`Cluster::set_buffer`] changes it.
const DEFAULT_BUFFER_LEN: usize = 1 << 16;

/// Counts over all hosts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Stats {
    /// Datagrams that nodes sent.
    pub datagrams: u64,
    /// The total length of the sent datagrams, without the headers of lower layers.
    pub bytes: u64,
    /// The length of the longest datagram.
    pub largest: usize,
    /// Datagrams that were given to a node.
    pub delivered: u64,
    /// Datagrams that their receiver refused.
    pub refused: u64,
    /// Duplicates that the network created.
    pub duplicated: u64,
    /// Datagrams that did not arrive, by [`Cause`].
    pub dropped: [u64; Cause::COUNT],
    /// Events that the simulator processed, including outdated timer events.
    pub steps: u64,
}

impl Stats {
    /// Returns the number of datagrams that did not arrive for a cause.
    #[must_use]
    pub fn dropped_by(&self, cause: Cause) -> u64 {
        self.dropped[cause as usize]
    }
}

/// Hosts, a network between them, and virtual time. The module's comment says how to drive it.
pub struct Cluster<A: Addresses = SocketAddr, O = ()> {
    /// The virtual time in nanoseconds.
    now: u64,
    seed: u64,
    queue: EventQueue<SimEvent<A, O>>,
    /// The hosts by id. An entry is `None` if no host with that id was started.
    hosts: Vec<Option<HostState<A>>>,
    /// The twins, which are second processes at a host's address, by the id of that host. The flag flips with each
    /// arriving datagram, and the twin gets the datagram when the flag becomes true.
    twins: BTreeMap<NodeId, (NodeId, bool)>,
    /// The configuration of the host that was started last. Hosts with an equal configuration share this allocation.
    last_config: Option<Arc<Config>>,
    network: Network,
    /// The delays and losses of the edges of a plan's topology, if it has any.
    routes: Option<Routes>,
    time_per_byte: Duration,
    seeds: NetworkSeeds,
    /// The seed for the random pauses of processes that are starved of processor time.
    starvation_seed: u64,
    /// The links that are cut.
    blocks: BlockedLinks,
    /// The buffer into which nodes write their outgoing datagrams.
    buffer: Box<[u8]>,
    /// The messages that applications send at equal intervals, if there are any.
    traffic: Option<traffic::PeriodicTraffic>,
    /// The requests that applications send at random times, if there are any.
    requests: Option<requests::RequestTraffic>,
    /// The number of calls of [`Cluster::set_traffic`]. It identifies the current traffic, so that queued events of
    /// earlier traffic are ignored.
    traffic_generation: u32,
    stats: Stats,
    observer: O,
}

impl<A: Addresses, O: Observer<A>> Cluster<A, O> {
    /// Creates a cluster without hosts, at time zero.
    #[must_use]
    pub fn new(seed: u64, observer: O) -> Self {
        Self {
            now: 0,
            seed,
            queue: EventQueue::new(),
            hosts: Vec::new(),
            twins: BTreeMap::new(),
            last_config: None,
            network: Network::default(),
            routes: None,
            time_per_byte: Duration::ZERO,
            seeds: NetworkSeeds::new(seed),
            starvation_seed: netem::seed::child(seed, "starvation"),
            blocks: BlockedLinks::default(),
            buffer: vec![0; DEFAULT_BUFFER_LEN].into(),
            traffic: None,
            requests: None,
            traffic_generation: 0,
            stats: Stats::default(),
            observer,
        }
    }

    /// Returns the virtual time since the beginning.
    #[must_use]
    pub fn now(&self) -> Duration {
        Duration::from_nanos(self.now)
    }

    /// Returns the time on a host's own clock, which is the time that its node is given.
    #[must_use]
    pub fn clock(&self, id: NodeId) -> Instant {
        self.host(id).clock.local_time(self.now)
    }

    /// Returns the node of a host. If the host is down, the node is as it was at the crash.
    ///
    /// # Panics
    /// If no node was started there, or it was removed.
    #[must_use]
    pub fn node(&self, id: NodeId) -> &Node<A> {
        self.get(id).expect("a host of the cluster")
    }

    /// Returns the node of a host, if there is one.
    #[must_use]
    pub fn get(&self, id: NodeId) -> Option<&Node<A>> {
        self.hosts.get(id as usize)?.as_ref()?.node.as_ref()
    }

    fn hosts(&self) -> impl Iterator<Item = (NodeId, &HostState<A>)> {
        (0..)
            .zip(&self.hosts)
            .filter_map(|(id, host)| Some((id, host.as_ref()?)))
    }

    /// Returns all hosts that have a node, including hosts that are down.
    pub fn ids(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.hosts().filter(|(_, host)| host.node.is_some()).map(|(id, _)| id)
    }

    /// Returns the hosts that are up, including hosts whose node has left.
    pub fn ids_up(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.hosts().filter(|(_, host)| host.is_up).map(|(id, _)| id)
    }

    /// Returns the hosts that are up and whose node has not left.
    pub fn live(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.hosts()
            .filter(|(_, host)| host.is_up && !host.has_left)
            .map(|(id, _)| id)
    }

    /// Returns whether a host is up.
    #[must_use]
    pub fn is_up(&self, id: NodeId) -> bool {
        self.hosts
            .get(id as usize)
            .and_then(Option::as_ref)
            .is_some_and(|host| host.is_up)
    }

    /// Returns whether the node of a host has left and not joined again.
    #[must_use]
    pub fn has_left(&self, id: NodeId) -> bool {
        self.hosts
            .get(id as usize)
            .and_then(Option::as_ref)
            .is_some_and(|host| host.has_left)
    }

    /// Returns the observer.
    #[must_use]
    pub fn observer(&self) -> &O {
        &self.observer
    }

    /// Returns the observer mutably.
    pub fn observer_mut(&mut self) -> &mut O {
        &mut self.observer
    }

    /// Returns the counts so far.
    #[must_use]
    pub fn stats(&self) -> &Stats {
        &self.stats
    }

    /// Sets all counts to zero.
    pub fn clear_stats(&mut self) {
        self.stats = Stats::default();
    }

    /// Returns the counts of the fault models of a host, if it ever had any.
    #[must_use]
    pub fn fault_counts(&self, id: NodeId) -> Option<&netem::Counts> {
        Some(self.host(id).faults.as_ref()?.netem.as_ref()?.counts())
    }

    /// Returns the network.
    #[must_use]
    pub fn network(&self) -> &Network {
        &self.network
    }

    /// Replaces the network's properties. Datagrams that are already in flight are not affected.
    ///
    /// # Panics
    /// If a probability is not between 0 and 1.
    pub fn set_network(&mut self, network: Network) {
        let probabilities = [network.loss, network.duplicate, network.corrupt, network.truncate];
        assert!(
            probabilities.into_iter().all(|p| (0.0..=1.0).contains(&p)),
            "not probabilities: {network:?}"
        );
        self.network = network;
    }

    /// Lets the datagrams follow the edges of a topology.
    pub(crate) fn set_routes(&mut self, routes: Option<Routes>) {
        self.routes = routes;
    }

    /// Changes the probability of loss in the network.
    ///
    /// # Panics
    /// If it is not between 0 and 1.
    pub fn set_loss(&mut self, loss: f64) {
        self.set_network(Network { loss, ..self.network.clone() });
    }

    /// Changes the latency of the network.
    pub fn set_latency(&mut self, latency: Latency) {
        self.network.latency = latency;
    }

    /// Sets the time that each byte adds to the latency of its datagram, so that short datagrams overtake long ones.
    /// Datagrams do not queue behind each other.
    pub(crate) fn set_time_per_byte(&mut self, time: Duration) {
        self.time_per_byte = time;
    }

    /// Changes the length of the buffer that nodes get for a datagram.
    pub fn set_buffer(&mut self, len: usize) {
        self.buffer = vec![0; len].into();
    }

    /// Sets the answer that a host's application gives to every query. With `None`, it does not answer.
    pub fn set_answer(&mut self, id: NodeId, answer: Option<&[u8]>) {
        self.host_mut(id).answer = answer.map(Bytes::copy_from_slice);
    }

    fn host(&self, id: NodeId) -> &HostState<A> {
        self.hosts[id as usize].as_ref().expect("a host of the cluster")
    }

    fn host_mut(&mut self, id: NodeId) -> &mut HostState<A> {
        self.hosts[id as usize].as_mut().expect("a host of the cluster")
    }

    fn report_lifecycle(&mut self, id: NodeId, lifecycle: Lifecycle) {
        self.observer.on_lifecycle(self.now(), id, lifecycle);
    }
}

/// Converts a duration to nanoseconds. Saturates at `u64::MAX`, which is about 584 years.
#[inline]
pub(crate) fn nanos(span: Duration) -> u64 {
    span.as_secs()
        .saturating_mul(1_000_000_000)
        .saturating_add(span.subsec_nanos().into())
}
