//! Finds and copies *sidecars*: containers that share the network, PID or IPC namespace of the container that an update
//! replaces, or that link to it.
//!
//! Docker ties a sidecar to the id of that container. So the update replaces the sidecar too, by a copy with the same
//! image and volumes.
//!
//! The original is kept as `NAME-beside-TICKET` for a restore. Files outside its volumes are not copied. A stopped
//! sidecar is only named, and one with `--rm` makes preparing fail.
//!
//! If the sidecar is a component too, the later of the two updates has to be rolled back first.

use anyhow::{Context, Result, bail};
use hearsay_control::model::step::Ticket;
use serde::{Deserialize, Serialize};

use super::docker::{Container, docker, run_docker};
use super::inherit::ContainerBlueprint;
use super::swap::{self, COPIED_INFIX, OldContainer, REPLACED_INFIX};
use crate::steps::kind::StepContext;

/// The settings that may have the value `container:ID`, which shares another container's namespace.
const NAMESPACE_SETTINGS: [&str; 3] = ["NetworkMode", "PidMode", "IpcMode"];

/// A running sidecar, as the update's record stores it.
#[derive(Serialize, Deserialize)]
pub(super) struct Sidecar {
    pub(super) name: String,
    /// The original container, which the update sets aside.
    pub(super) old: OldContainer,
    /// The id of the sidecar's image.
    pub(super) image: String,
    /// The configuration of the copy. It refers to the new container by name.
    blueprint: ContainerBlueprint,
}

/// The containers that are tied to one container, directly or through each other.
#[derive(Default)]
pub(super) struct TiedContainers {
    /// The running containers. Each comes after those that it depends on.
    pub(super) running: Vec<Sidecar>,
    /// The names of the stopped containers.
    pub(super) stopped: Vec<String>,
}

/// Returns the name or id of the container whose namespace a setting shares.
fn namespace_owner<'a>(container: &'a Container, key: &str) -> Option<&'a str> {
    container.whole["HostConfig"][key].as_str()?.strip_prefix("container:")
}

/// Returns the names or ids of the containers without which `container` cannot start.
fn dependencies(container: &Container) -> impl Iterator<Item = &str> {
    let links = container.whole["HostConfig"]["Links"].as_array().into_iter().flatten();
    let linked = links.filter_map(|link| link.as_str()?.trim_start_matches('/').split(':').next());
    NAMESPACE_SETTINGS
        .into_iter()
        .filter_map(|key| namespace_owner(container, key))
        .chain(linked)
}

/// Returns whether `name` is the container's name, or at least the first 12 characters of its id.
fn is_named(container: &Container, name: &str) -> bool {
    name == container.name() || name.len() >= 12 && container.id.starts_with(name)
}

/// Returns whether a container is an old one that an update has stopped and renamed. `REPLACED_INFIX` marks the updated
/// container itself, and `COPIED_INFIX` a sidecar of it.
fn is_set_aside(container: &Container) -> bool {
    [REPLACED_INFIX, COPIED_INFIX]
        .iter()
        .any(|infix| swap::parse_aside_name(container.name(), infix).is_some())
}

/// Returns the containers that are tied to `main`, except those that an update has set aside.
pub(super) fn find(context: &mut StepContext, main: &Container) -> Result<TiedContainers> {
    let containers = Container::all(&mut context.shell)?;
    let needs_any = |container: &Container, others: &[&Container]| {
        dependencies(container).any(|name| others.iter().any(|other| is_named(other, name)))
    };

    let mut rest = Vec::from_iter(
        containers
            .iter()
            .filter(|candidate| candidate.id != main.id && !is_set_aside(candidate)),
    );
    let mut reached = vec![main];
    while let Some(next) = rest.iter().position(|candidate| needs_any(candidate, &reached)) {
        reached.push(rest.remove(next));
    }

    // Sort the containers so that each comes after those that it depends on.
    let mut waiting = reached[1..].to_vec();
    let mut tied = TiedContainers::default();
    while !waiting.is_empty() {
        let independent = waiting.iter().position(|candidate| !needs_any(candidate, &waiting));
        let found = waiting.remove(independent.unwrap_or_default());
        if found.is_started() {
            tied.running.push(Sidecar::from_container(context, found, &reached)?);
        } else {
            tied.stopped.push(found.name().to_owned());
        }
    }
    Ok(tied)
}

/// Fails if `container` is tied to a container that is gone, or that a later update has replaced.
pub(super) fn confirm_dependencies(context: &mut StepContext, container: &Container) -> Result<()> {
    for name in dependencies(container) {
        let Some(other) = Container::find(&mut context.shell, name)? else {
            bail!("the old container is tied to one that is gone: update to its version");
        };
        if let Some((name, _)) = [REPLACED_INFIX, COPIED_INFIX]
            .iter()
            .find_map(|infix| swap::parse_aside_name(other.name(), infix))
        {
            bail!("the old container is tied to {name}, which was replaced since: roll that back first");
        }
    }
    Ok(())
}

impl Sidecar {
    /// Describes a running sidecar and its copy. `replaced` lists all containers that are tied together, starting with
    /// the one that is updated.
    fn from_container(context: &mut StepContext, found: &Container, replaced: &[&Container]) -> Result<Self> {
        let name = found.name().to_owned();
        if found.is_auto_removed() {
            bail!(
                "{name} is tied to {} and runs with --rm: stop it first",
                replaced[0].name()
            );
        }

        let mut blueprint = ContainerBlueprint::with_anonymous_volumes(&found.whole);
        for key in NAMESPACE_SETTINGS {
            if let Some(other) =
                namespace_owner(found, key).and_then(|name| replaced.iter().find(|candidate| is_named(candidate, name)))
            {
                blueprint.create["HostConfig"][key] = format!("container:{}", other.name()).into();
            }
        }
        if namespace_owner(found, "NetworkMode").is_some() {
            // With a shared network, Docker refuses exposed ports in the request, and adds those of the image by
            // itself.
            blueprint.create["ExposedPorts"].take();
        }

        // The image is named by its id if its tag no longer refers to the same image.
        if super::images::local_id(context, found.image_name()).ok().as_ref() != Some(&found.image) {
            blueprint.create["Image"] = found.image.clone().into();
        }

        Ok(Self {
            name,
            old: OldContainer::from_container(found),
            image: found.image.clone(),
            blueprint,
        })
    }

    pub(super) fn start_copy(&self, context: &mut StepContext, ticket: &Ticket) -> Result<()> {
        context
            .shell
            .log(&format!("starting a copy of the container {}", self.name));
        let id = swap::create_from_blueprint(context, &self.blueprint, &self.name, ticket)?;
        run_docker(&mut context.shell, &mut docker(&["start", &id])).map(drop)
    }

    /// Fails unless the container with the sidecar's name is running and healthy.
    pub(super) fn check(&self, context: &mut StepContext) -> Result<()> {
        let found = Container::find(&mut context.shell, &self.name)?.context("there is no such container");
        found
            .and_then(|found| found.check_health())
            .with_context(|| self.name.clone())
    }
}
