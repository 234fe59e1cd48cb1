//! The driver: the module's thread that owns the `House` (the state of devices, commands and rules) and the database.
//!
//! It takes device messages, events of the provider's uplink and API requests from one queue. It commits their effects
//! first, and only then acknowledges messages and publishes commands. Its timers use *ticks*, which are milliseconds on
//! a clock that never steps.

use std::sync::Arc;
use std::time::Duration;

use home_core::house::{House, Outgoing};
use home_core::model;
use home_core::model::Now;
use home_core::model::command::{Command, Order, State};
use home_core::model::rule::Points;
use home_core::model::settings::{Key, Settings};
use tokio::sync::{Notify, broadcast, mpsc, oneshot, watch};
use tokio::time::{Instant, timeout_at};
use tracing::{info, warn};

use super::joined::Joined;
use super::notify::Notifier;
use crate::client::printable;
use crate::clock;
use crate::error::Error;
use crate::limits::Limits;
use crate::mqtt::{Event, Kept, Message};
use crate::problem::Problem;
use crate::store::{Retention, Store};
use crate::uplink::dial;

/// The capacity of the driver's queue, and the maximum number of inputs handled between two checks of its timers.
pub(super) const QUEUE: usize = 512;

/// Milliseconds for which changes may stay uncommitted if nobody waits for them.
const COMMIT_DELAY: i64 = 700;

/// The number of uncommitted readings that causes an immediate commit. It limits the delay of a command, which has to
/// wait until the readings before it are committed.
const COMMIT_READINGS: usize = 3000;

/// Milliseconds after the previous commit until which a command's commit waits during a flood of messages. A commit
/// costs as much as hundreds of readings, so commands and readings then share one.
const FLOOD_COMMIT_SPACING: i64 = 40;

/// The number of uncommitted readings from which messages count as a flood.
const FLOOD_READINGS_MIN: usize = 100;

/// The number of uncommitted bytes that causes an immediate commit.
const COMMIT_SIZE: usize = 1 << 20;

/// The number of uncommitted bytes beyond which messages with QoS 0 are dropped. It is reached only while the database
/// fails.
const BACKLOG_MAX: usize = 16 << 20;

/// Milliseconds between checks for silent points, and between attempts to write to a failing database.
const TICK: i64 = 1000;

/// The time for which a steady flow of messages is left to collect in the queue. Waking up for each message would cost
/// more than handling it.
const GATHER: Duration = Duration::from_millis(25);

/// An input of the driver.
pub(crate) enum Input {
    /// An event from the link to the devices' MQTT broker.
    Link(Event),
    /// An event from the connection to the provider.
    Uplink(dial::Event),
    /// A function to run on the driver's thread.
    Request(Box<dyn FnOnce(&mut Driver) + Send>),
    Stop,
}

impl From<Event> for Input {
    fn from(event: Event) -> Self {
        Self::Link(event)
    }
}

impl From<dial::Event> for Input {
    fn from(event: dial::Event) -> Self {
        Self::Uplink(event)
    }
}

/// Signals between the driver and the API, apart from requests and their responses.
#[derive(Clone)]
pub(crate) struct Notices {
    pub(crate) settings: watch::Sender<Arc<Settings>>,
    /// A counter that changes whenever a device changes.
    pub(crate) revision: watch::Sender<u64>,
    /// Each new state of a command.
    pub(crate) commands: broadcast::Sender<Command>,
    /// Wakes the driver while it lets messages collect, because a request is in its queue.
    pub(super) request: Arc<Notify>,
}

/// The state of the driver's thread.
pub(crate) struct Driver {
    pub(crate) house: House,
    pub(crate) store: Store,
    /// The number of MQTT messages received.
    pub(crate) messages: u64,
    /// The number of readings committed.
    pub(crate) readings: u64,
    /// The state of the exchange with the provider, if the module has one.
    pub(super) joined: Option<Joined>,
    pub(super) limits: Limits,
    pub(super) notifier: Notifier,
    retention: Retention,
    notices: Notices,
    /// The queue of messages to publish to devices, while the broker is connected.
    link: Option<mpsc::UnboundedSender<Outgoing>>,
    /// One channel for each message whose acknowledgement waits for the next commit.
    waiting: Vec<oneshot::Sender<()>>,
    /// The error of the last write, if it failed.
    failure: Option<String>,
    /// The number of uncommitted command states that have already been sent to the event streams.
    announced: usize,
    commit_due: Option<i64>,
    committed_at: i64,
    tick_due: i64,
    prune_due: i64,
}

