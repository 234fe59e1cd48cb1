//! The parts of the JSON Schema of [`Protocol`] that cannot be derived (feature `schema`).

use alloc::borrow::Cow;
use alloc::format;
use alloc::string::{String, ToString as _};
use alloc::vec::Vec;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde_json::{Value, json};

use super::{FanoutLaw, Preset, Protocol, Strategy};

/// The least and the greatest value that `Config::check` allows for each whole number.
const LIMITS: [(&str, u32, u32); 19] = [
    ("forwards_max", 0, 65_535),
    ("retransmit_multiplier", 1, 64),
    ("indirect_probes", 0, 8),
    ("probe_pings", 1, 16),
    ("suspicion_multiplier", 1, 64),
    ("suspicion_max_multiplier", 1, 64),
    ("suspicion_confirmations", 0, 8),
    ("awareness_max", 0, 255),
    ("events_max", 1, 1 << 20),
    ("event_ids_max", 1, 1 << 24),
    ("queries_max", 1, 1024),
    ("answers_per_second_max", 1, 1_000_000),
    ("members_max", 2, 1 << 24),
    ("coordinates_max", 0, 1 << 24),
    ("metadata_max", 0, 256),
    ("changes_max", 0, 1 << 20),
    ("datagram_max", 512, 65_000),
    ("datagrams_per_second_max", 0, 1_000_000),
    ("outbox_max", 1, 1 << 20),
];

/// The former names of keys, each with its present one. They are accepted, but not offered.
const ALIASES: [(&str, &str); 4] = [
    ("aligned_rounds", "synchronous_rounds"),
    ("seen_max", "event_ids_max"),
    ("names", "name_index"),
    ("transmits_max", "outbox_max"),
];

/// A duration as text. The schema of each file defines its form once.
pub(super) struct DurationText;

impl JsonSchema for DurationText {
    fn schema_name() -> Cow<'static, str> {
        "Duration".into()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        String::json_schema(generator)
    }
}

impl JsonSchema for Strategy {
    fn schema_name() -> Cow<'static, str> {
        "Strategy".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        let alternatives = [Self::Eager, Self::Push, Self::Pull, Self::PushPull].map(|strategy| {
            let description = match strategy {
                Self::Eager => {
                    "A node forwards an event as soon as it receives it, so each hop costs only the network's \
                     latency. Rounds of push-pull reach the nodes that this misses."
                }
                Self::Push => "Each node that has an event sends it to random members in each round.",
                Self::Pull => "Every node calls random members in every round, and their responses carry the events.",
                Self::PushPull => {
                    "Both the calls and their responses carry events. The traffic has no bursts. Nodes without news \
                     call only with `idle_calls`."
                }
            };
            json!({ "description": description, "type": "string", "const": strategy })
        });
        json_schema!({ "description": "A strategy decides when a node sends an event.", "oneOf": alternatives })
    }
}

impl JsonSchema for FanoutLaw {
    fn schema_name() -> Cow<'static, str> {
        "Fanout".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({
            "description": "A fan-out is a number of members, or a rule that takes it from the size N of the cluster.",
            "oneOf": [
                {
                    "description": "All nodes have this fan-out, from 0 to 64. With 0, a node calls nobody and \
                                    forwards nothing, so news travels only on probes and by anti-entropy.",
                    "type": "integer",
                    "minimum": 0,
                    "maximum": 64,
                },
                {
                    "description": "The fan-out is ⌈ln N + 1⌉: 6 at 100 members, 8 at 1,000, and 11 at 10,000. Under \
                                    the strategy `eager`, a node that sees no trouble sends up to two copies fewer.",
                    "type": "string",
                    "const": "logarithmic",
                },
                {
                    "description": "The fan-out is 2 at 64 members, 4 at 1,000, and 6 at 10,000. Push-pull then needs \
                                    about log log N rounds, and no node becomes a hub.",
                    "type": "string",
                    "const": "growing",
                },
                {
                    "description": "Each node draws its fan-out once from a power law, so a few nodes become hubs.",
                    "type": "object",
                    "additionalProperties": false,
                    "required": ["heavy-tail"],
                    "properties": {
                        "heavy-tail": {
                            "description": "The exponent of the power law, from 1.5 to 10 in hundredths. Between 2 \
                                            and 3, push-pull needs about log log N rounds. At 2.5 the mean fan-out \
                                            is 2.2.",
                            "type": "number",
                            "minimum": 1.5,
                            "maximum": 10,
                        },
                    },
                },
            ],
        })
    }
}

