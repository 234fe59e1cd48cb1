//! The adapter's conversation with a user's program that implements a node of Maelstrom's broadcast workload, as a
//! state machine without IO or a clock.
//!
//! The session initialises the program, relays its messages, and polls it with `read` requests to learn when it has
//! received each broadcast value. A program may instead *announce* each receipt with a message to `lab`. Some programs
//! leave input lines in a buffer until more input comes, so reads also serve to push earlier lines through.
//!
//! The program's node `n0` is the first node of the experiment's plan. Among N nodes, event i of the node with index k
//! is broadcast as the value i·N + k, so that every receiver knows the event's origin.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use event_log::plan::{EVENTS_MAX, Topology};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::reads::OpenReads;

/// Longest payload of a UDP datagram over IPv4.
pub(super) const DATAGRAM_MAX: usize = 65_507;

/// Time limit for the responses to `init` and `topology`, which includes the start of an interpreter.
const START_TIMEOUT: Duration = Duration::from_secs(20);

/// The time limit for the response to a `read`, and for how long responses may lack a value that an earlier response
/// listed.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// The pauses between successive reads while the program gets no other input. The last pause repeats. Further reads are
/// needed because a program may answer a read before it handles the preceding message, or may hold that message back
/// until a timer fires.
const READ_PAUSES: [Duration; 5] = [ms(1), ms(3), ms(12), ms(48), ms(200)];

/// The maximum number of bytes that may precede a read if its response is to prove that the program drains its input.
/// After more bytes, the read might be the first line of a refill of the program's buffer, and be answered by luck.
const SMALL_INPUT: usize = 2048;

/// Destination of the messages with which a program announces its receipts.
const LABORATORY: &str = "lab";

const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// A Maelstrom message. It is one line on the program's pipes, and one datagram between adapters.
#[derive(Debug, Serialize, Deserialize)]
struct Message<'a> {
    /// Maelstrom numbers the messages that it delivers, and some programs expect that.
    #[serde(skip_deserializing, skip_serializing_if = "Option::is_none")]
    id: Option<u64>,
    src: String,
    dest: String,
    #[serde(borrow)]
    body: &'a RawValue,
}

/// The body of a message to a client or to the laboratory.
#[derive(Debug, Deserialize)]
struct Response {
    #[serde(rename = "type")]
    kind: String,
    in_reply_to: Option<Value>,
    /// The values that a `read_ok` lists. A missing key must be told apart from `null`, because Go writes an empty list
    /// as `null`.
    #[serde(default = "missing_messages")]
    messages: Value,
    /// The value in an announcement.
    #[serde(default)]
    message: Value,
}

/// Returns the placeholder for a missing `messages` key, which is neither a list nor `null`.
fn missing_messages() -> Value {
    Value::Bool(false)
}

/// An action that the adapter must take because of a line from the program.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Output {
    /// Send this datagram to the node with this index.
    Send(u32, Vec<u8>),
    /// Record a receipt of event `index` of the node `origin`. The program has the event for the first time, or has
    /// begun to list it twice, which counts as a duplicate delivery.
    Received { origin: u32, index: u64 },
}

/// The `init` or `topology` request whose response the session is waiting for.
#[derive(Debug, Clone, Copy)]
struct Open {
    kind: &'static str,
    id: u64,
    since: Duration,
}

/// Counters that the adapter reports in the experiment's records.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Counts {
    pub(super) messages_sent: u64,
    pub(super) messages_received: u64,
    pub(super) reads: u64,
}

#[derive(Debug)]
pub(super) struct Session {
    /// The index of this node.
    own: u32,
    /// The number of nodes in the cluster.
    size: u32,
    /// The topology for the program. `None` once it has been sent.
    topology: Option<Topology>,
    is_ready: bool,
    /// The lines that are queued for the program's standard input. The adapter removes the bytes that it has written.
    pub(super) input: Vec<u8>,
    /// The number of lines queued so far, which is the `id` of the next message.
    lines: u64,
    /// The number of requests so far, which is the `msg_id` of the latest request.
    requests: u64,
    open: Option<Open>,
    pub(super) reads: OpenReads,
    /// The time of the next read, provided that no read is waiting for its response.
    next_read: Duration,
    /// The number of reads since the program last got other input. It selects the next pause from `READ_PAUSES`.
    reads_in_vain: usize,
    /// True once the program has announced a receipt.
    announces: bool,
    /// The `msg_id` of the last line that was queued, if that line is a read that went out together with earlier lines.
    trailing_read: Option<u64>,
    /// True once the program has answered a `trailing_read` without further input. This proves that it leaves no lines
    /// in a buffer.
    drains_input: bool,
    /// The number of bytes that were queued for the program since the last read.
    bytes_since_read: usize,
    /// The values that this node has broadcast or received.
    known: BTreeSet<u64>,
    /// The values that any response to a read has listed.
    returned: BTreeSet<u64>,
    /// The time since which the responses to reads have lacked one of the `returned` values.
    short_since: Option<Duration>,
    /// Values that a read has listed twice.
    duplicated: BTreeSet<u64>,
    pub(super) counts: Counts,
}

