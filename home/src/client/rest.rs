//! A client of the REST API of a provider. The operator's commands for managing homes and the load test use it.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};
use axum::body::{Body, to_bytes};
use axum::http::{Method, Request, Response, Uri, header};
use bytes::Bytes;
use serde_json::Value;
use tokio::time::timeout;

use crate::http::HttpClient;
use crate::trust::TrustStore;

/// The timeout for a response. It is longer than the provider's gateway waits for the process that handles a request.
pub(crate) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(70);

/// The largest JSON response, in bytes.
const RESPONSE_BYTES_MAX: usize = 64 << 20;

/// A client of one provider.
pub(crate) struct RestClient {
    origin: String,
    http: HttpClient,
}

impl RestClient {
    pub(crate) fn new(url: &Uri, trust: &[PathBuf]) -> Result<Self> {
        let connector = if url.scheme_str() == Some("https") {
            let connector = TrustStore::from_files(trust)?.into_connector();
            Some(connector?)
        } else {
            None
        };
        Ok(Self {
            origin: url.to_string().trim_end_matches('/').to_owned(),
            http: HttpClient::new(connector)?,
        })
    }

    /// Sends a request, with `body` unless that is null. Returns a successful response without reading its body, and
    /// turns any other status into an error.
    pub(crate) async fn send(&self, key: &str, method: Method, path: &str, body: &Value) -> Result<Response<Body>> {
        // A key that comes from a file may begin with a byte order mark.
        let authorization = format!("Bearer {}", hearsay_base::text::strip_bom(key).trim());
        let body = if body.is_null() {
            Bytes::new()
        } else {
            body.to_string().into()
        };
        let request = Request::builder()
            .method(&method)
            .uri(format!("{}{path}", self.origin))
            .header(header::AUTHORIZATION, authorization)
            .body(body)
            .context("invalid --key")?;

        let response = self.http.send(request, RESPONSE_TIMEOUT).await.map_err(|failure| {
            let may_have_acted = failure.was_sent && !method.is_safe();
            let remedy = if may_have_acted {
                "The request may have been carried out"
            } else {
                "Check the URL and --trust"
            };
            anyhow!("no response from {}: {failure}. {remedy}", self.origin)
        })?;

        let status = response.status();
        if status.is_success() {
            return Ok(response);
        }

        let problem = self.read_json(response).await.unwrap_or_default();
        Err(anyhow!(
            "status {}: {}",
            status.as_u16(),
            problem["detail"].as_str().unwrap_or("no reason")
        ))
    }

    /// Sends a request, and returns the JSON of its successful response, or null for the status 204.
    pub(crate) async fn call(&self, key: &str, method: Method, path: &str, body: &Value) -> Result<Value> {
        let response = self.send(key, method, path, body).await?;
        if response.status() == 204 {
            Ok(Value::Null)
        } else {
            self.read_json(response).await
        }
    }

    async fn read_json(&self, response: Response<Body>) -> Result<Value> {
        let bytes = timeout(RESPONSE_TIMEOUT, to_bytes(response.into_body(), RESPONSE_BYTES_MAX))
            .await
            .ok()
            .and_then(Result::ok);
        let json = bytes.and_then(|bytes| serde_json::from_slice(&bytes).ok());
        json.ok_or_else(|| {
            anyhow!(
                "the response of {} is incomplete or no JSON: check the URL",
                self.origin
            )
        })
    }
}
