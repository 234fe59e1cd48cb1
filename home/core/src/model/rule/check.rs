//! Validates rules and scenes before they are saved: their form, the other settings that they refer to, and their
//! points (the values of devices that they test or set). A rule with `keep` repeats its commands until they are
//! confirmed, for as long as its conditions hold. A device confirms a command by reporting the new value, which it does
//! only for points whose description has `reports`.

use super::{Action, Comparison, Condition, PointDescriptions, PointTarget, PointTest, Rule, Scene};
use crate::model::extended::ExtendedSettings;
use crate::model::place::{Moment, TimeOfDay, Window};
use crate::model::point::{PointKind, Value};
use crate::model::{DAY, Error, check_name, check_text, invalid};

/// The maximum number of conditions in a rule's `if`.
const CONDITIONS_MAX: usize = 10;
/// The maximum number of actions in a rule's `then`.
const ACTIONS_MAX: usize = 20;

/// The maximum number of values in a scene, and also of actions in a rule once its scenes are expanded.
const TARGETS_MAX: usize = 80;

/// The longest `for` duration of a condition, in milliseconds.
const DURATION_MAX: i64 = 30 * DAY;

/// Prefixes the field that an error names with `part`, so that `for` becomes `when.for`, for example.
fn prefix_field(part: &str, error: Error) -> Error {
    let field = error
        .field()
        .map_or_else(|| part.to_owned(), |field| format!("{part}.{field}"));

    match error {
        Error::UnworkableRule { reason, remedy, .. } => unworkable(Some(&field), &reason, remedy),
        other => invalid(&field, other),
    }
}

/// Returns the error for a rule that cannot work with the home's other settings or its devices.
fn unworkable(field: Option<&str>, reason: &str, remedy: &'static str) -> Error {
    Error::UnworkableRule {
        field: field.map(str::to_owned),
        reason: reason.to_owned(),
        remedy,
    }
}

fn check_ids(device: &str, point: &str) -> Result<(), Error> {
    check_text("device", device).and_then(|()| check_text("point", point))
}

impl Rule {
    /// Checks each condition and each action. An error names the part that failed.
    fn check_parts(
        &self,
        check_condition: impl Fn(&Condition) -> Result<(), Error>,
        check_action: impl Fn(&Action) -> Result<(), Error>,
    ) -> Result<(), Error> {
        check_condition(&self.when).map_err(|error| prefix_field("when", error))?;
        for (index, condition) in self.only_if.iter().enumerate() {
            check_condition(condition).map_err(|error| prefix_field(&format!("if[{index}]"), error))?;
        }

        for (index, action) in self.then.iter().enumerate() {
            let part = || {
                if self.then.len() == 1 {
                    "then".to_owned()
                } else {
                    format!("then[{index}]")
                }
            };
            check_action(action).map_err(|error| prefix_field(&part(), error))?;
        }
        Ok(())
    }

    /// Checks the properties of the rule that depend neither on devices nor on other settings.
    pub(crate) fn check_form(&self, name: &str) -> Result<(), Error> {
        check_name(name, self.name.as_ref())?;
        check_text("title", self.title.as_deref().unwrap_or_default())?;
        if self.only_if.len() > CONDITIONS_MAX {
            return Err(invalid("if", format!("use at most {CONDITIONS_MAX} conditions")));
        }
        if !(1..=ACTIONS_MAX).contains(&self.then.len()) {
            return Err(invalid(
                "then",
                format!("use 1 to {ACTIONS_MAX} actions, and a scene for more"),
            ));
        }

        for (index, condition) in self.only_if.iter().enumerate() {
            let (field, detail) = match condition {
                Condition::Moment(_) => ("at", "only `when` takes it: use `after` and `before`"),
                Condition::Point(PointTest { duration: Some(_), .. }) => ("for", "only `when` takes it"),
                _ => continue,
            };
            return Err(invalid(&format!("if[{index}].{field}"), detail));
        }

        if self.keep && matches!(self.when, Condition::Moment(_)) {
            return Err(invalid(
                "keep",
                "a moment does not last: use `after` and `before` in place of `at`",
            ));
        }
        if self.keep && self.then.iter().any(|action| matches!(action, Action::Toggle { .. })) {
            return Err(invalid(
                "keep",
                "a toggle has no goal, and a repeat would undo it: use `value`",
            ));
        }

        self.check_parts(Condition::check_form, |action| match action {
            Action::Set(target) => target.check_form(),
            Action::Toggle { device, point } => check_ids(device, point),
            Action::Scene(scene) => check_text("scene", scene),
            Action::Notify { text, .. } if text.trim().is_empty() => Err(invalid("notify", "write the message")),
            Action::Notify { text, channel } => {
                check_text("notify", text).and_then(|()| channel.iter().try_for_each(|it| check_text("channel", it)))
            }
        })
    }

