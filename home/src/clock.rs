//! Reads the system's wall clock and monotonic clock for the smart home.

use std::time::{SystemTime, UNIX_EPOCH};

use hearsay_home_core::model::Now;
use rustix::time::{ClockId, clock_gettime};

/// The monotonic clock. On Linux it also counts time in suspension, so that a command does not outlive its deadline on
/// a machine that sleeps.
#[cfg(target_os = "linux")]
const MONOTONIC_CLOCK: ClockId = ClockId::Boottime;
#[cfg(not(target_os = "linux"))]
const MONOTONIC_CLOCK: ClockId = ClockId::Monotonic;

/// Returns the present moment on both clocks, in milliseconds.
pub(crate) fn now() -> Now {
    let wall = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .map_or(0, |since| since.as_millis() as i64);
    let ticks = clock_gettime(MONOTONIC_CLOCK);
    Now {
        wall,
        ticks: ticks.tv_sec * 1000 + ticks.tv_nsec / 1_000_000,
    }
}
