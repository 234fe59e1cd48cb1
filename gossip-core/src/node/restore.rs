//! Snapshots: a node writes what it needs after a restart, and returns with it.

use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;

use super::{Node, SEEDS_MAX, Setup};
use crate::api::Event;
use crate::base::time::Instant;
use crate::config::Config;
use crate::model::address::Address;
use crate::model::event::EventId;
use crate::model::member::{Metadata, next_life};
use crate::snapshot::{Composer, RestoreError, Snapshot, SnapshotError};

impl<A: Address> Node<A> {
    /// Appends a snapshot to `out`: the incarnation of this node, its seeds, the addresses of its members,
    /// and the identities of the events that it remembers.
    ///
    /// A snapshot takes two to eight bytes for each member (IPv4) and about five for each event of the last one and a half lifetimes and
    /// for each origin of older ones, and 20 to 35 ns for each. So one a minute costs nothing, and one for each datagram would cost much. An
    /// event that still waits for [`poll_event`](Self::poll_event) counts as not delivered.
    #[cfg_attr(debug_assertions, inline(never))] // See the module `precompiled`.
    pub fn snapshot(&self, now: Instant, out: &mut Vec<u8>) {
        let mut composer = Composer::begin(out, self.config.cluster);
        let me = self.members.me();
        let own = self.members.row(me);
        composer.node(own.addr, own.incarnation, self.members.metadata(me));
        composer.addresses(self.seeds.iter().copied());
        let members = self.members.slots().map(|slot| self.members.row(slot));
        let live = members.filter(|row| row.state.is_live() && row.addr != own.addr).map(|row| row.addr);
        composer.addresses(live.chain(self.former.addresses()));
        let undelivered: BTreeSet<EventId<A>> = self
            .events
            .iter()
            .filter_map(|event| match event {
                Event::UserEvent { id, .. } | Event::Query { id, .. } => Some(*id),
                _ => None,
            })
            .collect();
        let (forgotten_before, ids) = self.rumors.remembered(now);
        // Older events were refused, or delivered and forgotten. The next life may have a longer lifetime and must not take them for new.
        let oldest = self.config.event_lifetime;
        let forgotten_before = Some(forgotten_before.map_or(oldest, |age| age.min(oldest)));
        let ids = ids.filter(|remembered| !undelivered.contains(&remembered.id));
        composer.events(forgotten_before, ids.chain(self.rumors.forgotten()));
        composer.finish();
    }

    /// Makes a node that continues from a snapshot. It calls some of its former members at once, and goes on until one answers.
    /// `Command::Join` is not necessary, but does no harm.
    ///
    /// `taken_ago` is the age of the snapshot, or zero if it is unknown. If it is wrong, the node still delivers no event of the snapshot
    /// again. The snapshot may be old, and the node may have continued after it:
    /// - The incarnation is above that of the snapshot, so that it overrules a death that was declared since. If the former life reached a higher
    ///   one, the node learns that from others and adopts it. If others consider the node suspect, dead or left, it raises its
    ///   incarnation above theirs, as after any restart.
    /// - Its metadata are those of `setup`. If they differ from the snapshot's, their version is above it.
    /// - Events that the node received after the snapshot are delivered again.
    ///
    /// # Errors
    /// [`SnapshotError::Cluster`] and [`SnapshotError::Address`] if the snapshot is from another cluster or address, and those of
    /// [`Node::new`].
    pub fn restore(
        now: Instant,
        config: impl Into<Arc<Config>>,
        setup: &Setup<'_, A>,
        snapshot: &Snapshot<'_, A>,
        taken_ago: Duration,
    ) -> Result<Self, RestoreError> {
        let config = config.into();
        if snapshot.cluster != config.cluster {
            return Err(SnapshotError::Cluster(snapshot.cluster).into());
        }
        if snapshot.local != setup.local.canonical() {
            return Err(SnapshotError::Address.into());
        }
        let setup = Setup { incarnation: setup.incarnation.max(next_life(snapshot.incarnation)), ..*setup };
        let mut node = Self::new(now, config, &setup)?;
        node.restore_metadata(snapshot.metadata);
        let local = node.local();
        node.seeds = snapshot.seeds().filter(|seed| *seed != local).take(SEEDS_MAX).collect();
        node.former.restore(snapshot.members().filter(|member| *member != local), &mut node.rng);
        let forgotten = node.rumors.restore(now, snapshot.forgotten_before, snapshot.events(), taken_ago, &node.config);
        node.counters.event_ids_evicted += forgotten;
        node.call_seeds(now);
        node.call_former(now);
        Ok(node)
    }

    fn restore_metadata(&mut self, former: Metadata<'_>) {
        let me = self.members.me();
        let own = self.members.metadata(me);
        let version = former.version.saturating_add(u32::from(own.bytes != former.bytes));
        if version > own.version {
            let bytes = Vec::from(own.bytes);
            self.members.set(me, self.members.row(me).claim(), Some(Metadata { version, bytes: &bytes }));
        }
    }
}
