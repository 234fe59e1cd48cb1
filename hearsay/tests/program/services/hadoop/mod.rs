//! Tests the built-in stacks `hdfs` and `yarn`. Hadoop itself does not run: a script stands in for its programs, and
//! the test serves their web pages.

mod drain;
mod health;
mod pages;
mod repair;
mod upkeep;

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::process::Command;

use self::pages::FakePages;
use super::ServiceCluster;
use crate::jobs::Demo;
use crate::support::CommandOutput;

/// The stand-in for the programs `hadoop`, `hdfs` and `yarn`. It treats pid files and storage layouts (the versions of
/// the namenode's format on disk) as Hadoop does. Each daemon records its arguments and its environment in the folder
/// `$AT`. The file `refreshed` there gets the datanodes that the namenode was last told to exclude, and the
/// file `rmadmin` a line for each call of that tool. `hdfs dfs` prints the file `listing`.
const FAKE_HADOOP: &str = r#"#!/bin/bash
storage=${HADOOP_OPTS#*storage=} && name=${storage%% -D*}/name && pid=$HADOOP_PID_DIR/$1.pid
! kill -0 "$(cat "$pid")" 2>/dev/null || { echo "$1 is running"; exit 1; }
mkdir -p "$HADOOP_LOG_DIR"
[ "$*" != 'dfsadmin -refreshNodes' ] || exec cp "$HEARSAY_ROOT/exclude" "$AT/refreshed"
[ "$1" != dfs ] || exec cat "$AT/listing"
[ "$1" != rmadmin ] || { echo "${*:2}" >>"$AT/rmadmin"; exit; }
[ "$1" != namenode ] || [ -f "$HADOOP_PID_DIR/exclude" ] || { echo 'FileNotFoundException: exclude' >&2; exit 1; }
write() { mkdir -p "$name/current" && echo "layoutVersion=$LAYOUT" >"$name/current/VERSION"; }
[ "$2" != -format ] || { write; exit; }
if [ "$1" = namenode ]; then
    stored=$(cut -d= -f2 "$name/current/VERSION")
    [ "$stored" -ge "$LAYOUT" ] || { echo "Unexpected version. Reported: $stored. Expecting = $LAYOUT." >&2; exit 1; }
    case $2 in
    -metadataVersion) printf 'HDFS Image Version: %s\nSoftware format version: %s\n' "$stored" "$LAYOUT"; exit ;;
    -upgrade) [ ! -e "$name/previous" ] && mv "$name/current" "$name/previous" && write || exit ;;
    *) [ "$stored" = "$LAYOUT" ] || exit ;;
    esac
fi
echo $$ >"$pid"
env >"$AT/$1.env"
echo "$LAYOUT $*" >>"$AT/$1.starts"
exec bash -c 'while sleep 0.2; do :; done' java $HADOOP_OPTS
"#;

/// The stand-in for `java`, which knows one heap that it cannot use.
const FAKE_JAVA: &str = r#"#!/bin/sh
echo 'NOTE: Picked up JDK_JAVA_OPTIONS: --add-opens' >&2
[ "$1" != -Xmxwrong ] || { echo "Invalid maximum heap size: $1" >&2; exit 1; }
"#;

/// The settings for the web ports of the first two members of an HDFS service.
const HDFS_PORTS: [&str; 2] = ["namenode_http_port", "datanode_http_port"];

/// A demo of two hosts that runs the stand-in for Hadoop.
struct HadoopCluster {
    cluster: ServiceCluster,
    pages: FakePages,
}

impl HadoopCluster {
    /// Starts the demo, and adds an HDFS service named `fs` whose package has storage layout -66. It has no
    /// secondary namenode.
    fn up() -> Self {
        let hadoop = Self::without_services();
        let flags = ["--stack", "hdfs", "--without", "secondarynamenode"];
        hadoop.add_service("fs", &flags, HDFS_PORTS);
        hadoop
    }

    fn without_services() -> Self {
        let hadoop = Self {
            cluster: ServiceCluster(Demo::up("2")),
            pages: FakePages::serve(),
        };
        hadoop.write_executable("bin/java", FAKE_JAVA);
        hadoop.cluster.0.0.write(
            "env",
            &format!("AT={0}\nPATH={0}/bin:/usr/bin:/bin\n", hadoop.cluster.path("")),
        );
        hadoop
    }

