//! The machine on which a step runs.

use std::time::Duration;

use super::{Findings, Record, Side};
use crate::model::release::Release;
use crate::model::step::Ticket;

/// Files, processes and time, as one step of one component sees them.
///
/// A step may be killed during any call. Errors are one line for people, with the remedy if there is one.
#[allow(async_fn_in_trait, reason = "a step runs on one thread")]
pub trait Surroundings {
    /// Returns the time on a steady clock.
    fn now(&self) -> Duration;

    /// Waits.
    async fn sleep(&mut self, time: Duration);

    /// Appends a line to the step's log.
    fn say(&mut self, line: &str);

    /// Tells the update's author about an effect that they may not expect.
    fn warn(&mut self, warning: &str) {
        self.say(&format!("warning: {warning}"));
    }

    /// Returns the mark that all processes of this step inherit, and those of no other.
    fn mark(&self) -> String;

    /// Returns whether the step's order is cancelled.
    fn is_cancelled(&self) -> bool;

    /// Takes the agent's lock for installing and restoring, until this step ends. Returns false if another one has it.
    async fn lock(&mut self) -> Result<bool, String>;

    /// Returns the records of the component, in any order.
    async fn records(&mut self) -> Result<Vec<Record>, String>;

    /// Creates or replaces a record, atomically and durably. Replacing works on a full disk.
    async fn write(&mut self, record: &Record) -> Result<(), String>;

    /// Deletes a record.
    async fn remove(&mut self, record: &Record) -> Result<(), String>;

    /// Kills the processes with a mark, and returns when they are gone.
    async fn kill(&mut self, mark: &str) -> Result<(), String>;

    /// Checks that the release can be installed and undone, stores both versions, and makes them and the installed
    /// one durable. It stops nothing.
    async fn prepare(&mut self, ticket: &Ticket, new: &Release, current: Option<&Record>) -> Result<Findings, String>;

    /// Deletes the stored versions that none of these records has as its old or new one.
    async fn prune(&mut self, kept: &[&Record]) -> Result<(), String>;

    /// Fails if the component is no longer as it was when the record was prepared.
    async fn confirm(&mut self, record: &Record) -> Result<(), String>;

    /// Stops the services, installs the new version and starts them, within the release's `timeout`. After a failure
    /// none of the commands that it started is still running.
    async fn install(&mut self, record: &Record) -> Result<(), String>;

    /// Does what a release asks for beside installing, on a host that has it already.
    async fn keep(&mut self, _record: &Record) -> Result<(), String> {
        Ok(())
    }

    /// Makes the new version durable, after its health check has passed.
    async fn commit(&mut self, record: &Record) -> Result<(), String>;

    /// Fails if undoing a finished installation would break other software. It changes nothing.
    async fn confirm_harmless(&mut self, _record: &Record) -> Result<(), String> {
        Ok(())
    }

    /// Returns true if a finished restore has left something that another one would now undo.
    async fn has_leftovers(&mut self, _record: &Record) -> Result<bool, String> {
        Ok(false)
    }

    /// Brings back the old version or its absence, durably and within the release's `timeout`. It may find any part of
    /// an installation or of an earlier restore.
    async fn restore(&mut self, record: &Record) -> Result<(), String>;

    /// Checks the health of one version, once.
    async fn check(&mut self, record: &Record, side: Side) -> Result<(), String>;
}
