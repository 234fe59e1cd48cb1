//! The commander, the provider's role that keeps the latest values of homes and forwards commands to their modules.
//! It saves each command and its result, but only the module decides whether to carry it out.

mod streams;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use axum::Router;
use axum::routing::get;
use hearsay_home_core::model;
use hearsay_home_core::model::command::{Command, CommandState, OPEN_COMMANDS_MAX, Order, RECENT_COMMANDS_MAX};
use hearsay_home_core::model::rule::PointDescriptions as _;
use hearsay_home_core::model::settings::Role;
use hearsay_home_core::model::status::{Inquiry, OfflineNotices};
use hearsay_home_core::model::view::{DeviceList, DeviceView, Session, StreamUpdate};
use hearsay_home_core::model::{check_id, no_device};
use hearsay_web::Segment;
use tokio::time::{Instant, sleep};

use super::bus::{ChangeNotice, ProbeRequest, Subject};
use super::cache::ModulePresence;
use super::context::{Caller, ProviderContext};
use super::{activity, notices};
use crate::api::access::{ApiProtocol, ChangeStream, LiveAccess};
use crate::api::routes;
use crate::api::web::json_response;
use crate::clock;
use crate::problem::Problem;
use crate::uplink::{DownMessage, LiveMessage};
pub(super) use streams::{NoticeHub, stream_interrupted};

/// The time that a module gets to refill an empty cache before a request continues without its values.
const REFILL_WAIT: Duration = Duration::from_millis(300);

/// The time for which the result of a command is still awaited while its state cannot be read.
const OUTAGE_MAX: Duration = Duration::from_secs(10);

/// The pause between two tries during such an outage.
const OUTAGE_PAUSE: Duration = Duration::from_millis(250);

pub(super) fn router(context: Arc<ProviderContext>) -> Router {
    let outcome =
        async |caller: Caller, Segment(id): Segment| json_response(caller.context.hub.poll_outcome(&caller, &id).await);

    routes::live::<Caller, _>()
        .route("/internal/outcomes/{id}", get(outcome))
        .with_state(context)
}

impl LiveAccess for Caller {
    async fn session(&self) -> Result<Session, Problem> {
        let presence = self.presence().await?;
        Ok(Session {
            name: self.key.name.clone(),
            role: self.key.role,
            now: clock::now().wall,
            connected: presence.as_ref().is_some_and(|presence| presence.connected),
            writable: presence.as_ref().is_none_or(|presence| presence.writable),
            server: "provider",
            uplink: Some(presence.is_some()),
            level: model::settings::SETTINGS_LEVEL,
            older_provider: false,
            // A suspended home gets no session at its provider.
            suspended: false,
        })
    }

    async fn devices(&self) -> Result<DeviceList, Problem> {
        // `connected` says whether the module is connected to its MQTT broker.
        let connected = self.presence().await?.is_some_and(|presence| presence.connected);
        let devices = self.cached_devices().await?;
        Ok(DeviceList {
            now: clock::now().wall,
            connected,
            devices,
            skipped: Vec::new(),
        })
    }

    async fn device(&self, id: String) -> Result<DeviceView, Problem> {
        let device = self.cached_devices().await?.into_iter().find(|device| device.id == id);
        device.ok_or_else(|| no_device(&id).into())
    }

    fn watch(self, protocol: ApiProtocol) -> Result<ChangeStream<StreamUpdate>, Problem> {
        Arc::clone(&self.context.hub).watch(self, protocol)
    }

    async fn commands(&self) -> Result<Vec<Command>, Problem> {
        let Self { context, home, key, settings, .. } = self;
        // A guest sees only its own commands, so more commands are searched.
        let searched = if key.devices.is_some() {
            10 * RECENT_COMMANDS_MAX
        } else {
            RECENT_COMMANDS_MAX
        };
        let recent = context
            .database
            .recent_commands(&home.name, searched, clock::now().wall)
            .await?;

        let visible = recent.into_iter().filter(|command| key.can_see_command(command));
        Ok(visible
            .take(RECENT_COMMANDS_MAX)
            .map(|command| settings.complete_command(command))
            .collect())
    }

    async fn command(&self, id: String) -> Result<Command, Problem> {
        let command = self
            .context
            .database
            .command(&self.home.name, &id, clock::now().wall)
            .await?;
        let command = command
            .filter(|command| self.key.can_see_command(command))
            .ok_or(model::Error::NoCommand)?;
        Ok(self.settings.complete_command(command))
    }

