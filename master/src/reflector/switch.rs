//! Makes the decisions of the reflector. To *judge* a frame is to decide whether it is dropped, delayed or sent back at
//! once.
//!
//! Each host has its own fault models (`Netem`), and a datagram passes first the sender's and then the receiver's. This
//! module has no IO and no clock.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use gossip_plan::Judge;
use gossip_records::record::FaultCounts;
use netem::spec::Direction;
use netem::{BandwidthCounts, Endpoint, Fate, Fault, Netem, Passage};

use super::frame::{self, IpPacket, Mac, PacketKind};
use super::protocol::{FaultChange, NetworkFault};

/// The maximum number of hosts that have their own fault models. All further hosts share one set of models.
const HOSTS_MAX: usize = 1 << 14;

/// The address that stands for all hosts beyond [`HOSTS_MAX`].
const OVERFLOW_HOST: IpAddr = IpAddr::V4(std::net::Ipv4Addr::UNSPECIFIED);

/// The maximum number of fragmented datagrams whose verdict is kept for their further fragments.
const FRAGMENTED_MAX: usize = 1 << 10;

/// The decision about a frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    /// Faults do not apply to the frame, so it is sent back at once.
    Pass,
    /// The frame is sent back after this delay.
    Deliver(Duration),
    /// The frame has passed its sender's faults, and reaches its receiver's faults after this delay.
    /// [`Switch::judge_arrival`] then decides about it.
    Forward(Duration),
    /// The frame waits for a link of limited bandwidth. [`Switch::judge_release`] decides about it after this delay.
    Queue(Duration, Passage),
    /// The frame is dropped, because a fault loses it, it is addressed to the reflector's own interface, or it is too
    /// short.
    Drop,
}

/// The fault models and the counts of one host.
#[derive(Debug)]
struct HostFaults {
    netem: Netem,
    /// The ids of the active faults that were started for this host in particular.
    active_faults: BTreeSet<u32>,
    /// The number of delayed datagrams for which the reflector's delay queue had no room.
    queue_dropped: u64,
    /// The sum of the times by which delayed datagrams were sent too late.
    late_sum: Duration,
}

/// The fault models of all hosts on the network.
#[derive(Debug)]
pub(super) struct Switch {
    /// The hardware address of the reflector's own interface.
    own_mac: Mac,
    seed: u64,
    /// The kinds of packet that faults apply to.
    judged_kinds: Judge,
    /// The hosts between which packets other than UDP are judged or counted, or `None` for all hosts. See
    /// `Instruction::Reset`.
    nodes: Option<BTreeSet<IpAddr>>,
    /// The number of IP packets between nodes that passed without being judged, because they were not UDP.
    pub(super) unjudged: u64,
    /// The hardware address of each host, learnt from the frames that the host sent.
    macs: BTreeMap<IpAddr, Mac>,
    /// Hosts are told apart by their IPv4 or IPv6 address.
    hosts: BTreeMap<IpAddr, HostFaults>,
    /// Faults that every new host gets.
    common_faults: Vec<NetworkFault>,
    /// The times at which faults end, each with the fault's host.
    fault_ends: BTreeSet<(Duration, IpAddr)>,
    /// The verdict on the first fragment of each incomplete datagram, which its further fragments share. The key is the
    /// sender, the receiver, the fragment id, and the side on which the judging began.
    fragment_verdicts: BTreeMap<(IpAddr, IpAddr, u32, Direction), Verdict>,
    /// The starts and ends of faults so far.
    changes: Vec<FaultChange>,
}

impl Switch {
    /// Creates a switch without faults, for the interface with the hardware address `own_mac`.
    pub(super) fn new(own_mac: Mac, seed: u64) -> Self {
        Self {
            own_mac,
            seed,
            judged_kinds: Judge::default(),
            nodes: None,
            unjudged: 0,
            macs: BTreeMap::new(),
            hosts: BTreeMap::new(),
            common_faults: Vec::new(),
            fault_ends: BTreeSet::new(),
            fragment_verdicts: BTreeMap::new(),
            changes: Vec::new(),
        }
    }

