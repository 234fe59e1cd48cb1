//! The messages between the control server and the agent on a host, as plain Rust types that mirror
//! `proto/session.proto`.
//!
//! A *session* is the connection that an agent keeps to the server.
//!
//! `grpc` has the gRPC form of these messages, and `token` the join token with which a machine enrols as a host.

#[cfg(feature = "grpc")]
pub mod grpc;
#[cfg(feature = "grpc")]
pub mod token;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// Version of the protocol, for [`Hello::version`].
pub const VERSION: u32 = 1;

/// A message from an agent to the server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FromHost {
    /// First message of a session.
    Hello(Hello),
    /// Facts about the host as JSON: system, sizes, load, free disk.
    Facts(String),
    /// Part of a command's output.
    Log(Log),
    /// The result of an order that has ended.
    Result(TaskResult),
}

/// A message from the server to an agent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ToHost {
    /// First message of a session.
    Welcome(Welcome),
    /// Tells the host to run a task.
    Order(Order),
    /// Cancels the order with this number.
    Cancel(u64),
    /// Confirms that the server has saved a log up to some offset.
    LogSaved(LogSaved),
    /// Tells the host that it may delete the order with this number, because the server has saved its result and its
    /// whole log.
    Forget(u64),
}

/// State of an agent at the start of a session.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Hello {
    /// Version of the protocol.
    pub version: u32,
    /// The highest order number that the agent ever accepted.
    pub last_order: u64,
    /// The numbers of the orders that the agent still stores, because the server has not told it to forget them.
    pub open_orders: Vec<u64>,
    /// Address at which the other members of the gossip network see the host.
    pub gossip_address: String,
}

/// The server's response to [`Hello`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Welcome {
    /// The largest number of bytes of logs that the agent may have sent without a confirmation.
    pub log_window: u32,
    /// The offset from which the agent should resume sending the log of each open order.
    pub logs: Vec<LogSaved>,
}

/// One action for one host. The server sends a host's orders in the sequence of their numbers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Order {
    /// The order's number. An agent ignores an order whose number is not above the last one that it accepted.
    pub number: u64,
    /// The action as JSON.
    pub action: String,
    /// Variables for the environment of the command.
    pub variables: BTreeMap<String, String>,
    /// The time limit for the action.
    pub timeout_seconds: u32,
    /// True if the order waits at the host until no other exclusive order is running.
    pub exclusive: bool,
}

/// A chunk of an order's log. The first chunk of each order is empty, and confirms that the order has arrived.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Log {
    /// Number of the order.
    pub order: u64,
    /// The offset of the chunk's first byte in the log. If it jumps ahead, the bytes in between are missing.
    pub offset: u64,
    /// The content of the chunk.
    pub data: Vec<u8>,
}

/// The server's confirmation of how much of a log it has saved.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogSaved {
    /// Number of the order.
    pub order: u64,
    /// The number of bytes that are saved.
    pub offset: u64,
}

/// The result of an order that has ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskResult {
    /// Number of the order.
    pub order: u64,
    /// Whether the order succeeded, failed, was cancelled or was refused.
    pub outcome: Outcome,
    /// Exit code of the command, if `reason` is empty.
    pub exit_code: i32,
    /// A message for users that says why there is no exit code: the command was interrupted, took too long, or could
    /// not start.
    pub reason: String,
    /// Length of the whole log.
    pub log_bytes: u64,
}

/// The way in which an order has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Outcome {
    /// The action succeeded.
    Successful,
    /// The action failed.
    Failed,
    /// The action was cancelled.
    Canceled,
    /// The host could not accept the order, for example because its disk is full.
    Refused,
}
