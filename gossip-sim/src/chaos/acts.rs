//! Carries out the acts of a chaos plan on the simulated cluster, and undoes them when they end.
//!
//! In the methods of `ChaosRun`, the parameter `index` is the position of an act in the plan. The nodes that an act
//! disturbs are reported to the checkers, which need to know which nodes are healthy.

use core::time::Duration;
use std::net::SocketAddr;

use gossip_core::names::with_name;
use gossip_core::raw::Command;
use gossip_core::wire::{Encoder, Item, Message, Rumor, RumorAttributes, Sender, Update};
use gossip_core::{Bytes, Claim, Config, EventOptions, INCARNATION_MAX, Keyring, MemberState, Priority, QueryOptions};
use hearsay_seeds::RandomStream;
use netem::Impairment;
use netem::spec::{Delay, Direction, Distribution, Loss, Probability, Span};

use super::plan::{Act, ActKind, AfterCrash, Disturbed, Plan, span};
use super::run::ChaosRun;
use crate::addresses::{Addresses as _, NodeId};
use crate::checkers::Start;
use crate::{Latency, Network, Restart};

/// The number of host numbers that are reserved for twins, directly above those of the plan's nodes.
pub(super) const TWINS_MAX: NodeId = 64;

/// The first host number of the made-up senders and members in forged datagrams.
const FIRST_FORGED_HOST: NodeId = 500;

/// The values from which the wrong clock readings of a restarted node are drawn, in seconds: from zero to 56 years.
const WRONG_CLOCK_SECONDS: [u64; 5] = [0, 1, 60, 3_600, 56 * 365 * 86_400];

/// One stage of an act, with the time at which it is due.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct ActStep {
    pub(super) at: Duration,
    /// The index of the act in the plan.
    pub(super) act: usize,
    pub(super) stage: ActStage,
}

/// Stage of an act.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ActStage {
    Begin,
    /// An intermediate step, numbered from 0. The parts are spread evenly over the act's duration.
    Part(u32),
    End,
}

/// Returns the steps of all acts, sorted by time.
pub(super) fn sorted_steps(plan: &Plan) -> Vec<ActStep> {
    let mut steps = Vec::new();
    for (index, act) in plan.acts.iter().enumerate() {
        let begin = act.at.get();
        let end = plan.end_of(act);
        steps.push(ActStep { at: begin, act: index, stage: ActStage::Begin });
        let parts = part_count(&act.what);
        for part in 0..parts {
            let at = begin + (end - begin) * part / parts;
            steps.push(ActStep { at, act: index, stage: ActStage::Part(part) });
        }
        steps.push(ActStep { at: end, act: index, stage: ActStage::End });
    }

    steps.sort_by_key(|step| (step.at, step.act, step.stage));
    steps
}

/// Returns the number of intermediate steps between the beginning and the end of an act.
fn part_count(kind: &ActKind) -> u32 {
    match kind {
        // A swizzle cuts its nodes off one by one, and then reconnects them one by one.
        ActKind::Swizzle { nodes } => 2 * nodes.len() as u32,
        ActKind::Rotate { .. } | ActKind::Crash { back: AfterCrash::OldSnapshot, .. } => 2,
        ActKind::Events { count, .. } | ActKind::Messages { count, .. } => *count,
        _ => 0,
    }
}

/// Returns true if any act of the plan corrupts or truncates datagrams.
pub(super) fn damages_datagrams(plan: &Plan) -> bool {
    plan.acts
        .iter()
        .any(|act| matches!(act.what, ActKind::Corrupt { .. } | ActKind::Truncate { .. }))
}

/// Returns `len` bytes of test metadata for a node. If the configuration enables the name index and `len` is not 0, the
/// node's name is put in front of them.
pub(super) fn test_metadata(config: &Config, node: NodeId, len: usize) -> Vec<u8> {
    let filler: Vec<u8> = (0..len)
        .map(|at| (at as u8).wrapping_mul(31).wrapping_add(node as u8))
        .collect();
    match with_name(&format!("node-{node}"), &filler) {
        Some(named) if config.name_index && len > 0 => named,
        _ => filler,
    }
}

