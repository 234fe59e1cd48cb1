//! The steps of an update on one host: prepare, install, verify and restore.
//!
//! An agent and the simulator run the same steps. All IO is behind [`Surroundings`]. Its functions are `async` so that
//! the simulator can interleave steps, and kill one by dropping it.
//!
//! A [`Record`] is written before anything changes, and again after the changes are durable. Installing happens at most
//! once, and restoring may be repeated.

mod health;
mod members;
mod reboot;
mod record;
mod succession;
mod surroundings;
mod tracker;

pub use members::{HostMember, MemberCheck, Sparing};
pub use reboot::{await_members, await_sparing, prepare_reboot, resume};
pub use record::{FORMAT, Findings, Phase, Record, Side, current, unfinished};
pub use surroundings::Surroundings;
pub use tracker::{Duty, Tracker, Verdict, describe};

use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};

use crate::model::release::Release;
use crate::model::step::Ticket;
use members::Direction;

/// The maximum number of restores of one update that an agent begins by itself, without the server.
pub const RECOVERIES_MAX: u32 = 3;

/// The error of a step that stops because its task was cancelled.
#[derive(Debug, thiserror::Error)]
#[error("{}", Self::REASON)]
pub struct Cancelled;

impl Cancelled {
    /// This text is a format: a step runs as a process of its own, and the agent, which may be of another release,
    /// recognises a cancellation by it.
    pub const REASON: &str = "cancelled";
}

/// The number of recent records that are always kept, so that a repeated restore still finds its record.
const RECORDS_KEPT: usize = 4;

/// The interval between two attempts to take the lock for installing and restoring.
const LOCK_RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// The outcome of a step that did not succeed.
#[derive(Debug)]
pub enum Failure {
    /// The step should be repeated later, because another step is installing or restoring, or because a service cannot
    /// spare its member on this host.
    Later,
    /// The restore has done nothing, because a member on this host leads its service, and other hosts should go first.
    Yielded,
    /// The step failed for this reason.
    Failed(anyhow::Error),
}

impl From<anyhow::Error> for Failure {
    fn from(error: anyhow::Error) -> Self {
        Self::Failed(error)
    }
}

/// Checks that a release can be installed, and stores everything that installing and restoring will need.
///
/// # Errors
/// The release cannot be installed here. Nothing was stopped.
pub async fn prepare(host: &mut impl Surroundings, ticket: &Ticket, release: &Release) -> Result<(), Failure> {
    let mut records = host.records().await?;
    records.sort_by_key(|record| std::cmp::Reverse(record.number));

    if records.iter().any(|record| record.ticket == *ticket) {
        return Err(anyhow!("this update was prepared here before: start a new one").into());
    }
    if let Some(record) = unfinished(&records).filter(|_| !release.force) {
        let title = record.release.title();
        return Err(anyhow!("the update to {title} did not finish here: roll it back, or use --force").into());
    }

    // A patch, which upgrades the host's installed packages, is independent of earlier patches and so has no
    // predecessor.
    let current = current(&records).filter(|_| !release.is_patch());
    let release = &succession::successor_release(current.map(|record| &record.release), release)?;

    let mut record = Record {
        format: FORMAT,
        ticket: ticket.clone(),
        number: records.first().map_or(1, |newest| newest.number + 1),
        phase: Phase::Prepared,
        release: release.clone(),
        old_release: current.map(|record| record.release.clone()),
        findings: host.prepare(ticket, release, current).await?,
        was_healthy: false,
        // The mark identifies the processes of a step that installs or restores.
        mark: None,
        recoveries: 0,
        members: Vec::new(),
    };
    record.members = members::survey(host, &record).await;

    if record.is_skipped() {
        host.say("this host has a newer version, and is skipped");
        record.phase = Phase::Dropped;
    } else if let Some(previous) = &record.findings.previous {
        succession::refuse_downgrade(release, previous)?;
        let health = host.check(&record, Side::Old).await;
        record.was_healthy = health.is_ok();
        let health = health.map_or_else(
            |reason| format!("fails the health check: {reason:#}"),
            |()| "is healthy".into(),
        );
        let installed = format!("{} {previous} is installed, and", release.name);
        let subject = if release.is_patch() { "this host" } else { &installed };
        host.say(&format!("{subject} {health}"));
    } else if release.is_configuration() {
        // Its first version usually takes over units that run, and a restore has to bring those back.
        record.was_healthy = host.check(&record, Side::Old).await.is_ok();
    }

    host.write(&record).await?;
    // Nothing that has stayed installed is deleted before this update has succeeded. The files of failed attempts go
    // now, since they would otherwise fill the disk.
    let kept = records.iter().filter(|other| other.stands() || other.is_unfinished());
    let kept = Vec::from_iter([&record].into_iter().chain(kept));
    prune(host, &records, &kept, &kept).await;

    host.say(&format!("prepared {}", release.title()));
    Ok(())
}

