//! Turns the cells of a file of measured latencies into one-way times. The unit, and whether the times are round trips,
//! come from the plan or from the headings of the file. The module also has the functions with which the readers of
//! such files classify cells.

use std::time::Duration;

use netem::spec::Span;
use serde::{Deserialize, Serialize};

use crate::sheet::Notation;

/// The contents of cells that stand for a missing measurement.
const BLANK_CELLS: [&str; 9] = ["", "-", "--", "–", "—", "x", "n/a", "na", "nan"];

/// The unit of the numbers in a file that carry no unit themselves.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(extend("enum" = ["ns", "us", "µs", "μs", "ms", "s"])))]
#[serde(rename_all = "lowercase")]
pub(crate) enum TimeUnit {
    Ns,
    #[serde(alias = "µs", alias = "μs")]
    Us,
    Ms,
    S,
}

impl TimeUnit {
    /// Returns the unit that `word` names, ignoring case.
    fn from_name(word: &str) -> Option<Self> {
        match word.to_lowercase().as_str() {
            "ns" | "nsec" | "nanoseconds" => Some(Self::Ns),
            "us" | "µs" | "μs" | "usec" | "microseconds" => Some(Self::Us),
            "ms" | "msec" | "millis" | "milliseconds" => Some(Self::Ms),
            "s" | "sec" | "seconds" => Some(Self::S),
            _ => None,
        }
    }

    /// Finds the unit in a heading such as `RTT (ms)` or `latency_us`. Region names such as `us-east` and `US` contain
    /// no unit.
    pub(super) fn in_heading(heading: &str) -> Option<Self> {
        let bracketed = heading
            .split(['(', '['])
            .skip(1)
            .filter_map(|rest| rest.split([')', ']']).next());
        let words = heading.split([' ', '_', ',', '/', '.', '(', ')', '[', ']']);
        // These words look like units, but can be the name of a region or its last word.
        let is_unambiguous = |word: &&str| !matches!(*word, "US" | "S" | "NS") && (heading != *word || *word != "us");
        bracketed.chain(words).filter(is_unambiguous).find_map(Self::from_name)
    }

    /// Returns the number of nanoseconds in one of this unit.
    fn nanoseconds(self) -> f64 {
        match self {
            Self::Ns => 1.0,
            Self::Us => 1e3,
            Self::Ms => 1e6,
            Self::S => 1e9,
        }
    }
}

/// The meaning of the numbers in a file, as far as the plan or the file states it.
#[derive(Debug, Clone, Copy, PartialEq, Default, Serialize, Deserialize)]
pub(crate) struct TimeScale {
    pub(crate) unit: Option<TimeUnit>,
    /// True if the times are round trips, which are halved.
    pub(crate) round_trip: Option<bool>,
}

impl TimeScale {
    /// Applies `with_heading` to the comments in the file's `text`, and then to `headings`.
    pub(super) fn with_headings<'a>(
        self,
        text: &'a str,
        headings: impl Iterator<Item = &'a str>,
    ) -> Result<Self, String> {
        comment_lines(text)
            .map(|(_, line)| line)
            .chain(headings)
            .try_fold(self, Self::with_heading)
    }

    /// Adds the unit and the kind of time (round trip or one-way) that a heading states. Fails if the heading
    /// contradicts the plan or an earlier heading.
    pub(crate) fn with_heading(mut self, heading: &str) -> Result<Self, String> {
        if let Some(unit) = TimeUnit::in_heading(heading) {
            if self.unit.is_some_and(|stated| stated != unit) {
                return Err(format!(
                    "the unit in {heading:?} contradicts `unit` or another heading: correct one"
                ));
            }
            self.unit = Some(unit);
        }

        let lower_case = heading.to_lowercase();
        let words: Vec<&str> = lower_case.split(|letter: char| !letter.is_alphabetic()).collect();
        let joined = words.concat();
        let is_one_way = joined.contains("oneway");
        let is_round_trip = joined.contains("roundtrip") || words.contains(&"rtt") || words.contains(&"ping");

        if is_one_way || is_round_trip {
            // A heading that names both kinds counts as one-way.
            let round_trip = !is_one_way;
            if self.round_trip.is_some_and(|stated| stated != round_trip) {
                return Err(format!(
                    "{heading:?} contradicts `round_trip` or another heading: correct one"
                ));
            }
            self.round_trip = Some(round_trip);
        }
        Ok(self)
    }

    /// Parses a time such as `34`, `0,85 ms` or `1s 500ms`, and returns it as a one-way time. A round trip is halved.
    /// `notation` says which decimal mark the file uses.
    pub(crate) fn parse_one_way(self, text: &str, notation: Notation) -> Result<Span, String> {
        let (number, suffix) = split_unit(text);
        let unit = if suffix.is_empty() {
            self.unit
        } else {
            TimeUnit::from_name(suffix)
        };
        let time = match (unit, text.parse::<Span>()) {
            (_, Ok(time)) => time.get(),
            (Some(unit), _) => Duration::from_nanos((notation.read(number)? * unit.nanoseconds()).round() as u64),
            (None, _) if suffix.is_empty() && notation.read(number).is_ok() => {
                return Err(format!(
                    "{text} has no unit: state it beside the file's name, as in unit = \"ms\""
                ));
            }
            (None, Err(error)) => return Err(error.to_string()),
        };

        let one_way = if self.round_trip == Some(true) { time / 2 } else { time };
        Span::new(one_way).map_err(|error| error.to_string())
    }
}

/// Splits a time into its number and the letters at its end.
pub(crate) fn split_unit(text: &str) -> (&str, &str) {
    let number = text.trim_end_matches(char::is_alphabetic);
    (number.trim_end(), &text[number.len()..])
}

/// Returns true if a cell is a number, with or without a unit.
pub(crate) fn is_numeric(cell: &str) -> bool {
    let (number, suffix) = split_unit(cell);
    let has_comma_separator = false;
    let is_number = Notation::of([number], has_comma_separator)
        .read(number.trim_start_matches('-'))
        .is_ok();
    (is_number && (suffix.is_empty() || TimeUnit::from_name(suffix).is_some())) || cell.parse::<Span>().is_ok()
}

/// Returns true if a cell is empty or holds a placeholder such as `-` or `n/a`.
pub(super) fn is_blank(cell: &str) -> bool {
    BLANK_CELLS.iter().any(|blank| cell.eq_ignore_ascii_case(blank))
}

/// Returns true if a table cell has no measurement: it is blank, or holds a marker that programs write for a missing
/// value, such as `null` or `-1`.
pub(crate) fn is_gap(cell: &str) -> bool {
    is_blank(cell)
        || ["null", "none", "<na>"]
            .iter()
            .any(|mark| cell.eq_ignore_ascii_case(mark))
        || (cell.starts_with('-') && split_unit(cell).0.replace(',', ".").parse() == Ok(-1.0))
}

/// Returns the value of a cell that holds a whole number, also in NumPy's notation such as `7.000e+00`.
pub(crate) fn whole_number(cell: &str) -> Option<u64> {
    cell.parse::<f64>()
        .ok()
        .filter(|number| number.fract() == 0.0 && (0.0..1e15).contains(number))
        .map(|number| number as u64)
}

/// Returns the lines that are comments, with their line numbers.
pub(super) fn comment_lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    (1..)
        .zip(text.lines().map(str::trim))
        .filter(|(_, line)| line.starts_with('#'))
}
