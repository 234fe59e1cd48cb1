//! Defines the frames that agents exchange inside a TLS connection, and splits a stream of bytes into them. It does no
//! IO.
//!
//! The agent that opens a connection is the *dialler*, and the other one the *acceptor*.
//!
//! ```text
//!   frame        kind u8 | length of the body u16 | body
//!
//!   1  Hello     "hsay" | version u8 | purpose u8 | the dialler's address     first frame of the dialler
//!   2  Welcome   the acceptor's address                                       first frame of the acceptor, or:
//!   3  Refusal   reason u8
//!   4  Datagram  its bytes                                                    from the dialler
//!   5  Check                                                                  from the dialler
//!   6  Confirm                                                                the response to a `Check`
//!
//!   address      4 or 16 bytes of the IP address | port u16
//! ```
//!
//! Integers are in network order.

use std::net::{IpAddr, SocketAddr};

/// The version of these frames.
pub(super) const VERSION: u8 = 1;

const MAGIC: [u8; 4] = *b"hsay";

/// The number of bytes before a frame's body.
const HEADER_LEN: usize = 3;

/// The length of the longest datagram that fits into a frame, in bytes.
pub(super) const DATAGRAM_LEN_MAX: usize = u16::MAX as usize;
/// The length of the longest body of any other frame. It leaves room for the `Hello` of a later version.
const CONTROL_LEN_MAX: usize = 256;

const HELLO: u8 = 1;
const WELCOME: u8 = 2;
const REFUSAL: u8 = 3;
const DATAGRAM: u8 = 4;
const CHECK: u8 = 5;
const CONFIRM: u8 = 6;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Frame {
    /// Says what the connection is for, and states the advertised address of the dialler.
    Hello {
        purpose: Purpose,
        from: SocketAddr,
    },
    /// Accepts the connection, and states the advertised address of the acceptor.
    Welcome {
        from: SocketAddr,
    },
    Refusal(HelloRefusal),
    Datagram(Vec<u8>),
    /// Asks the acceptor to show that it still reads the connection.
    Check,
    Confirm,
}

/// What a connection carries after the `Welcome`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    Datagrams = 1,
    /// One long message, in that protocol's own frames.
    LongMessage = 2,
}

/// The reason why an acceptor refuses a `Hello`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum HelloRefusal {
    OtherVersion = 1,
    NoLongMessages = 2,
}

/// The reason why a stream cannot be read any further.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FrameError {
    Malformed,
    /// The frame is the `Hello` of another version.
    OtherVersion,
}

impl Frame {
    /// Appends the frame to `out`. A datagram must not be longer than [`DATAGRAM_LEN_MAX`].
    pub(super) fn write(&self, out: &mut Vec<u8>) {
        let start = out.len();
        out.extend([0; HEADER_LEN]);

        let kind = match self {
            Self::Hello { purpose, from } => {
                out.extend(MAGIC);
                out.extend([VERSION, *purpose as u8]);
                write_address(*from, out);
                HELLO
            }
            Self::Welcome { from } => {
                write_address(*from, out);
                WELCOME
            }
            Self::Refusal(reason) => {
                out.push(*reason as u8);
                REFUSAL
            }
            Self::Datagram(bytes) => {
                out.extend_from_slice(bytes);
                DATAGRAM
            }
            Self::Check => CHECK,
            Self::Confirm => CONFIRM,
        };

        let body_len = u16::try_from(out.len() - start - HEADER_LEN).expect("the caller limits a datagram's length");
        let [high, low] = body_len.to_be_bytes();
        out[start..start + HEADER_LEN].copy_from_slice(&[kind, high, low]);
    }

    fn read(kind: u8, body: &[u8]) -> Result<Self, FrameError> {
        match (kind, body) {
            (HELLO, _) => read_hello(body),
            (WELCOME, _) => Ok(Self::Welcome { from: read_address(body)? }),
            (REFUSAL, [1]) => Ok(Self::Refusal(HelloRefusal::OtherVersion)),
            (REFUSAL, [2]) => Ok(Self::Refusal(HelloRefusal::NoLongMessages)),
            (DATAGRAM, _) => Ok(Self::Datagram(body.to_vec())),
            (CHECK, []) => Ok(Self::Check),
            (CONFIRM, []) => Ok(Self::Confirm),
            _ => Err(FrameError::Malformed),
        }
    }
}

/// Collects the bytes of a stream, and returns its frames as they become complete.
#[derive(Debug, Default)]
pub(super) struct FrameDecoder {
    bytes: Vec<u8>,
    /// The number of bytes at the beginning of `bytes` whose frames have been returned.
    consumed: usize,
}

impl FrameDecoder {
    /// Adds received bytes. If the caller takes all frames first, the decoder holds less than one frame beside them.
    pub(super) fn push(&mut self, bytes: &[u8]) {
        self.bytes.drain(..self.consumed);
        self.consumed = 0;
        self.bytes.extend_from_slice(bytes);
    }

