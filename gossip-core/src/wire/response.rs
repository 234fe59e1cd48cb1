//! Encodes and decodes the messages about a query: receipts, answers and their acknowledgements. They go directly
//! between the query's origin and the members that received the query.

use super::{Reader, Writer};

/// Message about a query.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Response<'a> {
    /// The query's number at its origin.
    pub sequence: u64,
    /// The message.
    pub part: Part<'a>,
}

/// Contents of a message about a query.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Part<'a> {
    /// A *receipt*, which tells the origin only that the query was received.
    Received,
    /// Carries an application's answer to the origin.
    Answer(&'a [u8]),
    /// Tells a member that the origin has received its answer or receipt, so that the member stops repeating it.
    Acknowledged {
        /// True for an answer, false for a receipt.
        answer: bool,
    },
}

const PART_RECEIVED: u8 = 0;
const PART_ANSWER: u8 = 1;
const PART_RECEIVED_ACKNOWLEDGED: u8 = 2;
const PART_ANSWER_ACKNOWLEDGED: u8 = 3;

/// Longest answer that fits into a datagram of any transport.
const PAYLOAD_MAX: usize = 65_535;

impl<'a> Response<'a> {
    pub(super) fn read(reader: &mut Reader<'a>) -> Option<Self> {
        let part = reader.u8()?;
        let sequence = reader.varint()?;
        let part = match part {
            PART_RECEIVED => Part::Received,
            PART_ANSWER => Part::Answer(reader.string(PAYLOAD_MAX)?),
            PART_RECEIVED_ACKNOWLEDGED => Part::Acknowledged { answer: false },
            PART_ANSWER_ACKNOWLEDGED => Part::Acknowledged { answer: true },
            _ => return None,
        };
        Some(Self { sequence, part })
    }

    pub(super) fn write(&self, writer: &mut Writer<'_>) -> Option<()> {
        writer.u8(match self.part {
            Part::Received => PART_RECEIVED,
            Part::Answer(_) => PART_ANSWER,
            Part::Acknowledged { answer: false } => PART_RECEIVED_ACKNOWLEDGED,
            Part::Acknowledged { answer: true } => PART_ANSWER_ACKNOWLEDGED,
        })?;
        writer.varint(self.sequence)?;
        if let Part::Answer(payload) = self.part {
            writer.string(payload)
        } else {
            Some(())
        }
    }
}
