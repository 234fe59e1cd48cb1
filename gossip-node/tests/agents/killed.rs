//! Tests the idle connections that show when a member's process is killed.

use std::io::{BufRead as _, BufReader};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use gossip_node::{Agent, Builder, Config, State};
use hearsay_testing::until_async;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::sleep;

use crate::{config, loopback};

/// The variable that gives the member in a child process its seed.
const SEED_VARIABLE: &str = "HEARSAY_TEST_VICTIM_SEED";

/// Returns a configuration under which probes need more than four seconds to find a death.
fn lan_config(name: &str, seeds: &[&Agent]) -> Config {
    let mut config = config(name, seeds);
    config.set("protocol", "lan").unwrap();
    config
}

async fn start(config: Config) -> Agent {
    Builder::from(config).start().await.unwrap().0
}

async fn counter(agent: &Agent, name: &str) -> u64 {
    agent.counters().await.unwrap()[name]
}

async fn until_counted(agent: &Agent, name: &str, count: u64) {
    until_async(name, async || counter(agent, name).await >= count).await;
}

async fn state_of(agent: &Agent, name: &str) -> State {
    let members = agent.members().await.unwrap();
    members.iter().find(|member| member.name == name).unwrap().state
}

/// A process that is killed when the test ends.
struct Process(Child);

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// The test runs itself in a second process, which is the victim. That one has a child which outlives it, and which
/// would keep inherited sockets open.
#[cfg(unix)]
#[tokio::test]
async fn a_killed_process_is_known_at_once_although_its_child_lives_on() {
    if let Ok(seed) = std::env::var(SEED_VARIABLE) {
        let mut config = lan_config("victim", &[]);
        config.join = vec![seed];
        let victim = start(config).await;
        until_counted(&victim, "watchers_admitted", 1).await;

        // Both processes end when the test closes their input.
        let mut child = Command::new("cat").spawn().unwrap();
        println!("\nready");
        tokio::task::spawn_blocking(move || child.wait())
            .await
            .unwrap()
            .unwrap();
        return;
    }

    let watcher = start(lan_config("watcher", &[])).await;
    let mut command = Command::new(std::env::current_exe().unwrap());
    command.args(["--nocapture", "a_killed_process_is_known_at_once"]);
    command.env(SEED_VARIABLE, watcher.address().to_string());
    let mut victim = Process(command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap());
    let _input = victim.0.stdin.take();

    let mut lines = BufReader::new(victim.0.stdout.take().unwrap()).lines();
    let is_ready = tokio::task::spawn_blocking(move || lines.any(|line| line.unwrap() == "ready"));
    assert!(is_ready.await.unwrap());
    until_counted(&watcher, "watches_opened", 1).await;

    let killed_at = Instant::now();
    drop(victim);
    until_counted(&watcher, "kills_detected", 1).await;
    assert_eq!(state_of(&watcher, "victim").await, State::Dead);
    assert!(killed_at.elapsed() < Duration::from_secs(3));
}

#[tokio::test]
async fn an_orderly_restart_is_no_death_and_is_watched_again() {
    let watcher = start(lan_config("watcher", &[])).await;
    let mut config = lan_config("other", &[&watcher]);
    let other = start(config.clone()).await;
    until_counted(&watcher, "watches_opened", 1).await;

    config.bind = Some(other.address().to_string());
    other.stop().await.unwrap();
    sleep(Duration::from_millis(600)).await;
    assert_eq!(state_of(&watcher, "other").await, State::Alive);

    // The second start follows the end of the first one at once, and must find the TCP port free.
    start(config.clone()).await.stop().await.unwrap();
    let other = start(config).await;
    until_counted(&other, "watchers_admitted", 1).await;
    assert_eq!(counter(&watcher, "watches_lost").await, 0);
}

#[tokio::test]
async fn an_agent_whose_tcp_port_is_taken_works_and_nobody_calls_that_port() {
    let other_program = TcpListener::bind(loopback::unused_address()).await.unwrap();
    let watcher = start(lan_config("watcher", &[])).await;
    let mut config = lan_config("other", &[&watcher]);
    config.bind = Some(other_program.local_addr().unwrap().to_string());
    let other = start(config).await;

    until_counted(&other, "watches_opened", 1).await;
    let call = tokio::time::timeout(Duration::from_millis(500), other_program.accept()).await;
    assert!(call.is_err());
    assert_eq!(state_of(&watcher, "other").await, State::Alive);
}

#[tokio::test]
async fn strangers_get_a_goodbye_and_cannot_keep_a_member_out() {
    let watched = start(lan_config("watched", &[])).await;
    let mut stranger = TcpStream::connect(watched.address()).await.unwrap();
    stranger.write_all(b"W\x01guessing").await.unwrap();
    let mut response = Vec::new();
    stranger.read_to_end(&mut response).await.unwrap();
    assert_eq!(response, b"G");

    let mut stalled = Vec::new();
    for _ in 0..140 {
        stalled.push(TcpStream::connect(watched.address()).await.unwrap());
    }
    let watcher = start(lan_config("watcher", &[&watched])).await;
    until_counted(&watcher, "watches_opened", 1).await;

    assert_eq!(counter(&watcher, "watches_failed").await, 0);
    assert_eq!(counter(&watched, "watchers_refused").await, 1);
    assert!(counter(&watched, "connections_displaced").await >= 12);
}
