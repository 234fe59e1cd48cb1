//! The history: a bounded log of everything that happened at an agent, such as events, queries and changes of
//! membership. Its numbered entries are called lines.
//!
//! Each reader has its own cursor into the log. The driver therefore never waits when it appends a line, and a slow
//! reader costs no memory. A reader that falls too far behind gets a gap in place of the lines that it missed.
//!
//! A listed request only takes a number here. Readers find it in the inbox, for as long as it is open.

use std::collections::{BTreeMap, VecDeque};
use std::fmt::{self, Write as _};
use std::net::SocketAddr;
use std::ops::Range;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures_core::Stream;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use crate::handle::Handle;
use crate::pending::Pending;
use crate::requests::{Access, Inbox, RequestFilter};
use crate::roster::MemberRecord;
use crate::wall::WallClock;
use crate::{Origin, Stamp, Tags};

/// The maximum number of lines that are kept.
const LINES_MAX: usize = 4096;
/// The maximum memory that the kept lines take, in bytes.
const BYTES_MAX: usize = 4 << 20;

/// The first line's number is the start time in milliseconds multiplied by this factor. A restarted agent therefore
/// reuses numbers only if its previous run averaged more than this many lines per millisecond.
const NUMBERS_PER_MILLISECOND: u64 = 1000;

/// An entry in the agent's history of events, queries, messages and changes of membership.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Event {
    /// The entry's number. Numbers rise, also across a restart of the agent.
    pub id: u64,
    /// The time at which the entry was appended, in milliseconds since 1970.
    pub at: u64,
    /// The name of the member that the entry comes from or is about, or the member's address if it has no name. If
    /// datagrams are lost, the first event of a new member can overtake its name, and then has the address too.
    pub who: String,
    /// The address and the generation of that member. It is `None` for a gap of entries that this reader missed.
    #[serde(default)]
    pub sender: Option<Origin>,
    /// The Lamport time of an event or query. Other kinds of entry have the default stamp.
    #[serde(default)]
    pub stamp: Stamp,
    /// Kind and contents.
    pub what: EventKind,
}

impl Event {
    /// Returns an entry that no member has sent.
    pub(crate) fn without_sender(id: u64, at: u64, what: EventKind) -> Self {
        Self {
            id,
            at,
            who: String::new(),
            sender: None,
            stamp: Stamp::default(),
            what,
        }
    }
}

/// Kind and contents of an entry.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum EventKind {
    /// Another member has changed, or this agent's own tags have.
    Member {
        /// The change.
        change: Change,
        /// Address of the member.
        address: SocketAddr,
        /// The member's tags, as far as they are known.
        tags: Tags,
    },
    /// A member started an event. All members receive it.
    Event {
        /// The event's name.
        name: String,
        /// Bytes for the application.
        payload: Bytes,
    },
    /// A member sent a query. To answer it, pass the number of this entry to [`Agent::answer`](crate::Agent::answer).
    Query {
        /// The query's name.
        name: String,
        /// Bytes for the application.
        payload: Bytes,
        /// The deadline for an answer, in milliseconds since 1970.
        ends_at: u64,
    },
    /// A member sent a message to this one.
    Message {
        /// Bytes for the application.
        payload: Bytes,
    },
    /// Entries are missing here, because the reader was too slow or came too late. If [`Event::who`] is not empty,
    /// the agent itself missed events of that member.
    Gap {
        /// The number of missing entries or events, or `None` if the agent was restarted in the meantime.
        missed: Option<u64>,
    },
}

/// Change of a member. A suspect counts as alive.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Change {
    /// The member is new, or has returned.
    Alive,
    /// The member was declared dead.
    Dead,
    /// The member left gracefully, or was dead and has been removed.
    Left,
    /// The member was dead or had left, and is no longer listed.
    Forgotten,
    /// The member's process was restarted so quickly that nobody noticed its absence.
    Restarted,
    /// The member's tags or name have changed.
    Tags,
}

