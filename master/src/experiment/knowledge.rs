//! Tracks which nodes have received which event, and which members they have declared dead. The master feeds it the
//! nodes' records, and uses it to decide when it can stop waiting in a run.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use gossip_records::record::{EventKey, MemberState, Record, RecordBody};

/// The facts that the nodes have reported about events and members.
#[derive(Debug, Clone, Default)]
pub(crate) struct Knowledge {
    /// The key of each event and the name of the node that started it, by the event's index within the run.
    started: BTreeMap<u32, (EventKey, String)>,
    /// For each event, the names of the nodes that have started or received it.
    informed: BTreeMap<EventKey, BTreeSet<String>>,
    /// For each observing node, the last state that it reported for each member.
    member_states: BTreeMap<String, BTreeMap<SocketAddr, MemberState>>,
    /// The nodes that have received a datagram. A program starts anew in each run, and so does this count.
    message_receivers: BTreeSet<String>,
}

impl Knowledge {
    /// Updates the knowledge with a record from `node`.
    pub(crate) fn learn(&mut self, node: &str, record: &Record) {
        match &record.what {
            RecordBody::EventStarted { event, index, .. } => {
                self.started.insert(*index, (event.clone(), node.to_owned()));
                self.informed.entry(event.clone()).or_default().insert(node.to_owned());
            }
            RecordBody::EventReceived { event, .. } => {
                self.informed.entry(event.clone()).or_default().insert(node.to_owned());
            }
            RecordBody::MemberChanged { member, state, .. } => {
                self.member_states
                    .entry(node.to_owned())
                    .or_default()
                    .insert(*member, *state);
            }
            RecordBody::Traffic { datagrams_received: 1.., .. } => {
                self.message_receivers.insert(node.to_owned());
            }
            _ => {}
        }
    }

    /// Forgets what `node` has received and observed. It is called when the node has restarted.
    pub(crate) fn forget_node(&mut self, node: &str) {
        self.member_states.remove(node);
        for informed in self.informed.values_mut() {
            informed.remove(node);
        }
    }

    /// Forgets the states that were reported for `member`. It is called when that member has restarted.
    pub(crate) fn forget_member(&mut self, member: SocketAddr) {
        for states in self.member_states.values_mut() {
            states.remove(&member);
        }
    }

    /// Forgets all events, because a new run begins. The member states are kept.
    pub(crate) fn next_run(&mut self) {
        self.started.clear();
        self.informed.clear();
        self.message_receivers.clear();
    }

    /// Returns the event with this index, if the node that started it has reported the start.
    #[must_use]
    pub(crate) fn event(&self, index: u32) -> Option<&EventKey> {
        self.started.get(&index).map(|(event, _)| event)
    }

    /// Returns all events of the run with their indices, in the order of the indices.
    pub(crate) fn events(&self) -> impl Iterator<Item = (u32, &EventKey)> {
        self.started.iter().map(|(index, (event, _))| (*index, event))
    }

    /// Returns the nodes that have reported an event that no node started.
    pub(super) fn unknown_event_reporters(&self) -> BTreeSet<&str> {
        let started: BTreeSet<&EventKey> = self.started.values().map(|(event, _)| event).collect();
        let invented = self.informed.iter().filter(|(event, _)| !started.contains(event));
        invented
            .flat_map(|(_, nodes)| nodes.iter().map(String::as_str))
            .collect()
    }

    /// Returns the nodes that know another node's event although their adapter has never delivered a message to them.
    /// This is meaningful only for Maelstrom programs, where it shows that traffic bypasses the adapter.
    pub(super) fn informed_without_messages(&self) -> Vec<&str> {
        let receivers = self.started.values().flat_map(|(event, origin)| {
            self.informed
                .get(event)
                .into_iter()
                .flatten()
                .filter(move |node| *node != origin)
        });
        let nodes: BTreeSet<&str> = receivers
            .filter(|node| !self.message_receivers.contains(*node))
            .map(String::as_str)
            .collect();
        nodes.into_iter().collect()
    }

    pub(super) fn has_event(&self, node: &str, event: &EventKey) -> bool {
        self.informed.get(event).is_some_and(|nodes| nodes.contains(node))
    }

