//! Tests of `Members`, and of the order in which it chooses members to probe.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use proptest::prelude::{Strategy, any, prop, prop_oneof, proptest};

use super::*;

const ALIVE: Claim = Claim { incarnation: 0, state: MemberState::Alive };

/// Returns the member table of the node `local`, which knows only itself.
fn lone_node(local: u16, seed: u64) -> Members<u16> {
    Members::new(local, 0, &[], seed, None)
}

/// Returns the member table of node 0, which knows the alive members 1 to `peers`.
fn node_with_peers(peers: u16) -> Members<u16> {
    let mut members = lone_node(0, 1);
    (1..=peers).for_each(|addr| _ = members.insert(addr, ALIVE, None));
    members
}

#[test]
fn slots_survive_the_removal_of_others() {
    let mut members = node_with_peers(4);
    let three = members.find(&3).unwrap();

    members.remove(members.find(&1).unwrap());
    assert_eq!(members.find(&1), None);
    assert_eq!(members.row(three).addr, 3);
    assert_eq!((members.len(), members.live_count()), (4, 4));

    let metadata = Metadata { version: 1, bytes: b"meta" };
    members.insert(9, ALIVE, Some(metadata));
    assert_eq!(members.metadata(members.find(&9).unwrap()), metadata);
    assert_eq!(members.live_count(), 5);
}

#[test]
fn the_digest_depends_on_the_members_not_on_the_order_of_changes() {
    let digest = |members: &Members<u16>| members.digests().total();
    let mut one = node_with_peers(3);
    let mut other = lone_node(3, 99);
    for addr in [2, 0, 1] {
        other.insert(addr, ALIVE, None);
    }
    assert_eq!(digest(&one), digest(&other));

    let slot = one.find(&2).unwrap();
    one.set(slot, Claim { incarnation: 0, state: MemberState::Suspect }, None);
    assert_eq!(digest(&one), digest(&other), "a suspect is still a member");

    one.set(slot, Claim { incarnation: 1, state: MemberState::Alive }, None);
    assert_ne!(digest(&one), digest(&other));

    one.set(slot, Claim { incarnation: 1, state: MemberState::Dead }, None);
    other.remove(other.find(&2).unwrap());
    assert_eq!(digest(&one), digest(&other), "dead and forgotten members are alike");
}

#[test]
fn a_shared_table_is_copied_by_the_first_node_that_learns_something_else() {
    // Each member is given as address, incarnation and metadata.
    let shared = MemberTable::new([(5_u16, 0, &b""[..]), (6, 2, b"six"), (7, 0, b""), (6, 9, b"again")]);
    assert_eq!(shared.len(), 3);

    let mut five = Members::new(5, 0, &[], 1, Some(&shared));
    let six = Members::new(6, 2, b"six", 2, Some(&shared));
    assert!(Arc::ptr_eq(&five.table, &shared.0) && Arc::ptr_eq(&six.table, &shared.0));
    assert_eq!((five.local(), six.local(), six.peer_count()), (5, 6, 2));

    five.set(
        five.find(&7).unwrap(),
        Claim { incarnation: 0, state: MemberState::Dead },
        None,
    );
    assert_eq!((five.live_count(), six.live_count()), (2, 3));
    six.check();
    five.check();

    let eight = Members::new(8, 0, &[], 3, Some(&shared));
    assert_eq!(
        (eight.len(), eight.local(), shared.len()),
        (4, 8, 3),
        "a node that is not in the table joins its own copy"
    );

    let reborn = Members::new(6, 0, &[], 3, Some(&shared));
    assert_eq!(
        reborn.metadata(reborn.me()),
        Metadata::default(),
        "a node knows itself better than the table"
    );
}

#[test]
fn every_member_is_probed_once_in_a_cycle() {
    let mut rng = Rng::new(3);
    let mut members = node_with_peers(10);
    for _ in 0..5 {
        let mut seen = BTreeMap::new();
        for _ in 0..10 {
            *seen.entry(members.next_probe(&mut rng).unwrap()).or_insert(0) += 1;
        }
        assert!(seen.len() == 10 && seen.values().all(|&n| n == 1), "{seen:?}");
    }

    members.next_probe(&mut rng);
    let joined = members.insert(11, ALIVE, None);
    assert!(
        (0..21).any(|_| members.next_probe(&mut rng) == Some(joined)),
        "within two cycles"
    );
}

#[test]
fn nodes_that_learnt_the_members_in_the_same_order_probe_them_in_different_orders() {
    // This models a join through one seed. Each node knew `early` members when its probe cycle began, and all nodes
    // learn of the other members in the same order.
    const NODES: u64 = 256;
    for early in [1, 8, 48] {
        // Counts by slot: `probes[0]` for each node's next probe, and `probes[1]` for the 31 probes after it.
        let mut probes = [[0_u32; 65]; 2];
        for seed in 0..NODES {
            let mut rng = Rng::new(seed);
            let mut members = lone_node(0, seed);
            (1..=early).for_each(|addr| _ = members.insert(addr, ALIVE, None));
            members.next_probe(&mut rng);
            (early + 1..=64).for_each(|addr| _ = members.insert(addr, ALIVE, None));

            for i in 0..32 {
                let probed = members.next_probe(&mut rng).unwrap();
                probes[usize::from(i > 0)][probed as usize] += 1;
            }
        }

        let most = *probes[0].iter().max().unwrap();
        assert!(
            most <= 14,
            "{early}: {most} of {NODES} nodes probe the same member at the same time, 4 on average"
        );

        // 256 nodes send 31 probes each, so each of the 64 members expects 124.
        let last = probes[1][64];
        assert!(
            last >= 80,
            "{early}: the last to join is probed {last} times in half a cycle"
        );
    }
}

