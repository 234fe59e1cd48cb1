//! The members of services on this machine. `control::services::member` decides what each step does.
//!
//! - `folder` has a member's files, which `prepare` fills.
//! - `site` is the member as the steps see it, and runs its `scripts` with its `secrets`. `cause` explains an exit.
//! - `run.sh` runs as a `unit` of systemd, or else `detached`.
//! - `redis` keeps a primary from erasing its replicas, and `leftovers` any member from ignoring its host's data.
//! - In the agent, `tracker` starts the health checks and reads the facts.

mod cause;
mod detached;
mod folder;
mod leftovers;
mod prepare;
mod redis;
mod scripts;
mod secrets;
mod site;
pub(crate) mod tracker;
mod unit;

use std::fs::File;
use std::path::Path;
use std::time::{Duration, Instant};

use control::installer::Failure;
use control::model::step::service::{ServiceStep, Verb};
use control::services::member::{self, Site as _};

use super::{cannot, lock};
pub(super) use detached::supervise;
use folder::Folder;
use site::Site;

/// The verbs of processes that belong to no order. Their argument is a member's folder.
pub(super) const CHECK: &str = "check-member";
pub(super) const SUPERVISE: &str = "run-member";
pub(super) const GUARD: &str = "guard-member";

/// The file in an order's folder with the result of a survey or of a promotion.
pub(crate) const SURVEY: &str = "survey";

/// Time that a member has to exit after SIGTERM.
const STOP_TIMEOUT: Duration = Duration::from_secs(120);

/// Runs the step of the order with this folder.
pub(super) fn run(step: &ServiceStep, data: &Path, order: &Path) -> Result<(), Failure> {
    if step.verb == Verb::Prepare {
        return Ok(prepare::run(step, data, order)?);
    }
    let folder = Folder::new(data, &step.service, step.folder(&host()));
    folder.create()?;
    let is_rollback = matches!(step.verb, Verb::Undo | Verb::UndoFailed);
    let _lock = if is_rollback { lock::take(&folder.lock())?.ok_or(Failure::Later)? } else { wait_for(&folder, step)? };
    let mut site = Site::new(folder.clone(), Some((order, step)))?;
    if matches!(step.verb, Verb::Survey | Verb::Compare) {
        return Ok(compare(&mut site, &folder, step, &order.join(SURVEY))?);
    }
    member::run(&mut site, folder.record()?, step)?;
    if matches!(step.verb, Verb::Remove | Verb::Dismiss) {
        let storage = folder.remove()?;
        site.say(&format!("its storage stays in {}", storage.display()));
    }
    Ok(())
}

fn host() -> String {
    std::env::var("HEARSAY_HOST").unwrap_or_default()
}

/// Does a member's part in the comparison of their data.
fn compare(site: &mut Site, folder: &Folder, step: &ServiceStep, result: &Path) -> Result<(), String> {
    let prepared = folder.record()?.prepared;
    match prepared.map(|(_, release)| site.redis(&release)).transpose()?.flatten() {
        Some(redis) if step.verb == Verb::Survey => redis.survey(site, step, result),
        Some(redis) => redis.compare(site, step),
        None => std::fs::write(result, "").map_err(cannot("write", result)),
    }
}

/// Runs before each start by systemd, and refuses one that could erase data.
pub(super) fn guard(path: &Path) -> Result<(), Failure> {
    let folder = Folder::at(path.to_owned());
    let (record, is_asked) = (folder.record().unwrap_or_default(), lock::is_held(&folder.lock()));
    if record.current.is_none() {
        return Ok(());
    }
    Ok(member::guard_restart(&mut Site::new(folder.clone(), None)?, &record, folder.service(), is_asked)?)
}

/// Takes a member's lock. A step that the server has given up may still have it.
fn wait_for(folder: &Folder, step: &ServiceStep) -> Result<File, String> {
    let end = Instant::now() + step.manner.ready;
    loop {
        if let Some(lock) = lock::take(&folder.lock())? {
            return Ok(lock);
        }
        if Instant::now() >= end {
            return Err("another step is still changing this member: try again later".to_owned());
        }
        std::thread::sleep(Duration::from_millis(100));
    }
}

/// Checks the health of a member, and saves the verdict. It takes no lock, so it keeps no step waiting.
pub(super) fn check(path: &Path) -> Result<(), Failure> {
    // A terminal's Ctrl-C is for the agent alone.
    let _ = rustix::process::setsid();
    let folder = Folder::at(path.to_owned());
    let (record, before) = (folder.record()?, folder.verdict());
    let mut site = Site::new(folder.clone(), None)?;
    site.add_guard();
    let verdict = member::track(&mut site, &record, &before);
    if let Some(release) = record.current.as_ref().filter(|_| site.has_passed()) {
        secrets::keep_found(&folder, release).unwrap_or_else(|error| site.say(&format!("warning: {error}")));
    }
    // A step that began meanwhile may have caused a failure.
    if verdict != before && !lock::is_held(&folder.lock()) && folder.record()? == record {
        site.conclude(&verdict);
    }
    Ok(())
}
