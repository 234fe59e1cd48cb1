//! Tells agents that this node is not one of them.
//!
//! Agents (the crate `gossip-node`) call each other's services through service messages, and begin with a *hello* that
//! asks for the other's abilities. A program that is built on this crate alone knows nothing of these calls. If its
//! node were silent, an agent could not tell it from a member that is unreachable, and would wait for it.
//!
//! ```text
//!   hello      1 | call id u64 | HELLO_QUESTION
//!   response   0 | call id u64 | NOT_AN_AGENT | length u8 | the version of this crate
//! ```

use bytes::Bytes;

use super::Node;
use crate::base::time::Instant;
use crate::model::address::Address;

/// The text of a hello. It keeps a node from responding to a program's own service messages.
#[doc(hidden)]
pub const HELLO_QUESTION: &[u8] = b"which services does this hearsay member offer?";

/// The bit in the first byte of the response to a hello which says that the member offers no services.
#[doc(hidden)]
pub const NOT_AN_AGENT: u8 = 0x80;

impl<A: Address> Node<A> {
    /// Responds to a service message if it is an agent's hello, unless this node's driver does that itself.
    pub(super) fn respond_to_hello(&mut self, now: Instant, from: A, message: &[u8]) {
        if self.driver_serves_calls {
            return;
        }
        let Some([1, call_id @ ..]) = message.strip_suffix(HELLO_QUESTION) else {
            return;
        };

        let version = env!("CARGO_PKG_VERSION").as_bytes();
        let response = Bytes::from([&[0], call_id, &[NOT_AN_AGENT, version.len() as u8], version].concat());
        let is_repeated = false;
        // The agent repeats its hello if this response is refused or lost.
        let _ = self.send_service_request(now, from, &response, is_repeated);
    }
}
