//! Defines the form that a node's configuration has in files and command-line flags: a preset, and the values that
//! differ from it (feature `protocol`). `Protocol::config` turns this form into a validated `Config`.

mod fanout;
mod time;

use alloc::string::{String, ToString as _};
use core::time::Duration;

pub use fanout::FanoutLaw;
use serde::{Deserialize, Serialize};

pub use crate::config::{Config, Fanout, Strategy};
use crate::wire::ClusterTag;

/// A preset of the configuration.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Preset {
    /// A data centre: see [`Config::lan`].
    #[default]
    Lan,
    /// Between data centres: see [`Config::wan`].
    Wan,
    /// One machine: see [`Config::local`].
    Local,
    /// Synchronous rounds, for comparisons with theory: see [`Config::lab`].
    Lab,
}

/// The configuration of a node. Every value is optional, and the preset supplies the others. All values of
/// [`Config`] are here; `docs/configuration.md` describes their costs.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Protocol {
    /// The preset.
    pub preset: Preset,
    /// Name of the cluster. Nodes ignore datagrams of other clusters.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cluster: Option<String>,
    /// Time between two gossip rounds of a node (T_g).
    #[serde(with = "time", skip_serializing_if = "Option::is_none")]
    pub gossip_interval: Option<Duration>,
    /// True if all nodes begin their rounds at multiples of the interval, as in models of synchronous rounds. They
    /// coincide only for nodes with one clock.
    #[serde(alias = "aligned_rounds", skip_serializing_if = "Option::is_none")]
    pub synchronous_rounds: Option<bool>,
    /// Strategy for spreading events.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub strategy: Option<Strategy>,
    /// The number of members to which a node gossips in each round.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fanout: Option<FanoutLaw>,
    /// True if a node gossips in every round, even if it has nothing to send, so that it can receive news in the
    /// answers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub idle_calls: Option<bool>,
    /// The maximum number of datagrams per gossip interval that forward new events at once (strategy `eager`).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub forwards_max: Option<u16>,
    /// Multiplier λ of the retransmit limit λ·⌈log10(N + 1)⌉.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retransmit_multiplier: Option<u8>,
    /// SWIM's protocol period (T').
    #[serde(with = "time", skip_serializing_if = "Option::is_none")]
    pub probe_interval: Option<Duration>,
    /// Time that a probe waits for an answer before it asks helpers.
    #[serde(with = "time", skip_serializing_if = "Option::is_none")]
    pub probe_timeout: Option<Duration>,
    /// The minimum to which measured round trips can shorten `probe_timeout`. If it equals `probe_timeout`, nothing is
    /// measured.
    #[serde(with = "time", skip_serializing_if = "Option::is_none")]
    pub probe_timeout_min: Option<Duration>,
    /// Number of helpers for an indirect probe (SWIM's k).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub indirect_probes: Option<u8>,
    /// Number of pings within one probe timeout.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub probe_pings: Option<u8>,
    /// Multiplier α of the suspicion timeout.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub suspicion_multiplier: Option<u8>,
    /// Shortest suspicion timeout in a cluster of any size.
    #[serde(with = "time", skip_serializing_if = "Option::is_none")]
    pub suspicion_min: Option<Duration>,
    /// The factor by which an unconfirmed suspicion lasts longer (Lifeguard's β). 1 gives plain SWIM.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub suspicion_max_multiplier: Option<u8>,
    /// The number of independent confirmations that shorten the suspicion timeout to its minimum (Lifeguard's K).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub suspicion_confirmations: Option<u8>,
    /// The maximum local health score (Lifeguard's S). 0 switches off Lifeguard's health-aware probing (LHA-Probe).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub awareness_max: Option<u8>,
    /// The minimum time between two anti-entropy exchanges that a node starts while rumors are still spreading. `"0s"`
    /// switches anti-entropy off.
    #[serde(with = "time", skip_serializing_if = "Option::is_none")]
    pub sync_interval: Option<Duration>,
    /// Time for which an event is kept for nodes that missed it.
    #[serde(with = "time", skip_serializing_if = "Option::is_none")]
    pub event_lifetime: Option<Duration>,
    /// The maximum number of events that are kept.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub events_max: Option<u32>,
    /// The maximum total size of the kept event payloads, in bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub event_bytes_max: Option<u32>,
    /// The maximum number of event identities that are remembered to prevent a second delivery.
    #[serde(alias = "seen_max", skip_serializing_if = "Option::is_none")]
    pub event_ids_max: Option<u32>,
    /// The maximum number of open queries.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub queries_max: Option<u32>,
    /// The maximum number of answers to a query per second, from all members together.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub answers_per_second_max: Option<u32>,
    /// Time for which members that are dead or left are remembered.
    #[serde(with = "time", skip_serializing_if = "Option::is_none")]
    pub tombstone_lifetime: Option<Duration>,
    /// The maximum number of members, including those that are dead or have left.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub members_max: Option<u32>,
    /// The maximum number of members whose network coordinates are remembered. 0 switches coordinates off.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub coordinates_max: Option<u32>,
    /// The maximum length of a member's metadata, in bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub metadata_max: Option<u16>,
    /// True to keep an index of the members' names.
    #[serde(alias = "names", skip_serializing_if = "Option::is_none")]
    pub name_index: Option<bool>,
    /// The maximum number of membership changes that are kept for readers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub changes_max: Option<u32>,
    /// The maximum size of a sent datagram, in bytes of UDP payload.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub datagram_max: Option<u16>,
    /// The maximum number of datagrams sent per second. 0 means no limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub datagrams_per_second_max: Option<u32>,
    /// The maximum number of datagrams that wait to be sent.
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
