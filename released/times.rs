//! Keeps the tests of stored samples independent of the date. Each package includes this file by its path.

use std::time::UNIX_EPOCH;

/// Moves the Unix milliseconds in a text, such as a dump of a database, so that `last` is now.
///
/// Times are also inside JSON columns, so any number within a year of `last` counts as one.
pub(crate) fn move_to_present(text: &str, last: i64) -> String {
    let shift = i64::try_from(UNIX_EPOCH.elapsed().unwrap().as_millis()).unwrap() - last;
    let is_time = |number: &i64| number.abs_diff(last) < 366 * 86_400_000;
    let mut moved = String::new();
    for piece in text.split_inclusive(|next: char| !next.is_alphanumeric()) {
        let word = piece.trim_end_matches(|last: char| !last.is_alphanumeric());
        moved += &word.parse().ok().filter(is_time).map_or_else(|| word.to_owned(), |time| (time + shift).to_string());
        moved += &piece[word.len()..];
    }
    moved
}
