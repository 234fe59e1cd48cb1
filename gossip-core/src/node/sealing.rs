//! Seals outgoing datagrams and opens incoming ones, with the feature `keyring`. The format is in
//! [`crate::wire::sealed`].

use alloc::boxed::Box;
use alloc::vec::Vec;

use super::Node;
use super::replay::{RecordOutcome, ReplayCheck, ReplayWindows};
use super::transmit::MessageContent;
use crate::api::{CommandError, InputError};
use crate::base::time::Instant;
use crate::model::address::Address;
use crate::model::keyring::{Keyring, Plain};
use crate::model::member::life_of;
use crate::wire::sealed::{COUNTER_MAX, SEALED_MAX, Seal, SenderKey};
use crate::wire::{self, DecodeError, MAGIC, MAGIC_SEALED, SEALED_HEADER_LEN, TAG_LEN};

/// The encryption state of a node: its keys, its counter and its replay windows.
#[derive(Debug)]
pub(super) struct Sealing<A> {
    /// Created with the first keyring. It is kept when the keys change, because a life must never use a counter twice.
    state: Option<Box<SealingState<A>>>,
}

#[derive(Debug)]
struct SealingState<A> {
    keyring: Option<Keyring>,
    /// The key that this life of this node seals with, derived from the first key of the keyring.
    sender_key: Option<SenderKey>,
    /// The number of this life.
    session: u64,
    next_counter: u64,
    windows: ReplayWindows<A>,
    /// Buffer for opened datagrams.
    plaintext_buffer: Vec<u8>,
}

impl<A: Address> Sealing<A> {
    pub(super) const fn new() -> Self {
        Self { state: None }
    }

    /// Replaces the keyring. `local` is this node's address, and `session` is the number of its life.
    ///
    /// # Errors
    /// Returns [`CommandError::NoLife`] if `session` is 0, and [`CommandError::NoSecrets`] if the keyring lacks the
    /// secrets of its keys.
    pub(super) fn set_keyring(
        &mut self,
        local: &A,
        session: u64,
        keyring: Option<Keyring>,
    ) -> Result<(), CommandError> {
        if keyring.is_none() && self.state.is_none() {
            return Ok(());
        }
        if session == 0 {
            return Err(CommandError::NoLife);
        }
        if keyring.as_ref().is_some_and(|keyring| !keyring.has_secrets()) {
            return Err(CommandError::NoSecrets);
        }

        let state = self.state.get_or_insert_with(|| {
            Box::new(SealingState {
                keyring: None,
                sender_key: None,
                session,
                next_counter: 0,
                windows: ReplayWindows::new(session),
                plaintext_buffer: Vec::new(),
            })
        });
        state.sender_key = keyring
            .as_ref()
            .map(|keyring| SenderKey::new(keyring.sealing_key(), local, session));
        state.keyring = keyring;
        Ok(())
    }

    fn keyring(&self) -> Option<&Keyring> {
        self.state.as_ref()?.keyring.as_ref()
    }

    /// Returns true if this node seals its datagrams.
    pub(super) fn seals(&self) -> bool {
        self.keyring().is_some_and(|keyring| keyring.plain() != Plain::Sent)
    }

    /// Returns true if this node would have to seal a datagram, but has no counter left.
    pub(super) fn is_counter_exhausted(&self) -> bool {
        self.seals()
            && self
                .state
                .as_ref()
                .is_some_and(|state| state.next_counter > COUNTER_MAX)
    }

    /// Returns true if this node has a keyring, but also sends or accepts plain datagrams. Such a node must not relay,
    /// because it would reveal encrypted contents, or vouch for a datagram that anybody could have sent.
    pub(super) fn allows_plain(&self) -> bool {
        self.keyring().is_some_and(|keyring| keyring.plain() != Plain::Refused)
    }

    /// Returns true if this node opens sealed datagrams.
    pub(super) fn has_keyring(&self) -> bool {
        self.keyring().is_some()
    }
}

impl<A: Address> Node<A> {
    /// Writes and seals a datagram, and returns its length.
    pub(super) fn encode_sealed(
        &mut self,
        now: Instant,
        buffer: &mut [u8],
        to: A,
        content: MessageContent<A>,
    ) -> Option<usize> {
        let tag_start = buffer.len().checked_sub(TAG_LEN)?;
        let body_len = self.encode(now, buffer.get_mut(SEALED_HEADER_LEN..tag_start)?, to, content)?;

        let SealingState {
            keyring: Some(keyring),
            sender_key: Some(sender_key),
            session,
            next_counter,
            ..
        } = &mut **self.sealing.state.as_mut()?
        else {
            return None;
        };

        let seal = Seal::new(keyring.sealing_key().id(), *session, *next_counter);
        *next_counter += 1;
        sender_key.seal(buffer, body_len, &seal, self.config.cluster, &to)
    }

