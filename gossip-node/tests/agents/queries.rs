//! Tests queries and the answers to them.

use std::time::{Duration, Instant};

use gossip_node::{Agent, Answers, CommandError, Error, EventKind, Events, Query};

use crate::{next_line, start_cluster};

/// Waits for the next query in an agent's history, and returns the id with which it can be answered.
async fn next_query_id(events: &mut Events) -> u64 {
    loop {
        let event = next_line(events).await.unwrap();
        if let EventKind::Query { ends_at, .. } = event.what {
            assert!(ends_at > event.at);
            return event.id;
        }
    }
}

/// Waits until the query ends, and returns its answers as sorted texts: the member's name and the payload.
async fn collect_answers(mut answers: Answers) -> Vec<String> {
    let mut texts = Vec::new();
    while let Some(answer) = answers.next().await {
        texts.push(format!("{} {}", answer.who, String::from_utf8_lossy(&answer.payload)));
    }
    texts.sort();
    texts
}

#[tokio::test]
async fn a_query_ends_when_all_have_answered_and_the_asking_agent_may_answer_too() {
    let mut agents = start_cluster(3).await;
    let answers = agents[0]
        .0
        .query(Query {
            timeout: Duration::from_secs(30),
            ..Query::new("load")
        })
        .await
        .unwrap();
    assert_eq!(answers.members(), 3);

    let start = Instant::now();
    for (number, (agent, events)) in agents.iter_mut().enumerate() {
        let query = next_query_id(events).await;
        agent.answer(query, number.to_string()).await.unwrap();
        let error = agent.answer(query, "again").await.unwrap_err().to_string();
        assert!(error.contains("answered") || error.contains("closed"), "{error}");
    }

    assert_eq!(collect_answers(answers).await, ["n1 0", "n2 1", "n3 2"]);
    assert!(
        start.elapsed() < Duration::from_secs(20),
        "nobody waited for the timeout"
    );
}

#[tokio::test]
async fn only_the_addressed_members_are_asked_and_the_time_is_limited() {
    let mut agents = start_cluster(3).await;
    let to = vec!["n2".to_owned(), agents[2].0.address().to_string()];
    let timeout = Duration::from_millis(800);
    let answers = agents[0]
        .0
        .query(Query {
            to,
            timeout,
            payload: "?".into(),
            ..Query::new("load")
        })
        .await
        .unwrap();
    assert_eq!(answers.members(), 2);

    let query = next_query_id(&mut agents[1].1).await;
    let unanswered_query = next_query_id(&mut agents[2].1).await;
    // A member counts the time from the query's arrival, so the query may end later there than at the asking agent. The
    // margin allows for the rounding of clocks.
    let closed_on_n3 = tokio::time::Instant::now() + timeout + Duration::from_millis(20);
    agents[1].0.answer(query, "0.3").await.unwrap();

    let start = Instant::now();
    assert_eq!(collect_answers(answers).await, ["n2 0.3"]);
    assert!(start.elapsed() < Duration::from_secs(5), "the time is over");

    tokio::time::sleep_until(closed_on_n3).await;
    let error = agents[2].0.answer(unanswered_query, "late").await.unwrap_err();
    assert!(matches!(error, Error::Refused(CommandError::NoSuchQuery)), "{error}");

    agents[0].0.event("end", "").await.unwrap();
    let mut lines = agents[0].0.events(Some(0));
    while let Some(event) = next_line(&mut lines).await {
        assert!(
            !matches!(event.what, EventKind::Query { .. }),
            "the asking agent is not addressed"
        );
        if matches!(event.what, EventKind::Event { .. }) {
            break;
        }
    }
}

