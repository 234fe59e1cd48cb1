//! Lets an agent and a runner wake each other through two named pipes.
//!
//! The pipes are in the order's folder:
//!
//! ```text
//! orders/57/wake-agent    the runner's standard output: a byte announces output, and end of file its exit
//! orders/57/wake-runner   a byte makes the runner look for the file `cancel`
//! ```
//!
//! A restarted agent can reopen the pipes, and unlike inotify they have no limit per user. They are only hints: where
//! they are missing, as on some file systems and with a runner of an older release, both sides poll.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::task::{Context, Poll};
use std::time::Duration;

use rustix::fs::{CWD, Mode, OFlags, mkfifoat, open};
use tokio::net::unix::pipe::Receiver;

const AGENT_PIPE: &str = "wake-agent";
const RUNNER_PIPE: &str = "wake-runner";

/// The interval at which the agent checks an order whose pipe is open.
const WATCHED_POLL_INTERVAL: Duration = Duration::from_secs(5);

/// The first and the longest interval between two checks of an order without a pipe. The interval doubles each time.
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(1);
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(100);

/// Creates the pipe that wakes the agent. Returns the runner's end.
pub(super) fn create_for_agent(folder: &Path) -> io::Result<File> {
    create_pipe(&folder.join(AGENT_PIPE))
}

/// Creates the pipe that wakes the runner. Returns the runner's end.
pub(super) fn create_for_runner(folder: &Path) -> io::Result<File> {
    create_pipe(&folder.join(RUNNER_PIPE))
}

/// Creates a named pipe, and opens it for both reading and writing, so that it needs no other end (fifo(7)).
fn create_pipe(pipe: &Path) -> io::Result<File> {
    mkfifoat(CWD, pipe, Mode::RUSR | Mode::WUSR)?;
    open_end(pipe, OFlags::RDWR).map(File::from)
}

fn open_end(pipe: &Path, access: OFlags) -> io::Result<OwnedFd> {
    Ok(open(pipe, access | OFlags::NONBLOCK | OFlags::CLOEXEC, Mode::empty())?)
}

/// Wakes the agent from within a runner. Errors are ignored: if the pipe is full, a wake-up is already pending.
pub(super) fn notify_agent() {
    let _ = rustix::io::write(io::stdout(), b".");
}

/// Wakes the runner of an order, if it listens.
pub(super) fn notify_runner(folder: &Path) {
    if let Ok(pipe) = open_end(&folder.join(RUNNER_PIPE), OFlags::WRONLY) {
        let _ = rustix::io::write(pipe, b".");
    }
}

/// The agent's ends of the pipes, keyed by the folders of the running orders.
#[derive(Debug, Default)]
pub(super) struct OrderWatches(BTreeMap<PathBuf, OrderWatch>);

/// The way in which the agent learns of changes in one order.
#[derive(Debug)]
enum OrderWatch {
    Pipe(Receiver),
    /// The pipe is missing or closed, so the order is polled. The value is the delay until the next check.
    Polled(Duration),
}

impl OrderWatches {
    /// Starts watching these folders, and stops watching all others. Returns the delay until the next check is due, or
    /// `None` if there are no folders. Must be called within a tokio runtime.
    pub(super) fn update(&mut self, folders: impl Iterator<Item = PathBuf>) -> Option<Duration> {
        let mut former = std::mem::take(&mut self.0);
        let watch = |folder: PathBuf| {
            let watch = former.remove(&folder).unwrap_or_else(|| OrderWatch::open(&folder));
            (folder, watch)
        };
        self.0 = folders.map(watch).collect();

        self.0.values_mut().map(OrderWatch::next_poll_delay).min()
    }

    /// Returns `Ready` when any runner has written output or has exited.
    pub(super) fn poll(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let woken = self
            .0
            .values_mut()
            .map(|watch| watch.poll(context))
            .filter(Poll::is_ready)
            .count();
        if woken > 0 { Poll::Ready(()) } else { Poll::Pending }
    }
}

