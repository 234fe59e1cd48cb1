//! Tests the rules for tasks: when they start and end, what their orders say, and what becomes of them when a session
//! ends or the server restarts.

use std::time::Duration;

use hearsay_control::engine::{Effect, Input, Problem, Request};
use hearsay_control::model::event;
use hearsay_control::model::job::State::{Canceled, Failed, Pending, Running, Successful};
use hearsay_control::session::{Hello, Order, Outcome, ToHost, VERSION};

use crate::{TWO_STAGE_JOB, World};

#[test]
fn a_task_is_due_when_its_stage_runs_and_parallel_allows_one_more() {
    let mut world = World::new(3);
    let job = world.submit_exec("all", ", parallel = 2, wait = '7s'");

    // `start_by` is the time until which a task waits for its host. It is set when the task becomes due.
    let start_by = Some(world.server.now.wall.after(Duration::from_secs(7)));
    assert_eq!(
        ["h1", "h2", "h3"].map(|host| world.task(job, 1, host).start_by),
        [start_by, start_by, None]
    );
    assert_eq!(world.task_state(job, "h1"), Pending);
}

#[test]
fn a_failure_cancels_the_tasks_that_are_not_due() {
    let mut world = World::connected(3);
    let job = world.submit_exec("all", ", parallel = 2");

    world.report_result("h1", 1, Outcome::Failed);
    assert_eq!(
        ["h1", "h2", "h3"].map(|host| world.task_state(job, host)),
        [Failed, Running, Canceled]
    );
    assert_eq!(world.task_reason(job, "h3"), "stage 1 failed");
}

#[test]
fn a_due_task_starts_when_its_host_has_a_session() {
    let mut world = World::new(2);
    let job = world.submit_exec("all", ", timeout = '5m'");

    world.sleep(10);
    world.open_session("h2", 0, &[]).unwrap();

    assert_eq!(
        (world.task_state(job, "h1"), world.task_state(job, "h2")),
        (Pending, Running)
    );
    let task = world.task(job, 1, "h2");
    assert_eq!(task.order_number, Some(1));
    // The deadline is the timeout of 5 minutes plus a minute of grace.
    assert_eq!(
        task.deadline,
        Some(world.server.now.wall.after(Duration::from_secs(360)))
    );
    assert_eq!(world.take_sent("h2"), ["order 1"]);
}

#[test]
fn a_due_task_fails_if_its_host_does_not_come_in_time() {
    let mut world = World::connected(1);
    world.close_session("h1");
    world.sleep(60);
    let job = world.submit_exec("all", "");

    // By default, a due task waits 30 s for its host.
    world.sleep(29);
    assert_eq!(world.task_state(job, "h1"), Pending);

    world.sleep(1);
    assert_eq!(world.task_state(job, "h1"), Failed);
    assert_eq!(
        world.task_reason(job, "h1"),
        "h1 is not connected, last seen 10:42:07 UTC"
    );
    assert_eq!(world.job_state(job), Failed);
}

#[test]
fn a_due_task_does_not_wait_for_a_dead_host_unless_the_stage_says_so() {
    let mut world = World::new(1);
    world.set_alive("h1", false);
    let without_wait = world.submit_exec("all", "");
    let with_wait = world.submit_exec("all", ", wait = '1h'");

    world.sleep(0);
    assert_eq!(
        (world.task_state(without_wait, "h1"), world.task_state(with_wait, "h1")),
        (Failed, Pending)
    );
}

#[test]
fn a_due_task_of_a_cancelled_job_is_cancelled() {
    let mut world = World::new(1);
    let job = world.submit_exec("all", "");
    world.cancel(job).unwrap();
    assert_eq!(
        (world.task_state(job, "h1"), world.task_reason(job, "h1")),
        (Canceled, "cancelled by ivan")
    );
}

#[test]
fn a_result_ends_a_running_task_and_is_forgotten_when_the_log_is_complete() {
    let mut world = World::connected(4);
    let job = world.submit_exec("all", "");
    world.outbox.clear();

    let log_bytes = 500;
    let saved_bytes = 200;
    world.report_result_with_log("h1", 1, Outcome::Successful, log_bytes, saved_bytes);
    world.report_result("h2", 1, Outcome::Failed);
    world.report_result("h3", 1, Outcome::Canceled);
    world.report_result("h4", 1, Outcome::Refused);

    assert_eq!(
        ["h1", "h2", "h3", "h4"].map(|host| world.task_state(job, host)),
        [Successful, Failed, Canceled, Failed]
    );
    assert_eq!(
        ["h1", "h2", "h3", "h4"].map(|host| world.task(job, 1, host).exit_code),
        [Some(0), Some(3), None, None]
    );
    assert_eq!(
        world.task_reason(job, "h4"),
        "h4 refused the order: no space left on device"
    );
    // A refused order does not count as having reached the host.
    assert_eq!(
        ["h2", "h4"].map(|host| world.server.store.hosts[host].seen_order),
        [1, 0]
    );

    // h1 may forget its order only when the server has saved all 500 bytes of the log.
    assert_eq!(
        (world.take_sent("h1"), world.take_sent("h2")),
        (vec![], vec!["forget 1".to_owned()])
    );
    world.handle_input(Input::Log { host: "h1".to_owned(), order: 1, saved: 499 });
    assert!(world.take_sent("h1").is_empty());

    world.handle_input(Input::Log { host: "h1".to_owned(), order: 1, saved: 500 });
    assert_eq!(world.take_sent("h1"), ["forget 1"]);
}

