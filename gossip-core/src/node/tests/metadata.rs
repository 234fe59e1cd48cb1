//! Tests of updates that carry both a claim and the member's metadata.
//!
//! The node under test has the address 1, and receives updates about member 5 from member 7.

use super::*;

/// Combines every known state with every claim, and with older, equal and newer metadata. The claim alone decides the
/// state, and the version alone decides the metadata.
#[test]
fn claims_and_metadata_have_separate_precedence() {
    let states = [
        MemberState::Alive,
        MemberState::Suspect,
        MemberState::Dead,
        MemberState::Left,
    ];
    let pairs = || states.into_iter().flat_map(|one| states.map(|other| (one, other)));
    for (held, claimed_state) in pairs() {
        for (incarnation, version) in [4, 5, 6]
            .into_iter()
            .flat_map(|incarnation| [0, 1, 2, 3].map(|v| (incarnation, v)))
        {
            let mut node = Node::new(NOW, Config::lan(), &Setup::zeroed(1_u16)).unwrap();
            let first_update = Update {
                addr: 5,
                claim: Claim { incarnation: 5, state: MemberState::Alive },
                accuser: None,
                metadata: Some(Metadata { version: 2, bytes: b"two" }),
            };
            let held = Claim { incarnation: 5, state: held };
            let claim = Claim { incarnation, state: claimed_state };
            receive(&mut node, NOW, 7, &updates_datagram([first_update].into_iter())).unwrap();
            apply_own_claim(&mut node, 5, held);

            let metadata = (version > 0 && claimed_state.is_live()).then_some(Metadata { version, bytes: b"told" });
            let accuser = (claimed_state == MemberState::Suspect).then_some(8);
            receive(
                &mut node,
                NOW,
                7,
                &updates_datagram([Update { addr: 5, claim, accuser, metadata }].into_iter()),
            )
            .unwrap();

            let member = node.member(&5).unwrap();
            // A report that a live member is dead counts only as a suspicion.
            let accused = Claim { state: MemberState::Suspect, ..claim };
            let claim = if claimed_state == MemberState::Dead && held.state.is_live() {
                accused
            } else {
                claim
            };
            let expected = if claim.supersedes(held) { claim } else { held };
            assert_eq!(
                (member.incarnation, member.state),
                (expected.incarnation, expected.state),
                "{held:?} {claim:?}"
            );

            // If the versions are equal, the greater bytes win, so "two" beats "told".
            let newer = metadata.is_some() && version > 2;
            let expected = if newer { (3, &b"told"[..]) } else { (2, &b"two"[..]) };
            assert_eq!(
                (member.metadata_version, member.metadata),
                expected,
                "{held:?} {claim:?} {version}"
            );
        }
    }
}

#[test]
fn a_claim_counts_although_its_metadata_are_too_long() {
    let mut node = Node::new(NOW, Config { metadata_max: 3, ..Config::lan() }, &Setup::zeroed(1_u16)).unwrap();
    let long = Update {
        addr: 5,
        claim: Claim { incarnation: 1, state: MemberState::Alive },
        accuser: None,
        metadata: Some(Metadata { version: 1, bytes: b"four" }),
    };

    receive(&mut node, NOW, 7, &updates_datagram([long].into_iter())).unwrap();
    let member = node.member(&5).unwrap();
    assert_eq!((member.incarnation, member.metadata_version), (1, 0));
    assert_eq!(node.counters().metadata_refused, 1);
}
