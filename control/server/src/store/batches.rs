//! Stores batches and their items.
//!
//! The *list* of a batch holds its input items, in chunks. An item gets a row in `batch_item` once it is run.

use std::collections::BTreeSet;
use std::time::Duration;

use hearsay_control::fleet::batches::{BatchChange, SavedBatch, Wanted};
use hearsay_control::model::batch::{BatchId, Item};
use hearsay_control::model::job::{JobId, State, Task};
use hearsay_control::model::time::Time;

use super::Store;
use super::accounts::sees_all;
use super::database::{Database, Result, SqlRow, params};
use super::rows::{self, TASK_COLUMNS, read_json, read_optional_u64, read_u64, sql_int, to_json, upsert};

/// The maximum number of items in one row of a list, and in one read for the scheduler.
pub(crate) const CHUNK_ITEMS_MAX: usize = 256;

/// The maximum number of jobs, and of items, of a removed batch that one clean-up deletes.
const CLEANUP_ROWS_MAX: u64 = 1000;

/// The time for which a list without a batch is kept, because the request that starts the batch may still be in
/// progress.
const UNUSED_LIST_RETENTION: Duration = Duration::from_secs(3600);

/// The condition of the partial index `batch_item_unfinished`. The database uses that index only if a statement
/// contains this exact condition.
const IS_UNFINISHED: &str = "state <> 'SUCCESSFUL'";

/// Consecutive items of a list.
#[derive(Debug)]
pub(crate) struct ListChunk {
    /// The hash that names the list.
    pub(crate) list: String,
    /// The number of the first item.
    pub(crate) start: u32,
    pub(crate) items: Vec<String>,
}

/// The query parameters that select items of a batch.
#[derive(Debug, serde::Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(crate) struct ItemFilter {
    #[serde(default, deserialize_with = "super::jobs::state_in_any_case")]
    #[cfg_attr(test, schemars(with = "State"))]
    pub(crate) state: Option<State>,
    /// Lowest number.
    #[serde(default)]
    pub(crate) from: u32,
    /// Longest list: 1000 at most. Default: 100.
    pub(crate) limit: Option<u64>,
}

pub(super) fn write(database: &Database, change: &BatchChange) -> Result<()> {
    match change {
        // `key` has the request's idempotency key, and the hash of its body.
        BatchChange::Add(saved, key) => {
            let SavedBatch { batch, progress, .. } = &**saved;
            let (key, hash) = key.clone().unzip();
            let hash = hash.map(|hash| database.encrypt_hash(&hash)).transpose()?;
            let content = database.encrypt_if_secret(batch)?;
            let values = params![
                sql_int(batch.id),
                batch.author,
                key,
                hash,
                batch.list,
                content,
                to_json(progress)
            ];
            // The columns are id, author, request_key, request_hash, list, content, progress, ended_at and is_removed.
            database.execute("INSERT INTO batch VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, NULL, 0)", values)?;

            let sql = "INSERT INTO batch_cluster VALUES (?1, ?2)";
            let clusters: BTreeSet<&String> = batch.hosts.values().collect();
            clusters
                .into_iter()
                .try_for_each(|cluster| database.execute(sql, params![sql_int(batch.id), cluster]))
        }
        BatchChange::Progress(id, progress) => {
            let values = params![
                sql_int(*id),
                to_json(progress),
                progress.ended_at.map(|time| sql_int(time.0))
            ];
            database.execute("UPDATE batch SET progress = ?2, ended_at = ?3 WHERE id = ?1", values)
        }
        BatchChange::Item(id, item) => {
            if item.state == State::Running {
                database.execute(
                    "UPDATE job SET batch_id = ?1 WHERE id = ?2",
                    params![sql_int(*id), sql_int(item.job)],
                )?;
            }
            let values = params![
                sql_int(*id),
                item.number,
                item.state.name(),
                sql_int(item.job),
                to_json(item)
            ];
            upsert(
                database,
                "batch_item",
                2,
                "batch_id, number, state, job_id, content",
                values,
            )
        }
        BatchChange::Event(id, event) => upsert(
            database,
            "batch_event",
            1,
            "event_id, batch_id",
            params![sql_int(*event), sql_int(*id)],
        ),
        BatchChange::Remove(id) => {
            let sql = "UPDATE event SET detail = ?2
                       WHERE what = 'batch.started' AND id IN (SELECT event_id FROM batch_event WHERE batch_id = ?1)";
            database.execute(sql, params![sql_int(*id), format!("batch {id}")])?;

            // The clean-up deletes the batch's jobs later, but never the server's newest job, so erase that job's
            // content now.
            let sql = "SELECT id FROM job WHERE batch_id = ?1 AND id = (SELECT max(id) FROM job)";
            if let Some(newest_job) = database.query_one(sql, params![sql_int(*id)], |row| read_u64(row, 0))? {
                super::removal::erase_job(database, newest_job)?;
            }

            let sql = "UPDATE batch SET is_removed = 1, request_key = NULL, content = '' WHERE id = ?1";
            database.execute(sql, params![sql_int(*id)])
        }
    }
}

