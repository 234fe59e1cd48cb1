//! Checks and creates new jobs: submissions, dry runs, and retries of ended jobs.

use std::collections::{BTreeMap, BTreeSet};

use super::tasks::format_time;
use super::{
    Answer, Engine, EngineChange, EngineEvent, HostEntry, JobEntry, OPEN_TASKS_MAX, Plan, Problem, Refusal, SavedJob,
    StageEntry, Submission, refuse,
};
use crate::model::configuration::Deliveries;
use crate::model::event;
use crate::model::job::{self, JobId, NewJob, State, Task};
use crate::model::options::HostOptions;
use crate::model::step::Step;
use crate::model::text;
use crate::model::time::Now;

/// The maximum length of a job's name and of a request's idempotency key, in bytes.
const TEXT_BYTES_MAX: usize = 256;

/// The maximum length of a job's description, in bytes.
const DESCRIPTION_BYTES_MAX: usize = 2000;

/// The maximum number of hosts that a refusal names.
const LISTED_HOSTS_MAX: usize = 100;

/// A stage and the names of its hosts.
pub(crate) type StageHosts = (job::Stage, Vec<String>);

impl Engine {
    pub(super) fn submit(&mut self, now: Now, submission: Submission) -> Result<Answer, Refusal> {
        let Submission {
            author,
            job: new,
            key,
            former: stored_duplicate,
            follows,
        } = submission;
        if let Some(id) = self.find_duplicate(&author, key.as_ref(), stored_duplicate)? {
            return Ok(Answer::Job(id));
        }

        let name = new.name.clone();
        let keep_going = new.keep_going;
        let (exclusive, stages) = self.resolve_job(new)?;
        let row = job::Job {
            follows,
            ..new_job(now, author, name, key, exclusive)
        };
        Ok(self.create_job(now, row, keep_going, stages))
    }

    /// Returns the job that this author has already submitted under this idempotency key, if any. Refuses the request
    /// if its body differs from the earlier one.
    ///
    /// `key` is the idempotency key with the hash of the body. `stored_duplicate` is the job that the database has for
    /// that key, with the hash of its request's body.
    pub(crate) fn find_duplicate(
        &self,
        author: &str,
        key: Option<&(String, String)>,
        stored_duplicate: Option<(JobId, String)>,
    ) -> Result<Option<JobId>, Refusal> {
        let Some((key, hash)) = key else { return Ok(None) };
        text::check("the key of the request", key, TEXT_BYTES_MAX)
            .map_err(|detail| refuse(Problem::Invalid, detail))?;

        let has_same_key = |job: &&JobEntry| job.row.author == author && job.row.request_key.as_ref() == Some(key);
        let known = self
            .jobs
            .values()
            .find(has_same_key)
            .map(|job| (job.row.id, job.row.request_hash.clone().unwrap_or_default()));

        match known.or(stored_duplicate) {
            Some((id, known_hash)) if known_hash != *hash => Err(refuse(
                Problem::Conflict,
                format!("the key {key:?} belongs to job {id}, which is another one: use a new key"),
            )),
            known => Ok(known.map(|(id, _)| id)),
        }
    }

    /// Starts a job that the fleet has built, and returns its number. The caller has checked the hosts.
    pub(crate) fn submit_stages(
        &mut self,
        now: Now,
        author: &str,
        name: String,
        key: Option<(String, String)>,
        exclusive: bool,
        stages: Vec<StageHosts>,
    ) -> JobId {
        let row = new_job(now, author.to_owned(), name, key, exclusive);
        let keep_going = false;
        self.start_built_job(now, row, keep_going, stages, Deliveries::new())
    }

    /// Starts the exclusive job of an update. Only that of a configuration has `deliveries`.
    pub(crate) fn submit_update(
        &mut self,
        now: Now,
        (author, key): (&str, Option<(String, String)>),
        name: String,
        stages: Vec<StageHosts>,
        deliveries: Deliveries,
    ) -> JobId {
        let (exclusive, keep_going) = (true, false);
        let row = new_job(now, author.to_owned(), name, key, exclusive);
        self.start_built_job(now, row, keep_going, stages, deliveries)
    }

