//! One long message, as state machines without IO. Each frame follows its length, a u16.
//!
//! ```text
//!   sender     hello     "HL", version 1, cluster tag u16, has a key u8, key id u8,
//!                        first Noise message: sender's address, receiver's address, length u32
//!   receiver   reply     0 and a refusal u8 | 1 and the second Noise message: 0, or a refusal u8
//!   sender     data      Noise messages, at least one
//!   receiver   receipt   a Noise message: 0, or a refusal u8
//! ```
//! The first seven bytes are the prologue. The pre-shared key is that of the cluster, or zeros.

use std::net::SocketAddr;

use bytes::{Bytes, BytesMut};
use gossip_core::wire::{Reader, Writer};
use gossip_core::{ClusterTag, Key, Keyring, Plain};
use snow::{Builder, HandshakeState, TransportState};

/// Most bytes of a long message: 16 MiB.
pub const LONG_MESSAGE_MAX: usize = 16 << 20;

const PATTERN: &str = "Noise_NNpsk0_25519_ChaChaPoly_SHA256";
const START: [u8; 3] = [b'H', b'L', 1];
const PROLOGUE_LEN: usize = 7;
const NO_KEY: [u8; 32] = [0; 32];

/// Longest frame: of data, and of any other kind.
pub(super) const FRAME_MAX: usize = u16::MAX as usize;
pub(super) const SHORT_FRAME_MAX: usize = 256;
const TAG_LEN: usize = 16;

/// The reason for which a message was not delivered. The numbers are those on the wire.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Refusal {
    Unreadable = 1,
    OtherNetwork = 2,
    OtherKeys = 3,
    OtherAddress = 4,
    TooLong = 5,
    NotAMember = 6,
    Busy = 7,
    NotTaken = 8,
}

impl Refusal {
    const ALL: [Self; 8] = [
        Self::Unreadable,
        Self::OtherNetwork,
        Self::OtherKeys,
        Self::OtherAddress,
        Self::TooLong,
        Self::NotAMember,
        Self::Busy,
        Self::NotTaken,
    ];

    fn read(code: &[u8]) -> Result<(), Self> {
        if code == [0] {
            return Ok(());
        }
        Err(Self::ALL.into_iter().find(|&known| code == [known as u8]).unwrap_or(Self::Unreadable))
    }

    fn code(verdict: Result<(), Self>) -> [u8; 1] {
        [verdict.map_or_else(|refusal| refusal as u8, |()| 0)]
    }

    /// Returns the reply to a hello that cannot be decrypted.
    pub(super) fn in_cleartext(self) -> Vec<u8> {
        vec![0, self as u8]
    }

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

fn noise<'a>(prologue: &'a [u8], key: &'a [u8; 32]) -> Result<Builder<'a>, snow::Error> {
    Builder::new(PATTERN.parse()?).prologue(prologue)?.psk(0, key)
}

/// Runs a step of Noise that writes at most `len` bytes.
fn output(len: usize, step: impl FnOnce(&mut [u8]) -> Result<usize, snow::Error>) -> Result<Vec<u8>, Refusal> {
    let mut bytes = vec![0; len];
    let len = step(&mut bytes).map_err(|_| Refusal::Unreadable)?;
    bytes.truncate(len);
    Ok(bytes)
}

/// A sender that waits for the reply.
pub(super) struct Greeting {
    noise: HandshakeState,
    payload: Bytes,
}

/// A sender whose message is welcome.
pub(super) struct Sending {
    noise: TransportState,
    /// `None` after the last frame.
    rest: Option<Bytes>,
}

impl Greeting {
    /// Returns the hello too.
    pub(super) fn new(own: &Identity, to: SocketAddr, payload: Bytes) -> Result<(Self, Vec<u8>), Refusal> {
        let keyring = own.keyring.as_ref().filter(|keyring| keyring.plain() != Plain::Sent);
        let key = keyring.and_then(|keyring| keyring.keys().first());
        let choice = key.map_or([0, 0], |key| [1, key.id()]);
        let prologue = [&START[..], &own.cluster.0.to_be_bytes(), &choice].concat();
        let noise = noise(&prologue, key.map_or(&NO_KEY, Key::secret)).and_then(Builder::build_initiator);
        let mut noise = noise.map_err(|_| Refusal::Unreadable)?;
        let mut envelope = [0; 64];
        let mut writer = Writer::new(&mut envelope);
        let len = u32::try_from(payload.len()).map_err(|_| Refusal::TooLong)?;
        writer.address(&own.address).and(writer.address(&to)).and(writer.u32(len)).expect("they take 42 bytes");
        let first = output(SHORT_FRAME_MAX, |out| noise.write_message(writer.written(), out))?;
        Ok((Self { noise, payload }, [prologue, first].concat()))
    }

    pub(super) fn on_reply(mut self, frame: &[u8]) -> Result<Sending, Refusal> {
        let second = match frame {
            [1, second @ ..] => second,
            [0, code @ ..] => return Err(Refusal::read(code).err().unwrap_or(Refusal::Unreadable)),
            _ => return Err(Refusal::Unreadable),
        };
        Refusal::read(&output(SHORT_FRAME_MAX, |out| self.noise.read_message(second, out))?)?;
        let noise = self.noise.into_transport_mode().map_err(|_| Refusal::Unreadable)?;
        Ok(Sending { noise, rest: Some(self.payload) })
    }
}

impl Sending {
    pub(super) fn next_frame(&mut self) -> Option<Result<Vec<u8>, Refusal>> {
        let mut rest = self.rest.take()?;
        let chunk = rest.split_to(rest.len().min(FRAME_MAX - TAG_LEN));
        self.rest = Some(rest).filter(|rest| !rest.is_empty());
        Some(output(chunk.len() + TAG_LEN, |out| self.noise.write_message(&chunk, out)))
    }

