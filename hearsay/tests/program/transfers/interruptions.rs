//! Tests file transfers during which the server is killed or the file changes, and transfers through a proxy or after
//! the server has moved. The tests pause the demo's server with SIGSTOP to catch a transfer half-way.

use std::fs;
use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::process::Child;
use std::thread;
use std::time::{Duration, Instant};

use hearsay_testing::until;
use rustix::process::{Pid, Signal, kill_process};

use super::{binary_content, demo_path, sorted_names, write_file};
use crate::following::{spawn_hearsay, stop_process, wait_for_output};
use crate::jobs::Demo;
use crate::support::{Process, hearsay};

/// Returns a file size far above what the buffers of a connection hold: 40 MiB, or 100 MiB in a full-size test run.
fn large_file_bytes() -> usize {
    hearsay_testing::size(40 << 20, 100 << 20)
}

/// Returns the process id of the demo's server (`server`) or of a host's agent, from its lock file.
fn process_id(demo: &Demo, name: &str) -> Pid {
    let lock = fs::read_to_string(demo_path(demo, &format!("demo/{name}/lock"))).unwrap();
    Pid::from_raw(lock.trim().parse().unwrap()).unwrap()
}

/// Returns the size of the largest file in a folder, or 0 if there is none.
fn largest_file_size(folder: &str) -> u64 {
    let files = sorted_names(folder)
        .into_iter()
        .filter_map(|name| fs::metadata(format!("{folder}/{name}")).ok());
    files.map(|file| file.len()).max().unwrap_or(0)
}

/// Pauses the server with SIGSTOP as soon as a file in `folder` has reached 1 MiB, and returns that file's size.
fn freeze_server(demo: &Demo, folder: &str) -> u64 {
    let server = process_id(demo, "server");
    let started = Instant::now();

    // This loop polls by itself, because the transfer could finish during one of the pauses of `until`.
    while largest_file_size(folder) < 1 << 20 {
        assert!(
            started.elapsed() < Duration::from_secs(60),
            "nothing arrives in {folder}"
        );
        thread::sleep(Duration::from_millis(1));
    }

    kill_process(server, Signal::STOP).unwrap();
    largest_file_size(folder)
}

/// Kills the server, waits until its lock is free, and starts it again.
fn restart_server(demo: &Demo) {
    let server = process_id(demo, "server");
    kill_process(server, Signal::KILL).unwrap();

    let lock = fs::File::open(demo_path(demo, "demo/server/lock")).unwrap();
    until("its exit", || lock.try_lock().is_ok());
    drop(lock);

    demo.run_ok(&["demo", "up", "1"]);
}

/// Waits for a command that must succeed, and returns its standard output and standard error.
fn wait_for_success(child: Child) -> (String, String) {
    let ended = wait_for_output(child);
    assert_eq!(ended.code, Some(0), "{ended:?}");
    (ended.stdout, ended.stderr)
}

#[test]
fn upload_fetch_and_get_go_on_after_the_server_was_killed() {
    let demo = Demo::up("1");
    let content = binary_content(large_file_bytes());
    let local = write_file(&demo, "large", &content, 0o644);
    let remote = write_file(&demo, "there/large", b"old", 0o644);

    // The server is killed twice for each command: once on the file's way to the server, and once on its way from
    // there.
    let put = spawn_hearsay(&demo, &["put", &local, &remote, "--on", "h1"]);
    assert!(freeze_server(&demo, &demo_path(&demo, "demo/server/artifacts/parts")) < large_file_bytes() as u64);
    restart_server(&demo);

    let fetched = freeze_server(&demo, &demo_path(&demo, "there"));
    assert_eq!(fs::read(&remote).unwrap(), b"old");
    restart_server(&demo);

    let (out, error) = wait_for_success(put);
    assert!(
        error.contains("the upload of") && error.contains("is interrupted"),
        "{error}"
    );
    let offset = out
        .split_once("resuming at byte ")
        .and_then(|(_, rest)| rest.split(' ').next()?.parse::<u64>().ok());
    assert!(offset >= Some(fetched), "{out}");
    assert!(fs::read(&remote).unwrap() == content);

    let get = spawn_hearsay(&demo, &["get", &remote, &demo_path(&demo, "got"), "--on", "h1"]);
    // The server stores the file from a host in `fetched/JOB/STAGE-HOST`, and `get` is the second job.
    freeze_server(&demo, &demo_path(&demo, "demo/server/fetched/2/1-h1"));
    restart_server(&demo);

    freeze_server(&demo, &demo_path(&demo, "got/h1"));
    restart_server(&demo);

    assert!(wait_for_success(get).1.contains("the download for h1 is interrupted"));
    assert!(fs::read(demo_path(&demo, "got/h1/large")).unwrap() == content);
}

