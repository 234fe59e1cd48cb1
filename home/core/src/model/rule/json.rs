//! Converts the conditions and actions of a home's rules to and from JSON. A *point* is one value of a device, and a
//! *channel* is a destination for notifications.
//!
//! The JSON has no tag: the fields that are present determine the kind of a condition or action. Each is first read
//! into a flat struct of optional fields, so that an error can name the field that is missing or misplaced.

use serde::{Deserialize, Serialize};

use super::{Action, Comparison, Condition, PointTarget, PointTest};
use crate::model::place::{Moment, TimeOfDay, Weekdays, Window};
use crate::model::point::Value;
use crate::model::view::serialize_number;

/// The JSON form of a `Condition`, with the fields of all its kinds: a test of a point, a moment or a time window.
#[derive(Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, expecting = "a condition")]
pub(super) struct ConditionFields {
    #[serde(skip_serializing_if = "Option::is_none")]
    device: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    point: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    is: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none", serialize_with = "serialize_number")]
    above: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none", serialize_with = "serialize_number")]
    below: Option<f64>,
    /// The milliseconds for which the comparison must hold.
    #[serde(rename = "for", skip_serializing_if = "Option::is_none")]
    duration: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    at: Option<TimeOfDay>,
    /// The milliseconds that are added to `at`.
    #[serde(skip_serializing_if = "Option::is_none")]
    offset: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    after: Option<TimeOfDay>,
    #[serde(skip_serializing_if = "Option::is_none")]
    before: Option<TimeOfDay>,
    #[serde(skip_serializing_if = "Option::is_none")]
    days: Weekdays,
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
            duration,
            at,
            offset,
            after,
            before,
            days,
        } = fields;
        let comparisons = [
            is.map(Comparison::Is),
            above.map(Comparison::Above),
            below.map(Comparison::Below),
        ];
        let mut comparisons: Vec<_> = comparisons.into_iter().flatten().collect();
        let is_window = after.is_some() || before.is_some();

        if !(is_window || at.is_some() || offset.is_some() || days.is_some()) {
            let device = device.ok_or("missing field `device`")?;
            let point = point.ok_or("missing field `point`")?;
            let comparison = comparisons.pop().filter(|_| comparisons.is_empty());
            let comparison = comparison.ok_or("use exactly one of `is`, `above` and `below`")?;
            return Ok(Self::Point(PointTest { device, point, comparison, duration }));
        }

        if device.is_some() || point.is_some() || duration.is_some() || !comparisons.is_empty() {
            return Err("a condition tests either a point or the time: put the other one into `if`");
        }

        match at {
            Some(_) if is_window => Err("use either `at`, or `after` and `before`"),
            Some(at) => Ok(Self::Moment(Moment { at, offset: offset.unwrap_or(0), days })),
            None if offset.is_some() => Err("`offset` needs `at`"),
            None => Ok(Self::Window(Window { after, before, days })),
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
                }
            }
            Condition::Window(Window { after, before, days }) => Self { after, before, days, ..Self::default() },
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
#[serde(deny_unknown_fields, expecting = "an action")]
pub(super) struct ActionFields {
    #[serde(skip_serializing_if = "Option::is_none")]
    device: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    point: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<Value>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    toggle: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    scene: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    notify: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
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

        match (value, toggle, scene, notify) {
            (_, _, _, None) if channel.is_some() => Err("`channel` needs `notify`"),
            (Some(value), false, None, None) => {
                ids().map(|(device, point)| Self::Set(PointTarget { device, point, value }))
            }
            (None, true, None, None) => ids().map(|(device, point)| Self::Toggle { device, point }),
            (None, false, Some(scene), None) if !has_point => Ok(Self::Scene(scene)),
            (None, false, None, Some(text)) if !has_point => Ok(Self::Notify { text, channel }),
            _ => Err("an action is a point with `value` or `toggle`, a `scene`, or `notify`: list several in an array"),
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
            Action::Scene(scene) => Self { scene: Some(scene), ..none },
            Action::Notify { text, channel } => Self { notify: Some(text), channel, ..none },
        }
    }
}

/// Serde functions for the actions of a rule. A single action is written as an object, and several as an array.
pub(super) mod actions {
    use std::fmt::{self, Formatter};

    use serde::de::value::{MapAccessDeserializer, SeqAccessDeserializer};
    use serde::de::{MapAccess, SeqAccess, Visitor};
    use serde::{Deserialize as _, Deserializer, Serialize as _, Serializer};

    use super::Action;

    struct OneOrMany;

    impl<'de> Visitor<'de> for OneOrMany {
        type Value = Vec<Action>;

        fn expecting(&self, f: &mut Formatter<'_>) -> fmt::Result {
            f.write_str("an action, or an array of actions")
        }

        fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Self::Value, A::Error> {
            Action::deserialize(MapAccessDeserializer::new(map)).map(|action| vec![action])
        }

        fn visit_seq<A: SeqAccess<'de>>(self, items: A) -> Result<Self::Value, A::Error> {
            Vec::deserialize(SeqAccessDeserializer::new(items))
        }
    }

    pub(in crate::model::rule) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<Action>, D::Error> {
        from.deserialize_any(OneOrMany)
    }

    pub(in crate::model::rule) fn serialize<S: Serializer>(actions: &[Action], to: S) -> Result<S::Ok, S::Error> {
        if let [action] = actions {
            action.serialize(to)
        } else {
            actions.serialize(to)
        }
    }
}
