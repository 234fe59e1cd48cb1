//! Handles the requests that start, cancel, retry and remove batches.

use anyhow::anyhow;

use super::{BatchChange, Fleet, Request, SavedBatch, Start};
use crate::engine::{Answer, Problem, Refusal, refuse};
use crate::model::batch::{self, Batch, BatchId, NewBatch, Progress};
use crate::model::job::{JobId, State};
use crate::model::text;
use crate::model::time::Now;

/// The maximum number of batches that may be open at once.
const OPEN_BATCHES_MAX: usize = 100;

/// The maximum length in bytes of a request's idempotency key, and of the command as the history shows it.
const TEXT_BYTES_MAX: usize = 256;

impl Fleet {
    pub(in crate::fleet) fn on_batch_request(&mut self, now: Now, id: u64, request: Request) {
        let batch = match request {
            Request::Start(start) => self.start_batch(now, *start),
            Request::Cancel { who, batch } => self.cancel_batch(now, &who, batch, &format!("cancelled by {who}")),
            Request::Retry { who, batch } => self.retry_batch(now, &who, *batch),
            Request::Remove { who, batch } => self.check_batch_ended(batch).map(|()| {
                self.save_batch(BatchChange::Remove(batch));
                self.record_batch_event(now, &who, "batch.removed", batch, None, "");
                batch
            }),
        };
        // `Answer::Job` carries the batch's number here.
        self.engine.queue_answer(id, batch.map(Answer::Job));
    }

    fn start_batch(&mut self, now: Now, start: Start) -> Result<BatchId, Refusal> {
        // `list` has the name and the length of the stored list of items. `key` has the idempotency key and the hash of
        // the request, and `former` the batch that already has this key, with its request's hash.
        let Start {
            author,
            batch: new,
            list,
            key,
            former: stored_duplicate,
        } = start;
        let invalid = |detail| refuse(Problem::Invalid, detail);

        if let Some((key, hash)) = &key {
            text::check("the key of the request", key, TEXT_BYTES_MAX).map_err(invalid)?;
            if let Some((id, known_hash)) = stored_duplicate {
                let detail = format!("the key {key:?} belongs to batch {id}, which is another one: use a new key");
                return if known_hash == *hash {
                    Ok(id)
                } else {
                    Err(refuse(Problem::Conflict, detail))
                };
            }
        }

        let (list, length) = list.unzip();
        let count = length.or(new.count).unwrap_or(0);
        batch::check_count("the batch", count as usize).map_err(invalid)?;
        new.check_command(list.is_some()).map_err(invalid)?;

        let chosen = new
            .on
            .choose(self.engine.host_rows())
            .map_err(|detail| invalid(anyhow!("`on`: {detail:#}")))?;
        let rows = chosen.iter().filter_map(|host| self.engine.host_row(host));
        let hosts = rows.map(|row| (row.name.clone(), row.cluster.clone())).collect();
        self.engine
            .check_agents_for_action(&chosen, &new.action(), &new.options)?;
        self.engine
            .check_secrets(&chosen, &new.options)
            .map_err(|detail| refuse(Problem::Conflict, detail))?;
        self.check_batch_limit()?;

        self.batches.last_id += 1;
        let id = self.batches.last_id;
        let timeout = new.timeout();
        let retries = new.retries;
        let detail = format!("{count} × {}", text::clean(&new.command.join(" "), TEXT_BYTES_MAX));
        self.record_batch_event(now, &author, "batch.started", id, None, &detail);

        let NewBatch {
            command,
            options,
            env_file,
            placeholder,
            expand,
            max_failures,
            ..
        } = new;
        let row = Batch {
            id,
            author,
            command,
            hosts,
            count,
            list,
            retries,
            timeout,
            created_at: now.wall,
            options,
            env_file,
            placeholder,
            expand,
            max_failures,
        };

        let successful = 0;
        let first_unstarted = 0;
        let progress = initial_progress(count, successful, first_unstarted);
        let saved = SavedBatch::new(row.clone(), progress.clone());
        self.save_batch(BatchChange::Add(Box::new(saved), key));
        self.batches.add(row, progress);
        Ok(id)
    }

