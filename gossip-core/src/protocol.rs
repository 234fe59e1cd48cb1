//! Defines the form that a node's configuration has in files and command-line flags: a preset, and the values that
//! differ from it (feature `protocol`). `Protocol::config` turns this form into a validated `Config`.

mod fanout;
#[cfg(feature = "schema")]
mod schema;
mod time;

use alloc::string::{String, ToString as _};
use core::time::Duration;

pub use fanout::FanoutLaw;
use serde::{Deserialize, Serialize};

pub use crate::config::{Config, Fanout, Strategy};
use crate::wire::ClusterTag;

/// A preset gives every key of the protocol a value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum Preset {
    /// For one data centre, with round trips of a few milliseconds.
    #[default]
    Lan,
    /// For nodes that are far apart, with round trips of hundreds of milliseconds and some packet loss.
    Wan,
    /// For nodes on one machine.
    Local,
    /// For comparisons with theory. At each full second, every node calls one other by push-pull. Probes and
    /// anti-entropy run only once an hour.
    Lab,
}

/// The settings of the gossip protocol. Every key is optional, and the preset supplies the others. N stands for the
/// number of members.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(transform = schema::add_limits_and_defaults))]
#[serde(deny_unknown_fields, default)]
pub struct Protocol {
    /// The preset that supplies the values of all keys that are left out.
    pub preset: Preset,
    /// The name of the cluster. Nodes ignore the datagrams of other clusters. It cannot change while a node runs. By
    /// default there is none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cluster: Option<String>,
    /// The time between two gossip rounds of a node, from 1 ms to one day. A shorter time spreads news faster, and
    /// sends more datagrams while there is news.
    #[serde(with = "time", skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<schema::DurationText>"))]
    pub gossip_interval: Option<Duration>,
    /// If true, all nodes begin their rounds at multiples of `gossip_interval`, as in models of synchronous rounds. The
    /// rounds coincide only for nodes with one clock, and all nodes then send at once. If false, the rounds of each
    /// node have a random phase.
    #[serde(alias = "aligned_rounds", skip_serializing_if = "Option::is_none")]
    pub synchronous_rounds: Option<bool>,
    /// The way in which events spread. Nodes with different strategies understand each other.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub strategy: Option<Strategy>,
    /// The number of members that a node calls in each round, or forwards an event to. A larger number spreads news
    /// faster, and sends proportionally more datagrams.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fanout: Option<FanoutLaw>,
    /// If true, a node calls in every round even without news, so that it gets the news of others in their responses.
    /// The strategy `push-pull` needs this to spread in rounds. It has no effect under `push` and `pull`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub idle_calls: Option<bool>,
    /// The most datagrams per gossip interval that forward new events at once, under the strategy `eager`. Further
    /// events wait for the next round.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub forwards_max: Option<u16>,
    /// The multiplier λ: a node sends each piece of news λ·⌈log10(N + 1)⌉ times. With the fan-out `"growing"` or a
    /// heavy tail, it sends an event for λ rounds. A larger value costs bytes, and leaves less to anti-entropy under
    /// packet loss.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retransmit_multiplier: Option<u8>,
    /// The protocol period of SWIM, in which a node probes one member, from 1 ms to one day. A shorter time detects
    /// failures sooner, and sends more datagrams.
    #[serde(with = "time", skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<schema::DurationText>"))]
    pub probe_interval: Option<Duration>,
    /// The time that a probe waits for a response before it asks helpers. It must be less than `probe_interval`, and
    /// should exceed nearly all round trips.
    #[serde(with = "time", skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<schema::DurationText>"))]
    pub probe_timeout: Option<Duration>,
    /// The shortest time to which measured round trips can reduce `probe_timeout`, from 1 ms to `probe_timeout`. If the
    /// two are equal, nothing is measured.
    #[serde(with = "time", skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<schema::DurationText>"))]
    pub probe_timeout_min: Option<Duration>,
    /// The number of helpers that probe a member which has not responded. More helpers cause fewer false suspicions
    /// under packet loss.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub indirect_probes: Option<u8>,
    /// The number of pings within one probe timeout. More pings cause fewer false suspicions under packet loss.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub probe_pings: Option<u8>,
    /// The multiplier α: a fully confirmed suspect is declared dead after α·max(1, log10 N) protocol periods, or after
    /// `suspicion_min` if that is longer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub suspicion_multiplier: Option<u8>,
    /// The shortest suspicion in a cluster of any size, from 1 ms to one day. Together with one protocol period, it
    /// must cover the longest pause of a healthy member.
    #[serde(with = "time", skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<schema::DurationText>"))]
    pub suspicion_min: Option<Duration>,
    /// The factor by which an unconfirmed suspicion lasts longer than a confirmed one (Lifeguard's β). 1 gives plain
    /// SWIM.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub suspicion_max_multiplier: Option<u8>,
    /// The number of independent confirmations that shorten a suspicion to its minimum (Lifeguard's K).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub suspicion_confirmations: Option<u8>,
    /// The highest local health score (Lifeguard's S), which slows down the probes of a node that is itself in trouble.
    /// 0 switches that off.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub awareness_max: Option<u8>,
    /// The shortest time between two anti-entropy exchanges that a node starts while news is spreading, from 1 ms to
    /// one day. `"0s"` switches anti-entropy off, so that a node never recovers what gossip has missed.
    #[serde(with = "time", skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<schema::DurationText>"))]
    pub sync_interval: Option<Duration>,
    /// The time for which an event is kept for nodes that have missed it, from 1 ms to one day.
    #[serde(with = "time", skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<schema::DurationText>"))]
    pub event_lifetime: Option<Duration>,
    /// The most events that are kept. At the limit, the oldest event of the lowest priority is forgotten.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub events_max: Option<u32>,
    /// The most bytes that the payloads of all kept events may have together.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub event_bytes_max: Option<u32>,
    /// The most identities of events that are remembered to prevent a second delivery. It must be at least
    /// `events_max`, and should be well above that.
    #[serde(alias = "seen_max", skip_serializing_if = "Option::is_none")]
    pub event_ids_max: Option<u32>,
    /// The most open queries of a node. The same limit holds for other members' queries that it can respond to.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub queries_max: Option<u32>,
    /// The most responses per second to one query, from all members together.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub answers_per_second_max: Option<u32>,
    /// The time for which members that are dead or have left are remembered, from 1 ms to one day. If it is too short,
    /// old news can revive a dead member. Outside the laboratory, an agent has one hour with every preset.
    #[serde(with = "time", skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<schema::DurationText>"))]
    pub tombstone_lifetime: Option<Duration>,
    /// The most members, including those that are dead or have left. Further members are refused.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub members_max: Option<u32>,
    /// The most members whose network coordinates are remembered, at about 150 bytes each. 0 switches coordinates off.
    /// Outside the laboratory, an agent has 1,024 with every preset.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub coordinates_max: Option<u32>,
    /// The most bytes of a member's metadata. Longer metadata are ignored.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub metadata_max: Option<u16>,
    /// If true, a node keeps an index of the members' names, at about 16 bytes each. Outside the laboratory, an agent
    /// has one with every preset.
    #[serde(alias = "names", skip_serializing_if = "Option::is_none")]
    pub name_index: Option<bool>,
    /// The most changes of the membership that are kept for readers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub changes_max: Option<u32>,
    /// The most bytes of UDP payload in a datagram that is sent. It also limits the length of an event. Longer
    /// datagrams are fragmented on a path with a smaller MTU.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub datagram_max: Option<u16>,
    /// The most datagrams that a node sends per second. 0 means no limit. Failure detection alone needs two per
    /// `probe_interval`, and eight while members fail. With fewer, live members are declared dead.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub datagrams_per_second_max: Option<u32>,
    /// The most datagrams that wait to be sent. Further ones are dropped.
    #[serde(alias = "transmits_max", skip_serializing_if = "Option::is_none")]
    pub outbox_max: Option<u32>,
}

