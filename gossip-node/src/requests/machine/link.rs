//! Everything that this agent knows about the requests to and from one member: a *link*.
//!
//! Each end gives its link an id, and each packet names both. A process that has restarted, or that has dropped the
//! link when it took the other for dead, has another id. So a request is accepted only by the one memory that can tell
//! whether it has run before.

use std::net::SocketAddr;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use gossip_core::Instant;

use super::flight::{Flight, backed_off};
use super::incoming::Incoming;
use super::outgoing::Outgoing;
use super::queue::{Piece, SendQueue};
use super::receipts::{ACK_DELAY, Receipts};
use super::wire::{self, Body, CANCEL_LEN, CHUNK_HEADER_LEN, DataWriter, Frame, LinkId, Packet, UNKNOWN_LINK};
use super::{Cause, Shared, Ticket, Transmit, Verdict};

/// The silence after which a link with open requests checks that the member still has its end.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(1);

/// The number of unanswered hellos after which they also go through a third member.
const DIRECT_HELLOS: u32 = 2;

/// A message is not cut into a shorter chunk than this, merely to fill a packet.
const CHUNK_LEN_MIN: usize = 64;

#[derive(Debug)]
pub(super) struct Link {
    member: SocketAddr,
    id: LinkId,
    /// The id that this end takes when the member comes with a new one. It is told to any newcomer, and nothing changes
    /// until a packet uses it. So a delayed hello does no harm.
    next_id: LinkId,
    /// The id of the member's end, once it is known.
    peer: Option<LinkId>,
    /// The number of hellos that have asked for `peer`, and the time for the next one.
    hellos: (u32, Instant),
    last_accepted_at: Option<Instant>,

    pub(super) last_call_id: u64,
    pub(super) outgoing: Outgoing,
    pub(super) incoming: Incoming,
    queue: SendQueue,
    pub(super) flight: Flight<Piece>,
    receipts: Receipts,
}

impl Link {
    pub(super) fn new(now: Instant, member: SocketAddr, round_trip: Duration, shared: &mut Shared) -> Self {
        let id = shared.new_link_id();
        Self {
            member,
            id,
            next_id: shared.new_link_id(),
            peer: None,
            hellos: (0, now),
            last_accepted_at: None,
            last_call_id: 0,
            outgoing: Outgoing::default(),
            incoming: Incoming::new(member, id),
            queue: SendQueue::default(),
            flight: Flight::new(now, round_trip),
            receipts: Receipts::default(),
        }
    }

    pub(super) const fn is_open(&self) -> bool {
        self.peer.is_some()
    }

    /// Begins a call, and returns its id.
    pub(super) fn call(&mut self, token: u64, request: Bytes, deadline: Instant) -> u64 {
        self.last_call_id += 1;
        let id = self.last_call_id;
        self.queue.push(Piece::Request { id, range: 0..request.len() });
        self.outgoing.open(id, token, request, deadline);
        id
    }

    pub(super) fn reply(&mut self, ticket: Ticket, verdict: Verdict, bytes: Bytes, shared: &mut Shared) {
        if self.incoming.awaits_reply(ticket) {
            self.queue.push(Piece::Reply { id: ticket.id, range: 0..bytes.len() });
            self.incoming.begin_reply(ticket.id, verdict, bytes, shared);
        }
    }

    /// Returns true if a packet belongs to this link as it is now.
    pub(super) fn is_addressed_by(&self, packet: &Packet) -> bool {
        packet.to == self.id && self.peer == Some(packet.from)
    }

    pub(super) fn on_packet(&mut self, now: Instant, Packet { from, to, body }: Packet, shared: &mut Shared) {
        if to == self.next_id {
            self.restart(now, Duration::ZERO, shared);
        }
        if to == self.id && self.peer.is_none() {
            self.peer = Some(from);
        }

        match body {
            Body::Data { number, is_urgent, frames } if to == self.id && self.peer == Some(from) => {
                self.on_data(now, (number, is_urgent), frames, shared);
            }
            Body::Data { .. } => self.introduce(now, from, to, shared),
            Body::Hello { .. } if to == UNKNOWN_LINK => self.introduce(now, from, to, shared),
            Body::Hello { denied, quiet } if to == self.id && self.peer == Some(denied) => {
                self.restart(now, quiet, shared);
            }
            Body::Hello { .. } | Body::Closed => {}
        }
    }

    /// Tells the end `to` of the member which id to use in place of `denied`.
    fn introduce(&self, now: Instant, to: LinkId, denied: LinkId, shared: &mut Shared) {
        let is_taken = self.peer.is_some_and(|peer| peer != to);
        let id = if is_taken { self.next_id } else { self.id };
        shared.send_once(self.member, wire::encode_hello(id, to, denied, shared.quiet(now)));
    }

