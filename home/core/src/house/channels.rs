//! Queues the notifications for each channel, and applies rate limits and retries.
//!
//! This file does no IO. The driver thread of the module polls for deliveries, sends them and reports their results.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;

use serde::{Deserialize, Serialize};

use super::UnsavedChanges;
use super::quota::{self, DailyCount, QuotaAllowance};
use crate::model::Now;
use crate::model::channel::{Alert, Channel, Notification, NotificationCause};
use crate::model::status::ChannelStatus;

/// The prefix of the name under which a queue is saved in the database.
const STATE_PREFIX: &str = "channel/";

/// The maximum number of notifications that wait in one queue.
const QUEUE_MAX: usize = 100;

/// The shortest pause after a failed delivery, in milliseconds. The pause doubles with each failure.
const BACKOFF_MIN: i64 = 1000;
/// The longest pause to which that doubling leads, in milliseconds.
const BACKOFF_MAX: i64 = 60_000;

/// The longest pause that a server can ask for with `Retry-After`, in milliseconds.
const RETRY_AFTER_MAX: i64 = 900_000;

/// The rate limit for all notifications of one channel.
const CHANNEL_RATE: RateLimit = RateLimit { burst: 20, interval: 10_000 };

/// The rate limit for notifications about one subject. A sensor that flaps must not use up the daily quota of a public
/// server.
const SUBJECT_RATE: RateLimit = RateLimit { burst: 10, interval: 600_000 };
/// The rate limit for alarms and tests about one subject.
const URGENT_SUBJECT_RATE: RateLimit = RateLimit { burst: 10, interval: 60_000 };

/// The parameters of a token bucket. The bucket's state is kept by the caller, as the time `full_at` at which it is
/// full again.
struct RateLimit {
    burst: i64,
    /// The time in which the bucket gains one token, in milliseconds.
    interval: i64,
}

impl RateLimit {
    /// Returns the earliest time at which the bucket has a token, or `None` if it has never been used.
    fn next_token_at(&self, full_at: Option<i64>) -> Option<i64> {
        full_at.map(|time| time - (self.burst - 1) * self.interval)
    }

    /// Takes one token, and returns the new `full_at`.
    fn take_token(&self, full_at: Option<i64>, now: i64) -> i64 {
        full_at.unwrap_or(now).max(now) + self.interval
    }
}

/// A notification to send to a channel. The sender must report the result with `Channels::on_result`.
pub struct ChannelDelivery {
    /// The name of the channel.
    pub name: String,
    pub channel: Channel,
    pub notification: Notification,
}

/// The reason why a delivery failed.
#[derive(Clone)]
pub enum DeliveryError {
    /// The status of a response, and its `Retry-After` in milliseconds.
    Status(u16, Option<i64>),
    NoResponse(String),
    /// A provider has not sent the request, because it must not connect to that address.
    AddressRefused,
}

/// Identifies an alert by its kind, its device id and its point id. The point id is empty except for an alarm.
pub(super) type AlertKey = (Alert, String, String);

/// The part of a queue that is saved in the database.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct StoredQueue {
    waiting: Vec<Notification>,
    /// The alerts that the channel has been given, and whose causes have not ended yet.
    told: BTreeSet<AlertKey>,
    dropped: u64,
    delivered_at: Option<i64>,
    error: Option<String>,
    daily_count: DailyCount,
}

/// The queue of one channel. Its times outside `stored` are ticks.
#[derive(Default)]
struct ChannelQueue {
    channel: Channel,
    stored: StoredQueue,
    is_dirty: bool,
    /// The id of the notification that is being sent.
    in_flight_id: Option<String>,
    /// The number of consecutive failed deliveries.
    failures: u32,
    /// The end of the pause after the last failure.
    retry_at: Option<i64>,
    /// The state of the channel's token bucket.
    full_at: Option<i64>,
    /// The state of the token bucket of each subject.
    subject_full_at: BTreeMap<String, i64>,
    /// The part of the server's daily quota that all notifications may use, if the server has a quota.
    allowance: Option<QuotaAllowance>,
    /// True while only the part of the server's daily quota that is reserved for alarms is left.
    is_on_reserve: bool,
    /// Nothing can be sent before this time.
    next_send_at: i64,
}

