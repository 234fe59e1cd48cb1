//! Configuration of a node: all values, presets and checks.

mod fanout;
mod strategy;

use core::fmt;
use core::time::Duration;

use crate::model::address::Address;
use crate::model::member::METADATA_MAX;
use crate::wire;
pub use crate::wire::ClusterTag;
pub use fanout::Fanout;
pub use strategy::Strategy;

/// Most helpers of a probe.
pub(crate) const HELPERS_MAX: usize = 8;

/// Most accusers of a suspect: the first one and the greatest K.
pub(crate) const ACCUSERS_MAX: usize = 9;

/// The configuration of a node. Start from a preset and change what you need.
#[derive(Debug, Clone, PartialEq, Eq)]
#[cfg_attr(feature = "typed", derive(serde::Serialize, serde::Deserialize))]
pub struct Config {
    /// Cluster of the node. Datagrams of other clusters are dropped.
    pub cluster: ClusterTag,

    /// Time between two gossip rounds (T_g). Smaller: news spreads quicker in proportion, at the cost of more datagrams while there is news
    /// (with `idle_calls`: always).
    pub gossip_interval: Duration,
    /// True if rounds begin at the multiples of `gossip_interval` after the driver's origin. Then nodes with one clock begin them together,
    /// as in the theory of synchronous rounds. For experiments: on a real network all nodes would call at once. Otherwise each node has a
    /// random phase.
    pub synchronous_rounds: bool,
    /// Strategy for spreading events.
    pub strategy: Strategy,
    /// Number of members that a node calls in a round, or forwards an event to. More: quicker, and more datagrams in proportion while there
    /// are news.
    pub fanout: Fanout,
    /// True if a node calls in every round, even without news, so that the called members can answer with theirs. Push-pull needs this to
    /// spread in rounds. Without it, a node that missed an event receives it with its next probe (`probe_interval`). Costs `fanout` small
    /// datagrams in each round. No effect under push and pull.
    pub idle_calls: bool,
    /// Most datagrams that forward events at once in a gossip interval ([`Strategy::Eager`]). At the bound events wait for the next round,
    /// and that is counted. Smaller: a burst of events costs less and spreads slower.
    pub forwards_max: u16,
    /// λ: each node sends an update or event λ·⌈log10(N + 1)⌉ times (SWIM §4.1). Larger: fewer nodes are left to anti-entropy under loss,
    /// at the cost of redundant bytes. 3 to 6 is usual.
    pub retransmit_multiplier: u8,

    /// SWIM's protocol period T′: a node probes one member in each. Smaller: quicker detection, more datagrams.
    pub probe_interval: Duration,
    /// Time that a direct probe waits for its answer before helpers are asked. It must exceed nearly all round trips, and be less than
    /// `probe_interval`.
    pub probe_timeout: Duration,
    /// Least value to which measured round trips shorten `probe_timeout` for a member (RFC 6298: G is at least `probe_timeout_min /
    /// probe_pings`). If it equals `probe_timeout`, nothing is measured. Smaller: helpers are asked earlier about a quick member, and more
    /// needless pings are sent where round trips vary. The end of the period, and with it a suspicion, does not change. Costs four bytes of
    /// memory for each member.
    pub probe_timeout_min: Duration,
    /// SWIM's k: number of helpers that probe a member without an answer. More: fewer false suspicions under loss, more datagrams for each
    /// failed probe.
    pub indirect_probes: u8,
    /// Number of pings within one probe timeout, while there is no answer. They go on to the end of the period, and a helper pings as
    /// often. 1 is SWIM's single ping. More: fewer false suspicions under loss, more datagrams where round trips are longer than
    /// `probe_timeout / probe_pings`.
    pub probe_pings: u8,
    /// α of Lifeguard (LHA-Suspicion). A well-confirmed suspicion ends with a death after min = α·max(1, log10 N)·T′, or after
    /// `suspicion_min` if that is longer. An unconfirmed one lasts β·min. Larger: more time to refute, slower detection.
    pub suspicion_multiplier: u8,
    /// Shortest suspicion in a cluster of any size. The longest pause of a healthy member, and the time in which its refutation spreads,
    /// must fit into it and the protocol period before it. Larger: longer pauses are forgiven, slower detection in clusters of less than
    /// 10^(`suspicion_min`/(α·T′)) members.
    pub suspicion_min: Duration,
    /// β of Lifeguard (LHA-Suspicion). 1 is plain SWIM.
    pub suspicion_max_multiplier: u8,
    /// K of Lifeguard (LHA-Suspicion): number of independent confirmations after which the timeout is the shortest.
    pub suspicion_confirmations: u8,
    /// S of Lifeguard (LHA-Probe): greatest local health score. 0 switches LHA-Probe off.
    pub awareness_max: u8,

