//! A file of latencies and the keys that say how to read it.

use std::path::Path;
use std::time::Duration;

use netem::spec::Span;
use serde::{Deserialize, Serialize};

use super::{Latency, QUANTILES_MAX, matrix};
use crate::sheet::{self, Notation};

/// Separates the file's name from the other keys in [`Latency::File`]. No path contains it.
const SEPARATOR: char = '\0';

/// The unit of numbers that have none.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Unit {
    Ns,
    #[serde(alias = "µs", alias = "μs")]
    Us,
    Ms,
    S,
}

impl Unit {
    fn named(word: &str) -> Option<Self> {
        match word.to_lowercase().as_str() {
            "ns" | "nsec" | "nanoseconds" => Some(Self::Ns),
            "us" | "µs" | "μs" | "usec" | "microseconds" => Some(Self::Us),
            "ms" | "msec" | "millis" | "milliseconds" => Some(Self::Ms),
            "s" | "sec" | "seconds" => Some(Self::S),
            _ => None,
        }
    }

    /// Finds the unit in a heading such as `RTT (ms)` or `latency_us`. In `us-east` and `US` it is none.
    pub(super) fn in_heading(heading: &str) -> Option<Self> {
        let bracketed = heading.split(['(', '[']).skip(1).filter_map(|rest| rest.split([')', ']']).next());
        let words = heading.split([' ', '_', ',', '/', '.', '(', ')', '[', ']']);
        // A region's name can be or end with these words.
        let is_clear = |word: &&str| !matches!(*word, "US" | "S" | "NS") && (heading != *word || *word != "us");
        bracketed.chain(words).filter(is_clear).find_map(Self::named)
    }

    fn nanoseconds(self) -> f64 {
        match self {
            Self::Ns => 1.0,
            Self::Us => 1e3,
            Self::Ms => 1e6,
            Self::S => 1e9,
        }
    }
}

/// The keys beside `file`.
#[derive(Debug, Clone, Copy, PartialEq, Default, Serialize, Deserialize)]
pub(super) struct Options {
    pub(super) unit: Option<Unit>,
    /// True if the times are round trips, which are halved.
    pub(super) round_trip: Option<bool>,
    /// One-way time within a region, where a matrix has none.
    pub(super) within: Option<Span>,
}

impl Options {
    /// Returns the text of [`Latency::File`]. That type cannot gain a field, so the options follow the name until the
    /// file is read.
    pub(super) fn attach(self, name: String) -> String {
        if self == Self::default() {
            return name;
        }
        format!("{name}{SEPARATOR}{}", serde_json::to_string(&self).expect("plain data"))
    }

    /// Reverses [`attach`](Self::attach).
    pub(super) fn detach(text: &str) -> (&str, Self) {
        let attached = text.split_once(SEPARATOR);
        attached
            .and_then(|(name, json)| Some((name, serde_json::from_str(json).ok()?)))
            .unwrap_or((text, Self::default()))
    }

    /// Adds what a heading of the file says. The keys of the plan must not contradict its unit.
    pub(super) fn with_heading(mut self, heading: &str) -> Result<Self, String> {
        if let Some(unit) = Unit::in_heading(heading) {
            if self.unit.is_some_and(|stated| stated != unit) {
                return Err(format!("the unit in {heading:?} contradicts `unit` or another heading: correct one"));
            }
            self.unit = Some(unit);
        }
        let lower_case = heading.to_lowercase();
        let words: Vec<&str> = lower_case.split(|letter: char| !letter.is_alphabetic()).collect();
        let joined = words.concat();
        let is_one_way = joined.contains("oneway");
        let is_round_trip = joined.contains("roundtrip") || words.contains(&"rtt") || words.contains(&"ping");
        let is_stated = is_one_way || is_round_trip;
        if is_stated && *self.round_trip.get_or_insert(!is_one_way) == is_one_way {
            return Err(format!("{heading:?} contradicts `round_trip` or another heading: correct one"));
        }
        Ok(self)
    }

    /// Reads a time such as `34`, `0,85 ms` or `1s 500ms`, and returns its one-way part.
    pub(super) fn time(self, text: &str, notation: Notation) -> Result<Span, String> {
        let (number, word) = split_unit(text);
        let time = match (Unit::named(word).or(self.unit.filter(|_| word.is_empty())), text.parse::<Span>()) {
            (_, Ok(time)) => time.get(),
            (Some(unit), _) => Duration::from_nanos((notation.read(number)? * unit.nanoseconds()).round() as u64),
            (None, _) if word.is_empty() && notation.read(number).is_ok() => {
                return Err(format!("{text} has no unit: state it beside the file's name, as in unit = \"ms\""));
            }
            (None, Err(error)) => return Err(error.to_string()),
        };
        Span::new(if self.round_trip == Some(true) { time / 2 } else { time }).map_err(|error| error.to_string())
    }
}

