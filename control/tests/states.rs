//! Tests the engine's rules for hosts, jobs, stages and tasks, with one case for each rule and in virtual time.
//!
//! A task is one stage of a job on one host, and an order is the numbered message that tells the host to run it. Each
//! host's orders count from 1. "Membership" is the gossip network's opinion on whether a host is alive, which is
//! independent of the host's session with the server. The clock starts at 10:42:07 UTC.

mod options;
mod support;

use std::collections::BTreeMap;
use std::time::Duration;

use control::engine::{Answer, Effect, Enrolment, Input, OPEN_TASKS_MAX, Plan, Problem, Refusal, Request, Submission};
use control::model::event::What;
use control::model::job::{JobId, NewJob, Stage, State, Task};
use control::session::{Hello, Order, Outcome, TaskResult, ToHost, VERSION};
use support::EngineServer;

use State::{Canceled, Failed, Pending, Running, Successful};

/// A server, and hosts whose messages the test supplies.
struct World {
    server: EngineServer,
    /// The messages to hosts, and the reasons for closed sessions, that the test has not taken yet. Each entry is a
    /// host and a text such as `order 1`.
    outbox: Vec<(String, String)>,
}

impl World {
    /// Returns a server with the enrolled hosts `h1`, `h2` and so on, none of which is connected.
    fn new(hosts: usize) -> Self {
        let mut world = Self { server: EngineServer::new(), outbox: Vec::new() };
        for i in 1..=hosts {
            world.enrol(&format!("h{i}"), 0, false).unwrap();
        }
        world
    }

    /// Returns a server with connected hosts.
    fn connected(hosts: usize) -> Self {
        let mut world = Self::new(hosts);
        for i in 1..=hosts {
            world.open_session(&format!("h{i}"), 0, &[]).unwrap();
        }
        world
    }

    /// Passes an input to the engine, and puts its messages in the outbox. Returns the answer if it was a request.
    fn handle_input(&mut self, input: Input) -> Option<Result<Answer, Refusal>> {
        let mut answer = None;

        for effect in self.server.handle([input]) {
            match effect {
                Effect::Answer { answer: given, .. } => answer = Some(given),
                Effect::Send { host, message } => {
                    let text = match message {
                        ToHost::Order(order) => format!("order {}", order.number),
                        ToHost::Cancel(order) => format!("cancel {order}"),
                        ToHost::Forget(order) => format!("forget {order}"),
                        other => panic!("only the driver sends {other:?}"),
                    };
                    self.outbox.push((host, text));
                }
                Effect::Close { host, reason } => self.outbox.push((host, reason)),
                Effect::Save(_) => unreachable!("the driver has saved it"),
            }
        }

        answer
    }

    fn request(&mut self, request: Request) -> Result<Answer, Refusal> {
        self.handle_input(Input::Request { id: 1, request })
            .expect("each request has an answer")
    }

    /// Enrols a host. `last_order` is the highest order that its agent has ever accepted, and `replaces` allows
    /// replacing a host of the same name.
    fn enrol(&mut self, host: &str, last_order: u64, replaces: bool) -> Result<Answer, Refusal> {
        let used_order = self
            .server
            .store
            .tasks
            .values()
            .filter(|task| task.host == host)
            .filter_map(|task| task.order_number)
            .max();

        // Machine and key depend on the time, so that a later enrolment of the same name has new ones.
        let id = format!("{host} {}", self.server.now.wall.0);
        self.request(Request::Enrol(Enrolment {
            host: host.to_owned(),
            cluster: "web".to_owned(),
            machine: id.clone(),
            key_hash: id,
            last_order,
            used_order: used_order.unwrap_or(0),
            replaces,
        }))
    }

    /// Opens a session. The agent reports the highest order that it has ever accepted, and the orders that it still
    /// has.
    fn open_session(&mut self, host: &str, last_order: u64, open_orders: &[u64]) -> Result<Answer, Refusal> {
        let former = open_orders
            .iter()
            .filter_map(|&order| self.server.store.stored_task(host, order))
            .collect();
        let hello = Hello {
            version: VERSION,
            last_order,
            open_orders: open_orders.to_vec(),
            gossip_address: String::new(),
        };
        let key_hash = self
            .server
            .store
            .hosts
            .get(host)
            .map(|host| host.key_hash.clone())
            .unwrap_or_default();
        self.request(Request::Open { host: host.to_owned(), key_hash, hello, former })
    }

