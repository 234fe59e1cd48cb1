//! Tests the rules of batches, with one case for each rule. Restarts of the server are tested among the faults of
//! `faults.rs`.

use std::collections::BTreeMap;
use std::time::Duration;

use hearsay_control::engine::{self, Answer, Effect, Enrolment, Input, Problem, Refusal, Submission};
use hearsay_control::fleet::batches::{BatchChange, Request, SavedBatch, Start};
use hearsay_control::fleet::{self, Decisions, Fleet, Save};
use hearsay_control::model::batch::{BatchId, Progress};
use hearsay_control::model::job::State;
use hearsay_control::model::time::{Now, Time};
use hearsay_control::session::{Hello, Outcome, TaskResult, ToHost, VERSION};
use serde_json::{Value, json};

/// A fleet with stand-ins for its clock, its database and its hosts.
#[derive(Default)]
struct Server {
    fleet: Fleet,
    /// The current time.
    now_seconds: u64,
    /// The batches as the database would store them.
    batches: BTreeMap<BatchId, SavedBatch>,
    /// The open orders by host and order number, each as the last word of its command.
    open_orders: BTreeMap<(String, u64), String>,
    /// The number of the last order that was sent to each host.
    last_orders: BTreeMap<String, u64>,
    /// The number of cancellations that were sent to hosts.
    cancellations: usize,
    /// The kinds of the events that were saved in the history.
    events: Vec<String>,
}

impl Server {
    /// Returns a server with the connected hosts h1, h2 and so on, which have these numbers of processors and therefore
    /// of slots.
    fn new(processors: &[u32]) -> Self {
        let mut server = Self::default();
        for (i, processors) in processors.iter().enumerate() {
            let host = format!("h{}", i + 1);
            server.enrol(&host, "web");
            server.connect(&host, 0);
            server
                .handle(Input::Facts {
                    host,
                    json: json!({ "processors": processors }).to_string(),
                })
                .unwrap();
        }

        server.events.clear();
        server
    }

    fn now(&self) -> Now {
        Now {
            wall: Time(self.now_seconds * 1000),
            steady: Duration::from_secs(self.now_seconds),
        }
    }

    /// Carries out all decisions of the fleet, and returns the last answer. If the fleet asks for the items of a list,
    /// it gets none, as if the database had lost them.
    fn flush(&mut self) -> Result<Answer, Refusal> {
        let Decisions { saves, effects } = loop {
            match self.fleet.drain() {
                Ok(decisions) => break decisions,
                Err(wanted) => self
                    .fleet
                    .handle_input(self.now(), fleet::Input::Items(wanted, Vec::new())),
            }
        };

        let mut last_answer = Ok(Answer::Done);
        for effect in effects {
            match effect {
                Effect::Send { host, message: ToHost::Order(order) } => {
                    let action: Value = serde_json::from_str(&order.action).unwrap();
                    let command = action["exec"]["command"].as_array().unwrap();
                    let last_word = command.last().unwrap().as_str().unwrap();
                    self.last_orders.insert(host.clone(), order.number);
                    self.open_orders.insert((host, order.number), last_word.to_owned());
                }
                Effect::Send { message: ToHost::Cancel(_), .. } => self.cancellations += 1,
                Effect::Answer { answer, .. } => last_answer = answer,
                _ => {}
            }
        }

        for save in saves {
            match save {
                Save::Fleet(fleet::FleetChange::Batch(BatchChange::Add(saved, _))) => {
                    drop(self.batches.insert(saved.batch.id, *saved));
                }
                Save::Fleet(fleet::FleetChange::Batch(BatchChange::Progress(id, progress))) => {
                    self.batches.get_mut(&id).unwrap().progress = progress;
                }
                Save::Engine(engine::EngineChange::Event(event)) | Save::Fleet(fleet::FleetChange::Event(event)) => {
                    self.events.push(event.what);
                }
                _ => {}
            }
        }

        last_answer
    }

    fn handle(&mut self, input: Input) -> Result<Answer, Refusal> {
        self.fleet.handle_input(self.now(), input);
        self.flush()
    }

    /// Sends a request about hosts or jobs, which must succeed.
    fn request_engine(&mut self, request: engine::Request) {
        self.handle(Input::Request { id: 1, request }).unwrap();
    }

    /// Sends a request about a batch, and returns the answer.
    fn request_batch(&mut self, request: Request) -> Result<Answer, Refusal> {
        let request_id = 1;
        self.fleet
            .handle_input(self.now(), fleet::Input::Batch(request_id, request));
        self.flush()
    }

