//! The HTTP routes that send and receive long messages. The payload is the raw body of the request or response, not
//! JSON.

use std::time::Duration;

use axum::body::Bytes;
use axum::extract::State;
use axum::extract::rejection::BytesRejection;
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use hearsay_web::Parameters;
use serde::Deserialize;
use tokio::time::timeout;

use super::{AppState, Problem};
use crate::{Error, LONG_MESSAGE_MAX, LongMessage, SendOptions};

/// The timeout for sending a message. The client's connection is idle meanwhile, and the server closes idle connections
/// after a minute.
const SEND_TIMEOUT: Duration = Duration::from_secs(55);
/// The time for which a request waits for a message to arrive.
const TAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// The query string that names the receiving member.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct SendParameters {
    /// The member's name or address.
    to: String,
    /// True if the message goes through a third member when no connection can be opened.
    #[serde(default)]
    relay: bool,
}

/// Handles `POST /api/long-messages`: sends the body to a member, and waits until its application has taken it.
pub(super) async fn send(
    State(app): State<AppState>,
    Parameters(SendParameters { to, relay }): Parameters<SendParameters>,
    body: Result<Bytes, BytesRejection>,
) -> Result<StatusCode, Problem> {
    let payload = body.map_err(|error| match error.status() {
        StatusCode::PAYLOAD_TOO_LARGE => Problem::new(
            413,
            "payload too long",
            format!("at most {LONG_MESSAGE_MAX} bytes are allowed: split it"),
        ),
        status => Problem::new(status.as_u16(), "the body cannot be read", error.body_text()),
    })?;

    let too_slow = |_| Error::Unconfirmed {
        member: to.clone(),
        reason: format!("it took more than {SEND_TIMEOUT:?}"),
    };
    let options = SendOptions::default().relay(relay);
    let result = timeout(SEND_TIMEOUT, app.agent.send_long_with(&to, payload, options))
        .await
        .map_err(too_slow)?;
    result
        .map(|()| StatusCode::NO_CONTENT)
        .map_err(|error| super::problem::member_problem(error, "to"))
}

/// Handles `POST /api/long-messages/take`: returns the next long message, or status 204 if none arrives in time.
///
/// The message counts as delivered once this response begins, even if the client never reads it.
pub(super) async fn take(State(app): State<AppState>) -> Result<Response, Problem> {
    let message = tokio::select! {
        message = timeout(TAKE_TIMEOUT, app.agent.receive_long()) => message.ok(),
        () = app.shutdown_signal() => None,
    };
    let Some(LongMessage { who, address, payload }) = message.transpose()? else {
        return Ok(StatusCode::NO_CONTENT.into_response());
    };

    let headers = [
        ("hearsay-who", percent_encode(&who)),
        ("hearsay-address", address.to_string()),
    ];
    Ok((headers, payload).into_response())
}

/// Percent-encodes a member's name, so that it is a valid header value.
fn percent_encode(name: &str) -> String {
    let is_plain = |byte: u8| byte.is_ascii_graphic() && byte != b'%';
    name.bytes()
        .map(|byte| {
            if is_plain(byte) {
                char::from(byte).into()
            } else {
                format!("%{byte:02X}")
            }
        })
        .collect()
}
