//! Probes a host that is reached by SSH: logs in, checks that the needed tools are installed, and collects the facts
//! that the agent reports to the control server.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::anyhow;
use serde_json::{Value, json};

use super::RemoteMachine;
use super::connection::SshConnection;
use crate::levels;
use crate::task::{Task, TaskStop};

/// The timeout for the output of `probe.sh`, counted from the login.
const PROBE_TIMEOUT: Duration = Duration::from_secs(15);

/// The most bytes of output that are accepted from `probe.sh`.
const OUTPUT_BYTES_MAX: usize = 16 << 10;

/// The values of the lines `NAME=VALUE` that `probe.sh` has printed, by name.
pub(super) struct MachineProbe(BTreeMap<String, String>);

impl MachineProbe {
    /// Logs in and runs `probe.sh`. Fails if the machine does not answer, or lacks a tool.
    pub(super) fn run(remote: &RemoteMachine, mut task: Option<&mut Task<'_>>) -> Result<Self, TaskStop> {
        let mut connection = SshConnection::open(remote, task.as_deref_mut())?;
        // `probe.sh` defines the shell function `probe`. The connection defines `report`, which prints a marked line
        // that `read` returns apart from the output.
        connection.send_script(format!(
            "{}probe 2>/dev/null </dev/null; report done; exit\n",
            include_str!("probe.sh")
        ));

        let deadline = Instant::now() + PROBE_TIMEOUT;
        let mut answer = Vec::new();
        let destination = &remote.destination;
        loop {
            let (output, report) = connection.read(deadline, task.as_deref_mut());
            answer.extend(output);
            if report.is_some() {
                break;
            } else if connection.is_closed() {
                return Err(anyhow!("{destination} does not answer: {}", connection.close_reason()).into());
            } else if answer.len() > OUTPUT_BYTES_MAX {
                let limit = OUTPUT_BYTES_MAX >> 10;
                return Err(anyhow!("{destination} prints more than {limit} KiB when asked for its facts").into());
            } else if Instant::now() >= deadline {
                return Err(anyhow!(
                    "{destination} does not tell its facts within {} s",
                    PROBE_TIMEOUT.as_secs()
                )
                .into());
            }
        }

        let probe = Self::parse(&String::from_utf8_lossy(&answer));
        match probe.value("missing") {
            "" => Ok(probe),
            tool => Err(anyhow!("{destination} has no `{tool}`: install coreutils, grep and util-linux there").into()),
        }
    }

    fn parse(answer: &str) -> Self {
        let lines = answer.lines().filter_map(|line| line.split_once('='));
        Self(
            lines
                .map(|(name, value)| (name.to_owned(), value.trim().to_owned()))
                .collect(),
        )
    }

    fn value(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }

    /// Returns the content of the machine's `/etc/machine-id`, which may be empty.
    pub(super) fn machine_id(&self) -> &str {
        self.value("machine")
    }

    /// Returns a text that changes when the machine restarts.
    pub(super) fn boot_identity(&self) -> &str {
        self.value("start")
    }

    /// Returns the facts that an agent on the machine itself would report, and the key `ssh`, by which the
    /// server knows that there is none.
    pub(super) fn facts(&self, destination: &str) -> Value {
        let word = |name, index| self.value(name).split_whitespace().nth(index).unwrap_or_default();
        let integer = |name, index| word(name, index).split('.').next()?.parse::<u64>().ok();
        let kib_in_bytes = |name, index| integer(name, index)?.checked_mul(1024);
        let system = Some(self.value("PRETTY_NAME").trim_matches(['"', '\''])).filter(|name| !name.is_empty());

        // The indices select words: `memory` is the line `MemTotal: SIZE kB`, and `disk` is a row of `df`, which begins
        // with the device, its size, the used space and the free space.
        let mut facts = json!({
            "system": system.unwrap_or("Linux"),
            "kernel": self.value("kernel"),
            "architecture": self.value("architecture"),
            "agent": env!("CARGO_PKG_VERSION"),
            "ssh": destination,
            "processors": integer("processors", 0),
            "load": word("load", 0).parse::<f64>().ok(),
            "memory_bytes": kib_in_bytes("memory", 1),
            "disk_bytes": kib_in_bytes("disk", 1),
            "disk_free_bytes": kib_in_bytes("disk", 3),
            "uptime_seconds": integer("uptime", 0),
        });
        for (key, level) in levels::of_ssh_host().as_object().into_iter().flatten() {
            facts[key] = level.clone();
        }
        facts
    }
}
