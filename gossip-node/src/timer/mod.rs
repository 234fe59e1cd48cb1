//! The driver's clock, and its one timer.

#[cfg(target_os = "linux")]
mod boot;

use std::io;
use std::pin::Pin;
use std::time::Duration;

use gossip_core::Instant;
use tokio::time::{Sleep, sleep};

/// A clock.
#[derive(Debug, Clone, Copy)]
pub enum Time {
    /// `CLOCK_BOOTTIME`.
    #[cfg(target_os = "linux")]
    Boot,
    /// The time of the runtime since this start, which a test can pause.
    Runtime(tokio::time::Instant),
}

impl Time {
    /// Returns the best clock for a real network.
    pub fn system() -> Self {
        #[cfg(target_os = "linux")]
        return Self::Boot;
        #[cfg(not(target_os = "linux"))]
        Self::runtime()
    }

    pub(crate) fn runtime() -> Self {
        Self::Runtime(tokio::time::Instant::now())
    }

    pub(crate) fn now(self) -> Instant {
        match self {
            #[cfg(target_os = "linux")]
            Self::Boot => boot::clock(),
            Self::Runtime(start) => Instant::ZERO + start.elapsed(),
        }
    }
}

/// A timer that is as exact as its clock allows.
#[derive(Debug)]
pub struct Timer(Kind);

#[derive(Debug)]
enum Kind {
    #[cfg(target_os = "linux")]
    Boot(boot::Timer),
    Runtime(Pin<Box<Sleep>>),
}

impl Timer {
    /// Makes a timer that must be set next.
    pub fn new(time: Time) -> io::Result<Self> {
        Ok(Self(match time {
            #[cfg(target_os = "linux")]
            Time::Boot => Kind::Boot(boot::Timer::new()?),
            Time::Runtime(_) => Kind::Runtime(Box::pin(sleep(Duration::ZERO))),
        }))
    }

    /// Waits until the timer has fired. It must be set afterwards.
    pub async fn fired(&mut self) {
        match &mut self.0 {
            #[cfg(target_os = "linux")]
            Kind::Boot(timer) => timer.fired().await,
            Kind::Runtime(sleep) => sleep.await,
        }
    }

    /// Lets the timer fire after `wait` or earlier.
    pub fn set(&mut self, wait: Duration) {
        match &mut self.0 {
            #[cfg(target_os = "linux")]
            Kind::Boot(timer) => timer.set(wait),
            Kind::Runtime(sleep) => sleep.as_mut().reset(tokio::time::Instant::now() + wait),
        }
    }
}
