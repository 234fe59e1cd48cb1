//! Keeps the tests of stored samples independent of the date. Each package includes this file by its path.

use std::time::UNIX_EPOCH;

const YEAR: u64 = 366 * 86_400_000;

/// The distance from a sample's time to the present. A dump and its responses must share one.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Shift {
    /// The Unix millisecond of the sample that becomes the present.
    last: i64,
    /// Negative if the clock is before the sample's time.
    milliseconds: i64,
}

impl Shift {
    pub(crate) fn to_present(last: i64) -> Self {
        let now = i64::try_from(UNIX_EPOCH.elapsed().unwrap().as_millis()).unwrap();
        Self { last, milliseconds: now - last }
    }

    /// Moves the Unix milliseconds in a text.
    ///
    /// Times are also inside JSON columns, so any number within a year of `last` counts as one.
    pub(crate) fn apply(self, text: &str) -> String {
        let mut moved = String::new();
        for piece in text.split_inclusive(|next: char| !next.is_alphanumeric()) {
            let word = piece.trim_end_matches(|last: char| !last.is_alphanumeric());
            match word.parse::<i64>() {
                Ok(time) if time.abs_diff(self.last) < YEAR => moved += &(time + self.milliseconds).to_string(),
                _ => moved += word,
            }
            moved += &piece[word.len()..];
        }
        moved
    }
}
