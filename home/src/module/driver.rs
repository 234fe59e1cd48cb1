//! The driver: the module's thread that owns the `House` and the database.
//!
//! It takes device messages, events of the provider's uplink and API requests from one queue. It commits their effects
//! first, and only then acknowledges messages and publishes commands.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use hearsay_home_core::house::{House, OutgoingMessage};
use hearsay_home_core::model;
use hearsay_home_core::model::Now;
use hearsay_home_core::model::command::{Command, CommandState, Order};
use hearsay_home_core::model::logbook::LogQuery;
use hearsay_home_core::model::rule::PointDescriptions;
use hearsay_home_core::model::settings::{Key, Settings};
use hearsay_home_core::model::status::Inquiry;
use tokio::sync::{Notify, broadcast, mpsc, oneshot, watch};
use tokio::time::{Instant, timeout_at};
use tracing::{info, warn};

use super::joined::ProviderSession;
use super::notify::Notifier;
use crate::client::printable;
use crate::clock;
use crate::limits::LimitCounters;
use crate::mqtt::{IncomingMessage, LinkEvent, RetainedMessage};
use crate::problem::Problem;
use crate::store::{Retention, Store};
use crate::uplink::dial;

/// The capacity of the driver's queue, and the maximum number of inputs handled between two checks of its timers.
pub(super) const QUEUE_CAPACITY: usize = 512;

/// Milliseconds for which changes may stay uncommitted if nobody waits for them.
const COMMIT_DELAY: i64 = 700;

/// The number of uncommitted readings that causes an immediate commit. It limits the delay of a command, which has to
/// wait until the readings before it are committed.
const UNCOMMITTED_READINGS_MAX: usize = 3000;

/// Milliseconds after the previous commit until which a command's commit waits during a flood of messages. A commit
/// costs as much as hundreds of readings, so commands and readings then share one.
const FLOOD_COMMIT_SPACING: i64 = 40;

/// The number of uncommitted readings from which messages count as a flood.
const FLOOD_READINGS_MIN: usize = 100;

/// The number of uncommitted bytes that causes an immediate commit.
const UNCOMMITTED_BYTES_MAX: usize = 1 << 20;

/// The number of uncommitted bytes beyond which messages with QoS 0 are dropped. It is reached only while the database
/// fails.
const BACKLOG_BYTES_MAX: usize = 16 << 20;

/// Milliseconds between checks for silent points, and between attempts to write to a failing database.
const TICK_INTERVAL: i64 = 1000;

/// The time for which a steady flow of messages is left to collect in the queue. Waking up for each message would cost
/// more than handling it.
const BATCH_DELAY: Duration = Duration::from_millis(25);

/// An input of the driver.
pub(crate) enum QueuedInput {
    /// An event from the link to the devices' MQTT broker.
    Link(LinkEvent),
    /// An event from the connection to the provider.
    Uplink(dial::UplinkEvent),
    /// A function to run on the driver's thread.
    Request(Box<dyn FnOnce(&mut Driver) + Send>),
    Stop,
}

impl From<LinkEvent> for QueuedInput {
    fn from(event: LinkEvent) -> Self {
        Self::Link(event)
    }
}

impl From<dial::UplinkEvent> for QueuedInput {
    fn from(event: dial::UplinkEvent) -> Self {
        Self::Uplink(event)
    }
}

/// Signals between the driver and the API, apart from requests and their responses.
#[derive(Clone)]
pub(crate) struct DriverSignals {
    pub(crate) settings: watch::Sender<Arc<Settings>>,
    /// A counter that changes whenever a device changes.
    pub(crate) revision: watch::Sender<u64>,
    /// Each new state of a command.
    pub(crate) commands: broadcast::Sender<Command>,
    /// Wakes the driver while it lets messages collect, because a request is in its queue.
    pub(super) request_queued: Arc<Notify>,
}

