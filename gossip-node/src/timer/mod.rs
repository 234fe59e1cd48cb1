//! The clock and the single timer of the driver. On Linux they come from the kernel; on other systems and with an
//! application's transport, they come from the tokio runtime.

#[cfg(target_os = "linux")]
mod boot;

use std::io;
use std::pin::Pin;
use std::time::Duration;

use gossip_core::Instant;
use tokio::time::{Sleep, sleep};

/// The clock from which an agent takes its time.
#[derive(Debug, Clone, Copy)]
pub enum Time {
    /// Linux's `CLOCK_BOOTTIME`, which keeps running while the machine is suspended.
    #[cfg(target_os = "linux")]
    Boot,
    /// The runtime's time since the given instant. A test can pause it.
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
            Self::Boot => boot::boot_time(),
            Self::Runtime(start) => Instant::ZERO + start.elapsed(),
        }
    }
}

/// A timer that is as exact as its clock allows.
#[derive(Debug)]
pub struct Timer(TimerBackend);

#[derive(Debug)]
enum TimerBackend {
    #[cfg(target_os = "linux")]
    Boot(boot::BootTimer),
    Runtime(Pin<Box<Sleep>>),
}

impl Timer {
    /// Creates a timer on the given clock. Call `set` before waiting for it.
    pub fn new(time: Time) -> io::Result<Self> {
        Ok(Self(match time {
            #[cfg(target_os = "linux")]
            Time::Boot => TimerBackend::Boot(boot::BootTimer::new()?),
            Time::Runtime(_) => TimerBackend::Runtime(Box::pin(sleep(Duration::ZERO))),
        }))
    }

    /// Waits until the timer has fired. Call `set` before waiting again.
    pub async fn fired(&mut self) {
        match &mut self.0 {
            #[cfg(target_os = "linux")]
            TimerBackend::Boot(timer) => timer.fired().await,
            TimerBackend::Runtime(sleep) => sleep.await,
        }
    }

    /// Sets the timer to fire after `wait`. It may fire earlier, if it was already set to an earlier time.
    pub fn set(&mut self, wait: Duration) {
        match &mut self.0 {
            #[cfg(target_os = "linux")]
            TimerBackend::Boot(timer) => timer.set(wait),
            TimerBackend::Runtime(sleep) => sleep.as_mut().reset(tokio::time::Instant::now() + wait),
        }
    }
}
