//! Tests of finding members by name, and of name conflicts.
//!
//! Addresses are plain numbers. Unless a test says otherwise, node 1 is under test and receives datagrams from node 2.

use super::*;
use crate::members::MemberTable;
use crate::members::names::with_name;

/// Returns a datagram with an update about a member. `version` is both its incarnation and the version of its metadata.
/// Only an update about an alive member carries the name.
fn name_datagram(addr: u16, name: &str, version: u32, state: MemberState) -> Vec<u8> {
    let bytes = with_name(name, b"rest").unwrap();
    let metadata = (state == MemberState::Alive).then_some(Metadata { version, bytes: &bytes });
    let claim = Claim { incarnation: version, state };
    updates_datagram([Update { addr, claim, accuser: None, metadata }].into_iter())
}

/// Drains the node's events, and returns the two addresses of each name conflict among them.
fn drain_conflicts(node: &mut Node<u16>) -> Vec<(u16, u16)> {
    let conflict = |event| match event {
        Event::NameConflict { addr, other } => Some((addr, other)),
        _ => None,
    };
    core::iter::from_fn(|| node.poll_event()).filter_map(conflict).collect()
}

/// Returns the addresses of the members that have this name.
fn addresses_named(node: &Node<u16>, name: &str) -> Vec<u16> {
    node.members_named(name)
        .inspect(|member| assert_eq!(member.name(), Some(name)))
        .map(|member| member.addr)
        .collect()
}

#[test]
fn members_are_found_by_their_present_name_and_conflicts_are_reported() {
    let config = Config { name_index: true, ..Config::lan() };
    let own_metadata = with_name("one", b"").unwrap();
    let mut node = Node::new(NOW, config, &Setup { metadata: &own_metadata, ..Setup::zeroed(1_u16) }).unwrap();
    let conflicts_after = |node: &mut Node<u16>, now, bytes: &[u8]| {
        receive(node, now, 2, bytes).unwrap();
        drain_conflicts(node)
    };

    assert_eq!(addresses_named(&node, "one"), [1]);
    for (addr, name) in [(2, "two"), (3, "three"), (4, "four")] {
        assert_eq!(
            conflicts_after(&mut node, NOW, &name_datagram(addr, name, 1, MemberState::Alive)),
            []
        );
    }
    assert_eq!(
        (addresses_named(&node, "three"), addresses_named(&node, "thre")),
        (vec![3], vec![])
    );

    assert_eq!(
        conflicts_after(&mut node, NOW, &name_datagram(4, "three", 2, MemberState::Alive)),
        [(4, 3)]
    );
    assert_eq!(
        (addresses_named(&node, "three"), addresses_named(&node, "four")),
        (vec![3, 4], vec![])
    );
    assert_eq!(
        conflicts_after(&mut node, NOW, &name_datagram(4, "three", 2, MemberState::Alive)),
        [],
        "told once"
    );
    assert_eq!(
        conflicts_after(&mut node, NOW, &name_datagram(5, "one", 1, MemberState::Alive)),
        [(5, 1)],
        "this node's own"
    );

    // Former members keep their name while they are remembered, but cause no conflict.
    assert_eq!(
        conflicts_after(&mut node, NOW, &name_datagram(3, "three", 2, MemberState::Left)),
        []
    );
    assert_eq!(addresses_named(&node, "three"), [3, 4]);

    node.handle(
        NOW,
        Input::Command(Command::SetMetadata { metadata: with_name("new", b"").unwrap().into() }),
    )
    .unwrap();
    assert_eq!(
        (
            drain_conflicts(&mut node),
            addresses_named(&node, "one"),
            addresses_named(&node, "new")
        ),
        (vec![], vec![5], vec![1])
    );

    assert_eq!(
        conflicts_after(&mut node, NOW, &name_datagram(3, "three", 3, MemberState::Alive)),
        [(3, 4)],
        "back to life"
    );
    assert_eq!(
        conflicts_after(&mut node, NOW, &name_datagram(3, "three", 3, MemberState::Left)),
        []
    );
    let later = NOW + node.config().tombstone_lifetime;
    node.handle(later, Input::Timeout).unwrap();
    assert_eq!(addresses_named(&node, "three"), [4]);

    // The next new member reuses the forgotten member's row in the table, but must not inherit its name.
    let claim = Claim { incarnation: 0, state: MemberState::Alive };
    conflicts_after(&mut node, later, &claims_datagram(9, [claim].into_iter()));
    assert_eq!(
        (node.member(&9).unwrap().name(), addresses_named(&node, "three")),
        (None, vec![4])
    );
}

#[test]
fn without_an_index_no_member_is_found_by_name() {
    let mut node = Node::new(NOW, Config::lan(), &Setup::zeroed(1_u16)).unwrap();
    for addr in [2, 3] {
        receive(&mut node, NOW, 2, &name_datagram(addr, "same", 1, MemberState::Alive)).unwrap();
    }

    assert_eq!(
        (drain_conflicts(&mut node), addresses_named(&node, "same")),
        (vec![], vec![])
    );
    assert_eq!(node.member(&3).unwrap().metadata, b"\x04samerest");
}

#[test]
fn the_names_of_a_shared_table_are_known_from_the_start() {
    let names = ["one", "two", "three"].map(|name| with_name(name, b"").unwrap());
    // Each member is given as address, incarnation and metadata.
    let table = MemberTable::new((1_u16..).zip(&names).map(|(addr, name)| (addr, 0, &name[..])));
    let setup = Setup { metadata: &names[1], ..Setup::zeroed(2_u16) };
    let node = Node::with_members(NOW, Config { name_index: true, ..Config::lan() }, &setup, &table).unwrap();
    assert_eq!(
        ["one", "two", "three"].map(|name| addresses_named(&node, name)),
        [vec![1], vec![2], vec![3]]
    );

    let small = Config { members_max: 2, ..Config::lan() };
    assert_eq!(
        Node::with_members(NOW, small, &setup, &table).unwrap_err().name,
        "members_max"
    );
}
