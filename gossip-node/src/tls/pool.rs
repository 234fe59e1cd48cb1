//! The bounded pool of the connections on which an agent sends datagrams.
//!
//! Each peer has a queue and a task of its own, so a peer that stalls delays no other. A new peer never waits for a
//! place either: it takes that of the peer that was used least recently.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::AbortHandle;
use tokio::time::Instant;

use super::endpoint::TlsEndpoint;
use super::outbox::{Outbox, PushError};
use super::{CLOSING_MAX, dial};

/// The time that an agent's last datagrams get after it has ended. They announce that it leaves.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) struct ConnectionPool {
    endpoint: Arc<TlsEndpoint>,
    peers: BTreeMap<SocketAddr, PooledPeer>,
    peers_max: usize,
    /// The evicted peers whose tasks may still run, the oldest first.
    evicted: VecDeque<(SocketAddr, PooledPeer)>,
}

struct PooledPeer {
    outbox: Arc<Outbox>,
    task: AbortHandle,
    used_at: Instant,
}

impl ConnectionPool {
    pub(super) fn new(endpoint: Arc<TlsEndpoint>, peers_max: usize) -> Self {
        Self {
            endpoint,
            peers: BTreeMap::new(),
            peers_max,
            evicted: VecDeque::new(),
        }
    }

    /// Queues a datagram, and opens a connection if there is none. Returns false if the datagram was dropped.
    pub(super) fn send(&mut self, to: SocketAddr, datagram: &[u8]) -> bool {
        if !self.peers.contains_key(&to) {
            self.take_back(to);
        }

        if let Some(peer) = self.peers.get_mut(&to) {
            peer.used_at = Instant::now();
            match peer.outbox.push(datagram) {
                Ok(()) => return true,
                Err(PushError::Full) => return false,
                Err(PushError::Closed) => self.evict(to),
            }
        }

        self.make_room();

        // The datagram is queued first, because a task that finds its outbox empty ends.
        let outbox = Arc::new(Outbox::new(Arc::clone(&self.endpoint)));
        let is_queued = outbox.push(datagram).is_ok();
        let deliver = dial::deliver_datagrams(Arc::clone(&self.endpoint), to, Arc::clone(&outbox));
        let task = self.endpoint.spawn(FLUSH_TIMEOUT, deliver);
        self.peers
            .insert(to, PooledPeer { outbox, task, used_at: Instant::now() });
        is_queued
    }

    /// Returns an evicted peer to the pool if its task still takes datagrams. Otherwise a burst to more peers than the
    /// pool holds would start a handshake for every datagram.
    fn take_back(&mut self, to: SocketAddr) {
        let is_usable = |(address, peer): &(SocketAddr, PooledPeer)| *address == to && !peer.outbox.is_closed();
        if let Some(index) = self.evicted.iter().position(is_usable)
            && let Some((_, peer)) = self.evicted.remove(index)
        {
            self.make_room();
            self.peers.insert(to, peer);
        }
    }

    /// Forgets the peers whose tasks have ended, and evicts another one if the pool is still full.
    fn make_room(&mut self) {
        self.peers.retain(|_, peer| !peer.task.is_finished());
        if self.peers.len() >= self.peers_max
            && let Some((&idlest, _)) = self.peers.iter().min_by_key(|(_, peer)| peer.used_at)
        {
            self.evict(idlest);
            self.endpoint.counters.connections_evicted.add(1);
        }
    }

    /// Takes a peer out of the pool, and lets its task finish. If too many are finishing, the oldest one is aborted.
    fn evict(&mut self, address: SocketAddr) {
        let Some(peer) = self.peers.remove(&address) else {
            return;
        };
        peer.outbox.drain();

        self.evicted.push_back((address, peer));
        self.evicted.retain(|(_, peer)| !peer.task.is_finished());
        if self.evicted.len() > CLOSING_MAX
            && let Some((_, oldest)) = self.evicted.pop_front()
        {
            oldest.task.abort();
        }
    }
}

impl Drop for ConnectionPool {
    fn drop(&mut self) {
        for peer in self.peers.values() {
            peer.outbox.drain();
        }
    }
}
