//! Gossip over TCP with mutual TLS, for networks without UDP (feature `tls`).
//!
//! ```no_run
//! # async fn example() -> Result<(), gossip_node::Error> {
//! let builder = gossip_node::Agent::builder().tls("agent.pem", "agent.key", "authorities.pem");
//! let (agent, events) = builder.join("seed.example").start().await?;
//! # Ok(())
//! # }
//! ```
//!
//! Such an agent listens at one TCP port, and sends no UDP. All members of a cluster use TLS, or none.
//!
//! A member is anybody whose certificate comes from one of the authorities, and has the DNS name [`DEFAULT_NAME`] or
//! that of [`Builder::tls_name`]. A certificate names no address, and must allow both `serverAuth` and `clientAuth`.
//!
//! The agent notices within a few seconds when the files change. If it cannot use the new ones, it logs a warning and
//! keeps the old ones. [`Agent::reload`](crate::Agent::reload) uses new files at once, and can also change their paths
//! and the name. Turning TLS on or off, and changing the limit on connections, needs a restart.
//!
//! A certificate without `extendedKeyUsage` allows both uses. A private key that every user can read is refused, unless
//! it is on a read-only mount.
//!
//! Call [`Agent::leave`](crate::Agent::leave) before the program ends. Without a running runtime nothing can be sent
//! over TLS, so the others would take the agent for dead.

// A connection carries datagrams in one direction only, from the agent that has opened it.
//
// - Sending: `transport` gives a datagram to the `pool`, which puts it into the peer's `outbox`. A task in `dial`
//   writes it. `queue` and `liveness` decide what is dropped, and when a connection is given up.
// - Receiving: `listen` admits connections, and a task in `receive` reads each one.
// - Both: `wire` has the frames, `stream` an established connection, and `endpoint` what the tasks share.
// - Certificates: `credentials` reads them, `trust` judges them, and `renewal` replaces them.
//
// docs/dev/design/library.md gives the reasons.

mod credentials;
mod dial;
mod endpoint;
mod listen;
mod liveness;
mod outbox;
mod pool;
mod queue;
mod receive;
mod renewal;
mod stream;
mod transport;
mod trouble;
mod trust;
mod wire;

use std::time::Duration;

#[cfg(doc)]
use crate::Builder;
pub(crate) use credentials::{CredentialSettings, Credentials};
pub(crate) use endpoint::TlsEndpoint;
pub(crate) use stream::MemberStream;
pub(crate) use transport::TlsTransport;
pub(crate) use trouble::TlsTrouble;

/// The DNS name that every member's certificate must have, unless [`Builder::tls_name`] sets another.
pub const DEFAULT_NAME: &str = "hearsay.internal";

/// The value for [`Builder::tls_name`] that admits every certificate of the authorities, whatever its names.
pub const ANY_NAME: &str = "*";

/// The default for [`Builder::tls_connections`].
pub const DEFAULT_CONNECTIONS: usize = 256;

/// The time in which a connection must be established, from TCP's first packet to the `Welcome`.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// The time for which one end of a closing connection waits for the other.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// The maximum number of evicted connections in each direction that are still delivering their last datagrams.
const CLOSING_MAX: usize = 64;
