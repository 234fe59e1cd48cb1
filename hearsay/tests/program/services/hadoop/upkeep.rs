//! Tests what HDFS and YARN need to run for a long time: checkpoints, settings that pass through to Hadoop, and
//! datanodes that leave.
//!
//! The service `fs` has its namenode on h1, and a datanode on h2.

use std::fs::{self, File};
use std::time::{Duration, SystemTime};

use hearsay_testing::until;
use serde_json::json;

use super::HadoopCluster;
use crate::following::{spawn_hearsay, wait_for_output};
use crate::services::is_running;

const HOUR: Duration = Duration::from_secs(3600);

/// The data ports of the datanode on h2, and of one that is added later. All members share an address, so the ports
/// rise by 10 with each member.
const FIRST_PORT: u32 = 9876;
const SECOND_PORT: u32 = 9886;

impl HadoopCluster {
    /// Returns a rendered file of the daemon that has started last in this role.
    fn rendered_file(&self, role: &str, name: &str) -> String {
        fs::read_to_string(format!("{}/{name}", self.daemon_variable(role, "HADOOP_CONF_DIR"))).unwrap()
    }

    fn assert_property(&self, role: &str, file: &str, name: &str, value: &str) {
        let text = self.rendered_file(role, file);
        let property = format!("<name>{name}</name><value>{value}</value>");
        assert!(text.contains(&property), "{property}:\n{text}");
    }
}

#[test]
fn the_namenode_warns_of_its_edit_log_until_checkpoints_reach_it() {
    let hadoop = HadoopCluster::up();
    let cluster = &hadoop.cluster;
    let pages = &hadoop.pages;
    pages.set_live_nodes(&[(FIRST_PORT, json!({}))]);

    pages.set_edit_log(139, HOUR * 2);
    assert_eq!(hadoop.run_check("namenode"), "0 active");
    pages.set_edit_log(1, HOUR * 50);
    assert_eq!(hadoop.run_check("namenode"), "0 active");

    let remedy = "run `hearsay service grow fs --role secondarynamenode=HOST`";
    for (edits, age, checkpoint) in [(139, HOUR * 3, "3 h ago"), (1_000_001, HOUR / 2, "within the hour")] {
        pages.set_edit_log(edits, age);
        let warning = format!("0 active, warning: the edit log grows (last checkpoint {checkpoint}): {remedy}");
        assert_eq!(hadoop.run_check("namenode"), warning);
    }

    // The new member is the third at its address, so the stack adds 20 to its port.
    let port = format!("secondary_http_port={}", pages.port - 20);
    let period = "conf.dfs.namenode.checkpoint.period=20m";
    cluster.run_operation(&["set", "fs", &port, period], 0, "set fs SUCCESSFUL");
    let starts = cluster.read("namenode.starts");

    pages.set_edit_log(139, HOUR);
    let grow = ["grow", "fs", "--role", "secondarynamenode=h2"];
    cluster.run_operation(&grow, 0, "grow fs SUCCESSFUL");
    assert_eq!(cluster.read("namenode.starts"), starts);
    let status = cluster.0.run_ok(&["service", "status", "fs"]);
    assert!(!status.contains("stale"), "{status}");

    let address = format!("127.0.0.1:{}", pages.port);
    for (name, value) in [
        ("dfs.namenode.http-address", address.as_str()),
        ("dfs.namenode.secondary.http-address", &address),
        ("dfs.namenode.checkpoint.dir", "file://${hearsay.storage}/checkpoint"),
        ("dfs.namenode.checkpoint.period", "20m"),
    ] {
        hadoop.assert_property("secondarynamenode", "hdfs-site.xml", name, value);
    }

    // Once the member has had time for a checkpoint, only the namenode's word counts.
    assert_eq!(hadoop.run_check("secondarynamenode"), "0 last checkpoint 1 h ago");
    let started = File::open(hadoop.daemon_variable("secondarynamenode", "HEARSAY_ROOT") + "/started").unwrap();
    started.set_modified(SystemTime::now() - HOUR).unwrap();
    let verdict = hadoop.run_check("secondarynamenode");
    assert!(
        verdict.starts_with("1 checkpoints do not reach the namenode"),
        "{verdict}"
    );

    pages.set_edit_log(139, HOUR / 2);
    assert_eq!(
        hadoop.run_check("secondarynamenode"),
        "0 last checkpoint within the hour"
    );
    cluster.run_operation(
        &["shrink", "fs", "--role", "secondarynamenode=h2"],
        0,
        "shrink fs SUCCESSFUL",
    );
    assert_eq!(cluster.read("refreshed"), "");
}