    /// Returns the receiver's verdict, or `None` if the frame is not from it.
    pub(super) fn on_receipt(mut self, frame: &[u8]) -> Option<Result<(), Refusal>> {
        output(SHORT_FRAME_MAX, |out| self.noise.read_message(frame, out)).ok().map(|code| Refusal::read(&code))
    }
}

/// A receiver that has read a hello. A recorded hello gets this far, but cannot be followed by data.
pub(super) struct Greeted {
    noise: HandshakeState,
    pub(super) from: SocketAddr,
    pub(super) len: usize,
}

/// A receiver that has welcomed a message.
pub(super) struct Receiving {
    noise: TransportState,
    len: usize,
    payload: BytesMut,
}

impl Greeted {
    pub(super) fn new(own: &Identity, hello: &[u8]) -> Result<Self, Refusal> {
        let (prologue, first) = hello.split_first_chunk::<PROLOGUE_LEN>().ok_or(Refusal::Unreadable)?;
        let [start @ .., high, low, has_key, id] = *prologue;
        if start != START {
            return Err(Refusal::Unreadable);
        }
        if ClusterTag(u16::from_be_bytes([high, low])) != own.cluster {
            return Err(Refusal::OtherNetwork);
        }
        let accepts_plain = own.keyring.as_ref().is_none_or(|keyring| keyring.plain() != Plain::Refused);
        let keys = own.keyring.iter().flat_map(Keyring::keys).filter(|key| has_key == 1 && key.id() == id);
        let mut keys = keys.map(Key::secret).chain((has_key == 0 && accepts_plain).then_some(&NO_KEY));
        let open = |key| {
            let mut noise = noise(prologue, key).and_then(Builder::build_responder).ok()?;
            Some((output(SHORT_FRAME_MAX, |out| noise.read_message(first, out)).ok()?, noise))
        };
        let (envelope, noise) = keys.find_map(open).ok_or(Refusal::OtherKeys)?;
        let reader = &mut Reader::new(&envelope);
        let mut read = || Some((reader.address()?, reader.address::<SocketAddr>()?, reader.u32()? as usize));
        match read().ok_or(Refusal::Unreadable)? {
            (_, to, _) if to != own.address => Err(Refusal::OtherAddress),
            (.., len) if len > LONG_MESSAGE_MAX => Err(Refusal::TooLong),
            (from, _, len) => Ok(Self { noise, from, len }),
        }
    }

    /// Returns the reply, and the next state unless the verdict is a refusal.
    pub(super) fn reply(mut self, verdict: Result<(), Refusal>) -> (Vec<u8>, Option<Receiving>) {
        let second = output(SHORT_FRAME_MAX, |out| self.noise.write_message(&Refusal::code(verdict), out));
        let frame = second.map_or_else(Refusal::in_cleartext, |second| [&[1], &second[..]].concat());
        let noise = verdict.ok().and_then(|()| self.noise.into_transport_mode().ok());
        (frame, noise.map(|noise| Receiving { noise, len: self.len, payload: BytesMut::with_capacity(self.len) }))
    }
}

impl Receiving {
    /// Returns the message after its last frame.
    pub(super) fn on_frame(&mut self, frame: &[u8]) -> Result<Option<Bytes>, Refusal> {
        let chunk = output(frame.len(), |out| self.noise.read_message(frame, out))?;
        // Short frames could keep a connection busy for ever.
        if chunk.len() != (self.len - self.payload.len()).min(FRAME_MAX - TAG_LEN) {
            return Err(Refusal::Unreadable);
        }
        self.payload.extend_from_slice(&chunk);
        Ok((self.payload.len() == self.len).then(|| self.payload.split().freeze()))
    }

    pub(super) fn receipt(mut self, verdict: Result<(), Refusal>) -> Result<Vec<u8>, Refusal> {
        output(SHORT_FRAME_MAX, |out| self.noise.write_message(&Refusal::code(verdict), out))
    }
}

/// Gives any bytes to each state, in place of a frame and of an envelope. Only a hello without a key can be valid.
#[cfg(any(test, fuzzing))]
pub(super) fn check(bytes: &[u8]) {
    let own = Identity { address: ([10, 0, 0, 1], 7400).into(), cluster: ClusterTag(0), keyring: None };
    let greet = || Greeting::new(&own, own.address, Bytes::new()).unwrap();
    assert!(Greeted::new(&own, bytes).ok().is_none_or(|greeted| greeted.len <= LONG_MESSAGE_MAX));
    assert!(greet().0.on_reply(bytes).is_err());

    let (greeting, hello) = greet();
    let (reply, receiving) = Greeted::new(&own, &hello).unwrap().reply(Ok(()));
    assert!(receiving.unwrap().on_frame(bytes).is_err());
    assert!(greeting.on_reply(&reply).unwrap().on_receipt(bytes).is_none());

    let prologue = &hello[..PROLOGUE_LEN];
    let mut sender = noise(prologue, &NO_KEY).unwrap().build_initiator().unwrap();
    let first = output(FRAME_MAX, |out| sender.write_message(bytes, out)).unwrap();
    assert!(
        Greeted::new(&own, &[prologue, &first].concat()).ok().is_none_or(|greeted| greeted.len <= LONG_MESSAGE_MAX)
    );
}
