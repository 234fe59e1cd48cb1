//! The collector, the provider's role that receives the MQTT messages of modules.
//!
//! It saves batches of readings in the history store, and passes live messages to the other roles over the bus.

pub(super) mod embedded;
pub(super) mod external;
mod recent;
mod suspension;

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::fmt::Display;
use std::mem;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use hearsay_home_core::model::settings::SETTINGS_LEVEL;
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::time::sleep;

use super::activity::ActivityTally;
use super::bus::Subject;
use super::catalog::MessagePosition;
use super::context::ProviderContext;
use super::database::Home;
use super::shares::{self, FairShareOptions, Quotas};
use crate::clock;
use crate::problem::Problem;
use crate::uplink::{
    DownMessage, LiveAck, LiveMessage, READING_TIME_MAX, ReadingsBatch, UplinkTopic, check_level, decode, encode,
};

/// An instruction for the task that owns an MQTT connection.
pub(super) enum ConnectionAction {
    /// Publishes a message to the module of the named home.
    Send(String, Bytes),
    /// Publishes a message from the bus, after checking that the module's login is still valid.
    Forward(Bytes),
    Close,
}

/// A message from a module that is to be handled.
struct ModuleMessage {
    payload: Bytes,
    /// The hash of the password that the module used, or `None` if an existing broker has checked its login.
    password_hash: Option<Arc<str>>,
    /// The queue of the connection that gets the response.
    outbox: mpsc::Sender<ConnectionAction>,
}

pub(super) struct Collector {
    context: Arc<ProviderContext>,
    quotas: Quotas,
    /// The homes and topics that have a message in progress, each with the latest message that waits behind it. Earlier
    /// waiting messages are dropped, since a module repeats lost ones.
    in_progress: Mutex<HashMap<(String, UplinkTopic), Option<ModuleMessage>>>,
}

impl Collector {
    pub(super) fn new(context: Arc<ProviderContext>, shares: FairShareOptions) -> Arc<Self> {
        Arc::new(Self {
            quotas: Quotas::new(shares, context.limits.clone()),
            context,
            in_progress: Mutex::default(),
        })
    }

    /// Starts handling a message, or makes it wait if the home has one in progress on the same topic.
    fn receive(self: &Arc<Self>, home: &str, topic: UplinkTopic, message: ModuleMessage) {
        self.context.totals.messages.fetch_add(1, Ordering::Relaxed);
        match self.in_progress.lock().entry((home.to_owned(), topic)) {
            Entry::Occupied(mut waiting) => drop(waiting.insert(Some(message))),
            Entry::Vacant(free) => {
                tokio::spawn(Arc::clone(self).process_messages(free.key().clone(), message));
                free.insert(None);
            }
        }
    }

    /// Handles `message`, and then each message that waits on the same home and topic.
    async fn process_messages(self: Arc<Self>, key: (String, UplinkTopic), mut message: ModuleMessage) {
        let (home, topic) = &key;
        loop {
            let action = match self.respond(home, *topic, &message).await {
                Ok(Some(down)) => ConnectionAction::Send(home.clone(), encode(&down)),
                Ok(None) if message.password_hash.is_some() => ConnectionAction::Close,
                Ok(None) => ConnectionAction::Send(
                    home.clone(),
                    encode(&DownMessage::error("it has no such home".to_owned())),
                ),
                Err(problem) => ConnectionAction::Send(home.clone(), encode(&DownMessage::error(problem.detail))),
            };
            // If the response is lost, the module repeats its message.
            let _ = message.outbox.try_send(action);

            let mut in_progress = self.in_progress.lock();
            let Some(next) = in_progress.get_mut(&key).and_then(Option::take) else {
                in_progress.remove(&key);
                return;
            };
            message = next;
        }
    }

    /// Returns the named home, or `None` if it does not exist, is being deleted, or has a password hash other than
    /// `password_hash`.
    async fn valid_home(&self, name: &str, password_hash: Option<&str>) -> Result<Option<Home>, Problem> {
        // A home that is being deleted has an empty hash.
        let is_valid = |hash: &str| !hash.is_empty() && password_hash.is_none_or(|password_hash| password_hash == hash);
        let home = self.context.database.home(name).await?;
        Ok(home.filter(|home| is_valid(&home.password_hash)))
    }

    /// Handles a message, and returns the response for the module. `None` means that the home or the login is not
    /// valid.
    async fn respond(
        &self,
        name: &str,
        topic: UplinkTopic,
        message: &ModuleMessage,
    ) -> Result<Option<DownMessage>, Problem> {
        let Some(home) = self.valid_home(name, message.password_hash.as_deref()).await? else {
            return Ok(None);
        };
        match topic {
            UplinkTopic::Live => self.on_live(home, &message.payload).await.map(Some),
            UplinkTopic::Readings => {
                // A suspension is not recorded as the reason for a held batch, where it would outlast its end.
                home.check_active()
                    .inspect_err(|_| self.context.activity.record_message(&home, |_| {}))?;
                self.context.activity.record_message(&home, ActivityTally::begin_batch);
                let record_failure = |problem: &Problem| {
                    self.context
                        .activity
                        .record_outcome(&home, |tally| tally.end_batch(Some(problem.detail.clone())));
                };
                self.on_readings(&home, &message.payload)
                    .await
                    .inspect_err(record_failure)
                    .map(Some)
            }
        }
    }

