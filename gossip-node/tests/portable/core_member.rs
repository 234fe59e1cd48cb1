//! Tests an agent together with a member that is built on `gossip-core` alone.
//!
//! The agent is n1, and the other member is "sensor" at `address(2)`.

use std::future::poll_fn;
use std::net::SocketAddr;

use futures_util::StreamExt as _;
use gossip_core::raw::Request;
use gossip_core::{Event, HELLO_QUESTION, Node, frame};
use gossip_node::{Agent, Error, EventKind, MemoryNetwork, MemoryTransport, Query, ShardService, Transport as _};
use tokio::time::{Instant, sleep, timeout};

use crate::{S, address, builder};

/// The moment at which the sensor sends an event `awake`.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Greeting {
    Never,
    BeforeItHasJoined,
    WhenItHasJoined,
}

/// Runs a member that answers each query with its name, and each event with an event `heard`.
async fn run_sensor(network: MemoryNetwork, greeting: Greeting) {
    let mut socket = network.bind(address(2)).unwrap();
    let started = Instant::now();
    let now = || gossip_core::Instant::from(started.elapsed());

    let builder = Node::builder(address(2)).name("sensor").tag("room", "attic");
    let mut node = builder.start(now(), fill_random).unwrap();
    node.join(now(), [address(1)]).unwrap();
    if greeting == Greeting::BeforeItHasJoined {
        node.broadcast(now(), "awake", b"").unwrap();
    }

    loop {
        while let Some(event) = node.poll_event() {
            match event {
                Event::Joined { .. } if greeting == Greeting::WhenItHasJoined => {
                    node.broadcast(now(), "awake", b"").unwrap();
                }
                Event::UserEvent { payload, .. } => {
                    let (name, payload) = frame::decode_event(&payload).unwrap();
                    let reply = [name.as_bytes(), b" ", payload].concat();
                    node.broadcast(now(), "heard", &reply).unwrap();
                }
                Event::Query { id, payload, .. } => {
                    let query = frame::decode_query(&payload).unwrap();
                    assert!(query.asks("sensor"));
                    node.respond(now(), id, query.name.as_bytes()).unwrap();
                }
                _ => {}
            }
        }
        exchange_datagrams(&mut node, &mut socket, now).await;
    }
}

fn fill_random(bytes: &mut [u8]) -> Result<(), !> {
    bytes.copy_from_slice(b"fixed for a test");
    Ok(())
}

/// Sends the node's datagrams, and gives it the next datagram or timeout.
async fn exchange_datagrams(
    node: &mut Node<SocketAddr>,
    socket: &mut MemoryTransport,
    now: impl Fn() -> gossip_core::Instant,
) {
    let mut buffer = [0; 2048];
    while let Some(transmit) = node.poll_transmit(now(), &mut buffer) {
        socket.send(transmit.to, &buffer[..transmit.len]).unwrap();
    }

    let wait = node.poll_timeout().unwrap().since(now());
    let receive = poll_fn(|context| socket.poll_receive(context, &mut buffer));
    if let Ok(Ok((len, from))) = timeout(wait, receive).await {
        node.handle_datagram(now(), from, &buffer[..len]);
    }
    node.handle_timeout(now());
}

async fn start_agent_and_sensor(network: &MemoryNetwork) -> Agent {
    let (agent, _) = builder(network, 1).start().await.unwrap();
    tokio::spawn(run_sensor(network.clone(), Greeting::Never));
    sleep(S(2)).await;
    agent
}

#[tokio::test(start_paused = true)]
async fn they_exchange_names_tags_events_and_queries() {
    let agent = start_agent_and_sensor(&MemoryNetwork::seeded(1)).await;
    assert_eq!(agent.newest_member("sensor").unwrap().tags["room"], "attic");

    agent.event("deploy", "v2").await.unwrap();
    let entry = agent.events(None).next().await.unwrap();
    let expected = EventKind::Event {
        name: "heard".to_owned(),
        payload: "deploy v2".into(),
    };
    assert_eq!((&*entry.who, entry.what), ("sensor", expected));

    let mut replies = agent.query(Query::new("load")).await.unwrap();
    let reply = replies.next().await.unwrap();
    assert_eq!((reply.sender.address, reply.payload), (address(2), "load".into()));
    assert_eq!(agent.ask("sensor", "ping", "", S(1)).await.unwrap(), "ping");
}

#[tokio::test(start_paused = true)]
async fn an_agent_does_not_wait_for_what_only_agents_can_do() {
    let network = MemoryNetwork::seeded(1);
    let agent = start_agent_and_sensor(&network).await;

    agent.wait_until_synced(S(10)).await.unwrap();
    agent.set_state("key", "value").await.unwrap();
    assert_eq!(agent.wait_until_seen(S(1)).await.unwrap(), 0);

    let long = agent.ask("sensor", "ping", [0; 5_000], S(1)).await;
    assert!(matches!(long, Err(Error::NotDelivered { .. })), "{long:?}");

    // A newcomer whose seed is the sensor still gets the state of the agent behind it.
    let newcomer = Agent::builder().transport(network.bind(address(3)).unwrap());
    let (newcomer, _) = newcomer.join(address(2)).start().await.unwrap();
    newcomer.wait_until_synced(S(10)).await.unwrap();
    assert_eq!(newcomer.get_state("n1", "key").await.unwrap().unwrap(), "value");
}