impl Session {
    /// Creates the session for the node `own_index` among `cluster_size` nodes, and queues the `init` request.
    pub(super) fn new(now: Duration, own_index: u32, cluster_size: u32, topology: Topology) -> Self {
        let mut session = Self {
            own: own_index,
            size: cluster_size,
            topology: Some(topology),
            is_ready: false,
            input: Vec::new(),
            lines: 0,
            requests: 0,
            open: None,
            reads: OpenReads::default(),
            next_read: Duration::MAX,
            reads_in_vain: 0,
            announces: false,
            trailing_read: None,
            drains_input: false,
            bytes_since_read: 0,
            known: BTreeSet::new(),
            returned: BTreeSet::new(),
            short_since: None,
            duplicated: BTreeSet::new(),
            counts: Counts::default(),
        };

        session.ask(
            now,
            "init",
            json!({ "node_id": id(own_index), "node_ids": Vec::from_iter((0..cluster_size).map(id)) }),
        );
        session
    }

    /// Returns true once the program has confirmed its topology. It must not get any other message before then.
    pub(super) fn is_ready(&self) -> bool {
        self.is_ready
    }

    /// Returns true while a read is unanswered, or if the last response lacked a value that was listed before. Either
    /// condition may still turn into a failure.
    pub(super) fn is_in_doubt(&self) -> bool {
        self.reads.oldest().is_some() || self.short_since.is_some()
    }

    /// Asks the program to broadcast event `index`, and returns the event's value. The session does not wait for the
    /// response, because a program may hold it back until all nodes have confirmed the value.
    pub(super) fn broadcast(&mut self, index: u32) -> u64 {
        let value = u64::from(index) * u64::from(self.size) + u64::from(self.own);
        self.known.insert(value);
        self.request("broadcast", json!({ "message": value }));

        // A read right after the request pushes it through the program's input buffer.
        if !self.drains_input {
            self.read_soon(Duration::ZERO);
        }
        value
    }

    /// Passes a datagram from another node's adapter to the program. A datagram that is not a message is ignored.
    pub(super) fn handle_datagram(&mut self, now: Duration, datagram: &[u8]) {
        let Ok(message) = serde_json::from_slice(datagram) else {
            return;
        };
        self.write(message);
        self.counts.messages_received += 1;
        self.read_soon(now);
    }

