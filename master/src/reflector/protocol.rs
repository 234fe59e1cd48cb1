//! Instructions to the reflector and its responses. Both ends are the same program, so they have no version.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

use event_log::plan::Judge;
use event_log::record::FaultCounts;
use netem::BandwidthCounts;
use serde::{Deserialize, Serialize};

/// One fault of the network.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Fault {
    pub(crate) id: u32,
    pub(crate) model: netem::Fault<IpAddr>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) enum Instruction {
    /// Ends all faults, and draws later fates from this seed. Packets other than UDP matter only between `nodes`, so
    /// that the master's connections are never judged. `None` means all hosts.
    Reset { seed: u64, judge: Judge, nodes: Option<BTreeSet<IpAddr>> },
    /// Starts a fault for the datagrams of these hosts.
    Impair { hosts: Vec<IpAddr>, fault: Fault },
    /// Starts a fault for the datagrams of all hosts, including those that appear later.
    ImpairAll(Fault),
    /// Ends all faults.
    Heal,
    /// Sends a datagram that no fault affects.
    Inject { from: IpAddr, to: SocketAddr, payload: Vec<u8> },
    /// Asks for the [`Tally`].
    Collect,
}

/// Only [`Instruction::Collect`] has a tally.
pub(crate) type Response = Result<Option<Tally>, String>;

/// The work of the reflector since the last [`Instruction::Reset`].
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Tally {
    /// Beginnings and ends of faults, in order.
    pub(crate) changes: Vec<Change>,
    /// Counts of the fault models, by host.
    pub(crate) counts: Vec<(IpAddr, FaultCounts)>,
    /// Counts of the hosts that had a limited bandwidth.
    pub(crate) bandwidth: Vec<(IpAddr, BandwidthCounts)>,
    /// IP packets between nodes that passed because they were not UDP.
    pub(crate) unjudged: u64,
    /// Frames of all kinds that it read.
    pub(crate) frames: u64,
    /// Frames that it lost without a fault: it did not read them in time, or could not send them.
    pub(crate) frames_dropped: u64,
    /// Time by which UDP datagrams were sent later than the fault models asked, from their arrival in the kernel.
    pub(crate) lateness_median_ns: u64,
    pub(crate) lateness_p99_ns: u64,
}

/// The beginning or the end of a fault at one host.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Change {
    pub(crate) host: IpAddr,
    pub(crate) fault: u32,
    pub(crate) active: bool,
    pub(crate) at_ns: u64,
}
