//! Tests that a member's name and tags belong to one life, and that readers of an agent's history can tell the lives at
//! one address apart.

use futures_util::StreamExt as _;
use gossip_node::{Agent, Builder, Config, EventKind, Events, MemberWatch, MemoryNetwork, Query, State};
use tokio::time::sleep;

use crate::{MS, S, address, builder, start_cluster};

/// Returns the builder of an agent at `address(9)` with this name and the tag `role`. If `name` is empty, the agent has
/// neither.
fn builder_at_nine(network: &MemoryNetwork, name: &str, role: &str) -> Builder {
    let builder = Agent::builder()
        .transport(network.bind(address(9)).unwrap())
        .join(address(1));
    if name.is_empty() {
        builder
    } else {
        builder.name(name).tag("role", role)
    }
}

/// Returns the member changes about `address(9)` that the history holds so far. Each has its kind, the member's name,
/// and the first two letters of its role.
async fn changes_at_nine(events: &mut Events) -> Vec<String> {
    let lines = events
        .take_until(sleep(MS(1)))
        .filter_map(async |event| match &event.what {
            EventKind::Member { address: member_address, tags, .. } if *member_address == address(9) => {
                let role = tags.get("role").map_or("", |role| &role[..2]);
                // Cut `member.` off the kind.
                Some(format!("{} {} {role}", &event.what.kind()[7..], event.who))
            }
            _ => None,
        });
    lines.collect().await
}

