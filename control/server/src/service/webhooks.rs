//! Reads and changes webhooks, and reports their health.

use std::sync::Arc;

use anyhow::Result;
use hearsay_control::model::time::Time;
use hearsay_web::Problem;
use serde_json::{Value, json};

use super::access::Account;
use super::{App, refusal_to_problem};
use crate::clock::wall_time;
use crate::driver::DriverMessage;
use crate::health;
use crate::notices::count_waiting;
use crate::store::Store;
use crate::store::webhooks::{WEBHOOK_SOURCE, WebhookChangeRequest, unknown_webhook};
use crate::webhooks::{LAST_MESSAGE_PART, Webhook};

impl App {
    pub(crate) async fn read_webhook(self: &Arc<Self>, name: String) -> Result<Webhook, Problem> {
        let missing = refusal_to_problem(unknown_webhook(&name));
        self.read(move |store| store.webhook(&name)).await?.ok_or(missing)
    }

    pub(crate) async fn change_webhook(&self, account: &Account, request: WebhookChangeRequest) -> Result<(), Problem> {
        let message = |reply| DriverMessage::Webhook(account.name.clone(), request, reply);
        self.ask_driver(message).await.map(drop)
    }

    pub(crate) fn record_single_attempt(&self, name: &str, sent: &Result<()>) {
        self.webhook_health.update(name, |health| match sent {
            Ok(()) => health.on_success(LAST_MESSAGE_PART),
            Err(detail) => health.on_failure(wall_time(), LAST_MESSAGE_PART, &format!("{detail:#}")),
        });
    }

    /// Returns the health of a webhook. One with messages that its receiver has never got is failing.
    pub(crate) async fn health_of_webhook(self: &Arc<Self>, name: &str) -> Result<health::HealthReport, Problem> {
        let mut report = self.webhook_health.report(name);
        let name = name.to_owned();
        let oldest = self.read(move |store| store.set_aside_messages(&name, 0, 1)).await?;

        if let (None, Some(message)) = (&report.problem, oldest.first()) {
            let detail = format!("a message has been set aside: {}", message.refusal);
            report.problem = Some(health::Incident::new(message.refused_at, &detail));
            report.state = health::HealthState::Failing;
        }
        Ok(report)
    }

    /// Returns a webhook without its secrets, and with only the origin of its URL. `viewer` is an admin of all
    /// clusters.
    pub(crate) async fn webhook_view(self: &Arc<Self>, webhook: &Webhook, viewer: &Account) -> Result<Value, Problem> {
        let health = self.health_of_webhook(&webhook.name).await?;
        let is_failing = health.problem.is_some();
        let stored = webhook.clone();
        let viewer = viewer.name.clone();
        let read = move |store: &Store| {
            let delivered_at = store
                .source_positions(WEBHOOK_SOURCE)?
                .remove(&stored.delivery_position());
            let waiting = is_failing.then(|| count_waiting(store, &stored, &viewer)).transpose()?;
            Ok((
                store.set_aside_count(Some(&stored.name))?,
                waiting.unwrap_or(0),
                delivered_at,
            ))
        };
        let (set_aside_count, waiting_count, delivered_at) = self.read(read).await?;

        Ok(json!({
            "name": webhook.name,
            "origin": webhook.origin(),
            "events": webhook.events,
            "schedules": webhook.schedules,
            "text_only": webhook.text_only,
            "backoff": webhook.backoff,
            "set_aside": webhook.set_aside,
            "set_aside_count": set_aside_count,
            "waiting_count": waiting_count,
            "last_delivered_at": delivered_at.and_then(|millis| millis.parse().ok()).map(Time),
            "old_secret_until": webhook.old_secret_until(wall_time()),
            "author": webhook.author,
            "created_at": webhook.created_at,
            "disabled": webhook.disabled.is_some(),
            "state": health.state,
            "problem": health.problem,
        }))
    }

    pub(crate) async fn read_webhook_view(self: &Arc<Self>, name: String, viewer: &Account) -> Result<Value, Problem> {
        self.webhook_view(&self.read_webhook(name).await?, viewer).await
    }
}
