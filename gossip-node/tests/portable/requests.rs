//! Tests queries that go directly to a few members, and requests. Both must also work across a broken link, by way of a
//! third member.

use futures_util::StreamExt as _;
use gossip_node::{Agent, CommandError, Error, EventKind, MemoryNetwork, Query, RESPONSE_MAX};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use crate::{MS, S, address, datagrams_sent, patterned_bytes, start_cluster};

/// Spawns a task that serves queries. It answers `get` with as many bytes as the payload says, and ignores all
/// others. The task ends when responding fails, and returns that error.
fn spawn_responder(agent: &Agent) -> JoinHandle<Error> {
    let agent = agent.clone();
    let mut events = agent.events(None);
    tokio::spawn(async move {
        loop {
            let event = events.next().await.unwrap();
            let EventKind::Query { name, payload, .. } = event.what else {
                continue;
            };
            let result = match name.as_str() {
                "get" => {
                    let len = str::from_utf8(&payload).unwrap().parse().unwrap();
                    agent.answer(event.id, patterned_bytes(len)).await
                }
                _ => Ok(()),
            };
            if let Err(error) = result {
                return error;
            }
        }
    })
}

/// Returns a query that asks these members for one byte. An empty list addresses all members.
fn one_byte_query(to: &[&str]) -> Query {
    Query {
        payload: "1".into(),
        to: to.iter().map(|&name| name.to_owned()).collect(),
        ..Query::new("get")
    }
}

#[tokio::test(start_paused = true)]
async fn a_query_to_one_of_many_members_takes_five_datagrams() {
    let size = hearsay_testing::size(30, 100);
    let agents = crate::start_cluster_of_size(size, &MemoryNetwork::seeded(1), |builder| builder).await;
    spawn_responder(&agents[6]);
    sleep(S(30)).await;

    // Measure the background traffic of ten idle seconds, in order to subtract it.
    let before = datagrams_sent(&agents).await;
    sleep(S(10)).await;
    let idle = datagrams_sent(&agents).await - before;

    let began = Instant::now();
    assert_eq!(agents[1].query(one_byte_query(&["n7"])).await.unwrap().count().await, 1);
    tokio::time::sleep_until(began + S(10)).await;

    assert_eq!(
        datagrams_sent(&agents).await - before - 2 * idle,
        5,
        "query, receipt, answer, and two acknowledgements"
    );
}

#[tokio::test(start_paused = true)]
async fn a_request_gets_a_response_of_any_length_or_the_error() {
    let network = MemoryNetwork::seeded(1);
    let [n1, n2, _n3] = start_cluster(&network, |builder| builder).await;
    let servers = [spawn_responder(&n1), spawn_responder(&n2)];

    for (to, loss, is_cut) in [
        ("n1", 0.0, false),
        ("n2", 0.0, false),
        ("n2", 0.1, false),
        ("n2", 0.0, true),
    ] {
        network.set_loss(loss);
        if is_cut {
            network.cut(address(1), address(2));
        }

        // 1,042 bytes are the longest payload that fits into one datagram.
        for len in [0, 1_042, 1_043, 100_000, RESPONSE_MAX] {
            assert!(
                n1.ask(to, "get", len.to_string(), S(30)).await.unwrap() == patterned_bytes(len),
                "{len} bytes"
            );
        }

        // While this stream exists, it takes the requests instead of the responder.
        let mut requests = if to == "n1" { n1.requests() } else { n2.requests() };
        let fail = async { requests.next().await.unwrap().fail("disk full").await.unwrap() };
        let (result, ()) = tokio::join!(n1.ask(to, "fail", "", S(5)), fail);
        let error = result.unwrap_err();
        assert_eq!(error.to_string(), format!("the request failed at {to}: disk full"));
    }

    sleep(S(5)).await;
    assert!(servers.iter().all(|server| !server.is_finished()));
}

