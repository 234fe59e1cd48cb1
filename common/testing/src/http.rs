//! A minimal HTTP client for tests, which sends one request on a connection that the test has opened.
//!
//! It speaks HTTP/1.0, so a response has no chunks and ends with the connection.

use std::io::{BufRead as _, BufReader, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};

use serde_json::Value;
use tokio::io::{AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::time::timeout;

use crate::TIMEOUT;

/// A request that is not yet sent.
#[derive(Debug)]
#[must_use]
pub struct Request {
    /// The method and the path.
    line: String,
    host: String,
    /// The additional headers, each ending in CRLF.
    headers: String,
    body: Vec<u8>,
}

/// The response to a request.
#[derive(Debug)]
pub struct Response {
    /// The status code.
    pub status: u16,
    /// The status line and the headers.
    pub head: String,
    /// The body. It is empty after `Request::open`, where the caller reads the body itself.
    pub body: String,
}

/// Opens a connection on which reading and writing have a timeout.
#[track_caller]
pub fn connect(address: impl ToSocketAddrs) -> TcpStream {
    let stream = TcpStream::connect(address).expect("the server accepts a connection");
    stream.set_read_timeout(Some(TIMEOUT)).expect("the socket is open");
    stream.set_write_timeout(Some(TIMEOUT)).expect("the socket is open");
    stream
}

impl Request {
    /// Returns a request to `localhost` without a body.
    pub fn new(method: &str, path: &str) -> Self {
        Self {
            line: format!("{method} {path}"),
            host: "localhost".to_owned(),
            headers: String::new(),
            body: Vec::new(),
        }
    }

    /// Sets the header `Host`.
    pub fn host(self, host: &str) -> Self {
        Self { host: host.to_owned(), ..self }
    }

    /// Adds headers of the form `Name: value`.
    pub fn headers(mut self, headers: &[&str]) -> Self {
        self.headers.extend(headers.iter().flat_map(|header| [header, "\r\n"]));
        self
    }

    /// Adds the header `Authorization`.
    pub fn bearer(self, token: &str) -> Self {
        self.headers(&[&format!("Authorization: Bearer {token}")])
    }

    /// Sets the body.
    pub fn body(self, body: impl Into<Vec<u8>>) -> Self {
        Self { body: body.into(), ..self }
    }

    /// Returns the whole request, whose last bytes are the body.
    pub fn to_bytes(&self) -> Vec<u8> {
        let Self { line, host, headers, body } = self;
        let head = format!(
            "{line} HTTP/1.0\r\nHost: {host}\r\n{headers}Content-Length: {}\r\n\r\n",
            body.len()
        );
        [head.as_bytes(), body].concat()
    }

    /// Sends the request, and reads the whole response.
    #[track_caller]
    pub fn send(&self, stream: impl Read + Write) -> Response {
        let (response, mut reader) = self.open(stream);
        let mut body = Vec::new();
        let end = reader.read_to_end(&mut body);
        response.with_body(body, end)
    }

    /// Sends the request, and reads the head of the response. The body can be read from the returned reader.
    #[track_caller]
    pub fn open<S: Read + Write>(&self, mut stream: S) -> (Response, BufReader<S>) {
        // A server that refuses a request may close the connection before it has read the body.
        let _ = stream.write_all(&self.to_bytes());

        let mut reader = BufReader::new(stream);
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            let read = reader.read_line(&mut head);
            assert!(matches!(read, Ok(1..)), "{}: {read:?} after {head:?}", self.line);
        }

        (Response::from_head(head), reader)
    }

    /// The asynchronous version of [`send`](Self::send).
    pub async fn send_async(&self, stream: impl AsyncRead + AsyncWrite + Unpin) -> Response {
        let (response, mut reader) = self.open_async(stream).await;
        let mut body = Vec::new();
        let end = timeout(TIMEOUT, reader.read_to_end(&mut body))
            .await
            .expect("the response ends");
        response.with_body(body, end)
    }

    /// The asynchronous version of [`open`](Self::open).
    pub async fn open_async<S>(&self, mut stream: S) -> (Response, tokio::io::BufReader<S>)
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        // A server that refuses a request may close the connection before it has read the body.
        let _ = timeout(TIMEOUT, stream.write_all(&self.to_bytes())).await;

        let mut reader = tokio::io::BufReader::new(stream);
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            let read = timeout(TIMEOUT, reader.read_line(&mut head)).await;
            assert!(matches!(read, Ok(Ok(1..))), "{}: {read:?} after {head:?}", self.line);
        }

        (Response::from_head(head), reader)
    }
}

impl Response {
    /// Returns the value of a header.
    pub fn header(&self, name: &str) -> Option<&str> {
        let mut headers = self.head.lines().filter_map(|line| line.split_once(": "));
        headers
            .find(|(found, _)| found.eq_ignore_ascii_case(name))
            .map(|(_, value)| value)
    }

    /// Returns the body, which must be JSON.
    #[track_caller]
    pub fn json(&self) -> Value {
        match serde_json::from_str(&self.body) {
            Ok(value) => value,
            Err(error) => panic!("{error}: {self:?}"),
        }
    }

    fn from_head(head: String) -> Self {
        let status = head.split(' ').nth(1).and_then(|status| status.parse().ok());
        Self {
            status: status.unwrap_or_else(|| panic!("no status in {head:?}")),
            head,
            body: String::new(),
        }
    }

    /// Adds the body, given the result `end` of reading it.
    ///
    /// The only tolerated error is a connection reset after an error status, because a server that refuses a request
    /// may not have read all of it.
    fn with_body(self, body: Vec<u8>, end: std::io::Result<usize>) -> Self {
        if let Err(error) = end {
            assert!(
                self.status >= 400 && error.kind() == std::io::ErrorKind::ConnectionReset,
                "{error}: {self:?}"
            );
        }
        Self {
            body: String::from_utf8(body).expect("the body is text"),
            ..self
        }
    }
}
