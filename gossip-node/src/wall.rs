//! The time of day, which a repeatable run must not take from the machine.

use std::time::{SystemTime, UNIX_EPOCH};

/// Midnight on 1 January 2026, in milliseconds since 1970.
const VIRTUAL_START_MS: u64 = 1_767_225_600_000;

#[derive(Debug, Clone, Copy)]
pub(crate) enum Wall {
    System,
    /// It follows the runtime's clock from this start.
    Virtual(tokio::time::Instant),
}

impl Wall {
    /// Returns the time in milliseconds since 1970.
    pub(crate) fn now_ms(self) -> u64 {
        match self {
            Self::System => SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as u64),
            Self::Virtual(start) => VIRTUAL_START_MS + start.elapsed().as_millis() as u64,
        }
    }
}