    fn enrol(&mut self, host: &str, cluster: &str) {
        // `last_order` is the highest order number that the agent has accepted, and `used_order` the highest that the
        // database has for this name. With `replaces`, the host replaces an existing one of this name.
        let enrolment = Enrolment {
            host: host.to_owned(),
            cluster: cluster.to_owned(),
            machine: host.to_owned(),
            key_hash: host.to_owned(),
            last_order: 0,
            used_order: 0,
            replaces: true,
        };
        self.request_engine(engine::Request::Enrol(enrolment));
    }

    /// Opens a session for `host`. Its agent claims to have received `ahead` more orders than the server has sent, as
    /// happens when the database was restored from an old backup.
    fn connect(&mut self, host: &str, ahead: u64) {
        let last_order = self.last_orders.get(host).unwrap_or(&0) + ahead;
        let open_orders = self
            .open_orders
            .keys()
            .filter(|(name, _)| name == host)
            .map(|&(_, number)| number)
            .collect();
        let hello = Hello {
            version: VERSION,
            last_order,
            open_orders,
            gossip_address: String::new(),
        };
        // `former` would have the tasks of the agent's open orders as the database has them.
        self.request_engine(engine::Request::Open {
            host: host.into(),
            key_hash: host.into(),
            hello,
            former: Vec::new(),
        });
    }

    fn disconnect(&mut self, host: &str) {
        self.handle(Input::Closed { host: host.to_owned() }).unwrap();
    }

    fn remove_host(&mut self, host: &str) {
        self.request_engine(engine::Request::Remove { who: "ivan".into(), host: host.into() });
        self.open_orders.retain(|(name, _), _| name != host);
        self.last_orders.remove(host);
    }

    /// Advances the clock, and lets the fleet handle its timeout if that is due.
    fn sleep(&mut self, seconds: u64) {
        self.now_seconds += seconds;
        if self.fleet.poll_timeout().is_some_and(|at| at <= self.now().steady) {
            self.handle(Input::Timeout).unwrap();
        }
    }

    /// Starts a batch of `count` items. The command of each item ends with `letter` and the item's number, as in `a0`.
    fn start_batch(&mut self, letter: char, count: u32, retries: u32) {
        self.request_batch(Request::Start(Box::new(batch_request(letter, count, retries))))
            .unwrap();
    }

    /// Reports that the oldest open order of `host` has ended, with a log of `log_bytes` bytes that the server does not
    /// have yet.
    fn report_result(&mut self, host: &str, outcome: Outcome, log_bytes: u64) {
        let key = self.open_orders.keys().find(|(name, _)| name == host).unwrap().clone();
        self.open_orders.remove(&key);
        let result = TaskResult {
            order: key.1,
            outcome,
            exit_code: 0,
            reason: String::new(),
            log_bytes,
        };
        // `saved` is the number of the log's bytes that the server has on disk, and `former` is the order's task as the
        // database has it.
        self.handle(Input::Result {
            host: host.to_owned(),
            result,
            saved: 0,
            former: None,
        })
        .unwrap();
    }

    fn succeed(&mut self, host: &str) {
        self.report_result(host, Outcome::Successful, 0);
    }

    fn fail(&mut self, host: &str) {
        self.report_result(host, Outcome::Failed, 0);
    }

    /// Returns the open orders as `host:word`, separated by spaces.
    fn running_orders(&self) -> String {
        self.open_orders
            .iter()
            .map(|((host, _), word)| format!("{host}:{word}"))
            .collect::<Vec<_>>()
            .join(" ")
    }

    /// Returns the progress of the first batch.
    fn progress(&self) -> &Progress {
        &self.batches[&1].progress
    }

    /// Returns the state of the first batch, and its numbers of successful, failed and cancelled items.
    fn outcome(&self) -> (State, [u32; 3]) {
        let Progress { state, successful, failed, canceled, .. } = *self.progress();
        (state, [successful, failed, canceled])
    }
}

/// Returns the request for a batch of `count` items on all hosts. Its command is `echo` with `letter` and the item's
/// number.
fn batch_request(letter: char, count: u32, retries: u32) -> Start {
    let body = json!({"on": "all", "command": ["echo", format!("{letter}{{}}")], "count": count, "retries": retries});
    Start::new("olga".to_owned(), serde_json::from_value(body).unwrap())
}

#[test]
fn items_spread_over_the_slots_and_leave_two_events() {
    let mut server = Server::new(&[2, 1]);
    server.start_batch('a', 4, 0);
    assert_eq!(server.running_orders(), "h1:a0 h1:a2 h2:a1");

    server.succeed("h2");
    assert_eq!(server.running_orders(), "h1:a0 h1:a2 h2:a3");

    ["h1", "h1", "h2"].into_iter().for_each(|host| server.succeed(host));
    assert_eq!(server.outcome(), (State::Successful, [4, 0, 0]));
    assert_eq!(server.events, ["batch.started", "batch.ended"]);
}

