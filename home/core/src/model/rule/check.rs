//! Validates rules and scenes before they are saved: their form, the other settings that they refer to, and their
//! points.

use super::{
    Action, AnyCondition, Comparison, Condition, PointDescriptions, PointIds, PointTarget, PointTest, Rule, Scene,
};
use crate::model::place::{Moment, Place, TimeOfDay, Window};
use crate::model::point::{Description, PointKind, Value};
use crate::model::settings::Settings;
use crate::model::{DAY, Error, check_name, check_text, invalid};

/// The maximum number of triggers in a rule's `when`, and also of conditions in its `if`.
pub(super) const CONDITIONS_MAX: usize = 10;
/// The maximum number of conditions in one `any`.
pub(super) const ALTERNATIVES_MAX: usize = 20;
/// The maximum number of actions in a rule's `then`.
pub(super) const ACTIONS_MAX: usize = 20;

/// The maximum number of values in a scene, and also of actions in a rule once its scenes are expanded.
pub(super) const TARGETS_MAX: usize = 80;

/// The longest `for`, `linger` and `min_interval`, in milliseconds.
pub(in crate::model) const DURATION_MAX: i64 = 30 * DAY;

/// Prefixes the field that an error names with `part`, so that `for` becomes `when.for`, for example.
pub(in crate::model) fn prefix_field(part: &str, error: Error) -> Error {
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

/// Returns the name by which errors refer to the part number `index` of a rule's `field`, which has `count` parts.
fn part_name(field: &str, index: usize, count: usize) -> String {
    if count == 1 {
        field.to_owned()
    } else {
        format!("{field}[{index}]")
    }
}

/// The place of a condition within its rule.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ConditionPlace {
    When,
    If,
    Any,
}

impl Rule {
    /// Checks each condition, including those within `any`, and each action. An error names the part that failed.
    fn check_parts(
        &self,
        check_condition: impl Fn(&Condition, ConditionPlace) -> Result<(), Error>,
        check_action: impl Fn(&Action) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let check_with_alternatives = |condition: &Condition, place: ConditionPlace| {
            check_condition(condition, place)?;
            let Condition::Any(any) = condition else { return Ok(()) };
            for (index, alternative) in any.alternatives.iter().enumerate() {
                check_condition(alternative, ConditionPlace::Any)
                    .map_err(|error| prefix_field(&format!("any[{index}]"), error))?;
            }
            Ok(())
        };

        for (index, trigger) in self.when.iter().enumerate() {
            check_with_alternatives(trigger, ConditionPlace::When)
                .map_err(|error| prefix_field(&part_name("when", index, self.when.len()), error))?;
        }
        for (index, condition) in self.only_if.iter().enumerate() {
            check_with_alternatives(condition, ConditionPlace::If)
                .map_err(|error| prefix_field(&format!("if[{index}]"), error))?;
        }
        for (index, action) in self.then.iter().enumerate() {
            check_action(action).map_err(|error| prefix_field(&part_name("then", index, self.then.len()), error))?;
        }
        Ok(())
    }

    /// Checks that the options, such as `keep` and `restore`, suit each other and the rule.
    fn check_options(&self) -> Result<(), Error> {
        if self.restore && !self.keep {
            return Err(invalid(
                "restore",
                "only a rule with `keep` knows when its conditions end: add `keep`",
            ));
        }
        if self.priority && !self.restore {
            return Err(invalid(
                "priority",
                "it lasts until the points are restored: add `restore`, or omit it",
            ));
        }
        if self.linger.is_some() && !self.restore {
            return Err(invalid("linger", "it delays the restoring: add `restore`, or omit it"));
        }
        if self.linger.is_some_and(|time| !(1000..=DURATION_MAX).contains(&time)) {
            return Err(invalid("linger", "use milliseconds, from 1000 (a second) to 30 days"));
        }
        if self
            .min_interval
            .is_some_and(|time| !(0..=DURATION_MAX).contains(&time))
        {
            return Err(invalid("min_interval", "use milliseconds, from 0 to 30 days"));
        }
        if !self.keep {
            return Ok(());
        }

        if self.min_interval.is_some() {
            return Err(invalid(
                "min_interval",
                "a rule with `keep` must not skip a run: omit one of them",
            ));
        }
        let obstacle = match &*self.when {
            [_, _, ..] => Some("it follows one condition, and not several triggers: join them with `any`"),
            [Condition::Point(PointTest { comparison: Comparison::Changes, .. })] => {
                Some("a change does not last: omit `keep`")
            }
            [Condition::Moment(_)] => Some("a moment does not last: use `after` and `before` in place of `at`"),
            _ => self.then.iter().find_map(|action| match action {
                Action::Toggle { .. } => Some("a toggle has no goal, and a repeat would undo it: use `value`"),
                Action::Step { .. } => Some("a step has no goal, and a repeat would add to it: use `value`"),
                Action::Copy { .. } => Some("another point's value is no fixed goal: trigger the rule by `changes`"),
                _ => None,
            }),
        };
        obstacle.map_or(Ok(()), |detail| Err(invalid("keep", detail)))
    }

