//! Tests the shell scripts of the built-in Kafka stack without Kafka. The scripts run against stubs of Kafka's tools,
//! and against mock nodes whose responses follow the specification of Kafka's protocol.
//!
//! The script `check` reports a member's health, `safe` says whether it may be stopped, and `leader` whether it leads.

mod minimum;
mod voters;

use std::collections::HashMap;
use std::fs;
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::PathBuf;
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::thread;

use tempfile::TempDir;

const STACK_PATH: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/stacks/kafka");
/// The ID of the Kafka cluster.
const CLUSTER_ID: &str = "0123456789abcdef01234A";
const HOST: &str = "127.0.0.1";

/// The time on the leader's clock, in milliseconds. It needs more than 32 bits.
const NOW: i64 = 1_798_650_000_123;
/// The end offset of the leader's log. It needs more than 32 bits too.
const LOG_END: i64 = 5_000_000_000;

/// The Metadata request for the brokers alone.
///
/// Like all messages in these tests, it is hexadecimal with spaces between the fields, and lacks the size prefix.
const BROKERS_REQUEST: &str = "0003 0002 00000001 000768656172736179 00000000";
/// The Metadata request for all topics with their partitions.
const PARTITIONS_REQUEST: &str = "0003 0002 00000001 000768656172736179 ffffffff";
/// The DescribeConfigs request for `min.insync.replicas` of the topic `a`.
const MINIMUM_REQUEST: &str = "0020 0001 00000001 000768656172736179 \
    00000001 02 000161 00000001 00136d696e2e696e73796e632e7265706c69636173 00";
/// The DescribeCluster request for the controllers.
const CONTROLLERS_REQUEST: &str = "003c 0001 00000001 000768656172736179 00 00 02 00";
/// The DescribeQuorum request for the metadata log.
const QUORUM_REQUEST: &str = "0037 0002 00000001 000768656172736179 00 \
    02 135f5f636c75737465725f6d65746164617461 02 00000000 00 00 00";

/// A script that creates a member's folders and the stubs. Each stub runs the text in `NAME.body`.
///
/// `config` has the member's present files, and `next` those that a change will give it. `root/applied-minimum` has the
/// value of `min.insync.replicas` for which the broker has last set the cluster's default.
///
/// A child process writes the stubs. If this process had one open for writing while another test forks, it could not be
/// executed.
const SETUP_SCRIPT: &str = r#"
mkdir -p config next root storage path package/kafka/bin
for program in path/{java,sleep,timeout} \
    package/kafka/bin/kafka-{server-start,storage,topics,configs,metadata-quorum,broker-api-versions}.sh; do
    printf '#!/bin/sh\n. "$0.body"\n' >"$program"
    chmod +x "$program"
    echo 'exit 99' >"$program.body"
done
echo : >path/sleep.body
echo 'PATH=${PATH#*:}; exec timeout "$@"' >path/timeout.body
printf '%s\n' node.id=4 min.insync.replicas=2 | tee config/server.properties >next/server.properties
echo 2 >root/applied-minimum
"#;

/// The queue of responses for each request. The last response of a queue is repeated.
type Responses = Mutex<HashMap<Vec<u8>, Vec<Vec<u8>>>>;

/// A mock of a Kafka node's port. It closes the connection after an unknown request, and otherwise leaves it open.
struct MockNode {
    port: u16,
    responses: Arc<Responses>,
}

impl MockNode {
    fn new() -> Self {
        let listener = TcpListener::bind((HOST, 0)).unwrap();
        let node = Self {
            port: listener.local_addr().unwrap().port(),
            responses: Arc::default(),
        };
        let responses = Arc::clone(&node.responses);

        thread::spawn(move || {
            for stream in listener.incoming() {
                let _ = stream.and_then(|stream| serve(stream, &responses));
            }
        });

        node
    }

    /// Sets the responses to `request`, in order. For an empty response, the node stays silent.
    fn respond(&self, request: &str, responses: &[&str]) {
        self.responses
            .lock()
            .unwrap()
            .insert(decode_hex(request), responses.iter().copied().map(decode_hex).collect());
    }
}

