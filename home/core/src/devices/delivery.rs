//! Applies an MQTT message to the points (the individual values of devices) that listen to its topic, on behalf of the
//! registry. It also remembers why a point could not use a message, for the list of skipped messages.
//!
//! A point listens to *inputs*, which carry its values, and to *signals*, which say whether it is available. A *slot*
//! is an index into its inputs followed by its signals.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::absence::{self, MISSED_REPORTS_MAX};
use super::decode::{Decode, Scale, is_newer};
use super::limits::Meter;
use super::reading::{Message, Miss, same};
use super::spec::{Mode, Spec, cut};
use super::template::Template;
use super::topics::Listener;
use super::{Change, Handle, Publish};
use crate::model::point::{Kind, Value};

/// The number of successive unreadable messages that a point tolerates once it has had a value, because different
/// messages may share a topic.
const FAILURES_MAX: u8 = 9;

/// A point as one description defines it. Several descriptions may claim the same point.
pub(super) struct Claim {
    /// The topic of the description.
    pub(super) source: Arc<str>,
    pub(super) spec: Spec,
}

/// A described point, with its availability and the state that it keeps between messages.
pub(super) struct Point {
    pub(super) active: Claim,
    /// Later claims to the same point. The first of them takes over when the active one is withdrawn.
    pub(super) waiting: Vec<Claim>,
    /// One bit for each signal, which is set if the signal last said online.
    online: u32,
    /// True if the point's signals, taken together, say online.
    available: bool,
    contact: Contact,
    /// The start of the last signal's text, if it said neither online nor offline.
    unknown_signal: Option<Box<str>>,
    pub(super) memory: Memory,
}

/// Tracks whether a point has shown a sign of life since a reconnection. The broker may have lost the device's last
/// will in the meantime.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Contact {
    Heard,
    /// The point has not shown a sign of life yet, but still counts as available.
    Doubted,
    /// The wait has ended without a sign of life, so the point is unavailable.
    Lost,
}

/// The state that a point keeps between its reports.
#[derive(Default)]
pub(super) struct Memory {
    pub(super) last_number: Option<f64>,
    /// The number of successive reports of the device that have lacked this point.
    pub(super) missed_reports: u8,
    ignored: Option<Ignored>,
    /// The number of further unreadable messages that are tolerated before the problem is listed.
    failures_left: u8,
    /// The installed and the latest version.
    versions: Option<Box<[Option<Value>; 2]>>,
}

/// The reason why a report gave no value.
enum Ignored {
    /// The text could not be decoded. This is its start.
    Unfit(Box<str>),
    /// The text could not be extracted from the message.
    Failed(Miss),
}

impl Point {
    pub(super) fn new(active: Claim) -> Self {
        let mut point = Self {
            active,
            waiting: Vec::new(),
            online: 0,
            available: false,
            contact: Contact::Heard,
            unknown_signal: None,
            memory: Memory::default(),
        };
        point.reset_availability();
        point
    }

    pub(super) fn is_available(&self) -> bool {
        self.available && self.contact != Contact::Lost && !self.is_missing()
    }

    /// Returns whether the point's sensor has vanished from its device's reports.
    fn is_missing(&self) -> bool {
        self.memory.missed_reports >= MISSED_REPORTS_MAX
    }

    /// Starts waiting for a sign of life, if the point has signals that can say offline.
    pub(super) fn doubt(&mut self) {
        let signals = &self.active.spec.availability.signals;
        let can_say_offline = signals.iter().any(|signal| signal.online != signal.offline);
        if self.contact == Contact::Heard && can_say_offline {
            self.contact = Contact::Doubted;
        }
    }

    /// Stops waiting for a sign of life. Returns whether the point has become unavailable as a result.
    pub(super) fn give_up(&mut self) -> bool {
        let is_lost = self.contact == Contact::Doubted;
        if is_lost {
            self.contact = Contact::Lost;
        }
        is_lost && self.available
    }

