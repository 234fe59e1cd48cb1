//! Converts between database rows and the types of the model: hosts, jobs, stages, tasks, events and tokens. It also
//! has the helpers with which the rest of the store reads and writes columns.
//!
//! A job's `request_key` is the idempotency key of the request that created it, and `request_hash` is the hash of that
//! request.

use std::time::Duration;

use anyhow::anyhow;
use hearsay_control::engine::{EngineChange, SavedJob};
use hearsay_control::model::event::Event;
use hearsay_control::model::host::Host;
use hearsay_control::model::job::{Job, Stage, Task};
use hearsay_control::model::time::Time;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::database::{Database, Result, SqlRow, SqlValue, StoreError, params};
use super::{Token, TokenPurpose, artifacts, job_options};

/// The columns of `host`. This list and the following ones start with the primary key, and have the order in which the
/// functions below read and write the columns.
pub(super) const HOST_COLUMNS: &str = "name, cluster, machine, key_hash, labels, facts, next_order, seen_order, gossip_address, enrolled_at, seen_at, clone";
pub(super) const JOB_COLUMNS: &str = "id, name, state, reason, author, request_key, request_hash, exclusive, \
     retry_of, created_at, started_at, cancelled_at, ended_at";
pub(super) const STAGE_COLUMNS: &str = "job_id, number, state, action, parallel, tolerate, wait, timeout";
pub(super) const TASK_COLUMNS: &str = "job_id, stage, host, state, reason, order_number, exit_code, log_bytes, \
     start_by, started_at, deadline, ended_at, reported_at";
pub(super) const EVENT_COLUMNS: &str = "id, at, who, what, job_id, host, detail";

pub(super) fn write(database: &Database, change: &EngineChange) -> Result<()> {
    match change {
        EngineChange::Host(row) => write_host(database, row),
        EngineChange::RemoveHost(name) => remove_host(database, name),
        EngineChange::NewJob(saved) => write_new_job(database, saved),
        EngineChange::Job(row) => write_job(database, row),
        EngineChange::Stage(row) => write_stage(database, row),
        EngineChange::Task(row) => write_task(database, row),
        EngineChange::Event(row) => write_event(database, row),
    }
}

fn write_host(database: &Database, row: &Host) -> Result<()> {
    let values = params![
        row.name,
        row.cluster,
        row.machine,
        row.key_hash,
        to_json(&row.labels),
        row.facts,
        sql_int(row.next_order),
        sql_int(row.seen_order),
        row.gossip_address,
        sql_int(row.enrolled_at.0),
        sql_int(row.seen_at.0),
        row.clone.as_ref().map(to_json)
    ];
    upsert(database, "host", 1, HOST_COLUMNS, values)
}

/// Deletes a host, but keeps the hash of its key and its cluster as a token with the purpose `removed`.
///
/// If the agent comes back, the hash lets the server tell it what happened. The cluster decides who may see the host's
/// jobs.
fn remove_host(database: &Database, name: &str) -> Result<()> {
    let sql = "INSERT INTO token (hash, id, purpose, cluster, host, expires_at)
               SELECT key_hash, ?3, 'removed', cluster, name, ?2 FROM host WHERE name = ?1
               ON CONFLICT (hash) DO NOTHING";
    database.execute(sql, params![name, i64::MAX, advance_token_id(database, 1)?])?;

    let cluster = database.query_one("SELECT cluster FROM host WHERE name = ?1", params![name], |row| {
        row.get::<String>(0)
    })?;
    cluster.map_or(Ok(()), |cluster| leave_cluster(database, name, &cluster))?;
    database.execute("DELETE FROM host WHERE name = ?1", params![name])
}

/// Ties a host's tasks and events to the cluster that it leaves, so that the viewers of its next one cannot read them.
fn leave_cluster(database: &Database, host: &str, cluster: &str) -> Result<()> {
    ["task", "event"].into_iter().try_for_each(|table| {
        let sql = format!("UPDATE {table} SET former_cluster = ?2 WHERE host = ?1 AND former_cluster IS NULL");
        database.execute(&sql, params![host, cluster])
    })
}

pub(super) fn write_event(database: &Database, row: &Event) -> Result<()> {
    let Event { id, at, who, what, job, host, detail } = row;
    if let Some((host, cluster)) = host.as_deref().zip(row.cluster_left()) {
        leave_cluster(database, host, cluster)?;
    }

    let values = params![sql_int(*id), sql_int(at.0), who, what, job.map(sql_int), host, detail];
    upsert(database, "event", 1, EVENT_COLUMNS, values)
}

fn write_new_job(database: &Database, saved: &SavedJob) -> Result<()> {
    write_job(database, &saved.job)?;
    for stage in &saved.stages {
        write_stage(database, stage)?;
        // This records which artifacts (files stored at the server) the stage uses.
        artifacts::write_uses(database, stage)?;
    }
    saved.tasks.iter().try_for_each(|task| write_task(database, task))?;
    job_options::write(database, saved)
}

