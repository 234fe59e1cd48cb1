//! Keeps idle TCP connections to a few members, whose end shows at once that a member's process was killed.
//!
//! The core says whom to watch, and judges the evidence. In this module, the *watcher* opens a connection, and the
//! *watched* member accepts it.
//!
//! - `watching` decides for the watcher, and `dial` opens its connections.
//! - `watchers` decides for the watched member, and `listen` accepts its connections.
//! - `wire` has the bytes. This file connects all of them to the driver.

mod dial;
mod listen;
#[cfg(test)]
mod tests;
mod watchers;
mod watching;
mod wire;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use gossip_core::Instant;
use gossip_core::raw::Request;
use socket2::{SockRef, TcpKeepalive};
use tokio::net::TcpStream;
use tokio::task::{AbortHandle, JoinSet};

use crate::Driver;
use listen::WatcherConnection;
#[cfg(feature = "tls")]
pub(crate) use listen::admit_if_watcher;
pub(crate) use listen::{PortClosed, TcpPort};
use watchers::Watchers;
use watching::{Action, DialId, DialNews, Ending, Watching};
pub(crate) use wire::WATCH_SERVICE;
use wire::{HELLO_LEN, Ticket, TicketMessage};

/// The idle time after which the kernel checks a connection. This keeps it known to firewalls, and ends it if the
/// other host is gone.
const KEEPALIVE_TIME: Duration = Duration::from_mins(1);

/// The state that the agent's event loop keeps for the idle connections.
#[derive(Debug)]
pub(crate) struct Watch {
    /// `None` if the agent has a transport of the application, beside which it opens no connections.
    watching: Option<Watching>,
    /// `None` if the agent has no TCP port.
    watchers: Option<Watchers<WatcherConnection>>,
    /// The version of the core's members for which `watching` knows whom to watch.
    members_version: Option<u64>,
    dial_tasks: JoinSet<()>,
    dials: BTreeMap<SocketAddr, AbortHandle>,
    /// The tickets to send. They wait only until the driver has handled its batch of datagrams.
    grants: Vec<(SocketAddr, Ticket)>,
    /// The number of incoming connections that gave way to newer ones before they had stated their purpose.
    connections_displaced: u64,
}

/// The ways in which an agent can use TCP.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TcpUse {
    None,
    Dials,
    DialsAndListens,
}

impl Watch {
    /// `new_secret` returns the random numbers from which tickets are made.
    pub(crate) fn new<E>(tcp: TcpUse, mut new_secret: impl FnMut() -> Result<u64, E>) -> Result<Self, E> {
        let watchers = match tcp {
            TcpUse::DialsAndListens => Some(Watchers::new([new_secret()?, new_secret()?])),
            TcpUse::None | TcpUse::Dials => None,
        };
        Ok(Self {
            watching: (tcp != TcpUse::None).then(Watching::default),
            watchers,
            members_version: None,
            dial_tasks: JoinSet::new(),
            dials: BTreeMap::new(),
            grants: Vec::new(),
            connections_displaced: 0,
        })
    }

    /// Handles a live member's service message that begins with [`WATCH_SERVICE`].
    pub(crate) fn receive(&mut self, from: SocketAddr, payload: &[u8]) {
        match (TicketMessage::decode(payload), &mut self.watchers, &mut self.watching) {
            (Some(TicketMessage::Ask), Some(watchers), _) => self.grants.push((from, watchers.issue_ticket(from))),
            (Some(TicketMessage::Grant(ticket)), _, Some(watching)) => watching.handle_ticket(from, ticket),
            _ => {}
        }
    }

    pub(crate) fn counters(&self) -> impl Iterator<Item = (&'static str, u64)> {
        let watching = self.watching.iter().flat_map(Watching::counters);
        let watchers = self.watchers.iter().flat_map(Watchers::counters);
        let displaced = ("connections_displaced", self.connections_displaced);
        watching
            .chain(watchers)
            .chain(self.watchers.as_ref().map(|_| displaced))
    }
}

impl Driver {
    /// Does the work that is due for the idle connections, and returns the next deadline.
    pub(crate) fn serve_watch(&mut self, now: Instant) -> Option<Instant> {
        while let Some((watcher, ticket)) = self.watch.grants.pop() {
            self.post_ticket_message(watcher, TicketMessage::Grant(ticket));
        }

        let Self { watch, node, hook, .. } = self;
        if let Some(watchers) = &mut watch.watchers {
            watchers.retain(|watcher, connection| connection.is_open() && !hook.cuts_off(now, watcher));
        }

        let watching = watch.watching.as_mut()?;
        if watch.members_version.replace(node.version()) != Some(node.version()) {
            let watched: Vec<_> = node.watched().map(|member| (member.addr, member.life())).collect();
            watching.set_watched(now, &watched);
        }
        watching.handle_timeout(now, |member| hook.cuts_off(now, member));

        self.do_watch_actions();
        self.watch.watching.as_ref()?.poll_timeout()
    }

    fn do_watch_actions(&mut self) {
        while let Some(action) = self.watch.watching.as_mut().and_then(Watching::poll_action) {
            match action {
                Action::AskForTicket(member) => self.post_ticket_message(member, TicketMessage::Ask),
                Action::Dial(id, ticket) => {
                    // This frees the tasks that have ended.
                    while self.watch.dial_tasks.try_join_next().is_some() {}
                    let task = dial::run(self.network.agent.clone(), id, ticket);
                    let earlier = self.watch.dials.insert(id.member, self.watch.dial_tasks.spawn(task));
                    earlier.iter().for_each(AbortHandle::abort);
                }
                Action::HangUp(member) => self.watch.dials.remove(&member).iter().for_each(AbortHandle::abort),
                Action::Report { member, life, evidence } => {
                    // This fails only if the node is leaving.
                    let _ = self.request(Request::Evidence { member, life, evidence });
                }
            }
        }
    }

    fn post_ticket_message(&mut self, to: SocketAddr, message: TicketMessage) {
        // A message that the core refuses counts as lost, and the watcher asks again.
        let _ = self.request(Request::PostService { to, payload: message.encode() });
    }

    fn on_dial_news(&mut self, id: DialId, news: DialNews) {
        let now = self.now();
        let is_cut_off = self.hook.cuts_off(now, id.member);
        let news = if is_cut_off {
            DialNews::Ended(Ending::Dismissed)
        } else {
            news
        };
        if let Some(watching) = &mut self.watch.watching {
            watching.handle_news(now, id, news);
            self.do_watch_actions();
        }
    }

    /// Keeps a connection if its hello shows a ticket. Otherwise it is dropped, which says goodbye.
    fn on_watcher_hello(&mut self, hello: [u8; HELLO_LEN], connection: WatcherConnection) {
        if let Some(watchers) = &mut self.watch.watchers
            && let Some((ticket, connection)) = watchers.admit(hello, connection)
        {
            connection.welcome(ticket);
        }
    }
}

/// Prepares a connection to stay idle. It works without this too, so errors are ignored.
fn keep_alive(stream: &TcpStream) {
    let _ = SockRef::from(stream).set_tcp_keepalive(&TcpKeepalive::new().with_time(KEEPALIVE_TIME));
}
