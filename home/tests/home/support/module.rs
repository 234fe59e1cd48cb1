//! Runs a module on loopback for a test.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use hearsay_testing::until_seen;
use rustix::process::Signal;
use serde_json::Value;
use tempfile::TempDir;

use super::http::{ApiClient, percent_encode};
use super::mqtt::MqttClient;
use super::process::{Process, program};

/// A module with its own data folder. Each start takes new ports, since another test may have taken the old ones.
pub(crate) struct Module {
    process: Process,
    folder: TempDir,
    /// The log of the runs before the current one.
    earlier_log: String,
    /// The flags for the next start.
    pub(crate) flags: Vec<String>,
    /// The line of JSON that the module printed when it was ready, with the URLs of its listeners.
    pub(crate) ready_line: Value,
    /// A client with the owner's key.
    pub(crate) api: ApiClient,
}

impl Module {
    pub(crate) fn start() -> Self {
        Self::with_flags(&[])
    }

    pub(crate) fn with_flags(flags: &[&str]) -> Self {
        Self::open(tempfile::tempdir().unwrap(), flags)
    }

    /// Starts a module on a folder that may have data.
    pub(crate) fn open(folder: TempDir, flags: &[&str]) -> Self {
        let flags: Vec<String> = flags.iter().map(|&flag| flag.to_owned()).collect();
        let (process, ready, api) = launch(folder.path(), &flags);
        Self {
            process,
            folder,
            earlier_log: String::new(),
            flags,
            ready_line: ready,
            api,
        }
    }

    pub(crate) fn data_folder(&self) -> &Path {
        self.folder.path()
    }

    pub(crate) fn file(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    pub(crate) fn mqtt_password(&self) -> String {
        read_secret(&self.file("mqtt-password"))
    }

    /// Returns the URL of `http`, `grpc` or `mqtt`.
    pub(crate) fn url(&self, protocol: &str) -> &str {
        self.ready_line[protocol].as_str().unwrap()
    }

    /// Returns the host and port of `http`, `grpc` or `mqtt`.
    pub(crate) fn address(&self, protocol: &str) -> &str {
        loopback_address(self.url(protocol))
    }

    /// Returns the value of `--broker` for another module that reaches this one's broker at `address`.
    pub(crate) fn broker_url(&self, address: &str) -> String {
        format!("mqtt://devices:{}@{address}", percent_encode(&self.mqtt_password()))
    }

    /// Returns a command that runs the command-line client against this module, with the owner's key.
    pub(crate) fn client_command(&self, arguments: &[&str]) -> Command {
        client_command(&self.api, self.url("grpc"), arguments)
    }

    /// Returns the log of all runs of the module.
    pub(crate) fn log(&self) -> String {
        self.earlier_log.clone() + &self.process.stderr()
    }

    /// Connects to the embedded broker.
    pub(crate) fn connect(&self) -> MqttClient {
        MqttClient::connect(self.address("mqtt"), self.login()).unwrap()
    }

    /// Returns an MQTT CONNECT packet with the login for the embedded broker.
    pub(crate) fn login(&self) -> rumqttc::Connect {
        let mut connect = MqttClient::anonymous_connect();
        connect.set_login("devices", self.mqtt_password());
        connect
    }

    #[track_caller]
    pub(crate) fn stop(&mut self) {
        assert_eq!(
            self.process.stop_with(Signal::TERM).code(),
            Some(0),
            "exit code after SIGTERM"
        );
    }

    #[track_caller]
    pub(crate) fn kill(&mut self) {
        self.process.stop_with(Signal::KILL);
    }

    /// Starts the module again after its process has exited.
    pub(crate) fn start_again(&mut self) {
        assert!(self.process.has_ended());
        self.earlier_log = self.log();
        (self.process, self.ready_line, self.api) = launch(self.folder.path(), &self.flags);
    }

    #[track_caller]
    pub(crate) fn restart(&mut self) {
        self.stop();
        self.start_again();
    }
}

/// Returns the command that starts a module on free ports of loopback.
pub(crate) fn module_command(data: &Path, flags: &[String]) -> Command {
    let mut command = program();
    command
        .arg("module")
        .arg("--data")
        .arg(data)
        .args(["--http", "127.0.0.1:0", "--grpc", "127.0.0.1:0"])
        .args(flags);
    if !flags.iter().any(|flag| flag == "--broker") {
        command.args(["--mqtt", "127.0.0.1:0"]);
    }
    command
}

/// Returns a command that runs the command-line client against the gRPC URL `direct`, with the key of `holder`.
pub(crate) fn client_command(holder: &ApiClient, direct: &str, arguments: &[&str]) -> Command {
    let mut command = program();
    command
        .args(arguments)
        .arg(format!("--key={}", holder.key.as_ref().unwrap()))
        .args(["--direct", direct]);
    command
}

fn launch(data: &Path, flags: &[String]) -> (Process, Value, ApiClient) {
    start_server(&mut module_command(data, flags), &data.join("owner-key"))
}

/// Starts a module or a provider, and waits until it is ready. Returns the process, the line of JSON that it printed,
/// and a client with the key from the file `key`.
pub(crate) fn start_server(command: &mut Command, key: &Path) -> (Process, Value, ApiClient) {
    let mut process = Process::start(command);
    let (_, line) = until_seen(
        "the line of a ready server",
        || (process.has_ended(), process.stdout()),
        |(ended, line)| *ended || line.ends_with('\n'),
    );

    let ready: Value = serde_json::from_str(&line).expect("the server starts and prints one line of JSON");
    let address = loopback_address(ready["http"].as_str().unwrap()).to_owned();
    (process, ready, ApiClient { address, key: Some(read_secret(key)) })
}

/// Returns the host and port of a URL, which must be on loopback.
pub(crate) fn loopback_address(url: &str) -> &str {
    let address = url.split_once("://").unwrap().1;
    assert!(address.starts_with("127.0.0.1:"), "{url} is not on loopback");
    address
}

fn read_secret(file: &Path) -> String {
    fs::read_to_string(file).unwrap().trim_end().to_owned()
}
