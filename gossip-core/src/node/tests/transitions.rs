//! Tests the effect of every claim in every known state, at a lower, the same and a higher incarnation. The tables were
//! derived from the section "Membership" of `docs/dev/protocol.md`.
//!
//! A claim is written as the first letter of its state, followed by its incarnation: `S5` means suspect in
//! incarnation 5.

use alloc::string::{String, ToString};

use super::*;

/// The new state of another member after a claim about it. Each row starts with the known state at incarnation 5, where
/// `-` means unknown. The columns are the claims Alive, Suspect, Dead and Left at incarnation 4, then at 5, then at 6.
const PEER_TRANSITIONS: [(&str, [&str; 3]); 5] = [
    //       A4 S4 D4 L4    A5 S5 D5 L5    A6 S6 D6 L6
    ("A5", ["A5 A5 A5 A5", "A5 S5 S5 L5", "A6 S6 S6 L6"]),
    ("S5", ["S5 S5 S5 S5", "S5 S5 S5 L5", "A6 S6 S6 L6"]),
    ("D5", ["D5 D5 D5 D5", "D5 D5 D5 L5", "A6 S6 D6 L6"]),
    ("L5", ["L5 L5 L5 L5", "L5 L5 L5 L5", "A6 S6 D6 L6"]),
    ("-", ["A4 - - -", "A5 - - -", "A6 - - -"]),
];

/// The new state of the node itself after a claim about it. While it is alive in incarnation 5, it refutes each claim
/// that would replace this state, but adopts a higher incarnation in which it is said to be alive. After it has left,
/// nothing changes.
const OWN_TRANSITIONS: [(&str, [&str; 3]); 2] = [
    //       A4 S4 D4 L4    A5 S5 D5 L5    A6 S6 D6 L6
    ("A5", ["A5 A5 A5 A5", "A5 A6 A6 A6", "A6 A7 A7 A7"]),
    ("L5", ["L5 L5 L5 L5", "L5 L5 L5 L5", "L5 L5 L5 L5"]),
];

/// The claims that the columns of both tables stand for.
const COLUMN_CLAIMS: [&str; 3] = ["A4 S4 D4 L4", "A5 S5 D5 L5", "A6 S6 D6 L6"];