/// Deletes the records and stored versions that are not needed to undo either the new update or the last change.
/// `others` holds the earlier records, the newest first.
async fn prune_old_releases(host: &mut impl Surroundings, new: &Record, others: &[Record]) {
    // The record before the last change is kept too, because undoing that change makes it current again.
    let last_change = others
        .iter()
        .find(|record| record.stands() && !record.findings.is_identical);
    let before = last_change.and_then(|last_change| {
        others
            .iter()
            .find(|record| record.stands() && record.number < last_change.number)
    });

    let kept = [Some(new), current(others), last_change, unfinished(others)];
    let kept = Vec::from_iter(kept.into_iter().flatten());
    let remembered = Vec::from_iter(kept.iter().copied().chain(before));
    prune(host, others, &remembered, &kept).await;
}

/// Deletes the older ones of `records` unless they are `remembered`, and the stored versions that no `kept` record
/// needs. A failure is only logged, because a later update tries again.
async fn prune(host: &mut impl Surroundings, records: &[Record], remembered: &[&Record], kept: &[&Record]) {
    let delete = async {
        for record in records.iter().skip(RECORDS_KEPT) {
            if !record.is_unfinished() && !remembered.contains(&record) {
                host.remove(record).await?;
            }
        }
        host.prune(kept).await
    };

    if let Err(error) = delete.await {
        host.say(&format!("warning: cannot delete older releases: {error:#}"));
    }
}

/// Installs a prepared release, and checks its health. After a failure it restores the old version at once.
///
/// # Errors
/// The new version is not installed, or not healthy.
pub async fn install(host: &mut impl Surroundings, ticket: &Ticket) -> Result<(), Failure> {
    if find_record(&host.records().await?, ticket)?.is_skipped() {
        return Ok(());
    }

    await_lock(host, ticket).await?;

    let records = host.records().await?;
    let mut record = find_record(&records, ticket)?;
    if record.phase != Phase::Prepared || records.iter().any(|other| other.number > record.number) {
        return Err(anyhow!("this update was rolled back or replaced here: nothing was installed").into());
    }

    // The component must still be as it was when the update was prepared.
    host.confirm(&record).await?;
    if !record.findings.is_identical || host.has_restarts(&record).await? {
        let clearance = members::await_clearance(host, &mut record).await;
        clearance.inspect_err(|_| host.note(|notes| notes.declined = true))?;
    } else {
        // Nothing is stopped here, so the health of members is no concern of this update.
        record.members.clear();
    }
    abandon_unfinished(host, &records).await?;

    let title = record.release.title();
    if record.findings.is_identical {
        let (finding, remedy) = if record.release.is_patch() {
            ("there is nothing to upgrade".to_owned(), "No package has changed here")
        } else if record.release.is_configuration() {
            ("nothing differs".to_owned(), "Nothing has changed here")
        } else {
            (
                format!("{title} is installed already"),
                "This version was installed already, and --force installs it again",
            )
        };

        host.say(&finding);
        // The installed version is kept, but the release may ask for further work, such as restarting units.
        host.keep(&record).await?;
        members::restart_stale(host, &record, Direction::Forward).await?;
        health::await_ready_and_soak(host, &record)
            .await
            .map_err(|reason| anyhow!("{reason:#}. {remedy}"))?;
        return Ok(enter_phase(host, &mut record, Phase::Installed).await?);
    }

    enter_phase(host, &mut record, Phase::Installing).await?;
    host.say(&format!("installing {title}"));
    let Err(reason) = install_and_commit(host, &mut record).await else {
        host.say(&format!("installed {title}"));
        return Ok(());
    };

    host.say(&format!("{reason:#}"));
    let undone = if record.release.no_rollback {
        enter_phase(host, &mut record, Phase::Failed)
            .await
            .map_err(Failure::from)
    } else {
        restore_old_version(host, record).await
    };
    if let Err(Failure::Failed(error)) = undone {
        host.say(&format!("{error:#}"));
    }

    Err(reason.into())
}