#[test]
fn a_running_task_of_a_cancelled_job_gets_a_minute_to_end() {
    let mut world = World::connected(1);
    let job = world.submit_exec("all", "");

    world.cancel(job).unwrap();
    assert_eq!(world.take_sent("h1"), ["order 1", "cancel 1"]);
    assert_eq!((world.task_state(job, "h1"), world.job_state(job)), (Running, Running));

    world.sleep(59);
    assert_eq!(world.task_state(job, "h1"), Running);

    world.sleep(1);
    assert_eq!(
        (world.task_state(job, "h1"), world.job_state(job)),
        (Canceled, Canceled)
    );
}

#[test]
fn a_running_task_is_given_up_at_its_deadline() {
    let mut world = World::connected(2);
    let job = world.submit_exec("all", ", timeout = '1m'");
    world.outbox.clear();
    world.close_session("h2");

    // The deadline is after 120 s: the timeout plus a minute of grace.
    world.sleep(119);
    assert_eq!(world.task_state(job, "h1"), Running);

    world.sleep(1);
    assert_eq!(
        (world.task_state(job, "h1"), world.task_state(job, "h2")),
        (Failed, Failed)
    );
    assert_eq!(
        world.task_reason(job, "h1"),
        "h1 is connected, but did not report the end of order 1 in time"
    );
    assert_eq!(world.task_reason(job, "h2"), "no answer from h2 since 10:42:07 UTC");
    assert_eq!(
        (world.take_sent("h1"), world.take_sent("h2")),
        (vec!["cancel 1".to_owned()], vec![])
    );
}

#[test]
fn a_running_task_is_lost_if_its_host_is_dead_and_has_no_session_for_15_seconds() {
    let mut world = World::connected(2);
    let job = world.submit_exec("all", "");
    for host in ["h1", "h2"] {
        world.set_alive(host, false);
    }

    world.sleep(100);
    assert_eq!(world.task_state(job, "h1"), Running);

    world.close_session("h1");
    world.close_session("h2");
    world.sleep(14);
    assert_eq!(world.task_state(job, "h1"), Running);

    world.set_alive("h2", true);
    world.sleep(1);
    assert_eq!(
        (world.task_state(job, "h1"), world.task_state(job, "h2")),
        (Failed, Running)
    );
    assert_eq!(world.task_reason(job, "h1"), "h1 is dead");

    world.cancel(job).unwrap();
    world.set_alive("h2", false);
    world.sleep(0);
    assert_eq!(world.task_state(job, "h2"), Canceled);
}

#[test]
fn a_restart_ends_with_a_report_or_at_its_deadline_and_not_with_a_dead_host() {
    let mut world = World::connected(2);
    let job = world.submit("stage = [{ on = 'all', reboot = {} }]").unwrap();
    for host in ["h1", "h2"] {
        world.set_alive(host, false);
        world.close_session(host);
    }

    // The deadline is after 660 s: the default of 10 minutes for a reboot, plus a minute of grace.
    world.sleep(659);
    assert_eq!(
        (world.task_state(job, "h1"), world.task_state(job, "h2")),
        (Running, Running)
    );

    world.open_session("h1", 1, &[1]).unwrap();
    world.report_result("h1", 1, Outcome::Successful);
    world.sleep(1);
    assert_eq!(
        (world.task_state(job, "h1"), world.task_state(job, "h2")),
        (Successful, Failed)
    );
}

#[test]
fn a_running_task_outlives_its_session() {
    let mut world = World::connected(1);
    let job = world.submit_exec("all", "");
    world.close_session("h1");
    world.sleep(600);
    assert_eq!(world.task_state(job, "h1"), Running);
}

