//! Extracts the spread of events, the traffic and the failure detection from the records of one simulated cluster. The
//! propagation gate compares these figures with a stored baseline.
//!
//! Times are in nanoseconds unless stated otherwise, and a node's life is referred to by its index in `Run::lives`.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use event_log::plan::{Action, ExtendedPlan, Fault};
use event_log::record::{EventKey, Line, MemberState, RecordBody};

/// The time of something that has not happened.
const NEVER: u64 = u64::MAX;

/// One life of a node, from its start to its exit or crash. A restart begins another life.
#[derive(Debug)]
struct Life {
    name: String,
    born: u64,
    gone: u64,
    /// The periods in which the node slept or was cut off, each as the fault's index, the start and the end.
    outages: Vec<(u32, u64, u64)>,
    /// The greatest incarnation that any node has recorded for this node.
    incarnation: u32,
    /// The greatest recorded incarnation of the previous life at the same address, if there was one.
    previous: Option<u32>,
    /// The time at which each observer declared the node dead. It is `None` unless the node was killed.
    declared: Option<BTreeMap<usize, u64>>,
    /// The time at which the next life at the same address started.
    replaced: u64,
}

impl Life {
    /// Returns whether the node had no outage between `from` and `to`.
    fn is_awake(&self, from: u64, to: u64) -> bool {
        !self.outages.iter().any(|&(_, start, end)| start <= to && end > from)
    }
}

#[derive(Debug, Default)]
struct Event {
    /// The lives that learnt the event, each with the time, in order. The origin is the first.
    receipts: Vec<(usize, u64)>,
    /// The lives that lacked the event when the wait for it ended, in ascending order.
    missing: Vec<usize>,
}

/// The facts of one run, collected from its records.
#[derive(Debug)]
pub(super) struct Run {
    /// The indices of the faults that make their nodes sleep or cut them off. A partition of single links does neither.
    outages: Vec<u32>,
    lives: Vec<Life>,
    by_name: BTreeMap<String, usize>,
    by_addr: BTreeMap<SocketAddr, usize>,
    events: BTreeMap<EventKey, Event>,
    /// For each node, the total bytes that it had sent at its first and at its last traffic record.
    bytes: BTreeMap<String, (u64, u64)>,
    started: u64,
    ended: u64,
    /// The number of events that some node lacked when the wait for them ended.
    pub(super) incomplete: u64,
    /// The number of times that a node declared a running node dead.
    pub(super) false_deaths: u64,
}

/// The milliseconds until half, and until all, of a set of nodes knew an event.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Spread {
    pub(super) half: f64,
    pub(super) all: f64,
}

impl Spread {
    /// Computes the spread among `nodes` nodes from their sorted times in nanoseconds. Nodes without a time count with
    /// the last time.
    fn of(times: &[u64], nodes: usize) -> Self {
        let millis_at = |rank: usize| times[rank.min(times.len() - 1)] as f64 / 1e6;
        Self {
            half: millis_at(nodes.div_ceil(2) - 1),
            all: millis_at(nodes - 1),
        }
    }
}

impl Run {
    pub(super) fn new(plan: &ExtendedPlan, setting: &str) -> Self {
        let is_outage = |(index, fault): &(u32, &Fault)| {
            matches!(fault.action(), Ok(Action::Sleep(_) | Action::Partition(_)))
                && plan.fault_options(setting, *index).peers.is_none()
        };

        let faults = plan
            .plan
            .setting(setting)
            .into_iter()
            .flat_map(|setting| &setting.faults);
        Self {
            outages: (0..).zip(faults).filter(is_outage).map(|(index, _)| index).collect(),
            lives: Vec::new(),
            by_name: BTreeMap::new(),
            by_addr: BTreeMap::new(),
            events: BTreeMap::new(),
            bytes: BTreeMap::new(),
            started: NEVER,
            ended: NEVER,
            incomplete: 0,
            false_deaths: 0,
        }
    }

