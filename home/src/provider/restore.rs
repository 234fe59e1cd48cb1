//! Implements `hearsay-home restore --database`, which copies the backup of a provider's SQLite database into an empty
//! PostgreSQL database, in one transaction.

use std::fmt::Display;
use std::path::Path;
use std::time::Duration;

use anyhow::{Result, anyhow, bail};
use rusqlite::Connection;
use tracing::info;

use super::sql::{CREATE_VERSIONS_TABLE, Sql, SqlCell, SqlError, Statement, Transaction, cells};
use crate::flags::usage_error;
use crate::limits::LimitCounters;
use crate::store::PROVIDER_FILE;
use crate::store::backup::open_backup;
use crate::store::outdated::{UPDATE_HOME_SETTINGS, held_home_settings};

/// The timeout for one statement. Some take long, such as the count of all readings.
const STATEMENT_TIMEOUT: Duration = Duration::from_secs(3600);

/// The approximate number of bytes of rows that are held in memory at a time.
const BATCH_BYTES: usize = 2 << 20;

/// The separately versioned parts of the database, each with its name, schema and tables. A table comes after the
/// tables that it refers to.
const SCHEMA_PARTS: [(&str, &str, &[&str]); 3] = [
    (
        "registry",
        include_str!("database/schema.sql"),
        &["home_secrets", "home_homes", "home_keys", "home_commands"],
    ),
    (
        "series",
        include_str!("series/schema.sql"),
        &["home_cursors", "home_series", "home_readings"],
    ),
    (
        "summaries",
        include_str!("series/summaries.sql"),
        &["home_summaries", "home_progress"],
    ),
];

/// The part that is not restored, because the provider's collectors fill it again.
const DISPOSABLE_PART: &str = "activity";

/// The query that counts the rows of each table in [`SCHEMA_PARTS`], in the same order.
const COUNT_ROWS_QUERY: &str = "SELECT
    (SELECT count(*) FROM home_secrets), (SELECT count(*) FROM home_homes), (SELECT count(*) FROM home_keys),
    (SELECT count(*) FROM home_commands), (SELECT count(*) FROM home_cursors), (SELECT count(*) FROM home_series),
    (SELECT count(*) FROM home_readings), (SELECT count(*) FROM home_summaries), (SELECT count(*) FROM home_progress)";

pub(crate) async fn restore(file: &Path, url: &str) -> Result<()> {
    let sql = Sql::postgres(url.trim(), "the database", LimitCounters::new(&[]));
    let sql = sql.unwrap_or_else(|reason| usage_error(&format!("invalid --database: {reason:#}")));

    let failed = |reason: anyhow::Error| anyhow!("cannot restore {}: {reason:#}. Nothing was changed", file.display());
    let (source, database_file, _secrets) = open_backup(file)?;
    if database_file != PROVIDER_FILE {
        return Err(failed(anyhow!(
            "it is a module's backup, so use --data in place of --database"
        )));
    }
    let counts = count_backup_rows(&source).map_err(failed)?;

    let mut target = sql
        .with_timeout(STATEMENT_TIMEOUT)
        .begin()
        .await
        .map_err(|failure| failed(postgres_failure(failure)))?;
    fill_database(&source, &counts, &mut target).await.map_err(failed)?;
    target.commit().await.map_err(|failure| {
        anyhow!(
            "the commit failed at {:#}. Repeat this: if the database is not empty then, it is whole",
            postgres_failure(failure)
        )
    })?;

    let shown = Vec::from_iter(
        counts
            .iter()
            .map(|(table, count)| format!("{} {count}", &table["home_".len()..])),
    );
    info!(
        "restored and counted the rows: {}. Start the provider with this --database",
        shown.join(", ")
    );
    Ok(())
}

fn postgres_failure(failure: SqlError) -> anyhow::Error {
    anyhow!(failure.into_reason()).context("PostgreSQL")
}

fn unreadable(error: impl Display) -> anyhow::Error {
    anyhow!("it is damaged ({error})")
}

/// Returns the number of rows in each table of the backup. Fails if the backup has an unknown part or version, whose
/// data would be lost.
fn count_backup_rows(source: &Connection) -> Result<Vec<(&'static str, i64)>> {
    let read_versions = || {
        source
            .prepare("SELECT part, version FROM home_versions")?
            .query_map([], |row| row.try_into())?
            .collect()
    };
    let versions: rusqlite::Result<Vec<(String, i64)>> = read_versions();
    let versions = versions.map_err(unreadable)?;
    for (part, version) in versions.iter().filter(|(part, _)| part != DISPOSABLE_PART) {
        if *version != 1 || !SCHEMA_PARTS.iter().any(|(known, ..)| known == part) {
            bail!("it has version {version} of the part {part:?}, so use a newer hearsay-home");
        }
    }

    let mut counts = Vec::new();
    for (part, _, tables) in SCHEMA_PARTS {
        for &table in tables {
            let count = || source.query_row(&format!("SELECT count(*) FROM {table}"), [], |row| row.get(0));
            let is_present = part == "registry" || versions.iter().any(|(present, _)| present == part);
            counts.push((table, if is_present { count().map_err(unreadable)? } else { 0 }));
        }
    }
    Ok(counts)
}

