//! Takes the keys that a [`Plan`](crate::plan::Plan) has no field for out of the TOML document of an experiment plan,
//! and collects them in [`Extensions`]. The rest can then be deserialised as a `Plan`, which refuses unknown keys.
//!
//! A *setting* is a named variant within the plan, with its own faults. The section `[sweep]` lists several values for
//! a key, and each setting is later replaced by one setting for each value.

use std::collections::BTreeMap;

use serde::de::DeserializeOwned;
use toml::de::{DeTable, DeValue, Error, ValueDeserializer};

use super::{ExtendedPlan, Extensions, FaultExtensions, FaultOptions, SettingExtensions, sweep};
use crate::plan::Plan;
use crate::protocol::Protocol;

/// Completes the parser's lists of valid keys, which lack the keys that this module removes. Each pair holds the end of
/// the list in an error message, and the text to append to that message.
const KEY_LIST_SUFFIXES: [(&str, &str); 10] = [
    (
        "`record`, `setting`",
        ", `repeat`, `place`, `image`, `program`, `topology`, `traffic`, `sweep`, `judge`, `published`",
    ),
    ("`limit`, `every`", ", `idle`, `origin`"),
    ("`mtu`, `drift_ppm`", ", `time_per_byte`"),
    (
        "`fault`, `network`",
        ", `sizes`, `protocol`, `program`, `topology`, `traffic`, `origin`",
    ),
    ("`nodes`, `at`", ", `bandwidth`, `pause`, `peers`, `repeat`, `place`"),
    ("`probability` or `direction`", " or `burst` or `duration`"),
    ("`distribution`, `direction`", ", `duration`"),
    ("`rate`, `queue`, `direction`", ", `duration`"),
    ("`fixed`, `uniform`, `normal`", ", `exponential`"),
    ("`all`, `random`, `named`", ", and for nodes `share`"),
];

/// Returns the text to append to an error message of the parser: the missing keys if the message ends with a table's
/// valid keys, or a hint for a misplaced `duration`. The text is empty for other messages.
pub(in crate::plan) fn error_suffix(message: &str) -> &'static str {
    if message.starts_with("unknown field `duration`") && message.ends_with("`nodes`, `at`") {
        return "; a duration stands in the action: loss = { probability = 0.1, duration = \"3s\" }";
    }
    KEY_LIST_SUFFIXES
        .iter()
        .find(|(list_end, _)| message.ends_with(list_end))
        .map_or("", |(_, suffix)| suffix)
}

/// The keys that were taken out of a document.
#[derive(Default)]
pub(in crate::plan) struct TakenKeys {
    extensions: Extensions,
    /// For each setting, true if its own protocol names a preset.
    has_preset: Vec<bool>,
    /// The section `[sweep]`, which the caller applies after `into_extended_plan`.
    pub(in crate::plan) sweep: Option<sweep::SweepSection>,
}

impl TakenKeys {
    /// Combines the removed keys with `plan`, which was read from the rest of the document. The sweep is not applied.
    pub(in crate::plan) fn into_extended_plan(self, plan: Plan) -> ExtendedPlan {
        let mut extensions = self.extensions;
        for (extra_keys, has_preset) in extensions.settings.iter_mut().zip(self.has_preset) {
            if let Some(protocol) = &mut extra_keys.protocol {
                *protocol = sweep::overlay_protocol(&plan.protocol, protocol, has_preset);
            }
        }

        let mut extended = ExtendedPlan::new(plan, extensions);
        extended.resolve_shares();
        extended
    }
}

