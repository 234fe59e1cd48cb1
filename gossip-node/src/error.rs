//! The error type of the agent's public API. Each message also tells the user what to do about the error.

use std::io;
use std::net::SocketAddr;

use gossip_core::CommandError;
use thiserror::Error;

use crate::versions::RELEASE_MIN;

/// The reason why an agent cannot start, or why an operation failed.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum Error {
    /// A value of the configuration cannot be used.
    #[error("{key}: {reason}")]
    Config {
        /// The name of the setting, one of [`Config::KEYS`](crate::Config::KEYS).
        key: &'static str,
        /// The problem and its remedy.
        reason: String,
    },
    /// The address cannot be bound.
    #[error(
        "bind: cannot listen at {address}: {source}. Another agent may run there, or it is no address of this machine"
    )]
    Bind {
        /// The address.
        address: SocketAddr,
        /// The error from the operating system.
        source: io::Error,
    },
    /// No member has this name or address.
    #[error("there is no member {0}: name one of those that `members` lists")]
    NoMember(String),
    /// Several members have this name.
    #[error("{0} is the name of several members: take the address")]
    SeveralMembers(String),
    /// No seed has answered in time. The agent keeps trying.
    #[error(
        "no seed has answered so far: is an agent there, with the same network and keyring, and is the UDP port open? \
         If either agent uses TLS, both need it, and an open TCP port."
    )]
    NoAnswer,
    /// The agent has not joined a cluster. The string lists the causes. The agent keeps trying.
    #[error("not joined: {0}")]
    NotJoined(String),
    /// This agent has already answered the query.
    #[error("this query was answered before, and only the first answer counts")]
    Answered,
    /// The protocol refused the command.
    #[error(transparent)]
    Refused(#[from] CommandError),
    /// The agent has left or was stopped.
    #[error("the agent has ended: start another one")]
    Ended,
    /// The event was not sent, because earlier events did not spread in time to make room for it.
    #[error("earlier events have not reached all members yet, so this one was not sent: try again later")]
    Overloaded,
    /// The agent has left, but no member confirmed some of its events. The value is the number of these events.
    #[error("the agent has left, but no member confirmed {0} of its events: they may or may not arrive")]
    NotHandedOver(u64),
    /// The agent has left, and no member has confirmed its last state.
    #[error("the agent has left, but no member confirmed its last state: it may or may not arrive")]
    StateNotHandedOver,
    /// The agent did not catch up with the cluster in time. The string gives the cause.
    #[error("not synced yet: {0}")]
    NotSynced(String),
    /// Some members have not seen this agent's state or tags. The string names them, with a remedy.
    #[error("not seen yet by {0}")]
    NotSeen(String),
    /// The member's handler has answered a request with an error.
    #[error("the request failed at {member}: {reason}")]
    RequestFailed {
        /// Name of the member.
        member: String,
        /// The handler's error.
        reason: String,
    },
    /// The member with this name has received a request, but its response has not arrived in time.
    #[error("{0} received the request, but did not respond in time: check that a handler runs there, or wait longer")]
    Unanswered(String),
    /// The request to this member may have run, but has no response.
    #[error("the request to {member} may have run: {reason}")]
    Unfinished {
        /// Name of the member.
        member: String,
        /// The cause, such as the member's death.
        reason: String,
    },
    /// The member with this name runs a release that this one does not work with.
    #[error("{0} runs an older release: upgrade it to {RELEASE_MIN} or later")]
    OldMember(String),
    /// The member with this name did not respond to a request or to an internal call between agents.
    #[error("{0} did not respond: try again when it is reachable or has been declared dead")]
    NoResponse(String),
    /// The member with this name or address is dead or has left.
    #[error("{0} is dead or has left: try again when it is alive")]
    NotAlive(String),
    /// The change would make this agent's state too large. Nothing has changed.
    #[error("keys and values would take {len} bytes, at most {max} are allowed: delete some, or raise state_max")]
    StateTooLarge {
        /// The total size that the keys and values would have after the change, in bytes.
        len: usize,
        /// The limit.
        max: usize,
    },
    /// This agent has no room for the state of the member with this name.
    #[error("this agent has no room for the state of {0}: raise state_memory")]
    StateMissing(String),
    /// A long message or a request did not reach the member's application, so it is safe to repeat.
    #[error("not delivered to {member}: {reason}")]
    NotDelivered {
        /// Name of the receiver.
        member: String,
        /// The cause and its remedy.
        reason: String,
    },
    /// A long or relayed message was sent, but the receiver's acknowledgement did not arrive.
    #[error("the message to {member} may or may not have been delivered: {reason}")]
    Unconfirmed {
        /// Name of the receiver.
        member: String,
        /// The cause and its remedy.
        reason: String,
    },
    /// No member has served a key of the set of shards with this name in time. The call has not run.
    #[error(
        "no member has served this key of the shards {0:?} in time: \
         check that members call serve_shards with this name and reach each other, or wait longer"
    )]
    KeyNotServed(String),
    /// Keys of a set of shards have not reached another member. After a drain they are still here, unless their
    /// states cannot be written as JSON. After a leave their states are lost.
    #[error(
        "no other member has taken {keys} keys of the shards {name:?}: \
         see the log, and check that another one serves them, is reachable, and is not draining"
    )]
    ShardsNotHandedOver {
        /// The name of the set.
        name: String,
        /// The number of keys.
        keys: usize,
    },
}

impl Error {
    pub(crate) fn config(key: &'static str, reason: impl Into<String>) -> Self {
        Self::Config { key, reason: reason.into() }
    }
}
