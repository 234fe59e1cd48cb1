//! The queue of each channel, with its rate limits and retries.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;

use serde::{Deserialize, Serialize};

use super::Unsaved;
use super::quota::{self, Allowance, DailyCount};
use crate::model::Now;
use crate::model::channel::{Alert, Cause, Channel, Notification};
use crate::model::status::ChannelStatus;

/// Starts the name of a queue in the database.
const STATE_PREFIX: &str = "channel/";

const QUEUE_MAX: usize = 100;

/// Milliseconds after a failure. They double from the first to the last.
const BACKOFF: [i64; 2] = [1000, 60_000];

/// Longest pause that a server can ask for, in milliseconds.
const RETRY_AFTER_MAX: i64 = 900_000;

const CHANNEL_RATE: Rate = Rate { burst: 20, interval: 10_000 };

/// A sensor that flaps must not use up the daily quota of a public server.
const SUBJECT_RATE: Rate = Rate { burst: 10, interval: 600_000 };
const URGENT_SUBJECT_RATE: Rate = Rate { burst: 10, interval: 60_000 };

/// A token bucket, whose state is the time at which it is full again.
struct Rate {
    burst: i64,
    interval: i64,
}

impl Rate {
    fn earliest(&self, full_at: Option<i64>) -> Option<i64> {
        full_at.map(|time| time - (self.burst - 1) * self.interval)
    }

    fn spend(&self, full_at: Option<i64>, now: i64) -> i64 {
        full_at.unwrap_or(now).max(now) + self.interval
    }
}

/// A notification to send. [`Channels::on_result`] must follow.
pub(crate) struct Delivery {
    pub(crate) name: String,
    pub(crate) channel: Channel,
    pub(crate) notification: Notification,
}

pub(crate) enum Undelivered {
    /// The status of a response, and its `Retry-After` in milliseconds.
    Status(u16, Option<i64>),
    NoResponse(String),
}

/// An alert with its device and, for an alarm, its point.
pub(super) type Concern = (Alert, String, String);

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Stored {
    waiting: Vec<Notification>,
    /// The alerts that it has had, for as long as they last.
    told: BTreeSet<Concern>,
    dropped: u64,
    delivered_at: Option<i64>,
    error: Option<String>,
    daily_count: DailyCount,
}

/// Times are ticks.
#[derive(Default)]
struct Queue {
    channel: Channel,
    stored: Stored,
    is_dirty: bool,
    /// The id of the notification that is on its way.
    sending: Option<String>,
    failures: u32,
    retry: Option<i64>,
    full_at: Option<i64>,
    subjects: BTreeMap<String, i64>,
    allowance: Option<Allowance>,
    /// True while its server has only the reserve for alarms left.
    is_on_reserve: bool,
    /// Nothing can be sent before this time.
    due: i64,
}

#[derive(Default)]
pub(crate) struct Channels {
    queues: BTreeMap<String, Queue>,
    boot: u64,
    last_id: u64,
    /// The daily quota of the ntfy servers, if the owner has named one.
    ntfy_daily_limit: Option<u32>,
    /// Notifications that were dropped since the start.
    pub(crate) dropped: u64,
}

impl Notification {
    fn subject(&self) -> String {
        let text = matches!(self.kind, Cause::Message | Cause::Alert(Alert::Dead)).then_some(&self.text);
        format!("{:?}", (self.kind, &self.rule, &self.device, &self.point, text))
    }

    /// Lower ones are sent first and dropped last.
    fn rank(&self) -> u8 {
        match self.kind {
            Cause::Alert(Alert::Alarm) => 0,
            Cause::Message | Cause::Test => 1,
            Cause::Alert(_) => 2,
        }
    }

    /// A test counts too, since a person is waiting for it.
    fn is_urgent(&self) -> bool {
        matches!(self.kind, Cause::Alert(Alert::Alarm) | Cause::Test)
    }

    fn rate(&self) -> Rate {
        if self.is_urgent() { URGENT_SUBJECT_RATE } else { SUBJECT_RATE }
    }
}

