//! Simulates rumor spreading through clusters that merge and square their size, after Haeupler and Malkhi, *Optimal
//! gossip with direct addressing*, PODC 2014 (arXiv 1402.2701). The clusters are formed from scratch for one rumor.
//!
//! A node is a leader, follows a leader, or is alone. It can call any address that it has heard of. The phases are the
//! paper's, but the constants are ours. With n nodes and L = ⌈log₂ n⌉, the phases are:
//!
//! 1. Grow. Every node becomes a leader with probability 1/L. For ⌈log₂ L⌉ + 3 rounds, each member of a cluster pushes
//!    its leader's address, and a lone node that receives an address joins that cluster.
//! 2. Square. The wanted size s is L/2 at first. Followers report to their leaders. Leaders dissolve clusters below
//!    s/2, split clusters of 2s or more, and make each cluster active with probability 1/s. Members of active clusters
//!    push their leader's address in two rounds. A member of an inactive cluster that hears an address tells its own
//!    leader, which moves the cluster to that address. Then s becomes s²/2, and the phase repeats until s² ≥ n·ln n.
//! 3. Merge, twice. Clusters push and move in the same way, but all are active, and they move only to leaders with
//!    smaller numbers.
//! 4. Each lone node pulls a leader's address, for ⌈log₂ log₂ n⌉ + 1 rounds.
//! 5. The rumor goes to the leader, and from there to its followers. A node that still lacks it asks its leader, or a
//!    random node.
//!
//! A lost datagram leaves its addressee with a stale leader or with none, and phase 5 reaches such nodes. The
//! simulation runs on one thread.

use super::Protocol;
use super::uniform::sent_traffic;
use super::world::{RoundResult, World};
use crate::kernel::random::Stream;

/// The action of one round. The methods of `ClusterProtocol` that perform the actions describe them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum RoundAction {
    Grow,
    Report,
    Resize { size: u64 },
    Push,
    Relay { smaller: bool },
    MoveClusters,
    PullLeader,
    SendToLeader,
    SendToFollowers,
    Ask,
}

/// The node number that stands for no node.
const NO_NODE: u32 = u32::MAX;

/// The state of all clusters.
pub(super) struct ClusterProtocol {
    /// The leader of each node. A leader has its own number, and a lone node has `NO_NODE`.
    leader: Vec<u32>,
    /// The followers whose report arrived, grouped by leader.
    members: Vec<u32>,
    /// For each leader, the index in `members` of its first follower. The next entry is the end of its followers.
    member_starts: Vec<u32>,
    /// For each node, whether it considers its cluster active, and therefore pushes its leader's address.
    active: Vec<bool>,
    /// For each node, the leader of another cluster that it has heard of. After a relay, only leaders have an entry.
    other_leader: Vec<u32>,
    /// The actions of the remaining rounds.
    actions: std::vec::IntoIter<RoundAction>,
}

impl ClusterProtocol {
    pub(super) fn new(nodes: u64) -> Self {
        let n = nodes as usize;
        Self {
            leader: vec![NO_NODE; n],
            members: Vec::new(),
            member_starts: Vec::new(),
            active: vec![false; n],
            other_leader: vec![NO_NODE; n],
            actions: plan_rounds(nodes).into_iter(),
        }
    }

    /// Founds the first clusters by choosing their leaders at random. There is always at least one leader.
    fn choose_leaders(&mut self, world: &World) {
        // The numbers only select a random stream that nothing else uses.
        let mut stream = world.stream(8, 0);
        let share = 1.0 / ceil_log2(world.nodes) as f64;
        let mut has_leader = false;
        for (node, leader) in self.leader.iter_mut().enumerate() {
            if stream.chance(share) {
                *leader = node as u32;
                has_leader = true;
            }
        }
        if !has_leader {
            self.leader[0] = 0;
        }

        // All nodes are active in the grow phase, in which no cluster moves to another.
        self.active.fill(true);
    }

    fn is_leader(&self, node: u32) -> bool {
        self.leader[node as usize] == node
    }

