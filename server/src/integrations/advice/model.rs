//! Sends a request to the server of the model.

use std::sync::Arc;
use std::time::Duration;

use control::model::text;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::Bytes;
use hyper::client::conn::http1;
use hyper::header::{AUTHORIZATION, CONTENT_TYPE, HOST, HeaderValue, USER_AGENT};
use hyper::{Request, StatusCode, Uri};
use hyper_util::rt::TokioIo;
use serde_json::Value;
use server_base::address::Address;
use server_base::tls;
use tokio::time::timeout;
use tokio_rustls::rustls::ClientConfig;

use super::reply::printable;
use crate::integrations::Model;

/// Time for the whole exchange. It is not repeated: the asker is waiting, and each attempt may cost money.
const TIME_MAX: Duration = Duration::from_secs(120);

/// Most bytes of a response, and of an error that is quoted.
const RESPONSE_MAX: usize = 1 << 20;
const QUOTE_MAX: usize = 300;

pub(super) struct Endpoint {
    server: String,
    tls: Option<Arc<ClientConfig>>,
    path: Uri,
    /// The key, and the header that has it.
    key: Option<(String, HeaderValue)>,
}

impl Endpoint {
    pub(super) fn new(model: &Model) -> Result<Self, String> {
        let address = Address::parse(&model.url, "http", [80, 443], &["ca"])?;
        let ([server], None) = (&address.servers[..], &address.login) else {
            return Err(
                "name one server without a login, as in https://HOST/v1. HEARSAY_LLM_KEY has the key".to_owned()
            );
        };
        let path = format!("{}/chat/completions", address.path.trim_end_matches("/chat/completions"));
        let path =
            path.parse().map_err(|_| "the path of the URL has a space or another character that it cannot have")?;
        let key = model.key.as_deref().map(str::trim).filter(|key| !key.is_empty()).map(|key| {
            let header = HeaderValue::try_from(format!("Bearer {key}"));
            header.map(|header| (key.to_owned(), header)).map_err(|_| "HEARSAY_LLM_KEY has a control character")
        });
        Ok(Self { server: server.clone(), tls: tls::config(&address)?, path, key: key.transpose()? })
    }

    pub(super) fn server(&self) -> &str {
        &self.server
    }

    /// Returns the body of the response. An error completes "the model …".
    pub(super) async fn complete(&self, request: &Value) -> Result<Bytes, String> {
        let too_slow = |_| format!("has not answered within {} s: use a faster one", TIME_MAX.as_secs());
        let (status, body) = timeout(TIME_MAX, self.exchange(request))
            .await
            .map_err(too_slow)?
            .map_err(|error| format!("cannot be reached: {error}. Start it, or correct the server's --llm"))?;
        match status {
            _ if status.is_success() => Ok(body),
            // Their text may quote a part of the key.
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => {
                Err(format!("responds with {status}: check the server's HEARSAY_LLM_KEY"))
            }
            _ => Err(format!("responds with {status}: {}", self.explain(&body))),
        }
    }

    async fn exchange(&self, request: &Value) -> Result<(StatusCode, Bytes), Box<dyn std::error::Error + Send + Sync>> {
        let usual_port = if self.tls.is_some() { ":443" } else { ":80" };
        let mut head = Request::post(self.path.clone())
            .header(HOST, self.server.strip_suffix(usual_port).unwrap_or(&self.server))
            .header(CONTENT_TYPE, "application/json")
            .header(USER_AGENT, concat!("hearsay/", env!("CARGO_PKG_VERSION")));
        if let Some((_, header)) = &self.key {
            head = head.header(AUTHORIZATION, header);
        }
        let request = head.body(Full::new(Bytes::from(request.to_string())))?;
        let stream = tls::connect(&self.server, self.tls.as_ref()).await?;
        let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
        // It ends when the response, or the wait for it, is dropped. The model then stops working.
        tokio::spawn(connection);
        let (head, body) = sender.send_request(request).await?.into_parts();
        Ok((head.status, Limited::new(body, RESPONSE_MAX).collect().await?.to_bytes()))
    }

    /// Returns the message of an error, in any of the usual forms.
    fn explain(&self, body: &[u8]) -> String {
        let body: Value = serde_json::from_slice(body).unwrap_or_default();
        let message = [&body["error"]["message"], &body["error"], &body["message"]].into_iter().find_map(Value::as_str);
        let mut message = printable(message.unwrap_or("check the server's --llm and --llm-model"));
        if let Some((key, _)) = &self.key {
            message = message.replace(key, "…");
        }
        text::clean(&message, QUOTE_MAX)
    }
}
