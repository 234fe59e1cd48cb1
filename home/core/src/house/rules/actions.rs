//! Carries out the actions of an automation rule, and records their outcomes.

use anyhow::{Result, anyhow};

use super::conditions::Truth;
use super::entry::RuleEntry;
use super::status::bool_labels;
use super::{CommandOrigin, CommandPurpose};
use crate::house::House;
use crate::house::commands::{CommandOutcome, NEVER_REPORTS, UnconfirmedReason};
use crate::house::guards::{Duty, Sender};
use crate::model::Now;
use crate::model::channel::{Alert, Notification, NotificationCause};
use crate::model::command::{Automation, Command, CommandState, DEFAULT_LIFETIME, Order};
use crate::model::point::{Description, Value, round_number};
use crate::model::rule::{Action, Condition, PointDescriptions as _, PointIds, PointTarget, PointTest};
use crate::model::status::RunOutcome;

/// The detail of a run whose command stayed unconfirmed because the point already had the value.
pub(super) const HAD_VALUE_DETAIL: &str = "it had this value already, and did not report it again";

/// The run to which an action belongs.
#[derive(Clone, Copy)]
pub(super) struct RunContext {
    pub(super) serial: u64,
    /// The position in `when` of the trigger that has caused the run.
    pub(super) position: usize,
    /// The Unix time at which the action was due. The lifetime of a command counts from it.
    pub(super) due: i64,
}

impl RunContext {
    /// Returns the context for an action of a rule with `keep`, which has a single trigger and is never late.
    pub(super) fn of_episode(serial: u64, now: Now) -> Self {
        Self { serial, position: 0, due: now.wall }
    }
}

impl RuleEntry {
    /// Carries out one action of a run.
    pub(super) fn run_action(&mut self, house: &mut House, action: Action, run: RunContext, now: Now) {
        let target = match action {
            Action::Set(target) => target,
            Action::Toggle { device, point } => {
                // The intended value is the one that the point will have once its open commands have had their effect.
                let is_on = house.intended_value(&device, &point) == Some(&Value::Bool(true));
                PointTarget { device, point, value: Value::Bool(!is_on) }
            }
            Action::Step { device, point, amount } => {
                let title = house.point_title(&device, &point);
                match house.stepped_target(&device, &point, amount) {
                    Ok(Some(target)) => target,
                    Ok(None) => {
                        let detail = format!("{title} is at the end of its range");
                        return self
                            .progress
                            .conclude_action(run.serial, RunOutcome::Done, Some(detail));
                    }
                    Err(reason) => return self.fail_action(house, run.serial, &format!("{title}: {reason}"), now),
                }
            }
            Action::Copy { device, point, from } => match house.copied_target(device, point, &from, now) {
                Ok(target) => target,
                Err(reason) => return self.fail_action(house, run.serial, &format!("{reason:#}"), now),
            },
            // Existing scenes have been replaced by their values, so this scene does not exist.
            Action::Scene(name) => {
                return self.fail_action(house, run.serial, &format!("there is no scene {name}"), now);
            }
            Action::Notify { text, channel } => {
                return self.send_notification(house, text, channel.as_deref(), run, now);
            }
        };

        // A person's press must not wait, but a schedule must not heat the street.
        if !self.rule.keep
            && !self.is_event_trigger(house, run.position)
            && let Some(rule) = house.defer_behind_priority(&target)
        {
            let title = house.point_title(&target.device, &target.point);
            let detail = format!(
                "{title} gets this value when the rule {} ends",
                house.settings.rule_title(&rule)
            );
            return self
                .progress
                .conclude_action(run.serial, RunOutcome::Done, Some(detail));
        }

        let purpose = if self.rule.restore {
            CommandPurpose::Temporary
        } else if house.holds_by_loss(&self.rule.when[run.position], now) {
            CommandPurpose::Safeguard
        } else {
            CommandPurpose::Ordinary
        };
        let origin = CommandOrigin {
            rule: self.name.clone(),
            serial: run.serial,
            chain: self.chain.iter().chain([&self.name]).cloned().collect(),
            purpose,
        };
        house.issue_rule_command(target, origin, run.due, now);
    }