    /// Checks the properties of the rule that depend neither on devices nor on other settings.
    pub(crate) fn check_form(&self, name: &str) -> Result<(), Error> {
        check_name(name, self.name.as_ref())?;
        check_text("title", self.title.as_deref().unwrap_or_default())?;
        if !(1..=CONDITIONS_MAX).contains(&self.when.len()) {
            return Err(invalid("when", format!("use 1 to {CONDITIONS_MAX} triggers")));
        }
        if self.only_if.len() > CONDITIONS_MAX {
            return Err(invalid("if", format!("use at most {CONDITIONS_MAX} conditions")));
        }
        if !(1..=ACTIONS_MAX).contains(&self.then.len()) {
            return Err(invalid(
                "then",
                format!("use 1 to {ACTIONS_MAX} actions, and a scene for more"),
            ));
        }
        self.check_options()?;
        if let Some(Value::Text(text)) = &self.safe {
            check_text("safe", text)?;
        }

        self.check_parts(Condition::check_form, |action| match action {
            Action::Set(target) => target.check_form(),
            Action::Step { amount, .. } if *amount == 0.0 => Err(invalid("step", "use a number other than 0")),
            Action::Toggle { device, point } | Action::Step { device, point, .. } => check_ids(device, point),
            Action::Copy { device, point, from } => check_ids(device, point).and_then(|()| from.check_form()),
            Action::Scene(scene) => check_text("scene", scene),
            Action::Notify { text, .. } if text.trim().is_empty() => Err(invalid("notify", "write the message")),
            Action::Notify { text, channel } => {
                check_text("notify", text).and_then(|()| channel.iter().try_for_each(|it| check_text("channel", it)))
            }
        })
    }

