//! The fuzz target `snapshot`: restores a node from a snapshot file with arbitrary contents.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;
use std::vec;
use std::vec::Vec;

use gossip_core::{
    Address, ClusterTag, Config, INCARNATION_MAX, Input, Instant, METADATA_MAX, Node, SEEDS_MAX, Setup, Snapshot,
    SnapshotError,
};

const CLUSTER: ClusterTag = ClusterTag(0xbeef);

/// Runs the target. Bit 0 of the first byte selects the address type. Unless bit 1 is set, the other bytes get a valid
/// header with their length and checksum. The remaining bits give the age of the snapshot.
pub fn run(data: &[u8]) {
    let Some((&mode, body)) = data.split_first() else {
        return;
    };
    if mode & 1 == 0 {
        restore::<SocketAddr>(mode, body);
    } else {
        restore::<u16>(mode, body);
    }
}

/// Restores a node from the snapshot, if it can be parsed. The node must stay within all its limits, and its own next
/// snapshot must be consistent with the first.
fn restore<A: Address>(mode: u8, body: &[u8]) {
    let mut bytes = body.to_vec();
    if mode & 2 == 0 {
        // This only adds the header. Nothing is encrypted.
        bytes = gossip_core::sealed_snapshot(CLUSTER, body);
    }
    let Ok(snapshot) = check::<A>(&bytes) else { return };

    let config = Config {
        cluster: snapshot.cluster,
        members_max: 8,
        events_max: 2,
        event_ids_max: 4,
        ..Config::lan()
    };
    let now = Instant::from_millis(1_000);
    let setup = Setup::zeroed(snapshot.local);
    let snapshot_age = Duration::from_millis(u64::from(mode >> 2));
    let mut node = Node::restore(now, config.clone(), &setup, &snapshot, snapshot_age).expect("its own");
    node.check_invariants();

    let mut again = Vec::new();
    node.snapshot(now, &mut again);
    let second = check::<A>(&again).expect("the snapshot of a node can be read");
    assert!(second.seeds().count() <= SEEDS_MAX);
    assert!(second.members().count() <= snapshot.members().count());
    assert!(second.incarnation > snapshot.incarnation || second.incarnation == INCARNATION_MAX);
    assert_eq!(second.metadata.bytes, b"", "as the setup says");
    assert!(second.metadata.version >= snapshot.metadata.version);
    let known: BTreeSet<A> = snapshot.members().map(A::canonical).collect();
    assert!(
        second.members().all(|addr| known.contains(&addr)),
        "no member is invented"
    );

    for _ in 0..20 {
        let Some(due) = node.poll_timeout() else { break };
        let _ = node.handle(due, Input::Timeout);
        while node.poll_transmit(due, &mut vec![0; 1_400]).is_some() || node.poll_event().is_some() {}
        node.check_invariants();
    }
}

/// Parses a snapshot, and asserts that its values are within their limits.
pub(crate) fn check<A: Address>(bytes: &[u8]) -> Result<Snapshot<'_, A>, SnapshotError> {
    let snapshot = Snapshot::<A>::parse(bytes)?;
    assert!(snapshot.incarnation <= INCARNATION_MAX && snapshot.metadata.bytes.len() <= METADATA_MAX);
    // Each entry takes at least one byte.
    assert!(snapshot.seeds().count() + snapshot.members().count() <= bytes.len());
    Ok(snapshot)
}
