//! Containers that share the network, the processes or the IPC of the one that an update replaces.
//!
//! Docker ties them to its id, so they are replaced too, by copies with the same image and volumes.

use control::model::step::Ticket;
use serde::{Deserialize, Serialize};

use super::docker::{Container, ask, docker};
use super::inherit::Blueprint;
use super::swap::{self, Old};
use crate::steps::kind::Bench;

/// The settings that may be `container:ID`.
const SHARING: [&str; 3] = ["NetworkMode", "PidMode", "IpcMode"];

#[derive(Serialize, Deserialize)]
pub(super) struct Sidecar {
    pub(super) name: String,
    pub(super) old: Old,
    /// Id of its image.
    pub(super) image: String,
    /// It refers to the new container by name.
    blueprint: Blueprint,
}

/// Returns those that run.
pub(super) fn find(at: &mut Bench, main: &Container) -> Result<Vec<Sidecar>, String> {
    let is_tied = |mode: &serde_json::Value| {
        let other = mode.as_str().and_then(|mode| mode.strip_prefix("container:"));
        other.is_some_and(|other| other == main.name() || other.len() >= 12 && main.id.starts_with(other))
    };
    let mut sidecars = Vec::new();
    for found in Container::running(&mut at.shell)? {
        let tied = Vec::from_iter(SHARING.into_iter().filter(|key| is_tied(&found.whole["HostConfig"][key])));
        let name = found.name().to_owned();
        if tied.is_empty() {
            continue;
        }
        if found.is_temporary() {
            return Err(format!("{name} shares the namespaces of {} and runs with --rm: stop it first", main.name()));
        }
        let mut blueprint = Blueprint::copying(&found.whole);
        tied.into_iter()
            .for_each(|key| blueprint.create["HostConfig"][key] = format!("container:{}", main.name()).into());
        if blueprint.create["HostConfig"]["NetworkMode"].as_str().is_some_and(|mode| mode.starts_with("container:")) {
            // Docker refuses them in the request, and takes those of the image by itself.
            blueprint.create["ExposedPorts"].take();
        }
        // Its tag may name a newer image by now.
        if super::images::id(at, found.image_name()).ok().as_ref() != Some(&found.image) {
            blueprint.create["Image"] = found.image.clone().into();
        }
        sidecars.push(Sidecar { name, old: Old::of(&found), image: found.image, blueprint });
    }
    Ok(sidecars)
}

impl Sidecar {
    pub(super) fn start_copy(&self, at: &mut Bench, ticket: &Ticket) -> Result<(), String> {
        at.shell.say(&format!("starting a copy of the container {}", self.name));
        let id = swap::build(at, &self.blueprint, &self.name, ticket)?;
        ask(&mut at.shell, &mut docker(&["start", &id])).map(drop)
    }

    pub(super) fn check(&self, at: &mut Bench) -> Result<(), String> {
        let found = Container::find(&mut at.shell, &self.name)?.ok_or_else(|| "there is no such container".to_owned());
        found.and_then(|found| found.judge()).map_err(|reason| format!("{}: {reason}", self.name))
    }
}
