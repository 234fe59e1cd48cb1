//! Runs the operations of services, such as adding a service or changing its settings.
//!
//! An operation is one exclusive job, whose `stages` depend on its kind. If it fails, each member that was told to
//! change owes a restore (a *debt*), and takes part in rollback jobs until one succeeds on that member. A change of
//! membership is not rolled back: it takes effect at one stage (its *switch*), and can be repeated until then. The test
//! cases are in `tests/services/`.

mod catch_up;
mod comparison;
mod dependencies;
mod members;
mod placement;
mod plan;
mod repair;
mod requests;
mod rollback;
mod secrets;
mod stages;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

pub(super) use placement::Placement;

use super::Fleet;
use crate::engine::EngineEvent;
use crate::model::event_detail::MemberSubject;
use crate::model::host::Host;
use crate::model::job::{self, Job, JobId, Task};
use crate::model::step::service::{ServiceStep, Verb};
use crate::model::step::{Step, Ticket};
use crate::model::time::Now;
use crate::model::update::State;
use crate::services::draft::Draft;
use crate::services::stack::Role;
use crate::services::{self, Debt, Deployment, Facts, Kind, Member, Operation, Report, Service, Version};

/// A request for an operation. The answer is [`Answer::Job`](crate::engine::Answer::Job) with its number.
#[derive(Debug, Clone)]
pub struct Begin {
    /// The service as it should be after the operation.
    pub draft: Draft,
    /// The configuration files that were rendered from the draft.
    pub deployment: Deployment,
    /// A random name by which the hosts know the operation.
    pub ticket: Ticket,
    /// The request's idempotency key and the hash of its body. The same author and key mean the same operation.
    pub key: Option<(String, String)>,
    /// The job that the database already has for this author and key, with the hash of its request's body.
    pub former: Option<(JobId, String)>,
}

impl Begin {
    /// Returns a request without an idempotency key.
    #[must_use]
    pub fn new(draft: Draft, deployment: Deployment, ticket: Ticket) -> Self {
        Self { draft, deployment, ticket, key: None, former: None }
    }
}

/// A change of the tables of services. Rows replace those with the same key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ServiceChange {
    /// Writes a service.
    Service(Box<Service>),
    /// Writes a settings version of the service with this cluster and name.
    Version(ServiceKey, Box<Version>),
    /// Writes an operation.
    Operation(Box<Operation>),
    /// Deletes a service with its versions.
    Remove(ServiceKey),
}

/// Cluster and name of a service.
pub(super) type ServiceKey = (String, String);

/// The part of the fleet that concerns services.
#[derive(Debug, Default)]
pub(super) struct Services {
    rows: BTreeMap<ServiceKey, Service>,
    /// The open operations, by the number of their job.
    open_operations: BTreeMap<JobId, OpenOperation>,
    /// The operations that the current input has affected.
    to_advance: BTreeSet<JobId>,
    /// The state that the history last recorded for each member, by host, service and role.
    recorded_states: BTreeMap<(String, String, String), services::State>,
    /// The pairs of host and service for which a catch-up job was started in the host's current session. Such a job
    /// applies a promotion or removal that the host missed while it was absent.
    catch_ups_started: BTreeSet<(String, ServiceKey)>,
    changes: VecDeque<ServiceChange>,
}

/// An open operation.
#[derive(Debug)]
struct OpenOperation {
    /// The operation's database row. Its `reason` is set from the first failure on.
    row: Operation,
    /// The operation's own job or its latest rollback job. It is `None` once the fleet has seen that job end.
    job: Option<JobId>,
    /// Earliest time of the next rollback job.
    retry_at: Duration,
    /// The number of rollback jobs after which some members still owed a restore.
    rollback_attempts: u32,
    /// The time at which the operation must be advanced again, even without an input.
    wake_at: Option<Duration>,
}

impl Services {
    pub(super) fn next_change(&mut self) -> Option<ServiceChange> {
        self.changes.pop_front()
    }

    pub(super) fn poll_timeout(&self) -> Option<Duration> {
        self.open_operations.values().filter_map(|open| open.wake_at).min()
    }

