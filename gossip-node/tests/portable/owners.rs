//! Tests who owns a key, draining, and the wait until the members have seen a write.

use std::collections::BTreeMap;

use futures_util::FutureExt as _;
use gossip_node::{Agent, Config, DRAINING_TAG, Error, MemoryNetwork, Owners};
use tokio::time::{Instant, sleep};

use crate::{MS, S, address, builder, start_cluster, start_cluster_of_size};

/// Returns the name of the owner of each of the first `count` keys.
fn assignment(owners: &Owners, count: usize) -> Vec<&str> {
    let owner = |number| &*owners.owner(format!("key-{number}")).unwrap().name;
    (0..count).map(owner).collect()
}

fn names(owners: &Owners) -> Vec<&str> {
    owners.members().map(|member| &*member.name).collect()
}

#[tokio::test(start_paused = true)]
async fn among_a_hundred_members_keys_are_even_and_only_one_members_keys_move() {
    const KEYS: usize = 100_000;
    let network = MemoryNetwork::seeded(1);
    let mut agents = start_cluster_of_size(100, &network, |builder| builder).await;
    let mut watch = agents[0].watch_owners();

    let first = watch.next().await.unwrap();
    let before = assignment(&first, KEYS);
    let mut loads = BTreeMap::new();
    for owner in &before {
        *loads.entry(owner).or_insert(0) += 1;
    }
    assert_eq!((loads.len(), loads.into_values().max()), (100, Some(1_063)));
    assert_eq!(assignment(&agents[57].watch_owners().current(), 2_000), before[..2_000]);

    let _newcomer = builder(&network, 101).start().await.unwrap();
    let second = watch.next().await.unwrap();
    let joined = assignment(&second, KEYS);
    let moved: Vec<_> = before.iter().zip(&joined).filter(|(old, new)| old != new).collect();
    assert!(moved.len() > 900 && moved.iter().all(|(_, new)| **new == "n101"));

    agents.remove(41).leave().await.unwrap();
    let third = watch.next().await.unwrap();
    for (number, (old, new)) in joined.iter().zip(assignment(&third, KEYS)).enumerate() {
        if *old == "n42" {
            assert_eq!(new, second.first(format!("key-{number}"), 2)[1].name);
        } else {
            assert_eq!(new, *old);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_watch_follows_tags_and_restarts_and_ignores_other_news() {
    let network = MemoryNetwork::seeded(1);
    let [n1, n2, n3] = start_cluster(&network, |builder| builder).await;
    let mut watch = n1.watch_owners().with_tag("role", "cache");
    let nobody = watch.next().await.unwrap();
    assert!(nobody.owner("key").is_none() && !nobody.is_local("key") && nobody.first("key", 3).is_empty());

    n2.set_tags([("role".into(), "cache".into())].into()).await.unwrap();
    assert_eq!(names(&watch.next().await.unwrap()), ["n2"]);
    assert!(n2.watch_owners().with_tag("role", "cache").current().is_local("key"));

    n3.set_tags([("role".into(), "web".into())].into()).await.unwrap();
    n3.event("deploy", "").await.unwrap();
    sleep(S(2)).await;
    assert!(watch.next().now_or_never().is_none());

    n2.stop().await.unwrap();
    let _restarted = builder(&network, 2).tag("role", "cache").start().await.unwrap();
    assert_eq!(names(&watch.next().await.unwrap()), ["n2"]);

    n1.leave().await.unwrap();
    assert!(watch.next().await.is_none());
}

#[tokio::test(start_paused = true)]
async fn a_name_that_returns_at_another_address_has_its_keys_there_at_once() {
    let network = MemoryNetwork::seeded(1);
    let [n1, n2, _n3] = start_cluster(&network, |builder| builder).await;
    sleep(S(10)).await;
    let watch = n1.watch_owners();
    let before = watch.current();

    n2.stop().await.unwrap();
    let (returned, _) = builder(&network, 9).name("n2").start().await.unwrap();
    let returned_watch = returned.watch_owners();
    sleep(S(1)).await;

    assert!(matches!(n1.send("n2", "").await, Err(Error::SeveralMembers(_))));
    assert_eq!(n1.newest_member("n2").unwrap().address, address(9));
    for owners in [watch.current(), returned_watch.current()] {
        assert_eq!(assignment(&owners, 100), assignment(&before, 100));
        assert!(owners.members().all(|member| member.address != address(2)));
    }
}

#[tokio::test(start_paused = true)]
async fn both_sides_of_a_partition_own_every_key() {
    let network = MemoryNetwork::seeded(1);
    let agents: [_; 2] = start_cluster(&network, |builder| builder).await;
    let owner_count = || {
        let is_owner = |agent: &&Agent| agent.watch_owners().current().is_local("key");
        agents.iter().filter(is_owner).count()
    };
    assert_eq!(owner_count(), 1);

    network.partition([address(1)]);
    sleep(S(60)).await;
    assert_eq!(owner_count(), 2);

    network.heal();
    sleep(S(60)).await;
    assert_eq!(owner_count(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_drain_is_known_everywhere_when_it_returns_and_outlasts_new_tags() {
    let network = MemoryNetwork::seeded(1);
    let agents: [_; 8] = start_cluster(&network, |builder| builder).await;
    network.set_loss(0.1);
    let n2 = &agents[1];
    let count_where_n2_owns = || {
        let has_n2 = |agent: &&Agent| names(&agent.watch_owners().current()).contains(&"n2");
        agents.iter().filter(has_n2).count()
    };

    for _ in 0..2 {
        n2.drain(S(30)).await.unwrap();
        assert_eq!(count_where_n2_owns(), 0);
    }

    // These tags are too long to be gossiped, so the other members have to fetch them.
    n2.set_tags([("long".into(), "t".repeat(400))].into()).await.unwrap();
    let mut config = Config::default();
    config.name = Some("n2".to_owned());
    config.tags.insert("rack".into(), "7".into());
    n2.reload(config).await.unwrap();
    n2.wait_until_seen(S(30)).await.unwrap();
    assert_eq!(count_where_n2_owns(), 0);

    n2.undrain(S(30)).await.unwrap();
    assert_eq!(count_where_n2_owns(), 8);

    let (warming_up, _) = builder(&network, 9).tag(DRAINING_TAG, "").start().await.unwrap();
    warming_up.wait_until_synced(S(30)).await.unwrap();
    assert_eq!(warming_up.watch_owners().current().members().len(), 8);
    warming_up.undrain(S(30)).await.unwrap();
    assert_eq!(n2.watch_owners().current().members().len(), 9);
}

#[tokio::test(start_paused = true)]
async fn every_member_reads_a_write_that_was_seen() {
    let network = MemoryNetwork::seeded(1);
    let agents: [_; 8] = start_cluster(&network, |builder| builder).await;
    network.cut(address(1), address(2));
    network.set_loss(0.1);

    for round in 0..10_u8 {
        let tag = round.to_string().repeat(usize::from(round) * 50);
        agents[0].set_state("key", [round; 5_000]).await.unwrap();
        agents[0].set_tags([("tag".into(), tag.clone())].into()).await.unwrap();
        assert_eq!(agents[0].wait_until_seen(S(30)).await.unwrap(), 7);

        for agent in &agents {
            assert_eq!(agent.newest_member("n1").unwrap().tags["tag"], tag);
            assert_eq!(agent.get_state("n1", "key").await.unwrap().unwrap(), [round; 5_000][..]);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_write_that_some_member_cannot_see_fails_the_wait() {
    let network = MemoryNetwork::seeded(1);
    let [n1, _n2, n3] = start_cluster(&network, |builder| builder).await;
    n1.set_state("key", [0; 50_000]).await.unwrap();

    n3.stop().await.unwrap();
    let error = n1.wait_until_seen(S(1)).await.unwrap_err().to_string();
    assert!(error.starts_with("not seen yet by ") && error.contains("n3"), "{error}");
    assert_eq!(n1.wait_until_seen(S(30)).await.unwrap(), 1, "once n3 is dead");

    let (_small, _) = builder(&network, 4).state_memory(10_000).start().await.unwrap();
    sleep(S(1)).await;
    let began = Instant::now();
    let error = n1.wait_until_seen(S(30)).await.unwrap_err().to_string();
    assert!(
        error.contains("n4, which has no room") && began.elapsed() < MS(100),
        "{error}"
    );

    network.partition([address(5)]);
    let (unjoined, _) = builder(&network, 5).start().await.unwrap();
    assert!(matches!(unjoined.wait_until_seen(S(1)).await, Err(Error::NotJoined(_))));
}
