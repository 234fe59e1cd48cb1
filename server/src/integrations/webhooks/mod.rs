//! Delivers the control server's events to webhooks.
//!
//! Each webhook reads the table of events from its own saved position. It therefore gets its events in order and at
//! least once, and a receiver that is down delays nothing else. A *notice* is the message that is sent about an event.

mod notice;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use control::fleet::Event;
use gossip_node::http::Problem;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::sleep;
use tracing::{info, warn};

use super::outbox::Outbox;
use crate::api::App;
use crate::clock::wall_time;
use crate::driver::{self, DriverMessage};
use crate::store::Store;
use crate::store::webhooks::WEBHOOK_SOURCE;
use crate::webhooks::{DeliveryFailure, Webhook, WebhookReceiver};

/// The name under which a webhook's health records deliveries. Health is tracked per part of the work, and a webhook
/// has only this part.
const HEALTH_PART: &str = "deliver";

/// The first pause after a failure. It doubles with each further failure, up to `RETRY_DELAY_MAX`.
const RETRY_DELAY_MIN: Duration = Duration::from_secs(1);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(30);
/// The longest pause that a receiver may request with `Retry-After`.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(600);

/// The delay before new events are read, so that a burst of them is read at once.
const COALESCE_DELAY: Duration = Duration::from_millis(250);

/// The maximum number of skipped events before the position is saved. A restart reads the unsaved events again.
const UNSAVED_EVENTS_MAX: u64 = 10_000;

/// Keeps a task running for each webhook, for as long as the server runs.
pub(crate) async fn run(app: Arc<App>) {
    let mut changed = app.shared.feed.webhooks.subscribe();
    let mut tasks = JoinSet::new();
    let mut running = BTreeMap::<String, (Option<Webhook>, AbortHandle)>::new();

    loop {
        let Ok(stored) = app.read(Store::webhooks).await else {
            sleep(RETRY_DELAY_MIN).await;
            continue;
        };

        let wanted: BTreeMap<String, Option<Webhook>> = stored.into_iter().collect();
        // Stop the tasks of removed and changed webhooks. A changed webhook gets a new task below.
        for (name, (_, task)) in running.extract_if(.., |name, (webhook, _)| wanted.get(name) != Some(webhook)) {
            task.abort();
            app.webhook_health.remove(&name);
        }
        while tasks.try_join_next().is_some() {}

        for (name, webhook) in wanted {
            let start = || {
                let task = tasks.spawn(serve(Arc::clone(&app), name.clone(), webhook.clone()));
                (webhook.clone(), task)
            };
            running.entry(name.clone()).or_insert_with(start);
        }

        // This cannot fail, because the sender lives as long as the app.
        let _ = changed.changed().await;
    }
}

/// Delivers the events of one webhook until the task is aborted. `webhook` is `None` if its settings cannot be
/// decrypted.
async fn serve(app: Arc<App>, name: String, webhook: Option<Webhook>) {
    let Some(webhook) = webhook else {
        let detail = "the key that decrypts its settings is missing: see the server's log, or remove and add it";
        app.webhook_health
            .update(&name, |health| health.on_failure(wall_time(), HEALTH_PART, detail));
        return;
    };

    let mut sender = WebhookSender { app, webhook, retry_delay: None };
    loop {
        let Err(Problem { detail, .. }) = sender.deliver_events().await;
        sender.back_off(DeliveryFailure { detail, retry_after: None }).await;
    }
}

/// The state of the task that delivers one webhook's events.
struct WebhookSender {
    app: Arc<App>,
    webhook: Webhook,
    /// The latest pause between attempts, or `None` while delivery works.
    retry_delay: Option<Duration>,
}

impl WebhookSender {
    /// Delivers the events after the saved position. Fails only because of a problem within the server, since failed
    /// deliveries are retried.
    async fn deliver_events(&mut self) -> Result<std::convert::Infallible, Problem> {
        let receiver = WebhookReceiver::new(&self.webhook).map_err(|detail| Problem::new(400, "not valid", detail))?;
        // The positions of all webhooks are saved under one source name, each with its webhook's id as the key.
        let positions = self.app.read(|store| store.source_positions(WEBHOOK_SOURCE)).await?;
        let mut saved = positions
            .get(&self.webhook.id)
            .and_then(|number| number.parse().ok())
            .unwrap_or(0);
        // An outbox is a cursor over the events. Without an account, it returns all of them.
        let account = None;
        let mut outbox = Outbox::new(&self.app, WEBHOOK_SOURCE, account, &self.webhook.id, saved);

        loop {
            for event in outbox.read_events().await?.into_iter().map(|row| row.event) {
                if self.deliver(&receiver, &event).await? {
                    saved = self.save_position(&outbox, event.id).await?;
                }
            }

            if outbox.last_event() - saved >= UNSAVED_EVENTS_MAX {
                saved = self.save_position(&outbox, outbox.last_event()).await?;
            }

            if outbox.is_idle() {
                self.clear_failure();
                outbox.wait().await;
                sleep(COALESCE_DELAY).await;
            }
        }
    }

    /// Sends an event repeatedly until the receiver accepts it. Returns false if the event is not one for this webhook.
    async fn deliver(&mut self, receiver: &WebhookReceiver, event: &Event) -> Result<bool, Problem> {
        let Some(kind) = notice::kind_of(event).filter(|kind| self.webhook.events.contains(kind)) else {
            return Ok(false);
        };
        let owned_event = event.clone();
        let Some(notice) = self
            .app
            .read(move |store| notice::build(store, kind, &owned_event))
            .await?
        else {
            return Ok(false);
        };

        // The ID includes the time, because event numbers are reused after a backup has been restored.
        let id = format!("msg_{}_{}_{}", self.webhook.id, event.id, event.at.0);
        let body = notice.body(self.webhook.text_only);
        while let Err(failure) = receiver.send(&id, &body).await {
            self.back_off(failure).await;
        }

        self.clear_failure();
        self.app
            .webhook_health
            .update(&self.webhook.name, |health| health.on_success(HEALTH_PART));
        Ok(true)
    }

    /// Saves the position after `event`, and returns `event`.
    async fn save_position(&self, outbox: &Outbox, event: u64) -> Result<u64, Problem> {
        let positions = vec![outbox.position_at(event)];
        self.app
            .ask_driver(|reply| {
                DriverMessage::Inbox(driver::inbox::InboxDriverMessage::SavePositions(positions, reply))
            })
            .await
            .map(|_| event)
    }

    /// Reports a failure, and waits until the next attempt is due.
    async fn back_off(&mut self, DeliveryFailure { detail, retry_after }: DeliveryFailure) {
        let name = &self.webhook.name;
        if self.retry_delay.is_none() {
            warn!("the webhook {name} fails, and keeps trying: {detail}");
        }
        self.app
            .webhook_health
            .update(name, |health| health.on_failure(wall_time(), HEALTH_PART, &detail));

        let backoff = self
            .retry_delay
            .map_or(RETRY_DELAY_MIN, |last| RETRY_DELAY_MAX.min(last * 2));
        self.retry_delay = Some(backoff);
        let requested = retry_after.unwrap_or_default().min(RETRY_AFTER_MAX);
        sleep(backoff.max(requested)).await;
    }

    /// Clears the recorded failure, if there is one, and logs the recovery.
    fn clear_failure(&mut self) {
        if self.retry_delay.take().is_some() {
            info!("the webhook {} works again", self.webhook.name);
            self.app
                .webhook_health
                .update(&self.webhook.name, |health| health.clear_failure(HEALTH_PART));
        }
    }
}