/// Removes the keys of `Extensions` and the section `[sweep]` from `document`, and returns their values.
pub(in crate::plan) fn take_extensions(document: &mut DeTable<'_>) -> Result<TakenKeys, Error> {
    let defaults = Extensions::default();

    // A deserialised `Protocol` always has a preset, so note beforehand which settings state one.
    let has_preset = tables_at(document, "setting")
        .map(|setting| has_nested(setting, "protocol", "preset"))
        .collect();
    let mut settings = tables_at(document, "setting")
        .map(take_setting)
        .collect::<Result<Vec<_>, _>>()?;
    trim_trailing_defaults(&mut settings);

    let extensions = Extensions {
        repeat: remove(document, "repeat")?.unwrap_or(defaults.repeat),
        idle: remove_nested(document, "events", "idle")?.unwrap_or(defaults.idle),
        place: remove(document, "place")?.unwrap_or_default(),
        image: remove(document, "image")?,
        time_per_byte: remove_nested(document, "network", "time_per_byte")?.unwrap_or_default(),
        settings,
        program: remove(document, "program")?,
        topology: remove(document, "topology")?,
        traffic: remove(document, "traffic")?,
        origin: remove_nested(document, "events", "origin")?,
        judge: remove(document, "judge")?.unwrap_or_default(),
        published: remove(document, "published")?.unwrap_or_default(),
        ..defaults
    };

    Ok(TakenKeys {
        extensions,
        has_preset,
        sweep: take_sweep(document)?,
    })
}

/// Removes the section `[sweep]`, and returns its keys in the order of the file.
fn take_sweep(document: &mut DeTable<'_>) -> Result<Option<sweep::SweepSection>, Error> {
    let positions: BTreeMap<String, usize> = match document.get("sweep").map(toml::Spanned::get_ref) {
        Some(DeValue::Table(table)) => table
            .keys()
            .map(|key| (key.get_ref().to_string(), key.span().start))
            .collect(),
        _ => BTreeMap::new(),
    };

    let Some(lists) = remove::<BTreeMap<String, _>>(document, "sweep")? else {
        return Ok(None);
    };
    let mut section = Vec::from_iter(lists);
    section.sort_by_key(|(key, _)| positions.get(key).copied());
    Ok(Some(section))
}

/// Removes the additional keys from the table of one setting and from the tables of its faults.
fn take_setting(setting: &mut DeTable<'_>) -> Result<SettingExtensions, Error> {
    let take_fault = |fault: &mut DeTable<'_>| {
        let extra_keys = FaultExtensions {
            place: remove(fault, "place")?,
            burst: remove_nested(fault, "loss", "burst")?,
        };
        Ok((extra_keys, take_options(fault)?))
    };
    let (mut faults, mut options) = tables_at(setting, "fault")
        .map(take_fault)
        .collect::<Result<_, Error>>()?;
    trim_trailing_defaults(&mut faults);
    trim_trailing_defaults(&mut options);

    Ok(SettingExtensions {
        sizes: remove(setting, "sizes")?,
        time_per_byte: remove_nested(setting, "network", "time_per_byte")?.unwrap_or_default(),
        faults,
        options,
        protocol: remove::<Protocol>(setting, "protocol")?,
        program: remove(setting, "program")?,
        topology: remove(setting, "topology")?,
        traffic: remove(setting, "traffic")?,
        origin: remove(setting, "origin")?,
        // Only a sweep sets the remaining keys.
        point: None,
        name_in_file: None,
        payload_bytes: None,
    })
}

/// Removes the keys of `FaultOptions` from the table of one fault.
fn take_options(fault: &mut DeTable<'_>) -> Result<FaultOptions, Error> {
    #[derive(serde::Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Share {
        share: f64,
    }

    let mut duration = None;
    for action in ["loss", "delay", "bandwidth"] {
        duration = duration.or(remove_nested(fault, action, "duration")?);
    }

    let share = if has_nested(fault, "nodes", "share") {
        remove::<Share>(fault, "nodes")?
    } else {
        None
    };
    Ok(FaultOptions {
        bandwidth: remove(fault, "bandwidth")?,
        duration,
        direction: remove_nested(fault, "partition", "direction")?,
        peers: remove(fault, "peers")?,
        share: share.map(|table| table.share),
        repeat: remove(fault, "repeat")?,
        is_pause: rename_pause_to_sleep(fault)?,
        is_exponential: remove_exponential_distribution(fault),
    })
}

