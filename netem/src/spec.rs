//! The parameters of network faults, in the form in which an experiment's TOML plan states them.
//!
//! Values are checked when they are read, so every value of these types is valid.

use core::fmt;
use core::time::Duration;

use serde::{Deserialize, Serialize};
use thiserror::Error;

/// An invalid value in the description of a fault.
#[derive(Debug, Clone, PartialEq, Error)]
pub enum SpecError {
    /// A probability outside 0 to 1, or not a number.
    #[error("{0} is not a probability (0 to 1)")]
    Probability(f64),
    /// A time that cannot be read.
    #[error("{text:?} is not a time such as \"200ms\", \"1.5s\" or \"2m\": {reason}")]
    Time {
        /// The text in the file.
        text: String,
        /// The reason why the text cannot be read.
        reason: String,
    },
    /// A time of more than one day. No experiment needs such a time, and it would overflow sums of delays.
    #[error("{} is longer than one day", humantime::format_duration(*.0))]
    TooLong(Duration),
}

/// A probability in 0..=1.
#[derive(Debug, Clone, Copy, PartialEq, PartialOrd, Default, Serialize, Deserialize)]
#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(description = "A probability is a number from 0 to 1.")
)]
#[cfg_attr(feature = "schema", schemars(extend("minimum" = 0, "maximum" = 1)))]
#[serde(try_from = "f64", into = "f64")]
pub struct Probability(f64);

impl Probability {
    /// Creates a probability, after checking its range.
    ///
    /// # Errors
    /// [`SpecError::Probability`] if `value` is outside 0..=1 or not a number.
    pub fn new(value: f64) -> Result<Self, SpecError> {
        if (0.0..=1.0).contains(&value) {
            Ok(Self(value))
        } else {
            Err(SpecError::Probability(value))
        }
    }

    /// Returns the probability as a number from 0 to 1.
    #[must_use]
    pub fn value(self) -> f64 {
        self.0
    }
}

impl TryFrom<f64> for Probability {
    type Error = SpecError;
    fn try_from(value: f64) -> Result<Self, SpecError> {
        Self::new(value)
    }
}

impl From<Probability> for f64 {
    fn from(value: Probability) -> Self {
        value.0
    }
}

/// A length of time of at most one day, written as `"200ms"`, `"1.5s"`, `"1s 500ms"` or `"2m"`. Every number except
/// `"0"` needs a unit. `m` is a minute. `M` would be a month, which is refused as too long.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Span(Duration);

impl Span {
    const MAX: Duration = Duration::from_secs(86_400);

    /// Creates a span, after checking the limit of one day.
    ///
    /// # Errors
    /// [`SpecError::TooLong`] if `value` is longer than one day.
    pub fn new(value: Duration) -> Result<Self, SpecError> {
        if value <= Self::MAX {
            Ok(Self(value))
        } else {
            Err(SpecError::TooLong(value))
        }
    }

    /// Creates a span of `millis` milliseconds. A longer time than one day is clamped to one day.
    #[must_use]
    pub const fn from_millis(millis: u32) -> Self {
        Self(Duration::from_millis(if millis > 86_400_000 {
            86_400_000
        } else {
            millis as u64
        }))
    }

    /// Returns the length of time.
    #[must_use]
    pub const fn get(self) -> Duration {
        self.0
    }
}

/// The schema of a plan defines this name once, for spans and for the durations of the protocol.
#[cfg(feature = "schema")]
impl schemars::JsonSchema for Span {
    fn schema_name() -> std::borrow::Cow<'static, str> {
        "Duration".into()
    }

    fn json_schema(generator: &mut schemars::SchemaGenerator) -> schemars::Schema {
        String::json_schema(generator)
    }
}

impl TryFrom<String> for Span {
    type Error = SpecError;
    fn try_from(text: String) -> Result<Self, SpecError> {
        text.parse()
    }
}

impl core::str::FromStr for Span {
    type Err = SpecError;
    fn from_str(text: &str) -> Result<Self, SpecError> {
        let time = humantime::parse_duration(text)
            .map_err(|error| SpecError::Time { text: text.to_owned(), reason: error.to_string() })?;
        Self::new(time)
    }
}

impl From<Span> for String {
    fn from(value: Span) -> Self {
        value.to_string()
    }
}

impl fmt::Display for Span {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", humantime::format_duration(self.0))
    }
}

/// The direction of a datagram, seen from the node that has the fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum Direction {
    /// The node sends the datagram.
    #[default]
    Out,
    /// The node receives the datagram.
    In,
}

