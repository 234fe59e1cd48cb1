//! Tests the commands for logins, accounts and tokens, as an administrator uses them over HTTPS from another machine.

use std::fs::{self, File};
use std::io::Write as _;
use std::process::Stdio;

use crate::support::{CommandOutput, Process, Sandbox, hearsay, wait_for_text};

/// A server process that listens on all addresses, and therefore serves HTTPS.
struct HttpsServer {
    /// The temporary folder with the server's data, its log and the login files.
    sandbox: Sandbox,
    process: Process,
    /// The loopback address of the API.
    address: String,
}

impl HttpsServer {
    /// Starts a server, and reads the port of its API from its log. `network` is the N of the sandbox's own loopback
    /// addresses, 127.0.N.x.
    fn start(network: u8) -> Self {
        let sandbox = Sandbox::new(network);
        let data = sandbox.path("server");
        let log = sandbox.path("log");
        let mut command = hearsay(&["server", "--http", "0.0.0.0:0", "--listen", "127.0.0.1:0"]);
        let process = command
            .arg("--data")
            .arg(data)
            .stderr(File::create(&log).unwrap())
            .spawn()
            .unwrap();

        wait_for_text(&log, "serving");
        let text = fs::read_to_string(log).unwrap();
        let after_host = text.split("api=https://0.0.0.0:").nth(1).unwrap();
        let port = after_host.split(' ').next().unwrap();
        Self {
            address: format!("127.0.0.1:{port}"),
            process: Process(process),
            sandbox,
        }
    }

    /// Runs a command with the login file named `login`, and with `input` as its standard input.
    fn run(&self, login: &str, input: &str, arguments: &[&str]) -> CommandOutput {
        let mut command = hearsay(arguments);
        command
            .env("HEARSAY_LOGIN", self.sandbox.path(login))
            .stdin(Stdio::piped());
        let mut process = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        // The write may fail, because the program may exit without reading its input.
        let _ = process.stdin.take().unwrap().write_all(input.as_bytes());
        process.wait_with_output().unwrap().into()
    }

    /// Runs a command with the file `login`, asserts that it succeeds, and returns its standard output.
    fn run_ok(&self, input: &str, arguments: &[&str]) -> String {
        let ended = self.run("login", input, arguments);
        assert_eq!(
            (ended.code, ended.stderr.as_str()),
            (Some(0), ""),
            "{arguments:?}: {ended:?}"
        );
        ended.stdout
    }
}

