//! Runs after packages have changed. It restarts the systemd units that a patch asks for, and reports the stale
//! processes, which still use programs or libraries that the change has replaced.
//!
//! A *patch* is an update that installs pending package upgrades. An update *is identical* if it changes no package.
//! A `Record` is the saved state of one update on this host.

use std::time::{Duration, Instant};

use control::installer::Record;
use control::model::release::Kind;

use super::kind::StepContext;
use super::neighbours::Neighbours;
use super::packages::uses_dpkg_root;
use super::services::{self, Unit};
use super::stale::StaleProcesses;

/// The longest time that a restarted unit gets to replace its processes.
const SETTLING_TIMEOUT: Duration = Duration::from_secs(3);
/// The interval between two searches for stale processes while restarted units settle.
const SETTLING_INTERVAL: Duration = Duration::from_millis(100);

/// Restarts the units that a patch asks for, and reports the processes that remain stale. Does nothing for other kinds
/// of updates than packages.
///
/// The restarted units are added to the saved `neighbours`, the units that must run after the change. A failed restart
/// is therefore only logged here, and the health check reports a unit that does not come back.
pub(super) fn restart_and_report(
    context: &mut StepContext,
    record: &Record,
    mut neighbours: Neighbours,
) -> Result<(), String> {
    let release = &record.release;
    let is_identical = record.findings.is_identical;
    let has_changed_packages = !is_identical && matches!(release.kind, Kind::Apt | Kind::Dnf);
    // Packages below another root folder (`DPKG_ROOT`) do not concern the processes of this machine.
    if uses_dpkg_root() || !(release.is_patch() || has_changed_packages) {
        return Ok(());
    }

    let mut stale = StaleProcesses::find();
    let units = units_to_restart(context, record, &stale)?;
    neighbours.require(&units);
    neighbours
        .save(context, record)
        .unwrap_or_else(|error| context.shell.log(&format!("warning: {error}")));

    let restarted: Vec<String> = units.into_iter().map(|unit| unit.name).collect();
    if !restarted.is_empty() {
        services::restart(&mut context.shell, &restarted).unwrap_or_else(|error| context.shell.log(&error));
        neighbours.start_stopped(context);
        stale = stale_after_restart(&restarted);
    }

    let staleness = stale.staleness();
    if !staleness.stale.is_empty() {
        context
            .shell
            .log(&format!("replaced files are in use by {}", staleness.stale.join(", ")));
    }
    if let Some(reason) = &staleness.reboot {
        context.shell.log(&format!("a reboot is needed: {reason}"));
    }
    if stale.hidden_count > 0 && rustix::process::geteuid().is_root() {
        context.warn("the agent may not examine some processes, so further ones may use replaced files");
    }

    let _ = context.notes.update(|report| {
        report.notes.staleness = staleness;
        report.notes.restarted = restarted;
    });
    Ok(())
}

/// Returns the stale processes once the restarted units have settled. Until a unit's new process has executed its
/// program, it is a copy of systemd, with the replaced libraries that systemd still uses.
fn stale_after_restart(restarted: &[String]) -> StaleProcesses {
    let deadline = Instant::now() + SETTLING_TIMEOUT;
    loop {
        let stale = StaleProcesses::find();
        if Instant::now() >= deadline || !restarted.iter().any(|unit| stale.includes_unit(unit)) {
            return stale;
        }
        std::thread::sleep(SETTLING_INTERVAL);
    }
}

/// Returns the running units that a patch restarts: those that it names, and with `restart_stale` the stale ones that
/// are safe to restart. If the patch changes no package, a named unit is restarted only if it is stale.
fn units_to_restart(context: &mut StepContext, record: &Record, stale: &StaleProcesses) -> Result<Vec<Unit>, String> {
    let Some(choice) = record.release.patch.as_ref().filter(|_| services::has_systemd()) else {
        return Ok(Vec::new());
    };

    let named = services::show(&mut context.shell, &choice.restart)?;
    for unit in named.iter().filter(|unit| !unit.is_active()) {
        context.warn(&format!("{} does not run here, so it is not restarted", unit.name));
    }

    let stale_units = stale.restartable_units();
    let needs_restart = |unit: &Unit| !record.findings.is_identical || stale.includes_unit(&unit.name);
    let mut units: Vec<Unit> = named
        .into_iter()
        .filter(|unit| unit.is_active() && needs_restart(unit))
        .collect();

    let further = stale_units
        .into_iter()
        .filter(|name| choice.restart_stale && units.iter().all(|listed| listed.name != *name));
    let further = services::show(&mut context.shell, &Vec::from_iter(further.map(str::to_owned)))?;
    // An occasional unit runs for one timer, connection or login. Starting it again would repeat its work.
    units.extend(
        further
            .into_iter()
            .filter(|unit| unit.is_active() && !unit.is_occasional() && !unit.has_value("Type", "oneshot")),
    );
    Ok(units)
}
