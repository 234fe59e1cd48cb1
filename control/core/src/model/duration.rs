//! Reads and writes durations as text, such as `30s`, `5m`, `1h30m` or `2d`.
//!
//! The module can be named in `#[serde(with = "…")]`.

use std::time::Duration;

use anyhow::{Result, anyhow, bail};
use humantime::DurationError;
use serde::{Deserialize, Deserializer, Serializer, de};

/// Units with their length in seconds.
const UNITS: [(&str, u64); 4] = [("d", 86_400), ("h", 3600), ("m", 60), ("s", 1)];

/// The maximum duration in seconds, which is a leap year.
const SECONDS_MAX: u64 = 366 * 86_400;

/// The maximum number of digits in the text of a duration. With more digits, humantime can reach the largest
/// `Duration`, and it panics beyond that.
const DIGITS_MAX: usize = 11;

/// Reads a duration in the grammar of humantime, such as `90s`, `1h 30m`, `1.5h` or `2weeks`.
///
/// # Errors
/// The text is not a duration, is not a whole number of seconds, or means more than a year.
pub fn parse(text: &str) -> Result<Duration> {
    let unsigned = text.strip_prefix('+').unwrap_or(text);
    let digit_count = unsigned
        .trim_start_matches('0')
        .bytes()
        .filter(u8::is_ascii_digit)
        .count();
    if digit_count > DIGITS_MAX {
        bail!("`{text}` is longer than a year, or has too many digits");
    }

    match humantime::parse_duration(unsigned) {
        Ok(duration) if duration.as_secs() > SECONDS_MAX => Err(anyhow!("`{text}` is longer than a year")),
        Ok(duration) if duration.subsec_nanos() == 0 => Ok(duration),
        // humantime also returns `NumberOverflow` for a fraction that the unit cannot express.
        Ok(_) | Err(DurationError::NumberOverflow) => Err(anyhow!(
            "`{text}` is not a whole number of seconds: round it, as in 1s or 90s"
        )),
        Err(_) => Err(anyhow!("`{text}` is not a duration such as 30s, 5m, 1h or 2d")),
    }
}

/// Writes a duration in the largest unit that divides it.
#[must_use]
pub fn format(duration: Duration) -> String {
    let seconds = duration.as_secs();
    let (unit, length) = UNITS
        .into_iter()
        .find(|&(_, length)| seconds >= length && seconds.is_multiple_of(length))
        .unwrap_or(("s", 1));
    format!("{}{unit}", seconds / length)
}

/// Writes a duration as text.
///
/// # Errors
/// The serializer fails.
pub fn serialize<S: Serializer>(duration: &Duration, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&format(*duration))
}

/// Reads a duration from text.
///
/// # Errors
/// See [`parse`].
pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Duration, D::Error> {
    parse(&String::deserialize(deserializer)?).map_err(de::Error::custom)
}

/// Reads and writes an `Option<Duration>` in the same way.
pub mod option {
    use super::{Deserialize, Deserializer, Duration, Serializer, de, format, parse};

    /// Writes a duration as text.
    ///
    /// # Errors
    /// The serializer fails.
    #[allow(clippy::ref_option, reason = "serde asks for this signature")]
    pub fn serialize<S: Serializer>(duration: &Option<Duration>, serializer: S) -> Result<S::Ok, S::Error> {
        match duration {
            Some(duration) => serializer.serialize_some(&format(*duration)),
            None => serializer.serialize_none(),
        }
    }

    /// Reads a duration from text.
    ///
    /// # Errors
    /// See [`parse`].
    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Duration>, D::Error> {
        Option::<String>::deserialize(deserializer)?
            .map(|text| parse(&text).map_err(de::Error::custom))
            .transpose()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_of_5318529_keep_their_meaning_beside_the_new_ones() {
        // Earlier releases accepted these texts, so their meaning must not change.
        let released = [
            ("0s", 0),
            ("30s", 30),
            ("+5m", 300),
            ("0000000000001h", 3600),
            ("366d", SECONDS_MAX),
        ];
        let new = [("1h30m", 5400), ("1.5h", 5400), ("2 weeks", 1_209_600), ("2000ms", 2)];
        for (text, seconds) in released.into_iter().chain(new) {
            assert_eq!(parse(text).unwrap(), Duration::from_secs(seconds), "{text}");
        }
    }

    #[test]
    fn nothing_is_rounded_and_nothing_overflows() {
        for (texts, reason) in [
            (&["500ms", "1.5s", "1ns", "0.0001h"][..], "whole number of seconds"),
            (
                &["367d", "2y", "18446744073709551615s 1000000000ns"],
                "longer than a year",
            ),
            (&["", "5", "-1s", "++1s", "s", "1x"], "not a duration"),
        ] {
            for text in texts {
                assert!(
                    parse(text).is_err_and(|error| format!("{error:#}").contains(reason)),
                    "{text}: {:?}",
                    parse(text)
                );
            }
        }
    }
}
