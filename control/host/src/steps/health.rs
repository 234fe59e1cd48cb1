//! Runs one health check of a component, or of all the host's components during a patch.
//!
//! The steps of an update run this check, and so does the agent at regular intervals between updates. It also covers
//! the component's neighbours.

use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use hearsay_control::installer::{Record, Side, current, unfinished};
use hearsay_control::model::release::Kind;
use serde::Deserialize;

use super::cannot;
use super::component::ComponentFolder;
use super::kind::{self, StepContext, read_details};
use super::neighbours::Neighbours;
use super::services::{self, RestartCounters};
use crate::tool_settings;

/// The time limit for each part of a health check.
pub(super) const CHECK_TIMEOUT: Duration = Duration::from_secs(10);

/// The fields that an update's record has in its `details`, whatever the kind of the update.
#[derive(Deserialize)]
pub(super) struct CommonDetails {
    /// The systemd units of the new and the old release that were running when the update was prepared.
    pub(super) running: Vec<String>,
    /// For a patch, the names of the components that were healthy when it was prepared.
    #[serde(default)]
    healthy: Vec<String>,
}

/// Checks the health of the old or the new version of an update, as `side` selects.
///
/// `is_routine` is true for the regular checks between updates, which ignore units that merely depend on the component.
pub(super) fn check(context: &mut StepContext, record: &Record, side: Side, is_routine: bool) -> Result<()> {
    let release = record.release_of(side);
    let CommonDetails { running, healthy } = read_details(record)?;

    // An old version that Hearsay did not install may lack the new version's units, so only the units that were running
    // before the update are required.
    let is_foreign = side == Side::Old && record.old_release.is_none();
    let units = if is_foreign { &running } else { &release.services };
    context.shell.set_time_limit(CHECK_TIMEOUT);
    services::check(
        &mut context.shell,
        units,
        &RestartCounters::for_component(&context.component),
    )?;

    Neighbours::load(context, record).check(context, units, side, is_routine)?;

    context.shell.set_time_limit(CHECK_TIMEOUT);
    kind::for_release(release)?.check_health(context, record, side)?;

    for name in healthy {
        check_other_component(context, ComponentFolder::new(context.component.data_folder(), &name))
            .with_context(|| name.clone())?;
    }

    let Some(check) = &release.check else { return Ok(()) };
    // `findings.previous` is the version that was installed before the update.
    let version = record
        .findings
        .previous
        .as_ref()
        .filter(|_| side == Side::Old)
        .unwrap_or(&release.version);

    let mut command = Command::new("/bin/sh");
    command.args(["-c", "--", check]).current_dir("/");
    command
        .env("HEARSAY_VERSION", version)
        .env("HEARSAY_ROOT", context.component.root());
    if release.kind == Kind::Container {
        // A check with `docker exec` must reach the engine that has the container.
        command.envs(tool_settings::for_program("docker"));
    }

    context.shell.set_time_limit(CHECK_TIMEOUT);
    // A probe is a command that must succeed, and whose output is not logged.
    context.shell.probe("the check", &mut command)
}

/// Checks another component in the same way as the agent's regular checks do. A component passes if no update has
/// installed a version of it, or if an installation or restore of it is unfinished.
fn check_other_component(context: &mut StepContext, other: ComponentFolder) -> Result<()> {
    let records = other.records()?;
    let Some(record) = current(&records).filter(|_| unfinished(&records).is_none()) else {
        return Ok(());
    };

    let original = std::mem::replace(&mut context.component, other);
    let is_routine = true;
    let health = check(context, record, Side::New, is_routine);
    context.component = original;
    health
}

/// Returns the names of the other components that are healthy now, and warns about the rest.
pub(super) fn healthy_components(context: &mut StepContext) -> Result<Vec<String>> {
    let data = context.component.data_folder().to_owned();
    let own_name = context.component.name();

    let mut healthy = Vec::new();
    let components = ComponentFolder::all(&data).with_context(cannot("read", &data))?;
    for other in components.into_iter().filter(|component| component.name() != own_name) {
        let name = other.name();
        match check_other_component(context, other) {
            Ok(()) => healthy.push(name),
            Err(reason) => context.warn(&format!(
                "{name} is unhealthy before the patch, and is not checked: {reason:#}"
            )),
        }
    }

    Ok(healthy)
}

/// Waits for the neighbours of a restored component to run. Fails if they do not run within the release's `ready` time,
/// which it allows for becoming healthy.
pub(super) fn await_neighbours(context: &mut StepContext, record: &Record) -> Result<()> {
    let neighbours = Neighbours::load(context, record);
    let deadline = Instant::now() + record.release.ready;
    loop {
        context.shell.set_time_limit(CHECK_TIMEOUT);
        let is_routine = false;
        let health = neighbours.check(context, &[], Side::Old, is_routine);
        if health.is_ok() || Instant::now() >= deadline {
            return health;
        }
        std::thread::sleep(Duration::from_millis(500));
    }
}
