//! Requests: calls from one member to a handler at another.
//!
//! `call` is the caller's interface, and `serve` the handler's. Both send an [`Action`] to the driver, where `drive`
//! connects the `machine` to the core. The `inbox` holds the requests that have arrived, until a handler takes them.

mod call;
mod drive;
mod envelope;
mod inbox;
mod machine;
mod serve;

use bytes::Bytes;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use crate::{Error, Target};
pub use call::{CALL_TIMEOUT, Call, CallError};
pub(crate) use drive::RequestDriver;
pub(crate) use inbox::{Access, Inbox, RequestFilter};
#[cfg(feature = "http")]
pub(crate) use inbox::{Listener, TakeError};
pub(crate) use machine::{Cause, REQUESTS_SERVICE, Verdict};
use machine::{Outcome, Ticket};
pub use serve::{Request, Requests};

/// The maximum size of the payload of a request, in bytes.
pub const REQUEST_MAX: usize = 1 << 20;

/// The maximum size of the response to a request, in bytes.
pub const RESPONSE_MAX: usize = 1 << 20;

/// The names of the library's own requests begin with this. Only a handler for exactly such a name gets them.
const RESERVED_PREFIX: &str = "hearsay/";

/// Why such a request has not run at a member without that handler. Callers recognise the text, so it must not change.
pub(crate) const ABSENT_REASON: &str = "it does not offer this service";

/// Refuses the name of one of the library's own requests.
#[cfg(feature = "http")]
pub(crate) fn check_unreserved(name: &str) -> Result<(), Error> {
    if name.starts_with(RESERVED_PREFIX) {
        return Err(Error::config(
            "name",
            format!("names that begin with {RESERVED_PREFIX} are the library's own"),
        ));
    }
    Ok(())
}

/// The channel to the driver. It has no limit, since each entry belongs to a future or a request that exists anyway.
type Actions = mpsc::UnboundedSender<Action>;

/// What callers and handlers ask of the driver. Unlike a closure, an action needs no reply.
#[derive(Debug)]
pub(crate) enum Action {
    /// The result is an error if the member is not known or not alive.
    Call {
        token: u64,
        to: Target,
        request: Bytes,
        deadline: Instant,
        result: oneshot::Sender<Result<Outcome, Error>>,
    },
    Cancel {
        token: u64,
    },
    Reply {
        ticket: Ticket,
        verdict: Verdict,
        bytes: Bytes,
    },
}
