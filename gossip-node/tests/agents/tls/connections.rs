//! Tests the limits on TLS connections, stalled peers, and translated addresses.

use std::net::SocketAddr;
use std::time::Duration;

use gossip_node::{Config, EventKind, State};
use hearsay_testing::{TIMEOUT, until_async};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::proxy::Proxy;
use super::{TlsMember, start_tls_cluster, use_lan_timing};
use crate::certificates::Authority;
use crate::loopback::unused_address;
use crate::{config, next_non_member_line};

/// Returns an address at which nothing listens yet.
fn free_address() -> SocketAddr {
    std::net::TcpListener::bind(unused_address())
        .unwrap()
        .local_addr()
        .unwrap()
}

/// Counts the established TCP sockets of this machine whose own address is `address`. It leaves out the idle
/// connections of watchers, which alone have the kernel's keepalive.
fn accepted_connections(address: SocketAddr) -> usize {
    let SocketAddr::V4(address) = address else {
        unreachable!()
    };
    let local = format!(
        "{:08X}:{:04X}",
        u32::from_ne_bytes(address.ip().octets()),
        address.port()
    );
    let is_established_here = |line: &&str| {
        let fields: Vec<_> = line.split_whitespace().collect();
        let has_keepalive = fields[5].starts_with("02");
        fields[1] == local && fields[3] == "01" && !has_keepalive
    };
    std::fs::read_to_string("/proc/net/tcp")
        .unwrap()
        .lines()
        .filter(is_established_here)
        .count()
}

#[tokio::test]
async fn a_cluster_that_is_larger_than_the_pool_loses_no_message() {
    const SIZE: usize = 4;
    const ROUNDS: usize = 3;
    let mut members = start_tls_cluster(&Authority::new("ca"), SIZE, |config| {
        use_lan_timing(config);
        config.tls_connections = Some(2);
    })
    .await;

    // Messages are never repeated, so each of them must survive the evictions at both ends.
    for round in 0..ROUNDS {
        for sender in &members {
            for number in 1..=SIZE {
                sender
                    .agent
                    .send(&format!("n{number}"), round.to_string())
                    .await
                    .unwrap();
            }
        }

        for receiver in &mut members {
            let mut lines = Vec::new();
            for _ in 1..=SIZE {
                lines.push(next_non_member_line(&mut receiver.events).await);
            }
            lines.sort();
            let expected: Vec<_> = (1..=SIZE)
                .map(|number| format!("n{number}  message  {round}"))
                .collect();
            assert_eq!(lines, expected);
        }
    }

    for member in &members {
        assert!(member.counter("tls_connections_evicted").await >= ROUNDS as u64);
        until_async("the limit holds", async || {
            accepted_connections(member.agent.address()) <= 2
        })
        .await;
    }
}

#[tokio::test]
async fn a_silent_connection_delays_no_other_peer_and_is_replaced() {
    let authority = Authority::new("ca");
    // Long datagrams fill the buffers quickly, and with rare probes nobody is declared dead during the test.
    let adjust = |config: &mut Config| {
        config.protocol.datagram_max = Some(60_000);
        config.protocol.probe_interval = Some(Duration::from_secs(30));
    };
    let mut members = start_tls_cluster(&authority, 2, adjust).await;
    let [n1, n2] = &mut members[..] else { unreachable!() };

    // The others reach n3 only through a port mapping.
    let mut proxy = Proxy::bind().await;
    let bound = free_address();
    proxy.forward_to(vec![bound]);
    let mut mapped = config("n3", &[&n1.agent]);
    adjust(&mut mapped);
    mapped.bind = Some(bound.to_string());
    mapped.advertise = Some(proxy.address.to_string());
    let mut n3 = TlsMember::start(authority.new_member(), mapped).await;
    n1.wait_for_state("n3", State::Alive).await;
    n1.agent.send("n3", "before").await.unwrap();
    assert_eq!(next_non_member_line(&mut n3.events).await, "n1  message  before");

    // This fills the kernel's buffers, and then the queue.
    proxy.silence_connections();
    let one_datagram = gossip_node::SendOptions::default().relay(false);
    until_async("the queue for n3 overflows", async || {
        for _ in 0..20 {
            n1.agent.send_with("n3", [0; 50_000], one_datagram).await.unwrap();
            tokio::task::yield_now().await;
        }
        n1.counter("tls_datagrams_dropped").await > 0
    })
    .await;

    n1.agent.send("n2", "meanwhile").await.unwrap();
    assert_eq!(next_non_member_line(&mut n2.events).await, "n1  message  meanwhile");
    assert_eq!(
        n1.counter("tls_connections_broken").await,
        0,
        "the message has not waited for the timeout"
    );

    until_async("a new connection carries messages", async || {
        n1.agent.send_with("n3", "after", one_datagram).await.unwrap();
        let next = timeout(Duration::from_millis(100), n3.events.next()).await;
        next.is_ok_and(|event| matches!(event.unwrap().what, EventKind::Message { .. }))
    })
    .await;
    assert!(n1.counter("tls_connections_broken").await > 0);
}

#[tokio::test]
async fn callers_that_never_finish_a_handshake_keep_no_member_out() {
    let authority = Authority::new("ca");
    let n1 = TlsMember::start(authority.new_member(), config("n1", &[])).await;

    // Each caller begins a TLS record, and never sends the rest.
    let mut callers = Vec::new();
    for _ in 0..140 {
        let mut caller = TcpStream::connect(n1.agent.address()).await.unwrap();
        caller.write_all(b"\x16\x03\x01\x02\x00").await.unwrap();
        callers.push(caller);
    }

    let n2 = TlsMember::start(authority.new_member(), config("n2", &[])).await;
    n2.agent.join_through([n1.agent.address()]).await.unwrap();
    assert!(n1.counter("tls_connections_refused").await > 140 - 128);

    for caller in &mut callers {
        let read = timeout(TIMEOUT, caller.read(&mut [0]))
            .await
            .expect("the agent hangs up");
        assert!(matches!(read, Ok(0) | Err(_)), "{read:?}");
    }
    assert_eq!(n1.counter("tls_connections_refused").await, 140);
}

#[tokio::test]
async fn a_load_balancer_that_first_leads_to_the_agent_itself_is_a_seed() {
    let authority = Authority::new("ca");
    let n1 = TlsMember::start(authority.new_member(), config("n1", &[])).await;

    let mut balancer = Proxy::bind().await;
    let bound = free_address();
    balancer.forward_to(vec![bound, bound, n1.agent.address()]);
    let mut joining = config("n2", &[]).join(balancer.address.to_string());
    joining.bind = Some(bound.to_string());
    let n2 = TlsMember::start(authority.new_member(), joining).await;

    n2.wait_for_state("n1", State::Alive).await;
    n1.wait_for_state("n2", State::Alive).await;
    assert_eq!(n2.agent.members().await.unwrap().len(), 2, "the balancer is no member");
}
