//! Tests the repair of lost storage with the built-in stack `zookeeper` and real servers. The service is called `q`.
//! `checks/services/zookeeper-daily.py` has the other cases.

use std::io::{self, Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use hearsay_testing::{need, require, until};

use super::{Demo, ServiceCluster, free_ports, until_checked};

/// Version 3 of the stack, which release 0.1.4 had built in.
const STACK_3: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/samples/zookeeper-stack-3.tar.gz");

const HOSTS: [&str; 3] = ["h1", "h2", "h3"];

/// The codes of two requests in ZooKeeper's protocol.
const CREATE: i32 = 1;
const EXISTS: i32 = 3;

/// Returns bytes with their length before them, which is the form of a string and of a whole message.
fn sized(bytes: &[u8]) -> Vec<u8> {
    [&u32::try_from(bytes.len()).unwrap().to_be_bytes(), bytes].concat()
}

/// Opens a session, sends a request about the node `/kept`, and returns whether it has succeeded. `rest` follows the
/// node's path.
fn request(port: u16, code: i32, rest: &[u8]) -> io::Result<bool> {
    let mut stream = TcpStream::connect(("127.0.0.1", port))?;
    stream.set_read_timeout(Some(Duration::from_secs(30)))?;
    let mut exchange = |message: &[u8]| {
        stream.write_all(&sized(message))?;
        let mut length = [0; 4];
        stream.read_exact(&mut length)?;
        let mut response = vec![0; u32::from_be_bytes(length) as usize];
        stream.read_exact(&mut response).map(|()| response)
    };

    // The protocol's version and the last transaction seen, the timeout, and an empty session with its password.
    exchange(&[&[0; 12][..], &30_000_i32.to_be_bytes(), &[0; 8], &sized(&[0; 16])].concat())?;
    let response = exchange(&[&1_i32.to_be_bytes()[..], &code.to_be_bytes(), &sized(b"/kept"), rest].concat())?;
    // The error follows the numbers of the request and of the transaction.
    Ok(response[12..16] == [0; 4])
}

fn run(cluster: &ServiceCluster, arguments: &[&str]) -> String {
    let arguments = [arguments, &["--ready", "3m"]].concat();
    cluster.run_operation(&arguments, 0, "").stdout
}

#[test]
fn the_data_outlives_the_storage_of_the_leader_and_of_a_majority() {
    if !require(&[need::ZOOKEEPER]) {
        return;
    }
    let cluster = ServiceCluster(Demo::up("3"));
    cluster.0.run_ok(&["stack", "add", STACK_3]);

    let port = free_ports(3);
    let settings = [
        format!("client_port={port}"),
        format!("quorum_port={}", free_ports(3)),
        format!("election_port={}", free_ports(3)),
        "heap=64m".to_owned(),
        // With these, a small server needs less processor time to start.
        "java_options=-XX:TieredStopAtLevel=1 -XX:+UseSerialGC".to_owned(),
    ];
    let mut add = vec!["add", "q", "--stack", "zookeeper=3", "--on", "all"];
    add.extend(settings.iter().flat_map(|setting| ["--set", setting]));
    run(&cluster, &add);

    // The node has no data, one rule that allows everybody everything, and no flags.
    let rule = [&31_i32.to_be_bytes()[..], &sized(b"world"), &sized(b"anyone")].concat();
    let node = [&sized(b"")[..], &1_i32.to_be_bytes(), &rule, &[0; 4]].concat();
    assert!(request(port, CREATE, &node).unwrap());
    let await_node = || {
        until("all servers have the node", || {
            (port..port + 3).all(|port| request(port, EXISTS, &[0]).is_ok_and(|found| found))
        });
    };
    await_node();

    for (is_stopped, count) in [(false, 1), (false, 2), (true, 1), (true, 2)] {
        let details = cluster.member_values("detail");
        let leader = (0..3).find(|&index| details[index] == "leader").unwrap();
        if is_stopped {
            run(&cluster, &["stop", "q"]);
            // So the first two cases have met version 3 of the stack, and the others meet the current one.
            run(&cluster, &["set", "q", "--stack", "zookeeper=4"]);
        }
        (leader..leader + count).for_each(|index| cluster.empty_storage(HOSTS[index % 3]));

        let output = run(&cluster, &["start", "q", "--force"]);
        let (_, last_pass) = output.split_once("--- start empty q server").unwrap();
        assert_eq!(last_pass.matches("starting with").count(), 1, "{output}");
        await_node();
        until_checked("a leader is reported", || {
            cluster.member_values("detail").to_string().matches("leader").count() == 1
        });
    }

    let refused = cluster.run_operation(&["set", "q", "heap=wrong"], 1, "set q FAILED");
    assert!(refused.stdout.contains("Invalid maximum heap size"), "{refused:?}");
    assert!(!refused.stdout.contains("starting with"), "{refused:?}");

    let client = cluster.0.run_ok(&["service", "client", "q"]);
    let servers = Vec::from_iter((port..port + 3).map(|port| format!("127.0.0.1:{port}")));
    assert_eq!(client, format!("ZOOKEEPER_CONNECT='{}'\n", servers.join(",")));
}