/// Creates the tables in an empty database, copies all rows, and checks their numbers against `counts`.
async fn fill_database(source: &Connection, counts: &[(&'static str, i64)], target: &mut Transaction) -> Result<()> {
    // Any `Schema` statement takes the lock under which processes create tables, so no process can create one after the
    // check below.
    target
        .execute(Statement::Schema(
            "SET LOCAL idle_in_transaction_session_timeout = '10min'",
        ))
        .await
        .map_err(postgres_failure)?;
    let tables =
        "SELECT tablename::text FROM pg_tables WHERE schemaname = ANY (current_schemas(false)) ORDER BY 1 LIMIT 1";
    if let Some(row) = target
        .execute(Statement::One(tables, cells![]))
        .await
        .map_err(postgres_failure)?
        .first()
    {
        let remedy = "Create a new one, and restore before a provider starts on it";
        bail!("the database is not empty: it has the table {}. {remedy}", row.text(0));
    }

    target
        .execute(Statement::Schema(CREATE_VERSIONS_TABLE))
        .await
        .map_err(postgres_failure)?;
    // `home_versions` gets a row with each part's name and its version, which is 1.
    for (part, schema, _) in SCHEMA_PARTS {
        target
            .execute(Statement::Schema(schema))
            .await
            .map_err(postgres_failure)?;
        target
            .execute(Statement::One("INSERT INTO home_versions VALUES (?1, 1)", cells![part]))
            .await
            .map_err(postgres_failure)?;
    }

    for &(table, _) in counts.iter().filter(|&&(_, count)| count > 0) {
        copy_table(source, table, target)
            .await
            .map_err(|error| anyhow!("in {table}, {error:#}"))?;
    }

    for (name, version, json) in held_home_settings(source).map_err(unreadable)? {
        target
            .execute(Statement::One(UPDATE_HOME_SETTINGS, cells![&name, version, &json]))
            .await
            .map_err(postgres_failure)?;
    }

    // The id of a deleted series must never be used again, because some of its readings may remain.
    if source.table_exists(None, "sqlite_sequence").map_err(unreadable)? {
        let select = "SELECT coalesce(max(seq), 1) FROM sqlite_sequence WHERE name = 'home_series'";
        let last_series_id: i64 = source.query_row(select, [], |row| row.get(0)).map_err(unreadable)?;
        let set_sequence =
            "SELECT setval(pg_get_serial_sequence('home_series', 'id'), greatest(?1, max(id), 1)) FROM home_series";
        target
            .execute(Statement::One(set_sequence, cells![last_series_id]))
            .await
            .map_err(postgres_failure)?;
    }

    let found = target
        .execute(Statement::One(COUNT_ROWS_QUERY, cells![]))
        .await
        .map_err(postgres_failure)?;
    for (column, (table, count)) in counts.iter().enumerate() {
        let found = found.first().map_or(0, |row| row.int(column));
        if found != *count {
            bail!("{table} got {found} of {count} rows");
        }
    }

    target
        .execute(Statement::Schema(
            "ANALYZE home_homes, home_series, home_readings, home_summaries",
        ))
        .await
        .map_err(postgres_failure)?;
    Ok(())
}

/// Copies all rows of one table in batches.
async fn copy_table(source: &Connection, table: &'static str, target: &mut Transaction) -> Result<()> {
    let read_types = || {
        source
            .prepare("SELECT type FROM pragma_table_info(?1)")?
            .query_map([table], |row| row.get(0))?
            .collect()
    };
    let column_types: rusqlite::Result<Vec<String>> = read_types();
    let column_types = column_types.map_err(unreadable)?;

    let mut select = source.prepare(&format!("SELECT * FROM {table}")).map_err(unreadable)?;
    let mut rows = select.query([]).map_err(unreadable)?;
    loop {
        let batch = next_batch(&mut rows, &column_types).map_err(unreadable)?;
        if batch.is_empty() {
            return Ok(());
        }
        target
            .execute(Statement::Append(table, batch))
            .await
            .map_err(postgres_failure)?;
    }
}

/// Reads about `BATCH_BYTES` bytes of rows, whose columns have the declared `column_types`. An empty batch marks the
/// end.
fn next_batch(rows: &mut rusqlite::Rows<'_>, column_types: &[String]) -> rusqlite::Result<Vec<Vec<SqlCell>>> {
    let mut batch = Vec::new();
    let mut size = 0;
    while size < BATCH_BYTES
        && let Some(row) = rows.next()?
    {
        let read_cell = |(column, column_type): (usize, &String)| {
            size += size_of::<SqlCell>() + row.get_ref(column)?.as_bytes().map_or(0, <[u8]>::len);
            match column_type.as_str() {
                "TEXT" => row.get(column).map(SqlCell::Text),
                "DOUBLE PRECISION" => row.get(column).map(SqlCell::Float),
                _ => row.get(column).map(SqlCell::Int),
            }
        };
        batch.push(
            column_types
                .iter()
                .enumerate()
                .map(read_cell)
                .collect::<rusqlite::Result<_>>()?,
        );
    }
    Ok(batch)
}
