//! The main loop of the control plane's simulation. A run has a fixed number of steps in which faults happen and
//! simulated users submit work. Then the faults end, and the system must recover.

use std::time::Duration;

use hearsay_control::engine::{Input, Request, Submission};
use hearsay_control::model::action::{Action, Exec};
use hearsay_control::model::job::{NewJob, NewStage};
use hearsay_control::model::spec::Parallel;

use super::Outcome;
use super::base::{SimContext, Trace};
use super::batches;
use super::checkers::{KEEP_GOING_JOB_NAME, check_jobs_ended, check_recovery, host_options};
use super::faults::Faults;
use super::host::Host;
use super::network::Network;
use super::server::Server;
use super::updates::{UpdateChecker, WatchedEnsemble};

/// The number of simulation steps in which faults happen.
const FAULT_STEPS: u32 = 500;

/// The timeout, in virtual time, for each condition that must hold after the faults, such as that all jobs have ended
/// or all hosts work.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(86_400);

/// The kind of work that the simulated users start.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Workload {
    Jobs,
    Updates,
    Batches,
}

/// The whole state of one simulation.
pub(super) struct World {
    pub(super) context: SimContext,
    pub(super) network: Network,
    pub(super) server: Server,
    pub(super) hosts: Vec<Host>,
    /// For each host, whether the gossip membership considers it alive. This may be wrong or out of date.
    pub(super) alive: Vec<bool>,
    pub(super) faults: Faults,
    /// The checker of updates, in runs in which users start updates.
    update_checker: Option<UpdateChecker>,
    /// The service with a quorum that the hosts have in half of the runs with updates.
    pub(super) ensemble: Option<WatchedEnsemble>,
    /// True if the updates of this run apply a configuration.
    pub(super) has_configuration: bool,
    workload: Workload,
}

impl World {
    pub(super) fn new(seed: u64, trace: Option<Trace>, workload: Workload) -> Self {
        let has_updates = workload == Workload::Updates;
        let mut context = SimContext::new(seed, trace);
        let hosts: Vec<Host> = (1..=context.draw.between(2, 5))
            .map(|i| Host::new(format!("h{i}")))
            .collect();

        let mut faults = Faults::draw(&mut context.draw);
        if has_updates {
            faults.adapt_to_updates(&mut context.draw);
        }

        let alive = vec![true; hosts.len()];
        let mut world = Self {
            context,
            network: Network::default(),
            server: Server::default(),
            hosts,
            alive,
            faults,
            update_checker: has_updates.then(UpdateChecker::default),
            ensemble: None,
            has_configuration: seed.is_multiple_of(3),
            workload,
        };

        if has_updates && world.context.draw.chance(50) {
            world.add_ensemble();
        }
        world
    }

    /// Runs until a property is violated, or the system has recovered from the faults.
    pub(super) fn run(mut self) -> Outcome {
        for _ in 0..FAULT_STEPS {
            if self.has_violation() {
                break;
            }
            self.step();
            self.inject_faults();
            let workload = self.workload;
            match workload {
                Workload::Updates => self.make_update_request(),
                // Submit fewer jobs alongside batches, because exclusive jobs would otherwise leave the items no free
                // slots.
                Workload::Batches if self.make_batch_request() || self.context.draw.chance(75) => {}
                Workload::Jobs | Workload::Batches => self.make_job_request(),
            }
        }

        self.recover();
        self.count_outcomes();

        let Self { mut context, network, .. } = self;
        context.tally.messages = network.messages;
        context.tally.virtual_time = context.now.steady;
        Outcome {
            violation: context.checkers.violation,
            tally: context.tally,
        }
    }

    fn has_violation(&self) -> bool {
        self.context.checkers.violation.is_some()
    }

