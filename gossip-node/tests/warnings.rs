//! Tests that an agent explains configuration and network problems in its log. The agents are real, and run on loopback
//! addresses.

#[cfg(all(feature = "tls", target_os = "linux"))]
mod certificates;
mod loopback;

use std::io::{self, Write};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use gossip_node::{Agent, Builder, Config, DatagramDirection, Hook};
use hearsay_testing::{until_async, within_async};
use tracing::subscriber::DefaultGuard;

use crate::loopback::unused_address;

/// A buffer in memory that receives the output of `tracing`.
#[derive(Clone, Default)]
struct CapturedLog(Arc<Mutex<Vec<u8>>>);

impl Write for CapturedLog {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().unwrap().write(bytes)
    }
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl CapturedLog {
    /// Collects the log of this thread, which runs all tasks of a test, until the returned guard is dropped.
    fn start() -> (Self, DefaultGuard) {
        let log = Self::default();
        let writer = log.clone();
        let subscriber = tracing_subscriber::fmt()
            .with_ansi(false)
            .with_writer(move || writer.clone())
            .finish();
        (log, tracing::subscriber::set_default(subscriber))
    }

    fn text(&self) -> String {
        String::from_utf8(self.0.lock().unwrap().clone()).unwrap()
    }

    /// Waits until the log contains `part`, and panics if that takes too long.
    async fn wait_for(&self, part: &str) {
        within_async(
            Duration::from_secs(40),
            part,
            async || self.text(),
            |text| text.contains(part),
        )
        .await;
    }
}

/// Returns the configuration of an agent called `name` that joins `seeds`, with the protocol preset `local`.
fn agent_config(name: &str, bind: &str, seeds: &[&Agent]) -> Config {
    let mut config = seeds.iter().fold(Config::new(bind), |config, seed| {
        config.join(seed.address().to_string())
    });
    config.name = Some(name.to_owned());
    config.set("protocol", "local").unwrap();
    config
}

/// Waits until `agent` lists a member called `name`.
async fn wait_for_member(agent: &Agent, name: &str) {
    until_async(name, async || {
        agent.members().await.unwrap().iter().any(|member| member.name == name)
    })
    .await;
}

#[tokio::test]
async fn an_event_of_a_member_with_longer_datagrams_is_delivered_and_names_the_setting() {
    let (log, _guard) = CapturedLog::start();
    let mut config = agent_config("n1", &unused_address(), &[]);
    config.protocol.datagram_max = Some(1400);
    let (n1, _) = Builder::from(config).start().await.unwrap();
    let (n2, mut events) = Builder::from(agent_config("n2", &unused_address(), &[&n1]))
        .start()
        .await
        .unwrap();
    wait_for_member(&n2, "n1").await;

    n1.event("long", [7; 1200]).await.unwrap();
    log.wait_for("n1 has a greater datagram_max than this agent").await;

    // The loop ends only when n2 has received the event.
    while events.next().await.unwrap().what.kind() != "event" {}
}

#[tokio::test]
async fn an_event_without_a_name_is_reported_with_its_origin() {
    let (log, _guard) = CapturedLog::start();
    let start = async |config| Builder::from(config).start().await.unwrap().0;
    let n1 = start(agent_config("n1", &unused_address(), &[])).await;
    let n2 = start(agent_config("n2", &unused_address(), &[&n1])).await;
    wait_for_member(&n2, "n1").await;

    let unnamed = gossip_core::raw::Command::StartEvent {
        payload: "hello".into(),
        options: gossip_core::EventOptions::default(),
    };
    n1.with(|driver| driver.command(unnamed)).await.unwrap().unwrap();
    log.wait_for("events or queries of n1 have no name").await;
}

/// A hook that drops all datagrams of the kind `Relay`, so that its agent cannot relay for other members.
struct NoRelayHook;

impl Hook for NoRelayHook {
    fn intercept(
        &mut self,
        _: gossip_node::gossip_core::Instant,
        _: DatagramDirection,
        _: SocketAddr,
        bytes: &[u8],
    ) -> bool {
        // Byte 8 is the datagram's kind, and 132 is `Relay`. The bit 64 only asks for short responses.
        bytes.get(8).is_some_and(|kind| kind & !64 == 132)
    }
}

/// A hook that drops all datagrams from and to one address.
struct BlockPeerHook(SocketAddr);

impl Hook for BlockPeerHook {
    fn intercept(&mut self, _: gossip_core::Instant, _: DatagramDirection, peer: SocketAddr, _: &[u8]) -> bool {
        peer == self.0
    }
}

#[tokio::test]
async fn an_origin_names_a_live_member_that_its_events_do_not_reach() {
    let (log, _guard) = CapturedLog::start();

    // An origin waits for a member's confirmations about as long as it takes to detect a failure, so a short suspicion
    // makes the warning come sooner.
    let mut impatient = agent_config("n1", &unused_address(), &[]);
    impatient.protocol.suspicion_min = Some(Duration::from_secs(1));

    // n3 cannot talk to n1 directly, and n2 does not relay between them.
    let (n1, _) = Builder::from(impatient).start().await.unwrap();
    let (n2, _) = Builder::from(agent_config("n2", &unused_address(), &[&n1]))
        .hook(NoRelayHook)
        .start()
        .await
        .unwrap();
    let (_n3, _) = Builder::from(agent_config("n3", &unused_address(), &[&n2]))
        .hook(BlockPeerHook(n1.address()))
        .start()
        .await
        .unwrap();
    wait_for_member(&n1, "n3").await;

    for _ in 0..500 {
        n1.event("e", "").await.unwrap();
    }
    log.wait_for("n3 confirms no events").await;

    n1.leave().await.unwrap();
    log.wait_for("leaving, although n3 did not confirm").await;
}

