//! Tests that a plain reboot respects a service. Its hosts are simulated machines, which have joined a demo's server.

use std::fs;
use std::path::Path;
use std::process::Stdio;

use hearsay_testing::{need, require, require_that, until};
use serde_json::Value;

use crate::jobs::Demo;
use crate::support::{Process, clean_command};

/// Process 1 of a machine with its own mount and PID namespaces. Its `reboot` stops this process, and with it the
/// machine. `/run` is empty, so the real service manager cannot be reached, and this script starts the member at boot.
const INIT: &str = r#"
    set -e
    mount -t tmpfs tmpfs /run
    mount -t tmpfs tmpfs /usr/local/sbin
    printf '#!/bin/sh\nkill -TERM 1\n' >/usr/local/sbin/reboot
    chmod 755 /usr/local/sbin/reboot
    echo "machine-$3" >"$1/$3.id"
    mount --bind "$1/$3.id" /etc/machine-id
    trap 'exit 0' TERM
    if [ -e "$1/$3.scripts" ]; then
        (cd "$(cat "$1/$3.scripts")" && HEARSAY_HOST=$3 exec "$2" step run-member "$1/$3/services/pair/node") &
    fi
    "$2" agent --name "$3" --bind 127.0.0.1:0 --api "$1/$3.sock" --data "$1/$3" --server "$4" &
    wait"#;

/// The scripts of the stack. The test controls them with the files `HOST.sick` and `busy`.
const SCRIPTS: [(&str, &str); 3] = [
    (
        "run.sh",
        r#"dirname "$(readlink -f "$0")" >"$at/$HEARSAY_HOST.scripts"; exec sleep 1000"#,
    ),
    (
        "check.sh",
        r#"[ ! -e "$at/$HEARSAY_HOST.sick" ] || { touch "$at/checked"; echo sick; exit 1; }"#,
    ),
    (
        "safe.sh",
        r#"[ ! -e "$at/busy" ] || { echo the quorum needs it; exit 1; }"#,
    ),
];

/// A machine's name, its token for joining, and its process 1.
struct Machine {
    name: &'static str,
    token: String,
    init: Process,
}

impl Machine {
    fn enrol(demo: &Demo, name: &'static str) -> Self {
        let added: Value = serde_json::from_str(&demo.run_ok(&["host", "add", name, "--json"])).unwrap();
        Self::boot(demo, name, added["token"].as_str().unwrap().to_owned())
    }

    fn boot(demo: &Demo, name: &'static str, token: String) -> Self {
        let mut command = clean_command("unshare");
        command.args([
            "--mount",
            "--pid",
            "--fork",
            "--kill-child",
            "--mount-proc",
            "sh",
            "-c",
            INIT,
            "init",
        ]);
        command
            .arg(demo.0.path(""))
            .args([env!("CARGO_BIN_EXE_hearsay"), name, &token]);

        let log = fs::File::create(demo.0.path(&format!("{name}.log"))).unwrap();
        let init = command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log).spawn();
        Self { name, token, init: Process(init.unwrap()) }
    }

    /// Waits until the machine has shut down, and boots it again.
    fn come_back(mut self, demo: &Demo) -> Self {
        assert_eq!(self.init.wait_for_exit(), Some(0));
        Self::boot(demo, self.name, self.token)
    }

    fn is_up(&mut self) -> bool {
        self.init.0.try_wait().unwrap().is_none()
    }
}

#[test]
fn the_hosts_of_a_service_reboot_in_turn_when_it_can_spare_them() {
    if !require(&[need::PID_NAMESPACES]) || !require_that(Path::new("/etc/machine-id").exists(), "/etc/machine-id") {
        return;
    }

    let demo = Demo::up("1");
    let run = |line: &str| demo.run(&Vec::from_iter(line.split(' ')));
    let [mut first, mut second] = ["m1", "m2"].map(|name| Machine::enrol(&demo, name));
    until("the machines", || run("exec --on m1,m2 -- true").code == Some(0));

    fs::create_dir_all(demo.0.path("stack/node")).unwrap();
    demo.0.write(
        "stack/stack.toml",
        "name = 'pair'\nversion = '1'\n[[role]]\nname = 'node'\n",
    );
    for (name, line) in SCRIPTS {
        demo.0.write(
            &format!("stack/node/{name}"),
            &format!("at='{}'\n{line}\n", demo.0.path("").display()),
        );
    }
    demo.run_ok(&["stack", "add", demo.0.path("stack").to_str().unwrap()]);
    demo.run_ok(&[
        "service", "add", "pair", "--stack", "pair", "--on", "m1,m2", "--soak", "0s",
    ]);

    demo.0.write("busy", "");
    let refused = run("reboot --on m1,m2 --timeout 12s");
    let output = format!("{refused:?}");
    assert!(
        refused.code == Some(1) && output.contains("not rebooted: pair cannot spare its member"),
        "{output}"
    );
    assert!(first.is_up() && second.is_up());

    fs::remove_file(demo.0.path("busy")).unwrap();
    let job = run("reboot --on m1,m2 --detach").stdout.trim().replace("job ", "");
    first.init.wait_for_exit();
    demo.0.write("m1.sick", "");
    let mut first = first.come_back(&demo);
    until("a check after the boot", || demo.0.path("checked").exists());
    assert!(second.is_up() && run(&format!("job show {job}")).stdout.contains("PENDING"));

    fs::remove_file(demo.0.path("m1.sick")).unwrap();
    let mut second = second.come_back(&demo);
    let ended = run(&format!("job follow {job}"));
    assert_eq!(ended.code, Some(0), "{ended:?}");

    demo.0.write("busy", "");
    run("reboot --on m1,m2 --ignore-services --detach");
    assert_eq!([first.init.wait_for_exit(), second.init.wait_for_exit()], [Some(0); 2]);
}
