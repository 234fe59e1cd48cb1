//! The module's side of the uplink. It has no IO and reads no clock: times are ticks.
//!
//! At most one message per topic awaits its response, so nothing queues up between a module and the databases.

use std::collections::VecDeque;
use std::mem;

use super::question::Answer;
use super::{BATCH_MAX, Down, Live, Reading, Readings, Sample, Seen, Stored, encode};
use crate::model::command::Command;
use crate::model::extended::LEVEL;
use crate::model::point::{Description, Value};
use crate::model::settings::Settings;

/// Time after which a message without a response is sent again.
const RETRY: i64 = 5000;

/// Longest time between two live messages.
pub(crate) const HEARTBEAT: i64 = 10_000;

/// Shortest time between two live messages without commands.
const LIVE_INTERVAL: i64 = 250;

/// Shortest time between two full messages, and between two batches without a backlog.
const INTERVAL: i64 = 1000;

/// Time after which an idle module checks that the provider still has its readings, and offers refused settings again.
const RECHECK: i64 = 60_000;

/// Bytes at which a message is full: at least, at first and at most. With one more item it still fits.
const BUDGETS: [usize; 3] = [4 << 10, 64 << 10, 240 << 10];

/// Time for the response to a batch beyond which messages get smaller. A slow line must not hold a command's result.
const SLOW: i64 = 2000;

/// A time long before any other.
const NEVER: i64 = i64::MIN / 2;

/// A change for a live message.
pub(crate) enum Item {
    Removed(String, String),
    Described(Box<Description>),
    Value(Sample),
    Command(Box<Command>),
    Answer(Answer),
}

/// The parts of a live message that each one has.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Status {
    pub(crate) version: i64,
    pub(crate) connected: bool,
    pub(crate) writable: bool,
}

/// The home that a sender reports.
pub(crate) trait Source {
    fn status(&self) -> Status;
    fn settings(&self) -> Settings;
    /// Returns whether the changes include commands or answers.
    fn is_urgent(&self) -> bool;
    /// Returns the changes since the last call, or everything. Each point and each command is in it at most once.
    fn changes(&mut self, full: bool) -> Vec<Item>;
    /// Returns how many readings follow the one with a number, if that is known.
    fn backlog(&self, after: i64) -> Option<i64>;
    /// Adds the readings that follow a batch to it, until it is full.
    fn fill(&mut self, batch: &mut Batch);
}

/// Readings that are being collected.
pub(crate) struct Batch {
    message: Readings,
    room: usize,
}

impl Batch {
    pub(crate) fn last(&self) -> i64 {
        self.message.last
    }

    pub(crate) fn is_full(&self) -> bool {
        self.room == 0 || self.message.readings.len() == BATCH_MAX
    }

    /// Adds the reading with the number `n`.
    pub(crate) fn push(&mut self, n: i64, reading: Reading) {
        let text = if let Value::Text(text) = &reading.3 { text.len() } else { 0 };
        self.room = self.room.saturating_sub(reading.0.len() + reading.1.len() + text + 24);
        self.message.last = n;
        self.message.readings.push(reading);
    }
}

/// A message for the provider.
#[derive(Debug, Clone)]
pub(crate) enum Up {
    Live(Box<Live>),
    Readings(Readings),
}

/// The state of an uplink.
pub(crate) struct Sender {
    boot: String,
    budget: usize,

    n: i64,
    catalog: i64,
    /// Changes that did not fit into the last message.
    queue: VecDeque<Item>,
    /// The live message that awaits its response.
    unseen: Option<Live>,
    status: Status,
    wants_full: bool,
    wants_settings: bool,
    live_sent: i64,
    full_sent: i64,
    /// Time and version of the settings that were last offered.
    settings_sent: (i64, i64),

    journal: String,
    /// Number of the last reading that the provider has.
    position: i64,
    /// Number of the last reading in the batch that awaits its response.
    unstored: Option<i64>,
    /// Repeats of that batch.
    repeats: u32,
    has_backlog: bool,
    batch_sent: i64,
    /// Time of the last search for new readings.
    searched: i64,
}

impl Sender {
    pub(crate) fn new(boot: String, journal: String, position: i64) -> Self {
        Self {
            boot,
            budget: BUDGETS[1],
            n: 0,
            catalog: 0,
            queue: VecDeque::new(),
            unseen: None,
            status: Status::default(),
            wants_full: true,
            wants_settings: false,
            live_sent: NEVER,
            full_sent: NEVER,
            settings_sent: (NEVER, 0),
            journal,
            position,
            unstored: None,
            repeats: 0,
            has_backlog: false,
            batch_sent: NEVER,
            searched: NEVER,
        }
    }

    pub(crate) fn position(&self) -> i64 {
        self.position
    }

    /// Returns whether a batch has had no response for half a minute.
    pub(crate) fn is_stuck(&self) -> bool {
        self.unstored.is_some() && self.repeats >= 6
    }

    /// Notes a new connection. The messages of the last one may be lost.
    pub(crate) fn connected(&mut self) {
        (self.live_sent, self.batch_sent, self.searched, self.unstored) = (NEVER, NEVER, NEVER, None);
        self.settings_sent.0 = NEVER;
    }

