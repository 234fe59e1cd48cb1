//! Tests the delivery guarantee: an event that an agent has accepted reaches every member, or else the loss is
//! reported, as a gap to the reader or as an error to the sender.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use gossip_node::{Agent, Builder, DatagramDirection, Error, EventKind, Events, Hook};
use hearsay_testing::until_async;
use tokio::task::JoinSet;

use crate::{config, next_line, start_cluster, start_cluster_with};

/// A hook that drops all datagrams from and to an agent while its flag is set.
#[derive(Clone, Default)]
struct OutageHook(Arc<AtomicBool>);

impl OutageHook {
    fn set_active(&self, is_active: bool) {
        self.0.store(is_active, Ordering::Relaxed);
    }
}

impl Hook for OutageHook {
    fn intercept(&mut self, _: gossip_core::Instant, _: DatagramDirection, _: SocketAddr, _: &[u8]) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

/// Reads until `count` events have been delivered or reported as missed. Returns the origin and Lamport time of each
/// delivered event, and the origin and size of each gap.
async fn read_events(mut events: Events, count: u64) -> (BTreeSet<(String, u64)>, Vec<(String, u64)>) {
    let mut delivered = BTreeSet::new();
    let mut gaps = Vec::new();
    while delivered.len() as u64 + gaps.iter().map(|(_, missed)| missed).sum::<u64>() < count {
        let event = next_line(&mut events).await.unwrap();
        match event.what {
            EventKind::Event { .. } => assert!(delivered.insert((event.who, event.stamp.time))),
            EventKind::Gap { missed } => gaps.push((event.who, missed.unwrap())),
            _ => {}
        }
    }

    (delivered, gaps)
}

/// Starts `count` events of 400 bytes each.
async fn send_burst(agent: Agent, count: u64) {
    for _ in 0..count {
        agent.event("e", [0; 400]).await.unwrap();
    }
}

#[tokio::test]
async fn bursts_of_all_agents_arrive_whole_and_with_equal_lamport_times() {
    let (agents, readers): (Vec<_>, Vec<_>) = start_cluster(3).await.into_iter().unzip();
    let readers: JoinSet<_> = readers.into_iter().map(|events| read_events(events, 12_000)).collect();

    let bursts: JoinSet<_> = agents.iter().map(|agent| send_burst(agent.clone(), 4_000)).collect();
    bursts.join_all().await;
    let results = readers.join_all().await;

    assert!(
        results
            .iter()
            .all(|(delivered, gaps)| gaps.is_empty() && *delivered == results[0].0)
    );
}

#[tokio::test]
async fn an_agent_that_was_away_tells_its_readers_how_many_events_it_missed_and_from_whom() {
    let (one, _) = Builder::from(config("n1", &[])).start().await.unwrap();
    let outage = OutageHook::default();
    let (two, events) = Builder::from(config("n2", &[&one]))
        .hook(outage.clone())
        .start()
        .await
        .unwrap();
    until_async("n2 knows n1", async || two.members().await.unwrap()[0].name == "n1").await;
    until_async("n1 knows n2", async || one.members().await.unwrap().len() == 2).await;

    outage.set_active(true);
    send_burst(one.clone(), 1_500).await;
    outage.set_active(false);

    let (delivered, gaps) = read_events(events, 1_500).await;
    // The origin keeps only `events_max` = 1,024 events.
    assert_eq!((delivered.len(), gaps), (1_024, vec![("n1".to_owned(), 476)]));
    assert_eq!(two.counters().await.unwrap()["events_missed"], 476);
}

#[tokio::test]
async fn leave_hands_events_over_even_right_after_the_start() {
    for count in [1, 200, 3_000] {
        // The newcomer joins by the name `localhost`, so the seed has to listen at 127.0.0.1.
        let mut seed = config("n1", &[]);
        seed.bind = Some("127.0.0.1:0".to_owned());
        let agents = start_cluster_with(seed, 2).await;
        let seed_by_name = format!("localhost:{}", agents[0].0.address().port());
        let (agent, _) = Builder::from(config("n3", &[]).join(seed_by_name))
            .start()
            .await
            .unwrap();

        send_burst(agent.clone(), count).await;
        agent.leave().await.unwrap();

        for (index, (agent, _)) in agents.iter().enumerate() {
            let from_the_start = Some(0);
            let (_, gaps) = read_events(agent.events(from_the_start), count).await;

            // The newcomer waits only for members that it knows, and keeps its last 1,024 events for the others.
            let may_report_a_gap = index > 0 && count > 1_024;
            assert!(gaps.is_empty() || may_report_a_gap, "{index}, {count}: {gaps:?}");
        }
    }
}

#[tokio::test]
async fn leave_fails_if_nobody_takes_the_events_unless_there_is_nobody() {
    let silent = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
    let (stranded, _) = Builder::from(config("n1", &[]).join(silent.local_addr().unwrap().to_string()))
        .start()
        .await
        .unwrap();
    send_burst(stranded.clone(), 3).await;
    // The error has the number of events that no member has confirmed.
    assert!(matches!(stranded.leave().await, Err(Error::NotHandedOver(3))));

    let (single, _) = Builder::from(config("n1", &[])).start().await.unwrap();
    send_burst(single.clone(), 3).await;
    single.leave().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_follows_an_event_within_a_second() {
    let folder = tempfile::tempdir().unwrap();
    let mut persistent_config = config("n1", &[]);
    persistent_config.data = Some(folder.path().into());
    let (agent, _) = Builder::from(persistent_config).start().await.unwrap();

    // Waits for some milliseconds, and then returns the size of the snapshot.
    let snapshot_len_after = async |millis| {
        tokio::time::sleep(std::time::Duration::from_millis(millis)).await;
        std::fs::read(folder.path().join("snapshot")).unwrap().len()
    };

    let before = snapshot_len_after(40_500).await;
    agent.event("deploy", "").await.unwrap();
    assert!(snapshot_len_after(1_000).await > before);
}
