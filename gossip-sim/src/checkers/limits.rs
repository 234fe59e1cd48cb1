//! Checks that datagrams are no longer and no more numerous than the configuration allows.
//!
//! *Promised*: no datagram is longer than `datagram_max`. A node with `datagrams_per_second_max` keeps to that rate,
//! with bursts of a quarter of a second. In one protocol period, a node sends at most I datagrams by itself, plus F
//! datagrams for each datagram or command that it received. T′ is `probe_interval`, and T_g is `gossip_interval`:
//! ```text
//!   I = (T′/T_g + 2)·(max(fanout, 3) + forwards_max + members) + 2·(64 + 8) + 3·(T′/T_g + 2) + 128
//!   F = max(T′·probe_pings/probe_timeout + 4,
//!           (members·(metadata_max + 40) + event_bytes_max) / (datagram_max − 100) + 12)
//! ```
//! I covers the gossip calls of each round, forwarded events (only under `Eager`), polls, the pings of a probe and its
//! requests to helpers, attempts to contact former members, and the effects of a new configuration. F covers the two
//! most expensive inputs: a helper of an indirect probe pings for a whole period, and a `Join` is answered with
//! everything that the node has. [`Invariants`](super::Invariants) checks the limits of the tables within a node.

use core::time::Duration;
use std::collections::BTreeMap;

use gossip_core::raw::{Command, InputError, Outcome};
use gossip_core::{Config, Strategy};

use super::world::World;
use super::{Checker, Nodes, Start, Verdict};
use crate::addresses::{Addresses, NodeId};
use crate::observe::Handled;

/// Checks the length and the number of the datagrams that each node sends.
#[derive(Debug, Default)]
pub(crate) struct Limits {
    accounts: BTreeMap<NodeId, TrafficAccount>,
}

/// The traffic of one node.
#[derive(Debug, Default)]
struct TrafficAccount {
    /// The fill level of the token bucket for `datagrams_per_second_max`, in datagrams.
    bucket_level: f64,
    /// The time at which `bucket_level` was computed.
    bucket_updated_at: Duration,
    /// The rate limit for which `bucket_level` was computed.
    rate: u32,
    /// The time since which `sent` and `received` have been counted.
    counted_since: Duration,
    sent: u64,
    /// The number of datagrams and commands that the node has received.
    received: u64,
}

impl TrafficAccount {
    /// Adds a datagram to the bucket and returns its fill level.
    fn add_to_bucket(&mut self, now: Duration, rate: u32) -> f64 {
        if rate != self.rate {
            self.bucket_level = 0.0;
            self.rate = rate;
        }

        // The clock may be fast by two percent.
        let drained = now.saturating_sub(self.bucket_updated_at).as_secs_f64() * f64::from(rate) * 1.02;
        self.bucket_level = (self.bucket_level - drained).max(0.0) + 1.0;
        self.bucket_updated_at = now;
        self.bucket_level
    }
}

impl<A: Addresses> Checker<A> for Limits {
    fn name(&self) -> &'static str {
        "limits"
    }

    fn on_sent(&mut self, world: &World, from: NodeId, _to: A, bytes: &[u8]) -> Verdict {
        let account = self.accounts.entry(from).or_default();
        account.sent += 1;

        let Some(config) = world.node(from).and_then(|host| host.config.as_ref()) else {
            return Ok(());
        };
        if bytes.len() > config.datagram_max {
            return Err(format!(
                "node {from} sent {} bytes, at most {} are allowed",
                bytes.len(),
                config.datagram_max
            ));
        }

        let rate = config.datagrams_per_second_max;
        let burst = account.add_to_bucket(world.now(), rate);
        if rate > 0 && burst > f64::from(rate) / 4.0 + 2.0 {
            return Err(format!(
                "node {from} sent {burst:.1} datagrams at once under a limit of {rate} per second"
            ));
        }
        Ok(())
    }

    fn on_delivered(&mut self, _world: &World, _from: A, to: NodeId, _bytes: &[u8], _: &Handled<A>) -> Verdict {
        self.accounts.entry(to).or_default().received += 1;
        Ok(())
    }

    fn on_command(
        &mut self,
        _world: &World,
        node: NodeId,
        _command: &Command<A>,
        _outcome: &Result<Outcome<A>, InputError>,
    ) -> Verdict {
        self.accounts.entry(node).or_default().received += 1;
        Ok(())
    }

    fn on_started(&mut self, _world: &World, node: NodeId, _start: Start) -> Verdict {
        self.accounts.remove(&node);
        Ok(())
    }

    fn on_tick(&mut self, world: &World, _nodes: &Nodes<'_, A>) -> Verdict {
        for (&id, account) in &mut self.accounts {
            let Some(config) = world.node(id).and_then(|host| host.config.as_ref()) else {
                continue;
            };
            let elapsed = world.now().saturating_sub(account.counted_since);
            if elapsed < config.probe_interval {
                continue;
            }

            let periods = elapsed.as_secs_f64() / config.probe_interval.as_secs_f64();
            let members = world.ids().count();
            let allowed = (periods + 1.0) * datagrams_per_period(config, members as u32)
                + datagrams_per_input(config, members) * (account.received as f64 + 1.0);

            let sent = account.sent;
            let received = account.received;
            account.counted_since = world.now();
            account.sent = 0;
            account.received = 0;
            if sent as f64 > allowed {
                return Err(format!(
                    "node {id} sent {sent} datagrams in {elapsed:?}, after {received} inputs, at most {allowed:.0} \
                     expected"
                ));
            }
        }
        Ok(())
    }
}

/// Returns I, the number of datagrams that a node sends by itself in a period.
fn datagrams_per_period(config: &Config, members: u32) -> f64 {
    let rounds = config.probe_interval.as_secs_f64() / config.gossip_interval.as_secs_f64() + 2.0;
    let forwards = match config.strategy {
        Strategy::Eager => f64::from(config.forwards_max),
        _ => 0.0,
    };
    let calls = f64::from(config.fanout.calls_max(members).max(3));
    rounds * (calls + forwards + f64::from(members) + 3.0) + 2.0 * 72.0 + 128.0
}

/// Returns F, the number of datagrams that a node sends for one input.
fn datagrams_per_input(config: &Config, members: usize) -> f64 {
    let pings =
        config.probe_interval.as_secs_f64() * f64::from(config.probe_pings) / config.probe_timeout.as_secs_f64() + 4.0;
    let state_bytes = (members * (config.metadata_max + 40)).min(1 << 20) + config.event_bytes_max;
    let join_answer = state_bytes as f64 / (config.datagram_max - 100) as f64 + 12.0;
    pings.max(join_answer)
}
