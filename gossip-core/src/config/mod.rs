//! The configuration of a gossip node: its settings, the presets, and their validation.
//!
//! N is the number of members.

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

/// The maximum number of helpers in one indirect probe.
pub(crate) const HELPERS_MAX: usize = 8;

/// The maximum number of accusers recorded for a suspect: the first accuser, plus the highest valid
/// `suspicion_confirmations`.
pub(crate) const ACCUSERS_MAX: usize = 9;

/// The configuration of a node. Start from a preset and change what you need.
#[derive(Debug, Clone, PartialEq, Eq)]
#[cfg_attr(feature = "typed", derive(serde::Serialize, serde::Deserialize))]
pub struct Config {
    /// Cluster of the node. Datagrams of other clusters are dropped.
    pub cluster: ClusterTag,

    /// Time between two gossip rounds (T_g). With a smaller value, news spreads proportionally faster, at the cost of
    /// more datagrams while there is news (or at all times, with `idle_calls`).
    pub gossip_interval: Duration,
    /// True if rounds begin at the multiples of `gossip_interval`, counted from `Instant::ZERO`. Nodes that share a
    /// clock then begin their rounds together, as in the theory of synchronous rounds. This is meant for experiments:
    /// on a real network, all nodes would send at once. If false, each node's rounds have a random phase.
    pub synchronous_rounds: bool,
    /// Strategy for spreading events.
    pub strategy: Strategy,
    /// Number of members that a node calls in a round, or forwards an event to. A larger fan-out spreads news faster,
    /// and sends proportionally more datagrams while there is news. 0 switches the calls off (see [`Fanout::Fixed`]).
    pub fanout: Fanout,
    /// True if a node calls in every round, even without news, so that the called members can answer with their own
    /// news. Push-pull needs this to spread in rounds. Without it, a node that missed an event receives the event with
    /// its next probe (`probe_interval`). It costs `fanout` small datagrams in each round, and has no effect under push
    /// and pull.
    pub idle_calls: bool,
    /// Maximum number of datagrams per gossip interval that forward events immediately ([`Strategy::Eager`]). At the
    /// limit, events wait for the next round, and this is counted. With a smaller value, a burst of events costs less
    /// and spreads more slowly.
    pub forwards_max: u16,
    /// λ: each node sends an update or event λ·⌈log10(N + 1)⌉ times (SWIM §4.1). With a larger value, fewer nodes
    /// depend on anti-entropy under packet loss, at the cost of redundant bytes. 3 to 6 is usual. Under
    /// [`Strategy::Eager`] with [`Fanout::Logarithmic`], a node that sees no loss stops sending an event earlier.
    pub retransmit_multiplier: u8,

    /// SWIM's protocol period T′: a node probes one member in each period. A smaller value detects failures faster and
    /// sends more datagrams.
    pub probe_interval: Duration,
    /// Time that a direct probe waits for its answer before helpers are asked. It must exceed nearly all round-trip
    /// times, and be less than `probe_interval`.
    pub probe_timeout: Duration,
    /// Lower limit to which a member's measured round-trip times can shorten `probe_timeout` (RFC 6298: G is at least
    /// `probe_timeout_min / probe_pings`). If it equals `probe_timeout`, nothing is measured. With a smaller value,
    /// helpers are asked earlier about a member that usually answers quickly, and more needless pings are sent where
    /// round-trip times vary. The protocol period still ends at the same time, so a suspicion does not start earlier.
    /// Measuring costs four bytes of memory for each member.
    pub probe_timeout_min: Duration,
    /// SWIM's k: the number of helpers that are asked to probe a member that has not answered. A larger value causes
    /// fewer false suspicions under packet loss, and more datagrams for each failed probe.
    pub indirect_probes: u8,
    /// Number of pings that are sent within one probe timeout while there is no answer. The pings continue until the
    /// period ends, and a helper pings at the same rate. 1 is SWIM's single ping. A larger value causes fewer false
    /// suspicions under packet loss, and more datagrams where round trips take longer than `probe_timeout /
    /// probe_pings`.
    pub probe_pings: u8,
    /// α of Lifeguard (LHA-Suspicion). A fully confirmed suspect is declared dead after min = α·max(1, log10 N)·T′, or
    /// after `suspicion_min` if that is longer. An unconfirmed suspicion lasts β·min. A larger value gives a suspect
    /// more time to refute, and makes detection slower.
    pub suspicion_multiplier: u8,
    /// Shortest suspicion in a cluster of any size. This time plus one protocol period must cover the longest pause of
    /// a healthy member and the time that its refutation takes to spread. A larger value tolerates longer pauses, and
    /// makes detection slower in clusters of fewer than 10^(`suspicion_min`/(α·T′)) members.
    pub suspicion_min: Duration,
    /// β of Lifeguard (LHA-Suspicion): the longest suspicion as a multiple of the shortest. 1 is plain SWIM.
    pub suspicion_max_multiplier: u8,
    /// K of Lifeguard (LHA-Suspicion): number of independent confirmations after which the timeout is the shortest.
    pub suspicion_confirmations: u8,
    /// S of Lifeguard (LHA-Probe): the maximum of the local health score, which slows down the probes of a node that is
    /// itself in trouble. 0 switches LHA-Probe off.
    pub awareness_max: u8,

