//! Tests parts of the library's public API: events and answers as streams, serialisation with serde, the options of
//! events, and custom transports.

use std::io;
use std::net::SocketAddr;
use std::task::{Context, Poll};

use futures_util::StreamExt as _;
use gossip_node::{
    Agent, Change, CommandError, Error, Event, EventKind, EventOptions, Member, MemoryNetwork, MemoryTransport,
    Priority, Query, Transport,
};
use hearsay_testing::until_async;
use tokio::time::{Instant, sleep, timeout};

use crate::{S, address, alive_count, builder, start_cluster};

#[tokio::test(start_paused = true)]
async fn the_protocol_follows_a_paused_clock_through_a_partition_and_loss() {
    let network = MemoryNetwork::new();
    let [n1, _n2, n3] = start_cluster(&network, |builder| builder).await;
    let mut events = n1.events(None);
    let partitioned_at = Instant::now();

    network.partition([n3.address()]);
    let event = events.next().await.unwrap();
    assert!(
        matches!(event.what, EventKind::Member { change: Change::Dead, .. }) && event.who == "n3",
        "{event}"
    );
    assert!(
        (S(3)..S(30)).contains(&partitioned_at.elapsed()),
        "{:?}",
        partitioned_at.elapsed()
    );

    sleep(S(600)).await;
    network.heal();
    network.set_loss(0.1);
    until_async("n3 is back", async || {
        alive_count(&n1).await == 3 && alive_count(&n3).await == 3
    })
    .await;

    assert_eq!(network.bind(address(3)).unwrap_err().kind(), io::ErrorKind::AddrInUse);
    n3.stop().await.unwrap();
    network.bind(address(3)).unwrap();
}

#[tokio::test(start_paused = true)]
async fn events_and_answers_are_streams_that_end() {
    let [n1, n2] = start_cluster(&MemoryNetwork::new(), |builder| builder).await;
    let mut queries = n2
        .events(None)
        .filter(|event| std::future::ready(event.what.kind() == "query"));
    let kinds = tokio::spawn(n2.events(None).map(|event| event.what.kind()).collect::<Vec<_>>());

    assert!(
        timeout(S(1), queries.next()).await.is_err(),
        "a cancelled wait loses nothing"
    );
    n1.event("deploy", "v2").await.unwrap();
    sleep(S(1)).await;

    let answers = n1.query(Query::new("load")).await.unwrap();
    n2.answer(queries.next().await.unwrap().id, "0.4").await.unwrap();
    assert_eq!(answers.map(|answer| answer.who).collect::<Vec<_>>().await, ["n2"]);

    n2.stop().await.unwrap();
    assert_eq!(kinds.await.unwrap(), ["event", "query"]);
}

