//! The trait behind which all IO of a member's steps happens. The agent implements it with real files and processes.

use std::time::Duration;

use anyhow::{Result, anyhow};

use super::{Record, Release, Verdict};
use crate::model::digest::Digest;
use crate::services::Script;
use crate::services::repair::Findings;

/// Access to a member's files and processes. Each error is one line for the user, with the remedy if there is one.
pub trait Site {
    /// Returns the time on a monotonic clock.
    fn now(&self) -> Duration;

    /// Blocks for the given time.
    fn sleep(&mut self, time: Duration);

    /// Appends a line to the step's log.
    fn say(&mut self, line: &str);

    /// Returns whether the server has cancelled the step.
    fn is_cancelled(&self) -> bool;

    /// Replaces the member's saved record, atomically and durably.
    ///
    /// # Errors
    /// The record could not be written. The old record stays in place.
    fn write(&mut self, record: &Record) -> Result<()>;

    /// Saves a verdict about the member's health, which the agent then reports to the server.
    fn conclude(&mut self, verdict: &Verdict);

    /// Returns whether the storage is empty.
    ///
    /// # Errors
    /// The storage cannot be read.
    fn is_empty(&mut self) -> Result<bool>;

    /// Returns whether the role has `init.sh`.
    fn has_init_script(&self, release: &Release) -> bool;

    /// Runs `init.sh`, and makes its work durable.
    ///
    /// # Errors
    /// The script failed.
    fn init(&mut self, release: &Release, limit: Duration) -> Result<()>;

    /// Starts `run.sh`.
    ///
    /// # Errors
    /// The script could not be started.
    fn start(&mut self, release: &Release) -> Result<()>;

    /// Stops all processes of the member, if there are any. The member stays stopped after a reboot.
    ///
    /// # Errors
    /// Some processes may still be running.
    fn stop(&mut self) -> Result<()>;

    /// Checks that `run.sh` is running.
    ///
    /// # Errors
    /// The script is not running.
    fn process(&mut self) -> Result<()>;

    /// Runs `check.sh`, and returns the first line of its output.
    ///
    /// # Errors
    /// The check failed.
    fn check(&mut self, release: &Release) -> Result<String>;

    /// Runs `safe.sh` of the running release, if the role has it. `next` is the release that would follow.
    ///
    /// # Errors
    /// The service cannot spare the member.
    fn safe(&mut self, release: &Release, next: &Release) -> Result<()>;

    /// Checks that the member may start again although its data has not been compared with that of the other members.
    ///
    /// # Errors
    /// The start would erase data.
    fn guard(&mut self, _release: &Release) -> Result<()> {
        Ok(())
    }

    /// Returns whether the last check failed because it got no response in time.
    fn has_timed_out(&self) -> bool {
        false
    }

    /// Returns whether the last `safe.sh` said that the service can never spare the member.
    fn is_never_safe(&self) -> bool {
        false
    }

    /// Returns the name of the member's host.
    fn host(&self) -> String;

    /// Returns what the earlier steps of the operation have found.
    fn findings(&self) -> Findings;

    /// Saves the step's result, which the server passes to later steps.
    ///
    /// # Errors
    /// The result could not be written.
    fn report(&mut self, result: &str) -> Result<()>;

    /// Gives all later scripts of this step a variable. Its name gets the prefix `HEARSAY_`.
    fn set_variable(&mut self, _name: &str, _value: &str) {}

    /// Runs `rescue.sh`, and returns the last line of its output, which describes the files that it has provided.
    ///
    /// # Errors
    /// The script failed.
    fn rescue(&mut self, _release: &Release, _limit: Duration) -> Result<String> {
        Err(anyhow!("this host cannot run rescue.sh"))
    }

    /// Sends the files of `rescue.sh` to the server, and returns the digest of their archive.
    ///
    /// # Errors
    /// The files could not be sent.
    fn send_rescued(&mut self, _release: &Release) -> Result<Digest> {
        Err(anyhow!("this host cannot send files"))
    }

    /// Fills the empty storage with the files that another member has sent.
    ///
    /// # Errors
    /// Some of the files may be missing.
    fn receive_rescued(&mut self, _release: &Release, _archive: &Digest) -> Result<()> {
        Err(anyhow!("this host cannot receive files"))
    }

    /// Runs an optional script that the release has, and returns the last line of its output.
    ///
    /// # Errors
    /// The script failed.
    fn script(&mut self, script: Script, _release: &Release, _limit: Duration) -> Result<String> {
        Err(anyhow!("this host cannot run {}", script.file()))
    }

    /// Runs `rotate.sh`. To begin a rotation, `secrets` has the releases with the old and with the new secrets. `None`
    /// ends the rotation.
    ///
    /// # Errors
    /// The script failed.
    fn rotate(&mut self, _release: &Release, _secrets: Option<[&Release; 2]>) -> Result<()> {
        Err(anyhow!("this host cannot run rotate.sh"))
    }

    /// Makes later automatic restarts of the member use this release, without restarting it now.
    ///
    /// # Errors
    /// The change failed, so an automatic restart may still use the old release.
    fn adopt(&mut self, _release: &Release) -> Result<()> {
        Ok(())
    }

    /// Moves the data of the stopped member into a folder in which it is kept.
    ///
    /// # Errors
    /// Some of the data may not have been moved.
    fn set_aside(&mut self) -> Result<()> {
        Err(anyhow!("this host cannot set data aside"))
    }
}
