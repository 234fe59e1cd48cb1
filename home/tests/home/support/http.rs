//! A blocking client of the REST API of a module or a provider.

use std::io::{BufRead as _, BufReader};
use std::net::TcpStream;
use std::time::Instant;

use hearsay_testing::TIMEOUT;
use hearsay_testing::http::{Request, connect};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};

use super::{await_match, column, items, json_matches};

/// A client of one server, with one API key or none.
#[derive(Clone)]
pub(crate) struct ApiClient {
    pub(crate) address: String,
    pub(crate) key: Option<String>,
}

/// Encodes an id for a path or a query.
pub(crate) fn percent_encode(id: &str) -> String {
    utf8_percent_encode(id, NON_ALPHANUMERIC).to_string()
}

/// Returns the path of a point's history, with further parameters such as `&step=1000`.
pub(crate) fn history_path(device: &str, point: &str, parameters: &str) -> String {
    format!(
        "/api/history?device={}&point={}{parameters}",
        percent_encode(device),
        percent_encode(point)
    )
}

impl ApiClient {
    pub(crate) fn with_key(&self, key: Option<&str>) -> Self {
        Self {
            address: self.address.clone(),
            key: key.map(str::to_owned),
        }
    }

    /// Creates a key, and returns a client that holds it.
    #[track_caller]
    pub(crate) fn create_key(&self, key: &Value) -> Self {
        let created = self.expect(201, "POST", "/api/keys", key);
        self.with_key(Some(created["key"].as_str().unwrap()))
    }

    /// Returns a request that carries the client's key.
    pub(crate) fn request(&self, method: &str, path: &str) -> Request {
        let request = Request::new(method, path)
            .host(&self.address)
            .headers(&["Content-Type: application/json"]);
        match &self.key {
            Some(key) => request.bearer(key),
            None => request,
        }
    }

    /// Returns the status and the body of the response.
    #[track_caller]
    pub(crate) fn send_text(&self, method: &str, path: &str, body: &str) -> (u16, String) {
        let response = self.request(method, path).body(body).send(connect(&self.address));
        (response.status, response.body)
    }

    /// Sends JSON, or no body for null, and returns the status and the body. A response that is not JSON becomes a
    /// string.
    #[track_caller]
    pub(crate) fn send(&self, method: &str, path: &str, body: &Value) -> (u16, Value) {
        let body = if body.is_null() {
            String::new()
        } else {
            body.to_string()
        };
        let (status, text) = self.send_text(method, path, &body);
        (status, serde_json::from_str(&text).unwrap_or(Value::String(text)))
    }

    /// Checks the status of the response, and returns its body.
    #[track_caller]
    pub(crate) fn expect(&self, expected: u16, method: &str, path: &str, body: &Value) -> Value {
        let (status, response) = self.send(method, path, body);
        assert_eq!(
            status,
            expected,
            "{method} {path} {:.300}: {response}",
            body.to_string()
        );
        response
    }

    #[track_caller]
    pub(crate) fn get(&self, path: &str) -> Value {
        self.expect(200, "GET", path, &Value::Null)
    }

    #[track_caller]
    pub(crate) fn status(&self, method: &str, path: &str) -> u16 {
        self.send_text(method, path, "").0
    }

    /// Checks that a request is refused with 400, and that the problem names the field.
    #[track_caller]
    pub(crate) fn assert_refuses(&self, field: &str, method: &str, path: &str, body: &Value) {
        let problem = self.expect(400, method, path, body);
        assert_eq!(
            problem["field"],
            field,
            "{method} {path} {:.300}: {problem}",
            body.to_string()
        );
        assert!(
            problem["detail"].as_str().is_some_and(|detail| !detail.is_empty()),
            "{problem}"
        );
    }

    /// Returns the time on the server's clock, in Unix milliseconds.
    pub(crate) fn now(&self) -> i64 {
        self.get("/api/session")["now"].as_i64().unwrap()
    }

    pub(crate) fn devices(&self) -> Value {
        self.get("/api/devices")["devices"].take()
    }

