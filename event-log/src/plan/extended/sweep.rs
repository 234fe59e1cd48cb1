//! Applies the section `[sweep]` of an experiment plan, which lists several values for one key. Each setting of the
//! plan (a named variant with its own faults) is replaced by one setting for each value.

use std::collections::BTreeMap;

use netem::spec::{Delay, Direction, Distribution, Loss, Probability, Span};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::{ExtendedPlan, SettingExtensions};
use crate::plan::{Fault, Setting, default_settings, round_for_display};
use crate::protocol::Protocol;

/// The maximum number of values in a sweep.
const VALUES_MAX: usize = 100;

/// The section `[sweep]` as the file has it: keys with their lists of values. A valid section has exactly one key.
pub(in crate::plan) type SweepSection = BTreeMap<String, Vec<Value>>;

/// The position of a generated setting in a sweep: its original setting and its value of the swept key.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SweepPoint {
    /// Name of the setting in the file. The points of one series differ only in the swept value.
    pub series: String,
    /// The value as text: `4`, `growing`, `10 %`, `200ms`.
    pub value: String,
    /// The value as a number, if it is one. Times are milliseconds, and a loss is a percentage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub number: Option<f64>,
    /// Unit of the number: `ms`, `%`, or empty.
    #[serde(default)]
    pub unit: String,
}

/// Returns the keys of a protocol with their values as JSON.
fn protocol_to_map(protocol: &Protocol) -> Map<String, Value> {
    match serde_json::to_value(protocol) {
        Ok(Value::Object(keys)) => keys,
        _ => unreachable!("a protocol is a table of plain data"),
    }
}

/// Returns `base` with the keys that `overrides` sets. The preset of `overrides` is used only if `has_preset` says
/// that the file states it.
pub(super) fn overlay_protocol(base: &Protocol, overrides: &Protocol, has_preset: bool) -> Protocol {
    let mut merged = protocol_to_map(base);
    merged.extend(
        protocol_to_map(overrides)
            .into_iter()
            .filter(|(key, _)| has_preset || key != "preset"),
    );
    serde_json::from_value(Value::Object(merged)).expect("each key was read before")
}

/// Replaces each setting of a plan with one setting for each value of the sweep. A setting that runs a program instead
/// of Hearsay has no protocol, so a sweep of a protocol key leaves it unchanged.
pub(in crate::plan) fn expand_settings(extended: &mut ExtendedPlan, section: SweepSection) -> Result<(), String> {
    let Ok([(key, values)]) = <[_; 1]>::try_from(Vec::from_iter(section)) else {
        return Err("give exactly one key with its values, such as fanout = [1, 2, 4]".to_owned());
    };
    if !(1..=VALUES_MAX).contains(&values.len()) {
        return Err(format!("{key} has {} values: give 1 to {VALUES_MAX}", values.len()));
    }

    // If the plan has only the default setting, the generated names consist of the key and the value alone.
    let is_unnamed = extended.plan.settings == default_settings();
    let mut expanded: Vec<(Setting, SettingExtensions)> = Vec::new();
    for setting in &extended.plan.settings {
        let extra_keys = extended.setting_extensions(&setting.name).cloned().unwrap_or_default();
        if extended.program(&setting.name).is_some() && !["loss", "delay"].contains(&key.as_str()) {
            expanded.push((setting.clone(), extra_keys));
            continue;
        }

        if protocol_to_map(extended.protocol(&setting.name)).get(&key)
            != protocol_to_map(&extended.plan.protocol).get(&key)
        {
            return Err(format!(
                "setting {:?} has a {key} of its own, which would be replaced: remove it",
                setting.name
            ));
        }

        for value in &values {
            let mut setting = setting.clone();
            let mut extra_keys = extra_keys.clone();
            let point = apply_value(
                &key,
                value,
                extended.protocol(&setting.name),
                &mut setting,
                &mut extra_keys,
            );
            let point = point.map_err(|error| format!("{key} = {value}: {error}"))?;

            let series = if is_unnamed {
                String::new()
            } else {
                format!("{}, ", setting.name)
            };
            setting.name = format!("{series}{key} {}", point.value);
            if expanded.iter().any(|(earlier, _)| earlier.name == setting.name) {
                return Err(format!("{key} = {value} appears twice"));
            }

            extra_keys.point = Some(point);
            expanded.push((setting, extra_keys));
        }
    }

    if expanded.iter().all(|(_, extra_keys)| extra_keys.point.is_none()) {
        return Err(format!(
            "no setting runs Hearsay, and a program has no key {key}: sweep loss or delay"
        ));
    }

    (extended.plan.settings, extended.extensions.settings) = expanded.into_iter().unzip();
    extended.extensions.sweep = Some(key);
    Ok(())
}

/// Applies one value of the sweep to a setting and its extensions, and returns the resulting point. `loss` and
/// `delay` add a fault at all nodes, unless the value is zero. Any other key overrides that key of `protocol`.
fn apply_value(
    key: &str,
    value: &Value,
    protocol: &Protocol,
    setting: &mut Setting,
    extra_keys: &mut SettingExtensions,
) -> Result<SweepPoint, String> {
    let series = setting.name.clone();
    let point = |value: String, number, unit: &str| SweepPoint { series, value, number, unit: unit.to_owned() };
    let millis = |time: Span| Some(round_for_display(time.get().as_secs_f64() * 1e3));
    let direction = Direction::Out;
    let time = value.as_str().map(str::parse::<Span>);

    match key {
        "loss" => {
            let probability = value.as_f64().ok_or("expected a probability such as 0.1")?;
            let loss = Loss {
                probability: Probability::new(probability).map_err(|error| error.to_string())?,
                direction,
            };
            if probability > 0.0 {
                setting.faults.push(Fault { loss: Some(loss), ..Fault::default() });
            }

            let percent = round_for_display(probability * 100.0);
            Ok(point(format!("{percent} %"), Some(percent), "%"))
        }

        "delay" => {
            let mean = time
                .ok_or("expected a time in quotes such as \"20ms\"")?
                .map_err(|error| error.to_string())?;
            let delay = Delay {
                mean,
                jitter: Span::default(),
                distribution: Distribution::Fixed,
                direction,
            };
            if !mean.get().is_zero() {
                setting.faults.push(Fault { delay: Some(delay), ..Fault::default() });
            }

            Ok(point(mean.to_string(), millis(mean), "ms"))
        }

        _ => {
            let overrides = serde_json::from_value(json!({ key: value })).map_err(|error| match error.to_string() {
                error if error.starts_with("unknown field") => "expected loss, delay or a key of [protocol]".to_owned(),
                error => error,
            })?;
            extra_keys.protocol = Some(overlay_protocol(protocol, &overrides, key == "preset"));

            Ok(match time {
                Some(Ok(time)) => point(time.to_string(), millis(time), "ms"),
                _ => {
                    let without_json_syntax = value.to_string().replace(['"', '{', '}'], "").replace(':', " ");
                    point(without_json_syntax, value.as_f64(), "")
                }
            })
        }
    }
}
