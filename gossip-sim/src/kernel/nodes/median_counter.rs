//! Simulates the median-counter algorithm node by node (Karp, Schindelhauer, Shenker, Vöcking, FOCS 2000, §3). It
//! spreads a rumor by push-pull, and uses counters to decide when to stop.
//!
//! A node is uninformed (A), counts (B-1 to B-ctr_max), spreads for a few more rounds (C), or is silent (D). In each
//! round, every node that is not silent calls one other node, and the two exchange their states. With ctr_max =
//! c_rounds = ⌈ln ln n⌉, the rules are:
//!
//! - An A that hears from a B becomes B-1.
//! - An A or B that hears from a C becomes C.
//! - A B-m becomes B-(m+1) if, among the nodes that it heard from in a round, more had a counter of m or above than had
//!   a smaller counter or were uninformed. Beyond ctr_max it becomes C.
//! - A C falls silent after c_rounds rounds, and all informed nodes do when the rumor's age is 4·⌈ln n⌉.
//!
//! Each node needs twelve bits: four for its state, and eight for what it hears in a round.

use std::ops::Range;
use std::sync::atomic::{AtomicU8, AtomicU64, Ordering::Relaxed};

use super::Protocol;
use super::uniform::sent_traffic;
use super::world::{RoundResult, World};
use crate::kernel::random::Stream;

/// The states of all nodes.
pub(super) struct MedianCounter {
    /// Sixteen states of four bits per word.
    states: Vec<AtomicU64>,
    /// What each node heard in this round.
    heard: Vec<AtomicU8>,
    /// The value of both ctr_max and c_rounds.
    rounds_max: u8,
    /// The rumor's age, in rounds, at which all informed nodes fall silent.
    age_max: u64,
    /// The number of nodes in state B or C.
    active_nodes: u64,
    age: u64,
}

/// A state in four bits: 0 is A, 1 to 7 are B-1 to B-7, 8 to 14 are the rounds of C, 15 is D.
type NodeState = u8;
const A: NodeState = 0;
const C: NodeState = 8;
const D: NodeState = 15;

/// The byte of what a node has heard has two flags and a count of votes. The count starts at 32, and is the votes for
/// raising the node's counter minus the votes against. A node would have to be called by 31 others in one round to
/// overflow it, which at 10⁹ nodes happens once in 10²⁴ rounds.
const HEARD_C: u8 = 0x80;
const HEARD_B: u8 = 0x40;
const VOTES_MASK: u8 = 0x3f;
const VOTES_ZERO: u8 = 0x20;

impl MedianCounter {
    pub(super) fn new(nodes: u64) -> Self {
        let ln = libm::log(nodes as f64);
        let counter = Self {
            states: (0..nodes.div_ceil(16)).map(|_| AtomicU64::new(0)).collect(),
            heard: (0..nodes).map(|_| AtomicU8::new(VOTES_ZERO)).collect(),
            rounds_max: (libm::ceil(libm::log(ln.max(1.0))) as u8).clamp(1, 7),
            age_max: 4 * libm::ceil(ln) as u64,
            active_nodes: 1,
            age: 0,
        };

        // Node 0 starts the rumor, in state B-1.
        counter.states[0].store(1, Relaxed);
        counter
    }

    #[inline]
    fn state(&self, node: u64) -> NodeState {
        (self.states[(node >> 4) as usize].load(Relaxed) >> ((node & 15) * 4) & 15) as NodeState
    }

    /// Records that `node`, which is in `state`, has heard from a node in the state `other`.
    #[inline]
    fn record_heard(&self, node: u64, state: NodeState, other: NodeState) {
        let heard = &self.heard[node as usize];
        match (state, other) {
            (D | C.., _) | (A, A) => {}
            (_, C..) => {
                heard.fetch_or(HEARD_C, Relaxed);
            }
            (A, _) => {
                heard.fetch_or(HEARD_B, Relaxed);
            }
            (mine, theirs) if theirs >= mine => {
                heard.fetch_add(1, Relaxed);
            }
            _ => {
                heard.fetch_sub(1, Relaxed);
            }
        }
    }

