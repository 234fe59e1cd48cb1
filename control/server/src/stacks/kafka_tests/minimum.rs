//! Tests that the Kafka stack keeps the cluster-wide default of `min.insync.replicas` at the lowest value in the
//! brokers' configuration files.
//!
//! The brokers have the IDs 4 and 5. The exit code 124 is that of a timeout.

use std::fs;

use super::{BROKERS_REQUEST, CLUSTER_ID, Member, MockNode, closed_port, metadata_response, string, topic_description};

/// Two mock brokers, of which the first runs the scripts. Its configuration files have the minimum 2, and so does
/// `applied-minimum`, its record of the value that it last applied.
struct BrokerPair {
    broker: Member,
    /// The port of the first broker.
    first_node: MockNode,
    /// The port of the second broker.
    second_node: MockNode,
}

impl BrokerPair {
    fn new() -> Self {
        let first_node = MockNode::new();
        let second_node = MockNode::new();
        for node in [&first_node, &second_node] {
            node.respond(
                BROKERS_REQUEST,
                &[&metadata_response(
                    CLUSTER_ID,
                    &[(4, first_node.port), (5, second_node.port)],
                    &[],
                )],
            );
        }

        let broker = Member::broker(first_node.port);
        broker.stub_tool("configs", r#"echo "$*" >>"$HEARSAY_ROOT/calls""#);
        Self { broker, first_node, second_node }
    }

    /// Simulates a start of the first broker with the value `in_file` in its configuration. `in_effect` has the values
    /// that it reports, one per request.
    fn start_with(&self, in_file: u32, in_effect: &[u32]) {
        self.broker
            .write("config/server.properties", &format!("min.insync.replicas={in_file}\n"));
        mock_reported_minimum(&self.first_node, 4, in_file, in_effect);
    }

    /// Returns the values to which the default was set since the last call.
    fn take_updates(&self) -> Vec<u32> {
        let calls = fs::read_to_string(self.broker.path("root/calls")).unwrap_or_default();
        self.broker.write("root/calls", "");

        let alter = "--alter --entity-type brokers --entity-default --add-config min.insync.replicas=";
        calls
            .lines()
            .map(|call| call.split_once(alter).unwrap().1.parse().unwrap())
            .collect()
    }
}

/// Sets a broker's responses to DescribeConfigs v1 about itself, one for each value of `in_effect`. The synonyms in a
/// response are the cluster's default, the value in the file, and Kafka's built-in default.
fn mock_reported_minimum(node: &MockNode, id: i32, in_file: u32, in_effect: &[u32]) {
    let key = string("min.insync.replicas");
    let id = string(&id.to_string());
    let value = |number: u32| string(&number.to_string());

    let response = |&in_effect: &u32| {
        let in_effect = value(in_effect);
        let synonyms = format!(
            "00000003 {key} {in_effect} 03 {key} {} 04 {key} {} 05",
            value(in_file),
            value(1)
        );
        format!("00000001 00000000 00000001 0000 ffff 04 {id} 00000001 {key} {in_effect} 00 03 00 {synonyms}")
    };
    let responses: Vec<String> = in_effect.iter().map(response).collect();

    let request = format!("0020 0001 00000001 000768656172736179 00000001 04 {id} 00000001 {key} 01");
    node.respond(&request, &responses.iter().map(String::as_str).collect::<Vec<_>>());
}

#[test]
fn a_higher_minimum_applies_when_the_last_broker_has_it_and_a_rollback_lowers_it_again() {
    let pair = BrokerPair::new();

    mock_reported_minimum(&pair.second_node, 5, 2, &[2]);
    pair.start_with(3, &[2]);
    pair.broker.expect_in(
        "set",
        "check",
        0,
        "broker; min.insync.replicas is 2 in the cluster, and 3 in its files",
    );
    assert!(pair.take_updates().is_empty());

    // Now this broker is the last to change. It reports the new default only after a delay.
    pair.broker.write("root/applied-minimum", "2\n");
    mock_reported_minimum(&pair.second_node, 5, 3, &[2]);
    pair.start_with(3, &[2, 2, 3]);
    pair.broker.expect_in("set", "check", 0, "broker");
    assert_eq!(pair.take_updates(), [3]);

    pair.start_with(2, &[3, 2]);
    pair.broker.expect_in("set", "check", 0, "broker");
    assert_eq!(pair.take_updates(), [2]);
}

#[test]
fn a_broker_whose_files_have_not_changed_leaves_the_default_alone() {
    let pair = BrokerPair::new();

    pair.start_with(2, &[1]);
    pair.broker.expect_in(
        "set",
        "check",
        0,
        "min.insync.replicas is 1 in the cluster, and 2 in its files",
    );
    assert!(pair.take_updates().is_empty());
}

#[test]
fn a_minimum_that_does_not_take_effect_fails_the_operation() {
    let pair = BrokerPair::new();
    mock_reported_minimum(&pair.second_node, 5, 3, &[1]);
    pair.start_with(3, &[1]);

    pair.broker.expect_in(
        "set",
        "check",
        124,
        "is 1 on this broker, although the cluster's default was set to 3",
    );
    pair.broker.stub_tool_output("configs", "", 1);
    pair.broker
        .expect_in("set", "check", 124, "kafka-configs.sh exited with code 1");
    pair.broker
        .expect("check", 0, "is 1 in the cluster, and 3 in its files");

    let (dead, _connection) = closed_port();
    pair.first_node.respond(
        BROKERS_REQUEST,
        &[&metadata_response(
            CLUSTER_ID,
            &[(4, pair.first_node.port), (5, dead)],
            &[],
        )],
    );
    pair.broker.expect_in("set", "check", 124, "does not respond");
}

#[test]
fn a_lower_minimum_applies_before_the_first_broker_stops_and_ends_if_it_never_does() {
    let pair = BrokerPair::new();
    mock_reported_minimum(&pair.second_node, 5, 3, &[3]);
    pair.broker.write("root/applied-minimum", "3\n");
    // The topic `a` has the replicas 4, 5 and 6, all of which are in sync.
    pair.broker.stub_tool_output(
        "topics",
        &topic_description("a", "min.insync.replicas=2", "4,5,6", "4,5,6"),
        0,
    );

    pair.start_with(3, &[3, 2]);
    pair.broker.expect_in("set", "safe", 0, "");
    assert_eq!(pair.take_updates(), [2]);

    // The operation was cancelled before this broker stopped.
    pair.start_with(3, &[2, 3]);
    pair.broker.expect("check", 0, "broker");
    assert_eq!(pair.take_updates(), [3]);
}

#[test]
fn the_tool_verifies_the_minimum_if_the_response_is_not_understood() {
    let pair = BrokerPair::new();
    pair.broker.write("config/server.properties", "min.insync.replicas=3\n");
    pair.broker.stub_tool(
        "configs",
        r#"case $* in
        *--alter*) echo "$*" >>"$HEARSAY_ROOT/calls" ;;
        *) value=$(sed 's/.*=//' "$HEARSAY_ROOT/calls" 2>/dev/null)
           echo "  min.insync.replicas=${value:-1} sensitive=false synonyms={DEFAULT_CONFIG:min.insync.replicas=1}" ;;
        esac"#,
    );

    pair.broker.expect_in("set", "check", 0, "broker");
    assert_eq!(pair.take_updates(), [3]);
}
