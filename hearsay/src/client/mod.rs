//! The HTTP/1.1 client with which commands call the API of the local agent, over a Unix socket, or the API of the
//! control server, over TCP.

mod answer;
mod connection;
mod lines;
mod refusal;
#[cfg(test)]
mod tests;
mod url;

use std::fmt::{self, Display, Formatter};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use http_body_util::Full;
use hyper::body::{Bytes, Incoming};
use hyper::header::{AUTHORIZATION, CONTENT_LENGTH, CONTENT_TYPE, HOST, USER_AGENT};
use hyper::{Method, Request, Response};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode, percent_encode};
use serde::de::DeserializeOwned;
use tokio::time::timeout;

use crate::error::Error;
use crate::tls::Trust;
use crate::{output, socket};
pub(crate) use answer::ResponseReader;
pub(crate) use connection::fetch_certificates;
use connection::{RemoteServer, RequestSender};
pub(crate) use lines::{HistoryStream, history_selection};
pub(crate) use url::Url;

/// The default timeout for the head of a response, and for each further part of a body that is not a stream. Even
/// joining or leaving takes an agent at most 5 s.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(15);

/// The timeout for requests that wait for other members, such as `--sync`, and for those whose data has to be
/// transferred first: a part of a file, a long message or a long response.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(60);

/// The timeout for `hearsay ask`. The server gives its language model two minutes.
const ADVICE_TIMEOUT: Duration = Duration::from_secs(135);

// The routes that need a special timeout.
pub(crate) const ADVICE_PATH: &str = "/api/advice";
pub(crate) const DRAIN_PATH: &str = "/api/drain";
pub(crate) const LONG_MESSAGES_PATH: &str = "/api/long-messages";
pub(crate) const OWNERS_PATH: &str = "/api/owners";
/// The route of `hearsay request`, which sends a query to one member and returns its response.
pub(crate) const REQUESTS_PATH: &str = "/api/requests";
pub(crate) const SEEN_PATH: &str = "/api/seen";
pub(crate) const STATE_PATH: &str = "/api/state";
pub(crate) const SYNC_PATH: &str = "/api/sync";
pub(crate) const TAKE_MESSAGE_PATH: &str = "/api/long-messages/take";

/// The header that asks for a response in JSON.
const ACCEPT_JSON: Header<'_> = ("accept", "application/json");

/// The name and the value of an HTTP header.
type Header<'a> = (&'static str, &'a str);

/// A client for the API of an agent or of a server.
#[derive(Debug, Clone)]
pub(crate) enum Client {
    /// The agent at a Unix socket.
    Agent(PathBuf),
    /// A control server.
    Server(Arc<RemoteServer>),
}

/// An error, with the HTTP status if a response was received.
#[derive(Debug)]
pub(crate) struct RequestFailure {
    pub(crate) status: Option<u16>,
    pub(crate) error: Error,
}

impl From<Error> for RequestFailure {
    fn from(error: Error) -> Self {
        Self { status: None, error }
    }
}

impl Client {
    /// Returns a client for the agent at `socket`. By default it uses the first of the usual sockets at which an agent
    /// answers.
    pub(crate) fn new(socket: Option<PathBuf>) -> Self {
        Self::Agent(socket.unwrap_or_else(socket::find))
    }

    /// Returns a client for a server. `token` authenticates an account, and is empty before a login. `trust` applies
    /// only to HTTPS.
    pub(crate) fn server(url: Url, trust: Trust, token: String) -> Self {
        Self::Server(Arc::new(RemoteServer::new(url, trust, token)))
    }

    /// Sends a GET request, and returns the JSON text of the response.
    pub(crate) async fn get(&self, path: &str) -> Result<String, Error> {
        self.send("GET", path, "").await
    }

    /// Sends a GET request, and returns the body of the response as bytes.
    pub(crate) async fn get_bytes(&self, path: &str) -> Result<Vec<u8>, Error> {
        self.get_reader(path)
            .await?
            .read_up_to(usize::MAX)
            .await
            .map_err(|error| self.lost_error(&error))
    }

    /// Sends a GET request, and parses the JSON of the response.
    pub(crate) async fn get_json<T: DeserializeOwned>(&self, path: &str) -> Result<T, Error> {
        parse(&self.get(path).await?)
    }

    /// Sends a GET request to an agent. Returns the parsed response, and the number of the last entry in the agent's
    /// history that the response reflects.
    pub(crate) async fn get_json_with_position<T: DeserializeOwned>(&self, path: &str) -> Result<(T, u64), Error> {
        let mut answer = self.get_reader(path).await?;
        let text = answer.read_text().await.map_err(|error| self.lost_error(&error))?;
        let position = answer.header("last-event-id").and_then(|number| number.parse().ok());
        let value = parse(&text)?;
        let position = position.ok_or_else(|| self.lost_error(&"the header Last-Event-ID is missing"))?;
        Ok((value, position))
    }

