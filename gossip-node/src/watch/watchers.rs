//! Decides which connections a watched member keeps. It has no IO: a connection is any value, which ends when dropped.

use std::net::SocketAddr;

use siphasher::sip128::SipHasher24;

use super::wire::{HELLO_LEN, Ticket};

/// The maximum number of unused tickets, and that of connections. A member has three watchers, but more while the
/// others do not know each other yet.
pub(super) const WATCHERS_MAX: usize = 64;

/// The members that watch this one.
pub(super) struct Watchers<C> {
    secret: [u64; 2],
    tickets_issued: u64,
    /// The unused ticket of each watcher, the oldest first.
    tickets: Vec<(SocketAddr, Ticket)>,
    /// The connection of each watcher, the oldest first.
    connections: Vec<(SocketAddr, C)>,
    admitted: u64,
    refused: u64,
    evicted: u64,
}

impl<C> Watchers<C> {
    pub(super) const fn new(secret: [u64; 2]) -> Self {
        Self {
            secret,
            tickets_issued: 0,
            tickets: Vec::new(),
            connections: Vec::new(),
            admitted: 0,
            refused: 0,
            evicted: 0,
        }
    }

    /// Returns a watcher's ticket. It stays the same until it is used, because the watcher may get any of the answers.
    pub(super) fn issue_ticket(&mut self, watcher: SocketAddr) -> Ticket {
        if let Some(&(_, ticket)) = self.tickets.iter().find(|(holder, _)| *holder == watcher) {
            return ticket;
        }

        self.tickets_issued += 1;
        let [key0, key1] = self.secret;
        let hash = SipHasher24::new_with_keys(key0, key1).hash(&self.tickets_issued.to_be_bytes());
        let ticket = Ticket(hash.as_bytes());

        if self.tickets.len() >= WATCHERS_MAX {
            self.tickets.remove(0);
            self.evicted += 1;
        }
        self.tickets.push((watcher, ticket));
        ticket
    }

    /// Keeps a connection if its hello shows an unused ticket, in place of the same watcher's earlier connection.
    pub(super) fn admit(&mut self, hello: [u8; HELLO_LEN], connection: C) -> Option<(Ticket, &C)> {
        let Some(index) = self.tickets.iter().position(|(_, ticket)| ticket.hello() == hello) else {
            self.refused += 1;
            return None;
        };
        let (watcher, ticket) = self.tickets.remove(index);

        self.connections.retain(|(other, _)| *other != watcher);
        if self.connections.len() >= WATCHERS_MAX {
            self.connections.remove(0);
            self.evicted += 1;
        }
        self.admitted += 1;
        Some((ticket, &self.connections.push_mut((watcher, connection)).1))
    }

    pub(super) fn retain(&mut self, mut keeps: impl FnMut(SocketAddr, &C) -> bool) {
        self.connections
            .retain(|(watcher, connection)| keeps(*watcher, connection));
    }

    pub(super) const fn counters(&self) -> [(&'static str, u64); 3] {
        [
            ("watchers_admitted", self.admitted),
            ("watchers_refused", self.refused),
            ("watchers_evicted", self.evicted),
        ]
    }
}

impl<C> std::fmt::Debug for Watchers<C> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Watchers").finish_non_exhaustive()
    }
}
