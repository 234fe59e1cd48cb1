//! Finds and copies *sidecars*: containers that share the network, PID or IPC namespace of the container that an update
//! replaces, or that link to it.
//!
//! Docker ties a sidecar to the id of that container. So the update replaces the sidecar too, by a copy with the same
//! image and volumes.

use control::model::step::Ticket;
use serde::{Deserialize, Serialize};

use super::docker::{Container, ask, docker};
use super::inherit::Blueprint;
use super::swap::{self, COPIED, Old, REPLACED};
use crate::steps::kind::Bench;

/// The settings that may have the value `container:ID`, which shares another container's namespace.
const SHARING: [&str; 3] = ["NetworkMode", "PidMode", "IpcMode"];

/// A running sidecar, as the update's record stores it.
#[derive(Serialize, Deserialize)]
pub(super) struct Sidecar {
    pub(super) name: String,
    /// The original container, which the update sets aside.
    pub(super) old: Old,
    /// The id of the sidecar's image.
    pub(super) image: String,
    /// The configuration of the copy. It refers to the new container by name.
    blueprint: Blueprint,
}

/// The containers that are tied to one container, directly or through each other.
#[derive(Default)]
pub(super) struct Tied {
    /// The running containers. Each comes after those that it depends on.
    pub(super) running: Vec<Sidecar>,
    /// The names of the stopped containers.
    pub(super) stopped: Vec<String>,
}

/// Returns the name or id of the container whose namespace a setting shares.
fn shared<'a>(container: &'a Container, key: &str) -> Option<&'a str> {
    container.whole["HostConfig"][key].as_str()?.strip_prefix("container:")
}

/// Returns the names or ids of the containers without which `container` cannot start.
fn needed(container: &Container) -> impl Iterator<Item = &str> {
    let links = container.whole["HostConfig"]["Links"].as_array().into_iter().flatten();
    let linked = links.filter_map(|link| link.as_str()?.trim_start_matches('/').split(':').next());
    SHARING
        .into_iter()
        .filter_map(|key| shared(container, key))
        .chain(linked)
}

/// Returns whether `name` is the container's name, or at least the first 12 characters of its id.
fn is_named(container: &Container, name: &str) -> bool {
    name == container.name() || name.len() >= 12 && container.id.starts_with(name)
}

/// Returns whether a container is an old one that an update has stopped and renamed.
fn is_aside(container: &Container) -> bool {
    [REPLACED, COPIED]
        .iter()
        .any(|infix| swap::aside(container.name(), infix).is_some())
}

/// Returns the containers that are tied to `main`, except those that an update has set aside.
pub(super) fn find(context: &mut Bench, main: &Container) -> Result<Tied, String> {
    let containers = Container::all(&mut context.shell)?;
    let needs_any = |container: &Container, others: &[&Container]| {
        needed(container).any(|name| others.iter().any(|other| is_named(other, name)))
    };

    let mut rest = Vec::from_iter(
        containers
            .iter()
            .filter(|candidate| candidate.id != main.id && !is_aside(candidate)),
    );
    let mut reached = vec![main];
    while let Some(next) = rest.iter().position(|candidate| needs_any(candidate, &reached)) {
        reached.push(rest.remove(next));
    }

    // Sort the containers so that each comes after those that it depends on.
    let mut waiting = reached[1..].to_vec();
    let mut tied = Tied::default();
    while !waiting.is_empty() {
        let independent = waiting.iter().position(|candidate| !needs_any(candidate, &waiting));
        let found = waiting.remove(independent.unwrap_or_default());
        if found.is_started() {
            tied.running.push(Sidecar::of(context, found, &reached)?);
        } else {
            tied.stopped.push(found.name().to_owned());
        }
    }
    Ok(tied)
}

/// Fails if `container` is tied to a container that is gone, or that a later update has replaced.
pub(super) fn confirm_free(context: &mut Bench, container: &Container) -> Result<(), String> {
    for name in needed(container) {
        let Some(other) = Container::find(&mut context.shell, name)? else {
            return Err("the old container is tied to one that is gone: update to its version".to_owned());
        };
        if let Some((name, _)) = [REPLACED, COPIED]
            .iter()
            .find_map(|infix| swap::aside(other.name(), infix))
        {
            return Err(format!(
                "the old container is tied to {name}, which was replaced since: roll that back first"
            ));
        }
    }
    Ok(())
}

impl Sidecar {
    /// Describes a running sidecar and its copy. `replaced` lists all containers that are tied together, starting with
    /// the one that is updated.
    fn of(context: &mut Bench, found: &Container, replaced: &[&Container]) -> Result<Self, String> {
        let name = found.name().to_owned();
        if found.is_temporary() {
            return Err(format!(
                "{name} is tied to {} and runs with --rm: stop it first",
                replaced[0].name()
            ));
        }

        let mut blueprint = Blueprint::copying(&found.whole);
        for key in SHARING {
            if let Some(other) =
                shared(found, key).and_then(|name| replaced.iter().find(|candidate| is_named(candidate, name)))
            {
                blueprint.create["HostConfig"][key] = format!("container:{}", other.name()).into();
            }
        }
        if shared(found, "NetworkMode").is_some() {
            // With a shared network, Docker refuses exposed ports in the request, and adds those of the image by
            // itself.
            blueprint.create["ExposedPorts"].take();
        }

        // The image is named by its id if its tag no longer refers to the same image.
        if super::images::id(context, found.image_name()).ok().as_ref() != Some(&found.image) {
            blueprint.create["Image"] = found.image.clone().into();
        }

        Ok(Self {
            name,
            old: Old::of(found),
            image: found.image.clone(),
            blueprint,
        })
    }

    pub(super) fn start_copy(&self, context: &mut Bench, ticket: &Ticket) -> Result<(), String> {
        context
            .shell
            .say(&format!("starting a copy of the container {}", self.name));
        let id = swap::build(context, &self.blueprint, &self.name, ticket)?;
        ask(&mut context.shell, &mut docker(&["start", &id])).map(drop)
    }

    /// Fails unless the container with the sidecar's name is running and healthy.
    pub(super) fn check(&self, context: &mut Bench) -> Result<(), String> {
        let found =
            Container::find(&mut context.shell, &self.name)?.ok_or_else(|| "there is no such container".to_owned());
        found
            .and_then(|found| found.judge())
            .map_err(|reason| format!("{}: {reason}", self.name))
    }
}
