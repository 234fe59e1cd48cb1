//! The fuzz target `sealed`: a node with a keyring faces an adversary that changes, replays and forges sealed
//! datagrams.
//!
//! The node must accept only datagrams that a holder of a key sealed for it, and each only once. The receivers of its
//! own datagrams must be able to decrypt them, and it may never use a nonce twice.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::vec::Vec;

use gossip_core::raw::{Command, Input, InputError, Setup};
use gossip_core::wire::sealed::{Seal, SenderKey};
use gossip_core::wire::{self, DecodeError, Message, SEALED_HEADER_LEN, Sender, TAG_LEN};
use gossip_core::{ClusterTag, Config, Counters, Instant, Key, Keyring, Node};

use super::forge;
use super::script::{Script, ScriptAddress};

const CLUSTER: ClusterTag = ClusterTag(0xbeef);
const STEPS_MAX: usize = 100;

/// Identifies a datagram by its sender, key id, session and counter.
type DatagramId<A> = (A, u8, u64, u64);

/// Runs a script: the type of the addresses, then the steps.
pub fn run(data: &[u8]) {
    let mut script = Script::new(data);
    if script.bool() {
        run_script::<SocketAddr>(&mut script);
    } else {
        run_script::<u16>(&mut script);
    }
}

/// Returns the key with this id. Keyrings use the ids 0 to 3.
fn key(id: u8) -> Key {
    Key::new(id, [id + 1; 32])
}

/// Returns a keyring of one to three keys, and their ids in order.
fn pick_keyring(script: &mut Script<'_>) -> (Vec<u8>, Keyring) {
    let first = script.u8() % 4;
    let ids: Vec<u8> = (0..=script.u8() % 3).map(|next| (first + next) % 4).collect();
    let keys: Vec<Key> = ids.iter().map(|&id| key(id)).collect();
    (ids, Keyring::new(&keys).expect("one to three different keys"))
}

/// Creates a node and runs the whole script against it.
fn run_script<A: ScriptAddress>(script: &mut Script<'_>) {
    let config = Config {
        cluster: CLUSTER,
        members_max: 6,
        outbox_max: 32,
        ..Config::lan()
    };
    let setup = Setup { life: 9, ..Setup::zeroed(A::numbered(1)) };
    let mut now = Instant::from_millis(1_000);
    let mut node = Node::new(now, config, &setup).expect("a preset");
    let local = node.local();
    let (mut ids, keyring) = pick_keyring(script);
    node.handle(now, Input::Command(Command::SetKeyring { keyring: Some(keyring) }))
        .expect("it has a life");

    let mut accepted = BTreeSet::<DatagramId<A>>::new();
    let mut used_nonces = BTreeSet::<(u64, u64)>::new();

    for _ in 0..STEPS_MAX {
        if script.is_empty() {
            break;
        }

        match script.u8() % 8 {
            0..5 => {
                let forged = forged(script, local);
                let before = node.counters();
                let result = node.handle(now, Input::Datagram { from: forged.from, bytes: &forged.bytes });

                let taken = node.counters().datagrams_accepted - before.datagrams_accepted;
                // The node does not process the datagram if its sender first has to validate its address, or is the
                // node itself.
                let unheard = |counters: Counters| counters.datagrams_of_strangers + counters.datagrams_ignored;
                let is_unheard = unheard(node.counters()) > unheard(before);
                assert!(taken == 0 || result.is_ok(), "refused or accepted");

                let (_, key_id, forged_session, forged_counter) = forged.id;
                let genuine = forged.genuine && ids.contains(&key_id);
                if result.is_ok() {
                    assert!(
                        genuine,
                        "not sealed by a holder of a key, for this node, as it is: {:?}",
                        forged.id
                    );
                    // A replay may pass once a sender has been evicted from the table that detects replays.
                    assert!(
                        accepted.insert(forged.id) || is_unheard || node.counters().senders_evicted > 0,
                        "a second time"
                    );
                } else if genuine {
                    let replay = accepted.iter().any(|&(from, _, session, counter)| {
                        (from, session) == (forged.from.canonical(), forged_session) && counter >= forged_counter
                    });
                    let is_justified = match result {
                        Err(InputError::Datagram(DecodeError::Replayed)) => replay,
                        // That table has no room for a new sender.
                        Err(InputError::Datagram(DecodeError::SendersFull)) => true,
                        _ => false,
                    };
                    assert!(is_justified, "{:?} is genuine and new: {result:?}", forged.id);
                }
            }

            5 => {
                let (others, keyring) = pick_keyring(script);
                ids = others;
                node.handle(now, Input::Command(Command::SetKeyring { keyring: Some(keyring) }))
                    .expect("as before");
            }

            6 => {
                now = node.poll_timeout().map_or(now, |due| now.max(due));
                let _ = node.handle(now, Input::Timeout);
            }

            _ => {
                let mut buffer = [0; 1_400];
                while let Some(transmit) = node.poll_transmit(now, &mut buffer) {
                    let bytes = &buffer[..transmit.len];
                    let seal = Seal::read(bytes, CLUSTER).expect("what a node seals can be read");
                    assert!(
                        used_nonces.insert((seal.session, seal.counter)),
                        "a nonce is used twice"
                    );
                    assert_eq!(seal.key_id, ids[0], "sealed with the first key");

                    let mut opened = [0; 1_400];
                    let len = SenderKey::new(&key(seal.key_id), &local, seal.session)
                        .open(bytes, &seal, &transmit.to, &mut opened)
                        .expect("it opens at its receiver");
                    wire::decode_body::<A>(seal.version, &opened[..len]).expect("and can be read");
                }
            }
        }

        while node.poll_event().is_some() {}
        node.check_invariants();
    }
}