impl ChaosRun<'_> {
    /// Carries out one stage of an act. If the act was skipped at its beginning, its later stages do nothing.
    pub(super) fn perform_stage(&mut self, index: usize, stage: ActStage) {
        let plan = self.plan;
        let act = &plan.acts[index];
        match stage {
            ActStage::Begin => self.begin_act(index, act),
            ActStage::Part(part) if self.in_progress[index] => self.perform_part(index, act, part),
            ActStage::Part(_) => {}
            ActStage::End => {
                if core::mem::take(&mut self.in_progress[index]) {
                    self.trace_note(|| format!("act {index} ends: {}", act.what.name()));
                    self.end_act(index, act);
                    self.report_fault_end(&act.what);
                }
            }
        }
    }

    /// Reports to the checkers that the nodes which an act affects now have a fault.
    fn report_fault_start(&mut self, kind: &ActKind) {
        let now = self.now();
        let world = self.suite().world_mut(now);
        match kind.disturbs() {
            Disturbed::Nobody => {}
            Disturbed::Nodes(nodes) => nodes.into_iter().for_each(|node| world.disturb(node)),
            Disturbed::All => world.disturb_all(),
        }
    }

    /// Reports to the checkers that the fault of an act has ended. This reverses `report_fault_start`.
    fn report_fault_end(&mut self, kind: &ActKind) {
        let now = self.now();
        let world = self.suite().world_mut(now);
        match kind.disturbs() {
            Disturbed::Nobody => {}
            Disturbed::Nodes(nodes) => nodes.into_iter().for_each(|node| world.relieve(node)),
            Disturbed::All => world.relieve_all(),
        }
    }

    /// Returns true if a node is running and has not left the cluster.
    fn is_live(&self, node: NodeId) -> bool {
        self.cluster.is_up(node) && !self.cluster.has_left(node)
    }

    /// Begins an act if it is possible, and records it as being in progress.
    fn begin_act(&mut self, index: usize, act: &Act) {
        // An act is skipped if its node is not in the required state, for example because it has crashed.
        let possible = match &act.what {
            ActKind::Crash { node, .. }
            | ActKind::Pause { node }
            | ActKind::Suspend { node }
            | ActKind::Forge { node, .. }
            | ActKind::Starve { node, .. }
            | ActKind::Slow { node, .. }
            | ActKind::Impair { node, .. } => self.cluster.is_up(*node),
            ActKind::Leave { node, .. }
            | ActKind::Twin { node }
            | ActKind::Metadata { node, .. }
            | ActKind::Events { node, .. }
            | ActKind::Query { node, .. }
            | ActKind::Messages { node, .. } => self.is_live(*node),
            ActKind::Arrive { node } => self.cluster.get(*node).is_none(),
            _ => true,
        };
        if !possible {
            return;
        }

        self.trace_note(|| format!("act {index}: {:?}", act.what));
        self.in_progress[index] = true;
        *self.tally.acts.entry(act.what.name()).or_default() += 1;

        self.report_fault_start(&act.what);
        self.apply_act(index, act);
    }

    /// Gives a node test metadata of `len` bytes. A process that took over an address under a new name keeps that name.
    fn set_metadata(&mut self, node: NodeId, len: usize) {
        let mut metadata = test_metadata(&self.config, node, len);
        if let Some(name) = self.replacement_names.get(&node) {
            metadata = with_name(name, &metadata).expect("a short name");
        }
        let _ = self.command(node, &Command::SetMetadata { metadata: metadata.into() });
    }

    /// Applies the initial effect of an act.
    fn apply_act(&mut self, index: usize, act: &Act) {
        let duration = self.plan.end_of(act) - act.at.get();
        match &act.what {
            ActKind::Crash { node, back: AfterCrash::OldSnapshot } => {
                // Only the snapshot is taken now. The node crashes halfway through the act, in `perform_part`.
                let mut bytes = Vec::new();
                self.cluster.node(*node).snapshot(self.cluster.clock(*node), &mut bytes);
                self.old_snapshots.insert(index, (*node, bytes.into()));
            }
            ActKind::Crash { node, .. } => self.cluster.crash(*node),
            ActKind::Leave { node, .. } => {
                let _ = self.command(*node, &Command::Leave);
            }
            ActKind::Arrive { node } => {
                self.start_node(*node);
                let seeds = self.draw_seeds(*node, "arrive");
                self.join(*node, &seeds);
            }
            ActKind::Pause { node } => {
                let now = self.now();
                self.suite().world_mut(now).record_pause(duration);
                self.cluster.pause(*node, duration);
            }
            ActKind::Suspend { node } => self.suspend(*node, duration),
            ActKind::Forge { node, count } => self.inject_forgeries(*node, *count),
            ActKind::Starve { .. } | ActKind::Slow { .. } => self.apply_cpu_faults(act.what.nodes()[0]),
            ActKind::Block { .. } | ActKind::Partition { .. } => self.apply_blocks(),
            ActKind::Impair { node, per_mille, delay } => self.impair(*node, index, *per_mille, *delay),
            ActKind::Loss { .. }
            | ActKind::Delay { .. }
            | ActKind::Duplicate { .. }
            | ActKind::Reorder { .. }
            | ActKind::Corrupt { .. }
            | ActKind::Truncate { .. }
            | ActKind::Mtu { .. } => self.apply_network_faults(),
            ActKind::Reconfigure { nodes, protocol } => {
                let config = protocol.config().expect("a plan that was checked");
                let running: Vec<NodeId> = nodes.iter().copied().filter(|&node| self.cluster.is_up(node)).collect();
                for node in running {
                    let outcome = self.command(node, &Command::Reconfigure { config: Box::new(config.clone()) });
                    assert!(outcome.is_ok(), "a checked configuration is accepted: {outcome:?}");
                }
            }
            ActKind::Rotate { key } => {
                // A rotation has three steps: add the new key here, encrypt with it in `perform_part`, and remove the
                // old keys in `end_act`.
                let mut keys = self.keys.clone();
                keys.push(*key);
                self.set_keys(keys);
            }
            ActKind::Twin { node } => self.start_twin(index, *node),
            ActKind::Metadata { node, len } => self.set_metadata(*node, usize::from(*len)),
            ActKind::Query { node, deadline, receipts } => {
                let options = QueryOptions { receipts: *receipts, ..QueryOptions::default() };
                let deadline = deadline.get();
                let payload = Bytes::from_static(b"how are you?");
                let _ = self.command(*node, &Command::StartQuery { payload, deadline, options });
            }
            // These acts take effect only in their parts.
            ActKind::Swizzle { .. } | ActKind::Events { .. } | ActKind::Messages { .. } => {}
        }
    }

    /// Suspends a node's machine for `span`: it sends and receives nothing, and its clock stands still.
    fn suspend(&mut self, node: NodeId, span: Duration) {
        let now = self.now();
        self.suite().world_mut(now).record_suspension(node, span);

        self.cluster.disconnect(node, span);
        // With a drift of -999,999 ppm the clock practically stops, and the zero means that it does not jump. `end_act`
        // restores the drift.
        self.cluster.set_clock(node, -999_999, Duration::ZERO);
    }

    /// Carries out one intermediate step of an act.
    fn perform_part(&mut self, index: usize, act: &Act, part: u32) {
        match &act.what {
            ActKind::Swizzle { .. } => self.apply_blocks(),
            ActKind::Crash { node, .. }
                if part == 1 && self.old_snapshots.contains_key(&index) && self.cluster.is_up(*node) =>
            {
                self.cluster.crash(*node);
            }
            ActKind::Rotate { key } if part == 1 => {
                let mut keys = self.keys.clone();
                keys.retain(|other| other != key);
                keys.insert(0, *key);
                self.set_keys(keys);
            }
            ActKind::Events { node, len, priority, lifetime, .. } if self.is_live(*node) => {
                let mut payload = format!("{index}/{part}").into_bytes();
                payload.resize((*len as usize).max(payload.len()), b'.');
                let options = EventOptions {
                    priority: priority_from_level(*priority),
                    lifetime: Some(lifetime.get()).filter(|lifetime| !lifetime.is_zero()),
                };
                let _ = self.command(*node, &Command::StartEvent { payload: payload.into(), options });
            }
            ActKind::Messages { node, to, .. } if self.is_live(*node) => {
                let payload = Bytes::from_static(b"a message");
                let _ = self.command(*node, &Command::Send { to: SocketAddr::of(*to), payload });
            }
            _ => {}
        }
    }

    /// Undoes an act, or takes its final step. The act is no longer among the active ones at this point.
    fn end_act(&mut self, index: usize, act: &Act) {
        match &act.what {
            ActKind::Crash { node, back } if !self.cluster.is_up(*node) => {
                self.restart_crashed(index, act, *node, *back);
            }
            ActKind::Leave { node, back: true } if self.cluster.is_up(*node) => {
                let seeds = self.draw_seeds(*node, "rejoin");
                self.join(*node, &seeds);
            }
            ActKind::Suspend { node } => self.cluster.set_clock(*node, self.plan.drift_of(*node), Duration::ZERO),
            ActKind::Starve { node, .. } | ActKind::Slow { node, .. } => self.apply_cpu_faults(*node),
            ActKind::Block { .. } | ActKind::Partition { .. } | ActKind::Swizzle { .. } => self.apply_blocks(),
            ActKind::Impair { node, .. } => self.apply_impairments(*node),
            ActKind::Loss { .. }
            | ActKind::Delay { .. }
            | ActKind::Duplicate { .. }
            | ActKind::Reorder { .. }
            | ActKind::Corrupt { .. }
            | ActKind::Truncate { .. }
            | ActKind::Mtu { .. } => self.apply_network_faults(),
            ActKind::Rotate { key } => self.set_keys(vec![*key]),
            ActKind::Twin { .. } => {
                let twin = self.twin_id(index);
                if self.cluster.is_up(twin) {
                    self.cluster.crash(twin);
                }
            }
            _ => {}
        }
    }

    /// Sends a node `count` forged datagrams from addresses outside the cluster. Each announces a member that does not
    /// exist, and an event of that member. Finally the node gets a forged report of a death.
    fn inject_forgeries(&mut self, to: NodeId, count: u16) {
        for stranger in 0..NodeId::from(count) {
            let [from, about] =
                [2 * stranger, 2 * stranger + 1].map(|number| SocketAddr::of(FIRST_FORGED_HOST + number));
            let claim = Claim { incarnation: 0, state: MemberState::Alive };
            let rumor = Rumor {
                origin: about,
                sequence: 1,
                age_ms: 0,
                hops: 1,
                attributes: RumorAttributes::default(),
                payload: b"forged",
            };

            let mut buffer = [0; 256];
            let sender = Sender { incarnation: 0, digest: 0 };
            let mut encoder = Encoder::new(&mut buffer, self.config.cluster, sender, &Message::<SocketAddr>::Answer)
                .expect("it is short");
            for item in [
                Item::Update(Update { addr: about, claim, accuser: None, metadata: None }),
                Item::Rumor(rumor),
            ] {
                assert!(encoder.push(&item));
            }
            let len = encoder.finish();

            let _ = self.cluster.inject(to, from, &buffer[..len]);
        }

        self.inject_forged_death(to);
    }

    /// Sends a node a forged datagram from one member, which claims that another member is dead. The claim has the
    /// highest incarnation, so the victim cannot refute it with a higher one.
    fn inject_forged_death(&mut self, to: NodeId) {
        let others = self
            .cluster
            .ids_up()
            .filter(|&id| id != to && id < FIRST_FORGED_HOST)
            .take(2);
        let [reporter, victim] = others.collect::<Vec<_>>()[..] else {
            return;
        };
        let claim = Claim {
            incarnation: INCARNATION_MAX,
            state: MemberState::Dead,
        };
        let update = Update {
            addr: SocketAddr::of(victim),
            claim,
            accuser: None,
            metadata: None,
        };

        let mut buffer = [0; 64];
        let sender = Sender { incarnation: 0, digest: 0 };
        let mut encoder = Encoder::new(&mut buffer, self.config.cluster, sender, &Message::<SocketAddr>::Answer)
            .expect("it is short");
        assert!(encoder.push(&Item::Update(update)));
        let len = encoder.finish();

        let _ = self.cluster.inject(to, SocketAddr::of(reporter), &buffer[..len]);
    }

    /// Restarts a crashed node in the way that `back` describes. `Fresh` and `Alone` both start without a snapshot, but
    /// only with `Fresh` is the node told to join.
    fn restart_crashed(&mut self, index: usize, act: &Act, node: NodeId, back: AfterCrash) {
        let restart = match back {
            AfterCrash::Never => return,
            AfterCrash::Fresh | AfterCrash::Alone => Restart::Fresh,
            AfterCrash::Snapshot => {
                self.suite().starts_from(node, Start::FromSnapshot);
                Restart::FromSnapshot
            }
            AfterCrash::OldSnapshot => {
                let Some((_, bytes)) = self.old_snapshots.remove(&index) else {
                    return;
                };
                self.suite().starts_from(node, Start::FromOldSnapshot);
                Restart::From { bytes, taken_ago: self.now() - act.at.get() }
            }
        };

        self.record_life(node);
        if matches!(restart, Restart::Fresh) {
            self.maybe_reuse_address(index, node);
        }

        // With `any_clock`, the new process gets arbitrary readings for its uptime and for the age of its snapshot.
        let restarted = if self.plan.any_clock {
            let mut draw = RandomStream::new(self.plan.seed, &format!("clock/{index}"));
            let uptime = Duration::from_secs(draw.pick(&WRONG_CLOCK_SECONDS));
            let taken_ago = Duration::from_secs(draw.pick(&WRONG_CLOCK_SECONDS));
            *self.tally.acts.entry("restart with any clock").or_default() += 1;
            self.cluster.restart_with_clocks(node, &restart, uptime, taken_ago)
        } else {
            self.cluster.restart(node, &restart)
        };
        restarted.expect("a snapshot of its own");

        // Discard the snapshots that other acts took of this node, because they belong to its former lives.
        self.old_snapshots.retain(|_, (owner, _)| *owner != node);

        // The keys may have been rotated while the node was down.
        if !self.keys.is_empty() {
            let keyring = self.keyring();
            let _ = self.command(node, &Command::SetKeyring { keyring: keyring.clone() });
        }

        if back == AfterCrash::Fresh {
            let seeds = self.draw_seeds(node, "restart");
            self.join(node, &seeds);
        }
    }

    /// Records the life of a crashed process. A process that never joined is still in life 0, so the last process with
    /// a name need not have had the highest life.
    fn record_life(&mut self, node: NodeId) {
        let crashed_node = self.cluster.node(node);
        let own_entry = crashed_node
            .member(&crashed_node.local())
            .expect("a node is in its own table");

        let highest = self.highest_lives.entry(node).or_default();
        *highest = own_entry.life().max(*highest);
    }

    /// With a probability of 50 %, gives the next process of a host another name, as when a new pod gets the address of
    /// an old one.
    fn maybe_reuse_address(&mut self, index: usize, node: NodeId) {
        let mut draw = RandomStream::new(self.plan.seed, &format!("reuse/{index}"));
        if !draw.chance(50) {
            return;
        }

        // If two versions of metadata are equal, the greater bytes win. The new name must therefore sometimes sort
        // before the old name, and sometimes after it.
        let name = format!("{}-{index}", draw.pick(&["db", "web", "worker"]));

        let now = self.now();
        let crashed_node = self.cluster.node(node);
        let own_entry = crashed_node
            .member(&crashed_node.local())
            .expect("a node is in its own table");
        let former_name = own_entry.name().map(str::to_owned);
        let life = self.highest_lives.remove(&node).unwrap_or_default();
        if let Some(former_name) = former_name {
            self.suite().world_mut(now).retire_name(node, &former_name, life);
        }

        self.cluster
            .set_initial_metadata(node, &with_name(&name, &[]).expect("a short name"));
        self.replacement_names.insert(node, name);
        *self.tally.acts.entry("reuse an address").or_default() += 1;
    }

    /// Returns the host number of the twin that the act at `index` starts.
    fn twin_id(&self, index: usize) -> NodeId {
        let earlier_twins = self.plan.acts[..index]
            .iter()
            .filter(|act| matches!(act.what, ActKind::Twin { .. }))
            .count();
        let last_host = self.plan.hosts().last().copied().unwrap_or(0);
        last_host + 1 + (earlier_twins as NodeId).min(TWINS_MAX - 1)
    }

    /// Starts a second process at the address of `node`, and lets it join the cluster.
    fn start_twin(&mut self, index: usize, node: NodeId) {
        let twin = self.twin_id(index);
        let now = self.now();
        self.suite().world_mut(now).set_twin(twin, node);

        self.start_as(twin, node);
        let seeds = self.draw_seeds(node, "twin");
        self.join(twin, &seeds);
    }

    /// Installs these keys on all running nodes. The first key is used for encryption.
    fn set_keys(&mut self, keys: Vec<u32>) {
        self.keys = keys;
        let keyring: Option<Keyring> = self.keyring();
        let up: Vec<NodeId> = self.cluster.ids_up().collect();
        for node in up {
            let _ = self.command(node, &Command::SetKeyring { keyring: keyring.clone() });
        }
    }

    /// Returns the acts that are in progress.
    fn active_acts(&self) -> impl Iterator<Item = (usize, &Act)> {
        self.plan
            .acts
            .iter()
            .enumerate()
            .filter(|&(index, _)| self.in_progress[index])
    }

    /// Recomputes the cut links from all active acts, so that the end of one act does not undo another.
    fn apply_blocks(&mut self) {
        let now = self.now();
        // Each cut has one side, the other side (`None` for all other nodes), and whether it is one-way.
        let mut cuts: Vec<(Vec<NodeId>, Option<Vec<NodeId>>, bool)> = Vec::new();
        for (_, act) in self.active_acts() {
            match &act.what {
                ActKind::Block { from, to, one_way } => cuts.push((from.clone(), Some(to.clone()), *one_way)),
                ActKind::Partition { side } => cuts.push((side.clone(), None, false)),
                ActKind::Swizzle { nodes } => {
                    cuts.extend(swizzled_nodes(self.plan, act, nodes, now).map(|node| (vec![node], None, false)));
                }
                _ => {}
            }
        }

        self.cluster.unblock_all();
        for (from, to, one_way) in cuts {
            match to {
                Some(to) if one_way => self.cluster.block_one_way(&from, &to),
                Some(to) => self.cluster.block(&from, &to),
                None => self.cluster.partition(&from),
            }
        }
    }

    /// Recomputes the conditions of the whole network, such as loss and delay, from all active acts.
    fn apply_network_faults(&mut self) {
        let mut network = self.base_network();
        for (_, act) in self.active_acts() {
            add_network_fault(&mut network, &act.what);
        }
        self.cluster.set_network(network);
    }

    /// Recomputes from all active acts whether a node is starved of processor time or slow to handle datagrams.
    fn apply_cpu_faults(&mut self, node: NodeId) {
        if !self.cluster.is_up(node) {
            return;
        }

        let acts: Vec<ActKind> = self.active_acts().map(|(_, act)| act.what.clone()).collect();
        self.cluster.stop_starving(node);
        for kind in acts {
            match kind {
                ActKind::Starve { node: starved, most } if starved == node => {
                    // After each time that it has run, the process pauses for between zero and `most`.
                    self.cluster.starve(node, Duration::ZERO, most.get());
                }
                ActKind::Slow { node: slow, service, waiting } if slow == node => {
                    // Each datagram takes the time `service`, and at most `waiting` datagrams are queued.
                    self.cluster.slow_down(node, service.get(), waiting as usize);
                }
                _ => {}
            }
        }
    }

    /// Recomputes the loss and the delay of one node's datagrams from all active acts.
    fn apply_impairments(&mut self, node: NodeId) {
        let acts: Vec<(usize, ActKind)> = self
            .active_acts()
            .map(|(index, act)| (index, act.what.clone()))
            .collect();
        self.cluster.heal(node);
        for (index, kind) in acts {
            if let ActKind::Impair { node: impaired, per_mille, delay } = kind
                && impaired == node
            {
                self.impair(node, index, per_mille, delay);
            }
        }
    }

    /// Adds loss, and a uniform delay between zero and `delay`, to the datagrams that a node sends.
    fn impair(&mut self, node: NodeId, index: usize, per_mille: u32, delay: Span) {
        // Each act uses two fault indices, one for the loss and one for the delay.
        let fault = 2 * index as u32;
        let probability = Probability::new(f64::from(per_mille.min(1000)) / 1000.0).expect("at most one");
        self.cluster.impair(
            node,
            fault,
            Impairment::Loss(Loss { probability, direction: Direction::Out }),
        );

        let half = span(delay.get() / 2);
        let delay = Delay {
            mean: half,
            jitter: half,
            distribution: Distribution::Uniform,
            direction: Direction::Out,
        };
        self.cluster.impair(node, fault + 1, Impairment::Delay(delay));
    }
}