pub(super) fn write_chunk(database: &Database, chunk: &ListChunk, at: Time) -> Result<()> {
    let values = params![chunk.list, chunk.start, sql_int(at.0), to_json(&chunk.items)];
    upsert(database, "batch_list", 2, "list, start, saved_at, items", values)
}

/// Marks the batches that ended before `cutoff` as removed, and deletes a limited number of rows of removed batches or
/// an unused list. Returns the deleted jobs, and whether there may be more to delete.
///
/// The newest batch and the newest job always stay, because the numbering continues from them.
fn delete_expired(database: &Database, cutoff: Time, now: Time) -> Result<(Vec<JobId>, bool)> {
    let expire = "UPDATE batch SET is_removed = 1, request_key = NULL WHERE ended_at < ?1 AND is_removed = 0";
    database.execute(expire, params![sql_int(cutoff.0)])?;
    database.execute(
        "DELETE FROM batch_event WHERE event_id < (SELECT min(id) FROM event)",
        &[],
    )?;

    let sql = "SELECT id FROM batch WHERE is_removed = 1 ORDER BY id";
    let removed_batches = database.query_all(sql, &[], |row| read_u64(row, 0))?;
    for id in removed_batches {
        let values = params![sql_int(id), sql_int(CLEANUP_ROWS_MAX)];
        let sql = "SELECT id FROM job WHERE batch_id = ?1 AND id < (SELECT max(id) FROM job) ORDER BY id LIMIT ?2";
        let jobs = database.query_all(sql, values, |row| read_u64(row, 0))?;
        let sql = "SELECT number FROM batch_item WHERE batch_id = ?1 ORDER BY number LIMIT ?2";
        let items = database.query_all(sql, values, |row| read_u64(row, 0))?;

        if let Some(&last) = jobs.last() {
            let sql = "DELETE FROM job WHERE batch_id = ?1 AND id <= ?2";
            database.execute(sql, params![sql_int(id), sql_int(last)])?;
        }
        if let Some(&last) = items.last() {
            let sql = "DELETE FROM batch_item WHERE batch_id = ?1 AND number <= ?2";
            database.execute(sql, params![sql_int(id), sql_int(last)])?;
        }
        if !jobs.is_empty() || !items.is_empty() {
            return Ok((jobs, true));
        }

        let sql = "DELETE FROM batch WHERE id = ?1 AND id < (SELECT max(id) FROM batch)
                   AND NOT EXISTS (SELECT 1 FROM job WHERE batch_id = ?1)";
        database.execute(sql, params![sql_int(id)])?;
    }

    let sql = "SELECT list FROM batch_list GROUP BY list HAVING max(saved_at) < ?1
               AND list NOT IN (SELECT list FROM batch WHERE is_removed = 0 AND list IS NOT NULL) LIMIT 1";
    let list_cutoff = now.0.saturating_sub(UNUSED_LIST_RETENTION.as_secs() * 1000);
    let unused: Option<String> = database.query_one(sql, params![sql_int(list_cutoff)], |row| row.get(0))?;
    if let Some(list) = &unused {
        database.execute("DELETE FROM batch_list WHERE list = ?1", params![list])?;
    }
    Ok((Vec::new(), unused.is_some()))
}

