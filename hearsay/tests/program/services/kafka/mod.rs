//! Tests the built-in stack `kafka` on a demo of three hosts. Kafka itself does not run: `stand_in.py` takes the place
//! of its server and its tools, and loses data wherever Kafka could.
//!
//! The service is called `k`. Its controllers have the ids 1 to 3, and its brokers 4 to 6, in the order of their hosts.

use std::fs;
use std::process::Command;

use hearsay_testing::{need, require, until};
use rustix::process::{Pid, kill_process};
use serde_json::Value;

use super::{ServiceCluster, free_ports, is_running};
use crate::jobs::Demo;
use crate::support::{CommandOutput, Signal};

const STAND_IN: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/program/services/kafka/stand_in.py");

/// A script that packs the stand-in as Kafka's release, and writes a `java` and the members' environment.
const SETUP_SCRIPT: &str = r#"
python=$(python3 -c 'import sys; print(sys.executable)')
mkdir -p kafka/bin bin
for tool in server-start storage topics configs metadata-quorum leader-election reassign-partitions produce consume; do
    printf '#!/bin/sh\nexec "%s" "%s" %s "$@"\n' "$python" "$0" "$tool" >"kafka/bin/kafka-$tool.sh"
done
cat >bin/java <<'END'
#!/bin/sh
[ "$1" != -Xmxwrong ] || { echo "Invalid maximum heap size: $1"; exit 1; }
echo 'openjdk version "17.0.15"'
END
chmod +x kafka/bin/* bin/java
tar -cf kafka.tar kafka
printf '%s\n' "AT=$PWD" "PATH=$PWD/bin:/usr/bin:/bin" >env
"#;

const MESSAGES: &str = "4998 messages";

struct KafkaCluster {
    cluster: ServiceCluster,
    /// The port of the first controller. The other members have the next five.
    port: u16,
}

impl KafkaCluster {
    /// Adds the service with three controllers and these brokers. Returns `None` if the test must be skipped.
    fn up(brokers: &str) -> Option<Self> {
        if !require(&[need::PYTHON]) {
            return None;
        }

        let cluster = ServiceCluster(Demo::up("3"));
        let setup = Command::new("bash")
            .args(["-ec", SETUP_SCRIPT, STAND_IN])
            .current_dir(cluster.path(""))
            .status();
        assert!(setup.unwrap().success());

        let port = free_ports(6);
        let flags = [
            format!("--package={}", cluster.path("kafka.tar")),
            format!("--env-file={}", cluster.path("env")),
            format!("--set=port={port}"),
            format!("--set=controller_port={port}"),
            format!("--role=broker={brokers}"),
        ];
        let mut add = vec!["add", "k", "--stack=kafka", "--role=controller=all"];
        add.extend(flags.iter().map(String::as_str));
        cluster.run_operation(&add, 0, "add k SUCCESSFUL");

        Some(Self { cluster, port })
    }

    /// Adds the service with three brokers, and the topic `a`, which the broker on h3 leads.
    fn with_topic() -> Option<Self> {
        let kafka = Self::up("all")?;
        kafka.run_tool("produce", &["a", MESSAGES, "6", "5", "4"]);
        Some(kafka)
    }

    /// Runs `kafka-NAME.sh`, and returns its output and its errors.
    fn run_tool(&self, name: &str, arguments: &[&str]) -> String {
        let mut command = Command::new(self.cluster.path(&format!("kafka/bin/kafka-{name}.sh")));
        command.args(arguments).env("AT", self.cluster.path(""));

        let ended = CommandOutput::from(command.output().unwrap());
        format!("{}{}", ended.stdout, ended.stderr).trim().to_owned()
    }

    fn succeed(&self, operation: &str, flags: &[&str]) {
        let arguments = [&[operation, "k"], flags].concat();
        self.cluster
            .run_operation(&arguments, 0, &format!("{operation} k SUCCESSFUL"));
    }

    /// Asserts that an operation fails for this reason, and starts no member.
    fn assert_refused(&self, operation: &str, flags: &[&str], reason: &str) {
        let starts = self.cluster.read("nodes/starts");

        let arguments = [&[operation, "k"], flags].concat();
        let ended = self
            .cluster
            .run_operation(&arguments, 1, &format!("{operation} k FAILED"));

        assert!(ended.stdout.contains(reason), "{ended:?}");
        assert_eq!(self.cluster.read("nodes/starts"), starts);
    }

    fn empty_storage(&self, hosts: &[&str], roles: &[&str]) {
        for host in hosts {
            for role in roles {
                // A running member writes in the folder, so it could not be deleted in one go.
                let data = self
                    .cluster
                    .path(&format!("demo/{host}/services/k/{role}/storage/kafka"));
                let lost = self.cluster.path(&format!("lost-{host}-{role}"));
                let _ = fs::remove_dir_all(&lost);
                fs::rename(data, lost).unwrap();
            }
        }
    }

    /// Returns the process id of a node, such as `broker-4`.
    fn pid(&self, node: &str) -> String {
        let presence: Value = serde_json::from_str(&self.cluster.read(&format!("nodes/{node}"))).unwrap();
        presence["pid"].to_string()
    }

    /// Waits until all brokers have the messages of the topic `a`, and asserts that its leader serves them.
    fn assert_messages_kept(&self) {
        for host in ["h1", "h2", "h3"] {
            let file = format!("demo/{host}/services/k/broker/storage/kafka/a-0/messages");
            until(&file, || self.cluster.read(&file) == MESSAGES);
        }
        assert_eq!(self.run_tool("consume", &["a"]), MESSAGES);
    }
}

#[test]
fn a_running_service_keeps_its_messages_when_the_leaders_and_then_a_majority_are_emptied() {
    let Some(kafka) = KafkaCluster::with_topic() else {
        return;
    };

    for hosts in [&["h3"][..], &["h2", "h3"]] {
        kafka.empty_storage(hosts, &["controller", "broker"]);
        kafka.succeed("start", &["--force"]);
        kafka.assert_messages_kept();
    }
}

#[test]
fn a_stopped_service_keeps_its_messages_when_a_majority_and_then_the_leaders_are_emptied() {
    let Some(kafka) = KafkaCluster::with_topic() else {
        return;
    };

    // After the first repair, the members on h1 lead.
    for hosts in [&["h2", "h3"][..], &["h1"]] {
        kafka.succeed("stop", &[]);
        kafka.empty_storage(hosts, &["controller", "broker"]);
        kafka.succeed("start", &["--force"]);
        kafka.assert_messages_kept();
    }
}

#[test]
fn without_any_controller_only_an_accepted_loss_starts_anew_and_the_messages_are_set_aside() {
    let Some(kafka) = KafkaCluster::with_topic() else {
        return;
    };
    kafka.succeed("stop", &[]);
    kafka.empty_storage(&["h1", "h2", "h3"], &["controller"]);

    kafka.assert_refused("start", &["--force"], "--accept-loss");

    kafka.succeed("start", &["--force", "--accept-loss"]);
    assert_eq!(kafka.run_tool("consume", &["a"]), "no such topic");
    let copy = "demo/h1/services/k/broker/storage/set-aside-1/kafka/a-0/messages";
    assert_eq!(kafka.cluster.read(copy), MESSAGES);
}

#[test]
fn partitions_that_have_lost_all_replicas_start_empty_only_if_that_is_accepted() {
    let Some(kafka) = KafkaCluster::with_topic() else {
        return;
    };
    kafka.run_tool("produce", &["b", "unreplicated", "6"]);

    kafka.empty_storage(&["h3"], &["broker"]);
    let ended = kafka
        .cluster
        .run_operation(&["start", "k", "--force"], 1, "start k FAILED");
    assert!(ended.stdout.contains("partitions of b have lost all"), "{ended:?}");

    kafka.succeed("start", &["--force", "--accept-loss"]);
    kafka.assert_messages_kept();

    kafka.succeed("stop", &[]);
    kafka.empty_storage(&["h1", "h2", "h3"], &["broker"]);
    kafka.assert_refused("start", &["--force"], "3 of the brokers would start empty");
}

#[test]
fn growth_replicates_the_internal_topics_and_a_restart_names_the_others_at_once() {
    let Some(kafka) = KafkaCluster::up("h1") else { return };
    kafka.run_tool("produce", &["__consumer_offsets", "7", "4"]);
    kafka.run_tool("produce", &["a", MESSAGES, "4"]);

    kafka.succeed("grow", &["--role", "broker=h2,h3"]);
    let topics = kafka.run_tool("topics", &[]);
    assert!(
        topics.contains("__consumer_offsets\tPartition: 0\tLeader: 4\tReplicas: 4,5,6"),
        "{topics}"
    );

    kafka.assert_refused("restart", &[], "/replicas.json`. They are a");

    let plan = kafka.cluster.path("demo/h1/services/k/broker/root/replicas.json");
    kafka.run_tool("reassign-partitions", &["--reassignment-json-file", &plan]);
    kafka.succeed("restart", &["--on", "h1"]);
    kafka.assert_messages_kept();
}

#[test]
fn a_bad_heap_stops_nothing_and_a_stop_needs_no_quorum() {
    let Some(kafka) = KafkaCluster::up("h1") else { return };
    let settings = kafka.cluster.0.run_ok(&["service", "client", "k"]);
    let servers = format!("bootstrap.servers=127.0.0.1:{}", kafka.port + 3);
    assert!(settings.contains(&servers), "{settings}");

    kafka.assert_refused("set", &["heap=wrong"], "Invalid maximum heap size");

    for controller in ["controller-2", "controller-3"] {
        let pid = Pid::from_raw(kafka.pid(controller).parse().unwrap()).unwrap();
        kill_process(pid, Signal::KILL).unwrap();
    }
    kafka.succeed("stop", &[]);

    let output = kafka.cluster.read("demo/h1/services/k/broker/state/output.log");
    assert!(output.contains("no quorum of controllers can approve"), "{output}");
    assert!(!is_running(&kafka.pid("broker-4")));
}