/// Takes the lock for installing and restoring, and waits for it for up to the time limit of the ticket's release.
async fn await_lock(host: &mut impl Surroundings, ticket: &Ticket) -> Result<()> {
    let deadline = host.now() + find_record(&host.records().await?, ticket)?.release.timeout;
    while !host.lock().await? {
        if host.is_cancelled() || host.now() >= deadline {
            bail!("another update is changing this host: this step has done nothing");
        }
        host.sleep(LOCK_RETRY_INTERVAL).await;
    }
    Ok(())
}

/// Installs the new version, waits until it has stayed healthy, and makes it durable.
async fn install_and_commit(host: &mut impl Surroundings, record: &mut Record) -> Result<()> {
    host.install(record).await.context("installation failed")?;
    members::restart_stale(host, record, Direction::Forward).await?;
    health::await_ready_and_soak(host, record).await?;
    host.commit(record).await.context("installation failed")?;
    enter_phase(host, record, Phase::Installed).await
}

/// Abandons the unfinished updates that a forced update replaces, and kills their remaining processes.
async fn abandon_unfinished(host: &mut impl Surroundings, records: &[Record]) -> Result<()> {
    for record in records.iter().filter(|record| record.is_unfinished()) {
        kill_leftovers(host, record).await?;
        enter_phase(host, &mut record.clone(), Phase::Dropped).await?;
    }
    Ok(())
}

/// Checks that an installed release is still healthy, once all hosts have installed it. Then deletes older releases.
///
/// # Errors
/// The release is no longer installed, or it fails its health check.
pub async fn verify(host: &mut impl Surroundings, ticket: &Ticket) -> Result<(), Failure> {
    let mut records = host.records().await?;
    let record = find_record(&records, ticket)?;
    if record.is_skipped() {
        return Ok(());
    }
    if record.phase != Phase::Installed {
        return Err(anyhow!("the new version is no longer installed").into());
    }

    host.check(&record, Side::New).await.context("health check failed")?;
    // The members get time, because the change of the last host may just have caused an election.
    members::await_healthy(host, &record).await?;

    let title = if record.release.is_patch() {
        "this host".to_owned()
    } else {
        record.release.title()
    };
    host.say(&format!("{title} is healthy"));

    records.sort_by_key(|record| std::cmp::Reverse(record.number));
    // A step that comes late must not delete what a later update has prepared.
    if let Some((_, others)) = records.split_first().filter(|(newest, _)| newest.ticket == *ticket) {
        prune_old_releases(host, &record, others).await;
    }
    Ok(())
}

/// Finds out whether undoing an update would take a program from a member of a service, without changing anything.
///
/// # Errors
/// It would, or the host cannot tell.
pub async fn check_restore(host: &mut impl Surroundings, ticket: &Ticket) -> Result<(), Failure> {
    let record = find_record(&host.records().await?, ticket)?;
    if record.phase == Phase::Installed && !record.findings.is_identical {
        host.confirm_members_keep_programs(&record).await?;
    }

    host.say("no member of a service needs what the rollback removes");
    Ok(())
}

/// Undoes an update, however far it got, and prevents it from being installed later.
///
/// # Errors
/// The old version is not back, or is not as healthy as it was.
pub async fn restore(host: &mut impl Surroundings, ticket: &Ticket) -> Result<(), Failure> {
    host.note(|notes| notes.waits = None);
    if !host.lock().await? {
        return Err(Failure::Later);
    }

    let records = host.records().await?;
    let mut record = find_record(&records, ticket)?;
    let later = records
        .iter()
        .filter(|other| other.number > record.number && (other.stands() || other.is_unfinished()));
    let (repetitions, replacements): (Vec<&Record>, Vec<&Record>) =
        later.partition(|other| other.findings.is_identical);
    // A later update that changed nothing is a repetition, and normally does not block the restore. If this update is
    // already restored, however, the later one has found the old version and confirmed it, so it does block.
    let newer = replacements
        .first()
        .or(repetitions.first().filter(|_| record.phase == Phase::Restored));
    if let Some(newer) = newer.filter(|_| !record.findings.is_identical) {
        return Err(anyhow!("the update to {} has replaced this one here", newer.release.title()).into());
    }

    // `confirm_harmless` fails if undoing the installation would break other software.
    match record.phase {
        // A mark shows that this update had begun to change the host before it was dropped.
        Phase::Dropped if record.mark.is_some() => {
            return Err(anyhow!("a forced update has replaced this one here").into());
        }
        phase if phase == Phase::Prepared || phase == Phase::Dropped || record.findings.is_identical => {
            host.say("this update changed nothing here");
            return Ok(enter_phase(host, &mut record, Phase::Dropped).await?);
        }
        Phase::Restored if host.has_leftovers(&record).await? => host.confirm_harmless(&record).await?,
        // The health is checked again, because the step that restored the old version may have died since, and its
        // daemons with it.
        Phase::Restored if !record.was_healthy || host.check(&record, Side::Old).await.is_ok() => {
            host.say(&restored_message(&record));
            return Ok(());
        }
        Phase::Installed => host.confirm_harmless(&record).await?,
        _ => {}
    }

    kill_leftovers(host, &record).await?;
    let broken = members::await_clearance_for_restore(host, &mut record).await?;

    for repetition in repetitions {
        enter_phase(host, &mut repetition.clone(), Phase::Dropped).await?;
    }
    restore_cleared(host, record, &broken).await
}

