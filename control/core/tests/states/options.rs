//! Tests the rules for jobs with options, such as `keep_going` or `cwd`, and for hosts whose agents cannot do
//! a job.

use hearsay_control::engine::{Answer, Effect, Input, Problem, Refusal, Request, Submission};
use hearsay_control::model::job::JobId;
use hearsay_control::model::job::NewJob;
use hearsay_control::model::job::State::{self, Canceled, Failed, Pending, Running, Successful};
use hearsay_control::session::{Outcome, ToHost};

use crate::World;

/// Sends a request to the engine. Returns its response, and the actions, as JSON, of the orders that it sends to hosts.
fn call_engine(world: &mut World, request: Request) -> (Result<Answer, Refusal>, Vec<String>) {
    let mut response = None;
    let mut actions = Vec::new();
    for effect in world.server.handle([Input::Request { id: 1, request }]) {
        match effect {
            Effect::Answer { answer, .. } => response = Some(answer),
            Effect::Send { message: ToHost::Order(order), .. } => actions.push(order.action),
            _ => {}
        }
    }

    (response.unwrap(), actions)
}

/// Submits the job file `text`. Returns the actions of the orders that are sent at once, or the refusal.
fn submit(world: &mut World, text: &str) -> Result<Vec<String>, Refusal> {
    let job: NewJob = toml::from_str(text).unwrap();
    // The request has no idempotency `key`, and so no `former` job that was submitted with the same key.
    let submission = Submission {
        author: "olga".to_owned(),
        job,
        key: None,
        former: None,
        follows: Vec::new(),
    };
    let (response, actions) = call_engine(world, Request::Submit(submission));
    response.map(|_| actions)
}

/// Returns the saved state of a stage, counted from 1, and the states of its tasks.
fn stage_and_task_states(world: &World, job: JobId, stage: u32) -> (State, Vec<State>) {
    let saved = world.server.store.saved_job(job);
    let tasks = saved
        .tasks
        .iter()
        .filter(|task| task.stage == stage)
        .map(|task| task.state);
    (saved.stages[stage as usize - 1].state, tasks.collect())
}

#[test]
fn keep_going_runs_all_hosts_skips_failed_ones_and_fails_the_job() {
    let mut world = World::connected(3);
    let job = "keep_going = true
        stage = [
            { on = 'all', parallel = 1, exec.command = ['one'] },
            { on = 'all', exec.command = ['two'] },
            { on = 'h1', exec.command = ['three'] },
        ]";
    submit(&mut world, job).unwrap();

    world.report_result("h1", 1, Outcome::Failed);
    assert_eq!(
        stage_and_task_states(&world, 1, 1),
        (Running, vec![Failed, Running, Pending])
    );

    world.report_result("h2", 1, Outcome::Successful);
    world.report_result("h3", 1, Outcome::Successful);
    assert_eq!(
        stage_and_task_states(&world, 1, 1),
        (Failed, vec![Failed, Successful, Successful])
    );
    assert_eq!(
        stage_and_task_states(&world, 1, 2),
        (Running, vec![Canceled, Running, Running])
    );

    world.server.restart();
    for host in ["h2", "h3"] {
        world.open_session(host, 2, &[2]).unwrap();
        world.report_result(host, 2, Outcome::Successful);
    }
    assert_eq!(
        stage_and_task_states(&world, 1, 2),
        (Successful, vec![Canceled, Successful, Successful])
    );
    assert_eq!(stage_and_task_states(&world, 1, 3), (Canceled, vec![Canceled]));
    let saved = world.server.store.saved_job(1);
    assert_eq!(
        (saved.job.state, saved.job.reason.as_deref()),
        (Failed, Some("1 of 3 hosts failed"))
    );
    assert_eq!(saved.tasks[6].reason.as_deref(), Some("skipped: h1 failed in stage 1"));

    let (response, _) = call_engine(
        &mut world,
        Request::Retry { who: "olga".to_owned(), job: Box::new(saved) },
    );
    response.unwrap();
    let tasks = world.server.store.saved_job(2).tasks;
    let tasks: Vec<_> = tasks.iter().map(|task| (task.stage, task.host.as_str())).collect();
    assert_eq!(tasks, [(1, "h1"), (2, "h1"), (3, "h1")]);
    assert!(world.server.store.saved_job(2).keep_going);
}

