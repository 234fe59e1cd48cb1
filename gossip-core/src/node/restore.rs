//! Writes snapshots of a node, and restores a node from a snapshot after a restart. The byte format is in
//! `snapshot.rs`.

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
use crate::snapshot::{RestoreError, Snapshot, SnapshotError, SnapshotWriter};

impl<A: Address> Node<A> {
    /// Appends a snapshot to `out`: the incarnation of this node, its seeds, the addresses of its members,
    /// and the identities of the events that it remembers.
    ///
    /// A snapshot takes two to eight bytes for each member (IPv4). It takes about five bytes for each event of the last
    /// one and a half event lifetimes, and for each origin of older events. Writing one of these entries takes 20 to 35
    /// ns. So a snapshot every minute is cheap, but a snapshot after each datagram would be expensive.
    ///
    /// An event that still waits for [`poll_event`](Self::poll_event) counts as not delivered.
    #[cfg_attr(debug_assertions, inline(never))] // See the module `precompiled`.
    pub fn snapshot(&self, now: Instant, out: &mut Vec<u8>) {
        let mut writer = SnapshotWriter::begin(out, self.config.cluster);
        let me = self.members.me();
        let own_row = self.members.row(me);
        writer.write_node(own_row.addr, own_row.incarnation, self.members.metadata(me));

        writer.write_addresses(self.seeds.iter().copied());
        let members = self.members.slots().map(|slot| self.members.row(slot));
        let live = members
            .filter(|row| row.state.is_live() && row.addr != own_row.addr)
            .map(|row| row.addr);
        writer.write_addresses(live.chain(self.former_members.snapshot_addresses()));

        let undelivered: BTreeSet<EventId<A>> = self
            .events
            .iter()
            .filter_map(|event| match event {
                Event::UserEvent { id, .. } | Event::Query { id, .. } => Some(*id),
                _ => None,
            })
            .collect();

        let (forgotten_before, ids) = self.rumors.snapshot_identities(now);
        // Events older than `event_lifetime` were either refused, or delivered and forgotten. After the restart the
        // node may have a longer `event_lifetime`, and must not mistake them for new events.
        let age_max = self.config.event_lifetime;
        let forgotten_before = Some(forgotten_before.map_or(age_max, |age| age.min(age_max)));
        let ids = ids.filter(|remembered| !undelivered.contains(&remembered.id));
        writer.write_events(forgotten_before, ids.chain(self.rumors.snapshot_floors()));

        writer.finish();
    }

    /// Creates a node that continues from a snapshot. The node sends `Join` to some of its former members at once, and
    /// keeps trying until one answers. `Command::Join` is not necessary, but does no harm.
    ///
    /// `taken_ago` is the age of the snapshot, or zero if it is unknown. Even if it is wrong, the node does not deliver
    /// any event of the snapshot again.
    ///
    /// The snapshot may be old, and the node may have kept running after it was taken:
    /// - The incarnation is above the snapshot's, so that it overrules a death that was declared since. If the node
    ///   reached a higher incarnation before the restart, it learns that incarnation from others and adopts it. If
    ///   others consider the node suspect, dead or left, it raises its incarnation above their claim, as after any
    ///   restart.
    /// - The node's metadata come from `setup`. If they differ from the snapshot's metadata, they get a higher version.
    /// - Events that the node received after the snapshot are delivered again.
    ///
    /// # Errors
    /// Returns [`SnapshotError::Cluster`] or [`SnapshotError::Address`] if the snapshot is from another cluster or
    /// address, and otherwise the errors of [`Node::new`].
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

        let setup = Setup {
            incarnation: setup.incarnation.max(next_life(snapshot.incarnation)),
            ..*setup
        };
        let mut node = Self::new(now, config, &setup)?;
        node.restore_metadata(snapshot.metadata);

        let local = node.local();
        node.seeds = snapshot.seeds().filter(|seed| *seed != local).take(SEEDS_MAX).collect();
        node.former_members
            .restore(snapshot.members().filter(|member| *member != local), &mut node.rng);
        let forgotten = node.rumors.restore(
            now,
            snapshot.forgotten_before,
            snapshot.events(),
            taken_ago,
            &node.config,
        );
        node.counters.event_ids_evicted += forgotten;

        node.call_seeds(now);
        node.call_former_members(now);
        Ok(node)
    }

    /// Raises the version of this node's metadata to the version in the snapshot, plus one if the bytes have changed.
    fn restore_metadata(&mut self, saved: Metadata<'_>) {
        let me = self.members.me();
        let current = self.members.metadata(me);
        let version = saved.version.saturating_add(u32::from(current.bytes != saved.bytes));
        if version > current.version {
            let bytes = Vec::from(current.bytes);
            self.members.set(
                me,
                self.members.row(me).claim(),
                Some(Metadata { version, bytes: &bytes }),
            );
        }
    }
}
