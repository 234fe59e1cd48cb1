//! The client with which `serf-node` controls its Serf agent. Serf's RPC sends MessagePack maps over TCP, with a header
//! before each body (see *RPC Protocol* in Serf's documentation).

use std::collections::HashMap;
use std::io::{self, BufReader, BufWriter, Read, Write as _};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;

use gossip_records::clock::now_ns;
use rmpv::Value;
use tokio::sync::mpsc;

/// The kind of an RPC request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RpcCommand {
    /// Agrees on the protocol version.
    Handshake,
    /// Subscribes to all events.
    Stream,
    /// Joins a cluster.
    Join,
    /// Starts an event.
    Event,
    /// Asks for the members.
    Members,
    /// Leaves the cluster gracefully, after which the agent exits.
    Leave,
}

impl RpcCommand {
    const fn name(self) -> &'static str {
        match self {
            Self::Handshake => "handshake",
            Self::Stream => "stream",
            Self::Join => "join",
            Self::Event => "event",
            Self::Members => "members",
            Self::Leave => "leave",
        }
    }

    /// Returns true if the answer has a body.
    const fn has_body(self) -> bool {
        matches!(self, Self::Join | Self::Members)
    }
}

/// A message from the agent.
#[derive(Debug)]
pub(crate) enum RpcMessage {
    /// The response to a request. Its body is nil if the response has none.
    Response {
        /// Kind of the request.
        kind: RpcCommand,
        /// Error text, empty after a success.
        error: String,
        /// The body.
        body: Value,
    },
    /// An event from the subscribed stream.
    Event {
        /// The time at which the event was read, in nanoseconds on the clock that stamps the records.
        at_ns: u64,
        /// The event.
        body: Value,
    },
    /// The connection ended.
    Closed(io::Error),
}

/// State of a request.
#[derive(Debug, Clone, Copy)]
enum RequestState {
    /// The request has no answer yet.
    Pending(RpcCommand),
    /// The request is a subscription that the agent has accepted. Its events carry the request's sequence number.
    Streaming,
}

/// A connection to an agent.
#[derive(Debug)]
pub(crate) struct RpcClient {
    output: BufWriter<TcpStream>,
    /// The sequence number of the next request.
    next_sequence: u64,
    /// The open requests by their sequence number, shared with the thread that reads from the agent.
    open_requests: Arc<Mutex<HashMap<u64, RequestState>>>,
}

impl RpcClient {
    /// Connects to the agent, and starts a thread that passes the agent's messages to the returned receiver.
    ///
    /// # Errors
    /// Returns an error if the agent is not listening yet.
    pub(crate) fn connect(addr: SocketAddr) -> io::Result<(Self, mpsc::UnboundedReceiver<RpcMessage>)> {
        let stream = TcpStream::connect(addr)?;
        stream.set_nodelay(true)?;

        let (sender, receiver) = mpsc::unbounded_channel();
        let open_requests = Arc::new(Mutex::new(HashMap::new()));
        let input = BufReader::new(stream.try_clone()?);
        let reader_requests = open_requests.clone();
        thread::spawn(move || forward_messages(input, &reader_requests, &sender));

        let client = Self {
            output: BufWriter::new(stream),
            next_sequence: 0,
            open_requests,
        };
        Ok((client, receiver))
    }

    /// Sends a request. Its response arrives later, through the receiver that `connect` returned.
    ///
    /// # Errors
    /// Returns an error if the connection has ended.
    pub(crate) fn send_request(&mut self, kind: RpcCommand, body: Vec<(&str, Value)>) -> io::Result<()> {
        let number = self.next_sequence;
        self.next_sequence += 1;
        self.open_requests
            .lock()
            .expect("nobody panics with it")
            .insert(number, RequestState::Pending(kind));

        write_map(
            &mut self.output,
            vec![("Command", kind.name().into()), ("Seq", number.into())],
        )?;
        if !body.is_empty() {
            write_map(&mut self.output, body)?;
        }
        self.output.flush()
    }
}

/// Writes `entries` as one MessagePack map.
fn write_map(output: &mut impl io::Write, entries: Vec<(&str, Value)>) -> io::Result<()> {
    let map = Value::Map(entries.into_iter().map(|(key, value)| (key.into(), value)).collect());
    rmpv::encode::write_value(output, &map).map_err(io::Error::other)
}

/// Passes the agent's messages to `sender`, until the connection ends or the receiver is dropped.
fn forward_messages(
    mut input: BufReader<TcpStream>,
    open_requests: &Mutex<HashMap<u64, RequestState>>,
    sender: &mpsc::UnboundedSender<RpcMessage>,
) {
    loop {
        let message = match read_message(&mut input, open_requests) {
            Ok(message) => message,
            Err(error) => {
                let _ = sender.send(RpcMessage::Closed(error));
                return;
            }
        };
        if sender.send(message).is_err() {
            return;
        }
    }
}

