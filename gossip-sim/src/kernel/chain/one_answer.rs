//! The Markov chain of rumor spreading by push-pull with one call per round, in which a node takes only one of the
//! calls that reach it. The state is the number of informed nodes.
//!
//! Of n nodes, I are informed and U are not, and a datagram is lost with probability p. Every node calls one of all n
//! nodes, so the calls are like balls of two colours, informed and uninformed, that fall into bins. Occ(M, U) is the
//! number of bins that M balls hit among U bins, and Hyp(total, good; draws) is the hypergeometric distribution. One
//! round is:
//!
//! ```text
//! A ~ Bin(I, 1−p), a ~ Bin(A, U/n)           calls of informed nodes that arrive; those of them at uninformed nodes
//! B ~ Bin(U, 1−p), b ~ Bin(B, I/n)           calls of uninformed nodes that arrive; those of them at informed nodes
//! D ~ Hyp(a + B − b, a; Occ(a + B − b, U))   uninformed nodes that take an informed caller's call
//! Q ~ Hyp(A − a + b, b; Occ(A − a + b, I))   uninformed callers whose call an informed node takes
//! P ~ Bin(Q, 1−p)                            … and whose answer arrives
//! I ← I + D + P − Hyp(U, D; P)               less those who learnt twice
//! ```
//!
//! The calls that are taken are a uniform choice of as many balls as there are bins hit, so their colours are
//! hypergeometric. The nodes that learn by a push and the nodes that learn by an answer are uniform and independent
//! sets only if a node may call itself.

use super::Chain;
use super::binomial::{binomial, hypergeometric};
use super::occupancy::Occupancy;
use crate::kernel::outcome::Traffic;
use crate::kernel::random::Stream;
use crate::kernel::strategy::Spec;

/// The chain of the equations above.
pub(super) struct OneAnswerChain {
    nodes: u64,
    uninformed: u64,
    loss: f64,
}

impl OneAnswerChain {
    pub(super) fn new(spec: &Spec) -> Self {
        Self {
            nodes: spec.nodes,
            uninformed: spec.nodes - 1,
            loss: spec.loss,
        }
    }
}

/// Draws how many calls of one kind are taken, when `kind` calls of this kind and `others` calls of the other kind
/// arrive at `called` nodes.
fn draw_taken_calls(kind: u64, others: u64, called: u64, stream: &mut Stream) -> u64 {
    let taken = Occupancy { balls: u128::from(kind + others), bins: called }.sample(stream);
    hypergeometric(kind + others, kind, taken, stream)
}

impl Chain for OneAnswerChain {
    fn uninformed(&self) -> u64 {
        self.uninformed
    }

    fn round(&mut self, stream: &mut Stream) -> Traffic {
        let uninformed = self.uninformed;
        let informed = self.nodes - self.uninformed;
        let arrive = 1.0 - self.loss;
        let share = |nodes: u64| nodes as f64 / self.nodes as f64;
        let mut draw = |trials: u64, probability| binomial(trials.into(), probability, stream) as u64;

        let pushes = draw(informed, arrive);
        let pulls = draw(uninformed, arrive);
        let pushes_to_uninformed = draw(pushes, share(uninformed));
        let pulls_to_informed = draw(pulls, share(informed));

        let learnt_by_push = draw_taken_calls(pushes_to_uninformed, pulls - pulls_to_informed, uninformed, stream);
        let answers = draw_taken_calls(pulls_to_informed, pushes - pushes_to_uninformed, informed, stream);
        let learnt_by_pull = binomial(answers.into(), arrive, stream) as u64;

        self.uninformed -=
            learnt_by_push + learnt_by_pull - hypergeometric(uninformed, learnt_by_push, learnt_by_pull, stream);
        // This chain does not count the received datagrams.
        Traffic {
            rumor: u128::from(informed) + u128::from(answers),
            datagrams: u128::from(self.nodes) + u128::from(answers),
            out_max: 1,
            answers_max: Some(1),
            in_max: None,
        }
    }
}