    /// Takes the responses in a message.
    pub(crate) fn receive(&mut self, down: &Down, now: i64) {
        if let Some(Seen { boot, n, version, .. }) = &down.seen
            && self.unseen.take_if(|live| (&live.boot, live.n) == (boot, *n)).is_some()
        {
            let (at, offered) = self.settings_sent;
            self.wants_settings =
                *version < self.status.version && (offered != self.status.version || now - at >= RECHECK);
        }
        if down.resend && !self.unseen.as_ref().is_some_and(|live| live.full) {
            self.wants_full = true;
        }
        // The provider may lack readings too.
        if down.resend && self.unstored.is_none() {
            self.batch_sent = NEVER;
        }
        if let Some(Stored { journal, after, last }) = &down.stored
            && (journal, *after) == (&self.journal, self.position)
            && let Some(sent) = self.unstored.take()
        {
            self.position = (*last).clamp(0, sent);
            self.has_backlog |= self.position < sent;
            self.adapt(now - self.batch_sent);
        }
    }

    fn adapt(&mut self, delay: i64) {
        let [least, _, most] = BUDGETS;
        if delay >= SLOW {
            self.budget = (self.budget / 2).max(least);
        } else if self.has_backlog {
            self.budget = (self.budget * 2).min(most);
        }
    }

    /// Returns the messages to publish now. Call it after each input while connected, and when [`Self::due`] says so.
    pub(crate) fn poll(&mut self, source: &mut impl Source, now: i64) -> Vec<Up> {
        let live = self.live(source, now).map(|live| Up::Live(Box::new(live)));
        live.into_iter().chain(self.batch(source, now).map(Up::Readings)).collect()
    }

    /// Returns the time of the next poll, unless an input comes first.
    pub(crate) fn due(&self, now: i64) -> i64 {
        let batch = if self.unstored.is_some() { self.batch_sent + RETRY } else { self.searched + INTERVAL };
        let paused = [self.live_sent + LIVE_INTERVAL, self.full_sent + INTERVAL].into_iter().filter(|&end| end > now);
        let live = self.live_sent + if self.unseen.is_some() { RETRY } else { HEARTBEAT };
        paused.fold(batch.min(live), i64::min)
    }

    fn live(&mut self, source: &mut impl Source, now: i64) -> Option<Live> {
        let waited = now - self.live_sent;
        if self.wants_full && now - self.full_sent >= INTERVAL {
            (self.queue, self.wants_full, self.full_sent) = (source.changes(true).into(), false, now);
            self.unseen = Some(self.compose(true, None));
        } else if self.unseen.is_some() {
            if waited < RETRY {
                return None;
            }
        } else if mem::take(&mut self.wants_settings) {
            let settings = source.settings();
            self.settings_sent = (now, settings.version);
            self.unseen = Some(self.compose(false, Some(settings)));
        } else {
            let is_free = waited >= LIVE_INTERVAL || source.is_urgent();
            if self.queue.is_empty() && is_free {
                self.queue = source.changes(false).into();
            }
            if self.queue.is_empty() && waited < HEARTBEAT && source.status() == self.status {
                return None;
            }
            self.unseen = Some(self.compose(false, None));
        }
        (self.live_sent, self.status) = (now, source.status());
        let Status { version, connected, writable } = self.status;
        let (program, backlog) = (Some(env!("CARGO_PKG_VERSION").to_owned()), source.backlog(self.position));
        Some(Live { ticks: now, level: LEVEL, program, backlog, version, connected, writable, ..self.unseen.clone()? })
    }

    /// Returns the next message. Settings fill one alone.
    fn compose(&mut self, full: bool, settings: Option<Settings>) -> Live {
        self.n += 1;
        let mut size = if settings.is_some() { self.budget } else { 0 };
        let mut live =
            Live { boot: self.boot.clone(), n: self.n, full, catalog: self.catalog, settings, ..Live::default() };
        while size < self.budget
            && let Some(item) = self.queue.pop_front()
        {
            size += match item {
                Item::Removed(device, point) => add(&mut live.removed, (device, point)),
                Item::Described(description) => add(&mut live.points, *description),
                Item::Value(sample) => add(&mut live.values, sample),
                Item::Command(command) => add(&mut live.commands, *command),
                Item::Answer(answer) => add(&mut live.answers, answer),
            };
        }
        if live.changes_points() {
            self.catalog = self.n;
        }
        live
    }

    fn batch(&mut self, source: &mut impl Source, now: i64) -> Option<Readings> {
        let waited = now - self.batch_sent;
        let is_retry = self.unstored.is_some();
        if if is_retry { waited < RETRY } else { !self.has_backlog && now - self.searched < INTERVAL } {
            return None;
        }
        self.repeats = if is_retry { self.repeats.saturating_add(1) } else { 0 };
        if is_retry {
            self.adapt(waited);
        }
        let (journal, after) = (self.journal.clone(), self.position);
        let mut batch =
            Batch { message: Readings { journal, after, last: after, readings: Vec::new() }, room: self.budget };
        source.fill(&mut batch);
        (self.searched, self.has_backlog) = (now, batch.is_full());
        if batch.message.readings.is_empty() && !is_retry && waited < RECHECK {
            return None;
        }
        (self.batch_sent, self.unstored) = (now, Some(batch.last()));
        Some(batch.message)
    }
}

/// Adds an item to a list, and returns its size.
fn add<T: serde::Serialize>(list: &mut Vec<T>, item: T) -> usize {
    let size = encode(&item).len();
    list.push(item);
    size
}
