//! Parses sizes in bytes, with or without a unit, as in `65536` or `128KiB`. The settings `state_max` and
//! `state_memory` use this form.

use std::fmt;

use serde::de::{Deserializer, Error, Visitor};

/// Each unit in lower case, with the number of bytes that it stands for.
const UNITS: [(&str, usize); 8] = [
    ("", 1),
    ("b", 1),
    ("kb", 1_000),
    ("mb", 1_000_000),
    ("gb", 1_000_000_000),
    ("kib", 1 << 10),
    ("mib", 1 << 20),
    ("gib", 1 << 30),
];

pub(super) fn parse(text: &str) -> Result<usize, String> {
    let (number, unit) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
    let factor = UNITS
        .iter()
        .find(|(name, _)| name.eq_ignore_ascii_case(unit.trim_end()))
        .map(|&(_, factor)| factor);
    let bytes = factor.and_then(|factor| number.trim().parse::<usize>().ok()?.checked_mul(factor));
    bytes.ok_or_else(|| format!("{text:?} is not a number of bytes, such as 65536, 128KiB or 2MB"))
}

/// Deserialises an optional size from either a number or a string with a unit.
pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<usize>, D::Error> {
    deserializer.deserialize_option(SizeVisitor)
}

/// The serde visitor for an optional size.
struct SizeVisitor;

impl<'de> Visitor<'de> for SizeVisitor {
    type Value = Option<usize>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a number of bytes, such as 65536 or \"128KiB\"")
    }

    fn visit_none<E: Error>(self) -> Result<Self::Value, E> {
        Ok(None)
    }

    fn visit_unit<E: Error>(self) -> Result<Self::Value, E> {
        Ok(None)
    }

    fn visit_some<D: Deserializer<'de>>(self, deserializer: D) -> Result<Self::Value, D::Error> {
        if deserializer.is_human_readable() {
            deserializer.deserialize_any(self)
        } else {
            deserializer.deserialize_u64(self)
        }
    }

    fn visit_i64<E: Error>(self, number: i64) -> Result<Self::Value, E> {
        self.visit_str(&number.to_string())
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<Self::Value, E> {
        self.visit_str(&number.to_string())
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Self::Value, E> {
        parse(text).map(Some).map_err(E::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Config;

    #[test]
    fn a_size_has_a_unit_or_none() {
        assert_eq!(
            ["7", "128KiB", " 2 mb ", "1B"].map(parse),
            [7, 128 << 10, 2_000_000, 1].map(Ok)
        );
        for text in [
            "",
            "KiB",
            "-1",
            "1.5MiB",
            "1K",
            "99999999999999999999",
            "18446744073709551615kB",
        ] {
            assert!(parse(text).unwrap_err().contains("such as 65536"), "{text}");
        }

        let read = |value| {
            serde_json::from_str::<Config>(&format!("{{\"state_max\":{value}}}"))
                .unwrap()
                .state_max
        };
        assert_eq!(["null", "7", "\"1KiB\""].map(read), [None, Some(7), Some(1024)]);
    }
}