    /// Forgets all faults and counts, but not the hardware addresses.
    pub(super) fn reset(&mut self, seed: u64, judged: Judge, nodes: Option<BTreeSet<IpAddr>>) {
        *self = Self {
            judged_kinds: judged,
            nodes,
            macs: std::mem::take(&mut self.macs),
            ..Self::new(self.own_mac, seed)
        };
    }

    /// Returns the verdict on a frame that was just read, and the host whose fault delays the frame, if there is one.
    pub(super) fn judge(&mut self, now: Duration, frame: &[u8]) -> (Verdict, Option<IpAddr>) {
        let Some((to_mac, from_mac)) = frame::mac_addresses(frame) else {
            return (Verdict::Drop, None);
        };
        let packet = frame::parse_packet(frame);
        if let Some(packet) = packet
            && (self.macs.len() < HOSTS_MAX || self.macs.contains_key(&packet.from))
        {
            self.macs.insert(packet.from, from_mac);
        }

        if to_mac == self.own_mac {
            return (Verdict::Drop, None);
        }

        let Some(packet) = packet else {
            return (Verdict::Pass, None);
        };
        let is_node = |host| self.nodes.as_ref().is_none_or(|nodes| nodes.contains(host));
        let is_other = packet.kind == PacketKind::Other && is_node(&packet.from) && is_node(&packet.to);
        if packet.kind == PacketKind::Udp || (is_other && self.judged_kinds == Judge::Ip) {
            return self.judge_packet(now, packet, Direction::Out);
        }
        self.unjudged += u64::from(is_other);
        (Verdict::Pass, None)
    }

    /// Returns the verdict of the receiver's faults on a frame that was [forwarded](Verdict::Forward), and the host
    /// whose fault delays the frame further, if there is one.
    pub(super) fn judge_arrival(&mut self, now: Duration, frame: &[u8]) -> (Verdict, Option<IpAddr>) {
        frame::parse_packet(frame).map_or((Verdict::Pass, None), |packet| {
            self.judge_packet(now, packet, Direction::In)
        })
    }

    /// Returns the verdict on a frame that has waited in a [queue](Verdict::Queue), and the host whose fault delays the
    /// frame further, if there is one.
    pub(super) fn judge_release(&mut self, now: Duration, frame: &[u8], passage: Passage) -> (Verdict, Option<IpAddr>) {
        let Some(packet) = frame::parse_packet(frame) else {
            return (Verdict::Pass, None);
        };
        let is_outgoing = passage.direction == Direction::Out;
        let host = self.ensure_host(now, if is_outgoing { packet.from } else { packet.to });

        match self.host_mut(host).netem.release(passage) {
            Fate::Drop(_) => (Verdict::Drop, None),
            Fate::Queue { delay, passage } => (Verdict::Queue(delay, passage), Some(host)),
            Fate::Deliver { .. } if is_outgoing => self.judge_packet(now, packet, Direction::In),
            Fate::Deliver { delay } => (Verdict::Deliver(delay), None),
        }
    }

    /// Judges a packet, which may be a fragment. With `first_side` set to `Out` the packet passes the faults of both
    /// its hosts, and with `In` only those of its receiver.
    fn judge_packet(&mut self, now: Duration, packet: IpPacket, first_side: Direction) -> (Verdict, Option<IpAddr>) {
        let Some(fragment) = packet.fragment else {
            return self.judge_datagram(now, packet, first_side);
        };

        let key = (packet.from, packet.to, fragment.id, first_side);
        let known = self.fragment_verdicts.remove(&key).map(|verdict| (verdict, None));
        let (verdict, cause) = known.unwrap_or_else(|| self.judge_datagram(now, packet, first_side));

        if !fragment.is_last {
            if self.fragment_verdicts.len() >= FRAGMENTED_MAX {
                self.fragment_verdicts.pop_first();
            }
            self.fragment_verdicts.insert(key, verdict);
        }
        (verdict, cause)
    }