impl Driver {
    pub(super) fn new(house: House, store: Store, retention: Retention, limits: Limits, notifier: Notifier) -> Self {
        let notices = Notices {
            settings: watch::Sender::new(Arc::clone(house.settings())),
            revision: watch::Sender::new(0),
            commands: broadcast::Sender::new(1024),
            request: Arc::default(),
        };
        Self {
            house,
            store,
            messages: 0,
            readings: 0,
            joined: None,
            retention,
            limits,
            notifier,
            notices,
            link: None,
            waiting: Vec::new(),
            failure: None,
            announced: 0,
            commit_due: None,
            committed_at: 0,
            tick_due: 0,
            prune_due: 0,
        }
    }

    /// Sets up the state with which the module reports to a provider.
    pub(super) fn join(&mut self) -> Result<(), Problem> {
        let joined = Joined::new(&self.house, &self.store);
        self.joined = Some(self.check(joined)?);
        Ok(())
    }

    pub(super) fn notices(&self) -> Notices {
        self.notices.clone()
    }

    /// Runs until [`Input::Stop`]. Fails if the last changes cannot be saved.
    pub(super) async fn run(mut self, mut inputs: mpsc::Receiver<Input>) -> Result<(), Error> {
        let mut batch = Vec::new();
        let mut is_steady = false;
        loop {
            let due = Instant::now() + Duration::from_millis(self.advance(clock::now()).max(0) as u64);
            if is_steady && inputs.is_empty() {
                let _ = timeout_at(due.min(Instant::now() + GATHER), self.notices.request.notified()).await;
            }

            let start = Instant::now();
            let mut stop = timeout_at(due, inputs.recv_many(&mut batch, QUEUE)).await == Ok(0);

            // The flow is steady if a small batch arrived promptly, and nobody waits for any input in it.
            let can_wait =
                |input: &Input| matches!(input, Input::Link(Event::Message(message)) if message.committed.is_none());
            is_steady = start.elapsed() < GATHER && (1..QUEUE / 2).contains(&batch.len()) && batch.iter().all(can_wait);

            for input in batch.drain(..) {
                match input {
                    Input::Link(event) => self.handle(event),
                    Input::Uplink(event) => self.handle_uplink(event),
                    Input::Request(request) => request(&mut self),
                    Input::Stop => stop = true,
                }
            }

            if stop {
                self.house.set_connected(false);
                return self
                    .commit()
                    .map_err(|problem| Error(format!("the last changes are lost: {}", problem.detail)));
            }
        }
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::Message(message) => self.receive(message),
            Event::Connected(link) => {
                self.link = Some(link);
                self.house.set_connected(true);
            }
            Event::Replayed => self.house.replayed(clock::now()),
            Event::Disconnected => {
                self.link = None;
                self.house.set_connected(false);
            }
            Event::Will { client, will } => self.house.pending().set_will(client, will),
        }
    }

    fn receive(&mut self, Message { publish, fresh, arrival, retained, committed }: Message) {
        self.messages += 1;
        if committed.is_none() && self.failure.is_some() && self.house.pending().size() > BACKLOG_MAX {
            return self.limits.exceed(
                "backlog",
                "dropped a message with QoS 0, because the database cannot write",
            );
        }

        if let Some(Kept { payload, properties }) = retained {
            self.store.set_properties(&publish.topic, properties);
            self.house.pending().retain(publish.topic.to_string(), payload);
        }

        self.house.receive(&publish.topic, &publish.payload, fresh, arrival);
        self.waiting.extend(committed);
    }

    /// Does the work that is due: timers, commits, notifications, pruning and messages to the provider. Returns the
    /// milliseconds until more work is due.
    fn advance(&mut self, now: Now) -> i64 {
        self.house.advance(now);
        if now.ticks >= self.tick_due {
            self.tick(now);
        }

        let pending = self.house.pending();
        let is_large = pending.readings.len() >= COMMIT_READINGS || pending.size() >= COMMIT_SIZE;
        if !pending.commands.is_empty() {
            let is_flood = pending.readings.len() >= FLOOD_READINGS_MIN;
            let spacing = if is_flood { FLOOD_COMMIT_SPACING } else { 0 };
            self.commit_due = Some(self.committed_at + spacing);
        }

        let is_urgent = is_large || !self.waiting.is_empty() || self.house.channels.has_unsaved();
        if self.failure.is_some() {
            // The next tick tries again.
            self.commit_due = None;
            self.house.not_saved();
        } else if is_urgent || self.commit_due.is_some_and(|due| now.ticks >= due) {
            // A failure is recorded in `self.write_error`.
            let _ = self.commit();
        } else if self.house.has_unsaved() {
            self.commit_due.get_or_insert(now.ticks + COMMIT_DELAY);
        }

        if self.failure.is_some() || self.house.pending().commands.is_empty() {
            self.announce();
        }

        // An alarm is sent even if the database cannot write.
        self.send_notifications(now);
        self.house
            .warnings
            .drain(..)
            .for_each(|warning| warn!("{}", printable(&warning)));

        if now.ticks >= self.prune_due {
            let pruned = self.store.prune(&mut self.retention, now);
            let has_more = self.check(pruned) == Ok(true);
            // A pause between batches leaves time for messages.
            let pause = if has_more { 50 } else { self.retention.interval() };
            self.prune_due = now.ticks + pause;
        }

        let now = clock::now();
        let due = self
            .tick_due
            .min(self.prune_due)
            .min(self.commit_due.unwrap_or(i64::MAX))
            .min(self.poll_uplink(now));
        (due - now.ticks).min(self.house.next_deadline(now))
    }

    /// Does the periodic work: expires silent points, updates the counters of limits, and retries a failing database.
    fn tick(&mut self, now: Now) {
        self.tick_due = now.ticks + TICK;
        self.house.expire_points(now);

        for (limit, count) in self.house.exceeded() {
            self.limits.set(
                limit,
                count,
                "a limit was exceeded: see `skipped` in /api/devices, and the guide",
            );
        }
        self.limits.set(
            "notification_dropped",
            self.house.channels.dropped,
            "dropped a notification: check the channels",
        );
        let (count, rule) = self.house.suppressed();
        self.limits.set(
            "rule_rate",
            count,
            format_args!("the rule {rule} did not run: it runs at most once a second"),
        );

        if self.failure.is_some() {
            let probed = self.store.probe();
            if self.check(probed).is_ok() && self.commit().is_ok() {
                self.failure = None;
                info!("the database can write again");
            }
            // The attempt may have taken as long as the interval, so the next tick is counted from its end.
            self.tick_due = clock::now().ticks + TICK;
        }
    }

    /// Commits all changes, then sends the acknowledgements and publishes the commands that waited for them.
    pub(crate) fn commit(&mut self) -> Result<(), Problem> {
        self.commit_due = None;
        while self.house.has_unsaved() {
            let saved = self.store.save(self.house.unsaved());
            let is_disk_low = self.check(saved).inspect_err(|_| self.house.not_saved())?;
            if is_disk_low {
                self.limits
                    .exceed("disk", "the disk has under 100 MB free: deleting the oldest readings");
            }

            self.announce();
            self.announced = 0;
            self.readings += self.house.saved(clock::now()).readings.len() as u64;
            self.announce();
        }

        self.committed_at = clock::now().ticks;
        for sender in self.waiting.drain(..) {
            let _ = sender.send(());
        }
        Ok(())
    }

    /// Publishes the house's queued messages to devices, and notifies event streams and the provider of changes.
    fn announce(&mut self) {
        for outgoing in self.house.take_outbox() {
            if let Some(link) = &self.link {
                let _ = link.send(outgoing);
            }
        }

        let commands = &self.house.pending().commands;
        let first_new = std::mem::replace(&mut self.announced, commands.len());
        for command in &commands[first_new..] {
            let _ = self.notices.commands.send(command.clone());
            if let Some(joined) = &mut self.joined {
                joined.report(command.clone());
            }
        }

        let revision = self.house.revision();
        self.notices
            .revision
            .send_if_modified(|old| std::mem::replace(old, revision) != revision);
    }

    /// Converts the result of a database write. An error is recorded, so that the database counts as failing.
    fn check<T>(&mut self, result: rusqlite::Result<T>) -> Result<T, Problem> {
        result.map_err(|error| {
            let failure = self
                .failure
                .insert(format!("the database cannot write: {error}. Check the module's disk"));
            self.limits.exceed("database", &failure);
            Problem::new(503, "database failure", failure)
        })
    }

    /// Fails while the database cannot write.
    pub(crate) fn writable(&self) -> Result<(), Problem> {
        self.failure
            .as_ref()
            .map_or(Ok(()), |failure| Err(Problem::new(503, "database failure", failure)))
    }

    /// Returns the latest state of the command with `id`, whether or not that state is committed.
    pub(crate) fn command(&self, id: &str) -> Result<Option<Command>, Problem> {
        if let Some(command) = self.house.unsaved_command(id) {
            return Ok(Some(command.clone()));
        }

        let stored = self.store.command(id).map_err(unreadable)?;
        Ok(stored.map(|command| self.house.settings().timed(command)))
    }

    /// Handles a request for a command (an *order*). Returns the command, and whether this request created it.
    pub(crate) fn order(&mut self, id: &str, order: Order, key: &Key) -> Result<(Command, bool), Problem> {
        self.writable()?;

        let stored = self.store.command(id).map_err(unreadable)?;
        let is_new = self
            .house
            .order(id, order, key, stored.as_ref(), clock::now())
            .inspect_err(|error| {
                if *error == model::Error::TooManyCommands {
                    self.limits.exceed("open_commands", error);
                }
            })?;

        let committed = self.commit();
        let command = self
            .command(id)?
            .ok_or_else(|| unreadable(rusqlite::Error::QueryReturnedNoRows))?;
        // A command that could not be saved is refused. If only a later transaction failed, the command has been
        // published, and the error is not reported.
        if command.state == State::Refused {
            committed?;
        }
        Ok((command, is_new))
    }

    /// Applies `change` to the settings, which take effect once they are committed. Fails if the module has a provider,
    /// because settings are then edited there.
    pub(crate) fn configure<T>(
        &mut self,
        change: impl FnOnce(&mut Settings, &dyn Points) -> Result<T, model::Error>,
    ) -> Result<T, Problem> {
        if let Some(joined) = &self.joined {
            let detail = "this home has a provider: change names, rooms, rules and keys there, with the same key";
            let upgrade_hint = joined
                .outdated()
                .map(|side| format!("; {}", model::Error::OlderRelease { side }))
                .unwrap_or_default();
            return Err(Problem::new(
                409,
                "managed by the provider",
                format!("{detail}{upgrade_hint}"),
            ));
        }

        let mut settings = Settings::clone(self.house.settings());
        let result = settings.edit(clock::now().wall, |settings| change(settings, &self.house))?;
        self.install(settings)?;
        Ok(result)
    }

    /// Installs the key with `hash` as the key named `owner`, unless it is that already.
    pub(super) fn set_owner(&mut self, hash: String) -> Result<(), Problem> {
        if self.house.settings().owner() == Some(&hash) {
            return Ok(());
        }

        let mut settings = Settings::clone(self.house.settings());
        settings.set_owner(hash);
        // This does not count as an edit, so the version is not set to the current time. A provider gets the key when
        // the two sides compare their settings.
        settings.version = settings.version.max(1);
        self.install(settings)
    }

    /// Commits the settings, and then puts them into effect.
    pub(super) fn install(&mut self, settings: Settings) -> Result<(), Problem> {
        let json = settings
            .json()
            .inspect_err(|error| self.limits.exceed("settings_size", error))?;
        let saved = self.store.save_settings(&json);
        self.check(saved)?;

        self.house.set_settings(settings, clock::now());
        self.notices.settings.send_replace(Arc::clone(self.house.settings()));
        Ok(())
    }
}

/// Returns the API's error for a failed read of the database.
pub(super) fn unreadable(error: impl std::fmt::Display) -> Problem {
    Problem::new(
        503,
        "database failure",
        format!("the database cannot be read: {error}. Check the module's disk"),
    )
}
