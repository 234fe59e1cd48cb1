//! The summary of one hour of a point's readings, and the binary row in which a store keeps the hours of one day.
//!
//! Consumption is kept in two ways: as the *net* change of a counter that can count in both directions, and as the
//! *increase* of a counter that only rises, except when it is reset.
//!
//! In a row, each hour has these little-endian fields:
//!
//! - the times of its first and last reading, in milliseconds since the start of the day (u32 each)
//! - the number of its readings (u32)
//! - a bit for each quarter hour that has readings (u8)
//! - a bit for each of its 11 words that is not 0 (u16)
//! - the words that are not 0 (u64 each)
//!
//! The words are the bits of these f64 values: the minimum, the maximum, the sum, and each quarter's net change and
//! increase. The maximum and each increase are XORed with the preceding word. They often equal that word, and then
//! become 0 and take no space.
//!
//! A *supplement* can follow an hour. It has the same fields and times, and `SUPPLEMENT_FLAG` in place of the quarters.
//!
//! - Since version 2 of the format, it has the *checked* increase, which leaves false readings out. For each quarter in
//!   which that differs from the increase, its two words are the checked increase and the increase. What release 0.1.3
//!   has added to the hour afterwards shows as a difference between the two increases, and counts as checked too.
//! - Since version 3, it has the hour's `Course` if its count is 1: the last number as minimum and maximum, and the
//!   area as sum. Release 0.1.4 ignores these, and drops them when it writes the day again.

use std::iter::once;

use bytes::{Buf as _, BufMut as _, TryGetError};

use super::meter::MeterChange;
use super::{Amounts, HOUR, QUARTER_HOUR, day_of, hour_of};

/// The value of `quarter_mask` that identifies a supplement.
const SUPPLEMENT_FLAG: u8 = 1 << 4;

/// The number of f64 values of an hour: three statistics, and two values for each quarter.
const WORDS_PER_HOUR: usize = 11;

/// The error for a stored row that cannot be decoded.
#[derive(Debug)]
pub struct DamagedRow;

/// The statistics of a set of readings.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Totals {
    pub(super) count: u64,
    pub(super) min: f64,
    pub(super) max: f64,
    pub(super) sum: f64,
}

impl Totals {
    /// The statistics of no readings.
    pub(super) const EMPTY: Self = Self {
        count: 0,
        min: f64::INFINITY,
        max: f64::NEG_INFINITY,
        sum: 0.0,
    };

    fn from_reading(number: f64) -> Self {
        Self { count: 1, min: number, max: number, sum: number }
    }

    pub(super) fn add(&mut self, other: Self) {
        self.count += other.count;
        self.sum += other.sum;
        self.min = self.min.min(other.min);
        self.max = self.max.max(other.max);
    }
}

/// The course of a number from the first of some readings to the last, from which its mean over time follows.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Course {
    /// The sum of each number times the milliseconds until the next reading.
    pub(super) area: f64,
    pub(super) last_number: f64,
}

/// The summary of a point's readings in one hour.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct HourSummary {
    /// The time of the earliest reading.
    pub(super) first_at: i64,
    /// The time of the latest reading.
    pub(super) last_at: i64,
    pub(super) totals: Totals,
    /// `None` if all readings are equal, came out of order, or were summarised before version 3.
    course: Option<Course>,
    /// A bit for each quarter that has readings.
    quarter_mask: u8,
    /// The consumption in each quarter.
    changes: [MeterChange; 4],
    /// The checked increase in each quarter.
    checked: [f64; 4],
}

impl HourSummary {
    pub(super) fn new(at: i64) -> Self {
        Self {
            first_at: at,
            last_at: at,
            totals: Totals::EMPTY,
            course: None,
            quarter_mask: 0,
            changes: Default::default(),
            checked: [0.0; 4],
        }
    }

    pub(super) fn start(&self) -> i64 {
        hour_of(self.first_at)
    }

    /// Returns the course of the readings, if it is known.
    pub(super) fn course(&self) -> Option<Course> {
        let Totals { min, max, .. } = self.totals;
        let area = min * (self.last_at - self.first_at) as f64;
        self.course
            .or((min == max).then_some(Course { area, last_number: min }))
    }

    /// Adds a reading to the hour's statistics, without any consumption.
    pub(super) fn add(&mut self, at: i64, number: f64) {
        let is_constant = self.totals.min == number && self.totals.max == number;
        let continued = self.course().filter(|_| at >= self.last_at && !is_constant);
        self.course = continued.map(|Course { area, last_number }| Course {
            area: area + last_number * (at - self.last_at) as f64,
            last_number: number,
        });

        self.first_at = self.first_at.min(at);
        self.last_at = self.last_at.max(at);
        self.totals.add(Totals::from_reading(number));
        self.quarter_mask |= 1 << quarter_index(at);
    }

    /// Adds consumption to the quarter that contains `at`, without changing the hour's statistics.
    pub(super) fn add_consumption(&mut self, at: i64, change: MeterChange) {
        let quarter = quarter_index(at);
        self.quarter_mask |= 1 << quarter;
        self.changes[quarter].net += change.net;
        self.changes[quarter].increase += change.increase;
    }

    /// Returns the checked increase of the quarter that contains `at`.
    pub(super) fn checked_mut(&mut self, at: i64) -> &mut f64 {
        &mut self.checked[quarter_index(at)]
    }

    /// Converts the consumption of the quarter that contains `at` to another unit.
    pub(super) fn convert_quarter(&mut self, at: i64, factor: f64) {
        let quarter = quarter_index(at);
        self.changes[quarter].net *= factor;
        self.changes[quarter].increase *= factor;
        self.checked[quarter] *= factor;
    }

