//! Carries out the actions of an automation rule, and records their outcomes.
//!
//! Each run of a rule is identified by a `serial` number. A *point* is one value of a device, and a *chain* lists the
//! rules that have led to a run. A *channel* is a destination for notifications.

use super::conditions::Truth;
use super::entry::RuleEntry;
use super::{CommandOrigin, CommandPurpose};
use crate::house::House;
use crate::house::commands::{CommandOutcome, NEVER_REPORTS, UnconfirmedReason};
use crate::model::Now;
use crate::model::channel::{Alert, Notification, NotificationCause};
use crate::model::command::{Command, CommandState, DEFAULT_LIFETIME, Order, rule_sender};
use crate::model::point::{Value, round_number};
use crate::model::rule::{Action, Condition, PointDescriptions as _, PointTarget};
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
            // Existing scenes have been replaced by their values, so this scene does not exist.
            Action::Scene(name) => {
                return self.fail_action(house, run.serial, &format!("there is no scene {name}"), now);
            }
            Action::Notify { text, channel } => {
                return self.send_notification(house, text, channel.as_deref(), run, now);
            }
        };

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
        self.rule_command_count += 1;
        let id = format!("rule-{}-{}", self.boot_id(), self.rule_command_count);

        let PointTarget { device, point, value } = target;
        let order = Order {
            device,
            point,
            value,
            expires_at: Some(due + DEFAULT_LIFETIME),
        };
        let command = order.into_command(id.clone(), CommandState::Sent, rule_sender(&origin.rule), now.wall);

        if let Err(error) = self.issue_command(command.clone(), Some(origin.clone()), now) {
            self.finish_command(command, Some(origin), CommandOutcome::Refused(&error.to_string()));
        }
        id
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
