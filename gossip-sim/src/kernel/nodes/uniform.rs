//! Simulates one round of calls to uniformly random nodes. The node-by-node simulations of rumor spreading by push,
//! pull and push-pull are built from it, with any fan-outs. Of n nodes, I are informed, and a datagram is lost with
//! probability p.
//!
//! Without [`Detail::EveryCall`], only the calls that can have an effect are drawn, which does not change the
//! distribution:
//!
//! - A pull of an uninformed node is answered with probability (1−p)·I/(n−1), independently of all other calls. The
//!   pulls of all uninformed nodes are therefore a sequence of Bernoulli trials, and only the geometric gaps between
//!   answers are drawn.
//! - Whether a push hits an uninformed node is a Bernoulli trial too, and the node that it hits is uniform. When few
//!   uninformed nodes are left, only the gaps between hits are drawn, and each hit picks from a list of those nodes.
//!
//! The remaining cost is in the pushes of the middle rounds, each of which accesses a random bit in memory.

use super::Detail;
use super::bits::set_bits;
use super::fanout::Fanout;
use super::parallel::map_pieces;
use super::world::{RoundResult, World};
use crate::kernel::outcome::Traffic;
use crate::kernel::random::{GeometricGaps, Stream};

/// The rules of a round of uniform calls.
pub(super) struct UniformCalls {
    pub(super) fanout: Fanout,
    /// The fan-out of uninformed nodes, if it differs from `fanout`.
    pub(super) pull_fanout: Option<Fanout>,
    /// True if informed nodes call to send the rumor.
    pub(super) push: bool,
    /// True if uninformed nodes call to ask for the rumor.
    pub(super) pull: bool,
}

/// The number of pushes that are delivered together, so that their memory accesses overlap.
const PUSH_BATCH_LEN: usize = 64;

/// Pushes pick from a list of the uninformed nodes once fewer than one node in this many is uninformed.
const LATE_PUSH_DIVISOR: u64 = 64;

/// The number of calls in one piece of parallel work, when pushes are drawn by their gaps.
const CALLS_PER_PIECE: u64 = 1 << 22;

impl UniformCalls {
    /// Simulates one round. The caller must call `World::end_round` afterwards.
    pub(super) fn round(&self, world: &World) -> RoundResult {
        if world.detail != Detail::Fast {
            return RoundResult::sum(
                world.map_chunks(1, |words, stream| self.simulate_every_call(world, words, stream)),
            );
        }

        let mut result = RoundResult::default();
        if self.push {
            result = if world.uninformed < world.nodes / LATE_PUSH_DIVISOR {
                self.push_late(world)
            } else {
                RoundResult::sum(world.map_chunks(2, |words, stream| self.push_chunk(world, words, stream)))
            };
        }

        if self.pull {
            let answered = (1.0 - world.loss) * world.informed() as f64 / (world.nodes - 1) as f64;
            let gaps = GeometricGaps::new(answered);
            let pulls = world.map_chunks(3, |words, stream| self.pull_chunk(world, gaps, words, stream));
            result = RoundResult::sum(pulls.into_iter().chain([result]));
        }
        result
    }

    /// Simulates the pushes of one chunk of callers, which is given as a range of words of 64 nodes.
    fn push_chunk(&self, world: &World, words: std::ops::Range<u64>, mut stream: Stream) -> RoundResult {
        let mut calls = 0;
        let mut learnt = 0;
        let mut out_max = 0_u64;
        let mut batch = [0; PUSH_BATCH_LEN];
        let mut filled = 0;
        for word in words {
            for bit in set_bits(world.informed_before.mask(word, false)) {
                let node = word * 64 + bit;
                let fanout = self.fanout.for_node(node);
                calls += fanout;
                out_max = out_max.max(fanout);

                for _ in 0..fanout {
                    let called = stream.other_node(node, world.nodes);
                    if !world.draw_arrival(&mut stream) {
                        continue;
                    }
                    batch[filled] = called;
                    filled += 1;
                    if filled == PUSH_BATCH_LEN {
                        learnt += deliver(world, &batch);
                        filled = 0;
                    }
                }
            }
        }

        learnt += deliver(world, &batch[..filled]);
        RoundResult {
            traffic: sent_traffic(calls, calls, out_max),
            learnt,
        }
    }

    /// Simulates all pushes of a round in which few nodes are uninformed, by drawing only the gaps between hits.
    fn push_late(&self, world: &World) -> RoundResult {
        let lists = world.map_chunks(4, |words, _| {
            let absent = |word| set_bits(world.informed_before.mask(word, true)).map(move |bit| word * 64 + bit);
            words.flat_map(absent).map(|node| node as u32).collect::<Vec<_>>()
        });
        let uninformed = lists.concat();

        let (calls, out_max) = match &self.fanout {
            Fanout::Same(fanout) => (world.informed() * fanout, *fanout),
            Fanout::HeavyTail(_) => self.calls_of_informed(world),
        };

        let gaps = GeometricGaps::new((1.0 - world.loss) * world.uninformed as f64 / (world.nodes - 1) as f64);
        let learnt = map_pieces(world.threads, calls.div_ceil(CALLS_PER_PIECE), |piece| {
            let mut stream = world.stream(5, piece);
            let piece_calls = CALLS_PER_PIECE.min(calls - piece * CALLS_PER_PIECE);
            let mut call = gaps.draw(&mut stream);
            let mut learnt = 0;
            while call < piece_calls {
                let hit = uninformed[stream.below(uninformed.len() as u64) as usize];
                learnt += u64::from(world.informed_after.insert(u64::from(hit)));
                call = call.saturating_add(1).saturating_add(gaps.draw(&mut stream));
            }
            learnt
        });

        RoundResult {
            traffic: sent_traffic(calls, calls, out_max),
            learnt: learnt.into_iter().sum(),
        }
    }

