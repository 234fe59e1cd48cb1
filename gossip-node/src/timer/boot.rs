//! Linux's timer and clock, which go on while the machine sleeps.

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

/// The same deadline, computed from two readings of the clock, differs by less than this.
const SLACK: Duration = Duration::from_micros(10);

/// A timer of the kernel. One of the runtime would wake the thread several times for each deadline.
#[derive(Debug)]
pub(super) struct Timer {
    timer: AsyncFd<OwnedFd>,
    /// The time at which it fires next.
    due: Option<Instant>,
}

impl Timer {
    pub(super) fn new() -> io::Result<Self> {
        let timer = timerfd_create(TimerfdClockId::Boottime, TimerfdFlags::NONBLOCK | TimerfdFlags::CLOEXEC)?;
        #[allow(
            deprecated,
            reason = "its successor is unsafe, since a type could close its descriptor. An owned one does not"
        )]
        let timer = AsyncFd::with_interest(timer, Interest::READABLE)?;
        Ok(Self { timer, due: None })
    }

    /// Waits until the timer has fired. It must be set afterwards.
    pub(super) async fn fired(&mut self) {
        match poll_fn(|context| self.timer.poll_read_ready(context)).await {
            Ok(mut guard) => guard.clear_ready(),
            // The runtime ends, and the driver with it.
            Err(_) => std::future::pending().await,
        }
        self.due = None;
    }

    /// Lets the timer fire after `wait` or earlier. To move it costs more than to wake up too early now and then.
    pub(super) fn set(&mut self, wait: Duration) {
        let due = clock() + wait;
        if self.due.is_some_and(|set| set <= due + SLACK) {
            return;
        }
        self.due = Some(due);
        // A time of zero would stop it.
        let wait = wait.max(Duration::from_nanos(1));
        let value = Timespec { tv_sec: wait.as_secs() as i64, tv_nsec: wait.subsec_nanos().into() };
        let once = Itimerspec { it_interval: Timespec::default(), it_value: value };
        timerfd_settime(&self.timer, TimerfdTimerFlags::empty(), &once).expect("the descriptor is a timer");
    }
}

/// Reads the clock that goes on while the machine sleeps, so that old events do not seem young afterwards.
pub(super) fn clock() -> Instant {
    let now = clock_gettime(ClockId::Boottime);
    Instant::from_nanos(now.tv_sec as u64 * 1_000_000_000 + now.tv_nsec as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_timer_fires_at_the_earliest_time() {
        let (start, mut timer) = (clock(), Timer::new().unwrap());
        for wait in [3600, 20, 7200] {
            timer.set(Duration::from_millis(wait));
        }
        timer.fired().await;
        assert!(clock().since(start) >= Duration::from_millis(20));
        for wait in [Duration::ZERO, Duration::from_millis(1)] {
            timer.set(wait);
            timer.fired().await;
        }
        assert!(clock().since(start) < Duration::from_secs(3), "an earlier time counts");
    }
}
