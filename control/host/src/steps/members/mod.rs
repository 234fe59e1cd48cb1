//! Manages the members of services on this host. The server changes members through steps, and
//! `hearsay_control::services::member` decides what each step does.

mod cause;
mod detached;
mod folder;
mod leftovers;
pub(crate) mod maintenance;
mod prepare;
mod redis;
mod rescue;
mod scripts;
mod secrets;
mod site;
pub(crate) mod tracker;
mod unit;

use std::fs::File;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use hearsay_control::installer::Failure;
use hearsay_control::model::step::service::{ServiceStep, Verb};
use hearsay_control::services::StopSignal;
use hearsay_control::services::member::{self, Site as _};
use rustix::process::Signal;

use super::{cannot, lock};
pub(super) use detached::supervise;
use folder::MemberFolder;
use site::MemberSite;

/// The verb of `hearsay step` that checks a member's health. This verb and the next two run without an order from the
/// server, and their argument is the member's folder.
pub(super) const CHECK_VERB: &str = "check-member";
/// The verb of `hearsay step` that supervises `run.sh` without systemd.
pub(super) const SUPERVISE_VERB: &str = "run-member";
/// The verb of `hearsay step` that systemd runs before it starts a member.
pub(super) const GUARD_VERB: &str = "guard-member";

/// The file in an order's folder that receives a step's result, such as how far a Redis primary's data goes.
pub(crate) const SURVEY_FILE: &str = "survey";

/// The time that a member has to exit after its stop signal, before it is killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(120);

/// Runs one step of a service's operation. `data` is the agent's data folder, and `order` is the folder of the order
/// (the server's message) that asked for the step.
pub(super) fn run(step: &ServiceStep, data: &Path, order: &Path) -> Result<(), Failure> {
    if step.verb == Verb::Prepare {
        return Ok(prepare::run(step, data, order)?);
    }

    let folder = MemberFolder::new(data, &step.service, step.folder(&host_name()));
    folder.create()?;

    // A rollback does not wait for the lock. It asks to be repeated later instead. `UndoFailed` is the rollback that
    // applies only to an unhealthy member.
    let is_rollback = matches!(step.verb, Verb::Undo | Verb::UndoFailed);
    let _lock = if is_rollback {
        lock::try_take(&folder.lock_file())?.ok_or(Failure::Later)?
    } else {
        await_member_lock(&folder, step)?
    };

    let mut site = MemberSite::new(folder.clone(), Some((order, step)))?;
    if matches!(step.verb, Verb::Survey | Verb::Compare) {
        return Ok(compare_redis_data(&mut site, &folder, step, &order.join(SURVEY_FILE))?);
    }

    let result = member::run(&mut site, folder.record()?, step);
    if step.verb == Verb::Rescue {
        super::component::delete(&folder.rescue())?;
    }
    result?;

    // `Dismiss` is a removal that also sets the member's data aside.
    if matches!(step.verb, Verb::Remove | Verb::Dismiss) {
        let storage = folder.remove()?;
        site.say(&format!("its storage stays in {}", storage.display()));
    }
    Ok(())
}

/// Returns the secret values that the members of a service keep in the agent's data folder, and those in an env file
/// that they are about to get.
pub(crate) fn secret_values(data: &Path, service: &str, env_file: Option<&str>) -> Vec<String> {
    let members = MemberFolder::all(data).into_iter();
    members
        .filter(|member| member.service() == service)
        .flat_map(|member| secrets::values_to_mask(&member))
        .chain(env_file.map_or_default(|path| secrets::values_to_mask_in(Path::new(path))))
        .collect()
}

/// Returns the operating system's signal for the `stop_signal` of a role.
fn system_signal(signal: StopSignal) -> Signal {
    match signal {
        StopSignal::Interrupt => Signal::INT,
        StopSignal::Quit => Signal::QUIT,
        StopSignal::Hangup => Signal::HUP,
        StopSignal::User1 => Signal::USR1,
        StopSignal::User2 => Signal::USR2,
        StopSignal::WindowChange => Signal::WINCH,
        _ => Signal::TERM,
    }
}

/// Returns the name of this host, which the server puts into the environment of each step that it orders.
pub(super) fn host_name() -> String {
    std::env::var("HEARSAY_HOST").unwrap_or_default()
}

/// Does this member's part in comparing the data of a Redis service. In a survey, the primary writes how far its data
/// goes to the file `result`. In a comparison, a replica checks its own data against that. A member of another stack
/// writes an empty result.
fn compare_redis_data(site: &mut MemberSite, folder: &MemberFolder, step: &ServiceStep, result: &Path) -> Result<()> {
    let prepared = folder.record()?.prepared;
    let redis = match prepared {
        Some((_, release)) => site.read_redis_state(&release)?,
        None => None,
    };

    match redis {
        Some(redis) if step.verb == Verb::Survey => redis.survey(site, step, result),
        Some(redis) => redis.compare(site, step),
        None => std::fs::write(result, "").with_context(cannot("write", result)),
    }
}

/// Fails if starting the member in this folder could erase data. systemd runs this check before each start.
pub(super) fn guard_start(path: &Path) -> Result<(), Failure> {
    let folder = MemberFolder::from_path(path.to_owned());
    let record = folder.record().unwrap_or_default();
    // A step holds the member's lock while it runs, so a held lock means that a step has asked for this start.
    let is_asked = lock::is_held(&folder.lock_file());
    // `current` is the release that was started last.
    if record.current.is_none() {
        return Ok(());
    }

    let mut site = MemberSite::new(folder.clone(), None)?;
    Ok(member::guard_restart(&mut site, &record, folder.service(), is_asked)?)
}

/// Takes a member's lock, and waits for it as long as a member may take to become ready (`manner` has the operation's
/// time limits and flags). An earlier step that the server has given up on may still hold the lock.
fn await_member_lock(folder: &MemberFolder, step: &ServiceStep) -> Result<File> {
    let deadline = Instant::now() + step.manner.ready;
    loop {
        if let Some(lock) = lock::try_take(&folder.lock_file())? {
            return Ok(lock);
        }
        if Instant::now() >= deadline {
            bail!("another step is still changing this member: try again later");
        }
        std::thread::sleep(Duration::from_millis(100));
    }
}

/// Checks the health of a member, and saves the verdict. It takes no lock, so that it never delays a step.
pub(super) fn check_health(path: &Path) -> Result<(), Failure> {
    // Leave the agent's session, so that Ctrl-C in a terminal reaches only the agent.
    let _ = rustix::process::setsid();

    let folder = MemberFolder::from_path(path.to_owned());
    let record = folder.record()?;
    let old_verdict = folder.verdict();
    let mut site = MemberSite::new(folder.clone(), None)?;

    let verdict = member::track(&mut site, &record, &old_verdict, folder.service());
    if let Some(release) = record.current.as_ref().filter(|_| site.has_passed_check()) {
        // A release without its own copy of the env file gets one now, because these secrets have just worked.
        secrets::copy_for_legacy_release(&folder, release)
            .unwrap_or_else(|error| site.say(&format!("warning: {error:#}")));
    }

    // The verdict is discarded if a step began during the check, because that step may have caused the failure.
    if verdict != old_verdict && !lock::is_held(&folder.lock_file()) && folder.record()? == record {
        // This saves the verdict, which the agent then reports to the server.
        site.conclude(&verdict);
    }
    Ok(())
}
