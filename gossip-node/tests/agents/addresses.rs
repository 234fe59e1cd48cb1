//! Tests the forms in which addresses can be configured, joining through address translation (simulated by a proxy),
//! and the causes that a failed join reports.

use std::collections::HashMap;
use std::io::Write as _;
use std::net::SocketAddr;
use std::sync::Arc;

use gossip_node::{Agent, Builder, CommandError, Config, Error};
use hearsay_testing::until_async;
use tempfile::NamedTempFile;
use tokio::net::UdpSocket;

use crate::{config, next_non_member_line};

/// Starts a UDP proxy like Docker's, which forwards each client's datagrams from a separate port. New clients are
/// assigned to the targets in turn. Returns the proxy's address.
async fn start_proxy(targets: Vec<SocketAddr>) -> String {
    let bind = async || Arc::new(UdpSocket::bind("127.0.0.1:0").await.unwrap());
    let front = bind().await;
    let address = front.local_addr().unwrap().to_string();

    tokio::spawn(async move {
        let mut flows = HashMap::new();
        let mut buffer = [0; 1500];
        while let Ok((len, client)) = front.recv_from(&mut buffer).await {
            let new_socket = bind().await;
            let target = targets[flows.len() % targets.len()];
            let (back, target) = flows.entry(client).or_insert_with(|| {
                let front = front.clone();
                let back = new_socket.clone();
                tokio::spawn(async move {
                    while let Ok(len) = back.recv(&mut buffer).await {
                        front.send_to(&buffer[..len], client).await.unwrap();
                    }
                });
                (new_socket, target)
            });
            back.send_to(&buffer[..len], *target).await.unwrap();
        }
    });

    address
}

/// Returns a free port at the address `127.0.25.host`, which no other test uses.
fn free_address(host: u8) -> SocketAddr {
    std::net::UdpSocket::bind(SocketAddr::from(([127, 0, 25, host], 0)))
        .unwrap()
        .local_addr()
        .unwrap()
}

/// Creates a key file with one key, whose id is 1 and whose secret repeats the hexadecimal `byte`.
fn key_file(byte: &str) -> NamedTempFile {
    let mut file = NamedTempFile::new().unwrap();
    writeln!(file, "1 {}", byte.repeat(32)).unwrap();
    file
}

