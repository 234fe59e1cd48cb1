//! Replicates *state*: the keys and values that each member owns, and that all members can read. Only that member, the
//! *owner*, writes them, and the others hold *replicas*.
//!
//! This file and `watch` connect applications and the driver to the `replicator`, a state machine that makes all
//! decisions.
//!
//! A reader never goes back to an older state, with three exceptions. It can briefly get one from a member that is
//! behind if the reader has restarted, if it had forgotten the dead owner, or if nobody noticed the owner's restart.

mod fetch;
mod lag;
mod log;
mod naming;
mod own;
mod pins;
mod queue;
mod replicator;
mod store;
#[cfg(test)]
mod tests;
mod watch;
mod wire;

use std::net::SocketAddr;
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use gossip_core::raw::Request;
use gossip_core::{CommandError, Event, Instant};
use serde::{Deserialize, Serialize};

use crate::warnings::Diagnosis;
use crate::{Agent, Config, Driver, Error, Target};
use fetch::StateOffer;
use log::StateLogEntries;
use naming::NameWaits;
pub(crate) use own::StateUpdates;
use replicator::{NodeView, ReplicationLimits, Replicator};
use watch::StateWatchers;
pub use watch::{StateChange, StateWatch};
pub(crate) use wire::{StateHead, put_head, read_head};

/// The first byte of the service messages about state. Lower values belong to the module `calls`.
pub(crate) const STATE_SERVICE: u8 = 4;

/// The default of `state_max`, which limits the bytes of this agent's own keys and values.
const STATE_MAX_DEFAULT: usize = 64 << 10;
/// The greatest allowed value of `state_max`.
pub(crate) const OWN_STATE_BYTES_MAX: usize = 1 << 20;
/// The default of `state_memory`, which limits the memory for the state of all other members.
const STATE_MEMORY_DEFAULT: usize = 64 << 20;

/// The lag at which a warning is logged.
const LAG_WARNING_THRESHOLD: Duration = Duration::from_secs(30);

/// A key of a member, with its value.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct StateEntry {
    /// The name of the owner, or its address if it has no name.
    pub who: String,
    /// The address of the owner.
    pub address: SocketAddr,
    /// The key.
    pub key: String,
    /// The key's value.
    pub value: Bytes,
    /// True if the owner is dead or has left. Such entries appear only with
    /// [`keep_departed_state`](Config::keep_departed_state).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub departed: bool,
}

/// A member whose newest known state has not reached this agent yet.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct StateLag {
    /// The name of the owner, or its address if it has no name.
    pub who: String,
    /// The address of the owner.
    pub address: SocketAddr,
    /// The time since this agent heard of the first change that it lacks.
    pub lag: Duration,
}

/// The result of [`Agent::state`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct StateList {
    /// The entries, sorted by owner and then by key.
    pub entries: Vec<StateEntry>,
    /// Live members whose entries are left out, because [`state_memory`](Config::state_memory) has no room for them.
    pub missing: Vec<String>,
}

/// The state of one member at one time.
#[derive(Debug)]
struct StateSnapshot {
    who: String,
    address: SocketAddr,
    departed: bool,
    /// The member's entries, or `None` if they did not fit into `state_memory`.
    entries: Option<Arc<StateLogEntries>>,
}

impl StateSnapshot {
    /// Returns the keys that begin with `prefix`, with their values. Deleted keys are left out.
    fn with_prefix<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = (&'a str, &'a Bytes)> {
        let range = (Bound::Included(prefix), Bound::Unbounded);
        let entries = self
            .entries
            .iter()
            .flat_map(move |entries| entries.range::<str, _>(range));
        let chosen = entries.take_while(move |(key, _)| key.starts_with(prefix));
        chosen.filter_map(|(key, entry)| Some((&**key, entry.value.as_ref()?)))
    }

    fn get(&self, key: &str) -> Option<&Bytes> {
        self.entries.as_ref()?.get(key)?.value.as_ref()
    }
}

/// Everything that the driver keeps for replicating state and for showing it to readers.
#[derive(Debug)]
pub(crate) struct Replication {
    replicator: Replicator,
    watchers: StateWatchers,
    name_waits: NameWaits,
    /// The number of states that had been refused for lack of memory at the last warning.
    refused_at_last_warning: u64,
}

