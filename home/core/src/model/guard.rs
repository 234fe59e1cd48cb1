//! Defines guards, as the settings store them. `house::guards` enforces them.
//!
//! A guard gives a point its *safe value* while a condition holds, or after a longest time with another value. The
//! guard is then said to *hold*, and it ranks above rules, scenes, people and the device's button.

use serde::{Deserialize, Serialize};

use super::alert::AlarmClass;
use super::point::{PointKind, Value};
use super::rule::{Comparison, Condition, PointDescriptions, PointTarget, prefix_field};
use super::settings::{Settings, tidy_title};
use super::thermostat::heater_value;
use super::virtual_point::WithVirtualPoints;
use super::{DAY, Error, Named, check_name, check_text, invalid, named_entries};
#[cfg(feature = "schema")]
use super::{point::TEXT_BYTES_MAX, rule::DURATION_MAX, schema};

pub(super) const GUARDS_MAX: usize = 200;

/// The maximum number of conditions in a guard's `while`.
const CONDITIONS_MAX: usize = 20;

/// The longest time for which a guard can be lifted, in milliseconds.
pub const LIFT_MAX: i64 = 7 * DAY;

/// Keeps a point at its safe value, whatever rules, people and the device do. It needs one of `while`, `longest` and
/// `shortest_pause`, and *holds* while one of them applies. A home may have 200 guards.
///
/// While it holds, contrary commands are refused, and the safe value is sent until the device confirms it. A minute
/// without success is an alarm. At a lock or a cover, a person at the device wins, and anybody may `stop` a cover or a
/// valve.
///
/// Two guards may ask for different values of one point only if their conditions exclude each other.
///
/// The owner can lift a guard for up to 7 days. A lift outlasts a restart, but not a restore. If the module starts with
/// a clock that is behind the time that it last saved, a lift ends, and a longest time goes on from there.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Guard {
    /// The guard's name: 1 to 64 of the characters `a-z`, `0-9`, `_` and `-`. In a request it is optional, and must
    /// equal the name in the path.
    #[serde(default, skip_serializing)]
    #[cfg_attr(feature = "schema", schemars(!default, !skip_serializing))]
    name: Option<String>,
    /// A name for people, in any language, of up to 255 bytes. Messages and the web UI use it. By default they use the
    /// name.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<schema::Title>"))]
    pub(crate) title: Option<String>,
    /// The id of the device.
    #[cfg_attr(feature = "schema", schemars(length(max = TEXT_BYTES_MAX)))]
    pub(crate) device: String,
    /// The id of the point within its device.
    #[cfg_attr(feature = "schema", schemars(length(max = TEXT_BYTES_MAX)))]
    pub(crate) point: String,
    /// The value that the point has while the guard holds, such as `false`, `true` or `"off"`. For a cover it may be
    /// `open` or `close`.
    pub(crate) safe: Value,
    /// Up to 20 comparisons, tests for a loss, windows and alarms. The guard holds while any of them does. The first
    /// two may have `for`.
    ///
    /// A lost sensor ends no condition, unless its device is deleted. It also turns off a point that the guard keeps
    /// off above a temperature, unless another guard keeps that point on. The guard is then `failing`, and reports that
    /// after a minute. The same holds for a sensor that changes its unit, until the guard's number is changed.
    #[serde(rename = "while", default, skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "schema", schemars(length(max = CONDITIONS_MAX)))]
    pub(crate) conditions: Vec<GuardCondition>,
    /// The milliseconds for which the point may have another value than the safe one, from a second to 30 days. By
    /// default there is no limit. Afterwards, without `shortest_pause`, a person can turn the point on again at once,
    /// but rules and thermostats wait five minutes.
    ///
    /// If the safe value is `false`, a Shelly or Tasmota relay also gets this time as its own timer, which works while
    /// the module is down. That is a Shelly's `toggle_after`, or Tasmota's `PulseTime` for up to 18 hours. It replaces
    /// any `PulseTime` of your own. Do not use `PowerOnState 5`, with which that timer turns the relay on. A lift, or
    /// deleting the guard, clears the timer.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(range(min = 1000, max = DURATION_MAX)))]
    pub(crate) longest: Option<i64>,
    /// The milliseconds for which the point keeps the safe value each time that it returns to it, from a second to 30
    /// days. By default there is no pause.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(range(min = 1000, max = DURATION_MAX)))]
    pub(crate) shortest_pause: Option<i64>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(untagged, try_from = "serde_json::Value")]