    /// Processes the next line of the run's records.
    pub(super) fn read(&mut self, line: Line) {
        let at = line.record.at_ns;
        let node = self.by_name.get(&line.node).copied();
        match (line.record.what, node) {
            (RecordBody::RunStarted { .. }, _) => self.started = at,
            (RecordBody::RunEnded { .. }, _) => self.ended = at,
            (RecordBody::NodeAdded { name, addr }, _) => self.add(name, addr, at),
            (RecordBody::NodeKilled { name }, _) => {
                if let Some(&life) = self.by_name.get(&name) {
                    self.lives[life].gone = at;
                    self.lives[life].declared = Some(BTreeMap::new());
                }
            }
            (RecordBody::NodeStopped, Some(life)) if self.ended == NEVER => self.lives[life].gone = at,
            (RecordBody::EventStarted { event, .. } | RecordBody::EventReceived { event, .. }, Some(life)) => {
                self.events.entry(event).or_default().receipts.push((life, at));
            }
            (RecordBody::EventCompleted { event, expected, informed, missing }, _) => {
                self.complete(&event, expected.saturating_sub(informed) as usize, &missing);
            }
            (RecordBody::FaultApplied { fault, active }, Some(life)) => self.apply(life, fault, active, at),
            (RecordBody::MemberChanged { member, state, incarnation, .. }, Some(observer)) => {
                self.change(observer, member, state, incarnation, at);
            }
            (RecordBody::Traffic { bytes_sent, .. }, _) => {
                let (_, last) = self.bytes.entry(line.node).or_insert((bytes_sent, bytes_sent));
                *last = bytes_sent;
            }
            _ => {}
        }
    }

    /// Adds a new life, which replaces any previous life at the same address.
    fn add(&mut self, name: String, addr: SocketAddr, started_at: u64) {
        self.by_name.insert(name.clone(), self.lives.len());
        let previous = self.by_addr.insert(addr, self.lives.len()).map(|previous| {
            self.lives[previous].replaced = started_at;
            self.lives[previous].incarnation
        });

        self.lives.push(Life {
            name,
            born: started_at,
            gone: NEVER,
            outages: Vec::new(),
            incarnation: previous.unwrap_or(0),
            previous,
            declared: None,
            replaced: NEVER,
        });
    }

    /// Records that the wait for an event ended while `lacking` nodes did not have it. `named` lists the first of those
    /// nodes, and may be incomplete.
    fn complete(&mut self, key: &EventKey, lacking: usize, named: &[String]) {
        let Some(event) = self.events.get_mut(key).filter(|_| lacking > 0) else {
            return;
        };
        self.incomplete += 1;

        let mut knows = vec![false; self.lives.len()];
        for &(life, _) in &event.receipts {
            knows[life] = true;
        }
        let start = event.receipts[0].1;
        let is_awaited = |life: &Life| {
            life.gone == NEVER && life.born <= start && (lacking > named.len() || named.contains(&life.name))
        };
        event.missing = (0..knows.len())
            .filter(|&life| !knows[life] && is_awaited(&self.lives[life]))
            .collect();
    }

    /// Records the start (`active`) or the end of a fault at one node.
    fn apply(&mut self, life: usize, fault: u32, active: bool, at: u64) {
        let outages = &mut self.lives[life].outages;
        if !active {
            for (index, _, end) in outages {
                if *index == fault && *end == NEVER {
                    *end = at;
                }
            }
        } else if self.outages.contains(&fault) {
            outages.push((fault, at, NEVER));
        }
    }

    /// Records that `observer` saw the state of `member` change, and notes a detected crash or a false death.
    fn change(&mut self, observer: usize, member: SocketAddr, state: MemberState, incarnation: u32, at: u64) {
        let Some(member) = self.by_addr.get(&member).map(|&life| &mut self.lives[life]) else {
            return;
        };
        member.incarnation = member.incarnation.max(incarnation);
        if state != MemberState::Dead {
            return;
        }

        // After a restart, a death counts as false only if its incarnation is above that of the previous life.
        if let Some(declared) = &mut member.declared {
            declared.entry(observer).or_insert(at);
        } else if member.gone == NEVER && member.previous.is_none_or(|previous| incarnation > previous) {
            self.false_deaths += 1;
        }
    }

