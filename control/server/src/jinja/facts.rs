//! Reads the facts that a host's agent reports under Ansible's names.

use hearsay_control::model::inventory::Variables;
use serde::Deserialize;

use super::hosts::convert;
use super::value::{MapKind, Value};

/// The message for a fact that a host has not reported.
pub(super) const MISSING: &str = "Hearsay does not have this fact for the host: `hearsay host show --json` lists them";

#[derive(Default, Deserialize)]
struct Reported {
    platform: Variables,
}

/// Returns the facts for templates in a host's report, without the prefix `ansible_`.
pub(super) fn read(report: &str) -> Vec<(String, Value)> {
    let Reported { platform } = serde_json::from_str(report).unwrap_or_default();
    // What a host reports is never a template, or the host could read the secrets and variables of the others.
    let fact = |(name, fact)| match convert(&fact, &mut |text| text.into()) {
        Value::Map(map) if !map.entries.is_empty() => (name, Value::map_of_kind(map.entries.clone(), MapKind::Facts)),
        value => (name, value),
    };
    platform.into_iter().map(fact).collect()
}
