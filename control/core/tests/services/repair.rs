//! Tests the decisions about empty storage, with each combination of the members' states, and who may take part.

use anyhow::Result;
use hearsay_control::engine::{Input, Problem};
use hearsay_control::model::update::State::Successful;
use hearsay_control::services::draft::Request;
use hearsay_control::services::repair::{Findings, Layout, Plan, Situation};
use hearsay_control::services::{Kind, Manner};
use serde_json::json;

use crate::assert_refused;
use crate::world::World;

/// The states of a member: it has data, is empty, is absent, or is kept down with its data.
const STATES: [char; 4] = ['d', 'e', 'a', 'k'];

/// Returns the plan for members with these states, and the ids of those that start first. The first `leading` members
/// have the role `when_empty`, and the others copy.
fn decide(when_empty: &str, leading: usize, states: &[char], accept_loss: bool) -> (Result<Plan>, Vec<usize>) {
    let ids = |wanted: &str| Vec::from_iter((0..states.len()).filter(|&id| wanted.contains(states[id])));
    let seat = |id| format!("h{id}/{}/{id}/0/::1", if id < leading { "first" } else { "second" });
    let layout = json!({
        "seats": Vec::from_iter((0..states.len()).map(seat)),
        "roles": [{"name": "first", "when_empty": when_empty}, {"name": "second", "when_empty": "copies"}],
        "chosen": ids("de"), "new": [], "kept_down": ids("k"), "absent": ids("a"), "is_established": true,
    });
    let layout: Layout = serde_json::from_value(layout).unwrap();

    let word = |id: usize| format!("{id}={}", if states[id] == 'e' { "empty" } else { "data" });
    let situation = Situation {
        service: "s",
        layout: &layout,
        findings: &Findings::parse(&Vec::from_iter(ids("dek").into_iter().map(word)).join(" ")),
        manner: &Manner { force: true, accept_loss, ..Manner::default() },
    };

    let mut first = ids("de");
    first.retain(|&id| situation.starts_first(&layout.seats[id]));
    (situation.plan(), first)
}

/// Returns all lists of `length` states.
fn combinations(length: u32) -> impl Iterator<Item = Vec<char>> {
    (0..4_usize.pow(length)).map(move |number| (0..length).map(|place| STATES[number >> (2 * place) & 3]).collect())
}

#[test]
fn empty_voters_never_have_a_majority_without_all_that_have_data() {
    for voters in 1..=5 {
        for states in combinations(voters).filter(|states| states.contains(&'e')) {
            let count = |state| states.iter().filter(|&&other| other == state).count();
            let majority = states.len() / 2 + 1;
            let is_all_known = count('a') + count('k') == 0;

            let (plan, first) = decide("votes", states.len(), &states, false);
            if count('d') >= majority || (count('d') > 0 && is_all_known) {
                assert_eq!(plan.as_ref().unwrap(), &Plan::Copy, "{states:?}");
                assert_eq!(first.len(), majority.max(count('d')), "{states:?}");
                assert_eq!(first.iter().filter(|&&id| states[id] == 'd').count(), count('d'));
            } else {
                assert!(plan.is_err(), "{states:?}");
            }

            // Accepting a loss changes the plan only where nothing could survive.
            let (accepted, _) = decide("votes", states.len(), &states, true);
            let expected = if count('e') == states.len() {
                Some(Plan::Anew)
            } else {
                plan.ok()
            };
            assert_eq!(accepted.ok(), expected, "{states:?}");
        }
    }
}

#[test]
fn an_empty_leader_starts_only_anew_and_only_if_all_others_can_set_their_data_aside() {
    for states in combinations(4) {
        let [forced, accepted] = [false, true].map(|accept_loss| decide("leads", 1, &states, accept_loss).0.ok());
        let is_all_known = !states.contains(&'a') && !states.contains(&'k');
        let expected = match states[0] {
            'e' => [None, is_all_known.then_some(Plan::Anew)],
            _ => [Some(Plan::Copy), Some(Plan::Copy)],
        };
        assert_eq!([forced, accepted], expected, "{states:?}");
    }
}

#[test]
fn empty_voters_do_not_overrule_the_data_of_another_role() {
    let states = ['e', 'e', 'e', 'd', 'e'];
    let (plan, first) = decide("votes", 3, &states, false);
    assert!(format!("{:#}", plan.unwrap_err()).contains("would overrule the data on h3"));
    assert!(first.contains(&3) && !first.contains(&4), "{first:?}");
    assert_eq!(decide("votes", 3, &states, true).0.unwrap(), Plan::Anew);
}

#[test]
fn an_agent_that_cannot_protect_the_data_takes_part_in_no_repair() {
    let mut world = World::new();
    let json = json!({"agent": "0.1.4"}).to_string();
    world.handle(Input::Facts { host: "h2".to_owned(), json });

    let mut request = Request::default();
    request.manner.force = true;
    assert_refused(
        &mut world,
        (Kind::Start, "zk"),
        &request,
        Problem::Conflict,
        "needs Hearsay 0.2.0 on h2",
    );
    assert_eq!(world.run(Kind::Restart, "zk", &request), Successful);
}
