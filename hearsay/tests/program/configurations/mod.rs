//! Tests `hearsay plan`, `apply` and `drift` on a demo. Its hosts share one disk, so each has its files in a folder of
//! its own. Units need systemd, and are tested by the long checks of the area `configuration`.

mod drift;
mod files;

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::process::Command;

use serde_json::Value;

use crate::following::{spawn_hearsay, stop_process, wait_for_output};
use crate::jobs::Demo;
use crate::support::CommandOutput;

/// A demo with the folder `fleet`, which gives each host the file `app.conf`. Its check demands a port.
struct Fleet {
    demo: Demo,
    hosts: Vec<String>,
}

impl Fleet {
    fn with_hosts(count: usize) -> Self {
        let hosts = (1..=count).map(|i| format!("h{i}")).collect();
        let fleet = Self { demo: Demo::up(&count.to_string()), hosts };
        fleet.write("fleet/app.conf.j2", "port = {{ port }}\n");
        fleet.set_port("80");
        fleet
            .declare(r#"file."DIR/app.conf" = { template = "app.conf.j2", check = "grep -q '= [0-9]' DIR/app.conf" }"#);
        fleet
    }

    fn path(&self, name: &str) -> PathBuf {
        self.demo.0.path(name)
    }

    fn write(&self, name: &str, text: &str) {
        fs::create_dir_all(self.path(name).parent().unwrap()).unwrap();
        fs::write(self.path(name), text).unwrap();
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap_or_else(|_| "missing".to_owned())
    }

    fn mode(&self, name: &str) -> u32 {
        fs::symlink_metadata(self.path(name)).unwrap().permissions().mode() & 0o7777
    }

    fn set_port(&self, port: &str) {
        self.write("fleet/all.toml", &format!("on = 'all'\nvars.port = '{port}'\n"));
    }

    /// Gives each host these lines, in which `DIR` stands for its folder.
    fn declare(&self, lines: &str) {
        self.hosts.iter().for_each(|host| self.declare_for(host, host, lines));
    }

    fn declare_for(&self, host: &str, on: &str, lines: &str) {
        let lines = lines.replace("DIR", self.path(host).to_str().unwrap());
        self.write(&format!("fleet/{host}.toml"), &format!("on = '{on}'\n{lines}\n"));
    }

    /// Returns the ports of all hosts.
    fn ports(&self) -> String {
        let port = |host| self.read(&format!("{host}/app.conf")).replace("port = ", "");
        Vec::from_iter(self.hosts.iter().map(|host| port(host).trim().to_owned())).join(" ")
    }

    /// Runs a line of words, in which `FOLDER` stands for the folder. The output has no path of the test.
    fn run(&self, line: &str) -> CommandOutput {
        let line = line.replace("FOLDER", self.path("fleet").to_str().unwrap());
        let mut ended = self.demo.run(&Vec::from_iter(line.split(' ')));
        for text in [&mut ended.stdout, &mut ended.stderr] {
            *text = text.replace(self.path("").to_str().unwrap(), "");
        }
        ended
    }

    /// Asserts that a line exits with `code`, and prints `expected`. Returns all that it has printed.
    #[track_caller]
    fn assert_exit(&self, line: &str, code: i32, expected: &str) -> String {
        let ended = self.run(line);
        let printed = format!("{}{}", ended.stdout, ended.stderr);
        assert!(
            ended.code == Some(code) && printed.contains(expected),
            "{line}: {ended:?}"
        );
        printed
    }

    #[track_caller]
    fn apply(&self, expected: &str) -> String {
        self.assert_exit("apply FOLDER --soak 0s", 0, expected)
    }

    /// Returns the number of the newest update.
    fn last_update(&self) -> u64 {
        let newest: Value = serde_json::from_str(&self.run("update ls --limit 1 --json").stdout).unwrap();
        newest["id"].as_u64().unwrap()
    }

    #[track_caller]
    fn roll_back(&self, id: u64) {
        self.assert_exit(&format!("update rollback {id}"), 0, "ROLLED_BACK");
    }

    fn set_secret(&self, value: &str) {
        let mut child = spawn_hearsay(&self.demo, &["secret", "set", "pw", "--cluster", "demo"]);
        std::io::Write::write_all(&mut child.stdin.take().unwrap(), value.as_bytes()).unwrap();
        assert_eq!(wait_for_output(child).code, Some(0));
    }

    /// Returns the files below a folder of the test that contain a text.
    fn files_with(&self, folder: &str, text: &str) -> Vec<PathBuf> {
        let found = Command::new("grep")
            .args(["-rlaF", "-D", "skip", text])
            .arg(self.path(folder))
            .output();
        String::from_utf8(found.unwrap().stdout)
            .unwrap()
            .lines()
            .map(PathBuf::from)
            .collect()
    }
}

#[test]
fn a_folder_is_planned_applied_once_and_rolled_back() {
    let fleet = Fleet::with_hosts(2);
    fleet.assert_exit(
        "plan FOLDER",
        4,
        "h1\n  file h1/app.conf: is missing\n    @@ -0,0 +1 @@\n    +port = 80\nh2\n",
    );
    assert_eq!(fleet.ports(), "missing missing");

    fleet.apply("SUCCESSFUL: 2 updated");
    let first = fleet.last_update();
    assert_eq!(
        (fleet.ports().as_str(), fleet.mode("h1/app.conf"), fleet.mode("h1")),
        ("80 80", 0o644, 0o755)
    );
    fleet.assert_exit("plan FOLDER", 0, ": 2 unchanged\n");

    let written_at = || fs::metadata(fleet.path("h1/app.conf")).unwrap().modified().unwrap();
    let before = written_at();
    fleet.apply("SUCCESSFUL: 2 unchanged");
    assert_eq!(written_at(), before);

    fleet.set_port("81");
    fleet.apply("h2  file h2/app.conf: content differs");
    let second = fleet.last_update();
    fleet.assert_exit(
        &format!("update show {second}"),
        0,
        "h1  file h1/app.conf: content differs",
    );
    fleet.assert_exit(&format!("job log {second}"), 0, "+port = 81");
    fleet.assert_exit(&format!("update rollback {first}"), 1, "check out the old commit");

    fleet.apply("SUCCESSFUL: 2 unchanged");
    fleet.roll_back(second);
    assert_eq!(fleet.ports(), "80 80");
    fleet.assert_exit("drift", 0, "nothing has drifted");
}

#[test]
fn a_failure_on_the_last_host_leaves_all_as_they_were() {
    let fleet = Fleet::with_hosts(3);
    fleet.write("fleet/odd.toml", "on = 'h3'\nvars.port = 'none'\n");
    fleet.assert_exit(
        "apply FOLDER --soak 0s",
        1,
        "ROLLED_BACK: 3 restored; h3: installation failed: the check",
    );
    assert!(fleet.hosts.iter().all(|host| !fleet.path(host).exists()));

    fleet.write("fleet/odd.toml", "# Nothing is odd.\n");
    fleet.apply("3 updated");

    // This file passes its check, and only the health check notices it.
    let health = format!("health = '! grep 82 {}'", fleet.path("h3/app.conf").display());
    fleet.write("fleet/odd.toml", &format!("on = 'h3'\n{health}\n"));
    fleet.set_port("82");
    fleet.assert_exit(
        "apply FOLDER --soak 0s --ready 0s",
        1,
        "ROLLED_BACK: 3 restored; h3: health check failed",
    );
    assert_eq!(fleet.ports(), "80 80 80");
}

#[test]
fn a_mistake_in_the_folder_changes_no_host() {
    let fleet = Fleet::with_hosts(2);
    fleet.write("fleet/all.toml", "on = 'h1'\nvars.port = 80\n");
    fleet.assert_exit("apply FOLDER", 1, "h2: app.conf.j2:1: undefined");

    fleet.set_port("80");
    fleet.write("h2/app.conf/inner", "");
    fleet.assert_exit("plan FOLDER", 1, "h2  failed: h2/app.conf is a folder");
    fleet.assert_exit("apply FOLDER", 1, "FAILED: 2 untouched");
    assert_eq!(fleet.ports(), "missing missing");

    fleet.declare("file.'DIR/a' = { content = '', owner = 'nobdy' }");
    fleet.assert_exit("plan FOLDER", 1, "file h1/a: this host has no user nobdy");

    fleet.write("fleet/.env", "");
    for target in ["../login.toml", ".env", "."] {
        std::os::unix::fs::symlink(target, fleet.path("fleet/stolen")).unwrap();
        fleet.assert_exit("plan FOLDER", 2, "fleet/stolen is a link that leads out of the folder");
        fs::remove_file(fleet.path("fleet/stolen")).unwrap();
    }
}

#[test]
fn no_template_is_rendered_with_a_part_of_its_variables() {
    let fleet = Fleet::with_hosts(1);
    fleet.write("inventory/hosts", "h1\n");
    fleet.write("inventory/group_vars/all/vault.yml", "$ANSIBLE_VAULT;1.1;AES256\n00\n");
    let import = format!("host import {}", fleet.path("inventory/hosts").display());
    fleet.assert_exit(&import, 0, "Vault has encrypted this file");
    fleet.assert_exit("plan FOLDER", 1, "h1: Vault has encrypted a file of its variables");

    fleet.write("inventory/group_vars/all/vault.yml", "");
    fleet.assert_exit(&import, 0, "1 changed");
    fleet.assert_exit("plan FOLDER", 4, "+port = 80");
}

#[test]
fn an_absent_host_stops_the_apply_or_is_left_behind() {
    let fleet = Fleet::with_hosts(2);
    fleet.apply("2 updated");
    fleet.set_port("81");

    stop_process(&fleet.demo, "h2");
    hearsay_testing::until("the absence", || {
        fleet.run("drift").stderr.contains("h2 is not connected")
    });
    fleet.assert_exit("plan FOLDER", 1, "not connected: h2");
    fleet.assert_exit("apply FOLDER", 1, "not connected: h2");
    fleet.assert_exit("plan FOLDER --skip-absent", 4, ": 1 to change, 1 skipped");
    fleet.assert_exit("apply FOLDER --skip-absent --soak 0s", 0, "1 skipped (h2), 1 updated");
    fleet.assert_exit("drift", 4, "h2  behind fleet");

    fleet.demo.run_ok(&["demo", "up", "2"]);
    fleet
        .demo
        .run_ok(&["schedule", "add", "keep", "--sync", "fleet", "--on", "all"]);
    fleet.assert_exit("schedule run keep", 0, "SUCCESSFUL: 1 updated");
    fleet.assert_exit("schedule run keep", 0, "no host is lagging");
    assert_eq!(fleet.ports(), "81 81");
}

#[test]
fn each_change_has_a_canary_and_hosts_share_their_lines() {
    let fleet = Fleet::with_hosts(4);
    fleet.apply("4 updated");

    // These three hosts manage one file, which the first has written by the time that the others do.
    let shared = format!("file.'{}'.content = 'x'", fleet.path("shared").display());
    fleet.write("fleet/shared.toml", &format!("on = 'h[2-4]'\n{shared}\n"));
    fleet.write("fleet/odd.toml", "on = 'h4'\nvars.port = 81\n");
    let plan: Value = serde_json::from_str(&fleet.run("plan FOLDER --json").stdout).unwrap();
    let groups = Vec::from_iter(
        plan["groups"]
            .as_array()
            .unwrap()
            .iter()
            .map(|group| group["hosts"].to_string()),
    );
    assert_eq!(groups, [r#"["h2","h3","h4"]"#, r#"["h4"]"#]);
    assert_eq!(plan["unchanged"].to_string(), r#"["h1"]"#);

    let update: Value = serde_json::from_str(&fleet.run("apply FOLDER --json").stdout).unwrap();
    let canaries = update["hosts"]
        .as_array()
        .unwrap()
        .iter()
        .map(|row| row["canary"] == true);
    assert_eq!(Vec::from_iter(canaries), [false, true, false, true], "{update}");

    // The same difference is another change if it comes from another file.
    for (name, on) in [("shared", "h[1-2]"), ("odd", "h[3-4]")] {
        let line = format!("file.'{}'.source = '{name}.txt'", fleet.path("shared").display());
        fleet.write(&format!("fleet/{name}.toml"), &format!("on = '{on}'\n{line}\n"));
        fleet.write(&format!("fleet/{name}.txt"), "y");
    }
    fleet.write("fleet/port.toml", "on = 'h4'\nvars.port = 81\n");
    let update: Value = serde_json::from_str(&fleet.run("apply FOLDER --json").stdout).unwrap();
    let canaries = update["hosts"]
        .as_array()
        .unwrap()
        .iter()
        .map(|row| row["canary"] == true);
    assert_eq!(Vec::from_iter(canaries), [true, false, true, false], "{update}");
}

#[test]
fn the_version_is_the_commit() {
    if !hearsay_testing::require_that(Command::new("git").arg("--version").output().is_ok(), "git") {
        return;
    }

    let fleet = Fleet::with_hosts(1);
    let script = "git init -q && git add . && git -c user.name=a -c user.email=a@localhost commit -qm first \
                  && touch .swap && git rev-parse HEAD";
    let commit = Command::new("sh")
        .args(["-c", script])
        .current_dir(fleet.path("fleet"))
        .output()
        .unwrap();
    let commit = str::from_utf8(&commit.stdout[..12]).unwrap();
    fleet.apply(&format!("fleet {commit} on 1 host"));
    fleet.assert_exit("history", 0, &format!("fleet {commit}\n"));

    fleet.set_port("81");
    fleet.apply(&format!("fleet {commit}+"));
}

#[test]
fn an_apply_is_found_by_the_files_that_it_has_changed() {
    let fleet = Fleet::with_hosts(2);
    // A search before the apply must not keep the index from learning of it.
    assert_eq!(fleet.run("job ls --search app.conf --json").stdout, "");
    fleet.apply("SUCCESSFUL");
    let first = fleet.last_update();
    fleet.apply("SUCCESSFUL");

    let history = fleet.run("history --host h2 --search apply").stdout;
    let results = history
        .lines()
        .filter_map(|line| Some(line.split_once("  SUCCESSFUL")?.1));
    assert!(
        results.eq([", changed  file h2/app.conf: was missing", ", unchanged"]),
        "{history}"
    );
    assert_eq!(fleet.run("history --host h2 --search h1/app.conf").stdout, "");

    let found: Value = serde_json::from_str(&fleet.run("job ls --search h1/app.conf --json").stdout).unwrap();
    assert_eq!(found["id"], first);
}
