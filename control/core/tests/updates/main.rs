//! Tests the fleet's rules for updates, with one case for each rule. Each test plays the hosts by reporting the results
//! of their orders.

mod maintenance;

use std::collections::BTreeMap;
use std::time::Duration;

use hearsay_control::engine::{
    self, Answer, Effect, Engine, Enrolment, Former, Input, Problem, Refusal, Saved, SavedJob,
};
use hearsay_control::fleet::{self, Decisions, Fleet, FleetChange, HostComponent, Request, Save, Start};
use hearsay_control::model::action::Action;
use hearsay_control::model::component::Health;
use hearsay_control::model::host::Host;
use hearsay_control::model::job::{self, Job, JobId, Stage, Task};
use hearsay_control::model::options::Work;
use hearsay_control::model::patch::NewPatch;
use hearsay_control::model::step::{LATER, MEMBER_RULES_VARIABLE, MemberWait, Step};
use hearsay_control::model::time::{Now, Time};
use hearsay_control::model::update::{SavedUpdate, State, Update, UpdateHost};
use hearsay_control::services::Service;
use hearsay_control::session::{Hello, Outcome, TaskResult, ToHost, VERSION};
use serde::Deserialize as _;
use serde_json::{Value, json};

/// A fleet with its database tables in memory, and the orders that the hosts have not finished.
#[derive(Default)]
struct Server {
    fleet: Fleet,
    /// The virtual time.
    now_seconds: u64,
    hosts: BTreeMap<String, Host>,
    jobs: BTreeMap<JobId, Job>,
    stages: BTreeMap<(JobId, u32), Stage>,
    tasks: BTreeMap<(JobId, u32, String), Task>,
    updates: BTreeMap<JobId, Update>,
    /// The state of each host in each update.
    update_hosts: BTreeMap<(JobId, String), UpdateHost>,
    /// The installed component of each host, by the host's name.
    components: BTreeMap<String, HostComponent>,
    /// The services that the fleet finds at its next restart.
    services: Vec<Service>,
    /// The fleet's events, each as its kind followed by its detail.
    events: Vec<String>,
    /// The number and the step of each host's unfinished order.
    open_orders: BTreeMap<String, (u64, Step)>,
    /// The hosts that were told to cancel an order.
    cancelled_hosts: Vec<String>,
}

impl Server {
    /// Returns a server with the connected hosts `h1`, `h2` and so on.
    fn with_hosts(count: usize) -> Self {
        let mut server = Self::default();
        for host in (1..=count).map(|i| format!("h{i}")) {
            server.enrol(&host, "key");
            server.connect(&host, 0);
            server.report_facts(&host, &json!({"components": []}));
        }
        server
    }

    fn now(&self) -> Now {
        Now {
            wall: Time(self.now_seconds * 1000),
            steady: Duration::from_secs(self.now_seconds),
        }
    }

    /// Saves the fleet's changes in the tables and delivers its orders. Returns the last answer to a request, or
    /// `Answer::Done` if there was none.
    fn flush(&mut self) -> Result<Answer, Refusal> {
        let Decisions { saves, effects } = self.fleet.drain().unwrap();

        let mut last_answer = Ok(Answer::Done);
        for effect in effects {
            match effect {
                Effect::Send { host, message: ToHost::Order(order) } => {
                    let step = match Work::from_json(&order.action).unwrap().action {
                        Action::Step(step) => step,
                        // A job's reboot is represented by the step with which a host begins it.
                        _ if order.action == r#"{"reboot":{}}"# => {
                            let members = serde_json::from_str(&order.variables[MEMBER_RULES_VARIABLE]).unwrap();
                            Step::BeforeReboot(MemberWait { limit: Duration::ZERO, members })
                        }
                        _ => panic!("{order:?}"),
                    };
                    self.open_orders.insert(host, (order.number, step));
                }
                Effect::Send { host, message: ToHost::Cancel(_) } => self.cancelled_hosts.push(host),
                Effect::Answer { answer, .. } => last_answer = answer,
                _ => {}
            }
        }

