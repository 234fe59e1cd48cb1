//! Tests what `Fleet::drain` hands to the server: the changes to save, in their order, and the effects to carry out.

use serde_json::json;

use super::*;
use crate::engine::{Answer, Enrolment, Submission};
use crate::model::job::NewJob;
use crate::model::time::Time;

const NOW: Now = Now { wall: Time(1000), steady: Duration::ZERO };

/// Returns a fleet with the host h1 and a newly submitted job with options. The fleet's decisions about the job have
/// not been drained yet.
fn fleet_with_job() -> Fleet {
    let mut fleet = Fleet::resume(NOW, Engine::default(), Saved::default());
    let enrolment = Enrolment {
        host: "h1".to_owned(),
        cluster: "web".to_owned(),
        machine: "machine".to_owned(),
        key_hash: "key".to_owned(),
        // Neither the agent nor the database knows of an order (a numbered task) for this host.
        last_order: 0,
        used_order: 0,
        // The join token does not replace an existing host of this name.
        replaces: false,
    };
    fleet.handle_input(
        NOW,
        engine::Input::Request { id: 1, request: engine::Request::Enrol(enrolment) },
    );
    fleet.drain().unwrap();

    let job = json!({ "keep_going": true, "stage": [{ "on": "h1", "exec": { "command": ["true"] } }] });
    let job: NewJob = serde_json::from_value(job).unwrap();
    let submission = Submission {
        author: "olga".to_owned(),
        job,
        key: None,
        // The database has no earlier job for this request.
        former: None,
        follows: Vec::new(),
    };
    // 2 is the number of the request, which its answer repeats.
    fleet.handle_input(
        NOW,
        engine::Input::Request {
            id: 2,
            request: engine::Request::Submit(submission),
        },
    );
    fleet
}

#[test]
fn one_drain_takes_all_in_the_order_of_the_transaction() {
    let mut fleet = fleet_with_job();
    let event_id = fleet.note(NOW, "olga", "inbox.refused", None, String::new());

    // The job is saved first, and last the event that `note` recorded.
    let Decisions { saves, effects } = fleet.drain().unwrap();
    let [
        Save::Engine(engine::EngineChange::NewJob(saved)),
        ..,
        Save::Fleet(FleetChange::Event(event)),
    ] = &saves[..]
    else {
        panic!("{saves:?}")
    };
    assert!(saved.keep_going);
    assert_eq!(event.id, event_id);
    assert!(
        matches!(effects[..], [Effect::Answer { id: 2, answer: Ok(Answer::Job(1)) }]),
        "{effects:?}"
    );

    let Decisions { saves, effects } = fleet.drain().unwrap();
    assert!(saves.is_empty() && effects.is_empty());
}

#[test]
fn a_drain_takes_nothing_until_the_fleet_has_its_items() {
    let mut fleet = fleet_with_job();
    let batch = serde_json::from_value(json!({ "on": "h1", "command": ["echo", "{}"] })).unwrap();
    let start = batches::Start {
        // This is the name of the list of items in the database, and its length.
        list: Some(("list".to_owned(), 1)),
        ..batches::Start::new("olga".to_owned(), batch)
    };
    fleet.handle_input(NOW, Input::Batch(3, batches::Request::Start(Box::new(start))));

    // The error names the batch items that the fleet needs from the database. `Input::Items` supplies them by number.
    let wanted = fleet.drain().unwrap_err();
    assert_eq!(fleet.drain().unwrap_err(), wanted);

    fleet.handle_input(NOW, Input::Items(wanted, vec![(0, "a".to_owned())]));
    let effects = fleet.drain().unwrap().effects;
    assert!(
        matches!(
            effects[..],
            [Effect::Answer { id: 2, .. }, Effect::Answer { id: 3, .. }]
        ),
        "{effects:?}"
    );
}