/// The state of the driver's thread.
pub(crate) struct Driver {
    pub(crate) house: House,
    pub(crate) store: Store,
    /// The number of MQTT messages received.
    pub(crate) messages_received: u64,
    /// The number of readings committed.
    pub(crate) readings_committed: u64,
    /// The state of the exchange with the provider, if the module has one.
    pub(super) provider_session: Option<ProviderSession>,
    pub(super) limits: LimitCounters,
    pub(super) notifier: Notifier,
    retention: Retention,
    signals: DriverSignals,
    /// The queue of messages to publish to devices, while the broker is connected.
    broker_link: Option<mpsc::UnboundedSender<OutgoingMessage>>,
    /// One channel for each message whose acknowledgement waits for the next commit.
    pending_acks: Vec<oneshot::Sender<()>>,
    /// The error of the last write, if it failed.
    write_error: Option<String>,
    /// The number of uncommitted command states that have already been sent to the event streams.
    commands_announced: usize,
    commit_due: Option<i64>,
    committed_at: i64,
    tick_due: i64,
    prune_due: i64,
}

impl Driver {
    pub(super) fn new(
        house: House,
        store: Store,
        retention: Retention,
        limits: LimitCounters,
        notifier: Notifier,
    ) -> Self {
        let signals = DriverSignals {
            settings: watch::Sender::new(Arc::clone(house.settings())),
            revision: watch::Sender::new(0),
            commands: broadcast::Sender::new(1024),
            request_queued: Arc::default(),
        };
        Self {
            house,
            store,
            messages_received: 0,
            readings_committed: 0,
            provider_session: None,
            retention,
            limits,
            notifier,
            signals,
            broker_link: None,
            pending_acks: Vec::new(),
            write_error: None,
            commands_announced: 0,
            commit_due: None,
            committed_at: 0,
            tick_due: 0,
            prune_due: 0,
        }
    }

    /// Sets up the state with which the module reports to a provider.
    pub(super) fn join_provider(&mut self) -> Result<(), Problem> {
        let session = ProviderSession::new(&self.house, &self.store);
        self.provider_session = Some(self.check_write(session)?);
        Ok(())
    }

    pub(super) fn signals(&self) -> DriverSignals {
        self.signals.clone()
    }

    /// Runs until [`QueuedInput::Stop`]. Fails if the last changes cannot be saved.
    pub(super) async fn run(mut self, mut inputs: mpsc::Receiver<QueuedInput>) -> Result<()> {
        let mut batch = Vec::new();
        let mut is_steady = false;
        loop {
            let due = Instant::now() + Duration::from_millis(self.advance(clock::now()).max(0) as u64);
            if is_steady && inputs.is_empty() {
                let _ = timeout_at(
                    due.min(Instant::now() + BATCH_DELAY),
                    self.signals.request_queued.notified(),
                )
                .await;
            }

            let start = Instant::now();
            let mut stop = timeout_at(due, inputs.recv_many(&mut batch, QUEUE_CAPACITY)).await == Ok(0);

            // The flow is steady if a small batch arrived promptly, and nobody waits for any input in it.
            let can_wait = |input: &QueuedInput| match input {
                QueuedInput::Link(LinkEvent::Message(message)) => message.commit_signal.is_none(),
                _ => false,
            };
            is_steady = start.elapsed() < BATCH_DELAY
                && (1..QUEUE_CAPACITY / 2).contains(&batch.len())
                && batch.iter().all(can_wait);

            for input in batch.drain(..) {
                match input {
                    QueuedInput::Link(event) => self.handle_broker_event(event),
                    QueuedInput::Uplink(event) => self.handle_uplink(event),
                    QueuedInput::Request(request) => request(&mut self),
                    QueuedInput::Stop => stop = true,
                }
            }

            if stop {
                self.house.set_connected(false);
                return self.commit().context("the last changes are lost");
            }
        }
    }

    fn handle_broker_event(&mut self, event: LinkEvent) {
        match event {
            LinkEvent::Message(message) => self.on_message(message),
            LinkEvent::Connected(link) => {
                self.broker_link = Some(link);
                self.house.set_connected(true);
            }
            // An external broker has finished sending its retained messages on a new connection.
            LinkEvent::Replayed => self.house.on_retained_replayed(clock::now()),
            LinkEvent::Disconnected => {
                self.broker_link = None;
                self.house.set_connected(false);
            }
            LinkEvent::Will { client, will } => self.house.unsaved_mut().set_will(client, will),
        }
    }

