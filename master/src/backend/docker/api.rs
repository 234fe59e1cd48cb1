//! A client for the API of the container engine (Docker), over its Unix socket.
//!
//! It uses hyper, which the live page needs anyway. reqwest would lengthen the build of the first experiment.

use std::io;
use std::time::Duration;

use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper::header::{CONTENT_TYPE, HOST};
use hyper_util::rt::TokioIo;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use thiserror::Error;
use tokio::net::UnixStream;

/// The path of the engine's socket, unless `DOCKER_HOST` or a Docker context names another.
pub(super) const DEFAULT_SOCKET: &str = "/var/run/docker.sock";

/// The timeout of a request whose response is read to its end. A streamed response has none.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(120);

/// A client of a container engine.
#[derive(Debug, Clone)]
pub struct Engine {
    socket: String,
    /// The version prefix of every path, such as `/v1.44`. It is empty until the version is known.
    version_prefix: String,
}

/// The reason why a request failed.
#[derive(Debug, Error)]
pub(super) enum ApiError {
    /// The engine cannot be reached, or its answer cannot be read.
    #[error(transparent)]
    Connection(#[from] io::Error),
    /// The engine refused the request.
    #[error("{message} (status {status})")]
    Refused {
        /// The HTTP status code.
        status: u16,
        /// The reason that the engine gives.
        message: String,
    },
}

impl Engine {
    /// Creates a client for the engine at `socket`. With a `version`, all requests ask for that version of the API.
    pub(super) fn new(socket: &str, version: Option<&str>) -> Self {
        Self {
            socket: socket.to_owned(),
            version_prefix: version.map_or_default(|version| format!("/v{version}")),
        }
    }

    /// Returns the path of the engine's socket.
    pub(super) fn socket(&self) -> &str {
        &self.socket
    }

    /// Sends a request and returns the JSON of the answer, or `Null` if the answer has no body.
    pub(super) async fn call(&self, method: &str, path: &str, body: &Value) -> Result<Value, ApiError> {
        let answer = async {
            let text = read_whole(self.open_stream(method, path, body).await?).await?;
            Ok(if text.is_empty() {
                Value::Null
            } else {
                serde_json::from_slice(&text).map_err(io::Error::from)?
            })
        };

        let timed_out = |_| Err(io::Error::from(io::ErrorKind::TimedOut).into());
        tokio::time::timeout(REQUEST_TIMEOUT, answer)
            .await
            .unwrap_or_else(timed_out)
    }

    /// Sends a request, and returns the body of the answer as it arrives.
    pub(super) async fn open_stream(&self, method: &str, path: &str, body: &Value) -> Result<Incoming, ApiError> {
        let request = hyper::Request::builder()
            .method(method)
            .uri(format!("{}{path}", self.version_prefix))
            .header(HOST, "docker")
            .header(CONTENT_TYPE, "application/json")
            .body(if body.is_null() {
                String::new()
            } else {
                body.to_string()
            })
            .map_err(io::Error::other)?;

        let stream = TokioIo::new(UnixStream::connect(&self.socket).await?);
        let (mut sender, connection) = hyper::client::conn::http1::handshake(stream)
            .await
            .map_err(io::Error::other)?;
        tokio::spawn(connection);
        let response = sender.send_request(request).await.map_err(io::Error::other)?;

        let status = response.status().as_u16();
        if status < 400 {
            return Ok(response.into_body());
        }

        let text = read_whole(response.into_body()).await?;
        let reason = serde_json::from_slice::<Value>(&text).ok();
        let message = reason
            .and_then(|reason| Some(reason["message"].as_str()?.to_owned()))
            .unwrap_or_else(|| String::from_utf8_lossy(&text).into_owned());
        Err(ApiError::Refused { status, message })
    }
}

async fn read_whole(body: Incoming) -> io::Result<hyper::body::Bytes> {
    Ok(body.collect().await.map_err(io::Error::other)?.to_bytes())
}

/// A reader of a container's output, as the engine streams it.
#[derive(Debug)]
pub(super) struct ContainerOutput {
    body: Incoming,
    /// The bytes that have arrived, but were not returned yet.
    pending: Vec<u8>,
    /// True if the container has a terminal. Its output is then a raw stream without frames.
    tty: bool,
}

impl ContainerOutput {
    pub(super) fn new(body: Incoming, tty: bool) -> Self {
        Self { body, pending: Vec::new(), tty }
    }