    /// Minimum time between two anti-entropy exchanges that this node starts while it has news to send. Without news,
    /// the minimum is `gossip_interval`. Each exchange that brings nothing new doubles the time to the next.
    ///
    /// Zero switches anti-entropy off, for experiments: the node starts no exchange, so it never recovers what gossip
    /// misses. It still answers the exchanges of other nodes.
    pub sync_interval: Duration,
    /// Time for which an event is kept and sent to nodes that missed it. The event's identity is remembered for one and
    /// a half times as long. A larger value lets nodes be away for longer, at the cost of memory.
    pub event_lifetime: Duration,
    /// Maximum number of events kept. At the limit, the oldest event of the lowest priority is forgotten and counted,
    /// which may be the new event itself.
    pub events_max: usize,
    /// Maximum total size in bytes of the payloads of kept events. At the limit, the oldest event of the lowest
    /// priority is forgotten and counted.
    pub event_bytes_max: usize,
    /// Maximum number of event identities that are remembered to prevent a second delivery. Each is remembered for one
    /// and a half lifetimes. At the limit, the oldest identity is forgotten and counted, and events of that age or
    /// older are no longer accepted. The identity of an event that is still kept is never forgotten, so this value
    /// should be well above [`events_max`](Self::events_max). Queries have a separate limit of the same size.
    pub event_ids_max: usize,

    /// Maximum number of open queries of this node, and separately of other members' queries that it can answer. At the
    /// first limit, a new query of this node is refused. At the second, the query with the earliest deadline is dropped
    /// and counted. A query of this node takes two bits of memory for each member.
    pub queries_max: usize,
    /// Number of answers to one query that all members together send in a second. Each member delays its answer by a
    /// random part of the time that all answers take at this rate, but by at most half of the time to the deadline. A
    /// larger value brings answers sooner, but in a burst at the asking node, in which some may be lost.
    pub answers_per_second_max: u32,

