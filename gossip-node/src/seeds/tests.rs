//! Tests the `SeedBook` in virtual time. The agent is 10.0.0.1:7946, and knows the member 10.0.0.2:7946.

use std::net::SocketAddr;

use gossip_core::raw::{MemberTable, Setup};
use gossip_core::{Config, Instant, Node, SEEDS_MAX};

use super::FoundSeeds;
use super::{ResolvedAddress, SeedBook};
use crate::address::LocalAddresses;
use crate::paths::{AgentView, Paths};

fn host_address(host: u8, port: u16) -> SocketAddr {
    ([10, 0, 0, host], port).into()
}

/// Returns a book with these configured seeds, and with the seeds `restored` from a snapshot.
fn new_book(seeds: &[&str], restored: &[SocketAddr]) -> SeedBook {
    let bound = host_address(1, 7946);
    let own = LocalAddresses {
        bound,
        advertised: bound,
        source: Some(bound.ip()),
        seed_port: 7946,
        is_guess: false,
        lacks_seed_route: false,
        is_from_transport: false,
    };
    let seeds: Vec<String> = seeds.iter().map(ToString::to_string).collect();

    let mut book = SeedBook::new(own, restored, FoundSeeds::default());
    book.set_seeds(Instant::ZERO, &seeds);
    book
}

/// Returns the addresses that the agent should call now, or `None` if no call is due.
fn due_calls(book: &mut SeedBook) -> Option<Vec<SocketAddr>> {
    // Both members have the incarnation 0 and no metadata.
    let table = MemberTable::new([1, 2].map(|host| (host_address(host, 7946), 0, &b""[..])));
    let node = &Node::with_members(
        Instant::ZERO,
        Config::lan(),
        &Setup::zeroed(host_address(1, 7946)),
        &table,
    )
    .unwrap();
    // `is_mapped` is false because the advertised address is that of the socket.
    let secret = [0; 2];
    let is_mapped = false;
    let members_max = 8;
    let empty_paths = Paths::new(secret, is_mapped, members_max);
    book.take_calls(AgentView { now: Instant::ZERO, node, keyring: None }, &empty_paths)
}

/// Returns the result of a name lookup that found these hosts.
fn lookup_result(hosts: impl IntoIterator<Item = u8>) -> Vec<ResolvedAddress> {
    hosts
        .into_iter()
        .map(|host| ResolvedAddress {
            ip: host_address(host, 0).ip(),
            port: Some(7946),
            is_own_name: false,
        })
        .collect()
}

#[test]
fn a_seed_without_a_port_is_tried_at_two_until_one_has_a_member() {
    // The two ports are the default port, 7400, and the book's `seed_port`, 7946.
    assert_eq!(
        due_calls(&mut new_book(&["10.0.0.2", "10.0.0.3"], &[])).unwrap(),
        [host_address(2, 7946), host_address(3, 7400), host_address(3, 7946)]
    );
}

#[test]
fn an_agent_with_members_follows_the_addresses_of_a_name() {
    let mut book = new_book(&["ring:7946"], &[]);
    let mut changes = Vec::new();

    for second in 0..300 {
        let now = Instant::from_millis(second * 1_000);
        for name in book.take_lookups(now) {
            let hosts = if (100..200).contains(&second) { 1..4 } else { 1..3 };
            book.on_resolved(now, &name, Ok(lookup_result(hosts)));
        }
        changes.extend(due_calls(&mut book).map(|calls| (second, calls)));
    }

    // By then the name is looked up every 30 s, so each change is noticed at the next lookup.
    assert_eq!(
        changes,
        [
            (121, vec![host_address(2, 7946), host_address(3, 7946)]),
            (211, vec![host_address(2, 7946)])
        ]
    );
}

#[test]
fn the_own_name_on_loopback_is_this_agent() {
    let mut book = new_book(&["h1:7946"], &[]);
    let own = ResolvedAddress {
        ip: [127, 0, 1, 1].into(),
        port: Some(7946),
        is_own_name: true,
    };
    book.on_resolved(Instant::ZERO, "h1:7946", Ok(vec![own]));
    assert_eq!(due_calls(&mut book), None);
}

#[test]
fn a_seed_of_the_snapshot_that_is_no_member_is_dropped_after_joining() {
    assert_eq!(
        due_calls(&mut new_book(&[], &[host_address(2, 7946), host_address(3, 7946)])).unwrap(),
        [host_address(2, 7946)]
    );
}

#[test]
fn a_name_with_many_addresses_leaves_room_for_other_seeds() {
    let mut book = new_book(&["10.0.0.250:7946", "ring:7946"], &[]);
    book.on_resolved(Instant::ZERO, "ring:7946", Ok(lookup_result(10..110)));
    let calls = due_calls(&mut book).unwrap();
    // The seeds have 101 addresses, which is 37 more than `SEEDS_MAX`.
    assert_eq!(
        (calls.len(), calls.last(), book.dropped),
        (SEEDS_MAX, Some(&host_address(250, 7946)), 37)
    );
}