    /// Handles one line of the program's output, and returns the resulting actions. An error describes how the program
    /// has failed.
    pub(super) fn handle_line(&mut self, now: Duration, line: &[u8]) -> Result<Vec<Output>, String> {
        if line.trim_ascii().is_empty() {
            return Ok(Vec::new());
        }

        let message: Message<'_> = serde_json::from_slice(line).map_err(|error| {
            let printed = excerpt(line);
            if error.is_data() {
                format!("printed {printed}, which is not a message with src, dest and body")
            } else {
                format!("printed {printed}, which is not JSON: write logs to standard error")
            }
        })?;

        // Maelstrom names nodes `n0`, `n1`, … and clients `c1`, `c2`, …
        let dest_number = |letter: char| message.dest.strip_prefix(letter)?.parse::<u32>().ok();
        if let Some(to) = dest_number('n').filter(|to| *to < self.size) {
            return self.send(now, to, &message);
        }
        if dest_number('c').is_none() && message.dest != LABORATORY {
            let dest = excerpt(message.dest.as_bytes());
            let last = id(self.size - 1);
            return Err(format!(
                "sent a message to {dest}: there are the nodes n0 to {last}, and no services"
            ));
        }

        let body = message.body.get().as_bytes();
        let response: Response =
            serde_json::from_slice(body).map_err(|_| format!("sent the body {}, which has no type", excerpt(body)))?;

        if message.dest == LABORATORY {
            self.announces = true;
            let value = self
                .value(&response.message)
                .map_err(|value| format!("announced {value}"))?;
            return Ok(self.receive(value).into_iter().collect());
        }

        let in_reply_to = response.in_reply_to.as_ref().and_then(whole);
        let answered_request = if in_reply_to.is_some_and(|id| self.reads.on_response(now, id)) {
            self.drains_input |= self.trailing_read == in_reply_to;
            Some("read")
        } else {
            self.open
                .take_if(|open| Some(open.id) == in_reply_to)
                .map(|open| open.kind)
        };

        match (answered_request, response.kind.as_str()) {
            (Some("init"), "init_ok") => self.send_topology(now),
            (Some("topology"), "topology_ok") => {
                self.is_ready = true;
                self.next_read = now;
            }
            (Some("read"), "read_ok") => return self.on_read(now, &response.messages),
            (Some(kind), _) => return Err(format!("responded to {kind} with {}", excerpt(body))),
            (None, "error") if response.in_reply_to.is_some() && dest_number('c') == Some(self.own + 1) => {
                return Err(format!("responded to broadcast with {}", excerpt(body)));
            }
            (None, _) => {}
        }
        Ok(Vec::new())
    }

    /// Queues a read if one is due, such as after a burst of input, and checks the time limits. An error describes how
    /// the program has failed.
    pub(super) fn poll(&mut self, now: Duration) -> Result<(), String> {
        if now < self.next_due() {
            return Ok(());
        }

        if let Some((kind, timeout)) = self.overdue(now) {
            let seconds = timeout.as_secs();
            return Err(format!(
                "did not respond to {kind} within {seconds} s: it hangs, does not flush each line, or omits in_reply_to"
            ));
        }

        let is_repetition = self.reads.oldest().is_some();
        if !is_repetition {
            let last = READ_PAUSES.len() - 1;
            let pause_index = if self.announces {
                last
            } else {
                self.reads_in_vain.min(last)
            };
            self.next_read = now + READ_PAUSES[pause_index];
            self.reads_in_vain += 1;
        }

        let follows_other_lines = !is_repetition && !self.input.is_empty() && self.bytes_since_read <= SMALL_INPUT;
        let id = self.request("read", json!({}));
        self.trailing_read = follows_other_lines.then_some(id);
        self.bytes_since_read = 0;
        self.reads.on_sent(now, id);
        self.counts.reads += 1;
        Ok(())
    }

    /// Returns the time at which to call [`Self::poll`], unless something else happens before.
    pub(super) fn next_due(&self) -> Duration {
        if let Some(open) = self.open {
            return open.since + START_TIMEOUT;
        }
        match self.reads.oldest().zip(self.reads.repetition_due()) {
            Some((oldest, repetition)) => repetition.min(oldest + READ_TIMEOUT),
            None => self.next_read,
        }
    }

    /// Returns the kind of request that the program has not answered in time, and its time limit.
    fn overdue(&self, now: Duration) -> Option<(&'static str, Duration)> {
        let start = self.open.map(|open| (open.kind, open.since, START_TIMEOUT));
        let (kind, since, timeout) = start.or_else(|| Some(("read", self.reads.oldest()?, READ_TIMEOUT)))?;
        (now >= since + timeout).then_some((kind, timeout))
    }

    /// Schedules a read to follow the current burst of input. No read is needed if the program announces its receipts
    /// and is also known to leave no lines in its buffer.
    fn read_soon(&mut self, now: Duration) {
        if !(self.announces && self.drains_input) {
            self.next_read = now;
            self.reads_in_vain = 0;
        }
    }

    /// Turns a message of the program into a datagram for the node with index `to`. A message to this node itself goes
    /// straight back into the program's input.
    fn send(&mut self, now: Duration, to: u32, message: &Message<'_>) -> Result<Vec<Output>, String> {
        let datagram = serde_json::to_vec(message).expect("a message is plain data");
        if datagram.len() > DATAGRAM_MAX {
            let len = datagram.len();
            let to = id(to);
            return Err(format!(
                "sent {len} bytes to {to}, and a datagram holds {DATAGRAM_MAX}: split the message"
            ));
        }

        self.counts.messages_sent += 1;
        if to == self.own {
            self.handle_datagram(now, &datagram);
            return Ok(Vec::new());
        }

        // Read at once, because the program may be sending after it has handled a message that it had held back.
        if self.is_ready && self.reads.oldest().is_none() && !self.announces {
            self.next_read = now;
        }
        Ok(vec![Output::Send(to, datagram)])
    }

    fn send_topology(&mut self, now: Duration) {
        let neighbours = self.topology.take().unwrap_or_default().neighbours(self.size);
        let neighbours_by_id: BTreeMap<String, Vec<String>> = (0..)
            .zip(neighbours)
            .map(|(node, others)| (id(node), others.into_iter().map(id).collect()))
            .collect();
        self.ask(now, "topology", json!({ "topology": neighbours_by_id }));
    }

    /// Handles the `messages` of a response to a read. Returns a receipt for each new value, and another for each value
    /// that is listed twice for the first time. Fails if an earlier value has been missing for `READ_TIMEOUT`.
    fn on_read(&mut self, now: Duration, messages: &Value) -> Result<Vec<Output>, String> {
        let list = match messages {
            Value::Array(list) => &list[..],
            Value::Null => &[],
            _ => return Err("responded to read without a list in \"messages\"".to_owned()),
        };

        let mut values = BTreeSet::new();
        let mut new_duplicates = Vec::new();
        for value in list {
            let value = self
                .value(value)
                .map_err(|value| format!("responded to read with {value}"))?;
            let is_duplicate = !values.insert(value);
            if is_duplicate && self.duplicated.insert(value) {
                new_duplicates.push(value);
            }
        }

        let lost = self.returned.difference(&values).next().copied();
        self.short_since = lost.map(|_| self.short_since.unwrap_or(now));
        let is_overdue = self.short_since.is_some_and(|since| now >= since + READ_TIMEOUT);
        if let Some(lost) = lost.filter(|_| is_overdue) {
            return Err(format!("has lost the value {lost}: earlier reads returned it"));
        }

        let new_values: Vec<u64> = values.difference(&self.returned).copied().collect();
        self.returned.extend(&new_values);
        let mut receipts: Vec<Output> = new_values.into_iter().filter_map(|value| self.receive(value)).collect();
        receipts.extend(new_duplicates.into_iter().map(|value| self.receipt(value)));
        Ok(receipts)
    }

    /// Parses a broadcast value. If it cannot be the value of any event, the error describes it for a failure message.
    fn value(&self, value: &Value) -> Result<u64, String> {
        let number = whole(value).filter(|number| number / u64::from(self.size) < EVENTS_MAX.into());
        number.ok_or_else(|| format!("the value {}, which nobody broadcast", shortened(&value.to_string())))
    }

    /// Notes that the program has a value. Returns a receipt unless the value was already known.
    fn receive(&mut self, value: u64) -> Option<Output> {
        self.known.insert(value).then(|| self.receipt(value))
    }

    /// Decodes a value into the receipt of its event.
    fn receipt(&self, value: u64) -> Output {
        let size = u64::from(self.size);
        Output::Received { origin: (value % size) as u32, index: value / size }
    }

    /// Queues an `init` or `topology` request, and starts to wait for its response.
    fn ask(&mut self, now: Duration, kind: &'static str, body: Value) {
        let msg_id = self.request(kind, body);
        self.open = Some(Open { kind, id: msg_id, since: now });
    }

    /// Queues a request to the program in the name of this node's Maelstrom client, and returns its `msg_id`.
    fn request(&mut self, kind: &str, mut body: Value) -> u64 {
        self.requests += 1;
        body["type"] = kind.into();
        body["msg_id"] = self.requests.into();

        let body = serde_json::value::to_raw_value(&body).expect("a value is JSON");
        self.write(Message {
            id: None,
            src: format!("c{}", self.own + 1),
            dest: id(self.own),
            body: &body,
        });
        self.requests
    }

    /// Numbers a message, and queues it as a line for the program's input.
    fn write(&mut self, message: Message<'_>) {
        let len_before = self.input.len();
        serde_json::to_writer(&mut self.input, &Message { id: Some(self.lines), ..message }).expect("plain data");
        self.input.push(b'\n');

        self.bytes_since_read += self.input.len() - len_before;
        self.lines += 1;
        self.trailing_read = None;
    }
}

/// Returns the name by which Maelstrom programs know the node with this index.
pub(super) fn id(index: u32) -> String {
    format!("n{index}")
}

/// Returns the value as an integer if it is a whole, non-negative number. It accepts `3.0` too, because some languages
/// write all numbers as floating point.
fn whole(value: &Value) -> Option<u64> {
    value.as_u64().or_else(|| {
        value
            .as_f64()
            .filter(|number| number.fract() == 0.0 && *number >= 0.0)
            .map(|number| number as u64)
    })
}

/// Truncates a text for an error message, and replaces its control characters with spaces.
fn shortened(text: &str) -> String {
    const CHARS_MAX: usize = 160;
    let start = text
        .chars()
        .take(CHARS_MAX)
        .map(|c| if c.is_control() { ' ' } else { c });
    start.chain(text.chars().nth(CHARS_MAX).map(|_| '…')).collect()
}

/// Returns the beginning of some output of the program in backticks, for an error message.
pub(super) fn excerpt(bytes: &[u8]) -> String {
    format!("`{}`", shortened(String::from_utf8_lossy(bytes).trim()))
}

#[cfg(test)]
#[path = "session_tests.rs"]
mod tests;
