//! The flags that set how long a module or a provider keeps the history of a home.

use anyhow::{Result, bail};
use hearsay_home_core::model::DAY;

use crate::flags::{parse_period, usage_error};

const DEFAULT_READING_AGE_MAX: i64 = 90 * DAY;
const DEFAULT_SUMMARY_AGE_MAX: i64 = 3653 * DAY;

#[derive(Clone, Copy, clap::Args)]
pub(crate) struct RetentionOptions {
    /// Age at which readings are deleted [default: 90d]
    ///
    /// At most a day of the oldest history is deleted each hour, so that a jump of the clock cannot erase it all. A
    /// shorter time therefore takes effect gradually. A module's logbook keeps 30 days, or this time if it is shorter.
    #[arg(long, env = "HEARSAY_HOME_KEEP", value_name = "TIME", value_parser = parse_age)]
    keep: Option<i64>,
    /// Age at which hourly summaries are deleted [default: 10y, or --keep if that is longer]
    ///
    /// It cannot be shorter than --keep. Numbers and bools have summaries, which supply long charts and consumption.
    /// Texts have none.
    #[arg(long, env = "HEARSAY_HOME_KEEP_SUMMARIES", value_name = "TIME", value_parser = parse_age)]
    keep_summaries: Option<i64>,
}

impl RetentionOptions {
    /// Returns the age at which a reading is deleted, in milliseconds.
    pub(crate) fn reading_age_max(self) -> i64 {
        self.keep.unwrap_or(DEFAULT_READING_AGE_MAX)
    }

    /// Returns the age at which an hourly summary is deleted, in milliseconds.
    pub(crate) fn summary_age_max(self) -> i64 {
        self.keep_summaries
            .unwrap_or(DEFAULT_SUMMARY_AGE_MAX.max(self.reading_age_max()))
    }

    /// Exits if the flags contradict each other.
    pub(crate) fn check(self) {
        if self.summary_age_max() < self.reading_age_max() {
            usage_error("--keep-summaries is shorter than --keep, which is 90d by default: raise it, or lower --keep");
        }
    }
}

/// Reads an age as milliseconds. The unit `m` is refused: a user who means months by it would lose all history.
fn parse_age(text: &str) -> Result<i64> {
    let mut units = text.split(|character: char| !character.is_alphabetic());
    if units.any(|unit| unit == "m") {
        bail!("m could mean months or minutes: write 6months or 6min");
    }
    parse_period(text)
}