    /// Returns whether the next chunk of output was written to standard output, and that chunk. With a terminal, the
    /// flag is always false. An empty chunk marks the end. This method is cancel safe.
    pub(super) async fn next_chunk(&mut self) -> io::Result<(bool, Vec<u8>)> {
        loop {
            if let Some(chunk) = self.take_chunk() {
                return Ok(chunk);
            }
            let Some(frame) = self.body.frame().await else {
                return Ok((false, Vec::new()));
            };
            self.pending
                .extend(frame.map_err(io::Error::other)?.into_data().unwrap_or_default());
        }
    }

    fn take_chunk(&mut self) -> Option<(bool, Vec<u8>)> {
        if self.tty {
            return (!self.pending.is_empty()).then(|| (false, std::mem::take(&mut self.pending)));
        }

        // Each frame begins with the number of the file descriptor, three zeros, and the length.
        let (header @ &[descriptor, _, _, _, length @ ..], rest) = self.pending.split_first_chunk::<8>()?;
        let chunk = rest.get(..u32::from_be_bytes(length) as usize)?.to_vec();
        self.pending.drain(..header.len() + chunk.len());
        Some((descriptor == 1, chunk))
    }
}

/// Encodes a value for the query part of a path.
pub(super) fn escape_query_value(value: &str) -> String {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');
    utf8_percent_encode(value, RESERVED).to_string()
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::UnixListener;

    use super::*;

    /// Starts a fake engine that answers one request with `answer`, and returns a client for it.
    fn fake_engine(folder: &tempfile::TempDir, answer: &'static str) -> Engine {
        let socket = folder.path().join("socket");
        let listener = UnixListener::bind(&socket).expect("the folder is new");

        tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.expect("a request comes");
            let mut request = [0; 1000];
            let length = stream.read(&mut request).await.expect("it can be read");
            assert!(request[..length].starts_with(b"GET /v1.44/x HTTP/1.1\r\n"));
            stream.write_all(answer.as_bytes()).await.expect("the other side reads");
        });

        Engine::new(&socket.to_string_lossy(), Some("1.44"))
    }

    #[tokio::test]
    async fn answers_and_refusals_are_read() {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let engine = fake_engine(&folder, "HTTP/1.0 200 OK\r\nServer: x\r\n\r\n[1]");
        assert_eq!(
            engine.call("GET", "/x", &Value::Null).await.expect("it is accepted"),
            serde_json::json!([1])
        );

        let folder = tempfile::tempdir().expect("a temporary folder");
        let engine = fake_engine(&folder, "HTTP/1.0 404 Not Found\r\n\r\n{\"message\":\"no x\"}");
        let error = engine.call("GET", "/x", &Value::Null).await.expect_err("it is refused");
        assert_eq!(error.to_string(), "no x (status 404)");
    }

    #[tokio::test]
    async fn an_answer_that_is_cut_short_is_an_error() {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let engine = fake_engine(&folder, "HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\n1");
        assert!(engine.call("GET", "/x", &Value::Null).await.is_err());
    }

    #[tokio::test]
    async fn the_frames_of_a_container_need_not_match_the_chunks_of_http() {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let answer = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n\
                      3\r\n\x01\0\0\r\n10\r\n\0\0\0\0\x02ab\x02\0\0\0\0\0\0\x01c\r\n0\r\n\r\n";
        let body = fake_engine(&folder, answer)
            .open_stream("GET", "/x", &Value::Null)
            .await;

        let mut output = ContainerOutput::new(body.expect("it is accepted"), false);
        for (is_stdout, text) in [(true, "ab"), (false, "c"), (false, "")] {
            assert_eq!(
                output.next_chunk().await.expect("it is whole"),
                (is_stdout, text.into())
            );
        }
    }

    #[test]
    fn values_in_a_path_are_escaped() {
        assert_eq!(
            escape_query_value("{\"a\":[\"b=1\"]}"),
            "%7B%22a%22%3A%5B%22b%3D1%22%5D%7D"
        );
    }
}