        for save in saves {
            match save {
                Save::Engine(change) => self.save(change),
                Save::Fleet(FleetChange::Update(row)) => drop(self.updates.insert(row.id, *row)),
                Save::Fleet(FleetChange::UpdateHost(id, row)) => {
                    drop(self.update_hosts.insert((id, row.host.clone()), *row));
                }
                Save::Fleet(FleetChange::Component(row)) => drop(self.components.insert(row.host.clone(), row)),
                Save::Fleet(FleetChange::RemoveComponent { host, .. }) => drop(self.components.remove(&host)),
                Save::Fleet(FleetChange::Event(event)) => self.events.push(format!("{} {}", event.what, event.detail)),
                other => panic!("{other:?}"),
            }
        }

        last_answer
    }

    /// Writes a change of hosts or jobs into the tables.
    fn save(&mut self, change: engine::EngineChange) {
        match change {
            engine::EngineChange::Host(row) => drop(self.hosts.insert(row.name.clone(), row)),
            engine::EngineChange::NewJob(saved) => {
                let SavedJob { job, stages, tasks, .. } = *saved;
                self.save(engine::EngineChange::Job(job));
                stages
                    .into_iter()
                    .for_each(|row| self.save(engine::EngineChange::Stage(Box::new(row))));
                tasks
                    .into_iter()
                    .for_each(|row| self.save(engine::EngineChange::Task(row)));
            }
            engine::EngineChange::Job(row) => drop(self.jobs.insert(row.id, row)),
            engine::EngineChange::Stage(row) => drop(self.stages.insert((row.job, row.number), *row)),
            engine::EngineChange::Task(task) => {
                self.tasks.insert((task.job, task.stage, task.host.clone()), task);
            }
            engine::EngineChange::RemoveHost(_) | engine::EngineChange::Event(_) => {}
        }
    }

    fn handle(&mut self, input: Input) -> Result<Answer, Refusal> {
        self.fleet.handle_input(self.now(), input);
        self.flush()
    }

    /// Sends a request about hosts or jobs.
    fn request_engine(&mut self, request: engine::Request) -> Result<Answer, Refusal> {
        self.handle(Input::Request { id: 1, request })
    }

    /// Sends a request about updates.
    fn request_update(&mut self, request: Request) -> Result<Answer, Refusal> {
        let request_id = 1;
        self.fleet
            .handle_input(self.now(), fleet::Input::Update(request_id, request));
        self.flush()
    }

    fn enrol(&mut self, host: &str, key: &str) {
        // With `replaces`, the enrolment replaces any host that already has this name.
        let enrolment = Enrolment {
            host: host.to_owned(),
            cluster: "web".to_owned(),
            machine: host.to_owned(),
            key_hash: format!("{key} {host}"),
            last_order: 0,
            used_order: 0,
            replaces: true,
        };
        self.request_engine(engine::Request::Enrol(enrolment)).unwrap();
    }

    /// Opens a session. The agent claims to have accepted `ahead` more orders than the server knows of, as it would
    /// after the server's database was restored from a backup.
    fn connect(&mut self, host: &str, ahead: u64) {
        let row = &self.hosts[host];
        let open_orders = self
            .open_orders
            .get(host)
            .map(|&(number, _)| number)
            .into_iter()
            .collect();
        let last_order = row.next_order - 1 + ahead;
        let hello = Hello {
            version: VERSION,
            last_order,
            open_orders,
            gossip_address: String::new(),
        };

        let key_hash = row.key_hash.clone();
        self.request_engine(engine::Request::Open {
            host: host.to_owned(),
            key_hash,
            hello,
            former: Vec::<Former>::new(),
        })
        .unwrap();
    }

    fn disconnect(&mut self, host: &str) {
        self.handle(Input::Closed { host: host.to_owned() }).unwrap();
    }

    /// Makes `host` report these facts about itself.
    fn report_facts(&mut self, host: &str, facts: &Value) {
        self.handle(Input::Facts { host: host.to_owned(), json: facts.to_string() })
            .unwrap();
    }

    /// Lets time pass second by second, and fires the timeouts that become due.
    fn sleep(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.now_seconds += 1;
            if self.fleet.poll_timeout().is_some_and(|at| at <= self.now().steady) {
                self.handle(Input::Timeout).unwrap();
            }
        }
    }

    fn saved_job(&self, id: JobId) -> SavedJob {
        let stages = self.stages.values().filter(|row| row.job == id).cloned().collect();
        let tasks = self.tasks.values().filter(|row| row.job == id).cloned().collect();
        SavedJob {
            job: self.jobs[&id].clone(),
            keep_going: false,
            stages,
            tasks,
        }
    }

    fn saved_update(&self, id: JobId) -> SavedUpdate {
        let hosts = self
            .update_hosts
            .iter()
            .filter(|((update, _), _)| *update == id)
            .map(|(_, row)| row.clone());
        SavedUpdate::new(self.updates[&id].clone(), hosts.collect())
    }

    /// Loads a new fleet from the tables, as after a crash of the server. No host is connected afterwards.
    fn restart(&mut self) {
        let jobs = self
            .jobs
            .values()
            .filter(|job| job.state.is_open())
            .map(|job| self.saved_job(job.id))
            .collect();
        let hosts = self.hosts.values().cloned().collect();
        let last_job = self.jobs.len() as u64;
        let engine = Engine::load(self.now(), Saved { hosts, jobs, last_job, last_event: 0 });

        let open_updates = self
            .updates
            .values()
            .filter(|row| row.state.is_open())
            .map(|row| self.saved_update(row.id))
            .collect();
        let saved = fleet::Saved {
            updates: open_updates,
            components: self.components.values().cloned().collect(),
            services: self.services.clone(),
            ..fleet::Saved::default()
        };
        self.fleet = Fleet::resume(self.now(), engine, saved);
        self.flush().unwrap();
    }

    /// Starts an update of `web` to version 2 on all hosts, and returns its id. `overrides` adds or replaces fields of
    /// the request.
    fn start_update(&mut self, overrides: &Value) -> Result<JobId, Refusal> {
        let mut body = json!({"name": "web", "version": "2", "kind": "apt", "on": "all"});
        body.as_object_mut()
            .unwrap()
            .extend(overrides.as_object().unwrap().clone());
        let start = Start::new(
            "olga".to_owned(),
            serde_json::from_value(body).unwrap(),
            self.now_seconds.into(),
        );
        self.request_update(Request::Start(Box::new(start)))
            .map(|_| *self.updates.keys().last().unwrap())
    }

    fn roll_back(&mut self, id: JobId) -> Result<Answer, Refusal> {
        let later = self
            .updates
            .range(id + 1..)
            .map(|(&id, _)| self.saved_update(id))
            .collect();
        self.request_update(Request::RollBack {
            who: "ivan".to_owned(),
            update: Box::new(self.saved_update(id)),
            later,
        })
    }

    /// Reports the result of the host's unfinished order.
    fn report_result(&mut self, host: &str, outcome: Outcome, exit_code: i32, reason: &str) {
        let (order, _) = self.open_orders.remove(host).unwrap();
        let result = TaskResult {
            order,
            outcome,
            exit_code,
            reason: reason.to_owned(),
            log_bytes: 0,
        };
        let saved_log_bytes = 0;
        let stored_task = None;
        self.handle(Input::Result {
            host: host.to_owned(),
            result,
            saved: saved_log_bytes,
            former: stored_task,
        })
        .unwrap();
    }

    /// Reports success for each host in a space-separated list. A host that is listed again finishes its next order.
    fn succeed(&mut self, hosts: &str) {
        hosts
            .split(' ')
            .for_each(|host| self.report_result(host, Outcome::Successful, 0, ""));
    }

    /// Reports success for all orders, until the fleet sends no more.
    fn succeed_all(&mut self) {
        while let Some(host) = self.open_orders.keys().next().cloned() {
            self.succeed(&host);
        }
    }

    /// Reports that the host's order has failed with the reason `broken`.
    fn fail(&mut self, host: &str) {
        self.report_result(host, Outcome::Failed, 0, "broken");
    }

    /// Returns each host that has an unfinished order, with the first word of its step, as in `h1 install, h2 roll`.
    /// `roll` stands for a restore.
    fn running_steps(&self) -> String {
        let verb = |step: &Step| step.to_string().split(' ').next().unwrap().to_owned();
        self.open_orders
            .iter()
            .map(|(host, (_, step))| format!("{host} {}", verb(step)))
            .collect::<Vec<_>>()
            .join(", ")
    }

    /// Returns the state of an update and the states of its hosts, as in `FAILED: updated touched untouched`.
    fn state_summary(&self, id: JobId) -> String {
        let hosts: Vec<&str> = self.saved_update(id).hosts.iter().map(|row| row.state.name()).collect();
        format!("{}: {}", self.updates[&id].state.name(), hosts.join(" "))
    }
}

