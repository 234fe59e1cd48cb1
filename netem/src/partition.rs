//! Computes which nodes cannot reach each other during a network partition.
//!
//! A node does not know the whole partition, only the peers that it cannot reach ([`crate::Impairment::Block`]). It
//! neither sends to them nor receives from them while the block lasts. [`blocked`] derives these peers for each node
//! from the two sides of a partition.
//!
//! If every node applies its block, a datagram is dropped at its sender. The receiver's block catches the datagrams
//! that were already being delayed when the partition began.

use std::collections::BTreeSet;

use crate::fate::Endpoint;

/// Returns the nodes that `local` cannot reach if `side` is cut off from all other nodes of `all`.
///
/// Nodes within `side` can reach each other, and so can the nodes outside it. The result is symmetric: `a` blocks
/// `b` exactly if `b` blocks `a`.
#[must_use]
pub fn blocked(
    local: Endpoint,
    side: &BTreeSet<Endpoint>,
    all: impl IntoIterator<Item = Endpoint>,
) -> BTreeSet<Endpoint> {
    let inside = side.contains(&local);
    all.into_iter().filter(|peer| side.contains(peer) != inside).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(ids: &[u64]) -> BTreeSet<Endpoint> {
        ids.iter().copied().map(Endpoint).collect()
    }

    #[test]
    fn each_side_blocks_the_other_and_nobody_else() {
        let side = set(&[1, 2]);
        let all = || (0..5).map(Endpoint);

        for (local, expected) in [
            (0, &[1, 2][..]),
            (1, &[0, 3, 4]),
            (2, &[0, 3, 4]),
            (3, &[1, 2]),
            (4, &[1, 2]),
        ] {
            assert_eq!(blocked(Endpoint(local), &side, all()), set(expected), "node {local}");
        }
    }

    #[test]
    fn an_empty_side_or_a_whole_one_blocks_nobody() {
        let all = || (0..3).map(Endpoint);
        assert_eq!(blocked(Endpoint(1), &set(&[]), all()), set(&[]));
        assert_eq!(blocked(Endpoint(1), &set(&[0, 1, 2]), all()), set(&[]));
    }
}