    /// Advances the clock by a random time, lets the server and all hosts work, and runs the checkers.
    fn step(&mut self) {
        let Self {
            context,
            network,
            server,
            hosts,
            alive,
            update_checker,
            ..
        } = self;
        let pause_max = Duration::from_secs(if context.has_faults { 2 } else { 5 });
        let pause = context.draw.duration_between(Duration::ZERO, pause_max);
        context.now.steady += pause;
        context.now.wall = context.now.wall.after(pause);

        for (host, seems_alive) in hosts.iter().zip(alive) {
            // The host that stays away after the faults is never declared dead.
            let is_alive = host.is_running(context.now.steady) || host.stalled_until == Duration::MAX;
            if *seems_alive != is_alive && context.draw.chance(10) {
                *seems_alive = is_alive;
            }
            server.handle_input(
                context,
                Input::Membership { host: host.name.clone(), is_alive: *seems_alive },
            );
        }

        server.step(context, network);
        let change_verdict = update_checker.as_mut().map(|checker| {
            server
                .fleet_changes
                .drain(..)
                .try_for_each(|change| checker.on_change(&server.store.updates, hosts, &change))
        });

        for host in &mut *hosts {
            host.step(context, network, server);
        }
        let event_verdict = update_checker
            .as_mut()
            .map(|checker| checker.check_events(&server.store, hosts));
        for (property, violation) in [change_verdict, event_verdict]
            .into_iter()
            .flatten()
            .filter_map(Result::err)
        {
            context.checkers.record(property, Err(violation));
        }

        for name in server.enrolled_hosts.drain(..) {
            hosts
                .iter_mut()
                .filter(|host| host.name == name)
                .for_each(Host::mark_enrolled);
        }
        for task in server.reported_tasks.drain(..) {
            let is_alive = hosts.iter().any(|host| {
                host.machine
                    .borrow()
                    .commands
                    .values()
                    .any(|command| command.task == task)
            });
            // The property `ended` says that a task's command no longer runs once its end has been reported.
            let verdict = context.checkers.ended.on_report(&task, is_alive);
            context.checkers.record("ended", verdict);
        }

        self.step_ensemble();
    }

    /// Lets a user submit, cancel or retry a job at random. In most steps, nothing happens.
    fn make_job_request(&mut self) {
        let who = "olga".to_owned();
        let last_job = self.server.store.jobs.last_key_value().map_or(0, |(&id, _)| id);
        let job = (last_job + 1).saturating_sub(self.context.draw.below(5));

        match self.context.draw.below(100) {
            0..5 => {
                let submission = self.draw_submission();
                self.server.request(&self.context, Request::Submit(submission));
            }
            5..10 => {
                let mut submission = self.draw_submission();
                self.add_options(&mut submission.job);
                self.context.count_event("jobs with options", &submission.job.name);
                self.server.request(&self.context, Request::Submit(submission));
            }
            10..13 => self.server.request(&self.context, Request::Cancel { who, job }),
            13..15 if self.server.store.jobs.contains_key(&job) => {
                let job = self.server.store.job(job);
                self.server
                    .request(&self.context, Request::Retry { who, job: Box::new(job) });
            }
            _ => {}
        }
    }

    /// Draws options for a job, and marks the job so that the checkers know them.
    fn add_options(&mut self, job: &mut NewJob) {
        let draw = &mut self.context.draw;

        if draw.chance(70) {
            job.keep_going = true;
            KEEP_GOING_JOB_NAME.clone_into(&mut job.name);
        }

        for stage in &mut job.stage {
            if let Action::Exec(exec) = &mut stage.action {
                exec.command
                    .extend(draw.chance(60).then(|| draw.below(1000).to_string()));
            }

            // The options are derived from the argument that was just drawn, so the checkers can derive them too.
            stage.options = host_options(&stage.action);
        }
    }

    /// Draws a random job of one to three stages.
    fn draw_submission(&mut self) -> Submission {
        let draw = &mut self.context.draw;
        let stages = (0..draw.between(1, 3)).map(|_| {
            let mut stage = new_stage(draw.pick(&["all", "h1", "h2", "h1,h2"]));
            stage.parallel = Parallel::Hosts(draw.below(3) as u32);
            stage.tolerate = draw.below(2) as u32;
            stage.wait = draw.chance(30).then(|| Duration::from_secs(draw.below(100)));
            stage.timeout = Duration::from_secs(draw.between(1, 60));
            stage
        });
        let stages = stages.collect();
        new_submission(NewJob {
            exclusive: Some(draw.chance(60)),
            stage: stages,
            ..NewJob::default()
        })
    }