impl OrderWatch {
    fn open(folder: &Path) -> Self {
        let open = || {
            let pipe = open_end(&folder.join(AGENT_PIPE), OFlags::RDONLY).ok()?;
            // Linux signals no hangup for a writer that left before the pipe was opened. Briefly opening a writer here
            // makes it signal the hangup.
            drop(open_end(&folder.join(AGENT_PIPE), OFlags::WRONLY).ok()?);
            Receiver::from_owned_fd(pipe).ok()
        };
        open().map_or(Self::Polled(POLL_INTERVAL_MIN), Self::Pipe)
    }

    /// Returns the delay until the next check, and doubles the following delay if the order is polled.
    fn next_poll_delay(&mut self) -> Duration {
        match self {
            Self::Pipe(_) => WATCHED_POLL_INTERVAL,
            Self::Polled(time) => std::mem::replace(time, POLL_INTERVAL_MAX.min(*time * 2)),
        }
    }

    fn poll(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let Self::Pipe(pipe) = self else { return Poll::Pending };
        loop {
            match std::task::ready!(pipe.poll_read_ready(context)).and_then(|()| pipe.try_read(&mut [0; 512])) {
                Ok(1..) => return Poll::Ready(()),
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                // Fall back to polling, because the order may outlast its runner: a dead runner may leave processes to
                // kill, or the machine may be restarting.
                Ok(0) | Err(_) => {
                    *self = Self::Polled(POLL_INTERVAL_MIN);
                    return Poll::Ready(());
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::io::{Read as _, Write as _};
    use std::iter::{empty, once};

    use super::*;

    /// Waits until a runner wakes the agent. The timeout is so long that only a failing test reaches it.
    async fn wait_until_woken(watches: &mut OrderWatches) {
        tokio::time::timeout(Duration::from_secs(60), poll_fn(|context| watches.poll(context)))
            .await
            .unwrap();
    }

    #[tokio::test]
    async fn any_agent_is_woken_by_output_and_by_the_end() {
        let folder = tempfile::tempdir().unwrap();
        let running = || once(folder.path().to_owned());
        let mut runner = create_for_agent(folder.path()).unwrap();
        runner.write_all(b".").unwrap();

        let mut watches = OrderWatches::default();
        assert_eq!(watches.update(running()), Some(WATCHED_POLL_INTERVAL));
        wait_until_woken(&mut watches).await;
        assert!(poll_fn(|context| Poll::Ready(watches.poll(context))).await.is_pending());

        // A new agent takes over the same pipe.
        let mut watches = OrderWatches::default();
        assert_eq!(watches.update(running()), Some(WATCHED_POLL_INTERVAL));
        runner.write_all(b".").unwrap();
        wait_until_woken(&mut watches).await;

        drop(runner);
        wait_until_woken(&mut watches).await;
        assert_eq!(watches.update(running()), Some(POLL_INTERVAL_MIN));
        assert_eq!(watches.update(empty()), None);

        // The runner has ended before the pipe is opened.
        watches.update(running());
        wait_until_woken(&mut watches).await;
    }

    #[tokio::test]
    async fn an_order_without_a_pipe_is_polled() {
        let folder = tempfile::tempdir().unwrap();
        let mut watches = OrderWatches::default();
        let delays: Vec<_> = (0..9)
            .filter_map(|_| watches.update(once(folder.path().to_owned())))
            .collect();
        assert_eq!(delays, [1, 2, 4, 8, 16, 32, 64, 100, 100].map(Duration::from_millis));
    }

    #[test]
    fn a_runner_is_woken_only_while_it_listens() {
        let folder = tempfile::tempdir().unwrap();
        notify_runner(folder.path());
        let mut pipe = create_for_runner(folder.path()).unwrap();

        assert_eq!(pipe.read(&mut [0; 8]).unwrap_err().kind(), ErrorKind::WouldBlock);
        notify_runner(folder.path());
        assert_eq!(pipe.read(&mut [0; 8]).unwrap(), 1);
    }
}
