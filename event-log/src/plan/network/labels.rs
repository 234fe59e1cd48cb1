//! Gives a square of times the names that it lacks, so that it has one in each row and column.

use super::list::NAME_THE_COLUMN;
use super::matrix::has_several_cells;
use super::scale::{is_gap, is_numeric, split_unit, whole};
use super::source::Fault;
use crate::sheet::Row;

/// So many times do not rise from left to right by chance.
const RISING_BY_CHANCE_MAX: usize = 5;

fn is_time(cell: &str) -> bool {
    is_numeric(cell) || is_gap(cell)
}

fn counts_from_zero<'a>(cells: impl Iterator<Item = &'a String>) -> bool {
    (0..).zip(cells).all(|(number, cell)| cell.parse() == Ok(number))
}

/// Returns the number of rows in which the cell on the diagonal is a gap or the least time, as that within a site is.
/// The square begins in column `first`.
pub(super) fn diagonal(rows: &[Row], first: usize) -> usize {
    let value = |cell: &String| split_unit(cell).0.replace(',', ".").parse::<f64>().ok().filter(|&time| time > 0.0);
    let is_least = |(at, row): &(usize, &Row)| {
        let own = row.cells.get(first + at).and_then(value);
        own.is_none_or(|own| row.cells[first..].iter().filter_map(value).all(|other| own <= other))
    };
    rows.iter().enumerate().filter(is_least).count()
}

/// Adds the names. Sites without any are numbered from 0, as NumPy and pandas do.
pub(super) fn complete(all: &mut Vec<Row>) -> Result<(), Fault> {
    let Some(start) = all.iter().position(has_several_cells) else { return Ok(()) };
    // Notes may follow.
    let end = all.iter().rposition(|row| has_several_cells(row) || is_numeric(&row.cells[0])).map_or(0, |at| at + 1);
    let [header, body @ ..] = &all[start..end] else { return Ok(()) };
    let (line, width, height) = (header.line, header.cells.len(), end - start);
    let first_column = || body.iter().map(|row| &row.cells[0]);
    let is_indexed = header.cells[0].is_empty() && counts_from_zero(first_column());
    // One bad cell does not make the first row a header.
    let words_above = header.cells[1..].iter().filter(|cell| !is_time(cell)).count();
    let has_numbers_above = words_above <= usize::from(width > 3) && header.cells.iter().any(|cell| is_numeric(cell));
    let has_numbers_left = first_column().all(|cell| is_time(cell)) && first_column().any(|cell| is_numeric(cell));
    let check = |rows: &[Row], first: usize| {
        if diagonal(rows, first) * 2 > rows.len() {
            return Ok(());
        }
        let fault = "this is no matrix of latencies, because its diagonal does not have the shortest times";
        Err((Some(line), format!("{fault}. If it is a list, {NAME_THE_COLUMN}")))
    };
    if is_indexed && width > 2 && body.iter().all(|row| !is_time(&row.cells[1])) {
        all[start..end].iter_mut().for_each(|row| row.cells.rotate_left(1));
        all.iter_mut().for_each(|row| drop(row.cells.pop()));
    } else if is_indexed && !has_numbers_above && height == width {
        check(body, 1)?;
        let names = header.cells[1..].to_vec();
        all[start + 1..].iter_mut().zip(names).for_each(|(row, name)| row.cells[0] = name);
    } else if has_numbers_above && !has_numbers_left && height + 1 == width && !header.cells[0].is_empty() {
        check(&all[start..end], 1)?;
        let names = all[start..end].iter().map(|row| row.cells[0].clone());
        all.insert(start, Row { line, cells: [String::new()].into_iter().chain(names).collect() });
    } else if has_numbers_above && !has_numbers_left && height == width && counts_from_zero(header.cells[1..].iter()) {
        check(body, 1)?;
        all[start].cells = [String::new()].into_iter().chain(first_column().cloned()).collect();
    } else if has_numbers_left && height == width + 1 && is_header(header) && !header.cells[0].is_empty() {
        check(body, 0)?;
        let names = header.cells.clone();
        add_names(all, start + 1, &names);
        all[start].cells = [String::new()].into_iter().chain(names).collect();
    } else if has_numbers_above && is_time(&header.cells[0]) && !are_names(header, body) {
        // The first row of a lower triangle has only its diagonal.
        let start = start - usize::from(start > 0 && is_numeric(&all[start - 1].cells[0]));
        if end - start != width {
            let fault = format!("{} rows of {width} numbers are no square, so they are no matrix", end - start);
            return Err((Some(line), format!("{fault}. If they are a list, {NAME_THE_COLUMN}")));
        }
        check(&all[start..end], 0)?;
        let names: Vec<String> = (0..width).map(|site| site.to_string()).collect();
        add_names(all, start, &names);
        all.insert(start, Row { line, cells: [String::new()].into_iter().chain(names).collect() });
    }
    Ok(())
}

fn is_header(row: &Row) -> bool {
    counts_from_zero(row.cells.iter()) || !row.cells.iter().any(|cell| is_numeric(cell))
}

/// Tells numbers that name the columns, behind an empty corner, from the first row of a square with an empty diagonal.
fn are_names(header: &Row, body: &[Row]) -> bool {
    let numbers: Option<Vec<u64>> = header.cells[1..].iter().map(|cell| whole(cell)).collect();
    let Some(numbers) = numbers.filter(|_| header.cells[0].is_empty()) else { return false };
    let has_diagonal = body.iter().zip(1..).any(|(row, at)| row.cells.get(at).is_some_and(|cell| !cell.is_empty()));
    let rises = numbers.is_sorted_by(|left, right| left < right);
    has_diagonal || body.len() != numbers.len() || (rises && (numbers[0] <= 1 || numbers.len() > RISING_BY_CHANCE_MAX))
}

/// Puts the names in front of the rows from `start` on. The other rows get an empty cell at their end.
fn add_names(all: &mut [Row], start: usize, names: &[String]) {
    for (at, row) in all.iter_mut().enumerate() {
        match at.checked_sub(start).and_then(|site| names.get(site)) {
            Some(name) => row.cells.insert(0, name.clone()),
            None => row.cells.push(String::new()),
        }
    }
}
