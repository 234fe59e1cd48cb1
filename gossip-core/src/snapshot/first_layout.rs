//! Reads the snapshots of release 0.1.0. They state version 1 like current snapshots, but have one more varint after
//! the incarnation.
//!
//! The parser tries the current layout first. An old snapshot also fits that layout if the version of its metadata
//! equals their encoded length. In that case only the metadata are misread, and a restored node takes its metadata from
//! its `Setup` anyway.

use super::{Snapshot, read_identity, read_state};
use crate::config::ClusterTag;
use crate::model::address::Address;
use crate::wire::Reader;

/// Reads the body of a snapshot in the layout of release 0.1.0.
pub(super) fn read<A: Address>(cluster: ClusterTag, mut reader: Reader<'_>) -> Option<Snapshot<'_, A>> {
    let identity = read_identity(&mut reader)?;
    // The extra varint is the next sequence number for events. It is skipped, because a node derives its sequence
    // numbers from `Setup::life`.
    reader.varint()?;
    read_state(cluster, identity, reader)
}
