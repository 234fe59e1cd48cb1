//! Tests requests while handlers hang, links fail, and members restart, leave or are overloaded.
//!
//! A round trip takes 2 ms unless a test sets another latency.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use gossip_node::{Agent, Error, MemoryNetwork, REQUEST_MAX};
use tokio::time::{Instant, sleep, timeout};

use crate::{MS, S, address, builder, start_cluster, start_cluster_of_size};

/// Responds to each request after `delay`, with as many bytes as its name says. Returns the count of the requests.
fn serve(agent: &Agent, delay: Duration) -> Arc<AtomicUsize> {
    let count = Arc::new(AtomicUsize::new(0));
    let (mut requests, counter) = (agent.requests(), Arc::clone(&count));
    tokio::spawn(async move {
        while let Some(request) = requests.next().await {
            counter.fetch_add(1, Ordering::Relaxed);
            tokio::spawn(async move {
                if !delay.is_zero() {
                    sleep(delay).await;
                }
                let response = vec![7; request.name.parse().unwrap()];
                request.respond(response).await
            });
        }
    });
    count
}

/// Starts requests in the background, whose results do not matter.
fn ask_aside(agent: &Agent, to: &'static str, count: usize, payload_len: usize, timeout: Duration) {
    let agent = agent.clone();
    let payload = vec![7; payload_len];
    tokio::spawn(async move { join_all((0..count).map(|_| agent.ask(to, "1", &payload, timeout))).await });
}

