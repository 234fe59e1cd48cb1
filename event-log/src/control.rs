//! Defines the messages between the master (the program `gossip-master`, which runs an experiment) and a node of the
//! experiment. They travel over a TCP connection, as one JSON object per line. The master sends *orders*, and the node
//! sends *reports*.
//!
//! The node connects and sends [`Report::Hello`]. Then both sides prove that they know the [token](crate::token) of the
//! run, and the node carries out orders. The node sends nothing else unasked: it keeps its records (its entries for the
//! experiment's log) until the master collects them, so that the measurement does not disturb the cluster. The node
//! deletes a record only when the master has acknowledged it, so a lost connection loses no records.
//!
//! `extended` has the messages that schema 1.4 added, and `complete` joins all messages in one enum for each direction.
//! `datagram` has the orders that reach a node on its gossip port instead.

#[doc(hidden)]
pub mod complete;
pub mod datagram;
pub mod extended;

use std::net::SocketAddr;

use netem::spec::{Delay, DropNext, Loss, Sleep, Span};
use serde::{Deserialize, Serialize};

use crate::Version;
use crate::record::Record;
use crate::token::{Challenge, Proof};

/// The maximum length of a line that either side accepts, in bytes. A longer line closes the connection.
pub const LINE_MAX: usize = 1 << 20;

/// A message from the master to a node.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(tag = "order", rename_all = "snake_case")]
pub enum Order {
    /// Asks for [`Report::Proof`]. This is the response to [`Report::Hello`].
    Challenge {
        /// The master's challenge.
        challenge: Challenge,
    },
    /// Proves that the master knows the token. This is the response to [`Report::Proof`].
    Proof {
        /// A hash of the token and both challenges.
        proof: Proof,
    },
    /// Accepts the node.
    Welcome,
    /// Refuses the node, which then exits.
    Reject {
        /// The reason for the refusal.
        reason: String,
    },
    /// Orders the node to join the cluster through these gossip addresses.
    Join {
        /// Addresses of the seeds.
        seeds: Vec<SocketAddr>,
    },
    /// Orders the node to start an event now. It records [`crate::record::RecordBody::EventStarted`].
    StartEvent {
        /// The index of the event within the run.
        index: u32,
        /// The length of the payload, in bytes.
        payload_bytes: u32,
    },
    /// Starts a fault. The node records [`crate::record::RecordBody::FaultApplied`].
    Impair {
        /// The index of the fault within its setting (a named set of faults in the experiment's plan).
        fault: u32,
        /// The fault.
        impairment: Impairment,
    },
    /// Ends all faults of the socket shim, the layer in the node that drops and delays datagrams.
    Heal,
    /// Orders the node to leave the cluster gracefully and exit.
    Leave,
    /// Asks for all records that have been neither acknowledged nor already sent on this connection, followed by
    /// [`Report::Collected`]. The node may delete records with numbers below `acknowledged`.
    Collect {
        /// The sequence number of the first record that the master does not have.
        acknowledged: u64,
    },
    /// Asks for the number of live members that the node sees, or for the list of them.
    View {
        /// True to ask for the list.
        list: bool,
    },
    /// Asks for the node's clock. The answer is [`Report::Clock`].
    ReadClock {
        /// The master's clock when it sent this order, in nanoseconds. The response repeats the value.
        sent_ns: u64,
    },
    /// Stops the clock that the gossip protocol reads for `duration`. Afterwards that clock stays behind by the same
    /// amount. The timestamps of records are not affected. A node whose process is also stopped for this time (SIGSTOP)
    /// behaves like a suspended machine.
    HoldClock {
        /// The time for which the clock stands still.
        duration: Span,
    },
    /// Orders the node to exit without announcing a leave, because the experiment is over.
    Stop,
}

/// A fault that the node injects itself, in the layer around its socket (the socket shim).
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Impairment {
    /// Datagrams are lost.
    Loss(Loss),
    /// Datagrams are delayed.
    Delay(Delay),
    /// The next datagrams are dropped.
    DropNext(DropNext),
    /// Nothing is sent or received.
    Sleep(Sleep),
    /// Nothing is sent to or received from these gossip addresses.
    Block {
        /// Nodes on the other side of the partition.
        peers: Vec<SocketAddr>,
        /// The duration of the partition.
        duration: Span,
    },
}

/// A message from a node to the master.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(tag = "report", rename_all = "snake_case")]
pub enum Report {
    /// Introduces the node. This is the first line of a connection.
    Hello {
        /// Schema version of the node.
        schema: Version,
        /// The node's name.
        name: String,
        /// The node's gossip address.
        addr: SocketAddr,
        /// The node's process id, as the node sees it.
        pid: u32,
        /// The identity of the running kernel, or an empty string if it is unknown. If it is known and equals the
        /// master's, both sides read the same clock.
        boot_id: String,
        /// A number that distinguishes the lives of a restarted node. A life lasts from one start to the exit or crash.
        life: u64,
    },
    /// Proves that the node knows the token. This is the response to [`Order::Challenge`].
    Proof {
        /// The node's challenge to the master.
        challenge: Challenge,
        /// A hash of the token and both challenges.
        proof: Proof,
    },
    /// One record.
    Record {
        /// The record.
        record: Record,
    },
    /// Confirms that all records so far have been sent.
    Collected {
        /// The sequence number that the node's next record will have.
        next: u64,
    },
    /// Answer to [`Order::View`].
    View {
        /// Number of live members, including the node itself.
        alive: u32,
        /// The live members, if the list was asked for. Otherwise empty.
        members: Vec<SocketAddr>,
    },
    /// Answer to [`Order::ReadClock`].
    Clock {
        /// The `sent_ns` of the order.
        sent_ns: u64,
        /// The node's clock when it read the order, in nanoseconds.
        clock_ns: u64,
    },
    /// The node could not carry out an order.
    Refused {
        /// The order and the reason.
        reason: String,
    },
}