/// Returns a server whose update 1 has begun to roll back. h1 and h2 have the new version, the installation on h3 has
/// just failed, and h4 has only prepared.
fn server_in_rollback() -> Server {
    let mut server = Server::with_hosts(4);
    server.start_update(&json!({})).unwrap();
    // All four hosts prepare, and then h1 and h2 install.
    server.succeed("h1 h2 h3 h4 h1 h2");
    server.fail("h3");
    server
}

#[test]
fn all_prepare_then_canaries_install_then_the_rest_and_all_verify() {
    let mut server = Server::with_hosts(5);
    let id = server.start_update(&json!({"canary": 2, "parallel": 2})).unwrap();

    server.succeed("h1 h2 h3 h4");
    assert_eq!(server.running_steps(), "h5 prepare");

    server.succeed("h5 h1");
    assert_eq!(
        server.state_summary(id),
        "RUNNING: updated touched untouched untouched untouched"
    );

    server.succeed("h2");
    assert_eq!(server.running_steps(), "h3 install, h4 install");

    server.succeed("h3 h4 h5 h1 h2 h3 h4");
    assert_eq!(
        (server.running_steps().as_str(), server.updates[&id].state),
        ("h5 verify", State::Running)
    );

    server.succeed("h5");
    assert_eq!(
        server.state_summary(id),
        "SUCCESSFUL: updated updated updated updated updated"
    );
    assert_eq!(server.events, ["update.started web 2", "update.ended SUCCESSFUL"]);
}

