//! The protocol that transfers one long message, as state machines without IO.
//!
//! The sender goes from `SenderHandshake` to `MessageSender`, and the receiver from `ReceiverHandshake` to
//! `MessageReceiver`. On the wire, each of these frames is preceded by its length as a u16:
//!
//! ```text
//!   sender     hello     "HL", version 1, cluster tag u16, has a key u8, key id u8,
//!                        first Noise message: sender's address, receiver's address, length u32
//!   receiver   reply     0 and a refusal u8 | 1 and the second Noise message: 0, or a refusal u8
//!   sender     data      Noise messages, at least one
//!   receiver   receipt   a Noise message: 0, or a refusal u8
//! ```
//! The first seven bytes of the hello are the Noise prologue. The pre-shared key is one of the cluster's keys, or all
//! zeros if there is none. The contents of the first Noise message are called the envelope.

use std::net::SocketAddr;

use bytes::{Bytes, BytesMut};
use gossip_core::wire::{Reader, Writer};
use gossip_core::{ClusterTag, Key, Keyring, Plain};
use snow::{Builder, HandshakeState, TransportState};

/// The maximum size of a long message: 16 MiB.
pub const LONG_MESSAGE_MAX: usize = 16 << 20;

const NOISE_PATTERN: &str = "Noise_NNpsk0_25519_ChaChaPoly_SHA256";
/// The first bytes of a hello: the magic bytes and the version.
const HELLO_PREFIX: [u8; 3] = [b'H', b'L', 1];
const PROLOGUE_LEN: usize = 7;
const NO_KEY: [u8; 32] = [0; 32];

/// The maximum length of a data frame.
pub(super) const FRAME_MAX: usize = u16::MAX as usize;
/// The maximum length of a hello, a reply or a receipt.
pub(super) const SHORT_FRAME_MAX: usize = 256;
/// The length of the authentication tag that Noise adds to each message.
const AUTH_TAG_LEN: usize = 16;

/// The reason why a message was not delivered. The discriminants are the codes on the wire.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Refusal {
    Unreadable = 1,
    OtherNetwork = 2,
    OtherKeys = 3,
    OtherAddress = 4,
    TooLong = 5,
    NotAMember = 6,
    Busy = 7,
    /// No program at the receiver took the message in time.
    NotTaken = 8,
    /// The receiver takes no long messages. Its listener sends this code, even in a build without this module.
    NotEnabled = 9,
}

impl Refusal {
    const ALL: [Self; 9] = [
        Self::Unreadable,
        Self::OtherNetwork,
        Self::OtherKeys,
        Self::OtherAddress,
        Self::TooLong,
        Self::NotAMember,
        Self::Busy,
        Self::NotTaken,
        Self::NotEnabled,
    ];

    /// Decodes a verdict: 0 is success, and an unknown code counts as `Unreadable`.
    fn decode_verdict(code: &[u8]) -> Result<(), Self> {
        if code == [0] {
            return Ok(());
        }
        Err(Self::ALL
            .into_iter()
            .find(|&known| code == [known as u8])
            .unwrap_or(Self::Unreadable))
    }

    /// Encodes a verdict: 0 for success, or the refusal's code.
    fn encode_verdict(verdict: Result<(), Self>) -> [u8; 1] {
        [verdict.map_or_else(|refusal| refusal as u8, |()| 0)]
    }

    /// Encodes the refusal as an unencrypted reply, for a hello that was rejected before the handshake could be
    /// completed.
    pub(super) fn cleartext_reply(self) -> Vec<u8> {
        vec![0, self as u8]
    }

    /// Returns the explanation that the sender's error message gives, with a remedy where there is one.
    pub(super) const fn reason(self) -> &'static str {
        match self {
            Self::Unreadable => "another program or release responds at its TCP port",
            Self::OtherNetwork => "an agent of another network responds at its TCP port: check the port mapping",
            Self::OtherKeys => "it has other keys: give both the same keyring",
            Self::OtherAddress => "another agent responds at its TCP port: check the port mapping",
            Self::TooLong => "it is too long for the receiver: split it",
            Self::NotAMember => "it does not count this agent as a live member: try again later",
            Self::Busy => "its memory for long messages is in use: try again later",
            Self::NotTaken => "no program there took it in time: call receive_long, or run `hearsay receive`",
            Self::NotEnabled => "it takes no long messages: set long_messages on that member",
        }
    }
}

/// This agent's address, network and keys.
#[derive(Debug, Clone)]
pub(super) struct Identity {
    pub(super) address: SocketAddr,
    pub(super) cluster: ClusterTag,
    pub(super) keyring: Option<Keyring>,
}

/// Prepares a Noise handshake with a prologue and a pre-shared key.
fn noise_builder<'a>(prologue: &'a [u8], key: &'a [u8; 32]) -> Result<Builder<'a>, snow::Error> {
    Builder::new(NOISE_PATTERN.parse()?).prologue(prologue)?.psk(0, key)
}

