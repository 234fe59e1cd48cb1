//! Tests `ask` and the stream `requests`: their time under loss, long payloads, and many requests at once. It also
//! tests relayed messages, which travel like a long payload.
//!
//! A round trip takes 2 ms.

use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::future::join_all;
use gossip_node::{Agent, CommandError, Error, EventKind, MemoryNetwork, REQUEST_MAX, SendOptions};
use tokio::time::{Instant, sleep};

use crate::{MS, S, address, datagrams_sent, patterned_bytes, start_cluster};

/// Spawns a task that responds to `echo` with its payload and to `len` with the payload's length, both after `delay`.
fn serve(agent: &Agent, delay: Duration) {
    let mut requests = agent.requests();
    tokio::spawn(async move {
        while let Some(request) = requests.next().await {
            tokio::spawn(async move {
                if !delay.is_zero() {
                    sleep(delay).await;
                }

                let payload = request.payload.clone();
                match request.name.as_str() {
                    "echo" => request.respond(payload).await,
                    "len" => request.respond(payload.len().to_string()).await,
                    "huge" => request.respond(vec![0; 2 << 20]).await,
                    "refuse" => request.fail("disk full").await,
                    _ => Ok(()),
                }
            });
        }
    });
}

/// Sends requests to n2 in turn, and returns their times in ascending order.
async fn sorted_times(asker: &Agent, count: usize, payload: &[u8]) -> Vec<Duration> {
    let mut times = Vec::new();
    for _ in 0..count {
        let began = Instant::now();
        assert_eq!(asker.ask("n2", "echo", payload, S(10)).await.unwrap(), payload);
        times.push(began.elapsed());
    }

    times.sort_unstable();
    times
}

/// Returns true if one of the agents has passed on a datagram between two others.
async fn has_relayed(agents: &[Agent]) -> bool {
    for agent in agents {
        if agent.counters().await.unwrap()["datagrams_relayed"] > 0 {
            return true;
        }
    }
    false
}

#[tokio::test(start_paused = true)]
async fn a_lost_datagram_costs_a_request_a_few_round_trips() {
    let seed_count = hearsay_testing::size(2, 20);
    let mut seeds_with_relaying = 0;

    for seed in 1..=seed_count {
        let network = MemoryNetwork::seeded(seed);
        let agents: [_; 4] = start_cluster(&network, |builder| builder).await;
        serve(&agents[1], Duration::ZERO);
        network.set_loss(0.01);

        let before = datagrams_sent(&agents).await;
        let short = sorted_times(&agents[0], 1_000, b"x").await;
        let datagrams = datagrams_sent(&agents).await - before;
        println!("{:?} {:?} {:?} {datagrams}", short[500], short[989], short[999]);

        let long = sorted_times(&agents[0], 300, &patterned_bytes(5_000)).await;
        println!("long {:?} {:?} {:?}", long[150], long[296], long[299]);

        // Several losses in a row look like a broken link. The two agents then talk through a third one for a few
        // seconds, so that a datagram takes two hops.
        let is_relayed = has_relayed(&agents).await;
        let hops = if is_relayed { 2 } else { 1 };
        seeds_with_relaying += u64::from(is_relayed);

        assert!(
            (MS(2)..=MS(2 * hops)).contains(&short[500]),
            "the median is one round trip"
        );
        assert!(short[989] <= MS(10 * hops), "the 99th percentile is {:?}", short[989]);
        assert!(datagrams < 2_300 * hops, "two for each request, and few more");

        assert!((MS(2)..=MS(2 * hops)).contains(&long[150]));
        assert!(long[296] <= MS(40 * hops), "the 99th percentile is {:?}", long[296]);
    }

    println!("{seeds_with_relaying} of {seed_count} seeds with relaying");
    assert!(seeds_with_relaying <= seed_count / 10, "relaying is the exception");
}

#[tokio::test(start_paused = true)]
async fn repetitions_stop_when_the_path_has_become_slower() {
    let network = MemoryNetwork::seeded(1);
    let agents: [_; 3] = start_cluster(&network, |builder| builder).await;
    serve(&agents[1], Duration::ZERO);
    sorted_times(&agents[0], 50, b"x").await;

    network.set_latency(MS(40));
    sorted_times(&agents[0], 80, b"x").await;

    let before = datagrams_sent(&agents).await;
    assert_eq!(sorted_times(&agents[0], 100, b"x").await[99], MS(80));
    // A request takes two datagrams, and the probes of these eight seconds about 50.
    assert!(datagrams_sent(&agents).await - before < 280);
}

#[tokio::test(start_paused = true)]
async fn a_request_may_be_as_long_as_a_response() {
    let network = MemoryNetwork::seeded(1);
    let [n1, n2, _n3] = start_cluster(&network, |builder| builder).await;
    serve(&n1, Duration::ZERO);
    serve(&n2, Duration::ZERO);

    for (to, loss, is_cut) in [("n1", 0.0, false), ("n2", 0.1, false), ("n2", 0.0, true)] {
        network.set_loss(loss);
        if is_cut {
            network.cut(address(1), address(2));
        }

        for len in (970..1_000).chain([0, 100_000, REQUEST_MAX]) {
            let payload = patterned_bytes(len);
            assert!(n1.ask(to, "echo", &payload, S(30)).await.unwrap() == payload, "{len}");
        }
    }

    let too_long = n1.ask("n2", "len", vec![0; REQUEST_MAX + 1], S(1)).await;
    assert!(matches!(
        too_long,
        Err(Error::Refused(CommandError::PayloadTooLong { max: REQUEST_MAX, .. }))
    ));
}

