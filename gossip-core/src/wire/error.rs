//! Defines the reasons for which a node refuses a received datagram.

use core::fmt;

use super::{ClusterTag, VERSION};

/// The reason why a datagram was refused. A refused datagram has no effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum DecodeError {
    /// The datagram belongs to another protocol: it is shorter than a header, or does not begin with
    /// [`MAGIC`](super::MAGIC).
    Foreign,
    /// The wire version is neither this node's nor the next one.
    Version(u8),
    /// The datagram belongs to another cluster.
    Cluster(ClusterTag),
    /// The checksum does not match.
    Checksum,
    /// The checksum or seal is right, but the format does not allow the contents: the sender is faulty or hostile.
    Malformed,
    /// The datagram is sealed, and this node has no keyring.
    Sealed,
    /// The datagram is plain, and this node's keyring refuses plain datagrams.
    Plain,
    /// The keyring has no key with the id that the datagram states.
    UnknownKey(u8),
    /// The datagram cannot be decrypted. It was changed, sealed with another key of the same id, sent from another
    /// address than the one it was sealed for, or sealed for another receiver.
    Forged,
    /// The sealed datagram was received before, or is too old to rule that out.
    Replayed,
    /// The sender of the sealed datagram is new, and there is no room to track its counters against replays.
    SendersFull,
}

impl fmt::Display for DecodeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Foreign => f.write_str("not a datagram of this protocol"),
            Self::Version(version) => write!(f, "wire version {version}, this node speaks {VERSION}"),
            Self::Cluster(tag) => write!(f, "from the cluster with tag {:#06x}", tag.0),
            Self::Checksum => f.write_str("damaged: the checksum does not match"),
            Self::Malformed => f.write_str("malformed"),
            Self::Sealed => f.write_str("sealed, and this node has no keyring"),
            Self::Plain => f.write_str("not sealed"),
            Self::UnknownKey(id) => write!(f, "sealed with key {id}, which is not in the keyring"),
            Self::Forged => f.write_str("the seal is not its sender's, or not for this receiver"),
            Self::Replayed => f.write_str("received before"),
            Self::SendersFull => f.write_str("no room for another sender's counter"),
        }
    }
}

impl core::error::Error for DecodeError {}