impl EventKind {
    /// Returns the kind in words, such as `event` or `member.dead`.
    #[must_use]
    pub const fn kind(&self) -> &'static str {
        match self {
            Self::Member { change, .. } => match change {
                Change::Alive => "member.alive",
                Change::Dead => "member.dead",
                Change::Left => "member.left",
                Change::Forgotten => "member.forgotten",
                Change::Restarted => "member.restarted",
                Change::Tags => "member.tags",
            },
            Self::Event { .. } => "event",
            Self::Query { .. } => "query",
            Self::Message { .. } => "message",
            Self::Gap { .. } => "gap",
        }
    }

    /// Returns the approximate heap memory of the contents, in bytes.
    fn heap_size(&self) -> usize {
        match self {
            Self::Member { tags, .. } => tags.iter().map(|(key, value)| 64 + key.len() + value.len()).sum(),
            Self::Event { name, payload } | Self::Query { name, payload, .. } => name.len() + payload.len(),
            Self::Message { payload } => payload.len(),
            Self::Gap { .. } => 0,
        }
    }
}

/// Formats the entry for people: time of day (UTC), member, kind and contents. Control characters are escaped.
impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = self.at / 1000;
        write!(
            f,
            "{:02}:{:02}:{:02}  ",
            seconds / 3600 % 24,
            seconds / 60 % 60,
            seconds % 60
        )?;
        write_escaped(f, &self.who)?;
        write!(f, "  {}", self.what.kind())?;

        match &self.what {
            EventKind::Member { address, .. } => write!(f, "  {address}"),
            EventKind::Event { name, payload } | EventKind::Query { name, payload, .. } => {
                f.write_str("  ")?;
                write_escaped(f, name)?;
                if !payload.is_empty() {
                    f.write_str(" ")?;
                }
                write_escaped(f, &String::from_utf8_lossy(payload))
            }
            EventKind::Message { payload } => {
                f.write_str("  ")?;
                write_escaped(f, &String::from_utf8_lossy(payload))
            }
            EventKind::Gap { missed: Some(missed) } if !self.who.is_empty() => {
                write!(f, "  {missed} of its events were missed")
            }
            EventKind::Gap { missed: Some(missed) } => write!(f, "  {missed} lines are missing"),
            EventKind::Gap { missed: None } => f.write_str("  the agent was restarted"),
        }
    }
}

/// Writes `text` with its control characters escaped.
fn write_escaped(f: &mut fmt::Formatter<'_>, text: &str) -> fmt::Result {
    text.chars().try_for_each(|c| {
        if c.is_control() {
            write!(f, "{}", c.escape_default())
        } else {
            f.write_char(c)
        }
    })
}

/// The writing end of the history, which the driver owns. When it is dropped, readers end after the last line.
#[derive(Debug)]
pub(crate) struct History {
    lines: Arc<Mutex<HistoryLog>>,
    /// Wakes the readers after each new line.
    appended: watch::Sender<()>,
}

/// The log itself, which the writer and all readers share.
#[derive(Debug)]
struct HistoryLog {
    kept: VecDeque<Arc<Event>>,
    /// The member list that results from all lines so far.
    members: BTreeMap<SocketAddr, MemberRecord>,
    /// A number that rises with each line about a member, and with each change of `lacks_members`.
    members_version: u64,
    /// True while the agent expects a cluster whose members it does not know yet.
    lacks_members: bool,
    /// True once a reader has asked for the owners of keys.
    is_watched_for_owners: bool,
    /// For each member, the number of the line that reported its present process as alive.
    arrivals: BTreeMap<SocketAddr, u64>,
    wall: WallClock,
    /// The approximate memory of the lines in `kept`.
    bytes: usize,
    /// The number after the last line that was dropped.
    oldest_id: u64,
    /// The number of the first line since the agent's start.
    first_id: u64,
    /// Number of the next line.
    next_id: u64,
}

impl History {
    pub(crate) fn new(wall: WallClock) -> Self {
        let first = wall.now_ms() * NUMBERS_PER_MILLISECOND;
        let lines = HistoryLog {
            kept: VecDeque::new(),
            members: BTreeMap::new(),
            members_version: 0,
            lacks_members: false,
            is_watched_for_owners: false,
            arrivals: BTreeMap::new(),
            wall,
            bytes: 0,
            oldest_id: first,
            first_id: first,
            next_id: first,
        };
        Self {
            lines: Arc::new(Mutex::new(lines)),
            appended: watch::Sender::new(()),
        }
    }

    /// Appends a line and returns its number. The oldest lines are dropped if the history is full.
    pub(crate) fn push(&self, who: String, sender: Origin, stamp: Stamp, what: EventKind) -> u64 {
        self.append(lock(&self.lines), who, sender, stamp, what)
    }

    pub(crate) fn next_id(&self) -> u64 {
        lock(&self.lines).next_id
    }