    /// Sends a request, and returns the body of the response.
    pub(crate) async fn send(&self, method: &str, path: &str, body: &str) -> Result<String, Error> {
        self.send_with_headers(method, path, body, &[ACCEPT_JSON]).await
    }

    /// Sends a POST request that asks for the details of its result.
    pub(crate) async fn send_for_details(&self, path: &str, body: &str) -> Result<String, Error> {
        self.send_with_headers("POST", path, body, &[ACCEPT_JSON, ("prefer", "return=representation")])
            .await
    }

    /// Sends a request with an idempotency key. If the request is repeated with the same key, the server does not act
    /// twice.
    pub(crate) async fn send_keyed(&self, method: &str, path: &str, body: &str, key: &str) -> Result<String, Error> {
        self.send_with_headers(method, path, body, &[ACCEPT_JSON, ("idempotency-key", key)])
            .await
    }

    /// Sends a request whose body may be any bytes, and returns the body of the response. An error includes the HTTP
    /// status, for callers that handle some statuses themselves.
    pub(crate) async fn send_bytes(&self, method: &str, path: &str, body: Vec<u8>) -> Result<String, RequestFailure> {
        let mut answer = self.open_bytes(method, path, body.into(), &[ACCEPT_JSON]).await?;
        Ok(answer.read_text().await.map_err(|error| self.lost_error(&error))?)
    }

    /// Sends a GET request, and returns the response with its body unread, so that it can be read line by line.
    pub(crate) async fn get_reader(&self, path: &str) -> Result<ResponseReader, Error> {
        self.open("GET", path, "", &[]).await
    }

    /// Opens a stream of server-sent events, each of which is a line of JSON.
    pub(crate) async fn open_event_stream(
        &self,
        method: &str,
        path: &str,
        body: &str,
    ) -> Result<ResponseReader, Error> {
        self.open(method, path, body, &[("accept", "text/event-stream")]).await
    }

