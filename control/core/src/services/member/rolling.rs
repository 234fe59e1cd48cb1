//! The steps that change one member while the rest of its service keeps running, and that roll such a change back. They
//! run on the member's host.
//!
//! Before a healthy member stops, the stack's `safe.sh` must confirm that the service can spare it. The same applies to
//! a member whose checks time out, except when a change that has never passed its checks is rolled back.

use std::time::Duration;

use anyhow::{Result, anyhow, bail};

use super::{ActiveMember, CHECK_INTERVAL, Release, ReleaseChange, Site, guard};
use crate::installer::Failure;
use crate::model::step::service::{Pass, Verb};
use crate::services::{Kind, Script};

/// The number of failed checks in a row after which a running member counts as unhealthy, and may stop without
/// `safe.sh`. It is this high because a few checks fail during an election.
const FAILED_CHECKS_MAX: u32 = 5;

/// The number of timed-out checks after which a member counts as slow without further checks.
const TIMED_OUT_CHECKS_MAX: u32 = 2;

/// The time limit for `leader.sh`.
const LEADER_TIMEOUT: Duration = Duration::from_secs(30);

/// A member's health, as a step judges it before stopping the member.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum MemberHealth {
    Healthy,
    /// A check has timed out, so the service may still depend on the member.
    Slow,
    Unhealthy,
}

