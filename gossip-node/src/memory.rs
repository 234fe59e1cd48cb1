//! A simulated network within one process, on which tests run agents with latency, loss and partitions.
//!
//! It carries datagrams and long messages.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use gossip_core::raw::{Evidence, Request};
use rand::rngs::Xoshiro256PlusPlus;
use rand::{Rng as _, RngExt as _, SeedableRng as _};
use tokio::sync::mpsc;
use tokio::time::{Instant, Sleep, sleep, sleep_until};

use crate::handle::WeakHandle;
use crate::wall::WallClock;
use crate::{Agent, Driver, Error, Transport};

/// The maximum number of datagrams in flight to one address. Further ones are lost.
const QUEUE_MAX: usize = 4096;

/// A network without sockets. Clones are handles of the same network.
///
/// Its agents follow tokio's clock, so under `tokio::time::pause` minutes pass in milliseconds. On a
/// [`seeded`](Self::seeded) network such a test runs the same way each time.
///
/// Latency and loss apply only to datagrams. A partition or cut also fails the long messages that begin during it. To
/// test an unconfirmed long message, stop its receiver before it takes the message.
///
/// ```
/// use gossip_node::{Agent, Change, EventKind, MemoryNetwork};
///
/// # #[tokio::main(flavor = "current_thread", start_paused = true)]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// // In a test: #[tokio::test(start_paused = true)], with tokio's feature `test-util`.
/// let network = MemoryNetwork::seeded(1);
/// let (one, mut events) = Agent::builder().transport(network.bind("10.0.0.1:7400".parse()?)?).start().await?;
/// let transport = network.bind("10.0.0.2:7400".parse()?)?;
/// let (two, _) = Agent::builder().name("two").transport(transport).join(one.address()).start().await?;
/// assert!(matches!(events.next().await.unwrap().what, EventKind::Member { change: Change::Alive, .. }));
///
/// network.partition([two.address()]);
/// assert!(matches!(events.next().await.unwrap().what, EventKind::Member { change: Change::Dead, .. }));
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct MemoryNetwork(Arc<Mutex<NetworkState>>);

/// The state of the network, which all its handles share.
#[derive(Debug)]
struct NetworkState {
    /// The receive queue of each bound address.
    queues: BTreeMap<SocketAddr, mpsc::Sender<Datagram>>,
    #[cfg(feature = "long-messages")]
    listeners: BTreeMap<SocketAddr, mpsc::Sender<tokio::io::DuplexStream>>,
    /// The agent that was last started at each address.
    agents: BTreeMap<SocketAddr, WeakHandle>,
    /// One side of each partition. Its addresses cannot reach those outside the set.
    partitions: Vec<BTreeSet<SocketAddr>>,
    /// The links that are cut, each listed in both directions.
    cuts: BTreeSet<(SocketAddr, SocketAddr)>,
    /// The agents' wall clock, which is virtual on a seeded network.
    wall: WallClock,
    latency: Duration,
    loss: f64,
    rng: Xoshiro256PlusPlus,
}

#[derive(Debug)]
struct Datagram {
    due: Instant,
    from: SocketAddr,
    bytes: Vec<u8>,
}

/// A bound address in a [`MemoryNetwork`]. The address is free again when this value is dropped, as happens when its
/// agent ends.
#[derive(Debug)]
pub struct MemoryTransport {
    network: MemoryNetwork,
    address: SocketAddr,
    queue: mpsc::Receiver<Datagram>,
    /// The datagram that was taken from the queue, with the timer for its arrival.
    next: Option<(Pin<Box<Sleep>>, Datagram)>,
}

impl MemoryNetwork {
    /// Returns a network with a latency of 1 ms and without loss. Its agents use the machine's time of day. They also
    /// use the machine's random numbers, unless they have a [`seed`](crate::Config::seed).
    #[must_use]
    pub fn new() -> Self {
        Self::with_clock(WallClock::System, 0)
    }

