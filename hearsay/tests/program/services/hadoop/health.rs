//! Tests the scripts of the Hadoop stacks that decide whether a member is healthy (`check.sh`), and whether it may stop
//! (`safe.sh`). Each expected result is the script's exit code, followed by its output.

use std::fs;
use std::net::TcpStream;

use serde_json::json;

use super::HadoopCluster;
use super::pages::NODE_PATH;

/// The data port of the service's datanode. It is 10 above the default, because the datanode shares its address with
/// the namenode.
const DATANODE_PORT: u32 = 9876;

/// The namenode's message for the safe mode that follows its start, and that ends by itself.
const STARTUP_SAFE_MODE: &str = "Safe mode is ON. The reported blocks 34 has reached the threshold 0.9990 of total \
    blocks 34. In safe mode extension. Safe mode will be turned off automatically in 25 seconds.";

/// The namenode's message for a safe mode that a person has turned on.
const MANUAL_SAFE_MODE: &str = "Safe mode is ON. It was turned on manually.";

#[test]
fn a_datanode_is_healthy_only_while_the_namenode_responds() {
    let hadoop = HadoopCluster::up();

    let check = |changes| {
        hadoop.pages.set_connection(&changes);
        hadoop.run_check("datanode")
    };

    assert_eq!(check(json!({ "LastHeartbeatResponseTime": "30" })), "0 datanode");
    assert_eq!(
        check(json!({ "LastHeartbeatResponseTime": "31" })),
        "1 no contact with the namenode for 31 s"
    );
    assert_eq!(
        check(json!({ "ActorState": "CONNECTING" })),
        "1 not registered with the namenode"
    );

    // Older Hadoop releases report only the age of the last attempt, not of the last response. The script then asks the
    // namenode. The port in the last case merely begins with the same digits, and must not match.
    for (port, silent_seconds, verdict) in [
        (DATANODE_PORT, 2, "0 datanode"),
        (DATANODE_PORT, 400, "1 no contact with the namenode for 400 s"),
        (DATANODE_PORT * 10, 2, "1 the namenode does not list it as live"),
    ] {
        hadoop.pages.set_live_nodes(&[
            (1, json!({ "lastContact": 99 })),
            (port, json!({ "lastContact": silent_seconds })),
        ]);
        assert_eq!(check(json!({ "LastHeartbeatResponseTime": null })), verdict);
    }

    let location = format!("at 127.0.0.1 port {}", hadoop.pages.port);
    hadoop.pages.remove_attribute("NameNodeInfo", "LiveNodes");
    assert_eq!(
        hadoop.run_check("datanode"),
        format!("1 HTTP 404 Not Found from the namenode {location}")
    );
    hadoop.pages.remove_attribute("DataNodeInfo", "BPServiceActorInfo");
    assert_eq!(
        hadoop.run_check("datanode"),
        format!("1 HTTP 404 Not Found from the datanode {location}")
    );
}

#[test]
fn a_datanode_stops_only_if_the_others_live_and_no_block_depends_on_it() {
    let hadoop = HadoopCluster::up();
    let pages = &hadoop.pages;

    // The service has one datanode. `HEARSAY_NEXT_CONFIG` names the files that a change will give the member, and these
    // pretend that the service has grown to several.
    let grown_config = hadoop.cluster.path("grown");
    fs::create_dir(&grown_config).unwrap();
    hadoop.cluster.0.0.write("grown/env", "DATANODES=several\n");
    let run_safe = || hadoop.run_script("datanode", "safe", &[("HEARSAY_NEXT_CONFIG", &grown_config)]);

    // The code 78 lets an update go on, so it must not hide a refusal that a repair would end.
    pages.set_live_nodes(&[(9886, json!({ "lastContact": 7 }))]);
    assert_eq!(run_safe(), "1 the datanode 127.0.0.1:9886 has been silent for 7 s");
    pages.set_live_nodes(&[(9886, json!({}))]);
    assert!(run_safe().starts_with("78 files have been written with one replica"));

    // Once the files can be listed, their own replication counts.
    hadoop.list_file(1);
    assert!(run_safe().starts_with("78 files such as /logs/a b have one replica"));
    hadoop.list_file(2);

    // While a client socket occupies a port, nothing can listen there. That port stands in for a dead datanode.
    let client = TcpStream::connect(("127.0.0.1", pages.port)).unwrap();
    client.shutdown(std::net::Shutdown::Write).unwrap();
    let closed_port = client.local_addr().unwrap().port();
    let dead_address = format!("127.0.0.1:{closed_port}");

    // The script allows another datanode 6 s of silence, which is two heartbeats.
    for (other_node, verdict) in [
        (json!({ "lastContact": 6 }), "0".to_owned()),
        (
            json!({ "lastContact": 7 }),
            "1 the datanode 127.0.0.1:9886 has been silent for 7 s".to_owned(),
        ),
        (
            json!({ "infoAddr": dead_address }),
            format!("1 no response from the datanode at 127.0.0.1 port {closed_port}"),
        ),
        (
            json!({ "infoAddr": dead_address, "lastContact": 45, "adminState": "Decommissioned" }),
            "0".to_owned(),
        ),
    ] {
        // The datanode's own silence must not prevent its stop, because it is a reason to restart it.
        pages.set_live_nodes(&[(DATANODE_PORT, json!({ "lastContact": 20 })), (9886, other_node)]);
        assert_eq!(run_safe(), verdict);
    }

    // Under-replicated blocks alone are no danger, because MapReduce asks for ten replicas of a job's files.
    pages.set_attribute("FSNamesystem", "UnderReplicatedBlocks", 2);
    assert_eq!(run_safe(), "0");

    pages.set_attribute("FSNamesystem", "HighestPriorityLowRedundancyReplicatedBlocks", 3);
    assert_eq!(run_safe(), "1 3 blocks have no replica to spare");
    assert_eq!(
        hadoop.run_script("datanode", "safe", &[("HEARSAY_NEXT_CONFIG", "/nonexistent")]),
        "0"
    );

    pages.remove_attribute("FSNamesystem", "HighestPriorityLowRedundancyReplicatedBlocks");
    assert_eq!(run_safe(), "1 2 blocks have no replica to spare");

    pages.set_attribute("FSNamesystem", "MissingBlocks", 4);
    assert_eq!(run_safe(), "1 4 blocks are missing");

    pages.set_attribute("NameNodeInfo", "Safemode", MANUAL_SAFE_MODE);
    assert_eq!(run_safe(), "1 the namenode is in safe mode");
}

