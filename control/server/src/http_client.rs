//! Posts JSON to an outside service, for webhooks and the adviser.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, anyhow};
use axum::http::uri::PathAndQuery;
use reqwest::header::{CONTENT_TYPE, HeaderMap};
use reqwest::{Client, Response, redirect, retry};
use tokio_rustls::rustls::crypto::ring;
use tokio_rustls::rustls::{ClientConfig, RootCertStore};

/// The timeout for name resolution, the TCP connection and the TLS handshake together.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// Posts `json` once to `server`, which is `HOST:PORT`, on a connection of its own. It uses no proxy, and follows no
/// redirect. Dropping the future or the response closes the connection.
pub(crate) async fn post_json(
    server: &str,
    tls: Option<&Arc<ClientConfig>>,
    path: &PathAndQuery,
    headers: HeaderMap,
    json: String,
) -> Result<Response> {
    let (scheme, tls) = match tls {
        Some(tls) => ("https", ClientConfig::clone(tls)),
        None => ("http", trusting_nobody()?),
    };
    let client = Client::builder()
        .tls_backend_preconfigured(tls)
        .no_proxy()
        .redirect(redirect::Policy::none())
        .retry(retry::never())
        .connect_timeout(CONNECT_TIMEOUT)
        .user_agent(concat!("hearsay/", env!("CARGO_PKG_VERSION")))
        .build()?;

    let request = client
        .post(format!("{scheme}://{server}{path}"))
        .header(CONTENT_TYPE, "application/json")
        .headers(headers)
        .body(json);
    request.send().await.map_err(root_cause)
}

/// Returns the settings of TLS for a plain connection. Without any, reqwest would load the system's authorities.
#[allow(deprecated, reason = "rustls deprecates ring, but gRPC brings it")]
fn trusting_nobody() -> Result<ClientConfig> {
    let config = ClientConfig::builder_with_provider(Arc::new(ring::default_provider()))
        .with_safe_default_protocol_versions()?
        .with_root_certificates(RootCertStore::empty());
    Ok(config.with_no_client_auth())
}

/// Returns the innermost cause of an error. The outer ones only name the step, and the URL, which may have a token.
pub(crate) fn root_cause(error: reqwest::Error) -> anyhow::Error {
    if error.is_connect() && error.is_timeout() {
        return anyhow!("no connection within {} s", CONNECT_TIMEOUT.as_secs());
    }
    anyhow!("{}", anyhow!(error.without_url()).root_cause())
}
