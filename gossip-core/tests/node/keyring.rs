//! Tests of giving a single node a keyring. A keyring requires a non-zero `Setup::life`, because the node could
//! otherwise use a nonce twice. Addresses are numbers here, and the node has the address 1.

use gossip_core::raw::{Command, Input, InputError, Setup};
use gossip_core::wire::{MAGIC, MAGIC_SEALED, SEALED_HEADER_LEN, TAG_LEN};
use gossip_core::{CommandError, Config, Instant, Key, Keyring, Node, Plain, wire};

fn key(id: u8) -> Key {
    Key::new(id, [id ^ 0x5a; 32])
}

fn keyring(ids: &[u8]) -> Keyring {
    Keyring::new(&ids.iter().map(|&id| key(id)).collect::<Vec<_>>()).expect("different ids")
}

#[test]
fn a_keyring_needs_a_life() {
    let keyring = keyring(&[1]);
    let setup = Setup { keyring: Some(&keyring), ..Setup::zeroed(1_u16) };
    assert_eq!(
        Node::new(Instant::ZERO, Config::lan(), &setup).unwrap_err().name,
        "life"
    );

    let mut node = Node::new(Instant::ZERO, Config::lan(), &Setup::zeroed(1_u16)).unwrap();
    let refused = node.handle(
        Instant::ZERO,
        Input::Command(Command::SetKeyring { keyring: Some(keyring.clone()) }),
    );
    assert_eq!(refused, Err(InputError::Command(CommandError::NoLife)));
}

#[test]
fn a_keyring_taken_away_and_given_again_goes_on_counting() {
    let keyring = keyring(&[1]);
    let setup = Setup {
        life: 1,
        keyring: Some(&keyring),
        ..Setup::zeroed(1_u16)
    };
    let mut node = Node::new(Instant::ZERO, Config::lan(), &setup).unwrap();

    let mut buffer = [0; 1_400];
    let mut join_datagram = |node: &mut Node<u16>| {
        node.handle(Instant::ZERO, Input::Command(Command::Join { seeds: vec![2] }))
            .unwrap();
        let len = node.poll_transmit(Instant::ZERO, &mut buffer).unwrap().len;
        buffer[..len].to_vec()
    };
    // Returns the magic byte, and the lowest byte of the datagram's counter.
    let magic_and_counter = |bytes: &[u8]| (bytes[0], bytes[SEALED_HEADER_LEN - 1]);
    assert_eq!(magic_and_counter(&join_datagram(&mut node)), (MAGIC_SEALED, 0));

    node.handle(Instant::ZERO, Input::Command(Command::SetKeyring { keyring: None }))
        .unwrap();
    let plain = join_datagram(&mut node);
    assert_eq!(plain[0], MAGIC);
    assert!(wire::decode::<u16>(&plain, Config::lan().cluster).is_ok());

    node.handle(
        Instant::ZERO,
        Input::Command(Command::SetKeyring { keyring: Some(keyring.clone()) }),
    )
    .unwrap();
    let sealed = join_datagram(&mut node);
    assert_eq!(magic_and_counter(&sealed), (MAGIC_SEALED, 1), "not 0 again");
    assert_eq!(
        sealed.len(),
        plain.len() - wire::HEADER_LEN + SEALED_HEADER_LEN + TAG_LEN
    );
}

#[cfg(feature = "typed")]
#[test]
fn a_recording_has_no_secret_and_can_be_replayed_with_the_keys() {
    use gossip_core::recording::{Birth, Entry, Reader, Recording, ReplayError};

    let now = Instant::ZERO;
    let first = keyring(&[1]);
    let setup = Setup {
        seed: 5,
        life: 7,
        keyring: Some(&first),
        ..Setup::zeroed(1_u16)
    };
    let bytes_max = 1 << 20;
    let mut recording = Recording::new(bytes_max, &Birth::new(now, &Config::lan(), &setup)).unwrap();
    let mut node = Node::new(now, Config::lan(), &setup).unwrap();

    let handle_and_drain = |node: &mut Node<u16>, input: Input<'_, u16>| {
        node.handle(now, input).unwrap();
        let mut buffer = [0; 1400];
        core::iter::from_fn(|| {
            node.poll_transmit(now, &mut buffer)
                .map(|sent| buffer[..sent.len].to_vec())
        })
        .collect()
    };

    let second = keyring(&[2, 1]).with_plain(Plain::Accepted);
    let mut sent: Vec<Vec<Vec<u8>>> = Vec::new();
    for keyring in [Some(second), None] {
        for input in [Command::SetKeyring { keyring }, Command::Join { seeds: vec![2] }].map(Input::Command) {
            recording.input(now, &input).unwrap();
            sent.push(handle_and_drain(&mut node, input));
        }
    }

    let bytes = recording.take();
    for id in [1, 2] {
        assert!(!bytes.windows(8).any(|window| window == [id ^ 0x5a; 8]), "secret {id}");
    }

    let (birth, mut reader) = Reader::new::<u16>(&bytes).unwrap();
    let keys = [key(2), key(1)];
    assert_eq!(
        birth.node_with_keys(&keys[..1]).unwrap_err(),
        ReplayError::Keys,
        "key 1 is missing"
    );
    let mut replayed = birth.node_with_keys(&keys).unwrap();

    for expected in &sent {
        let Some(Entry::Input(_, input)) = reader.next_entry::<u16>().unwrap() else {
            panic!("an input")
        };
        let sets_keys = matches!(input, Input::Command(Command::SetKeyring { keyring: Some(_) }));
        assert_eq!(
            input.clone().with_secrets(&keys[1..]).is_none(),
            sets_keys,
            "key 2 is missing"
        );
        assert_eq!(
            &handle_and_drain(&mut replayed, input.with_secrets(&keys).unwrap()),
            expected
        );
    }
}