impl<S: Site> ActiveMember<'_, S> {
    /// Judges the member's health with up to `FAILED_CHECKS_MAX` checks. One check that passes is enough to count as
    /// healthy.
    pub(super) fn assess_health(&mut self) -> MemberHealth {
        let mut timeouts = 0;
        for attempt in 0..FAILED_CHECKS_MAX {
            if attempt > 0 {
                self.site.sleep(CHECK_INTERVAL);
            }

            if !self.is_running() {
                return MemberHealth::Unhealthy;
            }
            if self.check_health().is_ok() {
                return MemberHealth::Healthy;
            }

            timeouts += u32::from(self.site.has_timed_out());
            if timeouts == TIMED_OUT_CHECKS_MAX {
                break;
            }
        }

        if timeouts > 0 {
            MemberHealth::Slow
        } else {
            MemberHealth::Unhealthy
        }
    }

    /// Returns whether the member is running and `leader.sh` says that it leads. The script comes from the current
    /// release, or from `next` if the current release lacks it.
    fn is_leader(&mut self, next: &Release) -> bool {
        let Some(current) = self.record.current.clone().filter(|_| self.is_running()) else {
            return false;
        };
        let next = Release { secrets: current.secrets.clone(), ..next.clone() };
        let release = [current, next]
            .into_iter()
            .find(|release| release.has_script(Script::Leader));
        release.is_some_and(|release| self.site.script(Script::Leader, &release, LEADER_TIMEOUT).is_ok())
    }

    /// Makes the member accept both its old secrets and the operation's new secrets, if they differ and the role has
    /// `rotate.sh`.
    pub(super) fn rotate(&mut self) -> Result<()> {
        let (Ok(new), Some(current)) = (self.prepared_release(), self.record.current.clone()) else {
            return Ok(());
        };
        let old = self
            .own_change()
            .and_then(|change| change.from)
            .unwrap_or_else(|| current.clone());
        if old.secrets == new.secrets || !new.has_script(Script::Rotate) {
            return Ok(());
        }

        self.update_record(|record| record.is_rotating = true)?;
        self.site
            .rotate(&Release { secrets: current.secrets, ..new.clone() }, Some([&old, &new]))?;
        self.site
            .say("is prepared for both the old and the new secrets until all members have restarted");
        Ok(())
    }

    /// Ends a rotation of secrets, so that the member accepts only its own. Does nothing while the member has yet to be
    /// rolled back.
    pub(super) fn settle(&mut self) -> Result<()> {
        let (Ok(new), Some(current)) = (self.prepared_release(), self.record.current.clone()) else {
            return Ok(());
        };
        let from = self.own_change().and_then(|change| change.from);
        let awaits_rollback = self.is_undone() && from.is_some_and(|from| !self.has_release(&from));
        if !self.record.is_rotating || awaits_rollback || !new.has_script(Script::Rotate) {
            return Ok(());
        }

        // Without a pair of old and new secrets, `rotate.sh` ends the rotation.
        self.site.rotate(&Release { secrets: current.secrets, ..new }, None)?;
        self.site.say("accepts only its own secrets");
        self.update_record(|record| record.is_rotating = false)
    }

    /// Waits until `safe.sh` passes, for up to the operation's `ready` time. `next` is the release that the member is
    /// about to get. With `--force`, it returns at once.
    pub(super) fn await_safety(&mut self, next: Option<&Release>) -> Result<()> {
        let Some(release) = self.record.current.clone().filter(|_| !self.step.manner.force) else {
            return Ok(());
        };

        let result = self.repeat_safety_check(&release, next.unwrap_or(&release));
        result.inspect_err(|_| self.resume())
    }

    /// Repeats `safe.sh` until it passes. Fails if the step is cancelled, since the member must not stop then.
    fn repeat_safety_check(&mut self, release: &Release, next: &Release) -> Result<()> {
        let deadline = self.site.now() + self.step.manner.ready;
        let mut is_first = true;
        while let Err(reason) = self.site.safe(release, next) {
            if self.site.is_never_safe() {
                bail!("never safe to stop: {reason:#}. Change that, or use --force");
            }
            if self.site.now() >= deadline {
                bail!("not safe to stop: {reason:#}. Repair the other members, or use --force");
            }
            if is_first {
                is_first = false;
                self.site.say(&format!("waiting until it is safe to stop: {reason:#}"));
            }
            self.cancellable_sleep(CHECK_INTERVAL)?;
        }

        self.cancellable_sleep(Duration::ZERO)
    }

    /// Repeats `resume.sh` until it succeeds, for a member that `safe.sh` may have drained and that keeps running.
    fn resume(&mut self) {
        let Some(release) = self.record.current.clone() else {
            return;
        };
        let deadline = self.site.now() + self.step.manner.ready;
        while release.has_script(Script::Resume)
            && self.is_running()
            && let Err(reason) = self.run_optional_script(Script::Resume, &release)
        {
            if self.site.now() >= deadline {
                return self
                    .site
                    .say(&format!("it may stay drained until it restarts: {reason:#}"));
            }
            self.site.sleep(CHECK_INTERVAL);
        }
    }

    /// Returns whether the rollback of this step's operation has reached this member.
    fn is_undone(&self) -> bool {
        self.record.undone.as_ref() == Some(&self.step.ticket)
    }

    /// Fails if the step arrives after its operation has been rolled back on this member.
    pub(super) fn check_not_undone(&self) -> Result<()> {
        if self.is_undone() {
            Err(anyhow!("this operation was rolled back here: nothing was changed"))
        } else {
            Ok(())
        }
    }

    /// Returns the member's health if it is its turn to change in this step, and `None` otherwise.
    ///
    /// An operation changes members in several passes: first the unhealthy members, then the slow ones, then those that
    /// do not lead, and then the rest.
    fn health_if_due(&mut self, release: &Release) -> Result<Option<MemberHealth>> {
        let ticket = Some(self.step.ticket.clone());
        Ok(match (self.step.verb, self.step.pass) {
            (_, Pass::Slow) => (self.record.slow == ticket).then_some(MemberHealth::Slow),
            (_, Pass::Followers) if self.is_leader(release) => None,
            // `Repair` is the first pass, which changes only an unhealthy member.
            (Verb::Repair, _) => match self.assess_health() {
                MemberHealth::Healthy => None,
                // Remember that the member is slow, so that it changes in the pass for slow members.
                MemberHealth::Slow => self.update_record(|record| record.slow = ticket).map(|()| None)?,
                MemberHealth::Unhealthy => Some(MemberHealth::Unhealthy),
            },
            _ => Some(self.assess_health()),
        })
    }

    /// Restarts the member with the prepared release if it is its turn, and waits until it has stayed healthy. If that
    /// fails, the member rolls itself back.
    pub(super) fn change(&mut self) -> Result<()> {
        self.check_not_undone()?;
        let release = self.prepared_release()?;
        let is_repair = self.step.verb == Verb::Repair;

        // An earlier pass of this operation has already changed the member.
        if self.own_change().is_some() {
            return Ok(());
        }
        if self.has_release(&release) && !self.step.restart {
            if !is_repair && self.step.pass == Pass::All {
                self.site.say("unchanged");
            }
            return Ok(());
        }

        let Some(health) = self.health_if_due(&release)? else {
            return Ok(());
        };
        // The member must not start on storage that is lost or half formatted.
        self.check_storage()?;
        if health != MemberHealth::Unhealthy {
            self.await_safety(Some(&release))?;
        }

        // This is the last check for a cancellation before the member stops.
        self.cancellable_sleep(Duration::ZERO)?;
        let change = ReleaseChange {
            ticket: self.step.ticket.clone(),
            from: self.record.current.clone(),
            was_healthy: health == MemberHealth::Healthy,
            has_passed: false,
        };
        self.update_record(|record| record.change = Some(change.clone()))?;

        let result = self
            .restart_with(&release)
            .and_then(|()| self.await_health())
            .and_then(|()| self.soak());
        let passed = Some(ReleaseChange { has_passed: true, ..change });
        let result = result.and_then(|()| self.update_record(|record| record.change = passed));

        result.inspect_err(|reason| {
            // Roll back at once. The server will order a rollback too, but it may be down.
            if !self.site.is_cancelled() {
                self.site.say(&format!("{reason:#}"));
                if let Err(Failure::Failed(error)) = self.undo() {
                    self.site.say(&format!("{error:#}"));
                }
            }
        })
    }

    /// Requires a member that this operation has changed to be healthy. For any other member, it only refreshes the
    /// verdict.
    pub(super) fn verify(&mut self) -> Result<()> {
        if self.own_change().is_some() {
            return self.await_health();
        }

        // This operation did not change the member, so a failed check is not its failure. The detail of a passing check
        // may have changed, however.
        if let health @ Ok(_) = self.check_health() {
            self.save_verdict(health.as_deref());
        }
        Ok(())
    }

    /// Rolls back this operation's change of the member. Returns `Failure::Later` if the service cannot spare the
    /// member yet.
    ///
    /// Only `Verb::Undo`, the last pass, stops a member that is healthy, or that is slow after its change had passed
    /// its checks. That pass also waits for the restored member to become healthy, if it was healthy before the change.
    pub(super) fn undo(&mut self) -> Result<(), Failure> {
        let ticket = self.step.ticket.clone();
        self.update_record(|record| record.undone = Some(ticket))?;

        let is_last_pass = self.step.verb == Verb::Undo;
        if self.step.operation == Kind::Promote.name() {
            // During a promotion, a hold lets only an operation start the member, because its role is uncertain.
            if is_last_pass {
                self.release_hold()?;
            }
            return Ok(());
        }

        let Some(ReleaseChange { from, was_healthy, has_passed, .. }) = self.own_change() else {
            if is_last_pass {
                // The step that drained the member may have been killed.
                self.resume();
                self.site.say("this operation changed nothing here");
            }
            return Ok(());
        };

        // Nothing needs to restart if the member is already running its former release.
        let is_restored = from.as_ref().is_some_and(|from| self.has_release(from)) && self.is_running();
        if !is_restored {
            let health = self.assess_health();
            if health == MemberHealth::Healthy || (health == MemberHealth::Slow && has_passed) {
                if !is_last_pass {
                    return Ok(());
                }
                if let Err(reason) = self.await_safety(from.as_ref()) {
                    self.site.say(&format!("{reason:#}"));
                    return Err(Failure::Later);
                }
            }

            if let Some(from) = &from {
                // This fails if starting the former release could erase data.
                guard(self.site, &self.record, from, &self.step.service)?;
            }
            self.site.say("rolling back");
            match &from {
                Some(from) => self.restart_with(from)?,
                None => self.stop()?,
            }
        }

        if was_healthy && is_last_pass {
            self.await_health()?;
        }
        Ok(())
    }
}