/// Turns the action `pause` into a `sleep` of the same duration, and returns true if the fault has that action. Both
/// make a node unreachable for a while, so all rules for a sleep hold for a pause.
fn rename_pause_to_sleep(fault: &mut DeTable<'_>) -> Result<bool, Error> {
    let Some(pause) = fault.get("pause").cloned() else {
        return Ok(false);
    };
    if fault.contains_key("sleep") {
        remove::<SleepAndPause>(fault, "pause")?;
    }

    fault.remove("pause");
    fault.insert(toml::Spanned::new(pause.span(), "sleep".into()), pause);
    Ok(true)
}

/// A type that refuses every value. Deserialising it gives its message the position of the value in the file.
struct SleepAndPause;

impl<'de> serde::Deserialize<'de> for SleepAndPause {
    fn deserialize<D: serde::Deserializer<'de>>(_: D) -> Result<Self, D::Error> {
        Err(serde::de::Error::custom(
            "a fault can do only one thing, this one has sleep and pause",
        ))
    }
}

/// Removes `distribution = "exponential"` from a delay, and returns true if the delay had it.
fn remove_exponential_distribution(fault: &mut DeTable<'_>) -> bool {
    let Some(DeValue::Table(delay)) = fault.get_mut("delay").map(toml::Spanned::get_mut) else {
        return false;
    };

    let distribution = delay.get("distribution").and_then(|value| value.get_ref().as_str());
    let is_exponential = distribution == Some("exponential");
    if is_exponential {
        delay.remove("distribution");
    }
    is_exponential
}

/// Returns true if `table` has a subtable `parent` that contains `key`.
fn has_nested(table: &DeTable<'_>, parent: &str, key: &str) -> bool {
    matches!(table.get(parent).map(toml::Spanned::get_ref), Some(DeValue::Table(parent)) if parent.contains_key(key))
}

/// Removes the defaults at the end of a list, so that equal plans have equal extensions.
fn trim_trailing_defaults<T: Default + PartialEq>(list: &mut Vec<T>) {
    while list.pop_if(|last| *last == T::default()).is_some() {}
}

/// Returns the tables in the list at `key`. Values of other types are left to the parser of the plan.
fn tables_at<'a, 'i>(table: &'a mut DeTable<'i>, key: &str) -> impl Iterator<Item = &'a mut DeTable<'i>> {
    let list = table.get_mut(key).and_then(|value| match value.get_mut() {
        DeValue::Array(list) => Some(list.iter_mut()),
        _ => None,
    });
    list.into_iter().flatten().filter_map(|value| match value.get_mut() {
        DeValue::Table(table) => Some(table),
        _ => None,
    })
}

/// Removes `key` from `table` and deserialises its value. Returns `None` if the key is absent.
fn remove<T: DeserializeOwned>(table: &mut DeTable<'_>, key: &str) -> Result<Option<T>, Error> {
    let Some(value) = table.remove(key) else {
        return Ok(None);
    };

    // The value is wrapped in a table, because only the deserialiser of a table adds a value's position to errors.
    let mut wrapper = DeTable::new();
    let span = value.span();
    wrapper.insert(toml::Spanned::new(span.clone(), "value".into()), value);

    #[derive(serde::Deserialize)]
    struct ValueWrapper<T> {
        value: T,
    }

    let wrapper = ValueDeserializer::from(toml::Spanned::new(span, DeValue::Table(wrapper)));
    <ValueWrapper<T> as serde::Deserialize>::deserialize(wrapper).map(|wrapper| Some(wrapper.value))
}

/// Same as `remove`, for a key in the subtable `parent`.
fn remove_nested<T: DeserializeOwned>(table: &mut DeTable<'_>, parent: &str, key: &str) -> Result<Option<T>, Error> {
    match table.get_mut(parent).map(toml::Spanned::get_mut) {
        Some(DeValue::Table(parent)) => remove(parent, key),
        _ => Ok(None),
    }
}