    /// Returns the bytes that a node sent on average.
    pub(super) fn bytes(&self) -> f64 {
        self.bytes
            .values()
            .map(|&(first, last)| last.saturating_sub(first) as f64)
            .sum::<f64>()
            / self.nodes() as f64
    }

    fn nodes(&self) -> usize {
        self.bytes.len().max(1)
    }

    /// Returns the spread of each event among all nodes that ever got it.
    pub(super) fn spreads(&self) -> impl Iterator<Item = Spread> {
        self.events.values().map(|Event { receipts, .. }| {
            let times: Vec<u64> = receipts.iter().map(|&(_, at)| at - receipts[0].1).collect();
            Spread::of(&times, self.nodes())
        })
    }

    /// Returns the spread of each event among the nodes that were awake until they received it, and whether all of
    /// these nodes received it within `limit` nanoseconds. A node that did not is counted with the time `limit`.
    pub(super) fn awake_spreads(&self, limit: u64) -> impl Iterator<Item = (Spread, bool)> {
        self.events.values().map(move |Event { receipts, missing }| {
            let start = receipts[0].1;
            let in_time = receipts[1..]
                .iter()
                .filter(|(life, _)| missing.binary_search(life).is_err())
                .copied();
            let gone = self
                .gone_without(receipts, start + limit)
                .filter(|life| missing.binary_search(life).is_err());
            let lacking = missing.iter().copied().chain(gone);
            let arrivals = in_time.chain(lacking.map(|life| (life, NEVER)));

            let awake = arrivals.filter(|&(life, at)| {
                self.lives[life].born <= start && self.lives[life].is_awake(start, at.min(start + limit))
            });

            let mut times: Vec<u64> = awake.map(|(_, at)| at - start).chain([0]).collect();
            let is_finished = times.iter().all(|&time| time <= limit);
            times.iter_mut().for_each(|time| *time = limit.min(*time));
            times.sort_unstable();
            (Spread::of(&times, times.len()), is_finished)
        })
    }

    /// Returns the nodes that crashed or left after an event's `deadline` without ever receiving the event. In a stream
    /// of events the wait ends after the deadline, so it may no longer list these nodes as missing. Nodes that were
    /// added during the run are left out, because they may not have joined by then.
    fn gone_without(&self, receipts: &[(usize, u64)], deadline: u64) -> impl Iterator<Item = usize> {
        let is_candidate = move |life: &Life| life.born <= self.started && (deadline + 1..NEVER).contains(&life.gone);
        let candidates = (0..self.lives.len()).filter(move |&life| is_candidate(&self.lives[life]));
        candidates.filter(|life| receipts.iter().all(|(receiver, _)| receiver != life))
    }

    /// Returns, for each crash, the milliseconds until the last awake survivor declared the node dead. A survivor that
    /// never did so counts until the crashed node's restart or the end of the run, unless that survivor joined during
    /// the run and may never have known the node.
    pub(super) fn detections(&self) -> impl Iterator<Item = f64> {
        self.lives.iter().filter_map(|crashed| {
            let declared = crashed.declared.as_ref()?;
            let end = crashed.replaced.min(self.ended);
            let detection_time = |(observer, life): (usize, &Life)| {
                let waits = life.born <= self.started && life.gone > end;
                let at = declared.get(&observer).copied().or(waits.then_some(end))?;
                (life.born <= crashed.gone && life.is_awake(crashed.gone, at)).then_some(at - crashed.gone)
            };

            let last = self.lives.iter().enumerate().filter_map(detection_time).max();
            // If no survivor stayed awake, use the declarations of the survivors that woke up.
            let last = last.or(declared.values().max().map(|at| at - crashed.gone));
            Some(last.unwrap_or(end - crashed.gone) as f64 / 1e6)
        })
    }
}
