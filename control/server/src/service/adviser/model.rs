//! The HTTP client with which the adviser reaches the server of its language model. That server must offer OpenAI's API
//! for chat completions.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, anyhow, bail, ensure};
use axum::http::uri::PathAndQuery;
use hearsay_control::model::text;
use hearsay_service::address::ServiceAddress;
use hearsay_service::tls;
use reqwest::StatusCode;
use reqwest::header::{AUTHORIZATION, HeaderMap, HeaderName, HeaderValue};
use serde_json::Value;
use tokio::time::timeout;
use tokio_rustls::rustls::ClientConfig;

use super::prompt::ResponseFormat;
use super::reply::printable;
use crate::http_client;
use crate::settings::Model;

/// The timeout for the whole exchange. A request is never retried, because the user is waiting and each attempt may
/// cost money.
const EXCHANGE_TIMEOUT: Duration = Duration::from_secs(120);

/// The maximum size of a response, in bytes.
const RESPONSE_BYTES_MAX: usize = 1 << 20;
/// The maximum number of bytes that are quoted from the server's error message.
const QUOTE_BYTES_MAX: usize = 300;

pub(super) struct ModelEndpoint {
    /// The address as `HOST:PORT`.
    server: String,
    tls: Option<Arc<ClientConfig>>,
    path: PathAndQuery,
    /// The API key, and the name and value of the header that carries it.
    key: Option<(String, HeaderName, HeaderValue)>,
    pub(super) format: ResponseFormat,
}

impl ModelEndpoint {
    pub(super) fn new(model: &Model) -> Result<Self> {
        // The two lists are the default ports without and with TLS, and the options that may follow the URL's `?`.
        let address = ServiceAddress::parse(
            &model.url,
            "http",
            [80, 443],
            &["ca", "format", "api-version", "key-header"],
        )?;
        let ([server], None) = (&address.servers[..], &address.login) else {
            bail!("name one server without a login, as in https://HOST/v1. HEARSAY_LLM_KEY has the key");
        };

        let option = |name: &str| address.options.get(name).map(String::as_str);
        let format = match option("format") {
            None | Some("json_schema") => ResponseFormat::JsonSchema,
            Some("json_object") => ResponseFormat::JsonObject,
            Some("text") => ResponseFormat::Text,
            Some(_) => bail!("`format=` is json_schema, json_object or text"),
        };

        let is_word = |text: &str| {
            !text.is_empty()
                && text
                    .bytes()
                    .all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte))
        };
        let query = match option("api-version") {
            None => String::new(),
            Some(version) if is_word(version) => format!("?api-version={version}"),
            Some(_) => bail!("`api-version=` needs a version such as 2024-10-21"),
        };
        let path = format!(
            "{}/chat/completions{query}",
            address.path.trim_end_matches("/chat/completions")
        );
        let path = path
            .parse()
            .map_err(|_| anyhow!("the path of the URL has a space or another character that it cannot have"))?;

        // Only Azure has an `api-version` in its URLs. It needs the key in `api-key`, because it treats a bearer token
        // as a token of Entra ID.
        let default_header = if query.is_empty() { "authorization" } else { "api-key" };
        let name = option("key-header").unwrap_or(default_header);
        let name = HeaderName::try_from(name)
            .map_err(|_| anyhow!("`key-header=` needs the name of a header, such as api-key"))?;
        let key = model.key.as_deref().map(str::trim).filter(|key| !key.is_empty());
        let key = key.map(|key| {
            let header_text = if name == AUTHORIZATION {
                format!("Bearer {key}")
            } else {
                key.to_owned()
            };
            HeaderValue::try_from(header_text)
                .map(|value| (key.to_owned(), name, value))
                .map_err(|_| anyhow!("HEARSAY_LLM_KEY has a control character"))
        });

        Ok(Self {
            server: server.clone(),
            tls: tls::client_config(&address)?,
            path,
            key: key.transpose()?,
            format,
        })
    }

    pub(super) fn server(&self) -> &str {
        &self.server
    }

    /// Requests a chat completion, and returns the body of the response. The text of an error completes the sentence
    /// "the model …".
    pub(super) async fn complete(&self, request: &Value) -> Result<Vec<u8>> {
        let too_slow = |_| {
            anyhow!(
                "has not answered within {} s: use a faster one",
                EXCHANGE_TIMEOUT.as_secs()
            )
        };
        let (status, body) = timeout(EXCHANGE_TIMEOUT, self.exchange(request))
            .await
            .map_err(too_slow)?
            .map_err(|error| anyhow!("cannot be reached: {error:#}. Start it, or correct the server's --llm"))?;

        match status {
            _ if status.is_success() => Ok(body),
            // The body of these errors is not shown, because it may quote a part of the key.
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => Err(anyhow!(
                "responds with {status}: check the server's HEARSAY_LLM_KEY, and ?key-header= in its --llm"
            )),
            StatusCode::BAD_REQUEST | StatusCode::UNPROCESSABLE_ENTITY if self.format != ResponseFormat::Text => {
                let message = self.error_message(&body);
                let simpler_format = if self.format == ResponseFormat::JsonSchema {
                    "json_object"
                } else {
                    "text"
                };
                let remedy =
                    format!("If it refuses the `response_format`, add ?format={simpler_format} to the server's --llm");
                Err(anyhow!(
                    "responds with {status}: {}. {remedy}",
                    message.trim_end_matches('.')
                ))
            }
            _ => Err(anyhow!("responds with {status}: {}", self.error_message(&body))),
        }
    }

    /// Sends the request and reads the response. Dropping the future closes the connection, which stops the model.
    async fn exchange(&self, request: &Value) -> Result<(StatusCode, Vec<u8>)> {
        let headers = HeaderMap::from_iter(self.key.iter().map(|(_, name, value)| (name.clone(), value.clone())));
        let json = request.to_string();
        let mut response = http_client::post_json(&self.server, self.tls.as_ref(), &self.path, headers, json).await?;

        let mut body = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(http_client::root_cause)? {
            ensure!(body.len() + chunk.len() <= RESPONSE_BYTES_MAX, "length limit exceeded");
            body.extend_from_slice(&chunk);
        }
        Ok((response.status(), body))
    }

    /// Extracts the message from an error response in any of the usual forms, and removes the API key from it.
    fn error_message(&self, body: &[u8]) -> String {
        let body: Value = serde_json::from_slice(body).unwrap_or_default();
        let message = [&body["error"]["message"], &body["error"], &body["message"]]
            .into_iter()
            .find_map(Value::as_str);
        let mut message = printable(message.unwrap_or("check the server's --llm and --llm-model"));
        if let Some((key, ..)) = &self.key {
            message = message.replace(key, "…");
        }
        text::clean(&message, QUOTE_BYTES_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wrong_option_is_named() {
        for (query, reason) in [
            ("format=xml", "json_object or text"),
            ("api-version=", "`api-version=` needs"),
            ("api-version=1%26a=b", "`api-version=` needs"),
            ("key-header=a%0Ab", "`key-header=` needs"),
            ("apiversion=1", "api-version="),
        ] {
            let model = Model::new(format!("http://127.0.0.1/v1?{query}"), "m".to_owned(), None);
            assert!(
                format!("{:#}", ModelEndpoint::new(&model).err().expect(query)).contains(reason),
                "{query}"
            );
        }
    }
}
