//! Detects that the number of a job, update, operation or batch has been reused while a command waits for it.
//!
//! A server that was restored from a backup assigns the numbers of later jobs again. Without this check, a waiting
//! command could report the success of somebody else's work.

use std::fmt::Display;

use hearsay_control::model::time::Time;

use crate::error::Error;

/// Identifies the awaited work by the creation time in the server's first response.
#[derive(Debug, Default)]
pub(in crate::admin) struct IdReuseGuard(Option<Time>);

impl IdReuseGuard {
    /// Remembers the creation time at the first call, and fails if a later call has a different one. `subject` names
    /// the work in the error, such as `job 7`.
    pub(in crate::admin) fn check(&mut self, created_at: Time, subject: impl Display) -> Result<(), Error> {
        if *self.0.get_or_insert(created_at) == created_at {
            return Ok(());
        }
        Err(Error::Failed(format!(
            "{subject} is another one now, since the server was restored from a backup. The outcome of the first is \
             unknown: look at its hosts"
        )))
    }
}
