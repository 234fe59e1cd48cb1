//! Notices that a number has got another meaning while a command waits for its job, update, operation or batch.
//!
//! A server that was restored from a backup uses the numbers of later jobs again. A waiting command would otherwise
//! report the success of somebody else's work.

use std::fmt::Display;

use control::model::time::Time;

use crate::error::Error;

/// The time of creation in the first response.
#[derive(Debug, Default)]
pub(in crate::admin) struct Identity(Option<Time>);

impl Identity {
    /// Fails if a response is about something else than the first one. `subject` is such as `job 7`.
    pub(in crate::admin) fn confirm(&mut self, created_at: Time, subject: impl Display) -> Result<(), Error> {
        if *self.0.get_or_insert(created_at) == created_at {
            return Ok(());
        }
        Err(Error::Failed(format!(
            "{subject} is another one now, since the server was restored from a backup. The outcome of the first is \
             unknown: look at its hosts"
        )))
    }
}