    /// Leaves the next number to a request that is in the inbox, and wakes the readers.
    pub(crate) fn skip_id(&self) {
        lock(&self.lines).next_id += 1;
        self.appended.send_replace(());
    }

    /// Appends a line about a member. Readers see it and the member's new record at the same time.
    pub(crate) fn push_member(&self, address: SocketAddr, change: Change, record: MemberRecord) {
        let member = record.member(address);
        let origin = Origin { address, generation: record.life };

        let mut lines = lock(&self.lines);
        let _ = match change {
            Change::Forgotten => lines.members.remove(&address),
            _ => lines.members.insert(address, record),
        };
        lines.members_version += 1;

        let line = lines.next_id;
        let _ = match change {
            Change::Alive | Change::Restarted => lines.arrivals.insert(address, line),
            Change::Forgotten => lines.arrivals.remove(&address),
            Change::Dead | Change::Left | Change::Tags => None,
        };

        let what = EventKind::Member { change, address, tags: member.tags };
        self.append(lines, member.name, origin, Stamp::default(), what);
    }

    /// Records whether the agent expects a cluster whose members it does not know yet. A change wakes the readers.
    pub(crate) fn set_lacks_members(&self, lacks_members: bool) {
        let mut lines = lock(&self.lines);
        if lines.lacks_members != lacks_members {
            lines.lacks_members = lacks_members;
            lines.members_version += 1;
            drop(lines);
            self.appended.send_replace(());
        }
    }

    pub(crate) fn is_watched_for_owners(&self) -> bool {
        lock(&self.lines).is_watched_for_owners
    }

    /// Runs `function` on the members' records, without appending a line.
    pub(crate) fn with_members<R>(&self, function: impl FnOnce(&mut BTreeMap<SocketAddr, MemberRecord>) -> R) -> R {
        function(&mut lock(&self.lines).members)
    }

    fn append(
        &self,
        mut lines: MutexGuard<'_, HistoryLog>,
        who: String,
        sender: Origin,
        stamp: Stamp,
        what: EventKind,
    ) -> u64 {
        let id = lines.next_id;
        let event = Event {
            id,
            at: lines.wall.now_ms(),
            who,
            sender: Some(sender),
            stamp,
            what,
        };
        lines.next_id += 1;
        lines.bytes += memory_size(&event);
        lines.kept.push_back(Arc::new(event));

        while lines.kept.len() > LINES_MAX || lines.bytes > BYTES_MAX {
            let Some(oldest) = lines.kept.pop_front() else {
                break;
            };
            lines.bytes -= memory_size(&oldest);
            lines.oldest_id = oldest.id + 1;
        }

        drop(lines);
        self.appended.send_replace(());
        id
    }

    pub(crate) fn reader(&self) -> HistoryReader {
        HistoryReader {
            lines: Arc::clone(&self.lines),
            appended: self.appended.subscribe(),
        }
    }
}

/// Read access to the history. It has no cursor of its own; `Events` adds one.
#[derive(Debug, Clone)]
pub(crate) struct HistoryReader {
    lines: Arc<Mutex<HistoryLog>>,
    appended: watch::Receiver<()>,
}

impl HistoryReader {
    /// Returns the initial cursor for a reader that begins after line `after`. With `None` the reader sees only future
    /// lines, and with `Some(0)` it begins at the oldest line that is kept.
    pub(crate) fn initial_cursor(&self, after: Option<u64>) -> u64 {
        let lines = lock(&self.lines);
        match after {
            None => lines.next_id,
            Some(0) => lines.oldest_id,
            Some(after) => after.saturating_add(1),
        }
    }

    /// Returns the member list, and the number of the first line that the list does not reflect yet.
    pub(crate) fn members(&self) -> (BTreeMap<SocketAddr, MemberRecord>, u64) {
        let lines = lock(&self.lines);
        (lines.members.clone(), lines.next_id)
    }

    /// Returns a number that rises with each line about a member.
    pub(crate) fn members_version(&self) -> u64 {
        lock(&self.lines).members_version
    }

    /// Tells the driver that somebody asks for the owners of keys.
    pub(crate) fn on_owner_watch(&self) {
        lock(&self.lines).is_watched_for_owners = true;
    }

    /// Returns true while the agent expects a cluster whose members it does not know yet.
    pub(crate) fn lacks_members(&self) -> bool {
        lock(&self.lines).lacks_members
    }

