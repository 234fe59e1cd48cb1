//! Checks that a Redis primary has all the data of a replica, because a full resynchronisation would erase whatever the
//! primary lacks. The agent on each member's host reads the files and queries Redis, and this module only judges the
//! results. In this file, "the server" is the member's Redis process.
//!
//! Redis names each replication stream by an id, and a place in a stream by an offset. Its append-only file, called the
//! *log* here, records neither. So the agent keeps both in a [`Note`] inside the member's storage, where they follow
//! each copy and restore of the files.

#[cfg(test)]
mod tests;

use serde::{Deserialize, Serialize};

/// Format version of a [`Note`].
pub const FORMAT: u32 = 1;

/// The environment variable in which the later steps of an operation on the service get the result of a survey. A
/// survey is the step in which the primary reports its [`Extent`].
pub const VARIABLE: &str = "HEARSAY_SURVEY";

/// The largest number of streams in an [`Extent`], which must fit into the result of a task.
const STREAMS_MAX: usize = 12;

/// The largest number of write hashes in an `Extent`, which is limited for the same reason.
pub const WRITES_MAX: usize = 4;

/// The length in bytes of the `PING` that Redis adds to a stream every ten seconds. Every write is longer, so a
/// gap of this size between two offsets holds no data.
const PING_BYTES: u64 = 14;

/// A place in a replication stream: the first 8 hexadecimal digits of the stream's id, and an offset.
pub type Position = (u32, u64);

/// The place at which the append-only file ends. A later state of the file compares as greater.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Log {
    /// A number that grows with each rewrite of the file.
    pub generation: u64,
    /// The length in bytes of the file's newest part.
    pub length: u64,
}

/// A summary of Redis's snapshot, the file `dump.rdb`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Snapshot {
    /// The creation time in the file's header, in seconds since 1970.
    pub made_at: u64,
    /// The length of the file, in bytes.
    pub length: u64,
    /// The replication position in the file's header, if it has one.
    pub position: Option<Position>,
}

/// A summary of Redis's files in a member's storage.
#[derive(Debug, Clone, Default)]
pub struct Files {
    /// True if the log or the snapshot contains any data.
    pub has_data: bool,
    /// The end of the append-only file, if there is one.
    pub log: Option<Log>,
    /// Number of bytes that the log has gained since its last rewrite, or 0 if that is unknown.
    pub appended: u64,
    /// Hashes of the log's last commands, the newest first.
    pub writes: Vec<u32>,
    /// The snapshot, if there is one.
    pub snapshot: Option<Snapshot>,
    /// True if the snapshot is older than the log, and was put beside it later.
    pub is_snapshot_late: bool,
}

/// The replication state that a running Redis server reports in its response to `INFO`.
#[derive(Debug, Clone, Default)]
pub struct Live {
    /// True if Redis itself acts as a master, whichever role the member has in the service.
    pub is_master: bool,
    /// True if the append-only file is switched on.
    pub is_logging: bool,
    /// The position that the server has reached in its replication stream.
    pub position: Option<Position>,
    /// The end of the server's previous stream, if a promotion has begun a new one that is still empty.
    pub former: Option<Position>,
}

/// One observation of a member: its files, and the state of its server.
#[derive(Debug, Clone, Default)]
pub struct Look {
    /// True if the member's role in the service is that of the primary.
    pub is_primary: bool,
    /// True if the member's process is running.
    pub is_running: bool,
    /// The files in its storage.
    pub files: Files,
    /// The server's response, or `None` if it is not running or gave no usable response.
    pub live: Option<Live>,
}

/// The writes that may have changed the files after a [`Note`] was saved.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Since {
    /// There may have been writes from a stream that is not known yet.
    #[default]
    Unknown,
    /// There may have been writes from the last stream in the note's history.
    Streaming,
    /// There may have been writes that the log lacks, because it was switched off.
    Unlogged,
    /// There have been no writes, because the note was saved after the server had stopped.
    Stopped,
}