#[test]
fn a_failure_while_preparing_cancels_the_others_and_touches_nobody() {
    let mut server = Server::with_hosts(2);
    let id = server.start_update(&json!({})).unwrap();

    server.fail("h2");
    assert_eq!(server.cancelled_hosts, ["h1"]);

    server.report_result("h1", Outcome::Canceled, 0, "cancelled");
    assert_eq!(server.state_summary(id), "FAILED: untouched untouched");
    assert_eq!(server.updates[&id].reason.as_deref(), Some("h2: broken"));
    assert_eq!(
        (server.jobs[&id].state, server.jobs[&id].reason.as_deref()),
        (job::State::Failed, Some("h2: broken"))
    );

    let retry = server.request_engine(engine::Request::Retry {
        who: "olga".to_owned(),
        job: Box::new(server.saved_job(id)),
    });
    assert_eq!(retry.unwrap_err().problem, Problem::Conflict);
}

#[test]
fn the_failed_host_restores_at_once_and_the_others_in_turn() {
    let mut server = server_in_rollback();
    assert_eq!(server.state_summary(1), "ROLLING_BACK: owed owed owed untouched");
    assert_eq!(server.running_steps(), "h1 roll, h3 roll");

    server.succeed("h3");
    assert_eq!(server.running_steps(), "h1 roll");

    server.succeed("h1 h2");
    assert_eq!(
        server.state_summary(1),
        "ROLLED_BACK: restored restored restored untouched"
    );
}