    /// Passes a datagram through the faults of its hosts, beginning on the side `side`. A datagram that its sender
    /// delays meets the faults that its receiver has when it arrives.
    fn judge_datagram(&mut self, now: Duration, packet: IpPacket, side: Direction) -> (Verdict, Option<IpAddr>) {
        let (host, peer) = match side {
            Direction::Out => (packet.from, packet.to),
            Direction::In => (packet.to, packet.from),
        };
        let host = self.ensure_host(now, host);
        let fate = self.host_mut(host).netem.judge(now, side, endpoint(peer), packet.len);
        self.record_ended_faults(now, host);

        match (fate, side) {
            (Fate::Drop(_), _) => (Verdict::Drop, None),
            (Fate::Queue { delay, passage }, _) => (Verdict::Queue(delay, passage), Some(host)),
            (Fate::AT_ONCE, Direction::Out) => self.judge_datagram(now, packet, Direction::In),
            (Fate::AT_ONCE, Direction::In) => (Verdict::Deliver(Duration::ZERO), None),
            (Fate::Deliver { delay }, Direction::Out) => (Verdict::Forward(delay), Some(host)),
            (Fate::Deliver { delay }, Direction::In) => (Verdict::Deliver(delay), Some(host)),
        }
    }

    /// Creates the fault models of a host, unless it has them already. Returns the address under which they are kept,
    /// which is `OVERFLOW_HOST` if there are too many hosts.
    fn ensure_host(&mut self, now: Duration, host: IpAddr) -> IpAddr {
        let host = if self.hosts.len() < HOSTS_MAX || self.hosts.contains_key(&host) {
            host
        } else {
            OVERFLOW_HOST
        };
        if !self.hosts.contains_key(&host) {
            let mut netem = Netem::new(self.seed, endpoint(host));
            for fault in &self.common_faults {
                start_fault(&mut netem, now, fault);
            }
            self.hosts.insert(
                host,
                HostFaults {
                    netem,
                    active_faults: BTreeSet::new(),
                    queue_dropped: 0,
                    late_sum: Duration::ZERO,
                },
            );
        }
        host
    }

    fn host_mut(&mut self, host: IpAddr) -> &mut HostFaults {
        self.hosts.get_mut(&host).expect("it was admitted")
    }

    /// Starts a fault of one host.
    pub(super) fn impair(&mut self, now: Duration, host: IpAddr, fault: &NetworkFault) {
        let host = self.ensure_host(now, host);
        let state = self.host_mut(host);
        start_fault(&mut state.netem, now, fault);
        state.active_faults.insert(fault.id);

        self.changes.push(FaultChange {
            host,
            fault: fault.id,
            active: true,
            at_ns: whole_nanos(now),
        });
        self.record_ended_faults(now, host);
    }

    /// Lets an outage that a host carries out itself strike the frames in that host's queues.
    pub(super) fn interrupt_links(&mut self, now: Duration, host: IpAddr, outage: &Fault<IpAddr>) {
        if let Some(state) = self.hosts.get_mut(&host) {
            state.netem.interrupt_links(now, &outage.map(|peer| endpoint(*peer)));
        }
    }

    /// Loses the frames in the queues of a host that has crashed.
    pub(super) fn end_process(&mut self, now: Duration, host: IpAddr) {
        if let Some(state) = self.hosts.get_mut(&host) {
            state.netem.end_process(now);
        }
    }

    /// Starts a fault of all present and future hosts.
    pub(super) fn impair_all(&mut self, now: Duration, fault: NetworkFault) {
        for host in self.hosts.values_mut() {
            start_fault(&mut host.netem, now, &fault);
        }
        self.common_faults.push(fault);
    }

