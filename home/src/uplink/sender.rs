//! Decides what a module sends to its provider, and when. It sends live messages with the changes of the home's state,
//! and batches of stored readings, on one MQTT topic each.
//!
//! This state machine does no IO and reads no clock. All times are milliseconds of a monotonic clock.
//!
//! At most one message per topic awaits its response, so nothing queues up between a module and the provider's
//! databases.

use std::collections::VecDeque;
use std::mem;

use hearsay_home_core::house::PointDifference;
use hearsay_home_core::model::command::Command;
use hearsay_home_core::model::point::{Description, PointSample, Value};
use hearsay_home_core::model::settings::SETTINGS_LEVEL;
use hearsay_home_core::model::settings::Settings;

use super::question::Answer;
use super::{BATCH_READINGS_MAX, BatchAck, DownMessage, LiveAck, LiveMessage, Reading, ReadingsBatch, encode};

/// The time after which a message without a response is sent again.
const RETRY_DELAY: i64 = 5000;

/// The longest time between two live messages.
pub(crate) const HEARTBEAT_INTERVAL: i64 = 10_000;

/// The shortest time between two live messages with changes, unless the changes include commands or answers.
const LIVE_INTERVAL: i64 = 250;

/// The shortest time between two full live messages, and between two batches while there is no backlog of readings.
const BULK_INTERVAL: i64 = 1000;

/// The time after which an idle module checks that the provider still has its readings, and after which it offers
/// refused settings again.
const RECHECK_INTERVAL: i64 = 60_000;

/// The minimum, initial and maximum *budget*: the size in bytes at which a message takes no further item. A message
/// that exceeds the budget by one item still fits the protocol's limit.
const BUDGET_MIN: usize = 4 << 10;
const BUDGET_INITIAL: usize = 64 << 10;
const BUDGET_MAX: usize = 240 << 10;

/// If the response to a batch takes this long, messages get smaller, so that a large message on a slow line does not
/// delay the result of a command.
const SLOW_RESPONSE_TIME: i64 = 2000;

/// The sender counts as stuck once it has repeated an unanswered batch this many times.
const STUCK_REPEATS: u32 = 6;

/// A time long before any other.
const NEVER: i64 = i64::MIN / 2;

/// One change that a live message reports.
pub(crate) enum LiveItem {
    /// The device and the id of a point that was removed.
    Removed(String, String),
    Described(Box<Description>),
    Value(PointSample),
    Command(Box<Command>),
    Answer(Answer),
}

impl From<PointDifference> for LiveItem {
    fn from(difference: PointDifference) -> Self {
        match difference {
            PointDifference::Removed(device, point) => Self::Removed(device, point),
            PointDifference::Described(description) => Self::Described(description),
            PointDifference::Value(sample) => Self::Value(sample),
        }
    }
}

/// The fields that every live message carries.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct ModuleStatus {
    /// The version of the module's settings.
    pub(crate) version: i64,
    /// True if the module is connected to its MQTT broker.
    pub(crate) connected: bool,
    /// True if the module's database accepts writes.
    pub(crate) writable: bool,
}

/// The sender's view of the home whose state and readings it reports.
pub(crate) trait UplinkSource {
    fn status(&self) -> ModuleStatus;

    fn settings(&self) -> Settings;

    /// Returns whether the pending changes include commands or answers.
    fn is_urgent(&self) -> bool;

    /// Returns the changes since the last call or, with `full`, the whole state. Each point and each command appears at
    /// most once.
    fn changes(&mut self, full: bool) -> Vec<LiveItem>;

    /// Returns how many readings follow the reading with the number `after`, or `None` if that is unknown.
    fn backlog(&self, after: i64) -> Option<i64>;

    /// Appends the readings that follow the batch's last reading, until the batch is full.
    fn fill(&mut self, batch: &mut BatchBuilder);
}

