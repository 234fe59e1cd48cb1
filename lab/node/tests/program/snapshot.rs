//! Tests that a killed agent returns to the cluster from its snapshot. The test itself acts as the other member.

use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::PermissionsExt as _;
use std::time::{Duration, Instant};

use gossip_core::raw::Setup;
use gossip_core::{MemberState, Node, Snapshot};
use rustix::process::Signal;

use crate::played::{Agent, InProcessMember};

/// Returns the state and the incarnation in which `node` knows the member `addr`.
fn member_state(node: &Node<SocketAddr>, addr: SocketAddr) -> Option<(MemberState, u32)> {
    node.member(&addr).map(|member| (member.state, member.incarnation))
}

#[test]
fn a_killed_agent_comes_back_from_its_snapshot_and_a_damaged_one_is_no_obstacle() {
    let ip = |last| Ipv4Addr::new(127, 79, (std::process::id() % 251) as u8, last);
    let [member_addr, agent_addr] = [1, 2].map(|last| SocketAddr::from((ip(last), 7400)));
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("snapshot");
    let knows_the_member = || {
        let bytes = std::fs::read(&file).unwrap_or_default();
        Snapshot::<SocketAddr>::parse(&bytes).is_ok_and(|snapshot| snapshot.members().eq([member_addr]))
    };

    let start = |seed| {
        Agent::start(agent_addr, seed, |command| {
            command.arg("--data").arg(dir.path());
        })
    };

    let mut member = InProcessMember::new(&Setup::zeroed(member_addr));
    let first = start(Some(member_addr));
    member.run_until("it joins and writes a snapshot", |node| {
        member_state(node, agent_addr) == Some((MemberState::Alive, 0)) && knows_the_member()
    });
    // Dropping an agent kills its process.
    drop(first);

    let mut second = start(None);
    // The incarnation of a restarted node begins at the next multiple of 256.
    member.run_until("it comes back", |node| {
        member_state(node, agent_addr) == Some((MemberState::Alive, 256))
    });

    // Give the agent time to see this member as well, before it is told to leave.
    let returned_at = Instant::now();
    member.run_until("it is answered", |_| returned_at.elapsed() > Duration::from_millis(500));

    std::fs::remove_file(&file).unwrap();
    second.signal(Signal::TERM);
    member.run_until("it says goodbye", |node| {
        member_state(node, agent_addr) == Some((MemberState::Left, 256))
    });
    let Agent(process) = &mut second;
    assert!(process.wait().unwrap().success());
    assert!(knows_the_member(), "written at the goodbye");
    assert_eq!(
        std::fs::metadata(&file).unwrap().permissions().mode() & 0o777,
        0o600,
        "only its user may read it"
    );

    let mut bytes = std::fs::read(&file).unwrap();
    bytes[20] ^= 1;
    std::fs::write(&file, bytes).unwrap();
    let _third = start(Some(member_addr));
    member.run_until("it starts without the snapshot", |node| {
        member_state(node, agent_addr)
            .is_some_and(|(state, incarnation)| state == MemberState::Alive && incarnation > 256)
    });
}
