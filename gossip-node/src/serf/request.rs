//! Parses the requests of Serf's RPC from the bytes that a client has sent. A request is a `MessagePack` header with
//! the name of a command, and for most commands a body.

use std::io::ErrorKind;

use rmp_serde::Deserializer;
use rmp_serde::decode::Error as DecodeError;
use serde::Deserialize;

use super::messages::{
    AuthRequest, HandshakeRequest, JoinRequest, KeyRequest, MembersFilter, NodeRequest, QueryRequest, RequestHeader,
    RespondRequest, StopRequest, StreamRequest, TagsRequest, UserEvent,
};

/// The maximum size of a request, in bytes. An event, a query or the tags can hold much less than this.
pub(super) const REQUEST_BYTES_MAX: usize = 16 << 10;

/// The maximum size of a request from a client that has not authenticated with `auth` yet. It is small because an
/// incomplete request is parsed again from its start whenever more of it arrives.
pub(super) const UNAUTHENTICATED_BYTES_MAX: usize = 1 << 10;

/// The maximum nesting depth of values. Serf's requests need three levels.
const DEPTH_MAX: usize = 8;

#[derive(Debug)]
pub(super) enum RpcRequest {
    Handshake(HandshakeRequest),
    Auth(AuthRequest),
    Members(MembersFilter),
    Event(UserEvent),
    Query(QueryRequest),
    Respond(RespondRequest),
    Stream(StreamRequest),
    Monitor(super::messages::MonitorRequest),
    Stop(StopRequest),
    Tags(TagsRequest),
    Join(JoinRequest),
    Leave,
    Stats,
    Coordinate(NodeRequest),
    ForceLeave(NodeRequest),
    ListKeys,
    InstallKey(KeyRequest),
    UseKey(KeyRequest),
    RemoveKey(KeyRequest),
}

/// The error for bytes that are not a valid request. Nothing that follows them can be parsed.
#[derive(Debug, PartialEq)]
pub(super) struct MalformedRequest {
    /// The sequence number of the request, or 0 if it is unknown.
    pub(super) seq: u64,
    pub(super) reason: String,
}

/// Parses the request at the start of `bytes`. The request may be at most `max` bytes long. Returns its sequence
/// number, the request and its length, or `None` if the request is still incomplete.
pub(super) fn read(bytes: &[u8], max: usize) -> Result<Option<(u64, RpcRequest, usize)>, MalformedRequest> {
    let bytes = &bytes[..bytes.len().min(max)];
    let mut rest = bytes;
    let mut seq = 0;

    match read_header_and_body(&mut rest, &mut seq) {
        Ok(request) => Ok(Some((seq, request, bytes.len() - rest.len()))),
        Err(DecodeError::InvalidMarkerRead(error) | DecodeError::InvalidDataRead(error))
            if error.kind() == ErrorKind::UnexpectedEof =>
        {
            if bytes.len() < max {
                return Ok(None);
            }
            Err(MalformedRequest {
                seq,
                reason: format!("the request has more than {max} bytes"),
            })
        }
        Err(error) => Err(MalformedRequest {
            seq,
            reason: format!("the request cannot be read: {error}"),
        }),
    }
}

/// Parses a header and its body. It sets `seq` as soon as the header is read, so that an error can name the request.
fn read_header_and_body(rest: &mut &[u8], seq: &mut u64) -> Result<RpcRequest, DecodeError> {
    let head: RequestHeader = read_value(rest)?;
    *seq = head.seq;

    Ok(match &*head.command {
        "handshake" => RpcRequest::Handshake(read_value(rest)?),
        "auth" => RpcRequest::Auth(read_value(rest)?),
        "members" => RpcRequest::Members(MembersFilter::default()),
        "members-filtered" => RpcRequest::Members(read_value(rest)?),
        "event" => RpcRequest::Event(read_value(rest)?),
        "query" => RpcRequest::Query(read_value(rest)?),
        "respond" => RpcRequest::Respond(read_value(rest)?),
        "stream" => RpcRequest::Stream(read_value(rest)?),
        "monitor" => RpcRequest::Monitor(read_value::<Option<_>>(rest)?.unwrap_or_default()),
        "stop" => RpcRequest::Stop(read_value(rest)?),
        "tags" => RpcRequest::Tags(read_value(rest)?),
        "join" => RpcRequest::Join(read_value(rest)?),
        "leave" => RpcRequest::Leave,
        "stats" => RpcRequest::Stats,
        "get-coordinate" => RpcRequest::Coordinate(read_value(rest)?),
        "force-leave" => RpcRequest::ForceLeave(read_value(rest)?),
        "list-keys" => RpcRequest::ListKeys,
        "install-key" => RpcRequest::InstallKey(read_value(rest)?),
        "use-key" => RpcRequest::UseKey(read_value(rest)?),
        "remove-key" => RpcRequest::RemoveKey(read_value(rest)?),
        other => return Err(DecodeError::Syntax(format!("there is no command {other:?}"))),
    })
}

/// Decodes one value, and advances `rest` past it.
fn read_value<T: for<'de> Deserialize<'de>>(rest: &mut &[u8]) -> Result<T, DecodeError> {
    let mut deserializer = Deserializer::new(rest);
    deserializer.set_max_depth(DEPTH_MAX);
    T::deserialize(&mut deserializer)
}

