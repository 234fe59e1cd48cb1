//! Tests that events, messages, tags and member changes appear in the agents' histories. As text, a line begins with
//! ten characters for the time of day, which the tests cut off.

use std::time::Duration;

use gossip_node::{Builder, Change, EventKind, Tags};
use hearsay_testing::until_async;

use crate::{config, next_line, next_non_member_line, start_cluster};

#[tokio::test]
async fn an_event_reaches_every_agent_once_and_its_own_history_too() {
    let mut agents = start_cluster(3).await;
    let id = agents[1].0.event("deploy", "v2").await.unwrap();
    agents[2].0.event("stop", "").await.unwrap();

    for (agent, events) in &mut agents {
        let mut lines = [next_non_member_line(events).await, next_non_member_line(events).await];
        lines.sort();
        assert_eq!(
            lines,
            ["n2  event  deploy v2", "n3  event  stop"],
            "at {}",
            agent.address()
        );
    }

    let mut history = agents[1].0.events(Some(id - 1));
    assert_eq!(
        next_line(&mut history).await.unwrap().id,
        id,
        "the number that the call returned"
    );
}

#[tokio::test]
async fn a_slow_reader_finds_a_gap_and_a_quick_one_misses_nothing() {
    let agents = start_cluster(2).await;
    let agent = &agents[0].0;
    let mut slow = agent.events(None);
    let mut quick = agent.events(None);

    let reading = tokio::spawn(async move {
        for number in 0..5_000 {
            assert_eq!(
                next_line(&mut quick).await.unwrap().to_string()[10..],
                format!("n1  event  flood {number}")
            );
        }
    });

    for number in 0..5_000 {
        agent.event("flood", number.to_string()).await.unwrap();
    }
    reading.await.unwrap();

    let gap = next_line(&mut slow).await.unwrap();
    // The history keeps 4,096 lines.
    assert_eq!(gap.what, EventKind::Gap { missed: Some(5_000 - 4_096) });
    let first = next_line(&mut slow).await.unwrap();
    assert_eq!(
        (first.id, &first.to_string()[10..]),
        (gap.id + 1, "n1  event  flood 904")
    );
}

#[tokio::test]
async fn a_message_goes_to_one_member_by_name_or_address() {
    let mut agents = start_cluster(3).await;
    let address = agents[1].0.address().to_string();
    agents[0].0.send("n2", "by name").await.unwrap();
    agents[0].0.send(&address, "by address").await.unwrap();
    agents[1].0.send("n2", "to itself").await.unwrap();

    let mut lines = Vec::new();
    for _ in 0..3 {
        lines.push(next_non_member_line(&mut agents[1].1).await);
    }
    lines.sort();
    assert_eq!(
        lines,
        [
            "n1  message  by address",
            "n1  message  by name",
            "n2  message  to itself"
        ]
    );

    for (to, part) in [("n9", "no member n9"), ("127.0.0.1:9", "no member 127.0.0.1:9")] {
        let error = agents[0].0.send(to, "x").await.unwrap_err().to_string();
        assert!(error.contains(part), "{error}");
    }
    let error = agents[0].0.send("n2", [0; 5_000]).await.unwrap_err().to_string();
    assert!(error.contains("5000 bytes"), "{error}");
}

#[tokio::test]
async fn tags_reach_the_others_and_are_a_line_everywhere() {
    let agents = start_cluster(2).await;
    let mut readers: Vec<_> = agents.iter().map(|(agent, _)| agent.events(None)).collect();
    let tags = Tags::from([("rack".to_owned(), "7".to_owned())]);
    agents[1].0.set_tags(tags.clone()).await.unwrap();

    for events in &mut readers {
        let event = next_line(events).await.unwrap();
        let EventKind::Member { change: Change::Tags, tags: reported_tags, .. } = event.what else {
            panic!("{event:?}")
        };
        assert_eq!((event.who.as_str(), reported_tags), ("n2", tags.clone()));
    }
    until_async("the list has them", async || {
        agents[0].0.members().await.unwrap()[1].tags == tags
    })
    .await;

    let oversized_tags = Tags::from([("key".to_owned(), "v".repeat(508))]);
    let error = agents[1].0.set_tags(oversized_tags).await.unwrap_err().to_string();
    assert!(error.contains("at most 512"), "{error}");
}

#[tokio::test]
async fn members_come_and_go_as_lines_with_their_names() {
    let mut agents = start_cluster(3).await;
    let (third, _) = agents.pop().unwrap();
    let mut events = agents[0].0.events(None);

    third.leave().await.unwrap();
    let event = next_line(&mut events).await.unwrap();
    assert_eq!(event.to_string()[10..16], *"n3  me");
    assert!(
        matches!(event.what, EventKind::Member { change: Change::Left, .. }),
        "{event}"
    );

    // Each member was announced as alive only once, even if its name arrived later.
    let mut history = agents[0].0.events(Some(0));
    let mut newcomers = 0;
    while let Ok(Some(event)) = tokio::time::timeout(Duration::from_millis(50), history.next()).await {
        newcomers += u32::from(matches!(event.what, EventKind::Member { change: Change::Alive, .. }));
    }
    assert_eq!(newcomers, 2);
}

#[tokio::test]
async fn the_last_line_about_a_name_that_moved_says_alive() {
    let mut agents = start_cluster(2).await;
    let (former, _) = agents.pop().unwrap();
    let former_address = former.address();
    let mut events = agents[0].0.events(None);

    let (successor, _) = Builder::from(config("n2", &[&agents[0].0])).start().await.unwrap();
    former.stop().await.unwrap();

    for expected in [
        (Change::Alive, successor.address()),
        (Change::Dead, former_address),
        (Change::Alive, successor.address()),
    ] {
        let event = next_line(&mut events).await.unwrap();
        assert!(
            matches!(event.what, EventKind::Member { change, address, .. } if (change, address) == expected),
            "{event}"
        );
    }
}
