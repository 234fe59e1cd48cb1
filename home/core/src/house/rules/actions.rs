//! Carries out the actions of an automation rule, and records their outcomes.
//!
//! Each run of a rule is identified by a `serial` number. A *point* is one value of a device, and a *chain* lists the
//! rules that have led to a run. A *channel* is a destination for notifications.

use super::CommandOrigin;
use super::entry::RuleEntry;
use crate::house::House;
use crate::house::commands::{CommandOutcome, NEVER_REPORTS, UnconfirmedReason};
use crate::model::Now;
use crate::model::channel::{Alert, Notification, NotificationCause};
use crate::model::command::{Command, CommandState, DEFAULT_LIFETIME, Order, rule_sender};
use crate::model::point::Value;
use crate::model::rule::{Action, Condition, PointTarget};
use crate::model::status::RunOutcome;

/// The detail of a run whose command stayed unconfirmed because the point already had the value.
pub(super) const HAD_VALUE_DETAIL: &str = "it had this value already, and did not report it again";

impl RuleEntry {
    /// Carries out one action of a run. The lifetime of a command counts from `due`, the Unix time at which the run was
    /// due.
    pub(super) fn run_action(&mut self, house: &mut House, action: Action, serial: u64, due: i64, now: Now) {
        let PointTarget { device, point, value } = match action {
            Action::Set(target) => target,
            Action::Toggle { device, point } => {
                // The intended value is the one that the point will have once its open commands have had their effect.
                let is_on = house.intended_value(&device, &point) == Some(&Value::Bool(true));
                PointTarget { device, point, value: Value::Bool(!is_on) }
            }
            // Existing scenes have been replaced by their values, so this scene does not exist.
            Action::Scene(name) => return self.fail_action(house, serial, &format!("there is no scene {name}"), now),
            Action::Notify { text, channel } => {
                return self.send_notification(house, text, channel.as_deref(), serial, now);
            }
        };

        house.rule_command_count += 1;
        let id = format!("rule-{}-{}", house.boot_id(), house.rule_command_count);
        let order = Order {
            device,
            point,
            value,
            expires_at: Some(due + DEFAULT_LIFETIME),
        };
        let command = order.into_command(id, CommandState::Sent, rule_sender(&self.name), now.wall);
        let chain = self.chain.iter().chain([&self.name]).cloned().collect();
        let origin = CommandOrigin { rule: self.name.clone(), serial, chain };

        if let Err(error) = house.issue_command(command.clone(), Some(origin.clone()), now) {
            house.finish_command(command, Some(origin), CommandOutcome::Refused(&error.to_string()));
        }
    }

    fn send_notification(&mut self, house: &mut House, text: String, channel: Option<&str>, serial: u64, now: Now) {
        let title = house.settings.rule_title(&self.name).to_owned();
        let mut notification = Notification::new(NotificationCause::Message, title, text, now.wall);
        notification.rule = Some(self.name.clone());
        if let Condition::Point(test) = &self.rule.when {
            notification.title = house.device_title(&test.device);
            notification.value = house
                .find_point(&test.device, &test.point)
                .ok()
                .and_then(|(_, point)| point.series.value.clone());
            notification.device = Some(test.device.clone());
            notification.point = Some(test.point.clone());
        }

        let is_queued = house
            .channels
            .enqueue(&notification, |name, _| channel.is_none_or(|channel| channel == name));
        if is_queued {
            self.progress
                .conclude_action(serial, RunOutcome::Done, Some("the notification was queued".to_owned()));
        } else {
            self.fail_action(house, serial, "no channel has taken its notification", now);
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
