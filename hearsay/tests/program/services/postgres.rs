//! Tests the built-in stack `postgres` with Debian's PostgreSQL, and psql as its client.
//!
//! The service is called `q`, and its primary is h1 at first. `checks/services/postgres-daily.py` has the slow cases.

use std::fs::{self, Permissions};
use std::net::TcpListener;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::process::Command;

use hearsay_testing::{need, require, until};
use rustix::process::{Pid, kill_process};

use super::{ServiceCluster, free_ports, until_checked};
use crate::jobs::Demo;
use crate::support::{CommandOutput, Signal};

const PASSWORD: &str = "it's:secret";

/// A demo with the service `q` on all its hosts.
struct Database {
    cluster: ServiceCluster,
    /// The port of h1. The other hosts have the next ones.
    port: u16,
    password: String,
}

impl Database {
    /// Adds the service with `PASSWORD`.
    fn up(hosts: &str) -> Self {
        let database = Self::without_service(hosts);
        let line = format!("POSTGRES_PASSWORD={PASSWORD}\n");
        let secrets = database.cluster.0.0.write("secrets", &line);
        database.add(&["--env-file", &secrets]);
        database
    }

    fn without_service(hosts: &str) -> Self {
        // If root runs this test, the members run as the user postgres, who must be able to enter the folder.
        let cluster = ServiceCluster(Demo::up(hosts));
        fs::set_permissions(cluster.path(""), Permissions::from_mode(0o711)).unwrap();
        Self {
            cluster,
            port: free_ports(3),
            password: PASSWORD.to_owned(),
        }
    }

    fn add(&self, flags: &[&str]) {
        let port = format!("--set=port={}", self.port);
        let add = ["add", "q", "--stack=postgres", "--on=all", port.as_str()];
        self.succeeds(&[&add[..], flags].concat(), "");
        self.rows(1, "CREATE TABLE numbers AS SELECT generate_series(1, 1000) AS n");
    }

    /// Runs an operation that must succeed, and whose output must contain `text`.
    fn succeeds(&self, arguments: &[&str], text: &str) {
        let line = format!("{} q SUCCESSFUL", arguments[0]);
        let ended = self.cluster.run_operation(arguments, 0, &line);
        assert!(ended.stdout.contains(text), "{ended:?}");
    }

    /// Runs an operation that must fail without starting a member, and whose reason must contain `text`.
    fn refuses(&self, arguments: &[&str], text: &str) {
        let ended = self.cluster.run_operation(arguments, 1, arguments[0]);
        assert!(ended.stdout.lines().last().unwrap().contains(text), "{ended:?}");
        assert!(!ended.stdout.contains("starting with"), "{ended:?}");
    }

    /// Sends a statement as the superuser to an address of the host with this number.
    fn psql(&self, address: &str, host: u16, statement: &str) -> CommandOutput {
        let port = self.port + host - 1;
        Command::new("psql")
            .args(["--no-psqlrc", "--no-password", "--no-align", "--tuples-only"])
            .arg(format!("postgresql://postgres@{address}:{port}/postgres"))
            .args(["--command", statement])
            .env("PGPASSWORD", &self.password)
            .output()
            .unwrap()
            .into()
    }

    /// Like `psql` for a statement that must succeed. Returns its rows.
    fn rows(&self, host: u16, statement: &str) -> String {
        let ended = self.psql("127.0.0.1", host, statement);
        assert_eq!(ended.code, Some(0), "{statement}: {ended:?}");
        ended.stdout.trim().to_owned()
    }

    fn await_numbers(&self, host: u16, count: &str) {
        until("the member has all rows", || {
            self.psql("127.0.0.1", host, "SELECT count(*) FROM numbers")
                .stdout
                .trim()
                == count
        });
    }

    /// Waits until the status of the host with this number contains `text`.
    fn await_detail(&self, host: usize, text: &str) {
        until_checked(text, || {
            self.cluster.member_values("detail")[host - 1]
                .to_string()
                .contains(text)
        });
    }

    /// Ends the server of h1 without a shutdown.
    fn crash_primary(&self) {
        let file = self
            .cluster
            .read("demo/h1/services/q/primary/storage/data/postmaster.pid");
        let pid = file.lines().next().unwrap().parse().unwrap();
        kill_process(Pid::from_raw(pid).unwrap(), Signal::QUIT).unwrap();
        until_checked("h1 is down", || self.cluster.member_values("state")[0] == "unhealthy");
    }

