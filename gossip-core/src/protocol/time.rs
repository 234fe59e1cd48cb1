//! Reads and writes optional durations in configuration files, for `#[serde(with = "time")]`. Examples of the text form
//! are `"200ms"`, `"1.5s"`, `"1s 500ms"` and `"2m"`.

use alloc::string::{String, ToString as _};
use core::time::Duration;

use serde::{Deserialize, Deserializer, Serializer};

#[allow(clippy::ref_option, reason = "serde calls it with the field")]
pub(super) fn serialize<S: Serializer>(time: &Option<Duration>, serializer: S) -> Result<S::Ok, S::Error> {
    match time {
        Some(time) => serializer.serialize_str(&humantime::format_duration(*time).to_string()),
        None => serializer.serialize_none(),
    }
}

pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Duration>, D::Error> {
    let text = String::deserialize(deserializer)?;
    let invalid_time = |error| {
        let message = alloc::format!("{text:?} is not a time such as \"200ms\", \"1.5s\" or \"2m\": {error}");
        serde::de::Error::custom(message)
    };
    humantime::parse_duration(&text).map(Some).map_err(invalid_time)
}
