//! Runs three processes of the example `cache`, and restarts each of them while a client writes.
//!
//! The members are c1 to c3, at the loopback addresses 127.0.26.1 to 127.0.26.3.

use std::net::TcpStream;
use std::process::{Child, Command};

use hearsay_testing::http::{Request, Response, connect};
use hearsay_testing::until;

use crate::example_program;

fn ip(number: usize) -> String {
    format!("127.0.26.{number}")
}

fn address(number: usize) -> String {
    format!("{}:7600", ip(number))
}

/// A running member, which is killed when this is dropped.
struct CacheMember(Child);

impl CacheMember {
    fn start(number: usize) -> Self {
        let mut command = Command::new(example_program("cache"));
        command.args([&format!("c{number}"), &ip(number), "c1", &ip(1), &ip(2)]);
        Self(command.spawn().unwrap())
    }

    fn terminate(&self) {
        let id = rustix::process::Pid::from_child(&self.0);
        rustix::process::kill_process(id, rustix::process::Signal::TERM).unwrap();
    }
}

impl Drop for CacheMember {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn is_ready(number: usize) -> bool {
    TcpStream::connect(address(number)).is_ok()
}

/// Returns the value for a key. Each tenth one does not fit into a datagram.
fn value(key: usize) -> String {
    key.to_string().repeat(if key.is_multiple_of(10) { 2_000 } else { 1 })
}

fn call(member: usize, method: &str, key: usize, body: String) -> Response {
    Request::new(method, &format!("/keys/{key}"))
        .body(body)
        .send(connect(address(member)))
}

#[test]
fn the_cache_takes_every_write_and_keeps_every_key_through_a_rolling_restart() {
    let mut members: Vec<CacheMember> = (1..=3).map(CacheMember::start).collect();
    until("all members serve", || (1..=3).all(is_ready));

    let mut keys = 0..;
    let mut acknowledged = Vec::new();
    let mut write_through = |member: usize| {
        for key in keys.by_ref().take(10) {
            let response = call(member, "PUT", key, value(key));
            assert_eq!(response.status, 200, "{}", response.body);
            acknowledged.push(key);
        }
    };
    (1..=3).for_each(&mut write_through);

    for (number, member) in (1..).zip(&mut members) {
        let other = number % 3 + 1;
        member.terminate();
        until("the member has ended", || {
            write_through(other);
            member.0.try_wait().unwrap().is_some()
        });
        assert!(member.0.wait().unwrap().success());

        *member = CacheMember::start(number);
        until("the member serves again", || {
            write_through(other);
            is_ready(number)
        });
    }

    for key in acknowledged {
        let response = call(key % 3 + 1, "GET", key, String::new());
        assert!(response.body == value(key), "key {key}: status {}", response.status);
    }
}
