//! Tests how an agent handles invalid configurations, unreachable seeds, a full queue of calls, invalid datagrams, and
//! reloads of its configuration.

use std::net::UdpSocket;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::time::{Duration, Instant};

use gossip_core::Fanout;
use gossip_core::protocol::FanoutLaw;
use gossip_node::{Agent, Builder, Config, Error, Tags};
use hearsay_testing::until_async;

use crate::{config, start_cluster};

#[tokio::test]
async fn a_wrong_configuration_is_refused_in_words() {
    let config_with = |key, text: &str| {
        let mut config = Config::new("127.0.0.1:0");
        config.set(key, text).unwrap();
        config
    };
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    let taken = socket.local_addr().unwrap();

    for (config, parts) in [
        (
            config_with("bind", "no such interface"),
            ["bind", "This machine has 127.0.0.1 (lo)"],
        ),
        (
            config_with("bind", "203.0.113.0/24"),
            ["bind", "no subnet with an address of this machine"],
        ),
        (
            config_with("advertise", "0.0.0.0"),
            ["advertise", "others cannot reach 0.0.0.0"],
        ),
        (config_with("advertise", "::1"), ["advertise", "::1 is IPv6"]),
        (
            config_with("bind", "192.0.2.1"),
            ["cannot listen at 192.0.2.1:7400", "this machine"],
        ),
        (
            config_with("bind", &taken.to_string()),
            ["cannot listen at", "Another agent"],
        ),
        (
            config_with("join", "::1,fe80::1"),
            ["join", "::1 is IPv6, and this agent is bound to 127.0.0.1"],
        ),
        (config_with("name", "a\nb"), ["name", "printable"]),
        (
            config_with("keyring", "/does/not/exist"),
            ["keyring", "/does/not/exist"],
        ),
        (config_with("keyring", "/dev/null"), ["keyring", "device"]),
        (config_with("data", "/dev/null/x"), ["data", "/dev/null/x"]),
    ] {
        let error = Builder::from(config).start().await.unwrap_err().to_string();
        assert!(parts.iter().all(|part| error.contains(part)), "{error}");
    }
}

