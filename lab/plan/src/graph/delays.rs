//! Finds the one-way delay of each edge of a graph, in one of its attributes or from the coordinates of its ends.

use netem::spec::Span;

use super::attributes::Attribute;
use super::coordinates::KILOMETRES_PER_MILLISECOND;
use super::{Graph, counted};
use crate::network::{Diagnostic, NameOrNumber, TimeScale, has_word, is_numeric, split_unit};

/// The words by which the name of an attribute says that it holds times.
const DELAY_WORDS: [&str; 3] = ["latency", "delay", "rtt"];

/// The names of attributes whose meaning the file leaves open. They count as times only if a unit is known.
const WEIGHT_NAMES: [&str; 2] = ["weight", "column 3"];

/// The choice by which a plan asks for times from the coordinates of the nodes.
const COORDINATES: &str = "coordinates";

/// The plan's instructions for reading the delays of a graph.
pub(crate) struct DelayRequest<'a> {
    /// The attribute that holds the delays. `None` means that it is recognised by its name.
    pub(crate) choice: Option<&'a NameOrNumber>,
    /// The key of the plan that makes this choice, for messages.
    pub(crate) key: &'static str,
    pub(crate) scale: TimeScale,
}

/// The delays of a graph's edges.
pub(crate) struct EdgeDelays {
    /// The one-way delay of each edge, if it has one.
    pub(crate) times: Vec<Option<Span>>,
    /// The origin of the times, for a summary.
    pub(crate) origin: String,
}

impl Graph {
    /// Takes out the delays that the plan chooses, or else those of the attribute whose name says that it holds times.
    /// Returns `None` if there is no such attribute, and the plan does not imply one by stating a unit.
    pub(crate) fn take_delays(&mut self, request: &DelayRequest<'_>) -> Result<Option<EdgeDelays>, Diagnostic> {
        let attribute = match request.choice {
            Some(NameOrNumber::Text(name)) if name.eq_ignore_ascii_case(COORDINATES) => {
                let message = "no node has a latitude and a longitude: add them, or choose an attribute of the edges";
                let delays = self.take_delays_from_coordinates()?;
                return delays.map(Some).ok_or((None, message.to_owned()));
            }
            Some(choice) => self.edge_attributes.take_chosen(choice, request.key).map(Some),
            None => self.take_delay_attribute(request),
        };

        let attribute = attribute.map_err(|message| (None, message))?;
        attribute
            .map(|attribute| self.parse_delays(&attribute, request.scale))
            .transpose()
    }

    /// Takes out the coordinates of the nodes, and returns the time that light in a fibre needs along each edge.
    /// Returns `None` if no node has coordinates.
    pub(crate) fn take_delays_from_coordinates(&mut self) -> Result<Option<EdgeDelays>, Diagnostic> {
        let times = self.take_fibre_times()?;
        let origin = format!("coordinates, at {KILOMETRES_PER_MILLISECOND} km/ms");
        Ok(times.map(|times| EdgeDelays { times, origin }))
    }

    /// Warns that edges between different nodes are left out because they have no delay.
    pub(crate) fn warn_of_missing_delays(&mut self, delays: &EdgeDelays) {
        let edges = self.edges.iter().zip(&delays.times);
        let mut timeless = edges.filter(|(edge, time)| time.is_none() && edge.source != edge.target);

        if let Some((first, _)) = timeless.next() {
            let count = counted(1 + timeless.count(), "edge");
            let message = format!("{count} without a time, of which this is the first: left out");
            self.warnings.push((Some(first.line), message));
        }
    }

    fn take_delay_attribute(&mut self, request: &DelayRequest<'_>) -> Result<Option<Attribute>, String> {
        let DelayRequest { key, scale, .. } = *request;
        let attributes = &mut self.edge_attributes;
        if let Some(attribute) = attributes.take_only(|attribute| holds_delays(&attribute.name), key)? {
            return Ok(Some(attribute));
        }

        let has_unit = |value: &str| is_numeric(value) && !split_unit(value).1.is_empty();
        let is_weight_with_unit = |attribute: &Attribute| {
            let first_word = attribute.name.split(['(', '[', '_']).next().unwrap_or_default();
            let is_weight = WEIGHT_NAMES.contains(&first_word.trim().to_lowercase().as_str());
            let states_unit = scale
                .with_heading(&attribute.name)
                .is_ok_and(|scale| scale.unit.is_some());
            is_weight && (states_unit || attribute.stated_values().next().is_some_and(has_unit))
        };
        let weight = attributes.take_only(is_weight_with_unit, key)?;

        match (weight, scale.unit) {
            (None, Some(_)) if attributes.is_empty() => Err("the edges have no times: remove `unit`".to_owned()),
            (None, Some(_)) => Err(format!(
                "no attribute of the edges is called latency, delay or weight: remove `unit`, or set `{key}` to \
                 one of {}",
                attributes.list_names()
            )),
            (weight, _) => Ok(weight),
        }
    }

    fn parse_delays(&self, attribute: &Attribute, scale: TimeScale) -> Result<EdgeDelays, Diagnostic> {
        let name = &attribute.name;
        let scale = scale
            .with_heading(&with_words_apart(name))
            .map_err(|message| (None, message))?;
        let notation = attribute.notation();

        let mut times = Vec::with_capacity(self.edges.len());
        for (index, edge) in self.edges.iter().enumerate() {
            let time = attribute
                .measurement(index)
                .map(|value| scale.parse_one_way(value, notation))
                .transpose();
            times.push(time.map_err(|message| (Some(edge.line), format!("{name}: {message}")))?);
        }

        Ok(EdgeDelays { times, origin: format!("{name:?}") })
    }
}

/// Returns true if the name of an attribute says that it holds times. The letters `rtt` count only as a word, because
/// names such as `porttype` have them too.
fn holds_delays(name: &str) -> bool {
    let lower_case = name.to_lowercase();
    lower_case.contains("delay") || lower_case.contains("latency") || has_word(&with_words_apart(name), &["rtt"])
}

/// Restores the underscores in a name such as `avgrttms`, from which igraph has removed them. A final `s` is not taken
/// for a unit, because it is more likely a plural.
fn with_words_apart(name: &str) -> String {
    let lower_case = name.to_lowercase();
    let apart = DELAY_WORDS.iter().find_map(|word| {
        let (before, after) = lower_case.rsplit_once(word)?;
        ["", "ms", "us", "ns"]
            .contains(&after)
            .then(|| format!("{before}_{word}_{after}"))
    });
    apart
        .filter(|_| name.chars().all(char::is_alphanumeric))
        .unwrap_or_else(|| name.to_owned())
}
