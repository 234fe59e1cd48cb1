//! The bounded queue of the datagrams that wait for the connection to one peer. It does no IO.
//!
//! The protocol repeats what it still needs, and expects a datagram to arrive soon or never. So the queue drops
//! datagrams when it is full, and when they have waited for long.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

use super::wire::{DATAGRAM_LEN_MAX, Frame};

/// The maximum number of datagrams in a queue.
const DATAGRAMS_MAX: usize = 1024;
/// The maximum total size of the datagrams in a queue, in bytes.
const BYTES_MAX: usize = 512 << 10;

/// The time after which a waiting datagram is dropped.
const WAIT_MAX: Duration = Duration::from_secs(3);

/// The size at which a batch is complete, in bytes. It is that of one TLS record.
const BATCH_BYTES: usize = 16 << 10;

#[derive(Debug, Default)]
pub(super) struct DatagramQueue {
    /// The datagrams, each with the time at which it was queued.
    datagrams: VecDeque<(Instant, Vec<u8>)>,
    bytes: usize,
}

impl DatagramQueue {
    /// Adds a datagram. Returns false if there is no room for it.
    pub(super) fn push(&mut self, now: Instant, datagram: &[u8]) -> bool {
        let has_room = self.datagrams.len() < DATAGRAMS_MAX
            && datagram.len() <= DATAGRAM_LEN_MAX
            && self.bytes + datagram.len() <= BYTES_MAX;
        if has_room {
            self.bytes += datagram.len();
            self.datagrams.push_back((now, datagram.to_vec()));
        }
        has_room
    }

    /// Drops the datagrams that have waited too long, and returns their number.
    pub(super) fn expire(&mut self, now: Instant) -> usize {
        let count = self
            .datagrams
            .partition_point(|(queued_at, _)| *queued_at + WAIT_MAX <= now);
        for (_, datagram) in self.datagrams.drain(..count) {
            self.bytes -= datagram.len();
        }
        count
    }

    /// Takes the oldest datagrams for one write.
    pub(super) fn take_batch(&mut self) -> Vec<Frame> {
        let bytes_before = self.bytes;
        let mut batch = Vec::new();
        while bytes_before - self.bytes < BATCH_BYTES
            && let Some((_, datagram)) = self.datagrams.pop_front()
        {
            self.bytes -= datagram.len();
            batch.push(Frame::Datagram(datagram));
        }
        batch
    }

    /// Drops all datagrams, and returns their number.
    pub(super) fn clear(&mut self) -> usize {
        std::mem::take(self).datagrams.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.datagrams.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_queue_is_bounded_by_count_and_by_size_and_has_room_again_after_a_batch() {
        let now = Instant::now();
        for (len, capacity, batch_len) in [(1, DATAGRAMS_MAX, DATAGRAMS_MAX), (1024, 512, 16)] {
            let mut queue = DatagramQueue::default();
            let fill = |queue: &mut DatagramQueue| (0..2000).filter(|_| queue.push(now, &vec![0; len])).count();

            assert_eq!(fill(&mut queue), capacity);
            assert_eq!(queue.take_batch().len(), batch_len);
            assert_eq!(fill(&mut queue), batch_len);
            assert_eq!(queue.clear(), capacity);
            assert_eq!(fill(&mut queue), capacity);
        }

        assert!(!DatagramQueue::default().push(now, &vec![0; DATAGRAM_LEN_MAX + 1]));
    }

    #[test]
    fn only_datagrams_that_have_waited_too_long_expire() {
        let start = Instant::now();
        let moment = Duration::from_millis(1);
        let mut queue = DatagramQueue::default();
        queue.push(start, b"old");
        queue.push(start + moment, b"new");

        assert_eq!(queue.expire(start + WAIT_MAX - moment), 0);
        assert_eq!(queue.expire(start + WAIT_MAX), 1);
        assert_eq!(queue.take_batch(), [Frame::Datagram(b"new".to_vec())]);
        assert_eq!(queue.bytes, 0);
    }
}
