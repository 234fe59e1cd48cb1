//! The state that all strategies share in the node-by-node simulation: which nodes are informed, and the random streams
//! of each round.

use std::ops::Range;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use super::bits::AtomicBitSet;
use super::parallel::map_pieces;
use super::{Detail, Options};
use crate::kernel::outcome::Traffic;
use crate::kernel::random::{Stream, StreamKey};
use crate::kernel::strategy::Spec;

/// The number of words of 64 nodes in a chunk, which therefore has 65,536 nodes. A chunk is a piece of parallel work
/// with a random stream of its own.
const CHUNK_WORDS: u64 = 1 << 10;

/// The state of all nodes, both between rounds and during a round.
pub(super) struct World {
    pub(super) nodes: u64,
    pub(super) loss: f64,
    pub(super) threads: usize,
    pub(super) detail: Detail,
    pub(super) round: u64,
    /// The number of nodes that did not know the rumor when the round began.
    pub(super) uninformed: u64,
    /// The nodes that knew the rumor when the round began.
    pub(super) informed_before: AtomicBitSet,
    /// The nodes that know the rumor, including the nodes that have learnt it in this round.
    pub(super) informed_after: AtomicBitSet,
    pub(super) loads: Option<NodeLoads>,
    key: StreamKey,
}

/// For each node, the number of datagrams that it has received and the number of answers that it has sent in this
/// round.
pub(super) struct NodeLoads {
    arrived: Vec<AtomicU32>,
    answered: Vec<AtomicU32>,
}

/// The result of a round, or of a part of it.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct RoundResult {
    pub(super) traffic: Traffic,
    /// The number of nodes that learnt the rumor.
    pub(super) learnt: u64,
}

impl RoundResult {
    pub(super) fn sum(parts: impl IntoIterator<Item = Self>) -> Self {
        parts.into_iter().fold(Self::default(), |mut sum, part| {
            sum.traffic.add(part.traffic);
            sum.learnt += part.learnt;
            sum
        })
    }
}

impl World {
    /// Creates the nodes 0..n, of which node 0 is informed. The choice of node does not matter, because calls are
    /// uniform.
    pub(super) fn new(spec: &Spec, options: &Options, key: StreamKey) -> Self {
        let world = Self {
            nodes: spec.nodes,
            loss: spec.loss,
            threads: options.threads.max(1),
            detail: options.detail,
            round: 0,
            uninformed: spec.nodes - 1,
            informed_before: AtomicBitSet::new(spec.nodes),
            informed_after: AtomicBitSet::new(spec.nodes),
            loads: (options.detail == Detail::Loads).then(|| NodeLoads::new(spec.nodes)),
            key,
        };

        world.informed_before.insert(0);
        world.informed_after.insert(0);
        world
    }

    pub(super) fn informed(&self) -> u64 {
        self.nodes - self.uninformed
    }

    /// Returns the random stream of one piece of work in this round. `purpose` distinguishes the phases of the round.
    pub(super) fn stream(&self, purpose: u64, piece: u64) -> Stream {
        self.key.child(self.round).child(purpose).child(piece).stream()
    }

    /// Calls `work` in parallel for each chunk of nodes, with the chunk's range of words and its random stream. Returns
    /// the results in the order of the chunks.
    pub(super) fn map_chunks<T: Send>(&self, purpose: u64, work: impl Fn(Range<u64>, Stream) -> T + Sync) -> Vec<T> {
        let words = self.nodes.div_ceil(64);
        map_pieces(self.threads, words.div_ceil(CHUNK_WORDS), |chunk| {
            let start = chunk * CHUNK_WORDS;
            work(start..(start + CHUNK_WORDS).min(words), self.stream(purpose, chunk))
        })
    }

    /// Draws whether a datagram arrives.
    #[inline]
    pub(super) fn draw_arrival(&self, stream: &mut Stream) -> bool {
        self.loss == 0.0 || !stream.chance(self.loss)
    }

    /// Counts a datagram that has arrived at `node`, if loads are counted.
    #[inline]
    pub(super) fn count_arrival(&self, node: u64) {
        if let Some(loads) = &self.loads {
            loads.arrived[node as usize].fetch_add(1, Relaxed);
        }
    }

    /// Counts an answer that `node` has sent, if loads are counted.
    #[inline]
    pub(super) fn count_answer(&self, node: u64) {
        if let Some(loads) = &self.loads {
            loads.answered[node as usize].fetch_add(1, Relaxed);
        }
    }

    /// Ends the round, so that the nodes that learnt in it count as informed in the next. Also writes the round's
    /// maximum loads to `result`.
    pub(super) fn end_round(&mut self, result: &mut RoundResult) {
        self.uninformed -= result.learnt;
        self.round += 1;
        if result.learnt > 0 {
            self.map_chunks(0, |words, _| {
                self.informed_before.copy_from(&self.informed_after, words);
            });
        }

        if let Some(loads) = &self.loads {
            let take_max =
                |counts: &[AtomicU32]| counts.iter().map(|count| count.swap(0, Relaxed)).max().map(u64::from);
            result.traffic.in_max = take_max(&loads.arrived);
            result.traffic.answers_max = take_max(&loads.answered);
        }
    }
}

impl NodeLoads {
    fn new(nodes: u64) -> Self {
        let zeros = || (0..nodes).map(|_| AtomicU32::new(0)).collect();
        Self { arrived: zeros(), answered: zeros() }
    }
}