    /// Returns the next frame, or `None` if more bytes are needed.
    pub(super) fn next_frame(&mut self) -> Result<Option<Frame>, FrameError> {
        let Some((&[kind, high, low], rest)) = self.bytes[self.consumed..].split_first_chunk() else {
            return Ok(None);
        };

        // The header is checked before the body arrives, so that another protocol is refused at once.
        let len = usize::from(u16::from_be_bytes([high, low]));
        if !(HELLO..=CONFIRM).contains(&kind) || (kind != DATAGRAM && len > CONTROL_LEN_MAX) {
            return Err(FrameError::Malformed);
        }

        let Some(body) = rest.get(..len) else { return Ok(None) };
        let frame = Frame::read(kind, body)?;
        self.consumed += HEADER_LEN + len;
        Ok(Some(frame))
    }
}

fn read_hello(body: &[u8]) -> Result<Frame, FrameError> {
    let (purpose, address) = match body.strip_prefix(&MAGIC) {
        Some([VERSION, 1, address @ ..]) => (Purpose::Datagrams, address),
        Some([VERSION, 2, address @ ..]) => (Purpose::LongMessage, address),
        Some([version, ..]) if *version != VERSION => return Err(FrameError::OtherVersion),
        _ => return Err(FrameError::Malformed),
    };
    Ok(Frame::Hello { purpose, from: read_address(address)? })
}

fn write_address(address: SocketAddr, out: &mut Vec<u8>) {
    match address.ip() {
        IpAddr::V4(ip) => out.extend(ip.octets()),
        IpAddr::V6(ip) => out.extend(ip.octets()),
    }
    out.extend(address.port().to_be_bytes());
}

fn read_address(bytes: &[u8]) -> Result<SocketAddr, FrameError> {
    let (ip, &port) = bytes.split_last_chunk().ok_or(FrameError::Malformed)?;
    let as_ipv4 = <[u8; 4]>::try_from(ip).map(IpAddr::from);
    let ip = as_ipv4.or_else(|_| <[u8; 16]>::try_from(ip).map(IpAddr::from));
    Ok(SocketAddr::new(
        ip.map_err(|_| FrameError::Malformed)?,
        u16::from_be_bytes(port),
    ))
}

/// Asserts for any stream that its frames do not depend on the pieces in which it arrives, that the decoder accepts
/// only what the writer produces, and that its memory is bounded. Returns the frames.
#[cfg(any(test, fuzzing))]
pub(super) fn check(stream: &[u8]) -> Vec<Frame> {
    let decode = |piece_len: usize| {
        let mut decoder = FrameDecoder::default();
        let mut frames = Vec::new();
        for piece in stream.chunks(piece_len) {
            decoder.push(piece);
            assert!(decoder.bytes.len() < HEADER_LEN + DATAGRAM_LEN_MAX + piece_len);
            loop {
                match decoder.next_frame() {
                    Ok(Some(frame)) => frames.push(frame),
                    Ok(None) => break,
                    Err(error) => return (frames, Some(error)),
                }
            }
        }
        (frames, None)
    };

    let whole = decode(stream.len().max(1));
    for piece_len in [1, 2, 7] {
        assert_eq!(decode(piece_len), whole);
    }

    let (frames, _) = whole;
    let mut written = Vec::new();
    for frame in &frames {
        frame.write(&mut written);
    }
    assert!(stream.starts_with(&written));
    frames
}

#[cfg(test)]
mod tests {
    use super::*;

    fn first_frame(bytes: &[u8]) -> Result<Option<Frame>, FrameError> {
        let mut decoder = FrameDecoder::default();
        decoder.push(bytes);
        decoder.next_frame()
    }

    /// The file is also the fuzzer's corpus. Agents of this version must keep reading these bytes.
    #[test]
    fn the_corpus_has_a_frame_of_each_kind() {
        let ipv4 = "10.0.0.1:7400".parse().unwrap();
        let ipv6 = "[fd00::1]:7946".parse().unwrap();
        let frames = [
            Frame::Hello { purpose: Purpose::Datagrams, from: ipv4 },
            Frame::Hello { purpose: Purpose::LongMessage, from: ipv6 },
            Frame::Welcome { from: ipv4 },
            Frame::Refusal(HelloRefusal::OtherVersion),
            Frame::Refusal(HelloRefusal::NoLongMessages),
            Frame::Datagram(b"gossip".to_vec()),
            Frame::Check,
            Frame::Confirm,
        ];
        assert_eq!(check(include_bytes!("../../tests/fuzz/corpus/tls/all")), frames);
    }

    #[test]
    fn the_empty_and_the_longest_datagram_pass() {
        let frames = [0, DATAGRAM_LEN_MAX, 1].map(|len| Frame::Datagram(vec![7; len]));
        let mut stream = Vec::new();
        for frame in &frames {
            frame.write(&mut stream);
        }
        assert_eq!(check(&stream), frames);
    }

    #[test]
    fn another_protocol_is_refused_by_its_first_bytes_and_another_version_is_recognised() {
        assert_eq!(first_frame(b"GET"), Err(FrameError::Malformed));
        assert_eq!(first_frame(b"\x01\x01\x01"), Err(FrameError::Malformed));
        assert_eq!(first_frame(b"\x01\x01\x00"), Ok(None));
        assert_eq!(first_frame(b"\x01\x00\x08hsay\x02new"), Err(FrameError::OtherVersion));
    }
}