#[test]
fn other_settings_reach_the_file_in_which_hadoop_looks_for_them() {
    let hadoop = HadoopCluster::up();
    let cluster = &hadoop.cluster;
    hadoop.add_yarn();

    let settings = [
        ("fs", "datanode", "hdfs-site.xml", "dfs.blocksize"),
        ("fs", "namenode", "core-site.xml", "fs.trash.interval"),
        ("yarn", "nodemanager", "yarn-site.xml", "yarn.log-aggregation-enable"),
        ("yarn", "nodemanager", "hdfs-site.xml", "dfs.blocksize"),
        ("yarn", "nodemanager", "core-site.xml", "io.file.buffer.size"),
        (
            "yarn",
            "resourcemanager",
            "capacity-scheduler.xml",
            "yarn.scheduler.capacity.root.queues",
        ),
    ];
    for service in ["fs", "yarn"] {
        let own = settings.iter().filter(|(name, ..)| *name == service);
        let pairs: Vec<String> = own.map(|(.., key)| format!("conf.{key}=a<b")).collect();
        let mut set = vec!["set", service, "--force"];
        set.extend(pairs.iter().map(String::as_str));
        cluster.run_operation(&set, 0, &format!("set {service} SUCCESSFUL"));
    }

    for (_, role, file, key) in settings {
        until(key, || hadoop.rendered_file(role, file).contains("a&lt;b"));
        hadoop.assert_property(role, file, key, "a&lt;b");
        assert_eq!(hadoop.rendered_file(role, file).matches(key).count(), 1, "{key}");
    }

    for (service, key) in [
        ("fs", "dfs.namenode.name.dir"),
        ("yarn", "yarn.resourcemanager.address"),
    ] {
        let refused = cluster.0.run(&["service", "set", service, &format!("conf.{key}=x")]);
        assert!(refused.stderr.contains("is managed by the stack"), "{refused:?}");
    }
}

#[test]
fn a_datanode_leaves_only_once_it_is_decommissioned() {
    let hadoop = HadoopCluster::up();
    let cluster = &hadoop.cluster;
    let pages = &hadoop.pages;
    let set_state = |state: &str, silence: u32| {
        let staying = (FIRST_PORT, json!({ "lastContact": silence }));
        pages.set_live_nodes(&[staying, (SECOND_PORT, json!({ "adminState": state }))]);
    };

    let grow = ["grow", "fs", "--role", "datanode=h1"];
    cluster.run_operation(&grow, 0, "grow fs SUCCESSFUL");
    let pid_file = "demo/h1/services/fs/datanode/root/datanode.pid";
    until("the datanode", || !cluster.read(pid_file).is_empty());
    let pid = cluster.read(pid_file);
    hadoop.assert_property(
        "namenode",
        "hdfs-site.xml",
        "dfs.hosts.exclude",
        "${hearsay.root}/exclude",
    );

    set_state("Decommission In Progress", 0);
    let shrink = ["shrink", "fs", "--role", "datanode=h1"];
    let timed_out = cluster.run_operation(&[&shrink[..], &["--timeout", "4s"]].concat(), 1, "shrink fs FAILED");
    assert!(timed_out.stdout.contains("hdfs dfs -setrep"), "{timed_out:?}");
    assert_eq!(cluster.read("refreshed"), format!("127.0.0.1:{SECOND_PORT}"));

    set_state("Decommissioned", 45);
    let refused = cluster.run_operation(&shrink, 1, "shrink fs FAILED");
    assert!(refused.stdout.contains("has been silent for 45 s"), "{refused:?}");

    // A dead datanode may have the only replicas of the blocks that are missing.
    pages.set_live_nodes(&[(FIRST_PORT, json!({}))]);
    pages.set_attribute("FSNamesystem", "MissingBlocks", 4);
    cluster.run_operation(&shrink, 1, "shrink fs FAILED (job 5): h1: 4 blocks are missing");
    pages.set_attribute("FSNamesystem", "MissingBlocks", 0);

    set_state("Decommission In Progress", 0);
    cluster.0.0.write("refreshed", "");
    let waiting = spawn_hearsay(&cluster.0, &[&["service"], &shrink[..]].concat());
    until("the decommissioning", || !cluster.read("refreshed").is_empty());
    assert!(is_running(&pid));

    set_state("Decommissioned", 0);
    let ended = wait_for_output(waiting);
    assert!(ended.code == Some(0) && !is_running(&pid), "{ended:?}");
    assert_eq!(cluster.read("refreshed"), format!("127.0.0.1:{SECOND_PORT}"));

    // A new datanode at the same address and port must not be decommissioned.
    cluster.run_operation(&grow, 0, "grow fs SUCCESSFUL");
    assert_eq!(cluster.read("refreshed"), "");
    assert_eq!(cluster.read("namenode.starts").lines().count(), 1);
}

