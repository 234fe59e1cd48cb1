//! Tests the scripts of Kafka's controllers when another controller is dead, and after an upgrade to `kraft.version=1`
//! has stored the voters in the metadata log.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

use super::{
    CLUSTER_ID, CONTROLLERS_REQUEST, LOG_END, Member, MockNode, NOW, QUORUM_REQUEST, Replica, closed_port,
    controllers_response, quorum_response, quorum_with_directories,
};

/// The ID that the controller's storage directory had before it was emptied.
const FORMER_DIRECTORY: u128 = 0xfbef_be01_2345_6789_abcd_ef00_ff10_83ff;
const NEW_DIRECTORY: u128 = 0x0123_4567_89ab_cdef_0123_4567_89ab_cdef;

/// Returns controller 1, whose storage has the ID `NEW_DIRECTORY`, and the mock node that answers for all controllers.
fn formatted_controller() -> (Member, MockNode) {
    let node = MockNode::new();
    node.respond(
        CONTROLLERS_REQUEST,
        &[&controllers_response(0, CLUSTER_ID, 2, node.port)],
    );

    let controller = Member::controller(node.port, 1);
    controller.write(
        "storage/kafka/meta.properties",
        &format!("directory.id={}\n", uuid(NEW_DIRECTORY)),
    );
    (controller, node)
}

/// Makes the leader list these voters and observers, in addition to the voters 2 and 3.
fn mock_quorum(node: &MockNode, voters: &[Replica], observers: &[Replica]) {
    let voters = [voters, &[(2, 2, LOG_END, NOW), (3, 3, LOG_END, NOW)]].concat();
    node.respond(QUORUM_REQUEST, &[&quorum_with_directories(0, &voters, observers)]);
}

/// Formats a UUID as Kafka does.
fn uuid(value: u128) -> String {
    URL_SAFE_NO_PAD.encode(value.to_be_bytes())
}

#[test]
fn a_controller_does_not_stop_beside_a_dead_one_whose_last_fetch_is_recent() {
    let node = MockNode::new();
    node.respond(
        CONTROLLERS_REQUEST,
        &[&controllers_response(0, CLUSTER_ID, 2, node.port)],
    );
    node.respond(
        QUORUM_REQUEST,
        &[&quorum_response(
            0,
            &[(1, LOG_END, NOW), (2, LOG_END, NOW), (3, LOG_END, NOW - 500)],
        )],
    );

    let (dead, _connection) = closed_port();
    // The arguments are the ports of the controllers 1 to 3, and the ID of the one whose script runs.
    Member::controller_among([node.port; 3], 1).expect("safe", 0, "");
    Member::controller_among([node.port, node.port, dead], 1).expect("safe", 1, "1 others keep up");
}

#[test]
fn an_emptied_controller_that_only_observes_names_the_steps_of_its_repair() {
    let (controller, node) = formatted_controller();
    let add = format!(
        "--command-config {} add-controller",
        controller.path("root/server.properties").display()
    );
    let observer = (1, NEW_DIRECTORY, LOG_END, NOW);

    mock_quorum(&node, &[(1, FORMER_DIRECTORY, LOG_END, NOW)], &[observer]);
    let remove = format!("remove-controller -i 1 -d {}", uuid(FORMER_DIRECTORY));
    controller.expect("check", 1, &format!("BROKER with {remove}, then here with {add}"));

    mock_quorum(&node, &[], &[observer]);
    controller.expect("check", 1, &format!("BROKER with {add}"));

    // The leader lists an observer for some minutes after its last fetch.
    mock_quorum(&node, &[observer], &[(1, FORMER_DIRECTORY, LOG_END, NOW)]);
    controller.expect("check", 0, "follower");
}

