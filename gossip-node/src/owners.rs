//! Tells which members own a key, by rendezvous hashing over the live members, and lets a member give up its keys.
//!
//! A *candidate* is a member that can own keys: it is alive, has the wanted tags, and is not draining. The hash itself
//! is in [`gossip_core::rendezvous`].

use std::cmp::Reverse;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;

use futures_core::Stream;
use gossip_core::rendezvous::{KeyHash, MemberHash};
use tokio::time::Instant;

use crate::{Agent, Driver, Error, Events, Member, Tags};

/// The tag of a member that is [draining](Agent::drain), and so owns no key. Its value does not matter.
pub const DRAINING_TAG: &str = "hearsay/draining";

/// The value that [`Agent::drain`] gives the tag.
pub(crate) const DRAINING_VALUE: &str = "true";

/// The owners of all keys at one moment, as this agent sees the cluster. Clones are cheap.
///
/// Members that see the same live members agree on every owner. They disagree for a moment after each change, and
/// **during a partition each side has an owner for every key, so ownership is no lock.**
#[derive(Debug, Clone)]
pub struct Owners {
    /// The members that can own keys, sorted by name. No two have the same name.
    candidates: Arc<[Candidate]>,
    local: SocketAddr,
}

#[derive(Debug)]
struct Candidate {
    member: Member,
    generation: u32,
    hash: MemberHash,
}

impl Owners {
    /// Returns the owner of a key, or `None` if no member can own keys.
    #[must_use]
    pub fn owner(&self, key: impl AsRef<[u8]>) -> Option<&Member> {
        let key = KeyHash::new(key.as_ref());
        let best = self
            .candidates
            .iter()
            .min_by_key(|candidate| Reverse(key.weight(candidate.hash)));
        best.map(|candidate| &candidate.member)
    }

    /// Returns the first `count` owners of a key, for its replicas. Each one becomes the owner if those before it are
    /// gone. There are fewer if fewer members can own keys.
    #[must_use]
    pub fn first(&self, key: impl AsRef<[u8]>, count: usize) -> Vec<&Member> {
        let key = KeyHash::new(key.as_ref());
        let mut ranked: Vec<&Candidate> = self.candidates.iter().collect();
        ranked.sort_by_key(|candidate| Reverse(key.weight(candidate.hash)));

        let best = ranked.into_iter().take(count);
        best.map(|candidate| &candidate.member).collect()
    }

    /// Returns true if this agent is the owner of a key.
    #[must_use]
    pub fn is_local(&self, key: impl AsRef<[u8]>) -> bool {
        self.owner(key).is_some_and(|owner| owner.address == self.local)
    }

    /// Returns all members that can own keys, sorted by name.
    pub fn members(&self) -> impl ExactSizeIterator<Item = &Member> {
        self.candidates.iter().map(|candidate| &candidate.member)
    }

    /// Returns the processes that can own keys. A member that has restarted counts as another one, since it has lost
    /// what it held in memory.
    fn processes(&self) -> impl Iterator<Item = (&str, SocketAddr, u32)> {
        self.candidates
            .iter()
            .map(|candidate| (&*candidate.member.name, candidate.member.address, candidate.generation))
    }
}

/// Follows the [`Owners`], from [`Agent::watch_owners`]. The watch is a [`Stream`], and keeps the agent running. A
/// clone begins anew with the present owners.
#[derive(Debug)]
pub struct OwnerWatch {
    agent: Agent,
    /// The tags that a member needs in order to own keys.
    tags: Tags,
    /// A reader of the history, which serves only to wake the watch.
    events: Events,
    /// The latest owners, with the version of the member list from which they were computed.
    latest: Mutex<Option<(u64, Owners)>>,
    /// The owners that the stream has returned last.
    reported: Option<Owners>,
}

impl Agent {
    /// Returns a watch that tells which live member owns a key. When a member joins or leaves, only its own keys move.
    /// For keys with state that should move with them, use [`serve_shards`](Self::serve_shards) instead.
    ///
    /// A member's keys follow from its name, so it gets the same ones after a restart at another address. Members
    /// that are built on `gossip-core` alone own keys too, unless you select the owners by a tag.
    ///
    /// At an agent that has seeds or former members, no key has an owner until the agent has caught up with its
    /// cluster. The watch starts that, and [`wait_until_synced`](Self::wait_until_synced) waits for it. From then on
    /// the agent keeps its keys, even if it loses all other members.
    ///
    /// ```no_run
    /// # async fn example(agent: gossip_node::Agent) {
    /// let mut watch = agent.watch_owners().with_tag("role", "cache");
    /// println!("{:?}", watch.current().owner("user:42"));
    ///
    /// while let Some(owners) = watch.next().await {
    ///     println!("this member runs the nightly report: {}", owners.is_local("nightly-report"));
    /// }
    /// # }
    /// ```
    #[must_use]
    pub fn watch_owners(&self) -> OwnerWatch {
        OwnerWatch::new(self.clone(), Tags::new())
    }

