//! Holds the uploads that other members send to this agent, within limits on their number and memory. It does no IO.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use gossip_core::Instant;

use super::UploadKind;
use crate::parts::{Assembly, Part, PartReply};

/// The maximum number of uploads that are arriving.
const OPEN_UPLOADS_MAX: usize = 1024;
/// The time without a part after which an upload is dropped. A sender gives up on a part much sooner.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);

/// The maximum number of finished uploads that are remembered.
const FINISHED_UPLOADS_MAX: usize = 1 << 16;
/// The time for which a finished upload is remembered, so that a late copy of a part does not deliver it again.
const FINISHED_LIFETIME: Duration = Duration::from_secs(30);

/// The sender of an upload, and the number that the sender gave it.
pub(crate) type UploadId = (SocketAddr, u64);

/// The uploads that this agent receives.
#[derive(Debug, Default)]
pub(crate) struct UploadStore {
    open: BTreeMap<UploadId, OpenUpload>,
    /// The reply to any further part of each finished upload.
    finished: BTreeMap<UploadId, PartReply>,
    /// The finished uploads in the order in which they are forgotten, each with that time.
    expiries: VecDeque<(Instant, UploadId)>,
}

#[derive(Debug)]
struct OpenUpload {
    kind: UploadKind,
    len: usize,
    assembly: Assembly,
    last_part_at: Instant,
}

impl UploadStore {
    /// Stores a part, and returns the reply to it, or `None` to refuse it. `waiting_bytes` is the memory that earlier
    /// uploads of this kind take while they wait for the application.
    pub(super) fn add_part(
        &mut self,
        now: Instant,
        from: SocketAddr,
        (kind, part): (UploadKind, Part),
        waiting_bytes: usize,
    ) -> Option<PartReply> {
        let id = (from, part.id);
        if let Some(reply) = self.verdict(id) {
            return Some(reply);
        }
        if part.len > kind.len_max() {
            return None;
        }

        if !self.open.contains_key(&id) {
            self.expire(now);
            if !self.has_room(kind, part.len + waiting_bytes) {
                return Some(PartReply::Busy);
            }
        }

        // The first part reserves the memory for the whole, so an upload that has begun can always finish.
        let upload = self.open.entry(id).or_insert_with(|| OpenUpload {
            kind,
            len: part.len,
            assembly: Assembly::default(),
            last_part_at: now,
        });
        upload.assembly.add(part)?;
        upload.last_part_at = now;

        Some(if upload.assembly.is_complete() {
            PartReply::Complete
        } else {
            PartReply::Stored
        })
    }

    /// Removes and returns an upload if it is complete and of this kind. Each upload is returned at most once.
    pub(crate) fn take(&mut self, now: Instant, id: UploadId, kind: UploadKind) -> Option<Bytes> {
        let upload = self.open.get(&id)?;
        let whole = (upload.kind == kind && upload.assembly.is_complete()).then(|| upload.assembly.concatenate())?;

        self.open.remove(&id);
        self.finished.insert(id, PartReply::Complete);
        self.expiries.push_back((now + FINISHED_LIFETIME, id));
        Some(whole)
    }

    /// Returns what has become of a finished upload.
    pub(super) fn verdict(&self, id: UploadId) -> Option<PartReply> {
        self.finished.get(&id).copied()
    }

    /// Sets the reply to further parts of a finished upload.
    #[cfg(feature = "long-messages")]
    pub(crate) fn set_verdict(&mut self, id: UploadId, verdict: PartReply) {
        if let Some(reply) = self.finished.get_mut(&id) {
            *reply = verdict;
        }
    }

    /// Drops the uploads that their senders have abandoned, and forgets those that finished long ago.
    pub(crate) fn expire(&mut self, now: Instant) {
        self.open
            .retain(|_, upload| now.since(upload.last_part_at) < IDLE_TIMEOUT);

        while let Some((_, id)) = self.expiries.pop_front_if(|(expires_at, _)| *expires_at <= now) {
            self.finished.remove(&id);
        }
    }

    /// Returns true if a new upload fits, given the memory that it and those outside of this store take.
    fn has_room(&self, kind: UploadKind, other_bytes: usize) -> bool {
        let of_this_kind = self.open.values().filter(|upload| upload.kind == kind);
        let reserved_bytes: usize = of_this_kind.map(|upload| upload.len).sum();

        self.open.len() < OPEN_UPLOADS_MAX
            && self.finished.len() < FINISHED_UPLOADS_MAX
            && reserved_bytes + other_bytes <= kind.memory_max()
    }
}

#[cfg(test)]
mod tests {
    use std::net::{IpAddr, Ipv4Addr};

    use super::*;
    use crate::socket::DATAGRAM_MAX;

    const SENDER: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::new(10, 0, 0, 1)), 7400);

    /// Adds a part with the first byte of a message.
    fn add_first_byte(store: &mut UploadStore, seconds: u64, id: u64, len: usize) -> Option<PartReply> {
        let bytes = [&id.to_be_bytes()[..], &[0], &(len as u32).to_be_bytes(), &[0; 4], b"x"].concat();
        let part = Part::decode(bytes.into()).unwrap();
        store.add_part(
            Instant::from_millis(seconds * 1000),
            SENDER,
            (UploadKind::Message, part),
            0,
        )
    }

    #[test]
    fn an_upload_is_taken_once_even_if_its_part_comes_again() {
        let mut store = UploadStore::default();
        let take = |store: &mut UploadStore, kind| store.take(Instant::ZERO, (SENDER, 1), kind);

        assert_eq!(add_first_byte(&mut store, 0, 1, 1), Some(PartReply::Complete));
        assert_eq!(take(&mut store, UploadKind::Message).unwrap(), "x");

        assert_eq!(add_first_byte(&mut store, 29, 1, 1), Some(PartReply::Complete));
        assert_eq!(take(&mut store, UploadKind::Message), None);
    }

    #[test]
    fn abandoned_uploads_hold_their_memory_for_ten_seconds() {
        let mut store = UploadStore::default();
        assert_eq!(add_first_byte(&mut store, 0, 0, DATAGRAM_MAX + 1), None);

        for id in 1..=16 {
            assert_eq!(add_first_byte(&mut store, 0, id, DATAGRAM_MAX), Some(PartReply::Stored));
        }
        assert_eq!(add_first_byte(&mut store, 9, 17, 20), Some(PartReply::Busy));
        assert_eq!(add_first_byte(&mut store, 10, 17, 20), Some(PartReply::Stored));
    }
}
