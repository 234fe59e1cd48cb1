//! Building blocks that do not depend on the protocol.

pub(crate) mod backlog;
pub(crate) mod backoff;
pub(crate) mod hash;
pub(crate) mod math;
pub(crate) mod permutation;
pub(crate) mod rng;
pub(crate) mod time;
