//! Formats gossip datagrams as text, for the traces of chaos tests and of replayed recordings.

use std::fmt::{Debug, Write as _};
use std::net::SocketAddr;

use gossip_core::wire::sealed::{Seal, SenderKey};
use gossip_core::wire::{self, DecodeError, Item, MAGIC_SEALED};
use gossip_core::{ClusterTag, Key};

/// The maximum length of a message's text. A longer text is truncated.
const MESSAGE_TEXT_MAX: usize = 100;

/// Describes a datagram: its message, the incarnation and digest of its sender, and its items. A sealed (encrypted)
/// datagram is decrypted if its key is among `keys`.
pub(crate) fn describe(
    bytes: &[u8],
    cluster: ClusterTag,
    (from, to): (SocketAddr, SocketAddr),
    keys: &[Key],
) -> String {
    let mut plaintext = Vec::new();
    let decoded = if bytes.first() == Some(&MAGIC_SEALED) {
        decrypt(bytes, cluster, (from, to), keys, &mut plaintext)
            .and_then(|version| wire::decode_body(version, &plaintext))
    } else {
        wire::decode::<SocketAddr>(bytes, cluster)
    };
    let datagram = match decoded {
        Ok(datagram) => datagram,
        Err(error) => return format!("{} bytes: {error}", bytes.len()),
    };

    let message = truncated_debug(&datagram.message);
    let sender = datagram.sender;
    let mut text = format!(
        "{message} [incarnation {}, digest {:08x}]",
        sender.incarnation, sender.digest
    );
    for item in datagram.items {
        let _ = match item {
            Item::Update(update) => {
                write!(
                    text,
                    " | {} {:?} {}",
                    update.addr, update.claim.state, update.claim.incarnation
                )
            }
            Item::Rumor(rumor) => write!(
                text,
                " | event {}/{} age {} ms",
                rumor.origin, rumor.sequence, rumor.age_ms
            ),
            Item::Removal { addr, incarnation } => write!(text, " | removed {addr} at {incarnation}"),
            Item::Coordinate(_) => write!(text, " | coordinate"),
        };
    }
    text
}

fn truncated_debug(value: &impl Debug) -> String {
    let text = format!("{value:?}");
    if text.len() > MESSAGE_TEXT_MAX {
        text.chars().take(MESSAGE_TEXT_MAX).chain("…".chars()).collect()
    } else {
        text
    }
}

/// Decrypts a sealed datagram into `plaintext`. Returns the version of its format.
fn decrypt(
    bytes: &[u8],
    cluster: ClusterTag,
    (from, to): (SocketAddr, SocketAddr),
    keys: &[Key],
    plaintext: &mut Vec<u8>,
) -> Result<u8, DecodeError> {
    let seal = Seal::read(bytes, cluster)?;
    let key = keys
        .iter()
        .find(|key| key.id() == seal.key_id)
        .ok_or(DecodeError::UnknownKey(seal.key_id))?;

    plaintext.resize(bytes.len(), 0);
    // The seal is the datagram's unencrypted header. Each sender derives its own key for each `session`, which is the
    // number of its life.
    let len = SenderKey::new(key, &from, seal.session).open(bytes, &seal, &to, plaintext)?;
    plaintext.truncate(len);
    Ok(seal.version)
}
