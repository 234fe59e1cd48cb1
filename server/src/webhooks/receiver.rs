//! Signs a webhook's message as the Standard Webhooks specification requires, and makes one attempt to send it. No
//! error message includes the full URL, because it may contain a token.

use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyper::header::{AUTHORIZATION, RETRY_AFTER};
use hyper::http::uri::PathAndQuery;
use hyper::{Request, StatusCode};
use ring::hmac::{self, HMAC_SHA256};
use server_base::address::ServiceAddress;
use server_base::tls;
use tokio::time::timeout;
use tokio_rustls::rustls::ClientConfig;

use super::Webhook;
use crate::clock::wall_time;
use crate::http_client;

pub(super) const SECRET_PREFIX: &str = "whsec_";

/// The timeout for one attempt to send a message.
const SEND_TIMEOUT: Duration = Duration::from_secs(15);

/// The maximum length of a webhook's URL, in bytes.
const URL_BYTES_MAX: usize = 4096;

/// The HTTP endpoint to which a webhook posts, with the key for signing.
pub(crate) struct WebhookReceiver {
    server: String,
    tls: Option<Arc<ClientConfig>>,
    path: PathAndQuery,
    /// The value of the `Authorization` header, if the URL has a user and password.
    authorization: Option<String>,
    signing_key: hmac::Key,
}

/// A failed attempt to send a message.
pub(crate) struct DeliveryFailure {
    pub(crate) detail: String,
    /// The delay that the receiver requested with `Retry-After`.
    pub(crate) retry_after: Option<Duration>,
}

/// Splits a URL into its address and its path with the query. The fragment is dropped.
fn split_url(url: &str) -> Result<(ServiceAddress, &str), String> {
    let url = url.split('#').next().unwrap_or(url);
    let server_start = url.find("://").map_or(0, |at| at + "://".len());
    let path_start = url[server_start..]
        .find(['/', '?'])
        .map_or(url.len(), |at| server_start + at);
    let (origin, path) = url.split_at(path_start);
    let default_ports = [80, 443];
    let allowed_options: &[&str] = &[];
    Ok((
        ServiceAddress::parse(origin, "http", default_ports, allowed_options)?,
        path,
    ))
}

/// Returns the scheme and the server of a URL, without a default port. The result is empty for an invalid URL.
pub(super) fn origin(url: &str) -> String {
    let Ok((address, _)) = split_url(url) else {
        return String::new();
    };

    let (scheme, default_port) = if address.is_tls {
        ("https", ":443")
    } else {
        ("http", ":80")
    };
    let server = &address.servers[0];
    format!("{scheme}://{}", server.strip_suffix(default_port).unwrap_or(server))
}

impl WebhookReceiver {
    pub(crate) fn new(webhook: &Webhook) -> Result<Self, String> {
        if webhook.url.len() > URL_BYTES_MAX {
            return Err(format!("the URL has more than {URL_BYTES_MAX} bytes"));
        }

        let (address, path) = split_url(&webhook.url)?;
        let [server] = &address.servers[..] else {
            return Err("the URL names several servers: name one".to_owned());
        };
        let slash = if path.starts_with('/') { "" } else { "/" };
        let path = format!("{slash}{path}").parse().ok().filter(|_| path.is_ascii());
        let path = path.ok_or("the URL has a space or another character that it cannot have: write it as %XX")?;

        let tls = match (&webhook.ca, address.is_tls) {
            (Some(_), false) => return Err("`ca` needs TLS: begin the URL with https://".to_owned()),
            (Some(pem), true) => Some(tls::config_trusting(pem.as_bytes()).map_err(|error| format!("`ca`: {error}"))?),
            (None, _) => tls::client_config_with_hint(&address, "--ca FILE")?,
        };

        let encoded_key = webhook.secret.strip_prefix(SECRET_PREFIX).unwrap_or(&webhook.secret);
        let key = STANDARD
            .decode(encoded_key)
            .ok()
            .filter(|key| (24..=64).contains(&key.len()));
        let key = key.ok_or("the secret is not `whsec_` and the base64 of 24 to 64 bytes: leave it out to get one")?;

        let credentials = address
            .login
            .as_ref()
            .map(|(user, password)| STANDARD.encode(format!("{user}:{password}")));
        Ok(Self {
            server: server.clone(),
            tls,
            path,
            authorization: credentials.map(|credentials| format!("Basic {credentials}")),
            signing_key: hmac::Key::new(HMAC_SHA256, &key),
        })
    }

    /// Posts `body` once. `id` identifies the message, and stays the same across retries.
    pub(crate) async fn send(&self, id: &str, body: &str) -> Result<(), DeliveryFailure> {
        let unix_millis = wall_time().0;
        let timestamp = unix_millis / 1000;
        let signature = hmac::sign(&self.signing_key, format!("{id}.{timestamp}.{body}").as_bytes());
        let mut head = Request::builder()
            .uri(self.path.clone())
            .header("webhook-id", id)
            .header("webhook-timestamp", timestamp)
            .header("webhook-signature", format!("v1,{}", STANDARD.encode(signature)));
        if let Some(login) = &self.authorization {
            head = head.header(AUTHORIZATION, login);
        }

        let failed = |detail| DeliveryFailure { detail, retry_after: None };
        let post = http_client::post_json(&self.server, self.tls.as_ref(), head, body.to_owned());
        let response = timeout(SEND_TIMEOUT, post)
            .await
            .map_err(|_| {
                failed(format!(
                    "{} has not responded within {} s",
                    self.server,
                    SEND_TIMEOUT.as_secs()
                ))
            })?
            .map_err(|error| failed(format!("cannot reach {}: {error}", self.server)))?;

        let remedy = match response.status() {
            status if status.is_success() => return Ok(()),
            status if status.is_redirection() => ": redirects are not followed, so set the final URL",
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => ": check the URL and the secret",
            StatusCode::NOT_FOUND | StatusCode::GONE => ": check the URL",
            _ => "",
        };
        let retry_after = response
            .headers()
            .get(RETRY_AFTER)
            .and_then(|value| value.to_str().ok()?.parse().ok());
        let detail = format!("{} responds with {}{remedy}", self.server, response.status());
        Err(DeliveryFailure {
            detail,
            retry_after: retry_after.map(Duration::from_secs),
        })
    }
}