    /// Adds a YARN service that uses the service `fs`.
    fn add_yarn(&self) {
        self.add_service(
            "yarn",
            &["--stack", "yarn", "--use", "fs"],
            ["http_port", "node_http_port"],
        );
    }

    /// Adds a service whose two members both seem to serve their web pages at the test's port. `ports` names the two
    /// settings for that. The second member shares its address with the first, so the stack adds 10 to its setting.
    fn add_service(&self, name: &str, flags: &[&str], ports: [&str; 2]) -> CommandOutput {
        let first_port = format!("{}={}", ports[0], self.pages.port);
        let second_port = format!("{}={}", ports[1], self.pages.port - 10);

        let package = self.pack_release(-66);
        let env = self.cluster.path("env");
        let add = ["add", name, "--on", "all", "--package", &package, "--env-file", &env];
        let arguments = [&add, flags, &["--set", &first_port, "--set", &second_port]].concat();
        self.cluster
            .run_operation(&arguments, 0, &format!("add {name} SUCCESSFUL"))
    }

    /// Writes an executable file below the test's folder.
    fn write_executable(&self, name: &str, text: &str) {
        let path = self.cluster.0.0.path(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, text).unwrap();
        fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
    }

    /// Packs a stand-in Hadoop release with this storage layout, and returns the path of the archive.
    fn pack_release(&self, layout: i32) -> String {
        for name in ["hadoop", "hdfs", "yarn"] {
            self.write_executable(
                &format!("hadoop/bin/{name}"),
                &FAKE_HADOOP.replace("$LAYOUT", &layout.to_string()),
            );
        }

        let archive = self.cluster.path(&format!("hadoop{layout}.tar"));
        let packed = Command::new("tar")
            .args(["-cf", &archive, "-C", &self.cluster.path(""), "hadoop"])
            .status();
        assert!(packed.unwrap().success());
        archive
    }

    /// Makes `hdfs dfs -ls -R /` list a folder, an empty file, and the file `/logs/a b` with this many replicas.
    fn list_file(&self, replicas: u32) {
        let listing = format!(
            "drwxr-xr-x   - hadoop supergroup          0 2027-01-08 01:00 /logs\n\
             -rw-r--r--   9 hadoop supergroup          0 2027-01-08 01:00 /logs/empty\n\
             -rw-r--r--   {replicas} hadoop supergroup         12 2027-01-08 01:00 /logs/a b\n"
        );
        self.cluster.0.0.write("listing", &listing);
    }

    /// Waits until a daemon has started, and returns the value of one of its environment variables.
    fn daemon_variable(&self, daemon: &str, name: &str) -> String {
        let find = || {
            let environment = self.cluster.read(&format!("{daemon}.env"));
            environment
                .lines()
                .find_map(|line| line.strip_prefix(name)?.strip_prefix('=').map(str::to_owned))
        };
        hearsay_testing::until("the daemon", || find().is_some());
        find().unwrap()
    }

    /// Waits until the namenode has recorded exactly these starts. Each entry has the layout and the arguments.
    fn wait_for_starts(&self, starts: &[&str]) {
        hearsay_testing::until("the starts", || {
            self.cluster.read("namenode.starts") == starts.join("\n")
        });
    }

    /// Runs the health check of a member, and returns the result in the same form as `run_script`.
    fn run_check(&self, role: &str) -> String {
        self.run_script(role, "check", &[])
    }

    /// Runs a stack script of a member that has started. Returns the exit code, a space and the output, such as `0
    /// active`.
    fn run_script(&self, role: &str, name: &str, variables: &[(&str, &str)]) -> String {
        let mut command = Command::new("bash");
        command.arg(format!(
            "{}/{role}/{name}.sh",
            self.daemon_variable(role, "HEARSAY_STACK")
        ));
        let keys = ["STACK", "CONFIG", "STORAGE", "ROOT", "SERVICE", "PACKAGE"].map(|key| format!("HEARSAY_{key}"));
        command.envs(keys.iter().map(|key| (key, self.daemon_variable(role, key))));
        command.envs(["AT", "PATH"].map(|key| (key, self.daemon_variable(role, key))));
        command.envs(variables.iter().copied());

        let ended = CommandOutput::from(command.output().unwrap());
        format!("{} {}{}", ended.code.unwrap(), ended.stdout, ended.stderr)
            .trim_end()
            .to_owned()
    }
}

