//! Remembers which containers run before an update or patch that may restart Docker, and starts them again afterwards.

use serde::{Deserialize, Serialize};

use crate::steps::container::docker::{Container, ask, docker};
use crate::steps::services;
use crate::steps::shell::Shell;

pub(super) const UNIT: &str = "docker.service";

/// The state of the Docker engine before a change.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Engine {
    /// systemd's `InvocationID` of Docker's unit, which changes with each restart.
    invocation: String,
    /// The names of the containers that were running.
    containers: Vec<String>,
}

impl Engine {
    /// Records the present state of the engine.
    pub(super) fn note(shell: &mut Shell) -> Result<Self, String> {
        let names = ask(shell, &mut docker(&["ps", "--format={{.Names}}"]))?;
        Ok(Self {
            invocation: invocation(shell)?,
            containers: names.lines().map(str::to_owned).collect(),
        })
    }

    /// Returns the containers that a restart of the engine has stopped. If the engine has not restarted, the result is
    /// empty, because any container that stopped did so by itself.
    pub(super) fn missing(&self, shell: &mut Shell) -> Result<Vec<&str>, String> {
        if self.containers.is_empty() || invocation(shell)? == self.invocation {
            return Ok(Vec::new());
        }

        let running = ask(
            shell,
            &mut docker(&["ps", "--filter=status=running", "--format={{.Names}}"]),
        )?;
        let stopped = self
            .containers
            .iter()
            .filter(|name| running.lines().all(|other| other != *name));
        // A container that was started with `--rm` is gone, and no rollback could bring it back, so it does not count.
        let exists = |name: &&String| {
            Container::find(shell, name).is_ok_and(|found| found.is_some_and(|container| !container.is_paused()))
        };
        Ok(stopped.filter(exists).map(String::as_str).collect())
    }

    /// Starts the containers that a restart of the engine has stopped.
    pub(super) fn revive(&self, shell: &mut Shell) -> Result<(), String> {
        let missing = self.missing(shell)?;
        if !missing.is_empty() {
            shell.say(&format!("starting the containers {}", missing.join(", ")));
            // The command gets a second attempt, because one container may need the network of another that starts
            // later.
            let mut start = || ask(shell, docker(&["start"]).args(&missing));
            start().or_else(|_| start())?;
        }
        Ok(())
    }
}

/// Returns the present `InvocationID` of Docker's unit.
fn invocation(shell: &mut Shell) -> Result<String, String> {
    Ok(services::show(shell, &[UNIT.to_owned()])?
        .iter()
        .flat_map(|unit| unit.list("InvocationID"))
        .collect())
}