    fn on_data(&mut self, now: Instant, (number, is_urgent): (u64, bool), frames: Vec<Frame>, shared: &mut Shared) {
        self.last_accepted_at = Some(now);
        let mut is_whole = true;

        for frame in frames {
            match frame {
                Frame::Ack { delay, numbers } => self.on_ack(now, delay, &numbers, shared),
                Frame::Chunk(chunk) if chunk.verdict.is_some() => self.outgoing.on_reply_chunk(chunk, shared),
                _ if self.incoming.is_full() => is_whole = false,
                Frame::Cancel(ids) => self.incoming.cancel(ids, shared),
                Frame::Chunk(chunk) => {
                    let id = chunk.id;
                    if self.incoming.on_request_chunk(now, chunk, shared) {
                        self.queue.push(Piece::Reply { id, range: 0..0 });
                    }
                }
            }
        }

        if !is_whole {
            shared.counters.packets_dropped += 1;
        } else if number > 0 {
            self.receipts.on_packet(now, number, is_urgent);
        }
    }

    fn on_ack(&mut self, now: Instant, delay: Duration, numbers: &[Range<u64>], shared: &mut Shared) {
        let mut acked = Vec::new();
        self.flight.on_ack(now, delay, numbers, &mut acked);

        for piece in acked {
            match piece {
                Piece::Request { id, range } if let Some(call) = self.outgoing.unanswered(id) => {
                    call.acked_len += range.len();
                }
                Piece::Reply { id, range } => self.incoming.on_reply_acked(id, range.len(), shared),
                Piece::Request { .. } | Piece::Cancel(_) => {}
            }
        }
    }

    /// Begins the link anew, because the member has lost its end. `quiet` is from the member's hello.
    fn restart(&mut self, now: Instant, quiet: Duration, shared: &mut Shared) {
        self.forget_incoming(shared);
        self.id = std::mem::replace(&mut self.next_id, shared.new_link_id());
        self.peer = None;
        self.hellos = (0, now);
        self.incoming = Incoming::new(self.member, self.id);
        self.queue = SendQueue::default();
        self.flight = Flight::new(now, self.flight.round_trip());
        self.receipts = Receipts::default();

        // The former end cannot have accepted what was sent after it fell quiet. The factor allows for unequal clocks.
        let is_safe = |sent_at: Instant| now.since(sent_at) * 2 < quiet;
        for (id, len) in self.outgoing.restart(is_safe, shared) {
            self.queue.push(Piece::Request { id, range: 0..len });
        }
    }

    fn forget_incoming(&mut self, shared: &mut Shared) {
        self.incoming.cancel(0..u64::MAX, shared);
        shared.quiet_since = shared.quiet_since.max(self.last_accepted_at.unwrap_or(Instant::ZERO));
    }

    /// Ends the link with all its calls. With `has_run_none`, the member has said that it ran none of them.
    pub(super) fn end(mut self, cause: Cause, has_run_none: bool, shared: &mut Shared) {
        self.forget_incoming(shared);
        self.outgoing.fail_all(cause, has_run_none, shared);
    }

    /// Returns the packet which tells the member that none of its open requests has run, if that is true.
    pub(super) fn closing_packet(&self) -> Option<Bytes> {
        let peer = self.peer.filter(|_| self.incoming.is_settled())?;
        Some(wire::encode_closed(self.id, peer))
    }