    /// Least time between two anti-entropy exchanges that this node starts while it has news to send. Without news, `gossip_interval` takes
    /// its place. Exchanges that bring nothing new double it.
    ///
    /// Zero switches anti-entropy off, for experiments: the node starts no exchange, so what gossip misses stays
    /// missed. It still answers the exchanges of others.
    pub sync_interval: Duration,
    /// Time for which an event is kept and sent to nodes that missed it. Its identity is remembered for half as long again. Larger: nodes
    /// may be away for longer, at the cost of memory.
    pub event_lifetime: Duration,
    /// Most events kept. At the bound the oldest one of the lowest priority is forgotten and counted. This may be the new one.
    pub events_max: usize,
    /// Most bytes of event payloads kept. At the bound the oldest event of the lowest priority is forgotten and counted.
    pub event_bytes_max: usize,
    /// Most identities of events that are remembered, for one and a half lifetimes, to prevent a second delivery. At the bound the oldest
    /// is forgotten and counted, and events as old as it are no longer accepted. Kept events do not give
    /// up their identity, so this should be well above [`events_max`](Self::events_max). Queries have a
    /// bound of the same size for themselves.
    pub event_ids_max: usize,

    /// Most open queries of this node, and most queries of others that it can answer. At the bound a new query of this node is refused. Of
    /// those of others, the one that ends first is dropped and counted. A query of this node takes two bits for each member.
    pub queries_max: usize,
    /// Number of answers to a query that all members together send in a second. Each waits for a random part of the time that all need at
    /// this rate, at most for half of the time to the deadline. Larger: quicker answers, and a burst at the origin of which some are lost.
    pub answers_per_second_max: u32,

    /// Time for which members that are dead or left are remembered, so that old claims about them are recognised.
    pub tombstone_lifetime: Duration,
    /// Most members, including those that are dead or left. At the bound new members are refused and counted.
    pub members_max: usize,
    /// Most members whose network coordinates are remembered (see [`Coordinate`](crate::Coordinate)). 0: no coordinates. Otherwise each
    /// `Ping` and `Ack` carries 8 to 20 bytes more. Larger: about 150 bytes of memory for each member. In a cluster that is larger than
    /// this, only the members heard lately are known, and outliers of round trips are not removed.
    pub coordinates_max: usize,
    /// Longest metadata of a member, in bytes.
    pub metadata_max: usize,
    /// True to keep an index of the names at the front of the metadata (see [`names`](crate::names)), for
    /// [`members_named`](crate::Node::members_named). Costs some 16 bytes for each member with a name. A node without an index passes the
    /// metadata on all the same.
    pub name_index: bool,
    /// Most changes of the membership that are kept for [`changes_since`](crate::Node::changes_since), each as large as an address. Larger:
    /// a reader may come more rarely and still need not read all members. 0: none are kept.
    pub changes_max: usize,
    /// Longest datagram sent, in payload bytes of the transport. 1,200 fits through usual tunnels; it is what QUIC asks of a path (RFC 9000).
    /// If an exchange or a probe has no answer, the node tries [`SHORT_LEN`](crate::SHORT_LEN).
    pub datagram_max: usize,
    /// Most datagrams sent per second, and a quarter of that at once. 0: no limit. At the limit, messages of failure detection go first,
    /// gossip calls are skipped and counted, and the rest waits in its order, at most `outbox_max`. Smaller: a bounded load on the network,
    /// slower spreading and joining. Failure detection alone needs two datagrams per `probe_interval`, and four times that while members
    /// fail. With less, live members are declared dead.
    pub datagrams_per_second_max: u32,
    /// Most messages that wait to be sent. At the bound new ones are refused and counted.
    pub outbox_max: usize,
}

