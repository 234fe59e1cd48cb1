//! Manages a machine on which nothing is installed. An agent on another machine enrols in its name, and runs its orders
//! through `ssh`.
//!
//! ```text
//!  server ◀─▶ agent ─▶ orders/57/ ◀─ runner ─▶ ssh ═══▶ sh: wrapper.sh ─▶ command
//! ```

pub(super) mod actions;
pub mod agent;
mod connection;
mod probe;
mod shell;
mod sudo;
mod wrapper;

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, anyhow};
use serde::{Deserialize, Serialize};

use super::SSH_FILE;

/// The agent's environment variables that `ssh` gets. They are saved in `RemoteMachine`, because a runner does not
/// inherit the agent's environment.
const FORWARDED_VARIABLES: [&str; 4] = ["PATH", "HOME", "SSH_AUTH_SOCK", "KRB5CCNAME"];

/// The options for `ssh`. They override its configuration files, because the first value of an option counts
/// (ssh_config(5)).
const SSH_OPTIONS: [&str; 10] = [
    "BatchMode=yes",
    "StrictHostKeyChecking=yes",
    "ConnectTimeout=10",
    "ServerAliveInterval=5",
    "ServerAliveCountMax=3",
    // A runner must not become the master of a shared connection, because the end of its order would close it for the
    // others.
    "ControlMaster=no",
    "ClearAllForwardings=yes",
    "RemoteCommand=none",
    "PermitLocalCommand=no",
    "LogLevel=ERROR",
];

/// The settings for reaching the remote machine. The agent saves them in its data folder, where the runners read them.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct RemoteMachine {
    destination: String,
    /// The configuration file for `ssh -F`.
    config: Option<PathBuf>,
    variables: BTreeMap<String, String>,
}

impl RemoteMachine {
    fn new(destination: String, config: Option<PathBuf>) -> Self {
        let variables = FORWARDED_VARIABLES
            .iter()
            .filter_map(|&name| Some((name.to_owned(), std::env::var(name).ok()?)));
        Self {
            destination,
            config,
            variables: variables.collect(),
        }
    }

    fn read(data: &Path) -> Result<Self> {
        let file = data.join(SSH_FILE);
        let read = || Ok::<_, io::Error>(serde_json::from_slice(&std::fs::read(&file)?)?);
        read().map_err(|error| anyhow!("cannot read {}: {error}. Restart the agent", file.display()))
    }

    fn save(&self, data: &Path) -> io::Result<()> {
        hearsay_base::atomic::write(&data.join(SSH_FILE), &serde_json::to_vec(self)?)
    }

    /// Returns the `ssh` command that starts `sh` on the remote machine. The user's login shell, whichever it is, sees
    /// only the word `sh`.
    fn command(&self) -> Command {
        let mut command = Command::new("ssh");
        command.env_clear().envs(&self.variables).current_dir("/");

        if let Some(config) = &self.config {
            command.arg("-F").arg(config);
        }
        command.args(SSH_OPTIONS.iter().flat_map(|option| ["-o", option]));
        // These flags turn off the terminal, and the forwarding of the SSH agent and of X11.
        command.args(["-T", "-a", "-x", "--", &self.destination, "sh"]);
        command
    }
}
