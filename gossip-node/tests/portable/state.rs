//! Tests the members' replicated state through the public API.

use futures_util::StreamExt as _;
use gossip_node::{Agent, Error, MemoryNetwork, StateWatch};
use tokio::time::sleep;

use crate::{S, builder, start_cluster};

/// Returns the entries of all members whose keys begin with `prefix`, each as `owner key=value`.
async fn list_entries(agent: &Agent, prefix: &str) -> Vec<String> {
    let entries = agent.state(prefix).await.unwrap().entries;
    entries
        .iter()
        .map(|entry| format!("{} {}={}", entry.who, entry.key, entry.value.escape_ascii()))
        .collect()
}

/// Returns the changes that a watch reports within the next 30 s.
async fn next_changes(watch: &mut StateWatch) -> Vec<String> {
    let changes = watch.take_until(sleep(S(30))).map(|change| match change.value {
        Some(value) => format!("{} {}={}", change.who, change.key, value.escape_ascii()),
        None => format!("{} {} gone", change.who, change.key),
    });
    changes.collect().await
}

#[tokio::test(start_paused = true)]
async fn all_members_and_latecomers_read_what_owners_set() {
    let network = MemoryNetwork::new();
    let [n1, n2] = start_cluster(&network, |builder| builder).await;

    n1.update_state([("svc/web", Some("80")), ("svc/db", Some("5432")), ("zone", Some(""))])
        .await
        .unwrap();
    n2.set_state("svc/web", [0xff]).await.unwrap();
    assert!(n1.remove_state("svc/db").await.unwrap() && !n1.remove_state("svc/db").await.unwrap());
    let (n3, _) = builder(&network, 3).start().await.unwrap();
    sleep(S(3)).await;

    for agent in [&n1, &n2, &n3] {
        assert_eq!(
            list_entries(agent, "").await,
            ["n1 svc/web=80", "n1 zone=", "n2 svc/web=\\xff"]
        );
        assert_eq!(list_entries(agent, "z").await, ["n1 zone="]);
        assert_eq!(agent.get_state("n1", "svc/web").await.unwrap().unwrap(), "80");
        assert_eq!(agent.get_state("n1", "svc/db").await.unwrap(), None);
        assert_eq!(agent.get_state("n3", "svc/web").await.unwrap(), None);
    }
    assert!(matches!(n1.get_state("n9", "zone").await, Err(Error::NoMember(_))));
}

#[tokio::test(start_paused = true)]
async fn a_watch_mirrors_the_state_through_partitions_and_restarts() {
    let network = MemoryNetwork::new();
    let [n1, n2, _n3] = start_cluster(&network, |builder| builder).await;
    n2.update_state([("a/1", Some("x")), ("a/2", Some("y")), ("b", Some("z"))])
        .await
        .unwrap();
    sleep(S(1)).await;
    let mut watch = n1.watch_state("a/");
    assert_eq!(next_changes(&mut watch).await, ["n2 a/1=x", "n2 a/2=y"]);

    for number in 0..5_000 {
        n2.set_state("a/1", number.to_string()).await.unwrap();
    }
    sleep(S(1)).await;
    assert_eq!(
        next_changes(&mut watch).await,
        ["n2 a/1=4999"],
        "a slow reader gets the result"
    );

    network.partition([n2.address()]);
    n2.remove_state("a/2").await.unwrap();
    assert_eq!(next_changes(&mut watch).await, ["n2 a/1 gone", "n2 a/2 gone"]);
    assert!(n1.get_state("n2", "b").await.is_err());
    network.heal();
    let after_healing = next_changes(&mut watch).await;
    assert!(
        after_healing == ["n2 a/1=4999"] || after_healing == ["n2 a/1=4999", "n2 a/2=y", "n2 a/2 gone"],
        "{after_healing:?}"
    );

    n2.stop().await.unwrap();
    let (_n2, _) = builder(&network, 2).start().await.unwrap();
    assert_eq!(next_changes(&mut watch).await, ["n2 a/1 gone"]);
    n1.stop().await.unwrap();
    assert_eq!(watch.next().await, None);
}

#[tokio::test(start_paused = true)]
async fn limits_are_errors_and_never_a_silent_gap() {
    let network = MemoryNetwork::new();
    let [n1, n2] = start_cluster(&network, |builder| builder.state_max(1 << 20).state_memory(100_000)).await;
    let error = n1.set_state("k", vec![0; 1 << 20]).await.unwrap_err();
    assert!(
        matches!(error, Error::StateTooLarge { len: 1_048_577, max: 1_048_576 }),
        "{error}"
    );

    n1.set_state("k", vec![7; 1_000_000]).await.unwrap();
    let (n3, _) = builder(&network, 3).start().await.unwrap();
    sleep(S(10)).await;

    assert_eq!(n3.get_state("n1", "k").await.unwrap().unwrap(), vec![7; 1_000_000]);
    assert!(matches!(n2.get_state("n1", "k").await, Err(Error::StateMissing(name)) if name == "n1"));
    assert_eq!(n2.state("").await.unwrap().missing, ["n1"]);
    assert_eq!(n2.counters().await.unwrap()["states_refused"], 1);

    let error = builder(&network, 4).state_max(2 << 20).start().await.unwrap_err();
    assert!(matches!(error, Error::Config { key: "state_max", .. }), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_watch_is_not_woken_by_changes_that_it_does_not_match() {
    let [n1, n2] = start_cluster(&MemoryNetwork::new(), |builder| builder).await;
    let mut watch = n1.watch_state("a/");
    let mut polls = 0;
    let key_and_polls = std::future::poll_fn(move |context| {
        polls += 1;
        watch
            .poll_next_unpin(context)
            .map(|change| (change.unwrap().key, polls))
    });
    let key_and_polls = tokio::spawn(key_and_polls);

    for number in 0..100 {
        n2.set_state("b", number.to_string()).await.unwrap();
        sleep(S(1)).await;
    }
    n2.set_state("a/1", "").await.unwrap();

    // The watch queries the agent twice: at its start, and after the matching change. Each query takes two polls.
    assert_eq!(
        key_and_polls.await.unwrap(),
        ("a/1".to_owned(), 4),
        "two looks, each asked for and received"
    );
}