#[test]
fn an_order_that_a_host_still_has_goes_on_or_is_cancelled_again() {
    let mut world = World::connected(1);
    let job = world.submit_exec("all", "");
    world.close_session("h1");
    world.outbox.clear();

    world.open_session("h1", 1, &[1]).unwrap();
    assert!(world.take_sent("h1").is_empty());

    world.close_session("h1");
    world.cancel(job).unwrap();
    assert!(world.take_sent("h1").is_empty());
    world.open_session("h1", 1, &[1]).unwrap();
    assert_eq!(
        (world.task_state(job, "h1"), world.take_sent("h1")),
        (Running, vec!["cancel 1".to_owned()])
    );
}

#[test]
fn an_order_that_never_arrived_is_sent_again_with_its_number_unless_it_was_cancelled() {
    let mut world = World::connected(1);
    let kept = world.submit_exec("all", "");
    let cancelled = world.submit_exec("all", "");
    let last = world.submit_exec("all", "");
    world.close_session("h1");
    world.cancel(cancelled).unwrap();
    world.outbox.clear();

    world.open_session("h1", 0, &[]).unwrap();
    assert_eq!(world.take_sent("h1"), ["order 1", "order 3"]);
    assert_eq!(
        [kept, cancelled, last].map(|job| world.task_state(job, "h1")),
        [Running, Canceled, Running]
    );
}

#[test]
fn an_order_that_arrived_and_is_gone_has_an_unknown_outcome() {
    let mut world = World::connected(1);
    let job = world.submit_exec("all", "");
    world.close_session("h1");
    world.outbox.clear();

    world.open_session("h1", 1, &[]).unwrap();
    assert_eq!(
        (world.task_state(job, "h1"), world.task_reason(job, "h1")),
        (Failed, "outcome unknown: h1 has lost order 1")
    );
    assert!(world.take_sent("h1").is_empty());
}

#[test]
fn a_restart_of_the_server_keeps_tasks_and_their_deadlines() {
    let mut world = World::connected(2);
    world.close_session("h2");
    let job = world.submit_exec("all", ", timeout = '1m', wait = '1m'");
    world.sleep(40);

    world.server.restart();
    assert_eq!(
        (world.task_state(job, "h1"), world.task_state(job, "h2")),
        (Running, Pending)
    );

    world.sleep(19);
    assert_eq!(world.task_state(job, "h2"), Pending);

    world.sleep(1);
    assert_eq!(
        (world.task_state(job, "h1"), world.task_state(job, "h2")),
        (Running, Failed)
    );

    // The deadline of h1's task is 120 s after its start: the timeout plus a minute of grace.
    world.sleep(60);
    assert_eq!(world.job_state(job), Failed);
}

#[test]
fn a_clock_that_was_put_back_does_not_prolong_a_task_beyond_its_full_length() {
    let mut world = World::connected(1);
    let job = world.submit_exec("all", ", timeout = '1m'");

    // The wall clock goes back by a day.
    world.server.now.wall.0 -= 86_400_000;
    world.server.restart();

    // The task's full length is its timeout plus a minute of grace.
    world.sleep(120);
    assert_eq!(world.job_state(job), Failed);
}

#[test]
fn a_late_result_is_an_event_and_a_repeated_one_is_only_forgotten() {
    let mut world = World::connected(1);
    let job = world.submit_exec("all", ", timeout = '1m'");
    // The task fails at its deadline, which is the timeout plus a minute of grace.
    world.sleep(120);
    let ended = world.task(job, 1, "h1").clone();
    world.outbox.clear();

    for _ in 0..2 {
        world.report_result("h1", 1, Outcome::Successful);
        assert_eq!(world.take_sent("h1"), ["forget 1"]);
    }

    let task = world.task(job, 1, "h1");
    assert_eq!(
        (task.state, &task.reason, task.ended_at),
        (Failed, &ended.reason, ended.ended_at)
    );
    assert_eq!(world.event_details(event::TASK_LATE), ["h1 came back: exit code 0"]);
}

#[test]
fn a_command_that_outlived_its_task_is_cancelled_unless_its_host_only_seemed_dead() {
    let mut world = World::connected(3);
    // The first task will pass its deadline, the second is cancelled, and the third will be lost with its host.
    let jobs = [
        world.submit_exec("h1", ", timeout = '1s'"),
        world.submit_exec("h2", ""),
        world.submit_exec("h3", ""),
    ];
    world.cancel(jobs[1]).unwrap();

    for host in ["h1", "h2", "h3"] {
        world.close_session(host);
    }
    world.set_alive("h3", false);
    world.sleep(61);
    assert_eq!(jobs.map(|job| world.job_state(job)), [Failed, Canceled, Failed]);

    world.outbox.clear();
    for host in ["h1", "h2", "h3"] {
        world.open_session(host, 1, &[1]).unwrap();
    }
    assert_eq!(
        ["h1", "h2", "h3"].map(|host| world.take_sent(host)),
        [vec!["cancel 1".to_owned()], vec!["cancel 1".to_owned()], vec![]]
    );
}