/// Runs a Noise operation that writes at most `len` bytes, and returns these bytes.
fn run_noise(len: usize, step: impl FnOnce(&mut [u8]) -> Result<usize, snow::Error>) -> Result<Vec<u8>, Refusal> {
    let mut bytes = vec![0; len];
    let len = step(&mut bytes).map_err(|_| Refusal::Unreadable)?;
    bytes.truncate(len);
    Ok(bytes)
}

/// The state of a sender that has written its hello, and waits for the reply.
pub(super) struct SenderHandshake {
    noise: HandshakeState,
    payload: Bytes,
}

/// The state of a sender whose hello the receiver has accepted.
pub(super) struct MessageSender {
    noise: TransportState,
    /// The part of the payload that is still to be sent, or `None` after the last frame.
    unsent: Option<Bytes>,
}

impl SenderHandshake {
    /// Begins the handshake. Returns the sender's state and the hello frame to send.
    pub(super) fn new(identity: &Identity, to: SocketAddr, payload: Bytes) -> Result<(Self, Vec<u8>), Refusal> {
        // An agent that sends its datagrams unencrypted (`Plain::Sent`) uses no key here either, because the receiver
        // may not have one yet.
        let keyring = identity
            .keyring
            .as_ref()
            .filter(|keyring| keyring.plain() != Plain::Sent);
        let key = keyring.and_then(|keyring| keyring.keys().first());
        let key_selector = key.map_or([0, 0], |key| [1, key.id()]);
        let prologue = [&HELLO_PREFIX[..], &identity.cluster.0.to_be_bytes(), &key_selector].concat();

        let noise = noise_builder(&prologue, key.map_or(&NO_KEY, Key::secret)).and_then(Builder::build_initiator);
        let mut noise = noise.map_err(|_| Refusal::Unreadable)?;

        let mut envelope = [0; 64];
        let mut writer = Writer::new(&mut envelope);
        let len = u32::try_from(payload.len()).map_err(|_| Refusal::TooLong)?;
        writer
            .address(&identity.address)
            .and(writer.address(&to))
            .and(writer.u32(len))
            .expect("they take 42 bytes");

        let first_message = run_noise(SHORT_FRAME_MAX, |out| noise.write_message(writer.written(), out))?;
        Ok((Self { noise, payload }, [prologue, first_message].concat()))
    }

    /// Completes the handshake with the receiver's reply. Fails if the receiver refuses the message.
    pub(super) fn on_reply(mut self, frame: &[u8]) -> Result<MessageSender, Refusal> {
        let second = match frame {
            [1, second @ ..] => second,
            [0, code @ ..] => return Err(Refusal::decode_verdict(code).err().unwrap_or(Refusal::Unreadable)),
            _ => return Err(Refusal::Unreadable),
        };

        let verdict = run_noise(SHORT_FRAME_MAX, |out| self.noise.read_message(second, out))?;
        Refusal::decode_verdict(&verdict)?;
        let noise = self.noise.into_transport_mode().map_err(|_| Refusal::Unreadable)?;
        Ok(MessageSender { noise, unsent: Some(self.payload) })
    }
}

impl MessageSender {
    /// Returns the next encrypted data frame, or `None` after the last one. An empty message has one frame.
    pub(super) fn next_frame(&mut self) -> Option<Result<Vec<u8>, Refusal>> {
        let mut rest = self.unsent.take()?;
        let chunk = rest.split_to(rest.len().min(FRAME_MAX - AUTH_TAG_LEN));
        self.unsent = Some(rest).filter(|rest| !rest.is_empty());
        Some(run_noise(chunk.len() + AUTH_TAG_LEN, |out| {
            self.noise.write_message(&chunk, out)
        }))
    }

    /// Returns the receiver's verdict, or `None` if the frame cannot be authenticated as coming from the receiver.
    pub(super) fn on_receipt(mut self, frame: &[u8]) -> Option<Result<(), Refusal>> {
        run_noise(SHORT_FRAME_MAX, |out| self.noise.read_message(frame, out))
            .ok()
            .map(|code| Refusal::decode_verdict(&code))
    }
}

/// The state of a receiver that has read a hello. A replayed hello gets this far, but cannot be followed by valid data.
pub(super) struct ReceiverHandshake {
    noise: HandshakeState,
    pub(super) from: SocketAddr,
    /// The announced length of the message.
    pub(super) len: usize,
}

/// The state of a receiver that has accepted a hello, and collects the data frames.
pub(super) struct MessageReceiver {
    noise: TransportState,
    len: usize,
    payload: BytesMut,
}

