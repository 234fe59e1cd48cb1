//! The *reflector* injects faults in the network, outside the nodes of an experiment. All frames between the nodes pass
//! through it, and it drops, delays or returns each of them.
//!
//! ```text
//!  node ── macvlan (VEPA) ──┐
//!  node ── macvlan (VEPA) ──┼── parent ═══ veth ═══ other end ── reflector ── orders of the master
//!  node ── macvlan (VEPA) ──┘
//! ```
//!
//! In VEPA mode, macvlan interfaces do not reach each other directly: every frame leaves through the parent interface.
//! The reflector reads the frame at the other end of the veth pair, asks the fault models whether to drop or delay it
//! if it is an IP packet between nodes, and sends it back. The programs on the network need no support for this.

mod driver;
mod frame;
mod lateness;
mod protocol;
mod remote;
mod socket;
pub(crate) mod standalone;
mod switch;

pub(crate) use driver::Reflector;
pub(crate) use protocol::{Instruction, NetworkFault, ReflectorTally};
pub(crate) use remote::{ReflectorClient, ReflectorServer};
