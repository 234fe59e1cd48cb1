//! The HTTP client of the command line, the provider and notifications. It follows no redirects, uses no proxy, and
//! repeats nothing.

pub(crate) mod address;
pub(crate) mod delivery;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, anyhow};
use axum::body::{Body, to_bytes};
use axum::http::{Request, Response};
use bytes::Bytes;
use hearsay_service::certificate::crypto_provider;
use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use reqwest::{Client, ClientBuilder, redirect, retry};
use tokio::time::timeout;
use tokio_rustls::rustls::{ClientConfig, RootCertStore};

use crate::trust::Connector;

/// The default timeout for connecting. It also sets the TCP timeouts after which a server that acknowledges nothing
/// counts as lost.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// The time for which an idle connection stays in the pool. It is shorter than the time after which Hearsay's servers
/// close an idle connection.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// The maximum size of a response body that `fetch` reads, in bytes.
const RESPONSE_BYTES_MAX: usize = 64 << 20;

/// The reason why a request has no response. Its message is the innermost cause, on which people can act, and never
/// has the URL, which may be a secret.
#[derive(Debug, thiserror::Error)]
#[error("{}", cause.root_cause())]
pub(crate) struct HttpFailure {
    /// False if the request certainly did not reach the server.
    pub(crate) was_sent: bool,
    cause: anyhow::Error,
}

#[derive(Clone)]
pub(crate) struct HttpClient(Client);

/// A resolver that gives the same addresses for every name.
struct FixedAddresses(Vec<SocketAddr>);

impl HttpClient {
    /// Creates a client. If a TLS connector is given, all connections are encrypted.
    pub(crate) fn new(tls: Option<Connector>) -> Result<Self> {
        Ok(Self(client_builder(tls, CONNECT_TIMEOUT)?.build()?))
    }

    /// Sends a request, and returns the response as soon as its headers have arrived, which must be within `limit`.
    pub(crate) async fn send(&self, request: Request<Bytes>, limit: Duration) -> Result<Response<Body>, HttpFailure> {
        let response = timeout(limit, self.0.execute(request.try_into()?)).await;
        let response = response.map_err(|_| timeout_failure(limit))??;
        Ok(Response::from(response).map(Body::new))
    }

    /// Sends a request, and returns the response with its whole body, which must arrive within `limit`.
    pub(crate) async fn fetch(&self, request: Request<Bytes>, limit: Duration) -> Result<Response<Bytes>, HttpFailure> {
        let fetch = async {
            let (parts, body) = self.send(request, limit).await?.into_parts();
            let body = to_bytes(body, RESPONSE_BYTES_MAX)
                .await
                .map_err(|error| HttpFailure { was_sent: true, cause: error.into() })?;
            Ok(Response::from_parts(parts, body))
        };
        timeout(limit, fetch).await.map_err(|_| timeout_failure(limit))?
    }
}

/// Returns the failure for a request that has timed out.
fn timeout_failure(limit: Duration) -> HttpFailure {
    HttpFailure {
        was_sent: true,
        cause: anyhow!("no response within {} s", limit.as_secs()),
    }
}

/// Returns the settings of a client. `limit` is the timeout for the DNS lookup and the TCP and TLS handshakes together.
fn client_builder(tls: Option<Connector>, limit: Duration) -> Result<ClientBuilder> {
    let is_encrypted = tls.is_some();
    let config = match tls {
        Some(Connector(config)) => Arc::unwrap_or_clone(config),
        // Without settings of ours, reqwest would read the system's authorities, and fail if there are none.
        None => ClientConfig::builder_with_provider(crypto_provider())
            .with_safe_default_protocol_versions()?
            .with_root_certificates(RootCertStore::empty())
            .with_no_client_auth(),
    };

    let builder = Client::builder()
        .tls_backend_preconfigured(config)
        .https_only(is_encrypted)
        .http1_only()
        .no_proxy()
        .redirect(redirect::Policy::none())
        .retry(retry::never())
        .pool_idle_timeout(IDLE_TIMEOUT)
        .connect_timeout(limit)
        .tcp_keepalive(limit)
        .tcp_keepalive_interval(limit);
    #[cfg(target_os = "linux")]
    let builder = builder.tcp_user_timeout(2 * limit);
    Ok(builder)
}

impl From<reqwest::Error> for HttpFailure {
    fn from(error: reqwest::Error) -> Self {
        Self {
            was_sent: !error.is_builder() && !error.is_connect(),
            cause: error.without_url().into(),
        }
    }
}

impl Resolve for FixedAddresses {
    fn resolve(&self, _: Name) -> Resolving {
        let addresses: Addrs = Box::new(self.0.clone().into_iter());
        Box::pin(async { Ok(addresses) })
    }
}
