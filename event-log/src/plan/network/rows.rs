//! The rows of [`Regions`](super::Regions) in a manifest. A long row of constant times is one text of nanoseconds,
//! which takes a third of the space, and little memory where a manifest is compared as JSON.

use std::fmt::{self, Write as _};
use std::time::Duration;

use netem::spec::Span;
use serde::de::value::SeqAccessDeserializer;
use serde::de::{Error, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::Latency;

/// Rows up to this length are lists, as in all releases. The hash of a plan depends on that.
const LIST_MAX: usize = 64;

#[derive(Serialize)]
#[serde(untagged)]
enum Written<'a> {
    List(&'a [Latency]),
    Text(String),
}

pub(super) fn serialize<S: Serializer>(rows: &[Vec<Latency>], serializer: S) -> Result<S::Ok, S::Error> {
    let add = |mut text: String, latency: &Latency| {
        let Latency::Constant(time) = latency else { return None };
        write!(text, "{}{}", if text.is_empty() { "" } else { " " }, time.get().as_nanos()).ok().map(|()| text)
    };
    serializer.collect_seq(rows.iter().map(|row| {
        let text = if row.len() > LIST_MAX { row.iter().try_fold(String::new(), add) } else { None };
        text.map_or(Written::List(row), Written::Text)
    }))
}

pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<Vec<Latency>>, D::Error> {
    Ok(Vec::<Row>::deserialize(deserializer)?.into_iter().map(|row| row.0).collect())
}

struct Row(Vec<Latency>);

impl<'de> Deserialize<'de> for Row {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(Row(Vec::new()))
    }
}

impl<'de> Visitor<'de> for Row {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a row of latencies such as [\"1ms\", \"40ms\"]")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, list: A) -> Result<Self, A::Error> {
        Vec::deserialize(SeqAccessDeserializer::new(list)).map(Self)
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Self, E> {
        let time = |word: &str| Span::new(Duration::from_nanos(word.parse().ok()?)).ok().map(Latency::Constant);
        let row = text.split(' ').map(time).collect::<Option<Vec<Latency>>>().filter(|row| row.len() > LIST_MAX);
        row.map(Self).ok_or_else(|| E::invalid_type(serde::de::Unexpected::Other("a text"), &self))
    }
}