impl Queue {
    /// Returns the notification that has had to make room.
    fn push(&mut self, new: Notification) -> Option<Notification> {
        (self.is_dirty, self.due) = (true, i64::MIN);
        if new.kind == Cause::Test {
            self.retry = None;
        }
        let (waiting, subject) = (&mut self.stored.waiting, new.subject());
        let is_free = |it: &Notification| self.sending.as_ref() != Some(&it.id);
        // It moves to the end, so that "opened" and "closed" arrive in the order of their last occurrences.
        let same = waiting.extract_if(.., |it| is_free(it) && it.subject() == subject);
        let times = same.fold(1, |times, it| it.times.saturating_add(times));
        waiting.push(Notification { times, ..new });
        let least = waiting.iter().enumerate().rev().filter(|(_, it)| is_free(it)).max_by_key(|(_, it)| it.rank());
        let index = least.filter(|_| waiting.len() > QUEUE_MAX)?.0;
        self.stored.dropped += 1;
        Some(waiting.remove(index))
    }

    fn next(&mut self, now: i64) -> Option<Notification> {
        if now < self.due || self.sending.is_some() {
            return None;
        }
        let free = self.retry.max(CHANNEL_RATE.earliest(self.full_at));
        let time = |it: &Notification| free.max(it.rate().earliest(self.subjects.get(&it.subject()).copied()));
        let allowed = self.stored.waiting.iter().filter(|it| it.is_urgent() || !self.is_on_reserve);
        let first = allowed.map(|it| (time(it).unwrap_or(now).max(now), it));
        let first = first.min_by_key(|(time, it)| (*time, it.rank()));
        self.due = first.map_or(i64::MAX, |(time, _)| time);
        let (_, notification) = first.filter(|(time, _)| *time == now)?;
        self.sending = Some(notification.id.clone());
        Some(notification.clone())
    }

    fn remove(&mut self, id: &str, now: i64) {
        self.subjects.retain(|_, full_at| *full_at > now);
        for sent in self.stored.waiting.extract_if(.., |it| it.id == id) {
            let full_at = sent.rate().spend(self.subjects.get(&sent.subject()).copied(), now);
            self.subjects.insert(sent.subject(), full_at);
        }
        self.full_at = Some(CHANNEL_RATE.spend(self.full_at, now));
        (self.failures, self.retry, self.is_dirty) = (0, None, true);
    }
}

impl Channels {
    /// [`Self::update`] must follow.
    pub(super) fn load(states: &BTreeMap<String, String>, boot: u64) -> Self {
        let queues = states.iter().filter_map(|(key, json)| {
            let name = key.strip_prefix(STATE_PREFIX)?.to_owned();
            Some((name, Queue { stored: serde_json::from_str(json).ok()?, ..Queue::default() }))
        });
        Self { queues: queues.collect(), boot, ..Self::default() }
    }

    /// Follows a change of the settings. A corrected address gets what waits, at once.
    pub(super) fn update(&mut self, channels: &BTreeMap<String, Channel>, unsaved: &mut Unsaved) {
        for (name, _) in self.queues.extract_if(.., |name, _| !channels.contains_key(name)) {
            unsaved.remove_state(format!("{STATE_PREFIX}{name}"));
        }
        for (name, channel) in channels {
            let queue = self.queues.entry(name.clone()).or_default();
            if queue.channel != *channel {
                (queue.channel, queue.failures, queue.retry, queue.due) = (channel.clone(), 0, None, i64::MIN);
                queue.allowance = Allowance::of(channel, self.ntfy_daily_limit);
            }
        }
    }

    /// Sets the number of messages that each ntfy server takes in a day. 0 means any number.
    pub(crate) fn set_ntfy_daily_limit(&mut self, limit: Option<u32>) {
        self.ntfy_daily_limit = limit;
        for queue in self.queues.values_mut() {
            queue.allowance = Allowance::of(&queue.channel, limit);
        }
    }

    /// Finds the channels whose server has only its reserve left.
    fn review_quotas(&mut self, wall: i64) {
        let is_used_up = |allowance: &Allowance| {
            let at_server = self.queues.values().filter(|queue| queue.allowance.as_ref() == Some(allowance));
            let sent = at_server.map(|queue| queue.stored.daily_count.today(wall));
            sent.sum::<u32>() >= allowance.messages
        };
        let verdicts = Vec::from_iter(self.queues.values().map(|it| it.allowance.as_ref().is_some_and(is_used_up)));

        for (queue, is_on_reserve) in self.queues.values_mut().zip(verdicts) {
            if mem::replace(&mut queue.is_on_reserve, is_on_reserve) != is_on_reserve {
                queue.due = i64::MIN;
            }
        }
    }

    pub(crate) fn has_unsaved(&self) -> bool {
        self.queues.values().any(|queue| queue.is_dirty)
    }