    /// Returns the reason why the point's last report or signal was not used, if there is one.
    pub(super) fn problem(&self) -> Option<String> {
        let spec = &self.active.spec;
        let id = &spec.description.point;
        let mut command_templates = spec
            .command
            .iter()
            .flat_map(|command| command.template.iter().chain(&command.off_template));
        if spec
            .slots()
            .any(|input| input.extract.has_template(Template::is_stopped))
            || command_templates.any(|template| template.is_stopped())
        {
            return Some(format!(
                "A template of {id} used more than its 10,000 units of fuel, and is not run again."
            ));
        }

        if let Some(payload) = self.unknown_signal.as_ref().filter(|_| !self.available) {
            return Some(format!(
                "The availability {payload:?} was ignored: the description has other words for it."
            ));
        }

        if self.is_missing() {
            return Some(format!(
                "{id} is missing from the device's reports: check the sensor and its wiring."
            ));
        }

        Some(match self.memory.ignored.as_ref()? {
            Ignored::Failed(error) => format!("The reports of {id} cannot be read: {}.", error.reason()),
            Ignored::Unfit(text) => {
                let is_word = !text.contains(|letter: char| letter.is_ascii_digit());
                let is_sensor = spec.decode == Decode::Number(Scale::Same) && spec.command.is_none();
                let remedy = if is_sensor && is_word {
                    " If it reports words, set its type to text."
                } else {
                    ""
                };
                format!(
                    "The last report of {id} was ignored: {text:?} is not {}.{remedy}",
                    spec.decode.wanted(text)?
                )
            }
        })
    }

    /// Forgets all signals, and returns to the availability that the point has before its first signal.
    pub(super) fn reset_availability(&mut self) {
        let availability = &self.active.spec.availability;
        self.online = 0;
        self.unknown_signal = None;
        self.contact = Contact::Heard;
        self.available = availability.presumed || availability.signals.is_empty();
    }

    /// Records what the signal with this index says, and recomputes the availability.
    fn signal(&mut self, index: usize, online: bool) {
        self.unknown_signal = None;
        self.contact = Contact::Heard;
        if online {
            self.online |= 1 << index;
        } else {
            self.online &= !(1 << index);
        }

        let availability = &self.active.spec.availability;
        self.available = match availability.mode {
            Mode::All => self.online.count_ones() as usize == availability.signals.len(),
            Mode::Any => self.online != 0,
            Mode::Latest => online,
        };
    }
}

/// The delivery of one message. Call `apply` for each listener, and then `finish`.
pub(super) struct Delivery<'a, 'm> {
    points: &'a mut [Option<Point>],
    message: &'a Message<'m>,
    fresh: bool,
    changes: &'a mut Vec<Change>,
    /// The requests for state to publish. They are keyed by topic, because all points of a device have the same
    /// request.
    requests: BTreeMap<String, String>,
    /// The inputs that are read in `finish`, after all signals have been applied.
    inputs: Vec<Listener>,
    /// The points for which the message says offline.
    offline: BTreeSet<Handle>,
    /// The values of the points that say whether an update is available. They are reported once both versions in the
    /// message have been read.
    updates: Vec<(Handle, Option<Value>)>,
}

impl<'a, 'm> Delivery<'a, 'm> {
    pub(super) fn new(
        points: &'a mut [Option<Point>],
        message: &'a Message<'m>,
        fresh: bool,
        changes: &'a mut Vec<Change>,
    ) -> Self {
        Self {
            points,
            message,
            fresh,
            changes,
            requests: BTreeMap::new(),
            inputs: Vec::new(),
            offline: BTreeSet::new(),
            updates: Vec::new(),
        }
    }

    /// Applies the message to a listener that is a signal. An input is only queued, because its value must wait until
    /// all signals have been applied.
    pub(super) fn apply(&mut self, (handle, slot): Listener, meter: &mut Meter) {
        let Some(point) = &mut self.points[handle.0] else {
            return;
        };
        let spec = &point.active.spec;
        meter.spend(4);
        if meter.is_spent() {
            return;
        }

        if slot < spec.inputs.len() {
            self.inputs.push((handle, slot));
            return;
        }

        let index = slot - spec.inputs.len();
        let signal = &spec.availability.signals[index];
        let Ok(part) = signal.input.extract.apply(self.message, meter) else {
            return;
        };
        let online = same(part.trim(), signal.online.trim());
        if !online && !same(part.trim(), signal.offline.trim()) {
            point.unknown_signal = (!part.is_empty()).then(|| cut(&part, 40).into());
            return;
        }

        if online && let Some(request) = &spec.availability.request {
            self.requests.insert(request.topic.clone(), request.payload.clone());
        }
        if !online {
            self.offline.insert(handle);
        }

        let was_available = point.is_available();
        point.signal(index, online);
        if point.is_available() != was_available {
            self.changes.push(Change::Available(handle, !was_available));
        }
    }

