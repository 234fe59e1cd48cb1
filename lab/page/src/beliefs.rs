//! Builds the table of beliefs, which compares the true state of each node with what the other nodes believe about it.
//! A *belief* is the state that one node, the *observer*, last reported for a member.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use gossip_records::record::MemberState;
use serde::Serialize;

/// The largest cluster that is shown as a full matrix. Larger clusters are shown as counts per member.
const MATRIX_NODES_MAX: usize = 64;

/// The maximum number of members whose counts are shown.
const COUNTED_MEMBERS_MAX: usize = 256;

/// The true state of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum TrueState {
    Alive,
    Asleep,
    Dead,
    Left,
    /// The node's process ended without a fault, as when its cluster is shut down.
    Stopped,
}

/// An observer's belief about a member. `None` if the observer has not heard of the member.
type Belief = Option<MemberState>;

/// The beliefs in the order of [`BeliefCounts::counts`], each with its letter in [`ObserverRow::cells`].
const BELIEFS: [(Belief, char); 6] = [
    (Some(MemberState::Alive), 'a'),
    (Some(MemberState::Suspect), 's'),
    (Some(MemberState::Dead), 'd'),
    (Some(MemberState::Left), 'l'),
    (Some(MemberState::Forgotten), 'f'),
    (None, 'u'),
];

/// Returns the index of a belief in `BELIEFS`.
fn belief_index(belief: Belief) -> usize {
    BELIEFS
        .iter()
        .position(|(known, _)| *known == belief)
        .expect("all beliefs are listed")
}

impl TrueState {
    /// Returns true if the node's process runs.
    pub(crate) fn is_running(self) -> bool {
        matches!(self, Self::Alive | Self::Asleep)
    }

    /// Returns true if `belief` is wrong for a node in this state. Never having heard of a node does not count as
    /// wrong. A suspicion does, because it is either a step on the way to the truth or a false alarm. A sleeper counts
    /// as alive, and a node that is dead or has left may be forgotten.
    fn contradicts(self, belief: Belief) -> bool {
        belief.is_some_and(|belief| match self {
            Self::Alive | Self::Asleep => belief != MemberState::Alive,
            Self::Dead => !matches!(belief, MemberState::Dead | MemberState::Forgotten),
            Self::Left => !matches!(belief, MemberState::Left | MemberState::Forgotten),
            Self::Stopped => false,
        })
    }
}

/// A node from one start until its next restart, with its true state and its beliefs about the others.
#[derive(Debug)]
pub(crate) struct Node {
    pub truth: TrueState,
    /// The index of the experiment's run in which the node was added.
    pub added_in_run: u32,
    /// The timestamp of the node's latest record, in nanoseconds.
    pub last_record_ns: i64,
    addr: SocketAddr,
    /// True if the node was present when the cluster last converged. Such nodes believe each other to be alive until
    /// they report something else, so only the exceptions need to be stored.
    converged: bool,
    /// The states that the node has reported since it started or the cluster last converged.
    beliefs: BTreeMap<SocketAddr, MemberState>,
}

impl Node {
    /// Returns the belief about `member` that this node has by default, if it has reported nothing about it.
    fn default_belief(&self, member: &Self) -> Belief {
        (self.addr == member.addr || (self.converged && member.converged)).then_some(MemberState::Alive)
    }

    fn belief_about(&self, member: &Self) -> Belief {
        self.beliefs
            .get(&member.addr)
            .copied()
            .or_else(|| self.default_belief(member))
    }
}

/// The nodes of a cluster by name.
#[derive(Debug, Default)]
pub(crate) struct Cluster {
    pub nodes: BTreeMap<String, Node>,
}

/// The beliefs as the page shows them.
#[derive(Debug, Serialize)]
#[serde(tag = "form", rename_all = "lowercase")]
pub(crate) enum BeliefTable {
    /// A cell for each running observer and each member. `wrong` is the number of wrong beliefs.
    Matrix {
        members: Vec<(String, TrueState)>,
        rows: Vec<ObserverRow>,
        wrong: usize,
    },
    /// The counts for each member, beginning with the members that most observers are wrong about. `hidden` is the
    /// number of members that are left out, and `oldest_s` is the greatest age of any observer's latest record.
    Counts {
        members: Vec<BeliefCounts>,
        hidden: usize,
        oldest_s: f64,
        wrong: usize,
    },
}

/// The beliefs of one observer.
#[derive(Debug, Serialize)]
pub(crate) struct ObserverRow {
    pub observer: String,
    /// The seconds from the observer's latest record to the latest record of the whole log.
    pub age_s: f64,
    /// One letter from [`BELIEFS`] for each member. The letter is a capital if the belief is wrong.
    pub cells: String,
}

/// The beliefs of all other running nodes about one member.
#[derive(Debug, Serialize)]
pub(crate) struct BeliefCounts {
    pub name: String,
    pub truth: TrueState,
    /// The number of observers that hold each belief, in the order of `BELIEFS`.
    pub counts: [usize; 6],
    /// The number of observers whose belief is wrong.
    pub wrong: usize,
}