/// The replication history of the data in a storage, which the agent saves as a file beside that data.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Note {
    /// The format version, at most [`FORMAT`].
    pub format: u32,
    /// The streams that led to the data, each with the offset that the data has reached in it. The newest stream is
    /// last.
    pub history: Vec<Position>,
    /// The end of the log when the note was saved.
    pub log: Option<Log>,
    /// The latest snapshot that is known to belong to this data.
    pub snapshot: Option<Snapshot>,
    /// The activity that may have changed the data after the note was saved.
    pub since: Since,
}

/// The replication offsets and the last writes of a member's data. Comparing the extents of two members shows which of
/// them has newer data.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Extent {
    /// True if the member has any data.
    pub has_data: bool,
    /// The offset that the data has reached in each stream, with the newest stream last.
    pub history: Vec<Position>,
    /// Hashes of the log's last commands, the newest first. Empty if only the offsets may be compared.
    pub writes: Vec<u32>,
}

/// A member's high-water mark since an operation started it. It is kept outside the storage, so no restore changes it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mark {
    /// The furthest that a primary's log has reached. It is `None` for a replica.
    pub log: Option<Log>,
    /// True if the member is a replica whose Redis was last seen acting as a master, as after a promotion by hand.
    pub is_promoted: bool,
}

impl Note {
    /// Returns whether the note still describes the observed files. The log may have grown since the note was saved,
    /// unless the server has stayed stopped.
    fn describes(&self, look: &Look) -> bool {
        let has_stayed_stopped = self.since == Since::Stopped && !look.is_running;
        if has_stayed_stopped {
            look.files.log == self.log
        } else {
            look.files.log >= self.log
        }
    }

    /// Returns whether the primary has a snapshot that its log does not cover. Redis would ignore and overwrite it.
    #[must_use]
    pub fn has_foreign_snapshot(&self, look: &Look) -> bool {
        let is_ignored = look.is_primary && look.files.log.is_some() && self.describes(look);
        let Some(found) = look.files.snapshot else { return false };
        if !is_ignored || Some(found) == self.snapshot {
            return false;
        }

        let is_older = self.snapshot.is_some_and(|known| found.made_at < known.made_at);
        let is_outside_log = look.files.is_snapshot_late || matches!(self.since, Since::Stopped | Since::Unlogged);
        is_older || (!look.is_running && is_outside_log)
    }