#[test]
fn a_label_sets_the_slots_and_an_exclusive_job_takes_them() {
    let mut server = Server::new(&[8]);
    let label = |slots: &str| {
        let labels = [("slots".to_owned(), slots.to_owned())].into();
        engine::Request::Label { who: "ivan".into(), host: "h1".into(), labels }
    };

    server.request_engine(label("0"));
    server.start_batch('a', 9, 0);
    assert_eq!(
        (server.running_orders().as_str(), server.progress().reason.as_deref()),
        ("", Some("waits for a free slot"))
    );

    server.request_engine(label("1"));
    let job = json!({"exclusive": true, "stage": [{"on": "h1", "exec": {"command": ["job"]}}]});
    let job = serde_json::from_value(job).unwrap();
    // The request has no idempotency `key`, and so no `former` job that was submitted with the same key.
    server.request_engine(engine::Request::Submit(Submission {
        author: "ivan".into(),
        job,
        key: None,
        former: None,
        follows: Vec::new(),
    }));

    server.succeed("h1");
    assert_eq!(server.running_orders(), "h1:job");
    server.succeed("h1");
    assert_eq!(
        (server.running_orders().as_str(), &server.progress().reason),
        ("h1:a1", &None)
    );
}

#[test]
fn a_free_slot_goes_to_the_batch_with_the_fewest_running_items() {
    let mut server = Server::new(&[4]);
    server.start_batch('a', 1_000_000, 0);
    server.start_batch('b', 9, 0);
    (0..3).for_each(|_| server.succeed("h1"));
    assert_eq!(server.running_orders(), "h1:a3 h1:b0 h1:b1 h1:a4");
}

#[test]
fn a_further_attempt_waits_for_another_host_while_there_is_one() {
    let mut server = Server::new(&[1, 1]);
    server.start_batch('a', 2, 2);
    server.fail("h1");
    assert_eq!(server.running_orders(), "h2:a1");

    server.succeed("h2");
    assert_eq!(server.running_orders(), "h2:a0");

    server.fail("h2");
    assert_eq!(server.running_orders(), "h1:a0");

    server.fail("h1");
    assert_eq!(server.outcome(), (State::Failed, [1, 1, 0]));
}

#[test]
fn a_host_rests_after_five_failures_only_while_another_succeeds() {
    let mut server = Server::new(&[1, 1]);
    server.start_batch('a', 99, 0);
    (0..6).for_each(|_| server.fail("h1"));
    assert_eq!(server.running_orders(), "h1:a7 h2:a1");

    server.succeed("h2");
    server.fail("h1");
    // A host rests for 60 s.
    server.sleep(59);
    assert_eq!(
        (server.running_orders().as_str(), server.events[1].as_str()),
        ("h2:a8", "batch.host_resting")
    );

    server.sleep(1);
    (0..4).for_each(|_| server.fail("h1"));
    assert_eq!(server.running_orders(), "h1:a13 h2:a8");
}

#[test]
fn the_item_of_an_absent_host_moves_only_with_retries() {
    for (retries, expected) in [(0, "h1:a0"), (1, "h1:a0 h2:a0")] {
        let mut server = Server::new(&[1, 1]);
        server.start_batch('a', 1, retries);

        server.disconnect("h1");
        // The item of a host without a session may move after 60 s.
        server.sleep(59);
        assert_eq!(server.running_orders(), "h1:a0");

        server.sleep(1);
        assert_eq!(server.running_orders(), expected);
    }
}

#[test]
fn an_item_succeeds_when_its_output_has_arrived_or_its_time_is_over() {
    let mut server = Server::new(&[1]);
    server.start_batch('a', 2, 0);

    server.report_result("h1", Outcome::Successful, 10);
    for (saved, successful) in [(9, 0), (10, 1)] {
        server
            .handle(Input::Log { host: "h1".into(), order: 1, saved })
            .unwrap();
        assert_eq!(server.progress().successful, successful);
    }

    server.report_result("h1", Outcome::Successful, 10);
    // This is the item's timeout of one hour, plus a grace period of one minute.
    server.sleep(3660);
    assert_eq!(server.outcome(), (State::Successful, [2, 0, 0]));
}

#[test]
fn cancelling_ends_the_batch_after_its_running_items() {
    let mut server = Server::new(&[2]);
    server.start_batch('a', 1000, 5);

    let retry = |server: &Server| Request::Retry {
        who: "ivan".into(),
        batch: Box::new(server.batches[&1].clone()),
    };
    let refusal = server.request_batch(retry(&server)).unwrap_err();
    assert!(refusal.detail.contains("still open"));

    let cancel = Request::Cancel { who: "ivan".into(), batch: 1 };
    server.request_batch(cancel.clone()).unwrap();
    assert_eq!(
        (server.cancellations, server.outcome()),
        (2, (State::Running, [0, 0, 998]))
    );

    server.fail("h1");
    server.report_result("h1", Outcome::Canceled, 0);
    assert_eq!(
        (server.running_orders().as_str(), server.outcome()),
        ("", (State::Canceled, [0, 1, 999]))
    );

    assert_eq!(server.request_batch(cancel).unwrap_err().problem, Problem::Conflict);
}

