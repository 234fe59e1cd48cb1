//! Tests how often a node sends membership updates that other members may already know. The last test is about a node
//! that stalls during a probe.

use super::*;

const S: fn(u64) -> Duration = Duration::from_secs;

fn alive(addr: u16) -> Update<'static, u16> {
    Update {
        addr,
        claim: Claim { incarnation: 0, state: MemberState::Alive },
        accuser: None,
        metadata: None,
    }
}

/// Returns a node that knows `peers` other members, with addresses from 2 on, and still has to send an update about
/// each.
fn node_with_backlog(config: &Config, peers: u16) -> Node<u16> {
    let mut node = Node::new(NOW, config.clone(), &Setup::zeroed(1_u16)).unwrap();
    let bytes = updates_datagram((2..2 + peers).map(alive));
    receive(&mut node, NOW, 2, &bytes).unwrap();
    node
}

/// Serves the timers of a node up to the time `until`. All members answer its pings.
fn run_timers_until(node: &mut Node<u16>, until: Instant) {
    while let Some(now) = node.poll_timeout().filter(|&now| now <= until) {
        node.handle(now, Input::Timeout).unwrap();
        let mut buffer = [0; 1400];
        while let Some(Transmit { to, len }) = node.poll_transmit(now, &mut buffer) {
            let datagram = wire::decode::<u16>(&buffer[..len], Config::lan().cluster).unwrap();
            if let Message::Ping { seq } = datagram.message {
                receive_message(node, now, to, &Message::Ack { seq }, true);
            }
        }
    }
}

/// Gives the node a message from a member. `agrees` says whether the message carries the same digest as the node's own,
/// which means that both know the same members and events.
fn receive_message(node: &mut Node<u16>, now: Instant, from: u16, message: &Message<'_, u16>, agrees: bool) {
    let mut buffer = [0; 1400];
    let sender = Sender {
        incarnation: 0,
        digest: node.digest() ^ u32::from(!agrees),
    };
    let len = Encoder::new(&mut buffer, Config::lan().cluster, sender, message)
        .unwrap()
        .finish();
    receive(node, now, from, &buffer[..len]).unwrap();
}

#[test]
fn updates_that_all_met_members_know_are_dropped_and_accusations_are_not() {
    // These updates do not fit into one datagram. They are dropped when 4·⌈log10(202)⌉ = 12 members in a row agree with
    // the node.
    let mut node = node_with_backlog(&Config::lan(), 200);
    let accused = claims_datagram(
        3,
        core::iter::once(Claim { incarnation: 0, state: MemberState::Suspect }),
    );
    receive(&mut node, NOW, 2, &accused).unwrap();
    let queued = |node: &Node<u16>| node.updates.iter().count();
    assert_eq!(queued(&node), 200);

    let ping = Message::Ping { seq: 1 };
    (10..21).for_each(|from| receive_message(&mut node, NOW, from, &ping, true));
    // After these eleven, a member with another digest restarts the count. Repeated messages of one member count once,
    // and messages between applications do not count, so the count again stops at eleven.
    receive_message(&mut node, NOW, 5, &ping, false);
    (0..20).for_each(|_| receive_message(&mut node, NOW, 9, &ping, true));
    (10..20).for_each(|from| receive_message(&mut node, NOW, from, &ping, true));
    (0..20).for_each(|from| receive_message(&mut node, NOW, 30 + from, &Message::App { payload: b"x" }, true));
    assert_eq!((queued(&node), node.counters().updates_dropped_by_feedback), (200, 0));

    receive_message(&mut node, NOW, 4, &ping, true);
    assert_eq!((queued(&node), node.counters().updates_dropped_by_feedback), (1, 199));
    let slot = node.members.find(&3).unwrap();
    assert!(node.updates.is_queued_or_finished(slot), "the suspect");
}

