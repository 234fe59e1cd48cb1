//! Tests of gossip over TLS. This file has the helpers, and tests that all features of an agent work over it.

mod connections;
mod credentials;
mod proxy;

use std::net::UdpSocket;
use std::time::Duration;

use gossip_node::gossip_core::{Key, Keyring};
use gossip_node::{Agent, Builder, Config, Error, EventKind, Events, State};
use hearsay_testing::{TIMEOUT, until_async, until_seen_async};
use tokio::time::timeout;

use crate::certificates::{Authority, TlsFiles};
use crate::{config, next_line, next_non_member_line};

/// A running agent, with what it was started from.
struct TlsMember {
    agent: Agent,
    events: Events,
    config: Config,
    files: TlsFiles,
}

impl TlsMember {
    async fn start(files: TlsFiles, config: Config) -> Self {
        let config = files.added_to(config);
        let (agent, events) = Builder::from(config.clone()).start().await.unwrap();
        Self { agent, events, config, files }
    }

    async fn counter(&self, name: &str) -> u64 {
        self.agent.counters().await.unwrap()[name]
    }

    async fn wait_for_state(&self, name: &str, state: State) {
        let members = async || self.agent.members().await.unwrap();
        let what = format!("{name} is {state:?}");
        until_seen_async(&what, members, |members| {
            members
                .iter()
                .any(|member| member.name == name && member.state == state)
        })
        .await;
    }
}

/// Starts agents named n1, n2 and so on, and waits until they know each other. `adjust` changes each configuration.
async fn start_tls_cluster(authority: &Authority, size: usize, adjust: impl Fn(&mut Config)) -> Vec<TlsMember> {
    let mut members: Vec<TlsMember> = Vec::new();
    for number in 1..=size {
        let seeds = Vec::from_iter(members.first().map(|first| &first.agent));
        let mut config = config(&format!("n{number}"), &seeds);
        adjust(&mut config);
        members.push(TlsMember::start(authority.new_member(), config).await);
    }

    for member in &members {
        for number in 1..=size {
            member.wait_for_state(&format!("n{number}"), State::Alive).await;
        }
    }
    members
}

/// Gives an agent the usual timing, under which a busy machine does not make members look dead.
fn use_lan_timing(config: &mut Config) {
    config.set("protocol", "lan").unwrap();
}

#[tokio::test]
async fn events_state_long_tags_and_large_responses_pass_without_udp() {
    let mut members = start_tls_cluster(&Authority::new("ca"), 3, use_lan_timing).await;
    let [n1, n2, n3] = &mut members[..] else { unreachable!() };

    // These sockets would get any datagram that an agent sent by UDP. An agent with UDP would hold their ports.
    let udp_sockets = [&n1, &n2, &n3].map(|member| UdpSocket::bind(member.agent.address()).unwrap());

    n1.agent.event("deploy", "v2").await.unwrap();
    assert_eq!(next_non_member_line(&mut n3.events).await, "n1  event  deploy v2");

    let value = vec![7; 60_000];
    let tags = gossip_node::Tags::from([("long".to_owned(), "t".repeat(400))]);
    n2.agent.set_state("large", &value).await.unwrap();
    n2.agent.set_tags(tags.clone()).await.unwrap();
    until_async("state and tags arrive", async || {
        let state = n3.agent.get_state("n2", "large").await.unwrap();
        state.is_some_and(|state| state == value) && n3.agent.members().await.unwrap()[1].tags == tags
    })
    .await;
    n3.agent.wait_until_synced(TIMEOUT).await.unwrap();

    let response: Vec<u8> = (0..300_000_u32).map(|index| (index % 251) as u8).collect();
    let respond = async {
        while let Some(event) = next_line(&mut n2.events).await {
            if matches!(event.what, EventKind::Query { .. }) {
                return n2.agent.answer(event.id, &response).await.unwrap();
            }
        }
    };
    let (received, ()) = tokio::join!(n1.agent.ask("n2", "dump", "", TIMEOUT), respond);
    assert!(received.unwrap() == response);

    for socket in udp_sockets {
        socket.set_nonblocking(true).unwrap();
        assert_eq!(
            socket.recv(&mut [0]).unwrap_err().kind(),
            std::io::ErrorKind::WouldBlock
        );
    }
}

