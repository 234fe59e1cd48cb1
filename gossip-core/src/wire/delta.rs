//! Compresses the addresses of membership updates: each is written as its difference from the previous address in the
//! datagram. The members of a cluster tend to share the front of their addresses (the network) and the end (the port).
//!
//! ```text
//!   plain    the address as its type encodes it
//!   delta    one byte with two numbers of four bits, p and s, then the address without its first p and last s bytes.
//!            The omitted bytes are the same as in the previous address, which must have the same length
//! ```
//! Only the shorter of the two forms is valid. In the delta form, p has to be as large as possible, and then s.

use super::{Reader, Writer};
use crate::model::address::Address;

/// The maximum encoded length of an address that may be written as a difference.
const ADDRESS_LEN_MAX: usize = 32;

/// The largest number that fits into four bits.
const NIBBLE_MAX: usize = 15;

/// Encoded address of the previous update in a datagram.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PreviousAddress {
    bytes: [u8; ADDRESS_LEN_MAX],
    len: usize,
}

/// An address that is ready to be written, with its form chosen.
pub(crate) struct EncodedAddress {
    /// The encoded address, which becomes the previous address for the next update.
    next: PreviousAddress,
    /// The numbers of leading and trailing bytes that are the same as in the previous address, or `None` if the delta
    /// form would not be shorter.
    pub(crate) shared_ends: Option<(usize, usize)>,
}

impl PreviousAddress {
    pub(crate) const NONE: Self = Self { bytes: [0; ADDRESS_LEN_MAX], len: 0 };

    /// Chooses the form in which `address` is written after this address. Returns `None` if `address` cannot be
    /// encoded.
    #[inline(always)]
    pub(crate) fn encode_next<A: Address>(&self, address: &A) -> Option<EncodedAddress> {
        let mut next = Self::NONE;
        if A::ENCODED_MAX > ADDRESS_LEN_MAX {
            return Some(EncodedAddress { next, shared_ends: None });
        }

        next.len = address.encode(&mut next.bytes)?;
        if self.len != next.len {
            return Some(EncodedAddress { next, shared_ends: None });
        }

        let (front, back) = self.count_equal_ends(&next);
        let back = back.min(next.len - front);
        Some(EncodedAddress {
            next,
            shared_ends: (front + back >= 2).then_some((front, back)),
        })
    }

    /// Counts the equal bytes at the front and at the back of two addresses of one length.
    #[inline(always)]
    fn count_equal_ends(&self, other: &Self) -> (usize, usize) {
        let len = self.len;
        // An IPv4 address with its port fits into a word, and is compared without a loop.
        if let (1..=8, Some(old), Some(new)) = (len, self.bytes.first_chunk(), other.bytes.first_chunk()) {
            let difference = u64::from_be_bytes(*old) ^ u64::from_be_bytes(*new);
            let front = difference.leading_zeros() / 8;
            let back = (difference >> (64 - 8 * len)).trailing_zeros() / 8;
            return (len.min(front as usize), len.min(back as usize));
        }

        let pairs = self.bytes[..len].iter().zip(&other.bytes[..len]);
        (count_leading_equal(pairs.clone()), count_leading_equal(pairs.rev()))
    }

    /// Reads an address in plain form, and remembers it as the previous address.
    #[inline]
    pub(crate) fn read_plain<A: Address>(&mut self, reader: &mut Reader<'_>) -> Option<A> {
        let (address, len) = A::decode(reader.rest())?;
        let encoded = reader.bytes(len)?;
        if A::ENCODED_MAX > ADDRESS_LEN_MAX {
            return Some(address);
        }

        let old = &self.bytes[..self.len];
        // If two or more bytes at the ends are shared, the delta form is shorter and the plain form is not valid.
        if old.len() == len && len >= 2 {
            let same = |at: usize| old[at] == encoded[at];
            let first = same(0);
            let last = same(len - 1);
            if (first && (last || same(1))) || (last && same(len - 2)) {
                return None;
            }
        }

        self.bytes.get_mut(..len)?.copy_from_slice(encoded);
        self.len = len;
        Some(address)
    }

    /// Reads an address that is written as a difference, and remembers it as the previous address. `CHECKED` means that
    /// these bytes were validated before, so the check for the shortest form is skipped.
    #[inline(always)]
    pub(crate) fn read_delta<A: Address, const CHECKED: bool>(&mut self, reader: &mut Reader<'_>) -> Option<A> {
        let shared = usize::from(reader.u8()?);
        let front = shared >> 4;
        let back = shared & NIBBLE_MAX;
        let end = self
            .len
            .checked_sub(back)
            .filter(|&end| front <= end && front + back >= 2)?;
        let new = reader.bytes(end - front)?;
        let old = self.bytes.get_mut(front..end)?;

        // The shared front and back must be as long as possible, so the bytes between them must differ at both ends.
        let is_shortest_form = CHECKED
            || match (new.first(), new.last()) {
                (Some(first), Some(last)) => {
                    (front == NIBBLE_MAX || old.first() != Some(first))
                        && (back == NIBBLE_MAX || old.last() != Some(last))
                }
                _ => front == self.len.min(NIBBLE_MAX),
            };
        if !is_shortest_form {
            return None;
        }

        // Most differences are so short that a call to `memcpy` would cost more than the copy.
        match (old, new) {
            ([old], [new]) => *old = *new,
            ([old_high, old_low], [high, low]) => (*old_high, *old_low) = (*high, *low),
            (old, new) => old.copy_from_slice(new),
        }
        A::decode(self.bytes.get(..self.len)?)
            .filter(|(_, len)| *len == self.len)
            .map(|(address, _)| address)
    }
}

