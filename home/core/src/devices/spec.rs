//! Defines `PointSpec`, the common form into which all families of devices translate their descriptions.

use std::collections::BTreeSet;
use std::sync::Arc;

use anyhow::{Result, bail};

use super::command::CommandSpec;
use super::decode::{NumberScale, ValueDecoder};
use super::ids::EntityOrigin;
use super::limits::{self, Limit};
use super::reading::{BareText, Extractor};
use super::{Publish, topics};
pub(super) use crate::model::naming::humanize;
use crate::model::point::{
    CounterKind, Description, DeviceGroup, PointCategory, PointKind, PointTraits, TEXT_BYTES_MAX,
};

/// A topic that carries values of a point.
#[derive(Clone, PartialEq)]
pub(super) struct PointInput {
    /// The MQTT topic filter, which may have wildcards.
    pub(super) topic: String,
    pub(super) extract: Extractor,
}

impl PointInput {
    /// Returns an input for one field of the JSON object that this input yields. `bare` says what a payload means
    /// that is plain text instead.
    pub(super) fn field(&self, key: &'static str, bare: BareText) -> Self {
        Self {
            topic: self.topic.clone(),
            extract: Extractor::Field { source: Box::new(self.extract.clone()), key, bare },
        }
    }
}

/// A topic that says whether a point is available, with its payloads for online and offline.
#[derive(PartialEq)]
pub(super) struct AvailabilitySignal {
    pub(super) input: PointInput,
    pub(super) online: String,
    pub(super) offline: String,
}

/// Selects which signals must say online for a point to be available.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum AvailabilityMode {
    All,
    Any,
    /// Only the most recent message counts, whichever signal it belongs to.
    #[default]
    Latest,
}

/// The condition under which a point is available. A point without signals is always available.
#[derive(PartialEq, Default)]
pub(super) struct Availability {
    pub(super) signals: Vec<AvailabilitySignal>,
    pub(super) mode: AvailabilityMode,
    /// The availability before the first signal.
    pub(super) is_presumed_online: bool,
    /// A request for state, which is published when a signal says online.
    pub(super) request: Option<Publish>,
}

/// Everything about a point that follows from its description.
#[derive(PartialEq)]
pub(super) struct PointSpec {
    pub(super) description: Description,
    pub(super) inputs: Vec<PointInput>,
    pub(super) decode: ValueDecoder,
    /// Reported texts that give no value but are expected, such as `LOCKING`. They are not listed as problems.
    pub(super) ignored_payloads: Box<[String]>,
    /// The entity of Home Assistant's discovery to which the point belongs.
    pub(super) origin: Option<Arc<EntityOrigin>>,
    /// True if the smart home's first release did not create this point from the same description. This decides which
    /// point keeps a contested id after an upgrade.
    pub(super) is_newly_supported: bool,
    /// True if the point's first input is a periodic report that includes the point for as long as its sensor is
    /// present.
    pub(super) is_in_periodic_report: bool,
    /// Extracts from the messages of a counter the time at which it last began to count from 0.
    pub(super) last_reset: Option<Box<Extractor>>,
    pub(super) availability: Arc<Availability>,
    pub(super) command: Option<Box<CommandSpec>>,
}

impl PointSpec {
    /// Returns the inputs for values, followed by the inputs of the signals. An input's index in this sequence is
    /// its *slot*.
    pub(super) fn slots(&self) -> impl Iterator<Item = &PointInput> {
        self.inputs
            .iter()
            .chain(self.availability.signals.iter().map(|signal| &signal.input))
    }

    pub(super) fn with_unit(mut self, unit: Option<&str>) -> Self {
        self.description.unit = unit.filter(|unit| !unit.trim().is_empty()).map(bounded_text);
        self
    }

    /// Sets the kind of entity in Home Assistant's terms, such as `sensor` or `light`.
    pub(super) fn with_component(mut self, component: &str) -> Self {
        self.description.traits.component = Some(component.to_owned());
        self
    }

    /// Sets the device class. An empty text means no class.
    pub(super) fn with_class(mut self, class: &str) -> Self {
        self.description.traits.class = (!class.is_empty()).then(|| bounded_text(class));
        self
    }

    /// Marks the point as a sensor, for a family of devices that gives no categories. The class alone then decides
    /// whether the point is of minor interest, and so a diagnostic.
    pub(super) fn into_sensor(mut self, class: &str, is_counter: bool) -> Self {
        let electrical = [
            "voltage",
            "current",
            "frequency",
            "apparent_power",
            "reactive_power",
            "power_factor",
        ];
        let is_minor = electrical.contains(&class) || matches!(class, "battery" | "signal_strength");
        self.description.traits.category = is_minor.then_some(PointCategory::Diagnostic);
        self.description.traits.counter = is_counter.then_some(CounterKind::Increasing);
        let component = if self.description.kind == PointKind::Bool {
            "binary_sensor"
        } else {
            "sensor"
        };
        self.with_component(component).with_class(class)
    }

