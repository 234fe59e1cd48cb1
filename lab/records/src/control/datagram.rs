//! Encodes and decodes the orders to sleep, leave or crash that reach a node as a datagram on its gossip port. The
//! master uses them for faults that the plan places in the network. Only a node that was started with `--obey network`
//! carries them out.
//!
//! | bytes | content, numbers in big-endian order |
//! |---|---|
//! | 8 | `hs-order` |
//! | 8 | the life of the node, from `Hello`, its first report to the master |
//! | 8 | sequence number |
//! | 4 | index of the fault |
//! | 4 | 0 for sleep, 1 for leave, 2 for crash |
//! | 8 | duration of a sleep, nanoseconds |
//! | 32 | HMAC-SHA-256 over all bytes before, keyed with the token |
//!
//! An order is valid for one life of one node, and only if its sequence number is higher than that of every earlier
//! order. A captured order therefore cannot be replayed.

use std::time::Duration;

use hmac::Mac as _;
use netem::spec::Span;

use super::Outage;
use crate::token::Token;

const MAGIC: &[u8; 8] = b"hs-order";

/// An order in a datagram.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DatagramOrder {
    /// The number of the node's life for which the order is valid.
    pub life: u64,
    /// A sequence number, which must be higher than that of every earlier order.
    pub sequence: u64,
    /// The index of the fault within its setting.
    pub fault: u32,
    /// The fault.
    pub outage: Outage,
}

impl DatagramOrder {
    /// Creates an order.
    #[must_use]
    pub fn new(life: u64, sequence: u64, fault: u32, outage: Outage) -> Self {
        Self { life, sequence, fault, outage }
    }

    /// Returns the payload of the datagram.
    #[must_use]
    pub fn encode(&self, token: &Token) -> Vec<u8> {
        let (kind, duration) = match self.outage {
            Outage::Sleep(duration) => (0_u32, duration.get()),
            Outage::Leave => (1, Duration::ZERO),
            Outage::Crash => (2, Duration::ZERO),
        };

        // The fields are packed into two 128-bit words, in the order of the table in the module comment.
        let life_and_sequence = (u128::from(self.life) << 64 | u128::from(self.sequence)).to_be_bytes();
        let fault_and_outage =
            (u128::from(self.fault) << 96 | u128::from(kind) << 64 | duration.as_nanos()).to_be_bytes();

        let message = [&MAGIC[..], &life_and_sequence, &fault_and_outage].concat();
        let tag = token.authenticate(&message).finalize().into_bytes();
        [&message[..], &tag].concat()
    }

    /// Decodes the order in a datagram. Returns `None` if the datagram is not a valid order, or was not authenticated
    /// with `token`.
    #[must_use]
    pub fn decode(datagram: &[u8], token: &Token) -> Option<Self> {
        let (life_and_sequence, rest) = datagram.strip_prefix(MAGIC)?.split_first_chunk()?;
        let (fault_and_outage, tag) = rest.split_first_chunk()?;
        let message = &datagram[..datagram.len() - tag.len()];
        token.authenticate(message).verify_slice(tag).ok()?;

        let life_and_sequence = u128::from_be_bytes(*life_and_sequence);
        let fault_and_outage = u128::from_be_bytes(*fault_and_outage);
        let outage = match (fault_and_outage >> 64) as u32 {
            0 => Outage::Sleep(Span::new(Duration::from_nanos(fault_and_outage as u64)).ok()?),
            1 => Outage::Leave,
            2 => Outage::Crash,
            _ => return None,
        };

        Some(Self {
            life: (life_and_sequence >> 64) as u64,
            sequence: life_and_sequence as u64,
            fault: (fault_and_outage >> 96) as u32,
            outage,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_whole_unchanged_order_of_the_right_token_is_accepted() {
        let token = Token::random();
        for outage in [Outage::Sleep(Span::from_millis(1_500)), Outage::Leave, Outage::Crash] {
            let order = DatagramOrder::new(u64::MAX - 1, 7, 3, outage);
            let datagram = order.encode(&token);
            assert_eq!(DatagramOrder::decode(&datagram, &token), Some(order));
            assert_eq!(DatagramOrder::decode(&datagram, &Token::random()), None);
            assert_eq!(DatagramOrder::decode(&[&datagram[..], &[0]].concat(), &token), None);

            for index in 0..datagram.len() {
                let mut changed = datagram.clone();
                changed[index] ^= 1;
                assert_eq!(DatagramOrder::decode(&changed, &token), None, "byte {index}");
                assert_eq!(DatagramOrder::decode(&datagram[..index], &token), None, "{index} bytes");
            }
        }
    }
}
