//! Decides what each step of a service's operation does to one member. The agent on the member's host runs the steps,
//! and all IO is behind [`Site`].
//!
//! Two rules hold even if a step is killed at any moment. A healthy member stops for a change or a rollback only after
//! the stack's `safe.sh` has confirmed that the service can spare it. The [`Record`] names the release to roll back to
//! before anything stops.

mod log_lines;
mod membership;
mod record;
mod rolling;
mod site;
mod storage;

pub use log_lines::change_in_log_line;
pub use record::{Bundle, FORMAT, Record, Release, ReleaseChange, Rendered, Verdict};
pub use site::Site;

use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};

use crate::installer::{Cancelled, Failure};
use crate::model::step::service::{ServiceStep, Verb};
use crate::services::repair::repair_advice;
use crate::services::{Kind, Script};

/// The time between two health checks within a step.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The first interval between the checks of a starting member. The interval then doubles until it reaches
/// `CHECK_INTERVAL`.
const FIRST_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// The time limit for `guard.sh`.
const GUARD_TIMEOUT: Duration = Duration::from_secs(30);

/// Runs one step on a member. The caller must hold the member's lock.
///
/// The caller itself stores the files for [`Verb::Prepare`] and deletes them for [`Verb::Remove`]. It also does all the
/// work of [`Verb::Survey`] and [`Verb::Compare`], which find out whether a replica has data that its primary lacks.
///
/// # Errors
/// The step failed, or it is a rollback that must wait because the service cannot spare the member now.
pub fn run(site: &mut impl Site, record: Record, step: &ServiceStep) -> Result<(), Failure> {
    let mut member = ActiveMember { site, record, step };
    if !member.takes_part()? {
        return Ok(());
    }

    match step.verb {
        Verb::Prepare | Verb::Survey | Verb::Compare => Ok(()),
        Verb::Inspect => Ok(member.inspect()?),
        Verb::Allow => Ok(member.allow()?),
        Verb::Rescue => Ok(member.rescue()?),
        Verb::Reset => Ok(member.reset()?),
        Verb::Revive => Ok(member.revive()?),
        Verb::Init => Ok(member.init()?),
        Verb::Start | Verb::Replace => Ok(member.start()?),
        Verb::Await => Ok(member.await_first_health().and_then(|()| member.soak())?),
        // `Change` restarts the member with the prepared release. `Repair` does so only if the member is unhealthy.
        Verb::Repair | Verb::Change => Ok(member.change()?),
        Verb::Verify => Ok(member.verify()?),
        // Both roll such a change back. `UndoFailed` does so only if the member is unhealthy, and does not wait for it.
        Verb::UndoFailed | Verb::Undo => member.undo(),
        Verb::Stop | Verb::Remove => Ok(member.stop()?),
        // `Rotate` makes the member accept new secrets beside its own, and `Settle` only its own again.
        Verb::Rotate => Ok(member.rotate()?),
        Verb::Settle => Ok(member.settle()?),
        // `Join` prepares a new member for its first start. After that start, `Admit` repeats the stack's `admit.sh`
        // until it succeeds.
        Verb::Join => Ok(member.join()?),
        Verb::Admit => Ok(member.admit()?),
        Verb::Spare => Ok(member.await_spareable()?),
        Verb::Leave => Ok(member.leave()?),
        // `set_aside` moves the member's data into a folder in which it is kept.
        Verb::Dismiss => Ok(member.stop().and_then(|()| member.site.set_aside())?),
        Verb::Reload => Ok(member.reload()?),
        // `Hold` keeps a primary from restarting while another member is promoted in its place.
        Verb::Hold => Ok(member.hold()?),
        Verb::Promote => Ok(member.promote()?),
        Verb::Follow => Ok(member.follow()?),
    }
}

/// Fails if starting the member could erase data. It protects the starts that no operation has prepared, such as a
/// start by a rollback or by systemd.
pub(crate) fn guard(site: &mut impl Site, record: &Record, release: &Release, service: &str) -> Result<()> {
    if record.hold.is_some() {
        bail!("a promotion may have changed its role: see `hearsay service status {service}`");
    }

    if record.has_data && site.is_empty()? {
        return Err(lost_storage_error(service));
    }

    // The site adds its own check of whether the start would erase data.
    site.guard(release)
}

