//! Tests `Protocol`, the TOML form of the core's configuration, which the laboratory's experiment plans use. It must
//! have a key for every value of the configuration, and each key must change only its own value.

use std::collections::{BTreeMap, BTreeSet};

use gossip_core::protocol::{Config, Preset, Protocol};

/// The keys, each with a value that no preset has. A key is the name of a field of `Config`, and its meaning does not
/// matter to these tests.
const SAMPLE_SETTINGS: [(&str, &str); 34] = [
    ("cluster", "\"other\""),
    ("gossip_interval", "\"123ms\""),
    ("synchronous_rounds", "true"),
    ("strategy", "\"push\""),
    ("fanout", "9"),
    ("idle_calls", "true"),
    ("forwards_max", "9"),
    ("retransmit_multiplier", "9"),
    ("probe_interval", "\"1234ms\""),
    ("probe_timeout", "\"432ms\""),
    ("probe_timeout_min", "\"77ms\""),
    ("indirect_probes", "7"),
    ("probe_pings", "7"),
    ("suspicion_multiplier", "9"),
    ("suspicion_min", "\"1234ms\""),
    ("suspicion_max_multiplier", "9"),
    ("suspicion_confirmations", "7"),
    ("awareness_max", "9"),
    ("sync_interval", "\"1234ms\""),
    ("event_lifetime", "\"77s\""),
    ("events_max", "777"),
    ("event_bytes_max", "777777"),
    ("event_ids_max", "17777"),
    ("queries_max", "77"),
    ("answers_per_second_max", "77"),
    ("tombstone_lifetime", "\"77s\""),
    ("members_max", "77777"),
    ("coordinates_max", "77"),
    ("metadata_max", "77"),
    ("name_index", "true"),
    ("changes_max", "77"),
    ("datagram_max", "1277"),
    ("datagrams_per_second_max", "77"),
    ("outbox_max", "77"),
];

/// Returns the names and values of a configuration's fields, parsed from the lines that `{:#?}` prints.
fn field_values(config: &Config) -> BTreeMap<String, String> {
    let text = format!("{config:#?}");
    let mut values = BTreeMap::new();
    let mut name = String::new();

    for line in text.lines().skip(1) {
        if line == "}" {
            break;
        }
        let field = line.strip_prefix("    ").expect("a field of the struct");
        if !field.starts_with([' ', ')', '}']) {
            name = field.split_once(':').expect("name: value").0.to_owned();
        }
        values.entry(name.clone()).or_insert_with(String::new).push_str(field);
    }
    values
}

#[test]
fn every_value_of_the_configuration_can_be_set_in_a_plan() {
    let in_the_core: BTreeSet<String> = field_values(&Config::lan()).into_keys().collect();
    let in_plans: BTreeSet<String> = SAMPLE_SETTINGS.iter().map(|(key, _)| (*key).to_owned()).collect();
    assert_eq!(in_the_core, in_plans);
}

#[test]
fn each_key_changes_its_own_value_and_no_other() {
    let preset = field_values(&Config::lan());
    for (key, value) in SAMPLE_SETTINGS {
        let protocol: Protocol = toml::from_str(&format!("{key} = {value}")).unwrap_or_else(|e| panic!("{key}: {e}"));
        let config = field_values(&protocol.config().unwrap_or_else(|error| panic!("{key}: {error}")));
        let changed: Vec<&String> = preset.keys().filter(|name| preset[*name] != config[*name]).collect();
        assert_eq!(changed, [key], "{key} = {value}");
    }
}

#[test]
fn what_is_not_given_is_not_written() {
    // Unset keys are left out, so that adding a setting does not change the hash of a plan that does not use it.
    let json = serde_json::to_string(&Protocol::default()).expect("plain data");
    assert_eq!(json, "{\"preset\":\"lan\"}");
}

#[test]
fn the_presets_are_the_cores() {
    for (preset, config) in [
        (Preset::Lan, Config::lan()),
        (Preset::Wan, Config::wan()),
        (Preset::Local, Config::local()),
        (Preset::Lab, Config::lab()),
    ] {
        let protocol = Protocol { preset, ..Protocol::default() };
        assert_eq!(protocol.config(), Ok(config));
    }
}