    /// Checks that the place, the scenes and the notification channels that the rule needs exist.
    pub(crate) fn check_references(&self, settings: &Settings) -> Result<(), Error> {
        let check_condition = |condition: &Condition, _| condition.check_place(&settings.place);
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
    pub(crate) fn check(&self, name: &str, settings: &Settings, points: &dyn PointDescriptions) -> Result<(), Error> {
        self.check_form(name)?;
        self.check_references(settings)?;
        self.check_points_where(|_| true, points)?;
        self.check_values(settings, points)?;
        self.check_keep(settings, points)
    }

    /// Checks that the rule gives no point two values, and that its points take its safe value.
    fn check_values(&self, settings: &Settings, points: &dyn PointDescriptions) -> Result<(), Error> {
        // An action after a scene may replace one of its values, so only the rule's own actions are compared.
        for (index, action) in self.then.iter().enumerate() {
            let mut earlier = self.then[..index].iter().filter_map(Action::target);
            if action
                .target()
                .is_some_and(|target| earlier.any(|other| other.contradicts(target)))
            {
                let detail = "the rule sets this point to another value at the same time: keep one of them";
                return Err(invalid(&format!("then[{index}]"), detail));
            }
        }

        let Some(safe) = &self.safe else { return Ok(()) };
        let steps = self.expanded_actions(settings);
        let mut set_points = steps.iter().filter_map(Action::point).peekable();
        if set_points.peek().is_none() {
            return Err(invalid("safe", "the rule sets no point: omit it"));
        }
        set_points.try_for_each(|(device, point)| {
            let checked = points.check_command(device, point, safe);
            checked.map_err(|error| invalid("safe", format!("{point} of {device}: {error}")))
        })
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
        let check_condition = |condition: &Condition, place| match condition {
            Condition::Point(test) if is_chosen(&test.device) => test.check(place == ConditionPlace::When, points),
            _ => Ok(()),
        };

        self.check_parts(check_condition, |action| match action {
            Action::Copy { device, point, from } if is_chosen(device) || is_chosen(&from.device) => {
                from.check_source_of(points.description(device, point)?, points)
            }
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
            Action::Step { device, point, .. } => {
                let description = points.description(device, point)?;
                if description.kind != PointKind::Number || !description.reports || !description.writable {
                    return Err(invalid(
                        "step",
                        "this point is not a number that reports and can be set: use another",
                    ));
                }
                Ok(())
            }
            Action::Copy { .. } | Action::Scene(_) | Action::Notify { .. } => Ok(()),
        })
    }

    /// Checks that `keep` is possible with the points that exist.
    pub(crate) fn check_keep(&self, settings: &Settings, points: &dyn PointDescriptions) -> Result<(), Error> {
        if !self.keep {
            return Ok(());
        }

        if let [Condition::Point(PointTest { device, point, .. })] = &*self.when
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
    pub(crate) fn expanded_actions(&self, settings: &Settings) -> Vec<Action> {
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

        let targets = Vec::from_iter(steps.iter().filter_map(Action::target).cloned());
        steps.retain(|step| {
            step.target()
                .is_none_or(|target| !targets.iter().any(|other| other.darkens(target)))
        });
        steps
    }
}

impl Condition {
    /// Checks that the home's place has the time zone and the coordinates that the condition needs.
    pub(in crate::model) fn check_place(&self, place: &Place) -> Result<(), Error> {
        let is_solar = match self {
            Self::Point(_) | Self::Any(_) => return Ok(()),
            Self::Moment(moment) => moment.at.is_solar(),
            Self::Window(window) => window.after.into_iter().chain(window.before).any(TimeOfDay::is_solar),
        };

        match place.calendar() {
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
        }
    }

    /// Checks the form of a condition that stands on its own, and may have `for`.
    pub(in crate::model) fn check_lasting_form(&self) -> Result<(), Error> {
        self.check_form(ConditionPlace::When)
    }

    fn check_form(&self, place: ConditionPlace) -> Result<(), Error> {
        match (self.duration(), place) {
            (Some(_), ConditionPlace::If) => return Err(invalid("for", "only `when` takes it")),
            (Some(_), ConditionPlace::Any) => return Err(invalid("for", "put it beside `any`, and not within")),
            (Some(duration), _) if !(1000..=DURATION_MAX).contains(&duration) => {
                return Err(invalid("for", "use milliseconds, from 1000 (a second) to 30 days"));
            }
            _ => {}
        }

        match self {
            Self::Moment(_) if place == ConditionPlace::If => {
                Err(invalid("at", "only `when` takes it: use `after` and `before`"))
            }
            Self::Moment(_) if place == ConditionPlace::Any => Err(invalid(
                "at",
                "a moment does not last: list it as one of several triggers in `when`",
            )),
            Self::Any(_) if place == ConditionPlace::Any => {
                Err(invalid("any", "it is within another `any`: list its conditions there"))
            }
            Self::Any(AnyCondition { alternatives, .. }) if !(1..=ALTERNATIVES_MAX).contains(&alternatives.len()) => {
                Err(invalid("any", format!("list 1 to {ALTERNATIVES_MAX} conditions")))
            }
            Self::Point(test) => check_ids(&test.device, &test.point),
            Self::Moment(Moment { days: Some(days), .. }) | Self::Window(Window { days: Some(days), .. })
                if days.is_empty() =>
            {
                Err(invalid("days", "list at least one day, or omit them for all days"))
            }
            Self::Window(Window { months: Some(months), .. })
                if months.is_empty() || !months.iter().all(|month| (1..=12).contains(month)) =>
            {
                Err(invalid(
                    "months",
                    "list numbers from 1 (January) to 12, or omit them for all months",
                ))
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
    /// Checks that the comparison suits its point. `is_trigger` is true if the test is itself one of the rule's
    /// triggers.
    pub(crate) fn check(&self, is_trigger: bool, points: &dyn PointDescriptions) -> Result<(), Error> {
        let description = points.description(&self.device, &self.point)?;
        let kind = description.kind;
        if kind == PointKind::Action || !description.reports {
            return Err(invalid("point", "this point never reports a value: use another"));
        }

        match (&self.comparison, kind) {
            (Comparison::Lost(_), PointKind::Event) => Err(invalid(
                "lost",
                "an event has no value to lose: test another point of the device",
            )),
            (Comparison::Changes, _) if !is_trigger || self.duration.is_some() => Err(invalid(
                "changes",
                "a change does not last: use it in a rule's `when`, without `for` and outside `any`",
            )),
            (Comparison::Lost(_) | Comparison::Changes, _) => Ok(()),
            (_, PointKind::Event) if !is_trigger => Err(invalid(
                "point",
                "an event does not last: use it in `when`, and outside `any`",
            )),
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

impl PointIds {
    pub(in crate::model) fn check_form(&self) -> Result<(), Error> {
        check_ids(&self.device, &self.point)
    }

    /// Checks that this point's values suit the point with the description `to`.
    fn check_source_of(&self, to: &Description, points: &dyn PointDescriptions) -> Result<(), Error> {
        let from = points.description(&self.device, &self.point);
        let from = from.map_err(|error| invalid("from", error))?;
        if !to.writable {
            return Err(invalid(
                "point",
                format!("{} is read-only: use a writable point", to.point),
            ));
        }
        if !from.reports || from.kind != to.kind {
            return Err(invalid(
                "from",
                format!("use a point that reports {}", to.kind.describe_expected()),
            ));
        }
        match from.factor_to(to) {
            Some(_) => Ok(()),
            None => Err(invalid(
                "from",
                "its unit differs, and cannot be converted: use a computed point",
            )),
        }
    }
}

impl PointTarget {
    pub(in crate::model) fn check_form(&self) -> Result<(), Error> {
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
