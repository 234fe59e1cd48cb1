//! Tests of features in combination: state and a reused address, `wait_until_synced` and a restarted seed, answers and
//! a leave, and requests and events.

use gossip_node::{Agent, EventKind, Events, MemoryNetwork, Protocol};
use tokio::time::{Instant, sleep, timeout};

use crate::{MS, S, address, builder, start_cluster};

#[tokio::test(start_paused = true)]
async fn a_value_appears_once_under_the_name_of_the_process_that_wrote_it() {
    for seed in 0..10 {
        let network = MemoryNetwork::seeded(seed);
        let agents: [_; 4] = start_cluster(&network, |builder| builder).await;

        let spawn_watcher = |agent: &Agent| {
            let mut watch = agent.watch_state("whoami");
            tokio::spawn(async move {
                let mut values = Vec::new();
                while let Ok(Some(change)) = timeout(S(20), watch.next()).await {
                    if let Some(value) = change.value {
                        values.push(format!("{}: {}", change.who, value.escape_ascii()));
                    }
                }
                values
            })
        };
        let watchers = agents.each_ref().map(spawn_watcher);

        for name in ["pod1", "pod2", "pod3"] {
            let (pod, _) = builder(&network, 9)
                .name(name)
                .state("whoami", name)
                .start()
                .await
                .unwrap();
            sleep(S(3)).await;
            pod.stop().await.unwrap();
            sleep(MS(10)).await;
        }

        for watcher in watchers {
            assert_eq!(
                watcher.await.unwrap(),
                ["pod1: pod1", "pod2: pod2", "pod3: pod3"],
                "seed {seed}"
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_seed_that_has_just_restarted_does_not_vouch_for_the_cluster() {
    for (seed, leaves, pause) in [(1, false, 0), (2, true, 0), (3, false, 30), (4, true, 31), (5, true, 2)] {
        let network = MemoryNetwork::seeded(seed);
        let [n1, _others @ ..]: [_; 5] = start_cluster(&network, |builder| builder.state("k", "v")).await;
        sleep(S(10)).await;

        if leaves {
            n1.leave().await.unwrap();
        } else {
            n1.stop().await.unwrap();
        }
        sleep(S(pause) + MS(10)).await;

        let (n1, _) = builder(&network, 1).state("k", "v").start().await.unwrap();
        n1.wait_until_synced(S(10)).await.unwrap();
        let (n6, _) = builder(&network, 6).state("k", "v").start().await.unwrap();
        n6.wait_until_synced(S(10)).await.unwrap();
        assert_eq!(n6.state("").await.unwrap().entries.len(), 6, "seed {seed}");
    }
}

#[tokio::test(start_paused = true)]
async fn only_the_first_member_becomes_ready_alone_and_not_while_it_is_cut_off() {
    let network = MemoryNetwork::seeded(1);
    let start = async |number| {
        builder(&network, number)
            .join(address(2))
            .first_member("n1")
            .start()
            .await
            .unwrap()
            .0
    };

    let n2 = start(2).await;
    assert!(n2.wait_until_synced(S(20)).await.is_err());
    n2.stop().await.unwrap();

    let began = Instant::now();
    let n1 = start(1).await;
    n1.wait_until_synced(S(5)).await.unwrap();
    assert!(
        began.elapsed() >= MS(4_500),
        "a running cluster gets the time to call it"
    );

    let n2 = start(2).await;
    n2.wait_until_synced(S(10)).await.unwrap();
    n2.leave().await.unwrap();
    sleep(S(1)).await;
    n1.check_joined().await.unwrap();

    let n2 = start(2).await;
    n2.wait_until_synced(S(10)).await.unwrap();
    n2.stop().await.unwrap();
    sleep(S(30)).await;
    assert!(n1.check_joined().await.is_err());
}

/// Waits for the next request or query, and returns its id. Returns `None` if the agent has ended.
async fn next_request_id(events: &mut Events) -> Option<u64> {
    loop {
        let event = events.next().await?;
        if matches!(event.what, EventKind::Query { .. }) {
            return Some(event.id);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_leave_hands_an_accepted_answer_over() {
    for seed in 0..50 {
        let network = MemoryNetwork::seeded(seed);
        let [n1, n2] = start_cluster(&network, |builder| builder).await;
        let mut events = n2.events(None);
        network.set_loss(0.2);

        let respond = async {
            let request = next_request_id(&mut events).await.unwrap();
            n2.answer(request, "done").await.unwrap();
            n2.leave().await.unwrap();
        };
        let (response, ()) = tokio::join!(n1.ask("n2", "job", "", S(20)), respond);
        assert_eq!(response.unwrap(), "done", "seed {seed}");
    }
}

#[tokio::test(start_paused = true)]
async fn requests_do_not_make_a_member_miss_events() {
    let network = MemoryNetwork::seeded(1);
    let few_identities = |builder: gossip_node::Builder| {
        builder.protocol(Protocol { event_ids_max: Some(1_024), ..Protocol::default() })
    };
    let [server, client, origin, _n4] = start_cluster(&network, few_identities).await;

    let mut requests = server.events(None);
    let responder = server.clone();
    tokio::spawn(async move {
        while let Some(request) = next_request_id(&mut requests).await {
            responder.answer(request, "").await.unwrap();
        }
    });

    network.partition([address(3)]);
    for _ in 0..10 {
        origin.event("news", "").await.unwrap();
    }
    // These are more requests than the 1,024 event identities that a member remembers.
    for _ in 0..1_800 {
        client.ask("n1", "get", "", S(1)).await.unwrap();
        sleep(MS(20)).await;
    }

    let mut events = server.events(None);
    network.heal();

    let mut delivered = 0;
    while let Ok(Some(event)) = timeout(S(30), events.next()).await {
        assert!(!matches!(event.what, EventKind::Gap { .. }), "{event:?}");
        delivered += usize::from(matches!(event.what, EventKind::Event { .. }));
    }
    assert_eq!(delivered, 10);
}

#[tokio::test(start_paused = true)]
async fn a_leave_waits_for_a_long_response_that_another_task_is_sending() {
    let network = MemoryNetwork::seeded(1);
    let [n1, n2] = start_cluster(&network, |builder| builder).await;
    let mut events = n2.events(None);
    network.set_latency(MS(40));

    let respond = async {
        let request = next_request_id(&mut events).await.unwrap();
        let leave = async {
            sleep(MS(10)).await;
            n2.clone().leave().await
        };
        tokio::try_join!(n2.answer(request, vec![7; 900_000]), leave).unwrap();
    };
    let (response, ()) = tokio::join!(n1.ask("n2", "job", "", S(20)), respond);
    assert_eq!(response.unwrap().len(), 900_000);
}
