//! The *fleet* is the master's list of the nodes in an experiment's cluster, with the state and the control connection
//! of each node.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use tokio::time::Instant;

use crate::collector::Link;

/// The state of a node. The master knows the state because it orders most of the changes itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum State {
    /// The node's process was started, or is about to be.
    Starting,
    /// The node has connected and was ordered to join, but the cluster has not converged yet.
    Joining,
    /// The node is a member that all nodes see. A node that was restarted during a run has this state as soon as it
    /// sees another member.
    Alive,
    /// A fault stops the node from sending and receiving until the given time.
    Asleep(Instant),
    /// A partition cuts the node off from the others until the given time.
    CutOff(Instant),
    /// The node was ordered to leave the cluster gracefully.
    Left,
    /// The node was killed.
    Crashed,
}

impl State {
    /// The states' names, in the order of the table on the screen.
    pub(crate) const NAMES: [&'static str; 7] =
        ["starting", "joining", "alive", "asleep", "cut off", "left", "crashed"];

    /// Returns the index of this state in [`Self::NAMES`].
    #[must_use]
    pub(crate) fn row(self) -> usize {
        match self {
            Self::Starting => 0,
            Self::Joining => 1,
            Self::Alive => 2,
            Self::Asleep(_) => 3,
            Self::CutOff(_) => 4,
            Self::Left => 5,
            Self::Crashed => 6,
        }
    }
}

/// The master's view of one node.
#[derive(Debug)]
pub struct Node {
    /// The node's name, such as `n001`.
    pub name: String,
    /// The node's gossip address.
    pub addr: SocketAddr,
    /// The node's current state.
    pub state: State,
    /// A number that identifies the node's current process, and changes with each restart. It is `None` until the node
    /// has connected.
    pub life: Option<u64>,
    /// The boot id of the node's kernel. It is empty until the node has connected.
    pub boot_id: String,
    /// The control connection to the node, while there is one.
    pub link: Option<Link>,
    /// The time at which the connection was lost, if the node has not reconnected since.
    pub lost_since: Option<Instant>,
}

impl Node {
    /// Returns true if the node has neither left nor crashed.
    #[must_use]
    pub(crate) fn is_living(&self) -> bool {
        !matches!(self.state, State::Left | State::Crashed)
    }

    /// Returns true if the node has been started, but is not a member yet.
    pub(crate) fn is_joining(&self) -> bool {
        matches!(self.state, State::Starting | State::Joining)
    }
}

/// All nodes, in order of their index.
#[derive(Debug, Default)]
pub struct Fleet {
    nodes: Vec<Node>,
    /// The position of each node in `nodes`, by name.
    index: BTreeMap<String, usize>,
}

impl Fleet {
    /// Returns the node that was added as number `index`, from 0.
    pub(crate) fn at(&self, index: u32) -> &Node {
        &self.nodes[index as usize]
    }

    /// Adds a node that is about to be started.
    pub fn add(&mut self, name: String, addr: SocketAddr) {
        self.index.insert(name.clone(), self.nodes.len());
        self.nodes.push(Node {
            name,
            addr,
            state: State::Starting,
            life: None,
            boot_id: String::new(),
            link: None,
            lost_since: None,
        });
    }

    /// Prepares a node that left or was killed for a new start.
    pub(crate) fn reset_for_restart(&mut self, name: &str) {
        if let Some(node) = self.get_mut(name) {
            node.state = State::Starting;
            node.life = None;
            node.link = None;
            node.lost_since = None;
        }
    }

    /// Returns the names of the living nodes that have joined.
    pub(crate) fn members(&self) -> Vec<&str> {
        self.names(|node| node.is_living() && !node.is_joining())
    }

    /// Returns the gossip addresses of all nodes, by index.
    pub(crate) fn addresses(&self) -> Vec<SocketAddr> {
        self.nodes.iter().map(|node| node.addr).collect()
    }

    /// Returns the number of nodes in any state.
    #[must_use]
    pub fn len(&self) -> usize {
        self.nodes.len()
    }

    /// Returns true if there are no nodes.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.nodes.is_empty()
    }

    /// Returns all nodes.
    pub fn iter(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter()
    }

    /// Returns mutable references to all nodes.
    pub fn iter_mut(&mut self) -> impl Iterator<Item = &mut Node> {
        self.nodes.iter_mut()
    }

