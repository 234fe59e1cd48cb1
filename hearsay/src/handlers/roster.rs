//! Tracks what the event handlers have been told about each member, so that they get each change of membership once.
//!
//! As in Serf, a member is identified by its name here, although the agent identifies it by its address. Changes are
//! expressed as entries of the agent's history.

use std::collections::BTreeMap;

use gossip_node::Tags;
use serde::Deserialize;

use crate::event::Event;

/// A row of the agent's member list.
#[derive(Debug, Clone, PartialEq, Deserialize)]
pub(super) struct Member {
    pub(super) name: String,
    pub(super) address: String,
    pub(super) state: MemberState,
    pub(super) tags: Tags,
    pub(super) generation: Option<u32>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum MemberState {
    Alive,
    Dead,
    Left,
}

/// The members as the handlers know them, by name. There is at most one member for each address that the agent lists.
#[derive(Debug, Default)]
pub(super) struct Roster(BTreeMap<String, Member>);

impl Roster {
    /// Applies an entry about a change of membership, and returns the entries that the handlers must get for it.
    pub(super) fn on_change(&mut self, event: Event) -> Vec<Event> {
        let address = event.address.clone().unwrap_or_default();
        let (state, is_update) = match event.what.as_str() {
            "member.alive" => (MemberState::Alive, false),
            "member.dead" => (MemberState::Dead, false),
            "member.left" => (MemberState::Left, false),
            "member.forgotten" => {
                self.0.retain(|_, known| known.address != address);
                // The name may live on at another address, and is then not reported as forgotten.
                return if self.is_alive(&event.who) {
                    Vec::new()
                } else {
                    vec![event]
                };
            }
            _ => (
                self.0.get(&event.who).map_or(MemberState::Alive, |known| known.state),
                true,
            ),
        };

        let name = event.who.clone();
        let tags = event.tags.clone();
        let generation = event.generation;
        let mut entries = self.store(Member { name, address, state, tags, generation });

        // If a restart has changed the tags, the history has a separate entry for that, so it is not reported here.
        entries.retain(|entry| event.what != "member.restarted" || entry.what != "member.tags");
        if is_update && entries.iter().all(|entry| entry.what != event.what) {
            entries.push(event);
        }
        entries
    }

    /// Replaces the roster by the agent's member list, and returns entries for the differences.
    pub(super) fn reconcile(&mut self, mut members: Vec<Member>) -> Vec<Event> {
        // Among members with the same name, a live one wins, and then the one that the handlers know. The sort puts the
        // winner last, so that it overwrites the others in the map.
        let is_known = |member: &Member| {
            self.0
                .get(&member.name)
                .is_some_and(|known| known.address == member.address)
        };
        members.sort_by_key(|member| (member.state == MemberState::Alive, is_known(member)));
        let listed: BTreeMap<_, _> = members
            .into_iter()
            .map(|member| (member.name.clone(), member))
            .collect();

        let mut entries = Vec::new();
        for (_, gone) in self.0.extract_if(.., |name, _| !listed.contains_key(name)) {
            if gone.state == MemberState::Alive {
                entries.push(gone.entry("member.dead"));
            }
            entries.push(gone.entry("member.forgotten"));
        }

        for (name, member) in listed {
            // The handlers are not told about a dead or departed member that they have never heard of.
            let is_of_interest = member.state == MemberState::Alive || self.0.contains_key(&name);
            if let Some(known) = self.0.get(&name)
                && known.state == MemberState::Alive
                && member.state == MemberState::Alive
                && known.address != member.address
            {
                entries.push(known.entry("member.dead"));
            }

            let changes = self.store(member);
            entries.extend(changes.into_iter().filter(|entry| is_of_interest || entry.who != name));
        }
        entries
    }

    /// Returns a `member.alive` entry for each live member.
    pub(super) fn join_entries(&self) -> Vec<Event> {
        self.0
            .values()
            .filter(|member| member.state == MemberState::Alive)
            .map(Member::state_entry)
            .collect()
    }

