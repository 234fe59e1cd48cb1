//! Generates the plan of a chaos test from a seed: the nodes, their configuration, and the acts.
//!
//! Each part of the plan has its own stream of random numbers, so that adding a kind of act does not change the size of
//! the cluster. All values stay within the ranges for which the checked properties are promised: a protocol period is
//! long enough for several round trips, a suspicion is long enough for a refutation, and a dead member is remembered
//! for longer than the slowest suspicion lasts.

use core::time::Duration;

use gossip_core::Config;
use gossip_core::protocol::{Fanout, FanoutLaw, Preset, Protocol, Strategy};
use hearsay_seeds::RandomStream;
use netem::spec::Span;

use super::plan::{Act, ActKind, AfterCrash, OVERLOAD_EVENTS_MIN, Plan, span};
use crate::addresses::NodeId;

/// Returns the plan that a seed determines.
#[must_use]
pub fn plan(seed: u64) -> Plan {
    let mut draw = RandomStream::new(seed, "cluster");
    let nodes = draw_node_count(&mut draw);
    let former_protocol = None;
    let protocol = draw_protocol(&mut RandomStream::new(seed, "protocol"), former_protocol);
    let config = protocol.config().expect("all ranges are valid");

    let period = config.probe_interval;
    // The one-way latency is at most a quarter of the probe timeout.
    let latency_max = (config.probe_timeout / 100 * draw.between(1, 25) as u32).max(Duration::from_millis(1));
    let latency_min = draw.duration_between(Duration::from_millis(1), latency_max);
    let is_encrypted = draw.chance(30);

    let mut plan = Plan {
        seed,
        span: span(period * draw.between(20, if nodes < 300 { 70 } else { 40 }) as u32),
        nodes,
        latency: [span(latency_min), span(latency_max)],
        loss_per_mille: if draw.chance(15) { draw.between(1, 40) as u32 } else { 0 },
        key: if is_encrypted { draw.between(1, 200) as u32 } else { 0 },
        drift_ppm: (0..draw.below(4))
            .map(|_| draw.between(0, 4_000) as i32 - 2_000)
            .collect(),
        // These are the lengths of the nodes' metadata. This list and that of the drifts repeat over the nodes.
        metadata: (0..draw.below(4)).map(|_| draw.below(60) as u8).collect(),
        // This tells every node to join again after the faults.
        rejoin: draw.chance(40),
        // This lets restarted processes find an arbitrary time on their clocks.
        any_clock: draw.chance(40),
        protocol,
        acts: Vec::new(),
    };

    let mut generator = ActGenerator {
        draw: RandomStream::new(seed, "acts"),
        config: &config,
        node_count: nodes,
        plan: &plan,
        acts: Vec::new(),
    };
    generator.add_faults();
    generator.add_commands(&mut RandomStream::new(seed, "applications"));
    generator.add_overload(RandomStream::new(seed, "overload"));

    plan.acts = generator.acts;
    plan.acts.sort_by_key(|act| act.at);
    plan
}

/// Draws the number of nodes. Most clusters are small, because a fault has the greatest effect in a small cluster, and
/// its run is short. A run with hundreds of nodes takes as long as 200 other runs.
fn draw_node_count(draw: &mut RandomStream) -> u32 {
    let (min, max) = match draw.below(100) {
        0..70 => (3, 12),
        70..98 => (13, 32),
        98 => (33, 64),
        _ => (300, 320),
    };
    draw.between(min, max) as u32
}

/// Draws the fan-out: mostly a small fixed number.
fn draw_fanout(draw: &mut RandomStream) -> Fanout {
    match draw.below(12) {
        10 | 11 => Fanout::Logarithmic,
        // This fan-out grows slowly with the number of members: it is 2 up to 64 members, and 6 at 10,000.
        0 => Fanout::Growing,
        1 => Fanout::HeavyTail { beta_hundredths: draw.between(150, 350) as u16 },
        _ => Fanout::Fixed(draw.between(1, 4) as u8),
    }
}

