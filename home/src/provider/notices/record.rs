//! Decides which notices the channels of one home get about the outages of its module, and when their delivery is
//! tried.
//!
//! It does no IO and reads no clock. Times are Unix milliseconds, because all processes of a provider share the record.

use std::collections::BTreeMap;

use hearsay_home_core::house::DeliveryError;
use hearsay_home_core::model::DAY;
use hearsay_home_core::model::channel::{Channel, Notification, NotificationCause};
use hearsay_home_core::model::settings::Settings;
use serde::{Deserialize, Serialize};

/// The time for which a process has a delivery to itself. If it has saved no result by then, it has died, and any
/// process tries again. A delivery takes at most half as long.
const CLAIM_DURATION: i64 = 60_000;

/// The shortest and the longest pause after a failed delivery. The pause doubles with each failure.
const BACKOFF_MIN: i64 = 10_000;
const BACKOFF_MAX: i64 = 900_000;

/// The number of outages in quick succession that are told without delay.
const OUTAGE_BURST: i64 = 5;

/// The time between further notices of outages. All homes share the provider's quota at a public server, so one home
/// with a bad line must not use it up.
const OUTAGE_INTERVAL: i64 = 3_600_000;

/// The record of the notices about a module that went to its home's channels.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(in crate::provider) struct OutageRecord {
    /// The time of the module's last message, while the module counts as offline.
    offline_since: Option<i64>,
    /// The state of the token bucket for outages: the time at which it is full again.
    full_at: i64,
    /// The channels that have had a notice, by name.
    pub(super) channels: BTreeMap<String, ChannelRecord>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct ChannelRecord {
    /// The notice to deliver. A later one replaces it, because only the present state matters.
    pub(super) waiting: Option<Notification>,
    /// True if the channel's last notice said that the module is offline.
    awaits_return: bool,
    /// The earliest time of the next attempt.
    due: i64,
    /// The number of consecutive failed attempts.
    failures: u32,
    pub(super) delivered_at: Option<i64>,
    /// The error of the last attempt, if it failed.
    pub(super) error: Option<String>,
}

/// The state of the provider's contact with a module.
#[derive(Debug, Clone, Copy)]
pub(super) struct ModuleContact {
    /// The time of the module's last message.
    pub(super) last_heard: i64,
    /// True if the module has been silent for too long, and the provider is not to blame for that.
    pub(super) is_lost: bool,
}

/// An attempt to deliver a notice. Its result belongs in [`OutageRecord::on_result`].
pub(super) struct NoticeDelivery {
    /// The name of the channel.
    pub(super) name: String,
    pub(super) channel: Channel,
    pub(super) notice: Notification,
}

impl OutageRecord {
    /// Returns whether [`Self::advance`] has anything to do. This spares reading the settings of most homes.
    pub(super) fn has_work(&self, contact: ModuleContact, now: i64) -> bool {
        let has_due_notice = self.channels.values().any(|channel| channel.is_due(now));
        has_due_notice || self.has_returned(contact) || self.has_gone(contact, now)
    }

    /// Returns whether the record holds nothing that is worth keeping.
    pub(super) fn is_empty(&self) -> bool {
        self.offline_since.is_none() && self.channels.is_empty()
    }

    fn has_returned(&self, contact: ModuleContact) -> bool {
        self.offline_since.is_some_and(|since| since != contact.last_heard)
    }

    fn has_gone(&self, contact: ModuleContact, now: i64) -> bool {
        let has_token = now >= self.full_at - (OUTAGE_BURST - 1) * OUTAGE_INTERVAL;
        self.offline_since.is_none() && contact.is_lost && has_token
    }

