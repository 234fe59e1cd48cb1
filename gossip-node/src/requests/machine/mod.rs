//! Carries requests and their replies between agents. It does no IO, and treats both as bytes.
//!
//! Each member has a `link` of its own, with its own queue, window and timers, so trouble at one member affects no
//! other. A request that has arrived takes no room in that window, so handlers may call other members.
//!
//! A link has `outgoing` calls and `incoming` requests. Their bytes wait in the `queue`, travel as chunks (`wire`),
//! are followed by `flight`, acknowledged by `receipts`, and put together by `assembly`. The `budget` refuses overload.

mod assembly;
mod budget;
mod flight;
mod incoming;
mod link;
mod outgoing;
mod queue;
mod ranges;
mod receipts;
#[cfg(test)]
mod tests;
mod wire;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use gossip_core::Instant;

use budget::Budget;
use link::Link;
pub(crate) use wire::REQUESTS_SERVICE;
use wire::{Body, LinkId, Packet};

/// The longest request or reply: a payload of 1 MiB, and what the driver puts before it.
const MESSAGE_MAX: usize = (1 << 20) + (1 << 10);

/// The longest packet to the agent itself, which passes no network.
const LOCAL_PACKET_MAX: usize = u16::MAX as usize;

/// What a reply says about its request. The discriminant is its frame on the wire.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// The bytes are the handler's response.
    Response = 3,
    /// The bytes are the handler's error.
    Refused = 4,
    /// A handler has taken the request and given no response. The bytes say why.
    Unfinished = 5,
    /// No handler has seen the request. The bytes say why.
    NotRun = 6,
    /// No handler has seen the request, and there may be room for it later.
    Overloaded = 7,
}

impl Verdict {
    const ALL: [Self; 5] = [
        Self::Response,
        Self::Refused,
        Self::Unfinished,
        Self::NotRun,
        Self::Overloaded,
    ];
}

/// The end of a call.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Replied(Verdict, Bytes),
    Failed(Cause, Progress),
}

/// The reason why a call has no reply.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cause {
    Timeout,
    Cancelled,
    Dead,
    Left,
    /// The member has restarted, or has dropped the link because it took this agent for dead.
    Restarted,
    /// The member is an agent of a release without these requests.
    OldAgent,
    /// The member is built on `gossip-core` alone.
    CoreOnly,
}

/// How far the request of a failed call has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Progress {
    NotRun,
    /// It may have arrived.
    Sent,
    Received,
}

/// Stands for a request that has arrived. Each ticket must be passed to [`Machine::reply`] exactly once.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Ticket {
    pub(crate) caller: SocketAddr,
    link: LinkId,
    id: u64,
    len: usize,
}

#[derive(Debug)]
pub(crate) enum Output {
    /// A call of this agent has ended.
    Finished { token: u64, outcome: Outcome },
    /// A request has arrived. Its caller waits until about `deadline`.
    Arrived {
        ticket: Ticket,
        request: Bytes,
        deadline: Instant,
    },
    /// The caller of a request that has arrived no longer waits.
    Withdrawn(Ticket),
}

#[derive(Debug)]
pub(crate) struct Transmit {
    pub(crate) to: SocketAddr,
    pub(crate) bytes: Bytes,
    /// True if a copy should go through a third member.
    pub(crate) needs_helper: bool,
}

#[derive(Debug, Default, Clone, Copy)]
pub(crate) struct Counters {
    /// Requests that were refused for lack of memory.
    pub(crate) overloads: u64,
    /// Chunks and cancellations that seemed lost.
    pub(crate) repetitions: u64,
    /// Packets that were malformed, or beyond a limit.
    pub(crate) packets_dropped: u64,
}

/// What all links share.
#[derive(Debug)]
struct Shared {
    outputs: VecDeque<Output>,
    /// Packets that are not repeated, and belong to no window.
    single_packets: VecDeque<Transmit>,
    budget: Budget,
    counters: Counters,
    last_link_id: LinkId,
    /// Since this time, no link that is gone has accepted a packet. That includes the links of earlier processes.
    quiet_since: Instant,
}