#[test]
fn a_changing_file_is_noticed_and_a_cancelled_fetch_leaves_nothing() {
    let demo = Demo::up("1");
    let local = write_file(&demo, "large", &binary_content(large_file_bytes()), 0o644);
    let remote = write_file(&demo, "there/large", b"old", 0o644);

    let add = spawn_hearsay(&demo, &["artifact", "add", &local]);
    freeze_server(&demo, &demo_path(&demo, "demo/server/artifacts/parts"));
    fs::File::options()
        .append(true)
        .open(&local)
        .unwrap()
        .write_all(b"more")
        .unwrap();
    kill_process(process_id(&demo, "server"), Signal::CONT).unwrap();

    let ended = wait_for_output(add);
    assert!(
        ended.code == Some(1) && ended.stderr.contains("changed while it was read"),
        "{ended:?}"
    );

    let put = spawn_hearsay(&demo, &["put", &local, &remote, "--on", "h1"]);
    freeze_server(&demo, &demo_path(&demo, "there"));
    // The server is paused, so the test cancels the task on the host. It creates the file `cancel` in the folder of the
    // host's first task, as the agent would.
    fs::write(demo_path(&demo, "demo/h1/orders/1/cancel"), "").unwrap();
    until("the end of the fetch", || {
        sorted_names(demo_path(&demo, "there")) == ["large"]
    });

    kill_process(process_id(&demo, "server"), Signal::CONT).unwrap();
    assert!(
        wait_for_output(put)
            .stdout
            .contains(&format!("cancelled: {remote} is as before"))
    );
}

#[test]
fn get_accepts_a_file_that_grows_but_not_one_that_is_rewritten() {
    let demo = Demo::up("1");
    let content = binary_content(large_file_bytes());
    let remote = write_file(&demo, "there/large", &content, 0o644);
    for (job, is_rewritten) in [(1, false), (2, true)] {
        let get = spawn_hearsay(&demo, &["get", &remote, &demo_path(&demo, "got"), "--on", "h1"]);
        freeze_server(&demo, &demo_path(&demo, &format!("demo/server/fetched/{job}/1-h1")));

        if is_rewritten {
            fs::File::options()
                .write(true)
                .open(&remote)
                .unwrap()
                .write_all(b"another start")
                .unwrap();
        }
        fs::File::options()
            .append(true)
            .open(&remote)
            .unwrap()
            .write_all(b"more")
            .unwrap();

        kill_process(process_id(&demo, "server"), Signal::CONT).unwrap();
        let ended = wait_for_output(get);
        let outcome = (ended.code, ended.stdout.contains("changed while it was read"));
        assert_eq!(outcome, (Some(is_rewritten.into()), is_rewritten), "{ended:?}");
        assert!(fs::read(demo_path(&demo, "got/h1/large")).unwrap() == content);
    }
}

