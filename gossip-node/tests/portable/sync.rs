//! Tests `wait_until_synced`, and the result of an explicit join.

use gossip_node::{Agent, Error, MemoryNetwork};
use tokio::time::{Instant, sleep};

use crate::{MS, S, address, builder, start_cluster, start_cluster_of_size};

#[tokio::test(start_paused = true)]
async fn after_the_wait_an_agent_knows_all_members_tags_and_state() {
    let network = MemoryNetwork::seeded(1);
    let size = hearsay_testing::size(40, 100);
    let agents = start_cluster_of_size(size, &network, |builder| {
        builder.tag("role", "web").state("k", [7; 1_000])
    })
    .await;
    agents[size / 2]
        .set_tags([("role".into(), "web".into()), ("long".into(), "t".repeat(400))].into())
        .await
        .unwrap();
    sleep(S(10)).await;

    network.set_latency(MS(10));
    for (number, loss) in [(101, 0.0), (102, 0.02), (103, 0.2)] {
        network.set_loss(loss);
        let (newcomer, _) = Agent::builder()
            .transport(network.bind(address(number)).unwrap())
            .start()
            .await
            .unwrap();
        newcomer.join_through([address(1)]).await.unwrap();
        newcomer.wait_until_synced(S(60)).await.unwrap();

        let members = newcomer.members_now();
        assert_eq!(
            members.iter().filter(|member| member.tags.contains_key("role")).count(),
            size,
            "loss {loss}"
        );
        assert_eq!(
            members.iter().filter(|member| member.tags.contains_key("long")).count(),
            1
        );
        assert_eq!(newcomer.state("").await.unwrap().entries.len(), size);
        newcomer.leave().await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_seed_that_is_still_catching_up_is_not_enough() {
    let network = MemoryNetwork::seeded(1);
    let _agents: [_; 10] = start_cluster(&network, |builder| builder.state("k", [7; 60_000])).await;
    sleep(S(20)).await;

    network.set_latency(MS(20));
    let (seed, _) = builder(&network, 11).start().await.unwrap();
    sleep(MS(150)).await;

    let newcomer = Agent::builder()
        .transport(network.bind(address(12)).unwrap())
        .join(seed.address());
    let (newcomer, _) = newcomer.start().await.unwrap();
    newcomer.wait_until_synced(S(30)).await.unwrap();
    assert_eq!(newcomer.state("").await.unwrap().entries.len(), 10);
}

#[tokio::test(start_paused = true)]
async fn the_wait_ends_although_an_owner_is_busy_or_has_crashed() {
    let network = MemoryNetwork::seeded(1);
    network.set_latency(MS(40));
    let [n1, n2, n3] = start_cluster(&network, |builder| builder.state("k", [0; 60_000])).await;

    tokio::spawn(async move {
        for number in (0..=u8::MAX).cycle() {
            n2.set_state("k", [number; 60_000]).await.unwrap();
            sleep(MS(50)).await;
        }
    });
    sleep(S(15)).await;

    n3.stop().await.unwrap();
    let (newcomer, _) = builder(&network, 4).start().await.unwrap();
    newcomer.wait_until_synced(S(5)).await.unwrap();
    assert!(newcomer.get_state("n2", "k").await.unwrap().is_some());
    n1.wait_until_synced(S(10)).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_wait_that_fails_names_the_cause() {
    let network = MemoryNetwork::seeded(1);
    // This agent has only 100 bytes of memory for the state of all other members.
    let (early, _) = builder(&network, 2).state_memory(100).start().await.unwrap();
    let error = early.wait_until_synced(S(10)).await.unwrap_err().to_string();
    assert!(
        error.starts_with("not synced yet: not joined: no answer from 10.0.0.1:7400"),
        "{error}"
    );

    let (first, _) = builder(&network, 1).state("k", "v").start().await.unwrap();
    first.wait_until_synced(S(5)).await.unwrap();
    assert!(matches!(early.wait_until_synced(S(10)).await, Err(Error::StateMissing(name)) if name == "n1"));
}

#[tokio::test(start_paused = true)]
async fn a_join_through_a_member_that_has_just_crashed_fails() {
    let network = MemoryNetwork::seeded(1);
    let [n1, _n2, n3] = start_cluster(&network, |builder| builder).await;

    network.set_loss(0.3);
    for _ in 0..10 {
        n1.join_through([address(2)]).await.unwrap();
    }

    n3.stop().await.unwrap();
    sleep(MS(10)).await;
    let began = Instant::now();
    assert!(matches!(n1.join_through(["10.0.0.3:7400"]).await, Err(Error::NoAnswer)));
    // A seed counts as silent after five seconds.
    assert_eq!(began.elapsed().as_secs(), 5);
}