impl Shared {
    const fn new_link_id(&mut self) -> LinkId {
        self.last_link_id += 1;
        self.last_link_id
    }

    fn quiet(&self, now: Instant) -> Duration {
        now.since(self.quiet_since)
    }

    fn send_once(&mut self, to: SocketAddr, bytes: Bytes) {
        self.single_packets
            .push_back(Transmit { to, bytes, needs_helper: false });
    }
}

/// A link with its place in the machine's schedule.
#[derive(Debug)]
struct ScheduledLink {
    link: Link,
    is_ready: bool,
    /// Its entry among the timers, which may be earlier than necessary.
    timer: Option<Instant>,
}

/// The requests of one agent.
#[derive(Debug)]
pub(crate) struct Machine {
    local: SocketAddr,
    links: BTreeMap<SocketAddr, ScheduledLink>,
    /// The members whose links may have a packet to send. They take turns.
    ready: VecDeque<SocketAddr>,
    timers: BTreeSet<(Instant, SocketAddr)>,
    shared: Shared,
}

impl Machine {
    /// `random` must differ from that of every earlier process at this address.
    pub(crate) fn new(now: Instant, local: SocketAddr, random: u64) -> Self {
        let shared = Shared {
            outputs: VecDeque::new(),
            single_packets: VecDeque::new(),
            budget: Budget::default(),
            counters: Counters::default(),
            // The ids count upwards from here, and must not overflow.
            last_link_id: random >> 1,
            quiet_since: now,
        };
        Self {
            local,
            links: BTreeMap::new(),
            ready: VecDeque::new(),
            timers: BTreeSet::new(),
            shared,
        }
    }

    pub(crate) const fn counters(&self) -> Counters {
        self.shared.counters
    }

    /// Makes a link to a live member, unless there is one. `round_trip` is a guess. Returns true if the link is new.
    pub(crate) fn ensure_link(&mut self, now: Instant, to: SocketAddr, round_trip: impl FnOnce() -> Duration) -> bool {
        let is_new = !self.links.contains_key(&to);
        if is_new {
            let link = Link::new(now, to, round_trip(), &mut self.shared);
            self.links
                .insert(to, ScheduledLink { link, is_ready: false, timer: None });
        }
        is_new
    }

    pub(crate) fn has_link(&self, member: SocketAddr) -> bool {
        self.links.contains_key(&member)
    }

    /// Returns true if there is a link to this member, which the member has not answered yet.
    pub(crate) fn is_opening(&self, member: SocketAddr) -> bool {
        self.links.get(&member).is_some_and(|entry| !entry.link.is_open())
    }

    /// Returns the link to a member, and has it polled soon.
    fn touch(&mut self, member: SocketAddr) -> Option<(&mut Link, &mut Shared)> {
        let entry = self.links.get_mut(&member)?;
        if !std::mem::replace(&mut entry.is_ready, true) {
            self.ready.push_back(member);
        }
        Some((&mut entry.link, &mut self.shared))
    }

    /// Begins a call to a member that has a link. The request is not empty. The call ends with one `Finished`, which
    /// repeats `token`. Until then, the returned id cancels it.
    pub(crate) fn call(&mut self, to: SocketAddr, token: u64, request: Bytes, deadline: Instant) -> u64 {
        let (link, _) = self.touch(to).expect("the driver has ensured the link");
        link.call(token, request, deadline)
    }

    pub(crate) fn cancel(&mut self, to: SocketAddr, id: u64) {
        if let Some((link, shared)) = self.touch(to) {
            link.outgoing.abandon(id, Cause::Cancelled, shared);
        }
    }

    /// Ends a request that has arrived. The reply is repeated until the caller has it, or no longer waits.
    pub(crate) fn reply(&mut self, ticket: Ticket, verdict: Verdict, bytes: Bytes) {
        self.shared.budget.release(ticket.caller, ticket.len);
        if let Some((link, shared)) = self.touch(ticket.caller) {
            link.reply(ticket, verdict, bytes, shared);
        }
    }

