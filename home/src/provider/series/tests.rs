//! Tests a `Shard` on a real SQLite file.

use std::sync::Arc;

use hearsay_home_core::model::history::{History, HistoryPeriod};
use hearsay_home_core::model::point::Value;
use hearsay_home_core::model::summary::{HOUR, Summaries, SummaryProgress};

use super::{RetentionPass, Shard, SqlStore, SummaryUpdate};
use crate::limits::LimitCounters;
use crate::provider::catalog::LiveMarker;
use crate::provider::database::{Database, Home};
use crate::provider::sql::{Sql, Statement};
use crate::uplink::ReadingsBatch;

/// Opens a shard whose database has the homes `first`, `a`, `b`, `c` and `bad`.
async fn open_shard(folder: &tempfile::TempDir) -> (Sql, Shard) {
    let sql = Sql::sqlite(
        &folder.path().join("series.db"),
        "the store",
        LimitCounters::new(&["database"]),
    );
    let database = Database(sql.clone());
    database.create_tables().await.unwrap();
    for name in ["first", "a", "b", "c", "bad"] {
        database.add_home(&home(name)).await.unwrap();
    }

    (
        sql.clone(),
        Shard::start(Arc::new(SqlStore::new(&sql)), None, &database),
    )
}

fn home(name: &str) -> Home {
    Home {
        name: name.to_owned(),
        id: name.to_owned(),
        region: "default".to_owned(),
        password_hash: "hash".to_owned(),
        version: 0,
        marker: LiveMarker::default(),
        is_suspended: false,
        level: 0,
    }
}

/// Returns a batch whose readings have these times, and are numbered from `after + 1`. They all say that the point `p`
/// of the device `d` is on.
fn batch(journal: &str, after: i64, times: &[i64]) -> ReadingsBatch {
    let readings = times
        .iter()
        .map(|&at| ("d".to_owned(), "p".to_owned(), at, Value::Bool(true)))
        .collect();
    ReadingsBatch {
        journal: journal.to_owned(),
        after,
        last: after + times.len() as i64,
        readings,
    }
}

/// Returns a pass at the time `now` that deletes the readings before `readings` and the summaries before `summaries`.
fn pass_at(now: i64, readings: i64, summaries: i64) -> RetentionPass<'static> {
    RetentionPass {
        store_address: "",
        now,
        readings_cutoff: readings,
        summaries_cutoff: summaries,
    }
}

/// Returns the times of all stored readings, of every home.
async fn stored_times(sql: &Sql) -> Vec<i64> {
    let rows = sql
        .read("SELECT at FROM home_readings ORDER BY at", Vec::new())
        .await
        .unwrap();
    rows.iter().map(|row| row.int(0)).collect()
}

#[tokio::test]
async fn readings_that_exist_do_not_hold_up_new_ones() {
    let folder = tempfile::tempdir().unwrap();
    let (sql, shard) = open_shard(&folder).await;

    // The second batch repeats the first. The last two have the new journal of a module that was restored from a
    // backup.
    for batch in [
        batch("1", 0, &[1, 2]),
        batch("1", 0, &[1, 2, 3]),
        batch("2", 0, &[1]),
        batch("2", 1, &[2, 3, 4]),
    ] {
        let last = batch.last;
        assert_eq!(shard.save(home("a"), batch).await.unwrap().last, last);
    }

    assert_eq!(stored_times(&sql).await, [1, 2, 3, 4]);
}

#[tokio::test]
async fn a_batch_that_the_store_rejects_delays_other_homes_only_once() {
    let folder = tempfile::tempdir().unwrap();
    let (sql, shard) = open_shard(&folder).await;
    shard.save(home("first"), batch("1", 0, &[1])).await.unwrap();

    let trap = "CREATE TRIGGER trap BEFORE INSERT ON home_readings WHEN new.at = 13
        BEGIN SELECT RAISE(ABORT, 'rejected'); END";
    sql.write(vec![Statement::Schema(trap)]).await.unwrap();

    // `enqueue` waits for the commit like `save`, but does not look for late readings.
    let save = async |name: &str, at| shard.enqueue(home(name), batch("1", 0, &[at])).await.is_ok();
    // The three batches share a transaction, and fail together. The next batch of each home then gets a transaction of
    // its own.
    assert_eq!(
        tokio::join!(save("a", 2), save("bad", 13), save("b", 3)),
        (false, false, false)
    );
    assert_eq!(
        tokio::join!(save("a", 2), save("bad", 13), save("b", 3)),
        (true, false, true)
    );
    assert_eq!(tokio::join!(save("bad", 13), save("c", 4)), (false, true));
    assert_eq!(stored_times(&sql).await, [1, 2, 3, 4]);
}

