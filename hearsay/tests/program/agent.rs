//! Tests `hearsay agent` as a process: signals, restarts, notifications to systemd, its socket, and a log that cannot
//! be written.

use std::fs::{self, File};
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::net::{UnixDatagram, UnixStream};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use hearsay_testing::http::Request;
use hearsay_testing::{need, require, require_that, until};

use crate::support::{CommandOutput, Process, Sandbox, Signal, clean_command, hearsay, run, wait_for_text};

#[test]
fn signals_reload_count_and_end() {
    let sandbox = Sandbox::new(52);
    let file = sandbox.write("a.toml", "log = \"info\"\n");
    let mut agent = sandbox.start_agent(1, &["--config", &file]);
    agent.wait_for_log("started");

    sandbox.write(
        "a.toml",
        "log = \"info\"\ntags = { rack = \"7\" }\nnetwork = \"blue\"\n",
    );
    agent.process.signal(Signal::HUP);
    agent.wait_for_log("reloaded changed=\"tags\" restart=\"network\"");

    sandbox.write("a.toml", "log = \"info\"\nrack = 7\n");
    agent.process.signal(Signal::HUP);
    agent.wait_for_log("a.toml:2: there is no setting `rack`");

    sandbox.write("a.toml", "log = \"debug\"\nleave_on_terminate = false\n");
    agent.process.signal(Signal::HUP);
    agent.wait_for_log("reloaded changed=\"tags,log,leave_on_terminate\"");

    agent.process.signal(Signal::USR1);
    agent.wait_for_log("counters: ");

    agent.process.signal(Signal::INT);
    assert_eq!(agent.process.wait_for_exit(), Some(0));
    agent.wait_for_log("ending goodbye=true");
}

#[test]
#[cfg(feature = "ssh")]
fn every_reload_names_a_setting_that_waits_for_a_restart() {
    let sandbox = Sandbox::new(244);
    let file = sandbox.write("a.toml", "log = \"info\"\n");
    let agent = sandbox.start_agent(1, &["--config", &file]);
    agent.wait_for_log("started");

    sandbox.write("a.toml", "log = \"info\"\nssh = \"far\"\nssh_config = \"/none\"\n");
    agent.process.signal(Signal::HUP);
    agent.wait_for_log("reloaded changed=\"\" restart=\"ssh,ssh_config\"");

    sandbox.write("a.toml", "log = \"debug\"\nssh = \"far\"\nssh_config = \"/none\"\n");
    agent.process.signal(Signal::HUP);
    agent.wait_for_log("reloaded changed=\"log\" restart=\"ssh,ssh_config\"");
}

#[test]
fn a_reload_that_hangs_stops_neither_the_agent_nor_its_end() {
    let sandbox = Sandbox::new(58);
    let pipe = sandbox.path("a.toml");
    mkfifo(&pipe);
    let mut agent = sandbox.start_agent(1, &["--config", pipe.to_str().unwrap()]);
    fs::write(&pipe, "log = \"info\"\n").unwrap();
    agent.run_ok(&["members", "--wait", "1"]);

    // Nobody writes to the pipe this time, so the reload blocks.
    agent.process.signal(Signal::HUP);
    agent.run_ok(&["event", "tick"]);
    agent.process.terminate();
}

#[test]
fn sigterm_is_a_goodbye_unless_the_settings_say_otherwise() {
    let sandbox = Sandbox::new(53);
    let [n1, mut n2, mut n3] = sandbox.start_three_agents();

    n2.process.terminate();
    until("n2 to be left", || {
        n1.run_ok(&["members", "--state", "left"]).contains("n2")
    });

    n3.process.signal(Signal::INT);
    assert_eq!(n3.process.wait_for_exit(), Some(0));
    until("n3 to be left", || {
        n1.run_ok(&["members", "--state", "left"]).contains("n3")
    });

    let mut n2 = sandbox.start_agent(2, &["--leave-on-terminate", "false"]);
    n1.run_ok(&["members", "--wait", "2"]);
    n2.process.terminate();

    let n2 = sandbox.start_agent(2, &[]);
    n2.run_ok(&["members", "--wait", "2"]);

    let lines = n1.run_ok(&["watch", "--after", "0", "--count", "6", "member"]);
    let lines: Vec<_> = lines
        .lines()
        .map(|line| line.split("  ").skip(1).take(2).collect::<Vec<_>>().join(" "))
        .collect();
    // The first two lines report that n2 and n3 have joined.
    let after_joins = &lines[2..];
    assert_eq!(
        after_joins,
        [
            "n2 member.left",
            "n3 member.left",
            "n2 member.alive",
            "n2 member.restarted"
        ],
        "{lines:?}"
    );
}