/// Adds the limits and the default of each key. The description gets the values of the presets, if they differ.
pub(super) fn add_limits_and_defaults(schema: &mut Schema) {
    let keys = schema.get_mut("properties").expect("a protocol is a table");
    for (key, min, max) in LIMITS {
        keys[key]["minimum"] = min.into();
        keys[key]["maximum"] = max.into();
    }

    let others = [Preset::Wan, Preset::Local, Preset::Lab].map(values_of);
    let defaults = values_of(Preset::Lan);
    for (key, default) in defaults.as_object().into_iter().flatten() {
        let differing = others.iter().filter(|other| key != "preset" && other[key] != *default);
        let differences: Vec<String> = differing
            .map(|other| {
                format!(
                    "`{}` with {}",
                    other[key],
                    other["preset"].to_string().replace('"', "`")
                )
            })
            .collect();

        keys[key]["default"] = default.clone();
        if !differences.is_empty() {
            let description = keys[key]["description"].as_str().expect("each key has a comment");
            let differences = differences.join(", ");
            keys[key]["description"] = format!("{description} The default is `{default}`, but {differences}.").into();
        }
    }

    let aliases = ALIASES.map(|(alias, key)| (format!("^{alias}$"), keys[key].clone()));
    schema.insert("patternProperties".into(), aliases.into_iter().collect());
}

/// Returns a table with every value of a preset.
fn values_of(preset: Preset) -> Value {
    let config = Protocol { preset, ..Protocol::default() }.config();
    let config = config.expect("a preset is valid");
    json!(Protocol {
        preset,
        cluster: None,
        gossip_interval: Some(config.gossip_interval),
        synchronous_rounds: Some(config.synchronous_rounds),
        strategy: Some(config.strategy),
        fanout: Some(FanoutLaw(config.fanout)),
        idle_calls: Some(config.idle_calls),
        forwards_max: Some(config.forwards_max),
        retransmit_multiplier: Some(config.retransmit_multiplier),
        probe_interval: Some(config.probe_interval),
        probe_timeout: Some(config.probe_timeout),
        probe_timeout_min: Some(config.probe_timeout_min),
        indirect_probes: Some(config.indirect_probes),
        probe_pings: Some(config.probe_pings),
        suspicion_multiplier: Some(config.suspicion_multiplier),
        suspicion_min: Some(config.suspicion_min),
        suspicion_max_multiplier: Some(config.suspicion_max_multiplier),
        suspicion_confirmations: Some(config.suspicion_confirmations),
        awareness_max: Some(config.awareness_max),
        sync_interval: Some(config.sync_interval),
        event_lifetime: Some(config.event_lifetime),
        events_max: config.events_max.try_into().ok(),
        event_bytes_max: config.event_bytes_max.try_into().ok(),
        event_ids_max: config.event_ids_max.try_into().ok(),
        queries_max: config.queries_max.try_into().ok(),
        answers_per_second_max: Some(config.answers_per_second_max),
        tombstone_lifetime: Some(config.tombstone_lifetime),
        members_max: config.members_max.try_into().ok(),
        coordinates_max: config.coordinates_max.try_into().ok(),
        metadata_max: config.metadata_max.try_into().ok(),
        name_index: Some(config.name_index),
        changes_max: config.changes_max.try_into().ok(),
        datagram_max: config.datagram_max.try_into().ok(),
        datagrams_per_second_max: Some(config.datagrams_per_second_max),
        outbox_max: config.outbox_max.try_into().ok(),
    })
}
