//! Tests queries in simulated clusters. Every member must answer once, and the counts that the origin reports must be
//! right, whatever the network and hostile members do.

use std::collections::BTreeSet;
use std::time::Duration;

use gossip_core::raw::{Command, InputError, Outcome};
use gossip_core::wire::{Item, Message, Part, Response, Rumor, RumorAttributes, RumorKind};
use gossip_core::{
    Bytes, CommandError, Config, Counters, Event, EventId, Fanout, Priority, QueryOptions, Strategy, event_payload_max,
};
use gossip_sim::{Network, NodeId};

use crate::hostile::forge;
use crate::{Cluster, converged_cluster};

const S: fn(u64) -> Duration = Duration::from_secs;
const MS: fn(u64) -> Duration = Duration::from_millis;

const WITHOUT_RECEIPTS: QueryOptions = QueryOptions { priority: Priority::Normal, receipts: false };
const WITH_RECEIPTS: QueryOptions = QueryOptions { receipts: true, ..WITHOUT_RECEIPTS };

/// Starts a query at node `addr`, and returns its id.
fn start_query(cluster: &mut Cluster, addr: NodeId, deadline: Duration, options: QueryOptions) -> EventId<u16> {
    let query = Command::StartQuery {
        payload: Bytes::from_static(b"who?"),
        deadline,
        options,
    };
    match cluster.command(addr, query).unwrap() {
        Outcome::Started(id) => id,
        Outcome::Done => panic!("a query returns its identity"),
    }
}

/// Returns the counts that the origin reported when it closed the query, as (received, answered, members). Returns
/// `None` if the query is still open.
fn closing_counts(cluster: &Cluster, id: EventId<u16>) -> Option<(u32, u32, u32)> {
    let end = |event: &Event<u16>| match *event {
        Event::QueryClosed { id: closed, received, answered, members } if closed == id => {
            Some((received, answered, members))
        }
        _ => None,
    };
    let ends: Vec<_> = cluster
        .journal(id.origin.into())
        .events
        .iter()
        .filter_map(end)
        .collect();
    assert!(ends.len() <= 1, "{ends:?}");
    ends.first().copied()
}

/// Makes every node answer queries with `I, ` and its number.
fn set_all_answers(cluster: &mut Cluster) {
    let ids: Vec<NodeId> = cluster.ids().collect();
    for id in ids {
        cluster.set_answer(id, Some(format!("I, {id}").as_bytes()));
    }
}

/// Returns the senders of all answers to a query that its origin has reported.
fn responders(cluster: &Cluster, id: EventId<u16>) -> Vec<u16> {
    cluster
        .journal(id.origin.into())
        .answers
        .iter()
        .filter(|(_, query, ..)| *query == id)
        .map(|&(_, _, from, _)| from)
        .collect()
}

/// Returns the sum of one counter over all running nodes.
fn counter_sum(cluster: &Cluster, counter: fn(&Counters) -> u64) -> u64 {
    cluster.up().map(|(_, host)| counter(&host.node.counters())).sum()
}

#[test]
fn every_member_is_asked_once_and_answers_once() {
    for strategy in [Strategy::PushPull, Strategy::Eager] {
        let config = Config {
            strategy,
            fanout: Fanout::Fixed(3),
            ..Config::lan()
        };
        let mut cluster = converged_cluster(50, &config, 16);
        set_all_answers(&mut cluster);

        let id = start_query(&mut cluster, 3, S(5), WITHOUT_RECEIPTS);
        cluster.run_for(MS(4_990));
        assert_eq!(closing_counts(&cluster, id), None, "not before the deadline");

        cluster.run_for(MS(10));
        assert_eq!(closing_counts(&cluster, id), Some((15, 15, 15)));

        let mut from = responders(&cluster, id);
        from.sort_unstable();
        assert_eq!(from, (1..=16).filter(|&addr| addr != 3).collect::<Vec<_>>());
        assert!(
            cluster
                .journal(3)
                .answers
                .iter()
                .all(|(.., from, answer)| *answer == format!("I, {from}").into_bytes())
        );
        assert!(
            cluster
                .up()
                .all(|(addr, host)| host.journal.asked.len() == usize::from(addr != 3))
        );
        assert_eq!(
            counter_sum(&cluster, |counters| counters.responses_repeated),
            0,
            "nothing was lost"
        );
    }
}

#[test]
fn loss_duplicates_and_disorder_change_no_answer_and_no_count() {
    for (seed, options) in [WITHOUT_RECEIPTS, WITH_RECEIPTS].into_iter().enumerate() {
        let mut cluster = converged_cluster(51 + seed as u64, &Config::lan(), 32);
        cluster.set_network(Network {
            loss: 0.2,
            duplicate: 0.2,
            reorder: MS(80),
            ..Network::default()
        });
        set_all_answers(&mut cluster);

        let ids: Vec<_> = (1..=5)
            .map(|addr| start_query(&mut cluster, addr, S(15), options))
            .collect();
        cluster.run_for(S(16));

        for id in ids {
            assert_eq!(closing_counts(&cluster, id), Some((31, 31, 31)));
            let from = responders(&cluster, id);
            assert_eq!((from.len(), from.iter().collect::<BTreeSet<_>>().len()), (31, 31));
        }

        assert!(
            counter_sum(&cluster, |counters| counters.responses_repeated) > 20,
            "some acknowledgements were lost"
        );
        assert!(
            counter_sum(&cluster, |counters| counters.answers_duplicate) > 20,
            "some answers were duplicated"
        );
        // All answers arrived. A node gives up only if eight attempts in a row get no acknowledgement, which happens to
        // three answers in ten thousand.
        assert!(counter_sum(&cluster, |counters| counters.responses_given_up) <= 3);
    }
}

