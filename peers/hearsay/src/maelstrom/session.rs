//! The conversation with one node of Maelstrom's broadcast workload. It has no IO and no clock.
//!
//! The program's node `n0` is the plan's first node. Event i of the node with index k is the value i·N + k, so that
//! every receiver knows its origin.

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

/// Time limit for the response to a `read`, and for a value that reads no longer return.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// Times from a read to the next one while there is no input; the last one repeats. A program may handle a read
/// before the message in front of it, or keep that message until a timer fires.
const READ_PAUSES: [Duration; 5] = [ms(1), ms(3), ms(12), ms(48), ms(200)];

/// Most bytes in front of a read with which it still shows whether a program drains its input. Behind more, the read
/// may begin a new filling of the program's buffer, and be answered by luck.
const SMALL_INPUT: usize = 2048;

/// Destination of the messages with which a program announces its receipts.
const LABORATORY: &str = "lab";

const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// One line, or one datagram.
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
    /// Missing and `null` differ: Go writes an empty list as the latter.
    #[serde(default = "missing")]
    messages: Value,
    #[serde(default)]
    message: Value,
}

fn missing() -> Value {
    Value::Bool(false)
}

/// A consequence of a line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Output {
    /// Send this datagram to the node with this index.
    Send(u32, Vec<u8>),
    /// The program has an event for the first time, or has begun to list it twice.
    Received { origin: u32, index: u64 },
}

/// The `init` or `topology` whose response the session waits for.
#[derive(Debug, Clone, Copy)]
struct Open {
    kind: &'static str,
    id: u64,
    since: Duration,
}

/// Counts for the records.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Counts {
    pub(super) messages_sent: u64,
    pub(super) messages_received: u64,
    pub(super) reads: u64,
}

#[derive(Debug)]
pub(super) struct Session {
    own: u32,
    size: u32,
    /// `None` once it was sent.
    topology: Option<Topology>,
    is_ready: bool,
    /// Lines for the program's input. The driver removes what it has written.
    pub(super) input: Vec<u8>,
    lines: u64,
    requests: u64,
    open: Option<Open>,
    pub(super) reads: OpenReads,
    next_read: Duration,
    /// Number of reads since the last input.
    reads_in_vain: usize,
    announces: bool,
    /// The last line written, if it is a read that went out together with earlier lines.
    trailing_read: Option<u64>,
    /// True once the program has answered such a read without further input: it leaves no line in a buffer.
    drains_input: bool,
    bytes_since_read: usize,
    /// Values that the node started or has received.
    known: BTreeSet<u64>,
    /// Values that a read has returned, and the time since which the reads lack one of them.
    returned: BTreeSet<u64>,
    short_since: Option<Duration>,
    /// Values that a read has listed twice.
    duplicated: BTreeSet<u64>,
    pub(super) counts: Counts,
}

