//! Tests the built-in stack `postgres` with Debian's PostgreSQL, and psql as its client. A *stack* is a folder of
//! scripts that runs some software, and a *member* is one of its roles on one host.
//!
//! The service is called `q`. `run_operation` runs `hearsay service`, and checks its exit code and the beginning of its
//! last line. `checks/services/postgres-daily.py` has the slow cases.

use std::fs::{self, Permissions};
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

use test_support::{need, require};

use super::ServiceCluster;
use crate::jobs::Demo;
use crate::support::CommandOutput;

const PASSWORD: &str = "it's:secret";

/// Returns a free port whose successor is free too. Both lie below the ports that Linux gives to other tests.
fn free_port_pair() -> u16 {
    let is_free = |port: u16| TcpListener::bind(("127.0.0.1", port)).is_ok();
    let first = 10_000 + u16::try_from(std::process::id() % 4_000).unwrap() * 2;

    (first..20_000)
        .find(|&port| is_free(port) && is_free(port + 1))
        .unwrap()
}

/// Sends a statement to the server at a port of loopback.
fn psql(port: u16, statement: &str) -> CommandOutput {
    Command::new("psql")
        .args(["--no-psqlrc", "--no-password", "--no-align", "--tuples-only"])
        .arg(format!("postgresql://postgres@127.0.0.1:{port}/postgres"))
        .args(["--command", statement])
        .env("PGPASSWORD", PASSWORD)
        .output()
        .unwrap()
        .into()
}

/// Like [`psql`] for a statement that must succeed. Returns its rows.
fn rows(port: u16, statement: &str) -> String {
    let ended = psql(port, statement);
    assert_eq!(ended.code, Some(0), "{statement}: {ended:?}");
    ended.stdout
}

#[test]
fn a_promoted_standby_has_all_rows_and_the_former_primary_follows_it() {
    if !require(&[need::POSTGRES]) {
        return;
    }

    // If root runs this test, the members run as the user postgres, who must be able to enter the folder.
    let cluster = ServiceCluster(Demo::up("2"));
    fs::set_permissions(cluster.path(""), Permissions::from_mode(0o711)).unwrap();

    let h1_port = free_port_pair();
    let h2_port = h1_port + 1;
    let port = format!("--set=port={h1_port}");
    let secrets = cluster.0.0.write("secrets", &format!("POSTGRES_PASSWORD={PASSWORD}\n"));
    let add = [
        "add",
        "q",
        "--stack=postgres",
        "--on=h1,h2",
        &port,
        "--env-file",
        &secrets,
    ];
    cluster.run_operation(&add, 0, "add q SUCCESSFUL");
    rows(h1_port, "CREATE TABLE numbers AS SELECT generate_series(1, 1000) AS n");

    let promotion = cluster.run_operation(&["promote", "q", "h2"], 0, "promote q SUCCESSFUL");
    assert!(promotion.stdout.contains("no write was lost"), "{promotion:?}");
    assert_eq!(rows(h2_port, "SELECT count(*) FROM numbers"), "1000\n");

    let refused = psql(h1_port, "INSERT INTO numbers VALUES (0)");
    assert!(refused.stderr.contains("read-only transaction"), "{refused:?}");

    rows(h2_port, "INSERT INTO numbers VALUES (1001)");
    test_support::until("h1 has the new row", || {
        rows(h1_port, "SELECT count(*) FROM numbers") == "1001\n"
    });
}
