//! Tests hosts by SSH: machines that have nothing installed, and for which an agent on another machine acts. A script
//! stands in for `ssh` here, and `checks/integrations/ssh.sh` tests with the real one.

mod binary;
mod sudo;

use std::fs::{self, File};
use std::os::unix::fs::PermissionsExt as _;
use std::process::{Command, Stdio};

use hearsay_testing::until;
use rustix::process::{Pid, kill_process};
use serde_json::Value;

use crate::following::{spawn_hearsay, wait_for_output};
use crate::jobs::Demo;
use crate::support::{CommandOutput, Process, Signal, hearsay, wait_for_text};

/// The stand-in for `ssh`. Like sshd, it gives the shell pipes and a session of its own, so killing the script does not
/// stop the "remote" processes.
///
/// It fails while the file `down` exists. It writes its arguments to `arguments`, and the ids of the two processes that
/// carry the connection to `last`.
const FAKE_SSH: &str = r#"#!/bin/sh
here=${0%/*}
echo "$*" >"$here/arguments"
[ ! -e "$here/down" ] || { echo 'Host key verification failed.' >&2; exit 255; }
echo 'A greeting of the login script'
mkfifo "$here/in$$" "$here/out$$"
(cd "$here" && exec setsid sh <"in$$" >"out$$" 2>&1) &
exec 3<&0
cat <&3 >"$here/in$$" 2>/dev/null &
input=$!
cat <"$here/out$$" 2>/dev/null &
echo "$input $!" >"$here/last"
wait $!
"#;

/// The stand-in for `cat`. It reads the machine's boot id from the file `boot`, so that `FAKE_REBOOT` can change it.
const FAKE_CAT: &str =
    "#!/bin/sh\ncase $1 in */boot_id) set -- \"${0%/*}/boot\" ;; esac\nPATH=${PATH#*:} exec cat \"$@\"\n";
/// The stand-in for `reboot`, which only changes the boot id.
const FAKE_REBOOT: &str = "#!/bin/sh\necho second >\"${0%/*}/boot\"\n";

/// The stand-in for `sudo`. It grants no rights, and only records its call by creating the file `is-root`. While the
/// file `password` exists, it fails for lack of a password.
const FAKE_SUDO: &str = r#"#!/bin/sh
[ "$1" = -n ] || exit 9
[ ! -e "${0%/*}/password" ] || { echo 'sudo: a password is required' >&2; exit 1; }
: >"${0%/*}/is-root"
shift
exec "$@"
"#;

/// A demo with the additional host `db1`, which is reached by SSH. `demo.0` is the test's temporary folder.
struct SshHost {
    _agent: Process,
    demo: Demo,
}

/// Returns the command for the agent of `db1`, with the stand-ins first in `PATH`.
fn agent_command(demo: &Demo, flags: &[&str]) -> Command {
    let mut agent = hearsay(&["agent", "--data", demo.0.path("db1").to_str().unwrap()]);
    agent.args(flags).env(
        "PATH",
        format!("{}:{}", demo.0.path("bin").display(), std::env::var("PATH").unwrap()),
    );
    agent
}

impl SshHost {
    fn new() -> Self {
        let demo = Demo::up("1");
        fs::create_dir(demo.0.path("bin")).unwrap();
        for (name, text) in [
            ("ssh", FAKE_SSH),
            ("cat", FAKE_CAT),
            ("reboot", FAKE_REBOOT),
            ("sudo", FAKE_SUDO),
            ("boot", "first"),
        ] {
            let path = demo.0.write(&format!("bin/{name}"), text);
            fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
        }

        let commands = demo.run_ok(&["host", "add", "db1", "--ssh", "root@db1"]);
        assert!(
            commands.contains("systemctl restart hearsay-ssh@db1.service"),
            "{commands}"
        );
        let (_, rest) = commands.split_once("'HEARSAY_SERVER=").unwrap();
        let token = rest.split('\'').next().unwrap();

        let mut command = agent_command(&demo, &["--ssh", "root@db1", "--name", "db1", "--server", token]);
        let log = File::create(demo.0.path("db1.log")).unwrap();
        let process = Process(command.stderr(log).spawn().unwrap());

        let host = Self { _agent: process, demo };
        until("the facts of db1", || host.listing()["facts"]["ssh"] == "root@db1");
        host
    }

    /// Returns `db1` as `host ls --json` lists it, or null if there is no such output.
    fn listing(&self) -> Value {
        serde_json::from_str(&self.demo.run(&["host", "ls", "--on", "db1", "--json"]).stdout).unwrap_or_default()
    }