    /// Returns the time at which to call [`poll_transmit`](Self::poll_transmit) again.
    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        let deadline = self.outgoing.next_deadline();
        let others = if self.is_open() {
            [
                self.receipts.due(),
                self.flight.poll_timeout().or_else(|| self.keep_alive_at()),
                self.flight.next_send_at().filter(|_| self.has_contents()),
            ]
        } else {
            [deadline.map(|_| self.hellos.1), None, None]
        };
        others.into_iter().chain([deadline]).flatten().min()
    }

    fn keep_alive_at(&self) -> Option<Instant> {
        let is_in_use = !self.outgoing.is_empty() || !self.incoming.is_empty();
        let last_contact = self
            .flight
            .last_sent_at()
            .max(self.last_accepted_at.unwrap_or(Instant::ZERO));
        is_in_use.then(|| last_contact + KEEP_ALIVE_INTERVAL)
    }

    fn has_contents(&self) -> bool {
        !self.queue.is_empty() || !self.outgoing.cancelled.as_slice().is_empty()
    }

    /// Serves the timers, and returns the next packet of at most `len_max` bytes.
    pub(super) fn poll_transmit(&mut self, now: Instant, len_max: usize, shared: &mut Shared) -> Option<Transmit> {
        self.outgoing.expire(now, shared);
        let lost_before = self.queue.lost.len();
        self.flight.find_losses(now, &mut self.queue.lost);
        shared.counters.repetitions += (self.queue.lost.len() - lost_before) as u64;
        self.queue.drop_obsolete(|piece| match piece {
            Piece::Request { id, .. } => self.outgoing.unanswered(*id).is_none(),
            Piece::Reply { id, .. } => self.incoming.reply(*id).is_none(),
            Piece::Cancel(_) => false,
        });

        let Some(peer) = self.peer else {
            return self.poll_hello(now, shared);
        };
        let is_probe = self.flight.owes_probe() || self.keep_alive_at().is_some_and(|due| due <= now);
        let may_send = is_probe || (self.has_contents() && self.flight.next_send_at().is_some_and(|due| due <= now));
        if !may_send && self.receipts.due().is_none_or(|due| due > now) {
            return None;
        }

        let mut packet = DataWriter::new(self.id, peer, len_max);
        self.receipts.write(now, &mut packet);
        let bytes = if may_send {
            let contents = self.fill(now, &mut packet);
            let number = self.flight.on_sent(now, contents);
            packet.finish(number, is_probe || self.flight.is_window_full())
        } else {
            packet.finish(0, false)
        };

        let needs_helper = is_probe && self.flight.suggests_broken_link(now);
        Some(Transmit { to: self.member, bytes, needs_helper })
    }

    fn poll_hello(&mut self, now: Instant, shared: &Shared) -> Option<Transmit> {
        let (count, due) = self.hellos;
        if self.outgoing.is_empty() || due > now {
            return None;
        }

        let timeout = backed_off(3 * self.flight.round_trip() + 2 * ACK_DELAY, count);
        self.hellos = (count + 1, now + timeout);
        let bytes = wire::encode_hello(self.id, UNKNOWN_LINK, UNKNOWN_LINK, shared.quiet(now));
        Some(Transmit {
            to: self.member,
            bytes,
            needs_helper: count >= DIRECT_HELLOS,
        })
    }

    /// Fills a packet from the queues, and returns what it holds.
    fn fill(&mut self, now: Instant, packet: &mut DataWriter) -> Vec<Piece> {
        while let Some(ids) = self.outgoing.cancelled.pop() {
            self.queue.lost.push_front(Piece::Cancel(ids));
        }

        let mut contents = Vec::new();
        for queue in self.queue.for_next_packet() {
            while let Some(piece) = queue.front_mut() {
                let (written, is_done) = match piece {
                    Piece::Cancel(_) if packet.room() < CANCEL_LEN => return contents,
                    Piece::Cancel(ids) => {
                        packet.put_cancel(ids);
                        (Some(Piece::Cancel(ids.clone())), true)
                    }
                    Piece::Request { id, range } if let Some(call) = self.outgoing.unanswered(*id) => {
                        let Some(chunk) = cut_chunk(range, packet) else {
                            return contents;
                        };
                        packet.put_chunk((*id, None), &call.request, chunk.clone(), call.deadline.since(now));
                        if chunk.end == call.request.len() {
                            call.sent_at.get_or_insert(now);
                        }
                        (Some(Piece::Request { id: *id, range: chunk }), range.start == range.end)
                    }
                    Piece::Reply { id, range } if let Some(reply) = self.incoming.reply(*id) => {
                        let Some(chunk) = cut_chunk(range, packet) else {
                            return contents;
                        };
                        packet.put_chunk((*id, Some(reply.verdict)), &reply.bytes, chunk.clone(), Duration::ZERO);
                        (Some(Piece::Reply { id: *id, range: chunk }), range.start == range.end)
                    }
                    Piece::Request { .. } | Piece::Reply { .. } => (None, true),
                };

                contents.extend(written);
                if is_done {
                    queue.pop_front();
                }
            }
        }
        contents
    }
}

/// Cuts as much from the start of `rest` as the packet holds. Returns `None` if that is too little.
fn cut_chunk(rest: &mut Range<usize>, packet: &DataWriter) -> Option<Range<usize>> {
    let len = packet.room().checked_sub(CHUNK_HEADER_LEN)?.min(rest.len());
    if len < rest.len().min(CHUNK_LEN_MIN) {
        return None;
    }

    rest.start += len;
    Some(rest.start - len..rest.start)
}