#[test]
fn leaving_with_events_that_nobody_took_is_a_failure() {
    let sandbox = Sandbox::new(180);
    // Their seed n1 is not running, so each agent stays alone.
    let [mut n2, n3] = [2, 3].map(|number| sandbox.start_agent(number, &[]));
    for agent in [&n2, &n3] {
        agent.run_ok(&["members", "--wait", "1"]);
        agent.run_ok(&["event", "lost"]);
    }

    n2.process.signal(Signal::TERM);
    assert_eq!(n3.run(&["leave"]).code, Some(1));
    assert_eq!(n2.process.wait_for_exit(), Some(1));
}

#[test]
fn a_log_that_cannot_be_written_ends_nothing() {
    let sandbox = Sandbox::new(54);
    let pipe = sandbox.path("pipe");
    mkfifo(&pipe);
    // The pipe has a reader that never reads.
    let _reader = File::options().read(true).write(true).open(&pipe).unwrap();
    let blocked: Stdio = File::options().write(true).open(&pipe).unwrap().into();
    let full: Stdio = File::options().write(true).open("/dev/full").unwrap().into();

    for (number, stderr) in [(1, blocked), (2, full)] {
        let api = sandbox.path(&format!("{number}.sock"));
        let api = api.to_str().unwrap();
        let bind = sandbox.address(number);
        let child = hearsay(&["agent", "--bind", &bind, "--api", api, "--log", "trace"])
            .stderr(stderr)
            .spawn();
        let mut child = Process(child.unwrap());

        let ended = run(&["members", "--api", api, "--wait", "1"]);
        assert_eq!(ended.code, Some(0), "{ended:?}");

        // Each signal makes the agent log at least about 100 bytes, so 1000 signals overfill the pipe's 64 KiB.
        for _ in 0..1000 {
            child.signal(Signal::USR1);
            std::thread::sleep(Duration::from_millis(1));
        }

        let ended = run(&["members", "--api", api]);
        assert!(ended.stdout.contains(&bind), "{ended:?}");
        child.terminate();
    }
}

#[test]
fn a_killed_agent_returns_from_its_folder_without_a_seed() {
    let sandbox = Sandbox::new(55);
    let n1 = sandbox.start_agent(1, &[]);
    let folder = sandbox.path("data");
    let data = folder.to_str().unwrap();
    let mut n2 = sandbox.start_agent(2, &["--data", data]);
    n2.run_ok(&["members", "--wait", "2"]);

    let snapshot = folder.join("snapshot");
    until("a snapshot with both", || {
        fs::metadata(&snapshot).is_ok_and(|file| file.len() > 0)
    });
    // The first snapshot may not have n1 yet. The next one follows 2 s later.
    std::thread::sleep(Duration::from_secs(3));
    n2.process.0.kill().unwrap();
    assert_eq!(n2.process.wait_for_exit(), None, "it was killed");

    let api = sandbox.path("again.sock");
    let log = sandbox.path("again.log");
    let api = api.to_str().unwrap();
    let mut command = hearsay(&[
        "agent",
        "--name",
        "n2",
        "--bind",
        &sandbox.address(2),
        "--data",
        data,
        "--api",
        api,
    ]);
    let mut restarted = Process(command.stderr(File::create(&log).unwrap()).spawn().unwrap());
    wait_for_text(&log, "restored from a snapshot");

    let members = run(&["members", "--api", api, "--wait", "2"]);
    assert!(members.stdout.contains("n1"), "{members:?}");
    assert!(!n1.run_ok(&["members", "--state", "dead"]).contains("n2"));
    restarted.terminate();
}