    /// Checks that the place (the home's time zone and coordinates), the scenes and the notification channels that the
    /// rule needs exist.
    pub(crate) fn check_references(&self, settings: &ExtendedSettings) -> Result<(), Error> {
        let check_place = |is_solar: bool| match settings.place.calendar() {
            None => Err(unworkable(
                None,
                "it needs the home's time zone",
                "set that at /api/place",
            )),
            Some(calendar) if is_solar && !calendar.has_coordinates() => Err(unworkable(
                None,
                "it needs the home's latitude and longitude",
                "set them at /api/place",
            )),
            Some(_) => Ok(()),
        };
        let check_condition = |condition: &Condition| match condition {
            Condition::Point(_) => Ok(()),
            Condition::Moment(moment) => check_place(moment.at.is_solar()),
            Condition::Window(window) => {
                check_place(window.after.into_iter().chain(window.before).any(TimeOfDay::is_solar))
            }
        };

        self.check_parts(check_condition, |action| match action {
            Action::Scene(scene) if !settings.scenes.contains_key(scene) => {
                Err(invalid("scene", format!("it needs the scene {scene:?}")))
            }
            Action::Notify { channel: Some(channel), .. } if !settings.channels.contains_key(channel) => {
                Err(invalid("channel", format!("it needs the channel {channel:?}")))
            }
            Action::Notify { .. } if settings.channels.is_empty() => Err(unworkable(
                Some("notify"),
                "it needs a channel for notifications",
                "add one at /api/channels",
            )),
            _ => Ok(()),
        })?;

        if self.expanded_actions(settings).len() > TARGETS_MAX {
            return Err(invalid(
                "then",
                format!("with its scenes it may have at most {TARGETS_MAX} actions"),
            ));
        }
        Ok(())
    }

    /// Checks that the rule can become true and that its commands are valid.
    pub(crate) fn check(
        &self,
        name: &str,
        settings: &ExtendedSettings,
        points: &dyn PointDescriptions,
    ) -> Result<(), Error> {
        self.check_form(name)?;
        self.check_references(settings)?;
        self.check_points_where(|_| true, points)?;
        self.check_keep(settings, points)
    }

    /// Checks the rule's use of one device, whatever has become of its other devices.
    pub(crate) fn check_use_of(&self, device: &str, points: &dyn PointDescriptions) -> Result<(), Error> {
        self.check_points_where(|other| other == device, points)
    }

    /// Checks those points that the rule names directly, rather than through a scene, and whose device `is_chosen`.
    fn check_points_where(
        &self,
        is_chosen: impl Fn(&str) -> bool,
        points: &dyn PointDescriptions,
    ) -> Result<(), Error> {
        let check_condition = |condition: &Condition| match condition {
            Condition::Point(test) if is_chosen(&test.device) => {
                let is_trigger = std::ptr::eq(condition, &raw const self.when);
                test.check(is_trigger, points)
            }
            _ => Ok(()),
        };

        self.check_parts(check_condition, |action| match action {
            _ if action.point().is_some_and(|(device, _)| !is_chosen(device)) => Ok(()),
            Action::Set(PointTarget { device, point, value }) => points.check_command(device, point, value),
            Action::Toggle { device, point } => {
                let description = points.description(device, point)?;
                if description.kind != PointKind::Bool || !description.reports {
                    return Err(invalid(
                        "toggle",
                        "this point does not report true or false: use `value`",
                    ));
                }
                points.check_command(device, point, &Value::Bool(true))
            }
            Action::Scene(_) | Action::Notify { .. } => Ok(()),
        })
    }

    /// Checks that `keep` is possible with the points that exist.
    pub(crate) fn check_keep(&self, settings: &ExtendedSettings, points: &dyn PointDescriptions) -> Result<(), Error> {
        if !self.keep {
            return Ok(());
        }

        if let Condition::Point(PointTest { device, point, .. }) = &self.when
            && points
                .description(device, point)
                .is_ok_and(|description| description.kind == PointKind::Event)
        {
            return Err(unworkable(Some("keep"), "an event does not last", "omit `keep`"));
        }

        for step in self.expanded_actions(settings) {
            if let Action::Set(PointTarget { device, point, .. }) = &step
                && points
                    .description(device, point)
                    .is_ok_and(|description| !description.reports || description.kind == PointKind::Action)
            {
                let reason = format!("{point} of {device} cannot confirm a command");
                return Err(unworkable(Some("keep"), &reason, "omit `keep`"));
            }
        }
        Ok(())
    }