    /// Returns the fan-outs of uninformed nodes.
    fn uninformed_fanout(&self) -> &Fanout {
        self.pull_fanout.as_ref().unwrap_or(&self.fanout)
    }

    /// Returns the sum and the maximum of the fan-outs of all informed nodes.
    fn calls_of_informed(&self, world: &World) -> (u64, u64) {
        let sums = world.map_chunks(6, |words, _| {
            let informed = |word| set_bits(world.informed_before.mask(word, false)).map(move |bit| word * 64 + bit);
            words
                .flat_map(informed)
                .map(|node| self.fanout.for_node(node))
                .fold((0, 0), add_fanout)
        });
        sums.into_iter().fold((0, 0), |(sum, max), (chunk_sum, chunk_max)| {
            (sum + chunk_sum, max.max(chunk_max))
        })
    }

    /// Simulates the pulls of one chunk of callers.
    fn pull_chunk(
        &self,
        world: &World,
        gaps: GeometricGaps,
        words: std::ops::Range<u64>,
        mut stream: Stream,
    ) -> RoundResult {
        let mut requests = 0;
        let mut answers = 0;
        let mut learnt = 0;
        let mut out_max = 0;
        let mut gap = gaps.draw(&mut stream);
        for word in words {
            let callers = world.informed_before.mask(word, true);
            // Skip the whole word if the next answered pull lies beyond its callers.
            if let Fanout::Same(fanout) = self.uninformed_fanout() {
                let calls = u64::from(callers.count_ones()) * fanout;
                if gap >= calls {
                    gap -= calls;
                    requests += calls;
                    continue;
                }
            }

            for bit in set_bits(callers) {
                let node = word * 64 + bit;
                let mut calls = self.uninformed_fanout().for_node(node);
                requests += calls;
                out_max = out_max.max(calls);

                let mut got_answer = false;
                while gap < calls {
                    calls -= gap + 1;
                    answers += 1;
                    got_answer |= world.draw_arrival(&mut stream);
                    gap = gaps.draw(&mut stream);
                }
                gap -= calls;
                learnt += u64::from(got_answer && world.informed_after.insert(node));
            }
        }

        if let Fanout::Same(fanout) = self.uninformed_fanout() {
            out_max = *fanout;
        }
        RoundResult {
            traffic: sent_traffic(answers, requests + answers, out_max),
            learnt,
        }
    }

    /// Simulates every call of one chunk of callers, including the calls that have no effect.
    fn simulate_every_call(&self, world: &World, words: std::ops::Range<u64>, mut stream: Stream) -> RoundResult {
        let mut result = RoundResult::default();
        for word in words {
            let informed = world.informed_before.mask(word, false);
            for bit in set_bits(informed | world.informed_before.mask(word, true)) {
                let node = word * 64 + bit;
                let is_informed = informed >> bit & 1 == 1;
                let makes_calls = if is_informed { self.push } else { self.pull };
                if makes_calls {
                    self.simulate_node_calls(world, node, is_informed, &mut stream, &mut result);
                }
            }
        }
        result
    }

    /// Simulates the calls of one node: pushes if the node is informed, and pulls otherwise.
    fn simulate_node_calls(
        &self,
        world: &World,
        node: u64,
        is_informed: bool,
        stream: &mut Stream,
        result: &mut RoundResult,
    ) {
        let fanouts = if is_informed {
            &self.fanout
        } else {
            self.uninformed_fanout()
        };
        let fanout = fanouts.for_node(node);
        let pushes = if is_informed { fanout } else { 0 };
        result.traffic.add(sent_traffic(pushes, fanout, fanout));

        for _ in 0..fanout {
            let called = stream.other_node(node, world.nodes);
            if !world.draw_arrival(stream) {
                continue;
            }

            world.count_arrival(called);
            if is_informed {
                result.learnt += u64::from(world.informed_after.insert(called));
            } else if world.informed_before.contains(called) {
                world.count_answer(called);
                result.traffic.add(sent_traffic(1, 1, 0));
                if world.draw_arrival(stream) {
                    world.count_arrival(node);
                    result.learnt += u64::from(world.informed_after.insert(node));
                }
            }
        }
    }
}

/// Adds one fan-out to a running sum and maximum.
fn add_fanout((sum, max): (u64, u64), fanout: u64) -> (u64, u64) {
    (sum + fanout, max.max(fanout))
}

/// Informs the called nodes. Returns how many of them did not know the rumor yet.
fn deliver(world: &World, batch: &[u64]) -> u64 {
    // Load all words first, so that the cache misses overlap. Atomic writes would wait for each miss in turn.
    std::hint::black_box(
        batch
            .iter()
            .fold(0, |sum, &node| sum ^ world.informed_after.prefetch(node)),
    );
    batch
        .iter()
        .map(|&node| u64::from(world.informed_after.insert(node)))
        .sum()
}

/// Returns the traffic of `datagrams` datagrams, of which `rumor` carry the rumor. `out_max` is the maximum that one
/// node sent of its own accord.
pub(super) fn sent_traffic(rumor: u64, datagrams: u64, out_max: u64) -> Traffic {
    Traffic {
        rumor: rumor.into(),
        datagrams: datagrams.into(),
        out_max,
        ..Traffic::default()
    }
}
