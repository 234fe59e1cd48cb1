//! The table of beliefs: the true state of each node, and the state that each other node last reported of it.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use event_log::record::MemberState;
use serde::Serialize;

/// Largest cluster that is shown cell by cell.
const MATRIX_MAX: usize = 64;

/// Most members whose counts are shown.
const COUNTED_MAX: usize = 256;

/// The true state of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Truth {
    Alive,
    Asleep,
    Dead,
    Left,
    /// Its process ended without a fault, as at the end of a cluster.
    Stopped,
}

/// An observer's belief about a member. `None` if it has not heard of it.
type Belief = Option<MemberState>;

/// The beliefs in the order of [`Counted::counts`], each with its letter in [`Row::cells`].
const BELIEFS: [(Belief, char); 6] = [
    (Some(MemberState::Alive), 'a'),
    (Some(MemberState::Suspect), 's'),
    (Some(MemberState::Dead), 'd'),
    (Some(MemberState::Left), 'l'),
    (Some(MemberState::Forgotten), 'f'),
    (None, 'u'),
];

fn place_of(belief: Belief) -> usize {
    BELIEFS.iter().position(|(known, _)| *known == belief).expect("all beliefs are listed")
}

impl Truth {
    /// Returns true if the node's process runs.
    pub(crate) fn runs(self) -> bool {
        matches!(self, Self::Alive | Self::Asleep)
    }

    /// Returns true if `belief` is wrong. Not to have heard of a node is not wrong.
    fn contradicts(self, belief: Belief) -> bool {
        belief.is_some_and(|belief| match self {
            Self::Alive | Self::Asleep => belief != MemberState::Alive,
            Self::Dead => !matches!(belief, MemberState::Dead | MemberState::Forgotten),
            Self::Left => !matches!(belief, MemberState::Left | MemberState::Forgotten),
            Self::Stopped => false,
        })
    }
}

/// One life of a node.
#[derive(Debug)]
pub(crate) struct Node {
    pub truth: Truth,
    /// The run in which it was added.
    pub since: u32,
    /// Time of its latest record.
    pub heard: i64,
    addr: SocketAddr,
    /// True if it was there when the cluster last converged. Such nodes believe each other alive until they report
    /// something else, so only the exceptions are stored.
    converged: bool,
    beliefs: BTreeMap<SocketAddr, MemberState>,
}

impl Node {
    fn assumes(&self, member: &Self) -> Belief {
        (self.addr == member.addr || (self.converged && member.converged)).then_some(MemberState::Alive)
    }

