//! Sends one HTTP request to an outside service, for webhooks and for the adviser, which consults a language model.
//! It follows no redirects.

use std::sync::Arc;

use hearsay_service::tls;
use http_body_util::Full;
use hyper::body::{Bytes, Incoming};
use hyper::client::conn::http1;
use hyper::header::{CONTENT_TYPE, HOST, USER_AGENT};
use hyper::http::request::Builder;
use hyper::{Method, Response};
use hyper_util::rt::TokioIo;
use tokio_rustls::rustls::ClientConfig;

pub(crate) type HttpClientError = Box<dyn std::error::Error + Send + Sync>;

/// Posts JSON to `server`, which is `HOST:PORT`. `head` supplies the path and any further headers.
pub(crate) async fn post_json(
    server: &str,
    tls: Option<&Arc<ClientConfig>>,
    head: Builder,
    json: String,
) -> Result<Response<Incoming>, HttpClientError> {
    let default_port = if tls.is_some() { ":443" } else { ":80" };
    let request = head
        .method(Method::POST)
        .header(HOST, server.strip_suffix(default_port).unwrap_or(server))
        .header(CONTENT_TYPE, "application/json")
        .header(USER_AGENT, concat!("hearsay/", env!("CARGO_PKG_VERSION")))
        .body(Full::new(Bytes::from(json)))?;

    let stream = tls::connect(server, tls).await?;
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
    // This task ends when the caller drops either the response or the future that waits for the response.
    tokio::spawn(connection);
    Ok(sender.send_request(request).await?)
}
