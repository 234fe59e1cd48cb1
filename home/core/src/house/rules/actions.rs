//! Carries out the actions of an automation rule, and records their outcomes.
//!
//! Each run of a rule is identified by a `serial` number.

use super::Origin;
use super::entry::Entry;
use crate::house::House;
use crate::house::commands::{Ending, NEVER_REPORTS, Silence};
use crate::model::Now;
use crate::model::channel::{Alert, Cause, Notification};
use crate::model::command::{Command, DEFAULT_LIFETIME, Order, State};
use crate::model::point::Value;
use crate::model::rule::{Action, Condition, Target};
use crate::model::status::Outcome;

/// The detail of a run whose command stayed unconfirmed because the point already had the value.
pub(super) const HAD_VALUE: &str = "it had this value already, and did not report it again";

impl Entry {
    /// Carries out one action of a run. The lifetime of a command counts from `due`, the Unix time at which the run was
    /// due.
    pub(super) fn act(&mut self, house: &mut House, action: Action, serial: u64, due: i64, now: Now) {
        let Target { device, point, value } = match action {
            Action::Set(target) => target,
            Action::Toggle { device, point } => {
                let is_on = house.intended(&device, &point) == Some(&Value::Bool(true));
                Target { device, point, value: Value::Bool(!is_on) }
            }
            // Existing scenes have been replaced by their values, so this scene does not exist.
            Action::Scene(name) => return self.fail(house, serial, &format!("there is no scene {name}"), now),
            Action::Notify { text, channel } => return self.notify(house, text, channel.as_deref(), serial, now),
        };

        house.rule_commands += 1;
        let id = format!("rule-{}-{}", house.boot(), house.rule_commands);
        let order = Order {
            device,
            point,
            value,
            expires_at: Some(due + DEFAULT_LIFETIME),
        };
        let command = order.into_command(id, State::Sent, format!("rule:{}", self.name), now.wall);
        let chain = self.chain.iter().chain([&self.name]).cloned().collect();
        let origin = Origin { rule: self.name.clone(), serial, chain };

        if let Err(error) = house.issue(command.clone(), Some(origin.clone()), now) {
            house.finish(command, Some(origin), Ending::Refused(&error.to_string()));
        }
    }

    fn notify(&mut self, house: &mut House, text: String, channel: Option<&str>, serial: u64, now: Now) {
        let mut notification = Notification::new(Cause::Message, self.name.clone(), text, now.wall);
        notification.rule = Some(self.name.clone());
        if let Condition::Point(test) = &self.rule.when {
            notification.title = house.device_title(&test.device);
            notification.value = house
                .find(&test.device, &test.point)
                .ok()
                .and_then(|(_, point)| point.series.value.clone());
            notification.device = Some(test.device.clone());
            notification.point = Some(test.point.clone());
        }

        let is_queued = house
            .channels
            .post(&notification, |name, _| channel.is_none_or(|channel| channel == name));
        if is_queued {
            self.progress
                .conclude(serial, Outcome::Done, Some("the notification was queued".to_owned()));
        } else {
            self.fail(house, serial, "no channel has taken its notification", now);
        }
    }

    /// Records the result of one of the rule's commands.
    pub(super) fn on_ended(
        &mut self,
        house: &mut House,
        command: &Command,
        silence: Option<Silence>,
        serial: u64,
        now: Now,
    ) {
        self.is_dirty = true;
        if self.on_try_ended(house, command, silence, serial, now) {
            return;
        }

        let title = house.title(&command.device, &command.point);
        let target = command.target();
        let detail = match (&command.reason, silence) {
            (None, _) => None,
            (_, Some(Silence::NeverReports)) => Some(format!("{title}: {NEVER_REPORTS}")),
            (_, Some(Silence::NoReport)) if house.certainly_has(&target, now) => Some(format!("{title}: {HAD_VALUE}")),
            (Some(reason), _) => return self.fail(house, serial, &format!("{title}: {reason}"), now),
        };
        self.progress.conclude(serial, Outcome::Done, detail);
    }

    /// Records that an action of a run has failed, and reports the failure.
    pub(super) fn fail(&mut self, house: &mut House, serial: u64, detail: &str, now: Now) {
        self.progress.conclude(serial, Outcome::Failed, Some(detail.to_owned()));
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
        let cause = Cause::Alert(Alert::Rule);
        let title = format!("The rule {} fails", self.name);
        let notification = Notification::new(cause, title, detail.to_owned(), now.wall);
        let notification = Notification { rule: Some(self.name.clone()), ..notification };
        house
            .channels
            .post(&notification, |_, channel| channel.wants(Alert::Rule));
    }
}