/// A batch of readings that is being filled.
pub(crate) struct BatchBuilder {
    message: ReadingsBatch,
    /// The bytes that are left of the budget.
    bytes_left: usize,
}

impl BatchBuilder {
    /// Returns the number of the last reading in the batch or, if it is empty, of the reading that it follows.
    pub(crate) fn last(&self) -> i64 {
        self.message.last
    }

    pub(crate) fn is_full(&self) -> bool {
        self.bytes_left == 0 || self.message.readings.len() == BATCH_READINGS_MAX
    }

    /// Adds the reading with the number `n`.
    pub(crate) fn push(&mut self, n: i64, reading: Reading) {
        let (device, point, _, value) = &reading;
        let text_bytes = if let Value::Text(text) = value { text.len() } else { 0 };
        // The 24 bytes are an allowance for the time, a number and the framing.
        self.bytes_left = self
            .bytes_left
            .saturating_sub(device.len() + point.len() + text_bytes + 24);
        self.message.last = n;
        self.message.readings.push(reading);
    }
}

/// A message for the provider.
#[derive(Debug, Clone)]
pub(crate) enum UpMessage {
    Live(Box<LiveMessage>),
    Readings(ReadingsBatch),
}

/// The sending state of a module's connection to its provider. It outlasts reconnections.
pub(crate) struct UplinkSender {
    /// An id that differs at each start of the module.
    boot: String,
    /// The current size, in bytes, at which a message is full.
    budget: usize,

    /// The sequence number of the last live message.
    sequence: i64,
    /// The sequence number of the last live message that changed the descriptions of points.
    catalog_sequence: i64,
    /// Changes that did not fit into the last message.
    queue: VecDeque<LiveItem>,
    /// The live message that awaits its response.
    unacked_live: Option<LiveMessage>,
    /// The status in the last live message.
    status: ModuleStatus,
    /// True if a full live message, with all points and values, is due.
    wants_full: bool,
    /// True if the module's settings should be offered, because the provider's are older.
    wants_settings: bool,
    /// The time at which a live message was last sent.
    live_sent_at: i64,
    /// The time at which the last full live message was composed.
    full_sent_at: i64,
    /// The time of the last offer of the settings.
    settings_offered_at: i64,
    /// The version of the settings in that offer.
    offered_version: i64,

    /// The id of the module's numbering of its readings.
    journal: String,
    /// The number of the last reading that the provider has stored.
    position: i64,
    /// The number of the last reading in the batch that awaits its response, if there is such a batch.
    unacked_last_reading: Option<i64>,
    /// How often the unanswered batch has been repeated.
    batch_repeats: u32,
    /// True if more readings may be waiting, so that the next batch follows without a pause.
    has_backlog: bool,
    /// The time at which a batch was last sent.
    batch_sent_at: i64,
    /// The time of the last check for new readings.
    readings_checked_at: i64,
}

impl UplinkSender {
    pub(crate) fn new(boot: String, journal: String, position: i64) -> Self {
        Self {
            boot,
            budget: BUDGET_INITIAL,
            sequence: 0,
            catalog_sequence: 0,
            queue: VecDeque::new(),
            unacked_live: None,
            status: ModuleStatus::default(),
            wants_full: true,
            wants_settings: false,
            live_sent_at: NEVER,
            full_sent_at: NEVER,
            settings_offered_at: NEVER,
            offered_version: 0,
            journal,
            position,
            unacked_last_reading: None,
            batch_repeats: 0,
            has_backlog: false,
            batch_sent_at: NEVER,
            readings_checked_at: NEVER,
        }
    }

    pub(crate) fn position(&self) -> i64 {
        self.position
    }

    /// Returns whether a batch has had no response for half a minute.
    pub(crate) fn is_stuck(&self) -> bool {
        self.unacked_last_reading.is_some() && self.batch_repeats >= STUCK_REPEATS
    }