#[tokio::test(start_paused = true)]
async fn both_sides_learn_what_went_wrong() {
    let network = MemoryNetwork::seeded(1);
    let [n1, n2] = start_cluster(&network, |builder| builder).await;
    let server = spawn_responder(&n2);
    // `Unanswered` means that the member has received the request. With `NoResponse`, nothing at all came back.
    assert!(matches!(
        n1.ask("n2", "other", "", S(1)).await,
        Err(Error::Unanswered(_))
    ));
    assert!(matches!(n1.ask("n9", "get", "1", S(1)).await, Err(Error::NoMember(_))));
    // This asks for one byte more than `RESPONSE_MAX`.
    assert!(matches!(
        n1.ask("n2", "get", "1048577", S(1)).await,
        Err(Error::Unanswered(_))
    ));
    assert!(matches!(
        server.await.unwrap(),
        Error::Refused(CommandError::PayloadTooLong { max: RESPONSE_MAX, .. })
    ));

    network.partition([address(2)]);
    assert!(matches!(
        n1.ask("n2", "get", "1", S(1)).await,
        Err(Error::NoResponse(_))
    ));
}

#[tokio::test(start_paused = true)]
async fn a_dead_member_is_named_and_a_partial_query_goes_on_without_it() {
    let network = MemoryNetwork::seeded(1);
    let [n1, n2, n3] = start_cluster(&network, |builder| builder).await;
    spawn_responder(&n2);
    network.partition([n3.address()]);
    sleep(S(30)).await;

    let query = one_byte_query(&["n2", "n3"]);
    assert!(matches!(n1.query(query.clone()).await, Err(Error::NotAlive(name)) if name == "n3"));
    assert!(matches!(n1.ask("n3", "get", "1", S(1)).await, Err(Error::NotAlive(name)) if name == "n3"));

    let answers = n1.query_partial(query).await.unwrap();
    assert_eq!(answers.not_alive(), ["n3"]);
    assert_eq!(answers.map(|answer| answer.who).collect::<Vec<_>>().await, ["n2"]);
    assert_eq!(n1.query_partial(one_byte_query(&["n3"])).await.unwrap().members(), 0);
}

#[tokio::test(start_paused = true)]
async fn events_answers_and_long_tags_cross_a_cut_link() {
    let network = MemoryNetwork::seeded(1);
    let agents: [_; 5] = start_cluster(&network, |builder| builder).await;
    let [_, n2, n3, n4, _] = &agents;
    network.cut(address(2), address(3));

    let is_event = async |event: gossip_node::Event| matches!(event.what, EventKind::Event { .. }).then_some(());
    let received = tokio::spawn(n3.events(None).filter_map(is_event).take_until(sleep(S(3))).count());
    for _ in 0..4_000 {
        n2.event("tick", [7; 100]).await.unwrap();
    }
    assert_eq!(received.await.unwrap(), 4_000);

    let _servers = agents.each_ref().map(spawn_responder);
    assert_eq!(n3.query(one_byte_query(&[])).await.unwrap().count().await, 5);

    n2.set_tags([("long".into(), "t".repeat(400))].into()).await.unwrap();
    n4.set_tags([("role".into(), "web".into())].into()).await.unwrap();
    sleep(MS(100)).await;
    let answers = n3
        .query_matching(one_byte_query(&[]), |member| member.tags.contains_key("role"))
        .await
        .unwrap();
    assert_eq!(answers.map(|answer| answer.who).collect::<Vec<_>>().await, ["n4"]);
}

#[tokio::test(start_paused = true)]
async fn a_request_fails_when_its_member_ends_and_does_not_run_at_a_successor() {
    for is_replaced in [false, true] {
        let network = MemoryNetwork::seeded(1);
        let [n1, n2, _n3] = start_cluster(&network, |builder| builder).await;

        n2.stop().await.unwrap();
        let began = Instant::now();
        let request = tokio::spawn(async move { n1.ask("n2", "get", "1", S(30)).await });
        sleep(MS(300)).await;
        if is_replaced {
            let successor = Agent::builder()
                .name("web")
                .transport(network.bind(address(2)).unwrap())
                .join(address(1));
            spawn_responder(&successor.start().await.unwrap().0);
        }

        let error = request.await.unwrap().unwrap_err();
        assert!(matches!(error, Error::NotDelivered { .. }), "{error}");
        assert!(began.elapsed() < S(10));
    }
}
