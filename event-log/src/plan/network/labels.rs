//! Completes the site names of a latency matrix that was read from a file. Spreadsheets, NumPy and pandas may omit the
//! names of the rows, of the columns, or both. This module recognises those layouts and rewrites the rows, so that
//! `matrix` always finds a header row and a first column of names.

use super::list::NAME_THE_COLUMN;
use super::matrix::has_several_cells;
use super::scale::{is_gap, is_numeric, split_unit, whole};
use super::source::Fault;
use crate::sheet::Row;

/// The longest row of latencies that may be in ascending order by chance. A longer ascending row is taken for a header
/// of site numbers.
const RISING_BY_CHANCE_MAX: usize = 5;

/// Returns true if a cell holds a time, or marks a missing measurement.
fn is_time(cell: &str) -> bool {
    is_numeric(cell) || is_gap(cell)
}

/// Returns true if the cells are the numbers 0, 1, 2 and so on.
fn counts_from_zero<'a>(cells: impl Iterator<Item = &'a String>) -> bool {
    (0..).zip(cells).all(|(number, cell)| cell.parse() == Ok(number))
}

/// Counts the rows whose cell on the diagonal has no positive time, or has the shortest time of its row. Most rows of a
/// real matrix do, because the diagonal holds the latency within a site. The matrix begins in column `first`.
pub(super) fn diagonal(rows: &[Row], first: usize) -> usize {
    let value = |cell: &String| {
        split_unit(cell)
            .0
            .replace(',', ".")
            .parse::<f64>()
            .ok()
            .filter(|&time| time > 0.0)
    };
    let is_least = |(at, row): &(usize, &Row)| {
        let own = row.cells.get(first + at).and_then(value);
        own.is_none_or(|own| row.cells[first..].iter().filter_map(value).all(|other| own <= other))
    };
    rows.iter().enumerate().filter(is_least).count()
}

