//! Defines the flags that set how long the history of a home is kept, both by a module (the process in the household)
//! and by a provider (the service for many homes).

use home_core::model::DAY;
use tracing::warn;

use crate::flags::{parse_period, usage_error};

#[derive(Clone, Copy, clap::Args)]
pub(crate) struct RetentionOptions {
    /// Age at which readings are deleted [default: 90d]
    #[arg(long, env = "HEARSAY_HOME_KEEP", value_name = "TIME", value_parser = parse_period)]
    keep: Option<i64>,
    /// Age at which hourly summaries are deleted [default: that of --keep if it is given, or else 10y]
    #[arg(long, env = "HEARSAY_HOME_KEEP_SUMMARIES", value_name = "TIME", value_parser = parse_period)]
    keep_summaries: Option<i64>,
}

impl RetentionOptions {
    /// Returns the age at which a reading is deleted, in milliseconds.
    pub(crate) fn reading_age_max(self) -> i64 {
        self.keep.unwrap_or(90 * DAY)
    }

    /// Returns the age at which an hourly summary is deleted, in milliseconds. The default is ten years.
    pub(crate) fn summary_age_max(self) -> i64 {
        self.keep_summaries.or(self.keep).unwrap_or(3653 * DAY)
    }

    /// Exits if the flags contradict each other. Warns about a period of minutes, since `6m` may have been meant as
    /// months.
    pub(crate) fn check(self) {
        if (60_000..3_600_000).contains(&self.reading_age_max()) {
            warn!(
                "--keep deletes readings after {} minutes. For months, write 6months",
                self.reading_age_max() / 60_000
            );
        }
        if self.summary_age_max() < self.reading_age_max() {
            usage_error("--keep-summaries is shorter than --keep, which is 90d by default: raise it, or lower --keep");
        }
    }
}