/// Draws a configuration. `old` is the configuration of nodes that are already running. If it is given, the new
/// configuration is based on it and keeps its preset.
fn draw_protocol(draw: &mut RandomStream, old: Option<&Protocol>) -> Protocol {
    let mut protocol = match old {
        Some(old) => old.clone(),
        None => Protocol {
            preset: draw.pick(&[Preset::Lan, Preset::Lan, Preset::Local, Preset::Wan]),
            ..Protocol::default()
        },
    };

    protocol.strategy = Some(draw.pick(&Strategy::ALL));
    protocol.fanout = Some(FanoutLaw(draw_fanout(draw)));

    if draw.chance(50) {
        draw_detection(draw, &mut protocol);
    }
    if draw.chance(50) {
        draw_times(draw, &mut protocol);
    }
    if draw.chance(30) {
        draw_limits(draw, &mut protocol);
    }
    if draw.chance(40) {
        draw_features(draw, &mut protocol);
    }

    protocol
}

/// Draws the settings of failure detection, and the retransmit multiplier.
fn draw_detection(draw: &mut RandomStream, protocol: &mut Protocol) {
    protocol.indirect_probes = Some(draw.between(0, 4) as u8);
    protocol.probe_pings = Some(draw.between(2, 6) as u8);
    protocol.suspicion_multiplier = Some(draw.between(1, 3) as u8);
    protocol.suspicion_max_multiplier = Some(draw.between(1, 6) as u8);
    protocol.suspicion_confirmations = Some(draw.between(0, 4) as u8);
    protocol.awareness_max = Some(draw.between(0, 8) as u8);
    protocol.retransmit_multiplier = Some(draw.between(2, 6) as u8);
}

/// Draws the intervals, timeouts and lifetimes.
fn draw_times(draw: &mut RandomStream, protocol: &mut Protocol) {
    let period = Duration::from_millis(draw.pick(&[400, 700, 1_000, 2_000]));
    let timeout = period / 100 * draw.between(20, 60) as u32;
    let gossip = period / draw.between(2, 10) as u32;
    let suspicion = period * draw.between(3, 6) as u32;
    let lifetime = period * draw.between(30, 120) as u32;
    // A dead member must be remembered for longer than the slowest suspicion lasts.
    let longest_suspicion = suspicion.max(period * 3) * u32::from(protocol.suspicion_max_multiplier.unwrap_or(6)) * 2;
    let period = whole_millis(period);
    let timeout = whole_millis(timeout);
    let gossip = whole_millis(gossip);
    let suspicion = whole_millis(suspicion);
    let lifetime = whole_millis(lifetime);

    protocol.probe_interval = Some(period);
    protocol.probe_timeout = Some(timeout);
    protocol.probe_timeout_min = Some(whole_millis(timeout / 100 * draw.between(20, 100) as u32));
    protocol.gossip_interval = Some(gossip);
    protocol.suspicion_min = Some(suspicion);
    protocol.sync_interval = Some(whole_millis(gossip * draw.between(2, 12) as u32));
    protocol.event_lifetime = Some(lifetime);
    protocol.tombstone_lifetime = Some(whole_millis(longest_suspicion + period * draw.between(40, 100) as u32));
}

/// Rounds a duration down to whole milliseconds, which keeps the text of the plan short.
fn whole_millis(time: Duration) -> Duration {
    span(time).get()
}