/// Adds the missing row or column names to `all`, the rows of the file. If the file names no sites at all, they are
/// numbered from 0, as in NumPy and pandas. Fails if unnamed numbers do not form a latency matrix.
pub(super) fn complete(all: &mut Vec<Row>) -> Result<(), Fault> {
    let Some(start) = all.iter().position(has_several_cells) else {
        return Ok(());
    };
    // The matrix occupies the rows `start..end`. Titles may precede it, and notes may follow it.
    let end = all
        .iter()
        .rposition(|row| has_several_cells(row) || is_numeric(&row.cells[0]))
        .map_or(0, |at| at + 1);
    let [header, body @ ..] = &all[start..end] else {
        return Ok(());
    };
    let line = header.line;
    let width = header.cells.len();
    let height = end - start;

    let first_column = || body.iter().map(|row| &row.cells[0]);
    // pandas writes an index column, which has an empty heading and counts the rows from 0.
    let is_indexed = header.cells[0].is_empty() && counts_from_zero(first_column());
    // A single malformed cell in a row of numbers does not make that row a header.
    let words_above = header.cells[1..].iter().filter(|cell| !is_time(cell)).count();
    let has_numbers_above = words_above <= usize::from(width > 3) && header.cells.iter().any(|cell| is_numeric(cell));
    let has_numbers_left = first_column().all(|cell| is_time(cell)) && first_column().any(|cell| is_numeric(cell));

    // Before a branch below adds names, it checks that most of the diagonal looks like that of a latency matrix.
    let check = |rows: &[Row], first: usize| {
        if diagonal(rows, first) * 2 > rows.len() {
            return Ok(());
        }
        let fault = "this is no matrix of latencies, because its diagonal does not have the shortest times";
        Err((Some(line), format!("{fault}. If it is a list, {NAME_THE_COLUMN}")))
    };

    if is_indexed && width > 2 && body.iter().all(|row| !is_time(&row.cells[1])) {
        // The names follow an index column, so the index is removed.
        all[start..end].iter_mut().for_each(|row| row.cells.rotate_left(1));
        all.iter_mut().for_each(|row| drop(row.cells.pop()));
    } else if is_indexed && !has_numbers_above && height == width {
        // Only the columns have names. They replace the index at the start of each row.
        check(body, 1)?;
        let names = header.cells[1..].to_vec();
        all[start + 1..]
            .iter_mut()
            .zip(names)
            .for_each(|(row, name)| row.cells[0] = name);
    } else if has_numbers_above && !has_numbers_left && height + 1 == width && !header.cells[0].is_empty() {
        // Only the rows have names, and there is no header. Build one from the row names.
        check(&all[start..end], 1)?;
        let names = all[start..end].iter().map(|row| row.cells[0].clone());
        all.insert(
            start,
            Row {
                line,
                cells: [String::new()].into_iter().chain(names).collect(),
            },
        );
    } else if has_numbers_above && !has_numbers_left && height == width && counts_from_zero(header.cells[1..].iter()) {
        // The rows have names, and the header only numbers the columns. Replace it with the row names.
        check(body, 1)?;
        all[start].cells = [String::new()].into_iter().chain(first_column().cloned()).collect();
    } else if has_numbers_left && height == width + 1 && is_header(header) && !header.cells[0].is_empty() {
        // There is a header, but no column of names. Name the rows after the columns.
        check(body, 0)?;
        let names = header.cells.clone();
        add_names(all, start + 1, &names);
        all[start].cells = [String::new()].into_iter().chain(names).collect();
    } else if has_numbers_above && is_time(&header.cells[0]) && !are_names(header, body) {
        // The file has only numbers. The first row of a lower triangle has just its diagonal cell, so it lies before
        // `start`.
        let start = start - usize::from(start > 0 && is_numeric(&all[start - 1].cells[0]));
        if end - start != width {
            let fault = format!(
                "{} rows of {width} numbers are no square, so they are no matrix",
                end - start
            );
            return Err((Some(line), format!("{fault}. If they are a list, {NAME_THE_COLUMN}")));
        }

        check(&all[start..end], 0)?;
        let names: Vec<String> = (0..width).map(|site| site.to_string()).collect();
        add_names(all, start, &names);
        all.insert(
            start,
            Row {
                line,
                cells: [String::new()].into_iter().chain(names).collect(),
            },
        );
    }
    Ok(())
}

/// Returns true if a row can be a header: it either numbers the columns from 0, or contains no number.
fn is_header(row: &Row) -> bool {
    counts_from_zero(row.cells.iter()) || !row.cells.iter().any(|cell| is_numeric(cell))
}

/// Returns true if `header` is an empty corner cell followed by whole numbers that name the columns. Such a row has to
/// be distinguished from the first row of times in a matrix whose diagonal is empty.
fn are_names(header: &Row, body: &[Row]) -> bool {
    let numbers: Option<Vec<u64>> = header.cells[1..].iter().map(|cell| whole(cell)).collect();
    let Some(numbers) = numbers.filter(|_| header.cells[0].is_empty()) else {
        return false;
    };

    let has_diagonal = body
        .iter()
        .zip(1..)
        .any(|(row, at)| row.cells.get(at).is_some_and(|cell| !cell.is_empty()));
    let rises = numbers.is_sorted_by(|left, right| left < right);
    has_diagonal || body.len() != numbers.len() || (rises && (numbers[0] <= 1 || numbers.len() > RISING_BY_CHANCE_MAX))
}

/// Inserts one name at the front of each row from `start` on. The other rows get an empty cell at their end, so that
/// all rows keep the same width.
fn add_names(all: &mut [Row], start: usize, names: &[String]) {
    for (at, row) in all.iter_mut().enumerate() {
        match at.checked_sub(start).and_then(|site| names.get(site)) {
            Some(name) => row.cells.insert(0, name.clone()),
            None => row.cells.push(String::new()),
        }
    }
}
