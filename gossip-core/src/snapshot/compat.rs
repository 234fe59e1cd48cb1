//! The snapshots of release 0.1.0. They also state version 1, but have one more varint after the incarnation.
//!
//! The current layout is tried first. An old snapshot also fits it if the version of its metadata equals their encoded
//! length. Then only the metadata are misread, which a restored node takes from its setup anyway.

use super::{Snapshot, read_identity, read_state};
use crate::config::ClusterTag;
use crate::model::address::Address;
use crate::wire::Reader;

pub(super) fn read_first_layout<A: Address>(cluster: ClusterTag, mut reader: Reader<'_>) -> Option<Snapshot<'_, A>> {
    let identity = read_identity(&mut reader)?;
    // The next sequence number of events. Each life now derives its own from `Setup::life`.
    reader.varint()?;
    read_state(cluster, identity, reader)
}
