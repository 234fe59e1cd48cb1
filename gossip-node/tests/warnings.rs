//! An agent that is alone says why, in its log.

use std::io::{self, Write};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use gossip_node::{Agent, Config};

/// A log in memory.
#[derive(Clone, Default)]
struct Log(Arc<Mutex<Vec<u8>>>);

impl Write for Log {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().unwrap().write(bytes)
    }
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[tokio::test]
async fn an_agent_that_is_alone_says_why() {
    let log = Log::default();
    let writer = log.clone();
    tracing_subscriber::fmt().with_ansi(false).with_writer(move || writer.clone()).init();
    let folder = tempfile::tempdir().unwrap();
    let keys = folder.path().join("keys");
    std::fs::write(&keys, format!("1 {}\n", "5a".repeat(32))).unwrap();
    std::fs::set_permissions(&keys, std::os::unix::fs::PermissionsExt::from_mode(0o600)).unwrap();

    let start = async |key, text: &str, seeds: &[&str]| {
        let mut config = seeds.iter().fold(Config::new("127.0.0.1:0"), |config, seed| config.join(*seed));
        config.set(key, text).unwrap();
        Agent::start(config).await.unwrap().0
    };
    let one = start("name", "n1", &["127.0.0.99", "no.such.host.invalid"]).await;
    let seed = one.address().to_string();
    let other_network = start("network", "blue", &[&seed]).await;
    let other_keys = start("keyring", keys.to_str().unwrap(), &[&seed]).await;
    let _hidden = start("advertise", "127.0.0.77:9", &[&seed]).await;
    let namesake = start("name", "n1", &[]).await;
    let expected = [
        "cannot resolve no.such.host.invalid: trying again in 1 s".to_owned(),
        "no answer from 127.0.0.99:7400: is an agent there, with the same network and keyring".to_owned(),
        format!("{seed} does not reach this agent at its advertised address 127.0.0.77:9"),
        format!("{} is in another network: give both the same --network", other_network.address()),
        format!("{} has other keys: both need the same --keyring", other_keys.address()),
        "are both called n1: give each its own --name".to_owned(),
    ];
    let mut text = String::new();
    for round in 0..100 {
        text = String::from_utf8(log.0.lock().unwrap().clone()).unwrap();
        if expected.iter().all(|line| text.contains(line)) {
            assert_eq!(text.matches("no answer from 127.0.0.99").count(), 1, "each once");
            return;
        }
        if round == 70 {
            // Only now, since a member ends the warnings about seeds.
            namesake.join(std::slice::from_ref(&seed)).await.unwrap();
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    panic!("{text}");
}