    /// Sends a request with additional headers, and reads the whole body of the response.
    async fn send_with_headers(
        &self,
        method: &str,
        path: &str,
        body: &str,
        headers: &[Header<'_>],
    ) -> Result<String, Error> {
        self.open(method, path, body, headers)
            .await?
            .read_text()
            .await
            .map_err(|error| self.lost_error(&error))
    }

    /// Works like `open_bytes`, but takes text and omits the status from an error.
    async fn open(
        &self,
        method: &str,
        path: &str,
        body: &str,
        headers: &[Header<'_>],
    ) -> Result<ResponseReader, Error> {
        self.open_bytes(method, path, body.to_owned().into(), headers)
            .await
            .map_err(|failure| failure.error)
    }

    /// Sends a request, and returns the response with its body unread. A status other than success is an error, and so
    /// is a web page, which cannot come from the API.
    async fn open_bytes(
        &self,
        method: &str,
        path: &str,
        body: Bytes,
        headers: &[Header<'_>],
    ) -> Result<ResponseReader, RequestFailure> {
        let request = self.build_request(method, path, body, headers)?;
        let (response, sender) = self.exchange(request).await?;
        let status = response.status();
        print_warnings(&response);

        let connection = match self {
            Self::Agent(_) => None,
            Self::Server(remote) => Some((Arc::clone(remote), sender)),
        };
        let answer = ResponseReader::new(response, connection);

        if status.is_success() && !answer.is_html() {
            return Ok(answer);
        }

        let error = refusal::to_error(self, &format!("{method} {path}"), status, answer).await;
        Err(RequestFailure { status: Some(status.as_u16()), error })
    }

    /// Builds a request with the headers that the agent or server needs.
    fn build_request(
        &self,
        method: &str,
        path: &str,
        body: Bytes,
        headers: &[Header<'_>],
    ) -> Result<Request<Full<Bytes>>, Error> {
        let mut request = Request::builder().method(method);
        request = match self {
            Self::Agent(_) => request.uri(path).header(HOST, "agent"),
            Self::Server(remote) => request
                .uri(format!("{}{path}", remote.url.path))
                .header(HOST, remote.url.authority()),
        };

        if let Some(token) = self.token() {
            request = request.header(AUTHORIZATION, format!("Bearer {token}"));
        }

        if method != "GET" {
            let is_file = method == "PUT" && matches!(self, Self::Server(_));
            let content_type = if is_file || path.starts_with(LONG_MESSAGES_PATH) {
                "application/octet-stream"
            } else {
                "application/json"
            };
            request = request
                .header(CONTENT_TYPE, content_type)
                .header(CONTENT_LENGTH, body.len());
        }

        request = request.header(USER_AGENT, concat!("hearsay/", env!("CARGO_PKG_VERSION")));
        for &(name, value) in headers {
            request = request.header(name, value);
        }

        request.body(Full::from(body)).map_err(|error| {
            let path = path.escape_debug();
            Error::Usage(format!(
                "cannot send {method} {path}: {error}. Check names and keys for odd characters"
            ))
        })
    }

    /// Sends a request, and waits for the head of its response. Returns the response and the connection that it came
    /// on.
    async fn exchange(&self, request: Request<Full<Bytes>>) -> Result<(Response<Incoming>, RequestSender), Error> {
        let is_safe = request.method().is_safe();
        let timed_out = |_| {
            self.lost_error(&format_args!(
                "it takes too long{}",
                if is_safe { "" } else { ", and may still act" }
            ))
        };

        // The server accepts a part of a file only at one offset, so such a request can safely be repeated.
        let is_file = request.method() == Method::PUT && matches!(self, Self::Server(_));
        let time_limit = match request.uri().path() {
            // The agent acknowledges the message when it responds, so the response must be read however late it comes.
            TAKE_MESSAGE_PATH => Duration::MAX,
            DRAIN_PATH | LONG_MESSAGES_PATH | OWNERS_PATH | REQUESTS_PATH | SEEN_PATH | SYNC_PATH => TRANSFER_TIMEOUT,
            _ if is_file => TRANSFER_TIMEOUT,
            path if path.starts_with("/api/queries/") || path.starts_with(STATE_PATH) => TRANSFER_TIMEOUT,
            // The server renders a folder for all its hosts before it responds.
            path if path.starts_with("/api/configurations/") || path.starts_with("/api/drift") => TRANSFER_TIMEOUT,
            path if path.ends_with("/sync") => TRANSFER_TIMEOUT,
            path if path.ends_with(ADVICE_PATH) => ADVICE_TIMEOUT,
            _ => RESPONSE_TIMEOUT,
        };

        // The server may close a kept connection at any time, so only a request that can be repeated uses one. If the
        // attempt fails, the request is sent again on a new connection.
        if let Self::Server(remote) = self
            && (is_safe || is_file)
            && let Some(mut sender) = remote.take_idle()
        {
            let attempt = async {
                sender.ready().await?;
                sender.send_request(request.clone()).await
            };
            if let Ok(response) = timeout(time_limit, attempt).await.map_err(timed_out)? {
                return Ok((response, sender));
            }
        }

        let mut sender = match self {
            Self::Agent(socket) => connection::connect_to_agent(socket).await?,
            Self::Server(remote) => remote.connect().await?,
        };
        let result = timeout(time_limit, sender.send_request(request))
            .await
            .map_err(timed_out)?;
        match result {
            Ok(response) => Ok((response, sender)),
            Err(error) if error.is_parse() => Err(Error::Failed(format!(
                "no answer from {self}: this is no HTTP. Does the address begin with https://?"
            ))),
            Err(error) => Err(self.lost_error(&answer::root_cause(&error))),
        }
    }

    fn token(&self) -> Option<&str> {
        match self {
            Self::Agent(_) => None,
            Self::Server(remote) => Some(remote.token.as_str()).filter(|token| !token.is_empty()),
        }
    }

    /// Returns the error for a response that did not arrive, or did not arrive completely.
    fn lost_error(&self, reason: &dyn Display) -> Error {
        Error::Lost(format!("no answer from {self}: {reason}"))
    }
}

impl Display for Client {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Agent(socket) => write!(f, "the agent at {}", socket.display()),
            Self::Server(remote) => write!(f, "the server at {}", remote.url.address_with_path()),
        }
    }
}

/// Prints the warnings in the headers of a response, such as the names of the schedules that the request has broken.
fn print_warnings(response: &Response<Incoming>) {
    // A proxy may have joined the headers by commas. A comma within a warning is percent-encoded.
    let headers = response.headers().get_all("hearsay-warning").into_iter();
    for encoded in headers.flat_map(|header| header.as_bytes().split(|&byte| byte == b',')) {
        let warning = percent_decode(encoded).decode_utf8_lossy();
        output::warn(format_args!("warning: {}", output::escape(warning.trim())));
    }
}

/// Parses the JSON of a response.
pub(crate) fn parse<T: DeserializeOwned>(json: &str) -> Result<T, Error> {
    serde_json::from_str(json).map_err(|error| {
        Error::Failed(format!(
            "cannot read the answer: {error}. Has this program the version of its agent or server?"
        ))
    })
}

/// Percent-encodes a text for use in the path or query of a URL.
pub(crate) fn encode(text: &str) -> String {
    encode_bytes(text.as_bytes())
}

/// Like [`encode`], for bytes that need not be text.
pub(crate) fn encode_bytes(bytes: &[u8]) -> String {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    percent_encode(bytes, RESERVED).to_string()
}