/// A fault that loses each datagram with the same probability, independently of all others (Bernoulli loss).
///
/// With the default direction `out`, a datagram between two nodes that both have this fault can be lost only at its
/// sender.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Loss {
    /// Probability that one datagram is lost.
    pub probability: Probability,
    /// The direction in which datagrams are lost. Outgoing by default.
    #[serde(default)]
    pub direction: Direction,
}

/// Distribution of a datagram's extra delay around its mean.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Distribution {
    /// The delay is always the mean. `jitter` must be zero.
    #[default]
    Fixed,
    /// Uniform on mean − jitter ..= mean + jitter.
    Uniform,
    /// Normal with standard deviation `jitter`, cut off at zero.
    Normal,
}

/// A fault that delays each datagram by a random time.
///
/// Delays are independent, so datagrams overtake each other if the jitter exceeds the time between them.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Delay {
    /// Mean one-way delay.
    pub mean: Span,
    /// The half width of a uniform distribution, or the standard deviation of a normal one. It is zero for a fixed
    /// delay.
    #[serde(default)]
    pub jitter: Span,
    /// Shape of the distribution.
    #[serde(default)]
    pub distribution: Distribution,
    /// The direction in which datagrams are delayed. Outgoing by default.
    #[serde(default)]
    pub direction: Direction,
}

/// A fault that drops the next `count` datagrams.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct DropNext {
    /// The number of datagrams to drop, at least 1.
    #[cfg_attr(feature = "schema", schemars(range(min = 1)))]
    pub count: u32,
    /// The direction of these datagrams. The default is `"in"`.
    #[serde(default = "incoming")]
    pub direction: Direction,
}

/// Returns the default direction of `DropNext`, for serde.
fn incoming() -> Direction {
    Direction::In
}

/// A fault that takes a node out of the cluster for a while.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Sleep {
    /// The time after which the node wakes up. It must be above 0.
    pub duration: Span,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_read_as_people_write_them() {
        for (text, micros) in [
            ("200ms", 200_000),
            ("1.5s", 1_500_000),
            ("1s 500ms", 1_500_000),
            ("0.5ms", 500),
            ("500µs", 500),
            ("2m", 120_000_000),
            ("5 s", 5_000_000),
            ("0s", 0),
            ("1d", 86_400_000_000),
        ] {
            assert_eq!(
                text.parse::<Span>().map(Span::get),
                Ok(Duration::from_micros(micros)),
                "{text}"
            );
        }
    }

    #[test]
    fn what_is_no_time_is_refused_with_the_reason() {
        for (text, reason) in [
            ("", "value was empty"),
            ("5", "time unit needed"),
            ("-1s", "expected number"),
            ("fast", "expected number"),
            ("3 parsecs", "unknown time unit"),
            ("1.5.5s", "invalid character"),
        ] {
            let error = text.parse::<Span>().expect_err(text).to_string();
            assert!(error.starts_with(&format!("{text:?} is not a time such as")), "{error}");
            assert!(error.contains(reason), "{error}");
        }

        assert_eq!(
            "1d 1s".parse::<Span>(),
            Err(SpecError::TooLong(Duration::from_secs(86_401)))
        );
        // The parser reads "M" as a month. People may write it for a minute, and the limit of one day catches that
        // mistake.
        assert!(matches!("1M".parse::<Span>(), Err(SpecError::TooLong(_))));
    }

    #[test]
    fn a_time_is_written_so_that_it_can_be_read_again() {
        for nanos in [0, 1, 999, 1_500_000, 1_500_000_000, 86_400_000_000_000] {
            let span = Span::new(Duration::from_nanos(nanos)).expect("within a day");
            assert_eq!(span.to_string().parse(), Ok(span), "{span}");
        }
    }

    #[test]
    fn a_probability_is_between_0_and_1_inclusive() {
        for value in [0.0, 0.1, 1.0] {
            assert_eq!(Probability::new(value).map(Probability::value), Ok(value));
        }

        for value in [-0.1, 1.4, 1.000_001, f64::INFINITY] {
            assert_eq!(Probability::new(value), Err(SpecError::Probability(value)));
        }

        assert!(Probability::new(f64::NAN).is_err());
        assert_eq!(
            Probability::new(1.4).expect_err("above 1").to_string(),
            "1.4 is not a probability (0 to 1)"
        );
    }

    #[test]
    fn defaults_are_the_documented_ones() {
        let loss: Loss = toml::from_str("probability = 0.1").expect("a loss");
        assert_eq!(loss.direction, Direction::Out);

        let delay: Delay = toml::from_str("mean = \"20ms\"").expect("a delay");
        assert_eq!(
            (delay.jitter.get(), delay.distribution),
            (Duration::ZERO, Distribution::Fixed)
        );

        let next: DropNext = toml::from_str("count = 1").expect("a drop_next");
        assert_eq!(next.direction, Direction::In);
    }
}
