//! A network within one process, for tests.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use rand::rngs::Xoshiro256PlusPlus;
use rand::{Rng as _, RngExt as _, SeedableRng as _};
use tokio::sync::mpsc;
use tokio::time::{Instant, Sleep, sleep_until};

use crate::Transport;
use crate::wall::Wall;

/// Most datagrams on their way to one address. Further ones are lost.
const QUEUE_MAX: usize = 4096;

/// A network without sockets. Clones are handles of the same network.
///
/// Its agents follow tokio's clock, so under `tokio::time::pause` minutes pass in milliseconds. On a
/// [`seeded`](Self::seeded) network such a test runs the same way each time.
///
/// Latency and loss apply only to datagrams. A partition or cut also fails the long messages that begin during it. For
/// an unconfirmed one, stop its receiver before it takes the message.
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
pub struct MemoryNetwork(Arc<Mutex<Links>>);

#[derive(Debug)]
struct Links {
    ports: BTreeMap<SocketAddr, mpsc::Sender<Datagram>>,
    #[cfg(feature = "long-messages")]
    listeners: BTreeMap<SocketAddr, mpsc::Sender<tokio::io::DuplexStream>>,
    partitions: Vec<BTreeSet<SocketAddr>>,
    cuts: BTreeSet<(SocketAddr, SocketAddr)>,
    /// It is virtual on a seeded network.
    wall: Wall,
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

/// An address in a [`MemoryNetwork`]. It is free again when this is dropped, as when its agent ends.
#[derive(Debug)]
pub struct MemoryTransport {
    network: MemoryNetwork,
    address: SocketAddr,
    queue: mpsc::Receiver<Datagram>,
    next: Option<(Pin<Box<Sleep>>, Datagram)>,
}

impl MemoryNetwork {
    /// Returns a network with a latency of 1 ms and without loss. Its agents have the machine's time of day, and random
    /// numbers too unless they have a [`seed`](crate::Config::seed).
    #[must_use]
    pub fn new() -> Self {
        Self::with(Wall::System, 0)
    }

    /// Like [`new`](Self::new), but the seed decides all losses and all random numbers of the agents. Their time of day
    /// begins on 1 January 2026 and follows tokio's clock. With one thread and a paused clock, a run repeats exactly.
    #[must_use]
    pub fn seeded(seed: u64) -> Self {
        Self::with(Wall::Virtual(Instant::now()), seed)
    }

    fn with(wall: Wall, seed: u64) -> Self {
        Self(Arc::new(Mutex::new(Links {
            ports: BTreeMap::new(),
            #[cfg(feature = "long-messages")]
            listeners: BTreeMap::new(),
            partitions: Vec::new(),
            cuts: BTreeSet::new(),
            wall,
            latency: Duration::from_millis(1),
            loss: 0.0,
            rng: Xoshiro256PlusPlus::seed_from_u64(seed),
        })))
    }

    /// Takes an address. For port 0 it chooses a free one.
    ///
    /// # Errors
    /// If the address is in use.
    pub fn bind(&self, address: SocketAddr) -> io::Result<MemoryTransport> {
        let mut links = self.lock();
        let ports = if address.port() == 0 { 32_768..=u16::MAX } else { address.port()..=address.port() };
        let is_free = |address: &SocketAddr| links.ports.get(address).is_none_or(mpsc::Sender::is_closed);
        let address =
            ports.map(|port| SocketAddr::new(address.ip(), port)).find(is_free).ok_or(ErrorKind::AddrInUse)?;
        let (sender, queue) = mpsc::channel(QUEUE_MAX);
        links.ports.insert(address, sender);
        Ok(MemoryTransport { network: self.clone(), address, queue, next: None })
    }

    /// Sets the time that each datagram takes, at most an hour.
    pub fn set_latency(&self, latency: Duration) {
        self.lock().latency = latency.min(Duration::from_secs(3600));
    }

    /// Sets the probability that a datagram is lost.
    ///
    /// # Panics
    /// If it is not from 0 to 1.
    pub fn set_loss(&self, probability: f64) {
        assert!((0.0..=1.0).contains(&probability), "a probability is from 0 to 1, not {probability}");
        self.lock().loss = probability;
    }

    /// Cuts these addresses off from all others, until [`heal`](Self::heal). Partitions add up.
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
        let mut links = self.lock();
        links.partitions.clear();
        links.cuts.clear();
    }

    pub(crate) fn wall(&self) -> Wall {
        self.lock().wall
    }

    /// Returns the source of an agent's random numbers, if they are to repeat. Each start gets another one.
    pub(crate) fn random_numbers(&self, seed: Option<u64>) -> Option<Xoshiro256PlusPlus> {
        let mut links = self.lock();
        let seed = seed.or(matches!(links.wall, Wall::Virtual(_)).then_some(0))?;
        Some(Xoshiro256PlusPlus::seed_from_u64(seed ^ links.rng.next_u64()))
    }

    fn lock(&self) -> MutexGuard<'_, Links> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(feature = "long-messages")]
impl MemoryNetwork {
    pub(crate) fn listen(&self, address: SocketAddr) -> mpsc::Receiver<tokio::io::DuplexStream> {
        let (sender, streams) = mpsc::channel(QUEUE_MAX);
        self.lock().listeners.insert(address, sender);
        streams
    }

    pub(crate) fn connect(&self, from: SocketAddr, to: SocketAddr) -> io::Result<tokio::io::DuplexStream> {
        let links = self.lock();
        if links.is_cut(from, to) {
            return Err(ErrorKind::HostUnreachable.into());
        }
        let (ours, theirs) = tokio::io::duplex(1 << 17);
        let accepted = links.listeners.get(&to).and_then(|listener| listener.try_send(theirs).ok());
        accepted.map(|()| ours).ok_or_else(|| ErrorKind::ConnectionRefused.into())
    }
}

impl Default for MemoryNetwork {
    fn default() -> Self {
        Self::new()
    }
}

impl Links {
    fn is_cut(&self, from: SocketAddr, to: SocketAddr) -> bool {
        self.cuts.contains(&(from, to)) || self.partitions.iter().any(|side| side.contains(&from) != side.contains(&to))
    }
}

impl Transport for MemoryTransport {
    fn address(&self) -> SocketAddr {
        self.address
    }

    fn send(&mut self, to: SocketAddr, datagram: &[u8]) -> io::Result<()> {
        let links = &mut *self.network.lock();
        if !links.is_cut(self.address, to)
            && !links.rng.random_bool(links.loss)
            && let Some(port) = links.ports.get(&to)
        {
            let due = Instant::now() + links.latency;
            let _ = port.try_send(Datagram { due, from: self.address, bytes: datagram.to_vec() });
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
        let (len, from) = (bytes.len().min(buffer.len()), *from);
        buffer[..len].copy_from_slice(&bytes[..len]);
        self.next = None;
        Poll::Ready(Ok((len, from)))
    }

    fn memory_network(&self) -> Option<MemoryNetwork> {
        Some(self.network.clone())
    }
}