    /// Lets the members of active clusters push their leader's address to random nodes. A lone receiver joins the
    /// cluster. A member of another cluster remembers the address, unless `joining_only` is set.
    fn push(&mut self, world: &World, joining_only: bool, stream: &mut Stream) -> RoundResult {
        let mut datagrams = 0;
        let before = self.leader.clone();
        for (node, &leader) in before.iter().enumerate() {
            if leader == NO_NODE || !self.active[node] {
                continue;
            }

            datagrams += 1;
            let called = stream.other_node(node as u64, world.nodes);
            if !world.draw_arrival(stream) {
                continue;
            }

            world.count_arrival(called);
            let called = called as usize;
            if self.leader[called] == NO_NODE {
                self.leader[called] = leader;
                self.active[called] = true;
            } else if !joining_only && self.leader[called] != leader {
                // Keep the smallest of several leaders. A merge needs the smallest, and for squaring any rule will do.
                self.other_leader[called] = self.other_leader[called].min(leader);
            }
        }
        control_result(datagrams, 1)
    }

    /// Lets the followers report to their leaders, and rebuilds the lists of members from the reports that arrive.
    fn report(&mut self, world: &World, stream: &mut Stream) -> RoundResult {
        let mut datagrams = 0;
        let n = self.leader.len();
        let mut counts = vec![0_u32; n + 1];
        for node in 0..n as u32 {
            let leader = self.leader[node as usize];
            if leader == NO_NODE || leader == node {
                continue;
            }

            datagrams += 1;
            let arrived = world.draw_arrival(stream);
            if arrived {
                world.count_arrival(leader.into());
            }
            if arrived && self.is_leader(leader) {
                counts[leader as usize + 1] += 1;
            } else {
                // The report was lost, or the node that received it is no longer a leader.
                self.leader[node as usize] = NO_NODE;
            }
        }

        // Group the followers by leader with a counting sort.
        for at in 1..=n {
            counts[at] += counts[at - 1];
        }
        let starts = counts.clone();
        let mut next = counts;
        self.members = vec![0; starts[n] as usize];
        for node in 0..n as u32 {
            let leader = self.leader[node as usize];
            if leader != NO_NODE && leader != node {
                let slot = &mut next[leader as usize];
                self.members[*slot as usize] = node;
                *slot += 1;
            }
        }
        self.member_starts = starts;

        control_result(datagrams, 1)
    }

    /// Returns the range of `members` that has the followers of `leader`.
    fn followers(&self, leader: u32) -> std::ops::Range<usize> {
        self.member_starts[leader as usize] as usize..self.member_starts[leader as usize + 1] as usize
    }

    /// Lets the leaders dissolve, split and activate their clusters for the wanted `size`, and notify their followers.
    fn resize(&mut self, world: &World, size: u64, stream: &mut Stream) -> RoundResult {
        let mut datagrams = 0;
        let mut out_max = 0;
        for leader in 0..self.leader.len() as u32 {
            if !self.is_leader(leader) {
                continue;
            }

            let followers = self.followers(leader);
            let count = followers.len() as u64 + 1;
            datagrams += count - 1;
            out_max = out_max.max(count - 1);

            let dissolved = count < size / 2;
            let parts = if dissolved { 1 } else { (count / size).max(1) };
            // The leader of each part into which the cluster is split.
            let mut heads = vec![leader];
            let mut active = vec![stream.chance(1.0 / size as f64)];
            if dissolved {
                self.leader[leader as usize] = NO_NODE;
            }
            self.active[leader as usize] = active[0];

            for (index, at) in followers.enumerate() {
                let node = self.members[at];
                let part = (index as u64 + 1) % parts;
                let is_head = part as usize == heads.len();
                if is_head {
                    heads.push(node);
                    active.push(stream.chance(1.0 / size as f64));
                }

                if !world.draw_arrival(stream) {
                    continue;
                }
                world.count_arrival(node.into());
                self.leader[node as usize] = if dissolved { NO_NODE } else { heads[part as usize] };
                self.active[node as usize] = active[part as usize];
            }
        }

        control_result(datagrams, out_max)
    }

