//! Puts the chunks of a request or a reply together.

use bytes::Bytes;

use super::ranges::Ranges;
use super::wire::Chunk;

/// The chunks that have arrived so far.
#[derive(Debug, Default)]
pub(super) struct Assembly {
    /// Empty before the first chunk.
    whole: Vec<u8>,
    received: Ranges,
}

impl Assembly {
    pub(super) const fn has_begun(&self) -> bool {
        !self.whole.is_empty()
    }

    /// Stores a chunk, and returns the whole if it is complete now. A chunk that states another length is ignored.
    pub(super) fn add(&mut self, chunk: Chunk) -> Option<Bytes> {
        if !self.has_begun() {
            if chunk.bytes.len() == chunk.whole_len {
                return Some(chunk.bytes);
            }
            self.whole = vec![0; chunk.whole_len];
        }
        if chunk.whole_len != self.whole.len() || chunk.bytes.is_empty() {
            return None;
        }

        let end = chunk.offset + chunk.bytes.len();
        self.whole[chunk.offset..end].copy_from_slice(&chunk.bytes);
        self.received.insert(chunk.offset as u64..end as u64);

        let is_complete = self.received.as_slice().first() == Some(&(0..self.whole.len() as u64));
        is_complete.then(|| std::mem::take(&mut self.whole).into())
    }
}
