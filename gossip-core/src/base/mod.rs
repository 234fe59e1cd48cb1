//! General building blocks of the gossip core that do not depend on the protocol: time, random numbers, hashes, integer
//! logarithms, a retransmission queue and a backoff.

pub(crate) mod backlog;
pub(crate) mod backoff;
pub(crate) mod hash;
pub(crate) mod math;
pub(crate) mod permutation;
pub(crate) mod rng;
pub(crate) mod time;