    /// Records that a new connection is open. Messages on the previous connection may have been lost, so they are sent
    /// again at once.
    pub(crate) fn on_connected(&mut self) {
        self.live_sent_at = NEVER;
        self.batch_sent_at = NEVER;
        self.readings_checked_at = NEVER;
        self.unacked_last_reading = None;
        self.settings_offered_at = NEVER;
    }

    /// Makes the next poll send a live message, even if the last one has had no response.
    pub(crate) fn hurry_live(&mut self) {
        self.live_sent_at = NEVER;
    }

    /// Processes the acknowledgements in a message from the provider, and any request to resend everything.
    pub(crate) fn receive(&mut self, down: &DownMessage, now: i64) {
        // `seen` acknowledges a live message, and `stored` a batch of readings.
        if let Some(LiveAck { boot, n, version, .. }) = &down.seen
            && self
                .unacked_live
                .take_if(|live| (&live.boot, live.n) == (boot, *n))
                .is_some()
        {
            self.wants_settings = *version < self.status.version
                && (self.offered_version != self.status.version || now - self.settings_offered_at >= RECHECK_INTERVAL);
        }

        if down.resend && !self.unacked_live.as_ref().is_some_and(|live| live.full) {
            self.wants_full = true;
        }
        // A provider that has lost the home's state may lack readings too, so the next batch is sent even if it is
        // empty.
        if down.resend && self.unacked_last_reading.is_none() {
            self.batch_sent_at = NEVER;
        }

        if let Some(BatchAck { journal, after, last }) = &down.stored
            && (journal, *after) == (&self.journal, self.position)
            && let Some(sent) = self.unacked_last_reading.take()
        {
            // The position moves back if the provider lacks earlier readings, but never beyond what was sent.
            self.position = (*last).clamp(0, sent);
            self.has_backlog |= self.position < sent;
            self.adapt_budget(now - self.batch_sent_at);
        }
    }

    /// Halves the budget after a slow response, and doubles it after a fast one while there is a backlog.
    fn adapt_budget(&mut self, delay: i64) {
        if delay >= SLOW_RESPONSE_TIME {
            self.budget = (self.budget / 2).max(BUDGET_MIN);
        } else if self.has_backlog {
            self.budget = (self.budget * 2).min(BUDGET_MAX);
        }
    }

    /// Returns the messages to publish now. Call it after each input while connected, and when [`Self::next_poll_at`]
    /// says so.
    pub(crate) fn poll(&mut self, source: &mut impl UplinkSource, now: i64) -> Vec<UpMessage> {
        let live = self.poll_live(source, now).map(|live| UpMessage::Live(Box::new(live)));
        let batch = self.poll_batch(source, now).map(UpMessage::Readings);
        live.into_iter().chain(batch).collect()
    }

    /// Returns the time of the next poll, unless an input comes first.
    pub(crate) fn next_poll_at(&self, now: i64) -> i64 {
        let batch_due = if self.unacked_last_reading.is_some() {
            self.batch_sent_at + RETRY_DELAY
        } else {
            self.readings_checked_at + BULK_INTERVAL
        };
        let pause_ends = [self.live_sent_at + LIVE_INTERVAL, self.full_sent_at + BULK_INTERVAL]
            .into_iter()
            .filter(|&end| end > now);
        let live_due = self.live_sent_at
            + if self.unacked_live.is_some() {
                RETRY_DELAY
            } else {
                HEARTBEAT_INTERVAL
            };
        pause_ends.fold(batch_due.min(live_due), i64::min)
    }