    fn send_notification(&mut self, house: &mut House, text: String, channel: Option<&str>, run: RunContext, now: Now) {
        let mut notification = Notification::new(NotificationCause::Message, self.name.clone(), text, now.wall);
        notification.rule = Some(self.name.clone());

        // Of "any of", the notification names the first alternative that holds.
        let cause = match &self.rule.when[run.position] {
            Condition::Any(any) => {
                let mut alternatives = any.alternatives.iter();
                alternatives.find(|alternative| house.evaluate_condition(alternative, now) == Truth::True)
            }
            trigger => Some(trigger),
        };
        if let Some(Condition::Point(test)) = cause {
            notification.text = house.fill_message(&notification.text, test);
            if house.is_alarm_test(test) {
                notification.kind = NotificationCause::Alert(Alert::Alarm);
            }
            notification.title = house.device_title(&test.device);
            notification.value = house.last_value(&test.device, &test.point).cloned();
            notification.device = Some(test.device.clone());
            notification.point = Some(test.point.clone());
        } else {
            house
                .settings
                .rule_title(&self.name)
                .clone_into(&mut notification.title);
        }

        let is_queued = house
            .channels
            .enqueue(&notification, |name, _| channel.is_none_or(|channel| channel == name));
        if is_queued {
            let detail = "the notification was queued".to_owned();
            self.progress
                .conclude_action(run.serial, RunOutcome::Done, Some(detail));
        } else {
            self.fail_action(house, run.serial, "no channel has taken its notification", now);
        }
    }

    /// Records the result of one of the rule's commands.
    pub(super) fn on_command_ended(
        &mut self,
        house: &mut House,
        command: &Command,
        unconfirmed: Option<UnconfirmedReason>,
        serial: u64,
        now: Now,
    ) {
        self.is_dirty = true;
        // A rule that keeps a state repeats its commands, and handles the end of each such try itself.
        if self.on_try_ended(house, command, unconfirmed, serial, now) {
            return;
        }

        let title = house.point_title(&command.device, &command.point);
        let target = command.target();
        if let Some(refusal) = house
            .refusal_of(&target, Sender::Rule)
            .filter(|_| command.state == CommandState::Refused)
        {
            self.progress.is_postponed |= self
                .duties
                .iter()
                .any(|it| it.target == target && it.duty != Duty::Promised);
            let detail = format!("{title}: {refusal}");
            return self.progress.conclude_action(serial, RunOutcome::Skipped, Some(detail));
        }

        // An unconfirmed command still counts as done if its point never reports, or already had the value.
        let detail = match (&command.reason, unconfirmed) {
            (None, _) => None,
            (_, Some(UnconfirmedReason::NeverReports)) => Some(format!("{title}: {NEVER_REPORTS}")),
            (_, Some(UnconfirmedReason::NoReport)) if house.certainly_has_value(&target, now) => {
                Some(format!("{title}: {HAD_VALUE_DETAIL}"))
            }
            (Some(reason), _) => return self.fail_action(house, serial, &format!("{title}: {reason}"), now),
        };
        self.progress.conclude_action(serial, RunOutcome::Done, detail);
    }

    /// Records that an action of a run has failed, and reports the failure.
    pub(super) fn fail_action(&mut self, house: &mut House, serial: u64, detail: &str, now: Now) {
        self.progress
            .conclude_action(serial, RunOutcome::Failed, Some(detail.to_owned()));
        self.report_failure(house, detail, now);
    }

    /// Logs a failure of the rule and sends a notification. Further failures are not reported until a run has
    /// succeeded.
    pub(super) fn report_failure(&mut self, house: &mut House, detail: &str, now: Now) {
        self.is_dirty = true;
        if std::mem::replace(&mut self.progress.is_failing, true) {
            return;
        }

        house.warnings.push(format!("the rule {} fails: {detail}", self.name));
        let cause = NotificationCause::Alert(Alert::Rule);
        let title = format!("The rule {} fails", house.settings.rule_title(&self.name));
        let notification = Notification::new(cause, title, detail.to_owned(), now.wall);
        let notification = Notification { rule: Some(self.name.clone()), ..notification };
        house
            .channels
            .enqueue(&notification, |_, channel| channel.wants(Alert::Rule));
    }
}

impl House {
    /// Issues a command in the name of a rule, and returns its id. Its lifetime counts from the Unix time `due`.
    pub(super) fn issue_rule_command(
        &mut self,
        target: PointTarget,
        origin: CommandOrigin,
        due: i64,
        now: Now,
    ) -> String {
        let sender = Automation::Rule(origin.rule.clone());
        self.issue_automatic_command(target, &sender, origin, due, now)
    }

