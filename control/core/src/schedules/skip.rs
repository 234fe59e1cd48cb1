//! Describes the due times of a schedule that did not start a run, and formats the message that explains why.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::model::job::JobId;
use crate::model::time::Time;

/// One or more due times that did not start.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Skip {
    /// Time of the decision.
    pub at: Time,
    /// The first of the due times.
    pub due: Time,
    /// The reason.
    pub cause: Cause,
}

/// The reason for a skip.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Cause {
    /// The server noticed these times too late.
    Missed {
        /// The number of missed times.
        count: u32,
        /// The last missed time, or `None` if there were too many to count.
        last: Option<Time>,
    },
    /// The job of an earlier run, which has this number, had not ended.
    Overlap(JobId),
    /// The clock went back, and this due time had already had its turn.
    Repeated,
    /// The request that submits the work was refused for this reason.
    Refused(String),
    /// The server stopped after it had decided to start the run, but before it submitted the work.
    Interrupted,
}

impl fmt::Display for Skip {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let due = self.due;
        match self.cause {
            Cause::Missed { count, last: None } => write!(f, "missed more than {count} runs since {due}: ")?,
            Cause::Missed { count: 1, .. } => write!(f, "missed the run of {due}: ")?,
            Cause::Missed { count, last: Some(last) } => write!(f, "missed {count} runs from {due} to {last}: ")?,
            Cause::Overlap(_) | Cause::Repeated | Cause::Refused(_) | Cause::Interrupted => {
                write!(f, "skipped the run of {due}: ")?;
            }
        }

        match &self.cause {
            Cause::Missed { .. } => f.write_str("the server was stopped or restored, or its clock jumped"),
            Cause::Overlap(job) => write!(f, "job {job} of an earlier run has not ended"),
            Cause::Repeated => f.write_str("the clock went back, and this time has had its turn"),
            Cause::Refused(reason) => f.write_str(reason),
            Cause::Interrupted => f.write_str("the server was interrupted while starting it"),
        }
    }
}