#[test]
fn a_cancelled_install_keeps_its_time_and_its_place_among_the_changing_hosts() {
    let mut server = Server::with_hosts(3);
    let id = server.start_update(&json!({})).unwrap();
    server.succeed("h1 h2 h3 h1");

    server
        .request_engine(engine::Request::Cancel { who: "ivan".to_owned(), job: id })
        .unwrap();
    server.restart();
    ["h1", "h2"].into_iter().for_each(|host| server.connect(host, 0));

    server.sleep(600);
    assert_eq!(server.running_steps(), "h2 install");

    server.succeed("h2 h1 h2");
    assert_eq!(server.state_summary(id), "ROLLED_BACK: restored restored untouched");
    assert_eq!(server.updates[&id].reason.as_deref(), Some("cancelled by ivan"));
}

#[test]
fn an_absent_host_owes_across_restarts_and_restores_on_its_return() {
    let mut server = server_in_rollback();
    server.disconnect("h2");
    server.succeed("h1 h3");

    // The restore of a host is deferred after 15 s without a session.
    server.sleep(14);
    assert!(!server.saved_update(1).is_settled());
    server.sleep(1);
    assert!(server.saved_update(1).is_settled());

    server.restart();
    server.connect("h1", 0);
    let next = server.start_update(&json!({"skip_absent": true})).unwrap();
    server.succeed_all();
    assert_eq!(
        server.state_summary(next),
        "SUCCESSFUL: updated skipped skipped skipped"
    );

    server.connect("h2", 0);
    let refusal = server.start_update(&json!({"on": "h2"})).unwrap_err();
    assert!(refusal.detail.contains("update 1 is still rolling back on h2"));
    server.succeed("h2");
    assert_eq!(
        server.state_summary(1),
        "ROLLED_BACK: restored restored restored untouched"
    );
}

#[test]
fn a_host_that_returns_and_waits_for_its_turn_is_not_deferred() {
    let mut server = server_in_rollback();
    server.disconnect("h2");
    // The restore of a host is deferred after 15 s without a session.
    server.sleep(15);
    assert!(server.saved_update(1).hosts[1].deferred);

    server.connect("h2", 0);
    assert_eq!(
        (
            server.running_steps().as_str(),
            server.saved_update(1).hosts[1].deferred
        ),
        ("h1 roll, h3 roll", false)
    );
}

#[test]
fn a_restore_that_asks_for_later_is_repeated_ever_more_slowly() {
    let mut server = server_in_rollback();
    server.succeed("h1 h2");

    // The pause doubles from 5 s to at most 300 s. From the third postponement on, the restore is deferred.
    for pause in [5, 10, 20, 40, 80, 160, 300, 300, 300, 300, 300] {
        server.report_result("h3", Outcome::Failed, LATER.into(), "");
        server.sleep(pause - 1);
        assert_eq!(
            (server.running_steps().as_str(), server.saved_update(1).is_settled()),
            ("", pause > 10)
        );
        server.sleep(1);
    }
    // A host's row lists only its 10 latest restore jobs.
    assert_eq!(server.saved_update(1).hosts[2].jobs.len(), 10);

    // A new session ends the pause at once.
    server.report_result("h3", Outcome::Failed, LATER.into(), "");
    server.disconnect("h3");
    server.connect("h3", 0);
    server.succeed("h3");
    assert_eq!(server.updates[&1].state, State::RolledBack);
}

#[test]
fn three_failed_restores_leave_a_host_inconsistent_until_one_succeeds() {
    let mut server = server_in_rollback();
    server.succeed("h1 h2");

    for _ in 0..3 {
        server.fail("h3");
        // A failed restore is repeated after 5 s.
        server.sleep(5);
    }
    assert_eq!(
        server.state_summary(1),
        "INCONSISTENT: restored restored inconsistent untouched"
    );

    server.report_facts(
        "h3",
        &json!({"components": [{"name": "web", "version": "1", "state": "healthy"}]}),
    );
    assert_eq!(server.components["h3"].component.state, Health::Inconsistent);
    let refusal = server.start_update(&json!({})).unwrap_err();
    assert!(refusal.detail.starts_with("web is inconsistent on h3"));

    server.roll_back(1).unwrap();
    assert_eq!(server.running_steps(), "h3 roll");
    server.succeed("h3");
    assert_eq!(
        (server.updates[&1].state, server.components["h3"].component.state),
        (State::RolledBack, Health::Healthy)
    );
}