/// Restores the old version after a step was interrupted, without an order from the server.
///
/// # Errors
/// The errors are the same as for [`restore`].
pub async fn recover(host: &mut impl Surroundings) -> Result<(), Failure> {
    if !host.lock().await? {
        return Err(Failure::Later);
    }

    let Some(mut record) = unfinished(&host.records().await?).cloned() else {
        return Ok(());
    };
    if record.release.no_rollback {
        return Ok(enter_phase(host, &mut record, Phase::Failed).await?);
    }
    if record.recoveries >= RECOVERIES_MAX {
        return Err(anyhow!("{RECOVERIES_MAX} attempts to restore have failed").into());
    }

    record.recoveries += 1;
    kill_leftovers(host, &record).await?;
    restore_old_version(host, record).await
}

/// Kills the processes that the interrupted step of an unfinished update has left behind.
///
/// A maintainer script outlives a killed dpkg, and would otherwise keep running during the restore.
async fn kill_leftovers(host: &mut impl Surroundings, record: &Record) -> Result<()> {
    match record.mark.as_ref().filter(|_| record.is_unfinished()) {
        Some(mark) => host.kill(mark).await,
        None => Ok(()),
    }
}

/// Restores the old version, if the services can spare their members on this host.
async fn restore_old_version(host: &mut impl Surroundings, mut record: Record) -> Result<(), Failure> {
    let broken = members::await_clearance_for_restore(host, &mut record).await?;
    restore_cleared(host, record, &broken).await
}

/// Restores the old version, and requires it to be healthy again if it was healthy before the update. `broken` has the
/// members of services that the update may have broken.
async fn restore_cleared(
    host: &mut impl Surroundings,
    mut record: Record,
    broken: &[HostMember],
) -> Result<(), Failure> {
    enter_phase(host, &mut record, Phase::Restoring).await?;
    host.say(&format!("rolling back {}", record.release.title()));
    host.restore(&record).await.context("restore failed")?;

    members::restart_stale(host, &record, Direction::Back)
        .await
        .map_err(|reason| members::postpone(host, format!("{reason:#}")))?;
    members::revive(host, &record, broken).await;

    let health = if record.was_healthy {
        health::await_ready(host, &record, Side::Old).await
    } else {
        members::await_healthy(host, &record).await
    };
    health.context("the old version fails its health check")?;

    enter_phase(host, &mut record, Phase::Restored).await?;
    host.say(&restored_message(&record));
    Ok(())
}

/// Returns the log line that reports a finished restore.
fn restored_message(record: &Record) -> String {
    let name = &record.release.name;
    match &record.findings.previous {
        _ if record.release.is_patch() => "restored the packages".to_owned(),
        Some(old) => format!("restored {name} {old}"),
        None if record.release.is_configuration() => format!("restored the state before {name}"),
        None => format!("removed {name}"),
    }
}

/// Moves a record to another phase, and saves it. When an installation or restore begins, the record also gets the mark
/// that identifies this step's processes.
async fn enter_phase(host: &mut impl Surroundings, record: &mut Record, phase: Phase) -> Result<()> {
    record.phase = phase;
    if record.is_unfinished() {
        record.mark = Some(host.mark());
    }
    host.write(record).await
}

fn find_record(records: &[Record], ticket: &Ticket) -> Result<Record> {
    let missing = || anyhow!("this host has no record of the update: it was not prepared here, or its data was lost");
    records
        .iter()
        .find(|record| record.ticket == *ticket)
        .cloned()
        .ok_or_else(missing)
}
