//! Runs the MQTT broker Mosquitto on loopback, for tests in which a module uses an existing broker.

use std::ffi::OsStr;
use std::fs;
use std::net::TcpListener;
use std::process::Command;

use hearsay_testing::until_seen;
use tempfile::NamedTempFile;

use super::process::Process;

/// A broker that admits everyone and saves nothing.
pub(crate) struct Mosquitto {
    _process: Process,
    pub(crate) address: String,
}

impl Mosquitto {
    /// Starts the program that `HOME_TEST_MOSQUITTO` names, if any.
    pub(crate) fn from_environment() -> Option<Self> {
        let program = std::env::var_os("HOME_TEST_MOSQUITTO").filter(|program| !program.is_empty())?;
        // Mosquitto cannot choose a port itself, and another process may take the port that was free, so try several.
        Some(
            (0..10)
                .find_map(|_| Self::start(&program))
                .expect("mosquitto finds a free port"),
        )
    }

    /// Starts the broker on a port that was free just now. Returns `None` if the port has been taken meanwhile.
    fn start(program: &OsStr) -> Option<Self> {
        let port = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
        let config = NamedTempFile::new().unwrap();
        // `user` only matters when the tests run as root, where Mosquitto would otherwise switch to an account of its
        // own.
        let settings = "allow_anonymous true\nmax_queued_messages 20000\nset_tcp_nodelay true\nuser root\n";
        fs::write(&config, format!("listener {port} 127.0.0.1\n{settings}")).unwrap();

        let mut process = Process::start(Command::new(program).arg("-c").arg(config.path()));
        let (ended, log) = until_seen(
            "mosquitto to run",
            || (process.has_ended(), process.stderr()),
            |(ended, log)| *ended || log.contains(" running\n"),
        );

        assert!(!ended || log.contains("in use"), "mosquitto does not start: {log}");
        (!ended).then(|| Self {
            _process: process,
            address: format!("127.0.0.1:{port}"),
        })
    }
}