#[test]
fn a_forced_update_repairs_an_inconsistent_host() {
    let mut server = server_in_rollback();
    server.open_orders.remove("h3");
    server.enrol("h3", "new key");
    server
        .request_engine(engine::Request::Remove { who: "ivan".to_owned(), host: "h2".to_owned() })
        .unwrap();
    server.succeed("h1");
    assert_eq!(
        server.state_summary(1),
        "INCONSISTENT: restored removed inconsistent untouched"
    );

    server.connect("h3", 0);
    server.report_facts(
        "h3",
        &json!({"components": [{"name": "web", "version": "2", "state": "healthy"}]}),
    );
    server.start_update(&json!({"force": true})).unwrap();
    server.succeed_all();
    assert_eq!(server.components["h3"].component.state, Health::Healthy);
}

#[test]
fn an_old_database_sends_nothing_by_itself() {
    let mut server = Server::with_hosts(3);
    let id = server.start_update(&json!({})).unwrap();
    server.succeed("h1 h2 h3 h1");

    // Both agents know one order more than the database, as if the database came from a backup.
    server.open_orders.clear();
    server.restart();
    server.connect("h1", 1);
    server.connect("h2", 1);

    assert_eq!(
        server.state_summary(id),
        "INCONSISTENT: inconsistent inconsistent inconsistent"
    );
    assert_eq!(server.running_steps(), "");
}

#[test]
fn a_rollback_goes_back_one_step() {
    let mut server = Server::with_hosts(1);
    let first = server.start_update(&json!({})).unwrap();
    assert!(server.roll_back(first).unwrap_err().detail.contains("is running"));

    server.succeed_all();
    let second = server.start_update(&json!({"version": "3"})).unwrap();
    server.succeed_all();
    let failed = server.start_update(&json!({"version": "4"})).unwrap();
    server.succeed("h1");
    server.fail("h1");
    server.succeed_all();

    let refusal = server.roll_back(failed).unwrap_err();
    assert!(refusal.detail.contains("rolled back already"));

    server.roll_back(second).unwrap();
    server.succeed_all();
    assert_eq!(server.state_summary(second), "ROLLED_BACK: restored");

    assert!(server.roll_back(first).unwrap_err().detail.contains("one step only"));
}

#[test]
fn without_a_rollback_a_failure_leaves_all_as_it_is() {
    let mut server = Server::with_hosts(3);
    let id = server.start_update(&json!({"no_rollback": true})).unwrap();
    server.succeed("h1 h2 h3 h1");

    server.fail("h2");
    assert_eq!(
        (server.state_summary(id).as_str(), server.running_steps().as_str()),
        ("FAILED: updated touched untouched", "")
    );
    assert!(server.roll_back(id).unwrap_err().detail.contains("no_rollback"));
}

#[test]
fn bad_requests_name_the_field_or_the_hosts() {
    let mut server = Server::with_hosts(3);
    server.report_facts("h2", &json!({"agent": "0.1.0"}));
    server.disconnect("h3");

    let cases = [
        (json!({"name": "../x"}), Problem::Invalid, "`name`"),
        (json!({"name": "-x"}), Problem::Invalid, "`name`"),
        (json!({"version": "1;reboot"}), Problem::Invalid, "`version`"),
        (json!({"services": ["--now"]}), Problem::Invalid, "`services`"),
        (json!({"kind": "archive"}), Problem::Invalid, "needs `artifact`"),
        (json!({"image": "x"}), Problem::Invalid, "has no `image`"),
        (json!({"check": " "}), Problem::Invalid, "`check` is empty"),
        (json!({"every": "0s"}), Problem::Invalid, "`every`"),
        (json!({}), Problem::Conflict, "not connected: h3"),
        (
            json!({"on": "h3", "skip_absent": true}),
            Problem::Conflict,
            "not connected: h3",
        ),
        (
            json!({"skip_absent": true}),
            Problem::Conflict,
            "the agent of h2 is older than 0.1.4",
        ),
    ];

    for (body, problem, text) in cases {
        let refusal = server.start_update(&body).unwrap_err();
        assert!(
            refusal.problem == problem && refusal.detail.contains(text),
            "{body}: {refusal:?}"
        );
    }
    assert!(server.jobs.is_empty());

    server.start_update(&json!({"on": "h1"})).unwrap();
    let refusal = server.start_update(&json!({"on": "h1", "name": "db"})).unwrap_err();
    assert!(refusal.detail.contains("update 1 is running on h1"));
}