impl EncodedAddress {
    /// Writes the address, and returns it as the `PreviousAddress` for the next address.
    #[inline(always)]
    pub(crate) fn write<A: Address>(&self, writer: &mut Writer<'_>, address: &A) -> Option<PreviousAddress> {
        match self.shared_ends {
            None if A::ENCODED_MAX > ADDRESS_LEN_MAX => writer.address(address)?,
            None => writer.bytes(&self.next.bytes[..self.next.len])?,
            Some((front, back)) => {
                let shared = (front << 4 | back) as u8;
                // As in reading, the usual lengths need no call to `memcpy`.
                match self.next.bytes[front..self.next.len - back] {
                    [byte] => writer.bytes(&[shared, byte])?,
                    [high, low] => writer.bytes(&[shared, high, low])?,
                    ref middle => writer.u8(shared).and_then(|()| writer.bytes(middle))?,
                }
            }
        }
        Some(self.next)
    }
}

/// Counts the pairs of equal bytes before the first pair that differs, up to the most that the delta form can express.
#[inline]
fn count_leading_equal<'a>(pairs: impl Iterator<Item = (&'a u8, &'a u8)>) -> usize {
    pairs.take_while(|(old, new)| old == new).count().min(NIBBLE_MAX)
}

#[cfg(test)]
mod tests {
    use core::net::SocketAddr;

    use super::*;

    /// Encodes `address` after `previous`. Returns whether the delta form was used, and the bytes.
    fn written(previous: &mut PreviousAddress, address: SocketAddr) -> (bool, std::vec::Vec<u8>) {
        let mut buffer = [0; 40];
        let mut writer = Writer::new(&mut buffer);
        let coded = previous.encode_next(&address).unwrap();
        *previous = coded.write(&mut writer, &address).unwrap();
        (coded.shared_ends.is_some(), writer.written().to_vec())
    }

    #[test]
    fn hand_worked_differences() {
        let mut previous = PreviousAddress::NONE;
        let mut code = |text: &str| written(&mut previous, text.parse().unwrap());

        assert_eq!(code("10.0.1.7:7400"), (false, std::vec![4, 10, 0, 1, 7, 0x1c, 0xe8]));
        assert_eq!(code("10.0.1.8:7400"), (true, std::vec![0x42, 8]));
        assert_eq!(code("10.0.2.8:7400"), (true, std::vec![0x33, 2]));
        assert_eq!(code("10.0.2.8:7400"), (true, std::vec![0x70]), "the same again");
        assert_eq!(code("10.0.2.8:7401"), (true, std::vec![0x60, 0xe9]));

        assert!(!code("[::1]:7401").0, "another length");
        let one = "[2001:db8::1]:7401";
        assert_eq!(code(one), (true, std::vec![0x1e, 0x20, 0x01, 0x0d, 0xb8]));
        assert_eq!(code("[2001:db8::1:1]:7401"), (true, std::vec![0xe4, 1]));
        assert_eq!(code(one), (true, std::vec![0xe4, 0]));
        assert_eq!(code(one), (true, std::vec![0xf4]), "no more than fifteen");
    }

    #[test]
    fn only_the_shortest_form_is_read() {
        let first = [4, 10, 0, 1, 7, 0x1c, 0xe8];
        let mut start = PreviousAddress::NONE;
        let _: SocketAddr = start.read_plain(&mut Reader::new(&first)).unwrap();

        let delta = |bytes: &[u8]| start.clone().read_delta::<SocketAddr, false>(&mut Reader::new(bytes));
        assert_eq!(delta(&[0x42, 8]), Some("10.0.1.8:7400".parse().unwrap()));
        for longer in [
            &[0x32, 1, 8][..],
            &[0x41, 8, 0x1c],
            &[0x42, 7],
            &[0x61, 0],
            &[0x80],
            &[0x52],
            &[0x00],
            &[0x01, 1],
        ] {
            assert_eq!(delta(longer), None, "{longer:02x?}");
        }

        let plain = |bytes: &[u8]| start.clone().read_plain::<SocketAddr>(&mut Reader::new(bytes));
        assert_eq!(
            plain(&[4, 10, 0, 1, 8, 0x1c, 0xe8]),
            None,
            "a difference would be shorter"
        );
        assert_eq!(
            plain(&[4, 11, 0, 1, 8, 0x1c, 0xe9]),
            Some("11.0.1.8:7401".parse().unwrap())
        );

        // The address family, here an invalid one, is checked after the address has been reassembled.
        assert_eq!(delta(&[0x06, 9]), None);
    }
}