    /// Issues a command that belongs to no run of a rule, and counts as later than all of them.
    pub(in crate::house) fn issue_guard_command(&mut self, target: PointTarget, sender: &Automation, now: Now) {
        let origin = CommandOrigin {
            rule: String::new(),
            serial: u64::MAX,
            chain: Vec::new(),
            purpose: CommandPurpose::Guard,
        };
        self.issue_automatic_command(target, sender, origin, now.wall, now);
    }

    fn issue_automatic_command(
        &mut self,
        target: PointTarget,
        sender: &Automation,
        origin: CommandOrigin,
        due: i64,
        now: Now,
    ) -> String {
        self.rule_command_count += 1;
        let id = format!("{}-{}-{}", sender.kind(), self.boot_id(), self.rule_command_count);

        let PointTarget { device, point, value } = target;
        let order = Order {
            device,
            point,
            value,
            expires_at: Some(due + DEFAULT_LIFETIME),
        };
        let command = order.into_command(id.clone(), CommandState::Sent, sender.sender(), now.wall);

        if let Err(error) = self.issue_command(command.clone(), Some(origin.clone()), now) {
            self.finish_command(command, Some(origin), CommandOutcome::Refused(&error.to_string()));
        }
        id
    }

    /// Replaces the placeholders of a message by the device and the value that a test is about.
    fn fill_message(&self, text: &str, test: &PointTest) -> String {
        let description = self.description(&test.device, &test.point).ok();
        let value = match (self.last_value(&test.device, &test.point), description) {
            (Some(Value::Bool(is_on)), _) => {
                bool_labels(description.map(Description::class))[usize::from(*is_on)].to_owned()
            }
            (Some(Value::Number(number)), Some(description)) => {
                let unit = self.settings.unit_of(description);
                unit.map_or_else(|| number.to_string(), |unit| format!("{number} {unit}"))
            }
            (Some(Value::Text(text)), _) => text.clone(),
            _ => "no value".to_owned(),
        };

        // The text is split first, so that braces in a device's name or value stay as they are.
        let parts = text.split("{device}").map(|part| part.replace("{value}", &value));
        Vec::from_iter(parts).join(&self.device_title(&test.device))
    }

    /// Returns the target that gives a point the present value of another, within its own range.
    fn copied_target(&self, device: String, point: String, from: &PointIds, now: Now) -> Result<PointTarget> {
        let source = self.find_point(&from.device, &from.point).ok();
        let failure = |reason: &str| anyhow!("{} {reason}", self.point_title(&from.device, &from.point));
        let value = source.and_then(|(handle, _)| self.current_value(handle, now));
        let mut value = value.ok_or_else(|| failure("has no current value"))?.clone();

        if let (Value::Number(number), Some((_, source)), Ok(to)) =
            (&mut value, source, self.description(&device, &point))
        {
            let factor = source
                .description
                .factor_to(to)
                .ok_or_else(|| failure("is in another unit"))?;
            *number = round_number(*number * factor)
                .max(to.min.unwrap_or(f64::MIN))
                .min(to.max.unwrap_or(f64::MAX));
        }
        Ok(PointTarget { device, point, value })
    }

    /// Returns the value that a step of `amount` gives a point within its range, or `None` if there is no room for one.
    fn stepped_target(&self, device: &str, point: &str, amount: f64) -> Result<Option<PointTarget>, &'static str> {
        let description = self.description(device, point).map_err(|_| "it does not exist")?;
        let min = description.min.unwrap_or(f64::MIN);
        let max = description.max.unwrap_or(f64::MAX);
        let target = |number: f64| PointTarget {
            device: device.to_owned(),
            point: point.to_owned(),
            value: Value::Number(round_number(number).max(min).min(max)),
        };

        // A lamp that is off is at the lower end of its brightness, whatever it remembers for the next time.
        let is_dark = description.traits.class.as_deref() == Some("brightness")
            && self
                .lamp_turned_on_by(&target(max))
                .is_some_and(|lamp| self.intended_value(device, &lamp) == Some(&Value::Bool(false)))
            && !self.has_open_command(device, point);
        if is_dark {
            return Ok((amount > 0.0).then(|| target(amount)));
        }

        // Steps start from the value of the last open command, so that quick presses add up.
        let Some(&Value::Number(present)) = self.intended_value(device, point) else {
            return Err("it has no value from which to step");
        };
        let has_room = if amount > 0.0 { present < max } else { present > min };
        Ok(has_room.then(|| target(present + amount)))
    }
}
