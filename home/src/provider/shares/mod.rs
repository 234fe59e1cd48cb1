//! Fair shares at the provider: the options and mechanisms that keep one busy home from using up the resources that the
//! other homes need.
//!
//! Readings that the provider holds back are not lost, because the home's module keeps them and sends them again.

mod company;
mod pace;
mod quota;
mod reserve;
mod slices;
mod turns;

use std::sync::Arc;

use clap::value_parser;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::api::access::ApiProtocol;
use crate::limits::LimitCounters;
use crate::problem::Problem;
pub(super) use company::ActiveHomes;
pub(super) use quota::Quotas;
pub(super) use reserve::DiskReserve;
pub(super) use slices::save_in_slices;
pub(super) use turns::QueryScheduler;

/// The connections that a listener keeps for other requests when the limit of event streams is reached.
const SPARE_CONNECTIONS: usize = 2048;

/// The default of `--max-streams`.
const DEFAULT_STREAMS_MAX: usize = 2048;

#[derive(Clone, Copy, clap::Args)]
pub(super) struct FairShareOptions {
    /// Most readings a second that are taken from one home; the others wait at its module [default: no limit]
    ///
    /// It allows a burst of 5 s. With --broker, each collector allows this rate. A home can store at most this rate
    /// times --keep.
    #[arg(
        long,
        env = "HEARSAY_HOME_QUOTA_RATE",
        value_name = "N",
        help_heading = "Fair shares"
    )]
    #[arg(value_parser = value_parser!(u32).range(1..=1_000_000))]
    quota_rate: Option<u32>,
    /// Most points with history in one home; beyond it, its readings wait at its module [default: no limit]
    ///
    /// They all wait until you raise the quota, or delete a device's history with `homes delete --device`.
    #[arg(
        long,
        env = "HEARSAY_HOME_QUOTA_POINTS",
        value_name = "N",
        help_heading = "Fair shares"
    )]
    #[arg(value_parser = value_parser!(u32).range(1..=1_000_000))]
    quota_points: Option<u32>,
    /// Megabytes of SQLite's disk that readings leave for commands and keys [default: 100, at most 25 % of the disk]
    ///
    /// At this limit or --max-database-size, the readings of all homes in the database wait. Only --quota-rate bounds
    /// the share of one home.
    #[arg(
        long,
        env = "HEARSAY_HOME_DISK_RESERVE",
        value_name = "MB",
        help_heading = "Fair shares"
    )]
    #[arg(conflicts_with = "database")]
    disk_reserve: Option<u32>,
    /// Megabytes at which the database takes no more readings; the reserve for PostgreSQL [default: no limit]
    ///
    /// PostgreSQL does not report free space. Leave room for its `max_wal_size` too. Deleted rows count until a `VACUUM
    /// FULL`.
    #[arg(
        long,
        env = "HEARSAY_HOME_MAX_DATABASE_SIZE",
        value_name = "MB",
        help_heading = "Fair shares"
    )]
    #[arg(value_parser = value_parser!(u32).range(1..))]
    max_database_size: Option<u32>,
    /// Most event streams of all homes in this process [default: 2048 over HTTP, no limit over gRPC]
    ///
    /// Further ones get 429. If it is set, gRPC streams count too. Other requests have 2,048 more connections. A
    /// separate commander process gets gRPC streams over HTTP, so there they always count.
    #[arg(
        long,
        env = "HEARSAY_HOME_MAX_STREAMS",
        value_name = "N",
        help_heading = "Fair shares"
    )]
    #[arg(value_parser = value_parser!(u32).range(1..=1_000_000))]
    max_streams: Option<u32>,
}

impl FairShareOptions {
    fn stream_limit(self) -> usize {
        self.max_streams.map_or(DEFAULT_STREAMS_MAX, |count| count as usize)
    }

    /// Returns the number of connections that an HTTP listener accepts.
    pub(super) fn connection_limit(self) -> usize {
        self.stream_limit() + SPARE_CONNECTIONS
    }

    pub(super) fn stream_limiter(self) -> StreamLimiter {
        StreamLimiter {
            permits: Arc::new(Semaphore::new(self.stream_limit())),
            counts_grpc: self.max_streams.is_some(),
        }
    }
}

/// The limit on the number of event streams in one process.
pub(super) struct StreamLimiter {
    permits: Arc<Semaphore>,
    /// True if gRPC streams count towards the limit, which they do only with an explicit `--max-streams`. They use no
    /// connection of the HTTP listener, and earlier releases have no total limit for them.
    counts_grpc: bool,
}

impl StreamLimiter {
    /// Admits a new stream, or fails with 429. Returns a permit to hold while the stream is open, or `None` if the
    /// stream does not count towards the limit.
    pub(super) fn admit(
        &self,
        protocol: ApiProtocol,
        limits: &LimitCounters,
    ) -> Result<Option<OwnedSemaphorePermit>, Problem> {
        if protocol == ApiProtocol::Grpc && !self.counts_grpc {
            return Ok(None);
        }

        Arc::clone(&self.permits).try_acquire_owned().map(Some).map_err(|_| {
            limits.count_exceeded_limit("all_streams", "refused a stream: raise --max-streams, or add a replica");
            Problem::new(
                429,
                "too many streams",
                "the provider has no room for another stream: try again later",
            )
        })
    }
}

/// Reports to the operator that a batch of readings is held back, and returns the error that tells the module why.
fn hold_back_readings(limits: &LimitCounters, counter: &'static str, subject: &str, reason: &str) -> Problem {
    limits.count_exceeded_limit(
        counter,
        format_args!("the readings of {subject} are held back: {reason}"),
    );
    Problem::new(
        503,
        "readings held back",
        format!("readings wait at the module: {reason}"),
    )
}

#[test]
fn only_an_explicit_limit_applies_to_grpc_streams() {
    for (max_streams, expected) in [(None, [3000, 2048]), (Some(5), [5, 0])] {
        let shares = FairShareOptions {
            quota_rate: None,
            quota_points: None,
            disk_reserve: None,
            max_database_size: None,
            max_streams,
        };
        let streams = shares.stream_limiter();
        let limits = LimitCounters::new(&[]);
        let open = |protocol| {
            (0..3000)
                .map_while(|_| streams.admit(protocol, &limits).ok())
                .collect::<Vec<_>>()
        };
        assert_eq!(
            [ApiProtocol::Grpc, ApiProtocol::Http]
                .map(open)
                .map(|permits| permits.len()),
            expected
        );
    }
}