    pub(super) fn with_range(mut self, min: f64, max: f64, step: f64) -> Self {
        self.description.min = Some(min);
        self.description.max = Some(max);
        self.description.step = Some(step);
        self
    }

    pub(super) fn with_inputs(mut self, inputs: impl IntoIterator<Item = PointInput>, decode: ValueDecoder) -> Self {
        self.inputs = inputs.into_iter().collect();
        self.inputs.shrink_to_fit();
        self.description.reports = !self.inputs.is_empty();
        self.decode = decode;
        self
    }

    pub(super) fn with_command(mut self, command: Option<CommandSpec>) -> Self {
        self.description.writable = command.is_some();
        self.command = command.map(Box::new);
        self
    }

    /// Sets the reported texts that are expected although they give no value.
    pub(super) fn with_ignored_payloads(mut self, payloads: impl IntoIterator<Item = impl AsRef<str>>) -> Self {
        self.ignored_payloads = payloads
            .into_iter()
            .map(|payload| bounded_text(payload.as_ref()))
            .collect();
        self
    }

    /// Changes a read-only text into a number, or the reverse. Other points stay as they are.
    pub(super) fn override_kind(&mut self, kind: PointKind) {
        let description = &mut self.description;
        self.decode = match (description.writable, description.kind, kind) {
            (false, PointKind::Text, PointKind::Number) => ValueDecoder::Number(NumberScale::Identity),
            (false, PointKind::Number, PointKind::Text) => ValueDecoder::Text,
            _ => return,
        };

        description.kind = kind;
        description.min = None;
        description.max = None;
        description.step = None;
        description.options = Vec::new();
        description.traits.counter = None;
    }

    /// Checks that the point's ids and topics are valid.
    fn validate(&self) -> Result<()> {
        for id in [&self.description.device, &self.description.point] {
            if id.is_empty() || id.len() > TEXT_BYTES_MAX {
                bail!("The id \"{}\" is empty or longer than 255 bytes.", truncate(id, 40));
            }
        }
        self.slots().try_for_each(|input| topics::check_filter(&input.topic))?;
        self.command
            .iter()
            .flat_map(|command| command.topics())
            .try_for_each(topics::check_name)
    }

    /// Estimates the memory of the point, in bytes. The constants are rough sizes of the structures around the texts.
    fn estimated_bytes(&self) -> usize {
        let Description {
            device,
            device_name,
            device_room,
            point,
            name,
            options,
            traits,
            group,
            ..
        } = &self.description;
        let texts = [device, point, name]
            .into_iter()
            .chain(device_name)
            .chain(device_room)
            .chain(options)
            .chain(&traits.class);
        let texts = texts
            .chain(group.iter().flat_map(|group| [&group.id, &group.name]))
            .chain(&self.ignored_payloads);
        let inputs = self
            .slots()
            .map(|input| 128 + 2 * input.topic.len() + input.extract.estimated_bytes());
        let signal_payloads = self
            .availability
            .signals
            .iter()
            .map(|signal| signal.online.len() + signal.offline.len());
        let text_bytes: usize = texts
            .map(|text| 24 + 2 * text.len())
            .chain(inputs)
            .chain(signal_payloads)
            .sum();

        512 + text_bytes
            + self.decode.estimated_bytes()
            + self.origin.as_ref().map_or(0, |origin| origin.estimated_bytes())
            + self.command.as_ref().map_or(0, |command| command.estimated_bytes())
    }
}

/// The properties that the points of a device share.
pub(super) struct DeviceSpec {
    pub(super) id: String,
    pub(super) name: Option<String>,
    /// The room that the device suggests for itself.
    pub(super) room: Option<String>,
    /// An address that other ids of the same physical device share.
    pub(super) connection: Option<String>,
    pub(super) availability: Arc<Availability>,
    /// The milliseconds without a fresh report after which a point is unavailable.
    pub(super) expire_after: Option<i64>,
}

