//! The API routes that manage webhooks. Webhooks report events of all clusters, so only an admin of all clusters may
//! see or change them.

use std::sync::Arc;

use anyhow::{Result, anyhow};
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::routing::{delete, get, post};
use axum::{Extension, Json};
use hearsay_control::model::account::{ALL, Role};
use hearsay_control::model::time::Time;
use hearsay_web::{Body, Parameters, Problem, Segment};
use serde::{Deserialize, Serialize};

use super::metrics::Metrics;
use super::{AppState, Routes, SortedJson};
use crate::clock::wall_time;
use crate::health;
use crate::service::access::Account;
use crate::service::webhooks::WebhookView;
use crate::service::{App, list_limit, refusal_to_problem};
use crate::store::Store;
use crate::store::webhooks::{SetAsideOutcome, WebhookChangeRequest, unknown_message};
use crate::webhooks::{SetAsideMessage, Webhook, WebhookEdit, WebhookNotice, WebhookReceiver};

pub(super) fn routes() -> Routes {
    vec![
        ("/api/webhooks", get(list).post(add)),
        ("/api/webhooks/{name}", get(show).patch(edit).delete(remove)),
        ("/api/webhooks/{name}/test", post(test)),
        ("/api/webhooks/{name}/resume", post(resume)),
        ("/api/webhooks/{name}/set-aside", get(list_set_aside)),
        ("/api/webhooks/{name}/set-aside/{event}", delete(discard)),
        ("/api/webhooks/{name}/set-aside/{event}/send", post(resend)),
    ]
}

fn invalid(detail: impl std::fmt::Display) -> Problem {
    Problem::new(400, "not valid", format_args!("{detail:#}"))
}

/// `GET /api/webhooks`
async fn list(
    State(app): AppState,
    Extension(account): Extension<Account>,
) -> Result<SortedJson<Vec<WebhookView>>, Problem> {
    account.require_role(Role::Admin, ALL)?;

    let mut views = Vec::new();
    for (name, webhook) in app.read(Store::webhooks).await? {
        views.push(if let Some(webhook) = webhook {
            app.webhook_view(&webhook, &account).await?
        } else {
            // The key that encrypts this webhook's row is missing, so only its name and health are known.
            let health::HealthReport { state, problem, .. } = app.webhook_health.report(&name);
            WebhookView { name, state, problem, secret: None, details: None }
        });
    }
    Ok(SortedJson(views))
}

/// `POST /api/webhooks`
async fn add(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Body(settings): Body<WebhookEdit>,
) -> Result<(StatusCode, SortedJson<WebhookView>), Problem> {
    account.require_role(Role::Admin, ALL)?;

    let webhook = Webhook::new(account.name.clone(), wall_time(), settings);
    let webhook = Box::new(webhook.map_err(invalid)?);

    let mut view = app.webhook_view(&webhook, &account).await?;
    view.secret = Some(webhook.secret.clone());

    app.change_webhook(&account, WebhookChangeRequest::Add(webhook)).await?;
    Ok((StatusCode::CREATED, SortedJson(view)))
}

/// `GET /api/webhooks/{name}`
async fn show(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Segment(name): Segment,
) -> Result<SortedJson<WebhookView>, Problem> {
    account.require_role(Role::Admin, ALL)?;
    app.read_webhook_view(name, &account).await.map(SortedJson)
}

/// `PATCH /api/webhooks/{name}`
async fn edit(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Segment(name): Segment,
    Body(mut settings): Body<WebhookEdit>,
) -> Result<SortedJson<WebhookView>, Problem> {
    account.require_role(Role::Admin, ALL)?;
    // Reading the webhook first gives a specific error if the key that encrypts its row is missing.
    app.read_webhook(name.clone()).await?;

    let drawn_secret = settings.draw_secret().map_err(invalid)?;
    let request = WebhookChangeRequest::Edit(name.clone(), Box::new(settings));
    app.change_webhook(&account, request).await?;

    let mut view = app.read_webhook_view(name, &account).await?;
    view.secret = drawn_secret;
    Ok(SortedJson(view))
}

/// `POST /api/webhooks/{name}/resume`
async fn resume(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Segment(name): Segment,
) -> Result<SortedJson<WebhookView>, Problem> {
    account.require_role(Role::Admin, ALL)?;
    // Reading the webhook first gives a specific error if the key that encrypts its row is missing.
    app.read_webhook(name.clone()).await?;

    app.change_webhook(&account, WebhookChangeRequest::Resume(name.clone()))
        .await?;
    app.read_webhook_view(name, &account).await.map(SortedJson)
}

