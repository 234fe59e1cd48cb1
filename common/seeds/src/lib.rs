//! What the simulators of the protocol and of the control plane share.

mod draw;
mod search;

pub use draw::RandomStream;
pub use search::{RunStatistics, SeedsArguments, print_line, search};
