//! Checks the properties of batches in the control plane's simulation. The simulated server calls most of these checks
//! when it saves a transaction.
//!
//! - `attempts`: an item starts at most `retries` + 1 times until its batch is retried, and never after its success.
//! - `slots`: an item starts only in a free slot, and not during an exclusive job.
//! - `items`: each job has the right item, a batch's counts are those of its items, and it ends while it has a host.
//! - `output`: when an item succeeds, the server has all its output, unless that has not arrived by the deadline.
//!
//! The starts of an item are counted from the jobs that were really created, not from the server's own rows about the
//! batch.

use std::time::Duration;

use hearsay_control::model::action::Action;
use hearsay_control::model::job::{JobId, State, Task};

use super::{item_of, list_item};
use crate::store::Store;

/// The shortest time after which the server may give up a task.
const TASK_DEADLINE_MIN: Duration = Duration::from_secs(60);

/// The result of a check. An error has the name of the violated property and a description.
type NamedVerdict = Result<(), (&'static str, String)>;

/// Checks a new job of an item, after the transaction that added it. The item must have an attempt left, the job must
/// have the right command and host, and the host must have a free slot and no earlier exclusive job. Other jobs are
/// ignored.
pub(in super::super) fn check_start(store: &mut Store, id: JobId, now: Duration) -> NamedVerdict {
    let Some((batch, number)) = item_of(&store.jobs[&id]) else {
        return Ok(());
    };

    let job = store.job(id);
    let tables = &mut store.batches;
    tables.added_at.insert(id, now);
    let batch_row = &tables.batches[&batch].batch;
    let name = &job.job.name;
    let host = &job.tasks[0].host;

    let starts = *tables
        .starts
        .entry((batch, number))
        .and_modify(|starts| *starts += 1)
        .or_insert(1);
    if starts > batch_row.retries + 1 || tables.succeeded.contains(&(batch, number)) {
        return Err((
            "attempts",
            format!("{name} starts after its success, or {starts} times with {batch_row:?}"),
        ));
    }

    // All simulated lists have the same items. Without a list, each item is its own number.
    let item = if batch_row.list.is_some() {
        list_item(number)
    } else {
        number.to_string()
    };
    let variable = format!("HEARSAY_ITEM={item}");
    let is_right = matches!(&job.stages[0].action, Action::Exec(exec) if exec.command == ["env", &variable, "true"]);
    if !is_right || !batch_row.hosts.contains_key(host) {
        return Err(("items", format!("{name} has a wrong command or host: {job:?}")));
    }

    let (Some(host_row), State::Running) = (store.hosts.get(host), job.tasks[0].state) else {
        return Ok(());
    };
    let slots = host_row
        .labels
        .get("slots")
        .and_then(|slots| slots.parse().ok())
        .unwrap_or(1);
    let open_jobs: Vec<_> = store
        .tasks
        .values()
        .filter(|task| task.host == *host && store.jobs[&task.job].state.is_open())
        .map(|task| &store.jobs[&task.job])
        .collect();
    let running = open_jobs.iter().filter(|job| item_of(job).is_some()).count();
    if running > slots {
        return Err((
            "slots",
            format!("{name} is one of {running} items on {host}, which has {slots} slots"),
        ));
    }

    match open_jobs.iter().find(|other| other.exclusive && other.id < id) {
        Some(other) => Err((
            "slots",
            format!("{name} starts on {host} during the exclusive job {}", other.id),
        )),
        None => Ok(()),
    }
}

/// Checks a task that is saved as successful. If it ran an item, the server must have all of its output by then, unless
/// the task's deadline may have passed.
pub(in super::super) fn check_success(store: &mut Store, task: &Task, now: Duration) -> NamedVerdict {
    let Some(item) = item_of(&store.jobs[&task.job]) else {
        return Ok(());
    };
    store.batches.succeeded.insert(item);

    let saved_bytes = task
        .order_number
        .and_then(|order| store.log_mut(&task.host, order))
        .map_or(0, |log| log.bytes.len());
    let is_recent = store
        .batches
        .added_at
        .get(&task.job)
        .is_some_and(|&added| now < added + TASK_DEADLINE_MIN);
    if (saved_bytes as u64) < task.log_bytes && task.ended_at < task.deadline && is_recent {
        return Err((
            "output",
            format!("the server has {saved_bytes} bytes of an item that succeeded: {task:?}"),
        ));
    }
    Ok(())
}

/// Checks, after a transaction, that the counts and the state of each batch agree with its items and their tasks.
pub(in super::super) fn check_counts(store: &Store) -> NamedVerdict {
    let tables = &store.batches;
    for (&id, saved) in &tables.batches {
        let progress = &saved.progress;
        let count = saved.batch.count;
        // An item that has not had its turn has no row, so its state follows from the batch's progress.
        let state = |number| progress.state_of(number, tables.items.get(&(id, number)).map(|item| item.state));
        let counted = [
            State::Pending,
            State::Running,
            State::Successful,
            State::Failed,
            State::Canceled,
        ]
        .map(|wanted| (0..count).filter(|&number| state(number) == wanted).count() as u32);
        let reported = [
            progress.pending,
            progress.running,
            progress.successful,
            progress.failed,
            progress.canceled,
        ];
        let succeeded = tables.succeeded.range((id, 0)..(id + 1, 0)).count() as u32;

        let is_right = counted == reported
            && succeeded == progress.successful
            && progress.state.is_open() == (progress.pending + progress.running > 0)
            && (progress.state == State::Successful) == (succeeded == count);
        if !is_right {
            return Err((
                "items",
                format!("{succeeded} items succeeded, and the rows say {counted:?}: {saved:?}"),
            ));
        }
    }

    Ok(())
}

/// Checks that all batches have ended, except for batches whose only host is the absent host `away`.
pub(in super::super) fn check_all_ended(store: &Store, away: Option<&str>) -> Result<(), String> {
    let mut open = store
        .batches
        .batches
        .values()
        .filter(|saved| saved.progress.state.is_open());
    match open.find(|saved| saved.batch.hosts.keys().any(|host| Some(host.as_str()) != away)) {
        Some(saved) => Err(format!("a batch does not end although it has a host: {saved:?}")),
        None => Ok(()),
    }
}