/// A datagram from the adversary, and its alleged sender.
struct Forged<A> {
    from: A,
    bytes: Vec<u8>,
    /// True if its sender sealed it for this node with the key that it names, and nobody changed it.
    genuine: bool,
    id: DatagramId<A>,
}

/// Builds a sealed `Ping` for the node at `local`. It is either genuine or has one flaw.
fn forged<A: ScriptAddress>(script: &mut Script<'_>, local: A) -> Forged<A> {
    let from = A::numbered(script.u8());
    // The flaws are: 1 sealed by another sender, 2 sealed for another receiver, 3 a wrong secret, 4 a changed byte, and
    // 5 truncated.
    let flaw = script.u8() % 16;
    let sealer = if flaw == 1 { A::numbered(script.u8()) } else { from }.canonical();
    let receiver = if flaw == 2 {
        A::numbered(script.u8()).canonical()
    } else {
        local
    };
    // No keyring has the id 4. The shift limits the counter to its 48 bits.
    let id = script.u8() % 5;
    let session = u64::from(script.u8() % 4);
    let counter = script.number() >> 16;
    let secret = if flaw == 3 { Key::new(id, [0xff; 32]) } else { key(id) };
    let seal = Seal::new(id, session, counter);

    let sender = Sender { incarnation: 0, digest: script.u32() };
    let message: Message<'_, A> = Message::Ping { seq: 1 };
    let plain = forge::encoded(CLUSTER, sender, &message, &[]);
    let body = &plain[wire::HEADER_LEN..];
    let mut bytes = [&[0; SEALED_HEADER_LEN][..], body, &[0; TAG_LEN]].concat();
    let len = SenderKey::new(&secret, &sealer, session).seal(&mut bytes, body.len(), &seal, CLUSTER, &receiver);
    assert_eq!(len, Some(bytes.len()));

    let mut changed = false;
    if flaw == 4 {
        let at = usize::from(script.u8()) % bytes.len();
        let change = script.u8();
        bytes[at] ^= change;
        changed = change != 0;
    } else if flaw == 5 {
        bytes.truncate(usize::from(script.u8()) % bytes.len());
        changed = true;
    }

    let genuine = sealer == from.canonical() && receiver == local && flaw != 3 && !changed;
    Forged {
        from,
        bytes,
        genuine,
        id: (from.canonical(), id, session, counter),
    }
}