    /// Returns the start and the consumption of each quarter that has readings.
    pub(super) fn quarters(&self) -> impl Iterator<Item = (i64, Amounts)> {
        let start = self.start();
        let seen = (0..4).filter(|quarter| self.quarter_mask & (1 << quarter) != 0);
        seen.map(move |quarter| {
            let amounts = Amounts {
                net: self.changes[quarter].net,
                plain: self.changes[quarter].increase,
                checked: self.checked[quarter],
            };
            (start + quarter as i64 * QUARTER_HOUR, amounts)
        })
    }

    /// Returns the record that holds the checked increases and the course, or `None` if the hour needs none.
    fn supplement(&self) -> Option<Self> {
        let changes = std::array::from_fn(|quarter| {
            let increase = self.changes[quarter].increase;
            let checked = self.checked[quarter];
            if checked == increase {
                MeterChange::default()
            } else {
                MeterChange { net: checked, increase }
            }
        });

        let (count, last_number, area) = self.course.map_or((0, 0.0, 0.0), |it| (1, it.last_number, it.area));
        let totals = Totals {
            count,
            min: last_number,
            max: last_number,
            sum: area,
        };
        (count > 0 || changes != [MeterChange::default(); 4]).then(|| Self {
            totals,
            quarter_mask: SUPPLEMENT_FLAG,
            changes,
            ..self.clone()
        })
    }

    fn apply_supplement(&mut self, supplement: &Self) {
        let Totals { count, min: last_number, sum: area, .. } = supplement.totals;
        self.course = (count > 0).then_some(Course { area, last_number });

        for (quarter, stored) in supplement.changes.iter().enumerate() {
            let increase = self.changes[quarter].increase;
            let added_since = if increase == stored.increase {
                0.0
            } else {
                increase - stored.increase
            };
            self.checked[quarter] = stored.net + added_since;
        }
    }
}

/// Returns which quarter of its hour contains `at`.
fn quarter_index(at: i64) -> usize {
    (at.rem_euclid(HOUR) / QUARTER_HOUR) as usize
}

/// Encodes the hours of the day that starts at `day` as a row.
pub(super) fn encode_row(day: i64, hours: &[HourSummary]) -> Vec<u8> {
    let pair = |one: f64, other: f64| [one.to_bits(), one.to_bits() ^ other.to_bits()];

    let mut row = Vec::new();
    for record in hours
        .iter()
        .flat_map(|hour| once(hour.clone()).chain(hour.supplement()))
    {
        let HourSummary {
            first_at, last_at, totals, quarter_mask, changes, ..
        } = record;
        let changes = changes.iter().flat_map(|change| pair(change.net, change.increase));
        let words = pair(totals.min, totals.max)
            .into_iter()
            .chain([totals.sum.to_bits()])
            .chain(changes);
        let word_mask: u16 = words
            .clone()
            .enumerate()
            .map(|(index, word)| u16::from(word != 0) << index)
            .sum();

        row.put_u32_le((first_at - day) as u32);
        row.put_u32_le((last_at - day) as u32);
        row.put_u32_le(totals.count as u32);
        row.put_u8(quarter_mask);
        row.put_u16_le(word_mask);
        words.filter(|&word| word != 0).for_each(|word| row.put_u64_le(word));
    }

    row
}

pub(super) fn decode_row(day: i64, mut row: &[u8]) -> Result<Vec<HourSummary>, DamagedRow> {
    let mut hours: Vec<HourSummary> = Vec::with_capacity(24);
    while !row.is_empty() {
        let record = decode_hour(day, &mut row).map_err(|_| DamagedRow)?;
        if record.quarter_mask != SUPPLEMENT_FLAG {
            hours.push(record);
        } else if let Some(hour) = hours.last_mut().filter(|hour| hour.start() == record.start()) {
            hour.apply_supplement(&record);
        }
    }

    let is_valid = |hour: &HourSummary| {
        day_of(hour.first_at) == day && hour_of(hour.last_at) == hour.start() && hour.first_at <= hour.last_at
    };
    if hours.iter().all(is_valid) {
        Ok(hours)
    } else {
        Err(DamagedRow)
    }
}

fn decode_hour(day: i64, row: &mut &[u8]) -> Result<HourSummary, TryGetError> {
    let first_at = day + i64::from(row.try_get_u32_le()?);
    let last_at = day + i64::from(row.try_get_u32_le()?);
    let count = row.try_get_u32_le()?.into();
    let quarter_mask = row.try_get_u8()?;
    let word_mask = row.try_get_u16_le()?;

    let mut words = [0; WORDS_PER_HOUR];
    for (index, word) in words.iter_mut().enumerate() {
        if word_mask & (1 << index) != 0 {
            *word = row.try_get_u64_le()?;
        }
    }

    // Words 0 to 2 are the minimum, the maximum and the sum, followed by two words for each quarter. `paired` undoes
    // the XOR, and returns the value that follows the one at `index`.
    let plain = |index: usize| f64::from_bits(words[index]);
    let paired = |index: usize| f64::from_bits(words[index] ^ words[index + 1]);
    let changes = [3, 5, 7, 9].map(|index| MeterChange { net: plain(index), increase: paired(index) });
    Ok(HourSummary {
        first_at,
        last_at,
        totals: Totals {
            count,
            min: plain(0),
            max: paired(0),
            sum: plain(2),
        },
        course: None,
        quarter_mask,
        changes,
        checked: changes.map(|change| change.increase),
    })
}