    async fn submit_order(self, id: String, order: Order) -> Result<(Command, bool), Problem> {
        // A separate task finishes the work even if the caller disconnects, so that no command is left saved but not
        // forwarded.
        let forwarded = tokio::spawn(self.save_and_forward(id, order)).await;
        forwarded.map_err(|error| Problem::new(500, "internal error", error))?
    }

    async fn submit_for_scene(mut self, id: String, order: Order) -> Result<(Command, bool), Problem> {
        self.key.require(Role::Member)?;
        self.key = self.key.for_scene();
        self.submit_order(id, order).await
    }

    async fn await_outcome(self, id: String) -> Result<Command, Problem> {
        let poll = || async {
            // The key may have been revoked meanwhile.
            let mut caller = self.clone();
            caller.reload().await?;
            self.context
                .active_homes
                .record_request(&caller.home.name, clock::now().ticks);
            self.context.hub.poll_outcome(&caller, &id).await
        };
        poll_until_closed(poll).await
    }

    async fn inquire(self, inquiry: Inquiry) -> Result<serde_json::Value, Problem> {
        self.key.require(inquiry.required_role())?;
        self.context.hub.forward_inquiry(&self, inquiry).await
    }

    async fn offline_notices(self) -> Result<OfflineNotices, Problem> {
        notices::status(&self.context.database, &self.home, &self.settings).await
    }
}

/// Repeats a long poll for the state of a command until the command has a result.
pub(super) async fn poll_until_closed<F>(poll: impl Fn() -> F) -> Result<Command, Problem>
where
    F: Future<Output = Result<Command, Problem>>,
{
    let mut last_response_at = Instant::now();
    loop {
        match poll().await {
            Ok(command) if command.state.is_open() => last_response_at = Instant::now(),
            Err(problem) if problem.status >= 500 && last_response_at.elapsed() < OUTAGE_MAX => {
                sleep(OUTAGE_PAUSE).await;
            }
            result => return result,
        }
    }
}

impl Caller {
    /// Returns the status from the module's last message, or `None` if the module has been silent for too long. If the
    /// cache has no entry, it first asks the module to send everything again.
    async fn presence(&self) -> Result<Option<ModulePresence>, Problem> {
        let ProviderContext { cache, bus, .. } = &*self.context;
        let home = &self.home.name;
        let mut presence = cache.presence(home).await?;
        if presence.is_none() {
            bus.publish(Subject::Down, home, &DownMessage::resend()).await;
            sleep(REFILL_WAIT).await;
            presence = cache.presence(home).await?;
        }
        Ok(presence.filter(ModulePresence::is_recent))
    }

    /// Returns the module's status, or an error that says why the module cannot be reached.
    async fn require_presence(&self) -> Result<ModulePresence, Problem> {
        if let Some(presence) = self.presence().await? {
            return Ok(presence);
        }

        // Rule out faults of the provider before blaming the module.
        self.context.cache.check_writable().await?;
        self.context.bus.check_connected()?;
        // This fails if a collector has recently heard from the module.
        activity::check_contact(&self.context, &self.home.name).await?;
        let detail = "the module has been silent for 30 s: check its power and its internet connection";
        Err(Problem::new(503, "module not connected", detail))
    }

    async fn cached_devices(&self) -> Result<Vec<DeviceView>, Problem> {
        let (_, catalog) = self.context.database.catalog(&self.home.name).await?;
        let values = self.context.cache.values(&self.home.name).await?;
        Ok(catalog.devices(&values, &self.settings, &self.key, clock::now().wall))
    }

