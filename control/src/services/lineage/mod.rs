//! Checks that a Redis primary has all the data of a replica, which a full resynchronisation would erase.
//!
//! Redis names each replication stream by an id, and a place in it by an offset. Its append-only file has neither, so
//! the agent keeps them in a [`Note`] within the storage, where they follow each copy and restore of the files.

#[cfg(test)]
mod tests;

use serde::{Deserialize, Serialize};

/// Format version of a [`Note`].
pub const FORMAT: u32 = 1;

/// The variable in which the steps after a survey get its result: the primary's [`Extent`].
pub const VARIABLE: &str = "HEARSAY_SURVEY";

/// Most streams and writes of an [`Extent`], which must fit into the result of a task.
const STREAMS_MAX: usize = 12;
pub const WRITES_MAX: usize = 4;

/// Length of the `PING` that a stream has every ten seconds. Each write is longer.
const PING: u64 = 14;

/// The beginning of a stream's id, and an offset.
pub type Position = (u32, u64);

/// The end of the append-only file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Log {
    /// It grows with each rewrite.
    pub generation: u64,
    pub length: u64,
}

/// The file `dump.rdb`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Snapshot {
    /// Seconds since 1970, as its content says.
    pub made_at: u64,
    pub length: u64,
    pub position: Option<Position>,
}

/// A storage.
#[derive(Debug, Clone, Default)]
pub struct Files {
    pub has_data: bool,
    pub log: Option<Log>,
    /// Number of bytes that the log has gained since its last rewrite, or 0 if that is unknown.
    pub appended: u64,
    /// Hashes of the log's last commands, the newest first.
    pub writes: Vec<u32>,
    pub snapshot: Option<Snapshot>,
    /// True if the snapshot is older than the log, and was put beside it later.
    pub is_snapshot_late: bool,
}

/// The response of a running server.
#[derive(Debug, Clone, Default)]
pub struct Live {
    pub is_master: bool,
    pub is_logging: bool,
    pub position: Option<Position>,
}

/// One look at a member.
#[derive(Debug, Clone, Default)]
pub struct Look {
    pub is_primary: bool,
    pub is_running: bool,
    pub files: Files,
    pub live: Option<Live>,
}

/// The writes that may have changed the files after a [`Note`] was saved.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Since {
    /// Writes of a stream that is not known yet.
    #[default]
    Unknown,
    /// Writes of the last stream.
    Streaming,
    /// Writes that the log lacks, because it was switched off.
    Unlogged,
    /// Nothing.
    Stopped,
}

/// The origin of a storage's data.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Note {
    pub format: u32,
    /// The streams that led to the data, the newest last.
    pub history: Vec<Position>,
    pub log: Option<Log>,
    pub snapshot: Option<Snapshot>,
    pub since: Since,
}

/// The replication offsets and last writes of a member's data.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Extent {
    pub has_data: bool,
    pub history: Vec<Position>,
    pub writes: Vec<u32>,
}

/// A member's high-water mark since an operation started it. It is kept outside the storage, so no restore changes it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mark {
    pub log: Option<Log>,
    pub is_promoted: bool,
}

impl Note {
    fn is_about(&self, look: &Look) -> bool {
        let is_still = self.since == Since::Stopped && !look.is_running;
        if is_still { look.files.log == self.log } else { look.files.log >= self.log }
    }

    /// Returns whether the primary has a snapshot that its log does not cover. Redis would ignore and overwrite it.
    #[must_use]
    pub fn has_foreign_snapshot(&self, look: &Look) -> bool {
        let is_ignored = look.is_primary && look.files.log.is_some() && self.is_about(look);
        let Some(found) = look.files.snapshot.filter(|found| is_ignored && Some(*found) != self.snapshot) else {
            return false;
        };
        self.snapshot.is_some_and(|known| found.made_at < known.made_at)
            || !look.is_running
                && (look.files.is_snapshot_late || matches!(self.since, Since::Stopped | Since::Unlogged))
    }