#[tokio::test]
async fn a_batch_that_is_on_its_way_does_not_outlive_the_deletion_of_its_home() {
    let folder = tempfile::tempdir().unwrap();
    let (sql, shard) = open_shard(&folder).await;

    let save = async |name: &str, at| shard.enqueue(home(name), batch("1", 0, &[at])).await.is_ok();
    let delete = async {
        // An empty password hash marks a home that is being deleted.
        shard.keeper.database.set_password(&home("a"), "").await.unwrap();
        shard.keeper.erase("a").await.unwrap();
    };

    tokio::join!(save("a", 1), delete);
    assert_eq!(tokio::join!(save("a", 2), save("b", 3)), (false, true));
    assert_eq!(
        (stored_times(&sql).await, shard.store.homes().await.unwrap()),
        (vec![3], ["b".to_owned()].into())
    );
}

#[tokio::test]
async fn pruning_spares_the_homes_of_another_provider() {
    let folder = tempfile::tempdir().unwrap();
    let (sql, shard) = open_shard(&folder).await;
    for (name, at) in [("a", 1), ("b", 2)] {
        shard.save(home(name), batch("1", 0, &[at])).await.unwrap();
    }

    // History of a home that is not in the database may belong to another provider that shares the store.
    sql.write(vec![Statement::Schema("DELETE FROM home_homes WHERE name = 'b'")])
        .await
        .unwrap();
    shard.keeper.run_pass(pass_at(9, 9, 0)).await.unwrap();
    assert_eq!(stored_times(&sql).await, [2]);
}

#[tokio::test]
async fn a_reading_is_summarised_once_after_a_lost_progress_and_beside_another_process() {
    let folder = tempfile::tempdir().unwrap();
    let (sql, shard) = open_shard(&folder).await;
    let home = home("a");
    let name = ("d".to_owned(), "p".to_owned());

    shard.save(home.clone(), batch("1", 0, &[1, 2, 3])).await.unwrap();
    shard.keeper.run_pass(pass_at(9 * HOUR, 0, 0)).await.unwrap();

    // An update from another process that has not seen this pass must be refused.
    let stale = SummaryUpdate::new(&name, SummaryProgress::default(), Summaries::default(), Vec::new());
    assert_eq!(
        shard.keeper.commit_updates(&home, &[stale]).await.unwrap_err().status,
        503
    );

    // Lose the progress of summarising, as happens when InfluxDB fails between writing the summaries and the progress.
    sql.write(vec![Statement::Schema("DELETE FROM home_progress")])
        .await
        .unwrap();
    let mut off = batch("1", 3, &[4]);
    off.readings[0].3 = Value::Bool(false);
    shard.save(home.clone(), off).await.unwrap();

    shard.keeper.run_pass(pass_at(9 * HOUR, HOUR, 0)).await.unwrap();
    assert!(stored_times(&sql).await.is_empty());

    let chart = shard
        .keeper
        .reader(&home, &name)
        .history(HistoryPeriod { from: 0, to: HOUR, step: Some(HOUR) }, Vec::new())
        .await;
    // A bucket has its start, minimum, mean and maximum. The point was on for the first 3 ms after the time 1.
    let buckets = vec![(0, 0.0, 3.0 / (HOUR - 1) as f64, 1.0)];
    assert_eq!(chart.unwrap(), History::Buckets { buckets, gaps: Vec::new() });
}

#[tokio::test]
async fn a_home_whose_history_is_busy_holds_up_no_other() {
    let folder = tempfile::tempdir().unwrap();
    let (sql, shard) = open_shard(&folder).await;

    let busy = home("a");
    let save = |name, at| shard.enqueue(home(name), batch("1", 0, &[at]));
    tokio::try_join!(shard.keeper.change_history(&busy, save("b", 1)), save("a", 2)).unwrap();
    assert_eq!(stored_times(&sql).await, [1, 2]);
}

#[tokio::test]
async fn a_clock_that_is_behind_deletes_no_reading_before_its_time() {
    let folder = tempfile::tempdir().unwrap();
    let (sql, shard) = open_shard(&folder).await;

    // Runs a pass at this hour that keeps two hours of history, and returns the number of remaining readings.
    let remaining = async |hour: i64| {
        shard
            .keeper
            .run_pass(pass_at(hour * HOUR, (hour - 2) * HOUR, (hour - 2) * HOUR))
            .await
            .unwrap();
        stored_times(&sql).await.len()
    };

    // These readings are dated far in the future, so their age counts from when a pass first notices them.
    shard.save(home("a"), batch("1", 0, &[9000 * HOUR])).await.unwrap();
    assert_eq!([remaining(0).await, remaining(1).await], [1, 1]);

    shard.save(home("a"), batch("1", 1, &[5000 * HOUR])).await.unwrap();
    assert_eq!(
        [
            remaining(2).await,
            remaining(3).await,
            remaining(4).await,
            remaining(5).await
        ],
        [2, 2, 2, 0]
    );
}

#[tokio::test]
async fn a_deletion_in_several_transactions_takes_exactly_its_range() {
    let folder = tempfile::tempdir().unwrap();
    let (sql, shard) = open_shard(&folder).await;
    // One transaction deletes at most 10,000 readings.
    shard
        .save(home("a"), batch("1", 0, &Vec::from_iter(0..=25_000)))
        .await
        .unwrap();
    shard.store.delete_readings("a", 1..25_000).await.unwrap();
    assert_eq!(stored_times(&sql).await, [0, 25_000]);
}