#[test]
fn systemd_hears_when_the_agent_is_ready_and_that_it_lives() {
    let sandbox = Sandbox::new(56);
    let path = sandbox.path("notify");
    let socket = UnixDatagram::bind(&path).unwrap();
    socket.set_read_timeout(Some(Duration::from_secs(20))).unwrap();

    let bind = sandbox.address(1);
    let mut command = hearsay(&[
        "agent",
        "--bind",
        &bind,
        "--api",
        sandbox.path("n1.sock").to_str().unwrap(),
    ]);
    // systemd gives the watchdog's timeout in microseconds.
    let command = command
        .env("NOTIFY_SOCKET", &path)
        .env("WATCHDOG_USEC", "200000")
        .stderr(Stdio::null());
    let mut process = Process(command.spawn().unwrap());

    let next_notification = || {
        let mut buffer = [0; 64];
        let len = socket.recv(&mut buffer).unwrap();
        String::from_utf8_lossy(&buffer[..len]).trim().to_owned()
    };
    assert_eq!(
        [next_notification(), next_notification(), next_notification()],
        ["READY=1", "WATCHDOG=1", "WATCHDOG=1"]
    );

    process.terminate();
    until("the last word", || next_notification() == "STOPPING=1");
}

#[test]
fn an_agent_without_a_named_socket_is_found() {
    // A socket in /run/hearsay, the folder of the system's service, would take precedence.
    if !require_that(!Path::new("/run/hearsay").exists(), "a machine without /run/hearsay") {
        return;
    }

    let sandbox = Sandbox::new(57);
    let runtime = sandbox.path("");
    let folder = sandbox.path("hearsay");
    let command = |arguments: &[&str]| {
        let mut command = hearsay(arguments);
        command.env("XDG_RUNTIME_DIR", &runtime).stderr(Stdio::null());
        command
    };

    let mut agent = Process(
        command(&["agent", "--name", "n1", "--bind", &sandbox.address(1)])
            .spawn()
            .unwrap(),
    );
    let members = || command(&["members"]).output().unwrap();
    until("the agent", || {
        String::from_utf8_lossy(&members().stdout).contains("n1")
    });
    assert_eq!(fs::metadata(&folder).unwrap().permissions().mode() & 0o777, 0o700);
    agent.terminate();

    fs::set_permissions(&folder, fs::Permissions::from_mode(0o777)).unwrap();
    let ended = command(&["agent", "--bind", &sandbox.address(1)])
        .stderr(Stdio::piped())
        .output()
        .unwrap();
    assert_eq!(ended.status.code(), Some(1));
    assert!(String::from_utf8_lossy(&ended.stderr).contains("others can change it"));
}

fn mkfifo(path: &Path) {
    assert!(Command::new("mkfifo").arg(path).status().unwrap().success());
}

#[test]
fn an_agent_that_started_before_the_network_follows_it() {
    if !require(&[need::USER_NAMESPACES]) {
        return;
    }
    let sandbox = Sandbox::new(185);

    // The agent starts in a network namespace that has only loopback. Another address appears once it has begun to log.
    let script = r#"ip link set lo up
        (until [ -s log ] || [ ! -e log ]; do sleep 0.1; done; ip address add 10.9.0.1/24 dev lo) &
        exec "$0" agent --api socket --open --join 10.9.0.1:9"#;

    let log = sandbox.write("log", "");
    let mut command = clean_command("unshare");
    command.args(["--map-root-user", "--net", "sh", "-ec", script]);
    command.arg(env!("CARGO_BIN_EXE_hearsay")).current_dir(sandbox.path(""));
    let mut agent = Process(command.stderr(fs::File::create(&log).unwrap()).spawn().unwrap());

    for text in [
        "127.0.0.1:7400 is a guess",
        "restarting at 10.9.0.1",
        "address=10.9.0.1:7400",
    ] {
        wait_for_text(Path::new(&log), text);
    }
    agent.terminate();
}

#[test]
fn an_agent_removes_only_its_own_socket() {
    let sandbox = Sandbox::new(76);
    let [mut n1, n2, _n3] = sandbox.start_three_agents();

    // The path of n1's socket now leads to n2, and must survive the exit of n1.
    std::fs::rename(&n2.api, &n1.api).unwrap();
    n1.process.terminate();
    assert!(n1.run_ok(&["info"]).contains("n2"));
}

