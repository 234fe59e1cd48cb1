//! Tests the engine's rules for hosts, jobs, stages and tasks, with one case for each rule and in virtual time.
//!
//! Each host's orders count from 1. The clock starts at 10:42:07 UTC.

mod hosts;
mod input;
mod jobs;
mod options;
mod stages;
#[path = "../support/mod.rs"]
mod support;
mod tasks;

use std::time::Duration;

use hearsay_control::engine::{Answer, Effect, Enrolment, Input, Refusal, Request, Submission};
use hearsay_control::model::job::{JobId, NewJob, State, Task};
use hearsay_control::session::{Hello, Outcome, TaskResult, ToHost, VERSION};

use support::EngineServer;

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
                        // The host may delete the order, because the server has saved its result and log.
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
        let highest_stored_order = self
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
            used_order: highest_stored_order.unwrap_or(0),
            replaces,
        }))
    }

    /// Opens a session. The agent reports the highest order that it has ever accepted, and the orders that it still
    /// has.
    fn open_session(&mut self, host: &str, last_order: u64, open_orders: &[u64]) -> Result<Answer, Refusal> {
        self.open_session_from("", host, last_order, open_orders)
    }

    /// Works like [`Self::open_session`], for an agent with this gossip address.
    fn open_session_from(
        &mut self,
        address: &str,
        host: &str,
        last_order: u64,
        open_orders: &[u64],
    ) -> Result<Answer, Refusal> {
        let stored_tasks = open_orders
            .iter()
            .filter_map(|&order| self.server.store.stored_task(host, order))
            .collect();
        let hello = Hello {
            version: VERSION,
            last_order,
            open_orders: open_orders.to_vec(),
            gossip_address: address.to_owned(),
        };
        let key_hash = self
            .server
            .store
            .hosts
            .get(host)
            .map_or_default(|host| host.key_hash.clone());
        self.request(Request::Open {
            host: host.to_owned(),
            key_hash,
            hello,
            former: stored_tasks,
        })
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
        let stored_task = self.server.store.stored_task(host, order);
        self.handle_input(Input::Result {
            host: host.to_owned(),
            result,
            saved,
            former: stored_task,
        });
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
        let has_same_key = |row: &&hearsay_control::model::job::Job| {
            row.request_key.is_some() && row.request_key == key.clone().map(|key| key.0)
        };
        let job_with_same_key = rows
            .find(has_same_key)
            .map(|row| (row.id, row.request_hash.clone().unwrap()));

        let job: NewJob = toml::from_str(job).unwrap();
        let submission = Submission {
            author: "olga".to_owned(),
            job,
            key,
            former: job_with_same_key,
            follows: Vec::new(),
        };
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
    fn event_details(&self, what: &str) -> Vec<&str> {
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