impl ReceiverHandshake {
    /// Checks and decrypts a hello.
    pub(super) fn new(identity: &Identity, hello: &[u8]) -> Result<Self, Refusal> {
        let (prologue, first_message) = hello.split_first_chunk::<PROLOGUE_LEN>().ok_or(Refusal::Unreadable)?;
        let [start @ .., high, low, has_key, id] = *prologue;
        if start != HELLO_PREFIX {
            return Err(Refusal::Unreadable);
        }
        if ClusterTag(u16::from_be_bytes([high, low])) != identity.cluster {
            return Err(Refusal::OtherNetwork);
        }

        // Only `Plain::Refused` makes an agent that has keys reject unencrypted traffic.
        let accepts_plain = identity
            .keyring
            .as_ref()
            .is_none_or(|keyring| keyring.plain() != Plain::Refused);
        // Several keys may share an id, so each of them is tried.
        let keys = identity
            .keyring
            .iter()
            .flat_map(Keyring::keys)
            .filter(|key| has_key == 1 && key.id() == id);
        let mut keys = keys
            .map(Key::secret)
            .chain((has_key == 0 && accepts_plain).then_some(&NO_KEY));
        let try_key = |key| {
            let mut noise = noise_builder(prologue, key).and_then(Builder::build_responder).ok()?;
            let envelope = run_noise(SHORT_FRAME_MAX, |out| noise.read_message(first_message, out)).ok()?;
            Some((envelope, noise))
        };
        let (envelope, noise) = keys.find_map(try_key).ok_or(Refusal::OtherKeys)?;

        let mut reader = Reader::new(&envelope);
        let from: SocketAddr = reader.address().ok_or(Refusal::Unreadable)?;
        let to: SocketAddr = reader.address().ok_or(Refusal::Unreadable)?;
        let len = reader.u32().ok_or(Refusal::Unreadable)? as usize;
        if to != identity.address {
            return Err(Refusal::OtherAddress);
        }
        if len > LONG_MESSAGE_MAX {
            return Err(Refusal::TooLong);
        }

        Ok(Self { noise, from, len })
    }

    /// Answers the hello with a verdict. Returns the reply frame, and the next state unless the verdict is a refusal.
    pub(super) fn reply(mut self, verdict: Result<(), Refusal>) -> (Vec<u8>, Option<MessageReceiver>) {
        let second = run_noise(SHORT_FRAME_MAX, |out| {
            self.noise.write_message(&Refusal::encode_verdict(verdict), out)
        });
        let frame = second.map_or_else(Refusal::cleartext_reply, |second| [&[1], &second[..]].concat());

        let noise = verdict.ok().and_then(|()| self.noise.into_transport_mode().ok());
        let receiving = noise.map(|noise| MessageReceiver {
            noise,
            len: self.len,
            payload: BytesMut::with_capacity(self.len),
        });
        (frame, receiving)
    }
}

impl MessageReceiver {
    /// Decrypts a data frame. Returns the whole message after its last frame, and `None` before.
    pub(super) fn on_frame(&mut self, frame: &[u8]) -> Result<Option<Bytes>, Refusal> {
        let chunk = run_noise(frame.len(), |out| self.noise.read_message(frame, out))?;
        // Every frame but the last must be full, because short frames could keep a connection busy for ever.
        let expected_len = (self.len - self.payload.len()).min(FRAME_MAX - AUTH_TAG_LEN);
        if chunk.len() != expected_len {
            return Err(Refusal::Unreadable);
        }

        self.payload.extend_from_slice(&chunk);
        Ok((self.payload.len() == self.len).then(|| self.payload.split().freeze()))
    }

    /// Returns the encrypted frame that tells the sender whether the message was delivered.
    pub(super) fn receipt(mut self, verdict: Result<(), Refusal>) -> Result<Vec<u8>, Refusal> {
        run_noise(SHORT_FRAME_MAX, |out| {
            self.noise.write_message(&Refusal::encode_verdict(verdict), out)
        })
    }
}

/// The fuzz target: feeds arbitrary bytes to each state, both as a frame and as an envelope. The only input that may be
/// accepted is a hello without a key.
#[cfg(any(test, fuzzing))]
pub(super) fn check(bytes: &[u8]) {
    let identity = Identity {
        address: ([10, 0, 0, 1], 7400).into(),
        cluster: ClusterTag(0),
        keyring: None,
    };
    let greet = || SenderHandshake::new(&identity, identity.address, Bytes::new()).unwrap();
    assert!(
        ReceiverHandshake::new(&identity, bytes)
            .ok()
            .is_none_or(|greeted| greeted.len <= LONG_MESSAGE_MAX)
    );
    assert!(greet().0.on_reply(bytes).is_err());

    let (greeting, hello) = greet();
    let (reply, receiving) = ReceiverHandshake::new(&identity, &hello).unwrap().reply(Ok(()));
    assert!(receiving.unwrap().on_frame(bytes).is_err());
    assert!(greeting.on_reply(&reply).unwrap().on_receipt(bytes).is_none());

    let prologue = &hello[..PROLOGUE_LEN];
    let mut sender = noise_builder(prologue, &NO_KEY).unwrap().build_initiator().unwrap();
    let first = run_noise(FRAME_MAX, |out| sender.write_message(bytes, out)).unwrap();
    assert!(
        ReceiverHandshake::new(&identity, &[prologue, &first].concat())
            .ok()
            .is_none_or(|greeted| greeted.len <= LONG_MESSAGE_MAX)
    );
}