    /// Time for which members that are dead or have left are remembered, so that outdated claims about them are
    /// recognised.
    pub tombstone_lifetime: Duration,
    /// Maximum number of members, including those that are dead or have left. At the limit, new members are refused and
    /// counted.
    pub members_max: usize,
    /// Maximum number of members whose network coordinates are remembered (see [`Coordinate`](crate::Coordinate)). 0
    /// switches coordinates off. Otherwise each `Ping` and `Ack` carries 8 to 20 bytes more, and each remembered member
    /// takes about 150 bytes of memory. In a cluster that is larger than this limit, only the coordinates of recently
    /// heard members are known, and outliers among the round-trip times are not removed.
    pub coordinates_max: usize,
    /// Maximum length of a member's metadata, in bytes.
    pub metadata_max: usize,
    /// True to keep an index of the names at the front of the metadata (see [`names`](crate::names)), for
    /// [`members_named`](crate::Node::members_named). The index costs about 16 bytes for each member with a name. A
    /// node without an index still passes the metadata on.
    pub name_index: bool,
    /// Maximum number of membership changes that are kept for [`changes_since`](crate::Node::changes_since). Each takes
    /// as much memory as an address. With a larger value, a reader can poll less often without having to read all
    /// members again. With 0, no changes are kept.
    pub changes_max: usize,
    /// Maximum length of a sent datagram, in payload bytes of the transport. 1,200 bytes fit through the usual tunnels;
    /// QUIC requires the same of a path (RFC 9000). If an anti-entropy exchange or a probe gets no answer, the node
    /// tries datagrams of at most [`SHORT_LEN`](crate::SHORT_LEN) bytes.
    pub datagram_max: usize,
    /// Maximum number of datagrams sent per second, of which a quarter may be sent in one burst. 0 means no limit. At
    /// the limit, failure detection messages go first, gossip calls are skipped and counted, and all other messages
    /// wait in order, at most `outbox_max` of them.
    ///
    /// A smaller value bounds the load on the network, but slows down spreading and joining. Failure detection alone
    /// needs two datagrams per `probe_interval`, and four times as many while members are failing. With less than that,
    /// live members are declared dead.
    pub datagrams_per_second_max: u32,
    /// Maximum number of messages that wait to be sent. At the limit, new messages are refused and counted.
    pub outbox_max: usize,
}

impl Config {
    /// Returns the preset for nodes in one data centre, with round trips of a few milliseconds.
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

    /// Returns the preset for nodes that are far apart, with round trips of hundreds of milliseconds and some packet
    /// loss.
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

    /// Returns the preset for nodes on one machine, with round trips well below a millisecond.
    #[must_use]
    pub const fn local() -> Self {
        Self {
            gossip_interval: Duration::from_millis(100),
            probe_timeout: Duration::from_millis(200),
            probe_timeout_min: Duration::from_millis(60),
            ..Self::lan()
        }
    }

    /// Returns the preset for comparisons with theoretical models of synchronous rounds.
    ///
    /// At each full second, every node calls one random member and receives an answer (push-pull, k = 1). An event is
    /// sent in every round. Failure detection and anti-entropy do not interfere; `probe_interval` and `sync_interval`
    /// are an hour. A second is much longer than the network latency, so a round is over before the next begins.
    ///
    /// A called node may answer with an event that it received in the same round. So all nodes are informed up to a
    /// round earlier than in the synchronous model.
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
    /// Returns an error that names the first invalid value.
    pub fn check(&self) -> Result<(), ConfigError> {
        let valid_spans = Duration::from_millis(1)..=Duration::from_secs(86_400);
        for (name, span) in [
            ("gossip_interval", self.gossip_interval),
            ("probe_interval", self.probe_interval),
            ("probe_timeout", self.probe_timeout),
            ("probe_timeout_min", self.probe_timeout_min),
            ("suspicion_min", self.suspicion_min),
            ("event_lifetime", self.event_lifetime),
            ("tombstone_lifetime", self.tombstone_lifetime),
        ] {
            require(valid_spans.contains(&span), name, "must be 1 ms to 1 day")?;
        }
        require(
            valid_spans.contains(&self.sync_interval) || self.sync_interval.is_zero(),
            "sync_interval",
            "must be 1 ms to 1 day, or 0 for no anti-entropy",
        )?;

        require(
            self.probe_timeout < self.probe_interval,
            "probe_timeout",
            "must be less than probe_interval",
        )?;
        require(
            self.probe_timeout_min <= self.probe_timeout,
            "probe_timeout_min",
            "must be at most probe_timeout",
        )?;

        require(
            self.fanout.is_valid(),
            "fanout",
            "must be 0 to 64, or the exponent of a heavy tail 1.5 to 10",
        )?;
        for (name, value) in [
            ("retransmit_multiplier", self.retransmit_multiplier),
            ("suspicion_multiplier", self.suspicion_multiplier),
            ("suspicion_max_multiplier", self.suspicion_max_multiplier),
        ] {
            require((1..=64).contains(&value), name, "must be 1 to 64")?;
        }

        require(
            usize::from(self.indirect_probes) <= HELPERS_MAX,
            "indirect_probes",
            "must be 0 to 8",
        )?;
        require((1..=16).contains(&self.probe_pings), "probe_pings", "must be 1 to 16")?;
        require(
            usize::from(self.suspicion_confirmations) < ACCUSERS_MAX,
            "suspicion_confirmations",
            "must be 0 to 8",
        )?;

        self.check_bounds()
    }