/// Returns all cases of a table: known state, claim, new state.
fn cases(table: &[(&'static str, [&'static str; 3])]) -> Vec<(&'static str, &'static str, &'static str)> {
    let words = |lines: [&'static str; 3]| lines.map(|line| line.split(' ').collect::<Vec<_>>()).concat();
    let row = |&(known, outcomes): &(&'static str, _)| {
        words(COLUMN_CLAIMS)
            .into_iter()
            .zip(words(outcomes))
            .map(move |(claim, outcome)| (known, claim, outcome))
    };
    table.iter().flat_map(row).collect()
}

/// Parses a claim such as `S5`.
fn parse_claim(text: &str) -> Claim {
    let state = match &text[..1] {
        "A" => MemberState::Alive,
        "S" => MemberState::Suspect,
        "D" => MemberState::Dead,
        _ => MemberState::Left,
    };
    Claim { incarnation: text[1..].parse().unwrap(), state }
}

/// Returns what the node knows about a member, in the notation of the tables.
fn known_claim(node: &Node<u16>, addr: u16) -> String {
    let Some(Member { state, incarnation, .. }) = node.member(&addr) else {
        return "-".to_string();
    };
    let letter = match state {
        MemberState::Alive => "A",
        MemberState::Suspect => "S",
        MemberState::Dead => "D",
        MemberState::Left => "L",
    };
    alloc::format!("{letter}{incarnation}")
}

/// Gives the node a datagram from node 7 with the claim `text` about the member `about`.
fn receive_claim(node: &mut Node<u16>, about: u16, text: &str) {
    let bytes = claims_datagram(about, [parse_claim(text)].into_iter());
    receive(node, NOW, 7, &bytes).unwrap();
    node.check_invariants();
}

fn drain_events(node: &mut Node<u16>) -> Vec<Event<u16>> {
    core::iter::from_fn(|| node.poll_event()).collect()
}

#[test]
fn every_claim_about_another_member_in_every_known_state() {
    for (before, claimed, after) in cases(&PEER_TRANSITIONS) {
        let mut node = node_with_members(2);
        if before != "-" {
            receive_claim(&mut node, 5, "A5");
            apply_own_claim(&mut node, 5, parse_claim(before));
        }
        // Node 9 is the accuser in all suspicions. This also admits the sender, node 7, before events are counted.
        receive_claim(&mut node, 9, "A0");
        drain_events(&mut node);

        let applied = node.counters().updates_applied;
        let stale = node.counters().updates_stale;
        receive_claim(&mut node, 5, claimed);
        assert_eq!(known_claim(&node, 5), after, "{claimed} told of {before}");

        let changes = drain_events(&mut node);
        let expected = if after[..1] == before[..1] { 0 } else { 1 };
        assert_eq!(changes.len(), expected, "{claimed} told of {before}: {changes:?}");
        if let Some(change) = changes.first() {
            let new_claim = parse_claim(after);
            let is_ok = matches!(change, Event::MemberChanged { addr: 5, state, incarnation, reported_by: Some(7), .. }
                if (*state, *incarnation) == (new_claim.state, new_claim.incarnation));
            assert!(is_ok, "{change:?}");
        }

        let counted = (
            node.counters().updates_applied - applied,
            node.counters().updates_stale - stale,
        );
        let new = u64::from(before != after);
        assert_eq!(counted, (new, 1 - new), "{claimed} told of {before}");
    }
}

/// A datagram is a claim that its sender is alive in the incarnation of the header. A sender that died or left has to
/// validate its address first, so its datagram changes nothing.
#[test]
fn every_datagram_claims_that_its_sender_is_alive() {
    for (before, claimed, after) in cases(&PEER_TRANSITIONS)
        .into_iter()
        .filter(|(_, claimed, _)| claimed.starts_with('A'))
    {
        let mut node = node_with_members(2);
        if before != "-" {
            receive_claim(&mut node, 5, "A5");
            apply_own_claim(&mut node, 5, parse_claim(before));
        }

        let mut buffer = [0; 64];
        let sender = Sender {
            incarnation: parse_claim(claimed).incarnation,
            digest: 0,
        };
        let message: Message<'_, u16> = Message::Nack { seq: 0 };
        let encoder = Encoder::new(&mut buffer, Config::lan().cluster, sender, &message).unwrap();
        let len = encoder.finish();
        receive(&mut node, NOW, 5, &buffer[..len]).unwrap();

        let after = if before.starts_with(['D', 'L']) { before } else { after };
        assert_eq!(known_claim(&node, 5), after, "{claimed} said by {before}");
        node.check_invariants();
    }
}

#[test]
fn every_claim_about_the_node_itself_in_every_state() {
    for (before, claimed, after) in cases(&OWN_TRANSITIONS) {
        let setup = Setup { incarnation: 5, ..Setup::zeroed(1_u16) };
        let mut node = Node::new(NOW, Config::lan(), &setup).unwrap();
        receive_claim(&mut node, 2, "A0");
        if before == "L5" {
            node.handle(NOW, Input::Command(Command::Leave)).unwrap();
        }
        assert_eq!(known_claim(&node, 1), before);
        drain_events(&mut node);

        receive_claim(&mut node, 1, claimed);
        assert_eq!(known_claim(&node, 1), after, "{claimed} told of {before}");

        let refuted = drain_events(&mut node);
        // A claim that the node is alive needs no refutation.
        let expected: &[_] = if before == after || claimed == after {
            &[]
        } else {
            &[Event::Refuted {
                claim: parse_claim(claimed),
                reported_by: 7,
                incarnation: parse_claim(after).incarnation,
            }]
        };
        assert_eq!(refuted, expected, "{claimed} told of {before}");
        assert_eq!(node.counters().refutations, expected.len() as u64);
    }
}