#[tokio::test(start_paused = true)]
async fn members_and_events_pass_through_serde() {
    let [n1, _n2] = start_cluster(&MemoryNetwork::new(), |builder| builder.tag("rack", "7")).await;
    let members = n1.members().await.unwrap();
    let json = serde_json::to_string(&members).unwrap();
    assert!(
        json.starts_with(r#"[{"name":"n1","address":"10.0.0.1:7400","state":"alive","tags":{"rack":"7"},"rtt":null}"#)
    );
    assert_eq!(serde_json::from_str::<Vec<Member>>(&json).unwrap(), members);

    n1.event("deploy", [0, 255]).await.unwrap();
    let events: Vec<Event> = n1.events(Some(0)).take(2).collect().await;
    let json = serde_json::to_string(&events).unwrap();
    assert!(
        json.ends_with(r#""what":{"event":{"name":"deploy","payload":[0,255]}}}]"#),
        "{json}"
    );
    assert_eq!(serde_json::from_str::<Vec<Event>>(&json).unwrap(), events);
}

#[test]
fn events_and_answers_that_were_serialised_without_a_sender_are_read() {
    let event: Event =
        serde_json::from_str(r#"{"id":7,"at":9,"who":"n1","what":{"message":{"payload":[1]}}}"#).unwrap();
    assert_eq!((event.id, event.sender, event.stamp.time), (7, None, 0));

    let answer: gossip_node::Answer = serde_json::from_str(r#"{"who":"n1","payload":[1]}"#).unwrap();
    assert_eq!((&*answer.who, answer.sender.address.port()), ("n1", 0));
}

#[tokio::test(start_paused = true)]
async fn an_urgent_event_overtakes_waiting_ones_and_a_lifetime_ends() {
    let network = MemoryNetwork::new();
    let [n1, _n2] = start_cluster(&network, |builder| builder).await;
    n1.event_with(
        "brief",
        "",
        EventOptions { lifetime: Some(S(2)), ..EventOptions::default() },
    )
    .await
    .unwrap();
    n1.event("lasting", "").await.unwrap();
    sleep(S(5)).await;

    let (_n3, events) = builder(&network, 3).start().await.unwrap();
    let event_name = async |event: Event| {
        if let EventKind::Event { name, .. } = event.what {
            Some(name)
        } else {
            None
        }
    };
    let names = events
        .take_until(sleep(S(5)))
        .filter_map(event_name)
        .collect::<Vec<_>>()
        .await;
    assert_eq!(names, ["lasting"]);

    // An event cannot live longer than the cluster's `event_lifetime` of 60 s.
    let error = n1
        .event_with(
            "long",
            "",
            EventOptions { lifetime: Some(S(61)), ..EventOptions::default() },
        )
        .await;
    assert!(matches!(error, Err(Error::Refused(CommandError::Lifetime { .. }))));

    network.partition([n1.address()]);
    // Start events until the window of unconfirmed events is full.
    while timeout(S(1), n1.event("filler", "")).await.is_ok() {}

    let urgent = EventOptions { priority: Priority::Urgent, lifetime: None };
    let began = Instant::now();
    tokio::select! {
        biased;
        _ = n1.event("waits", "") => panic!("the window is full"),
        result = n1.event_with("drain", "", urgent) => assert!(result.is_ok()),
    }
    assert_eq!(began.elapsed(), S(0));
}

/// A transport whose receiving fails until the given time.
struct FailingTransport {
    inner: MemoryTransport,
    fails_until: Instant,
}

impl Transport for FailingTransport {
    fn address(&self) -> SocketAddr {
        self.inner.address()
    }

    fn send(&mut self, to: SocketAddr, datagram: &[u8]) -> io::Result<()> {
        self.inner.send(to, datagram)
    }

    fn poll_receive(&mut self, context: &mut Context<'_>, buffer: &mut [u8]) -> Poll<io::Result<(usize, SocketAddr)>> {
        if Instant::now() < self.fails_until {
            return Poll::Ready(Err(io::ErrorKind::NetworkDown.into()));
        }
        self.inner.poll_receive(context, buffer)
    }
}

#[tokio::test(start_paused = true)]
async fn an_agent_outlasts_the_errors_of_its_transport() {
    let network = MemoryNetwork::new();
    let [n1] = start_cluster(&network, |builder| builder).await;
    let transport = FailingTransport {
        inner: network.bind(address(2)).unwrap(),
        fails_until: Instant::now() + S(20),
    };
    let (n2, _) = Agent::builder()
        .transport(transport)
        .open(true)
        .join(n1.address())
        .start()
        .await
        .unwrap();

    sleep(S(19)).await;
    assert_eq!(alive_count(&n2).await, 1);
    until_async("it joins", async || alive_count(&n2).await == 2).await;

    let error = builder(&network, 3).bind(address(3)).start().await.unwrap_err();
    assert!(matches!(error, Error::Config { key: "bind", .. }), "{error}");
}

#[tokio::test(start_paused = true)]
async fn one_tag_changes_without_the_others() {
    let [n1, n2] = start_cluster(&MemoryNetwork::seeded(1), |builder| builder).await;
    for (key, value) in [("role", "web"), ("zone", "a"), ("role", "db"), ("old", "yes")] {
        n1.set_tag(key, value).await.unwrap();
    }
    n1.remove_tag("old").await.unwrap();
    n1.wait_until_seen(S(5)).await.unwrap();

    let expected = [("role".into(), "db".into()), ("zone".into(), "a".into())];
    assert_eq!(n2.newest_member("n1").unwrap().tags, expected.into());
}