    /// Receives a datagram at a node with a keyring.
    pub(super) fn on_datagram_with_keyring(&mut self, now: Instant, from: A, bytes: &[u8]) -> Result<(), InputError> {
        if bytes.first() != Some(&MAGIC_SEALED) {
            let plain = self.sealing.keyring().map(Keyring::plain);
            return if plain == Some(Plain::Refused) && bytes.first() == Some(&MAGIC) {
                self.refuse_datagram(DecodeError::Plain)
            } else {
                self.on_plain_datagram(now, from, bytes)
            };
        }

        // The buffer is moved out of the node, so that the node can be changed while the datagram borrows the buffer.
        let mut opened = self
            .sealing
            .state
            .as_mut()
            .map_or_default(|state| core::mem::take(&mut state.plaintext_buffer));
        let decrypted = self.open_datagram(from, bytes, &mut opened);
        let decoded = decrypted.and_then(|(seal, len, is_other_life)| {
            wire::decode_body(seal.version, &opened[..len]).map(|datagram| (datagram, seal, is_other_life))
        });

        let outcome = match decoded {
            Ok((mut datagram, seal, is_other_life)) => {
                let is_expected = self.note_restart(&from, datagram.sender.incarnation, is_other_life);
                let has_address_proof = self.on_decoded(now, from, &mut datagram, is_other_life && !is_expected);

                // A new session counts only after an expected restart, or once the sender has validated its address.
                if is_other_life
                    && (is_expected || has_address_proof)
                    && let Some(state) = &mut self.sealing.state
                {
                    state.windows.begin_life(&from, seal.session, seal.counter);
                }
                Ok(())
            }
            Err(error) => self.refuse_datagram(error),
        };

        if let Some(state) = &mut self.sealing.state {
            state.plaintext_buffer = opened;
        }
        outcome
    }

    /// Records the number of restarts that a sender's incarnation shows. Returns true for the sender's first datagram
    /// after a restart that this node already knows of. The new session then needs no handshake, which would lose that
    /// datagram.
    fn note_restart(&mut self, from: &A, incarnation: u32, is_other_life: bool) -> bool {
        let known_restarts = self
            .members
            .find(from)
            .map_or(0, |slot| life_of(self.members.row(slot).incarnation));
        let restarts = known_restarts.max(life_of(incarnation));
        restarts > 0
            && (!is_other_life || life_of(incarnation) == known_restarts)
            && self
                .sealing
                .state
                .as_mut()
                .is_some_and(|state| state.windows.raise_restarts(from, restarts))
    }