    pub(super) fn takes_for_member(&self, observer: &str, member: SocketAddr) -> bool {
        matches!(
            self.state_at(observer, member),
            Some(MemberState::Alive | MemberState::Suspect)
        )
    }

    /// Returns true if `observer` has declared `member` dead, and has not seen it alive since.
    pub(super) fn has_declared_dead(&self, observer: &str, member: SocketAddr) -> bool {
        matches!(
            self.state_at(observer, member),
            Some(MemberState::Dead | MemberState::Forgotten)
        )
    }

    fn state_at(&self, observer: &str, member: SocketAddr) -> Option<MemberState> {
        self.member_states.get(observer)?.get(&member).copied()
    }
}

#[cfg(test)]
mod tests {
    use gossip_records::record::Via;

    use super::*;

    fn record(what: RecordBody) -> Record {
        Record { number: 0, at_ns: 0, what }
    }

    /// Returns the key of an event, which consists of its origin's address and the origin's sequence number.
    fn event() -> EventKey {
        EventKey("10.77.0.1:7400#0".to_owned())
    }

    fn informed(knowledge: &Knowledge) -> [bool; 3] {
        ["n001", "n002", "n003"].map(|node| knowledge.has_event(node, &event()))
    }

    fn started_record() -> Record {
        record(RecordBody::EventStarted { event: event(), index: 3, payload_bytes: 1 })
    }

    fn received_record() -> Record {
        let from = SocketAddr::from(([10, 77, 0, 1], 7400));
        record(RecordBody::EventReceived {
            event: event(),
            hops: Some(1),
            from: Some(from),
            via: Some(Via::Push),
        })
    }

    fn changed_record(member: SocketAddr, state: MemberState) -> Record {
        record(RecordBody::MemberChanged { member, state, incarnation: Some(0), from: None })
    }

    #[test]
    fn an_event_is_known_by_its_origin_and_by_those_who_learnt_it() {
        let mut knowledge = Knowledge::default();
        assert_eq!(knowledge.event(3), None);

        // The record of an event's receipt may be collected before the record of its start.
        knowledge.learn("n002", &received_record());
        knowledge.learn("n001", &started_record());
        assert_eq!(knowledge.event(3), Some(&event()));
        assert_eq!(informed(&knowledge), [true, true, false]);

        knowledge.learn("n003", &received_record());
        assert_eq!(informed(&knowledge), [true; 3]);
    }

    #[test]
    fn a_new_life_of_a_node_knows_nothing_of_the_old_one() {
        let mut knowledge = Knowledge::default();
        knowledge.learn("n001", &started_record());
        knowledge.learn("n002", &received_record());

        knowledge.forget_node("n002");
        assert_eq!(informed(&knowledge), [true, false, false]);
    }

    #[test]
    fn a_new_run_begins_without_events_but_with_what_is_held_of_members() {
        let member = SocketAddr::from(([10, 77, 0, 9], 7400));
        let mut knowledge = Knowledge::default();
        knowledge.learn("n001", &started_record());
        knowledge.learn("n001", &changed_record(member, MemberState::Dead));

        knowledge.next_run();
        assert_eq!(knowledge.events().count(), 0);
        assert!(knowledge.has_declared_dead("n001", member));

        knowledge.forget_member(member);
        assert!(!knowledge.has_declared_dead("n001", member));
    }

    #[test]
    fn the_last_word_on_a_member_counts() {
        let member = SocketAddr::from(([10, 77, 0, 9], 7400));
        let table = [
            (vec![], false),
            (vec![MemberState::Suspect], false),
            (vec![MemberState::Suspect, MemberState::Dead], true),
            (vec![MemberState::Dead, MemberState::Forgotten], true),
            (vec![MemberState::Dead, MemberState::Alive], false),
            (vec![MemberState::Left], false),
        ];

        for (states, dead) in table {
            let mut knowledge = Knowledge::default();
            for state in &states {
                knowledge.learn("n001", &changed_record(member, *state));
            }
            assert_eq!(knowledge.has_declared_dead("n001", member), dead, "{states:?}");
        }
    }
}
