//! Converts the conditions and actions of a home's rules to and from JSON.
//!
//! The JSON has no tag: the fields that are present determine the kind of a condition or action. Each is first read
//! into a flat struct of optional fields, so that an error can name the field that is missing or misplaced.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::{Action, AnyCondition, Comparison, Condition, PointIds, PointTarget, PointTest};
use crate::model::place::{Moment, TimeOfDay, Weekdays, Window};
use crate::model::point::Value;
use crate::model::view::serialize_number;
#[cfg(feature = "schema")]
use crate::model::{point::TEXT_BYTES_MAX, rule::DURATION_MAX, schema};

/// The JSON form of a `Condition`, with the fields of all its kinds.
#[derive(Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, expecting = "a condition")]
pub(super) struct ConditionFields {
    /// The id of the device.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(length(max = TEXT_BYTES_MAX)))]
    device: Option<String>,
    /// The id of the point within its device.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(length(max = TEXT_BYTES_MAX)))]
    point: Option<String>,
    /// Holds while the point has this value. For an event, such as a button's press, write `true` in `when`.
    #[serde(skip_serializing_if = "Option::is_none")]
    is: Option<Value>,
    /// Holds while the point's number is greater than this, in the point's unit.
    #[serde(skip_serializing_if = "Option::is_none", serialize_with = "serialize_number")]
    above: Option<f64>,
    /// Holds while the point's number is less than this, in the point's unit.
    #[serde(skip_serializing_if = "Option::is_none", serialize_with = "serialize_number")]
    below: Option<f64>,
    /// With `true`, holds while the point has no current value, and with `false`, while it has one. A point is lost if
    /// it is unavailable, silent for too long, without a value or gone, and while the module has no broker. A
    /// temperature of -100 °C or less is a probe's code for an error, and counts as no value. So do `error`,
    /// `unavailable` and `unknown` in place of a number. After a start of the module, devices get a minute to
    /// reconnect.
    #[serde(skip_serializing_if = "Option::is_none")]
    lost: Option<bool>,
    /// If true, the rule runs whenever the point reports another value. It is only allowed in `when`, and without `for`
    /// or `keep`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    changes: bool,
    /// 1 to 20 comparisons, tests for a loss, or windows, but no events. The condition holds while one of them does. A
    /// second one that begins to hold is no new trigger, whereas in an array in `when` it is.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(schema_with = "super::schema::alternatives"))]
    any: Option<Vec<Condition>>,
    /// The milliseconds for which the condition must have held, from a second to 30 days. A rule allows it only in
    /// `when`. The timer survives a restart, and starts again when a lost point returns. Pausing the rule or changing
    /// its `when` cancels it.
    #[serde(rename = "for", skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(range(min = 1000, max = DURATION_MAX)))]
    duration: Option<i64>,
    /// The time of day that triggers the rule: `HH:MM`, `HH:MM:SS`, `sunrise` or `sunset`. It is only allowed in
    /// `when`. Times need the home's zone, and the sun also needs its coordinates.
    ///
    /// A time that daylight saving skips occurs at the change of the clock, and a repeated time only once. A run that
    /// is 10 s late or more is `missed`, and only turns things off. While the clock is before 2024, it counts as not
    /// set, and no condition on time holds.
    #[serde(skip_serializing_if = "Option::is_none")]
    at: Option<TimeOfDay>,
    /// The milliseconds that are added to `at`, up to 12 hours either way. The default is 0.
    #[serde(skip_serializing_if = "Option::is_none")]
    offset: Option<i64>,
    /// The start of the window: `HH:MM`, `HH:MM:SS`, `sunrise` or `sunset`. The default is midnight.
    #[serde(skip_serializing_if = "Option::is_none")]
    after: Option<TimeOfDay>,
    /// The end of the window, written as `after`. The default is midnight. It may be on the next day, but a window from
    /// a fixed time to `sunset` ends on the same day. The window is empty when sunrise or sunset has moved past its
    /// other end.
    #[serde(skip_serializing_if = "Option::is_none")]
    before: Option<TimeOfDay>,
    /// The days on which the time occurs or the window begins, such as `["sat", "sun"]`. The default is every day.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<schema::Days>"))]
    days: Weekdays,
    /// The months in which the window begins, from 1 for January to 12. The default is every month.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(length(min = 1), inner(range(min = 1, max = 12))))]
    months: Option<BTreeSet<i8>>,
}

impl TryFrom<ConditionFields> for Condition {
    type Error = &'static str;