    /// Returns the note for the files as they are now.
    #[must_use]
    pub fn after(&self, look: &Look) -> Self {
        let Look { is_primary, files, live, .. } = look;
        let mut note = Self { format: FORMAT, log: files.log, ..self.clone() };
        if !self.is_about(look) {
            (note.history, note.since) = (Vec::new(), Since::Unknown);
            note.snapshot = files.snapshot.filter(|_| files.log.is_some());
        }
        if let (Some((_, offset)), Some(old), Some(new)) = (note.history.last_mut(), self.log, files.log)
            && (self.since == Since::Streaming || !is_primary)
        {
            let growth = if old.generation == new.generation { new.length - old.length } else { files.appended };
            *offset = offset.saturating_add(growth);
        }
        note.since = match live {
            Some(Live { is_logging: false, .. }) if *is_primary => Since::Unlogged,
            Some(Live { position: Some(_), .. }) => Since::Streaming,
            Some(_) => Since::Unknown,
            None => note.since,
        };
        if note.since == Since::Unlogged {
            return note;
        }
        let saved = files.snapshot.filter(|it| Some(*it) != note.snapshot && !self.has_foreign_snapshot(look));
        note.snapshot = saved.or(note.snapshot);
        // A replica's offset stays at its last write, since pings and published messages are no data.
        let is_idle = !is_primary && self.log == files.log;
        let live = live.as_ref().and_then(|live| live.position);
        for (position, is_exact) in [(saved.and_then(|it| it.position), false), (live, true)] {
            match (position, note.history.last_mut()) {
                (Some((id, _)), Some(last)) if last.0 == id && is_idle => {}
                (Some((id, at)), Some(last)) if last.0 == id => last.1 = if is_exact { at } else { at.max(last.1) },
                (position, _) => note.history.extend(position),
            }
        }
        note.history.drain(..note.history.len().saturating_sub(STREAMS_MAX));
        note
    }

    /// Returns how far the files go now.
    #[must_use]
    pub fn extent(&self, look: &Look, mark: &Mark) -> Extent {
        let is_rewound = mark.is_rewound(look);
        // The next start has only the files, whatever the process still holds.
        let Self { mut history, since, .. } =
            self.after(&Look { live: look.live.clone().filter(|_| !is_rewound), ..look.clone() });
        let is_source = look.is_primary && look.is_running && look.live.as_ref().is_none_or(|live| live.is_master);
        if let Some(last) = history.last_mut().filter(|_| is_source && since == Since::Streaming && !is_rewound) {
            last.1 = u64::MAX;
        }
        // Equal writes prove less than offsets, so they count only where those may be inexact.
        let is_certain = is_rewound || mark.after(look).is_promoted || look.is_primary && since == Since::Stopped;
        let writes = if is_certain { Vec::new() } else { look.files.writes.clone() };
        Extent { has_data: look.files.has_data, history, writes }
    }
}

impl Extent {
    /// Returns whether a replica loses nothing when it copies this primary. In doubt it does.
    #[must_use]
    pub fn covers(&self, replica: &Self) -> bool {
        let has_reached = |(stream, offset): &Position| {
            self.history.iter().any(|(id, reached)| id == stream && reached.saturating_add(PING) >= *offset)
        };
        // After a crash an offset is an estimate. A command that is repeated, as for a counter, marks no place.
        let marks_end = |it: &Self| it.writes.split_first().is_some_and(|(last, earlier)| !earlier.contains(last));
        let ends_alike = self.writes.iter().zip(&replica.writes).all(|(own, other)| own == other);
        !replica.has_data
            || replica.history.last().is_some_and(has_reached)
            || ends_alike && marks_end(self) && marks_end(replica)
    }
}

impl Mark {
    /// Returns whether the primary's files are behind what it has written.
    #[must_use]
    pub fn is_rewound(&self, look: &Look) -> bool {
        look.is_primary && (look.files.log < self.log || look.files.log.is_none() && look.live.is_some())
    }

    #[must_use]
    pub fn after(&self, look: &Look) -> Self {
        let is_promoted = !look.is_primary && look.live.as_ref().map_or(self.is_promoted, |live| live.is_master);
        Self { log: self.log.max(look.files.log).filter(|_| look.is_primary), is_promoted }
    }
}
