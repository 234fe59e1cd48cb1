//! The containers that run while a change may restart Docker.

use serde::{Deserialize, Serialize};

use crate::steps::container::docker::{Container, ask, docker};
use crate::steps::services;
use crate::steps::shell::Shell;

pub(super) const UNIT: &str = "docker.service";

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Engine {
    /// The id of the engine's present run.
    invocation: String,
    containers: Vec<String>,
}

impl Engine {
    pub(super) fn note(shell: &mut Shell) -> Result<Self, String> {
        let names = ask(shell, &mut docker(&["ps", "--format={{.Names}}"]))?;
        Ok(Self { invocation: invocation(shell)?, containers: names.lines().map(str::to_owned).collect() })
    }

    /// Returns the containers that do not run after a restart of the engine. Without one they have ended by themselves.
    pub(super) fn missing(&self, shell: &mut Shell) -> Result<Vec<&str>, String> {
        if self.containers.is_empty() || invocation(shell)? == self.invocation {
            return Ok(Vec::new());
        }
        let running = ask(shell, &mut docker(&["ps", "--filter=status=running", "--format={{.Names}}"]))?;
        let stopped = self.containers.iter().filter(|name| running.lines().all(|other| other != *name));
        // One with --rm is gone, and no rollback could bring it back.
        let exists = |name: &&String| Container::find(shell, name).is_ok_and(|it| it.is_some_and(|it| !it.is_paused()));
        Ok(stopped.filter(exists).map(String::as_str).collect())
    }

    pub(super) fn revive(&self, shell: &mut Shell) -> Result<(), String> {
        let missing = self.missing(shell)?;
        if !missing.is_empty() {
            shell.say(&format!("starting the containers {}", missing.join(", ")));
            // One may need the network of another.
            let mut start = || ask(shell, docker(&["start"]).args(&missing));
            start().or_else(|_| start())?;
        }
        Ok(())
    }
}

fn invocation(shell: &mut Shell) -> Result<String, String> {
    Ok(services::show(shell, &[UNIT.to_owned()])?.iter().flat_map(|unit| unit.list("InvocationID")).collect())
}