impl Replication {
    pub(crate) fn new(config: &Config, unix_ms: u64, seed: u64) -> Result<Self, Error> {
        let limits = ReplicationLimits {
            own_bytes_max: config.state_max.unwrap_or(STATE_MAX_DEFAULT),
            others_memory_max: config.state_memory.unwrap_or(STATE_MEMORY_DEFAULT),
            keeps_departed: config.keep_departed_state,
        };
        if limits.own_bytes_max > OWN_STATE_BYTES_MAX {
            return Err(Error::config(
                "state_max",
                format!("all members store this state: at most {OWN_STATE_BYTES_MAX} bytes"),
            ));
        }

        // The replicator takes the Unix time in nanoseconds.
        let replicator = Replicator::new(limits, unix_ms.saturating_mul(1_000_000), seed);
        Ok(Self {
            replicator,
            watchers: StateWatchers::default(),
            name_waits: NameWaits::default(),
            refused_at_last_warning: 0,
        })
    }

    /// Merges the initial state from the configuration with the one from the program, and checks it against the limits.
    /// The program's value wins if both set a key.
    pub(crate) fn check_initial(&self, config: &Config, from_program: StateUpdates) -> Result<StateUpdates, Error> {
        let configured = config
            .initial_state
            .iter()
            .map(|(key, value)| (key.clone(), Some(value.clone().into())));
        let changes: StateUpdates = configured.chain(from_program).collect();
        self.replicator
            .check_initial(changes.clone())
            .map_err(|error| Error::config("initial_state", error.to_string()))?;
        Ok(changes)
    }

    pub(crate) const fn counters(&self) -> [(&'static str, u64); 4] {
        self.replicator.counters()
    }
}

impl Agent {
    /// Sets a key of this agent. The other members receive it afterwards, and hold it for as long as this agent runs.
    ///
    /// # Errors
    /// [`Error::StateTooLarge`] if the state would exceed its limit, and [`Error::Config`] unless the key is 1 to 255
    /// bytes without control characters.
    pub async fn set_state(&self, key: impl Into<String>, value: impl AsRef<[u8]>) -> Result<(), Error> {
        self.update_state([(key, Some(value))]).await.map(drop)
    }

    /// Deletes a key of this agent. Returns false if it had no such key.
    ///
    /// # Errors
    /// Fails in the same cases as [`set_state`](Self::set_state).
    pub async fn remove_state(&self, key: impl Into<String>) -> Result<bool, Error> {
        Ok(self.update_state([(key, None::<Bytes>)]).await? > 0)
    }

    /// Sets several keys of this agent, and deletes the keys whose value is `None`. Each member sees all of these
    /// changes or none. Returns the number of keys whose value has changed.
    ///
    /// # Errors
    /// Fails in the same cases as [`set_state`](Self::set_state). Nothing has changed then.
    pub async fn update_state(
        &self,
        changes: impl IntoIterator<Item = (impl Into<String>, Option<impl AsRef<[u8]>>)>,
    ) -> Result<usize, Error> {
        let copy = |value: &[u8]| Bytes::copy_from_slice(value);
        let changes = changes
            .into_iter()
            .map(|(key, value)| (key.into(), value.map(|value| copy(value.as_ref()))));
        let changes = changes.collect();

        self.with(move |driver| driver.change_state(changes)).await?
    }

    /// Returns the value of a key of a live member, as far as this agent has received it.
    ///
    /// # Errors
    /// Fails if the member is unknown, or if it is not alive and [`keep_departed_state`](Config::keep_departed_state)
    /// is off. Fails with [`Error::StateMissing`] if this agent has no room for the member's state.
    pub async fn get_state(&self, member: impl Into<Target>, key: &str) -> Result<Option<Bytes>, Error> {
        match self.state_snapshots(Some(member.into())).await?.pop() {
            Some(StateSnapshot { who, entries: None, .. }) => Err(Error::StateMissing(who)),
            snapshot => Ok(snapshot.and_then(|snapshot| snapshot.get(key).cloned())),
        }
    }

    /// Returns the entries whose key begins with `prefix`, from all live members including this one. The empty prefix
    /// selects all entries.
    ///
    /// # Errors
    /// [`Error::Ended`].
    pub async fn state(&self, prefix: &str) -> Result<StateList, Error> {
        self.state_of(None, prefix).await
    }