    /// Runs a subcommand such as `exec` or `put` on `db1`.
    fn run(&self, subcommand: &str, arguments: &[&str]) -> CommandOutput {
        self.demo.run(&[&[subcommand, "--on", "db1"], arguments].concat())
    }

    /// Returns the output of the newest job on `db1`.
    fn last_job_log(&self) -> String {
        let job: Value = serde_json::from_str(&self.demo.run(&["job", "ls", "--limit", "1", "--json"]).stdout).unwrap();
        self.demo
            .run(&["job", "log", &job["id"].to_string(), "--host", "db1"])
            .stdout
    }

    /// Adds a stand-in that hides the machine's own program of this name.
    fn add_stand_in(&self, name: &str, text: &str) {
        let path = self.demo.0.write(&format!("bin/{name}"), text);
        fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
    }

    fn path(&self, name: &str) -> String {
        self.demo.0.path(name).display().to_string()
    }
}

/// Asserts that a command exited with 1, and printed `reason` on either output.
fn assert_fails(ended: &CommandOutput, reason: &str) {
    assert!(
        ended.code == Some(1) && format!("{}{}", ended.stdout, ended.stderr).contains(reason),
        "{reason}: {ended:?}"
    );
}

/// Returns whether a process exists and is not a zombie.
fn is_alive(pid: &str) -> bool {
    fs::read_to_string(format!("/proc/{pid}/stat")).is_ok_and(|stat| !stat.contains(") Z "))
}

#[test]
fn commands_get_their_arguments_and_options_and_steps_are_refused() {
    let host = SshHost::new();
    let words = ["a  b", "$(id) `id`; '\"\\", "", "*", "-n\nü", "%s"];
    assert_eq!(
        host.run("exec", &[&["--", "printf", "<%s>"], &words[..]].concat()).code,
        Some(0)
    );
    assert_eq!(
        host.last_job_log().trim_end(),
        words.map(|word| format!("<{word}>")).concat()
    );

    let arguments = fs::read_to_string(host.path("bin/arguments")).unwrap();
    assert!(
        arguments.starts_with("-o BatchMode=yes -o StrictHostKeyChecking=yes")
            && arguments.ends_with("-- root@db1 sh\n")
    );

    let secrets = host.demo.0.write("secrets", "B='x y'\n");
    let script = host.demo.0.write(
        "my script",
        "#!/bin/sh -e\necho \"${0##*/} $1 $A $B $PWD $HEARSAY_HOST\" >&2\nexit 3\n",
    );
    let options = [
        "--script",
        &script,
        "--env",
        "A=it's",
        "--env-file",
        &secrets,
        "--cwd",
        "/usr",
        "--",
        "one",
    ];
    assert_fails(&host.run("exec", &options), "exit code 3");
    assert_eq!(host.last_job_log(), "my script one it's x y /usr db1\n");
    assert_fails(
        &host.run("exec", &["--user", "nobody-at-all", "--", "true"]),
        "has no user nobody-at-all",
    );
    // `ssh` itself exits with 255 when it fails, so this code says nothing about the command.
    assert_fails(&host.run("exec", &["--shell", "exit 255"]), "outcome unknown");

    let batch = host
        .demo
        .run(&["batch", "run", "--on", "db1", "--count", "5", "--", "echo", "{}"]);
    assert_eq!((batch.code, batch.stdout.as_str()), (Some(0), "0\n1\n2\n3\n4\n"));
    assert_fails(
        &host.run("get", &["/etc/passwd", &host.path("got")]),
        "there is only SSH to db1",
    );
    assert_fails(&host.run("update", &["web=1", "--apt"]), "there is only SSH to db1");

    // Before it reboots, the test makes sure that `reboot` is the stand-in, so that this machine never restarts.
    host.run("exec", &["--shell", "command -v reboot"]);
    assert_eq!(host.last_job_log().trim_end(), host.path("bin/reboot"));
    assert_eq!(host.run("reboot", &["--timeout", "30s"]).code, Some(0));
    assert_eq!(fs::read_to_string(host.path("bin/boot")).unwrap(), "second\n");

    let local = agent_command(&host.demo, &["--api", &host.path("api"), "--server", "x"])
        .stdin(Stdio::null())
        .output()
        .unwrap();
    assert!(
        CommandOutput::from(local)
            .stderr
            .contains("is the folder of a host by SSH")
    );
}