impl Config {
    /// Preset for the nodes of one data centre: round trips of some milliseconds.
    #[must_use]
    pub const fn lan() -> Self {
        Self {
            cluster: ClusterTag(0),
            gossip_interval: Duration::from_millis(200),
            synchronous_rounds: false,
            strategy: Strategy::Eager,
            fanout: Fanout::Logarithmic,
            idle_calls: false,
            forwards_max: 64,
            retransmit_multiplier: 4,
            probe_interval: Duration::from_secs(1),
            probe_timeout: Duration::from_millis(500),
            probe_timeout_min: Duration::from_millis(100),
            indirect_probes: 3,
            probe_pings: 4,
            suspicion_multiplier: 1,
            suspicion_min: Duration::from_secs(3),
            suspicion_max_multiplier: 6,
            suspicion_confirmations: 3,
            awareness_max: 8,
            sync_interval: Duration::from_secs(2),
            event_lifetime: Duration::from_secs(60),
            events_max: 1024,
            event_bytes_max: 1 << 20,
            event_ids_max: 16_384,
            queries_max: 64,
            answers_per_second_max: 2_000,
            tombstone_lifetime: Duration::from_secs(60),
            members_max: 65_536,
            coordinates_max: 0,
            metadata_max: 256,
            name_index: false,
            changes_max: 1024,
            datagram_max: 1200,
            datagrams_per_second_max: 0,
            outbox_max: 1024,
        }
    }

    /// Preset for nodes far apart: round trips of hundreds of milliseconds, some loss.
    #[must_use]
    pub const fn wan() -> Self {
        Self {
            gossip_interval: Duration::from_millis(500),
            probe_interval: Duration::from_secs(5),
            probe_timeout: Duration::from_secs(3),
            probe_timeout_min: Duration::from_millis(800),
            suspicion_min: Duration::from_secs(15),
            sync_interval: Duration::from_secs(10),
            event_lifetime: Duration::from_secs(300),
            tombstone_lifetime: Duration::from_secs(300),
            ..Self::lan()
        }
    }

    /// Preset for nodes on one machine: round trips well below a millisecond.
    #[must_use]
    pub const fn local() -> Self {
        Self {
            gossip_interval: Duration::from_millis(100),
            probe_timeout: Duration::from_millis(200),
            probe_timeout_min: Duration::from_millis(60),
            ..Self::lan()
        }
    }

    /// Preset for comparisons with models of synchronous rounds.
    ///
    /// All nodes call one random member at the multiples of a second and receive an answer (push-pull, k = 1). An event is sent in every
    /// round. Failure detection and anti-entropy do not disturb. A second is long against the latencies, so a round is over before the next
    /// begins. A called node may answer with an event that it received in the same round. So all nodes are informed up to a round earlier
    /// than in the synchronous model.
    #[must_use]
    pub const fn lab() -> Self {
        Self {
            gossip_interval: Duration::from_secs(1),
            synchronous_rounds: true,
            strategy: Strategy::PushPull,
            fanout: Fanout::Fixed(1),
            idle_calls: true,
            retransmit_multiplier: 64,
            probe_interval: Duration::from_secs(3600),
            probe_timeout: Duration::from_secs(1800),
            probe_timeout_min: Duration::from_secs(1800),
            suspicion_min: Duration::from_secs(3600),
            sync_interval: Duration::from_secs(3600),
            event_lifetime: Duration::from_secs(3600),
            tombstone_lifetime: Duration::from_secs(3600),
            ..Self::lan()
        }
    }