/// Splits a time into its number and the letters at its end.
pub(super) fn split_unit(text: &str) -> (&str, &str) {
    let number = text.trim_end_matches(char::is_alphabetic);
    (number.trim_end(), &text[number.len()..])
}

/// Returns true if a cell is a number, with or without a unit.
pub(super) fn is_numeric(cell: &str) -> bool {
    let (number, word) = split_unit(cell);
    let is_number = Notation::of([number], false).read(number.trim_start_matches('-')).is_ok();
    (is_number && (word.is_empty() || Unit::named(word).is_some())) || cell.parse::<Span>().is_ok()
}

/// Reads the file that `text` of [`Latency::File`] names: a list of times, or a matrix of regions.
pub(super) fn read(folder: &Path, text: &str) -> Result<Latency, String> {
    let (name, options) = Options::detach(text);
    let path = folder.join(name);
    let text = crate::file::read(&path).map_err(|error| error.to_string()).and_then(|bytes| sheet::decode(&bytes));
    let read = text.map_err(|message| (None, message)).and_then(|text| {
        let lines = (1..).zip(text.lines()).map(|(number, line)| {
            let line = line.split('#').next().unwrap_or_default();
            (number, line.trim().trim_end_matches([',', ';']).trim_matches('"').trim())
        });
        let lines: Vec<(usize, &str)> = lines.filter(|(_, line)| !line.is_empty()).collect();
        let has_cells = |(_, line): &&(usize, &str)| line.contains([',', ';', '\t', '|']) && !is_numeric(line);
        if lines.iter().filter(has_cells).count() > 1 { matrix::read(&text, options) } else { list(&lines, options) }
    });
    read.map_err(|(line, message)| match line {
        Some(line) => format!("{}:{line}: {message}", path.display()),
        None => format!("{}: {message}", path.display()),
    })
}

/// The line of a fault in a file, if it has one, and the message.
pub(super) type Fault = (Option<usize>, String);

/// Returns true for a title or the name of a list's column. Just above the times, `n/a` and `about 5` are bad times.
fn is_heading(line: &str, next: &str) -> bool {
    let is_like_a_time =
        || matrix::is_blank(line) || line.parse::<f64>().is_ok() || line.rsplit(' ').next().is_some_and(is_numeric);
    line.starts_with(|letter: char| letter.is_alphabetic() || matches!(letter, '(' | '['))
        && !(is_numeric(next) && is_like_a_time())
}

/// Returns the quantiles of a list of times, which may have a heading. Without any unit, whole numbers are nanoseconds.
fn list(mut lines: &[(usize, &str)], mut options: Options) -> Result<Latency, Fault> {
    if options.within.is_some() {
        return Err((
            None,
            "`within` belongs to a matrix of regions, and this is a list of times: remove it".to_owned(),
        ));
    }
    while let [(number, heading), rest @ ..] = lines
        && is_heading(heading, rest.first().map_or("", |next| next.1))
    {
        if heading.contains(',') && rest.iter().any(|(_, line)| is_numeric(line) && line.contains(',')) {
            let message = "these commas may separate columns or be decimal marks: a list of times must have only one \
                           column, and no comma in its heading";
            return Err((Some(*number), message.to_owned()));
        }
        options = options.with_heading(heading).map_err(|message| (Some(*number), message))?;
        lines = rest;
    }
    let notation = Notation::of(lines.iter().map(|(_, line)| split_unit(line).0), false);
    let time = |&(number, line): &(usize, &str)| {
        let unit = options.unit.or(line.parse::<u64>().is_ok().then_some(Unit::Ns));
        Options { unit, ..options }.time(line, notation).map_err(|message| (Some(number), message))
    };
    let mut times = lines.iter().map(time).collect::<Result<Vec<Span>, Fault>>()?;
    if times.len() < 2 {
        return Err((None, "a distribution needs two times at least".to_owned()));
    }
    times.sort_unstable();
    let last = times.len() - 1;
    if times.len() > QUANTILES_MAX {
        times = (0..QUANTILES_MAX).map(|quantile| times[quantile * last / (QUANTILES_MAX - 1)]).collect();
    }
    Ok(Latency::Table(times))
}