    /// Like [`new`](Self::new), but the seed decides all losses and all random numbers of the agents. Their time of day
    /// begins on 1 January 2026 and follows tokio's clock. With one thread and a paused clock, a run repeats exactly.
    #[must_use]
    pub fn seeded(seed: u64) -> Self {
        Self::with_clock(WallClock::Virtual(Instant::now()), seed)
    }

    fn with_clock(wall: WallClock, seed: u64) -> Self {
        Self(Arc::new(Mutex::new(NetworkState {
            queues: BTreeMap::new(),
            #[cfg(feature = "long-messages")]
            listeners: BTreeMap::new(),
            agents: BTreeMap::new(),
            partitions: Vec::new(),
            cuts: BTreeSet::new(),
            wall,
            latency: Duration::from_millis(1),
            loss: 0.0,
            rng: Xoshiro256PlusPlus::seed_from_u64(seed),
        })))
    }

    /// Binds an address, and returns the transport for an agent there. Port 0 chooses a free port.
    ///
    /// # Errors
    /// If the address is in use.
    pub fn bind(&self, address: SocketAddr) -> io::Result<MemoryTransport> {
        let mut state = self.lock();
        let ports = if address.port() == 0 {
            32_768..=u16::MAX
        } else {
            address.port()..=address.port()
        };
        let is_free = |address: &SocketAddr| state.queues.get(address).is_none_or(mpsc::Sender::is_closed);
        let address = ports
            .map(|port| SocketAddr::new(address.ip(), port))
            .find(is_free)
            .ok_or(ErrorKind::AddrInUse)?;

        let (sender, queue) = mpsc::channel(QUEUE_MAX);
        state.queues.insert(address, sender);
        Ok(MemoryTransport { network: self.clone(), address, queue, next: None })
    }

    /// Sets the time that each datagram takes, at most an hour.
    pub fn set_latency(&self, latency: Duration) {
        self.lock().latency = latency.min(Duration::from_secs(3600));
    }

    /// Sets the probability that a datagram is lost.
    ///
    /// # Panics
    /// If the probability is not between 0 and 1.
    pub fn set_loss(&self, probability: f64) {
        assert!(
            (0.0..=1.0).contains(&probability),
            "a probability is from 0 to 1, not {probability}"
        );
        self.lock().loss = probability;
    }

    /// Cuts these addresses off from all others, until [`heal`](Self::heal). Earlier partitions stay in effect.
    pub fn partition(&self, side: impl IntoIterator<Item = SocketAddr>) {
        let side = side.into_iter().collect();
        self.lock().partitions.push(side);
    }

    /// Cuts the link between two addresses in both directions, until [`heal`](Self::heal). Both still reach all others.
    pub fn cut(&self, one: SocketAddr, other: SocketAddr) {
        self.lock().cuts.extend([(one, other), (other, one)]);
    }

    /// Ends all partitions and cuts.
    pub fn heal(&self) {
        let mut state = self.lock();
        state.partitions.clear();
        state.cuts.clear();
    }

    /// Ends an agent as if its process were killed on a host that stays up, so that the others know it within
    /// milliseconds. For a host that falls silent, use [`Agent::stop`] or [`partition`](Self::partition).
    ///
    /// # Errors
    /// Returns [`Error::Ended`] if the agent has already ended.
    pub async fn kill(&self, agent: Agent) -> Result<(), Error> {
        let member = agent.address();
        agent.stop().await?;

        let latency = self.lock().latency;
        let round_trip = 2 * latency;
        for (delay, evidence) in [
            (latency, Evidence::Closed),
            (round_trip, Evidence::Refused { after: round_trip }),
        ] {
            sleep(delay).await;
            for other in self.agents_that_reach(member) {
                let report = move |driver: &mut Driver| {
                    let life = driver.node.watched().find(|watched| watched.addr == member)?.life();
                    driver.request(Request::Evidence { member, life, evidence }).ok()
                };
                // This fails for the agents that have ended.
                let _ = other.with(report).await;
            }
        }
        Ok(())
    }