    /// Notes a loss or a return of the module, and claims the deliveries that are due. The caller may make them only
    /// once it has saved the record, and only if no other process has changed the record meanwhile.
    ///
    /// A notice stays due if `admit` refuses its channel.
    pub(super) fn advance(
        &mut self,
        contact: ModuleContact,
        settings: &Settings,
        now: i64,
        mut admit: impl FnMut(&Channel) -> bool,
    ) -> Vec<NoticeDelivery> {
        let subscribed = settings.offline_channels();
        self.channels.retain(|name, _| subscribed.contains_key(name));

        if self.has_returned(contact)
            && let Some(since) = self.offline_since.take()
        {
            let notice = online_notice(since, contact.last_heard);
            for channel in self.channels.values_mut().filter(|channel| channel.awaits_return) {
                channel.replace_notice(notice.clone());
            }
        } else if self.has_gone(contact, now) {
            self.offline_since = Some(contact.last_heard);
            self.full_at = self.full_at.max(now) + OUTAGE_INTERVAL;

            let notice = offline_notice(contact.last_heard, settings);
            for name in subscribed.keys() {
                self.channels
                    .entry(name.clone())
                    .or_default()
                    .replace_notice(notice.clone());
            }
        }

        let mut deliveries = Vec::new();
        let due = self.channels.iter_mut().filter(|(_, record)| record.is_due(now));
        for (name, record) in due.filter(|(name, _)| admit(&subscribed[*name])) {
            record.due = now + CLAIM_DURATION;
            deliveries.extend(record.waiting.clone().map(|notice| NoticeDelivery {
                name: name.clone(),
                channel: subscribed[name].clone(),
                notice,
            }));
        }
        deliveries
    }

    /// Records the result of a delivery. A notice that has failed for a day is given up.
    pub(super) fn on_result(&mut self, delivery: &NoticeDelivery, result: Result<(), DeliveryError>, now: i64) {
        let Some(record) = self.channels.get_mut(&delivery.name) else {
            return;
        };

        let is_finished = result.is_ok() || now - delivery.notice.at >= DAY;
        record
            .waiting
            .take_if(|waiting| is_finished && waiting.id == delivery.notice.id);

        match result {
            Ok(()) => {
                record.due = now;
                record.failures = 0;
                record.delivered_at = Some(now);
                record.error = None;
            }
            Err(failure) => {
                let retry_after = match failure {
                    DeliveryError::Status(_, Some(pause)) => pause,
                    _ => 0,
                };
                let backoff = BACKOFF_MIN << record.failures.min(16);

                record.due = now + backoff.max(retry_after).min(BACKOFF_MAX);
                record.failures = record.failures.saturating_add(1);
                record.error = Some(failure.into_message());
            }
        }
    }
}

impl ChannelRecord {
    fn is_due(&self, now: i64) -> bool {
        self.waiting.is_some() && now >= self.due
    }

    /// Makes a notice the one to deliver. `due` stays, so that it cannot overtake a notice that is on its way.
    fn replace_notice(&mut self, notice: Notification) {
        self.awaits_return = notice.kind == NotificationCause::Offline;
        self.failures = 0;
        self.waiting = Some(notice);
    }
}

/// Builds the notice that the module has been silent since `since`.
fn offline_notice(since: i64, settings: &Settings) -> Notification {
    let text = format!(
        "The provider has not heard from your home since {}. Check its power and its internet connection: until it is \
        back, alarms may not reach you.",
        settings.format_time(since)
    );

    let mut notice = Notification::new(NotificationCause::Offline, "Home offline".to_owned(), text, since);
    notice.id = format!("offline-{since}");
    notice
}

/// Builds the notice that the module, which had been silent since `since`, was heard again at `at`.
fn online_notice(since: i64, at: i64) -> Notification {
    let absence = match ((at - since) / 60_000).max(1) {
        1 => "a minute".to_owned(),
        minutes @ ..120 => format!("{minutes} minutes"),
        minutes => format!("{} hours", minutes / 60),
    };
    let text = format!("Your home is connected again, after about {absence}.");

    let mut notice = Notification::new(NotificationCause::Online, "Home back online".to_owned(), text, at);
    notice.id = format!("online-{since}");
    notice
}