    /// Returns the members, each with the number of the line that reported its present process. This agent has none.
    pub(crate) fn members_with_arrivals(&self) -> Vec<(SocketAddr, MemberRecord, Option<u64>)> {
        let lines = lock(&self.lines);
        let row = |(address, record): (&SocketAddr, &MemberRecord)| {
            (*address, record.clone(), lines.arrivals.get(address).copied())
        };
        lines.members.iter().map(row).collect()
    }

    /// Returns the first entry from `cursor` on, or a gap if lines there were dropped, and advances the cursor.
    /// `read_request` looks for a request among the numbers that have no line.
    fn read(&self, cursor: &mut u64, read_request: impl FnOnce(&mut Range<u64>) -> Option<Event>) -> Option<Event> {
        let lines = lock(&self.lines);
        let oldest = lines.oldest_id;

        if !(oldest..=lines.next_id).contains(cursor) {
            // A cursor outside the numbers of this run comes from an earlier run, so the size of the gap is unknown.
            // That includes a cursor in the future, if the clock of the earlier run was ahead.
            let missed = (lines.first_id..oldest).contains(cursor).then(|| oldest - *cursor);
            *cursor = oldest;
            return Some(Event::without_sender(
                oldest - 1,
                lines.wall.now_ms(),
                EventKind::Gap { missed },
            ));
        }

        let line = lines
            .kept
            .get(lines.kept.partition_point(|line| line.id < *cursor))
            .cloned();
        let mut without_lines = *cursor..line.as_ref().map_or(lines.next_id, |line| line.id);
        drop(lines);

        if !without_lines.is_empty()
            && let Some(request) = read_request(&mut without_lines)
        {
            *cursor = without_lines.start;
            return Some(request);
        }
        *cursor = without_lines.end + u64::from(line.is_some());
        line.map(Arc::unwrap_or_clone)
    }
}

/// A reader of the agent's history: the events, queries, messages and changes of membership, in the order of their
/// arrival. It is a [`Stream`], and keeps the agent running.
#[derive(Debug)]
pub struct Events {
    reader: HistoryReader,
    /// The cursor: the number of the next line to return.
    cursor: u64,
    inbox: Inbox,
    requests: RequestFilter,
    /// The wait for a new line in `poll_next`. It resolves to false when the agent has ended.
    waiting: Pending<bool>,
    _handle: Handle,
}

impl Events {
    pub(crate) fn new(reader: HistoryReader, after: Option<u64>, inbox: Inbox, handle: Handle) -> Self {
        Self {
            cursor: reader.initial_cursor(after),
            reader,
            inbox,
            requests: RequestFilter::for_all(Access::Show),
            waiting: Pending::default(),
            _handle: handle,
        }
    }

    /// Sets what this reader does with requests. By default it is shown all, and may answer them.
    pub(crate) fn with_requests(self, requests: RequestFilter) -> Self {
        Self { requests, ..self }
    }

    /// Makes this reader skip requests, for a watch that follows only the members.
    pub(crate) fn without_requests(self) -> Self {
        self.with_requests(RequestFilter::for_all(Access::Ignore))
    }

    /// Returns the next line if there is one already.
    pub(crate) fn try_next(&mut self) -> Option<Event> {
        self.reader
            .read(&mut self.cursor, |numbers| self.inbox.read(numbers, &self.requests))
    }

    /// Skips all lines so far, and returns the member list that results from them.
    pub(crate) fn skip_to_members(&mut self) -> BTreeMap<SocketAddr, MemberRecord> {
        let (members, cursor) = self.reader.members();
        self.cursor = cursor;
        members
    }

    /// Skips all lines so far.
    pub(crate) fn skip_to_end(&mut self) {
        self.cursor = self.reader.initial_cursor(None);
    }

    /// Returns this reader unchanged. Each [`Event`] has its sender.
    #[must_use]
    pub const fn with_senders(self) -> Self {
        self
    }

    /// Waits for the next entry. Returns `None` after the last entry of an agent that has ended. Nothing is lost if the
    /// wait is cancelled.
    pub async fn next(&mut self) -> Option<Event> {
        loop {
            if let Some(event) = self.try_next() {
                return Some(event);
            }
            if self.reader.appended.changed().await.is_err() {
                return self.try_next();
            }
        }
    }
}

