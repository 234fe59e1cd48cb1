//! Signs a webhook's message as the Standard Webhooks specification requires, and makes one attempt to send it. No
//! error message includes the full URL, because it may contain a token.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use axum::http::uri::PathAndQuery;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hearsay_control::model::time::Time;
use hearsay_service::address::ServiceAddress;
use hearsay_service::tls;
use reqwest::StatusCode;
use reqwest::header::{AUTHORIZATION, HeaderMap, HeaderValue, RETRY_AFTER};
use ring::hmac::{self, HMAC_SHA256};
use tokio::time::timeout;
use tokio_rustls::rustls::ClientConfig;

use super::{DeliveryFailure, Webhook};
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
    /// The key of a replaced secret, with the time until which it also signs.
    old_signing_key: Option<(hmac::Key, Time)>,
}

/// Splits a URL into its address and its path with the query. The fragment is dropped.
fn split_url(url: &str) -> Result<(ServiceAddress, &str)> {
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

fn signing_key(secret: &str) -> Result<hmac::Key> {
    let encoded = secret.strip_prefix(SECRET_PREFIX).unwrap_or(secret);
    let bytes = STANDARD
        .decode(encoded)
        .ok()
        .filter(|key| (24..=64).contains(&key.len()));
    let bytes =
        bytes.context("the secret is not `whsec_` and the base64 of 24 to 64 bytes: leave it out to get one")?;
    Ok(hmac::Key::new(HMAC_SHA256, &bytes))
}

/// Parses the header `Retry-After`, which has either a number of seconds or a date (RFC 9110 §10.2.3).
fn parse_retry_after(value: &str, now: Time) -> Option<Duration> {
    if let Ok(seconds) = value.parse() {
        return Some(Duration::from_secs(seconds));
    }

    let date = jiff::fmt::rfc2822::parse(value).ok()?;
    let unix_millis = u64::try_from(date.timestamp().as_millisecond()).ok()?;
    Some(Time(unix_millis).since(now))
}

impl WebhookReceiver {
    pub(crate) fn new(webhook: &Webhook) -> Result<Self> {
        if webhook.url.len() > URL_BYTES_MAX {
            bail!("the URL has more than {URL_BYTES_MAX} bytes");
        }

        let (address, path) = split_url(&webhook.url)?;
        let [server] = &address.servers[..] else {
            bail!("the URL names several servers: name one");
        };
        let slash = if path.starts_with('/') { "" } else { "/" };
        let path = format!("{slash}{path}").parse().ok().filter(|_| path.is_ascii());
        let path = path.context("the URL has a space or another character that it cannot have: write it as %XX")?;

        let tls = match (&webhook.ca, address.is_tls) {
            (Some(_), false) => bail!("`ca` needs TLS: begin the URL with https://"),
            (Some(pem), true) => Some(
                tls::config_trusting(pem.as_bytes())
                    .map_err(|error| anyhow!(error))
                    .context("`ca`")?,
            ),
            (None, _) => tls::client_config_with_hint(&address, "--ca FILE")?,
        };

        let old_signing_key = match &webhook.old_secret {
            Some(old) => Some((signing_key(&old.secret)?, old.until)),
            None => None,
        };
        let credentials = address
            .login
            .as_ref()
            .map(|(user, password)| STANDARD.encode(format!("{user}:{password}")));
        Ok(Self {
            server: server.clone(),
            tls,
            path,
            authorization: credentials.map(|credentials| format!("Basic {credentials}")),
            signing_key: signing_key(&webhook.secret)?,
            old_signing_key,
        })
    }

    /// Posts `body` once. `id` identifies the message, and stays the same across retries.
    pub(crate) async fn send(&self, id: &str, body: &str) -> Result<(), DeliveryFailure> {
        let failed = |detail| DeliveryFailure { detail, status: None, retry_after: None };
        let post = async {
            let headers = self.headers(id, body)?;
            http_client::post_json(&self.server, self.tls.as_ref(), &self.path, headers, body.to_owned()).await
        };
        let response = timeout(SEND_TIMEOUT, post)
            .await
            .map_err(|_| {
                failed(format!(
                    "{} has not responded within {} s",
                    self.server,
                    SEND_TIMEOUT.as_secs()
                ))
            })?
            .map_err(|error| failed(format!("cannot reach {}: {error:#}", self.server)))?;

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
            .and_then(|value| parse_retry_after(value.to_str().ok()?, wall_time()));
        let detail = format!("{} responds with {}{remedy}", self.server, response.status());
        Err(DeliveryFailure {
            detail,
            status: Some(response.status().as_u16()),
            retry_after,
        })
    }

    /// Returns the headers that identify and sign a message.
    fn headers(&self, id: &str, body: &str) -> Result<HeaderMap> {
        let now = wall_time();
        let timestamp = now.0 / 1000;
        let signatures = self.sign(&format!("{id}.{timestamp}.{body}"), now);

        let mut headers = HeaderMap::new();
        headers.insert("webhook-id", HeaderValue::from_str(id)?);
        headers.insert("webhook-timestamp", timestamp.into());
        headers.insert("webhook-signature", HeaderValue::from_str(&signatures)?);
        if let Some(login) = &self.authorization {
            headers.insert(AUTHORIZATION, HeaderValue::from_str(login)?);
        }
        Ok(headers)
    }

    /// Returns the value of the header `webhook-signature`: a signature for each valid secret, separated by spaces.
    fn sign(&self, content: &str, now: Time) -> String {
        let old_key = self.old_signing_key.iter().filter(|(_, until)| now < *until);
        let keys = std::iter::once(&self.signing_key).chain(old_key.map(|(key, _)| key));

        let signatures = keys.map(|key| format!("v1,{}", STANDARD.encode(hmac::sign(key, content.as_bytes()))));
        signatures.collect::<Vec<_>>().join(" ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_after_has_seconds_or_a_date() {
        // This is 1994-11-06 08:48:37 UTC.
        let now = Time(784_111_717_000);
        let seconds = |value| parse_retry_after(value, now).map(|pause| pause.as_secs());

        assert_eq!(seconds("120"), Some(120));
        assert_eq!(seconds("Sun, 06 Nov 1994 08:49:37 GMT"), Some(60));
        assert_eq!(seconds("Sat, 05 Nov 1994 08:49:37 GMT"), Some(0));
        assert_eq!(seconds("soon"), None);
    }
}