#[cfg_attr(
    feature = "schema",
    schemars(inline, schema_with = "super::rule::schema::guard_condition")
)]
pub(crate) enum GuardCondition {
    Alarm(AnyAlarm),
    Test(Condition),
}

/// A condition that holds while any detector of the home signals this kind of alarm.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", schemars(inline))]
pub(crate) struct AnyAlarm {
    /// The kind of alarm, such as `smoke` or `moisture`. It covers detectors that are added later, too.
    pub(crate) alarm: AlarmClass,
}

/// Unlike serde's search for a variant that fits, this keeps the error that names the wrong field.
impl TryFrom<serde_json::Value> for GuardCondition {
    type Error = serde_json::Error;

    fn try_from(json: serde_json::Value) -> Result<Self, Self::Error> {
        match json.get("alarm") {
            Some(_) => serde_json::from_value(json).map(Self::Alarm),
            None => serde_json::from_value(json).map(Self::Test),
        }
    }
}

impl GuardCondition {
    fn check_form(&self) -> Result<(), Error> {
        match self {
            Self::Alarm(AnyAlarm { alarm: AlarmClass::NoAlarm }) => Err(invalid("alarm", "name a kind of alarm")),
            Self::Alarm(_) => Ok(()),
            Self::Test(Condition::Any(_)) => Err(invalid(
                "any",
                "one condition of `while` is enough already: list them there",
            )),
            Self::Test(Condition::Moment(_)) => Err(invalid("at", "a moment does not last: use `after` and `before`")),
            Self::Test(condition) => condition.check_lasting_form(),
        }
    }

    /// Returns whether the two conditions can never hold together.
    fn excludes(&self, other: &Self) -> bool {
        let (Self::Test(Condition::Point(one)), Self::Test(Condition::Point(other))) = (self, other) else {
            return false;
        };
        let are_exclusive = match (&one.comparison, &other.comparison) {
            (Comparison::Above(high), Comparison::Below(low)) | (Comparison::Below(low), Comparison::Above(high)) => {
                low <= high
            }
            (Comparison::Is(one), Comparison::Is(other)) => !one.matches(other),
            _ => false,
        };
        are_exclusive && (&one.device, &one.point) == (&other.device, &other.point)
    }
}

impl Guard {
    /// Returns the point with its safe value.
    pub(crate) fn target(&self) -> PointTarget {
        PointTarget {
            device: self.device.clone(),
            point: self.point.clone(),
            value: self.safe.clone(),
        }
    }

    /// Returns whether the safe value is one that turns a heater off.
    pub(crate) fn keeps_off(&self) -> bool {
        [PointKind::Bool, PointKind::Text]
            .into_iter()
            .any(|kind| self.safe == heater_value(kind, false))
    }

    fn is_timed(&self) -> bool {
        self.longest.is_some() || self.shortest_pause.is_some()
    }

    /// Applies `check` to each condition other than an alarm. An error names the condition that failed.
    fn check_tests(&self, check: impl Fn(&Condition) -> Result<(), Error>) -> Result<(), Error> {
        for (index, condition) in self.conditions.iter().enumerate() {
            if let GuardCondition::Test(test) = condition {
                check(test).map_err(|error| prefix_field(&format!("while[{index}]"), error))?;
            }
        }
        Ok(())
    }

    /// Checks the properties of the guard that depend neither on devices nor on other settings.
    pub(super) fn check_form(&self, name: &str) -> Result<(), Error> {
        check_name(name, self.name.as_ref())?;
        check_text("title", self.title.as_deref().unwrap_or_default())?;
        self.target().check_form()?;

        if self.conditions.is_empty() && !self.is_timed() {
            return Err(invalid(
                "while",
                "the guard would never hold: give `while`, `longest` or `shortest_pause`",
            ));
        }
        if self.conditions.len() > CONDITIONS_MAX {
            return Err(invalid("while", format!("list at most {CONDITIONS_MAX} conditions")));
        }
        for (field, time) in [("longest", self.longest), ("shortest_pause", self.shortest_pause)] {
            if time.is_some_and(|time| !(1000..=30 * DAY).contains(&time)) {
                return Err(invalid(field, "use milliseconds, from 1000 (a second) to 30 days"));
            }
        }

        for (index, condition) in self.conditions.iter().enumerate() {
            let checked = condition.check_form();
            checked.map_err(|error| prefix_field(&format!("while[{index}]"), error))?;
        }
        Ok(())
    }

