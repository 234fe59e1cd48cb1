//! Delivers the control server's events to webhooks.
//!
//! Each webhook reads the table of events from its own saved position. It therefore gets its events in order and at
//! least once, and a receiver that is down delays nothing else.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use hearsay_control::model::event::Event;
use hearsay_web::Problem;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::sleep;
use tracing::{info, warn};

use super::outbox::Outbox;
use crate::clock::wall_time;
use crate::driver::{self, DriverMessage};
use crate::health::SourceHealth;
use crate::notices::{notice_for, wanted_kind};
use crate::secret;
use crate::service::App;
use crate::store::Store;
use crate::store::inbox::SourcePosition;
use crate::store::webhooks::{SET_ASIDE_MAX, WEBHOOK_SOURCE, WebhookChangeRequest};
use crate::webhooks::{
    AfterFailure, DeliveryAttempts, LAST_MESSAGE_PART, SetAsideMessage, Webhook, WebhookNotice, WebhookReceiver,
};

/// The part of a webhook's health that records the attempts to deliver its present message.
const HEALTH_PART: &str = "deliver";

/// The pause after a problem within the server, such as a failure of its database.
const INTERNAL_RETRY_DELAY: Duration = Duration::from_secs(2);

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
            sleep(INTERNAL_RETRY_DELAY).await;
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

    if let Some(disabled) = &webhook.disabled {
        let detail = format!(
            "it is disabled, and its events wait for `hearsay webhook resume {name}`: {}",
            disabled.reason
        );
        warn!("the webhook {name} fails: {detail}");
        app.webhook_health
            .update(&name, |health| health.on_failure(disabled.at, HEALTH_PART, &detail));
        return;
    }

    let mut sender = WebhookSender { app, webhook, is_failing: false };
    loop {
        let Err(Problem { detail, .. }) = sender.deliver_events().await;
        sender.report_failure(&detail);
        sleep(INTERNAL_RETRY_DELAY).await;
    }
}

/// The state of the task that delivers one webhook's events.
struct WebhookSender {
    app: Arc<App>,
    webhook: Webhook,
    is_failing: bool,
}

impl WebhookSender {
    /// Delivers the events after the saved position. Fails only because of a problem within the server, since failed
    /// deliveries are retried.
    async fn deliver_events(&mut self) -> Result<!, Problem> {
        let receiver = WebhookReceiver::new(&self.webhook)
            .map_err(|detail| Problem::new(400, "not valid", format_args!("{detail:#}")))?;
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
                if let Some(notice) = self.notice_of(&event).await? {
                    let is_delivered = self.deliver(&receiver, notice).await?;
                    saved = self.save_position(&outbox, event.id, is_delivered).await?;
                }
            }

            if outbox.last_event() - saved >= UNSAVED_EVENTS_MAX {
                saved = self.save_position(&outbox, outbox.last_event(), false).await?;
            }

            if outbox.is_idle() {
                self.clear_failure();
                outbox.wait().await;
                sleep(COALESCE_DELAY).await;
            }
        }
    }

    /// Returns the notice about an event, or `None` if the event is not one for this webhook.
    async fn notice_of(&self, event: &Event) -> Result<Option<WebhookNotice>, Problem> {
        if wanted_kind(&self.webhook, event).is_none() {
            return Ok(None);
        }
        let webhook = self.webhook.clone();
        let event = event.clone();
        self.app.read(move |store| notice_for(store, &webhook, &event)).await
    }

    /// Sends a notice repeatedly, until the receiver accepts it or it is set aside. Returns true if it was accepted.
    async fn deliver(&mut self, receiver: &WebhookReceiver, notice: WebhookNotice) -> Result<bool, Problem> {
        let id = self.webhook.message_id(notice.event, notice.at);
        let body = notice.body(self.webhook.text_only);
        let mut attempts = DeliveryAttempts::new(self.webhook.backoff);

        while let Err(failure) = receiver.send(&id, &body).await {
            let is_full = self.webhook.set_aside && self.set_aside_count().await? >= SET_ASIDE_MAX;
            let may_set_aside = self.webhook.set_aside && !is_full;
            let [random, ..] = secret::generate().unwrap_or_default();

            match attempts.on_failure(&failure, may_set_aside, random) {
                AfterFailure::Retry(pause) => {
                    let mut detail = failure.detail;
                    if is_full {
                        detail = format!("{detail}. No more than {SET_ASIDE_MAX} messages can be set aside");
                    }
                    self.report_failure(&detail);
                    sleep(pause).await;
                }
                AfterFailure::SetAside => return self.set_aside(notice, failure.detail).await.map(|()| false),
                AfterFailure::Disable(reason) => {
                    let webhook = Box::new(self.webhook.clone());
                    self.request(WebhookChangeRequest::Disable(webhook, reason)).await?;
                    // The webhook has changed, so `run` replaces this task.
                    return std::future::pending().await;
                }
            }
        }

        self.clear_failure();
        self.app
            .webhook_health
            .update(&self.webhook.name, SourceHealth::on_full_success);
        Ok(true)
    }

    async fn set_aside_count(&self) -> Result<u64, Problem> {
        let name = self.webhook.name.clone();
        self.app.read(move |store| store.set_aside_count(Some(&name))).await
    }

    async fn set_aside(&mut self, notice: WebhookNotice, refusal: String) -> Result<(), Problem> {
        let name = &self.webhook.name;
        warn!(
            "the webhook {name} sets its message about event {} aside: {refusal}",
            notice.event
        );

        self.app.webhook_health.update(name, |health| {
            health.on_failure(wall_time(), LAST_MESSAGE_PART, &refusal);
            health.clear_failure(HEALTH_PART);
        });
        self.is_failing = false;

        let message = Box::new(SetAsideMessage { notice, refused_at: wall_time(), refusal });
        let webhook = Box::new(self.webhook.clone());
        self.request(WebhookChangeRequest::SetAside(webhook, message)).await
    }

    /// Asks the driver for a change in the name of the server.
    async fn request(&self, request: WebhookChangeRequest) -> Result<(), Problem> {
        let message = |reply| DriverMessage::Webhook("server".to_owned(), request, reply);
        self.app.ask_driver(message).await.map(drop)
    }

    /// Saves the position after `event`, and returns `event`.
    async fn save_position(&self, outbox: &Outbox, event: u64, is_delivered: bool) -> Result<u64, Problem> {
        let mut positions = vec![outbox.position_at(event)];
        positions.extend(is_delivered.then(|| SourcePosition {
            source: WEBHOOK_SOURCE,
            name: self.webhook.delivery_position(),
            value: Some(wall_time().0.to_string()),
        }));
        self.app
            .ask_driver(|reply| {
                DriverMessage::Inbox(driver::inbox::InboxDriverMessage::SavePositions(positions, reply))
            })
            .await
            .map(|_| event)
    }

    fn report_failure(&mut self, detail: &str) {
        let name = &self.webhook.name;
        if !std::mem::replace(&mut self.is_failing, true) {
            warn!("the webhook {name} fails, and keeps trying: {detail}");
        }
        self.app
            .webhook_health
            .update(name, |health| health.on_failure(wall_time(), HEALTH_PART, detail));
    }

    /// Clears the recorded failure, if there is one, and logs the recovery.
    fn clear_failure(&mut self) {
        if std::mem::take(&mut self.is_failing) {
            info!("the webhook {} works again", self.webhook.name);
            self.app
                .webhook_health
                .update(&self.webhook.name, |health| health.clear_failure(HEALTH_PART));
        }
    }
}
