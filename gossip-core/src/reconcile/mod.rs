//! Compares the sets of members and events that two nodes know, for anti-entropy. Digests show whether and roughly
//! where the sets differ. Sketches, whose size is proportional to the difference, reveal the differing items.

pub(crate) mod digest;
pub(crate) mod sketch;