    /// Returns the time for which an event counts as recent: `sync_interval`, or ten gossip intervals if anti-entropy
    /// is off.
    pub(crate) fn recent_span(&self) -> Duration {
        if self.sync_interval.is_zero() {
            self.gossip_interval * 10
        } else {
            self.sync_interval
        }
    }

    /// Returns the minimum time before a message is repeated: G of RFC 6298.
    pub(crate) fn retransmission_min(&self) -> Duration {
        self.probe_timeout_min / u32::from(self.probe_pings)
    }

    /// Checks the settings that limit sizes, counts and rates.
    fn check_bounds(&self) -> Result<(), ConfigError> {
        require(
            (2..=1 << 24).contains(&self.members_max),
            "members_max",
            "must be 2 to 16,777,216",
        )?;
        require(
            (1..=1 << 20).contains(&self.events_max),
            "events_max",
            "must be 1 to 1,048,576",
        )?;
        require(self.changes_max <= 1 << 20, "changes_max", "must be at most 1,048,576")?;

        require(
            self.event_ids_max >= self.events_max,
            "event_ids_max",
            "must be at least events_max",
        )?;
        require(
            self.event_ids_max <= 1 << 24,
            "event_ids_max",
            "must be at most 16,777,216",
        )?;

        require(
            (1..=1024).contains(&self.queries_max),
            "queries_max",
            "must be 1 to 1,024",
        )?;
        require(
            (1..=1_000_000).contains(&self.answers_per_second_max),
            "answers_per_second_max",
            "must be 1 to 1,000,000",
        )?;

        require(
            (1..=1 << 20).contains(&self.outbox_max),
            "outbox_max",
            "must be 1 to 1,048,576",
        )?;
        require(
            self.datagrams_per_second_max <= 1_000_000,
            "datagrams_per_second_max",
            "must be at most 1,000,000",
        )?;
        require(
            (512..=65_000).contains(&self.datagram_max),
            "datagram_max",
            "must be 512 to 65,000 bytes",
        )?;
        require(
            self.coordinates_max <= 1 << 24,
            "coordinates_max",
            "must be at most 16,777,216",
        )?;
        require(
            self.metadata_max <= METADATA_MAX,
            "metadata_max",
            "must be at most 256 bytes",
        )
    }
}

/// Returns an error for the setting `name` unless the rule holds.
fn require(holds: bool, name: &'static str, rule: &'static str) -> Result<(), ConfigError> {
    if holds { Ok(()) } else { Err(ConfigError { name, rule }) }
}

/// A value of the configuration that is not valid.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ConfigError {
    /// Name of the value.
    pub name: &'static str,
    /// The rule that the value breaks.
    pub rule: &'static str,
}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.name, self.rule)
    }
}

impl core::error::Error for ConfigError {}

/// Returns the maximum length of an event's payload. A payload of this length fits into a datagram together with the
/// headers and with the update that notifies a receiver that it is considered suspect, dead or left.
///
/// The space for encryption is reserved even without a keyring. So an event that one node accepts also fits at the next
/// node while a cluster is switching to encryption.
#[must_use]
pub fn event_payload_max<A: Address>(config: &Config) -> usize {
    let headers = wire::SEALED_HEADER_LEN + wire::TAG_LEN + wire::message_max::<A>();
    config
        .datagram_max
        .saturating_sub(headers + wire::notice_max::<A>() + wire::rumor_overhead_max::<A>())
}
