//! The fan-out of each node in the node-by-node simulation.

use crate::kernel::random::{StreamKey, unit_from_bits};
use crate::kernel::strategy::HeavyTail;

/// The fan-outs of all nodes.
pub(super) enum Fanout {
    /// All nodes have the same fan-out.
    Same(u64),
    /// Each node has a fixed fan-out of its own. It is derived from a hash of the node's number, so it needs no memory.
    HeavyTail(HeavyTailFanouts),
}

/// A heavy-tailed distribution of fan-outs, prepared for looking up single nodes. Nodes with the same fan-out form a
/// class. The fan-out doubles from class to class up to the limit `cap`, and its probability shrinks by the ratio
/// 2^−(`beta`−1).
pub(super) struct HeavyTailFanouts {
    key: StreamKey,
    /// A node whose hash is below `thresholds[j]` is in class j + 1 or higher.
    thresholds: Vec<u64>,
    /// The fan-outs of the classes. If the distribution has a `budget`, they are rescaled to that mean per node.
    fanouts: Vec<f64>,
}

impl HeavyTailFanouts {
    pub(super) fn new(tail: &HeavyTail, nodes: u64, key: StreamKey) -> Self {
        let classes = tail.classes(nodes);
        let scale = tail.scale(nodes);

        // The share of the nodes above class j is r^(j+1), where r is `tail.ratio()`. Subtracting the probabilities of
        // the classes from 1 would lose the precision of the far tail.
        let thresholds = (0..classes.len() - 1)
            .map(|class| libm::pow(tail.ratio(), class as f64 + 1.0))
            .map(|share| (share * TWO_POW_64) as u64)
            .collect();

        Self {
            key,
            thresholds,
            fanouts: classes.iter().map(|&(_, fanout)| fanout as f64 * scale).collect(),
        }
    }

    /// Returns the fan-out of a node.
    #[inline]
    fn for_node(&self, node: u64) -> u64 {
        let hash = self.key.hash(node);
        let class = self
            .thresholds
            .iter()
            .take_while(|&&threshold| hash < threshold)
            .count();
        let fanout = self.fanouts[class];
        let whole = fanout.floor();
        // A fractional fan-out is rounded at random, but always the same way for the same node.
        let rounds_up = whole < fanout && unit_from_bits(self.key.child(1).hash(node)) < fanout - whole;
        whole as u64 + u64::from(rounds_up)
    }
}

const TWO_POW_64: f64 = 18_446_744_073_709_551_616.0;

impl Fanout {
    #[inline]
    pub(super) fn for_node(&self, node: u64) -> u64 {
        match self {
            Self::Same(fanout) => *fanout,
            Self::HeavyTail(tail) => tail.for_node(node),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kernel::strategy::Cap;

    #[test]
    fn fanouts_by_hash_are_as_frequent_as_the_classes_say() {
        let nodes = 1_000_000;
        let law = HeavyTail { beta: 2.5, cap: Cap::At(100), budget: None };
        let tail = HeavyTailFanouts::new(&law, nodes, StreamKey::for_run(1, 1));
        let mut counts = std::collections::BTreeMap::new();
        (0..nodes).for_each(|node| *counts.entry(tail.for_node(node)).or_insert(0_u32) += 1);

        let classes = law.classes(nodes);
        let chi: f64 = classes
            .iter()
            .map(|&(probability, fanout)| {
                let expected = probability * nodes as f64;
                (f64::from(counts[&fanout]) - expected).powi(2) / expected
            })
            .sum();

        assert_eq!(counts.len(), classes.len());
        assert!(
            chi < 29.9,
            "χ² = {chi} on {} degrees of freedom has p < 1e-4",
            classes.len() - 1
        );
    }

    #[test]
    fn a_rescaled_tail_spends_its_budget() {
        let law = HeavyTail { beta: 2.5, cap: Cap::At(64), budget: Some(3.3) };
        let tail = HeavyTailFanouts::new(&law, 1_000_000, StreamKey::for_run(1, 1));
        let mean = (0..1_000_000).map(|node| tail.for_node(node)).sum::<u64>() as f64 / 1e6;
        assert!((mean - 3.3).abs() < 0.02, "{mean}");
    }
}