#[test]
fn an_old_database_cancels_open_batches() {
    let mut server = Server::new(&[1]);
    server.disconnect("h1");
    server.start_batch('a', 5, 1);
    assert_eq!(
        server.progress().reason.as_deref(),
        Some("waits for one of its hosts to connect")
    );

    server.connect("h1", 3);
    assert_eq!(
        (server.running_orders().as_str(), server.outcome()),
        ("", (State::Canceled, [0, 0, 5]))
    );
}

#[test]
fn a_namesake_in_another_cluster_gets_no_item_and_a_batch_without_hosts_fails() {
    let mut server = Server::new(&[1, 1]);
    server.start_batch('a', 5, 0);

    server.remove_host("h1");
    server.enrol("h1", "db");
    server.connect("h1", 0);
    assert_eq!(server.running_orders(), "h2:a1");

    server.remove_host("h2");
    assert_eq!(server.outcome(), (State::Failed, [0, 2, 3]));
    assert_eq!(server.progress().reason.as_deref(), Some("all its hosts were removed"));
}

#[test]
fn a_lost_list_fails_its_batch_and_open_batches_are_limited() {
    let mut server = Server::new(&[1]);
    let mut listed = batch_request('a', 1, 0);
    // The batch refers to a stored list of 7 items, which `flush` does not supply.
    listed.list = Some(("lost".to_owned(), 7));
    server.request_batch(Request::Start(Box::new(listed))).unwrap();
    assert_eq!(server.outcome(), (State::Failed, [0, 0, 7]));

    // At most 100 batches may be open.
    (0..100).for_each(|_| server.start_batch('b', 1, 0));
    let refusal = server
        .request_batch(Request::Start(Box::new(batch_request('c', 1, 0))))
        .unwrap_err();
    assert_eq!(refusal.problem, Problem::Full);
}

#[test]
fn the_failure_limit_cancels_what_waits_and_counts_anew_in_a_retry() {
    let mut server = Server::new(&[2]);
    let mut start = batch_request('a', 9, 1);
    start.batch.max_failures = Some(1);
    server.request_batch(Request::Start(Box::new(start))).unwrap();

    server.fail("h1");
    server.succeed("h1");
    assert_eq!(
        server.running_orders(),
        "h1:a0 h1:a2",
        "an item with an attempt left has not failed"
    );

    server.fail("h1");
    assert_eq!((server.running_orders().as_str(), server.cancellations), ("h1:a2", 0));

    server.fail("h1");
    assert_eq!(
        (server.running_orders().as_str(), server.outcome()),
        ("", (State::Failed, [1, 2, 6]))
    );
    assert_eq!(server.progress().reason.as_deref(), Some("stopped after 1 failed item"));

    let batch = Box::new(server.batches[&1].clone());
    server
        .request_batch(Request::Retry { who: "olga".into(), batch })
        .unwrap();
    server.succeed("h1");
    assert_eq!(server.open_orders.len(), 2);
}

#[test]
fn no_two_running_items_share_a_slot() {
    let mut server = Server::new(&[2, 1]);
    let mut start = batch_request('a', 9, 0);
    // `{#}` expands to the item's position and `{%}` to its slot, both counted from 1.
    start.batch.command[1] = "{#}@{%}".to_owned();
    start.batch.expand = true;
    server.request_batch(Request::Start(Box::new(start))).unwrap();
    assert_eq!(server.running_orders(), "h1:1@1 h1:3@3 h2:2@2");

    ["h2", "h1", "h1"].into_iter().for_each(|host| server.succeed(host));
    assert_eq!(server.running_orders(), "h1:5@1 h1:6@3 h2:4@2");
}

#[test]
fn a_batch_that_an_agent_cannot_run_is_refused_at_the_start() {
    let mut server = Server::new(&[1]);
    for (facts, expected) in [
        (json!({"agent": "0.1.0"}), "the agent of h1 is older than 0.1.4"),
        (
            json!({"ssh": "a@h1"}),
            "`stdout_only` needs an agent on the host itself",
        ),
    ] {
        let json = facts.to_string();
        server.handle(Input::Facts { host: "h1".to_owned(), json }).unwrap();

        let mut start = batch_request('a', 1, 0);
        start.batch.options.stdout_only = true;
        let refusal = server.request_batch(Request::Start(Box::new(start))).unwrap_err();
        assert!(refusal.detail.starts_with(expected), "{refusal}");
    }
    assert!(server.batches.is_empty());
}