    /// Returns the live members whose newest known state has not arrived yet, the longest lag first.
    ///
    /// A lag begins when this agent hears of a change, so it is 0 while the agent is cut off. The agent logs a warning
    /// when a lag reaches 30 s.
    ///
    /// # Errors
    /// [`Error::Ended`].
    pub async fn state_lag(&self) -> Result<Vec<StateLag>, Error> {
        self.with(Driver::state_lag).await
    }

    /// Returns the entries whose key begins with `prefix`, from one member or, for `None`, from all members.
    pub(crate) async fn state_of(&self, member: Option<&str>, prefix: &str) -> Result<StateList, Error> {
        let mut list = StateList::default();
        let mut snapshots = self.state_snapshots(member.map(Target::from)).await?;
        snapshots.sort_by(|a, b| (&a.who, a.address).cmp(&(&b.who, b.address)));

        for snapshot @ StateSnapshot { who, address, departed, entries } in &snapshots {
            if entries.is_none() {
                list.missing.push(who.clone());
            }
            for (key, value) in snapshot.with_prefix(prefix) {
                list.entries.push(StateEntry {
                    who: who.clone(),
                    address: *address,
                    key: key.into(),
                    value: value.clone(),
                    departed: *departed,
                });
            }
        }

        Ok(list)
    }

    async fn state_snapshots(&self, member: Option<Target>) -> Result<Vec<StateSnapshot>, Error> {
        let read = move |driver: &mut Driver| {
            let Some(member) = member else {
                return Ok(driver.state_snapshots().collect());
            };
            let owner = if driver.config.keep_departed_state {
                let prefer_live = true;
                driver.find_member(&member, prefer_live)?
            } else {
                driver.find_live(&member)?
            };
            Ok(driver.state_snapshot_of(owner).into_iter().collect())
        };

        self.with(read).await?
    }
}

impl Driver {
    fn state_snapshots(&self) -> impl Iterator<Item = StateSnapshot> {
        self.state
            .replicator
            .owners()
            .filter_map(|owner| self.state_snapshot_of(owner))
    }

    /// Returns a member's state as readers see it, or `None` if there is none or it is still hidden.
    fn state_snapshot_of(&self, address: SocketAddr) -> Option<StateSnapshot> {
        let (_, entries) = self.state.replicator.readable_state(&self.node, address)?;
        if self.state_awaits_name(address) {
            return None;
        }

        let departed = self.node.member(&address).is_some_and(|owner| !owner.state.is_live());
        Some(StateSnapshot {
            who: self.member_name(address),
            address,
            departed,
            entries: entries.cloned(),
        })
    }

    /// Returns true if this agent holds a member's state, but does not know yet who wrote it.
    pub(crate) fn state_awaits_name(&self, address: SocketAddr) -> bool {
        let owner = self.node.member(&address).filter(|_| address != self.node.local());
        let state = owner.zip(self.state.replicator.readable_state(&self.node, address));
        state.is_some_and(|(owner, (head, _))| self.state.name_waits.hides(&owner, &head))
    }

    /// Hides the state of a member's new life until its metadata (name and tags) arrive, but not beyond `until`.
    pub(crate) fn hide_state_until_named(&mut self, address: SocketAddr, until: Instant) {
        self.state.name_waits.await_name(address, until);
    }

    /// Stops hiding the state of a member, because its metadata are known to be complete.
    pub(crate) fn show_state_as_named(&mut self, address: SocketAddr) {
        if self.state.name_waits.accept_as_named(address) {
            self.notify_state_watchers(address);
        }
    }

    /// Returns the life that wrote a member's state, if it is later than the life that the member table knows.
    fn early_state_life(&self, address: SocketAddr) -> Option<u32> {
        let (head, _) = self.state.replicator.readable_state(&self.node, address)?;
        (head.epoch.life > self.node.member(&address)?.life()).then_some(head.epoch.life)
    }

    /// Applies changes to this agent's own keys, unless the agent is leaving. Returns the number of keys that changed.
    pub(crate) fn change_state(&mut self, changes: StateUpdates) -> Result<usize, Error> {
        let is_leaving = self.leaving.is_some();
        if is_leaving {
            return Err(CommandError::Left.into());
        }

        let now = self.now();
        self.state
            .replicator
            .update(NodeView { now, node: &self.node }, changes)
    }

