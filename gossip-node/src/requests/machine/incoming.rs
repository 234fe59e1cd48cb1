//! The requests that one member has sent to this agent on one link.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::ops::Range;

use bytes::Bytes;
use gossip_core::Instant;

use super::assembly::Assembly;
use super::ranges::Ranges;
use super::wire::{Chunk, LinkId};
use super::{Output, Shared, Ticket, Verdict};

/// The most open requests, and the most holes among their ids. Only a faulty member gets near it, since the budget
/// refuses requests much sooner.
const RECORDS_MAX: usize = 1 << 18;

#[derive(Debug)]
pub(super) struct Incoming {
    caller: SocketAddr,
    link: LinkId,
    /// The ids of all requests that have begun to arrive or were cancelled. This is why none runs twice.
    seen: Ranges,
    open: BTreeMap<u64, Stage>,
}

#[derive(Debug)]
enum Stage {
    Arriving {
        assembly: Assembly,
        len: usize,
    },
    /// The driver has the request, and with its ticket the duty to release its memory.
    Handling {
        len: usize,
    },
    Replying(Reply),
}

#[derive(Debug)]
pub(super) struct Reply {
    pub(super) verdict: Verdict,
    pub(super) bytes: Bytes,
    acked_len: usize,
}

impl Incoming {
    pub(super) fn new(caller: SocketAddr, link: LinkId) -> Self {
        Self {
            caller,
            link,
            seen: Ranges::default(),
            open: BTreeMap::new(),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.open.is_empty()
    }

    pub(super) fn is_full(&self) -> bool {
        self.open.len().max(self.seen.as_slice().len()) >= RECORDS_MAX
    }

    /// Returns true if the caller has the reply to each request that may have run.
    pub(super) fn is_settled(&self) -> bool {
        self.open.values().all(|stage| match stage {
            Stage::Arriving { .. } => true,
            Stage::Handling { .. } => false,
            Stage::Replying(reply) => matches!(reply.verdict, Verdict::NotRun | Verdict::Overloaded),
        })
    }

    /// Stores a chunk. Returns true if its request is new and refused, so that an empty reply has to be sent.
    pub(super) fn on_request_chunk(&mut self, now: Instant, chunk: Chunk, shared: &mut Shared) -> bool {
        let (id, len) = (chunk.id, chunk.whole_len);
        if !self.seen.contains(id) {
            self.seen.insert(id..id + 1);
            if !shared.budget.admits(self.caller, len) {
                shared.counters.overloads += 1;
                self.begin_reply(id, Verdict::Overloaded, Bytes::new(), shared);
                return true;
            }
            shared.budget.charge(self.caller, len);
            self.open
                .insert(id, Stage::Arriving { assembly: Assembly::default(), len });
        }

        let deadline = now + chunk.time_left;
        if let Some(stage) = self.open.get_mut(&id)
            && let Stage::Arriving { assembly, .. } = stage
            && let Some(request) = assembly.add(chunk)
        {
            *stage = Stage::Handling { len };
            let ticket = self.ticket(id, len);
            shared.outputs.push_back(Output::Arrived { ticket, request, deadline });
        }
        false
    }

    const fn ticket(&self, id: u64, len: usize) -> Ticket {
        Ticket { caller: self.caller, link: self.link, id, len }
    }

    /// Returns true if the caller still waits for the reply to this request.
    pub(super) fn awaits_reply(&self, ticket: Ticket) -> bool {
        ticket.link == self.link && matches!(self.open.get(&ticket.id), Some(Stage::Handling { .. }))
    }

    pub(super) fn begin_reply(&mut self, id: u64, verdict: Verdict, bytes: Bytes, shared: &mut Shared) {
        shared.budget.charge(self.caller, bytes.len());
        self.open
            .insert(id, Stage::Replying(Reply { verdict, bytes, acked_len: 0 }));
    }

    /// Returns a reply that the caller may still lack.
    pub(super) fn reply(&self, id: u64) -> Option<&Reply> {
        match self.open.get(&id)? {
            Stage::Replying(reply) => Some(reply),
            Stage::Arriving { .. } | Stage::Handling { .. } => None,
        }
    }

    pub(super) fn on_reply_acked(&mut self, id: u64, len: usize, shared: &mut Shared) {
        if let Some(Stage::Replying(reply)) = self.open.get_mut(&id) {
            reply.acked_len += len;
            if reply.acked_len == reply.bytes.len() {
                shared.budget.release(self.caller, reply.bytes.len());
                self.open.remove(&id);
            }
        }
    }

    /// Forgets the requests with these ids, and never accepts them later.
    pub(super) fn cancel(&mut self, ids: Range<u64>, shared: &mut Shared) {
        self.seen.insert(ids.clone());
        while let Some((&id, _)) = self.open.range(ids.clone()).next() {
            match self.open.remove(&id).expect("it was there a moment ago") {
                Stage::Arriving { len, .. } => shared.budget.release(self.caller, len),
                Stage::Handling { len } => shared.outputs.push_back(Output::Withdrawn(self.ticket(id, len))),
                Stage::Replying(reply) => shared.budget.release(self.caller, reply.bytes.len()),
            }
        }
    }
}