/// Answers one request, and then waits for the client to close the connection.
fn serve(mut stream: TcpStream, responses: &Responses) -> io::Result<()> {
    let mut size = [0; 4];
    stream.read_exact(&mut size)?;
    let mut request = vec![0; u32::from_be_bytes(size) as usize];
    stream.read_exact(&mut request)?;

    let response = match responses.lock().unwrap().get_mut(&request) {
        Some(queue) if queue.len() > 1 => queue.remove(0),
        Some(queue) => queue[0].clone(),
        None => return Ok(()),
    };

    if !response.is_empty() {
        stream.write_all(&u32::try_from(response.len()).unwrap().to_be_bytes())?;
        stream.write_all(&response)?;
    }
    stream.read_to_end(&mut Vec::new()).map(drop)
}

/// A broker or controller of the service: a temporary folder in which the scripts of its role run.
struct Member {
    folder: TempDir,
    role: &'static str,
}

impl Member {
    fn new(role: &'static str, port: u16, variables: &str) -> Self {
        let member = Self { folder: tempfile::tempdir().unwrap(), role };
        let status = Command::new("bash")
            .args(["-ec", SETUP_SCRIPT])
            .current_dir(member.path(""))
            .status()
            .unwrap();
        assert!(status.success());

        let common = format!("CLUSTER_ID={CLUSTER_ID}\nHEAP=1g\nADDRESS={HOST}\nPORT={port}\nENDPOINT={HOST}:{port}");
        member.write("config/env", &format!("{common}\n{variables}\n"));

        member.stub_tool("server-start", r#"tail -n 1 "$1""#);
        member.stub_tool(
            "storage",
            r#"data=$(sed -n 's/^log.dirs=//p' "$5"); mkdir "$data"; : >"$data/meta.properties""#,
        );
        member
    }

    fn broker(port: u16) -> Self {
        Self::new("broker", port, "ID=4\nBROKERS=several")
    }

    fn controller(port: u16, id: i32) -> Self {
        Self::controller_among([port; 3], id)
    }

    /// Returns the controller `id` of a quorum whose controllers 1 to 3 have these ports.
    fn controller_among(ports: [u16; 3], id: i32) -> Self {
        let [first, second, third] = ports;
        let controllers = format!("'1 {HOST} {first}' '2 {HOST} {second}' '3 {HOST} {third}'");
        Self::new(
            "controller",
            ports[id as usize - 1],
            &format!("ID={id}\nVOTERS=3\nCONTROLLERS=({controllers})"),
        )
    }

    fn path(&self, path: &str) -> PathBuf {
        self.folder.path().join(path)
    }

    fn write(&self, path: &str, content: &str) {
        fs::create_dir_all(self.path(path).parent().unwrap()).unwrap();
        fs::write(self.path(path), content).unwrap();
    }

    /// Sets the shell code that the stub of `kafka-NAME.sh` runs.
    fn stub_tool(&self, name: &str, body: &str) {
        self.write(&format!("package/kafka/bin/kafka-{name}.sh.body"), body);
    }

    /// Makes the stub of `kafka-NAME.sh` print `output` and exit with `code`.
    fn stub_tool_output(&self, name: &str, output: &str, code: i32) {
        self.stub_tool(name, &format!("printf %s '{output}'; exit {code}"));
    }

    /// Runs a script, and asserts that it exits with `code` and that its output ends with `end`. The output is stdout
    /// for code 0, and otherwise stderr.
    #[track_caller]
    fn expect(&self, script: &str, code: i32, end: &str) {
        self.expect_in("", script, code, end);
    }

    /// Works like `expect`, but runs the script as part of a service operation such as `set`.
    #[track_caller]
    fn expect_in(&self, operation: &str, script: &str, code: i32, end: &str) {
        let mut command = Command::new("bash");
        command.env("HEARSAY_OPERATION", operation).env("HEARSAY_USER", "");
        command.arg(format!("{STACK_PATH}/{}/{script}.sh", self.role));
        command.env(
            "PATH",
            format!("{}:{}", self.path("path").display(), std::env::var("PATH").unwrap()),
        );
        command
            .env("HEARSAY_STACK", STACK_PATH)
            .env("HEARSAY_SERVICE", "k")
            .env("HEARSAY_NEXT_CONFIG", self.path("next"));
        for folder in ["config", "root", "storage", "package"] {
            command.env(format!("HEARSAY_{}", folder.to_uppercase()), self.path(folder));
        }

        let output = command.output().unwrap();
        let text = String::from_utf8_lossy(if code == 0 { &output.stdout } else { &output.stderr });
        assert!(
            output.status.code() == Some(code) && text.trim_end().ends_with(end),
            "{code}, {end}: {output:?}"
        );
    }
}

/// Returns a port that refuses connections, and the sockets that reserve it. It is the local port of a client, so
/// nothing can listen there while those sockets are open.
fn closed_port() -> (u16, (TcpStream, TcpListener)) {
    let listener = TcpListener::bind((HOST, 0)).unwrap();
    let client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
    (client.local_addr().unwrap().port(), (client, listener))
}

/// Decodes a hexadecimal message.
fn decode_hex(message: &str) -> Vec<u8> {
    hex::decode(message.replace(' ', "")).unwrap()
}

/// Encodes a `STRING` of Kafka's protocol.
fn string(text: &str) -> String {
    format!("{:04x}{}", text.len(), hex::encode(text))
}

/// Encodes a `COMPACT_STRING` of Kafka's protocol.
fn compact_string(text: &str) -> String {
    format!("{:02x}{}", text.len() + 1, hex::encode(text))
}

fn array<T>(items: &[T], encode: impl Fn(&T) -> String) -> String {
    format!(
        "{:08x} {}",
        items.len(),
        items.iter().map(encode).collect::<Vec<_>>().join(" ")
    )
}

fn compact_array<T>(items: &[T], encode: impl Fn(&T) -> String) -> String {
    format!(
        "{:02x} {}",
        items.len() + 1,
        items.iter().map(encode).collect::<Vec<_>>().join(" ")
    )
}

/// A partition: the broker IDs of its leader, of its replicas, and of its in-sync replicas.
type Partition<'a> = (i32, &'a [i32], &'a [i32]);

/// Returns a Metadata v2 response with `brokers`, each an ID and a port, and with the topic `a`.
fn metadata_response(cluster: &str, brokers: &[(i32, u16)], partitions: &[Partition<'_>]) -> String {
    let ids = |ids: &[i32]| array(ids, |id| format!("{id:08x}"));
    let brokers = array(brokers, |(id, port)| {
        format!("{id:08x} {} {port:08x} ffff", string(HOST))
    });
    let partitions = array(partitions, |&(leader, replicas, in_sync)| {
        format!("0000 00000000 {leader:08x} {} {}", ids(replicas), ids(in_sync))
    });

    format!(
        "00000001 {brokers} {} 00000004 00000001 0000 000161 00 {partitions}",
        string(cluster)
    )
}

/// Returns a DescribeConfigs v1 response with `min.insync.replicas` of the topic `a`.
fn minimum_response(value: &str) -> String {
    let config = format!("{} {} 00 04 00 00000000", string("min.insync.replicas"), string(value));
    format!("00000001 00000000 00000001 0000 ffff 02 000161 00000001 {config}")
}

/// Returns a DescribeCluster v1 response, which lists only controller 2.
fn controllers_response(error: i16, cluster: &str, leader: i32, port: u16) -> String {
    let node = format!("00000002 {} {port:08x} 00 00", compact_string(HOST));
    format!(
        "00000001 00 00000000 {error:04x} 00 02 {} {leader:08x} 02 {node} 80000000 00",
        compact_string(cluster)
    )
}

/// Returns a DescribeQuorum v2 response from the leader, node 2. Each voter is an ID, the end of its log and the time
/// of its last fetch. Node 4 is an observer.
fn quorum_response(error: i16, voters: &[(i32, i64, i64)]) -> String {
    // Voters that are defined in the configuration files have no directory IDs.
    let voters: Vec<Replica> = voters.iter().map(|&(id, end, time)| (id, 0, end, time)).collect();
    quorum_with_directories(error, &voters, &[(4, 4, LOG_END, NOW)])
}

/// A member of the quorum: its ID, its directory ID, the end of its log, and the time of its last fetch.
type Replica = (i32, u128, i64, i64);

fn quorum_with_directories(error: i16, voters: &[Replica], observers: &[Replica]) -> String {
    let state = |&(id, directory, end, time): &Replica| {
        format!("{id:08x} {directory:032x} {end:016x} {time:016x} {time:016x} 00")
    };
    let voters = compact_array(voters, state);
    let observers = compact_array(observers, state);

    let partition = format!("00000000 {error:04x} 01 00000002 00000007 {LOG_END:016x} {voters} {observers} 00");
    let node = format!(
        "00000002 02 {} {} 23e9 00 00",
        compact_string("CONTROLLER"),
        compact_string(HOST)
    );
    format!(
        "00000001 00 0000 01 02 {} 02 {partition} 00 02 {node} 00",
        compact_string("__cluster_metadata")
    )
}

/// Returns the output of `kafka-topics.sh --describe` for a topic with one partition.
fn topic_description(name: &str, configs: &str, replicas: &str, in_sync: &str) -> String {
    format!(
        "Topic: {name}\tTopicId: {CLUSTER_ID}\tPartitionCount: 1\tReplicationFactor: 3\tConfigs: {configs}\n\
         \tTopic: {name}\tPartition: 0\tLeader: 4\tReplicas: {replicas}\tIsr: {in_sync}\tElr: \tLastKnownElr: \n"
    )
}

#[test]
fn new_members_keep_their_data_in_a_subfolder() {
    let node = MockNode::new();
    for member in [Member::broker(node.port), Member::controller(node.port, 1)] {
        member.write("storage/lost+found/#12", "");
        // The host's agent moves data that it must not use into a folder `set-aside-N`.
        member.write("storage/set-aside-1/meta.properties", "");
        member.expect("run", 1, "`hearsay service start k --force`");
        member.expect("init", 0, "");
        member.expect("run", 0, "/storage/kafka");
        // If this file existed, version 1 of the stack would start without the data.
        assert!(!member.path("storage/meta.properties").exists());
    }
}

#[test]
fn the_data_of_version_1_stays_where_it_is() {
    let broker = Member::broker(MockNode::new().port);
    broker.write("storage/meta.properties", "");
    fs::create_dir(broker.path("storage/lost+found")).unwrap();
    broker.expect("run", 0, "/storage");
    assert!(!broker.path("storage/kafka").exists());

    for folder in ["storage/lost+found", "storage/set-aside-1"] {
        broker.write(&format!("{folder}/file"), "");
        broker.expect("run", 1, "move it out of the storage");
        fs::remove_dir_all(broker.path(folder)).unwrap();
    }

    broker.write("storage/set-aside-1/partition.metadata", "");
    broker.expect("run", 0, "/storage");

    broker.write("storage/kafka/meta.properties", "");
    broker.expect("run", 1, "move one set away");
}

#[test]
fn a_healthy_broker_is_listed_at_its_port_in_its_cluster() {
    let node = MockNode::new();
    let other = MockNode::new();
    let broker = Member::broker(node.port);
    node.respond(
        BROKERS_REQUEST,
        &[&metadata_response(CLUSTER_ID, &[(5, other.port), (4, node.port)], &[])],
    );
    broker.expect("check", 0, "broker");
    node.respond(
        BROKERS_REQUEST,
        &[&metadata_response(CLUSTER_ID, &[(5, other.port)], &[])],
    );
    broker.expect("check", 1, "or fenced");
    node.respond(
        BROKERS_REQUEST,
        &[&metadata_response(CLUSTER_ID, &[(4, other.port), (44, node.port)], &[])],
    );
    broker.expect("check", 1, "or fenced");
    node.respond(BROKERS_REQUEST, &[&metadata_response("other", &[(4, node.port)], &[])]);
    broker.expect("check", 1, "another Kafka cluster");
}

#[test]
fn writes_that_fail_for_lack_of_other_brokers_are_only_a_detail() {
    let node = MockNode::new();
    let partitions: [Partition<'_>; 5] = [
        (4, &[4, 5], &[4]),
        (-1, &[4, 5], &[5]),
        (4, &[4, 5, 6], &[4, 6]),
        (4, &[4], &[4]),
        (-1, &[5], &[5]),
    ];
    let response = metadata_response(CLUSTER_ID, &[(4, node.port)], &partitions);
    node.respond(BROKERS_REQUEST, &[&response]);
    node.respond(PARTITIONS_REQUEST, &[&response]);
    node.respond(MINIMUM_REQUEST, &[&minimum_response("2")]);

    let detail =
        "broker; 1 of its partitions is offline; too few replicas are in sync for writes to 1 of its partitions";
    Member::broker(node.port).expect("check", 0, detail);
}

#[test]
fn silence_differs_from_a_closed_port() {
    let node = MockNode::new();
    node.respond(BROKERS_REQUEST, &[""]);
    node.respond(CONTROLLERS_REQUEST, &[""]);
    for member in [Member::broker(node.port), Member::controller(node.port, 1)] {
        member.write("path/timeout.body", r#"PATH=${PATH#*:}; shift; exec timeout 0.2 "$@""#);
        member.expect("check", 124, "in time");
    }

    let (port, _connection) = closed_port();
    Member::broker(port).expect("check", 1, &format!("cannot connect to {HOST}:{port}"));
}

#[test]
fn a_response_that_is_not_understood_is_left_to_the_tools() {
    let node = MockNode::new();
    let broker = Member::broker(node.port);
    let good = metadata_response(CLUSTER_ID, &[(4, node.port)], &[]);
    let longer = format!("{good} 00");
    for response in [&good[..good.len() - 3], longer.as_str()] {
        node.respond(BROKERS_REQUEST, &[response]);
        broker.expect("check", 1, "kafka-broker-api-versions.sh exited with code 99");
    }

    broker.stub_tool_output(
        "broker-api-versions",
        &format!("{HOST}:{} (id: 4 rack: null) -> (\n", node.port),
        0,
    );
    broker.expect("check", 0, "broker");

    let controller = Member::controller(node.port, 1);
    let header = "NodeId\tDirectoryId\tLogEndOffset\tLag\tLastFetchTimestamp\tLastCaughtUpTimestamp\tStatus\t\n";
    let rows = [(2, "Leader"), (1, "Follower"), (4, "Observer")];
    let rows = rows
        .map(|(id, status)| format!("{id}     \t{:A<22}\t9\t0\t{NOW}\t{NOW}\t{status}\t\n", ""))
        .concat();
    controller.stub_tool_output("metadata-quorum", &format!("WARN one\n{header}{rows}WARN two\n"), 0);
    controller.expect("check", 0, "follower");
    controller.expect("safe", 1, "1 others keep up");
}

#[test]
fn a_controller_asks_the_leader_who_keeps_up() {
    let node = MockNode::new();
    let leader = MockNode::new();
    let first = Member::controller(node.port, 1);
    let second = Member::controller(node.port, 2);
    node.respond(
        CONTROLLERS_REQUEST,
        &[&controllers_response(0, CLUSTER_ID, 2, leader.port)],
    );
    // The first response has the error 6 (`NOT_LEADER_OR_FOLLOWER`), as during an election.
    leader.respond(
        QUORUM_REQUEST,
        &[
            &quorum_response(6, &[]),
            &quorum_response(0, &[(1, LOG_END - 3, NOW - 400), (2, LOG_END, NOW), (3, LOG_END, NOW)]),
        ],
    );

    first.expect("check", 0, "follower");
    first.expect("safe", 0, "");
    first.expect("leader", 1, "");
    second.expect("check", 0, "leader");
    second.expect("leader", 0, "");
    Member::new("controller", node.port, "ID=2\nVOTERS=1").expect("leader", 1, "");

    for behind in [(1, LOG_END, NOW - 6000), (1, LOG_END - 1000, NOW), (1, -1, -1)] {
        leader.respond(
            QUORUM_REQUEST,
            &[&quorum_response(0, &[behind, (2, LOG_END, NOW), (3, LOG_END, NOW)])],
        );
        second.expect("safe", 1, "1 others keep up");
    }
    first.expect("check", 1, "not part of a quorum");
}

#[test]
fn a_controller_does_not_pass_on_the_fetches_of_its_last_process() {
    let node = MockNode::new();
    let controller = Member::controller(node.port, 1);
    node.respond(
        QUORUM_REQUEST,
        &[&quorum_response(
            0,
            &[(1, LOG_END, NOW), (2, LOG_END, NOW), (3, LOG_END, NOW)],
        )],
    );

    // The error 35 is Kafka's `UNSUPPORTED_VERSION`, and the leader -1 means that there is none.
    for (error, cluster, leader, reason) in [
        (35, "", -1, "not part of a quorum since its start"),
        (0, CLUSTER_ID, -1, "not part of a quorum"),
        (0, "other", 2, "another Kafka cluster"),
    ] {
        node.respond(
            CONTROLLERS_REQUEST,
            &[&controllers_response(error, cluster, leader, node.port)],
        );
        controller.expect("check", 1, reason);
    }
}

#[test]
fn a_broker_stops_only_if_each_partition_can_spare_it() {
    let node = MockNode::new();
    node.respond(
        BROKERS_REQUEST,
        &[&metadata_response(CLUSTER_ID, &[(4, node.port)], &[])],
    );
    let broker = Member::broker(node.port);

    let two = "min.insync.replicas=2";
    let three = "cleanup.policy=compact,min.insync.replicas=3,segment.bytes=100";
    let good = topic_description("a", two, "4,5,6", "6,4,5");
    let remedy = "add replicas with kafka-reassign-partitions.sh";
    let internal = topic_description("__consumer_offsets", three, "4,5,6", "4,5,6");

    for output in [
        String::new(),
        format!("WARN something\n{good}"),
        topic_description("a", "", "4,5", "4,5"),
        topic_description("a", two, "14,45", "14,45"),
        topic_description("a", two, "7,4,5,6", "4,5,6\tAdding Replicas: 7\tRemoving Replicas: "),
    ] {
        broker.stub_tool_output("topics", &output, 0);
        broker.expect("safe", 0, "");
    }

    // No waiting helps in these cases, for which the code is 3.
    for (output, reason) in [
        (
            topic_description("a", two, "4,5", "5,4"),
            format!("a has 2 replicas and {two}: lower that, or {remedy}"),
        ),
        (
            format!("{good}{internal}"),
            format!("3 replicas and min.insync.replicas=3: lower that, or {remedy}"),
        ),
        (
            topic_description("a", "", "4", "4"),
            format!("a has a partition on this broker alone: {remedy}"),
        ),
    ] {
        broker.stub_tool_output("topics", &output, 0);
        broker.expect("safe", 78, &reason);
    }

    let unreplicated = topic_description("b", "", "4", "4");
    for (output, reason) in [
        (
            topic_description("a", two, "7,4,5", "4,5\tAdding Replicas: 7\tRemoving Replicas: "),
            remedy.to_owned(),
        ),
        (
            unreplicated + &topic_description("a", two, "4,5,6", "4,5"),
            "1 partition is under-replicated".to_owned(),
        ),
        (
            topic_description("a", two, "5,6,7", "5,6"),
            "1 partition is under-replicated".to_owned(),
        ),
        (
            topic_description("a", two, "5,6", "").replace("Leader: 4", "Leader: none"),
            "1 partition is offline".to_owned(),
        ),
        (
            good.replace("PartitionCount: 1", "PartitionCount: 2"),
            "all partitions of a".to_owned(),
        ),
        (good.replace("Isr", "InSync"), "all partitions of a".to_owned()),
        ("WARN something\n".to_owned(), "printed: WARN something".to_owned()),
    ] {
        broker.stub_tool_output("topics", &output, 0);
        broker.expect("safe", 1, &reason);
    }

    broker.stub_tool_output("topics", "", 1);
    broker.expect("safe", 1, "kafka-topics.sh exited with code 1");
}

#[test]
fn the_minimum_of_the_broker_that_takes_over_counts() {
    let node = MockNode::new();
    let other = MockNode::new();
    let broker = Member::broker(node.port);
    let partitions: [Partition<'_>; 1] = [(4, &[4, 5], &[4, 5])];
    node.respond(
        PARTITIONS_REQUEST,
        &[&metadata_response(
            CLUSTER_ID,
            &[(4, node.port), (5, other.port)],
            &partitions,
        )],
    );
    for asked in [&node, &other] {
        asked.respond(
            BROKERS_REQUEST,
            &[&metadata_response(CLUSTER_ID, &[(4, node.port), (5, other.port)], &[])],
        );
    }
    other.respond(MINIMUM_REQUEST, &[&minimum_response("1"), &minimum_response("2")]);

    broker.stub_tool_output(
        "topics",
        &topic_description("a", "min.insync.replicas=1", "4,5", "4,5"),
        0,
    );
    broker.expect("safe", 0, "");
    broker.expect("safe", 78, "kafka-reassign-partitions.sh");

    broker.stub_tool_output("topics", "", 0);
    broker.expect("safe", 1, "all partitions of a");
}

#[test]
fn a_single_broker_is_exempt_until_the_service_grows() {
    let node = MockNode::new();
    node.respond(
        BROKERS_REQUEST,
        &[&metadata_response(CLUSTER_ID, &[(4, node.port)], &[])],
    );
    let broker = Member::new("broker", node.port, "ID=4\nBROKERS=one");
    let environment = fs::read_to_string(broker.path("config/env")).unwrap();
    broker.stub_tool_output("topics", &topic_description("a", "min.insync.replicas=1", "4", "4"), 0);
    broker.expect("safe", 0, "");

    // The scripts read this file into their variables.
    broker.write("config/env", &format!("{environment}HEARSAY_MAINTENANCE=1\n"));
    broker.expect("safe", 78, "kafka-reassign-partitions.sh");

    broker.write("config/env", &environment);
    broker.write("next/env", "BROKERS=several\n");
    broker.expect("safe", 78, "kafka-reassign-partitions.sh");
}

#[test]
fn a_broker_does_not_stop_beside_a_dead_one_that_is_still_listed_as_in_sync() {
    let node = MockNode::new();
    let (dead, _connection) = closed_port();
    let broker = Member::broker(node.port);
    broker.stub_tool_output(
        "topics",
        &topic_description("a", "min.insync.replicas=2", "4,5,6", "4,5,6"),
        0,
    );

    let refusal = format!("the broker 5 at {HOST} port {dead} does not respond");
    let with_dead = metadata_response(CLUSTER_ID, &[(4, node.port), (5, dead)], &[]);
    node.respond(BROKERS_REQUEST, &[&with_dead]);
    broker.expect("safe", 1, &refusal);

    // The second response is for the request that follows the run of kafka-topics.sh.
    node.respond(
        BROKERS_REQUEST,
        &[&metadata_response(CLUSTER_ID, &[(4, node.port)], &[]), &with_dead],
    );
    broker.expect("safe", 1, &refusal);

    // The code 78 would let an update go on, although a broker has died.
    node.respond(
        BROKERS_REQUEST,
        &[&metadata_response(CLUSTER_ID, &[(4, node.port)], &[]), &with_dead],
    );
    broker.stub_tool_output("topics", &topic_description("a", "", "4", "4"), 0);
    broker.expect("safe", 1, &refusal);

    // If the script does not understand the response, it falls back on Kafka's own tool.
    node.respond(BROKERS_REQUEST, &["00"]);
    let listed = format!("{HOST}:{dead} (id: 5 rack: null)");
    broker.stub_tool_output(
        "broker-api-versions",
        &format!("{listed} -> ERROR: DisconnectException\n"),
        0,
    );
    broker.expect("safe", 1, &format!("the broker {listed} does not respond"));
}
