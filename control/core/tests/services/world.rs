//! The harness of the service tests. It drives the fleet with tables in memory in place of a database. Simulated hosts
//! carry out its orders by running the real service steps on the members of `machines`. Time is virtual.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use hearsay_control::engine::{self, Answer, Effect, Engine, Enrolment, Former, Input, Refusal, Saved, SavedJob};
use hearsay_control::fleet::{self, Begin, Decisions, Fleet, FleetChange, Save, ServiceChange};
use hearsay_control::installer::Failure;
use hearsay_control::model::action::Action;
use hearsay_control::model::digest::Digest;
use hearsay_control::model::host::Host;
use hearsay_control::model::job::{Job, JobId, Stage, Task};
use hearsay_control::model::options::Work;
use hearsay_control::model::step::service::{ServiceStep, Verb};
use hearsay_control::model::step::{LATER, Step};
use hearsay_control::model::time::{Now, Time};
use hearsay_control::model::update::State;
use hearsay_control::services::draft::{Draft, Request};
use hearsay_control::services::member::{self, Release, Rendered};
use hearsay_control::services::repair::{self, Findings};
use hearsay_control::services::stack::Stack;
use hearsay_control::services::{Kind, Operation, Service, member_key};
use hearsay_control::session::{Hello, Outcome, TaskResult, ToHost, VERSION};
use serde_json::{Value, json};

use crate::machines::{Machines, SimulatedSite};

/// A server with its database tables, and the simulated hosts.
#[derive(Default)]
pub(crate) struct World {
    fleet: Fleet,
    /// The virtual time.
    now_seconds: u64,
    pub(crate) hosts: BTreeMap<String, Host>,
    jobs: BTreeMap<JobId, Job>,
    stages: BTreeMap<(JobId, u32), Stage>,
    tasks: BTreeMap<(JobId, u32, String), Task>,
    pub(crate) services: BTreeMap<String, Service>,
    pub(crate) operations: BTreeMap<JobId, Operation>,
    /// The fleet's events, each as its kind followed by its detail.
    pub(crate) events: Vec<String>,
    /// The rendered files of all members, by the digest of their bundle. This stands in for the server's artifacts.
    bundles: BTreeMap<Digest, Vec<Rendered>>,
    /// The orders that have reached their hosts and have not run yet, oldest first. Each has its host, its number and
    /// its step.
    pub(crate) orders: Vec<(String, u64, ServiceStep)>,
    /// The findings that each order has carried, by its host and number.
    findings: BTreeMap<(String, u64), Findings>,
    /// The hosts that are disconnected.
    pub(crate) disconnected: Vec<String>,
    pub(crate) machines: Machines,
}

/// Returns a cheap substitute for SHA-256.
fn fake_digest(bytes: &[u8]) -> Digest {
    let mut hasher = DefaultHasher::new();
    bytes.hash(&mut hasher);
    format!("{:064x}", hasher.finish()).parse().unwrap()
}

/// Returns a stack with the single role `server`, which depends on services of the stacks in `needs`. Its setting
/// `mood` says on which hosts it fails. The stack named `quorum` cannot grow.
pub(crate) fn test_stack(name: &str, needs: &[&str]) -> Stack {
    let manifest = json!({
        "name": name, "version": "1", "needs": needs, "settings": {"mood": "", "port": 1, "unused": 0},
        "role": [{"name": "server", "grow": name != "quorum"}],
    });
    Stack::new(serde_json::from_value(manifest).unwrap(), fake_digest(name.as_bytes()))
}

/// Returns a request that changes the settings in this JSON object.
pub(crate) fn settings_request(settings: Value) -> Request {
    Request {
        settings: serde_json::from_value(settings).unwrap(),
        ..Request::default()
    }
}

/// Returns a request for a new service of `stack` on `hosts`, a comma-separated list.
pub(crate) fn add_request(stack: Stack, hosts: &str) -> Request {
    let mut request = Request { stack: Some(stack), ..Request::default() };
    request.placement.on = Some(hosts.to_owned().try_into().unwrap());
    request
}