    /// Checks that the home's place has what the guard's times need.
    pub(super) fn check_place(&self, settings: &Settings) -> Result<(), Error> {
        self.check_tests(|condition| condition.check_place(&settings.place))
    }

    /// Checks the guard's use of the devices that `is_chosen` selects.
    pub(super) fn check_points_where(
        &self,
        is_chosen: impl Fn(&str) -> bool,
        points: &dyn PointDescriptions,
    ) -> Result<(), Error> {
        if is_chosen(&self.device) {
            self.check_safe_value(points)?;
        }

        let is_trigger = false;
        self.check_tests(|condition| match condition {
            Condition::Point(test) if is_chosen(&test.device) => test.check(is_trigger, points),
            _ => Ok(()),
        })
    }

    fn check_safe_value(&self, points: &dyn PointDescriptions) -> Result<(), Error> {
        let description = points.description(&self.device, &self.point);
        let description = description.map_err(|error| invalid(error.field().unwrap_or("point"), &error))?;
        let checked = points.check_command(&self.device, &self.point, &self.safe);
        checked.map_err(|error| invalid(if description.writable { "safe" } else { "point" }, error))?;

        if description.kind == PointKind::Action && !description.is_cover_movement(&self.safe) {
            return Err(invalid(
                "safe",
                "an action does not last: use a state, or `open` or `close` of a cover",
            ));
        }
        if self.is_timed() && points.state_point(&self.device, &self.point).is_none() {
            return Err(invalid(
                "point",
                "it reports no state, so its times cannot be measured: use `while` alone",
            ));
        }
        Ok(())
    }

    /// Returns whether the two guards could ask for different values of one point at the same time.
    fn contradicts(&self, other: &Self) -> bool {
        let are_exclusive = !self.is_timed()
            && !other.is_timed()
            && self
                .conditions
                .iter()
                .all(|one| other.conditions.iter().all(|it| one.excludes(it)));
        self.target().contradicts(&other.target()) && !are_exclusive
    }
}

impl Settings {
    pub fn list_guards(&self) -> Vec<Named<Guard>> {
        named_entries(&self.guards)
    }

    /// Returns the name of a guard for messages to people: its title if it has one.
    pub(crate) fn guard_title<'a>(&'a self, name: &'a str) -> &'a str {
        let title = self.guards.get(name).and_then(|guard| guard.title.as_deref());
        title.unwrap_or(name)
    }

    /// Validates a guard, and adds or replaces it. Returns the guard as it is saved, and whether its name is new.
    pub fn put_guard(
        &mut self,
        name: &str,
        guard: Guard,
        points: &dyn PointDescriptions,
    ) -> Result<(Named<Guard>, bool), Error> {
        guard.check_form(name)?;
        guard.check_place(self)?;
        guard.check_points_where(|_| true, &WithVirtualPoints::new(self, points))?;

        let is_new = self.guards.remove(name).is_none();
        if self.guards.len() >= GUARDS_MAX {
            return Err(Error::TooManyGuards);
        }
        self.check_for_contradiction(&guard)?;

        let guard = Guard {
            name: None,
            title: tidy_title(guard.title),
            ..guard
        };
        self.guards.insert(name.to_owned(), guard.clone());
        Ok((Named { name: name.to_owned(), entry: guard }, is_new))
    }

    pub fn remove_guard(&mut self, name: &str) -> Result<(), Error> {
        self.guards.remove(name).map(drop).ok_or(Error::NoGuard)
    }

    /// Fails if another guard or a thermostat could ask for another value of the guard's point at the same time.
    fn check_for_contradiction(&self, guard: &Guard) -> Result<(), Error> {
        if let Some((name, _)) = self.guards.iter().find(|(_, other)| guard.contradicts(other)) {
            return Err(Error::Contradiction(format!("guard {}", self.guard_title(name))));
        }

        let mut thermostats = self.thermostats().filter(|_| !guard.keeps_off());
        match thermostats.find(|(_, thermostat)| thermostat.has_heater(&guard.device, &guard.point)) {
            Some((name, _)) => Err(Error::Contradiction(format!("thermostat {}", self.virtual_title(name)))),
            None => Ok(()),
        }
    }
}