    /// Returns the note, updated to describe the files as `look` found them.
    #[must_use]
    pub fn after(&self, look: &Look) -> Self {
        let Look { is_primary, files, live, .. } = look;
        let mut note = Self { format: FORMAT, log: files.log, ..self.clone() };

        // The files have been replaced or restored, so the recorded history does not apply to them.
        if !self.describes(look) {
            note.history = Vec::new();
            note.since = Since::Unknown;
            note.snapshot = files.snapshot.filter(|_| files.log.is_some());
        }

        // Estimate the new offset from the growth of the log. A running server's exact offset replaces the estimate
        // below.
        if let (Some((_, offset)), Some(old), Some(new)) = (note.history.last_mut(), self.log, files.log)
            && (self.since == Since::Streaming || !is_primary)
        {
            let growth = if old.generation == new.generation {
                new.length - old.length
            } else {
                files.appended
            };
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

        let new_snapshot = files
            .snapshot
            .filter(|snapshot| Some(*snapshot) != note.snapshot && !self.has_foreign_snapshot(look));
        note.snapshot = new_snapshot.or(note.snapshot);

        // The offset of a replica with an unchanged log stays at its last write, because pings and published messages
        // advance the stream without changing the data.
        let is_idle = !is_primary && self.log == files.log;
        let [earlier, latest] = note.live_positions(look);
        for (position, is_exact) in [
            (new_snapshot.and_then(|snapshot| snapshot.position), false),
            (earlier, true),
            (latest, true),
        ] {
            match (position, note.history.last_mut()) {
                (Some((id, _)), Some(last)) if last.0 == id && is_idle => {}
                (Some((id, at)), Some(last)) if last.0 == id => last.1 = if is_exact { at } else { at.max(last.1) },
                (position, _) => note.history.extend(position),
            }
        }

        note.history.drain(..note.history.len().saturating_sub(STREAMS_MAX));
        note
    }

    /// Returns the positions that a running server adds to the history, in their order.
    fn live_positions(&self, look: &Look) -> [Option<Position>; 2] {
        let Some(Live { position: Some(current), former, .. }) = look.live else {
            return [None, None];
        };

        // A replica that was promoted by hand has nothing to lose until its first write.
        if !look.is_primary {
            return [None, former.or(Some(current))];
        }

        // A primary needs both streams, because a replica that copies it anew learns only of the new one.
        let has_switched = self.history.last().is_some_and(|last| last.0 == current.0);
        [former.filter(|_| !has_switched), Some(current)]
    }

    /// Returns how far the data in the member's files goes now.
    #[must_use]
    pub fn extent(&self, look: &Look, mark: &Mark) -> Extent {
        let is_rewound = mark.is_rewound(look);
        // If the files are rewound, the running server is ignored, because the next start will have only the files.
        let Self { mut history, since, .. } = self.after(&Look {
            live: look.live.clone().filter(|_| !is_rewound),
            ..look.clone()
        });

        // A running primary is the source of its stream, so no replica can be ahead of it in that stream.
        let is_source = look.is_primary && look.is_running && look.live.as_ref().is_none_or(|live| live.is_master);
        if is_source
            && since == Since::Streaming
            && !is_rewound
            && let Some((_, offset)) = history.last_mut()
        {
            *offset = u64::MAX;
        }

        // Equal last writes are weaker evidence than offsets, so they are reported only if the offsets may be inexact.
        let is_certain = is_rewound || mark.after(look).is_promoted || (look.is_primary && since == Since::Stopped);
        let writes = if is_certain {
            Vec::new()
        } else {
            look.files.writes.clone()
        };
        Extent { has_data: look.files.has_data, history, writes }
    }
}

impl Extent {
    /// Returns whether `replica` loses no data when it copies the primary that `self` describes. In doubt, it returns
    /// false.
    #[must_use]
    pub fn covers(&self, replica: &Self) -> bool {
        let has_reached = |(stream, offset): &Position| {
            self.history
                .iter()
                .any(|(id, reached)| id == stream && reached.saturating_add(PING_BYTES) >= *offset)
        };

        // After a crash an offset is only an estimate, so it is also enough that both logs end with the same commands.
        // The last command must differ from those before it, because a repeated command, such as the increment of a
        // counter, does not identify a place in the log.
        let has_distinct_end = |extent: &Self| {
            extent
                .writes
                .split_first()
                .is_some_and(|(last, earlier)| !earlier.contains(last))
        };
        let ends_alike = self.writes.iter().zip(&replica.writes).all(|(own, other)| own == other);

        !replica.has_data
            || replica.history.last().is_some_and(has_reached)
            || (ends_alike && has_distinct_end(self) && has_distinct_end(replica))
    }
}

impl Mark {
    /// Returns whether the member is a primary whose files are older than what it has written: its log is behind the
    /// mark, or is missing while its server responds.
    #[must_use]
    pub fn is_rewound(&self, look: &Look) -> bool {
        look.is_primary && (look.files.log < self.log || (look.files.log.is_none() && look.live.is_some()))
    }

    /// Returns the mark, updated with a new observation of the member.
    #[must_use]
    pub fn after(&self, look: &Look) -> Self {
        let is_promoted = !look.is_primary && look.live.as_ref().map_or(self.is_promoted, |live| live.is_master);
        Self {
            log: self.log.max(look.files.log).filter(|_| look.is_primary),
            is_promoted,
        }
    }
}
