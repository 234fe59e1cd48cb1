//! Reads the fuzzer's input as a script: a sequence of choices that tells a fuzz target what to do.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV6};

use gossip_core::Address;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Reads choices from the front of a byte string. After the end of the string, all bytes are read as zero.
pub(crate) struct Script<'a>(&'a [u8]);

impl<'a> Script<'a> {
    pub(crate) fn new(bytes: &'a [u8]) -> Self {
        Self(bytes)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn u8(&mut self) -> u8 {
        let Some((&byte, rest)) = self.0.split_first() else {
            return 0;
        };
        self.0 = rest;
        byte
    }

    pub(crate) fn bool(&mut self) -> bool {
        self.u8() & 1 == 1
    }

    pub(crate) fn u32(&mut self) -> u32 {
        u32::from_be_bytes(core::array::from_fn(|_| self.u8()))
    }

    pub(crate) fn u64(&mut self) -> u64 {
        u64::from_be_bytes(core::array::from_fn(|_| self.u8()))
    }

    pub(crate) fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[usize::from(self.u8()) % choices.len()]
    }

    /// Returns a number that is small, next to a power of two, or arbitrary.
    pub(crate) fn number(&mut self) -> u64 {
        let byte = self.u8();
        match byte {
            0..128 => u64::from(byte),
            128..192 => (1_u64 << (byte - 128))
                .wrapping_add(u64::from(self.u8() % 3))
                .wrapping_sub(1),
            192.. => self.u64(),
        }
    }

    /// Returns at most `len` bytes.
    pub(crate) fn bytes(&mut self, len: usize) -> &'a [u8] {
        let (bytes, rest) = self.0.split_at(len.min(self.0.len()));
        self.0 = rest;
        bytes
    }

    /// Reads a length byte, and returns at most that many bytes.
    pub(crate) fn string(&mut self) -> &'a [u8] {
        let len = usize::from(self.u8());
        self.bytes(len)
    }
}

/// An address type from which scripts use only 16 addresses, so that they meet the same members again and again.
pub(crate) trait ScriptAddress: Address + Serialize + DeserializeOwned {
    /// Returns the address for a number. The low four bits select the member. The other bits may change parts of the
    /// address that do not identify the member.
    fn numbered(number: u8) -> Self;
}

impl ScriptAddress for u16 {
    fn numbered(number: u8) -> Self {
        u16::from(number & 15)
    }
}

/// Mixes IPv4 and IPv6 addresses. Some of the IPv6 addresses have a flow label or a scope.
impl ScriptAddress for SocketAddr {
    fn numbered(number: u8) -> Self {
        let id = u16::from(number & 15);
        if id % 3 == 0 {
            let flow = u32::from(number >> 4 & 3);
            let scope = u32::from(number >> 6);
            SocketAddrV6::new(Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0, 0, id), 7400, flow, scope).into()
        } else {
            (Ipv4Addr::new(10, 0, 0, 1), 7400 + id).into()
        }
    }
}
