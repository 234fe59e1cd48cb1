//! This agent's open calls to one member.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use gossip_core::Instant;

use super::assembly::Assembly;
use super::ranges::Ranges;
use super::wire::Chunk;
use super::{Cause, Outcome, Output, Progress, Shared};

#[derive(Debug, Default)]
pub(super) struct Outgoing {
    calls: BTreeMap<u64, OpenCall>,
    /// The deadline and the id of each call.
    deadlines: BTreeSet<(Instant, u64)>,
    /// The ids of abandoned calls of which the member has yet to be told.
    pub(super) cancelled: Ranges,
}

#[derive(Debug)]
pub(super) struct OpenCall {
    token: u64,
    pub(super) request: Bytes,
    pub(super) deadline: Instant,
    /// The time at which the last byte was first sent. Before that, the request cannot have run.
    pub(super) sent_at: Option<Instant>,
    pub(super) acked_len: usize,
    reply: Assembly,
}

impl OpenCall {
    const fn progress(&self) -> Progress {
        if self.reply.has_begun() || self.acked_len == self.request.len() {
            Progress::Received
        } else if self.sent_at.is_some() {
            Progress::Sent
        } else {
            Progress::NotRun
        }
    }
}

impl Outgoing {
    pub(super) fn is_empty(&self) -> bool {
        self.calls.is_empty()
    }

    pub(super) fn open(&mut self, id: u64, token: u64, request: Bytes, deadline: Instant) {
        let call = OpenCall {
            token,
            request,
            deadline,
            sent_at: None,
            acked_len: 0,
            reply: Assembly::default(),
        };
        self.calls.insert(id, call);
        self.deadlines.insert((deadline, id));
    }

    /// Returns a call whose request the member may still lack.
    pub(super) fn unanswered(&mut self, id: u64) -> Option<&mut OpenCall> {
        self.calls.get_mut(&id).filter(|call| !call.reply.has_begun())
    }

    pub(super) fn on_reply_chunk(&mut self, chunk: Chunk, shared: &mut Shared) {
        let (id, verdict) = (chunk.id, chunk.verdict.expect("a reply has a verdict"));
        if let Some(reply) = self.calls.get_mut(&id).and_then(|call| call.reply.add(chunk))
            && let Some(call) = self.remove(id)
        {
            let outcome = Outcome::Replied(verdict, reply);
            shared
                .outputs
                .push_back(Output::Finished { token: call.token, outcome });
        }
    }

    fn remove(&mut self, id: u64) -> Option<OpenCall> {
        let call = self.calls.remove(&id)?;
        self.deadlines.remove(&(call.deadline, id));
        Some(call)
    }

    /// Ends a call without a reply, and has the member told so.
    pub(super) fn abandon(&mut self, id: u64, cause: Cause, shared: &mut Shared) {
        if let Some(call) = self.remove(id) {
            self.cancelled.insert(id..id + 1);
            let outcome = Outcome::Failed(cause, call.progress());
            shared
                .outputs
                .push_back(Output::Finished { token: call.token, outcome });
        }
    }

    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.deadlines.first().map(|&(deadline, _)| deadline)
    }

    pub(super) fn expire(&mut self, now: Instant, shared: &mut Shared) {
        while let Some(&(_, id)) = self.deadlines.first().filter(|(deadline, _)| *deadline <= now) {
            self.abandon(id, Cause::Timeout, shared);
        }
    }

    /// Ends all calls. With `has_run_none`, the member has said that it ran none of them.
    pub(super) fn fail_all(self, cause: Cause, has_run_none: bool, shared: &mut Shared) {
        for call in self.calls.into_values() {
            let progress = if has_run_none {
                Progress::NotRun
            } else {
                call.progress()
            };
            let outcome = Outcome::Failed(cause, progress);
            shared
                .outputs
                .push_back(Output::Finished { token: call.token, outcome });
        }
    }

    /// Ends the calls that the member may have run before it lost its link. `is_safe` says whether it cannot have run a
    /// request that was sent at a given time. Returns the id and length of the other calls, which begin anew.
    pub(super) fn restart(&mut self, is_safe: impl Fn(Instant) -> bool, shared: &mut Shared) -> Vec<(u64, usize)> {
        let is_lost = |call: &OpenCall| call.progress() == Progress::Received || !call.sent_at.is_none_or(&is_safe);
        let lost: Vec<u64> = self
            .calls
            .iter()
            .filter(|(_, call)| is_lost(call))
            .map(|(&id, _)| id)
            .collect();
        lost.into_iter()
            .for_each(|id| self.abandon(id, Cause::Restarted, shared));

        self.cancelled = Ranges::default();
        let begin_anew = |(&id, call): (&u64, &mut OpenCall)| {
            (call.sent_at, call.acked_len) = (None, 0);
            (id, call.request.len())
        };
        self.calls.iter_mut().map(begin_anew).collect()
    }
}
