//! Two named pipes in the folder of an order, by which an agent and a runner wake each other.
//!
//! ```text
//! orders/57/wake-agent    the runner's standard output: a byte announces output, and end of file its exit
//! orders/57/wake-runner   a byte makes the runner look for `cancel`
//! ```
//!
//! Any later agent can open them, and unlike inotify they have no limit per user. They are only hints: without them, as
//! on some file systems and with a runner of an older release, both sides poll.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::task::{Context, Poll};
use std::time::Duration;

use rustix::fs::{CWD, Mode, OFlags, mkfifoat, open};
use tokio::net::unix::pipe::Receiver;

const AGENT: &str = "wake-agent";
const RUNNER: &str = "wake-runner";

/// Time between two looks at an order whose pipe is open.
const LOOK_WATCHED: Duration = Duration::from_secs(5);

/// The first and the longest time between two looks at an order without a pipe. It doubles each time.
const LOOK_FIRST: Duration = Duration::from_millis(1);
const LOOK_LONGEST: Duration = Duration::from_millis(100);

/// Creates the pipe that wakes the agent. Returns the runner's end.
pub(super) fn create_for_agent(folder: &Path) -> io::Result<File> {
    create(&folder.join(AGENT))
}

/// Creates the pipe that wakes the runner. Returns the runner's end.
pub(super) fn create_for_runner(folder: &Path) -> io::Result<File> {
    create(&folder.join(RUNNER))
}

/// Opened for both reading and writing, a pipe needs no other end (fifo(7)).
fn create(pipe: &Path) -> io::Result<File> {
    mkfifoat(CWD, pipe, Mode::RUSR | Mode::WUSR)?;
    open_end(pipe, OFlags::RDWR).map(File::from)
}

fn open_end(pipe: &Path, access: OFlags) -> io::Result<OwnedFd> {
    Ok(open(pipe, access | OFlags::NONBLOCK | OFlags::CLOEXEC, Mode::empty())?)
}

/// Wakes the agent of this runner. A full pipe has done so already.
pub(super) fn agent() {
    let _ = rustix::io::write(io::stdout(), b".");
}

/// Wakes the runner of an order, if it listens.
pub(super) fn runner(folder: &Path) {
    if let Ok(pipe) = open_end(&folder.join(RUNNER), OFlags::WRONLY) {
        let _ = rustix::io::write(pipe, b".");
    }
}

/// The agent's ends of the pipes, by the folders of the running orders.
#[derive(Debug, Default)]
pub(super) struct Watches(BTreeMap<PathBuf, Watch>);

#[derive(Debug)]
enum Watch {
    Pipe(Receiver),
    /// There is no pipe, or it has ended. The next look is due after this time.
    Look(Duration),
}

impl Watches {
    /// Watches exactly these folders. Returns the time until the next look, if there are any. Needs a runtime.
    pub(super) fn update(&mut self, folders: impl Iterator<Item = PathBuf>) -> Option<Duration> {
        let mut former = std::mem::take(&mut self.0);
        let watch = |folder: PathBuf| {
            let watch = former.remove(&folder).unwrap_or_else(|| Watch::open(&folder));
            (folder, watch)
        };
        self.0 = folders.map(watch).collect();
        self.0.values_mut().map(Watch::next_look).min()
    }

    /// Is ready when a runner has written output or has ended.
    pub(super) fn poll(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let woken = self.0.values_mut().map(|watch| watch.poll(context)).filter(Poll::is_ready).count();
        if woken > 0 { Poll::Ready(()) } else { Poll::Pending }
    }
}

impl Watch {
    fn open(folder: &Path) -> Self {
        let open = || {
            let pipe = open_end(&folder.join(AGENT), OFlags::RDONLY).ok()?;
            // Linux signals no hangup for a writer that left before the pipe was opened. After this one it does.
            drop(open_end(&folder.join(AGENT), OFlags::WRONLY).ok()?);
            Receiver::from_owned_fd(pipe).ok()
        };
        open().map_or(Self::Look(LOOK_FIRST), Self::Pipe)
    }

    fn next_look(&mut self) -> Duration {
        match self {
            Self::Pipe(_) => LOOK_WATCHED,
            Self::Look(time) => std::mem::replace(time, LOOK_LONGEST.min(*time * 2)),
        }
    }

    fn poll(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let Self::Pipe(pipe) = self else { return Poll::Pending };
        loop {
            match std::task::ready!(pipe.poll_read_ready(context)).and_then(|()| pipe.try_read(&mut [0; 512])) {
                Ok(1..) => return Poll::Ready(()),
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                // The order may go on: a dead runner leaves processes to kill, or a machine that restarts.
                Ok(0) | Err(_) => {
                    *self = Self::Look(LOOK_FIRST);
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

    /// Waits for a runner, with a limit that only a failure reaches.
    async fn woken(watches: &mut Watches) {
        tokio::time::timeout(Duration::from_secs(60), poll_fn(|context| watches.poll(context))).await.unwrap();
    }

    #[tokio::test]
    async fn any_agent_is_woken_by_output_and_by_the_end() {
        let folder = tempfile::tempdir().unwrap();
        let running = || once(folder.path().to_owned());
        let mut runner = create_for_agent(folder.path()).unwrap();
        runner.write_all(b".").unwrap();
        let mut watches = Watches::default();
        assert_eq!(watches.update(running()), Some(LOOK_WATCHED));
        woken(&mut watches).await;
        assert!(poll_fn(|context| Poll::Ready(watches.poll(context))).await.is_pending());

        let mut watches = Watches::default();
        assert_eq!(watches.update(running()), Some(LOOK_WATCHED));
        runner.write_all(b".").unwrap();
        woken(&mut watches).await;
        drop(runner);
        woken(&mut watches).await;
        assert_eq!(watches.update(running()), Some(LOOK_FIRST));
        assert_eq!(watches.update(empty()), None);

        // The runner has ended before the pipe is opened.
        watches.update(running());
        woken(&mut watches).await;
    }

    #[tokio::test]
    async fn an_order_without_a_pipe_is_polled() {
        let folder = tempfile::tempdir().unwrap();
        let mut watches = Watches::default();
        let looks: Vec<_> = (0..9).filter_map(|_| watches.update(once(folder.path().to_owned()))).collect();
        assert_eq!(looks, [1, 2, 4, 8, 16, 32, 64, 100, 100].map(Duration::from_millis));
    }

    #[test]
    fn a_runner_is_woken_only_while_it_listens() {
        let folder = tempfile::tempdir().unwrap();
        runner(folder.path());
        let mut pipe = create_for_runner(folder.path()).unwrap();
        assert_eq!(pipe.read(&mut [0; 8]).unwrap_err().kind(), ErrorKind::WouldBlock);
        runner(folder.path());
        assert_eq!(pipe.read(&mut [0; 8]).unwrap(), 1);
    }
}