#[test]
fn receipts_do_not_need_the_application() {
    let mut cluster = converged_cluster(53, &Config::lan(), 20);
    cluster.set_loss(0.2);
    for addr in 1..=5 {
        cluster.set_answer(addr, Some(b"yes"));
    }
    cluster.crash(20);

    let id = start_query(&mut cluster, 9, S(15), WITH_RECEIPTS);
    let plain = start_query(&mut cluster, 9, S(15), WITHOUT_RECEIPTS);
    cluster.run_for(S(15));

    assert_eq!(
        closing_counts(&cluster, id),
        Some((18, 5, 19)),
        "the crashed node still counted as a member"
    );
    assert_eq!(
        closing_counts(&cluster, plain),
        Some((5, 5, 19)),
        "without receipts only answers count"
    );
}

#[test]
fn an_answer_is_accepted_until_the_deadline() {
    let mut cluster = converged_cluster(54, &Config::lan(), 4);
    let id = start_query(&mut cluster, 1, S(4), WITHOUT_RECEIPTS);
    cluster.run_for(S(3));

    assert_eq!(
        cluster.command(2, Command::Respond { id, payload: Bytes::from_static(b"late") }),
        Ok(Outcome::Done)
    );
    let again = cluster.command(2, Command::Respond { id, payload: Bytes::from_static(b"again") });
    assert_eq!(again, Err(InputError::Command(CommandError::NoSuchQuery)));

    cluster.run_for(S(2));
    let too_late = cluster.command(3, Command::Respond { id, payload: Bytes::from_static(b"too late") });
    assert_eq!(too_late, Err(InputError::Command(CommandError::NoSuchQuery)));
    assert_eq!(closing_counts(&cluster, id), Some((1, 1, 3)));
}

#[test]
fn answers_to_a_crashed_node_are_given_up() {
    let config = Config {
        strategy: Strategy::Eager,
        fanout: Fanout::Fixed(4),
        ..Config::lan()
    };
    let mut cluster = converged_cluster(55, &config, 8);
    set_all_answers(&mut cluster);

    start_query(&mut cluster, 2, S(50), WITH_RECEIPTS);
    cluster.crash(2);
    cluster.run_for(S(60));

    for (addr, host) in cluster.up() {
        let counters = host.node.counters();
        assert_eq!(host.journal.asked.len(), 1, "{addr}");
        assert!(
            (1..=7).contains(&counters.responses_repeated),
            "{addr}: {}",
            counters.responses_repeated
        );
        assert_eq!(counters.responses_given_up, 1, "{addr}");
    }
}

#[test]
fn a_leaving_node_closes_its_queries() {
    let mut cluster = converged_cluster(56, &Config::lan(), 6);
    set_all_answers(&mut cluster);
    let id = start_query(&mut cluster, 2, S(50), WITHOUT_RECEIPTS);
    cluster.run_for(S(2));
    cluster.leave(2);
    cluster.run_for(S(2));
    assert_eq!(closing_counts(&cluster, id), Some((5, 5, 5)));
    assert!(cluster.node(2).poll_timeout().is_none());
}

#[test]
fn answers_are_spread_over_time() {
    let config = Config {
        answers_per_second_max: 50,
        strategy: Strategy::Eager,
        fanout: Fanout::Fixed(4),
        ..Config::lan()
    };
    let mut cluster = converged_cluster(57, &config, 150);
    set_all_answers(&mut cluster);

    let start = cluster.now();
    let id = start_query(&mut cluster, 7, S(30), WITHOUT_RECEIPTS);
    cluster.run_for(S(30));
    assert_eq!(closing_counts(&cluster, id), Some((149, 149, 149)));

    let answers = &cluster.journal(7).answers;
    let in_tenth = |tenth: u64| {
        let from = start + MS(tenth * 100);
        let to = start + MS((tenth + 1) * 100);
        answers.iter().filter(|(at, ..)| (from..to).contains(at)).count()
    };
    let busiest = (0..300).map(in_tenth).max().unwrap();
    // The answers are spread over three seconds, so on average five arrive in a tenth of a second.
    assert!(busiest <= 16, "{busiest} answers in a tenth of a second");
}

