//! Completes the site names of a latency matrix that was read from a file. Spreadsheets, NumPy and pandas may omit the
//! names of the rows, of the columns, or both. This module recognises those layouts and rewrites the rows, so that
//! `matrix` always finds a header row and a first column of names.

use super::list::COLUMN_ADVICE;
use super::matrix::has_several_cells;
use super::scale::{is_gap, is_numeric, split_unit, whole_number};
use super::source::Diagnostic;
use crate::sheet::Row;

/// The longest row of latencies that may be in ascending order by chance. A longer ascending row is taken for a header
/// of site numbers.
const ASCENDING_BY_CHANCE_MAX: usize = 5;

/// Returns true if a cell holds a time, or marks a missing measurement.
fn is_time(cell: &str) -> bool {
    is_numeric(cell) || is_gap(cell)
}

/// Returns true if the cells are the numbers 0, 1, 2 and so on.
fn counts_from_zero<'a>(cells: impl Iterator<Item = &'a String>) -> bool {
    (0..).zip(cells).all(|(number, cell)| cell.parse() == Ok(number))
}

/// Counts the rows whose cell on the diagonal has no positive time, or has the shortest time of its row. Most rows of a
/// real matrix do, because the diagonal holds the latency within a site. The matrix begins in `first_column`.
pub(super) fn count_plausible_diagonal(rows: &[Row], first_column: usize) -> usize {
    let positive_time = |cell: &String| {
        split_unit(cell)
            .0
            .replace(',', ".")
            .parse::<f64>()
            .ok()
            .filter(|&time| time > 0.0)
    };
    let has_least_on_diagonal = |(row_index, row): &(usize, &Row)| {
        let on_diagonal = row.cells.get(first_column + row_index).and_then(positive_time);
        on_diagonal.is_none_or(|on_diagonal| {
            row.cells[first_column..]
                .iter()
                .filter_map(positive_time)
                .all(|other| on_diagonal <= other)
        })
    };
    rows.iter().enumerate().filter(has_least_on_diagonal).count()
}

/// Adds the missing row or column names to the rows of a file. If the file names no sites at all, they are
/// numbered from 0, as in NumPy and pandas. Fails if unnamed numbers do not form a latency matrix.
pub(super) fn complete_site_names(file_rows: &mut Vec<Row>) -> Result<(), Diagnostic> {
    let Some(start) = file_rows.iter().position(has_several_cells) else {
        return Ok(());
    };
    // The matrix occupies the rows `start..end`. Titles may precede it, and notes may follow it.
    let end = file_rows
        .iter()
        .rposition(|row| has_several_cells(row) || is_numeric(&row.cells[0]))
        .map_or(0, |at| at + 1);
    let [header, body @ ..] = &file_rows[start..end] else {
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

    // Before a branch below adds names, it checks that most of the diagonal looks like that of a latency matrix. If
    // not, the file may be a list of times, and `COLUMN_ADVICE` tells the user how to select their column.
    let check_diagonal = |rows: &[Row], first: usize| {
        if count_plausible_diagonal(rows, first) * 2 > rows.len() {
            return Ok(());
        }
        let problem = "this is no matrix of latencies, because its diagonal does not have the shortest times";
        Err((Some(line), format!("{problem}. If it is a list, {COLUMN_ADVICE}")))
    };

    if is_indexed && width > 2 && body.iter().all(|row| !is_time(&row.cells[1])) {
        // The names follow an index column, so the index is removed.
        for row in &mut file_rows[start..end] {
            row.cells.rotate_left(1);
        }
        for row in file_rows.iter_mut() {
            row.cells.pop();
        }
    } else if is_indexed && !has_numbers_above && height == width {
        // Only the columns have names. They replace the index at the start of each row.
        check_diagonal(body, 1)?;
        let names = header.cells[1..].to_vec();
        for (row, name) in file_rows[start + 1..].iter_mut().zip(names) {
            row.cells[0] = name;
        }
    } else if has_numbers_above && !has_numbers_left && height + 1 == width && !header.cells[0].is_empty() {
        // Only the rows have names, and there is no header. Build one from the row names.
        check_diagonal(&file_rows[start..end], 1)?;
        let cells = header_cells(file_rows[start..end].iter().map(|row| row.cells[0].clone()));
        file_rows.insert(start, Row { line, cells });
    } else if has_numbers_above && !has_numbers_left && height == width && counts_from_zero(header.cells[1..].iter()) {
        // The rows have names, and the header only numbers the columns. Replace it with the row names.
        check_diagonal(body, 1)?;
        file_rows[start].cells = header_cells(first_column().cloned());
    } else if has_numbers_left && height == width + 1 && is_header(header) && !header.cells[0].is_empty() {
        // There is a header, but no column of names. Name the rows after the columns.
        check_diagonal(body, 0)?;
        let names = header.cells.clone();
        prepend_names(file_rows, start + 1, &names);
        file_rows[start].cells = header_cells(names);
    } else if has_numbers_above && is_time(&header.cells[0]) && !is_numeric_header(header, body) {
        // The file has only numbers. The first row of a lower triangle has just its diagonal cell, so it lies before
        // `start`.
        let start = start - usize::from(start > 0 && is_numeric(&file_rows[start - 1].cells[0]));
        if end - start != width {
            let problem = format!(
                "{} rows of {width} numbers are no square, so they are no matrix",
                end - start
            );
            return Err((Some(line), format!("{problem}. If they are a list, {COLUMN_ADVICE}")));
        }

        check_diagonal(&file_rows[start..end], 0)?;
        let names: Vec<String> = (0..width).map(|site| site.to_string()).collect();
        prepend_names(file_rows, start, &names);
        file_rows.insert(start, Row { line, cells: header_cells(names) });
    }
    Ok(())
}

/// Returns the cells of a header row: an empty corner, followed by `names`.
fn header_cells(names: impl IntoIterator<Item = String>) -> Vec<String> {
    [String::new()].into_iter().chain(names).collect()
}

/// Returns true if a row can be a header: it either numbers the columns from 0, or contains no number.
fn is_header(row: &Row) -> bool {
    counts_from_zero(row.cells.iter()) || !row.cells.iter().any(|cell| is_numeric(cell))
}

/// Returns true if `header` is an empty corner cell followed by whole numbers that name the columns. Such a row has to
/// be distinguished from the first row of times in a matrix whose diagonal is empty.
fn is_numeric_header(header: &Row, body: &[Row]) -> bool {
    let numbers: Option<Vec<u64>> = header.cells[1..].iter().map(|cell| whole_number(cell)).collect();
    let Some(numbers) = numbers.filter(|_| header.cells[0].is_empty()) else {
        return false;
    };

    let has_diagonal = body
        .iter()
        .zip(1..)
        .any(|(row, at)| row.cells.get(at).is_some_and(|cell| !cell.is_empty()));
    let is_ascending = numbers.is_sorted_by(|left, right| left < right);
    has_diagonal
        || body.len() != numbers.len()
        || (is_ascending && (numbers[0] <= 1 || numbers.len() > ASCENDING_BY_CHANCE_MAX))
}

/// Inserts one name at the front of each row from `start` on. The other rows get an empty cell at their end, so that
/// all rows keep the same width.
fn prepend_names(rows: &mut [Row], start: usize, names: &[String]) {
    for (row_index, row) in rows.iter_mut().enumerate() {
        match row_index.checked_sub(start).and_then(|site| names.get(site)) {
            Some(name) => row.cells.insert(0, name.clone()),
            None => row.cells.push(String::new()),
        }
    }
}
