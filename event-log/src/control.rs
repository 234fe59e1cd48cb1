//! Messages between the master and a node over their TCP connection: one JSON object per line.
//!
//! The node connects and sends [`Report::Hello`]. Then both sides prove that they know the [token](crate::token) of
//! the run, and the node carries out orders. It sends nothing else by itself: its
//! records wait until the master collects them, so that the measurement does not disturb the cluster. The node
//! deletes a record only when the master has acknowledged it, so a lost connection loses no records.

pub mod datagram;
#[doc(hidden)]
pub mod detailed;
pub mod extended;

use std::net::SocketAddr;

use netem::spec::{Delay, DropNext, Loss, Sleep, Span};
use serde::{Deserialize, Serialize};

use crate::Version;
use crate::record::Record;
use crate::token::{Challenge, Proof};

/// Longest line that either side accepts, bytes. A longer one ends the connection.
pub const LINE_MAX: usize = 1 << 20;

/// A message from the master to a node.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(tag = "order", rename_all = "snake_case")]
pub enum Order {
    /// Asks for [`Report::Proof`]. Answer to [`Report::Hello`].
    Challenge {
        /// The master's challenge.
        challenge: Challenge,
    },
    /// Proves that the master knows the token. Answer to [`Report::Proof`].
    Proof {
        /// The proof.
        proof: Proof,
    },
    /// Accepts the node.
    Welcome,
    /// Refuses the node, which then ends.
    Reject {
        /// Reason.
        reason: String,
    },
    /// Orders the node to join the cluster through these gossip addresses.
    Join {
        /// Addresses of the seeds.
        seeds: Vec<SocketAddr>,
    },
    /// Orders the node to start an event now. It records [`crate::record::RecordBody::EventStarted`].
    StartEvent {
        /// Index of the event within the run.
        index: u32,
        /// Length of the payload, bytes.
        payload_bytes: u32,
    },
    /// Starts a fault. The node records [`crate::record::RecordBody::FaultApplied`].
    Impair {
        /// Index of the fault within the setting.
        fault: u32,
        /// The fault.
        impairment: Impairment,
    },
    /// Ends all faults of the socket shim.
    Heal,
    /// Orders the node to say goodbye and end.
    Leave,
    /// Asks for all records that are neither acknowledged nor sent on this connection already, and then
    /// [`Report::Collected`]. The node may delete records with numbers below `acknowledged`.
    Collect {
        /// Number of the first record that the master does not have.
        acknowledged: u64,
    },
    /// Asks for the number of live members that the node sees, or for the list of them.
    View {
        /// True to ask for the list.
        list: bool,
    },
    /// Asks for the node's clock. The answer is [`Report::Clock`].
    ReadClock {
        /// The master's clock when it sent the question, nanoseconds. The answer repeats it.
        sent_ns: u64,
    },
    /// Holds the clock of the protocol: from now on it stands still for this time, and is then behind by it. The
    /// times of the records stay real. A node that is also stopped for this time (SIGSTOP) is like a suspended machine.
    HoldClock {
        /// Duration.
        duration: Span,
    },
    /// Orders the node to end without a goodbye, because the experiment is over.
    Stop,
}

/// A fault that the node's socket shim carries out.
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
        /// Duration.
        duration: Span,
    },
}

/// A message from a node to the master.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(tag = "report", rename_all = "snake_case")]
pub enum Report {
    /// First line of a connection.
    Hello {
        /// Schema version of the node.
        schema: Version,
        /// The node's name.
        name: String,
        /// Its gossip address.
        addr: SocketAddr,
        /// Its process id, as the node sees it.
        pid: u32,
        /// Identity of the running kernel. Equal to the master's if both read the same clock.
        boot_id: String,
        /// Number that distinguishes the lives of a restarted node.
        life: u64,
    },
    /// Proves that the node knows the token. Answer to [`Order::Challenge`].
    Proof {
        /// The node's challenge to the master.
        challenge: Challenge,
        /// The proof.
        proof: Proof,
    },
    /// One record.
    Record {
        /// The record.
        record: Record,
    },
    /// All records so far were sent.
    Collected {
        /// Number of the next record.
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
        /// The value from the question.
        sent_ns: u64,
        /// The node's clock when it read the question, nanoseconds.
        clock_ns: u64,
    },
    /// The node could not carry out an order.
    Refused {
        /// The order and the reason.
        reason: String,
    },
}
