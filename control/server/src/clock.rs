//! The control server's wall clock.

use std::time::{SystemTime, UNIX_EPOCH};

use hearsay_control::model::time::Time;

/// Returns the time of the wall clock.
pub(crate) fn wall_time() -> Time {
    let time = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Time(u64::try_from(time.as_millis()).unwrap_or(u64::MAX))
}
