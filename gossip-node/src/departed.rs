//! The names of former members. Their addresses are still called, so another cluster that reuses one merges with this.

use std::collections::VecDeque;
use std::net::SocketAddr;

/// Most names that are kept. The oldest goes first.
const NAMES_MAX: usize = 1024;

#[derive(Debug, Default)]
pub(crate) struct Departed(VecDeque<(SocketAddr, String)>);

impl Departed {
    pub(crate) fn on_departure(&mut self, address: SocketAddr, name: &str) {
        self.take(address);
        if self.0.len() == NAMES_MAX {
            self.0.pop_front();
        }
        self.0.push_back((address, name.to_owned()));
    }

    /// Returns the name of the former member at an address, and forgets it.
    pub(crate) fn take(&mut self, address: SocketAddr) -> Option<String> {
        let at = self.0.iter().position(|(former, _)| *former == address)?;
        self.0.remove(at).map(|(_, name)| name)
    }
}
