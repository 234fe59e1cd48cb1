//! Collects long datagrams to one receiver, so that Linux takes them in one call and cuts them apart itself. That is
//! UDP segmentation offload, see udp(7).

use std::net::SocketAddr;

/// Shorter datagrams seldom come in a row, so waiting for another would only cost a copy.
const SEGMENT_LEN_MIN: usize = 512;

/// The limits of one call, with room for the headers.
const SEGMENTS_MAX: usize = 64;
const BYTES_MAX: usize = 65_000;

/// A *train*: datagrams to one receiver that go in one call. They have one length, except that the last may be shorter.
#[derive(Debug, Default)]
pub(super) struct Train {
    /// `None` while the train is empty.
    to: Option<SocketAddr>,
    pub(super) segment_len: usize,
    pub(super) bytes: Vec<u8>,
}

impl Train {
    /// Adds a datagram. Returns false if it cannot join or begin this train.
    pub(super) fn push(&mut self, to: SocketAddr, datagram: &[u8]) -> bool {
        if self.to.is_none() && (SEGMENT_LEN_MIN..BYTES_MAX).contains(&datagram.len()) {
            self.to = Some(to);
            self.segment_len = datagram.len();
        }

        let fits = self.to == Some(to)
            && (1..=self.segment_len).contains(&datagram.len())
            && self.bytes.len().is_multiple_of(self.segment_len)
            && self.bytes.len() + datagram.len() <= BYTES_MAX.min(SEGMENTS_MAX * self.segment_len);
        if fits {
            self.bytes.extend_from_slice(datagram);
        }
        fits
    }

    pub(super) const fn receiver(&self) -> Option<SocketAddr> {
        self.to
    }

    pub(super) fn clear(&mut self) {
        self.to = None;
        self.bytes.clear();
    }
}

/// Returns true if the kernel cuts a train apart. Before Linux 4.18, it would send one long datagram without an error.
pub(super) fn is_supported() -> bool {
    #[cfg(target_os = "linux")]
    {
        let system = rustix::system::uname();
        let release = system.release().to_string_lossy();
        let numbers = release.split(['.', '-']).map_while(|number| number.parse::<u32>().ok());
        numbers.ge([4, 18])
    }
    #[cfg(not(target_os = "linux"))]
    false
}