impl Session {
    /// Begins with the `init` of the node with index `own` among `size` nodes.
    pub(super) fn new(now: Duration, own: u32, size: u32, topology: Topology) -> Self {
        let mut session = Self {
            own,
            size,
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
        session.ask(now, "init", json!({ "node_id": id(own), "node_ids": Vec::from_iter((0..size).map(id)) }));
        session
    }

    /// Returns true once the program has its topology. It gets no other message before.
    pub(super) fn is_ready(&self) -> bool {
        self.is_ready
    }

    /// Returns true while a read has no response, or the last one lacked a value. Either may end in a failure.
    pub(super) fn is_in_doubt(&self) -> bool {
        self.reads.oldest().is_some() || self.short_since.is_some()
    }

    /// Lets the program broadcast event `index`. Returns its value. Nothing waits for the response, which a program
    /// may hold back until all nodes have confirmed.
    pub(super) fn broadcast(&mut self, index: u32) -> u64 {
        let value = u64::from(index) * u64::from(self.size) + u64::from(self.own);
        self.known.insert(value);
        self.request("broadcast", json!({ "message": value }));
        if !self.drains_input {
            self.read_soon(Duration::ZERO);
        }
        value
    }

    /// Passes a datagram of another adapter to the program.
    pub(super) fn handle_datagram(&mut self, now: Duration, datagram: &[u8]) {
        let Ok(message) = serde_json::from_slice(datagram) else { return };
        self.write(message);
        self.counts.messages_received += 1;
        self.read_soon(now);
    }

    /// Handles one line of the program's output. An error is the way in which the program has failed.
    pub(super) fn handle_line(&mut self, now: Duration, line: &[u8]) -> Result<Vec<Output>, String> {
        if line.trim_ascii().is_empty() {
            return Ok(Vec::new());
        }
        let message: Message<'_> = serde_json::from_slice(line).map_err(|error| match error.is_data() {
            true => format!("printed {}, which is not a message with src, dest and body", excerpt(line)),
            false => format!("printed {}, which is not JSON: write logs to standard error", excerpt(line)),
        })?;
        let number = |letter: char| message.dest.strip_prefix(letter)?.parse::<u32>().ok();
        if let Some(to) = number('n').filter(|to| *to < self.size) {
            return self.send(now, to, &message);
        }
        if number('c').is_none() && message.dest != LABORATORY {
            let (dest, last) = (excerpt(message.dest.as_bytes()), id(self.size - 1));
            return Err(format!("sent a message to {dest}: there are the nodes n0 to {last}, and no services"));
        }
        let body = message.body.get().as_bytes();
        let response: Response =
            serde_json::from_slice(body).map_err(|_| format!("sent the body {}, which has no type", excerpt(body)))?;
        if message.dest == LABORATORY {
            self.announces = true;
            let value = self.value(&response.message).map_err(|value| format!("announced {value}"))?;
            return Ok(self.receive(value).into_iter().collect());
        }
        let in_reply_to = response.in_reply_to.as_ref().and_then(whole);
        let answered = if in_reply_to.is_some_and(|id| self.reads.on_response(now, id)) {
            self.drains_input |= self.trailing_read == in_reply_to;
            Some("read")
        } else {
            self.open.take_if(|open| Some(open.id) == in_reply_to).map(|open| open.kind)
        };