/// Reads one header. Also reads the following body for an event, and for a response that has one.
fn read_message(input: &mut impl Read, open_requests: &Mutex<HashMap<u64, RequestState>>) -> io::Result<RpcMessage> {
    let header = read_value(input)?;
    let at_ns = now_ns();
    let number =
        map_number(&header, "Seq").ok_or_else(|| io::Error::other("the agent sent an answer without a number"))?;
    let error = map_text(&header, "Error");

    let mut open_requests = open_requests.lock().expect("nobody panics with it");
    match open_requests.get(&number).copied() {
        Some(RequestState::Streaming) => {
            drop(open_requests);
            Ok(RpcMessage::Event { at_ns, body: read_value(input)? })
        }
        Some(RequestState::Pending(kind)) => {
            open_requests.remove(&number);
            if kind == RpcCommand::Stream && error.is_empty() {
                open_requests.insert(number, RequestState::Streaming);
            }

            drop(open_requests);

            // Serf also sends the number of joined members after a join that failed.
            let has_body = kind.has_body() && (error.is_empty() || kind == RpcCommand::Join);
            let body = if has_body { read_value(input)? } else { Value::Nil };
            Ok(RpcMessage::Response { kind, error, body })
        }
        None => Err(io::Error::other(format!(
            "the agent answers {number}, which is no open request"
        ))),
    }
}

fn read_value(input: &mut impl Read) -> io::Result<Value> {
    rmpv::decode::read_value_with_max_depth(input, 16).map_err(io::Error::other)
}

/// Returns an entry of a map.
#[must_use]
pub(crate) fn map_entry<'v>(map: &'v Value, key: &str) -> Option<&'v Value> {
    map.as_map()?
        .iter()
        .find(|(name, _)| value_bytes(name) == Some(key.as_bytes()))
        .map(|(_, value)| value)
}

/// Returns a number in a map.
#[must_use]
pub(crate) fn map_number(map: &Value, key: &str) -> Option<u64> {
    map_entry(map, key)?.as_u64()
}

/// Returns a string in a map, or an empty string if the key is missing.
#[must_use]
pub(crate) fn map_text(map: &Value, key: &str) -> String {
    map_entry(map, key)
        .and_then(value_bytes)
        .map_or_else(String::new, |bytes| String::from_utf8_lossy(bytes).into_owned())
}

/// Returns the address of a member.
#[must_use]
pub(crate) fn member_address(member: &Value) -> Option<SocketAddr> {
    let ip = value_bytes(map_entry(member, "Addr")?)?;
    let ip = match ip.len() {
        4 => IpAddr::V4(Ipv4Addr::from(<[u8; 4]>::try_from(ip).ok()?)),
        _ => Ipv6Addr::from(<[u8; 16]>::try_from(ip).ok()?).to_canonical(),
    };
    Some(SocketAddr::new(ip, u16::try_from(map_number(member, "Port")?).ok()?))
}

/// Returns the bytes of a binary value or a string. Serf uses the old form of MessagePack, in which binary data are
/// strings that need not be UTF-8.
fn value_bytes(value: &Value) -> Option<&[u8]> {
    match value {
        Value::String(text) => Some(text.as_bytes()),
        Value::Binary(bytes) => Some(bytes),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_as_serf_writes_it() {
        // {"Name": "n001", "Addr": 16 bytes of ::ffff:127.77.0.1, "Port": 7400, "Status": "alive"}
        let mut raw = vec![0x84, 0xa4];
        raw.extend(b"Name\xa4n001\xa4Addr\xb0");
        raw.extend([0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xff, 127, 77, 0, 1]);
        raw.extend(b"\xa4Port\xcd\x1c\xe8\xa6Status\xa5alive");

        let member = rmpv::decode::read_value(&mut raw.as_slice()).expect("MessagePack");
        assert_eq!(
            member_address(&member),
            Some("127.77.0.1:7400".parse().expect("an address"))
        );
        assert_eq!(
            (map_text(&member, "Status"), map_text(&member, "Tags")),
            ("alive".to_owned(), String::new())
        );
        assert_eq!(map_number(&member, "Name"), None);
    }

    #[test]
    fn the_answer_after_a_failed_join_is_read() {
        let mut bytes = Vec::new();
        write_map(&mut bytes, vec![("Seq", 1.into()), ("Error", "no seed answers".into())]).unwrap();
        write_map(&mut bytes, vec![("Num", 0.into())]).unwrap();
        write_map(&mut bytes, vec![("Seq", 2.into()), ("Error", "".into())]).unwrap();
        let open_requests = Mutex::new(HashMap::from([
            (1, RequestState::Pending(RpcCommand::Join)),
            (2, RequestState::Pending(RpcCommand::Event)),
        ]));
        let mut input = bytes.as_slice();

        let first = read_message(&mut input, &open_requests).unwrap();
        let second = read_message(&mut input, &open_requests).unwrap();

        assert!(
            matches!(first, RpcMessage::Response { kind: RpcCommand::Join, error, .. } if error == "no seed answers")
        );
        assert!(matches!(second, RpcMessage::Response { kind: RpcCommand::Event, .. }));
    }

    #[test]
    fn a_request_is_a_header_and_a_body() {
        let mut out = Vec::new();
        write_map(
            &mut out,
            vec![("Command", RpcCommand::Event.name().into()), ("Seq", 2.into())],
        )
        .expect("memory takes it");
        assert_eq!(out, b"\x82\xa7Command\xa5event\xa3Seq\x02");
    }
}