#[cfg(feature = "long-messages")]
#[tokio::test]
async fn long_messages_use_the_same_listener() {
    let members = start_tls_cluster(&Authority::new("ca"), 2, |config| {
        use_lan_timing(config);
        config.long_messages = config.name.as_deref() == Some("n1");
    })
    .await;
    let [n1, n2] = &members[..] else { unreachable!() };

    for (sender, len) in [(n2, 1 << 20), (n2, 0), (n1, 70_000)] {
        let accepted_before = n1.counter("tls_connections_accepted").await;
        let payload = vec![9; len];
        let transfer = async { tokio::join!(sender.agent.send_long("n1", payload.clone()), n1.agent.receive_long()) };

        let (sent, received) = timeout(TIMEOUT, transfer).await.unwrap();
        sent.unwrap();
        let received = received.unwrap();
        assert!(received.payload == payload && received.address == sender.agent.address());
        assert!(n1.counter("tls_connections_accepted").await > accepted_before);
    }

    let error = n1.agent.send_long("n2", "unwanted").await.unwrap_err();
    assert!(
        matches!(&error, Error::NotDelivered { reason, .. } if reason.contains("set long_messages")),
        "{error}"
    );
}

#[tokio::test]
async fn a_member_leaves_returns_at_its_port_and_is_found_dead_after_a_stop() {
    let mut members = start_tls_cluster(&Authority::new("ca"), 2, |_| {}).await;
    let TlsMember { agent, mut config, files, .. } = members.pop().unwrap();
    let n1 = &members[0];
    config.bind = Some(agent.address().to_string());

    agent.leave().await.unwrap();
    n1.wait_for_state("n2", State::Left).await;

    let returned = TlsMember::start(files, config).await;
    n1.wait_for_state("n2", State::Alive).await;

    // The port is free as soon as `stop` has returned.
    let address = returned.agent.address();
    returned.agent.stop().await.unwrap();
    drop(std::net::TcpListener::bind(address).unwrap());
    n1.wait_for_state("n2", State::Dead).await;
    assert!(n1.counter("tls_connections_failed").await > 0);
    assert!(n1.counter("tls_datagrams_dropped").await > 0);
}

#[tokio::test]
async fn a_keyring_still_tells_clusters_apart_also_on_a_thread_of_its_own() {
    let authority = Authority::new("ca");
    let files = authority.new_member();
    let start = async |name, secret| {
        let keys = Keyring::new(&[Key::new(1, [secret; 32])]).unwrap();
        let builder = Builder::from(config(name, &[])).keys(keys).own_thread(true);
        let builder = builder.tls(
            files.path("agent.pem"),
            files.path("agent.key"),
            files.path("authorities.pem"),
        );
        builder.start().await.unwrap().0
    };
    let n1 = start("n1", 1).await;
    let n2 = start("n2", 1).await;
    let stranger = start("stranger", 2).await;

    n2.join_through([n1.address()]).await.unwrap();
    let error = stranger.join_through([n1.address()]).await.unwrap_err();
    assert!(error.to_string().contains("has other keys"), "{error}");

    timeout(Duration::from_secs(10), n2.leave()).await.unwrap().unwrap();
    until_async("n2 has left", async || {
        let members = n1.members().await.unwrap();
        members
            .iter()
            .map(|member| member.state)
            .eq([State::Alive, State::Left])
    })
    .await;
}

#[tokio::test]
async fn idle_connections_share_the_port_with_tls() {
    for member in &start_tls_cluster(&Authority::new("ca"), 2, use_lan_timing).await {
        until_async("a watch", async || member.counter("watches_opened").await == 1).await;
        assert_eq!(member.counter("tls_connections_refused").await, 0);
    }
}
