//! Implements the log of `hearsay agent` and `hearsay server`. A dedicated thread writes its lines to standard error.
//!
//! Standard error may be a pipe that nobody reads, a file on a full disk, or closed. None of these blocks the process:
//! lines that do not fit into the thread's queue are dropped and counted.

use std::io::{self, Write};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use gossip_node::serf;
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{Registry, reload};

use crate::error::Error;

/// The maximum number of lines in the queue of the writing thread.
const QUEUED_LINES_MAX: usize = 1024;

/// The longest time that `Log::flush` waits for the queued lines to be written.
const FLUSH_TIMEOUT: Duration = Duration::from_millis(500);

/// The log of this process.
#[derive(Debug)]
pub(crate) struct Log {
    filter: reload::Handle<Targets, Registry>,
    writer: QueueWriter,
}

/// A writer that queues lines for the writing thread.
#[derive(Debug, Clone)]
struct QueueWriter {
    queue: SyncSender<WriterMessage>,
    /// The number of lines that were dropped because the queue was full, and that have not been reported yet.
    dropped: Arc<AtomicU64>,
    /// A copy of the latest lines for `serf monitor`. It is set only once Serf's RPC is served.
    recent: Arc<OnceLock<serf::Log>>,
}

/// A message to the writing thread.
#[derive(Debug)]
enum WriterMessage {
    Write(Vec<u8>),
    /// Asks the thread to reply once all earlier lines are written.
    Flush(SyncSender<()>),
}

impl Log {
    /// Starts the writing thread, and installs the log as the global subscriber of `tracing`.
    pub(crate) fn start(filter: Targets) -> Result<Self, Error> {
        let (sender, receiver) = sync_channel(QUEUED_LINES_MAX);
        let lines = QueueWriter {
            queue: sender,
            dropped: Arc::default(),
            recent: Arc::default(),
        };
        let dropped = Arc::clone(&lines.dropped);
        std::thread::Builder::new()
            .name("log".to_owned())
            .spawn(move || write_queued_lines(&receiver, &dropped))
            .map_err(Error::failed)?;

        let (filter, handle) = reload::Layer::new(filter);
        let writer = lines.clone();
        let format = tracing_subscriber::fmt::layer()
            .with_ansi(false)
            .with_target(false)
            .log_internal_errors(false)
            .with_writer(move || writer.clone());
        tracing_subscriber::registry().with(filter).with(format).init();

        Ok(Self { filter: handle, writer: lines })
    }

    /// Returns the buffer of the latest lines. Lines are kept only from the first call on.
    pub(crate) fn recent(&self) -> serf::Log {
        self.writer.recent.get_or_init(serf::Log::default).clone()
    }

    /// Replaces the filter that selects what is logged.
    pub(crate) fn set_filter(&self, filter: Targets) -> Result<(), Error> {
        self.filter.reload(filter).map_err(Error::failed)
    }

    /// Waits briefly until the queued lines are written. It returns at once if the queue is full.
    pub(crate) fn flush(&self) {
        let (done, flushed) = sync_channel(1);
        if self.writer.queue.try_send(WriterMessage::Flush(done)).is_ok() {
            let _ = flushed.recv_timeout(FLUSH_TIMEOUT);
        }
    }
}

/// Parses a level (error, warn, info, debug, trace) or a filter such as `gossip_node=debug`.
pub(crate) fn parse_filter(filter: &str) -> Result<Targets, Error> {
    let level = filter.parse::<LevelFilter>();
    let filter = match level {
        Ok(level) => Ok(Targets::new().with_default(level)),
        Err(_) if filter.contains('=') => filter.parse::<Targets>().map_err(|error| error.to_string()),
        Err(_) => Err(format!("{filter:?} is no level")),
    };
    filter.map_err(|reason| {
        Error::Usage(format!(
            "log: {reason}: take error, warn, info, debug, trace, or a filter as gossip_node=debug"
        ))
    })
}

/// Writes the queued lines to standard error until all senders are gone. Errors are ignored, because there is no other
/// place to report them.
fn write_queued_lines(queue: &Receiver<WriterMessage>, dropped: &AtomicU64) {
    for message in queue {
        match message {
            WriterMessage::Write(line) => {
                let _ = io::stderr().write_all(&line);
                let count = dropped.swap(0, Ordering::Relaxed);
                if count > 0 {
                    let _ = io::stderr().write_all(format!("{count} lines of the log were lost here\n").as_bytes());
                }
            }
            WriterMessage::Flush(done) => drop(done.send(())),
        }
    }
}

/// Treats each call of `write` as one whole line, which is how the formatter calls it.
impl Write for QueueWriter {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        if let Some(recent) = self.recent.get() {
            recent.push(&String::from_utf8_lossy(line));
        }
        if self.queue.try_send(WriterMessage::Write(line.to_vec())).is_err() {
            self.dropped.fetch_add(1, Ordering::Relaxed);
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
