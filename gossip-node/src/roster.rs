//! Gives applications the members as the agent's history has reported them.
//!
//! `Agent::members_now` lists them without waiting for the agent's task. `Agent::watch_members` begins with the same
//! members, and then follows their changes.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use futures_core::Stream;

use crate::frame::Metadata;
use crate::{Agent, Change, Event, EventKind, Events, Member, State, Tags};

/// A member as its latest entry in the history described it.
#[derive(Debug, Clone)]
pub(crate) struct MemberRecord {
    pub(crate) state: State,
    /// The member's generation, which distinguishes its runs at the same address.
    pub(crate) life: u32,
    /// The version of the member's metadata, or 0 if none have arrived.
    pub(crate) metadata_version: u32,
    /// The encoded name and tags.
    pub(crate) metadata: Arc<[u8]>,
    /// The tags that do not fit into the encoded metadata.
    pub(crate) long_tags: Tags,
}

impl MemberRecord {
    pub(crate) fn member(&self, address: SocketAddr) -> Member {
        let Metadata { name, tags } = Metadata::read(&self.metadata).with_long_tags(self.long_tags.clone());
        Member {
            name: name.unwrap_or_else(|| address.to_string()),
            address,
            state: self.state,
            tags,
            rtt: None,
        }
    }
}

/// An item of a [`MemberWatch`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct MemberChange {
    /// The kind of change.
    pub change: Change,
    /// The member after the change. Its round-trip time is not filled in.
    pub member: Member,
    /// The member's [generation](Agent::generation), which rises with each restart that the cluster notices.
    pub generation: u32,
}

/// The changes of membership, from [`Agent::watch_members`]. The watch is a [`Stream`], and keeps the agent running.
#[derive(Debug)]
pub struct MemberWatch {
    events: Events,
    /// The last change that was queued for each member.
    seen: BTreeMap<SocketAddr, MemberChange>,
    /// The changes that the reader has not taken yet.
    changes: VecDeque<MemberChange>,
}

impl Agent {
    /// Returns the members, sorted by name and then by address, without their round-trip times. It does not wait, and
    /// any thread can call it. A new member appears once it has an entry in the history, usually with its name and
    /// tags.
    #[must_use]
    pub fn members_now(&self) -> Vec<Member> {
        let (records, _) = self.reader.members();
        let mut members: Vec<Member> = records
            .iter()
            .map(|(&address, record)| record.member(address))
            .collect();
        members.sort_by(|a, b| (&a.name, a.address).cmp(&(&b.name, b.address)));
        members
    }

    /// Returns the live member with this name. If there are several, it returns the one of which this agent learned
    /// last. Like [`members_now`](Self::members_now), it does not wait.
    ///
    /// After a crash, a name can return at a new address before the old one is declared dead. Calls that take a name
    /// then fail with [`Error::SeveralMembers`](crate::Error::SeveralMembers), but they also take this member's
    /// address.
    #[must_use]
    pub fn newest_member(&self, name: &str) -> Option<Member> {
        let mut members = self.live_members_newest_first().into_iter().map(|(member, _)| member);
        members.find(|member| member.name == name)
    }

    /// Returns the live members with their generations. This agent comes first, since it knows that it runs. The others
    /// follow in the reverse order of their arrival.
    pub(crate) fn live_members_newest_first(&self) -> Vec<(Member, u32)> {
        let mut records = self.reader.members_with_arrivals();
        records.retain(|(_, record, _)| record.state == State::Alive);
        records.sort_by_key(|&(address, _, arrival)| Reverse((address == self.address(), arrival)));

        let decode = |(address, record, _): (SocketAddr, MemberRecord, _)| (record.member(address), record.life);
        records.into_iter().map(decode).collect()
    }

    /// Returns a watch that follows the members. It begins with a [`Change::Alive`] for each live member, this agent
    /// included. A slow reader may skip changes, but always ends up with the present members.
    #[must_use]
    pub fn watch_members(&self) -> MemberWatch {
        let mut watch = MemberWatch {
            events: self.events(None).without_requests(),
            seen: BTreeMap::new(),
            changes: VecDeque::new(),
        };
        watch.catch_up();
        watch
    }
}

impl MemberWatch {
    /// Waits for the next change. Returns `None` when the agent has ended. Nothing is lost if the wait is cancelled.
    pub async fn next(&mut self) -> Option<MemberChange> {
        std::future::poll_fn(|context| Pin::new(&mut *self).poll_next(context)).await
    }

    /// Skips to the end of the history, and queues the changes that lead from the members in `seen` to the present
    /// ones. Departures come before the changes of live members.
    fn catch_up(&mut self) {
        let records = self.events.skip_to_members();
        let present: BTreeMap<_, _> = records
            .iter()
            .map(|(&address, record)| (address, (record.member(address), record.life)))
            .collect();

        // A member is gone if its address is no longer listed, or now has another name.
        let is_listed = |old: &Member| present.get(&old.address).is_some_and(|(new, _)| new.name == old.name);
        let gone: Vec<_> = self
            .seen
            .values()
            .filter(|old| !is_listed(&old.member))
            .cloned()
            .collect();
        for MemberChange { mut member, generation, .. } in gone {
            if member.state == State::Alive {
                member.state = State::Dead;
                self.queue_change(Change::Dead, member.clone(), generation);
            }
            self.queue_change(Change::Forgotten, member, generation);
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
        for (change, member, generation) in changes {
            self.queue_change(change, member, generation);
        }
    }

    /// Queues the change of membership that an entry of the history reports, if any.
    fn on_event(&mut self, Event { who, sender, what, .. }: Event) {
        // The origin is the member that the entry just read came from or is about. An entry without one is a gap: this
        // reader was too slow, and has missed entries.
        let Some(origin) = sender else {
            return self.catch_up();
        };
        let EventKind::Member { change, address, tags } = what else {
            return;
        };

        let state = match (change, self.seen.get(&address)) {
            (Change::Alive, _) => State::Alive,
            (Change::Dead, _) => State::Dead,
            (Change::Left, _) => State::Left,
            (_, Some(old)) => old.member.state,
            // The member had departed before the watch began.
            (_, None) => return,
        };

        self.queue_change(
            change,
            Member { name: who, address, state, tags, rtt: None },
            origin.generation,
        );
    }

    fn queue_change(&mut self, change: Change, member: Member, generation: u32) {
        let change = MemberChange { change, member, generation };

        if change.change == Change::Forgotten {
            self.seen.remove(&change.member.address);
        } else {
            self.seen.insert(change.member.address, change.clone());
        }
        self.changes.push_back(change);
    }
}

impl Stream for MemberWatch {
    type Item = MemberChange;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<MemberChange>> {
        let this = self.get_mut();
        while this.changes.is_empty() {
            let Some(event) = ready!(Pin::new(&mut this.events).poll_next(context)) else {
                return Poll::Ready(None);
            };
            this.on_event(event);
        }

        Poll::Ready(this.changes.pop_front())
    }
}
