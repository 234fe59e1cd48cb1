//! Measures the latencies of datagrams between real nodes, from the recorded inputs of their senders and receivers.
//!
//! A one-way time lasts from the call that returned a datagram to the call that passed it to the other node. It
//! includes encoding, two system calls, the queues of the kernel, the time until the receiver is scheduled and has read
//! earlier datagrams, and the delays of fault models. Both nodes must read the same clock, so their recordings must
//! come from one machine, with no reboot between them.
//!
//! A received datagram is matched with the latest identical datagram that was sent earlier on the same link. Identical
//! datagrams are gossip rounds apart, so the match is wrong only for latencies as long as a round.

mod version_1;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;

use anyhow::{Context as _, bail};
use gossip_core::raw::{Command, Input};
use gossip_core::recording::Reader;
use gossip_core::{Instant, Key, Node};

use super::replay::{End, Watch, play};
use super::version_1::is_version_1;

/// Sender, receiver, and hash of a datagram.
type DatagramKey = (SocketAddr, SocketAddr, u64);

/// The times that have been collected from recordings, in nanoseconds.
#[derive(Debug, Clone, Default)]
pub struct Collected {
    sent: BTreeMap<DatagramKey, Vec<u64>>,
    received: BTreeMap<DatagramKey, Vec<u64>>,
    /// The times at which a recorded node started an event.
    event_starts: Vec<u64>,
    /// The delay of each timeout after the time at which it was due.
    timer_delays: Vec<u64>,
    /// The boot ID of the machine, which identifies the clock. It is `None` before the first recording.
    boot_id: Option<Option<String>>,
    /// Number of recordings.
    pub recordings: usize,
    /// Addresses of the recorded nodes.
    nodes: Vec<SocketAddr>,
}

/// Measured times in nanoseconds, sorted.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Measured {
    /// One-way times.
    pub one_way: Vec<u64>,
    /// The delays of timeouts after the times at which they were due.
    pub timers: Vec<u64>,
    /// Number of datagrams between recorded nodes.
    pub sent: usize,
    /// Number of the sent datagrams that were not received, because they were lost or still in transit at the end of a
    /// recording.
    pub unmatched: usize,
    /// Number of datagrams from unknown senders.
    pub unknown: usize,
}

impl Collected {
    /// Replays a recording and keeps the times of its datagrams.
    ///
    /// # Errors
    /// Returns the reason why the recording cannot be used: it cannot be replayed, its replay differs, or it was made
    /// with another clock.
    pub fn add(&mut self, path: &Path, keys: &[Key]) -> anyhow::Result<()> {
        self.add_file(path, keys).with_context(|| path.display().to_string())
    }

    fn add_file(&mut self, path: &Path, keys: &[Key]) -> anyhow::Result<()> {
        let bytes = gossip_plan::file::read(path)?;
        if is_version_1(&bytes) {
            return self.add_version_1(&bytes);
        }

        let (node_start, recording) = Reader::new::<SocketAddr>(&bytes)?;
        self.check_clock(&node_start.labels)?;
        let is_older = recording.is_older();
        let mut collector = TimeCollector { local: node_start.local, collected: self };
        let played = play(&node_start, recording, keys, &mut collector)?;
        if let End::Different { input, .. } = played.end {
            if is_older {
                bail!("its replay differs, because an earlier release recorded it: measure it with that release");
            }
            bail!("its replay differs after input {input}: run gossip-sim inputs");
        }

        self.nodes.push(node_start.local);
        self.recordings += 1;
        Ok(())
    }

    /// Checks that a recording was made on the same clock as the others.
    fn check_clock(&mut self, labels: &[(String, String)]) -> anyhow::Result<()> {
        let boot_id = labels
            .iter()
            .find(|(name, _)| name == "boot_id")
            .map(|(_, value)| value.clone());
        if boot_id.is_none() || self.boot_id.get_or_insert_with(|| boot_id.clone()) != &boot_id {
            bail!("it was made on another machine than the others, or before a restart of it");
        }
        Ok(())
    }

    /// Matches received datagrams with sent ones. With `after_events`, uses only datagrams that were sent within that
    /// many nanoseconds after the start of an event at a recorded node.
    #[must_use]
    pub fn measure(&self, after_events: Option<u64>) -> Measured {
        let mut starts = self.event_starts.clone();
        starts.sort_unstable();
        let is_wanted = |at: u64| {
            after_events.is_none_or(|span| {
                let later = starts.partition_point(|start| *start <= at);
                later > 0 && at - starts[later - 1] <= span
            })
        };

        let mut measured = Measured {
            timers: self.timer_delays.clone(),
            ..Measured::default()
        };
        measured.timers.sort_unstable();

        for (key, sent) in &self.sent {
            let (_, receiver, _) = key;
            if !self.nodes.contains(receiver) {
                continue;
            }

            measured.sent += sent.iter().filter(|at| is_wanted(**at)).count();
            let mut sent = sent.clone();
            sent.sort_unstable();
            let mut received = self.received.get(key).cloned().unwrap_or_default();
            received.sort_unstable();

            let matched = received.iter().filter_map(|at| {
                let index = sent.partition_point(|sent| sent <= at).checked_sub(1)?;
                Some((sent.remove(index), *at))
            });
            measured.one_way.extend(
                matched
                    .filter(|(sent_at, _)| is_wanted(*sent_at))
                    .map(|(sent_at, received_at)| received_at - sent_at),
            );
        }

        measured.unmatched = measured.sent - measured.one_way.len();
        measured.unknown = self
            .received
            .iter()
            .filter(|(key, _)| !self.sent.contains_key(*key))
            .map(|(_, times)| times.len())
            .sum();
        measured.one_way.sort_unstable();
        measured
    }
}