#[test]
fn updates_about_newcomers_are_sent_less_often_when_there_are_many_and_refutations_are_not() {
    // Returns whether the updates about a refutation (member 3), a suspect (4) and a newcomer (5) are still queued
    // after the fourth of their 12 transmissions.
    let still_queued = |peers: u16| {
        let mut node = node_with_backlog(&Config::lan(), peers);
        let refuted = claims_datagram(3, core::iter::once(Claim { incarnation: 1, state: MemberState::Alive }));
        let accused = claims_datagram(
            4,
            core::iter::once(Claim { incarnation: 0, state: MemberState::Suspect }),
        );
        for bytes in [refuted, accused] {
            receive(&mut node, NOW, 2, &bytes).unwrap();
        }

        // Mark all other updates as sent more often, so that these three go into the next datagram.
        let all: Vec<_> = node.updates.iter().map(|(slot, _)| slot).collect();
        all.into_iter().for_each(|slot| node.updates.insert_sent(slot, 5));
        let slots = [3, 4, 5].map(|member| node.members.find(&member).unwrap());
        slots.iter().for_each(|&slot| node.updates.insert_sent(slot, 3));

        receive_message(&mut node, NOW, 7, &Message::Ping { seq: 1 }, false);
        while node.poll_transmit(NOW, &mut [0; 1400]).is_some() {}
        slots.map(|slot| node.updates.is_queued_or_finished(slot))
    };

    assert_eq!(still_queued(400), [true, true, false]);
    assert_eq!(
        still_queued(100),
        [true, true, true],
        "updates that fit into one datagram are sent as often as ever"
    );
}

#[test]
fn updates_that_fit_into_one_datagram_are_not_dropped() {
    let mut node = node_with_backlog(&Config::lan(), 19);
    (0..100).for_each(|turn| receive_message(&mut node, NOW, 3 + turn % 16, &Message::Ping { seq: 1 }, true));
    assert_eq!(
        (node.updates.iter().count(), node.counters().updates_dropped_by_feedback),
        (19, 0)
    );
}

#[test]
fn updates_from_a_list_of_members_are_sent_once_and_last() {
    let mut node = Node::new(NOW, Config::lan(), &Setup::zeroed(1_u16)).unwrap();
    let bytes = message_with_updates(&Message::Members, (3..20).map(alive));
    receive(&mut node, NOW, 2, &bytes).unwrap();

    let (own, listed): (Vec<_>, Vec<_>) = node
        .updates
        .iter()
        .partition(|&(slot, _)| [1, 2].contains(&node.members.row(slot).addr));
    assert!(own.iter().all(|&(_, sent)| sent == 0), "{own:?}");
    assert_eq!(listed.len(), 17);

    // The first datagram of the next gossip round carries all the updates.
    let round = node.timers.get(Timer::Gossip).unwrap();
    run_timers_until(&mut node, round);
    assert!(
        own.iter().any(|&(slot, _)| node.updates.is_queued_or_finished(slot)),
        "news is sent again"
    );
    assert!(!listed.iter().any(|&(slot, _)| node.updates.is_queued_or_finished(slot)));
}

/// The node sends only one ping per period. The response is still unread when the node runs again.
#[test]
fn a_node_that_was_stalled_while_it_waited_for_an_answer_suspects_nobody() {
    let config = Config {
        probe_pings: 1,
        probe_timeout_min: Config::lan().probe_timeout,
        ..Config::lan()
    };
    let mut node = node_with_backlog(&config, 3);
    run_timers_until(&mut node, NOW + S(10));

    let now = node.timers.get(Timer::Probe).unwrap();
    run_timers_until(&mut node, now - Duration::from_millis(1));
    node.handle(now, Input::Timeout).unwrap();
    while node.poll_transmit(now, &mut [0; 1400]).is_some() {}

    let late = now + config.probe_interval;
    while node.poll_timeout().is_some_and(|due| due <= late) {
        node.handle(late, Input::Timeout).unwrap();
    }

    let counters = node.counters();
    assert_eq!((counters.stalls, counters.suspicions), (1, 0));
    node.check_invariants();
}