    /// Starts a job of one stage that changes nothing. It waits for no other job, and a failure stops only its host.
    pub(crate) fn submit_survey(
        &mut self,
        now: Now,
        author: &str,
        name: String,
        stage: StageHosts,
        deliveries: Deliveries,
    ) -> JobId {
        let (key, exclusive, keep_going) = (None, false, true);
        let row = new_job(now, author.to_owned(), name, key, exclusive);
        self.start_built_job(now, row, keep_going, vec![stage], deliveries)
    }

    fn start_built_job(
        &mut self,
        now: Now,
        row: job::Job,
        keep_going: bool,
        stages: Vec<StageHosts>,
        deliveries: Deliveries,
    ) -> JobId {
        self.create_job(now, row, keep_going, stages);
        let id = self.last_job;
        if let Some(job) = self.jobs.get_mut(&id) {
            job.deliveries = deliveries;
        }

        self.advance_jobs(now);
        id
    }

    /// Describes the exclusive jobs for which a new exclusive job on these hosts would wait.
    pub(crate) fn blocking_jobs<'a>(&self, hosts: impl DoubleEndedIterator<Item = &'a String>) -> Vec<String> {
        // Each job is named with its first host: the hosts are visited in reverse, so an earlier one overwrites a later
        // one.
        let mut jobs = BTreeMap::new();
        for host in hosts.rev() {
            jobs.extend(
                self.exclusive_queues
                    .get(host)
                    .and_then(BTreeSet::last)
                    .map(|job| (job, host)),
            );
        }
        jobs.into_iter()
            .map(|(job, host)| format!("job {job} on {host}"))
            .collect()
    }

    /// Returns the hosts on which a job would run and what it would wait for, without starting it.
    pub(super) fn plan(&self, now: Now, new: NewJob) -> Result<Answer, Refusal> {
        let (exclusive, stages) = self.resolve_job(new)?;
        let hosts: Vec<Vec<String>> = stages.into_iter().map(|(_, hosts)| hosts).collect();

        let jobs = self
            .blocking_jobs(hosts.iter().flatten().filter(|_| exclusive))
            .into_iter();
        // A host without a session is not connected. Only the hosts of the first stage are considered.
        let absent = hosts[0]
            .iter()
            .filter_map(|host| self.hosts.get(host).filter(|host| host.session.is_none()));
        let absent = absent.map(|HostEntry { row, .. }| {
            format!(
                "{}, which is not connected, last seen {}",
                row.name,
                format_time(now, row.seen_at)
            )
        });

        let waits_for = jobs.chain(absent).collect();
        Ok(Answer::Plan(Plan { hosts, waits_for }))
    }

    /// Checks a new job. Returns whether it is exclusive, and its stages with their hosts.
    fn resolve_job(&self, new: NewJob) -> Result<(bool, Vec<StageHosts>), Refusal> {
        text::check("`name`", &new.name, TEXT_BYTES_MAX).map_err(|detail| refuse(Problem::Invalid, detail))?;
        if new.description.len() > DESCRIPTION_BYTES_MAX {
            let detail = format!("`description` has more than {DESCRIPTION_BYTES_MAX} bytes: shorten it");
            return Err(refuse(Problem::Invalid, detail));
        }
        if new.stage.is_empty() {
            return Err(refuse(
                Problem::Invalid,
                "the job has no stage: add one with `on` and an action",
            ));
        }

        let exclusive = new
            .exclusive
            .unwrap_or_else(|| new.stage.iter().any(|stage| stage.action.is_exclusive()));
        let mut stages = Vec::new();
        let mut task_count = 0;
        for (i, stage) in new.stage.into_iter().enumerate() {
            let invalid = |detail| refuse(Problem::Invalid, format!("stage {}: {detail:#}", i + 1));
            stage.check().map_err(invalid)?;

            let hosts = stage
                .on
                .choose(self.hosts.values().map(|host| &host.row))
                .map_err(invalid)?;
            task_count += hosts.len();
            self.check_task_limit(task_count)?;
            self.check_agents_for_action(&hosts, &stage.action, &stage.options)?;
            self.check_stage_secrets(i, &hosts, &stage.options)?;
            stages.push((stage.into_stage(hosts.len()), hosts));
        }

        Ok((exclusive, stages))
    }

    /// Refuses the stage with this index if one of its hosts cannot get the secrets to which it refers.
    fn check_stage_secrets(&self, index: usize, hosts: &[String], options: &HostOptions) -> Result<(), Refusal> {
        self.check_secrets(hosts, options)
            .map_err(|detail| refuse(Problem::Conflict, format!("stage {}: {detail:#}", index + 1)))
    }

    /// Starts a new job for the tasks that did not succeed in an ended job, from its first unsuccessful stage on.
    pub(super) fn retry(&mut self, now: Now, who: String, old: SavedJob) -> Result<Answer, Refusal> {
        let SavedJob { job: old, keep_going, stages: old_stages, tasks } = old;

        if let Some(step) = old_stages
            .iter()
            .filter_map(|stage| stage.action.step())
            .find(|step| step.is_update() || step.takes_delivery())
        {
            let owner = match step {
                Step::Service(_) => "a service: repeat the `hearsay service` command",
                step if step.takes_delivery() => "a configuration: repeat `hearsay plan` or `hearsay apply`",
                _ => "an update or a patch: start a new one with `hearsay update` or `hearsay patch`",
            };
            return Err(refuse(Problem::Conflict, format!("job {} belongs to {owner}", old.id)));
        }
        if self.jobs.get(&old.id).map_or(old.state, |job| job.row.state).is_open() {
            return Err(refuse(
                Problem::Conflict,
                format!("job {} is still open: wait for its end, or cancel it", old.id),
            ));
        }

        let mut stages: Vec<StageHosts> = Vec::new();
        for (i, stage) in old_stages
            .into_iter()
            .enumerate()
            .skip_while(|(_, stage)| stage.state == State::Successful)
        {
            let unsuccessful = tasks
                .iter()
                .filter(|task| task.stage == stage.number && task.state != State::Successful);
            let hosts: BTreeSet<String> = unsuccessful.map(|task| task.host.clone()).collect();
            if let Some(host) = hosts.iter().find(|&host| !self.hosts.contains_key(host)) {
                return Err(refuse(
                    Problem::Conflict,
                    format!("{host} was removed: submit a new job without it"),
                ));
            }
            if !hosts.is_empty() {
                let hosts: Vec<String> = hosts.into_iter().collect();
                self.check_agents_for_action(&hosts, &stage.action, &stage.options)?;
                self.check_stage_secrets(i, &hosts, &stage.options)?;
                stages.push((stage, hosts));
            }
        }

        if stages.is_empty() {
            let has_failures = tasks.iter().any(|task| task.state != State::Successful);
            let hint = ". `tolerate` accepted its failures: with `keep_going` they can be retried";
            let hint = if has_failures { hint } else { "" };
            return Err(refuse(
                Problem::Conflict,
                format!("job {} has nothing to retry: all its stages succeeded{hint}", old.id),
            ));
        }

        let row = job::Job {
            state: State::Pending,
            reason: None,
            author: who,
            request_key: None,
            request_hash: None,
            follows: Vec::new(),
            retry_of: Some(old.id),
            created_at: now.wall,
            started_at: None,
            cancelled_at: None,
            ended_at: None,
            ..old
        };
        self.check_task_limit(stages.iter().map(|(_, hosts)| hosts.len()).sum())?;
        Ok(self.create_job(now, row, keep_going, stages))
    }

    /// Returns the retry of a job, as long as that is open or unsaved.
    pub(crate) fn loaded_retry_of(&self, job: JobId) -> Option<JobId> {
        let retry = self.jobs.values().rfind(|entry| entry.row.retry_of == Some(job))?;
        Some(retry.row.id)
    }

    /// Refuses a job if `count` further tasks would exceed the limit on open tasks.
    pub(crate) fn check_task_limit(&self, count: usize) -> Result<(), Refusal> {
        if self.open_tasks + count <= OPEN_TASKS_MAX {
            return Ok(());
        }

        let open = self.open_tasks;
        let detail = format!(
            "the job has {count} tasks or more, and {open} are open of at most {OPEN_TASKS_MAX}: wait, or cancel jobs"
        );
        Err(refuse(Problem::Full, detail))
    }

    /// Creates and saves a job, with a task for each host of each stage. It assigns the numbers of the job and its
    /// stages.
    fn create_job(&mut self, now: Now, mut row: job::Job, keep_going: bool, stages: Vec<StageHosts>) -> Answer {
        self.open_tasks += stages.iter().map(|(_, hosts)| hosts.len()).sum::<usize>();
        self.last_job += 1;
        let id = self.last_job;
        row.id = id;

        let mut saved = SavedJob {
            job: row.clone(),
            keep_going,
            stages: Vec::new(),
            tasks: Vec::new(),
        };
        let mut job = JobEntry::new(row, keep_going, Vec::new());
        for (number, (stage, hosts)) in (1..).zip(stages) {
            let stage = job::Stage { job: id, number, state: State::Pending, ..stage };
            let tasks: Vec<Task> = hosts.into_iter().map(|host| new_task(id, number, host)).collect();
            saved.stages.push(stage.clone());
            saved.tasks.extend_from_slice(&tasks);
            job.stages.push(StageEntry::new(stage, tasks));
        }

        let has_reboots = job.has_reboots();
        self.save(EngineChange::NewJob(Box::new(saved)));
        self.emit(EngineEvent::JobSubmitted { job: id, has_reboots });
        self.record_event(
            now,
            &job.row.author,
            event::JOB_SUBMITTED,
            Some(id),
            None,
            job.row.name.clone(),
        );
        self.add_job(job);
        Answer::Job(id)
    }

    /// Adds an open job to memory, and to the queues of its hosts if it is exclusive.
    pub(super) fn add_job(&mut self, job: JobEntry) {
        if job.row.exclusive {
            for host in job.hosts() {
                self.exclusive_queues
                    .entry(host.to_owned())
                    .or_default()
                    .insert(job.row.id);
            }
        }
        if !job.row.follows.is_empty() {
            self.following_jobs.insert(job.row.id);
        }
        self.jobs_to_advance.insert(job.row.id);
        self.jobs.insert(job.row.id, job);
    }
}