    /// Returns the live message to send now, if any. In order of priority, that is a full message, the repeat of an
    /// unanswered message, an offer of the settings, or the latest changes or a heartbeat.
    fn poll_live(&mut self, source: &mut impl UplinkSource, now: i64) -> Option<LiveMessage> {
        let waited = now - self.live_sent_at;
        if self.wants_full && now - self.full_sent_at >= BULK_INTERVAL {
            self.queue = source.changes(true).into();
            self.wants_full = false;
            self.full_sent_at = now;
            self.unacked_live = Some(self.compose_live(true, None));
        } else if self.unacked_live.is_some() {
            if waited < RETRY_DELAY {
                return None;
            }
        } else if mem::take(&mut self.wants_settings) {
            let settings = source.settings();
            self.settings_offered_at = now;
            self.offered_version = settings.version;
            self.unacked_live = Some(self.compose_live(false, Some(settings)));
        } else {
            let may_send_changes = waited >= LIVE_INTERVAL || source.is_urgent();
            if self.queue.is_empty() && may_send_changes {
                self.queue = source.changes(false).into();
            }
            if self.queue.is_empty() && waited < HEARTBEAT_INTERVAL && source.status() == self.status {
                return None;
            }
            self.unacked_live = Some(self.compose_live(false, None));
        }

        self.live_sent_at = now;
        self.status = source.status();
        let ModuleStatus { version, connected, writable } = self.status;
        Some(LiveMessage {
            ticks: now,
            // The level says which kinds of settings this module understands.
            level: SETTINGS_LEVEL,
            program: Some(env!("CARGO_PKG_VERSION").to_owned()),
            backlog: source.backlog(self.position),
            version,
            connected,
            writable,
            ..self.unacked_live.clone()?
        })
    }

    /// Builds the next live message from as many queued changes as the budget allows. A message with settings takes no
    /// changes.
    fn compose_live(&mut self, full: bool, settings: Option<Settings>) -> LiveMessage {
        self.sequence += 1;
        let mut size = if settings.is_some() { self.budget } else { 0 };
        let mut live = LiveMessage {
            boot: self.boot.clone(),
            n: self.sequence,
            full,
            catalog: self.catalog_sequence,
            settings,
            ..LiveMessage::default()
        };

        while size < self.budget
            && let Some(item) = self.queue.pop_front()
        {
            size += match item {
                LiveItem::Removed(device, point) => push_and_measure(&mut live.removed, (device, point)),
                LiveItem::Described(description) => push_and_measure(&mut live.points, *description),
                LiveItem::Value(sample) => push_and_measure(&mut live.values, sample),
                LiveItem::Command(command) => push_and_measure(&mut live.commands, *command),
                LiveItem::Answer(answer) => push_and_measure(&mut live.answers, answer),
            };
        }

        if live.changes_points() {
            self.catalog_sequence = self.sequence;
        }
        live
    }

    /// Returns the batch of readings to send now, if any.
    fn poll_batch(&mut self, source: &mut impl UplinkSource, now: i64) -> Option<ReadingsBatch> {
        let waited = now - self.batch_sent_at;
        let is_retry = self.unacked_last_reading.is_some();
        let is_due = if is_retry {
            waited >= RETRY_DELAY
        } else {
            self.has_backlog || now - self.readings_checked_at >= BULK_INTERVAL
        };
        if !is_due {
            return None;
        }

        self.batch_repeats = if is_retry {
            self.batch_repeats.saturating_add(1)
        } else {
            0
        };
        if is_retry {
            self.adapt_budget(waited);
        }

        let mut batch = BatchBuilder {
            message: ReadingsBatch {
                journal: self.journal.clone(),
                after: self.position,
                last: self.position,
                readings: Vec::new(),
            },
            bytes_left: self.budget,
        };
        source.fill(&mut batch);
        self.readings_checked_at = now;
        self.has_backlog = batch.is_full();

        // An occasional empty batch checks that the provider still has the readings up to the position.
        if batch.message.readings.is_empty() && !is_retry && waited < RECHECK_INTERVAL {
            return None;
        }

        self.batch_sent_at = now;
        self.unacked_last_reading = Some(batch.last());
        Some(batch.message)
    }
}

/// Adds an item to a list, and returns the item's encoded size in bytes.
fn push_and_measure<T: serde::Serialize>(list: &mut Vec<T>, item: T) -> usize {
    let size = encode(&item).len();
    list.push(item);
    size
}