    /// Returns the operation to which an open job belongs.
    fn operation_of_job(&self, job: JobId) -> Option<JobId> {
        self.open_operations
            .iter()
            .find(|(_, open)| open.job == Some(job))
            .map(|(&id, _)| id)
    }

    /// Changes the row of an open operation, and saves it if it differs.
    fn change_operation(&mut self, id: JobId, change: impl FnOnce(&mut Operation)) {
        let Some(open) = self.open_operations.get_mut(&id) else {
            return;
        };
        let before = open.row.clone();
        change(&mut open.row);

        if open.row != before {
            // Only the newest version of the row is saved, because a stage changes the row once for each of its hosts,
            // and the row grows with their number.
            self.changes
                .retain(|waiting| !matches!(waiting, ServiceChange::Operation(row) if row.id == id));
            self.changes
                .push_back(ServiceChange::Operation(Box::new(open.row.clone())));
        }
    }

    fn change_service(&mut self, key: &ServiceKey, change: impl FnOnce(&mut Service)) {
        let Some(row) = self.rows.get_mut(key) else { return };
        change(row);
        self.changes.push_back(ServiceChange::Service(Box::new(row.clone())));
    }

    /// Notes a failure of an operation. Only the first failure becomes the operation's reason.
    fn fail_operation(&mut self, id: JobId, reason: String) {
        self.change_operation(id, |row| row.reason = row.reason.take().or(Some(reason)));
        self.to_advance.insert(id);
    }

    /// Reacts to a change of the job of operation `id`, or of one of its rollback jobs.
    fn on_job(&mut self, id: JobId, job: &Job) {
        if job.id == id && (job.cancelled_at.is_some() || matches!(job.state, job::State::Failed)) {
            self.fail_operation(id, job.reason.clone().unwrap_or_default());
        }

        if let Some(open) = self.open_operations.get_mut(&id).filter(|_| !job.state.is_open()) {
            open.job = None;
            self.to_advance.insert(id);
        }
    }

    /// Reacts to a change of a task in an operation's own job: notes its debt, its progress and its failure.
    fn on_task(&mut self, task: &Task, step: &ServiceStep) {
        let (verb, role) = (step.verb, step.role.as_str());
        let id = task.job;
        let host = &task.host;

        let has_no_debt = |row: &Operation| !row.debts.iter().any(|debt| debt.host == *host && debt.role == role);
        let row = &self.open_operations[&id].row;
        // `Repair` and `Change` restart a member with new files, and `Rotate` makes it accept new secrets. A rolling
        // operation restarts members one at a time, and is rolled back after a failure. In a promotion, `Hold` keeps
        // the primary from restarting while `Promote` makes another member take over.
        let needs_undo = match verb {
            Verb::Repair | Verb::Change | Verb::Rotate => row.kind.is_rolling(),
            _ => matches!(verb, Verb::Hold | Verb::Promote) && row.switch.is_some(),
        };
        let was_told = task.order_number.is_some();
        if needs_undo && was_told && has_no_debt(row) {
            let debt = Debt {
                host: host.clone(),
                role: role.to_owned(),
                failures: 0,
                reason: None,
            };
            self.change_operation(id, |row| row.debts.push(debt));
        }

        self.note_progress(task, step);
        if verb == Verb::Promote && task.state == job::State::Successful {
            let note = task.reason.clone().filter(|note| !note.is_empty());
            self.change_operation(id, |row| row.notes = note.into_iter().collect());
            // The switch happens at once, because a cancellation must not take back a promotion that has happened.
            self.apply_switch(id);
        }

        if task.state == job::State::Failed {
            self.fail_operation(id, task.reason_with_host());
        }
    }
}

fn service_key(operation: &Operation) -> ServiceKey {
    (operation.cluster.clone(), operation.service.clone())
}