    /// Reads the value of one input from the message, and reports it.
    fn read(&mut self, (handle, slot): Listener, meter: &mut Meter) {
        let Some(point) = &mut self.points[handle.0] else {
            return;
        };
        let spec = &point.active.spec;
        // A value in the very message that makes the point unavailable is only a placeholder.
        let is_placeholder = !point.available && self.offline.contains(&handle);
        if is_placeholder || meter.is_spent() || (!self.fresh && spec.description.kind == Kind::Event) {
            return;
        }

        let extract = &spec.inputs[slot].extract;
        let memory = &mut point.memory;
        let is_event = spec.description.kind == Kind::Event;
        let part = match extract.apply(self.message, meter) {
            Ok(part) => part,
            Err(Miss::Absent) => return,
            // An event's template picks it from messages that mostly lack it, so this is no failure.
            Err(Miss::Undefined) if is_event => return,
            // An empty message only deletes a retained message, so it is no failure either.
            Err(_) if self.message.text(meter) == Some("") => return,
            Err(error) => {
                match memory.failures_left.checked_sub(1) {
                    Some(left) => memory.failures_left = left,
                    None => memory.ignored = Some(Ignored::Failed(error)),
                }
                return;
            }
        };

        if part.trim().is_empty() && !(spec.decode == Decode::Text && extract.finds_empty(self.message, meter)) {
            return;
        }

        memory.ignored = None;
        memory.failures_left = FAILURES_MAX;
        let Some(value) = spec.decode.apply(&part, meter) else {
            meter.spend(spec.passing.len());
            // Triggers, and radio sensors that only report true, pick their own code from the codes of many senders.
            // Other codes are therefore no problem.
            let picks_own_code = (is_event || spec.description.off_delay.is_some()) && spec.passing.is_empty();
            let is_already_reported =
                matches!(self.changes.last(), Some(Change::Report { point, .. }) if *point == handle);
            let is_expected =
                picks_own_code || is_already_reported || spec.passing.iter().any(|word| same(word, part.trim()));
            memory.ignored = (!is_expected).then(|| Ignored::Unfit(cut(&part, 40).into()));
            return;
        };

        // A JSON null is extracted as the text `None` too. It means unknown, even if the point has an option of that
        // name.
        let is_option_none =
            matches!((&spec.decode, &value), (Decode::Words(_), Some(Value::Text(_)))) && part == "None";
        let value = value.filter(|_| !(is_option_none && extract.finds_null(self.message, meter)));

        if self.fresh {
            let was_missing = std::mem::take(&mut memory.missed_reports) >= MISSED_REPORTS_MAX;
            let was_lost = std::mem::replace(&mut point.contact, Contact::Heard) == Contact::Lost;
            if was_missing || was_lost {
                self.changes.push(Change::Available(handle, point.available));
            }
        }

        if let Some(Value::Number(number)) = value {
            memory.last_number = Some(number);
        } else if matches!(spec.decode, Decode::Versions) {
            let versions = memory.versions.get_or_insert_default();
            versions[slot.min(1)] = value;
            let has_update = match &**versions {
                [Some(Value::Text(installed)), Some(Value::Text(latest))] => Some(is_newer(latest, installed)),
                _ => None,
            };
            self.updates.pop_if(|(last, _)| *last == handle);
            self.updates.push((handle, has_update.map(Value::Bool)));
            return;
        }

        self.changes
            .push(Change::Report { point: handle, value, fresh: self.fresh });
    }

    /// Reads the queued inputs, checks for missing sensors, and emits the collected updates and requests.
    pub(super) fn finish(mut self, meter: &mut Meter) {
        let inputs = std::mem::take(&mut self.inputs);
        for &listener in &inputs {
            self.read(listener, meter);
        }
        if self.fresh {
            absence::count_missing(self.points, &inputs, self.message, meter, self.changes);
        }

        if self.updates.is_empty() && self.requests.is_empty() {
            return;
        }

        for (point, value) in self.updates {
            self.changes.push(Change::Report { point, value, fresh: self.fresh });
        }
        self.changes.extend(
            self.requests
                .into_iter()
                .map(|(topic, payload)| Change::Ask(Publish { topic, payload })),
        );
    }
}
