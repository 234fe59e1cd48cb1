//! Tests the protocol for long messages by passing frames directly between a sender and a receiver, without a
//! connection.

use bytes::Bytes;
use gossip_core::{ClusterTag, Key, Keyring, Plain};

use super::protocol::{Identity, LONG_MESSAGE_MAX, ReceiverHandshake, Refusal, SenderHandshake, check};

/// Returns the identity of the agent at `10.0.0.host`. Each key is given as its id and the byte that fills its secret.
/// Without keys, the agent has no keyring.
fn identity(host: u8, keys: &[(u8, u8)], plain: Plain) -> Identity {
    let keys: Vec<_> = keys.iter().map(|&(id, byte)| Key::new(id, [byte; 32])).collect();
    let keyring = Keyring::with_shared_ids(&keys)
        .ok()
        .map(|keyring| keyring.with_plain(plain));
    Identity {
        address: ([10, 0, 0, host], 7400).into(),
        cluster: ClusterTag(0),
        keyring,
    }
}

/// Transfers a message to the address of host 2, where `to` answers. Returns the payload that arrives, and all frames
/// of both directions. The last byte of the frame with index `damage` is changed, so `usize::MAX` damages none.
fn exchange(from: &Identity, to: &Identity, payload: &[u8], damage: usize) -> Result<(Bytes, Vec<Vec<u8>>), Refusal> {
    let mut frames = Vec::new();
    let mut carry = |mut frame: Vec<u8>| {
        *frame.last_mut().unwrap() ^= u8::from(frames.len() == damage);
        frames.push(frame.clone());
        frame
    };

    let (greeting, hello) = SenderHandshake::new(from, ([10, 0, 0, 2], 7400).into(), Bytes::copy_from_slice(payload))?;
    // The argument of `reply` and of `receipt` is the receiver's verdict, and `Ok(())` accepts the message.
    let (reply, receiving) = match ReceiverHandshake::new(to, &carry(hello)) {
        Ok(greeted) => greeted.reply(Ok(())),
        Err(refusal) => (refusal.cleartext_reply(), None),
    };
    let mut sending = greeting.on_reply(&carry(reply))?;
    let mut receiving = receiving.unwrap();

    let mut message = None;
    while let Some(frame) = sending.next_frame() {
        assert!(message.is_none());
        message = receiving.on_frame(&carry(frame?))?;
    }

    sending
        .on_receipt(&carry(receiving.receipt(Ok(()))?))
        .ok_or(Refusal::Unreadable)??;
    Ok((message.unwrap(), frames))
}

#[test]
fn messages_around_the_length_of_a_frame_arrive_whole_and_encrypted() {
    let [from, to] = [1, 2].map(|host| identity(host, &[(1, 1)], Plain::Refused));
    // A frame has at most 65,535 bytes, of which 16 are the authentication tag. The other three frames are the hello,
    // the reply and the receipt.
    for (len, data_frames) in [(0, 1), (1, 1), (65_519, 1), (65_520, 2), (131_038, 2)] {
        let payload: Vec<u8> = b"secret".iter().copied().cycle().take(len).collect();
        let (message, frames) = exchange(&from, &to, &payload, usize::MAX).unwrap();
        assert_eq!((&message[..], frames.len()), (&payload[..], 3 + data_frames));
        assert!(!frames.concat().windows(6).any(|window| window == b"secret"));
    }

    assert!(
        (0..4).all(|frame| exchange(&from, &to, b"text", frame).is_err()),
        "no damage goes unnoticed"
    );
}

#[test]
fn keys_count_as_for_datagrams() {
    use Plain::{Accepted, Refused, Sent};
    let [none, old, other, both]: [&[(u8, u8)]; 4] = [&[], &[(1, 1)], &[(1, 9)], &[(2, 2), (1, 9), (1, 1)]];
    for (from, to, arrives) in [
        ((none, Refused), (none, Refused), true),
        ((old, Refused), (both, Refused), true),
        ((old, Sent), (none, Refused), true),
        ((none, Refused), (old, Accepted), true),
        ((none, Refused), (old, Refused), false),
        ((old, Accepted), (none, Refused), false),
        ((old, Refused), (other, Accepted), false),
        ((both, Refused), (old, Refused), false),
    ] {
        let result = exchange(
            &identity(1, from.0, from.1),
            &identity(2, to.0, to.1),
            b"text",
            usize::MAX,
        );
        assert_eq!(
            result.err(),
            (!arrives).then_some(Refusal::OtherKeys),
            "{from:?} to {to:?}"
        );
    }
}

#[test]
fn a_message_for_another_agent_or_beyond_the_limit_is_refused_before_its_data() {
    let [from, to, third] = [1, 2, 3].map(|host| identity(host, &[], Plain::Refused));
    let refusal = |to: &Identity, len| exchange(&from, to, &vec![0; len], usize::MAX).unwrap_err();
    assert_eq!(refusal(&third, 1), Refusal::OtherAddress);
    assert_eq!(
        refusal(&Identity { cluster: ClusterTag(7), ..to.clone() }, 1),
        Refusal::OtherNetwork
    );
    assert_eq!(refusal(&to, LONG_MESSAGE_MAX + 1), Refusal::TooLong);
}

#[test]
fn a_recorded_connection_delivers_nothing() {
    let [from, to] = [1, 2].map(|host| identity(host, &[(1, 1)], Plain::Refused));
    let (_, frames) = exchange(&from, &to, b"pay 100", usize::MAX).unwrap();
    let (_, receiving) = ReceiverHandshake::new(&to, &frames[0]).unwrap().reply(Ok(()));
    assert_eq!(receiving.unwrap().on_frame(&frames[2]), Err(Refusal::Unreadable));
}

#[test]
fn the_corpus_breaks_no_property() {
    check(include_bytes!("../../tests/fuzz/corpus/long/envelope"));
    check(include_bytes!("../../tests/fuzz/corpus/long/hello"));
}
