//! Turns an unsuccessful HTTP response into an error that tells the user what to do. The response may come from the API
//! of the agent or server, or from a proxy in front of it.

use hyper::StatusCode;
use serde::Deserialize;

use super::{Client, ResponseReader};
use crate::error::Error;
use crate::output;

/// The number of bytes after which reading the body of an unsuccessful response stops.
const BODY_BYTES_MAX: usize = 1 << 20;

/// The maximum number of characters that are quoted from a response that does not come from the API.
const QUOTED_CHARS_MAX: usize = 200;

/// The JSON body with which the API reports an error.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Problem {
    title: String,
    detail: String,
    /// What has become of a request to a member.
    outcome: String,
}

/// Returns the error for an unsuccessful response. `request` is the method and the path of the request, for the
/// message.
pub(super) async fn to_error(client: &Client, request: &str, status: StatusCode, mut answer: ResponseReader) -> Error {
    if let Some(location) = answer.header("location").filter(|_| status.is_redirection()) {
        return Error::Failed(format!(
            "{request}: {client} redirects to {location}. Redirects are not followed: log in with the final address"
        ));
    }

    let body = answer.read_up_to(BODY_BYTES_MAX).await.unwrap_or_default();
    let Problem { title, detail, outcome } = serde_json::from_slice(&body).unwrap_or_default();
    let reason = [detail, title].into_iter().find(|text| !text.is_empty());
    // The reason may quote what other users have written.
    let reason = reason.map(|text| Vec::from_iter(text.lines().map(output::escape)).join("\n"));
    let describe_foreign = || {
        format!(
            "{request}: {client} answers {status}{}",
            describe_foreign_body(status, &body, answer.is_html())
        )
    };

    // `Error::Lost` means that the request may or may not have been carried out.
    match (client, status.as_u16(), reason) {
        (_, _, Some(reason)) if outcome == "may_have_run" => Error::Unconfirmed(reason),
        (Client::Server(_), 502..=504, Some(reason)) => Error::Lost(reason),
        (Client::Server(_), 502..=504, None) => client.lost_error(&format_args!("its proxy answers {status}")),
        (_, 401, Some(_)) if client.token().is_some() => {
            Error::Failed(format!("the login at {client} has ended: hearsay login"))
        }
        // The request had no token, as before a login. The server then demands one only for a path that is not one of
        // its routes.
        (Client::Server(_), 401, Some(_)) if answer.header("www-authenticate").is_some() => Error::Failed(format!(
            "{request}: {client} has no such route. Check the path of the address: a proxy must strip its sub-path"
        )),
        // The API's error for an unknown route points to its OpenAPI description.
        (_, 404, Some(reason)) if reason.contains("/api/openapi.json") => Error::Failed(format!(
            "{client} runs an older release: upgrade it ({request} is unknown there)"
        )),
        (_, 400, Some(reason)) if reason.contains("unknown field `") => {
            Error::Failed(format!("{client} runs an older release: upgrade it ({reason})"))
        }
        (_, _, reason) => Error::Failed(reason.unwrap_or_else(describe_foreign)),
    }
}

/// Describes a body that is not an error of the API, as text to append to an error message.
fn describe_foreign_body(status: StatusCode, body: &[u8], is_html: bool) -> String {
    let body = String::from_utf8_lossy(body);
    let quote = |text: &str| {
        let line: String = text
            .trim()
            .lines()
            .next()
            .unwrap_or_default()
            .chars()
            .take(QUOTED_CHARS_MAX)
            .collect();
        if line.is_empty() || line == status.to_string() {
            String::new()
        } else {
            format!(" ({})", output::escape(&line))
        }
    };

    if !is_html {
        return quote(&body);
    }

    let title = body
        .split_once("<title>")
        .and_then(|(_, rest)| rest.split_once("</title>"));
    let remedy = match status {
        StatusCode::PAYLOAD_TOO_LARGE => "raise the proxy's limit for the size of requests",
        _ => "check the scheme, port and path of the address, and the proxy's settings",
    };
    format!(
        " with a web page{}, not with the API: {remedy}",
        quote(title.map_or("", |(title, _)| title))
    )
}
