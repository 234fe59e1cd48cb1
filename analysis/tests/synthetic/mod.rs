//! Builds logs of clusters that never ran, as input for the tests of the analysis.
//!
//! A test either adds records to a `Script` itself, or calls `simulate`. That function is a small, deterministic
//! simulation of push-pull gossip in which each node's rounds have a random phase. The logs are written by the same
//! writer as real logs.

#![allow(dead_code, unreachable_pub, reason = "each test file uses a part of it")]

pub mod sweep;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::Path;

use analysis::stats::{below, rng, unit};
use gossip_plan::{Action, Backend, Nodes, Plan, RunKey, node_name};
use gossip_records::SCHEMA;
use gossip_records::manifest::{Machine, Manifest};
use gossip_records::record::{EventKey, FaultCounts, Line, MASTER, MemberState, Record, RecordBody, Via};
use gossip_records::write::Writer;
use rand_xoshiro::Xoshiro256PlusPlus;

/// Nanoseconds in a millisecond.
pub const MS: u64 = 1_000_000;

/// The time at which the first run begins, in nanoseconds.
pub const START: u64 = 1_000_000 * MS;

/// Returns the manifest of `plan`.
pub fn manifest(plan: Plan) -> Manifest {
    Manifest {
        schema: SCHEMA,
        name: "synthetic".to_owned(),
        plan_sha256: plan.sha256(),
        seed: plan.seed,
        plan,
        backend: Backend::Sim,
        version: "0.1.0".to_owned(),
        commit: "0123456789abcdef".to_owned(),
        dirty: false,
        executable_crc32: None,
        machine: Machine {
            cpu: "a processor".to_owned(),
            cores: 2,
            memory_bytes: 4_000_000_000,
            kernel: "Linux 6.1".to_owned(),
            load: "0.10".to_owned(),
        },
        clock_error_ns: 0,
        started: "2026-01-01T00:00:00Z".to_owned(),
        started_ns: START,
        trace_hash: None,
        simulation: None,
        part: None,
        awaited: None,
        node_program: None,
    }
}

/// Returns the gossip address of node `index`.
pub fn addr(index: u32) -> SocketAddr {
    SocketAddr::from(([10, 77, (index >> 8) as u8, (index & 255) as u8 + 1], 7946))
}

/// The lines of a log under construction. It numbers the records of each node consecutively.
#[derive(Default)]
pub struct Script {
    pub lines: Vec<Line>,
    /// The number of the next record, by node name.
    next_numbers: BTreeMap<String, u64>,
}

impl Script {
    /// Adds a record of the master.
    pub fn record_master(&mut self, run: u32, at_ns: u64, what: RecordBody) {
        self.record(run, MASTER, at_ns, what);
    }

    /// Adds a record of the node with this index.
    pub fn record_node(&mut self, run: u32, index: u32, at_ns: u64, what: RecordBody) {
        self.record(run, &node_name(index), at_ns, what);
    }

    /// Adds a record under any name, such as `network/n002`.
    pub fn record(&mut self, run: u32, node: &str, at_ns: u64, what: RecordBody) {
        let number = self.next_numbers.entry(node.to_owned()).or_default();
        let record = Record { number: *number, at_ns, what };
        *number += 1;
        self.lines.push(Line { run, node: node.to_owned(), record });
    }

    /// Restarts the numbering of a node's records at 0, as a restart of its process does.
    pub fn restart(&mut self, index: u32) {
        self.next_numbers.remove(&node_name(index));
    }

    /// Writes all lines to `path`.
    pub fn write(&self, path: &Path, manifest: &Manifest) {
        let mut writer = Writer::create(path, manifest).expect("the folder is new");
        for line in &self.lines {
            if line.record.number == 0 {
                writer.restart(&line.node);
            }
            assert!(
                writer.write(line).expect("the disk has room"),
                "a record was written twice: {line:?}"
            );
        }
        writer.flush().expect("the disk has room");
    }
}

/// A node of the simulated cluster.
#[derive(Clone)]
struct SyntheticNode {
    index: u32,
    /// The offset of the node's gossip rounds, as a fraction of the interval.
    phase: f64,
    /// The number of datagrams that the node has sent, which is also the number that it has received.
    datagrams: u64,
    counts: FaultCounts,
    /// The time at which the node started.
    started_at: u64,
}