/// Returns the nodes of a `Swizzle` act that are cut off at the time `now`. In the first half of the act the nodes are
/// cut off one after the other, and in the second half they are reconnected in the same order.
fn swizzled_nodes(plan: &Plan, act: &Act, nodes: &[NodeId], now: Duration) -> impl Iterator<Item = NodeId> {
    let begin = act.at.get();
    let end = plan.end_of(act);
    let parts = 2 * nodes.len() as u32;
    let begun = (0..parts)
        .filter(|&part| begin + (end - begin) * part / parts <= now)
        .count();
    let cut = begun.min(nodes.len());
    let healed = begun.saturating_sub(nodes.len());
    nodes[healed..cut].iter().copied()
}

/// Adds the effect of one act to the conditions of the network. Probabilities combine as those of independent events.
fn add_network_fault(network: &mut Network, kind: &ActKind) {
    let probability = |per_mille: u32| f64::from(per_mille.min(1000)) / 1000.0;
    let either = |a: f64, b: f64| 1.0 - (1.0 - a) * (1.0 - b);

    match kind {
        ActKind::Loss { per_mille } => network.loss = either(network.loss, probability(*per_mille)),
        ActKind::Delay { most: extra_delay } => {
            if let Latency::Uniform { max, .. } = &mut network.latency {
                *max += extra_delay.get();
            }
        }
        ActKind::Duplicate { per_mille } => network.duplicate = either(network.duplicate, probability(*per_mille)),
        ActKind::Reorder { by } => network.reorder += by.get(),
        ActKind::Corrupt { per_mille } => network.corrupt = either(network.corrupt, probability(*per_mille)),
        ActKind::Truncate { per_mille } => network.truncate = either(network.truncate, probability(*per_mille)),
        ActKind::Mtu { bytes } => network.mtu = network.mtu.min(*bytes as usize),
        _ => {}
    }
}

fn priority_from_level(level: u8) -> Priority {
    match level {
        0 => Priority::Low,
        1 => Priority::Normal,
        2 => Priority::High,
        _ => Priority::Urgent,
    }
}
