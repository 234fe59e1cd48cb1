//! Plays the server to which a home sends its notifications and heartbeats.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpListener;

use hearsay_testing::until_seen;
use serde_json::Value;

/// An HTTP server for notifications, which responds only when the test calls `answer_next`.
pub(crate) struct NotificationServer(TcpListener);

impl NotificationServer {
    pub(crate) fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        Self(listener)
    }

    pub(crate) fn url(&self, path: &str) -> String {
        format!("http://{}{path}", self.0.local_addr().unwrap())
    }

    /// Waits for the next request, and responds with `status`. Returns the head and the body of the request.
    pub(crate) fn answer_next(&self, status: u16) -> (String, Value) {
        let (stream, _) = until_seen("a notification", || self.0.accept(), Result::is_ok).unwrap();
        stream.set_nonblocking(false).unwrap();
        let mut reader = BufReader::new(&stream);

        let head: Vec<_> = reader
            .by_ref()
            .lines()
            .map(Result::unwrap)
            .take_while(|line| !line.is_empty())
            .collect();
        let length = head
            .iter()
            .find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
        let body = length.map_or(Value::Null, |length| {
            serde_json::from_reader(reader.take(length)).unwrap()
        });

        let response = format!("HTTP/1.1 {status} X\r\nretry-after: 600\r\ncontent-length: 0\r\n\r\n");
        (&stream).write_all(response.as_bytes()).unwrap();
        (head.join("\n"), body)
    }
}