#[tokio::test]
async fn a_query_to_nobody_or_for_nobody_is_refused() {
    let agents = start_cluster(1).await;
    let agent: &Agent = &agents[0].0;
    let query_error = async |query| agent.query(query).await.unwrap_err().to_string();

    let error = query_error(Query { to: vec!["n7".to_owned()], ..Query::new("load") }).await;
    assert!(error.contains("no member n7"), "{error}");
    let error = query_error(Query {
        timeout: Duration::from_secs(600),
        ..Query::new("load")
    })
    .await;
    assert!(error.contains("lifetime or deadline"), "{error}");
    let error = query_error(Query {
        payload: vec![0; 2_000].into(),
        ..Query::new("load")
    })
    .await;
    assert!(error.contains("has 2000 bytes"), "{error}");

    assert!(query_error(Query::new("")).await.starts_with("name: "));
    assert!(
        agent
            .event("", "v2")
            .await
            .unwrap_err()
            .to_string()
            .starts_with("name: ")
    );
    assert!(agent.answer(7, "to nothing").await.is_err());

    let answers = agent
        .query(Query {
            timeout: Duration::from_millis(50),
            ..Query::new("load")
        })
        .await
        .unwrap();
    assert_eq!(
        (answers.members(), collect_answers(answers).await),
        (1, vec![]),
        "alone"
    );
}

#[tokio::test]
async fn finished_abandoned_and_unaddressed_queries_hold_no_slot() {
    let mut agents = start_cluster(3).await;
    let query_to = |name: &str, seconds| Query {
        to: vec![name.to_owned()],
        timeout: Duration::from_secs(seconds),
        ..Query::new("q")
    };

    let slow = agents[0].0.query(query_to("n3", 50)).await.unwrap();
    let slow_id = next_query_id(&mut agents[2].1).await;

    // Each loop makes more queries than the 64 that an agent can have open.
    for (number, name) in [(1, "n2"), (2, "n3")] {
        for _ in 0..100 {
            let answers = agents[0].0.query(query_to(name, 60)).await.unwrap();
            let query_id = next_query_id(&mut agents[number].1).await;
            agents[number].0.answer(query_id, "quick").await.unwrap();
            assert_eq!(collect_answers(answers).await, [format!("{name} quick")]);
        }
    }

    for _ in 0..100 {
        drop(agents[0].0.query(query_to("n2", 60)).await.unwrap());
    }

    agents[2].0.answer(slow_id, "late").await.unwrap();
    assert_eq!(collect_answers(slow).await, ["n3 late"]);
}

#[tokio::test]
async fn a_filtered_query_reaches_only_its_members_even_if_their_names_need_several_datagrams() {
    let mut agents = start_cluster(4).await;
    assert_eq!(
        agents[0]
            .0
            .query_matching(Query::new("nobody"), |_| false)
            .await
            .unwrap()
            .members(),
        0
    );

    // With this payload, the query has room for only one addressee, so each member needs a datagram of its own.
    let len = gossip_core::event_payload_max::<std::net::SocketAddr>(&gossip_core::Config::local()) - 6;
    let query = Query { payload: vec![0; len].into(), ..Query::new("q") };
    let answers = agents[0]
        .0
        .query_matching(query, |member| member.name != "n4")
        .await
        .unwrap();

    for (agent, events) in &mut agents[..3] {
        agent.answer(next_query_id(events).await, "here").await.unwrap();
    }
    assert_eq!(collect_answers(answers).await, ["n1 here", "n2 here", "n3 here"]);

    agents[0].0.event("end", "").await.unwrap();
    assert_eq!(crate::next_non_member_line(&mut agents[3].1).await, "n1  event  end");
}

#[tokio::test]
async fn open_queries_of_several_origins_and_many_finished_ones_displace_none() {
    let mut agents = start_cluster(4).await;
    let query_to_n4 = |seconds| Query {
        to: vec!["n4".to_owned()],
        timeout: Duration::from_secs(seconds),
        ..Query::new("q")
    };

    let mut open = Vec::new();
    // Each of the three origins stays below its limit of 64 open queries, but n4 has to keep all 180.
    for origin in (0..3).cycle().take(180) {
        open.push((
            agents[origin].0.query(query_to_n4(50)).await.unwrap(),
            next_query_id(&mut agents[3].1).await,
        ));
    }

    for _ in 0..1_100 {
        let answers = agents[0].0.query(query_to_n4(60)).await.unwrap();
        let query_id = next_query_id(&mut agents[3].1).await;
        agents[3].0.answer(query_id, "quick").await.unwrap();
        assert_eq!(collect_answers(answers).await, ["n4 quick"]);
    }

    for (answers, query_id) in open {
        agents[3].0.answer(query_id, "late").await.unwrap();
        assert_eq!(collect_answers(answers).await, ["n4 late"]);
    }
}
