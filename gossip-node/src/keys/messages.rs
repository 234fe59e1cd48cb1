//! The wire format of the calls that list and change encryption keys.
//!
//! A ticket is a random number that identifies one change. Tickets and fingerprints have eight bytes and are
//! big-endian. A secret has 32 bytes.
//!
//! ```text
//!   request    0                           list
//!              1                           list with secrets
//!              2 | ticket                  reserve
//!              3 | ticket                  release
//!              4 | ticket | id | secret    install
//!              5 | ticket | fingerprint    use
//!              6 | ticket | fingerprint    remove
//!   response   0                           done
//!              1 | text                    refused
//!              2                           reserved for another change
//!              3 | stores ids | (id | fingerprint)…      the primary key first
//!              4 | (id | secret)…
//! ```

use bytes::{Buf as _, BufMut as _, Bytes};
use gossip_core::Key;
use gossip_core::keyring::KEY_LEN;

/// The maximum length of the reason for a refusal, in bytes. It fits into the smallest datagram.
const REASON_BYTES_MAX: usize = 320;

/// A request from the agent that coordinates the operation to a member.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Request {
    List,
    ListSecrets,
    /// Reserves the member for the change with this ticket, and asks which keys it holds.
    Reserve(u64),
    /// Ends the reservation with this ticket, without a change.
    Release(u64),
    /// Applies the edit, provided that the member is still reserved under this ticket.
    Apply(u64, KeyringEdit),
}

/// A change to one keyring. Keys that the keyring already holds are named by their fingerprints.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum KeyringEdit {
    Install(Key),
    /// Makes a key the primary one, which encrypts.
    Use(u64),
    Remove(u64),
}

#[derive(Debug, Clone, PartialEq)]
pub(super) enum Response {
    Done,
    Refused(String),
    /// The member is reserved for another change.
    Busy,
    Inventory(KeyInventory),
    Secrets(Vec<Key>),
}

/// The keys that a member holds, without their secrets.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct KeyInventory {
    /// Whether the member's key file stores ids, which must then be unique. Serf's format does not store them. Only the
    /// response to `Reserve` reports this; in a listing it is always false.
    pub(super) stores_ids: bool,
    /// Ids and fingerprints, the primary key first.
    pub(super) keys: Vec<(u8, u64)>,
}

impl Request {
    pub(super) fn write(&self) -> Bytes {
        let encode = |kind: u8, values: &[u64]| -> Vec<u8> {
            std::iter::once(kind)
                .chain(values.iter().flat_map(|value| value.to_be_bytes()))
                .collect()
        };

        Bytes::from(match *self {
            Self::List => vec![0],
            Self::ListSecrets => vec![1],
            Self::Reserve(ticket) => encode(2, &[ticket]),
            Self::Release(ticket) => encode(3, &[ticket]),
            Self::Apply(ticket, KeyringEdit::Install(ref key)) => append_key(encode(4, &[ticket]), key),
            Self::Apply(ticket, KeyringEdit::Use(key)) => encode(5, &[ticket, key]),
            Self::Apply(ticket, KeyringEdit::Remove(key)) => encode(6, &[ticket, key]),
        })
    }

    pub(super) fn read(mut bytes: &[u8]) -> Option<Self> {
        let rest = &mut bytes;
        let request = match rest.try_get_u8().ok()? {
            0 => Self::List,
            1 => Self::ListSecrets,
            2 => Self::Reserve(read_u64(rest)?),
            3 => Self::Release(read_u64(rest)?),
            4 => Self::Apply(read_u64(rest)?, KeyringEdit::Install(read_key(rest)?)),
            5 => Self::Apply(read_u64(rest)?, KeyringEdit::Use(read_u64(rest)?)),
            6 => Self::Apply(read_u64(rest)?, KeyringEdit::Remove(read_u64(rest)?)),
            _ => return None,
        };

        rest.is_empty().then_some(request)
    }
}

impl Response {
    pub(super) fn write(&self) -> Bytes {
        Bytes::from(match self {
            Self::Done => vec![0],
            Self::Refused(reason) => {
                [&[1], &reason.as_bytes()[..reason.floor_char_boundary(REASON_BYTES_MAX)]].concat()
            }
            Self::Busy => vec![2],
            Self::Inventory(KeyInventory { stores_ids, keys }) => {
                let mut bytes = vec![3, u8::from(*stores_ids)];
                for &(id, fingerprint) in keys {
                    bytes.put_u8(id);
                    bytes.put_u64(fingerprint);
                }
                bytes
            }
            Self::Secrets(keys) => keys.iter().fold(vec![4], append_key),
        })
    }

    pub(super) fn read(bytes: &[u8]) -> Option<Self> {
        Some(match bytes {
            [0] => Self::Done,
            [1, reason @ ..] => Self::Refused(String::from_utf8_lossy(reason).replace(char::is_control, " ")),
            [2] => Self::Busy,
            [3, stores_ids, keys @ ..] => {
                let keys = keys
                    .chunks(9)
                    .map(|mut entry| Some((entry.get_u8(), read_u64(&mut entry)?)));
                Self::Inventory(KeyInventory {
                    stores_ids: *stores_ids != 0,
                    keys: keys.collect::<Option<_>>()?,
                })
            }
            [4, keys @ ..] => Self::Secrets(
                keys.chunks(1 + KEY_LEN)
                    .map(|mut entry| read_key(&mut entry))
                    .collect::<Option<_>>()?,
            ),
            _ => return None,
        })
    }
}

/// Appends a key's id and secret to `bytes`.
fn append_key(mut bytes: Vec<u8>, key: &Key) -> Vec<u8> {
    bytes.put_u8(key.id());
    bytes.put_slice(key.secret());
    bytes
}

/// Reads a ticket or a fingerprint.
fn read_u64(rest: &mut &[u8]) -> Option<u64> {
    rest.try_get_u64().ok()
}

/// Reads a key's id and secret. Returns `None` if they are truncated or the secret is all zeros, which the protocol
/// cannot use.
fn read_key(rest: &mut &[u8]) -> Option<Key> {
    let id = rest.try_get_u8().ok()?;
    let mut secret = [0; KEY_LEN];
    rest.try_copy_to_slice(&mut secret).ok()?;
    (secret != [0; KEY_LEN]).then(|| Key::new(id, secret))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_come_back_and_truncated_ones_do_not() {
        let key = Key::new(7, [1; KEY_LEN]);
        let edits = [
            KeyringEdit::Install(key.clone()),
            KeyringEdit::Use(2),
            KeyringEdit::Remove(3),
        ]
        .map(|edit| Request::Apply(1, edit));
        assert_eq!(
            edits[1].write()[..],
            [5, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 2]
        );

        let others = [
            Request::List,
            Request::ListSecrets,
            Request::Reserve(1),
            Request::Release(1),
        ];
        for request in others.into_iter().chain(edits) {
            let bytes = request.write();
            assert!((0..bytes.len()).all(|len| Request::read(&bytes[..len]).is_none()));
            assert_eq!(Request::read(&bytes), Some(request));
        }

        let inventory = Response::Inventory(KeyInventory { stores_ids: true, keys: vec![(1, 2), (3, 4)] });
        let refused = Response::Refused("no".to_owned());
        for response in [
            Response::Done,
            refused,
            Response::Busy,
            inventory,
            Response::Secrets(vec![key]),
        ] {
            let bytes = response.write();
            assert!((0..bytes.len()).all(|len| Response::read(&bytes[..len]).as_ref() != Some(&response)));
            assert_eq!(Response::read(&bytes), Some(response));
        }
    }
}
