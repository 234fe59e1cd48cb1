//! Decides in which order the requests and replies to one member are sent.

use std::collections::VecDeque;
use std::ops::Range;

/// The length up to which a message overtakes longer ones.
const SHORT_LEN_MAX: usize = 16 << 10;

/// Long messages go first in one of this many packets, so that short ones cannot starve them.
const LONG_TURN: u8 = 4;

/// Something to send. It refers to its message by id, so an abandoned message frees its memory at once.
#[derive(Debug)]
pub(super) enum Piece {
    Request { id: u64, range: Range<usize> },
    Reply { id: u64, range: Range<usize> },
    Cancel(Range<u64>),
}

#[derive(Debug, Default)]
pub(super) struct SendQueue {
    pub(super) lost: VecDeque<Piece>,
    short: VecDeque<Piece>,
    long: VecDeque<Piece>,
    turn: u8,
}

impl SendQueue {
    pub(super) fn push(&mut self, piece: Piece) {
        match &piece {
            Piece::Request { range, .. } | Piece::Reply { range, .. } if range.len() > SHORT_LEN_MAX => {
                self.long.push_back(piece);
            }
            _ => self.short.push_back(piece),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.lost.is_empty() && self.short.is_empty() && self.long.is_empty()
    }

    /// Returns the queues in the order in which they fill the next packet.
    pub(super) const fn for_next_packet(&mut self) -> [&mut VecDeque<Piece>; 3] {
        self.turn = (self.turn + 1) % LONG_TURN;
        if self.turn == 0 {
            [&mut self.lost, &mut self.long, &mut self.short]
        } else {
            [&mut self.lost, &mut self.short, &mut self.long]
        }
    }

    /// Drops the pieces at the heads of the queues that need not be sent any more.
    pub(super) fn drop_obsolete(&mut self, mut is_obsolete: impl FnMut(&Piece) -> bool) {
        for queue in [&mut self.lost, &mut self.short, &mut self.long] {
            while queue.pop_front_if(|piece| is_obsolete(piece)).is_some() {}
        }
    }
}
