//! The errors of the round kernel. Each error means that the caller's request is invalid, and is found before anything
//! is simulated.

use super::strategy::Strategy;

/// The reason why a [`Spec`](super::Spec) cannot be simulated with the requested method.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub enum KernelError {
    /// The loss is not a probability below 1.
    #[error("loss = {0} is not a probability from 0 to below 1; at 1 nothing ever arrives")]
    Loss(f64),
    /// The cluster has fewer than two nodes.
    #[error("{0} nodes: somebody must be there to be told, so at least 2")]
    TooFew(u64),
    /// The cluster has more nodes than the method supports.
    #[error("{nodes} nodes are more than the {max} that {method} can take for {strategy}")]
    TooMany {
        /// The requested number of nodes.
        nodes: u64,
        /// The maximum number of nodes.
        max: u64,
        /// The name of the method, for the message.
        method: &'static str,
        /// The requested strategy.
        strategy: Strategy,
    },
    /// The strategy has no Markov chain, because its state cannot be reduced to a few counts.
    #[error("{0} has no exact chain, since its future does not depend on counts alone; use the method \"nodes\"")]
    NotACount(Strategy),
    /// A parameter of the strategy is out of its range.
    #[error("{what} = {value} is out of range: {range}")]
    Parameter {
        /// The name of the parameter.
        what: &'static str,
        /// The value that was given.
        value: f64,
        /// A description of the valid range.
        range: &'static str,
    },
}
