//! Tests what members conclude from the end of their idle connections: much about a killed process, and nothing about
//! a living one.

use std::time::Duration;

use gossip_core::raw::{Evidence, Request};
use gossip_core::wire::{Encoder, Message, Sender};
use gossip_core::{Config, INCARNATION_MAX, MemberState};
use gossip_sim::{NodeId, Restart};

use crate::{Cluster, converged_cluster, preloaded_cluster};

const S: fn(u64) -> Duration = Duration::from_secs;
const MS: fn(u64) -> Duration = Duration::from_millis;

const REFUSED: Evidence = Evidence::Refused { after: Duration::from_millis(1) };

/// Gives node `watcher` evidence about the first life of `member`.
fn report(cluster: &mut Cluster, watcher: NodeId, member: NodeId, all: &[Evidence]) {
    for &evidence in all {
        let request = Request::Evidence { member: member as u16, life: 0, evidence };
        cluster.request(watcher, request).unwrap();
    }
}

fn state(cluster: &Cluster, observer: NodeId, member: u16) -> MemberState {
    cluster.node(observer).member(&member).unwrap().state
}

/// Returns a datagram in which a member in incarnation 0 says that `member` was killed.
fn notice(member: u8, incarnation: &[u8]) -> Vec<u8> {
    let body = [&[0, member], incarnation].concat();
    let message = Message::<u16>::Extension { kind: 135, body: &body };
    let mut buffer = vec![0; 64];
    let sender = Sender { incarnation: 0, digest: 0 };
    let len = Encoder::new(&mut buffer, Config::lan().cluster, sender, &message)
        .unwrap()
        .finish();
    buffer.truncate(len);
    buffer
}

#[test]
fn all_know_of_a_killed_process_within_50_ms_and_it_can_return() {
    for (seed, size) in [(1, 2), (2, 3), (3, 150)] {
        let mut cluster = preloaded_cluster(seed, &Config::lan(), size);
        cluster.run_for(S(1));

        cluster.kill(2);
        cluster.run_for(MS(25));
        assert!(cluster.deaths().is_empty(), "the member has time to answer");
        cluster.run_for(MS(25));
        assert_eq!(cluster.deaths().len(), size as usize - 1);
        cluster.live().for_each(|id| cluster.node(id).check_invariants());

        cluster.restart(2, &Restart::Fresh).unwrap();
        cluster.join(2, &[1]);
        assert!(cluster.run_until_every(MS(100), S(5), Cluster::is_complete).is_some());
    }
}

#[test]
fn a_close_without_a_refusal_is_a_death_after_the_probe_timeout() {
    let mut cluster = preloaded_cluster(1, &Config::lan(), 20);
    cluster.crash(2);
    report(&mut cluster, 1, 2, &[Evidence::Closed]);

    cluster.run_for(MS(499));
    assert!(cluster.deaths().is_empty());
    cluster.run_for(MS(20));
    assert_eq!(cluster.deaths().len(), 19);
}

#[test]
fn a_member_that_is_paused_for_two_seconds_survives_all_evidence_short_of_a_close() {
    for evidence in [
        &[REFUSED][..],
        &[Evidence::Broken],
        &[Evidence::Broken, REFUSED],
        &[Evidence::Broken, Evidence::Closed, REFUSED],
        &[Evidence::Closed, Evidence::Accepted, REFUSED],
    ] {
        let mut cluster = converged_cluster(1, &Config::lan(), 5);
        cluster.pause(2, S(2));
        report(&mut cluster, 1, 2, evidence);

        cluster.run_for(S(30));
        assert!(cluster.deaths().is_empty() && cluster.is_complete(), "{evidence:?}");
    }
}

#[test]
fn an_answer_refutes_even_a_close_and_a_refusal_without_a_new_incarnation() {
    let mut cluster = converged_cluster(1, &Config::lan(), 5);
    report(&mut cluster, 1, 2, &[Evidence::Closed, REFUSED]);
    cluster.run_for(S(5));

    assert!(cluster.deaths().is_empty());
    assert_eq!(cluster.node(1).counters().inquiries_refuted, 1);
    assert_eq!(cluster.node(2).counters().refutations, 0);
}

#[test]
fn helpers_answer_for_a_member_behind_a_broken_link() {
    let mut cluster = converged_cluster(1, &Config::lan(), 5);
    cluster.block(&[1], &[2]);
    report(&mut cluster, 1, 2, &[Evidence::Closed]);
    cluster.run_for(S(5));
    assert!(cluster.deaths().is_empty());
}

#[test]
fn evidence_about_a_former_life_is_ignored() {
    let mut cluster = converged_cluster(1, &Config::lan(), 5);
    cluster.restart(2, &Restart::FromSnapshot).unwrap();
    cluster.run_for(S(5));

    report(&mut cluster, 1, 2, &[Evidence::Closed, REFUSED]);
    assert_eq!(cluster.node(1).counters().inquiries, 0);
}

#[test]
fn a_kill_is_not_known_across_a_partition() {
    let mut cluster = converged_cluster(1, &Config::lan(), 8);
    cluster.partition(&[1, 2, 3, 4]);
    cluster.kill(2);
    cluster.run_for(S(2));
    assert_eq!(Vec::from_iter(cluster.deaths()), [(1, 2), (3, 2), (4, 2)]);
}

#[test]
fn a_notice_counts_only_from_a_member_and_can_be_refuted() {
    let mut cluster = converged_cluster(1, &Config::lan(), 5);
    let stranger = 9;
    cluster.inject(1, stranger, &notice(2, &[0])).unwrap();
    assert_eq!(INCARNATION_MAX, 1 << 30);
    cluster.inject(1, 3, &notice(2, &[0x80, 0x80, 0x80, 0x80, 4])).unwrap();
    assert_eq!(state(&cluster, 1, 2), MemberState::Alive);

    cluster.inject(1, 3, &notice(2, &[0])).unwrap();
    assert_eq!(state(&cluster, 1, 2), MemberState::Dead);
    cluster.run_for(S(5));
    assert!(cluster.is_complete());

    cluster.inject(1, 3, &notice(2, &[0])).unwrap();
    assert_eq!(state(&cluster, 1, 2), MemberState::Alive, "the notice is outdated");
}

/// The members take turns in being starved of processor time. A reset is followed by each outcome of the new
/// connection in turn: it is accepted, a firewall rejects it, or a firewall drops it.
#[test]
fn an_hour_of_resets_with_loss_and_busy_processors_causes_no_death() {
    const SIZE: NodeId = 5;
    let mut cluster = converged_cluster(1, &Config::lan(), SIZE);
    cluster.set_loss(0.25);

    for second in 0..3_600 {
        if second % 60 == 0 {
            (1..=SIZE).for_each(|id| cluster.stop_starving(id));
            cluster.starve(1 + second / 60 % SIZE, MS(1), MS(200));
        }

        let evidence = [
            &[Evidence::Broken, Evidence::Accepted][..],
            &[Evidence::Broken, REFUSED],
            &[Evidence::Broken],
        ][second as usize % 3];
        for watcher in 1..=SIZE {
            for member in (1..=SIZE).filter(|&member| member != watcher) {
                report(&mut cluster, watcher, member, evidence);
            }
        }
        cluster.run_for(S(1));
    }

    assert!(cluster.deaths().is_empty(), "{:?}", cluster.deaths());
    assert!(cluster.node(1).counters().inquiries > 14_000);
}
