//! The members as the history has shown them: a list that needs no wait, and a watch that begins with it.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use futures_core::Stream;

use crate::frame::Metadata;
use crate::{Agent, Change, Event, EventKind, Events, Member, State, Tags};

/// A member as its last line showed it.
#[derive(Debug, Clone)]
pub(crate) struct Record {
    pub(crate) state: State,
    pub(crate) life: u32,
    /// Version and bytes of its metadata, and the tags that these leave out.
    pub(crate) version: u32,
    pub(crate) metadata: Arc<[u8]>,
    pub(crate) long_tags: Tags,
}

impl Record {
    pub(crate) fn member(&self, address: SocketAddr) -> Member {
        let Metadata { name, tags } = Metadata::read(&self.metadata).with(self.long_tags.clone());
        Member { name: name.unwrap_or_else(|| address.to_string()), address, state: self.state, tags, rtt: None }
    }
}

/// An item of a [`MemberWatch`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct MemberChange {
    /// The change.
    pub change: Change,
    /// The member after it, without a round trip.
    pub member: Member,
    /// Its [generation](Agent::generation).
    pub generation: u32,
}

/// The changes of the members, from [`Agent::watch_members`]. It is a [`Stream`], and keeps the agent running.
#[derive(Debug)]
pub struct MemberWatch {
    events: Events,
    /// The last change that was queued for each member.
    seen: BTreeMap<SocketAddr, MemberChange>,
    changes: VecDeque<MemberChange>,
}

impl Agent {
    /// Returns the members by name, then address, without waiting and without round trips. Any thread can call it.
    /// A new member appears with its line in the history, that is with its name and tags.
    #[must_use]
    pub fn members_now(&self) -> Vec<Member> {
        let (records, _) = self.reader.members();
        let mut members: Vec<Member> = records.iter().map(|(&address, record)| record.member(address)).collect();
        members.sort_by(|a, b| (&a.name, a.address).cmp(&(&b.name, b.address)));
        members
    }

    /// Follows the members. [`Change::Alive`] for each live one comes first, this agent included. A slow reader may
    /// skip changes, but always ends up with the present members.
    #[must_use]
    pub fn watch_members(&self) -> MemberWatch {
        let mut watch = MemberWatch { events: self.events(None), seen: BTreeMap::new(), changes: VecDeque::new() };
        watch.catch_up();
        watch
    }
}

impl MemberWatch {
    /// Waits for the next change. Returns `None` when the agent has ended. Nothing is lost if the wait is cancelled.
    pub async fn next(&mut self) -> Option<MemberChange> {
        std::future::poll_fn(|context| Pin::new(&mut *self).poll_next(context)).await
    }

    /// Queues the changes that lead to the present members: first the ends.
    fn catch_up(&mut self) {
        let records = self.events.skip_to_members();
        let present = |(&address, record): (&SocketAddr, &Record)| (address, (record.member(address), record.life));
        let present: BTreeMap<_, _> = records.iter().map(present).collect();
        let is_listed = |old: &Member| present.get(&old.address).is_some_and(|(new, _)| new.name == old.name);
        let gone: Vec<_> = self.seen.values().filter(|old| !is_listed(&old.member)).cloned().collect();
        for MemberChange { mut member, generation, .. } in gone {
            if member.state == State::Alive {
                member.state = State::Dead;
                self.queue(Change::Dead, member.clone(), generation);
            }
            self.queue(Change::Forgotten, member, generation);
        }
        let mut changes = Vec::new();
        for (member, generation) in present.into_values() {
            let old = self.seen.get(&member.address);
            let change = match (old.map(|old| old.member.state), member.state) {
                (None | Some(State::Dead | State::Left), State::Alive) => Change::Alive,
                (Some(State::Alive | State::Left), State::Dead) => Change::Dead,
                (Some(State::Alive | State::Dead), State::Left) => Change::Left,
                (_, State::Alive) if old.is_some_and(|old| old.generation != generation) => Change::Restarted,
                (_, State::Alive) if old.is_some_and(|old| old.member.tags != member.tags) => Change::Tags,
                _ => continue,
            };
            changes.push((change, member, generation));
        }
        changes.sort_by_key(|(_, member, _)| member.state == State::Alive);
        changes.into_iter().for_each(|(change, member, generation)| self.queue(change, member, generation));
    }

    fn on_line(&mut self, Event { who, what, .. }: Event) {
        let Some(origin) = self.events.origin() else { return self.catch_up() };
        let EventKind::Member { change, address, tags } = what else { return };
        let state = match (change, self.seen.get(&address)) {
            (Change::Alive, _) => State::Alive,
            (Change::Dead, _) => State::Dead,
            (Change::Left, _) => State::Left,
            (_, Some(old)) => old.member.state,
            // It was gone before the watch began.
            (_, None) => return,
        };
        self.queue(change, Member { name: who, address, state, tags, rtt: None }, origin.generation);
    }

    fn queue(&mut self, change: Change, member: Member, generation: u32) {
        let change = MemberChange { change, member, generation };
        let _ = match change.change {
            Change::Forgotten => self.seen.remove(&change.member.address),
            _ => self.seen.insert(change.member.address, change.clone()),
        };
        self.changes.push_back(change);
    }
}

impl Stream for MemberWatch {
    type Item = MemberChange;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<MemberChange>> {
        let this = self.get_mut();
        while this.changes.is_empty() {
            let Some(line) = ready!(Pin::new(&mut this.events).poll_next(context)) else { return Poll::Ready(None) };
            this.on_line(line);
        }
        Poll::Ready(this.changes.pop_front())
    }
}
