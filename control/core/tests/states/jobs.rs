//! Tests the rules for whole jobs: idempotency keys, exclusive jobs, their end, retries, plans and the bound on tasks.

use hearsay_control::engine::{Answer, OPEN_TASKS_MAX, Plan, Problem, Request};
use hearsay_control::model::event;
use hearsay_control::model::job::Stage;
use hearsay_control::model::job::State::{Canceled, Failed, Pending, Running, Successful};
use hearsay_control::session::Outcome;

use crate::{TWO_STAGE_JOB, World};

#[test]
fn the_same_author_and_key_mean_the_same_job() {
    let mut world = World::connected(1);
    let text = "stage = [{ on = 'all', exec = { command = ['true'] } }]";
    let job = world.submit_with_key(text, Some("release-42")).unwrap();

    assert_eq!(world.submit_with_key(text, Some("release-42")), Ok(job));
    world.report_result("h1", 1, Outcome::Successful);
    assert_eq!(world.submit_with_key(text, Some("release-42")), Ok(job));

    let refusal = world
        .submit_with_key(&text.replace("true", "false"), Some("release-42"))
        .unwrap_err();
    assert_eq!(refusal.problem, Problem::Conflict);

    assert_ne!(world.submit_with_key(text, Some("release-43")), Ok(job));
}

#[test]
fn an_exclusive_job_waits_for_earlier_ones_that_share_a_host() {
    let mut world = World::connected(3);
    let mut exclusive = |on: &str| {
        world
            .submit(&format!(
                "exclusive = true\nstage = [{{ on = '{on}', exec = {{ command = ['true'] }} }}]"
            ))
            .unwrap()
    };
    let jobs = [exclusive("h1,h2"), exclusive("h2,h3"), exclusive("h3"), exclusive("h1")];
    let other = world.submit_exec("h1", "");

    assert_eq!(
        jobs.map(|job| world.job_state(job)),
        [Running, Pending, Pending, Pending]
    );
    assert_eq!(world.job_state(other), Running);
    let reason = |world: &World, job| world.server.store.jobs[&job].reason.clone().unwrap_or_default();
    assert_eq!(reason(&world, jobs[1]), "waits for job 1 on h2");
    assert_eq!(reason(&world, jobs[2]), "waits for job 2 on h3");

    // Cancelling a job in the middle of the queue releases the job that waited for it.
    world.cancel(jobs[1]).unwrap();
    assert_eq!(
        jobs.map(|job| world.job_state(job)),
        [Running, Canceled, Running, Pending]
    );

    world.server.restart();
    world.open_session("h1", 1, &[1]).unwrap();
    world.open_session("h2", 1, &[1]).unwrap();
    world.report_result("h1", 1, Outcome::Successful);
    assert_eq!(world.job_state(jobs[3]), Pending);

    world.report_result("h2", 1, Outcome::Successful);
    assert_eq!(
        jobs.map(|job| world.job_state(job)),
        [Successful, Canceled, Running, Running]
    );
}

#[test]
fn a_cancelled_job_ends_when_no_task_is_open() {
    let mut world = World::connected(2);
    let job = world.submit_exec("all", "");

    world.cancel(job).unwrap();
    world.report_result("h1", 1, Outcome::Canceled);
    assert_eq!(world.job_state(job), Running);

    world.cancel(job).unwrap();
    world.report_result("h2", 1, Outcome::Successful);
    assert_eq!(
        (world.job_state(job), world.task_state(job, "h2")),
        (Canceled, Successful)
    );

    assert_eq!(world.cancel(job).unwrap_err().detail, "job 1 has ended");
    assert_eq!(world.cancel(99).unwrap_err().problem, Problem::Missing);
}

#[test]
fn a_job_ends_with_its_last_stage() {
    let mut world = World::connected(2);
    let good = world.submit(TWO_STAGE_JOB).unwrap();
    let bad = world.submit_exec("h1", "");

    // On h1, order 1 belongs to `good`, order 2 to `bad`, and order 3 to the second stage of `good`.
    world.report_result("h1", 2, Outcome::Failed);
    world.report_result("h1", 1, Outcome::Successful);
    world.report_result("h2", 1, Outcome::Successful);
    world.report_result("h1", 3, Outcome::Successful);
    assert_eq!((world.job_state(good), world.job_state(bad)), (Running, Failed));

    world.report_result("h2", 2, Outcome::Successful);
    assert_eq!(world.job_state(good), Successful);
    assert_eq!(
        world.event_details(event::JOB_ENDED),
        ["FAILED: stage 1 failed on 1 of 1 hosts", "SUCCESSFUL"]
    );
}