#[test]
fn the_only_member_of_a_role_may_stop_for_an_operation_but_makes_an_update_warn() {
    let hadoop = HadoopCluster::up();
    hadoop.add_yarn();
    hadoop.pages.set_live_nodes(&[(DATANODE_PORT, json!({}))]);
    let next_config = ("HEARSAY_NEXT_CONFIG", "/nonexistent");

    for role in ["namenode", "datanode", "resourcemanager"] {
        assert_eq!(hadoop.run_script(role, "safe", &[next_config]), "0");

        let verdict = hadoop.run_script(role, "safe", &[next_config, ("HEARSAY_MAINTENANCE", "1")]);
        assert!(verdict.starts_with("78 it is the only "), "{verdict}");
    }
}

#[test]
fn an_operation_that_starts_the_namenode_waits_for_the_end_of_its_safe_mode() {
    let hadoop = HadoopCluster::up();
    // Returns whether the check of `role` fails during `operation` because of safe mode.
    let waits = |role, operation| {
        let verdict = hadoop.run_script(role, "check", &[("HEARSAY_OPERATION", operation)]);
        assert!(
            verdict.starts_with('0') || verdict.contains("still in safe mode"),
            "{verdict}"
        );
        !verdict.starts_with('0')
    };

    hadoop
        .pages
        .set_attribute("NameNodeInfo", "Safemode", STARTUP_SAFE_MODE);
    assert_eq!(hadoop.run_check("namenode"), "0 safe mode");
    assert!(waits("namenode", "restart") && waits("namenode", "set") && !waits("namenode", "start"));
    assert!(waits("datanode", "start") && waits("datanode", "add") && !waits("datanode", "restart"));

    let ended = hadoop
        .cluster
        .run_operation(&["start", "fs", "--ready", "1s"], 1, "start fs FAILED");
    assert!(ended.stdout.contains("still in safe mode"), "{ended:?}");

    hadoop.pages.set_attribute("NameNodeInfo", "Safemode", MANUAL_SAFE_MODE);
    assert!(!waits("namenode", "restart") && !waits("datanode", "start"));
}

#[test]
fn yarn_keeps_its_applications_and_a_node_manager_depends_on_the_resource_manager() {
    let hadoop = HadoopCluster::up();
    hadoop.add_yarn();

    let site = hadoop.daemon_variable("resourcemanager", "HADOOP_CONF_DIR") + "/yarn-site.xml";
    let site = fs::read_to_string(site).unwrap();
    for property in [
        "recovery.enabled</name><value>true<",
        "store.class</name><value>org.apache.hadoop.yarn.server.resourcemanager.recovery.FileSystemRMStateStore<",
        "fs.state-store.uri</name><value>file://${hearsay.storage}/state<",
    ] {
        assert!(
            site.contains(&format!("<name>yarn.resourcemanager.{property}")),
            "{site}"
        );
    }

    // The failures below must have exit code 124 (no response in time). With any other code, a change would stop the
    // member without asking whether it runs containers.
    assert_eq!(hadoop.run_check("nodemanager"), "0 nodemanager");
    hadoop.pages.set_node_state("LOST");
    assert_eq!(
        hadoop.run_check("nodemanager"),
        "124 the resource manager lists it as LOST"
    );

    hadoop.pages.set_document(NODE_PATH, None);
    let verdict = hadoop.run_check("nodemanager");
    assert!(
        verdict.starts_with("124 not known to be registered: HTTP 404"),
        "{verdict}"
    );

    hadoop.pages.set_attribute("NodeManagerMetrics", "ContainersRunning", 2);
    let ended = hadoop
        .cluster
        .run_operation(&["restart", "yarn", "--on", "h2", "--ready", "1s"], 1, "restart yarn");
    assert!(
        ended.stdout.contains("not safe to stop: it runs 2 containers"),
        "{ended:?}"
    );
    // The mock daemon appends a line to this file at each start.
    assert_eq!(hadoop.cluster.read("nodemanager.starts").lines().count(), 1);
}
