//! The form into which all families translate descriptions: points with their inputs, availability and command.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::command::Command;
use super::decode::{Decode, Scale};
use super::ids::Origin;
use super::limits::{self, Limit};
use super::reading::{Bare, Extract};
use super::{Publish, topics};
use crate::model::point::{Category, Counter, Description, Group, Kind, TEXT_MAX, Traits};

/// A topic that carries values of a point.
#[derive(Clone, PartialEq)]
pub(super) struct Input {
    /// May have wildcards.
    pub(super) topic: String,
    pub(super) extract: Extract,
}

impl Input {
    /// Narrows it to a field of the JSON object that it gives.
    pub(super) fn field(&self, key: &'static str, bare: Bare) -> Self {
        Self { topic: self.topic.clone(), extract: Extract::Field { of: Box::new(self.extract.clone()), key, bare } }
    }
}

/// A topic that says whether a point is available.
#[derive(PartialEq)]
pub(super) struct Signal {
    pub(super) input: Input,
    pub(super) online: String,
    pub(super) offline: String,
}

/// The signals that must say that a point is available.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum Mode {
    All,
    Any,
    #[default]
    Latest,
}

/// The condition for a point to be available. Without signals, it always is.
#[derive(PartialEq, Default)]
pub(super) struct Availability {
    pub(super) signals: Vec<Signal>,
    pub(super) mode: Mode,
    /// The availability before the first signal.
    pub(super) presumed: bool,
    /// Request for state to publish when a signal says online.
    pub(super) request: Option<Publish>,
}

/// Everything about a point that follows from its description.
#[derive(PartialEq)]
pub(super) struct Spec {
    pub(super) description: Description,
    pub(super) inputs: Vec<Input>,
    pub(super) decode: Decode,
    /// Reports that are expected although they give no value.
    pub(super) passing: Box<[String]>,
    /// The entity of Home Assistant's discovery that it belongs to.
    pub(super) origin: Option<Arc<Origin>>,
    /// True if the first release did not make this point of the description.
    pub(super) is_recent: bool,
    /// True if its first input is a periodic report that lists it for as long as its sensor is there.
    pub(super) is_listed: bool,
    pub(super) availability: Arc<Availability>,
    pub(super) command: Option<Box<Command>>,
}

impl Spec {
    /// Returns the inputs, and then those of the signals. The index in this sequence is an input's slot.
    pub(super) fn slots(&self) -> impl Iterator<Item = &Input> {
        self.inputs.iter().chain(self.availability.signals.iter().map(|signal| &signal.input))
    }

    pub(super) fn with_unit(mut self, unit: Option<&str>) -> Self {
        self.description.unit = unit.filter(|unit| !unit.trim().is_empty()).map(text);
        self
    }

    pub(super) fn with_component(mut self, component: &str) -> Self {
        self.description.traits.component = Some(component.to_owned());
        self
    }

    /// An empty class is none.
    pub(super) fn with_class(mut self, class: &str) -> Self {
        self.description.traits.class = (!class.is_empty()).then(|| text(class));
        self
    }

    /// Makes it a sensor of a family that gives no categories. Only the class tells what is of little interest.
    pub(super) fn measuring(mut self, class: &str, is_counter: bool) -> Self {
        let electrical = ["voltage", "current", "frequency", "apparent_power", "reactive_power", "power_factor"];
        let is_minor = electrical.contains(&class) || matches!(class, "battery" | "signal_strength");
        self.description.traits.category = is_minor.then_some(Category::Diagnostic);
        self.description.traits.counter = is_counter.then_some(Counter::Increasing);
        let component = if self.description.kind == Kind::Bool { "binary_sensor" } else { "sensor" };
        self.with_component(component).with_class(class)
    }

    pub(super) fn with_range(mut self, min: f64, max: f64, step: f64) -> Self {
        (self.description.min, self.description.max, self.description.step) = (Some(min), Some(max), Some(step));
        self
    }

    pub(super) fn with_inputs(mut self, inputs: impl IntoIterator<Item = Input>, decode: Decode) -> Self {
        self.inputs = inputs.into_iter().collect();
        self.inputs.shrink_to_fit();
        self.description.reports = !self.inputs.is_empty();
        self.decode = decode;
        self
    }

    pub(super) fn with_command(mut self, command: Option<Command>) -> Self {
        self.description.writable = command.is_some();
        self.command = command.map(Box::new);
        self
    }

    pub(super) fn with_passing(mut self, words: impl IntoIterator<Item = impl AsRef<str>>) -> Self {
        self.passing = words.into_iter().map(|word| text(word.as_ref())).collect();
        self
    }

    /// Makes a read-only text a number, or the reverse. Other points stay as they are.
    pub(super) fn retype(&mut self, kind: Kind) {
        let description = &mut self.description;
        self.decode = match (description.writable, description.kind, kind) {
            (false, Kind::Text, Kind::Number) => Decode::Number(Scale::Same),
            (false, Kind::Number, Kind::Text) => Decode::Text,
            _ => return,
        };
        description.kind = kind;
        (description.min, description.max, description.step, description.options) = Default::default();
        description.traits.counter = None;
    }

    fn check(&self) -> Result<(), String> {
        for id in [&self.description.device, &self.description.point] {
            if id.is_empty() || id.len() > TEXT_MAX {
                return Err(format!("The id \"{}\" is empty or longer than 255 bytes.", cut(id, 40)));
            }
        }
        self.slots().try_for_each(|input| topics::check_filter(&input.topic))?;
        self.command.iter().flat_map(|command| command.topics()).try_for_each(topics::check_name)
    }