/// Asserts that a request at the start of `bytes` is parsed unambiguously: the bytes after it do not affect it, and
/// without its last byte it is incomplete. Returns true if `bytes` begin with a request.
#[cfg(any(test, fuzzing))]
pub(super) fn check(bytes: &[u8]) -> bool {
    let Ok(Some((seq, request, len))) = read(bytes, REQUEST_BYTES_MAX) else {
        return false;
    };

    let (reread_seq, reread_request, _) = read(&bytes[..len], REQUEST_BYTES_MAX)
        .unwrap()
        .expect("the bytes behind it do not matter");
    assert_eq!(
        (reread_seq, format!("{reread_request:?}")),
        (seq, format!("{request:?}"))
    );
    assert!(
        matches!(read(&bytes[..len - 1], REQUEST_BYTES_MAX), Ok(None)),
        "{bytes:?} needs its last byte"
    );
    true
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use rmp_serde::to_vec_named;
    use serde::Serialize;

    use super::*;

    fn read(bytes: &[u8]) -> Result<Option<(u64, RpcRequest, usize)>, MalformedRequest> {
        super::read(bytes, REQUEST_BYTES_MAX)
    }

    /// Returns the bytes of a request as Serf's clients write it.
    fn encode_request(command: &str, contents: &impl Serialize) -> Vec<u8> {
        #[derive(Serialize)]
        #[serde(rename_all = "PascalCase")]
        struct Head<'a> {
            command: &'a str,
            seq: u64,
        }
        [
            to_vec_named(&Head { command, seq: 7 }).unwrap(),
            to_vec_named(contents).unwrap(),
        ]
        .concat()
    }

    fn map<T>(key: &str, value: T) -> BTreeMap<&str, T> {
        BTreeMap::from([(key, value)])
    }

    fn sample_requests() -> Vec<Vec<u8>> {
        vec![
            encode_request("handshake", &map("Version", 1)),
            encode_request("auth", &map("AuthKey", "secret")),
            encode_request("event", &map("Payload", "text")),
            encode_request("event", &map("Payload", None::<&str>)),
            encode_request("query", &map("FilterNodes", ["n1", "n2"])),
            encode_request("tags", &map("Tags", map("rack", "7"))),
            encode_request("respond", &map("ID", u64::MAX)),
            encode_request("monitor", &map("LogLevel", "INFO")),
        ]
    }

    #[test]
    fn a_request_is_read_when_its_last_byte_is_there() {
        for bytes in sample_requests() {
            for len in 0..bytes.len() {
                assert!(
                    matches!(read(&bytes[..len]), Ok(None)),
                    "cut off after {len} of {bytes:?}"
                );
            }
            let (seq, _, len) = read(&[&bytes[..], b"next"].concat()).unwrap().unwrap();
            assert_eq!((seq, len), (7, bytes.len()));
        }

        let Ok(Some((_, RpcRequest::Event(event), _))) = read(&sample_requests()[2]) else {
            panic!("an event")
        };
        assert_eq!(event.payload.unwrap(), "text", "clients in Python send text");
        let Ok(Some((_, RpcRequest::Event(event), _))) = read(&sample_requests()[3]) else {
            panic!("an event")
        };
        assert_eq!(event.payload, None);
    }

    #[test]
    fn what_is_no_request_is_refused_with_its_number() {
        let level = encode_request("monitor", &map("Unknown", ()));
        // This is nil (0xc0) inside 20 arrays of one element (0x91).
        let nested = (0..20).fold(vec![0xc0], |inner, _| [&[0x91][..], &inner].concat());

        for (bytes, seq, part) in [
            (encode_request("dance", &()), 7, "there is no command \"dance\""),
            (encode_request("event", &"text"), 7, "cannot be read"),
            ([&level[..level.len() - 1], &nested].concat(), 7, "depth"),
            (
                encode_request("event", &map("Payload", "a".repeat(REQUEST_BYTES_MAX))),
                7,
                "more than 16384 bytes",
            ),
            (b"GET / HTTP/1.1\r\n".to_vec(), 0, "cannot be read"),
            (vec![0xc1], 0, "cannot be read"),
        ] {
            let error = read(&bytes).unwrap_err();
            assert!(error.seq == seq && error.reason.contains(part), "{error:?}");
        }
    }

    /// The corpus of the fuzz target contains a request of each kind, and each input with which the fuzzer found a bug.
    #[test]
    fn the_corpus_breaks_no_property() {
        let corpus = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fuzz/corpus/serf");
        let files = std::fs::read_dir(corpus).unwrap().map(|file| file.unwrap().path());
        let parsed = files.filter(|path| check(&std::fs::read(path).unwrap())).count();
        assert!(parsed >= 18, "{parsed} could be read");
    }

    /// Parses damaged requests and random bytes. The generator has a fixed seed, so every run uses the same inputs.
    #[test]
    fn any_bytes_have_one_meaning() {
        let mut state = 1_u64;
        let mut random = |bound: usize| {
            state = state
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1_442_695_040_888_963_407);
            (state >> 33) as usize % bound
        };

        let requests = sample_requests();
        let mut parsed = 0;
        for round in 0..200_000 {
            let mut bytes = if round % 4 == 0 {
                (0..random(64)).map(|_| random(256) as u8).collect()
            } else {
                requests[random(requests.len())].clone()
            };

            for _ in 0..random(4) {
                let at = random(bytes.len() + 1);
                match random(3) {
                    0 => bytes.insert(at, random(256) as u8),
                    1 => bytes.truncate(at.max(1)),
                    _ => {
                        if let Some(byte) = bytes.get_mut(at) {
                            *byte = random(256) as u8;
                        }
                    }
                }
            }

            parsed += usize::from(check(&bytes));
        }

        assert!((20_000..180_000).contains(&parsed), "{parsed} could be read");
    }
}