    fn state_lag(&mut self) -> Vec<StateLag> {
        let now = self.now();
        let lags = self.state.replicator.lags(&self.node);
        let mut lags: Vec<_> = lags
            .map(|(address, since)| StateLag {
                who: self.member_name(address),
                address,
                lag: now.since(since),
            })
            .collect();
        lags.sort_by_key(|owner| std::cmp::Reverse(owner.lag));
        lags
    }

    pub(crate) fn warn_of_lag(&mut self) {
        let longest = self.state_lag().into_iter().next();
        if let Some(owner) = longest.filter(|owner| owner.lag >= LAG_WARNING_THRESHOLD) {
            self.warnings.report(Diagnosis::StateLags(owner.who));
        }
    }

    /// Returns the head of a member's state, if this agent can send it.
    pub(crate) fn state_head(&self, owner: SocketAddr) -> Option<StateHead> {
        self.state
            .replicator
            .readable_state(&self.node, owner)
            .filter(|(_, entries)| entries.is_some())
            .map(|(head, _)| head)
    }

    /// Fetches the state `head` from `source` if this agent lacks it. Returns true if there is nothing left to wait
    /// for, because readers see that state or a newer one, or will never see it.
    pub(crate) fn obtain_state(&mut self, head: StateHead, source: SocketAddr) -> Result<bool, Error> {
        if self.state.replicator.lacks(&self.node, &head) {
            let now = self.now();
            // The state is not marked as news, so this agent does not forward it to other members.
            self.state.replicator.on_offer(
                NodeView { now, node: &self.node },
                StateOffer { head, source, is_news: false },
            );
        }

        match self.state.replicator.readable_state(&self.node, head.owner) {
            Some((_, None)) => Err(Error::StateMissing(self.member_name(head.owner))),
            _ => Ok(!self.state.replicator.lacks(&self.node, &head)),
        }
    }

    /// Starts to confirm that other members hold this agent's last state, before the agent leaves.
    pub(crate) fn begin_state_handover(&mut self, now: Instant) {
        self.state.replicator.begin_handover(NodeView { now, node: &self.node });
    }

    /// Returns true if no member is known to hold this agent's last state, although one could.
    pub(crate) fn is_state_at_risk(&self) -> bool {
        let could_hold = |member: gossip_core::Member<'_, SocketAddr>| {
            member.addr != self.node.local() && member.state != gossip_core::MemberState::Left
        };
        let is_alone = self.node.members().nth(1).is_none();
        !self.state.replicator.is_handed_over() && (is_alone || self.node.members().any(could_hold))
    }

    /// Returns the live members that have not yet confirmed that they hold this leaving agent's last state.
    pub(crate) fn unconfirmed_state_holders(&self, now: Instant) -> impl Iterator<Item = SocketAddr> {
        self.state.replicator.unconfirmed(NodeView { now, node: &self.node })
    }

    /// Passes an event of the core to the replicator.
    pub(crate) fn pass_event_to_replicator(&mut self, now: Instant, event: &Event<SocketAddr>) {
        self.state
            .replicator
            .on_event(NodeView { now, node: &self.node }, event);
    }

    /// Advances the replication, sends its datagrams and notifies the watches. Returns the time at which it must be
    /// called again, if any.
    pub(crate) fn serve_state(&mut self, now: Instant) -> Option<Instant> {
        let due = self.state.replicator.advance(NodeView { now, node: &self.node });
        while let Some((to, payload)) = self.state.replicator.poll_transmit() {
            // The error is ignored, because a refused datagram is no worse than a lost one.
            let _ = self.request(Request::PostService { to, payload: payload.into() });
        }

        for owner in self.state.replicator.take_changed() {
            let early_life = self.early_state_life(owner);
            self.state.name_waits.on_change(now, owner, early_life);
            self.notify_state_watchers(owner);
        }
        for owner in self.state.name_waits.take_due(now) {
            self.notify_state_watchers(owner);
        }

        let refused = self.state.replicator.refused_states();
        if std::mem::replace(&mut self.state.refused_at_last_warning, refused) < refused {
            self.warnings.report(Diagnosis::StateMemoryFull);
        }

        due.into_iter().chain(self.state.name_waits.next_due()).min()
    }
}