/// Lists host names for a message, shortened to the first `LISTED_HOSTS_MAX`. Returns `None` if there are no hosts.
pub(crate) fn list_hosts<T: AsRef<str>>(mut hosts: impl Iterator<Item = T>) -> Option<String> {
    let named: Vec<T> = hosts.by_ref().take(LISTED_HOSTS_MAX).collect();
    let named = named.iter().map(T::as_ref).collect::<Vec<_>>().join(", ");
    match hosts.count() {
        0 => Some(named).filter(|named| !named.is_empty()),
        more => Some(format!("{named} and {more} more")),
    }
}

/// Returns the row of a pending job, whose number `Engine::create_job` assigns later.
fn new_job(now: Now, author: String, name: String, key: Option<(String, String)>, exclusive: bool) -> job::Job {
    let (request_key, request_hash) = key.unzip();
    job::Job {
        id: 0,
        name,
        state: State::Pending,
        reason: None,
        author,
        request_key,
        request_hash,
        exclusive,
        follows: Vec::new(),
        retry_of: None,
        created_at: now.wall,
        started_at: None,
        cancelled_at: None,
        ended_at: None,
    }
}

fn new_task(job: JobId, stage: u32, host: String) -> Task {
    Task {
        job,
        stage,
        host,
        state: State::Pending,
        reason: None,
        order_number: None,
        exit_code: None,
        log_bytes: 0,
        start_by: None,
        started_at: None,
        deadline: None,
        ended_at: None,
        reported_at: None,
    }
}