/// Like `guard`, but for a start by systemd. The stack's `guard.sh` may also refuse the start, unless `is_asked` says
/// that a step has requested it.
pub fn guard_restart(site: &mut impl Site, record: &Record, service: &str, is_asked: bool) -> Result<()> {
    let Some(release) = &record.current else { return Ok(()) };
    guard(site, record, release, service)?;

    if is_asked || !release.has_script(Script::Guard) {
        return Ok(());
    }
    site.script(Script::Guard, release, GUARD_TIMEOUT).map(drop)
}

/// Returns the error message for a member whose storage is unexpectedly empty.
fn lost_storage_error(service: &str) -> anyhow::Error {
    anyhow!("the storage of this member is lost: {}", repair_advice(service))
}

/// Checks a member's health while no step is running, and returns the verdict that follows the previous `verdict`.
pub fn track(site: &mut impl Site, record: &Record, verdict: &Verdict, service: &str) -> Verdict {
    // An exit counts at once (`certain`), whereas a health check must fail several times in a row (`after`).
    let release = match (site.process(), &record.current) {
        (Ok(()), Some(release)) => release,
        (liveness, _) => return Verdict::certain(record, liveness.as_ref().map(|()| "")),
    };

    let health = site.check(release);
    if health.is_err()
        && let Err(reason) = site.process()
    {
        return Verdict::certain(record, Err(&reason));
    }

    // A server may go on for long with files that were deleted. Only stacks of format 1 have no `id`, and the storage
    // of those may be meant to be emptied.
    if release.id.is_some() && record.has_data && matches!(site.is_empty(), Ok(true)) {
        return Verdict::certain(record, Err(&lost_storage_error(service)));
    }
    verdict.after(record, &health)
}

/// A member while one step runs on it.
struct ActiveMember<'a, S> {
    site: &'a mut S,
    record: Record,
    step: &'a ServiceStep,
}