#[test]
fn a_file_is_replaced_and_comes_back_after_a_failed_check() {
    let host = SshHost::new();
    let new = host.demo.0.write("new", "-ü %s \\n '\n");
    let to = host.demo.0.write("it's old", "old\n");
    fs::set_permissions(&to, fs::Permissions::from_mode(0o640)).unwrap();
    let put = |flags: &[&str]| host.run("put", &[&[new.as_str(), &to], flags].concat());

    assert!(put(&["--dry-run"]).stdout.contains("-old"));
    assert_fails(&put(&["--check", "exit 4"]), "the check ended with exit code 4");
    assert_fails(
        &put(&["--check", "sleep 60", "--timeout", "2s"]),
        "took longer than 2 s",
    );
    assert_eq!(fs::read_to_string(&to).unwrap(), "old\n");

    assert!(put(&[]).stdout.contains(" changed (mode 640)"));
    assert_eq!(fs::read(&to).unwrap(), fs::read(&new).unwrap());
    assert!(put(&["--check", "true"]).stdout.contains("unchanged (mode 640)"));

    assert!(
        host.run("put", &[&new, &host.path("fresh"), "--mode", "600"])
            .stdout
            .contains("(new file, mode 600)")
    );
    assert_fails(&host.run("put", &[&new, &host.path("no/folder")]), "there is no folder");

    let mut names = fs::read_dir(host.path(""))
        .unwrap()
        .map(|entry| entry.unwrap().file_name());
    assert!(!names.any(|name| name.to_string_lossy().starts_with(".hearsay")));
}

#[test]
fn a_cancellation_or_a_lost_connection_leaves_no_process_but_a_daemon_stays() {
    let host = SshHost::new();
    let pid_file = host.demo.0.path("pids");
    // Two processes try to escape: one starts a new session, and the other clears its environment.
    let line = format!(
        "(setsid sleep 99 & a=$!; env -i sleep 99 & echo $a $! end >{}); sleep 99",
        pid_file.display()
    );

    for is_cancelled in [true, false] {
        let exec = spawn_hearsay(&host.demo, &["exec", "--on", "db1", "--shell", &line]);
        wait_for_text(&pid_file, "end");
        let pids = fs::read_to_string(&pid_file).unwrap();
        fs::remove_file(&pid_file).unwrap();
        let have_ended = || !pids.split(' ').take(2).any(is_alive);

        if is_cancelled {
            kill_process(Pid::from_child(&exec), Signal::INT).unwrap();
            assert_fails(&wait_for_output(exec), "CANCELED");
            assert!(have_ended());
        } else {
            // Killing these processes cuts the connection.
            for pid in fs::read_to_string(host.path("bin/last")).unwrap().split_whitespace() {
                kill_process(Pid::from_raw(pid.parse().unwrap()).unwrap(), Signal::KILL).unwrap();
            }
            assert_fails(&wait_for_output(exec), "outcome unknown");
            until("the end of the processes", have_ended);
        }
    }

    assert_eq!(host.run("exec", &["--shell", "sleep 99 & echo $!"]).code, Some(0));
    let daemon = host.last_job_log();
    assert!(is_alive(daemon.trim()));
    kill_process(Pid::from_raw(daemon.trim().parse().unwrap()).unwrap(), Signal::KILL).unwrap();
}

#[test]
fn the_session_lasts_only_while_the_login_works() {
    let host = SshHost::new();

    let down = host.demo.0.write("bin/down", "");
    assert_fails(
        &host.run("exec", &["--", "true"]),
        "cannot log in to root@db1: Host key verification failed.",
    );
    // The agent probes the machine only every 15 s, so it takes a while to end the session.
    std::thread::sleep(std::time::Duration::from_secs(10));
    wait_for_text(&host.demo.0.path("db1.log"), "ending the session");
    until("the end of the session", || host.listing()["connected"] == false);

    fs::remove_file(down).unwrap();
    assert_eq!(host.run("exec", &["--", "true"]).code, Some(0));
}

#[test]
fn incomplete_settings_are_refused() {
    for (flags, reason) in [
        (&["--ssh=-oProxyCommand=x"][..], "is not a destination"),
        (&["--ssh", "db1"], "needs --server"),
        (&["--ssh", "db1", "--server", "x"], "needs --name"),
        (
            &[
                "--ssh",
                "db1",
                "--server",
                "x",
                "--name",
                "db1",
                "--ssh-config",
                "/missing",
            ],
            "cannot read /missing",
        ),
        (&["--ssh-config", "/missing"], "needs --ssh"),
    ] {
        let ended = crate::support::run(&[&["agent"], flags].concat());
        assert!(ended.code == Some(2) && ended.stderr.contains(reason), "{ended:?}");
    }
}
