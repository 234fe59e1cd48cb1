//! Appends readings to the SQLite database of the module, in groups for speed.

use hearsay_home_core::model::point::Value;
use rusqlite::{Connection, ErrorCode, Result, ToSql, params_from_iter};

use super::column::Column;

/// The number of readings in one statement. Much of the time of a single insert goes into starting the statement.
const GROUP_SIZE: usize = 32;

/// The id of the reading's point, its time in Unix milliseconds, and its value.
type ReadingRow = (i64, i64, Value);

/// Inserts readings in order. After the clock has stepped back, a point may already have a reading at the same time.
/// The new reading then gets the next free millisecond.
pub(super) fn insert(connection: &Connection, readings: &[ReadingRow]) -> Result<()> {
    let mut insert_one =
        connection.prepare_cached("INSERT OR IGNORE INTO readings (point, at, value) VALUES (?, ?, ?)")?;
    let rows = ["(?, ?, ?)"; GROUP_SIZE].join(", ");
    let mut insert_group = connection.prepare_cached(&format!(
        "INSERT OR FAIL INTO readings (point, at, value) VALUES {rows}"
    ))?;

    for mut group in readings.chunks(GROUP_SIZE) {
        if group.len() == GROUP_SIZE {
            let values: [_; GROUP_SIZE] = std::array::from_fn(|index| Column(&group[index].2));
            let cells = group
                .iter()
                .zip(&values)
                .flat_map(|((point_id, at, _), value)| [point_id as &dyn ToSql, at, value]);
            match insert_group.execute(params_from_iter(cells)) {
                Err(error) if error.sqlite_error_code() != Some(ErrorCode::ConstraintViolation) => return Err(error),
                // OR FAIL keeps the rows before the first duplicate time. The rest are inserted one by one below.
                _ => group = &group[connection.changes() as usize..],
            }
        }

        for &(point_id, mut at, ref value) in group {
            while insert_one.execute((point_id, at, Column(value)))? == 0 {
                at += 1;
            }
        }
    }
    Ok(())
}

#[test]
fn a_taken_time_neither_loses_nor_repeats_a_reading() {
    for taken in 1..70 {
        let connection = Connection::open_in_memory().unwrap();
        connection
            .execute_batch(&format!("BEGIN; {}", super::MIGRATIONS[0]))
            .unwrap();
        let readings =
            |at| Vec::from_iter((0..70).map(|n| (1, if n == taken { at } else { 2 * n }, Value::Number(n as f64))));

        insert(&connection, &readings(0)).unwrap();

        // The column `n` numbers the readings in the order of their arrival.
        let mut select = connection
            .prepare("SELECT point, at, value FROM readings ORDER BY n")
            .unwrap();
        let read = |row: &rusqlite::Row<'_>| Ok((row.get(0)?, row.get(1)?, super::column::get(row, 2)?));
        let stored: Result<Vec<ReadingRow>> = select.query_map([], read).unwrap().collect();
        assert_eq!(stored.unwrap(), readings(1));
    }
}