    /// Validates an order, saves it under `id`, and forwards it to the module. Returns the
    /// command, and whether this call created it.
    async fn save_and_forward(self, id: String, order: Order) -> Result<(Command, bool), Problem> {
        let ProviderContext { database, bus, limits, totals, .. } = &*self.context;
        let home = &self.home.name;
        check_id("id", &id)?;
        if !self.key.can_see(&order.device) {
            return Err(no_device(&order.device).into());
        }

        if let Some(known) = database.command(home, &id, clock::now().wall).await? {
            order.check_repeat(&known, &self.key)?;
            return Ok((self.settings.complete_command(known), false));
        }

        order.check_expiry(clock::now().wall)?;
        let (_, catalog) = database.catalog(home).await?;
        self.settings.check_order(&order, &catalog)?;
        // The catalogue may still lack a new virtual point, which is never a device's configuration.
        if let Ok(point) = catalog.description(&order.device, &order.point) {
            self.key.require_right_to_set(point)?;
        }
        // A catalogue can be large, so it is not kept during the waits below.
        drop(catalog);
        if database.count_open_commands(home, clock::now().wall).await? >= OPEN_COMMANDS_MAX {
            limits.count_exceeded_limit(
                "open_commands",
                format_args!("the home {home} has {OPEN_COMMANDS_MAX} open commands"),
            );
            return Err(model::Error::TooManyCommands.into());
        }

        // A command is not saved unless a collector is running and the module is connected.
        bus.request(Subject::Probe, home, &ProbeRequest {}).await?;
        let presence = self.require_presence().await?;

        let now = clock::now().wall;
        let issuer = self.key.name.clone();
        let command = order.clone().into_command(id, CommandState::Accepted, issuer, now);
        // This adds the time by which the device must confirm, if the owner allows it longer than the deadline.
        let command = self.settings.complete_command(command);
        // Both times are on the module's monotonic clock. `deadline` takes the milliseconds from now.
        let deadline = presence.deadline(command.expires_at.saturating_sub(now));
        let issued = presence.deadline(0);
        let down = DownMessage::command(command.clone(), presence.boot_id, issued, deadline);

        let is_new = database.insert_command(home, &command).await;
        // The status 502 means that the outcome is unknown, so the command may have been saved. It is forwarded anyway,
        // because a repeat of the request would find it saved, and would not forward it.
        if is_new.as_ref().is_err_and(|problem| problem.status == 502) {
            bus.publish(Subject::Down, home, &down).await;
        }
        if !is_new? {
            let known = database
                .command(home, &command.id, now)
                .await?
                .ok_or(model::Error::NoCommand)?;
            order.check_repeat(&known, &self.key)?;
            return Ok((self.settings.complete_command(known), false));
        }

        // The notice goes first, so that streams show `accepted` before the module's result.
        let notice = ChangeNotice {
            commands: vec![command.clone()],
            ..ChangeNotice::default()
        };
        bus.publish(Subject::Changed, home, &notice).await;
        bus.publish(Subject::Down, home, &down).await;
        totals.commands.fetch_add(1, Ordering::Relaxed);
        Ok((command, true))
    }
}

/// Handles the values and the states of commands in a module's live message, which a collector has passed on. The
/// results of commands are saved even if the cache fails.
pub(super) async fn on_live(
    context: Arc<ProviderContext>,
    home: String,
    live: LiveMessage,
) -> Result<Option<String>, Problem> {
    let ProviderContext { database, bus, cache, .. } = &*context;
    let now = clock::now().wall;
    let applied = cache_values(&context, &home, &live).await;

    // Only a full message, which replaces all values, creates an entry in the cache. If its home was deleted while the
    // message was on its way, that entry must be removed again.
    if live.full && database.active_homes(&[&home]).await?.is_empty() {
        cache.erase(&home).await?;
        return Err(Problem::new(404, "no such home", "it has no such home"));
    }
    if applied == Ok(false) {
        bus.publish(Subject::Down, &home, &DownMessage::resend()).await;
    }

    let commands = database.save_command_states(&home, &live.commands, now).await?;
    if !commands.is_empty() || !live.values.is_empty() || !live.answers.is_empty() || live.changes_points() {
        let notice = ChangeNotice { commands, deleted: false, answers: live.answers };
        bus.publish(Subject::Changed, &home, &notice).await;
    }

    // Ask the module for the states of overdue commands, by sending them with the deadline 0. This is skipped if the
    // message has commands, because an answer that is still `sent` would cause the next question at once.
    if live.commands.is_empty() {
        for command in database.overdue_commands(&home, now).await? {
            let issued = 0;
            let deadline = 0;
            let state_query = DownMessage::command(command, live.boot.clone(), issued, deadline);
            bus.publish(Subject::Down, &home, &state_query).await;
        }
    }

    applied.map(|_| None)
}

/// Applies a live message to the cache. Returns false if the module must send everything again.
async fn cache_values(context: &ProviderContext, home: &str, live: &LiveMessage) -> Result<bool, Problem> {
    // The database records each external cache that has had values, so that the deletion of a home can find them all.
    // The cache is recorded only once it has responded, so that a mistyped address is never recorded.
    if let Some(place) = context.cache_place.as_ref().filter(|place| !place.is_recorded()) {
        context.cache.presence(home).await?;
        place.record(&context.database).await?;
    }

    context.cache.apply(home, live).await
}
