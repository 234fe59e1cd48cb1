//! A module on loopback.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use rustix::process::Signal;
use serde_json::Value;
use tempfile::TempDir;

use super::http::Api;
use super::mqtt::Mqtt;
use super::process::{Process, program};
use super::until;

/// A module with its own folder. Each start takes new ports, since another test may have taken the old ones.
pub(crate) struct Module {
    process: Process,
    folder: TempDir,
    earlier_log: String,
    /// Flags of the next start.
    pub(crate) flags: Vec<String>,
    /// The line that it printed when it was ready.
    pub(crate) ready: Value,
    /// A client with the owner's key.
    pub(crate) api: Api,
}

impl Module {
    pub(crate) fn with(flags: &[&str]) -> Self {
        Self::open(tempfile::tempdir().unwrap(), flags)
    }

    /// Starts a module on a folder that may have data.
    pub(crate) fn open(folder: TempDir, flags: &[&str]) -> Self {
        let flags: Vec<String> = flags.iter().map(|&flag| flag.to_owned()).collect();
        let (process, ready, api) = launch(folder.path(), &flags);
        Self { process, folder, earlier_log: String::new(), flags, ready, api }
    }

    pub(crate) fn file(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    pub(crate) fn mqtt_password(&self) -> String {
        secret(&self.file("mqtt-password"))
    }

    /// Returns the URL of `http`, `grpc` or `mqtt`.
    pub(crate) fn url(&self, protocol: &str) -> &str {
        self.ready[protocol].as_str().unwrap()
    }

    /// Returns the host and port of `http`, `grpc` or `mqtt`.
    pub(crate) fn address(&self, protocol: &str) -> &str {
        address(self.url(protocol))
    }

    /// Returns what all its runs have logged.
    pub(crate) fn log(&self) -> String {
        self.earlier_log.clone() + &self.process.stderr()
    }

    /// Connects to the embedded broker.
    pub(crate) fn connect(&self) -> Mqtt {
        Mqtt::connect(self.address("mqtt"), self.login()).unwrap()
    }

    /// Returns a request to connect to the embedded broker.
    pub(crate) fn login(&self) -> rumqttc::Connect {
        let mut connect = Mqtt::anonymous();
        connect.set_login("devices", self.mqtt_password());
        connect
    }

    #[track_caller]
    pub(crate) fn stop(&mut self) {
        assert_eq!(self.process.end(Signal::TERM).code(), Some(0), "exit code after SIGTERM");
    }

    /// Starts again after the process has ended.
    pub(crate) fn resume(&mut self) {
        assert!(self.process.has_ended());
        self.earlier_log = self.log();
        (self.process, self.ready, self.api) = launch(self.folder.path(), &self.flags);
    }

    #[track_caller]
    pub(crate) fn restart(&mut self) {
        self.stop();
        self.resume();
    }
}

/// Returns the command that starts a module on free ports of loopback.
pub(crate) fn module_command(data: &Path, flags: &[String]) -> Command {
    let mut command = program();
    command.arg("module").arg("--data").arg(data).args(["--http", "127.0.0.1:0", "--grpc", "127.0.0.1:0"]).args(flags);
    if !flags.iter().any(|flag| flag == "--broker") {
        command.args(["--mqtt", "127.0.0.1:0"]);
    }
    command
}

fn launch(data: &Path, flags: &[String]) -> (Process, Value, Api) {
    let mut process = Process::start(&mut module_command(data, flags));
    let (_, line) = until(
        "the line of a ready module",
        || (process.has_ended(), process.stdout()),
        |(ended, line)| *ended || line.ends_with('\n'),
    );
    let ready: Value = serde_json::from_str(&line).expect("the module starts and prints one line of JSON");
    let address = address(ready["http"].as_str().unwrap()).to_owned();
    (process, ready, Api { address, key: Some(secret(&data.join("owner-key"))) })
}

fn address(url: &str) -> &str {
    let address = url.split_once("://").unwrap().1;
    assert!(address.starts_with("127.0.0.1:"), "{url} is not on loopback");
    address
}

fn secret(file: &Path) -> String {
    fs::read_to_string(file).unwrap().trim_end().to_owned()
}
