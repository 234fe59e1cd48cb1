//! Keeps one home from taking what its neighbours need. A reading that is held back stays at its module.

mod company;
mod pace;
mod quota;
mod reserve;
mod slices;
mod turns;

use std::sync::Arc;

use clap::value_parser;
use gossip_node::http::Problem;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::limits::Limits;
pub(super) use company::Company;
pub(super) use quota::Quotas;
pub(super) use reserve::Reserve;
pub(super) use slices::save;
pub(super) use turns::Turns;

/// Connections that a listener has for other requests when all streams are taken.
const SPARE_CONNECTIONS: usize = 2048;

#[derive(Clone, Copy, clap::Args)]
pub(super) struct Shares {
    /// Most readings a second that are taken from one home; the others wait at its module [default: no limit]
    #[arg(long, env = "HEARSAY_HOME_QUOTA_RATE", value_name = "N", help_heading = "Fair shares")]
    #[arg(value_parser = value_parser!(u32).range(1..=1_000_000))]
    quota_rate: Option<u32>,
    /// Most points with history in one home; beyond it, its readings wait at its module [default: no limit]
    #[arg(long, env = "HEARSAY_HOME_QUOTA_POINTS", value_name = "N", help_heading = "Fair shares")]
    #[arg(value_parser = value_parser!(u32).range(1..=1_000_000))]
    quota_points: Option<u32>,
    /// Megabytes of SQLite's disk that readings leave for commands and keys [default: 100, at most 25 % of the disk]
    #[arg(long, env = "HEARSAY_HOME_DISK_RESERVE", value_name = "MB", help_heading = "Fair shares")]
    #[arg(conflicts_with = "database")]
    disk_reserve: Option<u32>,
    /// Megabytes at which the database takes no more readings; the reserve for PostgreSQL [default: no limit]
    #[arg(long, env = "HEARSAY_HOME_MAX_DATABASE_SIZE", value_name = "MB", help_heading = "Fair shares")]
    #[arg(value_parser = value_parser!(u32).range(1..))]
    max_database_size: Option<u32>,
    /// Most event streams of all homes in this process
    #[arg(long, env = "HEARSAY_HOME_MAX_STREAMS", value_name = "N", help_heading = "Fair shares")]
    #[arg(default_value_t = 2048, value_parser = value_parser!(u32).range(1..=1_000_000))]
    max_streams: u32,
}

impl Shares {
    pub(super) fn connections(self) -> usize {
        self.max_streams as usize + SPARE_CONNECTIONS
    }

    pub(super) fn streams(self) -> Streams {
        Streams(Arc::new(Semaphore::new(self.max_streams as usize)))
    }
}

/// The room for the event streams of a process.
pub(super) struct Streams(Arc<Semaphore>);

impl Streams {
    pub(super) fn admit(&self, limits: &Limits) -> Result<OwnedSemaphorePermit, Problem> {
        Arc::clone(&self.0).try_acquire_owned().map_err(|_| {
            limits.exceed("all_streams", "refused a stream: raise --max-streams, or add a replica");
            Problem::new(429, "too many streams", "the provider has no room for another stream: try again later")
        })
    }
}

/// Explains to a module and to the operator why a batch is not taken.
fn held(limits: &Limits, counter: &'static str, subject: &str, reason: &str) -> Problem {
    limits.exceed(counter, format_args!("the readings of {subject} are held back: {reason}"));
    Problem::new(503, "readings held back", format!("readings wait at the module: {reason}"))
}