    /// Checks whether the values are valid and fit together.
    ///
    /// # Errors
    /// The first value that is not valid.
    pub fn check(&self) -> Result<(), ConfigError> {
        for (name, span) in [
            ("gossip_interval", self.gossip_interval),
            ("probe_interval", self.probe_interval),
            ("probe_timeout", self.probe_timeout),
            ("probe_timeout_min", self.probe_timeout_min),
            ("suspicion_min", self.suspicion_min),
            ("event_lifetime", self.event_lifetime),
            ("tombstone_lifetime", self.tombstone_lifetime),
        ] {
            rule(
                (Duration::from_millis(1)..=Duration::from_secs(86_400)).contains(&span),
                name,
                "must be 1 ms to 1 day",
            )?;
        }
        let sync = (Duration::from_millis(1)..=Duration::from_secs(86_400)).contains(&self.sync_interval);
        rule(sync || self.sync_interval.is_zero(), "sync_interval", "must be 1 ms to 1 day, or 0 for no anti-entropy")?;
        rule(self.probe_timeout < self.probe_interval, "probe_timeout", "must be less than probe_interval")?;
        rule(self.probe_timeout_min <= self.probe_timeout, "probe_timeout_min", "must be at most probe_timeout")?;
        rule(self.fanout.is_valid(), "fanout", "must be 1 to 64, or the exponent of a heavy tail 1.5 to 10")?;
        for (name, value) in [
            ("retransmit_multiplier", self.retransmit_multiplier),
            ("suspicion_multiplier", self.suspicion_multiplier),
            ("suspicion_max_multiplier", self.suspicion_max_multiplier),
        ] {
            rule((1..=64).contains(&value), name, "must be 1 to 64")?;
        }
        rule(usize::from(self.indirect_probes) <= HELPERS_MAX, "indirect_probes", "must be 0 to 8")?;
        rule((1..=16).contains(&self.probe_pings), "probe_pings", "must be 1 to 16")?;
        rule(usize::from(self.suspicion_confirmations) < ACCUSERS_MAX, "suspicion_confirmations", "must be 0 to 8")?;
        self.check_bounds()
    }

    /// Returns the time for which an event counts as recent: `sync_interval`, or ten rounds without anti-entropy.
    pub(crate) fn recent_span(&self) -> Duration {
        if self.sync_interval.is_zero() { self.gossip_interval * 10 } else { self.sync_interval }
    }

    /// Returns the least time before a message is repeated: G of RFC 6298.
    pub(crate) fn retransmission_min(&self) -> Duration {
        self.probe_timeout_min / u32::from(self.probe_pings)
    }

    fn check_bounds(&self) -> Result<(), ConfigError> {
        rule((2..=1 << 24).contains(&self.members_max), "members_max", "must be 2 to 16,777,216")?;
        rule((1..=1 << 20).contains(&self.events_max), "events_max", "must be 1 to 1,048,576")?;
        rule(self.changes_max <= 1 << 20, "changes_max", "must be at most 1,048,576")?;
        rule(self.event_ids_max >= self.events_max, "event_ids_max", "must be at least events_max")?;
        rule(self.event_ids_max <= 1 << 24, "event_ids_max", "must be at most 16,777,216")?;
        rule((1..=1024).contains(&self.queries_max), "queries_max", "must be 1 to 1,024")?;
        let answers = (1..=1_000_000).contains(&self.answers_per_second_max);
        rule(answers, "answers_per_second_max", "must be 1 to 1,000,000")?;
        rule((1..=1 << 20).contains(&self.outbox_max), "outbox_max", "must be 1 to 1,048,576")?;
        rule(self.datagrams_per_second_max <= 1_000_000, "datagrams_per_second_max", "must be at most 1,000,000")?;
        rule((512..=65_000).contains(&self.datagram_max), "datagram_max", "must be 512 to 65,000 bytes")?;
        rule(self.coordinates_max <= 1 << 24, "coordinates_max", "must be at most 16,777,216")?;
        rule(self.metadata_max <= METADATA_MAX, "metadata_max", "must be at most 256 bytes")
    }
}

fn rule(holds: bool, name: &'static str, rule: &'static str) -> Result<(), ConfigError> {
    if holds { Ok(()) } else { Err(ConfigError { name, rule }) }
}

/// A value of the configuration that is not valid.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ConfigError {
    /// Name of the value.
    pub name: &'static str,
    /// Rule that it breaks.
    pub rule: &'static str,
}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.name, self.rule)
    }
}

impl core::error::Error for ConfigError {}

/// Returns the longest payload of an event. It fits into a datagram beside the headers and an update that tells the receiver that it is
/// considered suspect, dead or left.
///
/// There is always room for the seal. So an event that one node accepts fits for the next one too, while encryption is introduced.
#[must_use]
pub fn event_payload_max<A: Address>(config: &Config) -> usize {
    let headers = wire::SEALED_HEADER_LEN + wire::TAG_LEN + wire::message_max::<A>();
    config.datagram_max.saturating_sub(headers + wire::notice_max::<A>() + wire::rumor_overhead_max::<A>())
}