/// Returns an SQL condition that holds if the account sees all clusters of a batch.
fn sees_batch(account: &str, batch: &str) -> String {
    format!(
        "({} OR EXISTS (SELECT 1 FROM batch_cluster WHERE batch_id = {batch}) AND NOT EXISTS (
           SELECT 1 FROM batch_cluster WHERE batch_id = {batch}
           AND cluster NOT IN (SELECT cluster FROM permission WHERE account = {account})))",
        sees_all(account)
    )
}

/// Returns an SQL condition that holds if the current row of `event` is about a batch that the account sees.
pub(super) fn sees_batch_event(account: &str) -> String {
    let sees_batch = sees_batch(account, "about.batch_id");
    format!("EXISTS (SELECT 1 FROM batch_event AS about WHERE event_id = event.id AND {sees_batch})")
}

impl Store {
    fn read_batch(&self, row: &SqlRow) -> Result<SavedBatch> {
        Ok(SavedBatch::new(self.0.decrypt_json(row, 0)?, read_json(row, 1)?))
    }

    pub(crate) fn batch(&self, id: BatchId) -> Result<Option<SavedBatch>> {
        let sql = "SELECT content, progress FROM batch WHERE id = ?1 AND is_removed = 0";
        self.query_one(sql, params![sql_int(id)], |row| self.read_batch(row))
    }

    /// Returns the batches that an account sees and whose number is below `after`, the newest first. Batches whose
    /// encryption key is missing are left out.
    pub(crate) fn batches(&self, after: Option<BatchId>, limit: u64, account: &str) -> Result<Vec<SavedBatch>> {
        let sql = format!(
            "SELECT content, progress FROM batch WHERE id < ?1 AND is_removed = 0 AND {} ORDER BY id DESC LIMIT ?2",
            sees_batch("?3", "batch.id")
        );
        let read = |row: &SqlRow| {
            let is_readable = self.0.keys.can_read(&row.get::<String>(0)?);
            is_readable.then(|| self.read_batch(row)).transpose()
        };
        let found = self.query_all(
            &sql,
            params![after.map_or(i64::MAX, sql_int), sql_int(limit), account],
            read,
        )?;
        Ok(found.into_iter().flatten().collect())
    }

    /// Returns the open batches, and the highest number that any batch has had.
    pub(crate) fn open_batches(&self) -> Result<(Vec<SavedBatch>, BatchId)> {
        let sql = "SELECT content, progress FROM batch WHERE ended_at IS NULL ORDER BY id";
        let mut open = self.query_all(sql, &[], |row| self.read_batch(row))?;

        let sql = format!(
            "SELECT content FROM batch_item WHERE batch_id = ?1 AND {IS_UNFINISHED} AND state IN ('PENDING', 'RUNNING')
             ORDER BY number"
        );
        for saved in &mut open {
            saved.open_items = self.query_all(&sql, params![sql_int(saved.batch.id)], |row| read_json(row, 0))?;
        }

        let last_batch = self.query_one("SELECT max(id) FROM batch", &[], |row| read_optional_u64(row, 0))?;
        Ok((open, last_batch.flatten().unwrap_or(0)))
    }

    /// Returns the batch that `author` submitted with the idempotency key `key`, and the hash of that request.
    pub(crate) fn batch_by_request_key(&self, author: &str, key: &str) -> Result<Option<(BatchId, String)>> {
        let sql = "SELECT id, request_hash FROM batch WHERE author = ?1 AND request_key = ?2";
        self.query_one(sql, params![author, key], |row| {
            Ok((read_u64(row, 0)?, self.0.decrypt_hash(row.get(1)?)?))
        })
    }

