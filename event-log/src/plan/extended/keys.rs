//! Takes the keys of [`Extensions`] out of a plan's document, so that the rest is a [`Plan`](crate::plan::Plan).

use serde::de::DeserializeOwned;
use toml::de::{DeTable, DeValue, Error, ValueDeserializer};

use super::{Extensions, FaultExtensions, SettingExtensions};

/// The last key of a table in the parser's lists of valid keys, and the keys of that table that this module takes.
const FURTHER_KEYS: [(&str, &str); 6] = [
    ("`record`, `setting`", ", `repeat`, `place`, `image`"),
    ("`limit`, `every`", ", `idle`"),
    ("`mtu`, `drift_ppm`", ", `time_per_byte`"),
    ("`fault`, `network`", ", `sizes`"),
    ("`nodes`, `at`", ", `place`"),
    ("`probability` or `direction`", " or `burst`"),
];

/// Returns the rest of the list, if a message of the parser ends with the valid keys of a table.
pub(in crate::plan) fn further(message: &str) -> &'static str {
    FURTHER_KEYS.iter().find(|(last, _)| message.ends_with(last)).map_or("", |(_, further)| further)
}

/// Removes the keys from `document` and returns their values.
pub(in crate::plan) fn take(document: &mut DeTable<'_>) -> Result<Extensions, Error> {
    let defaults = Extensions::default();
    let mut settings = tables(document, "setting").map(take_setting).collect::<Result<Vec<_>, _>>()?;
    trim(&mut settings);
    Ok(Extensions {
        repeat: remove(document, "repeat")?.unwrap_or(defaults.repeat),
        idle: remove_below(document, "events", "idle")?.unwrap_or(defaults.idle),
        place: remove(document, "place")?.unwrap_or_default(),
        image: remove(document, "image")?,
        time_per_byte: remove_below(document, "network", "time_per_byte")?.unwrap_or_default(),
        settings,
    })
}

fn take_setting(setting: &mut DeTable<'_>) -> Result<SettingExtensions, Error> {
    let take_fault = |fault: &mut DeTable<'_>| {
        Ok(FaultExtensions { place: remove(fault, "place")?, burst: remove_below(fault, "loss", "burst")? })
    };
    let mut faults = tables(setting, "fault").map(take_fault).collect::<Result<Vec<_>, Error>>()?;
    trim(&mut faults);
    Ok(SettingExtensions {
        sizes: remove(setting, "sizes")?,
        time_per_byte: remove_below(setting, "network", "time_per_byte")?.unwrap_or_default(),
        faults,
    })
}

/// Removes the defaults at the end of a list, so that equal plans have equal extensions.
fn trim<T: Default + PartialEq>(list: &mut Vec<T>) {
    while list.pop_if(|last| *last == T::default()).is_some() {}
}

/// Returns the tables in the list at `key`. Values of other types are left to the parser of the plan.
fn tables<'a, 'i>(table: &'a mut DeTable<'i>, key: &str) -> impl Iterator<Item = &'a mut DeTable<'i>> {
    let list = table.get_mut(key).and_then(|value| match value.get_mut() {
        DeValue::Array(list) => Some(list.iter_mut()),
        _ => None,
    });
    list.into_iter().flatten().filter_map(|value| match value.get_mut() {
        DeValue::Table(table) => Some(table),
        _ => None,
    })
}

fn remove<T: DeserializeOwned>(table: &mut DeTable<'_>, key: &str) -> Result<Option<T>, Error> {
    let Some(value) = table.remove(key) else { return Ok(None) };
    // The deserializer of a table gives its errors the position of the value.
    let mut single = DeTable::new();
    let span = value.span();
    single.insert(toml::Spanned::new(span.clone(), "value".into()), value);
    #[derive(serde::Deserialize)]
    struct Single<T> {
        value: T,
    }
    let single = ValueDeserializer::from(toml::Spanned::new(span, DeValue::Table(single)));
    <Single<T> as serde::Deserialize>::deserialize(single).map(|single| Some(single.value))
}

fn remove_below<T: DeserializeOwned>(table: &mut DeTable<'_>, parent: &str, key: &str) -> Result<Option<T>, Error> {
    match table.get_mut(parent).map(toml::Spanned::get_mut) {
        Some(DeValue::Table(parent)) => remove(parent, key),
        _ => Ok(None),
    }
}