#[tokio::test]
async fn another_name_at_the_address_of_a_dead_member_gets_a_warning() {
    let (log, _guard) = CapturedLog::start();
    let (a1, _) = Builder::from(agent_config("a1", &unused_address(), &[]))
        .start()
        .await
        .unwrap();
    let (a2, _) = Builder::from(agent_config("a2", &unused_address(), &[&a1]))
        .start()
        .await
        .unwrap();
    wait_for_member(&a1, "a2").await;

    let address = a2.address().to_string();
    a2.stop().await.unwrap();
    until_async("a2 is dead", async || {
        let members = a1.members().await.unwrap();
        members.iter().any(|member| member.state == gossip_node::State::Dead)
    })
    .await;
    let _b1 = Builder::from(agent_config("b1", &address, &[])).start().await.unwrap();

    log.wait_for(&format!(
        "b1 has joined at {address}, the address of a2: if it is of another cluster"
    ))
    .await;
}

#[tokio::test]
async fn an_agent_that_is_alone_says_why() {
    let (log, _guard) = CapturedLog::start();
    let folder = tempfile::tempdir().unwrap();
    let keys = folder.path().join("keys");
    std::fs::write(&keys, format!("1 {}\n", "5a".repeat(32))).unwrap();
    std::fs::set_permissions(&keys, std::os::unix::fs::PermissionsExt::from_mode(0o600)).unwrap();

    // Starts an agent with one setting changed.
    let start = async |key, text: &str, seeds: &[&str]| {
        let mut config = seeds
            .iter()
            .fold(Config::new(unused_address()), |config, seed| config.join(*seed));
        config.set(key, text).unwrap();
        Builder::from(config).start().await.unwrap().0
    };

    // The first agent has only seeds that do not work. Each further agent is misconfigured in another way.
    let one = start("name", "n1", &["127.0.0.99", "no.such.host.invalid"]).await;
    let seed = one.address().to_string();
    let other_network = start("network", "blue", &[&seed]).await;
    let other_keys = start("keyring", keys.to_str().unwrap(), &[&seed]).await;
    let _hidden = start("advertise", "127.0.0.77:9", &[&seed]).await;
    let same_name = start("name", "n1", &[]).await;

    let began = tokio::time::Instant::now();
    let expected = [
        "cannot resolve no.such.host.invalid: trying again in 1 s".to_owned(),
        "no answer from 127.0.0.99:7400: is an agent there, with the same network and keyring".to_owned(),
        format!("{seed} does not reach this agent at its advertised address 127.0.0.77:9"),
        format!(
            "{} is in another network: give both the same --network",
            other_network.address()
        ),
        format!("{} has other keys: both need the same --keyring", other_keys.address()),
    ];
    for line in expected {
        log.wait_for(&line).await;
    }

    // The agent with the duplicate name joins only now, because the warnings about seeds stop once an agent has another
    // member. After 7 s the silent seed has been tried several times, so the last assertion shows that its warning is
    // not repeated.
    tokio::time::sleep_until(began + Duration::from_secs(7)).await;
    same_name.join_through([seed]).await.unwrap();
    log.wait_for("are both called n1: give each its own --name").await;

    assert_eq!(log.text().matches("no answer from 127.0.0.99").count(), 1, "each once");
}

#[cfg(all(feature = "tls", target_os = "linux"))]
#[tokio::test]
async fn half_written_tls_files_and_foreign_callers_are_named_and_the_old_files_stay_in_use() {
    use crate::certificates::Authority;

    let (log, _guard) = CapturedLog::start();
    let start = async |config| Builder::from(config).start().await.unwrap().0;
    let ours = Authority::new("ours");
    let files = ours.new_member();
    let n1 = start(files.added_to(agent_config("n1", &unused_address(), &[]))).await;

    let path = files.path("agent.pem");
    let whole = std::fs::read(&path).unwrap();
    std::fs::write(&path, &whole[..whole.len() / 2]).unwrap();
    log.wait_for(&format!("tls_certificate: {}: ", path.display())).await;
    log.wait_for("the agent keeps its present certificate and authorities")
        .await;

    let n2_files = ours.new_member();
    let n2 = start(n2_files.added_to(agent_config("n2", &unused_address(), &[&n1]))).await;
    wait_for_member(&n2, "n1").await;

    let theirs = Authority::new("theirs");
    let foreign_files = theirs.new_member();
    foreign_files.trust(&[&ours, &theirs]);
    let foreign = start(foreign_files.added_to(agent_config("foreign", &unused_address(), &[&n1]))).await;
    log.wait_for("from a caller, since its certificate is not from a trusted authority")
        .await;
    log.wait_for(&format!("(the caller is at {})", foreign.address().ip()))
        .await;
    log.wait_for(&format!("no TLS connection to {}, since it finds that", n1.address()))
        .await;

    files.issue(&ours, |_| {});
    log.wait_for("the changed TLS certificate or authorities are in use")
        .await;
    let counters = n1.counters().await.unwrap();
    assert_eq!((counters["tls_renewals"], counters["tls_renewals_refused"]), (1, 1));
}
