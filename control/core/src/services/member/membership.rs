//! The steps in which a member joins or leaves its service, takes part in a promotion, or learns that other members
//! have changed. They run on the member's host.
//!
//! None of these steps deletes data, and each can be repeated after it was killed.

use std::time::Duration;

use anyhow::{Context, Result, bail};

use super::record::Hold;
use super::rolling::MemberHealth;
use super::{ActiveMember, CHECK_INTERVAL, Release, Site};
use crate::services::Script;

impl<S: Site> ActiveMember<'_, S> {
    /// Runs an optional script, and returns its last line. Returns an empty string if the release lacks the script.
    pub(super) fn run_optional_script(&mut self, script: Script, release: &Release) -> Result<String> {
        let limit = self.step.manner.timeout;
        if release.has_script(script) {
            self.site.script(script, release, limit)
        } else {
            Ok(String::new())
        }
    }

    /// Returns the prepared release, but with the secrets of the member's current release, if there is one.
    pub(super) fn prepared_with_current_secrets(&self) -> Result<Release> {
        let release = self.prepared_release()?;
        let secrets = self.record.current.as_ref().unwrap_or(&release).secrets.clone();
        // A release without a copy can still read its env file, but named secrets are only in the copy.
        if secrets.is_none() && !release.named_secrets.is_empty() {
            return Ok(release);
        }
        Ok(Release { secrets, ..release })
    }

    /// Returns whether the member can take `release` without a restart. This is so if it differs from the current
    /// release only in the list of other members and in this member's role. A release's `basis` is a hash of everything
    /// else.
    fn can_adopt(&self, release: &Release) -> bool {
        release.basis.is_some()
            && self
                .record
                .current
                .as_ref()
                .is_some_and(|current| current.basis == release.basis)
    }

    /// Makes a release the current one without a restart.
    fn adopt(&mut self, release: Release) -> Result<()> {
        self.site.adopt(&release)?;
        self.update_record(|record| {
            let former = record.current.replace(release);
            // `launched` remains the release with which the process was started.
            record.launched = record.launched.take().or(former);
            record.hold = None;
        })
    }

    /// Stops the member, sets its data aside, and prepares its storage as for a new member, with `join.sh` and
    /// `init.sh`.
    fn reinitialise(&mut self, release: &Release) -> Result<()> {
        self.clear_storage()?;

        self.run_optional_script(Script::Join, release)?;
        if self.site.has_init_script(release) {
            self.site.init(release, self.step.manner.timeout)?;
        }

        self.update_record(|record| record.is_initialised = true)
    }

    /// Prepares a new member for its first start. Does nothing if it has already joined under the same id.
    pub(super) fn join(&mut self) -> Result<()> {
        let release = self.prepared_release()?;
        // `joined` is the member id with which it has last joined the service.
        if self.record.joined.is_some() && self.record.joined == release.id {
            return Ok(());
        }

        self.reinitialise(&release)?;
        self.update_record(|record| record.joined = release.id)
    }

    /// Repeats `admit.sh` until it succeeds. Fails if the member exits, or if the operation's `ready` time runs out.
    pub(super) fn admit(&mut self) -> Result<()> {
        let release = self.prepared_with_current_secrets()?;
        let deadline = self.site.now() + self.step.manner.ready;
        while let Err(reason) = self.run_optional_script(Script::Admit, &release) {
            // `process` fails if the member has exited, which is then saved as the result of its health check.
            self.site
                .process()
                .inspect_err(|reason| self.save_verdict(Err(reason)))?;
            if self.site.now() >= deadline {
                bail!("not admitted: {reason:#}");
            }
            self.cancellable_sleep(CHECK_INTERVAL)?;
        }
        Ok(())
    }

    /// Waits until the service can spare this member. Returns at once with `--force`, or if the member is unhealthy.
    pub(super) fn await_spareable(&mut self) -> Result<()> {
        if self.step.manner.force || self.assess_health() == MemberHealth::Unhealthy {
            Ok(())
        } else {
            // This waits until `safe.sh` passes. `None` says that the member is not about to get another release.
            self.await_safety(None)
        }
    }

    /// Runs `leave.sh` on this member, which stays, to take another member out of the service.
    pub(super) fn leave(&mut self) -> Result<()> {
        // A sleep of no time only checks whether the step has been cancelled.
        self.cancellable_sleep(Duration::ZERO)?;
        self.run_optional_script(Script::Leave, &self.prepared_with_current_secrets()?)
            .map(drop)
    }

    /// Gives the member the prepared files without a restart. Does nothing if the files are unchanged, if the role has
    /// no `reload.sh`, or if the change needs a restart.
    pub(super) fn reload(&mut self) -> Result<()> {
        let release = self.prepared_with_current_secrets()?;
        if self.has_same_files(&release) || !release.has_script(Script::Reload) || !self.can_adopt(&release) {
            return Ok(());
        }

        if self.is_running() {
            self.run_optional_script(Script::Reload, &release)?;
        }

        self.site.say(super::log_lines::RELOADED);
        self.adopt(release)
    }

    /// Records that a promotion is under way, so that only an operation may start the member until its role is certain.
    pub(super) fn hold(&mut self) -> Result<()> {
        // This fails if the step arrives after its operation has been rolled back.
        self.check_not_undone()?;
        let health = self.check_health();
        if let Err(reason) = &health
            && self.step.needs_handover
        {
            bail!(
                "the primary cannot hand over ({reason:#}), and writes that only it has would be lost: accept that \
                 with --accept-loss"
            );
        }

        let hold = Hold {
            ticket: self.step.ticket.clone(),
            was_healthy: health.is_ok(),
        };
        self.update_record(|record| record.hold = Some(hold))
    }

    /// Makes this running member take over the primary's role with `promote.sh`.
    pub(super) fn promote(&mut self) -> Result<()> {
        let release = self.prepared_with_current_secrets()?;
        self.cancellable_sleep(Duration::ZERO)?;
        if self.has_lost_storage()? {
            bail!("the storage of this member is lost: promote one that has data");
        }
        self.site.process().context("only a running member can be promoted")?;

        self.hold()?;
        self.run_optional_script(Script::Promote, &release)?;
        self.adopt_or_restart(release)
    }

    /// Gives a running member a release. The member restarts only if the release differs in more than the other members
    /// and its own role.
    fn adopt_or_restart(&mut self, release: Release) -> Result<()> {
        if self.can_adopt(&release) {
            self.adopt(release)
        } else {
            self.restart_with(&self.prepared_release()?)
        }
    }

    /// Makes the member follow a newly promoted primary with `reload.sh`. If that is not possible, the member stops and
    /// sets its data aside, so that its next start is that of a new member.
    pub(super) fn follow(&mut self) -> Result<()> {
        let release = self.prepared_with_current_secrets()?;
        let is_running = self.is_running();
        if self.has_same_files(&release) && self.record.hold.is_none() && self.record.is_initialised {
            return Ok(());
        }

        if is_running && release.has_script(Script::Reload) && !self.has_lost_storage()? {
            match self.run_optional_script(Script::Reload, &release) {
                Ok(_) => {
                    self.site.say("follows the promoted member");
                    return self.adopt_or_restart(release);
                }
                Err(reason) => self.site.say(&format!("joins anew: {reason:#}")),
            }
        }

        if let Err(reason) = self.reinitialise(&release) {
            // The other members may have given up this member's secrets while it was away.
            let renewed = self.prepared_release()?;
            if renewed.secrets == release.secrets {
                return Err(reason);
            }

            self.site.say(&format!("tries again with the new secrets: {reason:#}"));
            self.reinitialise(&renewed)?;
        }

        self.update_record(|record| {
            record.current = Some(release);
            record.launched = None;
            record.hold = None;
        })
    }

    /// Undoes [`hold`](Self::hold) when a promotion is rolled back. Fails if the member's role seems to have changed
    /// already.
    pub(super) fn release_hold(&mut self) -> Result<()> {
        let hold = self.record.hold.clone().filter(|hold| hold.ticket == self.step.ticket);
        let has_changed = match &hold {
            Some(hold) => hold.was_healthy && self.is_running() && self.assess_health() == MemberHealth::Unhealthy,
            None => self
                .prepared_release()
                .is_ok_and(|release| self.has_same_files(&release)),
        };
        if has_changed {
            bail!("its role has changed already: repeat the promotion");
        }

        if hold.is_some() {
            self.update_record(|record| record.hold = None)
        } else {
            Ok(())
        }
    }
}