    fn agents_that_reach(&self, member: SocketAddr) -> Vec<WeakHandle> {
        let state = self.lock();
        let others = state.agents.iter().filter(|&(&other, _)| !state.is_cut(other, member));
        others.map(|(_, agent)| agent.clone()).collect()
    }

    pub(crate) fn register(&self, address: SocketAddr, agent: WeakHandle) {
        self.lock().agents.insert(address, agent);
    }

    pub(crate) fn wall(&self) -> WallClock {
        self.lock().wall
    }

    /// Returns a deterministic random generator for a starting agent, or `None` if neither the agent nor the network
    /// has a seed. Each call returns a different generator.
    pub(crate) fn agent_rng(&self, seed: Option<u64>) -> Option<Xoshiro256PlusPlus> {
        let mut state = self.lock();
        let seed = seed.or(matches!(state.wall, WallClock::Virtual(_)).then_some(0))?;
        Some(Xoshiro256PlusPlus::seed_from_u64(seed ^ state.rng.next_u64()))
    }

    fn lock(&self) -> MutexGuard<'_, NetworkState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(feature = "long-messages")]
impl MemoryNetwork {
    /// Listens for the connections of long messages, in place of a TCP listener.
    pub(crate) fn listen(&self, address: SocketAddr) -> mpsc::Receiver<tokio::io::DuplexStream> {
        let (sender, streams) = mpsc::channel(QUEUE_MAX);
        self.lock().listeners.insert(address, sender);
        streams
    }

    /// Opens a connection for a long message, in place of a TCP connection.
    pub(crate) fn connect(&self, from: SocketAddr, to: SocketAddr) -> io::Result<tokio::io::DuplexStream> {
        let state = self.lock();
        if state.is_cut(from, to) {
            return Err(ErrorKind::HostUnreachable.into());
        }

        let (ours, theirs) = tokio::io::duplex(1 << 17);
        let accepted = state
            .listeners
            .get(&to)
            .and_then(|listener| listener.try_send(theirs).ok());
        accepted
            .map(|()| ours)
            .ok_or_else(|| ErrorKind::ConnectionRefused.into())
    }
}

impl Default for MemoryNetwork {
    fn default() -> Self {
        Self::new()
    }
}

impl NetworkState {
    fn is_cut(&self, from: SocketAddr, to: SocketAddr) -> bool {
        self.cuts.contains(&(from, to))
            || self
                .partitions
                .iter()
                .any(|side| side.contains(&from) != side.contains(&to))
    }
}

impl Transport for MemoryTransport {
    fn address(&self) -> SocketAddr {
        self.address
    }

    fn send(&mut self, to: SocketAddr, datagram: &[u8]) -> io::Result<()> {
        let state = &mut *self.network.lock();
        if !state.is_cut(self.address, to)
            && !state.rng.random_bool(state.loss)
            && let Some(queue) = state.queues.get(&to)
        {
            let due = Instant::now() + state.latency;
            // A full or closed queue loses the datagram, as UDP would.
            let _ = queue.try_send(Datagram { due, from: self.address, bytes: datagram.to_vec() });
        }
        Ok(())
    }

    fn poll_receive(&mut self, context: &mut Context<'_>, buffer: &mut [u8]) -> Poll<io::Result<(usize, SocketAddr)>> {
        let (arrival, Datagram { from, bytes, .. }) = match &mut self.next {
            Some(next) => next,
            none => {
                let datagram = ready!(self.queue.poll_recv(context)).ok_or(ErrorKind::NotConnected)?;
                none.insert((Box::pin(sleep_until(datagram.due)), datagram))
            }
        };

        ready!(arrival.as_mut().poll(context));
        let len = bytes.len().min(buffer.len());
        let from = *from;
        buffer[..len].copy_from_slice(&bytes[..len]);
        self.next = None;
        Poll::Ready(Ok((len, from)))
    }

    fn memory_network(&self) -> Option<MemoryNetwork> {
        Some(self.network.clone())
    }
}