/// The queues of all channels of a home.
#[derive(Default)]
pub struct Channels {
    queues: BTreeMap<String, ChannelQueue>,
    /// A number that differs at each start of the module, and makes the ids of notifications unique.
    boot: u64,
    last_id: u64,
    /// The daily quota of the ntfy servers, if the owner has configured one.
    ntfy_daily_limit: Option<u32>,
    /// The number of notifications that have been dropped since the module started.
    pub dropped: u64,
}

impl Notification {
    /// Returns a key for what the notification is about. Waiting notifications with the same key are merged.
    fn subject(&self) -> String {
        // Only the text lists the dead devices, and tells apart the alarms that rules and guards raise.
        let text = matches!(
            self.kind,
            NotificationCause::Message | NotificationCause::Alert(Alert::Dead | Alert::Alarm)
        )
        .then_some(&self.text);
        format!("{:?}", (self.kind, &self.rule, &self.device, &self.point, text))
    }

    /// Returns the priority. Notifications with a lower rank are sent first and dropped last.
    fn rank(&self) -> u8 {
        match self.kind {
            NotificationCause::Alert(Alert::Alarm) => 0,
            NotificationCause::Message | NotificationCause::Test | NotificationCause::Clear => 1,
            NotificationCause::Alert(_) | NotificationCause::Offline | NotificationCause::Online => 2,
        }
    }

    /// Returns whether this is an alarm or a test. A test is urgent because a person is waiting for it.
    fn is_urgent(&self) -> bool {
        matches!(
            self.kind,
            NotificationCause::Alert(Alert::Alarm) | NotificationCause::Test
        )
    }

    /// Returns whether this may use the part of a server's daily quota that is reserved for alarms.
    fn may_use_reserve(&self) -> bool {
        match self.reminder {
            Some(number) => number <= quota::REMINDERS_IN_RESERVE,
            None => self.is_urgent() || self.kind == NotificationCause::Clear,
        }
    }

    /// Returns whether this is the alarm of a point. A rule's message may name a point too, but has no all-clear.
    fn is_point_alarm(&self) -> bool {
        self.kind == NotificationCause::Alert(Alert::Alarm) && self.rule.is_none()
    }

    fn is_about(&self, device: &str, point: &str) -> bool {
        self.device.as_deref() == Some(device) && self.point.as_deref() == Some(point)
    }

    /// Returns whether this is the all-clear for the point of the notification `alarm`.
    fn is_all_clear_for(&self, alarm: &Self) -> bool {
        self.kind == NotificationCause::Clear
            && alarm.is_point_alarm()
            && (&self.device, &self.point) == (&alarm.device, &alarm.point)
    }

    fn rate_limit(&self) -> RateLimit {
        if self.is_urgent() {
            URGENT_SUBJECT_RATE
        } else {
            SUBJECT_RATE
        }
    }
}

impl ChannelQueue {
    /// Adds a notification, and merges it with those that wait about the same subject. Returns the notification that
    /// was dropped if the queue was full, which may be the new one.
    fn push(&mut self, new: Notification) -> Option<Notification> {
        self.is_dirty = true;
        self.next_send_at = i64::MIN;
        if new.kind == NotificationCause::Test {
            self.retry_at = None;
        }

        let waiting = &mut self.stored.waiting;
        // Alarms are sent first, so an earlier all-clear would arrive after the new alarm and deny it.
        waiting.retain(|queued| !queued.is_all_clear_for(&new));

        let subject = new.subject();
        let is_not_in_flight = |queued: &Notification| self.in_flight_id.as_ref() != Some(&queued.id);
        // The merged notification moves to the end of the queue, so that "opened" and "closed" arrive in the order of
        // their last occurrences.
        let same_subject = waiting.extract_if(.., |queued| is_not_in_flight(queued) && queued.subject() == subject);
        let times = same_subject.fold(1, |times, merged| merged.times.saturating_add(times));
        waiting.push(Notification { times, ..new });

        // Because of `rev`, this is the oldest of the notifications with the highest rank.
        let least_important = waiting
            .iter()
            .enumerate()
            .rev()
            .filter(|(_, queued)| is_not_in_flight(queued))
            .max_by_key(|(_, queued)| queued.rank());
        let (index, _) = least_important.filter(|_| waiting.len() > QUEUE_MAX)?;
        self.stored.dropped += 1;
        Some(waiting.remove(index))
    }