#[tokio::test]
async fn a_seed_that_does_not_answer_delays_only_the_call_that_asks_for_it() {
    let start = Instant::now();
    let (agent, _) = Builder::from(config("n1", &[]).join("127.0.0.99").join("no.such.host.invalid"))
        .start()
        .await
        .unwrap();
    agent.event("alone", "").await.unwrap();
    assert!(start.elapsed() < Duration::from_secs(4));

    let error = agent.join_through(["127.0.0.98"]).await.unwrap_err();
    assert!(matches!(error, Error::NoAnswer), "{error}");

    let (other, _) = Builder::from(config("n2", &[])).start().await.unwrap();
    agent
        .join_through(["127.0.0.98".to_owned(), other.address().to_string()])
        .await
        .unwrap();
    assert_eq!(agent.members().await.unwrap().len(), 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn more_callers_than_may_wait_all_get_their_answer() {
    let (agent, _events) = Builder::from(config("n1", &[])).start().await.unwrap();
    // At most 64 calls can wait in the agent's queue.
    let calls: Vec<_> = (0..500)
        .map(|number| {
            let agent = agent.clone();
            tokio::spawn(async move { agent.event("call", format!("{number}")).await })
        })
        .collect();

    let mut ids = Vec::new();
    for call in calls {
        ids.push(call.await.unwrap().unwrap());
    }

    ids.sort_unstable();
    assert!(
        ids.windows(2).all(|pair| pair[0] + 1 == pair[1]),
        "each has a line of its own"
    );
}

#[tokio::test]
async fn hostile_datagrams_are_counted_and_the_agents_go_on() {
    let agents = start_cluster(2).await;

    // The first three datagrams count as foreign, that is, of another protocol. The fourth begins like one of Hearsay,
    // and counts as damaged.
    let stranger = UdpSocket::bind("127.0.0.1:0").unwrap();
    for bytes in [
        &b"random bytes"[..],
        &[0xff; 60_000],
        b"",
        b"h\x01\x00\x00\x00\x00\x00\x00",
    ] {
        stranger.send_to(bytes, agents[0].0.address()).unwrap();
    }
    // Start an event directly in the core, without the agent's framing. Its first byte claims a name of 200 bytes.
    agents[1]
        .0
        .with(|driver| driver.command(gossip_core::Command::raw_event(&[200, 1])))
        .await
        .unwrap()
        .unwrap();

    until_async("all are counted", async || {
        let counters = agents[0].0.counters().await.unwrap();
        (
            counters["datagrams_foreign"],
            counters["datagrams_damaged"],
            counters["frames_refused"],
        ) == (3, 1, 1)
    })
    .await;
    agents[0].0.event("still", "here").await.unwrap();
}

/// Writes a key file with these key ids, the primary key first. Each secret repeats its id.
fn write_keys(path: &Path, ids: &[u8]) {
    let lines: String = ids
        .iter()
        .map(|id| format!("{id} {}\n", format!("{id:02x}").repeat(32)))
        .collect();
    let mut file = std::fs::OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .open(path)
        .unwrap();
    std::io::Write::write_all(&mut file, lines.as_bytes()).unwrap();
}

#[tokio::test]
async fn a_reload_takes_what_has_changed_and_names_what_needs_a_restart() {
    let folder = tempfile::tempdir().unwrap();
    let keys = folder.path().join("keys");
    write_keys(&keys, &[1]);
    let encrypted_config = |name, seeds: &[&Agent]| {
        let mut config = config(name, seeds);
        config.keyring = Some(keys.clone());
        config
    };

    let (one, _) = Builder::from(encrypted_config("n1", &[])).start().await.unwrap();
    let (two, _) = Builder::from(encrypted_config("n2", &[&one])).start().await.unwrap();

    let wait_for_member = async |name: &str, tags: &Tags| {
        until_async("the other agent sees it", async || {
            one.members()
                .await
                .unwrap()
                .iter()
                .any(|member| member.name == name && member.tags == *tags)
        })
        .await;
    };
    let tags = |value: &str| Tags::from([("rack".to_owned(), value.to_owned())]);

    wait_for_member("n2", &Tags::new()).await;
    two.set_tags(tags("7")).await.unwrap();

    let mut new_config = encrypted_config("n3", &[&one]);
    new_config.bind = Some("127.0.0.1:1".to_owned());
    let reloaded = two.reload(new_config.clone()).await.unwrap();
    assert_eq!((reloaded.changed, reloaded.restart), (vec!["name"], vec!["bind"]));
    wait_for_member("n3", &tags("7")).await;

    new_config.tags = tags("8");
    new_config.protocol.fanout = Some(FanoutLaw(Fanout::Fixed(3)));
    assert_eq!(
        two.reload(new_config.clone()).await.unwrap().changed,
        ["tags", "protocol"]
    );
    wait_for_member("n3", &tags("8")).await;

    write_keys(&keys, &[2, 1]);
    assert_eq!(two.reload(new_config.clone()).await.unwrap().changed, ["keyring"]);
    // This counts the datagrams that n1 refuses because it does not have their key.
    let unknown_key_count = async || one.counters().await.unwrap()["datagrams_unknown_key"];
    until_async("the second key is in use", async || unknown_key_count().await > 0).await;

    one.reload(encrypted_config("n1", &[])).await.unwrap();
    let before = unknown_key_count().await;
    two.event("sealed", "with the second key").await.unwrap();
    let mut events = one.events(Some(0));
    while !crate::next_non_member_line(&mut events).await.contains("second key") {}
    assert_eq!(unknown_key_count().await, before);

    std::fs::write(&keys, "nonsense").unwrap();
    new_config.name = Some("n4".to_owned());
    let error = two.reload(new_config).await.unwrap_err().to_string();
    assert!(error.contains("keyring") && error.contains("keys:1"), "{error}");
    wait_for_member("n3", &tags("8")).await;
}

#[tokio::test]
async fn a_bare_port_and_a_key_in_place_of_a_file_are_named_as_such() {
    let secret = "AAECAwQFBgcICQoLDA0ODw==";
    for (key, text, remedy) in [
        ("advertise", "7946", "write :7946"),
        ("keyring", secret, "save it in a file"),
    ] {
        let mut wrong = config("n1", &[]);
        wrong.set(key, text).unwrap();
        let error = Builder::from(wrong).start().await.unwrap_err().to_string();
        assert!(error.contains(remedy) && !error.contains(secret), "{error}");
    }
}
