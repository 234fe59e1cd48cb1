//! Makes the HTTP requests of a home's notifications, to webhooks and to the push service ntfy, and of its heartbeat.
//!
//! Error messages never include an address, because it is a secret. Redirects are never followed.

use std::net::SocketAddr;
use std::time::Duration;

use axum::http::request::Builder;
use axum::http::{Method, Request, Uri, header};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use hearsay_home_core::house::DeliveryError;
use hearsay_home_core::model::channel::{Alert, Channel, Notification, NotificationCause};
use hearsay_home_core::model::heartbeat::Heartbeat;
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};

use super::address::{AllowedRange, resolve_permitted};
use super::{FixedAddresses, HttpClient, client_builder};
use crate::trust::TrustStore;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(12);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(20);

/// Makes one attempt to deliver a notification. `time` is the formatted time of its event, if the delivery is late.
pub(crate) async fn deliver(
    channel: &Channel,
    notification: &Notification,
    time: Option<String>,
) -> Result<(), DeliveryError> {
    let any_address = None;
    send(notification_request(channel, notification, time)?, any_address).await
}

/// Works like [`deliver`], but connects only to a public address or to one in the ranges `allowed`.
pub(crate) async fn deliver_in_public(
    channel: &Channel,
    notification: &Notification,
    allowed: &[AllowedRange],
) -> Result<(), DeliveryError> {
    let late_time = None;
    let request = notification_request(channel, notification, late_time)?;

    let addresses = resolve_permitted(request.uri(), allowed).await;
    if addresses.is_empty() {
        return Err(DeliveryError::AddressRefused);
    }
    send(request, Some(addresses)).await
}

/// Calls the URL of a heartbeat once.
pub(crate) async fn call_heartbeat(heartbeat: &Heartbeat) -> Result<(), DeliveryError> {
    let url = heartbeat.url().map_err(no_response)?;
    let token = None;
    let request = start_request(Method::GET, &url, url.path(), token).body(Bytes::new());

    let any_address = None;
    send(request.map_err(no_response)?, any_address).await
}

/// Sends a request, to one of `addresses` if they are given. Only a status of 2xx is a success.
async fn send(request: Request<Bytes>, addresses: Option<Vec<SocketAddr>>) -> Result<(), DeliveryError> {
    let is_https = request.uri().scheme_str() == Some("https");
    let tls = is_https
        .then(|| TrustStore::new(Vec::new()).into_connector())
        .transpose()
        .map_err(no_response)?;
    let mut builder = client_builder(tls, CONNECT_TIMEOUT).map_err(no_response)?;
    if let Some(addresses) = addresses {
        builder = builder.dns_resolver(FixedAddresses(addresses));
    }
    let http = HttpClient(builder.build().map_err(no_response)?);

    let response = http.send(request, RESPONSE_TIMEOUT).await.map_err(no_response)?;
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

fn no_response(error: impl std::fmt::Display) -> DeliveryError {
    DeliveryError::NoResponse(format!("{error:#}"))
}

fn notification_request(
    channel: &Channel,
    notification: &Notification,
    time: Option<String>,
) -> Result<Request<Bytes>, DeliveryError> {
    let url = channel.url().map_err(no_response)?;

    // ntfy accepts JSON only at its root path, so the topic moves into the body. Posting to the topic's own path would
    // need the title in a header.
    let root_and_topic = url.path().trim_end_matches('/').rsplit_once('/');
    let (path, body) = match root_and_topic.filter(|_| channel.ntfy.is_some()) {
        Some((root, topic)) => (format!("{root}/"), ntfy_body(notification, topic, time)),
        None => (url.path().to_owned(), json!(notification)),
    };

    start_request(Method::POST, &url, &path, channel.token.as_deref())
        .header(header::CONTENT_TYPE, "application/json")
        .body(Bytes::from(body.to_string()))
        .map_err(no_response)
}

/// Begins a request for `url`, with `path` in place of the URL's own. It is authorised by the bearer token `token`, or
/// else by the login in the URL.
fn start_request(method: Method, url: &Uri, path: &str, token: Option<&str>) -> Builder {
    let authority = url.authority().map_or("", |it| it.as_str());
    let (login, host) = authority
        .rsplit_once('@')
        .map_or((None, authority), |(login, host)| (Some(login), host));

    let scheme = url.scheme_str().unwrap_or_default();
    let query = url.query().map_or_default(|query| format!("?{query}"));
    let request = Request::builder()
        .method(method)
        .uri(format!("{scheme}://{host}{path}{query}"))
        .header(header::USER_AGENT, "hearsay-home");

    let basic = login.map(|login| format!("Basic {}", STANDARD.encode(Vec::from_iter(percent_decode_str(login)))));
    let bearer = token.map(|token| format!("Bearer {}", token.trim()));
    match bearer.or(basic) {
        Some(authorization) => request.header(header::AUTHORIZATION, authorization),
        None => request,
    }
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
    let priority = match kind {
        NotificationCause::Alert(Alert::Alarm) => 5,
        NotificationCause::Offline => 4,
        _ => 3,
    };
    json!({ "topic": topic, "title": title, "message": message, "priority": priority })
}