fn write_job(database: &Database, row: &Job) -> Result<()> {
    let Job { name, reason, author, request_key, exclusive, .. } = row;
    let request_hash = row
        .request_hash
        .as_deref()
        .map(|hash| database.encrypt_hash(hash))
        .transpose()?;
    let values = params![
        sql_int(row.id),
        name,
        row.state.name(),
        reason,
        author,
        request_key,
        request_hash,
        i64::from(*exclusive),
        row.retry_of.map(sql_int),
        sql_int(row.created_at.0),
        sql_time(row.started_at),
        sql_time(row.cancelled_at),
        sql_time(row.ended_at)
    ];
    upsert(database, "job", 1, JOB_COLUMNS, values)
}

fn write_stage(database: &Database, row: &Stage) -> Result<()> {
    let millis = |duration: Duration| i64::try_from(duration.as_millis()).unwrap_or(i64::MAX);
    let values = params![
        sql_int(row.job),
        row.number,
        row.state.name(),
        database.encrypt_if_secret(&row.action)?,
        row.parallel,
        row.tolerate,
        row.wait.map(millis),
        millis(row.timeout),
        row.action.name()
    ];
    upsert(database, "stage", 2, &format!("{STAGE_COLUMNS}, kind"), values)
}

fn write_task(database: &Database, row: &Task) -> Result<()> {
    let values = params![
        sql_int(row.job),
        row.stage,
        row.host,
        row.state.name(),
        row.reason,
        row.order_number.map(sql_int),
        row.exit_code,
        sql_int(row.log_bytes),
        sql_time(row.start_by),
        sql_time(row.started_at),
        sql_time(row.deadline),
        sql_time(row.ended_at),
        sql_time(row.reported_at)
    ];
    upsert(database, "task", 3, TASK_COLUMNS, values)
}

pub(super) fn write_token(database: &Database, token: &Token) -> Result<()> {
    let (purpose, account, cluster, host, uses) = match &token.purpose {
        TokenPurpose::Login { account } => ("login", Some(account), None, None, None),
        TokenPurpose::Api { account } => ("api", Some(account), None, None, None),
        TokenPurpose::Join { cluster, host, uses_left } => {
            ("join", None, Some(cluster), host.as_ref(), Some(*uses_left))
        }
        TokenPurpose::Removed => ("removed", None, None, None, None),
    };

    let sql = "INSERT INTO token (hash, id, purpose, account, cluster, host, uses_left, expires_at)
               VALUES (?1, ?8, ?2, ?3, ?4, ?5, ?6, ?7)";
    let id = advance_token_id(database, 1)?;
    let values = params![
        token.hash,
        purpose,
        account,
        cluster,
        host,
        uses.map(sql_int),
        sql_int(token.expires_at.0),
        id
    ];
    database.execute(sql, values)
}

/// Adds `step` to the highest number that any token has had, saves the result and returns it.
///
/// Numbers must never be reused, because a repeated revocation would then hit a different token.
pub(super) fn advance_token_id(database: &Database, step: i64) -> Result<i64> {
    let sql = "SELECT coalesce(max(id), 0) FROM token
               UNION ALL SELECT CAST(value AS BIGINT) FROM meta WHERE name = 'last_token'";
    let used_ids = database.query_all(sql, &[], |row| row.get::<i64>(0))?;
    let id = used_ids.into_iter().max().unwrap_or(0) + step;

    upsert(
        database,
        "meta",
        1,
        "name, value",
        params!["last_token", id.to_string()],
    )?;
    Ok(id)
}

/// Inserts a row, or updates the row with the same primary key. The key is the first `key_columns` of `columns`.
pub(super) fn upsert(
    database: &Database,
    table: &str,
    key_columns: usize,
    columns: &str,
    values: &[SqlValue],
) -> Result<()> {
    let names: Vec<&str> = columns.split(", ").collect();
    let placeholders: Vec<String> = (1..=names.len()).map(|i| format!("?{i}")).collect();
    let assignments: Vec<String> = names[key_columns..]
        .iter()
        .map(|name| format!("{name} = excluded.{name}"))
        .collect();
    let key = names[..key_columns].join(", ");
    let placeholders = placeholders.join(", ");
    let assignments = assignments.join(", ");

    let sql = format!(
        "INSERT INTO {table} ({columns}) VALUES ({placeholders}) ON CONFLICT ({key}) DO UPDATE SET {assignments}"
    );
    database.execute(&sql, values)
}