    fn check_batch_limit(&self) -> Result<(), Refusal> {
        let detail =
            || format!("{OPEN_BATCHES_MAX} batches are open already: wait, or cancel one of `hearsay batch ls`");
        if self.batches.open.len() < OPEN_BATCHES_MAX {
            Ok(())
        } else {
            Err(refuse(Problem::Full, detail()))
        }
    }

    fn check_batch_ended(&self, id: BatchId) -> Result<(), Refusal> {
        let detail = || format!("batch {id} is still open: wait for its end, or cancel it");
        if self.batches.open.contains_key(&id) {
            Err(refuse(Problem::Conflict, detail()))
        } else {
            Ok(())
        }
    }

    fn cancel_batch(&mut self, now: Now, who: &str, id: BatchId, reason: &str) -> Result<BatchId, Refusal> {
        let run = self
            .batches
            .modify(id)
            .ok_or_else(|| refuse(Problem::Conflict, format!("batch {id} has ended")))?;
        if run.progress.cancelled_at.is_some() {
            return Ok(id);
        }

        run.progress.cancelled_at = Some(now.wall);
        self.cancel_pending_items(id, reason);
        self.record_batch_event(now, who, "batch.cancelled", id, None, "");

        let running = self.batches.running.iter().filter(|(_, (batch, _))| *batch == id);
        let jobs: Vec<JobId> = running.map(|(&job, _)| job).collect();
        self.engine.cancel_items(now, who, &jobs);
        Ok(id)
    }

    /// Cancels all open batches after the database has turned out to be an old backup. `host` has had orders (messages
    /// to run a task) that the database does not know, so items that seem to be waiting may already have run.
    pub(in crate::fleet) fn cancel_batches_for_old_database(&mut self, now: Now, host: &str) {
        let reason = format!("the server's database is older than the last order of {host}: more items may have run");
        for id in self.batches.open.keys().copied().collect::<Vec<_>>() {
            let _ = self.cancel_batch(now, "server", id, &reason);
        }
    }

    /// Reopens an ended batch for the items that did not succeed.
    fn retry_batch(&mut self, now: Now, who: &str, saved: SavedBatch) -> Result<BatchId, Refusal> {
        let SavedBatch { batch: row, progress: old, .. } = saved;
        let id = row.id;
        let remaining = row.count - old.successful;

        self.check_batch_ended(id)?;
        if remaining == 0 {
            return Err(refuse(
                Problem::Conflict,
                format!("batch {id} has nothing to retry: all its items succeeded"),
            ));
        }

        let is_still_enrolled = |(host, cluster)| self.engine.host_row(host).is_some_and(|row| row.cluster == cluster);
        if !row
            .hosts
            .iter()
            .map(|(host, cluster)| (host.as_str(), cluster.as_str()))
            .any(is_still_enrolled)
        {
            return Err(refuse(
                Problem::Conflict,
                format!("all hosts of batch {id} were removed: start a new one"),
            ));
        }
        let own_hosts = row
            .hosts
            .iter()
            .filter(|(host, cluster)| is_still_enrolled((host.as_str(), cluster.as_str())))
            .map(|(host, _)| host);
        // The work itself was checked when the batch started.
        let local_work = None;
        self.engine.check_agents(own_hosts.clone(), local_work)?;
        self.engine
            .check_secrets(own_hosts, &row.options)
            .map_err(|detail| refuse(Problem::Conflict, detail))?;
        self.check_batch_limit()?;

        let detail = format!("{remaining} of {} items", row.count);
        self.record_batch_event(now, who, "batch.retried", id, None, &detail);
        self.batches
            .add(row, initial_progress(remaining, old.successful, old.fresh));
        self.batches.unsaved.insert(id);
        Ok(id)
    }
}

/// Returns the progress of a batch that starts, or starts again, at its first item. Items from the number `fresh` on
/// have never started.
fn initial_progress(pending: u32, successful: u32, fresh: u32) -> Progress {
    Progress {
        state: State::Pending,
        reason: None,
        pending,
        running: 0,
        successful,
        failed: 0,
        canceled: 0,
        next: 0,
        fresh,
        cancelled_at: None,
        ended_at: None,
    }
}