    fn on_message(
        &mut self,
        IncomingMessage {
            publish,
            is_fresh,
            arrival,
            retained,
            commit_signal,
        }: IncomingMessage,
    ) {
        self.messages_received += 1;
        if commit_signal.is_none()
            && self.write_error.is_some()
            && self.house.unsaved_mut().estimated_bytes() > BACKLOG_BYTES_MAX
        {
            return self.limits.count_exceeded_limit(
                "backlog",
                "dropped a message with QoS 0, because the database cannot write",
            );
        }

        if let Some(RetainedMessage { payload, properties }) = retained {
            self.store.set_properties(&publish.topic, properties);
            self.house
                .unsaved_mut()
                .add_retained(publish.topic.to_string(), payload);
        }

        self.house.receive(&publish.topic, &publish.payload, is_fresh, arrival);
        self.pending_acks.extend(commit_signal);
    }

    /// Does the work that is due: timers, commits, notifications, pruning and messages to the provider. Returns the
    /// milliseconds until more work is due.
    fn advance(&mut self, now: Now) -> i64 {
        self.house.advance(now);
        if now.ticks >= self.tick_due {
            self.tick(now);
        }

        let pending = self.house.unsaved_mut();
        let is_large =
            pending.readings.len() >= UNCOMMITTED_READINGS_MAX || pending.estimated_bytes() >= UNCOMMITTED_BYTES_MAX;
        if !pending.commands.is_empty() {
            let is_flood = pending.readings.len() >= FLOOD_READINGS_MIN;
            let spacing = if is_flood { FLOOD_COMMIT_SPACING } else { 0 };
            self.commit_due = Some(self.committed_at + spacing);
        }

        let is_urgent = is_large || !self.pending_acks.is_empty() || self.house.has_unsaved_notifications();
        if self.write_error.is_some() {
            // The next tick tries again.
            self.commit_due = None;
            self.house.on_save_failed(clock::now());
        } else if is_urgent || self.commit_due.is_some_and(|due| now.ticks >= due) {
            // A failure is recorded in `self.write_error`.
            let _ = self.commit();
        } else if self.house.has_unsaved() {
            self.commit_due.get_or_insert(now.ticks + COMMIT_DELAY);
        }

        if self.write_error.is_some() || self.house.unsaved_mut().commands.is_empty() {
            self.publish_changes();
        }

        // An alarm is sent even if the database cannot write.
        self.send_notifications(now);
        self.send_heartbeat(now);
        self.house
            .warnings
            .drain(..)
            .for_each(|warning| warn!("{}", printable(&warning)));

        if now.ticks >= self.prune_due {
            let pruned = self.store.prune(&mut self.retention, now);
            let has_more = self.check_write(pruned) == Ok(true);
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
        self.tick_due = now.ticks + TICK_INTERVAL;
        self.house.expire_points(now);

        for (limit, count) in self.house.exceeded_limits() {
            self.limits.set_total(
                limit,
                count,
                "a limit was exceeded: see `skipped` in /api/devices, and the guide",
            );
        }
        self.limits.set_total(
            "notification_dropped",
            self.house.channels.dropped,
            "dropped a notification: check the channels",
        );
        let (count, rule) = self.house.suppressed_triggers();
        self.limits.set_total(
            "rule_rate",
            count,
            format_args!("the rule {rule} did not run: it runs at most once a second"),
        );

        if self.write_error.is_some() {
            let probed = self.store.probe_write();
            if self.check_write(probed).is_ok() && self.commit().is_ok() {
                self.write_error = None;
                info!("the database can write again");
            }
            // The attempt may have taken as long as the interval, so the next tick is counted from its end.
            self.tick_due = clock::now().ticks + TICK_INTERVAL;
        }
    }

    /// Commits all changes, then sends the acknowledgements and publishes the commands that waited for them.
    pub(crate) fn commit(&mut self) -> Result<(), Problem> {
        self.commit_due = None;
        while self.house.has_unsaved() {
            let saved = self.store.save(self.house.collect_unsaved());
            let is_disk_low = self
                .check_write(saved)
                .inspect_err(|_| self.house.on_save_failed(clock::now()))?;
            if is_disk_low {
                self.limits
                    .count_exceeded_limit("disk", "the disk has under 100 MB free: deleting the oldest readings");
            }

            self.publish_changes();
            self.commands_announced = 0;
            self.readings_committed += self.house.on_saved(clock::now()).readings.len() as u64;
            self.publish_outbox();
        }

        self.committed_at = clock::now().ticks;
        for sender in self.pending_acks.drain(..) {
            let _ = sender.send(());
        }
        Ok(())
    }

    /// Publishes the house's queued messages to devices.
    fn publish_outbox(&mut self) {
        for outgoing in self.house.take_outbox() {
            if let Some(link) = &self.broker_link {
                let _ = link.send(outgoing);
            }
        }
    }

    /// Publishes the house's queued messages to devices, and notifies event streams and the provider of changes.
    fn publish_changes(&mut self) {
        self.publish_outbox();

        let commands = &self.house.unsaved_mut().commands;
        let first_new = std::mem::replace(&mut self.commands_announced, commands.len());
        for command in &commands[first_new..] {
            let _ = self.signals.commands.send(command.clone());
            if let Some(session) = &mut self.provider_session {
                session.report_command(command.clone());
            }
        }

        let revision = self.house.revision();
        self.signals
            .revision
            .send_if_modified(|old| std::mem::replace(old, revision) != revision);
    }

    /// Converts the result of a database write. An error is recorded, so that the database counts as failing.
    pub(super) fn check_write<T>(&mut self, result: rusqlite::Result<T>) -> Result<T, Problem> {
        result.map_err(|error| {
            let failure = self
                .write_error
                .insert(format!("the database cannot write: {error}. Check the module's disk"));
            self.limits.count_exceeded_limit("database", &failure);
            Problem::new(503, "database failure", failure)
        })
    }

    /// Fails while the database cannot write.
    pub(crate) fn require_writable(&self) -> Result<(), Problem> {
        self.write_error
            .as_ref()
            .map_or(Ok(()), |failure| Err(Problem::new(503, "database failure", failure)))
    }

    /// Fails unless a write succeeds now. It comes before a change that cannot be taken back if its commit fails.
    pub(super) fn prove_writable(&mut self) -> Result<(), Problem> {
        self.require_writable()?;
        let probed = self.store.probe_write();
        self.check_write(probed)
    }

    /// Returns the latest state of the command with `id`, whether or not that state is committed.
    pub(crate) fn find_command(&self, id: &str) -> Result<Option<Command>, Problem> {
        if let Some(command) = self.house.unsaved_command(id) {
            return Ok(Some(command.clone()));
        }

        let stored = self.store.command(id).map_err(read_failure)?;
        Ok(stored.map(|command| self.house.settings().complete_command(command)))
    }

    /// Handles an order. Returns the command, and whether this request created it.
    pub(crate) fn submit_order(&mut self, id: &str, order: Order, key: &Key) -> Result<(Command, bool), Problem> {
        self.require_writable()?;

        let stored = self.store.command(id).map_err(read_failure)?;
        let is_new = self
            .house
            .submit_order(id, order, key, stored.as_ref(), clock::now())
            .inspect_err(|error| {
                if *error == model::Error::TooManyCommands {
                    self.limits.count_exceeded_limit("open_commands", error);
                }
            })?;

        let committed = self.commit();
        let command = self
            .find_command(id)?
            .ok_or_else(|| read_failure(rusqlite::Error::QueryReturnedNoRows))?;
        // A command that could not be saved is refused. If only a later transaction failed, the command has been
        // published, and the error is not reported.
        if command.state == CommandState::Refused {
            committed?;
        }
        Ok((command, is_new))
    }

    /// Answers a request about the running home.
    pub(super) fn inquire(&mut self, inquiry: &Inquiry) -> Result<serde_json::Value, Problem> {
        match inquiry {
            Inquiry::Log { query } => self.read_log(query),
            Inquiry::Lift { name, duration } if *duration != 0 => self.lift_guard(name, inquiry),
            Inquiry::Resume { .. } => {
                self.prove_writable()?;
                self.apply_and_commit(inquiry)
            }
            // The end of a lift and an acknowledgement must take effect on a full disk too.
            Inquiry::Lift { .. } | Inquiry::Acknowledge { .. } => self.apply_and_commit(inquiry),
            _ => Ok(self.house.inquire(inquiry, clock::now())?),
        }
    }

    /// Carries out an inquiry that changes the home, and reports success only after the commit.
    fn apply_and_commit(&mut self, inquiry: &Inquiry) -> Result<serde_json::Value, Problem> {
        let answer = self.house.inquire(inquiry, clock::now())?;
        self.commit().map_err(|problem| Problem {
            detail: format!("the change is in effect, but a restart may undo it: {}", problem.detail),
            ..problem
        })?;
        Ok(answer)
    }

    /// Carries out the inquiry `lift`. If that cannot be saved, the guard applies.
    fn lift_guard(&mut self, name: &str, lift: &Inquiry) -> Result<serde_json::Value, Problem> {
        self.prove_writable()?;
        let status = self.house.inquire(lift, clock::now())?;

        if let Err(problem) = self.commit() {
            let end = Inquiry::Lift { name: name.to_owned(), duration: 0 };
            self.house.inquire(&end, clock::now())?;
            return Err(problem);
        }
        Ok(status)
    }

    fn read_log(&mut self, query: &LogQuery) -> Result<serde_json::Value, Problem> {
        // A caller who has seen a change expects its entry. If the commit fails, older entries can still be read.
        let _ = self.require_writable().and_then(|()| self.commit());
        let scope = self.house.log_scope(query);
        let page = self
            .store
            .log_page(scope.as_ref(), query.before.unwrap_or(i64::MAX), self.house.settings());
        Ok(serde_json::json!(page.map_err(read_failure)?))
    }

    /// Applies `change` to the settings, which take effect once they are committed. A module with a provider takes only
    /// a few kinds of change.
    pub(crate) fn edit_settings<T>(
        &mut self,
        change: impl FnOnce(&mut Settings, &dyn PointDescriptions) -> Result<T, model::Error>,
    ) -> Result<T, Problem> {
        if let Some(session) = &self.provider_session {
            return self.edit_beside_provider(session.local_edits.clone(), change);
        }

        let mut settings = Settings::clone(self.house.settings());
        let result = settings.edit(clock::now().wall, |settings| change(settings, &self.house))?;
        self.install_settings(settings)?;
        Ok(result)
    }

    /// Installs the key with `hash` as the key named `owner`, unless it is that already.
    pub(super) fn set_owner(&mut self, hash: String) -> Result<(), Problem> {
        if self.house.settings().owner_hash() == Some(&hash) {
            return Ok(());
        }

        let mut settings = Settings::clone(self.house.settings());
        settings.set_owner(hash);
        // This does not count as an edit, so the version is not set to the current time. A provider gets the key when
        // the two sides compare their settings.
        settings.version = settings.version.max(1);
        self.install_settings(settings)
    }

    /// Commits the settings, and then puts them into effect.
    pub(super) fn install_settings(&mut self, settings: Settings) -> Result<(), Problem> {
        let json = settings
            .to_json()
            .inspect_err(|error| self.limits.count_exceeded_limit("settings_size", error))?;
        let new_guests = settings.new_guests(self.house.settings());
        let retired = new_guests.iter().try_for_each(|name| self.store.retire_sender(name));
        let saved = retired.and_then(|()| self.store.save_settings(&json));
        self.check_write(saved)?;

        self.house.set_settings(settings, clock::now());
        self.signals.settings.send_replace(Arc::clone(self.house.settings()));
        Ok(())
    }
}

/// Returns the API's error for a failed read of the database.
pub(super) fn read_failure(error: impl std::fmt::Display) -> Problem {
    Problem::new(
        503,
        "database failure",
        format!("the database cannot be read: {error}. Check the module's disk"),
    )
}