/// Draws limits on the sizes of a node's tables and on its traffic.
fn draw_limits(draw: &mut RandomStream, protocol: &mut Protocol) {
    if draw.chance(30) {
        protocol.events_max = Some(draw.between(4, 40) as u32);
    }
    if draw.chance(20) {
        // With a lower limit, nodes could forget the identities of events too early when datagrams are delayed for
        // longer than a gossip round.
        protocol.event_ids_max = Some(draw.between(1_024, 2_048) as u32);
    }
    if draw.chance(30) {
        protocol.event_bytes_max = Some(draw.between(2_000, 20_000) as u32);
    }
    if draw.chance(30) {
        protocol.queries_max = Some(draw.between(1, 4) as u32);
    }
    if draw.chance(30) {
        protocol.outbox_max = Some(draw.between(128, 512) as u32);
    }
    if draw.chance(30) {
        protocol.forwards_max = Some(draw.between(0, 16) as u16);
    }
    if draw.chance(30) {
        protocol.datagrams_per_second_max = Some(draw.between(400, 2_000) as u32);
    }
    if draw.chance(40) {
        protocol.datagram_max = Some(draw.pick(&[512, 600, 900, 9_000]));
    }

    protocol.coordinates_max = Some(draw.pick(&[0, 3, 1_000]));
    protocol.changes_max = Some(draw.pick(&[0, 8, 1_024]));
}

/// Draws the optional features, and the limit on responses per second.
fn draw_features(draw: &mut RandomStream, protocol: &mut Protocol) {
    // With idle calls, a node calls in every round even if it has no news.
    protocol.idle_calls = Some(draw.chance(25));
    protocol.synchronous_rounds = Some(draw.chance(20));
    protocol.name_index = Some(draw.chance(50));
    protocol.answers_per_second_max = Some(draw.pick(&[20, 200, 2_000]));
}

/// Generates the acts of a plan and collects them.
struct ActGenerator<'a> {
    draw: RandomStream,
    config: &'a Config,
    plan: &'a Plan,
    /// The number of nodes so far, which is also the id of the next new node.
    node_count: NodeId,
    acts: Vec<Act>,
}