impl Cluster {
    /// Adds a node that has started or restarted. After a restart, the other nodes keep what they believed about its
    /// previous process.
    pub(crate) fn add(&mut self, name: String, addr: SocketAddr, run: u32, at: i64) {
        if let Some(earlier) = self.nodes.remove(&name) {
            for observer in self.nodes.values_mut() {
                if let Some(belief) = observer.belief_about(&earlier) {
                    observer.beliefs.insert(earlier.addr, belief);
                }
            }
        }

        let node = Node {
            truth: TrueState::Alive,
            added_in_run: run,
            last_record_ns: at,
            addr,
            converged: false,
            beliefs: BTreeMap::new(),
        };
        self.nodes.insert(name, node);
    }

    /// Begins a new cluster, by forgetting the nodes that were added before `run`.
    pub(crate) fn restart(&mut self, run: u32) {
        self.nodes.retain(|_, node| node.added_in_run == run);
    }

    /// Notes that every running node saw every other one alive at `at`.
    pub(crate) fn on_converged(&mut self, at: i64) {
        self.nodes.retain(|_, node| node.truth.is_running());
        for node in self.nodes.values_mut() {
            node.converged = true;
            node.last_record_ns = at;
            node.beliefs.clear();
        }
    }

    /// Notes that `observer` now reports `member` to be in `state`.
    pub(crate) fn on_member_changed(&mut self, observer: &str, member: SocketAddr, state: MemberState) {
        if let Some(observer) = self.nodes.get_mut(observer) {
            observer.beliefs.insert(member, state);
        }
    }

    /// Returns the number of nodes whose process runs.
    pub(crate) fn running_count(&self) -> usize {
        self.nodes.values().filter(|node| node.truth.is_running()).count()
    }

    /// Returns the table at the time `now`.
    pub(crate) fn table(&self, now: i64) -> BeliefTable {
        let mut members: Vec<(&String, &Node)> = self.nodes.iter().collect();
        // The names are already in alphabetical order. A stable sort by length puts n1000 after n999.
        members.sort_by_key(|(name, _)| name.len());

        let age = |node: &Node| now.saturating_sub(node.last_record_ns).max(0) as f64 / 1e9;
        let observers = || members.iter().filter(|(_, node)| node.truth.is_running());

        if members.len() > MATRIX_NODES_MAX {
            let oldest_s = observers().map(|(_, node)| age(node)).fold(0.0, f64::max);
            let mut counted = count_beliefs(&members);
            let wrong = counted.iter().map(|member| member.wrong).sum();
            let hidden = counted.len().saturating_sub(COUNTED_MEMBERS_MAX);
            counted.sort_by_key(|member| (std::cmp::Reverse(member.wrong), member.truth == TrueState::Alive));
            counted.truncate(COUNTED_MEMBERS_MAX);
            return BeliefTable::Counts { members: counted, hidden, oldest_s, wrong };
        }

        let row = |(name, observer): &(&String, &Node)| {
            let cell = |(_, member): &(&String, &Node)| {
                let belief = observer.belief_about(member);
                let letter = BELIEFS[belief_index(belief)].1;
                if member.truth.contradicts(belief) {
                    letter.to_ascii_uppercase()
                } else {
                    letter
                }
            };
            ObserverRow {
                observer: (*name).clone(),
                age_s: age(observer),
                cells: members.iter().map(cell).collect(),
            }
        };

        let rows: Vec<ObserverRow> = observers().map(row).collect();
        let wrong = rows
            .iter()
            .flat_map(|row| row.cells.chars())
            .filter(char::is_ascii_uppercase)
            .count();
        BeliefTable::Matrix {
            members: members
                .iter()
                .map(|(name, node)| ((*name).clone(), node.truth))
                .collect(),
            rows,
            wrong,
        }
    }
}

/// Counts the beliefs about each member. It starts from the default beliefs and then corrects for the stored
/// exceptions, so its time is proportional to the number of members plus the number of exceptions.
fn count_beliefs(members: &[(&String, &Node)]) -> Vec<BeliefCounts> {
    let observers = || {
        members
            .iter()
            .map(|(_, node)| *node)
            .filter(|node| node.truth.is_running())
    };
    let observer_count = observers().count();
    let converged = observers().filter(|node| node.converged).count();
    let default_counts = |(name, member): &(&String, &Node)| {
        // A member is not counted as its own observer. By default, each other observer either believes it to be alive
        // (the first count) or has not heard of it (the last count).
        let itself = usize::from(member.truth.is_running());
        let alive = if member.converged { converged - itself } else { 0 };
        BeliefCounts {
            name: (*name).clone(),
            truth: member.truth,
            counts: [alive, 0, 0, 0, 0, observer_count - itself - alive],
            wrong: 0,
        }
    };
    let mut counted: Vec<BeliefCounts> = members.iter().map(default_counts).collect();

    let indexes: BTreeMap<SocketAddr, usize> = members
        .iter()
        .enumerate()
        .map(|(index, (_, node))| (node.addr, index))
        .collect();
    for observer in observers() {
        for (addr, state) in observer.beliefs.iter().filter(|(addr, _)| **addr != observer.addr) {
            let Some(&index) = indexes.get(addr) else { continue };
            counted[index].counts[belief_index(observer.default_belief(members[index].1))] -= 1;
            counted[index].counts[belief_index(Some(*state))] += 1;
        }
    }

    for member in &mut counted {
        let wrong = BELIEFS
            .iter()
            .zip(member.counts)
            .filter(|((belief, _), _)| member.truth.contradicts(*belief));
        member.wrong = wrong.map(|(_, count)| count).sum();
    }

    counted
}