/// Simulates all runs of `plan` and returns their log.
pub fn simulate(plan: &Plan) -> Script {
    let mut script = Script::default();
    let mut rng = rng(plan.seed, "synthetic");
    let mut nodes: Vec<SyntheticNode> = Vec::new();
    let mut next_index = 0;
    let mut now = START;

    for (run, key) in (0u32..).zip(plan.runs().into_iter().map(|run| run.key)) {
        let joined = key.size - nodes.len() as u32;
        while nodes.len() < key.size as usize {
            let index = next_index;
            next_index += 1;
            script.record_master(
                run,
                now,
                RecordBody::NodeAdded { name: node_name(index), addr: addr(index) },
            );
            let started = RecordBody::NodeStarted {
                addr: addr(index),
                version: "0.1.0".into(),
                receive_buffer_bytes: Some(425_984),
            };
            script.record_node(run, index, now, started);
            nodes.push(SyntheticNode {
                index,
                phase: unit(&mut rng),
                datagrams: 0,
                counts: FaultCounts::default(),
                started_at: now,
            });
        }

        let took_ns = 900 * MS + u64::from(key.size) * 10 * MS;
        now += took_ns;
        script.record_master(run, now, RecordBody::Converged { size: key.size, took_ns, joined });

        now = SyntheticRun {
            plan,
            script: &mut script,
            rng: &mut rng,
            nodes: &mut nodes,
            run,
            key,
        }
        .simulate(now);
    }

    script
}

/// The state of one simulated run. Its methods identify a node by its *place*, which is its position in `nodes`.
struct SyntheticRun<'a> {
    plan: &'a Plan,
    script: &'a mut Script,
    rng: &'a mut Xoshiro256PlusPlus,
    nodes: &'a mut Vec<SyntheticNode>,
    run: u32,
    key: RunKey,
}

/// The gossip interval.
const INTERVAL_MS: f64 = 100.0;
/// The number of nodes that each node calls in a round.
const FANOUT: usize = 1;

