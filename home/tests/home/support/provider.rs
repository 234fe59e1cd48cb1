//! Runs a provider as a single process for a test.
//!
//! The module of each household connects to it by TLS through a TCP relay, which keeps its port when the provider
//! restarts and lets a test cut the connections.

use std::fs;
use std::path::Path;

use hearsay_testing::until_seen;
use rustix::process::Signal;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::house::{FakeDevices, LEVEL_POINT};
use super::http::ApiClient;
use super::module::{Module, loopback_address, start_server};
use super::process::{Process, program};
use super::relay::{Relay, Route};

pub(crate) struct Provider {
    pub(crate) process: Process,
    pub(crate) folder: TempDir,
    pub(crate) relay: Relay,
    /// The line of JSON that the provider printed when it was ready, with the URLs of its listeners.
    pub(crate) ready_line: Value,
    /// A client with the operator's key.
    pub(crate) operator: ApiClient,
}

/// A module that has joined the provider. It has a lamp and a meter, whose ids start with the home's name.
pub(crate) struct Household {
    pub(crate) module: Module,
    pub(crate) devices: FakeDevices,
    /// The password with which the module logs in to the provider's broker.
    pub(crate) password: String,
}

impl Provider {
    pub(crate) fn start() -> Self {
        Self::open(tempfile::tempdir().unwrap())
    }

    pub(crate) fn with_flags(flags: &[&str]) -> Self {
        Self::open_with_flags(tempfile::tempdir().unwrap(), flags)
    }

    pub(crate) fn open(folder: TempDir) -> Self {
        Self::open_with_flags(folder, &[])
    }

    pub(crate) fn open_with_flags(folder: TempDir, flags: &[&str]) -> Self {
        // The relay closes every connection until `launch` points it at the provider.
        let relay = Relay::start(Route::Close);
        let (process, ready, operator) = launch(folder.path(), &relay, flags);
        Self {
            process,
            folder,
            relay,
            ready_line: ready,
            operator,
        }
    }

    pub(crate) fn url(&self, protocol: &str) -> &str {
        self.ready_line[protocol].as_str().unwrap()
    }

    /// Cuts the connections of all modules, and lets new ones through.
    pub(crate) fn reconnect(&self) {
        self.relay
            .set_route(Route::To(loopback_address(self.url("mqtt")).to_owned()));
    }

    /// Kills the process, and starts another with this data folder.
    pub(crate) fn restart_in(&mut self, folder: TempDir) {
        self.process.stop_with(Signal::KILL);
        (self.process, self.ready_line, self.operator) = launch(folder.path(), &self.relay, &[]);
        self.folder = folder;
    }

    /// Kills the process, and starts another with these flags.
    pub(crate) fn restart(&mut self, flags: &[&str]) {
        self.process.stop_with(Signal::KILL);
        (self.process, self.ready_line, self.operator) = launch(self.folder.path(), &self.relay, flags);
    }

    #[track_caller]
    pub(crate) fn await_log(&self, words: &str) {
        until_seen(words, || self.process.stderr(), |log| log.contains(words));
    }

    /// Returns whether any file in the provider's data folder contains `text`.
    ///
    /// This opens and closes the database file, which drops any SQLite locks that the test's own process holds on it.
    pub(crate) fn has_on_disk(&self, text: &str) -> bool {
        let mut files = fs::read_dir(&self.folder)
            .unwrap()
            .map(|entry| fs::read(entry.unwrap().path()).unwrap());
        files.any(|bytes| String::from_utf8_lossy(&bytes).contains(text))
    }

    /// Returns a client of the provider with the key of a module's owner.
    pub(crate) fn api(&self, module: &Module) -> ApiClient {
        self.operator.with_key(module.api.key.as_deref())
    }

    /// Creates a home and starts its module. Returns once the provider knows the owner's key and the devices.
    pub(crate) fn add_household(&self, name: &str) -> Household {
        let created = self
            .operator
            .expect(201, "POST", "/api/homes", &json!({ "name": name }));
        let module = Module::with_flags(&["--provider", created["token"].as_str().unwrap()]);

        let mut devices = FakeDevices::connect(&module);
        let meter = format!("{name}-meter");
        let api = self.api(&module);
        devices.add_lamp(&format!("{name}-lamp"));
        devices.add_meter(&meter);

        until_seen(
            "the owner's key",
            || api.status("GET", "/api/session"),
            |&status| status == 200,
        );
        api.await_point(&meter, LEVEL_POINT, &json!({ "available": true }));
        Household {
            module,
            devices,
            password: created["password"].as_str().unwrap().to_owned(),
        }
    }
}

/// Starts a provider whose tokens name the relay's address, and points the relay at it.
fn launch(data: &Path, relay: &Relay, flags: &[&str]) -> (Process, Value, ApiClient) {
    let mut command = program();
    command
        .arg("provider")
        .arg("--data")
        .arg(data)
        .arg(format!("--uplink=mqtts://{}", relay.address));
    command
        .args(["--http", "--grpc", "--mqtt"].map(|flag| format!("{flag}=127.0.0.1:0")))
        .args(flags);

    let (process, ready, operator) = start_server(&mut command, &data.join("operator-key"));
    let broker = loopback_address(ready["mqtt"].as_str().unwrap()).to_owned();
    relay.set_route(Route::To(broker));
    (process, ready, operator)
}