#[test]
fn tolerate_limits_the_failures_of_a_job_that_keeps_going() {
    let mut world = World::connected(3);
    let job = "keep_going = true\nstage = [{ on = 'all', parallel = 1, tolerate = 1, exec.command = ['one'] }]";
    submit(&mut world, job).unwrap();
    world.report_result("h1", 1, Outcome::Failed);
    world.report_result("h2", 1, Outcome::Failed);
    assert_eq!(
        stage_and_task_states(&world, 1, 1),
        (Failed, vec![Failed, Failed, Canceled])
    );
}

#[test]
fn a_percentage_is_rounded_down_to_at_least_one_host() {
    for (percent, expected) in [(1, 1), (25, 2), (100, 10)] {
        let job = format!("stage = [{{ on = 'all', parallel = '{percent}%', exec.command = ['one'] }}]");
        assert_eq!(submit(&mut World::connected(10), &job).unwrap().len(), expected);
    }
}

#[test]
fn hosts_that_are_too_old_are_named_before_anything_runs() {
    let mut world = World::connected(3);
    let report_version = |world: &mut World, host: &str, version: &str| {
        let json = format!(r#"{{"agent":"{version}"}}"#);
        world.handle_input(Input::Facts { host: host.to_owned(), json });
    };
    for (host, version) in [("h1", "0.1.4"), ("h2", "0.1.0"), ("h3", "0.1.3")] {
        report_version(&mut world, host, version);
    }
    let job = |on| {
        format!(
            "stage = [{{ on = 'h1', exec.command = ['a'] }}, {{ on = '{on}', exec = {{ shell = 'b', cwd = '/srv' }} }}]"
        )
    };

    let refusal = submit(&mut world, &job("all")).unwrap_err();
    assert_eq!(refusal.problem, Problem::Conflict);
    assert_eq!(
        refusal.detail,
        "the agent of h2, h3 is older than 0.1.4, so it gets no work: install Hearsay 0.1.4 there by hand and restart \
         the agent, or exclude those hosts with `!NAME`. Nothing was started"
    );
    assert!(world.server.store.jobs.is_empty());

    // A stage keeps its options in a retry, although the second stage becomes the first one there.
    submit(&mut world, &job("h1")).unwrap();
    world.report_result("h1", 1, Outcome::Successful);
    world.report_result("h1", 2, Outcome::Failed);
    let job = world.server.store.saved_job(1);
    let retry = Request::Retry { who: "olga".to_owned(), job: Box::new(job) };

    report_version(&mut world, "h1", "0.1.0");
    let (response, _) = call_engine(&mut world, retry.clone());
    assert!(response.unwrap_err().detail.starts_with("the agent of h1 is older"));

    // Versions are compared by value.
    report_version(&mut world, "h1", "0.1.10");
    let (_, actions) = call_engine(&mut world, retry);
    assert_eq!(actions, [r#"{"exec":{"command":["sh","-c","b"],"cwd":"/srv"}}"#]);
}

#[test]
fn relabelling_keeps_the_other_labels() {
    let mut world = World::new(1);
    for changes in [
        [("role", Some("web")), ("rack", Some("3"))],
        [("rack", None), ("env", Some("test"))],
    ] {
        let changes = changes
            .map(|(name, value)| (name.to_owned(), value.map(str::to_owned)))
            .into();
        let relabel = Request::Relabel {
            who: "olga".to_owned(),
            host: "h1".to_owned(),
            changes,
        };
        let (response, _) = call_engine(&mut world, relabel);
        response.unwrap();
    }

    let labels = serde_json::to_string(&world.server.store.hosts["h1"].labels).unwrap();
    assert_eq!(labels, r#"{"env":"test","role":"web"}"#);
}

#[test]
fn a_host_by_ssh_gets_one_file_as_an_artifact_but_no_folder() {
    let mut world = World::connected(1);
    let json = r#"{"agent":"0.2.0","ssh":"a@h1"}"#.to_owned();
    world.handle_input(Input::Facts { host: "h1".to_owned(), json });

    let mut put = |on: &str, folder: bool| {
        let file = format!("{{ to = '/a', artifact = '{}', folder = {folder} }}", "0".repeat(64));
        submit(&mut world, &format!("stage = [{{ on = '{on}', file = {file} }}]"))
    };

    assert!(put("h1", true).unwrap_err().detail.contains("there is only SSH to h1"));
    assert_eq!(put("h1", false).unwrap().len(), 1);
}