#[tokio::test(start_paused = true)]
async fn a_core_member_hands_its_events_over_before_it_leaves() {
    let network = MemoryNetwork::seeded(1);
    let (agent, events) = builder(&network, 1).start().await.unwrap();
    let mut socket = network.bind(address(2)).unwrap();
    let started = Instant::now();
    let now = || gossip_core::Instant::from(started.elapsed());

    let mut node = Node::builder(address(2)).start(now(), fill_random).unwrap();
    node.join(now(), [agent.address()]).unwrap();
    while started.elapsed() < S(2) {
        exchange_datagrams(&mut node, &mut socket, now).await;
    }

    network.set_loss(0.2);
    for _ in 0..200 {
        node.broadcast(now(), "reading", &[7; 500]).unwrap();
    }
    node.leave(now()).unwrap();
    while node.poll_timeout().is_some() {
        exchange_datagrams(&mut node, &mut socket, now).await;
    }

    let received = events
        .take_until(sleep(S(1)))
        .filter(|entry| std::future::ready(entry.what.kind() == "event"));
    assert_eq!(received.count().await, 200);
}

/// Runs a member that responds to a hello as an older agent does. The capabilities of release 0.1.3 are 0b011, and
/// those of 0.1.4 are 0b111.
async fn run_old_agent(network: MemoryNetwork, capabilities: u8) {
    let mut socket = network.bind(address(2)).unwrap();
    let started = Instant::now();
    let now = || gossip_core::Instant::from(started.elapsed());

    let builder = Node::builder(address(2)).name("old");
    let mut node = builder.start(now(), fill_random).unwrap();
    node.request(now(), Request::ServeCalls).unwrap();
    node.join(now(), [address(1)]).unwrap();

    loop {
        while let Some(event) = node.poll_event() {
            if let Event::ServiceMessage { from, payload, .. } = event
                && let Some([1, call_id @ ..]) = payload.strip_suffix(HELLO_QUESTION)
            {
                let payload = [&[0], call_id, &[capabilities]].concat().into();
                node.request(now(), Request::SendService { to: from, payload }).unwrap();
            }
        }
        exchange_datagrams(&mut node, &mut socket, now).await;
    }
}

#[tokio::test(start_paused = true)]
async fn work_with_an_agent_that_is_too_old_is_refused_with_its_name() {
    let network = MemoryNetwork::seeded(1);
    let (agent, _) = builder(&network, 1).start().await.unwrap();
    tokio::spawn(run_old_agent(network.clone(), 0b011));
    sleep(S(2)).await;

    for error in [
        agent.wait_until_synced(S(10)).await.unwrap_err(),
        agent.wait_until_seen(S(1)).await.unwrap_err(),
    ] {
        assert_eq!(
            error.to_string(),
            "old runs an older release: upgrade it to 0.1.4 or later"
        );
    }

    let error = agent.call::<()>("old", "ping", &()).await.unwrap_err();
    assert!(matches!(error, gossip_node::CallError::NotRun(_)) && error.to_string().ends_with("upgrade it"));
}

#[tokio::test(start_paused = true)]
async fn the_first_event_of_a_member_has_its_name() {
    for greeting in [Greeting::BeforeItHasJoined, Greeting::WhenItHasJoined] {
        for agent_count in [1_u8, 4, 13] {
            let network = MemoryNetwork::seeded(agent_count.into());
            let mut agents = Vec::new();
            for number in std::iter::once(1).chain(3..).take(agent_count.into()) {
                agents.push(builder(&network, number).start().await.unwrap().0);
            }
            sleep(S(5)).await;

            let readers: Vec<_> = agents.iter().map(|agent| agent.events(None)).collect();
            let sensor = tokio::spawn(run_sensor(network.clone(), greeting));

            // One entry is about the new member, and the other is its event.
            for mut reader in readers {
                let entries = [reader.next().await.unwrap(), reader.next().await.unwrap()];
                let senders = entries.map(|entry| entry.who);
                assert_eq!(senders, ["sensor"; 2], "{greeting:?}, {agent_count} agents");
            }
            sensor.abort();
        }
    }
}

struct Echo;

impl ShardService for Echo {
    type State = ();
    type Request = u8;
    type Response = u8;

    async fn start(&self, _key: &str) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        Ok(())
    }

    async fn handle(&self, _key: &str, (): &mut (), byte: u8) -> Result<u8, Box<dyn std::error::Error + Send + Sync>> {
        Ok(byte)
    }

    fn merge(&self, (): &mut (), (): ()) {}
}

#[tokio::test(start_paused = true)]
async fn neither_the_sensor_nor_an_agent_of_the_last_release_owns_shards() {
    for is_sensor in [true, false] {
        let network = MemoryNetwork::seeded(1);
        let (agent, _) = builder(&network, 1).start().await.unwrap();
        let shards = agent.serve_shards("echo", Echo).unwrap();
        shards.call("0", &0).await.unwrap();
        if is_sensor {
            tokio::spawn(run_sensor(network.clone(), Greeting::Never));
        } else {
            tokio::spawn(run_old_agent(network.clone(), 0b111));
        }
        sleep(S(2)).await;

        for byte in 0..10 {
            assert_eq!(shards.call(&byte.to_string(), &byte).await.unwrap(), byte);
        }
        assert_eq!((agent.members_now().len(), shards.local_key_count()), (2, 10));

        // The leave fails unless it learns that the other member takes no part.
        agent.leave().await.unwrap();
    }
}