    /// Decrypts a datagram into `opened`, and checks that it is not a replay. Returns its seal, the length of the
    /// plaintext, and a flag that is true if the datagram is from another life of its sender than the known one.
    fn open_datagram(
        &mut self,
        from: A,
        bytes: &[u8],
        opened: &mut Vec<u8>,
    ) -> Result<(Seal, usize, bool), DecodeError> {
        let seal = Seal::read(bytes, self.config.cluster)?;
        wire::refuse_older(seal.version)?;
        let local = self.local();
        let SealingState { keyring, windows, .. } = &mut **self.sealing.state.as_mut().ok_or(DecodeError::Sealed)?;
        let keyring = keyring.as_ref().ok_or(DecodeError::Sealed)?;
        let key = keyring.find(seal.key_id).ok_or(DecodeError::UnknownKey(seal.key_id))?;

        // Checking for a replay first saves the work of decryption. The counter is not authenticated yet, but a forged
        // counter can only cause this one datagram to be refused.
        let check = windows.check(&from, seal.session, seal.counter);
        if check == ReplayCheck::Replay {
            return Err(DecodeError::Replayed);
        }
        if bytes.len() > SEALED_MAX {
            return Err(DecodeError::Malformed);
        }

        if opened.len() < bytes.len() {
            opened.resize(bytes.len(), 0);
        }
        let mut open_with = |key| SenderKey::new(key, &from, seal.session).open(bytes, &seal, &local, opened);
        // Several keys can have the same id.
        let mut other_keys = keyring.keys().iter().filter(|key| key.id() == seal.key_id).skip(1);
        let len = open_with(key).or_else(|error| other_keys.find_map(|key| open_with(key).ok()).ok_or(error))?;

        if check == ReplayCheck::OtherLife {
            return Ok((seal, len, true));
        }

        let members = &self.members;
        let is_unknown = |addr: &A| members.find(addr).is_none();
        match windows.record(&from, seal.session, seal.counter, self.config.members_max, is_unknown) {
            RecordOutcome::Recorded => {}
            RecordOutcome::Evicted => self.counters.senders_evicted += 1,
            RecordOutcome::Full => return Err(DecodeError::SendersFull),
        }
        Ok((seal, len, false))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::{Command, Input};
    use crate::config::Config;
    use crate::model::keyring::Key;
    use crate::node::Setup;
    use crate::node::tests::receive;

    const NOW: Instant = Instant::from_millis(1_000);

    fn node(addr: u16, keyring: &Keyring) -> Node<u16> {
        let setup = Setup {
            life: 1,
            keyring: Some(keyring),
            ..Setup::zeroed(addr)
        };
        Node::new(NOW, Config { members_max: 12, ..Config::lan() }, &setup).unwrap()
    }

    fn command(node: &mut Node<u16>, command: Command<u16>) {
        node.handle(NOW, Input::Command(command)).unwrap();
    }

    /// Makes the node join `seeds`, and returns the datagrams that it then sends.
    fn join_datagrams(node: &mut Node<u16>, seeds: &[u16]) -> Vec<Vec<u8>> {
        command(node, Command::Join { seeds: seeds.to_vec() });
        let mut buffer = [0; 1400];
        core::iter::from_fn(|| {
            node.poll_transmit(NOW, &mut buffer)
                .map(|sent| buffer[..sent.len].to_vec())
        })
        .collect()
    }

    #[test]
    fn a_node_without_a_counter_left_is_silent_unless_it_sends_plain_datagrams() {
        let keyring = Keyring::new(&[Key::new(1, [1; 32])]).unwrap();
        let mut node = node(1, &keyring);
        node.sealing.state.as_mut().unwrap().next_counter = COUNTER_MAX - 1;
        let counters = |sent: Vec<Vec<u8>>| -> Vec<u64> {
            sent.iter()
                .map(|bytes| Seal::read(bytes, Config::lan().cluster).unwrap().counter)
                .collect()
        };

        assert_eq!(
            counters(join_datagrams(&mut node, &[2, 3, 4, 5])),
            [COUNTER_MAX - 1, COUNTER_MAX]
        );
        // `transmits_unsealed` counts the datagrams that were not sent because no counter was left.
        assert_eq!(
            (
                node.counters().transmits_unsealed,
                node.counters().transmits_unencodable
            ),
            (2, 0)
        );

        command(&mut node, Command::SetKeyring { keyring: Some(keyring.clone()) });
        assert!(
            join_datagrams(&mut node, &[2]).is_empty(),
            "a new keyring does not reset the counter"
        );

        command(
            &mut node,
            Command::SetKeyring { keyring: Some(keyring.with_plain(Plain::Sent)) },
        );
        assert_eq!(join_datagrams(&mut node, &[2]).len(), 1);
    }

    #[test]
    fn as_many_senders_are_remembered_as_members_and_members_before_others() {
        let keyring = Keyring::new(&[Key::new(1, [1; 32])]).unwrap();
        let mut node = node(1, &keyring);
        let from = |addr: u16| join_datagrams(&mut self::node(addr, &keyring), &[1]).remove(0);

        for addr in 2..=12 {
            receive(&mut node, NOW, addr, &from(addr)).unwrap();
        }
        assert_eq!((node.members.len(), node.counters().senders_refused), (12, 0));

        // The member table is full. The table of senders has one slot left, because this node itself is not in it.
        for addr in 13..=15 {
            let _ = receive(&mut node, NOW, addr, &from(addr));
        }
        assert_eq!(
            (node.counters().members_refused, node.counters().senders_evicted),
            (3, 2)
        );
        assert_eq!(
            node.counters().senders_refused,
            0,
            "a sender that is no member is forgotten for another"
        );

        for addr in 2..=12 {
            let replay = receive(&mut node, NOW, addr, &from(addr));
            assert!(replay.is_err(), "a member was forgotten");
        }
        assert_eq!(node.counters().datagrams_replayed, 11);
    }
}
