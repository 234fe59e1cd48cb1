//! Runs after packages have changed. It restarts the systemd units that a patch asks for, and reports the stale
//! processes.

use std::time::{Duration, Instant};

use anyhow::Result;
use hearsay_control::installer::{Phase, Record};
use hearsay_control::model::patch::{Choice, RebootRule};
use hearsay_control::model::release::Kind;
use hearsay_control::model::report::Staleness;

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
/// The `member_units` belong to members of services, which may restart only when their service can spare them. Those
/// that need a restart are returned instead.
///
/// The restarted units are added to the saved `neighbours`, the units that must run after the change. A failed restart
/// is therefore only logged here, and the health check reports a unit that does not come back.
pub(super) fn restart_and_report(
    context: &mut StepContext,
    record: &Record,
    mut neighbours: Neighbours,
    member_units: &[String],
) -> Result<Vec<String>> {
    let release = &record.release;
    let has_changed_packages = !record.findings.is_identical && matches!(release.kind, Kind::Apt | Kind::Dnf);
    if !(release.is_patch() || has_changed_packages) {
        return Ok(Vec::new());
    }
    // Packages below another root folder (`DPKG_ROOT`) do not concern the processes of this machine.
    if uses_dpkg_root() {
        let stays_up = release.reboot().is_some();
        return context
            .notes
            .update(|report| report.notes.stays_up = stays_up)
            .map(|()| Vec::new());
    }

    let mut stale = StaleProcesses::find();
    let units = units_to_restart(context, record, &stale)?;
    neighbours.require(&units);
    neighbours
        .save(context, record)
        .unwrap_or_else(|error| context.shell.log(&format!("warning: {error:#}")));

    let names = units.into_iter().map(|unit| unit.name);
    let (postponed, restarted): (Vec<String>, Vec<String>) = names.partition(|name| member_units.contains(name));
    if !restarted.is_empty() {
        services::restart(&mut context.shell, &restarted)
            .unwrap_or_else(|error| context.shell.log(&format!("{error:#}")));
        neighbours.start_stopped(context);
        stale = stale_after_restart(&restarted);
    }
    if stale.hidden_count > 0 && rustix::process::geteuid().is_root() {
        context.warn("the agent may not examine some processes, so further ones may use replaced files");
    }

    let staleness = stale.staleness();
    let stays_up = release.reboot().is_some() && !will_reboot(record, &staleness);
    let _ = context.notes.update(|report| {
        report.notes.restarted = restarted;
        report.notes.stays_up = stays_up;
    });
    report_staleness(context, staleness);
    Ok(postponed)
}

/// Adds a member's unit to those that are reported as restarted, and reports the processes that are still stale.
pub(super) fn report_member_restart(context: &mut StepContext, unit: String) {
    let staleness = stale_after_restart(std::slice::from_ref(&unit)).staleness();
    let _ = context.notes.update(|report| report.notes.restarted.push(unit));
    report_staleness(context, staleness);
}

/// Writes to the log and the notes which processes are stale, and why a reboot is needed.
pub(super) fn report_staleness(context: &mut StepContext, staleness: Staleness) {
    if !staleness.stale.is_empty() {
        context
            .shell
            .log(&format!("replaced files are in use by {}", staleness.stale.join(", ")));
    }
    if let Some(reason) = &staleness.reboot {
        context.shell.log(&format!("a reboot is needed: {reason}"));
    }

    let _ = context.notes.update(|report| report.notes.staleness = staleness);
}

/// Returns whether a patch that changes no package still restarts a unit.
pub(super) fn has_restarts(context: &mut StepContext, record: &Record) -> Result<bool> {
    let asks_for_restarts = |choice: &Choice| choice.restart_stale || !choice.restart.is_empty();
    if uses_dpkg_root() || !record.release.patch.as_ref().is_some_and(asks_for_restarts) {
        return Ok(false);
    }
    Ok(!units_to_restart(context, record, &StaleProcesses::find())?.is_empty())
}

/// Returns whether this host will reboot once the present step has succeeded. A restore never reboots.
fn will_reboot(record: &Record, staleness: &Staleness) -> bool {
    match record.release.reboot() {
        _ if record.phase == Phase::Restoring => false,
        None => false,
        Some(RebootRule::Needed) => staleness.reboot.is_some(),
        Some(_) => true,
    }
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
fn units_to_restart(context: &mut StepContext, record: &Record, stale: &StaleProcesses) -> Result<Vec<Unit>> {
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

    // A reboot restarts every unit, so a restart before it would only add a pause. After a reboot the units run the new
    // versions, so a restore has to restart them.
    let restarts_stale = if record.phase == Phase::Restoring {
        choice.restart_stale || choice.reboot.is_some()
    } else {
        choice.restart_stale && !will_reboot(record, &stale.staleness())
    };
    let further = stale_units
        .into_iter()
        .filter(|name| restarts_stale && units.iter().all(|listed| listed.name != *name));
    let further = services::show(&mut context.shell, &Vec::from_iter(further.map(str::to_owned)))?;
    // An occasional unit runs for one timer, connection or login. Starting it again would repeat its work.
    units.extend(
        further
            .into_iter()
            .filter(|unit| unit.is_active() && !unit.is_occasional() && !unit.has_value("Type", "oneshot")),
    );
    Ok(units)
}