impl SyntheticRun<'_> {
    /// Simulates the run from the time `start`: its faults, its events and its traffic. Returns the time at which the
    /// next run can begin.
    fn simulate(mut self, start: u64) -> u64 {
        let run = self.run;
        let setting = self.plan.setting(&self.key.setting).expect("planned").clone();
        let faults = setting.faults.iter().map(ToString::to_string).collect();
        self.script
            .record_master(run, start, RecordBody::RunStarted { key: self.key.clone(), faults });
        self.record_counters(start);

        let mut loss = 0.0;
        let mut delay = 0.0;
        // A fault that is not for all nodes takes its nodes from the end of `nodes`, so that no node gets two such
        // faults. The places below `free` are still unused.
        let mut free = self.nodes.len();
        // A sleep is (place, start, end). The other two lists hold (place, time).
        let mut sleeps = Vec::new();
        let mut leavers = Vec::new();
        let mut killed = Vec::new();
        for (fault, spec) in (0u32..).zip(&setting.faults) {
            let count = self.target_count(&spec.nodes);
            let places: Vec<usize> = if spec.nodes == Nodes::All {
                (0..count).collect()
            } else {
                free -= count;
                (free..free + count).collect()
            };
            let at = start + spec.at.get().as_nanos() as u64;

            for place in places {
                let index = self.nodes[place].index;
                let order = RecordBody::FaultOrdered {
                    fault,
                    text: spec.to_string(),
                    target: node_name(index),
                };
                self.script.record_master(run, at, order);

                match spec.action {
                    Action::Loss(spec, _) => loss = spec.probability.value(),
                    Action::Delay(spec) => delay = spec.mean.get().as_secs_f64() * 1e3,
                    Action::Sleep(spec) => sleeps.push((place, at, at + spec.duration.get().as_nanos() as u64)),
                    Action::Leave => leavers.push((place, at)),
                    Action::Crash(_) => killed.push((place, at)),
                    _ => {
                        unimplemented!("not in the synthetic cluster")
                    }
                }

                if !matches!(spec.action, Action::Crash(_) | Action::Leave) {
                    self.script
                        .record_node(run, index, at + MS, RecordBody::FaultApplied { fault, active: true });
                }
                if let Action::Sleep(spec) = spec.action {
                    let wake = at + MS + spec.duration.get().as_nanos() as u64;
                    self.script
                        .record_node(run, index, wake, RecordBody::FaultApplied { fault, active: false });
                    self.nodes[place].counts.sleep_dropped += 40;
                }
            }
        }

        let gone: Vec<(usize, u64)> = leavers.iter().chain(&killed).copied().collect();
        self.record_departures(&leavers, &killed);

        let quiet = self.plan.events.quiet.get().as_nanos() as u64;
        let mut t0 = start + 100 * MS;
        for index in 0..self.plan.events.count {
            let present: Vec<bool> = (0..self.nodes.len())
                .map(|p| gone.iter().all(|(place, at)| *place != p || *at > t0 + quiet))
                .collect();
            self.spread_event(index, t0, &present, &sleeps, loss, delay);
            t0 += quiet + (50.0 + 50.0 * unit(self.rng)) as u64 * MS;
        }

        let end = sleeps.iter().map(|sleep| sleep.2 + 600 * MS).fold(t0, u64::max);
        self.add_traffic(start, end, loss, delay);
        let gone_places: BTreeSet<usize> = gone.iter().map(|(place, _)| *place).collect();
        for place in gone_places.into_iter().rev() {
            self.nodes.remove(place);
        }
        self.record_counters(end);

        self.script
            .record_master(run, end, RecordBody::RunEnded { complete: true });
        end + 500 * MS
    }

    /// Returns the number of nodes that a fault applies to.
    fn target_count(&self, nodes: &Nodes) -> usize {
        match nodes {
            Nodes::All => self.nodes.len(),
            Nodes::Random(count) => *count as usize,
            Nodes::Named(names) => names.len(),
            Nodes::Share(_) => unimplemented!("not in the synthetic cluster"),
        }
    }

    /// Records the leaves and crashes, each given as (place, time), and how the remaining nodes learn of them.
    fn record_departures(&mut self, leavers: &[(usize, u64)], killed: &[(usize, u64)]) {
        let run = self.run;
        let away: Vec<usize> = leavers.iter().chain(killed).map(|(place, _)| *place).collect();

        for (place, at) in leavers {
            self.script
                .record_node(run, self.nodes[*place].index, at + 2 * MS, RecordBody::NodeStopped);
            self.record_state_changes(*place, *at, &away, &[(MemberState::Left, 5.0, 400.0)]);
        }

        for (place, at) in killed {
            let name = node_name(self.nodes[*place].index);
            self.script.record_master(run, *at, RecordBody::NodeKilled { name });
            self.record_state_changes(
                *place,
                *at,
                &away,
                &[(MemberState::Suspect, 900.0, 500.0), (MemberState::Dead, 3500.0, 500.0)],
            );
        }
    }

    /// Records that all nodes except those in `away` see the node at place `subject` change its state. Each entry of
    /// `states` has the new state, the earliest delay after `at`, and the width of the random range of delays, both in
    /// milliseconds.
    fn record_state_changes(&mut self, subject: usize, at: u64, away: &[usize], states: &[(MemberState, f64, f64)]) {
        let member = addr(self.nodes[subject].index);
        for place in (0..self.nodes.len()).filter(|place| !away.contains(place)) {
            for (state, from, width) in states {
                let when = at + ((from + width * unit(self.rng)) * 1e6) as u64;
                let what = RecordBody::MemberChanged {
                    member,
                    state: *state,
                    incarnation: Some(0),
                    from: None,
                };
                self.script.record_node(self.run, self.nodes[place].index, when, what);
            }
        }
    }

    /// Spreads one event from the time `t0` by push-pull gossip, and records its receipts. Sleeping nodes receive it by
    /// anti-entropy after they wake. `present` says for each place whether the node is still in the cluster, and
    /// `delay` is in milliseconds.
    fn spread_event(
        &mut self,
        index: u32,
        t0: u64,
        present: &[bool],
        sleeps: &[(usize, u64, u64)],
        loss: f64,
        delay: f64,
    ) {
        let count = self.nodes.len();
        let asleep = |place: usize, at: u64| {
            sleeps
                .iter()
                .any(|&(sleeper, from, until)| sleeper == place && from <= at && at < until + MS)
        };
        let reachable: Vec<bool> = (0..count).map(|place| present[place] && !asleep(place, t0)).collect();

        let mut origin = below(self.rng, count);
        while !reachable[origin] {
            origin = below(self.rng, count);
        }
        let key = EventKey::new(
            addr(self.nodes[origin].index),
            u64::from(self.run) * 1000 + u64::from(index),
        );
        let start = RecordBody::EventStarted { event: key.clone(), index, payload_bytes: 64 };
        self.script.record_node(self.run, self.nodes[origin].index, t0, start);

        // For each node: when it learnt the event, in milliseconds after `t0`, and over how many hops.
        let mut learnt: Vec<Option<(f64, u8)>> = vec![None; count];
        learnt[origin] = Some((0.0, 0));

        // The calls of all nodes in 60 rounds, as (time, caller).
        let mut calls: Vec<(f64, usize)> = Vec::new();
        for round in 0..60 {
            for (place, node) in self.nodes.iter().enumerate() {
                let since = (node.phase + t0 as f64 / 1e6 / INTERVAL_MS).fract();
                calls.push(((f64::from(round) + 1.0 - since) * INTERVAL_MS, place));
            }
        }
        calls.sort_by(|a, b| a.0.total_cmp(&b.0));

        // The receipts, as (time, receiver, hops, sender, path).
        let mut receipts: Vec<(f64, usize, u8, usize, Via)> = Vec::new();
        for (at, caller) in calls {
            for _ in 0..FANOUT {
                let called = below(self.rng, count);
                let lost = unit(self.rng) < loss;
                if called == caller || lost || !reachable[caller] || !reachable[called] {
                    continue;
                }

                let knows = |place: usize, at: f64| learnt[place].filter(|(since, _)| *since <= at);
                // Each way takes 0.2 ms, in addition to the injected delay.
                let arrival = at + delay + 0.2;
                let answered = at + 2.0 * delay + 0.4;
                match (knows(caller, at), knows(called, arrival)) {
                    (Some((_, hops)), None) if learnt[called].is_none() => {
                        learnt[called] = Some((arrival, hops + 1));
                        receipts.push((arrival, called, hops + 1, caller, Via::Push));
                    }
                    (None, Some((_, hops))) if unit(self.rng) >= loss && learnt[caller].is_none() => {
                        learnt[caller] = Some((answered, hops + 1));
                        receipts.push((answered, caller, hops + 1, called, Via::Pull));
                    }
                    _ => {}
                }
            }
        }

        for (place, _, wake) in sleeps.iter().filter(|sleep| asleep(sleep.0, t0)) {
            // A sleeper receives the event 1 to 151 ms after it wakes, over two hops.
            let received_ms = (*wake + 1 - t0.min(*wake)) as f64 / 1e6 + 150.0 * unit(self.rng) + 1.0;
            receipts.push((received_ms, *place, 2, origin, Via::Sync));
        }

        let expected = reachable.iter().filter(|reachable| **reachable).count() as u32;
        let informed = learnt.iter().filter(|learnt| learnt.is_some()).count() as u32;
        for (at, place, hops, from, via) in receipts {
            let from = addr(self.nodes[from].index);
            let what = RecordBody::EventReceived {
                event: key.clone(),
                hops: Some(hops.into()),
                from: Some(from),
                via: Some(via),
            };
            self.script
                .record_node(self.run, self.nodes[place].index, t0 + (at * 1e6) as u64, what);
        }
        let completed = RecordBody::EventCompleted {
            event: key,
            expected,
            informed,
            missing: Vec::new(),
        };
        self.script
            .record_master(self.run, t0 + self.plan.events.quiet.get().as_nanos() as u64, completed);
    }

    /// Adds the datagrams between `start` and `end` to each node's counters, with their losses and delays.
    fn add_traffic(&mut self, start: u64, end: u64, loss: f64, delay: f64) {
        for node in self.nodes.iter_mut() {
            let sent = ((end - start) as f64 / 1e6 / INTERVAL_MS) as u64 * (2 * FANOUT as u64 + 1);
            node.datagrams += sent;
            // These count the outgoing and incoming datagrams that the fault models examined.
            node.counts.judged_out += sent;
            node.counts.judged_in += sent;

            if loss > 0.0 {
                node.counts.loss_trials += sent;
                node.counts.loss_expected += sent as f64 * loss;
                node.counts.loss_dropped += (0..sent).filter(|_| unit(self.rng) < loss).count() as u64;
            }

            if delay > 0.0 {
                node.counts.delayed += sent;
                for _ in 0..sent {
                    // The delay is uniform, with a standard deviation of 5 ms.
                    let drawn = (delay + 5.0 * (12.0f64).sqrt() * (unit(self.rng) - 0.5)) * 1e6;
                    node.counts.delay_sum_ns += drawn;
                    node.counts.delay_square_sum_ns2 += drawn * drawn;
                    // The timer releases each datagram 60 µs later than drawn.
                    node.counts.delay_late_sum_ns += 60_000.0;
                }
            }
        }
    }

    /// Records every node's traffic and fault counters at the time `at`.
    fn record_counters(&mut self, at: u64) {
        for node in self.nodes.iter() {
            let traffic = RecordBody::Traffic {
                datagrams_sent: node.datagrams,
                bytes_sent: node.datagrams * 90,
                datagrams_received: node.datagrams,
                bytes_received: node.datagrams * 90,
                receive_buffer_overflows: 0,
                cpu_ns: Some((at - node.started_at) / 500),
                resident_bytes: Some(2_400_000 + u64::from(node.index) * 1000),
            };
            self.script.record_node(self.run, node.index, at, traffic);
            self.script
                .record_node(self.run, node.index, at, RecordBody::Faults(node.counts));
        }
    }
}