    fn try_from(fields: ConditionFields) -> Result<Self, Self::Error> {
        let ConditionFields {
            device,
            point,
            is,
            above,
            below,
            lost,
            changes,
            any,
            duration,
            at,
            offset,
            after,
            before,
            days,
            months,
        } = fields;
        let comparisons = [
            is.map(Comparison::Is),
            above.map(Comparison::Above),
            below.map(Comparison::Below),
            lost.map(Comparison::Lost),
            changes.then_some(Comparison::Changes),
        ];
        let mut comparisons: Vec<_> = comparisons.into_iter().flatten().collect();
        let is_window = after.is_some() || before.is_some();
        let tests_time = is_window || at.is_some() || offset.is_some() || days.is_some() || months.is_some();
        let tests_point = device.is_some() || point.is_some() || !comparisons.is_empty();

        if let Some(alternatives) = any {
            if tests_time || tests_point {
                return Err("`any` takes only `for` beside it: put the other fields into one of its conditions");
            }
            return Ok(Self::Any(AnyCondition { alternatives, duration }));
        }

        if !tests_time {
            let device = device.ok_or("missing field `device`")?;
            let point = point.ok_or("missing field `point`")?;
            let comparison = comparisons.pop().filter(|_| comparisons.is_empty());
            let comparison = comparison.ok_or("use exactly one of `is`, `above`, `below`, `lost` and `changes`")?;
            return Ok(Self::Point(PointTest { device, point, comparison, duration }));
        }

        if tests_point || duration.is_some() {
            return Err("a condition tests either a point or the time: put the other one into `if`");
        }

        match at {
            Some(_) if is_window => Err("use either `at`, or `after` and `before`"),
            Some(_) if months.is_some() => Err("only a window takes `months`: put them into `if`"),
            Some(at) => Ok(Self::Moment(Moment { at, offset: offset.unwrap_or(0), days })),
            None if offset.is_some() => Err("`offset` needs `at`"),
            None => Ok(Self::Window(Window { after, before, days, months })),
        }
    }
}

impl From<Condition> for ConditionFields {
    fn from(condition: Condition) -> Self {
        match condition {
            Condition::Point(PointTest { device, point, comparison, duration }) => {
                let fields = Self {
                    device: Some(device),
                    point: Some(point),
                    duration,
                    ..Self::default()
                };
                match comparison {
                    Comparison::Is(value) => Self { is: Some(value), ..fields },
                    Comparison::Above(number) => Self { above: Some(number), ..fields },
                    Comparison::Below(number) => Self { below: Some(number), ..fields },
                    Comparison::Lost(is_lost) => Self { lost: Some(is_lost), ..fields },
                    Comparison::Changes => Self { changes: true, ..fields },
                }
            }
            Condition::Any(AnyCondition { alternatives, duration }) => Self {
                any: Some(alternatives),
                duration,
                ..Self::default()
            },
            Condition::Window(Window { after, before, days, months }) => {
                Self { after, before, days, months, ..Self::default() }
            }
            Condition::Moment(Moment { at, offset, days }) => Self {
                at: Some(at),
                offset: (offset != 0).then_some(offset),
                days,
                ..Self::default()
            },
        }
    }
}

/// The JSON form of an `Action`, with the fields of all its kinds.
#[derive(Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, expecting = "an action")]
pub(super) struct ActionFields {
    /// The id of the device.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(length(max = TEXT_BYTES_MAX)))]
    device: Option<String>,
    /// The id of the point within its device.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(length(max = TEXT_BYTES_MAX)))]
    point: Option<String>,
    /// The value to set: a boolean, a number within the point's range, or a text, as the point's type demands.
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<Value>,
    /// With `true`, sets the opposite of the point's value, or of its open command's. A point with an unknown value is
    /// turned on.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[cfg_attr(feature = "schema", schemars(extend("enum" = [true])))]
    toggle: bool,
    /// The amount that is added to the point's number, or to its open command's, within the point's range. It may be
    /// negative. The brightness of a lamp that is off counts as 0.
    #[serde(skip_serializing_if = "Option::is_none", serialize_with = "serialize_number")]
    step: Option<f64>,
    /// The point whose value is taken. A number is converted to the unit of the point that is set, and kept within its
    /// range.
    #[serde(skip_serializing_if = "Option::is_none")]
    from: Option<PointIds>,
    /// The name of a scene to run.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<schema::Id>"))]
    scene: Option<String>,
    /// The text of a notification, of up to 255 bytes. `{device}` and `{value}` stand for those of the point that has
    /// triggered the rule. If that point is an alarm, so is the notification.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(length(max = TEXT_BYTES_MAX)))]
    notify: Option<String>,
    /// The name of the channel that gets the text. By default all do.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<schema::Name>"))]
    channel: Option<String>,
}