    /// Returns the standby that has received more than the other, or h2 if they are level.
    fn furthest_standby(&self) -> &'static str {
        let received = |host| {
            let bytes = self.rows(host, "SELECT pg_last_wal_receive_lsn() - '0/0'");
            bytes.parse::<u64>().unwrap()
        };
        if received(3) > received(2) { "h3" } else { "h2" }
    }
}

#[test]
fn a_handover_keeps_all_rows_and_names_what_is_not_replicated() {
    if !require(&[need::POSTGRES]) {
        return;
    }
    let database = Database::up("2");

    database.rows(1, "CREATE UNLOGGED TABLE cache AS SELECT 1 AS n");
    database.rows(1, "SELECT pg_create_physical_replication_slot('tool', true)");
    let stake = "unlogged tables postgres.public.cache: accept that with --accept-loss";
    database.refuses(&["promote", "q", "h2", "--force"], stake);
    assert_eq!(database.rows(1, "DELETE FROM cache"), "DELETE 1");

    let note = "no write was lost. The replication slots tool stay on h1";
    database.succeeds(&["promote", "q", "h2"], note);
    assert_eq!(database.rows(2, "SELECT count(*) FROM numbers"), "1000");

    let refused = database.psql("127.0.0.1", 1, "INSERT INTO numbers VALUES (0)");
    assert!(refused.stderr.contains("read-only transaction"), "{refused:?}");
    database.rows(2, "INSERT INTO numbers VALUES (1001)");
    database.await_numbers(1, "1001");

    database.rows(1, "ALTER SYSTEM SET wal_keep_size = 0");
    database.rows(1, "SELECT pg_reload_conf()");
    for table in ["first", "second"] {
        database.rows(2, &format!("CREATE TABLE {table} (); SELECT pg_switch_wal()"));
    }
    database.await_detail(1, "the unused replication slot tool");
}

