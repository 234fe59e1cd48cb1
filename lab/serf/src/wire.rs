//! Counts the traffic of a Serf agent in an experiment, and injects loss. Both use the kernel's nftables, because Serf
//! has no means of injecting faults.
//!
//! The nftables table belongs to the node's network namespace. If several agents shared a namespace, the counts would
//! include all of them.

use std::io;
use std::process::{Command, Stdio};

const TABLE_NAME: &str = "serf-node";

/// The nftables table of one agent's gossip port.
#[derive(Debug)]
pub(crate) struct Firewall;

/// An agent's traffic. Packets are UDP datagrams and the TCP segments of Serf's push-pull. The bytes exclude
/// `HEADER_BYTES` bytes of each packet.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct TrafficCounts {
    /// The sent traffic, as (packets, bytes).
    pub(crate) sent: (u64, u64),
    /// The received traffic, as (packets, bytes).
    pub(crate) received: (u64, u64),
}

/// The combined length of the IP and UDP headers, which is subtracted for each packet. A TCP header is 12 bytes longer
/// than a UDP header, so Serf's byte counts are too high by 12 bytes per segment.
const HEADER_BYTES: u64 = 28;

impl Firewall {
    /// Starts to count the traffic of `port`.
    ///
    /// # Errors
    /// Returns an error if `nft` is missing or fails.
    pub(crate) fn install(port: u16) -> io::Result<Self> {
        let tcp_or_udp = "meta l4proto { tcp, udp } th";
        // The script first deletes any table that a killed predecessor has left in this namespace, whose rules would
        // count each packet twice. It declares the table before deleting it, so that the deletion cannot fail.
        run_nft(&format!(
            "table inet {TABLE_NAME}
             delete table inet {TABLE_NAME}
             table inet {TABLE_NAME} {{
               counter sent {{ }}
               counter received {{ }}
               chain out {{ type filter hook output priority 0; {tcp_or_udp} sport {port} counter name sent; \
                   {tcp_or_udp} dport {port} th sport != {port} counter name sent; }}
               chain in {{ type filter hook input priority 0; {tcp_or_udp} dport {port} counter name received; \
                   {tcp_or_udp} sport {port} th dport != {port} counter name received; }}
               chain loss {{ type filter hook input priority 10; }}
             }}"
        ))?;
        Ok(Self)
    }

    /// Drops incoming datagrams with this probability from now on.
    ///
    /// # Errors
    /// Returns an error if `nft` fails.
    pub(crate) fn set_loss(&self, port: u16, probability: f64) -> io::Result<()> {
        let per_million = (probability * 1e6).round() as u32;
        run_nft(&format!(
            "flush chain inet {TABLE_NAME} loss\n\
             add rule inet {TABLE_NAME} loss udp dport {port} numgen random mod 1000000 < {per_million} drop"
        ))
    }

    /// Ends the loss.
    ///
    /// # Errors
    /// Returns an error if `nft` fails.
    pub(crate) fn heal(&self) -> io::Result<()> {
        run_nft(&format!("flush chain inet {TABLE_NAME} loss"))
    }

    /// Returns the counts.
    ///
    /// # Errors
    /// Returns an error if `nft` fails.
    pub(crate) fn counts(&self) -> io::Result<TrafficCounts> {
        let output = Command::new("nft")
            .args(["-j", "list", "counters", "table", "inet", TABLE_NAME])
            .output()?;
        parse_counts(&output.stdout)
            .ok_or_else(|| io::Error::other(String::from_utf8_lossy(&output.stderr).into_owned()))
    }
}

impl Drop for Firewall {
    fn drop(&mut self) {
        let _ = run_nft(&format!("delete table inet {TABLE_NAME}"));
    }
}

/// Parses the counters that `nft -j` prints, and subtracts the headers from their bytes.
fn parse_counts(json: &[u8]) -> Option<TrafficCounts> {
    let list: serde_json::Value = serde_json::from_slice(json).ok()?;
    let count = |name: &str| {
        let counters = list["nftables"]
            .as_array()?
            .iter()
            .filter_map(|item| item.get("counter"));
        let counter = counters.into_iter().find(|counter| counter["name"] == name)?;
        let packets = counter["packets"].as_u64()?;
        let bytes = counter["bytes"].as_u64()?;
        Some((packets, bytes.saturating_sub(packets * HEADER_BYTES)))
    };
    Some(TrafficCounts { sent: count("sent")?, received: count("received")? })
}

/// Runs an nftables script. If it fails, the error has the output of `nft` on standard error.
fn run_nft(script: &str) -> io::Result<()> {
    let mut child = Command::new("nft")
        .args(["-f", "-"])
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()?;

    io::Write::write_all(&mut child.stdin.take().expect("it was piped"), script.as_bytes())?;
    let output = child.wait_with_output()?;
    if output.status.success() {
        Ok(())
    } else {
        Err(io::Error::other(String::from_utf8_lossy(&output.stderr).into_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counters_as_nft_prints_them() {
        let json = br#"{"nftables": [{"metainfo": {"version": "1.0.6"}},
            {"counter": {"family": "inet", "name": "sent", "table": "serf-node", "handle": 2, "packets": 10, "bytes": 1280}},
            {"counter": {"family": "inet", "name": "received", "table": "serf-node", "handle": 3, "packets": 0, "bytes": 0}}]}"#;
        assert_eq!(
            parse_counts(json),
            Some(TrafficCounts { sent: (10, 1000), received: (0, 0) })
        );
        assert_eq!(parse_counts(b"Error: no such table"), None);
    }
}