#[tokio::test(start_paused = true)]
async fn a_member_that_hangs_or_crashes_delays_no_request_to_another() {
    for (has_crashed, count, payload_len) in [(false, 1_000, 1), (true, 1_000, 1), (true, 4, REQUEST_MAX)] {
        let network = MemoryNetwork::seeded(1);
        let [n1, n2, n3] = start_cluster(&network, |builder| builder).await;
        serve(&n2, S(3_600));
        serve(&n3, Duration::ZERO);
        n1.ask("n3", "1", "", S(2)).await.unwrap();
        if has_crashed {
            network.partition([address(2)]);
        }

        ask_aside(&n1, "n2", count, payload_len, S(2));
        for _ in 0..20 {
            sleep(MS(50)).await;
            let began = Instant::now();
            n1.ask("n3", "1", "", S(2)).await.unwrap();
            assert_eq!(began.elapsed(), MS(2));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn handlers_that_ask_the_next_member_do_not_deadlock() {
    let agents: [_; 3] = start_cluster(&MemoryNetwork::seeded(1), |builder| builder).await;
    let next = |number: usize| format!("n{}", (number + 1) % 3 + 1);

    for (number, agent) in agents.iter().cloned().enumerate() {
        let mut requests = agent.requests();
        tokio::spawn(async move {
            while let Some(request) = requests.next().await {
                let agent = agent.clone();
                tokio::spawn(async move {
                    if request.name == "put" {
                        agent.ask(next(number), "copy", "", S(1)).await?;
                    }
                    request.respond("").await
                });
            }
        });
    }

    let puts = (0..900).map(|index| agents[index % 3].ask(next(index % 3), "put", "", S(2)));
    assert!(join_all(puts).await.iter().all(Result::is_ok));
}

#[tokio::test(start_paused = true)]
async fn a_response_is_offered_until_an_outage_ends() {
    for (outage, response_len) in [(MS(3_200), "5000"), (MS(3_200), "1"), (MS(1_000), "100000")] {
        let network = MemoryNetwork::seeded(1);
        let patient = gossip_node::Protocol {
            suspicion_min: Some(S(30)),
            ..gossip_node::Protocol::default()
        };
        let [n1, n2, _n3] = start_cluster(&network, |builder| builder.protocol(patient.clone())).await;
        serve(&n2, MS(100));

        let interrupt = async {
            sleep(MS(50)).await;
            network.partition([address(1)]);
            sleep(outage).await;
            network.heal();
            Instant::now()
        };
        let (response, healed_at) = tokio::join!(n1.ask("n2", response_len, "", S(20)), interrupt);
        assert_eq!(response.unwrap().len().to_string(), response_len);
        assert!(healed_at.elapsed() < MS(400));
    }
}

#[tokio::test(start_paused = true)]
async fn a_restart_fails_a_request_soon_and_never_runs_it_again() {
    for (seed, is_receipt_lost) in [(1, false), (2, true), (3, true)] {
        let network = MemoryNetwork::seeded(seed);
        let [n1, n2, _n3] = start_cluster(&network, |builder| builder).await;
        let mut requests = n2.requests();

        let restart = async {
            let _taken = requests.next().await.unwrap();
            if is_receipt_lost {
                network.set_loss(1.0);
            }
            sleep(MS(10)).await;
            n2.stop().await.unwrap();
            network.set_loss(0.0);

            let successor = builder(&network, 2).start().await.unwrap().0;
            (serve(&successor, Duration::ZERO), Instant::now())
        };
        let (result, (count, restarted_at)) = tokio::join!(n1.ask("n2", "1", "", S(20)), restart);

        assert!(
            result
                .unwrap_err()
                .to_string()
                .contains("may have run: it has restarted")
        );
        assert!(restarted_at.elapsed() < S(1));
        n1.ask("n2", "1", "", S(1)).await.unwrap();
        assert_eq!(count.load(Ordering::Relaxed), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_leave_finishes_the_taken_requests_and_refuses_the_others() {
    let [n1, n2, _n3] = start_cluster(&MemoryNetwork::seeded(1), |builder| builder).await;
    let count = serve(&n2, MS(50));

    // A request begins in each millisecond, from before the leave until after its announcement.
    let ask_at = async |ms| {
        sleep(MS(ms)).await;
        n1.ask("n2", "1", "", S(5)).await
    };
    let leave = async {
        sleep(MS(20)).await;
        n2.leave().await.unwrap();
    };
    let (results, ()) = tokio::join!(join_all((0..100).map(ask_at)), leave);

    let (answered, refused): (Vec<_>, Vec<_>) = results.into_iter().partition(Result::is_ok);
    assert!(answered.len() >= 15);
    assert_eq!(answered.len(), count.load(Ordering::Relaxed));
    for result in refused {
        assert!(
            matches!(result, Err(Error::NotDelivered { .. } | Error::NotAlive(_))),
            "{result:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_leave_does_not_wait_forever_for_a_handler() {
    let [n1, n2] = start_cluster(&MemoryNetwork::seeded(1), |builder| builder).await;
    serve(&n2, S(3_600));

    let leave = async {
        sleep(MS(20)).await;
        timeout(S(6), n2.leave()).await.unwrap().unwrap();
    };
    let (result, ()) = tokio::join!(n1.ask("n2", "1", "", S(50)), leave);
    assert_eq!(
        result.unwrap_err().to_string(),
        "the request to n2 may have run: it has left"
    );
}

#[tokio::test(start_paused = true)]
async fn a_popular_member_responds_to_all_that_it_runs() {
    let agents = start_cluster_of_size(7, &MemoryNetwork::seeded(1), |builder| builder).await;
    let count = serve(&agents[0], MS(200));

    let requests = (0..1_344).map(|index| agents[1 + index % 6].ask("n1", "1", "", MS(700)));
    assert!(join_all(requests).await.iter().all(Result::is_ok));
    assert_eq!(count.load(Ordering::Relaxed), 1_344);
}

#[tokio::test(start_paused = true)]
async fn overload_is_refused_before_a_handler_runs_and_locks_nobody_else_out() {
    let [n1, n2] = start_cluster(&MemoryNetwork::seeded(1), |builder| builder).await;
    let count = serve(&n1, S(2));
    let payload = vec![7; REQUEST_MAX];

    // The agent calls itself, because that is the quickest way to move so many bytes.
    let flood = join_all((0..70).map(|_| n1.ask("n1", "1", &payload, S(1))));
    let meanwhile = async {
        sleep(MS(100)).await;
        tokio::join!(n2.ask("n1", "1", "", MS(2_100)), n1.ask("n1", "1", &payload, S(10)))
    };
    let (results, (of_another, patient)) = tokio::join!(flood, meanwhile);

    let is_refused = |result: &&Result<_, _>| matches!(result, Err(Error::NotDelivered { .. }));
    let refused_count = results.iter().filter(is_refused).count();
    assert!(refused_count > 0 && of_another.is_ok() && patient.is_ok());
    assert_eq!(count.load(Ordering::Relaxed), 70 - refused_count + 2);
}

#[tokio::test(start_paused = true)]
async fn abandoned_long_requests_lock_nobody_out() {
    for is_cancelled in [false, true] {
        let network = MemoryNetwork::seeded(1);
        let [n1, n2, n3] = start_cluster(&network, |builder| builder).await;
        serve(&n1, Duration::ZERO);
        network.set_latency(MS(10));

        let payload = vec![7; REQUEST_MAX];
        let limit = if is_cancelled { S(30) } else { MS(80) };
        let _ = timeout(MS(100), join_all((0..8).map(|_| n2.ask("n1", "1", &payload, limit)))).await;

        for asker in [&n3, &n2] {
            asker.ask("n1", "1", [7; 2_000], MS(100)).await.unwrap();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_mebibyte_takes_few_round_trips() {
    let network = MemoryNetwork::seeded(1);
    network.set_latency(MS(40));
    let [n1, n2] = start_cluster(&network, |builder| builder).await;
    serve(&n2, Duration::ZERO);

    for limit in [MS(1_200), MS(250)] {
        let began = Instant::now();
        n1.ask("n2", "1048576", vec![7; REQUEST_MAX], S(30)).await.unwrap();
        assert!(began.elapsed() < limit, "{:?}", began.elapsed());
    }
}
