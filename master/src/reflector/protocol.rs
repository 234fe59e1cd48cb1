//! The master's instructions to the reflector, and the reflector's responses.
//!
//! The master is the same executable as the reflector, so the messages have no version.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

use gossip_plan::Judge;
use gossip_records::record::FaultCounts;
use netem::BandwidthCounts;
use serde::{Deserialize, Serialize};

/// One fault in the network, with the id under which its start and end are reported.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct NetworkFault {
    pub(crate) id: u32,
    pub(crate) model: netem::Fault<IpAddr>,
}

/// A message from the master to the reflector.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) enum Instruction {
    /// Ends all faults, clears the counts, and seeds the later random draws. `judge` says whether faults apply only to
    /// UDP or also to other IP packets.
    ///
    /// Packets other than UDP are judged or counted only between `nodes`, so that faults never affect the master's
    /// connections. `None` stands for all hosts.
    Reset {
        seed: u64,
        judge: Judge,
        nodes: Option<BTreeSet<IpAddr>>,
    },
    /// Starts a fault for the datagrams of these hosts.
    Impair { hosts: Vec<IpAddr>, fault: NetworkFault },
    /// Lets a sleep, a partition or a pause that these hosts carry out themselves strike the frames in their queues.
    InterruptLinks {
        hosts: Vec<IpAddr>,
        outage: netem::Fault<IpAddr>,
    },
    /// Loses the frames in the queues of a host that has crashed.
    EndProcess(IpAddr),
    /// Starts a fault for the datagrams of all hosts, including those that appear later.
    ImpairAll(NetworkFault),
    /// Ends all faults.
    Heal,
    /// Sends a datagram that no fault affects.
    Inject {
        from: IpAddr,
        to: SocketAddr,
        payload: Vec<u8>,
    },
    /// Asks for the `ReflectorTally`.
    Collect,
}

/// The response to an instruction, or the reason why it failed. Only the response to [`Instruction::Collect`] has a
/// tally.
pub(crate) type ReflectorResponse = Result<Option<ReflectorTally>, String>;

/// A summary of what the reflector has done since the last [`Instruction::Reset`].
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct ReflectorTally {
    /// The starts and ends of faults, in order.
    pub(crate) changes: Vec<FaultChange>,
    /// Counts of the fault models, by host.
    pub(crate) counts: Vec<(IpAddr, FaultCounts)>,
    /// The queue counts of the hosts that had a limited bandwidth.
    pub(crate) bandwidth: Vec<(IpAddr, BandwidthCounts)>,
    /// The number of IP packets between nodes that passed without being judged, because they were not UDP.
    pub(crate) unjudged: u64,
    /// The number of frames of all kinds that the reflector read.
    pub(crate) frames: u64,
    /// The number of frames that were lost without a fault, because the reflector did not read them in time or could
    /// not send them.
    pub(crate) frames_dropped: u64,
    /// The median time by which datagrams were sent later than the fault models asked. A datagram's delay counts from
    /// its arrival in the kernel.
    pub(crate) lateness_median_ns: u64,
    /// The 99th percentile of the same lateness.
    pub(crate) lateness_p99_ns: u64,
}

/// The beginning or the end of a fault at one host.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FaultChange {
    pub(crate) host: IpAddr,
    pub(crate) fault: u32,
    /// True if the fault began, and false if it ended.
    pub(crate) active: bool,
    pub(crate) at_ns: u64,
}
