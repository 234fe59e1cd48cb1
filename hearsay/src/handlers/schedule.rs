//! Decides which entries handlers get, and in what order. It does no IO and reads no clock.

use std::collections::VecDeque;
use std::time::Duration;

use gossip_node::serf::Coalescer;

use super::roster::{Member, Roster};
use crate::event::Event;

#[derive(Debug, Default)]
pub(super) struct Schedule {
    roster: Roster,
    coalescer: Coalescer<Event>,
    /// Number of the last entry that the last member list covers.
    listed_until: u64,
    /// The runner empties this before it gives the next input.
    ready: VecDeque<Event>,
}

impl Schedule {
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

    /// Takes the member list as of the entry `position`.
    pub(super) fn on_members(&mut self, members: Vec<Member>, position: u64) {
        self.listed_until = position;
        self.ready.extend(self.roster.reconcile(members));
    }

    /// Takes members whose joins the handlers are not told.
    pub(super) fn assume(&mut self, members: Vec<Member>) {
        self.roster.reconcile(members);
    }

    /// Takes a change for which the history has no entry.
    pub(super) fn on_member(&mut self, member: &Member) {
        self.ready.extend(self.roster.on_change(member.state_entry()));
    }

    /// Returns the time without entries after which to call [`flush`](Self::flush).
    pub(super) fn flush_after(&self, now_ms: u64) -> Option<Duration> {
        self.coalescer.flush_after(now_ms)
    }

    /// Releases the events that wait for newer ones.
    pub(super) fn flush(&mut self) {
        self.ready.extend(self.coalescer.flush());
    }

    /// Returns the entries with which a new handler begins.
    pub(super) fn joins(&self) -> Vec<Event> {
        self.roster.joins()
    }

    pub(super) fn poll(&mut self) -> Option<Event> {
        self.ready.pop_front()
    }
}
