//! The rounds of the √-tree without loss, which do not depend on chance.

/// Ranges up to this length are not split, as in `nodes/sqrt_tree.rs`.
const LEAF: u64 = 8;

/// Returns the rounds of [`Strategy::SqrtTree`](super::Strategy::SqrtTree) without loss, bound or repair.
#[must_use]
pub fn tree_rounds(nodes: u64) -> u32 {
    if nodes <= LEAF {
        return u32::from(nodes > 1);
    }
    let parts = (nodes - 1).isqrt() + 1;
    1 + tree_rounds(nodes / parts).max(tree_rounds(nodes.div_ceil(parts)))
}
