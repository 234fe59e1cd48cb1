//! Containers that share the network, the processes or the IPC of the one that an update replaces, or link to it.
//!
//! Docker ties them to its id, so they are replaced too, by copies with the same image and volumes.

use control::model::step::Ticket;
use serde::{Deserialize, Serialize};

use super::docker::{Container, ask, docker};
use super::inherit::Blueprint;
use super::swap::{self, COPIED, Old, REPLACED};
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

/// The containers that are tied to one, also through each other.
#[derive(Default)]
pub(super) struct Tied {
    /// Each follows those that it is tied to.
    pub(super) running: Vec<Sidecar>,
    /// The names of the others.
    pub(super) stopped: Vec<String>,
}

/// Returns the name or id of the container whose namespace a setting shares.
fn shared<'a>(container: &'a Container, key: &str) -> Option<&'a str> {
    container.whole["HostConfig"][key].as_str()?.strip_prefix("container:")
}

/// Returns the names or ids of the containers that one cannot start without.
fn needed(container: &Container) -> impl Iterator<Item = &str> {
    let links = container.whole["HostConfig"]["Links"].as_array().into_iter().flatten();
    let linked = links.filter_map(|link| link.as_str()?.trim_start_matches('/').split(':').next());
    SHARING.into_iter().filter_map(|key| shared(container, key)).chain(linked)
}

fn is_named(container: &Container, name: &str) -> bool {
    name == container.name() || name.len() >= 12 && container.id.starts_with(name)
}

fn is_aside(container: &Container) -> bool {
    [REPLACED, COPIED].iter().any(|infix| swap::aside(container.name(), infix).is_some())
}

pub(super) fn find(at: &mut Bench, main: &Container) -> Result<Tied, String> {
    let all = Container::all(&mut at.shell)?;
    let needs_any = |container: &Container, others: &[&Container]| {
        needed(container).any(|name| others.iter().any(|other| is_named(other, name)))
    };
    let mut rest = Vec::from_iter(all.iter().filter(|it| it.id != main.id && !is_aside(it)));
    let mut reached = vec![main];
    while let Some(next) = rest.iter().position(|it| needs_any(it, &reached)) {
        reached.push(rest.remove(next));
    }
    let (mut waiting, mut tied) = (reached[1..].to_vec(), Tied::default());
    while !waiting.is_empty() {
        let found = waiting.remove(waiting.iter().position(|it| !needs_any(it, &waiting)).unwrap_or_default());
        if found.is_started() {
            tied.running.push(Sidecar::of(at, found, &reached)?);
        } else {
            tied.stopped.push(found.name().to_owned());
        }
    }
    Ok(tied)
}

/// Fails if a container is tied to one that a later update has replaced.
pub(super) fn confirm_free(at: &mut Bench, container: &Container) -> Result<(), String> {
    for name in needed(container) {
        let Some(other) = Container::find(&mut at.shell, name)? else {
            return Err("the old container is tied to one that is gone: update to its version".to_owned());
        };
        if let Some((name, _)) = [REPLACED, COPIED].iter().find_map(|infix| swap::aside(other.name(), infix)) {
            return Err(format!("the old container is tied to {name}, which was replaced since: roll that back first"));
        }
    }
    Ok(())
}

impl Sidecar {
    /// `replaced` starts with the component's container.
    fn of(at: &mut Bench, found: &Container, replaced: &[&Container]) -> Result<Self, String> {
        let name = found.name().to_owned();
        if found.is_temporary() {
            return Err(format!("{name} is tied to {} and runs with --rm: stop it first", replaced[0].name()));
        }
        let mut blueprint = Blueprint::copying(&found.whole);
        for key in SHARING {
            if let Some(other) = shared(found, key).and_then(|name| replaced.iter().find(|it| is_named(it, name))) {
                blueprint.create["HostConfig"][key] = format!("container:{}", other.name()).into();
            }
        }
        if shared(found, "NetworkMode").is_some() {
            // Docker refuses them in the request, and takes those of the image by itself.
            blueprint.create["ExposedPorts"].take();
        }
        // Its tag may name a newer image by now.
        if super::images::id(at, found.image_name()).ok().as_ref() != Some(&found.image) {
            blueprint.create["Image"] = found.image.clone().into();
        }
        Ok(Self { name, old: Old::of(found), image: found.image.clone(), blueprint })
    }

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