#[test]
fn an_administrator_manages_accounts_from_another_machine() {
    let mut server = HttpsServer::start(110);
    let url = format!("https://{}", server.address);
    let password = fs::read_to_string(server.sandbox.path("server/first-password")).unwrap();

    let refused = server.run("login", &password, &["login", &url]);
    assert!(
        refused.code == Some(1) && refused.stderr.contains("the password was not sent"),
        "{refused:?}"
    );
    wait_for_text(&server.sandbox.path("log"), refused.fingerprint());
    server.run_ok(&password, &["login", &url, "--fingerprint", refused.fingerprint()]);

    // The name is never resolved.
    let unencrypted = server.run("other", &password, &["login", "http://server.invalid:7480"]);
    assert!(
        unencrypted.code == Some(2) && unencrypted.stderr.contains("--plain-http"),
        "{unencrypted:?}"
    );

    let plain = server.run("other", &password, &["login", &server.address]);
    assert!(
        plain.stderr.contains("Does the address begin with https://?"),
        "{plain:?}"
    );

    for (arguments, cluster) in [
        (&["account", "add", "olga", "--role", "operator"][..], "web"),
        (&["account", "role", "olga", "viewer"], "db"),
    ] {
        let ended = server.run(
            "login",
            "correct horse\n",
            &[arguments, &["--cluster", cluster]].concat(),
        );
        let warning = format!("warning: the cluster {cluster} has no host");
        assert!(ended.code == Some(0) && ended.stderr.contains(&warning), "{ended:?}");
    }
    let unchanged = server.run("login", "", &["account", "role", "olga", "none", "--cluster", "lab"]);
    assert_eq!(
        unchanged.stderr,
        "hearsay: the roles of olga: viewer in db, operator in web\n"
    );
    server.run_ok("", &["account", "add", "ci", "--no-password"]);
    let accounts = "ACCOUNT  LOGIN     ROLES\nadmin    password  admin\nci       tokens    viewer\n\
                    olga     password  viewer in db, operator in web\n";
    assert_eq!(server.run_ok("", &["account", "ls"]), accounts);

    // Changing the password ends the current login, so the command logs in again.
    server.run_ok("another horse\n", &["account", "password", "admin"]);
    assert!(!server.sandbox.path("server/first-password").exists());

    let token = server.run_ok("", &["token", "add", "--valid", "90d", "--account", "ci"]);
    server.sandbox.write("ci.toml", &token);
    assert_eq!(server.run("ci.toml", "", &["history"]).code, Some(0));

    let tokens = server.run_ok("", &["token", "ls"]);
    let row = tokens
        .lines()
        .find(|line| line.contains("  api      ci "))
        .unwrap_or_else(|| panic!("{tokens}"));
    server.run_ok("", &["token", "rm", row.split(' ').next().unwrap()]);

    for (login, arguments, code, error) in [
        ("ci.toml", &["history"][..], 1, "the login at the server at "),
        (
            "login",
            &["account", "rm", "admin"],
            1,
            "admin is the last admin of all clusters with a password: ",
        ),
        (
            "login",
            &["account", "role", "olga", "boss"],
            1,
            "unknown variant `boss`, expected one of `viewer`, ",
        ),
        ("none", &["stats"], 1, "no login yet: "),
    ] {
        let ended = server.run(login, "", arguments);
        assert!(
            ended.code == Some(code) && ended.stderr.starts_with(&format!("hearsay: {error}")),
            "{ended:?}"
        );
    }

    assert_eq!(
        server.run_ok("", &["stats", "--by", "host", "--since", "7d"]),
        "HOST  TASKS  FAILED  MEDIAN\n"
    );
    server.run_ok("", &["account", "rm", "olga"]);

    // The login pins the first server's certificate, so it must not trust another server that takes its place.
    let login = fs::read_to_string(server.sandbox.path("login")).unwrap();
    let other = HttpsServer::start(111);
    let login = login.replace(&server.address, &other.address);
    other.sandbox.write("login", &login);

    // The password is right, so only the certificate can make the login fail.
    let other_password = fs::read_to_string(other.sandbox.path("server/first-password")).unwrap();
    for arguments in [
        &["account", "ls"][..],
        &["login", &format!("https://{}", other.address)],
    ] {
        let ended = other.run("login", &other_password, arguments);
        assert!(
            ended.code == Some(1) && ended.stderr.contains("it has a new certificate"),
            "{ended:?}"
        );
    }

    server.process.terminate();
}

#[test]
fn logout_ends_the_token_or_keeps_the_file() {
    let mut server = HttpsServer::start(112);
    let password = fs::read_to_string(server.sandbox.path("server/first-password")).unwrap();
    let identity = server.sandbox.path("server/identity.pem");
    server.run_ok(
        &password,
        &[
            "login",
            &format!("https://{}", server.address),
            "--ca",
            identity.to_str().unwrap(),
        ],
    );
    let exists = |name: &str| server.sandbox.path(name).exists();

    let token = server.run_ok("", &["token", "add", "--name", "nightly CI"]);
    for name in ["ci", "copy", "offline"] {
        server.sandbox.write(name, &token);
    }
    assert!(
        server
            .run_ok("", &["token", "ls"])
            .lines()
            .nth(1)
            .unwrap()
            .contains(" -  ")
    );

    let shown = server.run("ci", "", &["whoami"]).stdout;
    assert!(shown.starts_with("account  admin\nroles    admin\n"), "{shown}");
    assert!(shown.contains("token    2 (nightly CI), api, valid until "), "{shown}");
    let tokens = server.run_ok("", &["token", "ls"]);
    assert!(
        tokens.contains("  nightly CI\n") && !tokens.contains(" -  "),
        "{tokens}"
    );

    let refused = server.run("ci", "", &["logout"]);
    assert!(
        refused.code == Some(1) && refused.stderr.contains("add --force") && exists("ci"),
        "{refused:?}"
    );
    assert_eq!(server.run("ci", "", &["logout", "--force"]).code, Some(0));
    assert!(server.run("copy", "", &["whoami"]).stderr.contains("has ended"));

    // A token that has ended before, and a login that is gone, are no errors.
    for name in ["copy", "copy", "login"] {
        let ended = server.run(name, "", &["logout"]);
        assert!(ended.code == Some(0) && !exists(name), "{ended:?}");
    }

    server.process.terminate();
    let offline = server.sandbox.path("offline");
    let failed = server.run("offline", "", &["logout"]);
    assert!(
        failed.code == Some(3) && failed.stderr.contains("--local") && offline.exists(),
        "{failed:?}"
    );
    let forgotten = server.run("offline", "", &["logout", "--local"]);
    assert!(
        forgotten.stderr.contains("stays valid") && !offline.exists(),
        "{forgotten:?}"
    );
}