    /// Ends all faults.
    pub(super) fn heal(&mut self, now: Duration) {
        self.advance(now);
        self.common_faults.clear();
        for (&host, state) in &mut self.hosts {
            state.netem.heal();
            let ended = std::mem::take(&mut state.active_faults).into_iter();
            self.changes.extend(ended.map(|fault| FaultChange {
                host,
                fault,
                active: false,
                at_ns: whole_nanos(now),
            }));
        }
    }

    /// Returns the time at which to call [`Self::advance`].
    pub(super) fn next_advance_at(&self) -> Option<Duration> {
        self.fault_ends.first().map(|(end, _)| *end)
    }

    /// Ends the faults whose time is over.
    pub(super) fn advance(&mut self, now: Duration) {
        while let Some(&(end, host)) = self.fault_ends.first()
            && end <= now
        {
            self.fault_ends.pop_first();
            self.record_ended_faults(now, host);
        }
    }

    /// Records the faults of `host` that have ended by `now`, and schedules the next end.
    fn record_ended_faults(&mut self, now: Duration, host: IpAddr) {
        while let Some(fault) = self.host_mut(host).netem.poll_ended(now) {
            self.host_mut(host).active_faults.remove(&fault);
            self.changes.push(FaultChange {
                host,
                fault,
                active: false,
                at_ns: whole_nanos(now),
            });
        }
        if let Some(end) = self.host_mut(host).netem.next_end() {
            self.fault_ends.insert((end, host));
        }
    }

    /// Records what became of a datagram that a fault of `host` delayed. `late` is the time by which the datagram was
    /// sent too late, or `None` if the delay queue had no room for it.
    pub(super) fn record_delayed(&mut self, host: IpAddr, late: Option<Duration>) {
        match (self.hosts.get_mut(&host), late) {
            (Some(host), Some(late)) => host.late_sum += late,
            (Some(host), None) => host.queue_dropped += 1,
            (None, _) => {}
        }
    }

    /// Builds a frame with a UDP datagram for `to`. Returns an error if the hardware address of `to` is not known yet,
    /// or if the datagram cannot be built.
    pub(super) fn build_frame(&self, from: IpAddr, to: SocketAddr, payload: &[u8]) -> Result<Vec<u8>, String> {
        let mac = self
            .macs
            .get(&to.ip())
            .ok_or_else(|| format!("no frame of {} has passed the reflector", to.ip()))?;
        frame::build_udp((self.own_mac, SocketAddr::new(from, to.port())), (*mac, to), payload)
            .ok_or_else(|| format!("no datagram of {} bytes can go from {from} to {to}", payload.len()))
    }

    pub(super) fn changes(&self) -> Vec<FaultChange> {
        self.changes.clone()
    }

    pub(super) fn bandwidth_counts(&self) -> Vec<(IpAddr, BandwidthCounts)> {
        self.hosts
            .iter()
            .map(|(addr, host)| (*addr, host.netem.bandwidth_counts()))
            .filter(|(_, counts)| *counts != BandwidthCounts::default())
            .collect()
    }

    pub(super) fn counts(&self) -> Vec<(IpAddr, FaultCounts)> {
        let counts = |host: &HostFaults| FaultCounts {
            queue_dropped: host.queue_dropped,
            delay_late_sum_ns: host.late_sum.as_nanos() as f64,
            ..host.netem.counts().into()
        };
        self.hosts.iter().map(|(addr, host)| (*addr, counts(host))).collect()
    }
}

/// Starts a fault in the models of one host.
fn start_fault(netem: &mut Netem, now: Duration, fault: &NetworkFault) {
    netem.start(now, fault.id, &fault.model.map(|peer| endpoint(*peer)));
}

/// Returns the endpoint by which the fault models know a host. A host is one endpoint, whatever ports its programs use.
fn endpoint(host: IpAddr) -> Endpoint {
    Endpoint(match host {
        IpAddr::V4(host) => host.to_bits().into(),
        IpAddr::V6(host) => netem::seed::child(0, &host.to_string()),
    })
}

fn whole_nanos(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).expect("a machine runs for less than 500 years")
}

#[cfg(test)]
#[path = "switch_tests.rs"]
mod tests;