impl<S: Site> ActiveMember<'_, S> {
    /// Applies `change` to the record, and writes the record to disk.
    fn update_record(&mut self, change: impl FnOnce(&mut Record)) -> Result<()> {
        change(&mut self.record);
        self.site.write(&self.record)
    }

    /// Returns the release that was prepared for this step's operation. Fails if the operation's files are not on this
    /// host.
    fn prepared_release(&self) -> Result<Release> {
        // `config` is the digest of the file at the server that holds the operation's rendered files for all members.
        let prepared = self
            .record
            .prepared
            .clone()
            .filter(|(config, _)| *config == self.step.config);
        prepared
            .map(|(_, release)| release)
            .context("this operation was not prepared here: repeat it")
    }

    /// Returns whether the member's current release has the same files and software as `release`, whatever its secrets.
    fn has_same_files(&self, release: &Release) -> bool {
        self.record
            .current
            .as_ref()
            .is_some_and(|current| current.fingerprint == release.fingerprint)
    }

    /// Returns whether the member's current release has the same files, software and secrets as `release`.
    fn has_release(&self, release: &Release) -> bool {
        self.has_same_files(release)
            && self
                .record
                .current
                .as_ref()
                .is_some_and(|current| current.secrets == release.secrets)
    }

    fn is_running(&mut self) -> bool {
        self.record.is_started && self.site.process().is_ok()
    }

    /// Returns the change that this step's operation has begun on the member, if any.
    fn own_change(&self) -> Option<ReleaseChange> {
        self.record
            .change
            .clone()
            .filter(|change| change.ticket == self.step.ticket)
    }

    /// Starts the member with the prepared release. A running member is left alone, except that `Verb::Replace`
    /// restarts a member that runs another release.
    fn start(&mut self) -> Result<()> {
        let release = self.prepared_release()?;
        if (self.step.verb == Verb::Start || self.has_release(&release)) && self.is_running() {
            self.site.say("running already");
            return Ok(());
        }

        self.check_storage()?;
        self.restart_with(&release)
    }

    /// Starts the member with its present release, unless it runs. The guards of a start by systemd apply.
    ///
    /// A failure is only logged, since the operation that follows may be what mends it.
    fn revive(&mut self) -> Result<()> {
        let Some(release) = self.record.current.clone().filter(|_| !self.is_running()) else {
            return Ok(());
        };
        self.cancellable_sleep(Duration::ZERO)?;

        let is_asked = false;
        let started = self
            .check_storage()
            .and_then(|()| guard_restart(self.site, &self.record, &self.step.service, is_asked))
            .and_then(|()| self.restart_with(&release));
        if let Err(reason) = started {
            self.site.say(&format!("stays down: {reason:#}"));
        }
        Ok(())
    }

    /// Runs `allow.sh`, with which the stack may refuse the operation.
    fn allow(&mut self) -> Result<()> {
        let is_rolling = [Kind::Set, Kind::Revert, Kind::Restart]
            .map(Kind::name)
            .contains(&&*self.step.operation);
        let restarts = is_rolling && (self.step.restart || !self.has_release(&self.prepared_release()?));
        for (name, is_set) in [("RUNNING", self.is_running()), ("RESTARTS", restarts)] {
            self.site.set_variable(name, if is_set { "1" } else { "" });
        }
        self.site.set_variable("LEAVING", &self.step.leaving.join(" "));

        self.run_optional_script(Script::Allow, &self.prepared_with_current_secrets()?)
            .map(drop)
    }

    fn stop(&mut self) -> Result<()> {
        let was_started = self.record.is_started;
        self.site.stop()?;
        self.update_record(|record| record.is_started = false)?;
        self.record_new_data()?;
        self.site.say(if was_started {
            log_lines::STOPPED
        } else {
            "stopped already"
        });
        Ok(())
    }

    /// Stops the member, records `release` as its current release, and starts it with that release.
    fn restart_with(&mut self, release: &Release) -> Result<()> {
        self.site.stop()?;

        self.update_record(|record| {
            record.current = Some(release.clone());
            record.is_started = true;
            // `launched` is set only while the process has reloaded another release than it was started with.
            record.launched = None;
            record.hold = None;
            record.starts += 1;
        })?;

        self.site
            .say(&format!("{} {}", log_lines::STARTING, release.settings_version));
        self.site
            .start(release)
            .inspect_err(|reason| self.save_verdict(Err(reason)))
    }

    /// Saves the result of a check as the member's verdict, without waiting for a second check to confirm it.
    fn save_verdict(&mut self, health: Result<&str, &anyhow::Error>) {
        self.site.conclude(&Verdict::certain(&self.record, health));
    }

    /// Checks once that the member is running and healthy. Returns the first line that `check.sh` printed.
    fn check_health(&mut self) -> Result<String> {
        let release = self
            .record
            .current
            .as_ref()
            .filter(|_| self.record.is_started)
            .context("it is stopped")?;
        self.site.process().and_then(|()| self.site.check(release))
    }

    /// Waits until a health check passes, for up to the operation's `ready` time. Fails at once if `run.sh` exits.
    fn await_health(&mut self) -> Result<()> {
        let deadline = self.site.now() + self.step.manner.ready;
        let mut interval = FIRST_CHECK_INTERVAL;
        let health = loop {
            let health = self.check_health();
            if health.is_ok() || self.site.now() >= deadline {
                break health;
            }
            if !self.is_running() {
                // Check once more, so that the reason describes the exit rather than the earlier failure.
                break self.check_health();
            }

            self.cancellable_sleep(interval)?;
            interval = CHECK_INTERVAL.min(interval * 2);
        };

        self.save_verdict(health.as_deref());
        let detail = health.context("not healthy")?;

        self.record_new_data()?;
        self.site.say(format!("healthy: {detail}").trim_end_matches([':', ' ']));
        Ok(())
    }

    /// Sleeps for `time`, or fails at once if the step has been cancelled. With a time of zero, it only checks for a
    /// cancellation.
    fn cancellable_sleep(&mut self, time: Duration) -> Result<()> {
        if self.site.is_cancelled() {
            bail!(Cancelled);
        }
        self.site.sleep(time);
        Ok(())
    }

    /// Checks the member repeatedly for the operation's `soak` time, and fails as soon as one check fails.
    fn soak(&mut self) -> Result<()> {
        let end = self.site.now() + self.step.manner.soak;
        while self.site.now() < end {
            self.cancellable_sleep(CHECK_INTERVAL)?;
            let health = self.check_health();
            self.save_verdict(health.as_deref());
            health.context("did not stay healthy")?;
        }
        Ok(())
    }
}