/// Returns `count` evenly spaced quantiles of `sorted`, from the minimum to the maximum.
///
/// # Panics
/// Panics if `count` is less than 2, or if `sorted` is empty.
#[must_use]
pub fn quantiles(sorted: &[u64], count: usize) -> Vec<u64> {
    assert!(
        count >= 2 && !sorted.is_empty(),
        "a table needs values and two quantiles"
    );
    (0..count)
        .map(|k| sorted[k * (sorted.len() - 1) / (count - 1)])
        .collect()
}

/// Observes the replay of the node with the address `local`, and collects its times.
struct TimeCollector<'c> {
    local: SocketAddr,
    collected: &'c mut Collected,
}

impl Watch for TimeCollector<'_> {
    fn on_input(&mut self, node: &Node<SocketAddr>, _: u64, at: Instant, input: &Input<'_, SocketAddr>) {
        match input {
            Input::Datagram { from, bytes } => {
                self.collected
                    .received
                    .entry((*from, self.local, datagram_hash(bytes)))
                    .or_default()
                    .push(at.as_nanos());
            }
            Input::Timeout => {
                if let Some(due) = node.poll_timeout().filter(|due| *due <= at) {
                    self.collected.timer_delays.push(at.since(due).as_nanos() as u64);
                }
            }
            Input::Command(Command::StartEvent { .. }) => self.collected.event_starts.push(at.as_nanos()),
            Input::Command(_) => {}
        }
    }

    fn on_transmit(&mut self, _: &Node<SocketAddr>, at: Instant, to: SocketAddr, bytes: &[u8]) {
        self.collected
            .sent
            .entry((self.local, to, datagram_hash(bytes)))
            .or_default()
            .push(at.as_nanos());
    }
}

/// Returns a hash (FNV-1a) that distinguishes the datagrams of a link.
fn datagram_hash(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |hash, &byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn addr(last: u8) -> SocketAddr {
        SocketAddr::from(([127, 0, 0, last], 1))
    }

    /// Builds the times of one link. `sent` and `received` are pairs of a datagram's hash and a time.
    fn collected(sent: &[(u64, u64)], received: &[(u64, u64)], starts: &[u64]) -> Collected {
        let mut collected = Collected {
            nodes: vec![addr(1), addr(2)],
            event_starts: starts.to_vec(),
            ..Collected::default()
        };
        for &(hash, at) in sent {
            collected.sent.entry((addr(1), addr(2), hash)).or_default().push(at);
        }
        for &(hash, at) in received {
            collected.received.entry((addr(1), addr(2), hash)).or_default().push(at);
        }
        collected
    }

    #[test]
    fn a_datagram_matches_the_latest_equal_one_before_it() {
        // There are three identical datagrams, of which the second is lost, and one different datagram in between.
        let measured = collected(
            &[(1, 100), (1, 200), (1, 300), (2, 110)],
            &[(1, 107), (1, 305), (2, 111)],
            &[],
        )
        .measure(None);
        assert_eq!(measured.one_way, [1, 5, 7]);
        assert_eq!((measured.sent, measured.unmatched, measured.unknown), (4, 1, 0));
    }

    #[test]
    fn datagrams_from_unknown_senders_count_and_those_to_unknown_receivers_do_not() {
        let mut collected = collected(&[(1, 100)], &[(9, 5)], &[]);
        collected.sent.insert((addr(1), addr(77), 3), vec![5]);
        let measured = collected.measure(None);
        assert_eq!(
            (
                measured.sent,
                measured.unmatched,
                measured.unknown,
                measured.one_way.len()
            ),
            (1, 1, 1, 0)
        );
    }

    #[test]
    fn datagrams_can_be_limited_to_the_time_after_events() {
        let sent: Vec<(u64, u64)> = (0..10).map(|n| (n, n * 100)).collect();
        let received: Vec<(u64, u64)> = (0..10).map(|n| (n, n * 100 + n)).collect();
        let collected = collected(&sent, &received, &[650, 200]);
        assert_eq!(collected.measure(Some(100)).one_way, [2, 3, 7]);
        assert_eq!(collected.measure(Some(0)).one_way, [2]);
        assert_eq!(collected.measure(None).one_way.len(), 10);
    }

    #[test]
    fn quantiles_begin_with_the_least_and_end_with_the_greatest() {
        let values: Vec<u64> = (0..=1000).collect();
        assert_eq!(quantiles(&values, 5), [0, 250, 500, 750, 1000]);
        assert_eq!(quantiles(&[7], 2), [7, 7]);
    }
}