    /// Returns the notification to send now, if the limits allow one, and marks it as being sent.
    fn start_next(&mut self, now: i64) -> Option<Notification> {
        if now < self.next_send_at || self.in_flight_id.is_some() {
            return None;
        }

        let channel_ready_at = self.retry_at.max(CHANNEL_RATE.next_token_at(self.full_at));
        let ready_at = |queued: &Notification| {
            let full_at = self.subject_full_at.get(&queued.subject()).copied();
            channel_ready_at.max(queued.rate_limit().next_token_at(full_at))
        };

        let waiting = &self.stored.waiting;
        let allowed = waiting
            .iter()
            .filter(|queued| queued.may_use_reserve() || !self.is_on_reserve)
            // An all-clear must not overtake its alarm, which a rate limit may be holding back.
            .filter(|queued| !waiting.iter().any(|other| queued.is_all_clear_for(other)));
        let scheduled = allowed.map(|queued| (ready_at(queued).unwrap_or(now).max(now), queued));
        let first = scheduled.min_by_key(|(time, queued)| (*time, queued.rank()));

        self.next_send_at = first.map_or(i64::MAX, |(time, _)| time);
        let (_, notification) = first.filter(|(time, _)| *time == now)?;
        self.in_flight_id = Some(notification.id.clone());
        Some(notification.clone())
    }

    /// Removes a notification that needs no further attempt, and charges it to the rate limits.
    fn complete(&mut self, id: &str, now: i64) {
        self.subject_full_at.retain(|_, full_at| *full_at > now);
        for sent in self.stored.waiting.extract_if(.., |queued| queued.id == id) {
            let full_at = sent
                .rate_limit()
                .take_token(self.subject_full_at.get(&sent.subject()).copied(), now);
            self.subject_full_at.insert(sent.subject(), full_at);
        }
        self.full_at = Some(CHANNEL_RATE.take_token(self.full_at, now));
        self.failures = 0;
        self.retry_at = None;
        self.is_dirty = true;
    }
}

impl Channels {
    /// Restores the saved queues. The caller must then call [`Self::update`] to give them their channels' settings.
    pub(super) fn load(states: &BTreeMap<String, String>, boot: u64) -> Self {
        let queues = states.iter().filter_map(|(key, json)| {
            let name = key.strip_prefix(STATE_PREFIX)?.to_owned();
            let stored = serde_json::from_str(json).ok()?;
            Some((name, ChannelQueue { stored, ..ChannelQueue::default() }))
        });
        Self { queues: queues.collect(), boot, ..Self::default() }
    }

    /// Applies new settings for the channels. A changed channel is tried at once, so that a corrected address gets the
    /// waiting notifications without a pause.
    pub(super) fn update(&mut self, channels: BTreeMap<String, Channel>, unsaved: &mut UnsavedChanges) {
        for (name, _) in self.queues.extract_if(.., |name, _| !channels.contains_key(name)) {
            unsaved.remove_state(format!("{STATE_PREFIX}{name}"));
        }

        for (name, channel) in channels {
            let queue = self.queues.entry(name).or_default();
            if queue.channel != channel {
                queue.failures = 0;
                queue.retry_at = None;
                queue.next_send_at = i64::MIN;
                queue.allowance = QuotaAllowance::for_channel(&channel, self.ntfy_daily_limit);
                queue.channel = channel;
            }
        }
    }

    /// Sets the number of messages that each ntfy server accepts in a day. 0 means that there is no limit.
    pub fn set_ntfy_daily_limit(&mut self, limit: Option<u32>) {
        self.ntfy_daily_limit = limit;
        for queue in self.queues.values_mut() {
            queue.allowance = QuotaAllowance::for_channel(&queue.channel, limit);
        }
    }

