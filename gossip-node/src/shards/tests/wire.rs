//! Tests that the messages and the places of keys stay as members of other releases expect them.

use std::path::PathBuf;

use bytes::Bytes;

use crate::shards::placement::{Host, Placement, SLOT_COUNT, route, slot_of};
use crate::shards::wire::{Message, Parcel, Part, Receipt, Report, Role, Status, check};

/// The stored samples of version 1, which are also the fuzzer's corpus.
fn sample_file(name: &str) -> PathBuf {
    [env!("CARGO_MANIFEST_DIR"), "tests/fuzz/corpus/shards", name]
        .iter()
        .collect()
}

fn samples() -> [(&'static str, Bytes); 9] {
    let status = |role, is_taken: Option<bool>| Status {
        process: 0x0102_0304_0506_0708,
        version: 3,
        role,
        name: "cache-0".to_owned(),
        receipt: is_taken.map(|is_taken| Receipt { giver: 9, number: 10, is_taken }),
    };
    let parcel = Parcel {
        slots: vec![7, 4095],
        states: vec![("größe".to_owned(), Bytes::from("[1]"))],
    };
    let part = Part {
        receiver: 11,
        number: 12,
        total: 600,
        offset: 500,
        bytes: Bytes::from("part"),
    };
    let report = Report { hosts: 13, clock: 14, slots: vec![0, 258] };

    [
        (
            "call",
            Message::Call {
                key: "user:42".to_owned(),
                payload: Bytes::from("1"),
            }
            .write(),
        ),
        ("done", Message::Done(Bytes::from("true")).write()),
        ("elsewhere", Message::Elsewhere.write()),
        ("not-run", Message::NotRun("no room".to_owned()).write()),
        (
            "ask",
            Message::Ask { status: status(Role::Joining, None), since: 5 }.write(),
        ),
        (
            "report",
            Message::Report(status(Role::Draining, Some(false)), report).write(),
        ),
        ("give", Message::Give(status(Role::Leaving, None), part).write()),
        ("got", Message::Got(status(Role::Owner, Some(true)), 504).write()),
        ("parcel", parcel.write()),
    ]
}

#[test]
fn messages_are_written_as_the_stored_samples_and_damaged_ones_are_refused_or_read_exactly() {
    for (name, bytes) in samples() {
        assert_eq!(bytes, std::fs::read(sample_file(name)).unwrap(), "{name}");
        assert!(
            Message::read(bytes.clone()).is_some() || Parcel::read(bytes.clone()).is_some(),
            "{name}"
        );

        for index in 0..bytes.len() {
            check(&bytes[..index]);
            let mut damaged = bytes.to_vec();
            damaged[index] ^= 3;
            check(&damaged);
        }
    }
}

#[test]
fn keys_have_the_same_slots_in_every_release() {
    assert_eq!(
        ["", "user:42", "größe"].map(|key| slot_of(key, SLOT_COUNT)),
        [218, 2432, 2126]
    );
}

#[test]
fn callers_and_hosts_agree_on_the_owners_after_any_changes() {
    let host = |port, is_owner| Host::new(([10, 0, 0, 1], port).into(), &format!("m{}", port % 4), is_owner);
    let mut placement = Placement::new(64);
    for owners in [0b1, 0b111, 0b1_0110, 0b1_0001, 0, 0b1_1111] {
        let hosts: Vec<Host> = (0..5).map(|port| host(port, owners >> port & 1 == 1)).collect();
        placement.update(&hosts);
        for slot in 0..64 {
            let first = route(&hosts, slot).next().filter(|host| host.is_owner);
            assert_eq!(placement.owner(slot), first.map(|host| host.address));
        }
    }
}