impl Fleet {
    /// Resumes the services and open operations that were saved. The engine must just have been loaded from the same
    /// transaction, and nothing else may have happened to it.
    pub(super) fn add_services(&mut self, services: Vec<Service>, operations: Vec<Operation>) {
        self.services.rows = services
            .into_iter()
            .map(|row| ((row.cluster.clone(), row.name.clone()), row))
            .collect();

        for host in self.engine.host_rows() {
            let reports = Facts::of(host).services.into_iter();
            self.services
                .recorded_states
                .extend(reports.map(|report| ((host.name.clone(), report.service, report.role), report.state)));
        }

        for row in operations {
            // The end of a job is saved together with its consequences, so a running operation has yet to see its job
            // end.
            let latest = row.rollbacks.last().copied().unwrap_or(row.id);
            let job = (row.state == State::Running || self.engine.is_job_open(latest)).then_some(latest);
            self.services.to_advance.insert(row.id);
            self.services.open_operations.insert(
                row.id,
                OpenOperation {
                    row,
                    job,
                    retry_at: Duration::ZERO,
                    rollback_attempts: 0,
                    wake_at: None,
                },
            );
        }
    }

    pub(super) fn notify_services(&mut self, now: Now, event: &EngineEvent) {
        match event {
            EngineEvent::JobChanged(job) | EngineEvent::JobEnded(job) => {
                let Some(id) = self.services.operation_of_job(job.id) else {
                    return;
                };
                self.services.on_job(id, job);
                if job.id != id && !job.state.is_open() {
                    self.services.schedule_next_rollback(now, id);
                }
            }

            EngineEvent::StageSucceeded { job, stage } => {
                let switch = self
                    .services
                    .open_operations
                    .get(job)
                    .and_then(|open| open.row.switch.as_ref());
                if switch.is_some_and(|switch| switch.stage == *stage) {
                    self.services.apply_switch(*job);
                }
            }

            EngineEvent::TaskChanged(task) | EngineEvent::TaskEnded(task) => {
                let Some(Step::Service(step)) = self.engine.step_of(task) else {
                    return;
                };
                if let Some(host) = self
                    .engine
                    .host_row(&task.host)
                    .filter(|_| task.state == job::State::Successful)
                {
                    self.services.on_caught_up(&host.cluster, &host.name, step);
                }

                let Some(id) = self.services.operation_of_job(task.job) else {
                    return;
                };
                if task.job == id {
                    self.services.on_task(task, step);
                } else if step.verb == Verb::Undo && !task.state.is_open() {
                    self.services.on_undo_ended(id, task, &step.role);
                }
            }

            EngineEvent::HostConnected(host) => self.services.on_host_connected(host),
            EngineEvent::HostDisconnected(host) | EngineEvent::HostRemoved(host) => self.services.wake_rollbacks(host),
            _ => {}
        }
    }

    /// Advances one operation that an input has affected or whose timer is due. Returns false if there is none.
    pub(super) fn advance_services(&mut self, now: Now) -> bool {
        let is_due = |open: &OpenOperation| open.wake_at.is_some_and(|at| at <= now.steady);
        let due = self
            .services
            .open_operations
            .iter()
            .find(|(_, open)| is_due(open))
            .map(|(&id, _)| id);
        let Some(id) = self.services.to_advance.pop_first().or(due) else {
            return false;
        };
        let Some(open) = self.services.open_operations.get_mut(&id) else {
            return true;
        };

        open.wake_at = None;
        match (open.row.reason.clone(), open.job) {
            (Some(reason), Some(job)) if job == id => self.engine.halt_job(now, id, &reason),
            (_, Some(_)) => {}
            (None, None) => self.end_operation(now, id, State::Successful),
            (Some(reason), None) => self.advance_service_rollback(now, id, reason),
        }
        true
    }