    /// Updates `is_on_reserve` for each queue. The channels at one server share its quota.
    fn update_quotas(&mut self, unix_millis: i64) {
        let is_used_up = |allowance: &QuotaAllowance| {
            let at_server = self
                .queues
                .values()
                .filter(|queue| queue.allowance.as_ref() == Some(allowance));
            let sent = at_server.map(|queue| queue.stored.daily_count.sent_today(unix_millis));
            sent.sum::<u32>() >= allowance.messages
        };
        let used_up = Vec::from_iter(
            self.queues
                .values()
                .map(|queue| queue.allowance.as_ref().is_some_and(is_used_up)),
        );

        for (queue, is_on_reserve) in self.queues.values_mut().zip(used_up) {
            if queue.is_on_reserve != is_on_reserve {
                queue.is_on_reserve = is_on_reserve;
                queue.next_send_at = i64::MIN;
            }
        }
    }

    pub fn has_unsaved(&self) -> bool {
        self.queues.values().any(|queue| queue.is_dirty)
    }

    pub(super) fn save(&mut self, unsaved: &mut UnsavedChanges) {
        for (name, queue) in &mut self.queues {
            if mem::take(&mut queue.is_dirty) {
                unsaved.set_state(format!("{STATE_PREFIX}{name}"), &queue.stored);
            }
        }
    }

    /// Queues a notification for each channel for which `is_chosen` returns true. Returns whether any queue has kept
    /// it.
    pub(super) fn enqueue(&mut self, notification: &Notification, is_chosen: impl Fn(&str, &Channel) -> bool) -> bool {
        self.last_id += 1;
        let id = format!("{:016x}-{}", self.boot, self.last_id);
        let mut is_kept = false;

        for (_, queue) in self
            .queues
            .iter_mut()
            .filter(|(name, queue)| is_chosen(name, &queue.channel))
        {
            let dropped = queue.push(Notification { id: id.clone(), ..notification.clone() });
            self.dropped += u64::from(dropped.is_some());
            is_kept |= dropped.is_none_or(|dropped| dropped.id != id);
        }
        is_kept
    }

    /// Marks an alert as given to every channel that wants its kind. Returns the names of the channels to which it is
    /// new, for which the caller must post the notification.
    pub(super) fn mark_alert_sent(&mut self, alert_key: &AlertKey) -> Vec<String> {
        let wanting = self
            .queues
            .iter_mut()
            .filter(|(_, queue)| queue.channel.wants(alert_key.0));
        wanting
            .filter_map(|(name, queue)| queue.stored.told.insert(alert_key.clone()).then(|| name.clone()))
            .collect()
    }

    /// Returns the alerts that any channel has been given, and that have not been forgotten.
    pub(super) fn told_alerts(&self) -> BTreeSet<AlertKey> {
        let told = self.queues.values().flat_map(|queue| &queue.stored.told);
        told.cloned().collect()
    }

    /// Forgets an alert, so that it can be sent again. Returns the names of the channels that had been given it.
    pub(super) fn forget_alert(&mut self, alert_key: &AlertKey) -> Vec<String> {
        let mut names = Vec::new();
        for (name, queue) in &mut self.queues {
            if queue.stored.told.remove(alert_key) {
                queue.is_dirty = true;
                names.push(name.clone());
            }
        }
        names
    }

    /// Returns the names of the channels that repeat an alarm until it is acknowledged.
    pub(super) fn repeating_channels(&self) -> Vec<String> {
        self.queues
            .iter()
            .filter(|(_, queue)| queue.channel.reminder_interval().is_some())
            .map(|(name, _)| name.clone())
            .collect()
    }

    /// Returns the milliseconds before a channel's next reminder of an alarm, if it has had `count` reminders of it.
    pub(super) fn reminder_pause(&self, name: &str, count: u32) -> Option<i64> {
        let queue = self.queues.get(name)?;
        let pause = queue.channel.reminder_interval()?;

        if queue.allowance.is_some() && count >= quota::PROMPT_REMINDERS {
            Some(pause.max(quota::LATE_REMINDER_PAUSE))
        } else {
            Some(pause)
        }
    }

    /// Returns whether a point's alarm, or a reminder of it, waits in a channel's queue.
    pub(super) fn has_waiting_alarm(&self, name: &str, device: &str, point: &str) -> bool {
        let mut waiting = self
            .queues
            .get(name)
            .into_iter()
            .flat_map(|queue| &queue.stored.waiting);
        waiting.any(|queued| queued.is_point_alarm() && queued.is_about(device, point))
    }