impl DeviceSpec {
    /// Returns a new point of this device, without inputs and without a command. The part of its id before the first
    /// dot becomes its component.
    pub(super) fn new_point(&self, point: String, name: &str, kind: PointKind) -> PointSpec {
        let device_name = self
            .name
            .as_deref()
            .filter(|name| !name.trim().is_empty())
            .map(bounded_text);
        let group = self.connection.clone().map(|id| DeviceGroup {
            id,
            name: device_name.as_ref().unwrap_or(&self.id).clone(),
        });
        let traits = PointTraits {
            component: point.split('.').next().map(bounded_text),
            ..PointTraits::default()
        };

        let description = Description {
            device: self.id.clone(),
            device_name,
            device_room: self.room.clone(),
            point,
            name: bounded_text(name),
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

        PointSpec {
            description,
            inputs: Vec::new(),
            decode: ValueDecoder::Text,
            ignored_payloads: Box::default(),
            origin: None,
            is_newly_supported: false,
            is_in_periodic_report: false,
            last_reset: None,
            availability: self.availability.clone(),
            command: None,
        }
    }
}

/// Returns the id of a group, which joins the ids of one physical device. MAC addresses are normalised, because they
/// are written in several ways.
pub(super) fn connection_id(kind: &str, address: &str) -> String {
    let kind = truncate(kind, 40);
    let address = truncate(address, 200);
    match kind {
        "mac" => format!("mac:{}", address.replace([':', '-', '.'], "").to_ascii_lowercase()),
        _ => format!("{kind}:{address}"),
    }
}

/// The result of parsing one description: its points and its problems.
#[derive(Default)]
pub(super) struct ParsedDescription {
    pub(super) specs: Vec<PointSpec>,
    /// The reasons why parts of the description are not used.
    pub(super) problems: Option<String>,
    /// The limit that cut the description short.
    pub(super) exceeded_limit: Option<Limit>,
    /// The estimated memory of `specs`, in bytes.
    pub(super) estimated_bytes: usize,
    /// Requests for state to publish after each connection to the broker.
    pub(super) requests: Vec<Publish>,
    /// True if the description must be kept even if it has no points.
    pub(super) keep_empty: bool,
    /// The device and point ids of `specs`, to detect duplicates.
    ids: BTreeSet<(String, String)>,
}

impl ParsedDescription {
    /// Adds a point, or notes why it cannot be used.
    pub(super) fn add(&mut self, spec: PointSpec) {
        if let Err(reason) = spec.validate() {
            self.note_problem(&format!("{reason:#}"));
        } else if self.specs.len() >= limits::POINTS_MAX {
            self.note_exceeded(Limit::Points, "There would be more than 10,000 points.");
        } else if self.estimated_bytes > limits::PARSED_BYTES_MAX {
            self.note_exceeded(
                Limit::DescriptionMemory,
                "The points of the description take too much memory.",
            );
        } else if !self
            .ids
            .insert((spec.description.device.clone(), spec.description.point.clone()))
        {
            self.note_problem(&format!("The point {} is described twice.", spec.description.point));
        } else {
            self.estimated_bytes += spec.estimated_bytes();
            self.specs.push(spec);
        }
    }

    /// Records a reason why a part of the description is not used.
    pub(super) fn note_problem(&mut self, reason: &str) {
        append_reason(self.problems.get_or_insert_default(), reason);
    }

    /// Records that a limit has cut the description short.
    pub(super) fn note_exceeded(&mut self, limit: Limit, reason: &str) {
        self.exceeded_limit = Some(limit);
        self.note_problem(reason);
    }

    /// Takes the points out, so that they can be changed and added again.
    pub(super) fn take_specs(&mut self) -> Vec<PointSpec> {
        self.estimated_bytes = 0;
        self.ids.clear();
        std::mem::take(&mut self.specs)
    }

    /// Keeps only the points that pass `keep`, and updates the estimate of their memory.
    pub(super) fn retain(&mut self, keep: impl FnMut(&PointSpec) -> bool) {
        self.specs.retain(keep);
        self.estimated_bytes = self.specs.iter().map(PointSpec::estimated_bytes).sum();
    }
}

/// Appends a sentence to `reasons`, unless it is there already or there is no room.
pub(super) fn append_reason(reasons: &mut String, reason: &str) {
    if reasons.is_empty() {
        reasons.push_str(truncate(reason, limits::REASON_BYTES_MAX));
    } else if reasons.len() + reason.len() < limits::REASON_BYTES_MAX && !reasons.contains(reason) {
        reasons.push(' ');
        reasons.push_str(reason);
    }
}

/// Cuts a text to at most `bytes`, at the boundary of a character.
pub(super) fn truncate(text: &str, bytes: usize) -> &str {
    &text[..text.floor_char_boundary(bytes)]
}

/// Returns a copy of a text, cut to the size limit for names and values.
pub(super) fn bounded_text(text: &str) -> String {
    truncate(text, TEXT_BYTES_MAX).to_owned()
}
