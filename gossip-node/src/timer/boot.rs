//! The agent's clock and timer on Linux. Both use `CLOCK_BOOTTIME`, which keeps running while the machine is suspended.

use std::future::poll_fn;
use std::io;
use std::os::fd::OwnedFd;
use std::time::Duration;

use gossip_core::Instant;
use rustix::time::{
    ClockId, Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, clock_gettime, timerfd_create,
    timerfd_settime,
};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

/// The tolerance for comparing deadlines. The same deadline, computed from two readings of the clock, differs by less
/// than this.
const DEADLINE_TOLERANCE: Duration = Duration::from_micros(10);

/// A kernel timer (`timerfd`). A timer of the runtime would wake the thread several times for each deadline.
#[derive(Debug)]
pub(super) struct BootTimer {
    timer: AsyncFd<OwnedFd>,
    /// The time at which the timer fires next, or `None` if it is not set.
    due: Option<Instant>,
}

impl BootTimer {
    pub(super) fn new() -> io::Result<Self> {
        let timer = timerfd_create(TimerfdClockId::Boottime, TimerfdFlags::NONBLOCK | TimerfdFlags::CLOEXEC)?;
        #[allow(
            deprecated,
            reason = "its successor is unsafe, since a type could close its descriptor. An owned one does not"
        )]
        let timer = AsyncFd::with_interest(timer, Interest::READABLE)?;
        Ok(Self { timer, due: None })
    }

    /// Waits until the timer has fired. Call `set` before waiting again.
    pub(super) async fn fired(&mut self) {
        match poll_fn(|context| self.timer.poll_read_ready(context)).await {
            Ok(mut guard) => guard.clear_ready(),
            // The runtime is shutting down, which also stops the agent's task.
            Err(_) => std::future::pending().await,
        }
        self.due = None;
    }

    /// Sets the timer to fire after `wait`, unless it is already set to an earlier time. Postponing the timer would
    /// cost more than waking up too early now and then.
    pub(super) fn set(&mut self, wait: Duration) {
        let due = boot_time() + wait;
        if self.due.is_some_and(|set| set <= due + DEADLINE_TOLERANCE) {
            return;
        }

        self.due = Some(due);
        // A time of zero would disarm the timer.
        let wait = wait.max(Duration::from_nanos(1));
        let value = Timespec {
            tv_sec: wait.as_secs() as i64,
            tv_nsec: wait.subsec_nanos().into(),
        };
        let once = Itimerspec { it_interval: Timespec::default(), it_value: value };
        timerfd_settime(&self.timer, TimerfdTimerFlags::empty(), &once).expect("the descriptor is a timer");
    }
}

/// Reads `CLOCK_BOOTTIME`. It keeps running while the machine is suspended, so that old events do not seem recent
/// afterwards.
pub(super) fn boot_time() -> Instant {
    let now = clock_gettime(ClockId::Boottime);
    Instant::from_nanos(now.tv_sec as u64 * 1_000_000_000 + now.tv_nsec as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_timer_fires_at_the_earliest_time() {
        let start = boot_time();
        let mut timer = BootTimer::new().unwrap();
        for wait in [3600, 20, 7200] {
            timer.set(Duration::from_millis(wait));
        }
        timer.fired().await;
        assert!(boot_time().since(start) >= Duration::from_millis(20));

        for wait in [Duration::ZERO, Duration::from_millis(1)] {
            timer.set(wait);
            timer.fired().await;
        }
        assert!(
            boot_time().since(start) < Duration::from_secs(3),
            "an earlier time counts"
        );
    }
}