/// Forwards the HTTP requests of one client to the server. Like nginx, it answers 413 to a body of more than
/// `body_bytes_max` bytes.
fn forward_requests(mut client: &TcpStream, server: &str, body_bytes_max: u64) -> io::Result<()> {
    let mut server = TcpStream::connect(server)?;
    let mut requests = BufReader::new(client.try_clone()?);
    let mut from_server = server.try_clone()?;
    let mut to_client = client.try_clone()?;
    thread::spawn(move || io::copy(&mut from_server, &mut to_client));

    loop {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            if requests.read_line(&mut head)? == 0 {
                return Ok(());
            }
        }

        let length = head
            .lines()
            .find_map(|line| line.strip_prefix("content-length: ")?.parse().ok())
            .unwrap_or(0);
        if length > body_bytes_max {
            io::copy(&mut requests.by_ref().take(length), &mut io::sink())?;
            client.write_all(b"HTTP/1.1 413 Too Large\r\ncontent-type: text/html\r\ncontent-length: 0\r\n\r\n")?;
        } else {
            server.write_all(head.as_bytes())?;
            io::copy(&mut requests.by_ref().take(length), &mut server)?;
        }
    }
}

#[test]
fn parts_shrink_to_the_limit_of_a_proxy() {
    let demo = Demo::up("1");
    let login = fs::read_to_string(demo_path(&demo, "login.toml")).unwrap();
    // The first number in this file is the port of the server's HTTP API.
    let ports = fs::read_to_string(demo_path(&demo, "demo/ports")).unwrap();
    let server = format!("127.0.0.1:{}", ports.split(' ').next().unwrap());
    let local = write_file(&demo, "large", &binary_content(3_000_000), 0o644);

    for (body_bytes_max, code) in [(1000, 1), (1_000_000, 0)] {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let target = server.clone();
        let login = demo.0.write(
            "proxy.toml",
            &login.replace(&server, &listener.local_addr().unwrap().to_string()),
        );
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let target = target.clone();
                thread::spawn(move || forward_requests(&client, &target, body_bytes_max));
            }
        });

        let ended = hearsay(&["artifact", "add", &local])
            .env("HEARSAY_LOGIN", login)
            .output()
            .unwrap();
        let error = String::from_utf8_lossy(&ended.stderr);
        assert_eq!(
            (ended.status.code(), error.contains("raise the proxy's limit")),
            (Some(code), code == 1),
            "{error}"
        );
    }
}

#[test]
fn a_host_fetches_from_the_present_address_of_its_server() {
    let demo = Demo::up("1");
    stop_process(&demo, "h1");

    // The host's stored enrolment gets an address at which nothing listens, as if the server had moved away from there.
    let file = demo_path(&demo, "demo/h1/server");
    let mut enrolment: serde_json::Value = serde_json::from_slice(&fs::read(&file).unwrap()).unwrap();
    let current_token = enrolment["token"].as_str().unwrap().to_owned();
    let mut stale_token: hearsay_control::session::token::JoinToken = current_token.parse().unwrap();
    stale_token.server = TcpListener::bind("127.0.0.1:0")
        .unwrap()
        .local_addr()
        .unwrap()
        .to_string();
    enrolment["token"] = stale_token.to_string().into();
    fs::write(&file, enrolment.to_string()).unwrap();

    let data = demo_path(&demo, "demo/h1");
    let api = demo_path(&demo, "h1.sock");
    let mut agent = hearsay(&[
        "agent",
        "--data",
        &data,
        "--name",
        "h1",
        "--bind",
        "127.0.0.1:0",
        "--api",
        &api,
    ]);
    let _agent = Process(
        agent
            .env("HEARSAY_SERVER", current_token)
            .stderr(std::process::Stdio::null())
            .spawn()
            .unwrap(),
    );

    let local = write_file(&demo, "new", &binary_content(10), 0o644);
    let remote = demo_path(&demo, "there");
    let ended = demo.run(&[
        "put",
        &local,
        &remote,
        "--on",
        "h1",
        "--wait",
        "30s",
        "--timeout",
        "20s",
    ]);
    assert_eq!(ended.code, Some(0), "{ended:?}");
}