pub(super) fn read_host(row: &SqlRow) -> Result<Host> {
    Ok(Host {
        name: row.get(0)?,
        cluster: row.get(1)?,
        machine: row.get(2)?,
        key_hash: row.get(3)?,
        labels: read_json(row, 4)?,
        facts: row.get(5)?,
        next_order: read_u64(row, 6)?,
        seen_order: read_u64(row, 7)?,
        gossip_address: row.get(8)?,
        enrolled_at: Time(read_u64(row, 9)?),
        seen_at: Time(read_u64(row, 10)?),
        clone: row
            .get::<Option<String>>(11)?
            .map(|json| parse_json(&json, 11))
            .transpose()?,
    })
}

pub(super) fn read_job(row: &SqlRow) -> Result<Job> {
    Ok(Job {
        id: read_u64(row, 0)?,
        name: row.get(1)?,
        state: read_name(row, 2)?,
        reason: row.get(3)?,
        author: row.get(4)?,
        request_key: row.get(5)?,
        request_hash: row.get(6)?,
        exclusive: read_u64(row, 7)? != 0,
        // The table `job_options` has them.
        follows: Vec::new(),
        retry_of: read_optional_u64(row, 8)?,
        created_at: Time(read_u64(row, 9)?),
        started_at: read_optional_time(row, 10)?,
        cancelled_at: read_optional_time(row, 11)?,
        ended_at: read_optional_time(row, 12)?,
    })
}

/// Reads a stage without its name and options, which are in the table `job_options`.
pub(super) fn read_stage(database: &Database, row: &SqlRow) -> Result<Stage> {
    Ok(Stage {
        job: read_u64(row, 0)?,
        number: row.get(1)?,
        state: read_name(row, 2)?,
        parallel: row.get(4)?,
        tolerate: row.get(5)?,
        wait: read_optional_u64(row, 6)?.map(Duration::from_millis),
        ..Stage::new(database.decrypt_json(row, 3)?, Duration::from_millis(read_u64(row, 7)?))
    })
}

pub(super) fn read_task(row: &SqlRow) -> Result<Task> {
    Ok(Task {
        job: read_u64(row, 0)?,
        stage: row.get(1)?,
        host: row.get(2)?,
        state: read_name(row, 3)?,
        reason: row.get(4)?,
        order_number: read_optional_u64(row, 5)?,
        exit_code: row.get(6)?,
        log_bytes: read_u64(row, 7)?,
        start_by: read_optional_time(row, 8)?,
        started_at: read_optional_time(row, 9)?,
        deadline: read_optional_time(row, 10)?,
        ended_at: read_optional_time(row, 11)?,
        reported_at: read_optional_time(row, 12)?,
    })
}

pub(super) fn read_event(row: &SqlRow) -> Result<Event> {
    Ok(Event {
        id: read_u64(row, 0)?,
        at: Time(read_u64(row, 1)?),
        who: row.get(2)?,
        what: row.get(3)?,
        job: read_optional_u64(row, 4)?,
        host: row.get(5)?,
        detail: row.get(6)?,
    })
}

/// Converts a number to the signed type that the database stores, saturating at its maximum.
pub(super) fn sql_int(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

fn sql_time(time: Option<Time>) -> Option<i64> {
    time.map(|time| sql_int(time.0))
}

/// Reads a column as an unsigned number. NULL and negative values become 0.
pub(super) fn read_u64(row: &SqlRow, column: usize) -> Result<u64> {
    read_optional_u64(row, column).map(Option::unwrap_or_default)
}

/// Reads a nullable column as an unsigned number. Negative values become 0.
pub(super) fn read_optional_u64(row: &SqlRow, column: usize) -> Result<Option<u64>> {
    Ok(row
        .get::<Option<i64>>(column)?
        .map(|number| u64::try_from(number).unwrap_or(0)))
}

fn read_optional_time(row: &SqlRow, column: usize) -> Result<Option<Time>> {
    Ok(read_optional_u64(row, column)?.map(Time))
}

pub(super) fn to_json(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("maps of texts are JSON")
}

/// Reads a text column into a type that is serialised as a string, such as a state.
pub(super) fn read_name<T: DeserializeOwned>(row: &SqlRow, column: usize) -> Result<T> {
    serde_json::from_value(serde_json::Value::String(row.get(column)?))
        .map_err(|error| unexpected_value(column, &error))
}

pub(super) fn read_json<T: DeserializeOwned>(row: &SqlRow, column: usize) -> Result<T> {
    parse_json(&row.get::<String>(column)?, column)
}

/// Parses JSON that was read from `column`, which is named in the error.
pub(super) fn parse_json<T: DeserializeOwned>(json: &str, column: usize) -> Result<T> {
    serde_json::from_str(json).map_err(|error| unexpected_value(column, &error))
}

fn unexpected_value(column: usize, error: &serde_json::Error) -> StoreError {
    StoreError::Other(anyhow!("column {column} has an unexpected value: {error}"))
}
