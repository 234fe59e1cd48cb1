//! Provides an agent's wall-clock time. It is the system's time, except in a repeatable run on an in-memory network,
//! which must not depend on the machine's clock.

use std::time::{SystemTime, UNIX_EPOCH};

/// The time at which a virtual clock starts: midnight on 1 January 2026, in milliseconds since 1970.
const VIRTUAL_START_MS: u64 = 1_767_225_600_000;

/// A source of wall-clock time.
#[derive(Debug, Clone, Copy)]
pub(crate) enum WallClock {
    System,
    /// A clock that shows `VIRTUAL_START_MS` at the given instant, and follows the runtime's clock from there.
    Virtual(tokio::time::Instant),
}

impl WallClock {
    /// Returns the time in milliseconds since 1970.
    pub(crate) fn now_ms(self) -> u64 {
        match self {
            Self::System => SystemTime::now()
                .duration_since(UNIX_EPOCH)
                .map_or(0, |since| since.as_millis() as u64),
            Self::Virtual(start) => VIRTUAL_START_MS + start.elapsed().as_millis() as u64,
        }
    }
}