    /// Returns the actions, with each scene replaced by the values that it sets. If the rule has `keep`, only the last
    /// value for each point remains.
    pub(crate) fn expanded_actions(&self, settings: &ExtendedSettings) -> Vec<Action> {
        let mut steps = Vec::new();
        for action in &self.then {
            let scene = if let Action::Scene(name) = action {
                settings.scenes.get(name)
            } else {
                None
            };
            let targets = scene.map(|scene| scene.set.iter().cloned().map(Action::Set).collect());
            for step in targets.unwrap_or_else(|| vec![action.clone()]) {
                if self.keep
                    && let Action::Set(later) = &step
                {
                    steps.retain(|other| !matches!(other, Action::Set(earlier) if earlier.has_same_point(later)));
                }
                steps.push(step);
            }
        }
        steps
    }
}

impl Condition {
    fn check_form(&self) -> Result<(), Error> {
        match self {
            Self::Point(PointTest { duration: Some(duration), .. }) if !(1000..=DURATION_MAX).contains(duration) => {
                Err(invalid("for", "use milliseconds, from 1000 (a second) to 30 days"))
            }
            Self::Point(test) => check_ids(&test.device, &test.point),
            Self::Moment(Moment { days: Some(days), .. }) | Self::Window(Window { days: Some(days), .. })
                if days.is_empty() =>
            {
                Err(invalid("days", "list at least one day, or omit them for all days"))
            }
            Self::Moment(Moment { offset, .. })
                if *offset != 0 && !(1000..=DAY / 2).contains(&offset.saturating_abs()) =>
            {
                Err(invalid(
                    "offset",
                    "use milliseconds, from 1000 (a second) to 12 hours; negative ones are earlier",
                ))
            }
            Self::Window(window) if window.after.is_some() && window.after == window.before => {
                Err(invalid("before", "it equals `after`: use another time"))
            }
            Self::Window(Window {
                after: None, before: Some(TimeOfDay::Clock(time)), ..
            }) if *time == Default::default() => Err(invalid(
                "before",
                "nothing is before midnight without `after`: use a later time",
            )),
            _ => Ok(()),
        }
    }
}

impl PointTest {
    /// Checks that the comparison suits its point. `is_trigger` is true if the test is the rule's `when`.
    pub(crate) fn check(&self, is_trigger: bool, points: &dyn PointDescriptions) -> Result<(), Error> {
        let description = points.description(&self.device, &self.point)?;
        let kind = description.kind;
        if kind == PointKind::Action || !description.reports {
            return Err(invalid("point", "this point never reports a value: use another"));
        }

        match (&self.comparison, kind) {
            (_, PointKind::Event) if !is_trigger => Err(invalid("point", "an event does not last: use it in `when`")),
            (_, PointKind::Event) if self.duration.is_some() => {
                Err(invalid("for", "an event does not last: omit `for`"))
            }
            (Comparison::Is(Value::Bool(false)), PointKind::Event) => Err(invalid("is", "an event is true")),
            (Comparison::Is(value), _) => description.check(value).map_err(|reason| invalid("is", reason)),
            (_, PointKind::Number) => Ok(()),
            (Comparison::Above(_), _) => Err(invalid("above", "this point is not a number: use `is`")),
            (Comparison::Below(_), _) => Err(invalid("below", "this point is not a number: use `is`")),
        }
    }
}

impl PointTarget {
    /// Returns whether both targets set the same point.
    pub(crate) fn has_same_point(&self, other: &Self) -> bool {
        (&self.device, &self.point) == (&other.device, &other.point)
    }

    fn check_form(&self) -> Result<(), Error> {
        check_ids(&self.device, &self.point)?;
        if let Value::Text(text) = &self.value {
            check_text("value", text)
        } else {
            Ok(())
        }
    }
}

impl Scene {
    /// Applies `check` to each value of the scene, with its index. An error names the value that failed.
    fn check_targets(&self, check: impl Fn(usize, &PointTarget) -> Result<(), Error>) -> Result<(), Error> {
        let mut targets = self.set.iter().enumerate();
        targets.try_for_each(|(index, target)| {
            check(index, target).map_err(|error| prefix_field(&format!("set[{index}]"), error))
        })
    }

    pub(crate) fn check_form(&self, name: &str) -> Result<(), Error> {
        check_name(name, self.name.as_ref())?;
        check_text("title", self.title.as_deref().unwrap_or_default())?;
        if !(1..=TARGETS_MAX).contains(&self.set.len()) {
            return Err(invalid("set", format!("list 1 to {TARGETS_MAX} values")));
        }

        self.check_targets(|index, target| {
            if self.set[..index].iter().any(|earlier| earlier.has_same_point(target)) {
                return Err(invalid("point", "the scene sets this point already: list it once"));
            }
            target.check_form()
        })
    }

    pub(crate) fn check(&self, name: &str, points: &dyn PointDescriptions) -> Result<(), Error> {
        self.check_form(name)?;
        self.check_targets(|_, PointTarget { device, point, value }| points.check_command(device, point, value))
    }
}
