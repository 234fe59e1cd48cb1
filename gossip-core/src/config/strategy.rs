//! The strategies by which a node spreads events, and the behaviour that each implies.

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
/// Under every strategy, events also travel on probes and on messages between applications, and anti-entropy finds the
/// events that a node missed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[cfg_attr(
    any(feature = "protocol", feature = "typed"),
    derive(serde::Serialize, serde::Deserialize)
)]
#[cfg_attr(any(feature = "protocol", feature = "typed"), serde(rename_all = "kebab-case"))]
pub enum Strategy {
    /// A node with news calls random members in each round.
    Push,
    /// Every node calls random members in each round and receives events in their answers. This is faster than push
    /// once half of the nodes are informed. But a new event waits until some node asks for it, and an idle cluster
    /// keeps calling.
    Pull,
    /// Calls carry news, and answers carry what the caller lacks (Karp, Schindelhauer, Shenker, Vöcking, FOCS 2000).
    PushPull,
    /// A node forwards an event as soon as it receives it, so the spreading time depends on network latency instead of
    /// rounds. Push-pull rounds reach the nodes that forwarding misses: a share of about e^−k with fan-out k, and more
    /// under packet loss. [`forwards_max`](crate::Config::forwards_max) limits the forwarding.
    ///
    /// With [`Fanout::Logarithmic`], three of the receivers are the node's successors on three rings of all members, so
    /// a node is missed only if datagrams are lost. While a node sees no loss, no burst and no change of the
    /// membership, it therefore saves up to two of its k forwards, and the rounds.
    Eager,
}

/// Behaviour of a strategy: a row of the table at [`Strategy`].
#[derive(Debug, Clone, Copy)]
pub(crate) struct StrategyRules {
    /// `None` if `Config::idle_calls` decides.
    pub(crate) calls_without_news: Option<bool>,
    pub(crate) asks_for_answer: bool,
    pub(crate) calls_carry_events: bool,
    pub(crate) forwards_at_once: bool,
}

impl Strategy {
    /// All strategies.
    pub const ALL: [Self; 4] = [Self::Push, Self::Pull, Self::PushPull, Self::Eager];

    pub(crate) const fn rules(self) -> StrategyRules {
        match self {
            Self::Push => StrategyRules {
                calls_without_news: Some(false),
                asks_for_answer: false,
                calls_carry_events: true,
                forwards_at_once: false,
            },
            Self::Pull => StrategyRules {
                calls_without_news: Some(true),
                asks_for_answer: true,
                calls_carry_events: false,
                forwards_at_once: false,
            },
            Self::PushPull => StrategyRules {
                calls_without_news: None,
                asks_for_answer: true,
                calls_carry_events: true,
                forwards_at_once: false,
            },
            Self::Eager => StrategyRules {
                calls_without_news: None,
                asks_for_answer: true,
                calls_carry_events: true,
                forwards_at_once: true,
            },
        }
    }
}

impl Config {
    /// Returns true if a node without news calls others.
    pub(crate) fn calls_without_news(&self) -> bool {
        self.strategy.rules().calls_without_news.unwrap_or(self.idle_calls)
    }

    /// Returns true if an event that was sent `transmissions` times is to be sent again. `held` is the time since this
    /// node received the event, and `limit` is the retransmit limit.
    pub(crate) fn keeps_sending(&self, transmissions: u8, held: Duration, limit: u8) -> bool {
        match self.fanout {
            Fanout::Fixed(_) | Fanout::Logarithmic => transmissions < limit,
            // A node with a large fan-out would reach the limit in one round. So it sends an event for
            // `retransmit_multiplier` rounds instead.
            Fanout::Growing | Fanout::HeavyTail { .. } => {
                held < self.gossip_interval * u32::from(self.retransmit_multiplier)
            }
        }
    }
}