impl World {
    /// Returns a world with the connected hosts h1 to h4, of which h1 to h3 run the service `zk`.
    pub(crate) fn new() -> Self {
        let mut world = Self::default();
        for host in ["h1", "h2", "h3", "h4"].map(str::to_owned) {
            let enrolment = Enrolment {
                host: host.clone(),
                cluster: "c".to_owned(),
                machine: host.clone(),
                key_hash: host.clone(),
                // Neither the agent (`last_order`) nor the database (`used_order`) knows of an earlier order.
                last_order: 0,
                used_order: 0,
                replaces: true,
            };
            world.request_engine(engine::Request::Enrol(enrolment));
            world.connect(&host);
        }

        assert_eq!(
            world.run(Kind::Add, "zk", &add_request(test_stack("quorum", &[]), "h1,h2,h3")),
            State::Successful
        );
        world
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
                    let Action::Step(Step::Service(step)) = Work::from_json(&order.action).unwrap().action else {
                        panic!("{order:?}")
                    };
                    let findings = order.variables.iter().find(|(name, _)| *name == repair::VARIABLE);
                    let findings = findings.map_or_default(|(_, text)| Findings::parse(text));
                    self.findings.insert((host.clone(), order.number), findings);
                    self.orders.push((host, order.number, *step));
                }
                Effect::Answer { answer, .. } => last_answer = answer,
                _ => {}
            }
        }

        for save in saves {
            match save {
                Save::Engine(change) => self.save(change),
                Save::Fleet(FleetChange::Event(event)) => self.events.push(format!("{} {}", event.what, event.detail)),
                Save::Service(ServiceChange::Service(row)) => drop(self.services.insert(row.name.clone(), *row)),
                Save::Service(ServiceChange::Operation(row)) => drop(self.operations.insert(row.id, *row)),
                Save::Service(ServiceChange::Remove((_, name))) => drop(self.services.remove(&name)),
                _ => {}
            }
        }

        last_answer
    }

    /// Writes a change of hosts or jobs into the tables.
    fn save(&mut self, change: engine::EngineChange) {
        match change {
            engine::EngineChange::Host(row) => drop(self.hosts.insert(row.name.clone(), row)),
            engine::EngineChange::RemoveHost(name) => drop(self.hosts.remove(&name)),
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
            engine::EngineChange::Event(_) => {}
        }
    }

    pub(crate) fn handle(&mut self, input: Input) {
        self.fleet.handle_input(self.now(), input);
        let _ = self.flush();
    }

    /// Sends a request to the engine, and ignores the answer.
    pub(crate) fn request_engine(&mut self, request: engine::Request) {
        self.handle(Input::Request { id: 1, request });
    }

    /// Looks up the stored task of an order, which the server's driver passes to the engine with a host's message.
    fn stored_task(&self, host: &str, order: u64) -> Option<Former> {
        let task = self
            .tasks
            .values()
            .find(|task| task.host == host && task.order_number == Some(order))?;
        Some(Former {
            task: task.clone(),
            is_cancelled: self.jobs[&task.job].cancelled_at.is_some(),
        })
    }

    /// Opens a session for `host`, which reports its waiting orders and its facts.
    pub(crate) fn connect(&mut self, host: &str) {
        self.disconnected.retain(|absent| absent != host);

        let open_orders: Vec<u64> = self
            .orders
            .iter()
            .filter(|(to, ..)| to == host)
            .map(|&(_, number, _)| number)
            .collect();
        let former = open_orders
            .iter()
            .filter_map(|&order| self.stored_task(host, order))
            .collect();
        let hello = Hello {
            version: VERSION,
            last_order: self.hosts[host].next_order - 1,
            open_orders,
            gossip_address: "192.0.2.1:1".to_owned(),
        };

        self.request_engine(engine::Request::Open {
            host: host.to_owned(),
            key_hash: host.to_owned(),
            hello,
            former,
        });
        self.report_facts(host);
    }

    pub(crate) fn disconnect(&mut self, host: &str) {
        self.disconnected.push(host.to_owned());
        self.handle(Input::Closed { host: host.to_owned() });
    }

    /// Makes `host` report its facts, which include the state of its members.
    pub(crate) fn report_facts(&mut self, host: &str) {
        let members_on_host = self
            .machines
            .members
            .iter()
            .filter(|((_, member_host), _)| member_host == host);
        let reports: Vec<_> = members_on_host
            .map(|((service, _), member)| member.record.report(service, "server", &member.verdict))
            .collect();
        self.handle(Input::Facts {
            host: host.to_owned(),
            json: json!({"services": reports}).to_string(),
        });
    }

    /// Loads a new fleet from the tables, as after a crash of the server. The hosts that were connected connect again.
    pub(crate) fn restart(&mut self) {
        let saved_job = |job: &Job| SavedJob {
            job: job.clone(),
            keep_going: false,
            stages: self
                .stages
                .values()
                .filter(|stage| stage.job == job.id)
                .cloned()
                .collect(),
            tasks: self.tasks.values().filter(|task| task.job == job.id).cloned().collect(),
        };
        let jobs = self
            .jobs
            .values()
            .filter(|job| job.state.is_open())
            .map(saved_job)
            .collect();
        let hosts = self.hosts.values().cloned().collect();
        let last_job = self.jobs.len() as u64;
        // The world does not record the ids of events, so `last_event` is simply a large number.
        let engine = Engine::load(self.now(), Saved { hosts, jobs, last_job, last_event: 1 << 20 });

        let open_operations = self
            .operations
            .values()
            .filter(|operation| operation.state.is_open())
            .cloned()
            .collect();
        let saved = fleet::Saved {
            services: self.services.values().cloned().collect(),
            operations: open_operations,
            ..fleet::Saved::default()
        };
        self.fleet = Fleet::resume(self.now(), engine, saved);
        let _ = self.flush();

        let connected: Vec<String> = self
            .hosts
            .keys()
            .filter(|host| !self.disconnected.contains(host))
            .cloned()
            .collect();
        connected.iter().for_each(|host| self.connect(host));
    }

    /// Advances the clock in one jump, and fires the fleet's timer if it is due.
    pub(crate) fn sleep(&mut self, seconds: u64) {
        self.now_seconds += seconds;
        if self.fleet.poll_timeout().is_some_and(|at| at <= self.now().steady) {
            self.handle(Input::Timeout);
        }
    }

    /// Plans an operation on the service `name`, without starting it.
    pub(crate) fn draft(&self, kind: Kind, name: &str, request: &Request) -> Result<Draft, Refusal> {
        let hosts = Vec::from_iter(self.hosts.values().cloned());
        let services = Vec::from_iter(self.services.values().cloned());
        match kind {
            Kind::Add => Draft::add(name, request, &hosts, &services),
            _ => Draft::change(kind, &self.services[name], request, &hosts, &services),
        }
    }

    /// Renders the configuration of a draft, as the API does, and starts its operation. Returns the operation's job.
    pub(crate) fn submit(&mut self, draft: Draft) -> Result<JobId, Refusal> {
        let variables = draft.shared_variables();
        // Each member has one file. The setting `unused` is left out, so that changing it changes no file.
        let file = json!([
            variables["settings"]["mood"],
            variables["settings"]["port"],
            variables["uses"]
        ])
        .to_string();
        let render = |member| {
            Rendered::new(
                member,
                &draft.version,
                &variables["uses"],
                [("file".into(), file.clone())].into(),
                fake_digest,
            )
        };
        let members: Vec<Rendered> = draft.members.iter().map(render).collect();

        let fingerprint = |member: &Rendered| {
            (
                member_key(&member.host, &member.role),
                member.release.fingerprint.to_string(),
            )
        };
        let config = fake_digest(json!(members).to_string().as_bytes());
        let rendered = draft.deployment(config.clone(), members.iter().map(fingerprint).collect());

        self.machines.moods.insert(
            members[0].release.fingerprint.clone(),
            variables["settings"]["mood"].to_string(),
        );
        self.bundles.insert(config, members);

        // An operation may keep the service's present deployment, that is, its settings and rendered files.
        let deployment = draft.kept.clone().unwrap_or(rendered);
        // A ticket is the name by which the hosts know the operation.
        let ticket = self.jobs.len() as u64;
        let begin = Begin::new(draft, deployment, ticket.into());
        let request_id = 1;
        self.fleet
            .handle_input(self.now(), fleet::Input::Service(request_id, Box::new(begin)));
        self.flush().map(|answer| {
            if let Answer::Job(id) = answer {
                id
            } else {
                panic!("{answer:?}")
            }
        })
    }

    /// Plans and starts an operation, and returns its job.
    pub(crate) fn begin(&mut self, kind: Kind, name: &str, request: &Request) -> Result<JobId, Refusal> {
        self.draft(kind, name, request).and_then(|draft| self.submit(draft))
    }

    /// Starts an operation and runs it as `finish` does.
    pub(crate) fn run(&mut self, kind: Kind, name: &str, request: &Request) -> State {
        let id = self.begin(kind, name, request).unwrap();
        self.finish(id)
    }

    /// Runs until the operation has ended, or only waits for members that cannot be restored now. Returns its state.
    pub(crate) fn finish(&mut self, id: JobId) -> State {
        self.run_until(|world| world.operations[&id].is_settled());
        self.operations[&id].state
    }

    /// Runs the orders of connected hosts, oldest first, until `condition` holds. While there are none, it lets time
    /// pass. It panics if the condition is not reached.
    pub(crate) fn run_until(&mut self, condition: impl Fn(&Self) -> bool) {
        for _ in 0..5000 {
            if condition(self) {
                return;
            }
            match self
                .orders
                .iter()
                .position(|(host, ..)| !self.disconnected.contains(host))
            {
                Some(index) => self.run_order(index, u32::MAX),
                None => self.sleep(1),
            }
        }

        panic!("it does not end: {:#?}", self.operations.last_key_value());
    }

    /// Runs the order at `index` in `orders`, and reports the result if its host is connected. The step is killed after
    /// `accesses_max` accesses to its member's state, so `u32::MAX` lets it finish.
    pub(crate) fn run_order(&mut self, index: usize, accesses_max: u32) {
        let (host, order, step) = self.orders.remove(index);
        let key = (step.service.clone(), host.clone());
        let mut record = self.machines.members.entry(key.clone()).or_default().record.clone();
        let release = self.bundles[&step.config].iter().find(|member| member.host == host);
        let release: Option<Release> = release.map(|member| member.release.clone());
        let former = self.stored_task(&host, order);
        let is_cancelled = former.as_ref().is_some_and(|former| former.is_cancelled);

        let mut site = SimulatedSite {
            machines: &mut self.machines,
            key,
            step: &step,
            is_cancelled,
            accesses_left: accesses_max,
            now: Duration::ZERO,
            findings: self.findings[&(host.clone(), order)].clone(),
            result: String::new(),
        };
        let step_result = catch_unwind(AssertUnwindSafe(|| {
            if step.verb == Verb::Prepare {
                record.prepared = Some((step.config.clone(), site.install(release.unwrap())?));
                member::Site::write(&mut site, &record)?;
            }
            member::run(&mut site, record, &step)
        }));

        let (outcome, exit_code, reason) = match step_result {
            Ok(Ok(())) => (Outcome::Successful, 0, site.result),
            Ok(Err(Failure::Failed(reason))) => (Outcome::Failed, -1, format!("{reason:#}")),
            // The exit code `LATER` asks the server to repeat the step later.
            Ok(Err(_)) => (Outcome::Failed, LATER.into(), String::new()),
            // `SimulatedSite::access_member` unwinds with `()` to kill the step. Any other panic is a failed assertion.
            Err(panic) if panic.is::<()>() => (Outcome::Failed, -1, "interrupted".to_owned()),
            Err(panic) => std::panic::resume_unwind(panic),
        };

        if !self.disconnected.contains(&host) {
            self.report_facts(&host);
            let result = TaskResult { order, outcome, exit_code, reason, log_bytes: 0 };
            let saved_log_bytes = 0;
            self.handle(Input::Result { host, result, saved: saved_log_bytes, former });
        }
    }

    /// Returns one character for each member of a service, in the order of the hosts: the settings version that the
    /// member runs, or `-` if it is not running.
    pub(crate) fn versions(&self, service: &str) -> String {
        let service_members = self.machines.members.iter().filter(|((name, _), _)| name == service);
        let version = |running: &Option<Release>| {
            running
                .as_ref()
                .map_or("-".into(), |release| release.settings_version.to_string())
        };
        service_members.map(|(_, member)| version(&member.running)).collect()
    }
}
