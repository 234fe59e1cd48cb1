//! Tests `hearsay demo up` when another program holds the port that the demo wants for its server. The demo saves its
//! ports in the file `demo/ports`.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::sync::mpsc::{self, Receiver};
use std::thread;
use std::time::Duration;

use crate::jobs::Demo;
use crate::support::Sandbox;

/// Responds to each request as a healthy server would. Returns a channel that receives the first line of each request.
fn impersonate_server(listener: TcpListener) -> Receiver<String> {
    let (sender, requests) = mpsc::channel();

    thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let lines = BufReader::new(&stream).lines().map_while(Result::ok);
            let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();

            let _ = sender.send(head.into_iter().next().unwrap_or_default());
            let _ = stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\nConnection: close\r\n\r\n{}");
        }
    });
    requests
}

/// Returns the HTTP port that the demo has saved, or `None` if it has not chosen one yet.
fn http_port(demo: &Demo) -> Option<u16> {
    fs::read_to_string(demo.0.path("demo/ports"))
        .ok()?
        .split_once(' ')?
        .0
        .parse()
        .ok()
}

#[test]
fn another_program_at_the_saved_port_is_not_taken_for_the_server() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    let requests = impersonate_server(listener);

    let demo = Demo(Sandbox::new(0));
    fs::create_dir(demo.0.path("demo")).unwrap();
    demo.0.write("demo/ports", &format!("{port} 0"));

    let ended = demo.run(&["demo", "up", "1"]);
    assert!(
        ended.code == Some(1) && ended.stderr.contains("Address already in use"),
        "{ended:?}"
    );
    assert_eq!(requests.try_recv().ok(), None);
}

#[test]
fn a_new_demo_draws_again_if_its_port_is_taken_before_the_server_starts() {
    let demo = Demo(Sandbox::new(0));

    thread::scope(|scope| {
        let up = scope.spawn(|| demo.run(&["demo", "up", "1"]));
        while http_port(&demo).is_none() && !up.is_finished() {
            thread::sleep(Duration::from_millis(1));
        }

        // The server creates its database before it listens, so it loses this race on all but a very busy machine.
        let first_port = http_port(&demo).unwrap();
        let requests = TcpListener::bind(("127.0.0.1", first_port))
            .ok()
            .map(impersonate_server);

        let ended = up.join().unwrap();
        assert_eq!(ended.code, Some(0), "{ended:?}");
        if let Some(requests) = requests {
            assert_ne!(http_port(&demo), Some(first_port));
            assert_eq!(requests.try_recv().ok(), None);
        }
    });

    assert!(
        demo.run_ok(&["exec", "--on", "h1", "--", "echo", "served"])
            .contains("served")
    );
}
