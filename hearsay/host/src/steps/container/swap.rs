//! Creates containers, and sets old ones aside in a way that can be undone.

use control::model::release::Release;
use control::model::step::Ticket;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::docker::{Container, ask, docker, percent_encode, post};
use super::images;
use super::inherit::Blueprint;
use super::options::Options;
use crate::steps::kind::Bench;

/// The label whose value is the ticket of the update that created a container.
pub(super) const LABEL: &str = "hearsay.update";

/// Between the name and the ticket in the name of a component's old container.
pub(super) const REPLACED: &str = "-before-";

/// The same for a sidecar. It may be a component too, whose updates must not take this container for theirs.
pub(super) const COPIED: &str = "-beside-";

/// Returns the former name of a container that an update has set aside, and the ticket of that update.
pub(super) fn aside<'a>(name: &'a str, infix: &str) -> Option<(&'a str, Ticket)> {
    let (former, ticket) = name.rsplit_once(infix)?;
    Some((former, Ticket::try_from(ticket.to_owned()).ok()?))
}

/// A container before an update.
#[derive(Serialize, Deserialize)]
pub(super) struct Old {
    pub(super) id: String,
    policy: String,
    was_started: bool,
}

impl Old {
    pub(super) fn of(container: &Container) -> Self {
        Self { id: container.id.clone(), policy: container.policy(), was_started: container.is_started() }
    }

    pub(super) fn find(&self, at: &mut Bench) -> Result<Container, String> {
        let found = Container::find(&mut at.shell, &self.id)?;
        found.ok_or_else(|| "somebody has removed the old container: update to its version".to_owned())
    }

    /// Stops it and frees its name. `infix` is [`REPLACED`] or [`COPIED`].
    pub(super) fn set_aside(&self, at: &mut Bench, name: &str, infix: &str, ticket: &Ticket) -> Result<(), String> {
        at.shell.say(&format!("stopping the container {name}"));
        // The next start of the engine would otherwise run it beside the new one.
        ask(&mut at.shell, &mut docker(&["update", "--restart=no", &self.id]))?;
        ask(&mut at.shell, &mut docker(&["stop", &self.id]))?;
        ask(&mut at.shell, &mut docker(&["rename", &self.id, &format!("{name}{infix}{ticket}")])).map(drop)
    }

    pub(super) fn revive(&self, at: &mut Bench, name: &str) -> Result<(), String> {
        let (Self { id, policy, was_started }, found) = (self, self.find(at)?);
        if found.name() != name {
            ask(&mut at.shell, &mut docker(&["rename", id, name]))?;
        } else if found.policy() != *policy {
            // The engine may still be carrying out the stop of a killed step.
            ask(&mut at.shell, &mut docker(&["stop", id]))?;
        }
        ask(&mut at.shell, &mut docker(&["update", "--restart", policy, id]))?;
        if *was_started {
            at.shell.say(&format!("starting the old container {name}"));
            ask(&mut at.shell, &mut docker(&["start", id]))?;
        }
        Ok(())
    }
}

/// Creates a container with the options of a release. Returns its id.
pub(super) fn create(at: &mut Bench, release: &Release, name: &str, ticket: &Ticket) -> Result<String, String> {
    let options = Options::parse(&release.arguments);
    let mut create = docker(&["create", "--name", name, "--label", &format!("{LABEL}={ticket}")]);
    let id = ask(&mut at.shell, create.args(options.for_create()).arg(images::name(release)).args(options.command))?;
    let connect = |words| ask(&mut at.shell, docker(&["network", "connect"]).args(words).arg(&id)).map(drop);
    let connected = options.for_connect().into_iter().try_for_each(connect);
    connected.inspect_err(|_| discard(at, &id)).map(|()| id)
}

/// Like [`create`], with a configuration that has passed through no command line.
pub(super) fn build(at: &mut Bench, blueprint: &Blueprint, name: &str, ticket: &Ticket) -> Result<String, String> {
    let mut body = blueprint.create.clone();
    body["Labels"][LABEL] = ticket.as_str().into();
    let created = post(at, &format!("/containers/create?name={name}"), &body)?;
    let id = created["Id"].as_str().ok_or("Docker has not said which container it created")?.to_owned();
    let connect = |(network, endpoint): &(String, _)| {
        let network = percent_encode(network);
        post(at, &format!("/networks/{network}/connect"), &json!({ "Container": id, "EndpointConfig": endpoint }))
            .map(drop)
    };
    let connected = blueprint.networks.iter().try_for_each(connect);
    connected.inspect_err(|_| discard(at, &id)).map(|()| id)
}

/// Removes a container that has never run, with the volumes that were made for it. Inherited ones have a name, and
/// stay.
pub(super) fn discard(at: &mut Bench, id: &str) {
    if let Err(error) = ask(&mut at.shell, &mut docker(&["rm", "--volumes", id])) {
        at.shell.say(&format!("warning: {error}"));
    }
}