/// The server's driver may look up a host's key just before the engine replaces it, so the engine checks the key again.
#[test]
fn a_replaced_key_opens_no_session() {
    let mut world = World::new(1);
    let key_hash = world.server.store.hosts["h1"].key_hash.clone();

    // `enrol` derives the key from the time.
    world.server.now.wall.0 += 1;
    let last_order = 0;
    let replaces = true;
    world.enrol("h1", last_order, replaces).unwrap();

    let hello = Hello {
        version: VERSION,
        last_order: 4,
        ..Hello::default()
    };
    let refusal = world
        .request(Request::Open {
            host: "h1".to_owned(),
            key_hash,
            hello,
            former: vec![],
        })
        .unwrap_err();
    assert_eq!(refusal.problem, Problem::Conflict);

    world.open_session("h1", 0, &[]).unwrap();
}

#[test]
fn tasks_fail_when_their_host_is_removed_or_enrolled_again() {
    let mut world = World::connected(3);
    let job = world.submit(TWO_STAGE_JOB).unwrap();
    world.outbox.clear();

    world
        .request(Request::Remove { who: "ivan".to_owned(), host: "h1".to_owned() })
        .unwrap();
    assert_eq!(
        (world.task_state(job, "h1"), world.task_reason(job, "h1")),
        (Failed, "h1 was removed")
    );
    assert_eq!(world.take_sent("h1"), ["h1 was removed"]);
    assert_eq!(world.open_session("h1", 1, &[1]).unwrap_err().problem, Problem::Missing);

    let stage = |host| format!("{{ on = '{host}', exec = {{ command = ['true'] }} }}");
    let later = world
        .submit(&format!("stage = [{}, {}]", stage("h3"), stage("h2")))
        .unwrap();
    let job = world.submit_exec("h2", "");
    world.sleep(1);

    let last_order = 0;
    let replaces = false;
    let refusal = world.enrol("h2", last_order, replaces).unwrap_err();
    assert!(refusal.detail.contains("there is a host h2 already"), "{refusal}");

    let replaces = true;
    world.enrol("h2", last_order, replaces).unwrap();
    assert_eq!(
        (world.task_state(job, "h2"), world.task_reason(job, "h2")),
        (Failed, "h2 was enrolled again")
    );

    // A later stage on h2 fails only when its turn comes.
    assert_eq!(world.stage_states(later), [Running, Pending]);
    world.report_result("h3", 1, Outcome::Successful);
    assert_eq!(world.stage_states(later), [Successful, Failed]);

    // Order numbers continue above the highest number that this host name has ever had.
    world.open_session("h2", 0, &[]).unwrap();
    world.outbox.clear();
    world.submit_exec("h2", "");
    assert_eq!(world.take_sent("h2"), ["order 2"]);
}

#[test]
fn an_order_that_the_database_does_not_have_is_cancelled_and_forgotten() {
    let mut world = World::new(1);
    world.open_session("h1", 5, &[5]).unwrap();
    assert_eq!(world.take_sent("h1"), ["cancel 5"]);

    world.report_result("h1", 5, Outcome::Canceled);
    assert_eq!(world.take_sent("h1"), ["forget 5"]);
    assert_eq!(
        world.event_details(event::ORDER_UNKNOWN),
        ["h1 has orders that the database does not have: 1, from number 5 on"]
    );
}

#[test]
fn an_order_tells_its_place_among_the_hosts() {
    let mut world = World::new(3);
    world.submit_exec("h2,h3", "");

    let hello = Hello { version: VERSION, ..Hello::default() };
    let key_hash = world.server.store.hosts["h3"].key_hash.clone();
    let request = Request::Open {
        host: "h3".to_owned(),
        key_hash,
        hello,
        former: vec![],
    };

    let effects = world.server.handle([Input::Request { id: 1, request }]);
    let [
        Effect::Answer { .. },
        Effect::Send { message: ToHost::Order(order), .. },
    ] = &effects[..]
    else {
        panic!("{effects:?}")
    };

    let variables =
        [("HEARSAY_INDEX", "1"), ("HEARSAY_COUNT", "2")].map(|(name, value)| (name.to_owned(), value.to_owned()));
    let expected = Order {
        number: 1,
        action: r#"{"exec":{"command":["true"]}}"#.to_owned(),
        variables: variables.into(),
        timeout_seconds: 3600,
        exclusive: false,
    };
    assert_eq!(*order, expected);
}
