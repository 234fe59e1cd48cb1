//! The steps of an operation on one member. All IO is behind [`Site`].
//!
//! Two rules hold whenever a step is killed. A healthy member stops for a change or a rollback only after `safe.sh` has
//! passed. The [`Record`] names the way back before anything stops.
//!
//! This file starts and stops a member. `rolling` changes and restores it, and `membership` lets it join, leave and
//! take another role.

mod membership;
mod record;
mod rolling;
mod site;

pub use record::{Bundle, Change, FORMAT, Record, Release, Rendered, Verdict};
pub use site::Site;

use std::time::Duration;

use crate::installer::Failure;
use crate::model::step::service::{ServiceStep, Verb};
use crate::services::Script;

/// Time between two checks. While a member starts, it begins at `FIRST_INTERVAL` and doubles.
const INTERVAL: Duration = Duration::from_secs(1);
const FIRST_INTERVAL: Duration = Duration::from_millis(50);

const GUARD_TIMEOUT: Duration = Duration::from_secs(30);

/// Runs a step. The caller holds the member's lock, and has the files for [`Verb::Prepare`] and [`Verb::Remove`].
/// [`Verb::Survey`] and [`Verb::Compare`] are its work too.
///
/// # Errors
/// It failed, or is a rollback that the service cannot afford now.
pub fn run(site: &mut impl Site, record: Record, step: &ServiceStep) -> Result<(), Failure> {
    let mut member = Member { site, record, step };
    match step.verb {
        Verb::Prepare | Verb::Survey | Verb::Compare => Ok(()),
        Verb::Init => Ok(member.init()?),
        Verb::Start | Verb::Replace => Ok(member.start()?),
        Verb::Await => Ok(member.await_health().and_then(|()| member.soak())?),
        Verb::Repair | Verb::Change => Ok(member.change()?),
        Verb::Verify => Ok(member.verify()?),
        Verb::UndoFailed | Verb::Undo => member.undo(),
        Verb::Stop | Verb::Remove => Ok(member.stop()?),
        Verb::Rotate => Ok(member.rotate()?),
        Verb::Settle => Ok(member.settle()?),
        Verb::Join => Ok(member.join()?),
        Verb::Admit => Ok(member.admit()?),
        Verb::Spare => Ok(member.spare()?),
        Verb::Leave => Ok(member.leave()?),
        Verb::Dismiss => Ok(member.stop().and_then(|()| member.site.set_aside())?),
        Verb::Reload => Ok(member.reload()?),
        Verb::Hold => Ok(member.hold()?),
        Verb::Promote => Ok(member.promote()?),
        Verb::Follow => Ok(member.follow()?),
    }
}

/// Refuses a start that no operation has prepared, as by a rollback or by systemd, if it could erase data.
#[doc(hidden)]
pub fn guard(site: &mut impl Site, record: &Record, release: &Release, service: &str) -> Result<(), String> {
    if record.hold.is_some() {
        return Err(format!("a promotion may have changed its role: see `hearsay service status {service}`"));
    }
    if record.has_data && site.storage(release)?.1 { Err(lost(service)) } else { site.guard(release) }
}

/// Like [`guard`], for a start by systemd. `guard.sh` may refuse it too, unless a step has asked for it.
#[doc(hidden)]
pub fn guard_restart(site: &mut impl Site, record: &Record, service: &str, is_asked: bool) -> Result<(), String> {
    let Some(release) = &record.current else { return Ok(()) };
    guard(site, record, release, service)?;
    if is_asked || !release.has(Script::Guard) {
        return Ok(());
    }
    site.script(Script::Guard, release, GUARD_TIMEOUT).map(drop)
}

fn lost(service: &str) -> String {
    let remedy = format!("restore or mount it, or start empty with `hearsay service start {service} --force`");
    format!("the storage of this member is lost: {remedy}")
}

/// Checks a member between steps. Returns the new verdict.
pub fn track(site: &mut impl Site, record: &Record, verdict: &Verdict) -> Verdict {
    match (site.process(), &record.current) {
        (Ok(()), Some(release)) => verdict.after(record, &site.check(release)),
        (process, _) => Verdict::certain(record, &process.map(|()| String::new())),
    }
}

struct Member<'a, S> {
    site: &'a mut S,
    record: Record,
    step: &'a ServiceStep,
}