#[test]
fn invalid_queries_and_answers_are_refused_with_the_limit() {
    let mut cluster = converged_cluster(58, &Config { queries_max: 3, ..Config::lan() }, 2);
    let max = event_payload_max::<u16>(&Config::lan());
    let long = vec![7; max + 1];
    let query = |payload: &[u8], deadline| {
        let payload = Bytes::copy_from_slice(payload);
        Command::StartQuery { payload, deadline, options: WITHOUT_RECEIPTS }
    };
    let refused = |error| Err(InputError::Command(error));
    let too_long = CommandError::PayloadTooLong { len: max + 1, max };

    assert_eq!(cluster.command(1, query(&long, S(1))), refused(too_long));
    assert!(too_long.to_string().contains(&max.to_string()));
    for deadline in [Duration::ZERO, S(61)] {
        assert_eq!(
            cluster.command(1, query(b"", deadline)),
            refused(CommandError::Lifetime { max: S(60) })
        );
    }

    let Ok(Outcome::Started(id)) = cluster.command(1, query(&long[1..], S(3))) else {
        panic!("it fits")
    };
    cluster.run_for(S(1));
    assert_eq!(
        cluster.command(2, Command::Respond { id, payload: Bytes::copy_from_slice(&long) }),
        refused(too_long)
    );
    assert_eq!(
        cluster.command(2, Command::Respond { id, payload: Bytes::copy_from_slice(&long[1..]) }),
        Ok(Outcome::Done)
    );

    for _ in 0..2 {
        start_query(&mut cluster, 1, S(1), WITHOUT_RECEIPTS);
    }
    assert_eq!(
        cluster.command(1, query(b"", S(1))),
        refused(CommandError::TooManyQueries { max: 3 })
    );

    cluster.run_for(S(3));
    assert_eq!(
        cluster
            .journal(1)
            .answers
            .iter()
            .map(|(.., answer)| answer.len())
            .collect::<Vec<_>>(),
        [max]
    );
    assert!(cluster.stats().largest <= 1400, "{} bytes", cluster.stats().largest);
    start_query(&mut cluster, 1, S(1), WITHOUT_RECEIPTS);
}

#[test]
fn forged_answers_and_acknowledgements_change_nothing() {
    let mut cluster = converged_cluster(59, &Config::lan(), 6);
    set_all_answers(&mut cluster);
    cluster.crash(6);
    assert!(cluster.run_until(S(60), Cluster::is_complete).is_some());
    let id = start_query(&mut cluster, 1, S(5), WITH_RECEIPTS);
    let forge_response = |sequence, part| forge(&Message::Response(Response { sequence, part }), &[]);

    // Forge an answer from a dead member, an answer to an unknown query, and a hundred answers from one member.
    let answer = forge_response(id.sequence, Part::Answer(b"of a dead member"));
    _ = cluster.inject(1, 6, &answer);
    assert_eq!(cluster.node(1).counters().answers_refused, 0, "it is not even read");
    let unknown = forge_response(id.sequence + 1, Part::Answer(b"to what?"));
    _ = cluster.inject(1, 2, &unknown);
    assert_eq!(cluster.node(1).counters().answers_refused, 1);

    let forged = forge_response(id.sequence, Part::Answer(b"forged"));
    (0..100).for_each(|_| _ = cluster.inject(1, 2, &forged));
    assert_eq!(cluster.node(1).counters().answers_duplicate, 99);

    // Forge acknowledgements of responses that were not sent yet, and an acknowledgement from a member that did not
    // ask. `answer` is true to acknowledge an answer, and false to acknowledge a receipt.
    for (from, answer) in [(1, true), (1, false), (3, true)] {
        let acknowledgement = forge_response(id.sequence, Part::Acknowledged { answer });
        _ = cluster.inject(4, from, &acknowledgement);
    }

    cluster.run_for(S(5));
    assert_eq!(closing_counts(&cluster, id), Some((4, 4, 4)));
    assert!(responders(&cluster, id).contains(&4));
}

#[test]
fn a_forged_query_causes_no_datagrams_to_non_members() {
    let mut cluster = converged_cluster(60, &Config { queries_max: 8, ..Config::lan() }, 8);
    set_all_answers(&mut cluster);

    let query = |origin, sequence, lifetime_ms| {
        let attributes = RumorAttributes {
            lifetime_ms,
            kind: RumorKind::Query { receipts: true },
            ..RumorAttributes::default()
        };
        Item::Rumor(Rumor {
            origin,
            sequence,
            age_ms: 0,
            hops: 1,
            attributes,
            payload: b"?",
        })
    };
    let mut items: Vec<_> = (0..30).map(|sequence| query(99, sequence, Some(u32::MAX))).collect();
    items.push(query(99, u64::MAX, None));
    // This query names the receiver itself as its origin.
    items.push(query(2, 1, Some(1_000)));
    // The sender does not ask for the receiver's news in return.
    let bytes = forge(&Message::Gossip { answer: false }, &items);

    let sent = cluster.capture(|cluster| {
        _ = cluster.inject(2, 1, &bytes);
        cluster.run_for(S(70));
    });

    assert!(sent.iter().all(|datagram| datagram.to != 99), "it is no member");
    let counters = cluster.node(2).counters();
    // Of the 31 queries from address 99, the node has room for 8 and drops 23.
    assert_eq!(
        counters.queries_dropped,
        23 + 1,
        "eight are kept, and none with itself as origin"
    );
    assert_eq!(counters.responses_given_up, 8);
}