    /// Returns the batch to which a job belongs, if the job ran an item of a batch.
    pub(crate) fn batch_of_job(&self, job: JobId) -> Result<Option<BatchId>> {
        let sql = "SELECT batch_id FROM job WHERE id = ?1";
        let batch = self.query_one(sql, params![sql_int(job)], |row| read_optional_u64(row, 0))?;
        Ok(batch.flatten())
    }

    /// Returns the next waiting items with their numbers. They come from the list that `wanted` names, or else from the
    /// batch's items that have not succeeded.
    pub(crate) fn wanted_items(&self, wanted: &Wanted) -> Result<Vec<(u32, String)>> {
        let Some(list) = &wanted.list else {
            let sql = format!(
                "SELECT content FROM batch_item WHERE batch_id = ?1 AND number >= ?2 AND {IS_UNFINISHED}
                 ORDER BY number LIMIT {CHUNK_ITEMS_MAX}"
            );
            let read = |row: &SqlRow| read_json(row, 0).map(|item: Item| (item.number, item.item));
            return self.query_all(&sql, params![sql_int(wanted.batch), wanted.from], read);
        };

        let sql = "SELECT start, items FROM batch_list WHERE list = ?1 AND start <= ?2 ORDER BY start DESC LIMIT 1";
        let read = |row: &SqlRow| {
            let start: u32 = row.get(0)?;
            let items: Vec<String> = read_json(row, 1)?;
            Ok((start..).zip(items).collect())
        };
        Ok(self
            .query_one(sql, params![list, wanted.from], read)?
            .unwrap_or_default())
    }

    /// Returns the stored items that match `filter`, in order.
    ///
    /// A filter for any state but success considers only numbers below `next`. Later items have not had their turn
    /// since the batch was started or retried, so their stored state is out of date.
    pub(crate) fn batch_items(&self, id: BatchId, filter: &ItemFilter, next: u32, limit: u64) -> Result<Vec<Item>> {
        let is_unfinished = filter.state.is_some_and(|state| state != State::Successful);
        let (index, end) = if is_unfinished {
            (IS_UNFINISHED, next)
        } else {
            ("1 = 1", u32::MAX)
        };
        let sql = format!(
            "SELECT content FROM batch_item WHERE batch_id = ?1 AND number >= ?2 AND number < ?3 AND {index}
             AND (?4 IS NULL OR state = ?4) ORDER BY number LIMIT ?5"
        );
        let values = params![
            sql_int(id),
            filter.from,
            end,
            filter.state.map(State::name),
            sql_int(limit)
        ];
        self.query_all(&sql, values, |row| read_json(row, 0))
    }

    /// Returns the items from the number `from` on, in order, each with the task of its last attempt.
    pub(crate) fn items_with_tasks(&self, id: BatchId, from: u32, limit: u32) -> Result<Vec<(Item, Task)>> {
        let sql = format!(
            "SELECT {TASK_COLUMNS}, content FROM (SELECT job_id AS attempt, number, content FROM batch_item
               WHERE batch_id = ?1 AND number >= ?2 ORDER BY number LIMIT ?3) AS item
             JOIN task ON job_id = attempt ORDER BY number"
        );
        // `content` is the column after those of the task.
        let content_column = TASK_COLUMNS.split(',').count();
        self.query_all(&sql, params![sql_int(id), from, limit], |row| {
            Ok((read_json(row, content_column)?, rows::read_task(row)?))
        })
    }

    /// Runs [`delete_expired`] in a transaction.
    pub(crate) fn delete_expired_batches(&mut self, cutoff: Time, now: Time) -> Result<(Vec<JobId>, bool)> {
        self.0.transaction(|| delete_expired(&self.0, cutoff, now))
    }
}