#[test]
fn a_dead_datanode_is_replaced_only_while_the_others_live() {
    let hadoop = HadoopCluster::up();
    let cluster = &hadoop.cluster;
    cluster.run_operation(&["stop", "fs", "--on", "h2", "--force"], 0, "stop fs SUCCESSFUL");

    let replace = ["replace", "fs", "h2", "h1"];
    hadoop
        .pages
        .set_live_nodes(&[(SECOND_PORT, json!({ "lastContact": 45 }))]);
    let refused = cluster.run_operation(&replace, 1, "replace fs FAILED");
    assert!(refused.stdout.contains("has been silent for 45 s"), "{refused:?}");

    // The new datanode runs although the old one has not left, since it has to take the blocks.
    let pid_file = "demo/h1/services/fs/datanode/root/datanode.pid";
    until("the new datanode", || !cluster.read(pid_file).is_empty());

    hadoop.pages.set_live_nodes(&[(SECOND_PORT, json!({}))]);
    cluster.run_operation(&replace, 0, "replace fs SUCCESSFUL");
    assert_eq!(cluster.read("refreshed"), format!("127.0.0.1:{FIRST_PORT}"));

    let status = cluster.0.run_ok(&["service", "status", "fs"]);
    assert!(!status.contains("h2") && !status.contains("stale"), "{status}");
}

#[test]
fn what_could_never_finish_is_refused_before_anything_changes() {
    let hadoop = HadoopCluster::up();
    let cluster = &hadoop.cluster;
    let assert_refused = |arguments: &[&str], reason: &str| {
        let ended = cluster.run_operation(arguments, 1, &format!("{} fs FAILED", arguments[0]));
        assert!(ended.stdout.contains(reason), "{ended:?}");
    };

    assert_refused(
        &["set", "fs", "heap=wrong"],
        "Java does not start with heap=wrong: Invalid maximum heap size",
    );

    cluster.run_operation(&["grow", "fs", "--role", "datanode=h1"], 0, "grow fs SUCCESSFUL");
    hadoop.list_file(1);
    assert_refused(&["restart", "fs"], "files such as /logs/a b have one replica");

    let shrink = ["shrink", "fs", "--role", "datanode=h1"];
    let staying = (FIRST_PORT, json!({}));
    hadoop
        .pages
        .set_live_nodes(&[staying.clone(), (SECOND_PORT, json!({}))]);
    hadoop.list_file(2);
    assert_refused(&shrink, "could never end: run `hdfs dfs -setrep 1 /` first");
    assert_eq!(cluster.read("refreshed"), "");
    hadoop.wait_for_starts(&["-66 namenode"]);

    // Nothing is copied from a datanode that is dead.
    hadoop.pages.set_live_nodes(&[staying]);
    cluster.run_operation(&shrink, 0, "shrink fs SUCCESSFUL");
}

#[test]
fn clients_get_the_addresses_and_the_settings_of_both_services() {
    let hadoop = HadoopCluster::up();
    let cluster = &hadoop.cluster;
    let set = ["set", "fs", "conf.dfs.blocksize=1m", "--force"];
    cluster.run_operation(&set, 0, "set fs SUCCESSFUL");
    hadoop.add_yarn();

    let file_system = ("core-site.xml", "fs.defaultFS", "hdfs://127.0.0.1:8020");
    for (service, (file, name, value)) in [
        ("fs", file_system),
        ("fs", ("hdfs-site.xml", "dfs.replication", "1")),
        ("yarn", file_system),
        ("yarn", ("hdfs-site.xml", "dfs.blocksize", "1m")),
        ("yarn", ("mapred-site.xml", "mapreduce.framework.name", "yarn")),
        (
            "yarn",
            ("yarn-site.xml", "yarn.resourcemanager.address", "127.0.0.1:8032"),
        ),
    ] {
        let folder = format!("{service}-{name}");
        cluster
            .0
            .run_ok(&["service", "client", service, "--into", &cluster.path(&folder)]);

        let text = cluster.read(&format!("{folder}/{file}"));
        assert!(text.contains(&format!("<name>{name}</name><value>{value}<")), "{text}");
    }
}