    /// Lets each node that has heard of another cluster tell its own leader. Each leader then picks one of these
    /// clusters: the one with the smallest leader if `smaller` is set (a merge), and otherwise a random one.
    fn relay(&mut self, world: &World, smaller: bool, stream: &mut Stream) -> RoundResult {
        let mut datagrams = 0;
        let n = self.leader.len();
        // For each leader, the number of addresses that it has been told, and its choice among them.
        let mut chosen = vec![(0_u32, NO_NODE); n];
        for node in 0..n {
            let leader = self.leader[node];
            let heard = std::mem::replace(&mut self.other_leader[node], NO_NODE);
            if leader == NO_NODE || heard == NO_NODE || heard == leader || (smaller && heard > leader) {
                continue;
            }
            // Active clusters stay where they are while others move to them.
            if !smaller && self.active[leader as usize] {
                continue;
            }

            let is_own_leader = leader as usize == node;
            datagrams += u64::from(!is_own_leader);
            if is_own_leader || world.draw_arrival(stream) {
                if !is_own_leader {
                    world.count_arrival(leader.into());
                }
                let (count, choice) = &mut chosen[leader as usize];
                *count += 1;
                if smaller {
                    *choice = (*choice).min(heard);
                } else if stream.below((*count).into()) == 0 {
                    *choice = heard;
                }
            }
        }

        for (leader, (_, choice)) in chosen.into_iter().enumerate() {
            if self.is_leader(leader as u32) {
                self.other_leader[leader] = choice;
            }
        }
        control_result(datagrams, 1)
    }

    /// Lets each leader move its cluster to the other leader that it has heard of, by notifying its followers.
    fn move_clusters(&mut self, world: &World, stream: &mut Stream) -> RoundResult {
        let mut datagrams = 0;
        let mut out_max = 0;
        let moving: Vec<u32> = (0..self.leader.len() as u32)
            .filter(|&node| self.is_leader(node) && self.other_leader[node as usize] != NO_NODE)
            .collect();

        let mut followers = vec![0_u64; self.leader.len()];
        for node in 0..self.leader.len() {
            let leader = self.leader[node];
            if leader == NO_NODE
                || leader as usize == node
                || self.other_leader[leader as usize] == NO_NODE
                || !self.is_leader(leader)
            {
                continue;
            }
            followers[leader as usize] += 1;
            datagrams += 1;
            if world.draw_arrival(stream) {
                world.count_arrival(node as u64);
                self.active[node] = true;
                self.leader[node] = self.other_leader[leader as usize];
            }
        }

        for leader in moving {
            out_max = out_max.max(followers[leader as usize]);
            self.leader[leader as usize] = self.other_leader[leader as usize];
            self.active[leader as usize] = true;
        }
        self.other_leader.fill(NO_NODE);
        control_result(datagrams, out_max)
    }

    /// Lets each lone node ask a random node for that node's leader.
    fn pull_leader(&mut self, world: &World, stream: &mut Stream) -> RoundResult {
        let before = self.leader.clone();
        let mut datagrams = 0;
        for node in 0..before.len() {
            if before[node] != NO_NODE {
                continue;
            }

            datagrams += 1;
            let called = stream.other_node(node as u64, world.nodes);
            if !world.draw_arrival(stream) {
                continue;
            }

            world.count_arrival(called);
            if before[called as usize] != NO_NODE {
                datagrams += 1;
                world.count_answer(called);
                if world.draw_arrival(stream) {
                    world.count_arrival(node as u64);
                    self.leader[node] = before[called as usize];
                }
            }
        }
        control_result(datagrams, 1)
    }

    /// Lets each informed follower send the rumor to its leader.
    fn send_to_leader(&self, world: &World, stream: &mut Stream) -> RoundResult {
        let mut result = RoundResult::default();
        for node in 0..world.nodes {
            let leader = self.leader[node as usize];
            if world.informed_before.contains(node) && leader != NO_NODE && u64::from(leader) != node {
                result = RoundResult::sum([result, send_rumor(world, leader.into(), stream)]);
            }
        }
        result
    }

    /// Lets each informed leader send the rumor to all its followers.
    fn send_to_followers(&self, world: &World, stream: &mut Stream) -> RoundResult {
        let mut result = RoundResult::default();
        let mut followers = vec![0_u64; self.leader.len()];
        for node in 0..world.nodes {
            let leader = self.leader[node as usize];
            if leader != NO_NODE && u64::from(leader) != node && world.informed_before.contains(leader.into()) {
                followers[leader as usize] += 1;
                result = RoundResult::sum([result, send_rumor(world, node, stream)]);
            }
        }

        result.traffic.out_max = followers.into_iter().max().unwrap_or(0);
        result
    }