    /// Returns the node called `name`.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&Node> {
        self.index.get(name).map(|&index| &self.nodes[index])
    }

    /// Returns a mutable reference to the node called `name`.
    pub fn get_mut(&mut self, name: &str) -> Option<&mut Node> {
        self.index.get(name).map(|&index| &mut self.nodes[index])
    }

    /// Returns the names of the nodes that have neither left nor crashed. The master waits for all of these nodes, even
    /// for those that are asleep or cut off, because sleeps and partitions end.
    #[must_use]
    pub fn living(&self) -> Vec<&str> {
        self.names(Node::is_living)
    }

    /// Returns the names of the nodes for which `wanted` is true, in order of their index.
    #[must_use]
    pub fn names(&self, wanted: impl Fn(&Node) -> bool) -> Vec<&str> {
        self.nodes
            .iter()
            .filter(|node| wanted(node))
            .map(|node| node.name.as_str())
            .collect()
    }

    /// Marks the nodes whose sleep or partition is over at `now` as alive. Returns true if there was such a node.
    pub fn wake(&mut self, now: Instant) -> bool {
        let mut changed = false;
        for node in &mut self.nodes {
            if matches!(node.state, State::Asleep(until) | State::CutOff(until) if until <= now) {
                node.state = State::Alive;
                changed = true;
            }
        }
        changed
    }

    /// Returns the time at which the next sleep or partition ends.
    #[must_use]
    pub(crate) fn next_wake(&self) -> Option<Instant> {
        let ends = self.nodes.iter().filter_map(|node| match node.state {
            State::Asleep(until) | State::CutOff(until) => Some(until),
            _ => None,
        });
        ends.min()
    }

    /// Returns the indices (from 0) of the nodes in each state. The states are in the order of `State::NAMES`.
    #[must_use]
    pub fn table(&self) -> [Vec<usize>; 7] {
        let mut table: [Vec<usize>; 7] = Default::default();
        for (index, node) in self.nodes.iter().enumerate() {
            table[node.state.row()].push(index);
        }
        table
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn fleet(states: &[State]) -> Fleet {
        let mut fleet = Fleet::default();
        for (index, state) in states.iter().enumerate() {
            let addr = SocketAddr::from(([127, 77, 0, u8::try_from(index + 1).expect("small")], 7400));
            let name = gossip_plan::node_name(u32::try_from(index).expect("small"));
            fleet.add(name.clone(), addr);
            fleet.get_mut(&name).expect("it was just added").state = *state;
        }
        fleet
    }

    #[test]
    fn sleepers_and_the_cut_off_are_waited_for_but_start_no_events() {
        let later = Instant::now() + Duration::from_secs(9);
        let states = [
            State::Alive,
            State::Asleep(later),
            State::CutOff(later),
            State::Left,
            State::Crashed,
            State::Joining,
        ];
        let fleet = fleet(&states);

        assert_eq!(fleet.living(), ["n001", "n002", "n003", "n006"]);
        assert_eq!(fleet.names(|node| node.state == State::Alive), ["n001"]);
        assert_eq!(fleet.table().map(|names| names.len()), [0, 1, 1, 1, 1, 1, 1]);
    }

    #[test]
    fn a_sleeper_wakes_at_its_time_and_not_before() {
        let now = Instant::now();
        let soon = now + Duration::from_millis(10);
        let later = now + Duration::from_millis(20);
        let mut fleet = fleet(&[State::Asleep(later), State::CutOff(soon), State::Left]);

        assert_eq!(fleet.next_wake(), Some(soon));
        assert!(!fleet.wake(now + Duration::from_millis(9)));

        assert!(fleet.wake(soon));
        assert_eq!(fleet.names(|node| node.state == State::Alive), ["n002"]);

        assert!(fleet.wake(later));
        assert_eq!(fleet.next_wake(), None);
        assert_eq!(fleet.names(|node| node.state == State::Alive), ["n001", "n002"]);
    }

    #[test]
    fn nodes_stay_in_order_of_their_index_beyond_a_thousand() {
        let mut fleet = Fleet::default();
        for index in 0..1_002 {
            fleet.add(gossip_plan::node_name(index), SocketAddr::from(([127, 77, 0, 1], 7400)));
        }
        assert_eq!(fleet.living()[999..], ["n1000", "n1001", "n1002"]);
    }
}
