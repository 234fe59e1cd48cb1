//! Creates the new containers of an update, and sets old ones aside (stops and renames them) in a way that can be
//! undone.

use anyhow::{Context, Result};
use hearsay_control::model::release::Release;
use hearsay_control::model::step::Ticket;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::docker::{Container, docker, percent_encode, post, run_docker};
use super::images;
use super::inherit::ContainerBlueprint;
use super::options::RunOptions;
use crate::steps::kind::StepContext;

/// The label whose value is the ticket of the update that created a container.
pub(super) const TICKET_LABEL: &str = "hearsay.update";

/// The infix in `NAME-before-TICKET`, the name under which the updated container is set aside.
pub(super) const REPLACED_INFIX: &str = "-before-";

/// The infix for a sidecar. It differs from `REPLACED_INFIX`, because the sidecar may have updates of its own, which
/// must not take this container for theirs.
pub(super) const COPIED_INFIX: &str = "-beside-";

/// Returns the former name of a container that an update has set aside, and the ticket of that update. Returns `None`
/// if `name` does not have that form.
pub(super) fn parse_aside_name<'a>(name: &'a str, infix: &str) -> Option<(&'a str, Ticket)> {
    let (former, ticket) = name.rsplit_once(infix)?;
    Some((former, Ticket::try_from(ticket.to_owned()).ok()?))
}

/// The state of a container before an update, which is needed to revive it.
#[derive(Serialize, Deserialize)]
pub(super) struct OldContainer {
    pub(super) id: String,
    /// The restart policy, in the form that `--restart` takes.
    policy: String,
    was_started: bool,
}

impl OldContainer {
    pub(super) fn from_container(container: &Container) -> Self {
        Self {
            id: container.id.clone(),
            policy: container.restart_policy(),
            was_started: container.is_started(),
        }
    }

    pub(super) fn find(&self, context: &mut StepContext) -> Result<Container> {
        let found = Container::find(&mut context.shell, &self.id)?;
        found.context("somebody has removed the old container: update to its version")
    }

    /// Stops the container, and renames it to free its name. `infix` is [`REPLACED_INFIX`] or [`COPIED_INFIX`].
    pub(super) fn set_aside(&self, context: &mut StepContext, name: &str, infix: &str, ticket: &Ticket) -> Result<()> {
        context.shell.log(&format!("stopping the container {name}"));
        // The restart policy is turned off, or the next start of the engine would run this container beside the new
        // one.
        run_docker(&mut context.shell, &mut docker(&["update", "--restart=no", &self.id]))?;
        run_docker(&mut context.shell, &mut docker(&["stop", &self.id]))?;
        let aside_name = format!("{name}{infix}{ticket}");
        run_docker(&mut context.shell, &mut docker(&["rename", &self.id, &aside_name])).map(drop)
    }

    /// Undoes `set_aside`, even if that was interrupted: restores the name and the restart policy, and starts the
    /// container if it was running.
    pub(super) fn revive(&self, context: &mut StepContext, name: &str) -> Result<()> {
        let Self { id, policy, was_started } = self;
        let found = self.find(context)?;
        if found.name() != name {
            run_docker(&mut context.shell, &mut docker(&["rename", id, name]))?;
        } else if found.restart_policy() != *policy {
            // `set_aside` was interrupted before the rename, and the engine may still be carrying out its stop. Let
            // that finish first.
            run_docker(&mut context.shell, &mut docker(&["stop", id]))?;
        }

        run_docker(&mut context.shell, &mut docker(&["update", "--restart", policy, id]))?;
        if *was_started {
            context.shell.log(&format!("starting the old container {name}"));
            run_docker(&mut context.shell, &mut docker(&["start", id]))?;
        }
        Ok(())
    }
}

/// The reason why a container was not created, with Docker's message.
#[derive(Debug, thiserror::Error)]
pub(super) enum CreateError {
    /// An option such as `--ip` needs a user-defined network, and the options name none.
    #[error("{0:#}")]
    NeedsNetwork(anyhow::Error),
    #[error("{0:#}")]
    Other(anyhow::Error),
}

impl CreateError {
    /// Recognises the cause in Docker's message, which is the only place where Docker reports it.
    fn parse(error: anyhow::Error) -> Self {
        // Docker writes both "user defined" and "user-defined".
        if format!("{error:#}").replace('-', " ").contains("user defined networks") {
            Self::NeedsNetwork(error)
        } else {
            Self::Other(error)
        }
    }
}

/// Creates a container with the options of a release. Returns its id.
pub(super) fn create(
    context: &mut StepContext,
    release: &Release,
    name: &str,
    ticket: &Ticket,
) -> Result<String, CreateError> {
    let options = RunOptions::parse(&release.arguments);
    let mut command = docker(&["create", "--name", name, "--label", &format!("{TICKET_LABEL}={ticket}")]);
    command
        .args(options.create_arguments())
        .arg(images::name(release))
        .args(options.command);
    let id = run_docker(&mut context.shell, &mut command).map_err(CreateError::parse)?;

    let connect =
        |words| run_docker(&mut context.shell, docker(&["network", "connect"]).args(words).arg(&id)).map(drop);
    let connected = options.connect_arguments().into_iter().try_for_each(connect);
    connected
        .inspect_err(|_| discard(context, &id))
        .map_err(CreateError::parse)?;

    Ok(id)
}

/// Like [`create`], but sends a full configuration to Docker's API, so that it passes through no command line.
pub(super) fn create_from_blueprint(
    context: &mut StepContext,
    blueprint: &ContainerBlueprint,
    name: &str,
    ticket: &Ticket,
) -> Result<String> {
    // `create` is the body of the request that creates the container. Further networks are connected afterwards.
    let mut body = blueprint.create.clone();
    body["Labels"][TICKET_LABEL] = ticket.as_str().into();
    let created = post(context, &format!("/containers/create?name={name}"), &body)?;
    let id = created["Id"]
        .as_str()
        .context("Docker has not said which container it created")?
        .to_owned();

    let connect = |(network, endpoint): &(String, _)| {
        let path = format!("/networks/{}/connect", percent_encode(network));
        post(context, &path, &json!({ "Container": id, "EndpointConfig": endpoint })).map(drop)
    };
    let connected = blueprint.networks.iter().try_for_each(connect);
    connected.inspect_err(|_| discard(context, &id)).map(|()| id)
}

/// Removes a container that has never run, with its anonymous volumes. Inherited volumes are mounted by name, and so
/// they stay.
pub(super) fn discard(context: &mut StepContext, id: &str) {
    if let Err(error) = run_docker(&mut context.shell, &mut docker(&["rm", "--volumes", id])) {
        context.shell.log(&format!("warning: {error:#}"));
    }
}