    /// Ends the host's session.
    fn close_session(&mut self, host: &str) {
        self.handle_input(Input::Closed { host: host.to_owned() });
    }

    /// Reports that the gossip network considers the host alive or dead.
    fn set_alive(&mut self, host: &str, is_alive: bool) {
        self.handle_input(Input::Membership { host: host.to_owned(), is_alive });
    }

    /// Reports the result of an order that has an empty log.
    fn report_result(&mut self, host: &str, order: u64, outcome: Outcome) {
        self.report_result_with_log(host, order, outcome, 0, 0);
    }

    /// Reports the result of an order whose log has `log_bytes` bytes, of which the server has `saved` so far.
    fn report_result_with_log(&mut self, host: &str, order: u64, outcome: Outcome, log_bytes: u64, saved: u64) {
        let (exit_code, reason) = match outcome {
            Outcome::Successful => (0, ""),
            Outcome::Failed => (3, ""),
            Outcome::Canceled => (0, "cancelled"),
            Outcome::Refused => (0, "no space left on device"),
        };

        let result = TaskResult {
            order,
            outcome,
            exit_code,
            reason: reason.to_owned(),
            log_bytes,
        };
        let former = self.server.store.stored_task(host, order);
        self.handle_input(Input::Result { host: host.to_owned(), result, saved, former });
    }

    /// Submits a job that is written in TOML, as in a job file.
    fn submit(&mut self, job: &str) -> Result<JobId, Refusal> {
        self.submit_with_key(job, None)
    }

    /// Submits a job with an optional idempotency key. Like the server's driver, it first looks for an earlier job with
    /// that key.
    fn submit_with_key(&mut self, job: &str, key: Option<&str>) -> Result<JobId, Refusal> {
        let key = key.map(|key| (key.to_owned(), format!("hash of {job}")));
        let mut rows = self.server.store.jobs.values();
        let has_same_key = |row: &&control::model::job::Job| {
            row.request_key.is_some() && row.request_key == key.clone().map(|key| key.0)
        };
        let former = rows
            .find(has_same_key)
            .map(|row| (row.id, row.request_hash.clone().unwrap()));

        let job: NewJob = toml::from_str(job).unwrap();
        let submission = Submission { author: "olga".to_owned(), job, key, former };
        match self.request(Request::Submit(submission))? {
            Answer::Job(id) => Ok(id),
            other => panic!("{other:?} names no job"),
        }
    }

    /// Submits a job with one stage, which runs `true` on the hosts `on`. `extra_keys` holds further keys of the stage
    /// in TOML, after a leading comma.
    fn submit_exec(&mut self, on: &str, extra_keys: &str) -> JobId {
        self.submit(&format!(
            "stage = [{{ on = '{on}', exec = {{ command = ['true'] }} {extra_keys} }}]"
        ))
        .unwrap()
    }

    fn cancel(&mut self, job: JobId) -> Result<Answer, Refusal> {
        self.request(Request::Cancel { who: "ivan".to_owned(), job })
    }

    /// Lets time pass, and fires each timeout that becomes due on the way.
    fn sleep(&mut self, seconds: u64) {
        let end = self.server.now.steady + Duration::from_secs(seconds);
        while let Some(next) = self.server.engine.poll_timeout().filter(|&next| next <= end) {
            self.server.sleep(next.saturating_sub(self.server.now.steady));
            self.handle_input(Input::Timeout);
        }

        self.server.sleep(end - self.server.now.steady);
    }

    /// Returns the messages that were sent to a host since the last call.
    fn take_sent(&mut self, host: &str) -> Vec<String> {
        self.outbox
            .extract_if(.., |(to, _)| to == host)
            .map(|(_, text)| text)
            .collect()
    }

    fn task(&self, job: JobId, stage: u32, host: &str) -> &Task {
        &self.server.store.tasks[&(job, stage, host.to_owned())]
    }

    /// Returns the state of the host's task in the first stage.
    fn task_state(&self, job: JobId, host: &str) -> State {
        self.task(job, 1, host).state
    }

    /// Returns the reason for the state of the host's task in the first stage, or an empty string.
    fn task_reason(&self, job: JobId, host: &str) -> &str {
        self.task(job, 1, host).reason.as_deref().unwrap_or_default()
    }