    /// Gives up this agent's keys, and waits until every live member knows that. The agent stays a member.
    ///
    /// It also waits until the states of its [`Shards`](crate::Shards) are at their new owners. Data that you keep for
    /// keys of [`watch_owners`](Self::watch_owners) are yours to hand over.
    ///
    /// This sets the tag [`DRAINING_TAG`], which stays until [`undrain`](Self::undrain) or a restart.
    ///
    /// # Errors
    /// Fails without draining if the agent has not joined, or if all other members are dead. The other errors of
    /// [`wait_until_seen`](Self::wait_until_seen) come after the tag is set, and so does
    /// [`Error::ShardsNotHandedOver`].
    pub async fn drain(&self, timeout: Duration) -> Result<(), Error> {
        let began_at = Instant::now();
        self.with(Driver::check_can_be_seen).await??;
        self.change_tags(vec![(DRAINING_TAG.to_owned(), Some(DRAINING_VALUE.to_owned()))])
            .await?;
        self.wait_until_seen(timeout).await?;
        self.shard_sets
            .wait_until_drained(timeout.saturating_sub(began_at.elapsed()))
            .await
    }

    /// Takes this agent's keys back, and waits until every live member knows that.
    ///
    /// An agent that starts with the tag [`DRAINING_TAG`] owns nothing before this call, and so has time to get ready.
    ///
    /// # Errors
    /// The same as for [`drain`](Self::drain).
    pub async fn undrain(&self, timeout: Duration) -> Result<(), Error> {
        self.with(Driver::check_can_be_seen).await??;
        self.change_tags(vec![(DRAINING_TAG.to_owned(), None)]).await?;
        self.wait_until_seen(timeout).await.map(drop)
    }
}

impl OwnerWatch {
    fn new(agent: Agent, tags: Tags) -> Self {
        agent.reader.on_owner_watch();

        let from_now_on = None;
        Self {
            events: agent.events(from_now_on).without_requests(),
            agent,
            tags,
            latest: Mutex::new(None),
            reported: None,
        }
    }

    /// Lets only the members with this tag own keys. With several tags, a member needs all of them.
    #[must_use]
    pub fn with_tag(mut self, key: impl Into<String>, value: impl Into<String>) -> Self {
        self.tags.insert(key.into(), value.into());
        Self::new(self.agent, self.tags)
    }

    /// Returns the present owners. It does not wait, and is cheap enough to call for each key.
    #[must_use]
    pub fn current(&self) -> Owners {
        let mut latest = self.latest.lock().unwrap_or_else(PoisonError::into_inner);

        // The version is read first. If the members change in between, the next call then computes the owners again.
        let version = self.agent.reader.members_version();
        match &*latest {
            Some((computed_at, owners)) if *computed_at == version => owners.clone(),
            _ => latest.insert((version, self.compute())).1.clone(),
        }
    }

    /// Returns the present owners at the first call. Later calls wait until keys have moved or an owner has restarted.
    /// A slow reader skips steps. Returns `None` when the agent has ended. Nothing is lost if the wait is cancelled.
    pub async fn next(&mut self) -> Option<Owners> {
        std::future::poll_fn(|context| Pin::new(&mut *self).poll_next(context)).await
    }

    fn compute(&self) -> Owners {
        let can_own = |member: &Member| {
            let has_wanted_tags = self.tags.iter().all(|(key, value)| member.tags.get(key) == Some(value));
            has_wanted_tags && !member.tags.contains_key(DRAINING_TAG)
        };

        // Owners that are computed from a part of the members would be wrong.
        let knows_members = !self.agent.reader.lacks_members();
        let mut members = self.agent.live_members_newest_first();
        members.retain(|(member, _)| knows_members && can_own(member));
        // The sort is stable, so the newest of several members with one name comes first, and stays.
        members.sort_by(|(a, _), (b, _)| a.name.cmp(&b.name));
        members.dedup_by(|(later, _), (first, _)| later.name == first.name);

        let candidates = members.into_iter().map(|(member, generation)| Candidate {
            hash: MemberHash::new(&member.name),
            member,
            generation,
        });
        Owners {
            candidates: candidates.collect(),
            local: self.agent.address(),
        }
    }
}

impl Clone for OwnerWatch {
    fn clone(&self) -> Self {
        Self::new(self.agent.clone(), self.tags.clone())
    }
}

impl Stream for OwnerWatch {
    type Item = Owners;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Owners>> {
        let this = self.get_mut();

        // Every change of the owners wakes the history's readers. The wait begins first, so that it misses none.
        let has_ended = loop {
            this.events.skip_to_end();
            match Pin::new(&mut this.events).poll_next(context) {
                Poll::Ready(Some(_)) => {}
                polled => break polled.is_ready(),
            }
        };

        let present = this.current();
        let is_reported = this.reported.as_ref().is_some_and(|reported| {
            Arc::ptr_eq(&reported.candidates, &present.candidates) || reported.processes().eq(present.processes())
        });
        this.reported = Some(present.clone());

        match (is_reported, has_ended) {
            (false, _) => Poll::Ready(Some(present)),
            (true, true) => Poll::Ready(None),
            (true, false) => Poll::Pending,
        }
    }
}
