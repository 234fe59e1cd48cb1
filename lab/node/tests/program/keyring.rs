//! Tests an agent whose key file changes while it runs. The test itself acts as the other member of the cluster.

use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use gossip_core::raw::{Command, Input, Setup};
use gossip_core::{Key, Keyring};
use rustix::process::Signal;

use crate::played::{Agent, InProcessMember};

fn key(id: u8) -> Key {
    Key::new(id, [id; 32])
}

/// Writes a key file with the keys of these ids, which only its owner may read.
fn write_key_file(path: &Path, ids: &[u8]) {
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

#[test]
fn an_agent_seals_and_reads_its_keys_again_when_it_is_told_to() {
    // The process id keeps simultaneous runs of this test apart.
    let ip = |last| Ipv4Addr::new(127, 80, (std::process::id() % 251) as u8, last);
    let [member_addr, agent_addr] = [1, 2].map(|last| SocketAddr::from((ip(last), 7400)));
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("keys");
    write_key_file(&file, &[1]);
    let both_keys = Keyring::new(&[key(1), key(2)]).unwrap();

    // `life` numbers the starts of a node, so that no two of them encrypt with the same nonces.
    let mut member = InProcessMember::new(&Setup {
        life: 1,
        keyring: Some(&both_keys),
        ..Setup::zeroed(member_addr)
    });
    let agent = Agent::start(agent_addr, Some(member_addr), |command| {
        command.arg("--keyring").arg(&file);
    });
    member.run_until("they join", |node| node.live_members() == 2);
    assert_eq!(member.node.counters().datagrams_plain, 0);

    write_key_file(&file, &[2, 1]);
    agent.signal(Signal::HUP);
    let only_second = Keyring::new(&[key(2)]).unwrap();
    let now = member.now();
    member
        .node
        .handle(now, Input::Command(Command::SetKeyring { keyring: Some(only_second) }))
        .unwrap();
    let accepted = member.node.counters().datagrams_accepted;
    member.run_until("they use the second key", |node| {
        node.counters().datagrams_accepted > accepted + 5
    });

    std::fs::write(&file, "nonsense").unwrap();
    agent.signal(Signal::HUP);
    let accepted = member.node.counters().datagrams_accepted;
    member.run_until("it goes on with the keys that it has", |node| {
        node.counters().datagrams_accepted > accepted + 5 && node.live_members() == 2
    });
}
