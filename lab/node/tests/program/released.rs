//! Released snapshots, key files and flags still work, and no unreadable file is lost.
//!
//! The samples are files that earlier versions wrote, in folders named after their commits.

#[path = "../../../../checks/released/support.rs"]
mod samples;

use std::fs::{self, File};
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use gossip_core::Snapshot;
use gossip_core::raw::Setup;
use rustix::process::Signal;

use self::samples::{EARLY_LABS, assert_contains, run, unpack};
use crate::played::{Agent, InProcessMember};

const PROGRAM: &str = env!("CARGO_BIN_EXE_hearsay-node");

fn address(last: u8) -> SocketAddr {
    ([127, 83, 41, last], 17431).into()
}

/// Returns a command that runs in `folder` and writes to the file `log` there.
fn node_command(folder: &Path, arguments: &str) -> Command {
    let mut command = Command::new(PROGRAM);
    command
        .args(arguments.split(' '))
        .current_dir(folder)
        .env_remove("HEARSAY_LOG");
    command.stderr(File::create(folder.join("log")).unwrap());
    command
}

/// Runs a node until a new member at `peer` knows it, and stops it. Returns its log.
fn join_and_stop(command: &mut Command, peer: &Setup<'_, SocketAddr>, node: SocketAddr) -> String {
    let mut member = InProcessMember::new(peer);
    // `Agent` wraps the child process, and kills it when it is dropped.
    let mut agent = Agent(command.spawn().unwrap());
    member.run_until("the node joins", |peer| peer.member(&node).is_some());
    let joined = std::time::Instant::now();
    member.run_until("its metadata arrive", |_| joined.elapsed().as_millis() > 500);

    agent.signal(Signal::TERM);
    assert!(agent.0.wait().unwrap().success());
    fs::read_to_string(command.get_current_dir().unwrap().join("log")).unwrap()
}

#[test]
fn flags_are_still_offered() {
    // The empty lists say that no released command has been removed.
    samples::assert_documented_is_offered(PROGRAM, &[]);
}

#[test]
fn a_node_rejoins_from_a_released_snapshot_with_a_released_key_file() {
    // Each sample's snapshot was written at addresses with this third byte and this port.
    for (lab, (network, port)) in EARLY_LABS.into_iter().zip([(41, 17431), (41, 17431), (42, 28431)]) {
        let address = |last| SocketAddr::from(([127, 83, network, last], port));
        let copy = unpack(lab);
        let folder = copy.path().join("node");
        let bytes = fs::read(folder.join("snapshot")).unwrap();
        let snapshot = Snapshot::<SocketAddr>::parse(&bytes).unwrap();
        let mut members: Vec<_> = snapshot.members().collect();
        members.sort();
        assert_eq!((snapshot.local, members), (address(2), vec![address(1), address(3)]));
        assert!(snapshot.seeds().eq([address(1)]));

        let keyring = gossip_node::keyring_file::read(&folder.join("keys")).unwrap();
        let peer = Setup {
            keyring: Some(&keyring),
            life: 1,
            ..Setup::zeroed(address(3))
        };
        let arguments = format!("--bind {} --keyring keys --data .", address(2));
        let log = join_and_stop(&mut node_command(&folder, &arguments), &peer, address(2));
        assert_contains(&log, "restored from a snapshot members=2");
        assert!(!log.contains("no snapshot"), "{log}");
        assert_ne!(
            fs::read(folder.join("snapshot")).unwrap(),
            bytes,
            "the node saves a new one"
        );
    }
}

#[test]
fn each_unusable_snapshot_or_recording_is_set_aside() {
    let folder = tempfile::tempdir().unwrap();
    let other_address = fs::read(samples::root().join("5318529/lab/node/snapshot")).unwrap();
    // A recording begins with `hsinputs` and a snapshot with `hsnp`, each followed by its format version. The last two
    // contents are a truncated and a whole snapshot of a node at another address.
    let contents = [
        &b"hsinputs\x02\0 garbage"[..],
        b"hsnp\x09 of a later release",
        &other_address[..30],
        &other_address,
    ];
    let arguments = format!("--bind {} --join {} --data . --record inputs", address(11), address(12));

    for bytes in contents {
        for name in ["snapshot", "inputs"] {
            fs::write(folder.path().join(name), bytes).unwrap();
        }
        let log = join_and_stop(
            &mut node_command(folder.path(), &arguments),
            &Setup::zeroed(address(12)),
            address(11),
        );
        assert_contains(&log, "set aside as ./snapshot.unreadable-");
    }
    let log = join_and_stop(
        &mut node_command(folder.path(), &arguments),
        &Setup::zeroed(address(12)),
        address(11),
    );
    assert!(log.contains("restored") && !log.contains("set aside"), "{log}");

    for (number, bytes) in (1..).zip(contents) {
        for name in ["snapshot", "inputs"] {
            assert_eq!(
                fs::read(folder.path().join(format!("{name}.unreadable-{number}"))).unwrap(),
                bytes
            );
        }
    }
}

#[test]
fn a_snapshot_that_cannot_be_set_aside_stays() {
    let folder = tempfile::tempdir().unwrap();
    // With the suffix, the snapshot's path is longer than the 4,095 bytes that Linux allows.
    let mut data = folder.path().to_owned();
    while data.as_os_str().len() < 4_076 {
        data.push("data");
    }
    let snapshot = data.join("snapshot");
    fs::create_dir_all(&data).unwrap();
    fs::write(&snapshot, "garbage").unwrap();

    let arguments = format!(
        "--bind {} --join {} --data {}",
        address(21),
        address(22),
        data.display()
    );
    let log = join_and_stop(
        &mut node_command(folder.path(), &arguments),
        &Setup::zeroed(address(22)),
        address(21),
    );
    assert_contains(&log, "cannot be set aside");
    assert_eq!(fs::read(&snapshot).unwrap(), b"garbage");
}

#[test]
fn an_unreadable_key_file_stays_and_stops_the_node() {
    let copy = unpack("ac33f68");
    fs::write(copy.path().join("node/keys"), "garbage").unwrap();
    let arguments = format!("--bind {} --keyring node/keys", address(31));
    assert_contains(&run(PROGRAM, &copy, &arguments, 1), "node/keys");
    assert_eq!(fs::read(copy.path().join("node/keys")).unwrap(), b"garbage");
}

#[test]
fn a_node_that_does_not_start_leaves_a_recording_whole() {
    let copy = unpack("a4a1164/lab");
    let path = copy.path().join("node/plain.rec");
    let before = fs::read(&path).unwrap();
    let arguments = format!("--bind {} --record node/plain.rec --keyring missing", address(51));
    assert_contains(&run(PROGRAM, &copy, &arguments, 1), "missing");

    let in_use = File::open(&path).unwrap();
    in_use.lock().unwrap();
    assert_contains(&run(PROGRAM, &copy, &arguments, 1), "another node records");
    assert_eq!(fs::read(&path).unwrap(), before);
}