impl Stream for Events {
    type Item = Event;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Event>> {
        let this = self.get_mut();
        loop {
            // This precedes the read, so that a line which arrives after the read still ends the wait.
            this.reader.appended.mark_unchanged();
            if let Some(event) = this.try_next() {
                return Poll::Ready(Some(event));
            }

            let wait_for_line = || {
                let mut appended = this.reader.appended.clone();
                async move { appended.changed().await.is_ok() }
            };
            if !ready!(this.waiting.poll(context, wait_for_line)) {
                return Poll::Ready(this.try_next());
            }
        }
    }
}

/// Returns the approximate memory of a line, in bytes.
fn memory_size(event: &Event) -> usize {
    size_of::<Event>() + event.who.len() + event.what.heap_size()
}

fn lock(lines: &Mutex<HistoryLog>) -> MutexGuard<'_, HistoryLog> {
    lines.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn push(history: &History, payload: impl Into<Bytes>) -> u64 {
        let sender = Origin {
            address: ([10, 0, 0, 1], 7400).into(),
            generation: 0,
        };
        let what = EventKind::Message { payload: payload.into() };
        history.push("n1".to_owned(), sender, Stamp::default(), what)
    }

    /// Reads all available lines. A line becomes `Ok` with its number relative to the first line, and a gap becomes
    /// `Err` with the number of missed lines.
    fn read(reader: &HistoryReader, after: Option<u64>) -> Vec<Result<u64, Option<u64>>> {
        let mut next = reader.initial_cursor(after);
        let first = lock(&reader.lines).first_id;
        std::iter::from_fn(|| reader.read(&mut next, |_| None))
            .map(|event| match event.what {
                EventKind::Gap { missed } => Err(missed),
                _ => Ok(event.id - first),
            })
            .collect()
    }

    #[test]
    fn a_reader_begins_where_it_wants() {
        let history = History::new(WallClock::System);
        let reader = history.reader();
        assert_eq!(read(&reader, Some(0)), []);

        let first = push(&history, "a");
        push(&history, "b");

        assert_eq!(read(&reader, None), []);
        assert_eq!(read(&reader, Some(0)), [Ok(0), Ok(1)]);
        assert_eq!(read(&reader, Some(first)), [Ok(1)]);
        assert_eq!(read(&reader, Some(first + 1)), [], "all is read");
        assert_eq!(
            read(&reader, Some(1)),
            [Err(None), Ok(0), Ok(1)],
            "a number of an earlier life"
        );
        assert_eq!(
            read(&reader, Some(u64::MAX)),
            [Err(None), Ok(0), Ok(1)],
            "its clock was ahead"
        );
    }

    #[test]
    fn of_too_many_lines_the_oldest_go_and_a_gap_tells_how_many() {
        let history = History::new(WallClock::System);
        let reader = history.reader();
        let first = push(&history, "");
        for _ in 0..=LINES_MAX {
            push(&history, "");
        }

        let lines = read(&reader, Some(first));
        assert_eq!((lines[0], lines[1], lines.len()), (Err(Some(1)), Ok(2), 1 + LINES_MAX));
        assert_eq!(
            read(&reader, Some(0))[0],
            Ok(2),
            "who asks for what is kept misses nothing"
        );
    }

    #[test]
    fn long_lines_are_bounded_by_their_bytes() {
        let history = History::new(WallClock::System);
        for _ in 0..100 {
            push(&history, vec![0; 100_000]);
        }

        let lines = lock(&history.lines);
        assert_eq!(lines.kept.len(), BYTES_MAX / (100_000 + size_of::<Event>() + 2));
        assert!(lines.bytes <= BYTES_MAX);
    }

    #[test]
    fn a_line_for_people_has_no_control_characters() {
        let at = 1_797_504_129_333;
        let line = |who: &str, what| {
            Event {
                who: who.to_owned(),
                ..Event::without_sender(1, at, what)
            }
            .to_string()
        };
        let name = "deploy".to_owned();
        let payload = Bytes::from("v2\n\u{1b}[2J");
        let query = EventKind::Query {
            name: "load".to_owned(),
            payload: Bytes::new(),
            ends_at: 0,
        };
        let address = "127.0.0.3:7400".parse().unwrap();

        for (line, text) in [
            (
                line("n\t1", EventKind::Event { name, payload }),
                "n\\t1  event  deploy v2\\n\\u{1b}[2J",
            ),
            (line("n1", query), "n1  query  load"),
            (
                line(
                    "n3",
                    EventKind::Member { change: Change::Dead, address, tags: Tags::new() },
                ),
                "n3  member.dead  127.0.0.3:7400",
            ),
        ] {
            assert_eq!(line, format!("10:42:09  {text}"));
        }
    }
}