#[test]
fn the_port_of_a_controller_cannot_change_once_the_metadata_log_has_it() {
    let (controller, node) = formatted_controller();
    // The stub of `java` runs the text in this file.
    controller.write("path/java.body", r#"echo 'openjdk version "17.0.15"'"#);

    let files = std::fs::read_to_string(controller.path("config/env")).unwrap();
    let install_with_other_port = |code, end: &str| {
        controller.write("config/env", &format!("{files}PORT=1\n"));
        controller.expect("install", code, end);
        controller.write("config/env", &files);
    };

    node.respond(
        QUORUM_REQUEST,
        &[&quorum_response(
            0,
            &[(1, LOG_END, NOW), (2, LOG_END, NOW), (3, LOG_END, NOW)],
        )],
    );
    controller.expect("check", 0, "follower");
    install_with_other_port(0, "");

    // The port is refused for a stopped controller, even if its health checks have not seen the upgrade.
    let refusal = format!("at port {}, not 1: keep controller_port as it was", node.port);
    let election = "storage/kafka/__cluster_metadata-0/quorum-state";
    controller.write(
        "root/server.properties",
        &format!("listeners=CONTROLLER://[::1]:{}\n", node.port),
    );
    controller.write(
        election,
        r#"{"leaderId":2,"leaderEpoch":8,"votedId":-1,"data_version":1}"#,
    );
    install_with_other_port(1, &refusal);

    // For a running controller that has had no election since the upgrade, the health check records the port.
    controller.write(
        election,
        r#"{"leaderId":2,"leaderEpoch":7,"votedId":-1,"data_version":0}"#,
    );
    install_with_other_port(0, "");
    mock_quorum(&node, &[(1, NEW_DIRECTORY, LOG_END, NOW)], &[]);
    controller.expect("check", 0, "follower");
    install_with_other_port(1, &refusal);
    controller.expect("install", 0, "");
}

#[test]
fn new_controllers_must_not_be_the_majority_beside_one_with_data() {
    let (controller, _node) = formatted_controller();
    controller.write("path/java.body", r#"echo 'openjdk version "17.0.15"'"#);
    let install_after = |voters: &str, code, end: &str| {
        let state = format!(r#"{{"leaderId":1,"leaderEpoch":1,"currentVoters":[{voters}],"data_version":0}}"#);
        controller.write("storage/kafka/__cluster_metadata-0/quorum-state", &state);
        controller.expect("install", code, end);
    };

    install_after(r#"{"voterId":1}"#, 1, "add it with the former controllers");
    install_after(r#"{"voterId":1},{"voterId":2},{"voterId":3}"#, 0, "");
}

#[test]
fn what_the_quorum_could_never_do_is_refused_at_once() {
    let (controller, _node) = formatted_controller();
    let files = std::fs::read_to_string(controller.path("config/env")).unwrap();

    // The scripts read this file into their variables.
    let allow = |operation, variables: &str, code, end: &str| {
        let common = "HEARSAY_HOST=h1 HEARSAY_RUNNING=1 HEARSAY_RUNNING_CONFIG=$HEARSAY_CONFIG";
        let flags = "HEARSAY_RESTARTS= HEARSAY_FORCE=";
        controller.write("config/env", &format!("{files}{common} {flags} {variables}\n"));
        controller.expect_in(operation, "allow", code, end);
    };

    allow("restart", "HEARSAY_RESTARTS=1", 0, "");
    allow("restart", "HEARSAY_RESTARTS=1 VOTERS=2", 1, "lets the service pause");
    allow("restart", "HEARSAY_RESTARTS=1 VOTERS=2 HEARSAY_FORCE=1", 0, "");

    let minority = "HEARSAY_WITH_DATA='h1/controller h2/controller' HEARSAY_EMPTY='h3/controller h3/broker'";
    let majority = "HEARSAY_WITH_DATA=h1/controller HEARSAY_EMPTY='h2/controller h3/controller'";
    allow("start", majority, 0, "");

    // This file says that the metadata log has the voters.
    controller.write("storage/kafka/hearsay-voter-port", "9193");
    allow("start", minority, 0, "");
    allow("start", majority, 1, "restore their storage from a backup");
}