impl Protocol {
    /// Builds the node's configuration by applying the given values to the preset.
    ///
    /// # Errors
    /// Returns a message that names the invalid value and says what is wrong with it.
    pub fn config(&self) -> Result<Config, String> {
        let mut config = match self.preset {
            Preset::Lan => Config::lan(),
            Preset::Wan => Config::wan(),
            Preset::Local => Config::local(),
            Preset::Lab => Config::lab(),
        };

        if let Some(name) = &self.cluster {
            config.cluster = ClusterTag::from_name(name);
        }
        self.apply_durations(&mut config);
        self.apply_tuning(&mut config);
        self.apply_limits(&mut config);

        config.check().map_err(|error| error.to_string())?;
        Ok(config)
    }

    fn apply_durations(&self, config: &mut Config) {
        set_if_given(&mut config.gossip_interval, self.gossip_interval);
        set_if_given(&mut config.probe_interval, self.probe_interval);
        set_if_given(&mut config.probe_timeout, self.probe_timeout);
        set_if_given(&mut config.probe_timeout_min, self.probe_timeout_min);
        set_if_given(&mut config.suspicion_min, self.suspicion_min);
        set_if_given(&mut config.sync_interval, self.sync_interval);
        set_if_given(&mut config.event_lifetime, self.event_lifetime);
        set_if_given(&mut config.tombstone_lifetime, self.tombstone_lifetime);
    }

