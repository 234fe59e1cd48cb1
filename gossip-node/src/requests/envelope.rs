//! The bytes of a request, before the machine cuts them into chunks.
//!
//! ```text
//!   length u8 | name | addressee | payload
//!
//!   addressee   0: whoever is there   1 | length u8 | the member's name   2 | the member's generation u32
//! ```
//! The receiver checks the addressee, because it knows before the caller that it has replaced another process.

use bytes::{Buf as _, BufMut as _, Bytes};
use gossip_core::CommandError;

use crate::agent::check_name;
use crate::target::Condition;
use crate::{Error, Target};

const TO_ANY: u8 = 0;
const TO_NAME: u8 = 1;
const TO_GENERATION: u8 = 2;

#[derive(Debug)]
pub(super) struct Envelope {
    pub(super) name: String,
    pub(super) addressee: Option<Condition>,
    pub(super) payload: Bytes,
}

/// Returns the bytes that precede the payload, with room for a payload of this length.
pub(super) fn begin(name: &str, to: &Target, payload_len: usize) -> Result<Vec<u8>, Error> {
    check_name(name)?;
    let mut bytes = Vec::with_capacity(8 + name.len() + to.label().len() + payload_len);
    put_text(&mut bytes, name)?;

    if let Some(generation) = to.generation() {
        bytes.put_u8(TO_GENERATION);
        bytes.put_u32(generation);
    } else if let Some(member) = to.name() {
        bytes.put_u8(TO_NAME);
        put_text(&mut bytes, member).map_err(|_| Error::NoMember(member.to_owned()))?;
    } else {
        bytes.put_u8(TO_ANY);
    }
    Ok(bytes)
}

fn put_text(bytes: &mut Vec<u8>, text: &str) -> Result<(), CommandError> {
    let too_long = |_| CommandError::TextTooLong { len: text.len(), max: u8::MAX.into() };
    bytes.put_u8(text.len().try_into().map_err(too_long)?);
    bytes.put_slice(text.as_bytes());
    Ok(())
}

impl Envelope {
    /// Returns `None` if the bytes are malformed.
    pub(super) fn decode(mut bytes: Bytes) -> Option<Self> {
        let name = take_text(&mut bytes)?;
        let addressee = match bytes.try_get_u8().ok()? {
            TO_ANY => None,
            TO_NAME => Some(Condition::Name(take_text(&mut bytes)?)),
            TO_GENERATION => Some(Condition::Generation(bytes.try_get_u32().ok()?)),
            _ => return None,
        };
        Some(Self { name, addressee, payload: bytes })
    }
}

fn take_text(bytes: &mut Bytes) -> Option<String> {
    let len = bytes.try_get_u8().ok()?.into();
    let text = str::from_utf8(bytes.get(..len)?).ok()?.to_owned();
    bytes.advance(len);
    Some(text)
}

/// Parses the payload of a typed call. An empty one counts as `null`, so that a shell need not spell out `()`.
pub(super) fn from_json<T: serde::de::DeserializeOwned>(payload: &[u8]) -> serde_json::Result<T> {
    serde_json::from_slice(if payload.is_empty() { b"null" } else { payload })
}