#[test]
fn a_retry_does_what_an_ended_job_did_not_do() {
    let mut world = World::connected(3);
    let job = world.submit(TWO_STAGE_JOB).unwrap();
    let retry = |world: &mut World, job| {
        let job = world.server.store.saved_job(job);
        world.request(Request::Retry { who: "ivan".to_owned(), job: Box::new(job) })
    };

    assert_eq!(retry(&mut world, job).unwrap_err().problem, Problem::Conflict);

    world.report_result("h1", 1, Outcome::Successful);
    world.report_result("h2", 1, Outcome::Failed);
    assert_eq!(retry(&mut world, job), Ok(Answer::Job(2)));

    let hosts = |stage| {
        let tasks = world
            .server
            .store
            .saved_job(2)
            .tasks
            .into_iter()
            .filter(move |task| task.stage == stage);
        tasks.map(|task| task.host).collect::<Vec<_>>()
    };
    assert_eq!(
        (hosts(1), hosts(2)),
        (
            vec!["h2".to_owned()],
            vec!["h1".to_owned(), "h2".to_owned(), "h3".to_owned()]
        )
    );
    assert_eq!(world.server.store.jobs[&2].retry_of, Some(1));
}

#[test]
fn a_retry_begins_with_the_stage_that_failed() {
    let mut world = World::connected(2);
    let stage = |program, extra_keys| format!("{{ on = 'all', exec = {{ command = ['{program}'] }} {extra_keys} }}");
    let stages = [
        stage("a", ", tolerate = 1"),
        stage("b", ""),
        stage("c", ", parallel = 1"),
    ]
    .join(", ");
    let job = world.submit(&format!("exclusive = true\nstage = [{stages}]")).unwrap();

    for (host, order, outcome) in [
        ("h1", 1, Outcome::Successful),
        ("h2", 1, Outcome::Failed),
        ("h1", 2, Outcome::Successful),
        ("h2", 2, Outcome::Failed),
    ] {
        world.report_result(host, order, outcome);
    }
    assert_eq!(world.stage_states(job), [Successful, Failed, Canceled]);

    let old = world.server.store.saved_job(job);
    assert_eq!(
        world.request(Request::Retry { who: "ivan".to_owned(), job: Box::new(old) }),
        Ok(Answer::Job(2))
    );
    let new = world.server.store.saved_job(2);

    let action = |stage: &Stage| (stage.number, stage.action.to_json(), stage.parallel);
    // A `parallel` of 0 means all hosts at once.
    let expected = [(1, "b", 0), (2, "c", 1)];
    let expected = expected
        .map(|(number, program, parallel)| (number, format!(r#"{{"exec":{{"command":["{program}"]}}}}"#), parallel));
    assert_eq!(new.stages.iter().map(action).collect::<Vec<_>>(), expected);
    let tasks: Vec<_> = new.tasks.iter().map(|task| (task.stage, task.host.as_str())).collect();
    assert_eq!(
        (tasks, new.job.exclusive),
        (vec![(1, "h2"), (2, "h1"), (2, "h2")], true)
    );

    for (host, order) in [("h2", 3), ("h1", 3), ("h2", 4)] {
        world.report_result(host, order, Outcome::Successful);
    }
    assert_eq!(world.job_state(2), Successful);
}

#[test]
fn a_plan_names_hosts_and_obstacles_and_starts_nothing() {
    let mut world = World::connected(3);
    world.close_session("h3");
    let reboot = "stage = [{ on = 'h1', reboot = {} }, { on = 'h2', exec = { command = ['true'] } }]";
    world.submit(reboot).unwrap();
    let plan = |world: &mut World, job: &str| world.request(Request::Plan(toml::from_str(job).unwrap()));
    let hosts = |names: &[&str]| names.iter().map(|&name| name.to_owned()).collect::<Vec<_>>();

    let expected = Plan {
        hosts: vec![hosts(&["h2", "h3"]), hosts(&["h1"])],
        waits_for: hosts(&["job 1 on h2", "h3, which is not connected, last seen 10:42:07 UTC"]),
    };
    let job =
        "stage = [{ on = 'h2,h3', exec = { command = ['true'] } }, { on = 'h1', file = { to = '/a', content = '' } }]";
    assert_eq!(plan(&mut world, job), Ok(Answer::Plan(expected)));

    // This job writes no file, so it is not exclusive and waits for no other job.
    let job = "stage = [{ on = 'h1', exec = { command = ['true'] } }]";
    assert_eq!(
        plan(&mut world, job),
        Ok(Answer::Plan(Plan { hosts: vec![hosts(&["h1"])], waits_for: vec![] }))
    );

    assert_eq!(
        plan(&mut world, &job.replace("h1", "h7")).unwrap_err().problem,
        Problem::Invalid
    );
    assert_eq!(world.server.store.jobs.len(), 1);
}

#[test]
fn open_tasks_have_a_bound() {
    let mut world = World::new(100);
    // With 100 hosts, these stages have exactly `OPEN_TASKS_MAX` tasks.
    let stage = "{ on = 'all', exec = { command = ['true'] } },".repeat(OPEN_TASKS_MAX / 100);
    world.submit(&format!("stage = [{stage}]")).unwrap();

    let text = "stage = [{ on = 'h1', exec = { command = ['true'] } }]";
    assert_eq!(world.submit(text).unwrap_err().problem, Problem::Full);

    world.cancel(1).unwrap();
    world.submit(text).unwrap();
}
