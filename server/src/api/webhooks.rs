//! The API routes that manage webhooks, the URLs to which the server posts events that need attention. Webhooks report
//! events of all clusters, so only an admin of all clusters may see or change them.
//!
//! Changes go through the *driver*, the server's thread that owns the database.

use std::sync::Arc;

use axum::extract::State;
use axum::http::StatusCode;
use axum::routing::{get, post};
use axum::{Extension, Json};
use control::model::account::{ALL, Role};
use gossip_node::http::{Body, Problem, Segment, gauge};
use serde_json::{Value, json};

use super::access::Account;
use super::{App, AppState, Routes, refusal_to_problem};
use crate::clock::wall_time;
use crate::driver::DriverMessage;
use crate::health;
use crate::store::Store;
use crate::store::webhooks::{WebhookChangeRequest, unknown_webhook};
use crate::webhooks::{Webhook, WebhookEdit, WebhookNotice, WebhookReceiver};

pub(super) fn routes() -> Routes {
    vec![
        ("/api/webhooks", get(list).post(add)),
        ("/api/webhooks/{name}", get(show).patch(edit).delete(remove)),
        ("/api/webhooks/{name}/test", post(test)),
    ]
}

impl App {
    async fn read_webhook(self: &Arc<Self>, name: String) -> Result<Webhook, Problem> {
        let missing = refusal_to_problem(unknown_webhook(&name));
        self.read(move |store| store.webhook(&name)).await?.ok_or(missing)
    }

    /// Returns a webhook without its secret, and with only the origin of its URL. `text_only` says that the body of its
    /// messages has only the field `text`.
    fn webhook_view(&self, webhook: &Webhook) -> Value {
        let Webhook { name, events, text_only, author, created_at, .. } = webhook;
        let health::HealthReport { state, problem, .. } = self.webhook_health.report(name);
        json!({
            "name": name, "origin": webhook.origin(), "events": events, "text_only": text_only, "author": author,
            "created_at": created_at, "state": state, "problem": problem,
        })
    }
}

/// `GET /api/webhooks`
async fn list(State(app): AppState, Extension(account): Extension<Account>) -> Result<Json<Vec<Value>>, Problem> {
    account.require_role(Role::Admin, ALL)?;

    let view = |(name, webhook): (String, Option<Webhook>)| match webhook {
        Some(webhook) => app.webhook_view(&webhook),
        // The key that encrypts this webhook's row is missing, so only its name and health are known.
        None => {
            let health::HealthReport { state, problem, .. } = app.webhook_health.report(&name);
            json!({ "name": name, "state": state, "problem": problem })
        }
    };

    Ok(Json(app.read(Store::webhooks).await?.into_iter().map(view).collect()))
}

/// `POST /api/webhooks`
async fn add(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Body(settings): Body<WebhookEdit>,
) -> Result<(StatusCode, Json<Value>), Problem> {
    account.require_role(Role::Admin, ALL)?;

    let webhook = Webhook::new(account.name.clone(), wall_time(), settings);
    let webhook = Box::new(webhook.map_err(|detail| Problem::new(400, "not valid", detail))?);

    let mut view = app.webhook_view(&webhook);
    view["secret"] = webhook.secret.as_str().into();

    app.ask_driver(|reply| DriverMessage::Webhook(account.name, WebhookChangeRequest::Add(webhook), reply))
        .await?;
    Ok((StatusCode::CREATED, Json(view)))
}

/// `GET /api/webhooks/{name}`
async fn show(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Segment(name): Segment,
) -> Result<Json<Value>, Problem> {
    account.require_role(Role::Admin, ALL)?;
    Ok(Json(app.webhook_view(&app.read_webhook(name).await?)))
}

/// `PATCH /api/webhooks/{name}`
async fn edit(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Segment(name): Segment,
    Body(settings): Body<WebhookEdit>,
) -> Result<Json<Value>, Problem> {
    account.require_role(Role::Admin, ALL)?;
    // Reading the webhook first gives a specific error if the key that encrypts its row is missing.
    app.read_webhook(name.clone()).await?;
    app.ask_driver(|reply| {
        DriverMessage::Webhook(
            account.name,
            WebhookChangeRequest::Edit(name.clone(), Box::new(settings)),
            reply,
        )
    })
    .await?;
    Ok(Json(app.webhook_view(&app.read_webhook(name).await?)))
}

/// `DELETE /api/webhooks/{name}`
async fn remove(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Segment(name): Segment,
) -> Result<StatusCode, Problem> {
    account.require_role(Role::Admin, ALL)?;
    app.ask_driver(|reply| DriverMessage::Webhook(account.name, WebhookChangeRequest::Remove(name), reply))
        .await
        .map(|_| StatusCode::NO_CONTENT)
}

/// `POST /api/webhooks/{name}/test`
async fn test(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Segment(name): Segment,
) -> Result<Json<Value>, Problem> {
    account.require_role(Role::Admin, ALL)?;
    let failure = send_test(&app, &app.read_webhook(name).await?, &account.name)
        .await
        .err();
    Ok(Json(json!({ "delivered": failure.is_none(), "detail": failure })))
}

/// Sends a test message immediately, without retrying.
async fn send_test(app: &App, webhook: &Webhook, who: &str) -> Result<(), String> {
    let now = wall_time();
    let id = format!("msg_{}_test_{}", webhook.id, now.0);
    let notice = WebhookNotice::test(now, &webhook.name, who);
    WebhookReceiver::new(webhook)?
        .send(&id, &notice.body(webhook.text_only))
        .await
        .map_err(|failure| failure.detail)?;
    app.webhook_health
        .update(&webhook.name, |health| health.on_success("test"));
    Ok(())
}

/// Appends a Prometheus gauge with the number of failing webhooks.
pub(super) fn add_metrics(app: &App, text: &mut String) {
    let failing = app
        .webhook_health
        .reports()
        .iter()
        .filter(|report| report.state == health::HealthState::Failing)
        .count();
    gauge(
        text,
        "webhooks_failing",
        "Webhooks whose last attempt failed.",
        // The gauge has one value, without labels.
        [(String::new(), failing)],
    );
}