    /// Ends an operation. Its settings version becomes current in the same transaction.
    fn end_operation(&mut self, now: Now, id: JobId, state: State) {
        self.services.change_operation(id, |row| {
            row.state = state;
            row.ended_at = Some(now.wall);
            row.deferred = false;
            if state == State::Successful {
                row.debts.clear();
                row.notes.extend(row.new_password_note());
            }
        });
        let Some(OpenOperation { row, .. }) = self.services.open_operations.remove(&id) else {
            return;
        };

        let reason = row.reason.as_ref().map_or_default(|reason| format!(": {reason}"));
        let detail = format!("{} {} {}{reason}", row.kind.name(), row.service, state.name());
        self.record_event(now, "server", "service.ended", Some(id), None, detail);

        let key = service_key(&row);
        let is_done = state == State::Successful;
        if row.kind == Kind::Remove && is_done {
            self.services.rows.remove(&key);
            return self.services.changes.push_back(ServiceChange::Remove(key));
        }

        self.services.change_service(&key, |service| {
            // This drops the new members that were never initialised. It returns true if the operation is a `grow` and
            // one of its new members remains.
            let has_grown = members::drop_unused_members(service, &row);
            // A deployment is the files and software that the members should run. The revision is the last operation
            // that changed what dependent services see of this one.
            if (is_done || has_grown) && service.deployment != row.target {
                service.deployment = row.target;
                service.revision = id;
            }
            // A service is established once it has been added completely.
            service.established |= is_done && matches!(row.kind, Kind::Add | Kind::Start) && row.skipped.is_empty();
        });

        self.start_catch_up_jobs(now, &key);
    }

    /// Returns the row of a host, unless the host is no longer in this cluster.
    fn host_in_cluster(&self, cluster: &str, name: &str) -> Option<&Host> {
        self.engine.host_row(name).filter(|host| host.cluster == cluster)
    }

    fn member_report(&self, service: &Service, member: &Member) -> Report {
        let is_connected = self.engine.absent_since(&member.host).is_none();
        Report::of(
            self.host_in_cluster(&service.cluster, &member.host),
            is_connected,
            &service.name,
            member.folder(),
        )
    }

    /// Applies the latest facts of a host: records an event for each member whose state has changed, and lets the host
    /// catch up on a promotion or removal that it has missed.
    pub(super) fn on_service_facts(&mut self, now: Now, host: &str) {
        let Some(row) = self.engine.host_row(host).filter(|_| !self.services.rows.is_empty()) else {
            return;
        };
        let cluster = row.cluster.clone();

        // A report's `role` is the name of the member's folder on its host, which a promotion does not change.
        for Report { service, role, state, detail, .. } in Facts::of(row).services {
            let key = (cluster.clone(), service.clone());
            let is_reported = |member: &Member| member.host == host && member.folder() == role;
            let Some(known) = self
                .services
                .rows
                .get(&key)
                .filter(|_| state != services::State::Unknown)
            else {
                continue;
            };
            let Some(member) = known.members.iter().find(|member| is_reported(member)) else {
                continue;
            };

            let description = MemberSubject { service: &service, role: &member.role }.encode(&detail);
            // A role has an admission if the existing members must take in each new one. Without that, a member has
            // joined as soon as it is healthy.
            let has_admission = known
                .version()
                .recipe
                .stack
                .manifest
                .role(&member.role)
                .is_ok_and(Role::has_admission);
            if state == services::State::Healthy
                && !has_admission
                && !self.services.open_operations.contains_key(&known.operation)
            {
                self.services
                    .change_member(&key, is_reported, |member| member.joining = false);
            }

            let previous_state = self
                .services
                .recorded_states
                .insert((host.to_owned(), service, role), state);
            if previous_state.unwrap_or(services::State::Stopped) != state {
                self.record_event(
                    now,
                    host,
                    &format!("service.{}", state.name()),
                    None,
                    Some(host),
                    description,
                );
            }
        }

        // A member that is `behind` has missed a promotion. A `departed` one has been removed, but may still run.
        let needs_catch_up = |service: &Service| {
            let behind = service.members.iter().filter(|member| member.behind);
            behind.chain(&service.departed).any(|member| member.host == host)
        };
        let lagging: Vec<ServiceKey> = self
            .services
            .rows
            .iter()
            .filter(|(_, service)| needs_catch_up(service))
            .map(|(key, _)| key.clone())
            .collect();
        for key in &lagging {
            self.start_catch_up_jobs(now, key);
        }
    }
}
