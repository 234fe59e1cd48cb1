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
use super::bits::ones;
use super::fanout::Fanout;
use super::parallel::pieces;
use super::world::{Done, World};
use crate::kernel::outcome::Traffic;
use crate::kernel::random::{Gaps, Stream};

/// The rules of a round of uniform calls.
pub(super) struct Uniform {
    pub(super) fanout: Fanout,
    /// The fan-out of uninformed nodes, if it differs from `fanout`.
    pub(super) asks: Option<Fanout>,
    /// True if informed nodes call to send the rumor.
    pub(super) push: bool,
    /// True if uninformed nodes call to ask for the rumor.
    pub(super) pull: bool,
}

/// The number of pushes that are delivered together, so that their memory accesses overlap.
const BATCH: usize = 64;

/// Pushes pick from a list of the uninformed nodes once fewer than one node in this many is uninformed.
const LISTED: u64 = 64;

/// The number of calls in one piece of parallel work, when pushes are drawn by their gaps.
const SLOTS: u64 = 1 << 22;

impl Uniform {
    /// Simulates one round. The caller must commit `world` afterwards.
    pub(super) fn round(&self, world: &World) -> Done {
        if world.detail != Detail::Fast {
            return Done::sum(world.chunks(1, |words, stream| self.every_call(world, words, stream)));
        }

        let mut result = Done::default();
        if self.push {
            result = if world.uninformed < world.nodes / LISTED {
                self.push_late(world)
            } else {
                Done::sum(world.chunks(2, |words, stream| self.push(world, words, stream)))
            };
        }

        if self.pull {
            let answered = (1.0 - world.loss) * world.informed() as f64 / (world.nodes - 1) as f64;
            let gaps = Gaps::new(answered);
            let pulls = world.chunks(3, |words, stream| self.pull(world, gaps, words, stream));
            result = Done::sum(pulls.into_iter().chain([result]));
        }
        result
    }

    /// Simulates the pushes of one chunk of callers, which is given as a range of words of 64 nodes.
    fn push(&self, world: &World, words: std::ops::Range<u64>, mut stream: Stream) -> Done {
        let mut calls = 0;
        let mut learnt = 0;
        let mut out_max = 0_u64;
        let mut batch = [0; BATCH];
        let mut filled = 0;
        for word in words {
            for bit in ones(world.now.mask(word, false)) {
                let node = word * 64 + bit;
                let fanout = self.fanout.of(node);
                calls += fanout;
                out_max = out_max.max(fanout);

                for _ in 0..fanout {
                    let called = stream.other(node, world.nodes);
                    if !world.arrives(&mut stream) {
                        continue;
                    }
                    batch[filled] = called;
                    filled += 1;
                    if filled == BATCH {
                        learnt += deliver(world, &batch);
                        filled = 0;
                    }
                }
            }
        }

        learnt += deliver(world, &batch[..filled]);
        Done { traffic: sent(calls, calls, out_max), learnt }
    }

    /// Simulates all pushes of a round in which few nodes are uninformed, by drawing only the gaps between hits.
    fn push_late(&self, world: &World) -> Done {
        let lists = world.chunks(4, |words, _| {
            let absent = |word| ones(world.now.mask(word, true)).map(move |bit| word * 64 + bit);
            words.flat_map(absent).map(|node| node as u32).collect::<Vec<_>>()
        });
        let uninformed = lists.concat();

        let (calls, out_max) = match &self.fanout {
            Fanout::Same(fanout) => (world.informed() * fanout, *fanout),
            Fanout::Tail(_) => self.calls_of_informed(world),
        };

        let gaps = Gaps::new((1.0 - world.loss) * world.uninformed as f64 / (world.nodes - 1) as f64);
        let learnt = pieces(world.threads, calls.div_ceil(SLOTS), |piece| {
            let mut stream = world.stream(5, piece);
            let piece_calls = SLOTS.min(calls - piece * SLOTS);
            let mut call = gaps.next(&mut stream);
            let mut learnt = 0;
            while call < piece_calls {
                let hit = uninformed[stream.below(uninformed.len() as u64) as usize];
                learnt += u64::from(world.next.set(u64::from(hit)));
                call = call.saturating_add(1).saturating_add(gaps.next(&mut stream));
            }
            learnt
        });

        Done {
            traffic: sent(calls, calls, out_max),
            learnt: learnt.into_iter().sum(),
        }
    }

    /// Returns the fan-outs of uninformed nodes.
    fn asks(&self) -> &Fanout {
        self.asks.as_ref().unwrap_or(&self.fanout)
    }

