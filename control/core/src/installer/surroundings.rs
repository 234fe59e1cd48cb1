//! The interface through which the steps of an update reach the machine on which they run.
//!
//! The agent implements it with real files and processes, and the simulator with simulated ones.

use std::time::Duration;

use anyhow::Result;

use super::{Findings, HostMember, MemberCheck, Record, Side, Sparing};
use crate::model::release::Release;
use crate::model::report::Notes;
use crate::model::step::{MemberRules, Ticket};

/// Files, processes and time, as one step of one component sees them.
///
/// A step may be killed during any call. Each error is one line for people to read, and includes the remedy if there is
/// one.
#[allow(async_fn_in_trait, reason = "a step runs on one thread")]
pub trait Surroundings {
    /// Returns the time on a steady clock.
    fn now(&self) -> Duration;

    /// Waits for the given time.
    async fn sleep(&mut self, time: Duration);

    /// Appends a line to the step's log.
    fn say(&mut self, line: &str);

    /// Warns the update's author of an effect that they may not expect.
    fn warn(&mut self, warning: &str) {
        self.say(&format!("warning: {warning}"));
    }

    /// Returns the mark that identifies the processes of this step. They all inherit it, and no other step's processes
    /// have it.
    fn mark(&self) -> String;

    /// Returns whether the server has cancelled the step.
    fn is_cancelled(&self) -> bool;

    /// Returns whether canaries have stayed healthy with the changes that this step installs.
    fn follows_canaries(&self) -> bool {
        false
    }

    /// Takes the agent's lock for installing and restoring, and holds it until this step ends. Returns false if another
    /// step holds it.
    async fn lock(&mut self) -> Result<bool>;

    /// Returns the records of the component, in any order.
    async fn records(&mut self) -> Result<Vec<Record>>;

    /// Creates or replaces a record, atomically and durably. Replacing works on a full disk.
    async fn write(&mut self, record: &Record) -> Result<()>;

    /// Deletes a record.
    async fn remove(&mut self, record: &Record) -> Result<()>;

    /// Kills the processes with a mark, and returns when they are gone.
    async fn kill(&mut self, mark: &str) -> Result<()>;

    /// Checks that the release can be installed and undone, and stores the old and the new version. Makes both stored
    /// versions and the present installation durable. Stops no services.
    ///
    /// The `Findings` name the installed version, and hold what is needed later to install, check and restore.
    async fn prepare(&mut self, ticket: &Ticket, new: &Release, current: Option<&Record>) -> Result<Findings>;

    /// Deletes the stored versions that are neither the old nor the new version of any record in `kept`.
    async fn prune(&mut self, kept: &[&Record]) -> Result<()>;

    /// Fails if the component is no longer as it was when the record was prepared.
    async fn confirm(&mut self, record: &Record) -> Result<()>;

    /// Stops the services, installs the new version and starts them, within the release's `timeout`. After a failure
    /// none of the commands that it started is still running.
    async fn install(&mut self, record: &Record) -> Result<()>;

    /// Does the additional work that a release asks for, such as restarting units, on a host that already has this
    /// release.
    async fn keep(&mut self, _record: &Record) -> Result<()> {
        Ok(())
    }

    /// Makes the new version durable, after its health check has passed.
    async fn commit(&mut self, record: &Record) -> Result<()>;

    /// Fails if undoing a finished installation would break other software. It changes nothing.
    async fn confirm_harmless(&mut self, _record: &Record) -> Result<()> {
        Ok(())
    }

    /// Returns true if a finished restore has left changes behind that a further restore could now undo.
    async fn has_leftovers(&mut self, _record: &Record) -> Result<bool> {
        Ok(false)
    }

    /// Brings back the old version, or removes the component if there was none, durably and within the release's
    /// `timeout`. It must cope with an installation or an earlier restore that stopped at any point.
    async fn restore(&mut self, record: &Record) -> Result<()>;

    /// Checks the health of the old or the new version, as `side` says, once.
    async fn check(&mut self, record: &Record, side: Side) -> Result<()>;

    /// Changes the notes that the host reports to the server about this update.
    fn note(&mut self, _change: impl FnOnce(&mut Notes)) {}

    /// Returns the members of services that have been started on this host. There are none if the step ignores
    /// services.
    async fn members(&mut self) -> Result<Vec<HostMember>> {
        Ok(Vec::new())
    }

    /// Checks the health of a member once.
    async fn check_member(&mut self, _member: &HostMember) -> MemberCheck {
        MemberCheck::Passed
    }

    /// Returns whether a member leads its service, according to its `leader.sh`.
    async fn is_leader(&mut self, _member: &HostMember) -> bool {
        false
    }

    /// Returns how the server wants this step to treat the members.
    fn member_rules(&self) -> MemberRules {
        MemberRules::default()
    }

    /// Runs a member's `safe.sh`, if it has one.
    async fn ask_to_spare(&mut self, _member: &HostMember) -> Sparing {
        Sparing::Safe
    }

    /// Returns whether [`keep`](Self::keep) would restart anything.
    async fn has_restarts(&mut self, _record: &Record) -> Result<bool> {
        Ok(false)
    }

    /// Returns the members whose restart the release asks for. Installing, keeping and restoring leave these restarts
    /// to the caller.
    fn take_stale_members(&mut self) -> Vec<HostMember> {
        Vec::new()
    }

    /// Restarts a member, without waiting for its health.
    async fn restart_member(&mut self, _member: &HostMember) -> Result<()> {
        Ok(())
    }

    /// Fails if a restore would delete a file that a member runs. [`confirm_harmless`](Self::confirm_harmless) includes
    /// this.
    async fn confirm_members_keep_programs(&mut self, _record: &Record) -> Result<()> {
        Ok(())
    }

    /// Saves durably which units must run again after a reboot. Fails if this host would not return from one.
    async fn save_boot_state(&mut self, _record: &Record) -> Result<()> {
        Ok(())
    }

    /// Checks once that the units which ran before the reboot run again.
    async fn check_boot(&mut self, _record: &Record) -> Result<()> {
        Ok(())
    }
}