    /// Lets each uninformed node ask for the rumor. It asks its leader the first time, and random nodes from then on.
    fn ask(&mut self, world: &World, stream: &mut Stream) -> RoundResult {
        let mut result = RoundResult::default();
        for node in 0..world.nodes {
            if world.informed_before.contains(node) {
                continue;
            }

            let leader = std::mem::replace(&mut self.leader[node as usize], NO_NODE);
            let asks_random = leader == NO_NODE || u64::from(leader) == node;
            let called = if asks_random {
                stream.other_node(node, world.nodes)
            } else {
                leader.into()
            };

            result.traffic.add(sent_traffic(0, 1, 1));
            if world.draw_arrival(stream) {
                world.count_arrival(called);
                if world.informed_before.contains(called) {
                    world.count_answer(called);
                    result = RoundResult::sum([result, send_rumor(world, node, stream)]);
                }
            }
        }
        result
    }
}

/// Sends one copy of the rumor to `to`.
fn send_rumor(world: &World, to: u64, stream: &mut Stream) -> RoundResult {
    let mut learnt = false;
    if world.draw_arrival(stream) {
        world.count_arrival(to);
        learnt = world.informed_after.insert(to);
    }
    RoundResult {
        traffic: sent_traffic(1, 1, 1),
        learnt: learnt.into(),
    }
}

/// Returns the result of a round whose datagrams do not carry the rumor. `out_max` is the maximum that one node sent.
fn control_result(datagrams: u64, out_max: u64) -> RoundResult {
    RoundResult {
        traffic: sent_traffic(0, datagrams, out_max),
        learnt: 0,
    }
}

/// Returns L = ⌈log₂ n⌉, but at least 2.
fn ceil_log2(nodes: u64) -> u64 {
    (libm::ceil(libm::log2(nodes as f64)) as u64).max(2)
}

/// Returns the actions of the rounds in order. All later rounds are `RoundAction::Ask`.
fn plan_rounds(nodes: u64) -> Vec<RoundAction> {
    let log = ceil_log2(nodes);
    let n = nodes as f64;
    let loglog = libm::ceil(libm::log2(log as f64)) as usize;
    let mut steps = vec![RoundAction::Grow; loglog + 3];

    let mut size = (log / 2).max(4);
    while ((size * size) as f64) < n * libm::log(n) {
        steps.extend([
            RoundAction::Report,
            RoundAction::Resize { size },
            RoundAction::Push,
            RoundAction::Push,
            RoundAction::Relay { smaller: false },
            RoundAction::MoveClusters,
        ]);
        size = size * size / 2;
    }

    for _ in 0..2 {
        steps.extend([
            RoundAction::Push,
            RoundAction::Relay { smaller: true },
            RoundAction::MoveClusters,
        ]);
    }

    steps.extend(vec![RoundAction::PullLeader; loglog + 1]);
    steps.extend([RoundAction::SendToLeader, RoundAction::SendToFollowers]);
    steps
}

impl Protocol for ClusterProtocol {
    fn round(&mut self, world: &World) -> RoundResult {
        if world.round == 0 {
            self.choose_leaders(world);
        }

        let mut stream = world.stream(9, 0);
        let action = self.actions.next().unwrap_or(RoundAction::Ask);
        // In a merge all clusters push.
        if action == RoundAction::Push && self.actions.as_slice().first() == Some(&RoundAction::Relay { smaller: true })
        {
            self.active.fill(true);
        }

        match action {
            RoundAction::Grow => self.push(world, true, &mut stream),
            RoundAction::Push => self.push(world, false, &mut stream),
            RoundAction::Report => self.report(world, &mut stream),
            RoundAction::Resize { size } => self.resize(world, size, &mut stream),
            RoundAction::Relay { smaller } => self.relay(world, smaller, &mut stream),
            RoundAction::MoveClusters => self.move_clusters(world, &mut stream),
            RoundAction::PullLeader => self.pull_leader(world, &mut stream),
            RoundAction::SendToLeader => self.send_to_leader(world, &mut stream),
            RoundAction::SendToFollowers => self.send_to_followers(world, &mut stream),
            RoundAction::Ask => self.ask(world, &mut stream),
        }
    }
}
