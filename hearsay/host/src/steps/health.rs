//! Runs one health check of a component (a piece of software that `hearsay update` has installed), or of all the host's
//! components during a patch.
//!
//! The steps of an update run this check, and so does the agent at regular intervals between updates. It also covers
//! the component's neighbours, the systemd units and Docker containers that a change may stop as a side effect.

use std::process::Command;
use std::time::{Duration, Instant};

use control::installer::{Record, Side, current, unfinished};
use control::model::release::Kind;
use serde::Deserialize;

use super::cannot;
use super::component::Component;
use super::kind::{self, Bench, details};
use super::neighbours::Neighbours;
use super::services::{self, Restarts};
use crate::tool_settings;

/// The time limit for each part of a health check.
pub(super) const CHECK_TIME: Duration = Duration::from_secs(10);

/// The fields that an update's record has in its `details`, whatever the kind of the update.
#[derive(Deserialize)]
pub(super) struct Common {
    /// The systemd units of the new and the old release that were running when the update was prepared.
    pub(super) running: Vec<String>,
    /// For a patch, the names of the components that were healthy when it was prepared.
    #[serde(default)]
    healthy: Vec<String>,
}

/// Checks the health of the old or the new version of an update, as `side` selects.
///
/// `is_routine` is true for the regular checks between updates, which ignore units that merely depend on the component.
pub(super) fn check(at: &mut Bench, record: &Record, side: Side, is_routine: bool) -> Result<(), String> {
    let release = record.release_of(side);
    let Common { running, healthy } = details(record)?;

    // An old version that Hearsay did not install may lack the new version's units, so only the units that were running
    // before the update are required.
    let is_foreign = side == Side::Old && record.old_release.is_none();
    let names = if is_foreign { &running } else { &release.services };
    at.shell.allow(CHECK_TIME);
    services::check(&mut at.shell, names, &Restarts::of(&at.component))?;

    Neighbours::load(at, record).check(at, names, side, is_routine)?;

    at.shell.allow(CHECK_TIME);
    kind::of(release)?.check(at, record, side)?;

    for name in healthy {
        check_other(at, Component::new(at.component.data(), &name)).map_err(|reason| format!("{name}: {reason}"))?;
    }

    let Some(check) = &release.check else { return Ok(()) };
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
        .env("HEARSAY_ROOT", at.component.root());
    if release.kind == Kind::Container {
        // A check with `docker exec` must reach the engine that has the container.
        command.envs(tool_settings::of_program("docker"));
    }

    at.shell.allow(CHECK_TIME);
    at.shell.probe("the check", &mut command)
}

/// Checks another component in the same way as the agent's regular checks do. A component passes if no update has
/// installed a version of it, or if an installation or restore of it is unfinished.
fn check_other(at: &mut Bench, other: Component) -> Result<(), String> {
    let records = other.records()?;
    let Some(record) = current(&records).filter(|_| unfinished(&records).is_none()) else {
        return Ok(());
    };

    let own = std::mem::replace(&mut at.component, other);
    let health = check(at, record, Side::New, true);
    at.component = own;
    health
}

/// Returns the names of the other components that are healthy now, and warns about the rest.
pub(super) fn healthy_components(at: &mut Bench) -> Result<Vec<String>, String> {
    let data = at.component.data().to_owned();
    let own = at.component.name();

    let mut healthy = Vec::new();
    for other in Component::all(&data)
        .map_err(cannot("read", &data))?
        .into_iter()
        .filter(|it| it.name() != own)
    {
        let name = other.name();
        match check_other(at, other) {
            Ok(()) => healthy.push(name),
            Err(reason) => at.warn(&format!(
                "{name} is unhealthy before the patch, and is not checked: {reason}"
            )),
        }
    }

    Ok(healthy)
}

/// Waits for the neighbours of a restored component to run. Fails if they do not run within the release's `ready` time.
pub(super) fn await_neighbours(at: &mut Bench, record: &Record) -> Result<(), String> {
    let neighbours = Neighbours::load(at, record);
    let end = Instant::now() + record.release.ready;
    loop {
        at.shell.allow(CHECK_TIME);
        let health = neighbours.check(at, &[], Side::Old, false);
        if health.is_ok() || Instant::now() >= end {
            return health;
        }
        std::thread::sleep(Duration::from_millis(500));
    }
}