    /// Returns the devices, commands, rules and keys.
    pub(crate) fn snapshot(&self) -> Value {
        let [commands, rules, keys] = ["commands", "rules", "keys"].map(|list| self.get(&format!("/api/{list}")));
        json!({ "devices": self.devices(), "commands": commands, "rules": rules, "keys": keys })
    }

    /// Returns a point of a device, or null if the point or the device does not exist.
    pub(crate) fn point(&self, device: &str, point: &str) -> Value {
        let (status, body) = self.send("GET", &format!("/api/devices/{}", percent_encode(device)), &Value::Null);
        assert!(status == 200 || status == 404, "{status}: {body}");
        body["points"][point].clone()
    }

    /// Returns all readings of a point as `[time, value]`, from as many pages as it takes.
    #[track_caller]
    pub(crate) fn readings(&self, device: &str, point: &str) -> Value {
        // Readings that arrive within one millisecond are stored 1 ms apart, so the newest may be ahead of the clock.
        let to = self.now() + 60_000;

        let mut readings = Vec::new();
        let mut from = Some(0);
        while let Some(start) = from {
            let page = self.get(&history_path(device, point, &format!("&from={start}&to={to}")));
            readings.extend_from_slice(items(&page["readings"]));
            from = page["next"].as_i64();
            assert!(
                from.is_none_or(|next| next > start),
                "the next page starts at {from:?}, this one at {start}"
            );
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

    /// Waits until a point has these fields, and returns it.
    #[track_caller]
    pub(crate) fn await_point(&self, device: &str, point: &str, fields: &Value) -> Value {
        await_match(fields, || self.point(device, point))
    }

    #[track_caller]
    pub(crate) fn await_command_state(&self, command: &str, state: &str) -> Value {
        await_match(&json!({ "state": state }), || self.command(command))
    }

    /// Returns the value of a sample in `/metrics`. `name` includes the sample's labels.
    #[track_caller]
    pub(crate) fn metric(&self, name: &str) -> f64 {
        let (status, text) = self.with_key(None).send_text("GET", "/metrics", "");
        let value = text
            .lines()
            .find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok());
        let (200, Some(value)) = (status, value) else {
            panic!("no {name} in {status} {text}")
        };
        value
    }

    /// Opens `/api/stream`, or returns the status of the refusal.
    pub(crate) fn open_stream(&self) -> Result<EventStream, u16> {
        let (response, reader) = self.request("GET", "/api/stream").open(connect(&self.address));
        match response.status {
            200 => {
                assert!(response.head.contains("text/event-stream"), "{response:?}");
                Ok(EventStream(reader))
            }
            refusal => Err(refusal),
        }
    }
}

/// An open stream of server-sent events.
pub(crate) struct EventStream(BufReader<TcpStream>);

impl EventStream {
    /// Returns the next event as `{NAME: DATA}`, or `None` at the end of the stream. Panics if the stream is still
    /// sending lines when `TIMEOUT` has passed since `start`.
    #[track_caller]
    fn next_event(&mut self, start: Instant) -> Option<Value> {
        let mut name = String::new();
        for line in (&mut self.0).lines() {
            assert!(
                start.elapsed() < TIMEOUT,
                "the stream goes on without the expected event"
            );
            match line.expect("the stream has an event or ends").split_once(':') {
                Some(("event", text)) => text.trim().clone_into(&mut name),
                Some(("data", text)) => return Some(json!({ name: serde_json::from_str::<Value>(text).unwrap() })),
                _ => {}
            }
        }
        None
    }

    /// Returns the events up to and including the first that matches `expected`. An event may have further fields.
    #[track_caller]
    pub(crate) fn read_until(&mut self, expected: &Value) -> Vec<Value> {
        let start = Instant::now();
        let mut events = Vec::new();
        while !events.last().is_some_and(|event| json_matches(event, expected)) {
            let Some(event) = self.next_event(start) else {
                panic!("the stream ended before {expected}: {events:?}")
            };
            events.push(event);
        }
        events
    }

    /// Waits for the end of the stream, and returns the remaining events.
    #[track_caller]
    pub(crate) fn read_to_end(mut self) -> Vec<Value> {
        let start = Instant::now();
        std::iter::from_fn(|| self.next_event(start)).collect()
    }
}