    /// Applies the values that tune the protocol's behaviour, as opposed to durations and size limits.
    fn apply_tuning(&self, config: &mut Config) {
        set_if_given(&mut config.strategy, self.strategy);
        set_if_given(&mut config.fanout, self.fanout.map(|FanoutLaw(fanout)| fanout));
        set_if_given(&mut config.synchronous_rounds, self.synchronous_rounds);
        set_if_given(&mut config.idle_calls, self.idle_calls);
        set_if_given(&mut config.forwards_max, self.forwards_max);
        set_if_given(&mut config.retransmit_multiplier, self.retransmit_multiplier);
        set_if_given(&mut config.indirect_probes, self.indirect_probes);
        set_if_given(&mut config.probe_pings, self.probe_pings);
        set_if_given(&mut config.suspicion_multiplier, self.suspicion_multiplier);
        set_if_given(&mut config.suspicion_max_multiplier, self.suspicion_max_multiplier);
        set_if_given(&mut config.suspicion_confirmations, self.suspicion_confirmations);
        set_if_given(&mut config.awareness_max, self.awareness_max);
        set_if_given(&mut config.answers_per_second_max, self.answers_per_second_max);
        set_if_given(&mut config.name_index, self.name_index);
        set_if_given(&mut config.datagrams_per_second_max, self.datagrams_per_second_max);
    }

    fn apply_limits(&self, config: &mut Config) {
        set_if_given(&mut config.events_max, self.events_max.map(to_usize));
        set_if_given(&mut config.event_bytes_max, self.event_bytes_max.map(to_usize));
        set_if_given(&mut config.event_ids_max, self.event_ids_max.map(to_usize));
        set_if_given(&mut config.queries_max, self.queries_max.map(to_usize));
        set_if_given(&mut config.members_max, self.members_max.map(to_usize));
        set_if_given(&mut config.coordinates_max, self.coordinates_max.map(to_usize));
        set_if_given(&mut config.metadata_max, self.metadata_max.map(usize::from));
        set_if_given(&mut config.changes_max, self.changes_max.map(to_usize));
        set_if_given(&mut config.datagram_max, self.datagram_max.map(usize::from));
        set_if_given(&mut config.outbox_max, self.outbox_max.map(to_usize));
    }
}

/// Overwrites `field` if a value is given.
fn set_if_given<T>(field: &mut T, value: Option<T>) {
    if let Some(value) = value {
        *field = value;
    }
}

fn to_usize(value: u32) -> usize {
    usize::try_from(value).expect("a count of 32 bits fits into memory addresses")
}