    /// Returns the state of a job.
    fn job_state(&self, job: JobId) -> State {
        self.server.store.jobs[&job].state
    }

    /// Returns the states of a job's stages.
    fn stage_states(&self, job: JobId) -> Vec<State> {
        self.server
            .store
            .saved_job(job)
            .stages
            .iter()
            .map(|stage| stage.state)
            .collect()
    }

    /// Returns the details of all events of one kind.
    fn event_details(&self, what: What) -> Vec<&str> {
        self.server
            .store
            .events
            .iter()
            .filter(|event| event.what == what)
            .map(|event| event.detail.as_str())
            .collect()
    }
}

/// A job whose first stage runs on h1 and then on h2, and whose second stage runs on all hosts.
const TWO_STAGE_JOB: &str = "stage = [
    { on = 'h1,h2', parallel = 1, exec = { command = ['true'] } },
    { on = 'all', exec = { command = ['true'] } },
]";

// Tasks.

#[test]
fn a_task_is_due_when_its_stage_runs_and_parallel_allows_one_more() {
    let mut world = World::new(3);
    let job = world.submit_exec("all", ", parallel = 2, wait = '7s'");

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

    world.report_result_with_log("h1", 1, Outcome::Successful, 500, 200);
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
    assert_eq!(world.event_details(What::TaskLate), ["h1 came back: exit code 0"]);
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
    world.enrol("h1", 0, true).unwrap();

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

    let refusal = world.enrol("h2", 0, false).unwrap_err();
    assert!(refusal.detail.contains("there is a host h2 already"), "{refusal}");

    world.enrol("h2", 0, true).unwrap();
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
        world.event_details(What::OrderUnknown),
        ["h1 has orders that the database does not have: 1, from number 5 on"]
    );
}

// Stages.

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

// Jobs.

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
        world.event_details(What::JobEnded),
        ["FAILED: stage 1 failed on 1 of 1 hosts", "SUCCESSFUL"]
    );
}

