//! Stores the links of the simulated network that are cut. They are kept as pairs of groups of hosts rather than link
//! by link, because a partition of 10^5 hosts cuts 10^9 links.

use crate::addresses::NodeId;

/// The cut links.
#[derive(Debug, Default)]
pub(crate) struct BlockedLinks(Vec<LinkBlock>);

/// Cuts every link from a host in `from` to a host in `to`, and with `both_ways` also the reverse links.
#[derive(Debug)]
struct LinkBlock {
    from: HostSet,
    to: HostSet,
    both_ways: bool,
}

impl BlockedLinks {
    pub(crate) fn add(&mut self, from: &[NodeId], to: &[NodeId], both_ways: bool) {
        self.0.push(LinkBlock {
            from: HostSet::new(from),
            to: HostSet::new(to),
            both_ways,
        });
    }

    pub(crate) fn clear(&mut self) {
        self.0.clear();
    }

    #[inline]
    pub(crate) fn is_cut(&self, from: NodeId, to: NodeId) -> bool {
        let cuts = |block: &LinkBlock| {
            (block.from.contains(from) && block.to.contains(to))
                || (block.both_ways && block.from.contains(to) && block.to.contains(from))
        };
        !self.0.is_empty() && self.0.iter().any(cuts)
    }
}

/// A set of hosts, with one bit for each node id.
#[derive(Debug)]
struct HostSet(Vec<u64>);

impl HostSet {
    fn new(ids: &[NodeId]) -> Self {
        let mut words = vec![0; ids.iter().max().map_or(0, |&id| id as usize / 64 + 1)];
        for &id in ids {
            words[id as usize / 64] |= 1 << (id % 64);
        }
        Self(words)
    }

    fn contains(&self, id: NodeId) -> bool {
        self.0
            .get(id as usize / 64)
            .is_some_and(|word| word >> (id % 64) & 1 == 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_links_between_the_groups_are_cut() {
        let mut blocks = BlockedLinks::default();
        blocks.add(&[1, 70], &[2, 200], true);
        blocks.add(&[5], &[6], false);

        let cut = [(1, 2), (2, 1), (70, 200), (200, 70), (5, 6)];
        for from in 0..210 {
            for to in 0..210 {
                let expected =
                    cut.contains(&(from, to)) || [(1, 200), (200, 1), (70, 2), (2, 70)].contains(&(from, to));
                assert_eq!(blocks.is_cut(from, to), expected, "{from} to {to}");
            }
        }

        blocks.clear();
        assert!(!blocks.is_cut(1, 2));
    }
}