    /// Estimates the memory of the point, in bytes.
    fn weight(&self) -> usize {
        let Description { device, device_name, point, name, options, traits, group, .. } = &self.description;
        let texts = [device, point, name].into_iter().chain(device_name).chain(options).chain(&traits.class);
        let texts = texts.chain(group.iter().flat_map(|group| [&group.id, &group.name])).chain(&self.passing);
        let inputs = self.slots().map(|input| 128 + 2 * input.topic.len() + input.extract.weight());
        let words = self.availability.signals.iter().map(|signal| signal.online.len() + signal.offline.len());
        512 + texts.map(|text| 24 + 2 * text.len()).chain(inputs).chain(words).sum::<usize>()
            + self.decode.weight()
            + self.origin.as_ref().map_or(0, |origin| origin.weight())
            + self.command.as_ref().map_or(0, |command| command.weight())
    }
}

/// The properties that the points of a device share.
pub(super) struct Device {
    pub(super) id: String,
    pub(super) name: Option<String>,
    /// An address that other ids of the same physical device share.
    pub(super) connection: Option<String>,
    pub(super) availability: Arc<Availability>,
    pub(super) expire_after: Option<i64>,
}

impl Device {
    /// Returns a point without inputs and without a command. The start of its id is its component.
    pub(super) fn point(&self, point: String, name: &str, kind: Kind) -> Spec {
        let device_name = self.name.as_deref().filter(|name| !name.trim().is_empty()).map(text);
        let group =
            self.connection.clone().map(|id| Group { id, name: device_name.as_ref().unwrap_or(&self.id).clone() });
        let traits = Traits { component: point.split('.').next().map(text), ..Traits::default() };
        let description = Description {
            device: self.id.clone(),
            device_name,
            point,
            name: text(name),
            kind,
            writable: false,
            reports: false,
            unit: None,
            min: None,
            max: None,
            step: None,
            options: Vec::new(),
            expire_after: self.expire_after,
            off_delay: None,
            traits,
            group,
        };
        let availability = self.availability.clone();
        Spec {
            description,
            inputs: Vec::new(),
            decode: Decode::Text,
            passing: Box::default(),
            origin: None,
            is_recent: false,
            is_listed: false,
            availability,
            command: None,
        }
    }
}

/// Returns the id of a group. MAC addresses are written in several ways.
pub(super) fn connection(kind: &str, address: &str) -> String {
    let (kind, address) = (cut(kind, 40), cut(address, 200));
    match kind {
        "mac" => format!("mac:{}", address.replace([':', '-', '.'], "").to_ascii_lowercase()),
        _ => format!("{kind}:{address}"),
    }
}

/// The points of one description.
#[derive(Default)]
pub(super) struct Found {
    pub(super) specs: Vec<Spec>,
    /// Reasons for which parts of the description are not used.
    pub(super) problems: Option<String>,
    /// The limit that cut the description short.
    pub(super) exceeded: Option<Limit>,
    /// Estimated memory of `specs`, in bytes.
    pub(super) weight: usize,
    /// Requests for state to publish after each connection to the broker.
    pub(super) requests: Vec<Publish>,
    /// True if the description is needed even without points.
    pub(super) keep_empty: bool,
    ids: BTreeSet<(String, String)>,
}

impl Found {
    /// Adds a point, or notes why it cannot be used.
    pub(super) fn add(&mut self, spec: Spec) {
        if let Err(reason) = spec.check() {
            self.note(&reason);
        } else if self.specs.len() >= limits::POINTS {
            self.exceed(Limit::Points, "There would be more than 10,000 points.");
        } else if self.weight > limits::FOUND_BYTES {
            self.exceed(Limit::DescriptionMemory, "The points of the description take too much memory.");
        } else if !self.ids.insert((spec.description.device.clone(), spec.description.point.clone())) {
            self.note(&format!("The point {} is described twice.", spec.description.point));
        } else {
            self.weight += spec.weight();
            self.specs.push(spec);
        }
    }

    pub(super) fn note(&mut self, reason: &str) {
        append_reason(self.problems.get_or_insert_default(), reason);
    }

    pub(super) fn exceed(&mut self, limit: Limit, reason: &str) {
        self.exceeded = Some(limit);
        self.note(reason);
    }

    /// Takes the points out, so that they can be changed and added again.
    pub(super) fn take(&mut self) -> Vec<Spec> {
        (self.weight, self.ids) = Default::default();
        std::mem::take(&mut self.specs)
    }

    /// Keeps only some of the points.
    pub(super) fn retain(&mut self, keep: impl FnMut(&Spec) -> bool) {
        self.specs.retain(keep);
        self.weight = self.specs.iter().map(Spec::weight).sum();
    }
}

/// Appends a sentence to others, unless it is among them or there is no room.
pub(super) fn append_reason(reasons: &mut String, reason: &str) {
    if reasons.is_empty() {
        reasons.push_str(cut(reason, limits::REASON_BYTES));
    } else if reasons.len() + reason.len() < limits::REASON_BYTES && !reasons.contains(reason) {
        reasons.push(' ');
        reasons.push_str(reason);
    }
}

/// Cuts a text to at most `bytes`, at the boundary of a character.
pub(super) fn cut(text: &str, bytes: usize) -> &str {
    &text[..text.floor_char_boundary(bytes)]
}

/// Returns a text that is short enough for a name or a value.
pub(super) fn text(text: &str) -> String {
    cut(text, TEXT_MAX).to_owned()
}

/// Makes a name of an id: `battery_low` becomes `Battery low`.
pub(super) fn readable(id: &str) -> String {
    let spaced = cut(id, TEXT_MAX).replace('_', " ");
    let mut letters = spaced.trim().chars();
    letters.next().map_or_else(|| text(id), |first| first.to_uppercase().chain(letters).collect())
}
