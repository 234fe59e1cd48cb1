//! Serialises the latency matrix of [`Regions`](super::Regions) for the manifest.
//!
//! A long row of constant times is written as one string of nanoseconds separated by spaces. That takes a third of the
//! space of a list, and little memory when manifests are compared as JSON values.

use std::fmt::{self, Write as _};
use std::time::Duration;

use netem::spec::Span;
use serde::de::value::SeqAccessDeserializer;
use serde::de::{Error, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::Latency;

/// The maximum length of a row that is always written as a list. All releases write such rows that way, and the hash of
/// a plan depends on it.
const LIST_LENGTH_MAX: usize = 64;

/// The serialised form of one row.
#[derive(Serialize)]
#[serde(untagged)]
enum SerializedRow<'a> {
    List(&'a [Latency]),
    Text(String),
}

pub(super) fn serialize<S: Serializer>(rows: &[Vec<Latency>], serializer: S) -> Result<S::Ok, S::Error> {
    // The fold ends with `None` at the first latency that is not constant, and the row is then written as a list.
    let append_nanos = |mut text: String, latency: &Latency| {
        let Latency::Constant(time) = latency else { return None };
        let separator = if text.is_empty() { "" } else { " " };
        write!(text, "{separator}{}", time.get().as_nanos()).ok()?;
        Some(text)
    };

    serializer.collect_seq(rows.iter().map(|row| {
        let text = if row.len() > LIST_LENGTH_MAX {
            row.iter().try_fold(String::new(), append_nanos)
        } else {
            None
        };
        text.map_or(SerializedRow::List(row), SerializedRow::Text)
    }))
}

pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<Vec<Latency>>, D::Error> {
    Ok(Vec::<LatencyRow>::deserialize(deserializer)?
        .into_iter()
        .map(|row| row.0)
        .collect())
}

/// One deserialised row. The type also serves as its own visitor, which accepts a list or a string.
struct LatencyRow(Vec<Latency>);

impl<'de> Deserialize<'de> for LatencyRow {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(LatencyRow(Vec::new()))
    }
}

impl<'de> Visitor<'de> for LatencyRow {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a row of latencies such as [\"1ms\", \"40ms\"]")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, list: A) -> Result<Self, A::Error> {
        Vec::deserialize(SeqAccessDeserializer::new(list)).map(Self)
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Self, E> {
        let parse_nanos = |word: &str| {
            Span::new(Duration::from_nanos(word.parse().ok()?))
                .ok()
                .map(Latency::Constant)
        };
        // Short rows are never written as a string, so a short string is a mistake in the plan.
        let row = text
            .split(' ')
            .map(parse_nanos)
            .collect::<Option<Vec<Latency>>>()
            .filter(|row| row.len() > LIST_LENGTH_MAX);
        row.map(Self)
            .ok_or_else(|| E::invalid_type(serde::de::Unexpected::Other("a text"), &self))
    }
}