    /// Ends the faults, and checks the recovery. First, all jobs must end although one host stays away. Then that host
    /// returns, and all hosts must run a new job.
    fn recover(&mut self) {
        self.context.log(|| "no more faults".to_owned());
        self.context.has_faults = false;
        self.hosts.iter_mut().for_each(Host::end_faults);

        let away = self.context.draw.below(self.hosts.len() as u64) as usize;
        self.hosts[away].stalled_until = Duration::MAX;
        self.run_until("items", |world, _| {
            batches::check_all_ended(&world.server.store, Some(&world.hosts[away].name))
        });
        self.run_until("jobs", |world, waited| check_jobs_ended(&world.server.store, waited));

        self.hosts[away].stalled_until = Duration::ZERO;
        self.alive.fill(true);
        // Give the server and the agents time to notice which links are broken.
        for _ in 0..20 {
            self.step();
        }
        self.run_until("items", |world, _| batches::check_all_ended(&world.server.store, None));
        self.run_until("recovery", |world, waited| {
            check_recovery(&world.server.store, None, world.hosts.iter(), waited)
        });
        // The property `debt` says that every update ends, and that a failed one restores or reports each changed host.
        self.run_until("debt", |world, _| UpdateChecker::check_all_ended(&world.server.store));

        let job = NewJob {
            exclusive: Some(true),
            stage: vec![new_stage("all")],
            ..NewJob::default()
        };
        self.server.request(&self.context, Request::Submit(new_submission(job)));
        self.step();
        self.run_until("jobs", |world, waited| check_jobs_ended(&world.server.store, waited));
        let last_job = self.server.store.jobs.last_key_value().map(|(&id, _)| id);
        self.run_until("recovery", |world, waited| {
            check_recovery(&world.server.store, last_job, world.hosts.iter(), waited)
        });

        if let Some(checker) = &self.update_checker {
            self.context
                .checkers
                .record("all_or_none", checker.check_versions_kept(&self.hosts));
        }
    }

    /// Runs steps until `check` passes. If it still fails after `RECOVERY_TIMEOUT`, this records a violation under the
    /// name `checker`.
    fn run_until(&mut self, checker: &str, check: impl Fn(&Self, Duration) -> Result<(), String>) {
        let begin = self.context.now.steady;
        while !self.has_violation() {
            let waited = self.context.now.steady - begin;
            let verdict = check(self, waited);
            if verdict.is_ok() {
                return;
            }
            if waited > RECOVERY_TIMEOUT {
                return self.context.checkers.record(checker, verdict);
            }
            self.step();
        }
    }

    /// Adds the outcomes of all tasks, updates and batches to the statistics.
    fn count_outcomes(&mut self) {
        for task in self.server.store.tasks.values() {
            self.context.tally.tasks += 1;
            *self.context.tally.counts.entry(task.state.name()).or_default() += 1;
        }
        for kind in self
            .server
            .store
            .updates
            .outcome_labels()
            .chain(self.server.store.batches.outcome_labels())
        {
            *self.context.tally.counts.entry(kind).or_default() += 1;
        }
    }
}

fn new_stage(on: &str) -> NewStage {
    let on = on.to_owned().try_into().expect("a choice of hosts");
    let action = Action::Exec(Exec { command: vec!["true".to_owned()], env_file: None });
    NewStage {
        timeout: Duration::from_secs(60),
        ..NewStage::new(on, action)
    }
}

/// Returns a submission without an idempotency key, and so without a `former` job that has the same key.
fn new_submission(job: NewJob) -> Submission {
    Submission {
        author: "olga".to_owned(),
        job,
        key: None,
        former: None,
        follows: Vec::new(),
    }
}
