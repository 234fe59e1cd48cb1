//! Creates *trial* containers, which are inspected and removed without ever running. They let Docker validate an
//! update's options before the old container stops, and show which configuration those options produce.

use anyhow::{Context, Result, anyhow};
use hearsay_control::model::release::Release;
use hearsay_control::model::step::Ticket;
use serde_json::Value;

use super::docker::{Container, docker, run_docker};
use super::inherit::{ContainerBlueprint, ContainerComparison, InheritedItem};
use super::options::RunOptions;
use super::swap::{self, CreateError, discard};
use crate::steps::kind::StepContext;

fn trial_name(release: &Release, ticket: &Ticket) -> String {
    format!("{}-trial-{ticket}", release.name)
}

/// Inspects and removes a container.
fn inspect_and_remove(context: &mut StepContext, id: &str) -> Result<Container> {
    let trial = Container::find(&mut context.shell, id);
    discard(context, id);
    trial?.context("somebody has removed the trial container: try again")
}

/// Creates a trial container with the options of a release, and returns its description. Fails if Docker refuses the
/// options, or they do not suit an update. `image` is the id of the expected image.
pub(super) fn validate_options(
    context: &mut StepContext,
    ticket: &Ticket,
    new: &Release,
    image: &str,
) -> Result<Container> {
    let name = trial_name(new, ticket);
    let id = swap::create(context, new, &name, ticket).map_err(|error| match error {
        CreateError::NeedsNetwork(error) if new.inherits() => {
            anyhow!("{error:#}. Name the network with --network, also if it is inherited")
        }
        CreateError::NeedsNetwork(error) | CreateError::Other(error) => error,
    })?;

    let problem = match inspect_and_remove(context, &id)? {
        trial if trial.is_auto_removed() => "--rm would delete the container when the next update stops it",
        trial if trial.name() != name => "--name is not possible: the container has the component's name",
        trial if trial.image == image => return Ok(trial),
        _ => "a word among the options is taken for the image: write the container's command after a second --",
    };
    Err(anyhow!(problem))
}

/// Returns the trial's configuration, completed with the settings that only the old container has, and the list of
/// those settings. If they are inherited, Docker also validates the completed configuration.
pub(super) fn compare(
    context: &mut StepContext,
    ticket: &Ticket,
    new: &Release,
    [old, trial]: [&Container; 2],
) -> Result<(ContainerBlueprint, Vec<InheritedItem>)> {
    let name = trial_name(new, ticket);
    // A bare container has no options, so it shows which settings come from its image or from Docker itself.
    let old_bare = &inspect_defaults(context, &name, &old.image)?;
    let new_bare = &inspect_defaults(context, &name, &trial.image)?;

    let options = &RunOptions::parse(&new.arguments);
    let comparison = ContainerComparison {
        old: &old.whole,
        old_bare,
        new: &trial.whole,
        new_bare,
        options,
        is_inheriting: new.inherits(),
    };
    let (blueprint, additions) = comparison.merge();

    if new.inherits() && !additions.is_empty() {
        let id = swap::create_from_blueprint(context, &blueprint, &name, ticket)
            .map_err(|error| anyhow!("with the inherited options, {error:#}"))?;
        discard(context, &id);
    }
    Ok((blueprint, additions))
}

/// Returns what `docker inspect` prints for a container of this image without any options.
fn inspect_defaults(context: &mut StepContext, name: &str, image: &str) -> Result<Value> {
    let mut create = |command: &[&str]| {
        run_docker(
            &mut context.shell,
            docker(&["create", "--name", name, image]).args(command),
        )
    };
    // Docker needs a command, but an image need not have one. A placeholder is then given, and removed from the result.
    let (id, has_command) = create(&[])
        .map(|id| (id, true))
        .or_else(|_| create(&["none"]).map(|id| (id, false)))?;

    let mut container = inspect_and_remove(context, &id)?.whole;
    if !has_command {
        container["Config"]["Cmd"].take();
    }
    Ok(container)
}
