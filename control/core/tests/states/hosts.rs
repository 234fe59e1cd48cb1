//! Tests the rules for an agent that opens a session although the server knows other orders, or has a session already.

use hearsay_control::engine::{Input, Problem};
use hearsay_control::model::job::State::{Failed, Running};

use crate::{TWO_STAGE_JOB, World};

#[test]
fn an_agent_that_knows_fewer_orders_than_it_had_is_refused() {
    let mut world = World::connected(1);
    world.submit_exec("all", "");
    // A report about the log proves that order 1 has reached the host. `saved` is the log's length on disk.
    world.handle_input(Input::Log { host: "h1".to_owned(), order: 1, saved: 0 });
    world.close_session("h1");

    let refusal = world.open_session("h1", 0, &[]).unwrap_err();
    assert_eq!(refusal.problem, Problem::OldAgent);
    assert!(refusal.detail.contains("Enrol it again"), "{refusal}");
}

#[test]
fn an_agent_that_knows_later_orders_than_the_database_fails_its_open_tasks() {
    let mut world = World::connected(2);
    let running = world.submit_exec("h2", "");
    // This job has a task on h2 in each of its stages.
    let waiting = world.submit(TWO_STAGE_JOB).unwrap();
    world.close_session("h2");
    world.outbox.clear();

    // The database has order 1, which has since ended on the host. It does not have order 7.
    world.open_session("h2", 7, &[7]).unwrap();
    assert_eq!(
        [1, 2].map(|stage| world.task(waiting, stage, "h2").state),
        [Failed, Failed]
    );
    assert_eq!(world.task_state(running, "h2"), Failed);
    assert!(world.task_reason(running, "h2").contains("outcome unknown"));
    assert_eq!(world.take_sent("h2"), ["cancel 7"]);

    world.submit_exec("h2", "");
    assert_eq!(world.take_sent("h2"), ["order 8"]);
}

#[test]
fn an_order_that_an_old_database_knows_goes_on_while_the_agent_has_it() {
    let mut world = World::connected(2);
    let running = world.submit_exec("h2", "");
    world.close_session("h2");
    world.outbox.clear();

    world.open_session("h2", 7, &[1, 7]).unwrap();
    assert_eq!(world.task_state(running, "h2"), Running);
    assert_eq!(world.take_sent("h2"), ["cancel 7"]);
}

#[test]
fn a_second_agent_with_the_same_key_is_refused() {
    let mut world = World::connected(1);
    let refusal = world.open_session("h1", 0, &[]).unwrap_err();
    assert!(refusal.detail.contains("h1 has a session already"), "{refusal}");
}

const ORIGINAL: &str = "10.0.0.5:7400";
const COPY: &str = "10.0.0.9:7400";

/// Returns whether the machine at `address` gets a session as h1.
fn connects(world: &mut World, address: &str) -> bool {
    world.open_session_from(address, "h1", 0, &[]).is_ok()
}

#[test]
fn a_clone_gets_no_session_while_the_original_reboots() {
    // The original may stop before or after the clone has been recognised.
    for seconds_before_reboot in [1, 20] {
        let mut world = World::new(1);
        assert!(connects(&mut world, ORIGINAL) && !connects(&mut world, COPY));
        world.sleep(seconds_before_reboot);
        assert!(!connects(&mut world, COPY));

        world.close_session("h1");
        world.sleep(120);
        assert!(!connects(&mut world, COPY) && connects(&mut world, ORIGINAL) && !connects(&mut world, COPY));
        assert_eq!(world.event_details("host.cloned").len(), 1);

        world.close_session("h1");
        world.sleep(86_400);
        assert!(!connects(&mut world, COPY));

        world.enrol("h1", 0, true).unwrap();
        assert!(connects(&mut world, COPY) && world.server.store.hosts["h1"].clone.is_none());
    }
}

#[test]
fn an_original_that_returns_after_its_clone_gets_its_place_back() {
    let mut world = World::new(1);
    assert!(connects(&mut world, ORIGINAL));
    world.close_session("h1");
    assert!(connects(&mut world, COPY) && !connects(&mut world, ORIGINAL));

    world.sleep(20);
    assert!(!connects(&mut world, ORIGINAL));
    assert!(!connects(&mut world, COPY) && connects(&mut world, ORIGINAL));
}

#[test]
fn a_machine_that_gets_a_new_address_is_no_clone() {
    let mut world = World::new(1);
    assert!(connects(&mut world, ORIGINAL));
    world.close_session("h1");
    assert!(connects(&mut world, "10.0.0.6:7400"));

    // After a reset it may ask before its old session has timed out.
    assert!(!connects(&mut world, "10.0.0.7:7400"));
    world.close_session("h1");
    world.sleep(600);
    assert!(connects(&mut world, "10.0.0.7:7400"));
    assert_eq!(world.event_details("host.cloned"), [""; 0]);
}