/// Returns an agent's configuration with an optional key file and further settings.
fn config_with(name: &str, keys: Option<&NamedTempFile>, settings: &[(&'static str, &str)]) -> Config {
    let mut config = config(name, &[]);
    config.keyring = keys.map(|file| file.path().to_owned());
    settings.iter().for_each(|(key, text)| config.set(key, text).unwrap());
    config
}

async fn start_agent(config: Config) -> Agent {
    Builder::from(config).start().await.unwrap().0
}

/// Checks that the agents list exactly each other, and that an event of the maximum length gets from each agent to all.
async fn assert_healthy(agents: &[&Agent]) {
    let size = agents.len();
    for agent in agents {
        let counts = async || {
            agent
                .with(|driver| (driver.node().live_members(), driver.node().members().count()))
                .await
                .unwrap()
        };
        until_async("all are members", async || counts().await == (size as u32, size)).await;
        agent.check_joined().await.unwrap();
    }

    for origin in agents {
        // The error for an oversized event reveals the maximum length.
        let refused = origin.event("longest", vec![b'x'; 2_000]).await;
        let Err(Error::Refused(CommandError::PayloadTooLong { max, .. })) = refused else {
            panic!("{refused:?}")
        };

        let readers: Vec<_> = agents.iter().map(|agent| agent.events(None)).collect();
        origin.event("longest", vec![b'x'; max]).await.unwrap();
        for mut events in readers {
            while !next_non_member_line(&mut events).await.contains("longest") {}
        }
    }
}

#[tokio::test]
async fn agents_behind_port_mappings_join_and_return_after_a_restart() {
    for keys in [None, Some(&key_file("5a"))] {
        let mapped_config = async |name, inner: SocketAddr| {
            config_with(
                name,
                keys,
                &[
                    ("bind", &inner.to_string()),
                    ("advertise", &start_proxy(vec![inner]).await),
                ],
            )
        };
        let first_config = mapped_config("n1", free_address(1)).await;
        let one = start_agent(first_config.clone()).await;
        let two = start_agent(
            mapped_config("n2", free_address(2))
                .await
                .join(one.address().to_string()),
        )
        .await;
        let three = start_agent(config_with("n3", keys, &[]).join(two.address().to_string())).await;

        assert_healthy(&[&one, &two, &three]).await;
        one.leave().await.unwrap();
        assert_healthy(&[&start_agent(first_config).await, &two, &three]).await;
    }
}

#[tokio::test]
async fn a_virtual_seed_becomes_no_member_even_if_it_leads_to_the_agent_itself() {
    for keys in [None, Some(&key_file("5a"))] {
        let one = start_agent(config_with("n1", keys, &[])).await;
        let inner = free_address(3);
        let load_balancer = start_proxy(vec![inner, one.address()]).await;
        let two = start_agent(config_with(
            "n2",
            keys,
            &[("bind", &inner.to_string()), ("join", &load_balancer)],
        ))
        .await;
        let three = start_agent(config_with("n3", keys, &[])).await;
        three
            .join_through([start_proxy(vec![one.address()]).await])
            .await
            .unwrap();

        assert_healthy(&[&one, &two, &three]).await;

        let inner = free_address(4);
        let alone = start_agent(config_with(
            "n4",
            keys,
            &[("bind", &inner.to_string()), ("join", &start_proxy(vec![inner]).await)],
        ))
        .await;
        until_async("it is its only seed", async || alone.check_joined().await.is_ok()).await;
    }
}

#[tokio::test]
async fn all_forms_of_an_address_join_without_envelopes() {
    let keys = key_file("5a");
    let seed = start_agent(config_with("seed", Some(&keys), &[])).await;
    let has_ipv6 = std::net::UdpSocket::bind("[::]:0").is_ok();
    let wildcards = [":0", "0.0.0.0:0", if has_ipv6 { "[::]:0" } else { ":0" }];
    let derived = ["lo:0", "127.0.0.0/8:0", "localhost:0"]
        .into_iter()
        .chain(wildcards)
        .map(|bind| (bind, None));

    for (bind, advertise) in derived.chain(wildcards.map(|bind| (bind, Some("127.0.25.5")))) {
        let mut config = config_with(
            "n1",
            Some(&keys),
            &[("bind", bind), ("join", &seed.address().to_string())],
        );
        config.advertise = advertise.map(str::to_owned);
        let agent = start_agent(config).await;

        assert_eq!(
            agent.address().ip().to_string(),
            advertise.unwrap_or("127.0.0.1"),
            "{bind}"
        );
        until_async(bind, async || agent.check_joined().await.is_ok()).await;
        assert_eq!(agent.counters().await.unwrap()["envelopes_sent"], 0, "{bind}");
    }
}

#[tokio::test]
async fn a_failure_to_join_names_its_cause() {
    let keys = key_file("5a");
    let other_keys = key_file("6b");
    let hidden = free_address(6).to_string();
    let keys = Some(&keys);
    let seed = start_agent(config_with("seed", keys, &[])).await;
    let _hidden = start_agent(config_with(
        "hidden",
        keys,
        &[("bind", &hidden), ("advertise", "127.0.25.7:9")],
    ))
    .await;

    let mut rotated_keys = key_file("7c");
    writeln!(rotated_keys, "2 {}", "8d".repeat(32)).unwrap();
    let mut stale_keys = NamedTempFile::new().unwrap();
    writeln!(stale_keys, "2 {}", "8d".repeat(32)).unwrap();
    let ahead = start_agent(config_with("ahead", Some(&rotated_keys), &[])).await;

    let address = &seed.address().to_string()[..];
    let mut checks = tokio::task::JoinSet::new();
    for (config, seed, cause) in [
        (config_with("n", None, &[]), address, "has other keys"),
        (config_with("n", Some(&other_keys), &[]), address, "has other keys"),
        (
            config_with("n", Some(&stale_keys), &[]),
            &ahead.address().to_string(),
            "has other keys",
        ),
        (
            config_with("n", keys, &[("network", "blue")]),
            address,
            "is in another network",
        ),
        (
            config_with("n", keys, &[("advertise", "127.0.25.8:9")]),
            address,
            "at its advertised address 127.0.25.8:9",
        ),
        (
            config_with("n", keys, &[]),
            &hidden,
            "advertises 127.0.25.7:9, which does not respond",
        ),
        (
            config_with("n", keys, &[("advertise", "127.0.25.7:9")]),
            &hidden,
            "advertises the same address",
        ),
        (config_with("n", keys, &[]), "::1", "another address family"),
        (config_with("n", keys, &[]), "127.255.255.255", "cannot send from"),
        (config_with("n", keys, &[]), "h1:74000", "a seed is HOST or HOST:PORT"),
        (
            config_with("n", keys, &[]),
            "udp://h1:7400",
            "a seed is HOST or HOST:PORT",
        ),
        (config_with("n", keys, &[]), "7946", "a seed is HOST or HOST:PORT"),
        (config_with("n", keys, &[]), "no such host", "cannot resolve"),
    ] {
        let agent = start_agent(config).await;
        let seeds = [seed.to_owned()];
        checks.spawn(async move {
            agent.check_joined().await.unwrap();
            let explained = agent.join_through(&seeds).await;
            for error in [explained.unwrap_err(), agent.check_joined().await.unwrap_err()] {
                assert!(error.to_string().contains(cause), "{cause}: {error}");
            }
        });
    }

    checks.join_all().await;
    assert_eq!(seed.members().await.unwrap().len(), 1);
}
