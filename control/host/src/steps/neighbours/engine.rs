//! Remembers which containers run before an update or patch that may restart Docker, and starts them again afterwards.

use anyhow::Result;
use serde::{Deserialize, Serialize};

use crate::steps::container::docker::{Container, docker, run_docker};
use crate::steps::services;
use crate::steps::shell::Shell;

pub(super) const DOCKER_UNIT: &str = "docker.service";

/// The state of the Docker engine before a change.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct EngineState {
    /// systemd's `InvocationID` of Docker's unit, which changes with each restart.
    invocation: String,
    /// The names of the containers that were running.
    containers: Vec<String>,
}

impl EngineState {
    /// Records the present state of the engine.
    pub(super) fn capture(shell: &mut Shell) -> Result<Self> {
        let names = run_docker(shell, &mut docker(&["ps", "--format={{.Names}}"]))?;
        Ok(Self {
            invocation: invocation_id(shell)?,
            containers: names.lines().map(str::to_owned).collect(),
        })
    }

    /// Returns the containers that a restart of the engine has stopped. If the engine has not restarted, the result is
    /// empty, because any container that stopped did so by itself.
    pub(super) fn stopped_containers(&self, shell: &mut Shell) -> Result<Vec<&str>> {
        if self.containers.is_empty() || invocation_id(shell)? == self.invocation {
            return Ok(Vec::new());
        }

        let running = run_docker(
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
    pub(super) fn restart_containers(&self, shell: &mut Shell) -> Result<()> {
        let missing = self.stopped_containers(shell)?;
        if !missing.is_empty() {
            shell.log(&format!("starting the containers {}", missing.join(", ")));
            // The command gets a second attempt, because one container may need the network of another that starts
            // later.
            let mut start = || run_docker(shell, docker(&["start"]).args(&missing));
            start().or_else(|_| start())?;
        }
        Ok(())
    }
}

/// Returns the present `InvocationID` of Docker's unit.
fn invocation_id(shell: &mut Shell) -> Result<String> {
    Ok(services::show(shell, &[DOCKER_UNIT.to_owned()])?
        .iter()
        .flat_map(|unit| unit.property_values("InvocationID"))
        .collect())
}