#[tokio::test(start_paused = true)]
async fn another_name_at_an_address_ends_the_old_member_for_every_reader() {
    // The seed also selects the case: how the old member ends, the new name, and whether the network loses datagrams.
    // The small run takes every fifth seed, which still covers each of these choices.
    for seed in (0..24).step_by(hearsay_testing::size(5, 1)) {
        // A pause of 22 s is long enough for a stopped member to be declared dead.
        let (pause, leaves) = [(0, false), (22, false), (22, true)][seed % 3];
        let (name, role_repeats) = [("db3", 1), ("zoo", 1), ("db3", 200), ("", 0)][seed / 3 % 4];

        let network = MemoryNetwork::seeded(seed as u64);
        let agents: [_; 5] = start_cluster(&network, |builder| builder).await;
        let (old, _) = builder_at_nine(&network, "web3", &"we".repeat(role_repeats.max(1)))
            .start()
            .await
            .unwrap();
        sleep(S(5)).await;
        let readers = agents.each_ref().map(|agent| agent.events(None));

        if leaves { old.leave().await } else { old.stop().await }.unwrap();
        sleep(S(pause)).await;
        network.set_loss(if seed < 12 { 0.0 } else { 0.1 });
        let (_new, _) = builder_at_nine(&network, name, &"db".repeat(role_repeats))
            .start()
            .await
            .unwrap();
        sleep(S(10)).await;

        let end_line = format!("{} web3 we", if leaves { "left" } else { "dead" });
        let start_line = if name.is_empty() {
            "alive 10.0.0.9:7400 ".to_owned()
        } else {
            format!("alive {name} db")
        };
        for mut events in readers {
            let mut lines = changes_at_nine(&mut events).await;
            // Under packet loss, long tags can arrive after the member has been announced.
            if lines.len() == 4 && role_repeats == 200 && seed >= 12 {
                assert_eq!(lines.pop().unwrap(), "tags db3 db");
                lines[2] = format!("{} db", lines[2].trim_end());
            }
            assert_eq!(lines, [&end_line, "forgotten web3 we", &start_line], "seed {seed}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_process_without_a_name_does_not_inherit_tags() {
    for (pause, leaves) in [(0, false), (22, false), (22, true)] {
        let network = MemoryNetwork::seeded(1);
        let agents: [_; 3] = start_cluster(&network, |builder| builder).await;
        let (old, _) = builder_at_nine(&network, "", "")
            .tag("role", "web")
            .start()
            .await
            .unwrap();
        sleep(S(5)).await;

        if leaves { old.leave().await } else { old.stop().await }.unwrap();
        sleep(S(pause)).await;
        let (_new, _) = builder_at_nine(&network, "", "").start().await.unwrap();
        sleep(S(10)).await;

        for agent in agents {
            let member = agent
                .members_now()
                .into_iter()
                .find(|member| member.address == address(9))
                .unwrap();
            assert_eq!((member.state, member.tags.len()), (State::Alive, 0), "after {pause} s");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_restart_and_a_renaming_are_no_other_member() {
    for seed in 0..4 {
        let network = MemoryNetwork::seeded(seed);
        let agents: [_; 5] = start_cluster(&network, |builder| builder).await;
        let (mut member, _) = builder_at_nine(&network, "web3", "web").start().await.unwrap();
        sleep(S(5)).await;
        let readers = agents.each_ref().map(|agent| agent.events(None));

        for (generation, pause, role) in [(1, 0, "web"), (2, 0, "db"), (3, 22, "db")] {
            member.stop().await.unwrap();
            sleep(S(pause)).await;
            (member, _) = builder_at_nine(&network, "web3", role).start().await.unwrap();
            sleep(S(5)).await;
            assert_eq!(agents[4].generation("web3").await.unwrap(), generation);
        }

        let mut config = Config::default().join(address(1).to_string());
        config.name = Some("db3".into());
        config.tags = [("role".into(), "db".into())].into();
        member.reload(config).await.unwrap();
        sleep(S(2)).await;

        let restarts = [
            "restarted web3 we",
            "restarted web3 db",
            "tags web3 db",
            "dead web3 db",
            "alive web3 db",
        ];
        for mut events in readers {
            assert_eq!(
                changes_at_nine(&mut events).await,
                [&restarts[..], &["tags db3 db"]].concat(),
                "seed {seed}"
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn events_messages_and_answers_have_the_address_and_generation_of_their_sender() {
    let network = MemoryNetwork::seeded(1);
    let [n1, n2] = start_cluster(&network, |builder| builder).await;
    n2.stop().await.unwrap();
    let (n2, _) = builder(&network, 2).start().await.unwrap();
    sleep(S(2)).await;

    let mut n1_events = n1.events(None).with_senders();
    let mut n2_events = n2.events(None);
    let mut answers = n1
        .query(Query { to: vec!["n2".into()], ..Query::new("load") })
        .await
        .unwrap()
        .with_senders();
    n2.answer(n2_events.next().await.unwrap().id, "0.1").await.unwrap();
    let mut origins = vec![Some(answers.next().await.unwrap().sender)];

    n2.event("deploy", "").await.unwrap();
    n2.send("n1", "hello").await.unwrap();
    for _ in 0..2 {
        origins.push(n1_events.next().await.unwrap().sender);
    }

    assert!(
        origins
            .iter()
            .all(|origin| origin.is_some_and(|origin| (origin.address, origin.generation) == (address(2), 1))),
        "{origins:?}"
    );
}

/// Returns the changes that a watch reports within the next second.
async fn next_changes(watch: &mut MemberWatch) -> Vec<String> {
    watch
        .take_until(sleep(S(1)))
        .map(|update| format!("{:?} {}", update.change, update.member.name))
        .collect()
        .await
}

#[tokio::test(start_paused = true)]
async fn a_watch_begins_with_the_present_members_and_survives_a_gap() {
    let network = MemoryNetwork::seeded(1);
    let [n1, n2, n3, n4] = start_cluster(&network, |builder| builder).await;
    let (old, _) = builder_at_nine(&network, "web3", "web").start().await.unwrap();
    n4.leave().await.unwrap();
    sleep(S(2)).await;

    let mut watch = n1.watch_members();
    assert_eq!(
        next_changes(&mut watch).await,
        ["Alive n1", "Alive n2", "Alive n3", "Alive web3"]
    );
    n2.set_tags([("role".into(), "db".into())].into()).await.unwrap();
    assert_eq!(next_changes(&mut watch).await, ["Tags n2"]);

    n3.leave().await.unwrap();
    old.stop().await.unwrap();
    let (_new, _) = builder_at_nine(&network, "db3", "db").start().await.unwrap();
    sleep(S(2)).await;
    // These messages overflow the history of 4,096 entries, so that the watch misses the changes above.
    for _ in 0..5_000 {
        n1.send("n1", "").await.unwrap();
    }
    assert_eq!(
        next_changes(&mut watch).await,
        ["Dead web3", "Forgotten web3", "Left n3", "Alive db3"]
    );

    let members: Vec<_> = std::thread::spawn(move || n1.members_now()).join().unwrap();
    let states = members
        .iter()
        .map(|member| (member.name.as_str(), member.state == State::Alive));
    assert!(
        states.eq([("db3", true), ("n1", true), ("n2", true), ("n3", false), ("n4", false)]),
        "{members:?}"
    );
}
