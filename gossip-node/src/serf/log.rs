//! Keeps the last lines of the program's log in memory, so that clients of Serf's RPC can follow it with `serf
//! monitor`.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::watch;

/// The maximum number of lines that are kept.
const LINES_MAX: usize = 128;
/// The maximum length of a line, in bytes. A longer line is truncated.
const LINE_BYTES_MAX: usize = 2048;

const LEVELS: [&str; 5] = ["TRACE", "DEBUG", "INFO", "WARN", "ERROR"];

/// The last lines of a log. All clones refer to the same log.
#[derive(Debug, Clone, Default)]
pub struct Log(Arc<Mutex<LogBuffer>>);

#[derive(Debug, Default)]
struct LogBuffer {
    kept: VecDeque<String>,
    /// The number of lines that have ever been appended. Monitors wait for it to change.
    appended_count: watch::Sender<u64>,
}

impl Log {
    /// Appends a line. Its level is the first of the words TRACE, DEBUG, INFO, WARN and ERROR in it.
    pub fn push(&self, line: &str) {
        let mut lines = self.lock();
        if lines.kept.len() == LINES_MAX {
            lines.kept.pop_front();
        }
        lines
            .kept
            .push_back(line[..line.floor_char_boundary(LINE_BYTES_MAX)].trim_end().to_owned());
        lines.appended_count.send_modify(|count| *count += 1);
    }

    /// Returns a reader of the lines at or above `level`, which begins with the lines that are kept.
    pub(super) fn monitor(&self, level: &str) -> LogMonitor {
        let level = level.to_ascii_uppercase();
        let lines = self.lock();
        let next = *lines.appended_count.borrow() - lines.kept.len() as u64;
        // A prefix is enough, because Serf's name for the level ERROR is ERR.
        let least = LEVELS.iter().position(|name| name.starts_with(&level)).unwrap_or(0);
        LogMonitor {
            log: self.clone(),
            appended_count: lines.appended_count.subscribe(),
            next_line: next,
            level_min: least,
        }
    }

    fn lock(&self) -> MutexGuard<'_, LogBuffer> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// One client's reader of the log.
pub(super) struct LogMonitor {
    log: Log,
    appended_count: watch::Receiver<u64>,
    /// The number of the next line to read, counted from the start of the log.
    next_line: u64,
    /// The lowest wanted level, as an index into `LEVELS`.
    level_min: usize,
}

impl LogMonitor {
    /// Waits for new lines, and returns the lines of the wanted levels. If lines were dropped unread, a notice comes
    /// first. Nothing is lost if the wait is cancelled.
    pub(super) async fn next_lines(&mut self) -> Vec<String> {
        let _ = self
            .appended_count
            .wait_for(|count| *count > self.next_line)
            .await
            .map(drop);

        let lines = self.log.lock();
        let count = *lines.appended_count.borrow();
        let unread = (count - self.next_line) as usize;
        self.next_line = count;
        let missed = unread.saturating_sub(lines.kept.len());

        let level = |line: &str| {
            line.split(' ')
                .find_map(|word| LEVELS.iter().position(|name| *name == word))
        };
        let wanted = lines.kept.iter().skip(lines.kept.len().saturating_sub(unread));
        let wanted = wanted
            .filter(|line| level(line).is_none_or(|level| level >= self.level_min))
            .cloned();
        let notice = (missed > 0).then(|| format!("{missed} lines of the log are missing here"));
        notice.into_iter().chain(wanted).collect()
    }
}
