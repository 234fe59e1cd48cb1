//! The steps of an operation on one member. All IO is behind [`Site`].
//!
//! Two rules hold whenever a step is killed. A healthy member stops for a change or a rollback only after `safe.sh` has
//! passed. The [`Record`] names the way back before anything stops.

mod record;

pub use record::{Bundle, Change, FORMAT, Record, Release, Rendered, Verdict};

use std::time::Duration;

use crate::installer::Failure;
use crate::model::step::service::{ServiceStep, Verb};

/// Time between two checks. While a member starts, it begins at `FIRST_INTERVAL` and doubles.
const INTERVAL: Duration = Duration::from_secs(1);
const FIRST_INTERVAL: Duration = Duration::from_millis(50);

/// Number of failed checks after which a running member may stop without `safe.sh`. An election fails a few.
const DOUBTS: u32 = 5;

/// A member's files and processes. Errors are one line for people, with the remedy if there is one.
pub trait Site {
    /// Returns the time on a steady clock.
    fn now(&self) -> Duration;

    /// Waits.
    fn sleep(&mut self, time: Duration);

    /// Appends a line to the step's log.
    fn say(&mut self, line: &str);

    /// Returns whether the step's order is cancelled.
    fn is_cancelled(&self) -> bool;

    /// Replaces the record, atomically and durably.
    ///
    /// # Errors
    /// The old record stays.
    fn write(&mut self, record: &Record) -> Result<(), String>;

    /// Saves a verdict for the facts.
    fn conclude(&mut self, verdict: &Verdict);

    /// Returns whether the role has `init.sh`, and whether the storage is empty.
    ///
    /// # Errors
    /// The storage cannot be read.
    fn storage(&mut self, release: &Release) -> Result<(bool, bool), String>;

    /// Runs `init.sh`, and makes its work durable.
    ///
    /// # Errors
    /// It failed.
    fn init(&mut self, release: &Release, limit: Duration) -> Result<(), String>;

    /// Starts `run.sh`.
    ///
    /// # Errors
    /// It could not be started.
    fn start(&mut self, release: &Release) -> Result<(), String>;

    /// Ends all processes of the member, if there are any. It stays stopped after a reboot.
    ///
    /// # Errors
    /// Some may still run.
    fn stop(&mut self) -> Result<(), String>;

    /// Looks whether `run.sh` is running.
    ///
    /// # Errors
    /// It is not.
    fn process(&mut self) -> Result<(), String>;

    /// Runs `check.sh`, and returns its first line.
    ///
    /// # Errors
    /// It failed.
    fn check(&mut self, release: &Release) -> Result<String, String>;

    /// Runs `safe.sh` of the running release, if the role has it. `next` is the release that would follow.
    ///
    /// # Errors
    /// The service cannot spare the member.
    fn safe(&mut self, release: &Release, next: &Release) -> Result<(), String>;

    /// Looks whether the member may start again although its data was not compared with that of the others.
    ///
    /// # Errors
    /// Data would be erased.
    fn guard(&mut self, _release: &Release) -> Result<(), String> {
        Ok(())
    }
}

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
    }
}

/// Refuses a start that no operation has prepared, as by a rollback or by systemd, if it could erase data.
#[doc(hidden)]
pub fn guard(site: &mut impl Site, record: &Record, release: &Release, service: &str) -> Result<(), String> {
    if record.has_data && site.storage(release)?.1 { Err(lost(service)) } else { site.guard(release) }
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

    fn has(&self, release: &Release) -> bool {
        self.record.current.as_ref().is_some_and(|current| current.fingerprint == release.fingerprint)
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

    /// Returns whether the service may depend on the member.
    fn is_healthy(&mut self) -> bool {
        for doubt in 0..DOUBTS {
            if doubt > 0 {
                self.site.sleep(INTERVAL);
            }
            if !self.is_running() {
                return false;
            }
            if self.check().is_ok() {
                return true;
            }
        }
        false
    }

    /// Requires `safe.sh` to pass within `ready`.
    fn await_safety(&mut self, next: Option<&Release>) -> Result<(), String> {
        let Some(release) = self.record.current.clone().filter(|_| !self.step.manner.force) else { return Ok(()) };
        let (end, mut is_first) = (self.site.now() + self.step.manner.ready, true);
        while let Err(reason) = self.site.safe(&release, next.unwrap_or(&release)) {
            if self.site.now() >= end {
                return Err(format!("not safe to stop: {reason}. Repair the other members, or use --force"));
            }
            if std::mem::take(&mut is_first) {
                self.site.say(&format!("waiting until it is safe to stop: {reason}"));
            }
            self.pause(INTERVAL)?;
        }
        Ok(())
    }

    fn change(&mut self) -> Result<(), String> {
        if self.record.undone.as_ref() == Some(&self.step.ticket) {
            return Err("this operation was rolled back here: nothing was changed".to_owned());
        }
        let (release, is_repair) = (self.prepared()?, self.step.verb == Verb::Repair);
        if self.own_change().is_some() {
            return Ok(());
        }
        if self.has(&release) && !self.step.restart {
            (!is_repair).then(|| self.site.say("unchanged"));
            return Ok(());
        }
        let was_healthy = self.is_healthy();
        if was_healthy && is_repair {
            return Ok(());
        }
        self.check_storage(&release)?;
        if was_healthy {
            self.await_safety(Some(&release))?;
        }
        self.pause(Duration::ZERO)?;
        let change = Change { ticket: self.step.ticket.clone(), from: self.record.current.clone(), was_healthy };
        self.save(|record| record.change = Some(change))?;
        let changed = self.switch(&release).and_then(|()| self.await_health()).and_then(|()| self.soak());
        changed.inspect_err(|reason| {
            // The server's rollback follows, but the server may be down.
            if !self.site.is_cancelled() {
                self.site.say(reason);
                if let Err(Failure::Failed(error)) = self.undo() {
                    self.site.say(&error);
                }
            }
        })
    }

    fn verify(&mut self) -> Result<(), String> {
        if self.own_change().is_some() {
            return self.await_health();
        }
        // Its health is not this operation's doing, but its detail may have changed.
        if let health @ Ok(_) = self.check() {
            self.conclude(&health);
        }
        Ok(())
    }

    fn undo(&mut self) -> Result<(), Failure> {
        let ticket = self.step.ticket.clone();
        self.save(|record| record.undone = Some(ticket))?;
        let is_last_pass = self.step.verb == Verb::Undo;
        let Some(Change { from, was_healthy, .. }) = self.own_change() else {
            is_last_pass.then(|| self.site.say("this operation changed nothing here"));
            return Ok(());
        };
        if !(from.as_ref().is_some_and(|from| self.has(from)) && self.is_running()) {
            if self.is_healthy() {
                if !is_last_pass {
                    return Ok(());
                }
                if let Err(reason) = self.await_safety(from.as_ref()) {
                    self.site.say(&reason);
                    return Err(Failure::Later);
                }
            }
            from.iter().try_for_each(|from| guard(self.site, &self.record, from, &self.step.service))?;
            self.site.say("rolling back");
            match &from {
                Some(from) => self.switch(from)?,
                None => self.stop()?,
            }
        }
        Ok(if was_healthy && is_last_pass { self.await_health() } else { Ok(()) }?)
    }
}