    /// Counts and logs a message that is not valid, and returns the error for the module.
    fn report_malformed(&self, home: &Home, reason: impl Display) -> Problem {
        let reason = format!("{reason:#}").escape_debug().to_string();
        self.context.limits.count_exceeded_limit(
            "malformed",
            format_args!("dropped a message of the home {}: {reason}", home.name),
        );
        Problem::new(400, "not valid", format!("it cannot use a message: {reason}"))
    }

    /// Validates a batch of readings, applies the quotas, saves it, and returns the acknowledgement.
    async fn on_readings(&self, home: &Home, payload: &[u8]) -> Result<DownMessage, Problem> {
        let context = &*self.context;
        let size = payload.len() as u32;
        let shard = context.shard(&home.region)?;
        // The permits limit the bytes of the batches that are in progress for this store.
        let mut _permit = shard.byte_permits.acquire_many(size).await;

        let decode_batch = || decode::<ReadingsBatch>(payload).map_err(|reason| self.report_malformed(home, reason));
        let mut batch = decode_batch()?;
        batch.validate().map_err(|reason| self.report_malformed(home, reason))?;

        let (delay, slowdown_reason) = self.quotas.limit_rate(home, &mut batch)?.unzip();
        if let Some(delay) = delay {
            // Release the permits and the decoded batch while waiting, so that a slowed home neither holds up other
            // homes nor uses memory that the permits do not cover.
            let last = batch.last;
            let count = batch.readings.len();
            drop((_permit, batch));
            sleep(delay).await;
            _permit = shard.byte_permits.acquire_many(size).await;
            batch = ReadingsBatch { last, ..decode_batch()? };
            batch.readings.truncate(count);
        }

        // Readings with impossible times are dropped, so that one reading from a faulty clock cannot hold up all later
        // ones. The batch covers the readings with the numbers `after + 1..=last`.
        let sent_count = batch.readings.len();
        batch
            .readings
            .retain(|(_, _, at, _)| (0..READING_TIME_MAX).contains(at));
        let count = batch.readings.len();
        let after = batch.after;
        let error = (count < sent_count).then(|| {
            self.report_malformed(home, "readings outside the years 1970 to 2250")
                .detail
        });

        if count > 0 {
            context.disk_reserve.check_room(context, shard).await?;
            self.quotas.check_points(&*shard.store, home, &batch).await?;
        }
        let stored = shares::save_in_slices(&context.active_homes, shard, home, batch, payload.len()).await?;

        context
            .activity
            .record_outcome(home, |tally| tally.end_batch(slowdown_reason.clone()));
        if stored.last > after {
            context
                .activity
                .record_outcome(home, |tally| tally.count_stored(after, stored.last, count as i64));
            context.totals.readings.fetch_add(count as u64, Ordering::Relaxed);
        }

        Ok(DownMessage {
            stored: Some(stored),
            error: error.or(slowdown_reason),
            ..DownMessage::default()
        })
    }

    /// Passes a live message to the registry and the commander, and returns the response for the module.
    async fn on_live(&self, mut home: Home, payload: &[u8]) -> Result<DownMessage, Problem> {
        let ProviderContext { bus, database, .. } = &*self.context;
        let mut down = DownMessage::default();
        let mut live: LiveMessage = decode(payload).map_err(|reason| self.report_malformed(&home, reason))?;
        live.validate().map_err(|reason| self.report_malformed(&home, reason))?;

        self.context.activity.record_message(&home, |tally| {
            tally.record_status(live.program.take(), live.backlog.take());
        });

        check_level("module", live.level).map_err(|refusal| {
            let detail = format_args!("refused the home {}: {refusal}", home.name);
            self.context.limits.count_exceeded_limit("older_release", detail);
            Problem::new(409, "older release", refusal.to_string())
        })?;

        if home.level != live.level {
            home.level = live.level;
            database.save_level(&home).await?;
        }

        // A module lists its revocations from when it learns of a suspension until it learns of its end.
        if home.is_suspended || !live.revoked.is_empty() {
            down.settings = suspension::exchange_revocations(database, &mut home, &live).await?;
            live.revoked.clear();
        }
        if let Err(refusal) = home.check_active() {
            return Ok(DownMessage {
                suspended: true,
                error: Some(refusal.detail),
                ..down
            });
        }

        if live.changes_points() || live.settings.is_some() {
            // The registry needs no values or commands, and the commander needs no descriptions or settings.
            let values = mem::take(&mut live.values);
            let commands = mem::take(&mut live.commands);
            down.error = bus.request(Subject::Devices, &home.name, &live).await?;
            live = LiveMessage {
                values,
                commands,
                points: Vec::new(),
                settings: None,
                ..live
            };
            home = database.home(&home.name).await?.unwrap_or(home);
        }
        bus.request(Subject::Live, &home.name, &live).await?;

        // The marker is the last message applied to the home's descriptions, and `live.catalog` is the number of the
        // message that must have been applied before this one. `resend` asks for all points and values again.
        down.resend = home.marker.position_of(&live, live.catalog) == MessagePosition::Gap;
        if home.version > live.version {
            down.settings = database.settings(&home.name).await?;
        }

        let seen = LiveAck {
            boot: live.boot,
            n: live.n,
            version: home.version,
            now: Some(clock::now().wall),
            level: SETTINGS_LEVEL,
        };
        Ok(DownMessage { seen: Some(seen), ..down })
    }
}