        match (answered, response.kind.as_str()) {
            (Some("init"), "init_ok") => self.send_topology(now),
            (Some("topology"), "topology_ok") => (self.is_ready, self.next_read) = (true, now),
            (Some("read"), "read_ok") => return self.on_read(now, &response.messages),
            (Some(kind), _) => return Err(format!("responded to {kind} with {}", excerpt(body))),
            (None, "error") if response.in_reply_to.is_some() && number('c') == Some(self.own + 1) => {
                return Err(format!("responded to broadcast with {}", excerpt(body)));
            }
            (None, _) => {}
        }
        Ok(Vec::new())
    }

    /// Ends a burst of input, and serves the timers. An error is the way in which the program has failed.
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
            self.next_read = now + READ_PAUSES[if self.announces { last } else { self.reads_in_vain.min(last) }];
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

    /// Lets a read follow the present burst of input. A program that announces its receipts needs none, unless the
    /// read must free lines from its buffer.
    fn read_soon(&mut self, now: Duration) {
        if !(self.announces && self.drains_input) {
            (self.next_read, self.reads_in_vain) = (now, 0);
        }
    }

    fn send(&mut self, now: Duration, to: u32, message: &Message<'_>) -> Result<Vec<Output>, String> {
        let datagram = serde_json::to_vec(message).expect("a message is plain data");
        if datagram.len() > DATAGRAM_MAX {
            let (len, to) = (datagram.len(), id(to));
            return Err(format!("sent {len} bytes to {to}, and a datagram holds {DATAGRAM_MAX}: split the message"));
        }
        self.counts.messages_sent += 1;
        if to == self.own {
            self.handle_datagram(now, &datagram);
            return Ok(Vec::new());
        }
        // The program may have handled a message that it had kept.
        if self.is_ready && self.reads.oldest().is_none() && !self.announces {
            self.next_read = now;
        }
        Ok(vec![Output::Send(to, datagram)])
    }

    fn send_topology(&mut self, now: Duration) {
        let neighbours = self.topology.take().unwrap_or_default().neighbours(self.size);
        let named = (0..).zip(neighbours).map(|(node, others)| (id(node), others.into_iter().map(id).collect()));
        self.ask(now, "topology", json!({ "topology": named.collect::<BTreeMap<String, Vec<String>>>() }));
    }

    fn on_read(&mut self, now: Duration, messages: &Value) -> Result<Vec<Output>, String> {
        let list = match messages {
            Value::Array(list) => &list[..],
            Value::Null => &[],
            _ => return Err("responded to read without a list in \"messages\"".to_owned()),
        };
        let (mut values, mut again) = (BTreeSet::new(), Vec::new());
        for value in list {
            let value = self.value(value).map_err(|value| format!("responded to read with {value}"))?;
            again.extend((!values.insert(value) && self.duplicated.insert(value)).then_some(value));
        }
        let lost = self.returned.difference(&values).next().copied();
        self.short_since = lost.map(|_| self.short_since.unwrap_or(now));
        if let Some(lost) = lost.filter(|_| self.short_since.is_some_and(|since| now >= since + READ_TIMEOUT)) {
            return Err(format!("has lost the value {lost}: earlier reads returned it"));
        }
        let new: Vec<u64> = values.difference(&self.returned).copied().collect();
        self.returned.extend(&new);
        let first: Vec<Output> = new.into_iter().filter_map(|value| self.receive(value)).collect();
        Ok(first.into_iter().chain(again.into_iter().map(|value| self.receipt(value))).collect())
    }

    /// Reads a value of a broadcast. An error describes what it is instead.
    fn value(&self, value: &Value) -> Result<u64, String> {
        let number = whole(value).filter(|number| number / u64::from(self.size) < EVENTS_MAX.into());
        number.ok_or_else(|| format!("the value {}, which nobody broadcast", shortened(&value.to_string())))
    }

    fn receive(&mut self, value: u64) -> Option<Output> {
        self.known.insert(value).then(|| self.receipt(value))
    }

    fn receipt(&self, value: u64) -> Output {
        let size = u64::from(self.size);
        Output::Received { origin: (value % size) as u32, index: value / size }
    }

    fn ask(&mut self, now: Duration, kind: &'static str, body: Value) {
        self.open = Some(Open { kind, id: self.request(kind, body), since: now });
    }

    /// Writes a request of this node's client, and returns its `msg_id`.
    fn request(&mut self, kind: &str, mut body: Value) -> u64 {
        self.requests += 1;
        (body["type"], body["msg_id"]) = (kind.into(), self.requests.into());
        let body = serde_json::value::to_raw_value(&body).expect("a value is JSON");
        self.write(Message { id: None, src: format!("c{}", self.own + 1), dest: id(self.own), body: &body });
        self.requests
    }

    fn write(&mut self, message: Message<'_>) {
        let before = self.input.len();
        serde_json::to_writer(&mut self.input, &Message { id: Some(self.lines), ..message }).expect("plain data");
        self.input.push(b'\n');
        self.bytes_since_read += self.input.len() - before;
        self.lines += 1;
        self.trailing_read = None;
    }
}

/// Returns the name that programs have for the node with this index.
pub(super) fn id(index: u32) -> String {
    format!("n{index}")
}

/// Some languages write all numbers as floating point.
fn whole(value: &Value) -> Option<u64> {
    value.as_u64().or_else(|| value.as_f64().filter(|it| it.fract() == 0.0 && *it >= 0.0).map(|it| it as u64))
}

fn shortened(text: &str) -> String {
    const CHARS_MAX: usize = 160;
    let start = text.chars().take(CHARS_MAX).map(|c| if c.is_control() { ' ' } else { c });
    start.chain(text.chars().nth(CHARS_MAX).map(|_| '…')).collect()
}

/// Returns the beginning of a program's output, for a message.
pub(super) fn excerpt(bytes: &[u8]) -> String {
    format!("`{}`", shortened(String::from_utf8_lossy(bytes).trim()))
}

#[cfg(test)]
#[path = "session_tests.rs"]
mod tests;
