//! Reads history on a connection of its own, so that a long query delays no command.

use std::path::Path;

use rusqlite::types::ValueRef;
use rusqlite::{Result, Rows};

use super::{FILE, open_reader};
use crate::model::history::{History, PAGE_MAX, Period};

/// Returns the readings of a series, or their buckets. It blocks.
pub(crate) fn read(folder: &Path, series: Option<i64>, period: Period) -> Result<History> {
    let connection = open_reader(&folder.join(FILE))?;
    let mut select =
        connection.prepare("SELECT at, value FROM readings WHERE point = ?1 AND at >= ?2 AND at < ?3 ORDER BY at")?;
    let rows = select.query((series, period.from, period.to))?;
    match period.step {
        None => page(rows),
        Some(step) => buckets(rows, period.from, step),
    }
}

fn page(rows: Rows<'_>) -> Result<History> {
    let readings = rows.mapped(|row| Ok((row.get(0)?, row.get(1)?))).take(PAGE_MAX + 1);
    readings.collect::<Result<_>>().map(History::page)
}

/// The rows come in order, so this needs no sorting, unlike `GROUP BY`.
fn buckets(mut rows: Rows<'_>, from: i64, step: i64) -> Result<History> {
    let mut buckets: Vec<(i64, f64, f64, f64)> = Vec::new();
    let (mut count, mut sum) = (0.0, 0.0);
    while let Some(row) = rows.next()? {
        let number = match row.get_ref(1)? {
            ValueRef::Integer(value) => value as f64,
            ValueRef::Real(number) => number,
            _ => continue,
        };
        let at: i64 = row.get(0)?;
        let start = at - (at - from) % step;
        match buckets.last_mut() {
            Some((last, min, mean, max)) if *last == start => {
                (count, sum) = (count + 1.0, sum + number);
                (*min, *max) = (min.min(number), max.max(number));
                *mean = (sum / count).clamp(*min, *max);
            }
            _ => {
                (count, sum) = (1.0, number);
                buckets.push((start, number, number, number));
            }
        }
    }
    Ok(History::Buckets { buckets })
}