impl ActGenerator<'_> {
    fn push(&mut self, at: Duration, lasts: Duration, what: ActKind) {
        self.acts.push(Act { at: span(at), lasts: span(lasts), what });
    }

    /// Draws the start time of an act, within the first seven eighths of the fault phase.
    fn draw_start(&mut self) -> Duration {
        self.draw.duration_between(Duration::ZERO, self.plan.span.get() / 8 * 7)
    }

    /// Draws the duration of an act: short, about as long as a suspicion, or long.
    fn draw_duration(&mut self) -> Duration {
        let periods = match self.draw.below(10) {
            0..4 => self.draw.between(1, 4),
            4..8 => self.draw.between(4, 15),
            _ => self.draw.between(15, 45),
        };
        self.config.probe_interval * periods as u32
    }

    fn any_node(&mut self) -> NodeId {
        self.draw.below(u64::from(self.node_count)) as NodeId
    }

    /// Draws any node except the first two, so that a cluster remains if the node never returns.
    fn any_but_first_two(&mut self) -> NodeId {
        self.draw.between(2, u64::from(self.node_count - 1)) as NodeId
    }

    /// Draws a sorted group of 1 to `size_max` different nodes.
    fn draw_group(&mut self, size_max: usize) -> Vec<NodeId> {
        let count = self.draw.between(1, size_max.max(1) as u64) as usize;
        let all: Vec<NodeId> = (0..self.node_count).collect();
        let mut group = self.draw.sample(count, &all);
        group.sort_unstable();
        group
    }

    /// Adds the arrivals of new nodes and all faults.
    fn add_faults(&mut self) {
        let arrivals = self.draw.below(u64::from(self.plan.nodes / 3).max(2)).min(8);
        for _ in 0..arrivals {
            self.add_arrival();
        }

        for _ in 0..self.draw.between(2, 12) {
            let at = self.draw_start();
            let lasts = self.draw_duration();
            let what = self.draw_fault();
            self.push(at, lasts, what);
        }

        if self.draw.chance(15) {
            self.add_churn();
        }
        if self.node_count > 3 && self.draw.chance(15) {
            self.add_detours();
        }

        if self.draw.chance(10) {
            // The partition starts early and lasts until the faults end, which is long enough for each side to declare
            // the other dead.
            let at = self.draw_start() / 8;
            let half = (self.node_count / 2) as usize;
            let side = self.draw_group(half);
            self.push(at, self.plan.span.get(), ActKind::Partition { side });
        }

        if self.draw.chance(8) {
            let at = self.draw_start();
            let lasts = self.draw_duration();
            let node = self.any_node();
            self.push(at, lasts, ActKind::Twin { node });
        }

        // The key 0 stands for a cluster without encryption.
        if self.plan.key > 0 && self.draw.chance(50) {
            let at = self.draw_start();
            let key = self.plan.key + 1;
            self.push(at, self.config.probe_interval * 6, ActKind::Rotate { key });
        }
        if self.plan.key == 0 && self.draw.chance(30) {
            let at = self.draw_start();
            let node = self.any_node();
            let count = self.draw.between(1, 40) as u16;
            // The node receives forged datagrams.
            self.push(at, Duration::ZERO, ActKind::Forge { node, count });
        }
    }

    /// Adds the arrival of a new node.
    fn add_arrival(&mut self) {
        let at = self.draw_start();
        let node = self.node_count;
        self.node_count += 1;
        self.push(at, Duration::ZERO, ActKind::Arrive { node });
    }

    /// Adds crashes and departures at random times, after each of which the node soon returns.
    fn add_churn(&mut self) {
        for _ in 0..self.draw.between(4, 16) {
            let at = self.draw_start();
            let lasts = self.draw_duration() / 4;
            let node = self.any_node();
            let back = self.draw.pick(&[AfterCrash::Fresh, AfterCrash::Snapshot]);
            let crash = self.draw.chance(70);
            let what = if crash {
                ActKind::Crash { node, back }
            } else {
                ActKind::Leave { node, back: true }
            };
            self.push(at, lasts, what);
        }
    }

    /// Draws the kind of one fault, with its parameters.
    fn draw_fault(&mut self) -> ActKind {
        match self.draw.below(100) {
            0..14 => {
                // An `OldSnapshot` is taken some time before the crash.
                let back = self.draw.pick(&[
                    AfterCrash::Never,
                    AfterCrash::Fresh,
                    AfterCrash::Alone,
                    AfterCrash::Snapshot,
                    AfterCrash::OldSnapshot,
                ]);
                let node = if back == AfterCrash::Never {
                    self.any_but_first_two()
                } else {
                    self.any_node()
                };
                ActKind::Crash { node, back }
            }
            14..20 => {
                let back = self.draw.chance(60);
                let node = if back {
                    self.any_node()
                } else {
                    self.any_but_first_two()
                };
                ActKind::Leave { node, back }
            }
            // Datagrams wait for a paused process. A suspended machine receives nothing, and its clock stands still.
            20..25 => ActKind::Pause { node: self.any_node() },
            25..28 => ActKind::Suspend { node: self.any_node() },
            28..33 => {
                let most = self.config.probe_timeout / 100 * self.draw.between(30, 300) as u32;
                ActKind::Starve { node: self.any_node(), most: span(most) }
            }
            33..37 => {
                let service = Span::from_millis(self.draw.between(1, 60) as u32);
                ActKind::Slow {
                    node: self.any_node(),
                    service,
                    waiting: self.draw.between(2, 60) as u32,
                }
            }
            37..50 => self.draw_cut(),
            50..56 => self.draw_group_act(|nodes| ActKind::Swizzle { nodes }),
            56..84 => self.draw_network_fault(),
            84..90 => {
                let delay = self.config.probe_timeout / 100 * self.draw.between(1, 200) as u32;
                let per_mille = self.draw.between(0, 600) as u32;
                // The node's datagrams are lost at the rate `per_mille`, and delayed.
                ActKind::Impair {
                    node: self.any_node(),
                    per_mille,
                    delay: span(delay),
                }
            }
            _ => {
                let protocol = self.draw_reconfiguration();
                self.draw_group_act(|nodes| ActKind::Reconfigure { nodes, protocol: Box::new(protocol) })
            }
        }
    }

    /// Draws a configuration for a `Reconfigure` act. If its probe timeout is too short for the network's latency, only
    /// its strategy and fan-out are used, and the other settings stay as they were.
    fn draw_reconfiguration(&mut self) -> Protocol {
        let old = &self.plan.protocol;
        let new = draw_protocol(&mut self.draw, Some(old));
        let config = new.config().expect("all ranges are valid");
        let [_, latency_max] = self.plan.latency;
        if config.probe_timeout >= latency_max.get() * 4 {
            return new;
        }

        Protocol {
            strategy: new.strategy,
            fanout: new.fanout,
            ..old.clone()
        }
    }

    /// Draws a group of any size, up to all nodes, and builds an act for it with `make_act`.
    fn draw_group_act(&mut self, make_act: impl FnOnce(Vec<NodeId>) -> ActKind) -> ActKind {
        let size_max = self.node_count as usize;
        make_act(self.draw_group(size_max))
    }

    /// Draws a partition, or a cut of the links between two groups.
    fn draw_cut(&mut self) -> ActKind {
        let half = (self.node_count / 2) as usize;
        match self.draw.below(3) {
            0 => ActKind::Partition { side: self.draw_group(half) },
            1 => ActKind::Partition { side: vec![self.any_node()] },
            _ => {
                let from = self.draw_group(half);
                let one_way = self.draw.chance(60);
                let to: Vec<NodeId> = self
                    .draw_group(half)
                    .into_iter()
                    .filter(|node| !from.contains(node))
                    .collect();
                if to.is_empty() {
                    ActKind::Partition { side: from }
                } else {
                    ActKind::Block { from, to, one_way }
                }
            }
        }
    }

    /// Cuts a node off from all other nodes except one helper. Afterwards that helper loses its link too, and only a
    /// second helper reaches the node.
    fn add_detours(&mut self) {
        let all: Vec<NodeId> = (0..self.node_count).collect();
        let mut at = self.draw_start() / 2;
        let lasts = self.draw_duration();
        let chosen = self.draw.sample(3, &all);
        let target = chosen[0];

        for helper in &chosen[1..] {
            let from = all
                .iter()
                .copied()
                .filter(|node| *node != target && node != helper)
                .collect();
            self.push(at, lasts, ActKind::Block { from, to: vec![target], one_way: false });
            at = (at + lasts).min(self.plan.span.get());
        }
    }

    /// Draws a fault that affects the datagrams of the whole network.
    fn draw_network_fault(&mut self) -> ActKind {
        let probe_timeout = self.config.probe_timeout;
        match self.draw.below(8) {
            0 | 1 => ActKind::Loss { per_mille: self.draw.between(50, 700) as u32 },
            2 => ActKind::Delay {
                most: span(probe_timeout / 100 * self.draw.between(10, 300) as u32),
            },
            3 => ActKind::Duplicate { per_mille: self.draw.between(50, 900) as u32 },
            4 => ActKind::Reorder {
                by: span((probe_timeout / 100 * self.draw.between(1, 20) as u32).max(Duration::from_millis(1))),
            },
            5 => ActKind::Corrupt { per_mille: self.draw.between(20, 500) as u32 },
            6 => ActKind::Truncate { per_mille: self.draw.between(20, 500) as u32 },
            _ => ActKind::Mtu { bytes: self.draw.between(100, 600) as u32 },
        }
    }

    /// Adds the commands of applications, which are drawn from the stream `draw`.
    fn add_commands(&mut self, draw: &mut RandomStream) {
        core::mem::swap(&mut self.draw, draw);
        for _ in 0..self.draw.between(2, 12) {
            let at = self.draw_start();
            let lasts = self.draw_duration();
            let what = self.draw_command();
            self.push(at, lasts, what);
        }
    }

    /// Sometimes adds an overload, in which up to four nodes at the same time offer more events than the event store
    /// holds. It is more likely with a small store, which is cheap to overload.
    fn add_overload(&mut self, draw: RandomStream) {
        self.draw = draw;
        // The capacity is in events, for a typical payload of 100 bytes.
        let store_capacity = self.config.events_max.min(self.config.event_bytes_max / 100) as u32;
        if self.plan.nodes > 16 || !self.draw.chance(if store_capacity < 1_000 { 80 } else { 10 }) {
            return;
        }

        let at = self.draw_start();
        for node in self.draw_group(4) {
            let lasts = if self.draw.chance(30) {
                Duration::ZERO
            } else {
                self.draw_duration()
            };
            let count =
                OVERLOAD_EVENTS_MIN + self.draw.between(store_capacity.into(), 2 * u64::from(store_capacity)) as u32;
            let len = self.draw.pick(&[10, 100, 100, 300]);
            let priority = self.draw.pick(&[1, 1, 1, 1, 0, 2]);
            let events = ActKind::Events {
                node,
                count,
                len,
                priority,
                // A lifetime of 0 stands for the configured `event_lifetime`.
                lifetime: Span::default(),
            };
            self.push(at, lasts, events);
        }
    }

    /// Draws one command of an application: events, a query, new metadata or messages.
    fn draw_command(&mut self) -> ActKind {
        let lifetime = self.config.event_lifetime;
        let node = self.any_node();

        match self.draw.below(10) {
            0..6 => ActKind::Events {
                node,
                count: if self.draw.chance(10) {
                    self.draw.between(20, 60) as u32
                } else {
                    self.draw.between(1, 8) as u32
                },
                len: self.draw.between(0, 120) as u32,
                priority: self.draw.pick(&[1, 1, 1, 0, 2, 3]),
                lifetime: if self.draw.chance(20) {
                    span(lifetime / 16 * self.draw.between(1, 15) as u32)
                } else {
                    Span::default()
                },
            },
            6 => ActKind::Query {
                node,
                deadline: span(lifetime / 16 * self.draw.between(1, 12) as u32),
                receipts: self.draw.chance(50),
            },
            7 | 8 => ActKind::Metadata { node, len: self.draw.below(120) as u8 },
            _ => ActKind::Messages {
                node,
                to: self.any_node(),
                count: self.draw.between(1, 20) as u32,
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_seed_has_a_valid_plan_that_survives_its_text() {
        // The first number is for a small test run, and the second for a full one.
        for seed in 0..hearsay_testing::size(300, 2_000) {
            let plan = plan(seed);
            plan.check().unwrap_or_else(|error| panic!("{seed}: {error:#}"));
            assert_eq!(Plan::parse(&plan.to_text()).unwrap(), plan, "{seed}");
        }
    }

    #[test]
    fn the_seeds_cover_all_kinds_of_acts_strategies_and_sizes() {
        let plans: Vec<Plan> = (0..300).map(plan).collect();
        let names: BTreeSet<&str> = plans
            .iter()
            .flat_map(|plan| &plan.acts)
            .map(|act| act.what.name())
            .collect();
        assert_eq!(names.len(), 33, "{names:?}");

        let strategies: BTreeSet<_> = plans
            .iter()
            .map(|plan| plan.protocol.strategy.map(|name| name as u8))
            .collect();
        assert_eq!(strategies.len(), 4);

        assert!(plans.iter().any(|plan| plan.nodes == 3) && plans.iter().any(|plan| plan.nodes > 30));
        assert!(plans.iter().any(|plan| plan.key > 0) && plans.iter().any(|plan| plan.key == 0));
    }
}