#[test]
fn a_retry_does_what_an_ended_job_did_not_do() {
    let mut world = World::connected(3);
    let job = world.submit(TWO_STAGE_JOB).unwrap();
    let retry = |world: &mut World, job| {
        let job = world.server.store.saved_job(job);
        world.request(Request::Retry { who: "ivan".to_owned(), job })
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
        world.request(Request::Retry { who: "ivan".to_owned(), job: old }),
        Ok(Answer::Job(2))
    );
    let new = world.server.store.saved_job(2);

    let action = |stage: &Stage| (stage.number, stage.action.to_json(), stage.parallel);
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

// Hosts.

#[test]
fn an_agent_that_knows_fewer_orders_than_it_had_is_refused() {
    let mut world = World::connected(1);
    world.submit_exec("all", "");
    // A report about the log proves that order 1 has reached the host.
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

// The input of users.

#[test]
fn wrong_jobs_are_refused_with_a_remedy() {
    let mut world = World::new(2);
    let labels = BTreeMap::from([("role".to_owned(), "front".to_owned())]);
    world
        .request(Request::Label {
            who: "ivan".to_owned(),
            host: "h2".to_owned(),
            labels,
        })
        .unwrap();

    for (on, command, expected) in [
        (
            "h1,h7",
            "['true']",
            "stage 1: there is no host h7: `hearsay host ls` lists the hosts, `hearsay host add` adds one",
        ),
        (
            "web-*",
            "['true']",
            "stage 1: no host fits `web-*`: `hearsay host ls` lists the hosts with their labels",
        ),
        (
            "role=back",
            "['true']",
            "stage 1: no host fits `role=back`: `hearsay host ls` lists the hosts with their labels",
        ),
        (
            "role=front",
            "[]",
            "stage 1: `command` is empty: name a program, such as [\"uname\", \"-r\"]",
        ),
        (
            "h*",
            "['a\\u0000b']",
            "stage 1: `command` has the character U+0000: remove it",
        ),
    ] {
        let command = command.replace('\'', "\"");
        let refusal = world
            .submit(&format!(
                "stage = [{{ on = '{on}', exec = {{ command = {command} }} }}]"
            ))
            .unwrap_err();
        assert_eq!((refusal.problem, refusal.detail.as_str()), (Problem::Invalid, expected));
    }

    let job = world.submit_exec("role=front", "");
    assert_eq!(world.server.store.saved_job(job).tasks.len(), 1);
}

#[test]
fn wrong_files_are_refused_with_a_remedy() {
    let mut world = World::new(1);
    for (file, expected) in [
        (
            "to = 'motd', content = ''",
            "`to` is \"motd\": write the whole path of a file, such as /etc/motd",
        ),
        (
            "to = '/etc/', content = ''",
            "`to` is \"/etc/\": write the whole path of a file, such as /etc/motd",
        ),
        ("to = '/etc/motd'", "the file has no `content`"),
        (
            "to = '/a', from = 'a'",
            "only `hearsay job submit` reads `from`: send the text as `content`",
        ),
        (
            "to = '/a', content = '', mode = 'rw'",
            "`mode` is \"rw\": write octal digits, such as \"640\"",
        ),
    ] {
        let refusal = world
            .submit(&format!("stage = [{{ on = 'all', file = {{ {file} }} }}]"))
            .unwrap_err();
        assert_eq!(refusal.detail, format!("stage 1: {expected}"));
    }
}

#[test]
fn a_command_becomes_a_job() {
    for (command, expected) in [
        (
            r#""command":"restart","service":"nginx""#,
            r#"{"exec":{"command":["systemctl","restart","--","nginx"]}}"#,
        ),
        (
            r#""command":"kill","process":"812""#,
            r#"{"exec":{"command":["sh","-c","kill \"$1\"","kill","812"]}}"#,
        ),
        (
            r#""command":"configure","file":{"to":"/etc/motd","content":"hello"}"#,
            r#"{"file":{"to":"/etc/motd","content":"hello"}}"#,
        ),
        (r#""command":"reboot""#, r#"{"reboot":{}}"#),
    ] {
        let job: NewJob = serde_json::from_str(&format!(r#"{{{command},"on":"h1"}}"#)).unwrap();
        assert_eq!((job.stage.len(), job.stage[0].action.to_json().as_str()), (1, expected));
    }

    let job: NewJob = serde_json::from_str(r#"{"command":"update","package":"nginx","on":"h1"}"#).unwrap();
    assert_eq!((job.name.as_str(), job.exclusive), ("update nginx", Some(true)));

    for (command, expected) in [
        (
            r#""command":"restrat","service":"nginx""#,
            "unknown variant `restrat`, expected one of `start`",
        ),
        (r#""command":"restart""#, "missing field `service`"),
        (r#""command":"reboot","service":"nginx""#, "unknown field `service`"),
        (
            r#""stages":[]"#,
            "unknown field `on`: a job has `name`, `exclusive` and `stage`",
        ),
    ] {
        let error = serde_json::from_str::<NewJob>(&format!(r#"{{{command},"on":"h1"}}"#))
            .unwrap_err()
            .to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn a_job_file_with_an_unknown_key_or_without_an_action_is_refused() {
    for (stage, expected) in [
        (
            "on = 'all', paralel = 1, exec = { command = ['true'] }",
            "unknown field `paralel`",
        ),
        ("on = 'all'", "a stage needs an action"),
        (
            "on = 'all', reboot = {}, exec = { command = ['true'] }",
            "a stage has one action: write a stage for each",
        ),
        (
            "on = 'all', timeout = '5 moments', exec = { command = ['true'] }",
            "`5 moments` is not a duration such as 30s, 5m, 1h or 2d",
        ),
        ("on = 'h1,,h2', exec = { command = ['true'] }", "`on` has an empty part"),
    ] {
        let error = toml::from_str::<NewJob>(&format!("stage = [{{ {stage} }}]"))
            .unwrap_err()
            .to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn a_job_has_the_same_form_in_json_and_in_a_file() {
    let job: NewJob = toml::from_str(
        "name = 'rollout'\nstage = [{ on = 'role=front,h*', parallel = 1, timeout = '90s', exec = { command = ['true'] } }]",
    )
    .unwrap();

    let json = serde_json::to_string(&job).unwrap();
    let stage = r#"{"on":"role=front,h*","parallel":1,"tolerate":0,"timeout":"90s","exec":{"command":["true"]}}"#;
    assert_eq!(json, format!(r#"{{"name":"rollout","stage":[{stage}]}}"#));

    assert_eq!(serde_json::from_str::<NewJob>(&json).unwrap(), job);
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