    /// Stores a member, and returns the entries that describe what has changed.
    fn store(&mut self, member: Member) -> Vec<Event> {
        // If the address had another name before, the member with that name counts as having left.
        let replaced = self.0.extract_if(.., |name, known| {
            known.address == member.address && *name != member.name
        });
        let replaced = replaced.filter(|(_, known)| known.state == MemberState::Alive);
        let mut entries: Vec<_> = replaced.map(|(_, known)| known.entry("member.left")).collect();

        match self.0.get(&member.name) {
            Some(known) if (known.state, &known.address) == (member.state, &member.address) => {
                if member.state == MemberState::Alive && known.tags != member.tags {
                    entries.push(member.entry("member.tags"));
                }
            }
            _ => entries.push(member.state_entry()),
        }

        self.0.insert(member.name.clone(), member);
        entries
    }

    fn is_alive(&self, name: &str) -> bool {
        self.0.get(name).is_some_and(|known| known.state == MemberState::Alive)
    }
}

impl Member {
    /// Returns the entry that announces the member's state.
    pub(super) fn state_entry(&self) -> Event {
        self.entry(match self.state {
            MemberState::Alive => "member.alive",
            MemberState::Dead => "member.dead",
            MemberState::Left => "member.left",
        })
    }

    /// Returns an entry of the kind `what` about this member.
    fn entry(&self, what: &str) -> Event {
        let Self { name, address, tags, generation, .. } = self.clone();
        Event {
            who: name,
            what: what.to_owned(),
            address: Some(address),
            tags,
            generation,
            ..Event::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::MemberState::{Alive, Dead, Left};
    use super::*;

    fn member(name: &str, address: u8, state: MemberState) -> Member {
        Member {
            name: name.to_owned(),
            address: address.to_string(),
            state,
            tags: Tags::new(),
            generation: Some(3),
        }
    }

    /// Formats entries as words such as `a1:alive`: the member's name and address, and the kind without `member.`.
    fn describe_entries(news: Vec<Event>) -> String {
        let word = |event: Event| format!("{}{}:{}", event.who, event.address.unwrap(), &event.what[7..]);
        news.into_iter().map(word).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn after_a_gap_handlers_hear_only_the_differences() {
        let mut roster = Roster::default();
        let [a, b, c, d] = [("a", 1), ("b", 2), ("c", 3), ("d", 4)].map(|(name, at)| member(name, at, Alive));
        let first = roster.reconcile(vec![a.clone(), b, c, d, member("e", 5, Dead)]);
        assert_eq!(describe_entries(first), "a1:alive b2:alive c3:alive d4:alive");

        assert_eq!(
            describe_entries(roster.on_change(a.state_entry())),
            "",
            "a restarted agent announces it again"
        );

        let tagged = Member {
            tags: Tags::from([("k".to_owned(), "v".to_owned())]),
            ..a
        };
        let list = vec![
            tagged,
            member("b", 2, Left),
            member("d", 6, Alive),
            member("d", 4, Dead),
        ];
        let news = describe_entries(roster.reconcile(list.clone()));
        assert_eq!(
            news,
            "c3:dead c3:forgotten e5:forgotten a1:tags b2:left d4:dead d6:alive"
        );

        assert_eq!(describe_entries(roster.reconcile(list)), "");
        assert_eq!(
            describe_entries(roster.on_change(member("d", 4, Dead).entry("member.forgotten"))),
            "",
            "the name lives"
        );
    }

    #[test]
    fn a_restart_with_other_tags_is_two_entries_and_all_have_the_generation() {
        let mut roster = Roster::default();
        assert_eq!(
            roster.on_change(member("a", 1, Alive).state_entry())[0].generation,
            Some(3)
        );

        let new = Member {
            tags: Tags::from([("k".to_owned(), "v".to_owned())]),
            ..member("a", 1, Alive)
        };
        let news = ["member.restarted", "member.tags"].map(|what| describe_entries(roster.on_change(new.entry(what))));
        assert_eq!(news, ["a1:restarted", "a1:tags"]);
    }

    #[test]
    fn a_renamed_member_leaves_and_joins() {
        let mut roster = Roster::default();
        roster.reconcile(vec![member("a", 1, Alive)]);
        assert_eq!(
            describe_entries(roster.on_change(member("b", 1, Alive).entry("member.tags"))),
            "a1:left b1:alive b1:tags"
        );
    }
}
