//! Finds out whether a host has come back whole from a reboot.
//!
//! Before a patch's reboot, it saves which daemons run. Afterwards, each of them that systemd starts at boot must run
//! again. The reboot of an ordinary job only waits for the members of services.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use hearsay_control::installer::{self, Failure, Record};
use hearsay_control::model::patch::RebootRule;
use hearsay_control::model::release::Release;
use hearsay_control::model::step::MemberWait;

use super::health::CHECK_TIMEOUT;
use super::kind::StepContext;
use super::neighbours::Neighbours;
use super::packages::uses_dpkg_root;
use super::services::{self, Unit};
use super::shell::is_on_path;
use super::site::ComponentSite;
use super::stale::StaleProcesses;
use super::{cannot, own, reserved, restarts, run_to_completion};

/// The file in the folder of an order to reboot that lists the members which must be healthy afterwards.
pub(crate) const MEMBERS_FILE: &str = "members";

/// Waits before a job's reboot until the services can spare this host, and saves which members must return.
pub(super) fn await_sparing(data: &Path, order: &Path, wait: &MemberWait) -> Result<(), Failure> {
    let mut site = ComponentSite::for_reboot(data, order)?.with_member_rules(wait.members.clone());
    let members = run_to_completion(installer::await_sparing(&mut site, wait.limit))?;

    let path = order.join(MEMBERS_FILE);
    Ok(reserved::write(&path, &members).with_context(cannot("write", &path))?)
}

/// Waits after a job's reboot until those members are healthy.
pub(super) fn await_members(data: &Path, order: &Path, wait: &MemberWait) -> Result<(), Failure> {
    let path = order.join(MEMBERS_FILE);
    let members = reserved::read(&path)
        .with_context(cannot("read", &path))?
        .unwrap_or_default();

    let mut site = ComponentSite::for_reboot(data, order)?.with_member_rules(wait.members.clone());
    run_to_completion(installer::await_members(&mut site, wait.limit, members))
}

/// Fails if a release asks for a reboot from which this host could not return.
pub(super) fn ensure_possible(context: &mut StepContext, release: &Release) -> Result<()> {
    match release.reboot() {
        None => return Ok(()),
        // The packages below another root folder never need a reboot of this machine.
        Some(RebootRule::Needed) if uses_dpkg_root() => return Ok(()),
        Some(_) => {}
    }

    ensure_own_machine()?;
    ensure!(
        is_on_path("reboot"),
        "this host has no program `reboot`: install it, or leave out --reboot"
    );

    let agent = Vec::from_iter(own::runs_in_agent_unit().then(|| own::AGENT_UNIT.to_owned()));
    if let Some(unit) = services::show(&mut context.shell, &agent)?
        .iter()
        .find(|unit| !starts_at_boot(unit))
    {
        let name = &unit.name;
        bail!("the agent would not start after a reboot: run `systemctl enable {name}`");
    }
    Ok(())
}

fn ensure_own_machine() -> Result<()> {
    if uses_dpkg_root() {
        bail!("this agent manages only the packages below DPKG_ROOT, and reboots no machine");
    }
    Ok(())
}

/// Saves the names of the running daemons that start at boot, and warns of the others.
pub(super) fn save_daemons(context: &mut StepContext, record: &Record) -> Result<()> {
    ensure_own_machine()?;
    // A failure here rolls the whole patch back, so a busy systemd gets more time than for a routine check.
    context.shell.set_time_limit(record.release.ready.max(CHECK_TIMEOUT));
    let units = if services::has_systemd() {
        services::show_all(&mut context.shell)?
    } else {
        Vec::new()
    };

    let (enabled, others): (Vec<Unit>, Vec<Unit>) = units.into_iter().filter(is_daemon).partition(starts_at_boot);
    for Unit { name, .. } in others {
        context.warn(&format!(
            "{name} ran before the reboot, and is not enabled to start at boot"
        ));
    }

    let names = Vec::from_iter(enabled.into_iter().map(|unit| unit.name));
    let path = daemons_file(context);
    reserved::write(&path, &(&record.ticket, names)).with_context(cannot("write", &path))
}

/// Fails unless the daemons that were saved before the reboot run again. If they do, it starts the neighbours that are
/// not enabled, and reports anew which processes are stale.
pub(super) fn check_daemons(context: &mut StepContext, record: &Record) -> Result<()> {
    let path = daemons_file(context);
    let saved: Option<(String, Vec<String>)> = reserved::read(&path).with_context(cannot("read", &path))?;
    let (_, names) = saved
        .filter(|(ticket, _)| ticket == record.ticket.as_str())
        .context("the list of the units that ran before is lost")?;

    context.shell.set_time_limit(CHECK_TIMEOUT);
    let units = services::show(&mut context.shell, &names)?;
    let problem = |unit: &Unit| {
        let has_restarted = false;
        let exited = || {
            unit.has_exited_daemon()
                .then(|| format!("the daemon of {} has exited", unit.name))
        };
        unit.check_health(has_restarted)
            .err()
            .map(|error| format!("{error:#}"))
            .or_else(exited)
    };
    // The patch may have removed a unit that was still running.
    let problems = Vec::from_iter(units.iter().filter(|unit| unit.exists()).filter_map(problem));
    if !problems.is_empty() {
        bail!(problems.join(", and "));
    }

    context.shell.log(&format!("{} daemons run again", names.len()));
    context.shell.set_time_limit(record.release.ready.max(CHECK_TIMEOUT));
    Neighbours::load(context, record).start_stopped(context);
    restarts::report_staleness(context, StaleProcesses::find().staleness());
    Ok(())
}

fn daemons_file(context: &StepContext) -> PathBuf {
    context.component.state_file("daemons-before-reboot")
}

/// Returns whether a unit is a service whose process runs all the time. An occasional unit runs for one timer,
/// connection or login, and a unit that starts on demand may exit when it is idle.
fn is_daemon(unit: &Unit) -> bool {
    let is_running = unit.name.ends_with(".service") && unit.has_value("SubState", "running");
    is_running && !unit.is_occasional() && !unit.is_on_demand()
}

/// Returns whether another unit, such as a target of the boot, pulls this one in.
fn starts_at_boot(unit: &Unit) -> bool {
    ["WantedBy", "RequiredBy"]
        .iter()
        .any(|property| unit.property_values(property).next().is_some())
}