    /// Takes a packet from a member that has a link.
    pub(crate) fn on_packet(&mut self, now: Instant, from: SocketAddr, bytes: Bytes) {
        let Some((link, shared)) = self.touch(from) else { return };
        match Packet::decode(bytes) {
            Some(packet @ Packet { body: Body::Closed, .. }) if link.is_addressed_by(&packet) => {
                self.remove_link(from, Cause::Left, true);
            }
            Some(packet) => link.on_packet(now, packet, shared),
            None => shared.counters.packets_dropped += 1,
        }
    }

    /// Has the link ask at once whether the member's process is still the same.
    pub(crate) fn on_restart(&mut self, member: SocketAddr) {
        if let Some((link, _)) = self.touch(member) {
            link.flight.ask_for_probe();
        }
    }

    /// Ends all requests to and from a member.
    pub(crate) fn drop_link(&mut self, member: SocketAddr, cause: Cause) {
        self.remove_link(member, cause, false);
    }

    fn remove_link(&mut self, member: SocketAddr, cause: Cause, has_run_none: bool) {
        if let Some(ScheduledLink { link, timer, .. }) = self.links.remove(&member) {
            if let Some(timer) = timer {
                self.timers.remove(&(timer, member));
            }
            link.end(cause, has_run_none, &mut self.shared);
        }
    }

    /// Returns the members that lack the reply to a request which may have run.
    pub(crate) fn unsettled_callers(&self) -> impl Iterator<Item = SocketAddr> {
        let unsettled = self.links.iter().filter(|(_, entry)| !entry.link.incoming.is_settled());
        unsettled.map(|(&member, _)| member)
    }

    /// Tells the members that their open requests have not run, where that is true. The agent must run none afterwards.
    pub(crate) fn close(&mut self) {
        for (&member, entry) in &self.links {
            // Nobody waits for an acknowledgement. If both copies are lost, a caller learns less, but nothing wrong.
            for packet in [entry.link.closing_packet(), entry.link.closing_packet()]
                .into_iter()
                .flatten()
            {
                self.shared.send_once(member, packet);
            }
        }
    }

    /// Serves the timers, and returns the next packet, of at most `len_max` bytes.
    pub(crate) fn poll_transmit(&mut self, now: Instant, len_max: usize) -> Option<Transmit> {
        while let Some(&(_, member)) = self.timers.first().filter(|(due, _)| *due <= now) {
            self.timers.pop_first();
            self.links.entry(member).and_modify(|entry| entry.timer = None);
            self.touch(member);
        }
        if let Some(packet) = self.shared.single_packets.pop_front() {
            return Some(packet);
        }

        while let Some(member) = self.ready.pop_front() {
            let Some(entry) = self.links.get_mut(&member) else {
                continue;
            };
            let len_max = if member == self.local {
                LOCAL_PACKET_MAX
            } else {
                len_max
            };
            if let Some(packet) = entry.link.poll_transmit(now, len_max, &mut self.shared) {
                self.ready.push_back(member);
                return Some(packet);
            }

            entry.is_ready = false;
            // A timer is only ever moved forward. One that fires in vain costs less than moving it for each packet.
            if let Some(due) = entry
                .link
                .poll_timeout()
                .filter(|&due| entry.timer.is_none_or(|set| due < set))
            {
                if let Some(set) = entry.timer.replace(due) {
                    self.timers.remove(&(set, member));
                }
                self.timers.insert((due, member));
            }
        }
        None
    }

    /// Returns the time at which to call `poll_transmit` again, after that has returned `None`.
    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.timers.first().map(|&(due, _)| due)
    }

    pub(crate) fn has_outputs(&self) -> bool {
        !self.shared.outputs.is_empty()
    }

    pub(crate) fn poll_output(&mut self) -> Option<Output> {
        self.shared.outputs.pop_front()
    }
}
