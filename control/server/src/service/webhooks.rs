//! Reads and changes webhooks, and reports their health.

use std::collections::BTreeSet;
use std::sync::Arc;

use anyhow::Result;
use hearsay_control::model::time::Time;
use hearsay_web::Problem;
use serde::Serialize;

use super::access::Account;
use super::{App, refusal_to_problem};
use crate::clock::wall_time;
use crate::driver::DriverMessage;
use crate::health;
use crate::notices::count_waiting;
use crate::store::Store;
use crate::store::webhooks::{WEBHOOK_SOURCE, WebhookChangeRequest, unknown_webhook};
use crate::webhooks::{Backoff, LAST_MESSAGE_PART, Webhook, WebhookEventKind};

/// A webhook. One whose encryption key is missing has only the required fields.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Webhook"))]
pub(crate) struct WebhookView {
    pub(crate) name: String,
    /// `starting` lasts until the first attempt since the server's start or the webhook's last change.
    pub(crate) state: health::HealthState,
    /// While it is failing: since when, and the last failure.
    pub(crate) problem: Option<health::Incident>,
    /// Only in the response that adds it, and in that to `new_secret`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "String"))]
    pub(crate) secret: Option<String>,
    #[serde(flatten)]
    pub(crate) details: Option<WebhookDetails>,
}

/// The part of a webhook's view that needs the key which encrypts its row.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct WebhookDetails {
    /// Scheme and server of its URL. The rest is never shown.
    origin: String,
    #[cfg_attr(test, schemars(with = "crate::webhooks::WebhookEvents"))]
    events: BTreeSet<WebhookEventKind>,
    #[cfg_attr(test, schemars(with = "crate::webhooks::WebhookSchedules"))]
    schedules: BTreeSet<String>,
    text_only: bool,
    backoff: Backoff,
    set_aside: bool,
    /// Messages that it has set aside.
    set_aside_count: u64,
    /// A lower bound of the messages that a failing webhook has yet to send.
    waiting_count: usize,
    last_delivered_at: Option<Time>,
    /// The time until which a replaced secret also signs.
    old_secret_until: Option<Time>,
    author: String,
    created_at: Time,
    /// It sends nothing until it is resumed or gets another URL. `problem` says why.
    disabled: bool,
}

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
    pub(crate) async fn webhook_view(
        self: &Arc<Self>,
        webhook: &Webhook,
        viewer: &Account,
    ) -> Result<WebhookView, Problem> {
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

        let details = WebhookDetails {
            origin: webhook.origin(),
            events: webhook.events.clone(),
            schedules: webhook.schedules.clone(),
            text_only: webhook.text_only,
            backoff: webhook.backoff,
            set_aside: webhook.set_aside,
            set_aside_count,
            waiting_count,
            last_delivered_at: delivered_at.and_then(|millis| millis.parse().ok()).map(Time),
            old_secret_until: webhook.old_secret_until(wall_time()),
            author: webhook.author.clone(),
            created_at: webhook.created_at,
            disabled: webhook.disabled.is_some(),
        };
        Ok(WebhookView {
            name: webhook.name.clone(),
            state: health.state,
            problem: health.problem,
            secret: None,
            details: Some(details),
        })
    }

    pub(crate) async fn read_webhook_view(
        self: &Arc<Self>,
        name: String,
        viewer: &Account,
    ) -> Result<WebhookView, Problem> {
        self.webhook_view(&self.read_webhook(name).await?, viewer).await
    }
}