#[test]
fn a_rollback_is_refused_for_a_host_whose_agent_is_too_old() {
    let mut server = Server::with_hosts(1);
    let id = server.start_update(&json!({})).unwrap();
    while !server.open_orders.is_empty() {
        server.succeed("h1");
    }

    server.report_facts("h1", &json!({"agent": "0.1.0"}));
    let refusal = server.roll_back(id).unwrap_err();
    assert!(refusal.detail.starts_with("the agent of h1 is older"), "{refusal}");
    assert_eq!(server.updates[&id].state, State::Successful);
}

#[test]
fn a_patch_fails_before_any_change_if_hosts_of_one_system_would_get_different_versions() {
    // Each plan is a host's system and the version of libc6 that it would get. An empty system means that the host
    // reports no plan. The result is the open orders after preparing, and the reason for a failure.
    let outcome = |plans: [(&str, &str); 3]| {
        let mut server = Server::with_hosts(3);
        let start = Start::new(
            "olga".to_owned(),
            NewPatch::deserialize(json!({"on": "all"})).unwrap().into(),
            1.into(),
        );

        let hosts = ["h1", "h2", "h3"];
        for (host, (system, version)) in hosts.into_iter().zip(plans) {
            let plan = json!({"system": system, "packages": [{"name": "libc6", "old": "1", "new": version}]});
            let report = json!({"ticket": start.ticket, "plan": (!system.is_empty()).then_some(plan)});
            server.report_facts(host, &json!({"report": report}));
        }

        server.request_update(Request::Start(Box::new(start))).unwrap();
        for host in hosts {
            let facts = serde_json::from_str(&server.hosts[host].facts).unwrap();
            server.report_facts(host, &facts);
            server.succeed(host);
        }

        (
            server.running_steps(),
            server.updates[&1].reason.clone().unwrap_or_default(),
        )
    };

    assert_eq!(
        outcome([("debian 12", "2"), ("debian 12", "2"), ("debian 13", "3")]),
        ("h1 install".into(), "".into())
    );
    let (steps, reason) = outcome([("debian 12", "2"), ("debian 13", "3"), ("debian 12", "3")]);
    assert!(
        steps.is_empty() && reason.starts_with("h3 would get libc6 3, and h1 2"),
        "{steps}: {reason}"
    );
    let (_, reason) = outcome([("", ""), ("debian 12", "2"), ("debian 12", "2")]);
    assert!(reason.starts_with("h1 has not reported"));
}

#[test]
fn only_a_change_of_health_is_an_event() {
    let mut server = Server::with_hosts(1);

    for state in ["healthy", "healthy", "unhealthy", "healthy"] {
        server.report_facts(
            "h1",
            &json!({"components": [{"name": "web", "version": "2\0", "state": state}]}),
        );
    }
    server.report_facts("h1", &json!({"options": 1}));

    let kinds: Vec<&str> = server
        .events
        .iter()
        .map(|event| event.split(' ').next().unwrap())
        .collect();
    assert_eq!(
        kinds,
        [
            "component.healthy",
            "component.unhealthy",
            "component.healthy",
            "component.unknown"
        ]
    );
    assert_eq!(server.components["h1"].component.version, "2\u{fffd}");
}
