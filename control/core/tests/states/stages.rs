//! Tests the rules for stages: when they run, and how failures and cancellations end them.

use hearsay_control::model::job::State::{Canceled, Failed, Pending, Running, Successful};
use hearsay_control::session::Outcome;

use crate::{TWO_STAGE_JOB, World};

#[test]
fn a_stage_runs_when_the_one_before_has_succeeded() {
    let mut world = World::connected(2);
    let job = world.submit(TWO_STAGE_JOB).unwrap();
    assert_eq!(world.stage_states(job), [Running, Pending]);

    world.report_result("h1", 1, Outcome::Successful);
    assert_eq!(
        (world.stage_states(job), world.task_state(job, "h2")),
        (vec![Running, Pending], Running)
    );

    world.report_result("h2", 1, Outcome::Successful);
    assert_eq!(world.stage_states(job), [Successful, Running]);
    // `forget` tells the host that it may delete an order, because the server has saved its result.
    assert_eq!(world.take_sent("h1"), ["order 1", "forget 1", "order 2"]);
}

#[test]
fn a_stage_tolerates_failures() {
    let mut world = World::connected(3);
    let job = world.submit_exec("all", ", parallel = 1, tolerate = 1");

    world.report_result("h1", 1, Outcome::Failed);
    world.report_result("h2", 1, Outcome::Successful);
    assert_eq!(world.stage_states(job), [Running]);

    world.report_result("h3", 1, Outcome::Successful);
    assert_eq!(
        (world.stage_states(job), world.job_state(job)),
        (vec![Successful], Successful)
    );
}

#[test]
fn a_stage_with_too_many_failures_ends_when_no_task_is_open() {
    let mut world = World::connected(3);
    let job = world.submit_exec("all", ", parallel = 2");

    world.report_result("h1", 1, Outcome::Failed);
    assert_eq!(
        (world.stage_states(job), world.task_state(job, "h3")),
        (vec![Running], Canceled)
    );

    world.report_result("h2", 1, Outcome::Successful);
    assert_eq!(world.stage_states(job), [Failed]);
    assert_eq!(
        world.server.store.jobs[&job].reason.as_deref(),
        Some("stage 1 failed on 1 of 3 hosts")
    );
}

#[test]
fn a_stage_is_cancelled_if_an_earlier_one_fails_or_the_job_is_cancelled() {
    let mut world = World::connected(2);
    let failed = world.submit(TWO_STAGE_JOB).unwrap();
    let cancelled = world.submit(TWO_STAGE_JOB).unwrap();

    world.report_result("h1", 1, Outcome::Failed);
    // The test world cancels in the name of the user ivan.
    world.cancel(cancelled).unwrap();

    assert_eq!(
        (world.stage_states(failed), world.stage_states(cancelled)),
        (vec![Failed, Canceled], vec![Running, Canceled])
    );
    assert_eq!(world.task(failed, 2, "h2").state, Canceled);
    assert_eq!(
        world.task(cancelled, 2, "h2").reason.as_deref(),
        Some("cancelled by ivan")
    );
}
