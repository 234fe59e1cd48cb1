//! Faults in the network.
//!
//! ```text
//!  node ── macvlan (VEPA) ──┐
//!  node ── macvlan (VEPA) ──┼── parent ═══ veth ═══ other end ── reflector ── orders of the master
//!  node ── macvlan (VEPA) ──┘
//! ```
//!
//! In VEPA mode macvlan interfaces do not reach each other directly: every frame leaves through the parent. The
//! reflector reads it at the other end, asks the fault models for the fate of each UDP datagram, and sends it back.
//! Other frames pass unchanged. The programs on the network need no support for this.
//!
//! `switch` decides, without IO. `driver` runs it on a packet socket, in a thread of its own. `remote` carries the
//! master's orders over a Unix socket, because on Docker the master is in a container. [`standalone`] runs the
//! reflector without a master.

mod driver;
mod frame;
mod lateness;
mod protocol;
mod remote;
mod socket;
pub mod standalone;
mod switch;

pub(crate) use driver::Reflector;
pub(crate) use protocol::{Fault, Instruction, Tally};
pub(crate) use remote::{Client, Server};
