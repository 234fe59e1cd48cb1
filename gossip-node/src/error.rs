//! Errors that callers see. Each text names the remedy.

use std::io;
use std::net::SocketAddr;

use gossip_core::CommandError;
use thiserror::Error;

/// Reason why an agent cannot start, or did not do what it was asked for.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum Error {
    /// A value of the configuration cannot be used.
    #[error("{key}: {reason}")]
    Config {
        /// Its name, one of [`Config::KEYS`](crate::Config::KEYS).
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
        /// Cause.
        source: io::Error,
    },
    /// No member has this name or address.
    #[error("there is no member {0}: name one of those that `members` lists")]
    NoMember(String),
    /// Several members have this name.
    #[error("{0} is the name of several members: take the address")]
    SeveralMembers(String),
    /// No seed has answered in time. The agent goes on asking.
    #[error(
        "no seed has answered so far: is an agent there, with the same network and keyring, and is the UDP port open? \
         Behind address translation, the seed needs release 0.1.2 or later: if it prints 0.1.0, \
         docs/compatibility.md tells which it is"
    )]
    NoAnswer,
    /// The agent has not joined, for the causes in the text. It goes on trying.
    #[error("not joined: {0}")]
    NotJoined(String),
    /// The query has this agent's answer already.
    #[error("this query was answered before, and only the first answer counts")]
    Answered,
    /// The protocol refused it.
    #[error(transparent)]
    Refused(#[from] CommandError),
    /// The agent has left or was stopped.
    #[error("the agent has ended: start another one")]
    Ended,
    /// There was no room for the event in time. It was not sent.
    #[error("earlier events have not reached all members yet, so this one was not sent: try again later")]
    Overloaded,
    /// The agent has left, and no member has confirmed so many of its events.
    #[error("the agent has left, but no member confirmed {0} of its events: they may or may not arrive")]
    NotHandedOver(u64),
    /// The agent has left, and no member has confirmed its last state.
    #[error("the agent has left, but no member confirmed its last state: it may or may not arrive")]
    StateNotHandedOver,
    /// The agent did not catch up with the cluster in time, for the cause in the text.
    #[error("not synced yet: {0}")]
    NotSynced(String),
    /// The member has answered a request with an error, or has ended meanwhile.
    #[error("the request failed at {member}: {reason}")]
    RequestFailed {
        /// Name of the member.
        member: String,
        /// Its application's text, or the cause.
        reason: String,
    },
    /// The member with this name has received a request, but its response has not arrived in time.
    #[error("{0} received the request, but did not respond in time: check that a handler runs there, or wait longer")]
    Unanswered(String),
    /// The member with this name does not know the feature.
    #[error("{0} runs an older release that does not support this: upgrade it first")]
    OldMember(String),
    /// The member with this name did not respond to a call.
    #[error("{0} did not respond: try again when it is reachable or has been declared dead")]
    NoResponse(String),
    /// The member with this name or address is dead or has left.
    #[error("{0} is dead or has left: try again when it is alive")]
    NotAlive(String),
    /// The change would make this agent's state too large. Nothing has changed.
    #[error("keys and values would take {len} bytes, at most {max} are allowed: delete some, or raise state_max")]
    StateTooLarge {
        /// Bytes of all keys and values after the change.
        len: usize,
        /// The limit.
        max: usize,
    },
    /// This agent has no room for the state of the member with this name.
    #[error("this agent has no room for the state of {0}: raise state_memory")]
    StateMissing(String),
    /// A long message was not delivered, so it is safe to repeat.
    #[error("the message to {member} was not delivered: {reason}")]
    NotDelivered {
        /// Name of the receiver.
        member: String,
        /// The cause and its remedy.
        reason: String,
    },
    /// A long message was sent whole, but its receipt is missing.
    #[error("the message to {member} may or may not have been delivered: {reason}")]
    Unconfirmed {
        /// Name of the receiver.
        member: String,
        /// The cause and its remedy.
        reason: String,
    },
}

impl Error {
    pub(crate) fn config(key: &'static str, reason: impl Into<String>) -> Self {
        Self::Config { key, reason: reason.into() }
    }
}
