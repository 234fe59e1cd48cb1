//! A minimal HTTP client for the API of the container engine (Docker), over its Unix socket.

use std::io;
use std::time::Duration;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use thiserror::Error;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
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
            let mut text = Vec::new();
            self.open_stream(method, path, body)
                .await?
                .read_to_end(&mut text)
                .await?;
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

    /// Sends a request and returns the connection, from which the body of the answer can be read.
    pub(super) async fn open_stream(
        &self,
        method: &str,
        path: &str,
        body: &Value,
    ) -> Result<BufReader<UnixStream>, ApiError> {
        let mut stream = BufReader::new(UnixStream::connect(&self.socket).await?);

        let body = if body.is_null() {
            String::new()
        } else {
            body.to_string()
        };
        // HTTP/1.0 is used because its responses end with the connection. In HTTP/1.1 the body could come in chunks.
        let request = format!(
            "{method} {}{path} HTTP/1.0\r\nHost: docker\r\nContent-Type: application/json\r\n\
             Content-Length: {}\r\n\r\n{body}",
            self.version_prefix,
            body.len()
        );
        stream.write_all(request.as_bytes()).await?;

        let mut line = String::new();
        stream.read_line(&mut line).await?;
        let status = line.split(' ').nth(1).and_then(|code| code.parse().ok()).unwrap_or(0);
        // The headers are not needed. They end with an empty line.
        while !line.trim_end().is_empty() {
            line.clear();
            stream.read_line(&mut line).await?;
        }

        if (200..400).contains(&status) {
            return Ok(stream);
        }

        let mut text = String::new();
        stream.read_to_string(&mut text).await?;
        let reason = serde_json::from_str::<Value>(&text).ok();
        let message = reason
            .and_then(|reason| Some(reason["message"].as_str()?.to_owned()))
            .unwrap_or(text);
        Err(ApiError::Refused { status, message })
    }
}

/// A reader of a container's output, as the engine streams it.
#[derive(Debug)]
pub(super) struct ContainerOutput {
    stream: BufReader<UnixStream>,
    /// True if the container has a terminal. Its output is then a raw stream without frames.
    tty: bool,
}

impl ContainerOutput {
    pub(super) fn new(stream: BufReader<UnixStream>, tty: bool) -> Self {
        Self { stream, tty }
    }

    /// Returns whether the next chunk of output was written to standard output, and that chunk. With a terminal, the
    /// flag is always false. An empty chunk marks the end.
    pub(super) async fn next_chunk(&mut self) -> io::Result<(bool, Vec<u8>)> {
        let mut chunk = Vec::new();
        if self.tty {
            self.stream.fill_buf().await?;
            chunk.extend_from_slice(self.stream.buffer());
            self.stream.consume(chunk.len());
            return Ok((false, chunk));
        }

        // Each frame begins with the number of the file descriptor, three zeros, and the length.
        let mut frame_header = [0; 8];
        match self.stream.read_exact(&mut frame_header).await {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok((false, chunk)),
            result => result?,
        };

        let length = u32::from_be_bytes([frame_header[4], frame_header[5], frame_header[6], frame_header[7]]);
        (&mut self.stream).take(length.into()).read_to_end(&mut chunk).await?;
        let is_stdout = frame_header[0] == 1;
        Ok((is_stdout, chunk))
    }
}

/// Encodes a value for the query part of a path.
pub(super) fn escape_query_value(value: &str) -> String {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');
    utf8_percent_encode(value, RESERVED).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::net::UnixListener;

    /// Starts a fake engine that answers one request with `answer`, and returns a client for it.
    fn fake_engine(folder: &tempfile::TempDir, answer: &'static str) -> Engine {
        let socket = folder.path().join("socket");
        let listener = UnixListener::bind(&socket).expect("the folder is new");

        tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.expect("a request comes");
            let mut request = [0; 1000];
            let length = stream.read(&mut request).await.expect("it can be read");
            assert!(request[..length].starts_with(b"GET /v1.44/x HTTP/1.0\r\n"));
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

    #[test]
    fn values_in_a_path_are_escaped() {
        assert_eq!(
            escape_query_value("{\"a\":[\"b=1\"]}"),
            "%7B%22a%22%3A%5B%22b%3D1%22%5D%7D"
        );
    }
}