impl<S: Site> Member<'_, S> {
    fn save(&mut self, change: impl FnOnce(&mut Record)) -> Result<(), String> {
        change(&mut self.record);
        self.site.write(&self.record)
    }

    fn prepared(&self) -> Result<Release, String> {
        let prepared = self.record.prepared.clone().filter(|(config, _)| *config == self.step.config);
        prepared.map(|(_, release)| release).ok_or_else(|| "this operation was not prepared here: repeat it".to_owned())
    }

    fn has_files(&self, release: &Release) -> bool {
        self.record.current.as_ref().is_some_and(|current| current.fingerprint == release.fingerprint)
    }

    /// Returns whether the member was started with a release and its secrets.
    fn has(&self, release: &Release) -> bool {
        self.has_files(release) && self.record.current.as_ref().is_some_and(|it| it.secrets == release.secrets)
    }

    fn is_running(&mut self) -> bool {
        self.record.is_started && self.site.process().is_ok()
    }

    fn own_change(&self) -> Option<Change> {
        self.record.change.clone().filter(|change| change.ticket == self.step.ticket)
    }

    fn init(&mut self) -> Result<(), String> {
        let release = self.prepared()?;
        let (has_script, is_empty) = self.site.storage(&release)?;
        if !is_empty {
            self.check_storage(&release)?;
            self.site.say("the storage has data, which stays");
        } else if has_script && !self.is_running() {
            self.save(|record| record.is_initialising = true)?;
            let ended = self.site.init(&release, self.step.manner.timeout);
            // A script that failed before it wrote anything may simply run again.
            if ended.is_err() && self.site.storage(&release)?.1 {
                self.save(|record| record.is_initialising = false)?;
            }
            ended?;
        }
        self.save(|record| (record.is_initialising, record.is_initialised) = (false, true))?;
        self.note_data(&release)
    }

    /// Saves whether the storage has data, so that its loss is noticed.
    fn note_data(&mut self, release: &Release) -> Result<(), String> {
        let has_data = !self.site.storage(release)?.1;
        if has_data == self.record.has_data { Ok(()) } else { self.save(|record| record.has_data = has_data) }
    }

    fn note_new_data(&mut self) -> Result<(), String> {
        let release = self.record.current.clone().filter(|_| !self.record.has_data);
        release.map_or(Ok(()), |release| self.note_data(&release))
    }

    /// Refuses to start on storage that is half formatted or lost. Empty members could outvote those with the data.
    fn check_storage(&mut self, release: &Release) -> Result<(), String> {
        let (_, is_empty) = self.site.storage(release)?;
        let ServiceStep { service, role, .. } = self.step;
        if self.record.is_initialising {
            let folder = format!("services/{service}/{role}/storage");
            return Err(format!("init.sh did not finish: inspect {folder} in the agent's folder, empty it, and retry"));
        }
        if is_empty && (self.record.has_data || !self.record.is_initialised) {
            return Err(lost(service));
        }
        Ok(())
    }

    fn start(&mut self) -> Result<(), String> {
        let release = self.prepared()?;
        if (self.step.verb == Verb::Start || self.has(&release)) && self.is_running() {
            self.site.say("running already");
            return Ok(());
        }
        self.check_storage(&release)?;
        self.switch(&release)
    }

    fn stop(&mut self) -> Result<(), String> {
        self.site.stop()?;
        self.save(|record| record.is_started = false)?;
        self.note_new_data()?;
        self.site.say("stopped");
        Ok(())
    }

    fn switch(&mut self, release: &Release) -> Result<(), String> {
        self.site.stop()?;
        self.save(|record| {
            (record.current, record.is_started) = (Some(release.clone()), true);
            (record.launched, record.hold) = (None, None);
            record.starts += 1;
        })?;
        self.site.say(&format!("starting with settings version {}", release.settings_version));
        self.site.start(release).inspect_err(|reason| self.conclude(&Err(reason.clone())))
    }

    fn conclude(&mut self, health: &Result<String, String>) {
        self.site.conclude(&Verdict::certain(&self.record, health));
    }

    fn check(&mut self) -> Result<String, String> {
        let release = self.record.current.as_ref().filter(|_| self.record.is_started).ok_or("it is stopped")?;
        self.site.process().and_then(|()| self.site.check(release))
    }

    /// Requires a check to pass within `ready`. It gives up at once if `run.sh` exits.
    fn await_health(&mut self) -> Result<(), String> {
        let (end, mut interval) = (self.site.now() + self.step.manner.ready, FIRST_INTERVAL);
        let health = loop {
            let health = self.check();
            if health.is_ok() || self.site.now() >= end {
                break health;
            }
            if !self.is_running() {
                break self.check();
            }
            self.pause(interval)?;
            interval = INTERVAL.min(interval * 2);
        };
        self.conclude(&health);
        let detail = health.map_err(|reason| format!("not healthy: {reason}"))?;
        self.note_new_data()?;
        self.site.say(format!("healthy: {detail}").trim_end_matches([':', ' ']));
        Ok(())
    }

    /// Waits, unless the order is cancelled.
    fn pause(&mut self, time: Duration) -> Result<(), String> {
        if self.site.is_cancelled() {
            return Err("cancelled".to_owned());
        }
        self.site.sleep(time);
        Ok(())
    }

    fn soak(&mut self) -> Result<(), String> {
        let end = self.site.now() + self.step.manner.soak;
        while self.site.now() < end {
            self.pause(INTERVAL)?;
            let health = self.check();
            self.conclude(&health);
            health.map_err(|reason| format!("did not stay healthy: {reason}"))?;
        }
        Ok(())
    }
}