/// `DELETE /api/webhooks/{name}`
async fn remove(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Segment(name): Segment,
) -> Result<StatusCode, Problem> {
    account.require_role(Role::Admin, ALL)?;
    app.change_webhook(&account, WebhookChangeRequest::Remove(name)).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// `POST /api/webhooks/{name}/test`
async fn test(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Segment(name): Segment,
) -> Result<Json<Delivery>, Problem> {
    account.require_role(Role::Admin, ALL)?;
    let webhook = app.read_webhook(name).await?;

    let now = wall_time();
    let id = format!("msg_{}_test_{}", webhook.id, now.0);
    let sent = send_once(&webhook, &id, &WebhookNotice::test(now, &webhook.name, &account.name)).await;
    app.record_single_attempt(&webhook.name, &sent);
    Ok(outcome_view(&sent))
}

/// Sends a message immediately, without retrying.
async fn send_once(webhook: &Webhook, id: &str, notice: &WebhookNotice) -> Result<()> {
    let receiver = WebhookReceiver::new(webhook)?;
    let sent = receiver.send(id, &notice.body(webhook.text_only)).await;
    sent.map_err(|failure| anyhow!(failure.detail))
}

/// The outcome of one attempt to send a message.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "WebhookDelivery"))]
pub(super) struct Delivery {
    delivered: bool,
    /// The reason why it was not delivered.
    detail: Option<String>,
}

fn outcome_view(sent: &Result<()>) -> Json<Delivery> {
    let detail = sent.as_ref().err().map(|error| format!("{error:#}"));
    Json(Delivery { delivered: sent.is_ok(), detail })
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct SetAsideQuery {
    /// `event` of the last message of the page before.
    after: Option<u64>,
    /// Longest list: 1000 at most. Default: 100.
    limit: Option<u64>,
}

/// `GET /api/webhooks/{name}/set-aside`
async fn list_set_aside(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Segment(name): Segment,
    Parameters(SetAsideQuery { after, limit }): Parameters<SetAsideQuery>,
) -> Result<Json<Vec<SetAsideView>>, Problem> {
    account.require_role(Role::Admin, ALL)?;
    let name = app.read_webhook(name).await?.name;

    let read = move |store: &Store| store.set_aside_messages(&name, after.unwrap_or(0), list_limit(limit));
    Ok(Json(
        app.read(read).await?.into_iter().map(SetAsideView::from).collect(),
    ))
}

/// A message that its receiver has refused.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "SetAsideMessage"))]
pub(super) struct SetAsideView {
    /// The time at which it was refused.
    at: Time,
    /// The receiver's refusal.
    detail: String,
    /// Number of its event in the history.
    event: u64,
    /// Its summary.
    text: String,
    #[serde(rename = "type")]
    #[cfg_attr(test, schemars(example = &"job.failed"))]
    kind: String,
}

impl From<SetAsideMessage> for SetAsideView {
    fn from(message: SetAsideMessage) -> Self {
        Self {
            at: message.refused_at,
            detail: message.refusal,
            event: message.notice.event,
            text: message.notice.text,
            kind: message.notice.kind,
        }
    }
}

/// The name of a webhook and the number of an event, or the reason why a path does not have them.
type MessagePath = Result<Path<(String, u64)>, PathRejection>;

/// `POST /api/webhooks/{name}/set-aside/{event}/send`
async fn resend(
    State(app): AppState,
    Extension(account): Extension<Account>,
    path: MessagePath,
) -> Result<Json<Delivery>, Problem> {
    account.require_role(Role::Admin, ALL)?;
    let Path((name, event)) = path.map_err(|error| invalid(error.body_text()))?;

    let webhook = app.read_webhook(name.clone()).await?;
    let message = app.read(move |store| store.set_aside_message(&name, event)).await?;
    let message = message.ok_or_else(|| refusal_to_problem(unknown_message(&webhook.name, event)))?;

    let id = webhook.message_id(event, message.notice.at);
    let sent = send_once(&webhook, &id, &message.notice).await;
    app.record_single_attempt(&webhook.name, &sent);
    if sent.is_ok() {
        let request = WebhookChangeRequest::Settle(webhook.name, event, SetAsideOutcome::Resent);
        app.change_webhook(&account, request).await?;
    }
    Ok(outcome_view(&sent))
}

/// `DELETE /api/webhooks/{name}/set-aside/{event}`
async fn discard(
    State(app): AppState,
    Extension(account): Extension<Account>,
    path: MessagePath,
) -> Result<StatusCode, Problem> {
    account.require_role(Role::Admin, ALL)?;
    let Path((name, event)) = path.map_err(|error| invalid(error.body_text()))?;

    let name = app.read_webhook(name).await?.name;
    let request = WebhookChangeRequest::Settle(name, event, SetAsideOutcome::Discarded);
    app.change_webhook(&account, request).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Adds Prometheus gauges with the numbers of failing webhooks and of messages that were set aside. They name no
/// webhook, because viewers may read them.
pub(super) async fn add_metrics(app: &Arc<App>, metrics: &mut Metrics) -> Result<(), Problem> {
    let mut failing = 0;
    for (name, _) in app.read(Store::webhooks).await? {
        failing += usize::from(app.health_of_webhook(&name).await?.problem.is_some());
    }
    metrics.add_gauge(
        "webhooks_failing",
        "Webhooks whose last attempt failed, or that have set messages aside",
        failing,
    );

    let set_aside = app.read(|store| store.set_aside_count(None)).await?;
    metrics.add_gauge(
        "webhook_messages_set_aside",
        "Messages that a receiver has refused, and that wait for an admin",
        set_aside as usize,
    );
    Ok(())
}
