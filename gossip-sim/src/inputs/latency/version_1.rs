//! Reads a real node's recording in format version 1, and collects the times at which the node sent and received
//! datagrams. Such a recording is not replayed, so it does not show how late the node's timers were.
//!
//! A datagram is identified by its sender, its receiver and the hash of its bytes.

use super::{Collected, datagram_hash};
use crate::inputs::version_1::{Entry, Input, Recording};

impl Collected {
    pub(super) fn add_version_1(&mut self, bytes: &[u8]) -> anyhow::Result<()> {
        let Recording { labels, birth: node_start, mut entries } = Recording::open(bytes)?;
        self.check_clock(&labels)?;

        let local = node_start.local.0;
        let mut sent_at = node_start.at_ns;
        while let Some(entry) = entries.next_entry()? {
            match entry {
                Entry::Input { at_ns, input: Input::Datagram { from, bytes } } => {
                    self.received
                        .entry((from.0, local, datagram_hash(&bytes)))
                        .or_default()
                        .push(at_ns);
                }
                Entry::Input { at_ns, input: Input::StartEvent { .. } } => self.event_starts.push(at_ns),
                // This entry has the time of the `Transmit` entries that follow.
                Entry::Drained { at_ns } => sent_at = at_ns,
                Entry::Transmit { to, bytes } => {
                    self.sent
                        .entry((local, to.0, datagram_hash(&bytes)))
                        .or_default()
                        .push(sent_at);
                }
                _ => {}
            }
        }

        self.nodes.push(local);
        self.recordings += 1;
        Ok(())
    }
}
