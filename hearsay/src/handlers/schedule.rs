//! Decides which entries of the agent's history the event handlers get, and in what order.
//!
//! It drops changes of membership that the handlers already know, and holds back events that a newer one may replace.
//! It does no IO and reads no clock: the `HandlerRunner` feeds it, and polls it for the entries that are ready.

use std::collections::VecDeque;
use std::time::Duration;

use gossip_node::serf::Coalescer;

use super::roster::{Member, Roster};
use crate::event::Event;

#[derive(Debug, Default)]
pub(super) struct HandlerSchedule {
    /// The members as the handlers know them.
    roster: Roster,
    /// Holds back the events that a newer event of the same name may replace.
    coalescer: Coalescer<Event>,
    /// The number of the last entry that the latest member list reflects. Changes of membership up to this entry are
    /// ignored.
    listed_until: u64,
    /// The entries that are ready for the handlers. The runner empties this queue before it gives the next input.
    ready: VecDeque<Event>,
}

impl HandlerSchedule {
    /// Processes the next entry of the history. Only entries about membership have an address.
    pub(super) fn on_entry(&mut self, event: Event) {
        self.ready.extend(self.coalescer.advance(event.at));
        match (&event.name, event.ltime) {
            _ if event.what == "gap" => self.listed_until = 0,
            _ if event.address.is_some() && event.id <= self.listed_until => {}
            _ if event.address.is_some() => self.ready.extend(self.roster.on_change(event)),
            (Some(name), Some(time)) if event.coalesce => self.coalescer.hold(event.at, name.clone(), time, event),
            _ => self.ready.push_back(event),
        }
    }

    /// Queues the changes that lead to the member list `members`, which reflects the history up to the entry
    /// `position`.
    pub(super) fn on_member_list(&mut self, members: Vec<Member>, position: u64) {
        self.listed_until = position;
        self.ready.extend(self.roster.reconcile(members));
    }

    /// Records members as already known, so that the handlers get no joins for them.
    pub(super) fn assume_known(&mut self, members: Vec<Member>) {
        self.roster.reconcile(members);
    }

    /// Queues a change of a member's state for which the history has no entry.
    pub(super) fn on_member(&mut self, member: &Member) {
        self.ready.extend(self.roster.on_change(member.state_entry()));
    }

    /// Returns how long to wait for another entry before calling [`flush`](Self::flush), or `None` if no event is held
    /// back.
    pub(super) fn flush_after(&self, now_ms: u64) -> Option<Duration> {
        self.coalescer.flush_after(now_ms)
    }

    /// Releases the events that are held back in case a newer one replaces them.
    pub(super) fn flush(&mut self) {
        self.ready.extend(self.coalescer.flush());
    }

    /// Returns the entries with which a new handler begins: a join for each live member.
    pub(super) fn join_entries(&self) -> Vec<Event> {
        self.roster.join_entries()
    }

    /// Takes the next entry that is ready for the handlers.
    pub(super) fn poll(&mut self) -> Option<Event> {
        self.ready.pop_front()
    }
}