#[tokio::test(start_paused = true)]
async fn requests_that_are_answered_from_the_history_displace_no_event() {
    let network = MemoryNetwork::seeded(1);
    let [n1, n2] = start_cluster(&network, |builder| builder).await;
    let idle_reader = n2.events(None);
    n1.event("before", "").await.unwrap();

    let mut entries = n2.events(None);
    tokio::spawn(async move {
        while let Some(entry) = entries.next().await {
            if let EventKind::Query { payload, .. } = entry.what {
                n2.answer(entry.id, payload).await.unwrap();
            }
        }
    });

    let responses = join_all((0..4_200).map(|number: u32| n1.ask("n2", "echo", number.to_string(), S(30)))).await;
    for (number, response) in responses.into_iter().enumerate() {
        assert_eq!(response.unwrap(), number.to_string());
    }

    let kinds = idle_reader.take_until(sleep(S(1))).map(|entry| entry.what.kind());
    assert_eq!(kinds.collect::<Vec<_>>().await, ["event"]);
}

#[tokio::test(start_paused = true)]
async fn the_stream_has_earlier_requests_and_keeps_later_ones_out_of_the_history() {
    let network = MemoryNetwork::seeded(1);
    let [n1, n2] = start_cluster(&network, |builder| builder).await;

    let expired = n1.ask("n2", "expired", "", MS(50)).await;
    assert!(matches!(expired, Err(Error::NotDelivered { .. })));

    let serve_late = async {
        sleep(MS(100)).await;
        let request = n2.requests().next().await.unwrap();
        assert_eq!((&*request.name, &*request.who), ("early", "n1"));
        assert_eq!(request.sender.address, address(1));
        request.respond("done").await.unwrap();
    };
    let (response, ()) = tokio::join!(n1.ask("n2", "early", "", S(1)), serve_late);
    assert_eq!(response.unwrap(), "done");

    serve(&n2, Duration::ZERO);
    let history = tokio::spawn(n2.events(None).take_until(sleep(S(1))).count());
    for (name, reason) in [
        ("refuse", "disk full"),
        ("dropped", "without a response"),
        ("huge", "above 1 MiB"),
    ] {
        let began = Instant::now();
        let error = n1.ask("n2", name, "", S(5)).await.unwrap_err();
        assert!(error.to_string().contains(reason), "{error}");
        assert_eq!(began.elapsed(), MS(2));
    }
    assert_eq!(history.await.unwrap(), 0);

    let mut requests = n2.requests();
    n2.leave().await.unwrap();
    assert!(requests.next().await.is_none());
}

#[tokio::test(start_paused = true)]
async fn a_long_request_to_a_crashed_member_is_known_not_to_have_run() {
    let network = MemoryNetwork::seeded(1);
    let [n1, n2, _n3] = start_cluster(&network, |builder| builder).await;
    n2.stop().await.unwrap();

    let result = n1.ask("n2", "len", [0; 5_000], S(30)).await;
    assert!(matches!(result, Err(Error::NotDelivered { .. })), "{result:?}");
}

#[tokio::test(start_paused = true)]
async fn a_relayed_message_crosses_a_cut_link_once() {
    let network = MemoryNetwork::seeded(1);
    let [n1, n2, _n3] = start_cluster(&network, |builder| builder).await;
    let entries = n2.events(None);
    network.cut(address(1), address(2));
    network.set_loss(0.03);

    let relay = SendOptions::default().relay(true);
    n1.send_with("n2", "direct", relay.relay(false)).await.unwrap();
    // The longest payload of a datagram needs two parts.
    let sent: Vec<_> = (993..=1_042).map(patterned_bytes).collect();
    for payload in &sent {
        n1.send("n2", payload).await.unwrap();
    }
    let too_long = n1.send_with("n2", [0; 1_043], relay).await;
    assert!(matches!(
        too_long,
        Err(Error::Refused(CommandError::PayloadTooLong { max: 1_042, .. }))
    ));

    let messages = entries
        .take_until(sleep(S(5)))
        .filter_map(async |entry| match entry.what {
            EventKind::Message { payload } if entry.sender?.address == address(1) => Some(payload),
            _ => None,
        });
    assert!(messages.collect::<Vec<_>>().await == sent);

    network.partition([address(2)]);
    let result = n1.send_with("n2", "lost", relay).await;
    assert!(matches!(result, Err(Error::Unconfirmed { .. })), "{result:?}");
}

#[tokio::test(start_paused = true)]
async fn a_relayed_message_is_unconfirmed_if_its_sender_stops_before_the_confirmation() {
    let network = MemoryNetwork::seeded(1);
    let [n1, n2] = start_cluster(&network, |builder| builder).await;
    let mut entries = n2.events(None);

    let stop_on_arrival = async {
        assert_eq!(entries.next().await.unwrap().what.kind(), "message");
        n1.clone().stop().await.unwrap();
    };
    let send = n1.send_with("n2", "hello", SendOptions::default().relay(true));

    let (result, ()) = tokio::join!(send, stop_on_arrival);
    assert!(matches!(result, Err(Error::Unconfirmed { .. })), "{result:?}");
}