#[test]
fn random_peers_are_distinct_and_never_the_excepted() {
    let mut rng = Rng::new(4);
    let members = node_with_peers(20);
    let mut chosen = Vec::new();
    for count in 0..25 {
        members.random_peers(count, Some(5), &mut rng, &mut chosen);
        assert_eq!(chosen.len(), count.min(19));
        let distinct: BTreeSet<Slot> = chosen.iter().copied().collect();
        assert_eq!(distinct.len(), chosen.len());
        assert!(!distinct.contains(&5) && !distinct.contains(&members.me()));
    }
}

/// An operation that the property test applies to the member table.
#[derive(Debug, Clone)]
enum TableStep {
    /// Adds or changes a member.
    Set {
        addr: u16,
        claim: Claim,
        metadata: Option<(u32, u8)>,
    },
    Remove(u16),
    /// Asks for the next member to probe.
    Probe,
    /// Asks for `count` random live members other than `except`.
    Draw {
        count: usize,
        except: u16,
    },
}

fn arb_step() -> impl Strategy<Value = TableStep> {
    let state = prop::sample::select(alloc::vec![
        MemberState::Alive,
        MemberState::Alive,
        MemberState::Suspect,
        MemberState::Dead,
        MemberState::Left,
    ]);
    let claim = (0..4_u32, state).prop_map(|(incarnation, state)| Claim { incarnation, state });
    prop_oneof![
        4 => (1..20_u16, claim, prop::option::of((1..4_u32, any::<u8>())))
            .prop_map(|(addr, claim, metadata)| TableStep::Set { addr, claim, metadata }),
        2 => (1..20_u16).prop_map(TableStep::Remove),
        2 => proptest::strategy::Just(TableStep::Probe),
        1 => (0..22_usize, 0..20_u16).prop_map(|(count, except)| TableStep::Draw { count, except }),
    ]
}

/// The expected contents of the table, without the node itself: for each address the claim, and the version and bytes
/// of the metadata.
type TableModel = BTreeMap<u16, (Claim, (u32, Vec<u8>))>;

fn live_addresses(model: &TableModel) -> BTreeSet<u16> {
    model
        .iter()
        .filter(|(_, (claim, _))| claim.state.is_live())
        .map(|(&addr, _)| addr)
        .collect()
}

/// Asserts that the table is consistent and has the same contents as the model.
fn assert_matches_model(members: &Members<u16>, model: &TableModel) {
    members.check();
    assert_eq!(members.len(), model.len() + 1, "and the node itself");
    assert_eq!(members.peer_count() as usize, live_addresses(model).len());

    for addr in 1..20 {
        let found = members.find(&addr).map(|slot| {
            let Metadata { version, bytes } = members.metadata(slot);
            (members.row(slot).claim(), (version, bytes.to_vec()))
        });
        assert_eq!(found.as_ref(), model.get(&addr), "member {addr}");
    }
}

proptest! {
    #[test]
    fn a_table_of_members_is_a_map_that_draws(steps in prop::collection::vec(arb_step(), 0..80), seed: u64) {
        let mut rng = Rng::new(seed);
        let mut members = lone_node(0, seed);
        members.set_name_index(true);
        let mut model = TableModel::new();
        let mut chosen = Vec::new();

        for step in steps {
            match step {
                TableStep::Set { addr, claim, metadata } => {
                    let bytes = metadata.map(|(version, byte)| (version, alloc::vec![byte; usize::from(byte % 3)]));
                    let stated = bytes.as_ref().map(|(version, bytes)| Metadata { version: *version, bytes });
                    match members.find(&addr) {
                        Some(slot) => members.set(slot, claim, stated),
                        None => _ = members.insert(addr, claim, stated),
                    }

                    let known = model.entry(addr).or_insert_with(|| (claim, (0, Vec::new())));
                    known.0 = claim;
                    if let Some(bytes) = bytes {
                        known.1 = bytes;
                    }
                }

                TableStep::Remove(addr) => {
                    if let Some(slot) = members.find(&addr) {
                        members.remove(slot);
                    }
                    model.remove(&addr);
                }

                TableStep::Probe => {
                    let target = members.next_probe(&mut rng).map(|slot| members.row(slot).addr);
                    assert_eq!(target.is_some(), !live_addresses(&model).is_empty());
                    assert!(target.is_none_or(|addr| live_addresses(&model).contains(&addr)), "{target:?} is probed");
                }

                TableStep::Draw { count, except } => {
                    let excepted = members.find(&except);
                    members.random_peers(count, excepted, &mut rng, &mut chosen);
                    let drawn: BTreeSet<u16> = chosen.iter().map(|&slot| members.row(slot).addr).collect();

                    let mut allowed = live_addresses(&model);
                    allowed.remove(&except);
                    assert_eq!(drawn.len(), chosen.len(), "each once");
                    assert_eq!(drawn.len(), count.min(allowed.len()));
                    assert!(drawn.is_subset(&allowed));
                }
            }

            assert_matches_model(&members, &model);
        }

        let mut probed = BTreeSet::new();
        for _ in 0..2 * model.len() {
            let target = members.next_probe(&mut rng);
            probed.extend(target.map(|slot| members.row(slot).addr));
        }
        assert_eq!(probed, live_addresses(&model), "everybody is probed within two cycles (SWIM §4.3)");
    }
}