    /// Returns the sum and the maximum of the fan-outs of all informed nodes.
    fn calls_of_informed(&self, world: &World) -> (u64, u64) {
        let sums = world.chunks(6, |words, _| {
            let informed = |word| ones(world.now.mask(word, false)).map(move |bit| word * 64 + bit);
            words
                .flat_map(informed)
                .map(|node| self.fanout.of(node))
                .fold((0, 0), join)
        });
        sums.into_iter().fold((0, 0), |(sum, max), (chunk_sum, chunk_max)| {
            (sum + chunk_sum, max.max(chunk_max))
        })
    }

    /// Simulates the pulls of one chunk of callers.
    fn pull(&self, world: &World, gaps: Gaps, words: std::ops::Range<u64>, mut stream: Stream) -> Done {
        let mut requests = 0;
        let mut answers = 0;
        let mut learnt = 0;
        let mut out_max = 0;
        let mut gap = gaps.next(&mut stream);
        for word in words {
            let callers = world.now.mask(word, true);
            // Skip the whole word if the next answered pull lies beyond its callers.
            if let Fanout::Same(fanout) = self.asks() {
                let calls = u64::from(callers.count_ones()) * fanout;
                if gap >= calls {
                    gap -= calls;
                    requests += calls;
                    continue;
                }
            }

            for bit in ones(callers) {
                let node = word * 64 + bit;
                let mut calls = self.asks().of(node);
                requests += calls;
                out_max = out_max.max(calls);

                let mut got_answer = false;
                while gap < calls {
                    calls -= gap + 1;
                    answers += 1;
                    got_answer |= world.arrives(&mut stream);
                    gap = gaps.next(&mut stream);
                }
                gap -= calls;
                learnt += u64::from(got_answer && world.next.set(node));
            }
        }

        if let Fanout::Same(fanout) = self.asks() {
            out_max = *fanout;
        }
        Done {
            traffic: sent(answers, requests + answers, out_max),
            learnt,
        }
    }

    /// Simulates every call of one chunk of callers, including the calls that have no effect.
    fn every_call(&self, world: &World, words: std::ops::Range<u64>, mut stream: Stream) -> Done {
        let mut result = Done::default();
        for word in words {
            let informed = world.now.mask(word, false);
            for bit in ones(informed | world.now.mask(word, true)) {
                let node = word * 64 + bit;
                let is_informed = informed >> bit & 1 == 1;
                let makes_calls = if is_informed { self.push } else { self.pull };
                if makes_calls {
                    self.calls(world, node, is_informed, &mut stream, &mut result);
                }
            }
        }
        result
    }

    /// Simulates the calls of one node: pushes if the node is informed, and pulls otherwise.
    fn calls(&self, world: &World, node: u64, is_informed: bool, stream: &mut Stream, result: &mut Done) {
        let fanouts = if is_informed { &self.fanout } else { self.asks() };
        let fanout = fanouts.of(node);
        let pushes = if is_informed { fanout } else { 0 };
        result.traffic.add(sent(pushes, fanout, fanout));

        for _ in 0..fanout {
            let called = stream.other(node, world.nodes);
            if !world.arrives(stream) {
                continue;
            }

            world.arrived(called);
            if is_informed {
                result.learnt += u64::from(world.next.set(called));
            } else if world.now.get(called) {
                world.answered(called);
                result.traffic.add(sent(1, 1, 0));
                if world.arrives(stream) {
                    world.arrived(node);
                    result.learnt += u64::from(world.next.set(node));
                }
            }
        }
    }
}

/// Adds one fan-out to a running sum and maximum.
fn join((sum, max): (u64, u64), fanout: u64) -> (u64, u64) {
    (sum + fanout, max.max(fanout))
}

/// Informs the called nodes. Returns how many of them did not know the rumor yet.
fn deliver(world: &World, batch: &[u64]) -> u64 {
    // Load all words first, so that the cache misses overlap. Atomic writes would wait for each miss in turn.
    std::hint::black_box(batch.iter().fold(0, |sum, &node| sum ^ world.next.touch(node)));
    batch.iter().map(|&node| u64::from(world.next.set(node))).sum()
}

/// Returns the traffic of `datagrams` datagrams, of which `rumor` carry the rumor. `out_max` is the maximum that one
/// node sent of its own accord.
pub(super) fn sent(rumor: u64, datagrams: u64, out_max: u64) -> Traffic {
    Traffic {
        rumor: rumor.into(),
        datagrams: datagrams.into(),
        out_max,
        ..Traffic::default()
    }
}
