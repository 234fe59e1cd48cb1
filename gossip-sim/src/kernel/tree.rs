//! Computes the number of rounds in which the √-tree strategy informs all nodes if no datagram is lost.
//!
//! Without loss, the number of rounds does not depend on chance.

/// The largest range that is not split: its head informs all its nodes in one round. `nodes/sqrt_tree.rs` uses the same
/// value.
const LEAF_LENGTH_MAX: u64 = 8;

/// Returns the number of rounds that [`Strategy::SqrtTree`](super::Strategy::SqrtTree) needs without loss, without a
/// limit on the number of parts, and without push-pull for repair.
#[must_use]
pub fn tree_rounds(nodes: u64) -> u32 {
    if nodes <= LEAF_LENGTH_MAX {
        return u32::from(nodes > 1);
    }

    let parts = (nodes - 1).isqrt() + 1;
    1 + tree_rounds(nodes / parts).max(tree_rounds(nodes.div_ceil(parts)))
}