#[test]
fn seeds_come_from_a_command_whose_failures_are_named() {
    let sandbox = Sandbox::new(245);
    let n1 = sandbox.start_agent(1, &[]);

    // Each agent runs its command at once, whereas one agent would pause longer after each failure.
    let failures = [
        (
            "echo no credentials >&2; exit 3",
            "join_command has failed with exit status: 3",
        ),
        ("yes h1", "join_command prints more than 262144 bytes"),
        ("echo; echo '{\"hosts\": []}'", "other than HOST or HOST:PORT in line 2"),
        ("true", "join_command prints no seed"),
    ];
    let script = |number: u8| format!("seeds{number}.sh");
    let mut agents = Vec::new();
    for (number, (text, _)) in (2..).zip(failures) {
        let command = format!(". {}", sandbox.write(&script(number), text));
        agents.push(sandbox.start_agent(number, &["--join", "", "--join-command", &command]));
    }

    for (agent, (_, cause)) in agents.iter().zip(failures) {
        agent.wait_for_log("cannot get the list of seeds: trying again in");
        agent.wait_for_log(cause);
    }
    agents[0].wait_for_log("join_command has written \"no credentials\"");
    agents[0].wait_for_log("serving");
    let readiness = Request::new("GET", "/readyz").send(UnixStream::connect(&agents[0].api).unwrap());
    let readiness = readiness.json().to_string();
    assert!(
        readiness.contains("exit status: 3") && !readiness.contains("credentials"),
        "{readiness}"
    );

    let from_windows = format!("\u{feff}{},\t{}\r\n", sandbox.address(1), sandbox.address(2));
    let list = sandbox.write("seeds.txt", &from_windows);
    for number in 2..=5 {
        sandbox.write(&script(number), &format!("cat {list}"));
    }
    n1.run_ok(&["members", "--wait", "5"]);
}

#[test]
fn a_command_for_seeds_that_hangs_ends_with_the_agent() {
    let sandbox = Sandbox::new(246);
    let pid_file = sandbox.path("pid");
    let command = format!("sleep 60 & echo $! > {}; wait", pid_file.display());
    let mut agent = sandbox.start_agent(1, &["--join-command", &command]);
    wait_for_text(&pid_file, "\n");
    agent.run_ok(&["members", "--wait", "1"]);

    agent.process.terminate();
    let status = format!("/proc/{}/status", fs::read_to_string(pid_file).unwrap().trim());
    until("the end of the command's child", || {
        !fs::read_to_string(&status).is_ok_and(|status| status.contains("(sleeping)"))
    });
}

/// The host has its default route at 10.1.0.2, and its cluster at 10.2.0.2. The seed, in a namespace of its own, has no
/// route to the first address. The script's arguments are the program and the flags of the host's agent.
const TWO_NETWORKS: &str = r#"
hearsay=$1
shift
trap 'kill $seed $host' EXIT
ip link set lo up
export HEARSAY_OPEN=true
ip link add outer up type veth peer name gateway
ip link set gateway up
ip address add 10.1.0.2/24 dev outer
ip route add default via 10.1.0.254

unshare --net "$hearsay" --api seed.sock agent --name seed --bind 0.0.0.0 --advertise 10.2.0.1 2>seed.log &
seed=$!
until grep -qs serving seed.log; do sleep 0.05; done
ip link add inner up type veth peer name eth0 netns $seed
ip address add 10.2.0.2/24 dev inner
nsenter --target $seed --net sh -ec 'ip address add 10.2.0.1/24 dev eth0; ip link set eth0 up'

echo 'hosts: files' >nsswitch.conf
touch hosts
mount --bind nsswitch.conf /etc/nsswitch.conf
mount --bind hosts /etc/hosts
"$hearsay" --api host.sock agent --name host "$@" 2>host.log &
host=$!
until grep -qs 'cannot resolve\|cannot get' host.log; do sleep 0.05; done

echo '10.2.0.1 seed.test' >hosts
"$hearsay" --api seed.sock members --wait 2
"#;

#[test]
fn an_agent_follows_the_route_to_a_seed_that_becomes_known_late() {
    if !require(&[need::INTERFACES, need::MOUNTS]) {
        return;
    }

    for seeds in ["--join=seed.test", "--join-command=cut -d ' ' -f 1 hosts"] {
        let sandbox = Sandbox::new(0);
        let mut script = clean_command("timeout");
        script.args(["40", "unshare", "--net", "--mount", "sh", "-ec", TWO_NETWORKS, "-"]);
        script.args([env!("CARGO_BIN_EXE_hearsay"), "--follow-seed-route", seeds]);
        let ended = CommandOutput::from(script.current_dir(sandbox.path("")).output().unwrap());

        let log = fs::read_to_string(sandbox.path("host.log")).unwrap_or_default();
        assert!(
            ended.code == Some(0) && ended.stdout.contains("10.2.0.2:7400"),
            "{ended:?}\n{log}"
        );
        assert!(log.contains("address=10.1.0.2:7400"), "{log}");
        assert_eq!(log.matches("restarting at 10.2.0.2").count(), 1, "{log}");
    }
}