    fn believes(&self, member: &Self) -> Belief {
        self.beliefs.get(&member.addr).copied().or_else(|| self.assumes(member))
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
pub(crate) enum Table {
    /// A cell for each running observer and each member.
    Matrix { members: Vec<(String, Truth)>, rows: Vec<Row>, wrong: usize },
    /// Counts for each member, the most misjudged first. `hidden` members are left out.
    Counts { members: Vec<Counted>, hidden: usize, oldest_s: f64, wrong: usize },
}

/// The beliefs of one observer.
#[derive(Debug, Serialize)]
pub(crate) struct Row {
    pub observer: String,
    /// Time from its latest record to the latest of the log.
    pub age_s: f64,
    /// A letter of [`BELIEFS`] for each member, a capital if the belief is wrong.
    pub cells: String,
}

/// The beliefs of all other running nodes about one member.
#[derive(Debug, Serialize)]
pub(crate) struct Counted {
    pub name: String,
    pub truth: Truth,
    pub counts: [usize; 6],
    pub wrong: usize,
}

impl Cluster {
    /// Begins a life of a node. The others go on believing what they did of an earlier one at its address.
    pub(crate) fn add(&mut self, name: String, addr: SocketAddr, run: u32, at: i64) {
        if let Some(earlier) = self.nodes.remove(&name) {
            for observer in self.nodes.values_mut() {
                observer.beliefs.extend(observer.believes(&earlier).map(|belief| (earlier.addr, belief)));
            }
        }
        let node =
            Node { truth: Truth::Alive, since: run, heard: at, addr, converged: false, beliefs: BTreeMap::new() };
        self.nodes.insert(name, node);
    }

    /// Forgets the nodes of an earlier cluster: those added before `run`.
    pub(crate) fn restart(&mut self, run: u32) {
        self.nodes.retain(|_, node| node.since == run);
    }

    /// Notes that every running node saw every other one alive at `at`.
    pub(crate) fn converged(&mut self, at: i64) {
        self.nodes.retain(|_, node| node.truth.runs());
        for node in self.nodes.values_mut() {
            (node.converged, node.heard) = (true, at);
            node.beliefs.clear();
        }
    }

    /// Notes a change in the table of `observer`.
    pub(crate) fn changed(&mut self, observer: &str, member: SocketAddr, state: MemberState) {
        if let Some(observer) = self.nodes.get_mut(observer) {
            observer.beliefs.insert(member, state);
        }
    }

    /// Returns the number of nodes whose process runs.
    pub(crate) fn running(&self) -> usize {
        self.nodes.values().filter(|node| node.truth.runs()).count()
    }

    /// Returns the table at the time `now`.
    pub(crate) fn table(&self, now: i64) -> Table {
        let mut members: Vec<(&String, &Node)> = self.nodes.iter().collect();
        // n1000 follows n999.
        members.sort_by_key(|(name, _)| name.len());
        let age = |node: &Node| now.saturating_sub(node.heard).max(0) as f64 / 1e9;
        let observers = || members.iter().filter(|(_, node)| node.truth.runs());
        if members.len() > MATRIX_MAX {
            let oldest_s = observers().map(|(_, node)| age(node)).fold(0.0, f64::max);
            let mut counted = count(&members);
            let (wrong, hidden) = (counted.iter().map(|it| it.wrong).sum(), counted.len().saturating_sub(COUNTED_MAX));
            counted.sort_by_key(|member| (std::cmp::Reverse(member.wrong), member.truth == Truth::Alive));
            counted.truncate(COUNTED_MAX);
            return Table::Counts { members: counted, hidden, oldest_s, wrong };
        }
        let row = |(name, observer): &(&String, &Node)| {
            let cell = |(_, member): &(&String, &Node)| {
                let belief = observer.believes(member);
                let letter = BELIEFS[place_of(belief)].1;
                if member.truth.contradicts(belief) { letter.to_ascii_uppercase() } else { letter }
            };
            Row { observer: (*name).clone(), age_s: age(observer), cells: members.iter().map(cell).collect() }
        };
        let rows: Vec<Row> = observers().map(row).collect();
        let wrong = rows.iter().flat_map(|row| row.cells.chars()).filter(char::is_ascii_uppercase).count();
        Table::Matrix {
            members: members.iter().map(|(name, node)| ((*name).clone(), node.truth)).collect(),
            rows,
            wrong,
        }
    }
}

/// Counts the beliefs about each member, in time proportional to the members and the stored exceptions.
fn count(members: &[(&String, &Node)]) -> Vec<Counted> {
    let observers = || members.iter().map(|(_, node)| *node).filter(|node| node.truth.runs());
    let (all, converged) = (observers().count(), observers().filter(|node| node.converged).count());
    let assumed = |(name, member): &(&String, &Node)| {
        let itself = usize::from(member.truth.runs());
        let alive = if member.converged { converged - itself } else { 0 };
        Counted {
            name: (*name).clone(),
            truth: member.truth,
            counts: [alive, 0, 0, 0, 0, all - itself - alive],
            wrong: 0,
        }
    };
    let mut counted: Vec<Counted> = members.iter().map(assumed).collect();
    let places: BTreeMap<SocketAddr, usize> =
        members.iter().enumerate().map(|(place, (_, node))| (node.addr, place)).collect();
    for observer in observers() {
        for (addr, state) in observer.beliefs.iter().filter(|(addr, _)| **addr != observer.addr) {
            let Some(&place) = places.get(addr) else { continue };
            counted[place].counts[place_of(observer.assumes(members[place].1))] -= 1;
            counted[place].counts[place_of(Some(*state))] += 1;
        }
    }
    for member in &mut counted {
        let wrong = BELIEFS.iter().zip(member.counts).filter(|((belief, _), _)| member.truth.contradicts(*belief));
        member.wrong = wrong.map(|(_, count)| count).sum();
    }
    counted
}
