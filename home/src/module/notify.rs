//! Sends the notifications of a module (the process in a household) over HTTP, to webhooks and to the push service
//! ntfy.
//!
//! A *channel* is a configured destination of notifications. Error messages never include its address, because the
//! address is a secret. The *driver* is the thread that owns the home's state.

use std::time::Duration;

use axum::body::Body;
use axum::http::{Request, header};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use home_core::house::{ChannelDelivery, DeliveryError};
use home_core::model::Now;
use home_core::model::channel::{Alert, Notification, NotificationCause};
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};
use tokio::runtime::Handle;
use tokio::sync::mpsc;

use super::driver::{Driver, QueuedInput};
use crate::clock;
use crate::http::HttpClient;
use crate::trust::TrustStore;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(12);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(20);

/// The delay, in milliseconds, from which a message for ntfy states the time of its event.
const LATE_AFTER_MS: i64 = 60_000;

/// Runs deliveries outside the driver's thread, and returns their results to it.
pub(super) struct Notifier {
    pub(super) runtime: Handle,
    pub(super) driver: mpsc::WeakSender<QueuedInput>,
}

impl Driver {
    /// Starts a task for each delivery that is due. The task reports its result through the driver's queue.
    pub(super) fn send_notifications(&mut self, now: Now) {
        for delivery in self.house.channels.poll(now) {
            let at = delivery.notification.at;
            let driver = self.notifier.driver.upgrade();
            let time = (now.wall - at >= LATE_AFTER_MS).then(|| self.house.format_time(at));

            self.notifier.runtime.spawn(async move {
                let result = attempt_delivery(&delivery, time).await;
                let report = move |driver: &mut Self| {
                    if let Some(error) = driver.house.channels.on_result(&delivery, result, clock::now()) {
                        // The failure is counted and logged like an exceeded limit.
                        driver.limits.count_exceeded_limit(
                            "notification",
                            format_args!("the channel {}: {error}", delivery.name),
                        );
                    }
                };
                driver?.send(QueuedInput::Request(Box::new(report))).await.ok()
            });
        }
    }
}

/// Makes one attempt at a delivery. `time` is the formatted time of the event, if the delivery is late.
async fn attempt_delivery(delivery: &ChannelDelivery, time: Option<String>) -> Result<(), DeliveryError> {
    let request = build_request(delivery, time).map_err(DeliveryError::NoResponse)?;
    let is_https = request.uri().scheme_str() == Some("https");
    let tls = is_https
        .then(|| TrustStore::new(Vec::new()).into_connector())
        .transpose()
        .map_err(|error| DeliveryError::NoResponse(error.to_string()))?;
    let http = HttpClient::with_timeout(tls, CONNECT_TIMEOUT);

    let response = http
        .send(request, RESPONSE_TIMEOUT)
        .await
        .map_err(|failure| DeliveryError::NoResponse(failure.reason))?;
    if response.status().is_success() {
        return Ok(());
    }

    let retry_after_ms = response
        .headers()
        .get(header::RETRY_AFTER)
        .and_then(|value| value.to_str().ok()?.parse::<u32>().ok())
        .map(|seconds| i64::from(seconds) * 1000);
    Err(DeliveryError::Status(response.status().as_u16(), retry_after_ms))
}

fn build_request(
    ChannelDelivery { channel, notification, .. }: &ChannelDelivery,
    time: Option<String>,
) -> Result<Request<Body>, String> {
    let url = channel.url().map_err(|error| error.to_string())?;
    let authority = url.authority().map_or("", |it| it.as_str());
    let (login, host) = authority
        .rsplit_once('@')
        .map_or((None, authority), |(login, host)| (Some(login), host));

    // ntfy accepts JSON only at its root path, so the topic moves into the body. Posting to the topic's own path would
    // need the title in a header.
    let root_and_topic = url.path().trim_end_matches('/').rsplit_once('/');
    let (path, body) = match root_and_topic.filter(|_| channel.ntfy.is_some()) {
        Some((root, topic)) => (format!("{root}/"), ntfy_body(notification, topic, time)),
        None => (url.path().to_owned(), json!(notification)),
    };

    let scheme = url.scheme_str().unwrap_or_default();
    let query = url.query().map(|query| format!("?{query}")).unwrap_or_default();
    let mut request = Request::post(format!("{scheme}://{host}{path}{query}"))
        .header(header::CONTENT_TYPE, "application/json")
        .header(header::USER_AGENT, "hearsay-home");

    let basic = login.map(|login| format!("Basic {}", STANDARD.encode(Vec::from_iter(percent_decode_str(login)))));
    let bearer = channel.token.as_ref().map(|token| format!("Bearer {}", token.trim()));
    if let Some(authorization) = bearer.or(basic) {
        request = request.header(header::AUTHORIZATION, authorization);
    }

    request
        .body(Body::from(body.to_string()))
        .map_err(|error| error.to_string())
}

/// Returns the JSON body of a message for ntfy.
fn ntfy_body(Notification { kind, title, text, times, .. }: &Notification, topic: &str, time: Option<String>) -> Value {
    let repeats = (*times > 1).then(|| format!("{times} times"));
    let notes: Vec<_> = repeats.into_iter().chain(time).collect();
    let message = if notes.is_empty() {
        text.clone()
    } else {
        format!("{text} ({})", notes.join(", last at "))
    };
    // In ntfy, 5 is the highest priority and 3 is the default.
    let priority = if *kind == NotificationCause::Alert(Alert::Alarm) {
        5
    } else {
        3
    };
    json!({ "topic": topic, "title": title, "message": message, "priority": priority })
}