#[test]
fn the_storage_is_converted_only_on_request_and_never_in_a_change_that_could_roll_back() {
    let hadoop = HadoopCluster::up();
    // The namenode's page lists one live datanode, with the data port 9876 and no other field changed.
    hadoop.pages.set_live_nodes(&[(9876, serde_json::json!({}))]);
    let cluster = &hadoop.cluster;
    let new_package = hadoop.pack_release(-67);
    let name_folder = PathBuf::from(hadoop.daemon_variable("namenode", "HEARSAY_STORAGE")).join("name");

    let assert_refused = |arguments: &[&str], reason: &str| {
        let ended = cluster.run_operation(arguments, 1, &format!("{} fs FAILED", arguments[0]));
        assert!(ended.stdout.contains(reason), "{ended:?}");
    };
    let assert_succeeds =
        |arguments: &[&str]| cluster.run_operation(arguments, 0, &format!("{} fs SUCCESSFUL", arguments[0]));

    let remedy = "`hearsay service stop fs`, then `set` with the package and upgrade_layout=-67, then `start`";
    assert_refused(&["set", "fs", "--package", &new_package], remedy);
    assert_refused(
        &["set", "fs", "--package", &new_package, "upgrade_layout=-67", "--force"],
        remedy,
    );

    // A change would restart a namenode that has crashed, so it must be refused in that state too.
    let pid = fs::read_to_string(hadoop.daemon_variable("namenode", "HADOOP_PID_DIR") + "/namenode.pid").unwrap();
    cluster.0.0.write("namenode.pid", &pid);
    cluster.kill_member("namenode");
    hearsay_testing::until("the crash", || !super::is_running(pid.trim()));
    assert_refused(
        &["set", "fs", "--package", &new_package, "upgrade_layout=-67", "--force"],
        remedy,
    );

    assert_succeeds(&["stop", "fs"]);
    assert_refused(&["set", "fs", "--package", &new_package, "upgrade_layout=-68"], remedy);
    assert_succeeds(&["set", "fs", "--package", &new_package, "upgrade_layout=-67"]);
    hadoop.wait_for_starts(&["-66 namenode"]);

    assert_succeeds(&["start", "fs"]);
    hadoop.wait_for_starts(&["-66 namenode", "-67 namenode -upgrade"]);
    assert_eq!(hadoop.run_check("namenode"), "0 active, upgrade not finalized");

    assert_succeeds(&["restart", "fs"]);
    assert_refused(
        &["revert", "fs", "1"],
        "too old for the namenode's storage (layout -66, not -67)",
    );
    let newer_package = hadoop.pack_release(-68);
    assert_refused(&["set", "fs", "--package", &newer_package], "-finalizeUpgrade");

    // Finalising an upgrade removes this folder.
    fs::remove_dir_all(name_folder.join("previous")).unwrap();
    assert_eq!(hadoop.run_check("namenode"), "0 active");
    assert_succeeds(&["stop", "fs"]);
    assert_refused(&["set", "fs", "--package", &newer_package], "upgrade_layout=-68");
    hadoop.wait_for_starts(&["-66 namenode", "-67 namenode -upgrade", "-67 namenode"]);
    assert_eq!(
        fs::read_to_string(name_folder.join("current/VERSION")).unwrap(),
        "layoutVersion=-67\n"
    );
}

#[test]
fn all_daemons_and_containers_get_opened_packages_in_a_way_that_java_8_ignores() {
    let hadoop = HadoopCluster::up();
    hadoop.add_yarn();

    for daemon in ["namenode", "datanode", "resourcemanager", "nodemanager"] {
        let options = hadoop.daemon_variable(daemon, "JDK_JAVA_OPTIONS");
        assert!(
            options
                .split(' ')
                .any(|option| option == "--add-opens=java.base/java.lang=ALL-UNNAMED"),
            "{options}"
        );
        assert!(!hadoop.daemon_variable(daemon, "HADOOP_OPTS").contains("--add-opens"));
    }

    let site = fs::read_to_string(hadoop.daemon_variable("nodemanager", "HADOOP_CONF_DIR") + "/yarn-site.xml").unwrap();
    assert!(
        site.lines()
            .any(|line| line.contains("env-whitelist") && line.contains(",JDK_JAVA_OPTIONS<")),
        "{site}"
    );
}