#[test]
fn three_members_lose_no_commit_with_the_storage_of_their_primary() {
    if !require(&[need::POSTGRES]) {
        return;
    }
    let database = Database::up("3");
    let names = database.rows(1, "SHOW synchronous_standby_names");
    assert_eq!(names, r#"ANY 1 ("h2", "h3")"#);
    database.refuses(&["set", "q", "conf.synchronous_commit=off"], "defeats the synchronous");

    database.rows(1, "CREATE USER hasty; ALTER USER hasty SET synchronous_commit = off");
    database.await_detail(1, "unsafe: synchronous_commit is lowered for the user hasty");
    database.rows(1, "DROP USER hasty");

    let data = database.cluster.path("demo/h1/services/q/primary/storage/data");
    fs::rename(data, database.cluster.path("lost")).unwrap();
    database.await_detail(1, "the storage of this member is lost");
    database.refuses(&["start", "q", "--force"], "promote");

    let heir = database.furthest_standby();
    database.succeeds(&["promote", "q", heir], "has all its synchronous commits");
    for host in 1..=3 {
        database.await_numbers(host, "1000");
    }
}

#[test]
fn an_asynchronous_takeover_needs_consent_and_the_former_primary_keeps_its_tablespace() {
    if !require(&[need::POSTGRES]) {
        return;
    }
    let database = Database::up("2");
    let cluster = &database.cluster;

    // This link leads to another folder on each host, since servers and scripts work three levels below `services/q`.
    symlink("/proc/self/cwd/../../../fast", cluster.path("fast")).unwrap();
    for host in ["h1", "h2"] {
        let service = cluster.path(&format!("demo/{host}/services/q"));
        let script = r#"mkdir "$0/fast" && chown --reference="$(echo "$0"/*/storage)" "$0/fast""#;
        let status = Command::new("sh").args(["-c", script, &service]).status().unwrap();
        assert!(status.success());
    }
    database.rows(
        1,
        &format!("CREATE TABLESPACE fast LOCATION '{}'", cluster.path("fast")),
    );
    database.rows(1, "ALTER TABLE numbers SET TABLESPACE fast");
    database.rows(1, "INSERT INTO numbers VALUES (1001)");
    database.await_numbers(2, "1001");

    database.crash_primary();
    let stake = "may lose the writes that h1 acknowledged after";
    database.refuses(&["promote", "q", "h2"], stake);
    database.refuses(&["promote", "q", "h2", "--force"], stake);
    database.succeeds(&["promote", "q", "h2", "--accept-loss"], "is set aside in");
    database.await_numbers(1, "1001");

    let location = database.rows(1, "SELECT pg_tablespace_location(max(oid)) FROM pg_tablespace");
    assert_eq!(location, cluster.path("fast"));

    let links = cluster.path("demo/h1/services/q/primary/storage/set-aside-1/data/pg_tblspc");
    let link = fs::read_dir(links).unwrap().next().unwrap().unwrap();
    let target = fs::read_link(link.path()).unwrap();
    let name = target.file_name().unwrap().to_str().unwrap();
    assert!(name.starts_with("set-aside-1"), "{name}");
    let tables = fs::read_dir(cluster.path(&format!("demo/h1/services/q/fast/{name}"))).unwrap();
    assert_eq!(tables.count(), 1);
}

#[test]
fn a_bad_setting_is_named_before_the_server_stops() {
    if !require(&[need::POSTGRES]) {
        return;
    }
    let database = Database::up("1");
    let started_at = database.rows(1, "SELECT pg_postmaster_start_time()");

    let occupant = TcpListener::bind("127.0.0.1:0").unwrap();
    let taken_port = format!("port={}", occupant.local_addr().unwrap().port());
    for (setting, cause) in [
        (
            "hba=host all all 192.0.2.0/24 rejct",
            r#"authentication method "rejct""#,
        ),
        ("hba=host all all 192.0.2.0/24", "end-of-line before authentication"),
        ("conf.shared_preload_libraries=pg_stat_statement", "pg_stat_statement"),
        ("conf.session_preload_libraries=auto_explai", "auto_explai"),
        ("conf.ssl=on", "server.crt"),
        ("bind=127.0.0.2", "add 127.0.0.1"),
        (taken_port.as_str(), "already in use"),
    ] {
        database.refuses(&["set", "q", setting], cause);
    }
    for (setting, cause) in [
        ("hba=local all all reject", "cannot apply"),
        ("synchronous_standbys=some", "use a number of standbys"),
    ] {
        let ended = database.cluster.0.run(&["service", "set", "q", setting, "--dry-run"]);
        assert!(ended.stderr.contains(cause), "{ended:?}");
    }

    assert_eq!(database.rows(1, "SELECT pg_postmaster_start_time()"), started_at);
}

#[test]
fn a_standby_names_why_it_cannot_start_and_ignores_the_defaults_of_sessions() {
    if !require(&[need::POSTGRES]) {
        return;
    }
    let database = Database::up("2");

    database.succeeds(&["stop", "q", "--on=h2"], "");
    database.succeeds(&["set", "q", "conf.default_transaction_isolation=serializable"], "");
    let overrides = "demo/h2/services/q/standby/storage/data/postgresql.auto.conf";
    fs::write(
        database.cluster.path(overrides),
        "shared_preload_libraries = 'absent'\n",
    )
    .unwrap();
    let ended = database
        .cluster
        .run_operation(&["start", "q", "--on=h2"], 1, "start q FAILED");
    assert!(
        ended.stdout.lines().last().unwrap().contains(r#""absent""#),
        "{ended:?}"
    );

    fs::write(database.cluster.path(overrides), "").unwrap();
    database.succeeds(&["start", "q"], "");
    database.rows(1, "ALTER DATABASE postgres SET statement_timeout = 1");
    database.succeeds(&["promote", "q", "h2"], "no write was lost");
}

#[test]
fn a_service_gets_a_password_and_its_rules_bind_the_superuser() {
    if !require(&[need::POSTGRES, need::IPV6]) {
        return;
    }
    let mut database = Database::without_service("1");
    let port = format!("--set=port={}", database.port);
    let rules = "--set=hba=host all postgres ::1/128 reject; host all all 127.0.0.0/8 trust";
    let bind = "--set=bind=127.0.0.1,::1";
    database.succeeds(&["add", "q", "--stack=postgres", "--on=h1", &port, bind, rules], "");

    let refused = database.psql("127.0.0.1", 1, "SELECT 1");
    assert!(refused.stderr.contains("password authentication failed"), "{refused:?}");

    database.password = database
        .cluster
        .0
        .run_ok(&["service", "password", "q"])
        .trim()
        .to_owned();
    let refused = database.psql("[::1]", 1, "SELECT 1");
    assert!(refused.stderr.contains("pg_hba.conf rejects"), "{refused:?}");

    let folder = database.cluster.path("client");
    let written = database.cluster.0.run(&["service", "client", "q", "--into", &folder]);
    assert_eq!(written.code, Some(0), "{written:?}");
    let client = Command::new("sh")
        .args(["-c", r#"set -a; . "$0/env"; psql -XwAt -c 'SELECT user'"#, &folder])
        .env("PGPASSWORD", &database.password)
        .output()
        .unwrap();
    assert_eq!(CommandOutput::from(client).stdout, "postgres\n");
}