    /// Simulates the calls of one chunk of nodes, which is given as a range of words of 64 nodes.
    fn simulate_calls(&self, world: &World, words: Range<u64>, mut stream: Stream) -> RoundResult {
        let mut rumor = 0;
        let mut datagrams = 0;
        for node in words.start * 64..(words.end * 64).min(world.nodes) {
            let caller_state = self.state(node);
            if caller_state == D {
                continue;
            }

            let called = stream.other_node(node, world.nodes);
            datagrams += 1;
            rumor += u64::from(caller_state != A);
            if !world.draw_arrival(&mut stream) {
                continue;
            }

            world.count_arrival(called);
            let called_state = self.state(called);
            // Silent nodes do not answer, and two uninformed nodes have nothing to exchange.
            if called_state == D || (caller_state == A && called_state == A) {
                continue;
            }

            self.record_heard(called, called_state, caller_state);
            world.count_answer(called);
            datagrams += 1;
            rumor += u64::from(called_state != A);
            if world.draw_arrival(&mut stream) {
                world.count_arrival(node);
                self.record_heard(node, caller_state, called_state);
            }
        }
        let calls_per_node = 1;
        RoundResult {
            traffic: sent_traffic(rumor, datagrams, calls_per_node),
            learnt: 0,
        }
    }

    /// Returns the state that follows `state`, given what the node has heard in the round.
    fn next_state(&self, state: NodeState, heard: u8) -> NodeState {
        let votes = heard & VOTES_MASK;
        match state {
            D => D,
            C.. if state - C + 1 >= self.rounds_max => D,
            C.. => state + 1,
            _ if heard & HEARD_C != 0 => C,
            A => NodeState::from(heard & HEARD_B != 0),
            _ if votes <= VOTES_ZERO => state,
            _ if state >= self.rounds_max => C,
            _ => state + 1,
        }
    }

    /// Moves one chunk of nodes to their next states. Returns the number of nodes that have learnt the rumor, and the
    /// number of nodes in state B or C.
    fn advance_states(&self, world: &World, words: Range<u64>) -> (u64, u64) {
        let mut learnt = 0;
        let mut active = 0;
        for word in words.start * 4..(words.end * 4).min(world.nodes.div_ceil(16)) {
            let old = self.states[word as usize].load(Relaxed);
            let mut new = 0;
            for slot in 0..16.min(world.nodes - word * 16) {
                let node = word * 16 + slot;
                let before = (old >> (slot * 4) & 15) as NodeState;
                let after = self.next_state(before, self.heard[node as usize].swap(VOTES_ZERO, Relaxed));
                let after = if self.age >= self.age_max && after != A {
                    D
                } else {
                    after
                };

                learnt += u64::from(before == A && after != A && world.informed_after.insert(node));
                active += u64::from(after != A && after != D);
                new |= u64::from(after) << (slot * 4);
            }
            self.states[word as usize].store(new, Relaxed);
        }
        (learnt, active)
    }
}

impl Protocol for MedianCounter {
    fn round(&mut self, world: &World) -> RoundResult {
        self.age += 1;
        let mut result =
            RoundResult::sum(world.map_chunks(1, |words, stream| self.simulate_calls(world, words, stream)));
        let changes = world.map_chunks(2, |words, _| self.advance_states(world, words));
        result.learnt = changes.iter().map(|&(learnt, _)| learnt).sum();
        self.active_nodes = changes.iter().map(|&(_, active)| active).sum();
        result
    }

    fn outlasts_spread(&self) -> bool {
        true
    }

    fn is_silent(&self) -> bool {
        self.active_nodes == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks a table of transitions against the rules, with ctr_max = c_rounds = 3.
    #[test]
    fn states_follow_the_rules_of_the_paper() {
        let counter = MedianCounter { rounds_max: 3, ..MedianCounter::new(2) };
        let votes = VOTES_ZERO + 1;
        let against = VOTES_ZERO - 1;
        let table = [
            (A, VOTES_ZERO, A),
            (A, VOTES_ZERO | HEARD_B, 1),
            (A, VOTES_ZERO | HEARD_B | HEARD_C, C),
            (1, VOTES_ZERO, 1),
            (1, against, 1),
            (1, votes, 2),
            (3, votes, C),
            (2, against | HEARD_C, C),
            (C, VOTES_ZERO, C + 1),
            (C + 2, VOTES_ZERO, D),
            (D, VOTES_ZERO | HEARD_C, D),
        ];

        for (state, heard, after) in table {
            assert_eq!(
                counter.next_state(state, heard),
                after,
                "{state} having heard {heard:#x}"
            );
        }
    }

    #[test]
    fn a_node_counts_those_who_are_as_far_as_itself_against_those_who_are_not() {
        let counter = MedianCounter::new(2);
        for (state, others, votes) in [(2, vec![2, 3, 1, A], 0), (2, vec![2, 5], 2), (3, vec![A, 1, 2], -3_i8)] {
            others
                .into_iter()
                .for_each(|other| counter.record_heard(0, state, other));
            let heard = counter.heard[0].swap(VOTES_ZERO, Relaxed);
            assert_eq!((heard & VOTES_MASK) as i8 - 32, votes);
        }
    }
}
