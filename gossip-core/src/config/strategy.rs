//! Strategies for spreading events.

use core::time::Duration;

use super::{Config, Fanout};

/// Strategy for spreading events.
///
/// | | calls without news | asks for an answer | calls carry events | forwards at once |
/// |---|---|---|---|---|
/// | push | no | no | yes | no |
/// | pull | always | yes | no | no |
/// | push-pull | with [`idle_calls`](crate::Config::idle_calls) | yes | yes | no |
/// | eager | with [`idle_calls`](crate::Config::idle_calls) | yes | yes | yes |
///
/// Under each strategy events also travel on probes and on messages between applications, and anti-entropy finds what a node missed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[cfg_attr(any(feature = "protocol", feature = "typed"), derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(any(feature = "protocol", feature = "typed"), serde(rename_all = "kebab-case"))]
pub enum Strategy {
    /// A node with news calls random members in each round.
    Push,
    /// Every node calls random members in each round and receives events in their answers. Quicker than push once half of the nodes are
    /// informed. But a new event waits until somebody asks, and an idle cluster calls all the same.
    Pull,
    /// Calls carry news, and answers carry what the caller lacks (Karp, Schindelhauer, Shenker, Vöcking, FOCS 2000).
    PushPull,
    /// A node forwards an event as soon as it receives it, so events spread in network latencies and not in rounds. Rounds of push-pull
    /// reach the nodes that this misses: a share of about e^−k with fan-out k, and more under loss. With
    /// [`Fanout::Logarithmic`] one of the k is the node's successor on a ring of the members, so only loss leaves any.
    /// [`forwards_max`](crate::Config::forwards_max) bounds it.
    Eager,
}

/// Behaviour of a strategy: a row of the table at [`Strategy`].
#[derive(Debug, Clone, Copy)]
pub(crate) struct Rules {
    /// `None` if the configuration decides.
    pub(crate) calls_without_news: Option<bool>,
    pub(crate) asks_for_answer: bool,
    pub(crate) calls_carry_events: bool,
    pub(crate) forwards_at_once: bool,
}

impl Strategy {
    /// All strategies.
    pub const ALL: [Self; 4] = [Self::Push, Self::Pull, Self::PushPull, Self::Eager];

    pub(crate) const fn rules(self) -> Rules {
        let (calls_without_news, asks_for_answer, calls_carry_events, forwards_at_once) = match self {
            Self::Push => (Some(false), false, true, false),
            Self::Pull => (Some(true), true, false, false),
            Self::PushPull => (None, true, true, false),
            Self::Eager => (None, true, true, true),
        };
        Rules { calls_without_news, asks_for_answer, calls_carry_events, forwards_at_once }
    }
}

impl Config {
    /// Returns true if a node without news calls others.
    pub(crate) fn calls_without_news(&self) -> bool {
        self.strategy.rules().calls_without_news.unwrap_or(self.idle_calls)
    }

    /// Returns true if an event is to be sent again after so many transmissions. `held` is the time since this node received it, and
    /// `limit` the retransmit limit.
    pub(crate) fn keeps_sending(&self, transmissions: u8, held: Duration, limit: u8) -> bool {
        match self.fanout {
            Fanout::Fixed(_) | Fanout::Logarithmic => transmissions < limit,
            // A node that makes many calls would reach the limit in one round. So it sends an event for λ rounds.
            Fanout::Growing | Fanout::HeavyTail { .. } => {
                held < self.gossip_interval * u32::from(self.retransmit_multiplier)
            }
        }
    }
}