impl TryFrom<ActionFields> for Action {
    type Error = &'static str;

    fn try_from(fields: ActionFields) -> Result<Self, Self::Error> {
        let ActionFields {
            device,
            point,
            value,
            toggle,
            step,
            from,
            scene,
            notify,
            channel,
        } = fields;
        let has_point = device.is_some() || point.is_some();
        let ids = || {
            Ok((
                device.ok_or("missing field `device`")?,
                point.ok_or("missing field `point`")?,
            ))
        };

        match (value, toggle, step, scene, notify) {
            (None, false, None, None, None)
                if channel.is_none()
                    && let Some(from) = from.clone() =>
            {
                ids().map(|(device, point)| Self::Copy { device, point, from })
            }
            _ if from.is_some() => Err("`from` takes only `device` and `point` beside it"),
            (.., None) if channel.is_some() => Err("`channel` needs `notify`"),
            (Some(value), false, None, None, None) => {
                ids().map(|(device, point)| Self::Set(PointTarget { device, point, value }))
            }
            (None, true, None, None, None) => ids().map(|(device, point)| Self::Toggle { device, point }),
            (None, false, Some(amount), None, None) => {
                ids().map(|(device, point)| Self::Step { device, point, amount })
            }
            (None, false, None, Some(scene), None) if !has_point => Ok(Self::Scene(scene)),
            (None, false, None, None, Some(text)) if !has_point => Ok(Self::Notify { text, channel }),
            _ => Err(
                "an action is a point with `value`, `from`, `toggle` or `step`, a `scene`, or `notify`: \
                list several in an array",
            ),
        }
    }
}

impl From<Action> for ActionFields {
    fn from(action: Action) -> Self {
        let none = Self::default();
        match action {
            Action::Set(PointTarget { device, point, value }) => Self {
                device: Some(device),
                point: Some(point),
                value: Some(value),
                ..none
            },
            Action::Toggle { device, point } => Self {
                device: Some(device),
                point: Some(point),
                toggle: true,
                ..none
            },
            Action::Step { device, point, amount } => Self {
                device: Some(device),
                point: Some(point),
                step: Some(amount),
                ..none
            },
            Action::Copy { device, point, from } => Self {
                device: Some(device),
                point: Some(point),
                from: Some(from),
                ..none
            },
            Action::Scene(scene) => Self { scene: Some(scene), ..none },
            Action::Notify { text, channel } => Self { notify: Some(text), channel, ..none },
        }
    }
}

/// Serde functions for the triggers and the actions of a rule. A single one is written as an object, and several as an
/// array.
pub(super) mod one_or_many {
    use std::fmt::{self, Formatter};
    use std::marker::PhantomData;

    use serde::de::value::{MapAccessDeserializer, SeqAccessDeserializer};
    use serde::de::{MapAccess, SeqAccess, Visitor};
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    use super::{Action, Condition};

    /// A part of a rule of which there may be one or several.
    pub(in crate::model::rule) trait RulePart {
        /// Describes the JSON for error messages.
        const EXPECTED: &str;
    }

    impl RulePart for Action {
        const EXPECTED: &str = "an action, or an array of actions";
    }

    impl RulePart for Condition {
        const EXPECTED: &str = "a condition, or an array of conditions";
    }

    struct OneOrMany<T>(PhantomData<T>);

    impl<'de, T: RulePart + Deserialize<'de>> Visitor<'de> for OneOrMany<T> {
        type Value = Vec<T>;

        fn expecting(&self, f: &mut Formatter<'_>) -> fmt::Result {
            f.write_str(T::EXPECTED)
        }

        fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Self::Value, A::Error> {
            T::deserialize(MapAccessDeserializer::new(map)).map(|part| vec![part])
        }

        fn visit_seq<A: SeqAccess<'de>>(self, items: A) -> Result<Self::Value, A::Error> {
            Vec::deserialize(SeqAccessDeserializer::new(items))
        }
    }

    pub(in crate::model::rule) fn deserialize<'de, D, T>(from: D) -> Result<Vec<T>, D::Error>
    where
        D: Deserializer<'de>,
        T: RulePart + Deserialize<'de>,
    {
        from.deserialize_any(OneOrMany(PhantomData))
    }

    pub(in crate::model::rule) fn serialize<S: Serializer, T: Serialize>(
        parts: &[T],
        to: S,
    ) -> Result<S::Ok, S::Error> {
        if let [part] = parts {
            part.serialize(to)
        } else {
            parts.serialize(to)
        }
    }
}
