//! Tests how clients and agents reach the control server: its certificates and their renewal, its addresses, and a move
//! to another address. This file has the fixture that the submodules share.

mod address;
mod logins;
mod windows;

use std::fs::{self, File};
use std::io::Write as _;
use std::process::Stdio;

use hearsay_testing::until;

use crate::support::{CommandOutput, Process, Sandbox, hearsay};

/// A temporary folder with the data and the log of a server, and the login files of its users.
struct ServerSite {
    sandbox: Sandbox,
}

impl ServerSite {
    /// Creates the folder. Addresses for the test are taken from 127.0.`network`.x.
    fn new(network: u8) -> Self {
        let sandbox = Sandbox::new(network);
        // This file stands in for the system's certificate authorities (see `run`). At first there are none.
        sandbox.write("system.pem", "");
        Self { sandbox }
    }

    /// Returns the path of a file in the folder.
    fn path(&self, name: &str) -> String {
        self.sandbox.path(name).to_str().unwrap().to_owned()
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.sandbox.path(name)).unwrap()
    }

    /// Starts the server with a new log, and waits until it serves.
    fn start_server(&self, flags: &[&str]) -> Process {
        let mut command = hearsay(&["server", "--data", &self.path("server")]);
        let process = Process(
            command
                .args(flags)
                .stderr(File::create(self.path("log")).unwrap())
                .spawn()
                .unwrap(),
        );
        self.wait_for_log("serving", 1);
        process
    }

    /// Waits until the server's log contains `text` at least `times` times.
    fn wait_for_log(&self, text: &str, times: usize) {
        until(&format!("{text:?} in the server's log"), || {
            self.read("log").matches(text).count() >= times
        });
    }

    /// Runs `hearsay` with the login file that `login` names. The subcommand `login` gets the admin's first password on
    /// standard input.
    fn run(&self, login: &str, arguments: &[&str]) -> CommandOutput {
        let mut command = hearsay(arguments);
        command
            .env("HEARSAY_LOGIN", self.path(login))
            .env("SSL_CERT_FILE", self.path("system.pem"));
        command
            .env_remove("SSL_CERT_DIR")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        let mut process = command.spawn().unwrap();

        let password = if arguments[0] == "login" {
            self.read("server/first-password")
        } else {
            String::new()
        };
        // The write may fail, because the program can exit without reading the password.
        let _ = process.stdin.take().unwrap().write_all(password.as_bytes());

        process.wait_with_output().unwrap().into()
    }

    /// Runs a command that must succeed without a warning, and returns its standard output.
    #[track_caller]
    fn run_ok(&self, login: &str, arguments: &[&str]) -> String {
        let ended = self.run(login, arguments);
        assert_eq!(
            (ended.code, ended.stderr.as_str()),
            (Some(0), ""),
            "{login} {arguments:?}: {ended:?}"
        );
        ended.stdout
    }

    /// Logs in with the fingerprint that a first attempt prints, which must be refused with `text`.
    #[track_caller]
    fn log_in_pinned(&self, login: &str, url: &str, text: &str) {
        let refused = self.run(login, &["login", url]);
        assert!(refused.code == Some(1) && refused.stderr.contains(text), "{refused:?}");
        self.run_ok(login, &["login", url, "--fingerprint", refused.fingerprint()]);
    }

    /// Runs a command, and asserts that it exits with `code` and that its standard error contains `text`.
    #[track_caller]
    fn assert_exit(&self, login: &str, arguments: &[&str], code: i32, text: &str) {
        let ended = self.run(login, arguments);
        assert!(
            ended.code == Some(code) && ended.stderr.contains(text),
            "{login} {arguments:?}: {ended:?}"
        );
    }
}
