//! A client of the REST API.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;

use super::{SOON, column, items};

/// A client with one key, or none.
#[derive(Clone)]
pub(crate) struct Api {
    pub(crate) address: String,
    pub(crate) key: Option<String>,
}

/// Encodes an id for a path or a query.
pub(crate) fn encode(id: &str) -> String {
    utf8_percent_encode(id, NON_ALPHANUMERIC).to_string()
}

/// Returns the path of a point's history, with further parameters such as `&step=1000`.
pub(crate) fn history_path(device: &str, point: &str, parameters: &str) -> String {
    format!("/api/history?device={}&point={}{parameters}", encode(device), encode(point))
}

impl Api {
    /// Sends a request. With HTTP/1.0, the response has no chunks and ends with the connection.
    pub(crate) fn open(&self, method: &str, path: &str, body: &str) -> TcpStream {
        let mut socket = TcpStream::connect(&self.address).unwrap();
        socket.set_read_timeout(Some(SOON)).unwrap();
        socket.set_write_timeout(Some(SOON)).unwrap();
        let mut request = format!("{method} {path} HTTP/1.0\r\nHost: {}\r\n", self.address);
        if let Some(key) = &self.key {
            request += &format!("Authorization: Bearer {key}\r\n");
        }
        request += &format!("Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}", body.len());
        // A server that refuses a request may close the connection before it has read the body.
        let _ = socket.write_all(request.as_bytes());
        socket
    }

    /// Returns the status and the body of the response.
    #[track_caller]
    pub(crate) fn text(&self, method: &str, path: &str, body: &str) -> (u16, String) {
        let mut response = Vec::new();
        let end = self.open(method, path, body).read_to_end(&mut response);
        let response = String::from_utf8_lossy(&response);
        let Some((head, body)) = response.split_once("\r\n\r\n") else { panic!("{method} {path}: {end:?}") };
        (status(head), body.to_owned())
    }

    /// Sends JSON, or no body for null. A response that is not JSON becomes a string.
    #[track_caller]
    pub(crate) fn send(&self, method: &str, path: &str, body: &Value) -> (u16, Value) {
        let (status, text) = self.text(method, path, &if body.is_null() { String::new() } else { body.to_string() });
        (status, serde_json::from_str(&text).unwrap_or(Value::String(text)))
    }

    /// Checks the status of the response, and returns its body.
    #[track_caller]
    pub(crate) fn expect(&self, expected: u16, method: &str, path: &str, body: &Value) -> Value {
        let (status, response) = self.send(method, path, body);
        assert_eq!(status, expected, "{method} {path} {:.300}: {response}", body.to_string());
        response
    }

    #[track_caller]
    pub(crate) fn get(&self, path: &str) -> Value {
        self.expect(200, "GET", path, &Value::Null)
    }

    /// Returns the time on the module's clock.
    pub(crate) fn now(&self) -> i64 {
        self.get("/api/session")["now"].as_i64().unwrap()
    }

    pub(crate) fn devices(&self) -> Value {
        self.get("/api/devices")["devices"].take()
    }

    /// Returns a point, or null.
    pub(crate) fn point(&self, device: &str, point: &str) -> Value {
        let (status, body) = self.send("GET", &format!("/api/devices/{}", encode(device)), &Value::Null);
        assert!(status == 200 || status == 404, "{status}: {body}");
        body["points"][point].clone()
    }

    /// Returns all readings of a point as `[time, value]`, from as many pages as it takes.
    #[track_caller]
    pub(crate) fn readings(&self, device: &str, point: &str) -> Value {
        // Readings within one millisecond get the following ones, so the newest may be ahead of the clock.
        let to = self.now() + 60_000;
        let (mut readings, mut from) = (Vec::new(), Some(0));
        while let Some(start) = from {
            let page = self.get(&history_path(device, point, &format!("&from={start}&to={to}")));
            readings.extend_from_slice(items(&page["readings"]));
            from = page["next"].as_i64();
            assert!(from.is_none_or(|next| next > start), "the next page starts at {from:?}, this one at {start}");
        }
        readings.into()
    }

    /// Returns the values of all readings of a point.
    #[track_caller]
    pub(crate) fn history(&self, device: &str, point: &str) -> Value {
        column(&self.readings(device, point), 1)
    }

    #[track_caller]
    pub(crate) fn command(&self, id: &str) -> Value {
        self.get(&format!("/api/commands/{id}"))
    }
}

fn status(head: &str) -> u16 {
    head.split(' ').nth(1).and_then(|status| status.parse().ok()).unwrap_or_else(|| panic!("no status in {head:?}"))
}