    /// Removes the waiting reminders of a point's alarm. Its first notification is still sent.
    pub(super) fn withdraw_reminders(&mut self, device: &str, point: &str) {
        for queue in self.queues.values_mut() {
            let is_reminder = |queued: &mut Notification| queued.reminder.is_some() && queued.is_about(device, point);
            queue.is_dirty |= queue.stored.waiting.extract_if(.., is_reminder).count() > 0;
        }
    }

    /// Returns the notifications to send now, at most one for each channel.
    pub fn poll(&mut self, now: Now) -> Vec<ChannelDelivery> {
        if self.queues.values().any(|queue| !queue.stored.waiting.is_empty()) {
            self.update_quotas(now.wall);
        }

        let next = |(name, queue): (&String, &mut ChannelQueue)| {
            let notification = queue.start_next(now.ticks)?;
            Some(ChannelDelivery {
                name: name.clone(),
                channel: queue.channel.clone(),
                notification,
            })
        };
        self.queues.iter_mut().filter_map(next).collect()
    }

    /// Records the result of a delivery. Returns an explanation if it failed.
    pub fn on_result(&mut self, sent: &ChannelDelivery, result: Result<(), DeliveryError>, now: Now) -> Option<String> {
        let queue = self.queues.get_mut(&sent.name)?;
        let id = queue.in_flight_id.take_if(|id| *id == sent.notification.id)?;

        let error = match result {
            Ok(()) => {
                queue.complete(&id, now.ticks);
                queue.stored.delivered_at = Some(now.wall);
                queue.stored.daily_count.count_message(now.wall);
                None
            }
            // The channel was edited during the delivery, so this failure says nothing about its new settings.
            Err(_) if queue.channel != sent.channel => return None,
            // The server rejects this notification itself, so a retry would fail again and hold up the others.
            Err(DeliveryError::Status(status @ (413 | 422), _)) => {
                queue.complete(&id, now.ticks);
                queue.stored.dropped += 1;
                self.dropped += 1;
                Some(format!(
                    "the server refused a notification with the status {status}, so it was dropped"
                ))
            }
            Err(failure) => {
                let retry_after = if let DeliveryError::Status(_, Some(pause)) = failure {
                    pause
                } else {
                    0
                };
                let backoff = (BACKOFF_MIN << queue.failures.min(16)).min(BACKOFF_MAX);
                let pause = backoff.max(retry_after.min(RETRY_AFTER_MAX));

                queue.failures = queue.failures.saturating_add(1);
                queue.retry_at = Some(now.ticks + pause);
                Some(failure.into_message())
            }
        };

        if queue.stored.error != error {
            queue.stored.error.clone_from(&error);
            queue.is_dirty = true;
        }
        error
    }

    pub(super) fn statuses(&self) -> BTreeMap<&str, ChannelStatus> {
        let status = |ChannelQueue { stored, is_on_reserve, .. }: &ChannelQueue| {
            let is_held_back = *is_on_reserve && stored.waiting.iter().any(|queued| !queued.may_use_reserve());
            ChannelStatus {
                queued: stored.waiting.len(),
                dropped: stored.dropped,
                delivered_at: stored.delivered_at,
                error: stored
                    .error
                    .clone()
                    .or_else(|| is_held_back.then(|| quota::QUOTA_RESERVED_MESSAGE.to_owned())),
            }
        };
        self.queues
            .iter()
            .map(|(name, queue)| (name.as_str(), status(queue)))
            .collect()
    }
}

impl DeliveryError {
    /// Returns the problem and its remedy, for people.
    pub fn into_message(self) -> String {
        let status = match self {
            Self::Status(status, _) => status,
            Self::NoResponse(reason) => return format!("cannot reach the server: {reason:.200}"),
            Self::AddressRefused => {
                let remedy = "use a server on the internet, or ask the operator to allow this one";
                return format!("the provider finds no public address for this server: {remedy}");
            }
        };

        let remedy = match status {
            300..=399 => "redirects are not followed, so use the final address",
            401 | 403 => "check the token",
            429 | 500.. => "it is tried again",
            _ => "check the address",
        };
        format!("the server responded with the status {status}: {remedy}")
    }
}