    pub(super) fn save(&mut self, unsaved: &mut Unsaved) {
        for (name, queue) in &mut self.queues {
            if mem::take(&mut queue.is_dirty) {
                unsaved.set_state(format!("{STATE_PREFIX}{name}"), &queue.stored);
            }
        }
    }

    /// Queues a notification for the chosen channels. Returns whether any has taken it.
    pub(super) fn post(&mut self, notification: &Notification, is_chosen: impl Fn(&str, &Channel) -> bool) -> bool {
        self.last_id += 1;
        let (id, mut is_taken) = (format!("{:016x}-{}", self.boot, self.last_id), false);
        for (_, queue) in self.queues.iter_mut().filter(|(name, queue)| is_chosen(name, &queue.channel)) {
            let dropped = queue.push(Notification { id: id.clone(), ..notification.clone() });
            self.dropped += u64::from(dropped.is_some());
            is_taken |= dropped.is_none_or(|dropped| dropped.id != id);
        }
        is_taken
    }

    /// Notes that the channels which want an alert have had it. Returns those to which it is new.
    pub(super) fn tell(&mut self, concern: &Concern) -> Vec<String> {
        let wanting = self.queues.iter_mut().filter(|(_, queue)| queue.channel.wants(concern.0));
        wanting.filter_map(|(name, queue)| queue.stored.told.insert(concern.clone()).then(|| name.clone())).collect()
    }

    pub(super) fn forget(&mut self, is_over: impl Fn(&Concern) -> bool) {
        for queue in self.queues.values_mut() {
            queue.is_dirty |= queue.stored.told.extract_if(.., &is_over).count() > 0;
        }
    }

    /// Returns what to send now.
    pub(crate) fn poll(&mut self, now: Now) -> Vec<Delivery> {
        if self.queues.values().any(|queue| !queue.stored.waiting.is_empty()) {
            self.review_quotas(now.wall);
        }

        let next = |(name, queue): (&String, &mut Queue)| {
            let notification = queue.next(now.ticks)?;
            Some(Delivery { name: name.clone(), channel: queue.channel.clone(), notification })
        };
        self.queues.iter_mut().filter_map(next).collect()
    }

    /// Takes the result of a delivery. Returns the explanation of a failure.
    pub(crate) fn on_result(&mut self, sent: &Delivery, result: Result<(), Undelivered>, now: Now) -> Option<String> {
        let queue = self.queues.get_mut(&sent.name)?;
        let id = queue.sending.take_if(|id| *id == sent.notification.id)?;
        let error = match result {
            Ok(()) => {
                queue.remove(&id, now.ticks);
                queue.stored.delivered_at = Some(now.wall);
                queue.stored.daily_count.add(now.wall);
                None
            }
            Err(_) if queue.channel != sent.channel => return None,
            // A repeat would fail again, and hold up the others.
            Err(Undelivered::Status(status @ (413 | 422), _)) => {
                queue.remove(&id, now.ticks);
                (queue.stored.dropped, self.dropped) = (queue.stored.dropped + 1, self.dropped + 1);
                Some(format!("the server refused a notification with the status {status}, so it was dropped"))
            }
            Err(failure) => {
                let asked = if let Undelivered::Status(_, Some(pause)) = failure { pause } else { 0 };
                let pause = (BACKOFF[0] << queue.failures.min(16)).min(BACKOFF[1]).max(asked.min(RETRY_AFTER_MAX));
                (queue.failures, queue.retry) = (queue.failures.saturating_add(1), Some(now.ticks + pause));
                Some(failure.explain())
            }
        };
        queue.is_dirty |= mem::replace(&mut queue.stored.error, error.clone()) != error;
        error
    }

    pub(super) fn statuses(&self) -> BTreeMap<&str, ChannelStatus> {
        let status = |Queue { stored, is_on_reserve, .. }: &Queue| {
            let is_held_back = *is_on_reserve && stored.waiting.iter().any(|it| !it.is_urgent());
            ChannelStatus {
                queued: stored.waiting.len(),
                dropped: stored.dropped,
                delivered_at: stored.delivered_at,
                error: stored.error.clone().or_else(|| is_held_back.then(|| quota::RESERVED.to_owned())),
            }
        };
        self.queues.iter().map(|(name, queue)| (name.as_str(), status(queue))).collect()
    }
}

impl Undelivered {
    fn explain(self) -> String {
        let status = match self {
            Self::Status(status, _) => status,
            Self::NoResponse(reason) => return format!("cannot reach the server: {reason:.200}"),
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
