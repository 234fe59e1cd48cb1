//! Tests the checked counting and the conversion of units, with summaries that are stored between readings.

use rand::{RngExt as _, SeedableRng as _};
use rand_xoshiro::Xoshiro256PlusPlus;

use super::units::unit_mark;
use super::*;

const MINUTE: i64 = 60_000;

/// The rows and the progress of one point, as a store keeps them.
#[derive(Default)]
pub(crate) struct StoredSummaries {
    rows: BTreeMap<i64, Vec<u8>>,
    progress: Option<String>,
}

impl StoredSummaries {
    /// Adds readings as a store's pass does, which loads only the days that it needs.
    pub(crate) fn run_pass(&mut self, readings: &[(i64, Sample)]) {
        let days = covering_ranges(readings.iter().map(|(at, _)| *at), DAY);
        let mut summaries = self.load(days);
        for (at, sample) in readings {
            summaries.add_sample(*at, sample);
        }
        self.load_days(summaries.days_to_amend(), &mut summaries);

        self.rows.extend(summaries.rows());
        self.progress = Some(summaries.progress.to_json());
    }

    /// Makes the summaries those of release 0.1.3, whose only counting is the plain one.
    pub(crate) fn forget_checked_amounts(&mut self) {
        let mut summaries = self.load(Vec::from_iter(Some(0..i64::MAX)));
        for hour in summaries.days.values_mut().flatten() {
            for (start, amounts) in Vec::from_iter(hour.quarters()) {
                *hour.checked_mut(start) = amounts.plain;
            }
        }
        self.rows = summaries.rows().collect();
    }

    pub(crate) fn load(&self, days: Vec<Range<i64>>) -> Summaries {
        let progress = self.progress.as_deref().map(SummaryProgress::parse);
        let mut summaries = Summaries::new(progress.unwrap_or_default());
        assert!(summaries.damaged.is_empty());
        self.load_days(days, &mut summaries);
        summaries
    }

    fn load_days(&self, days: Vec<Range<i64>>, summaries: &mut Summaries) {
        for (&day, row) in days.into_iter().flat_map(|range| self.rows.range(range)) {
            summaries.load_day(day, row).unwrap();
        }
    }

    /// Returns the sum of the quarters that start within `times`.
    fn sum(&self, times: Range<i64>) -> Amounts {
        let summaries = self.load(Vec::from_iter(Some(day_of(times.start)..times.end)));
        let mut sum = Amounts::default();
        for (_, amounts) in summaries.quarters().filter(|(start, _)| times.contains(start)) {
            sum.net += amounts.net;
            sum.plain += amounts.plain;
            sum.checked += amounts.checked;
        }
        sum
    }
}

pub(crate) fn mark(from: &str, to: &str) -> Sample {
    Sample::from_value(&unit_mark(from, to).unwrap()).unwrap()
}

/// Reads numbers that are separated by spaces. `kWh>Wh` is the mark of a new unit.
pub(crate) fn samples(text: &str) -> impl Iterator<Item = Sample> {
    text.split(' ').map(|word| match word.split_once('>') {
        Some((from, to)) => mark(from, to),
        None => Sample::Number(word.parse().unwrap()),
    })
}

/// Returns the consumption of readings that come `interval` apart, each in a pass of its own.
fn count(readings: &str, interval: i64) -> Amounts {
    let mut stored = StoredSummaries::default();
    for (index, sample) in samples(readings).enumerate() {
        stored.run_pass(&[(index as i64 * interval, sample)]);
    }
    stored.sum(0..100 * DAY)
}

#[track_caller]
fn assert_checked(cases: &[(&str, f64)]) {
    for &(readings, expected) in cases {
        for interval in [1, 10 * MINUTE, HOUR, DAY] {
            let checked = count(readings, interval).checked;
            assert!(
                (checked - expected).abs() < 1e-6,
                "{readings}, every {interval} ms: {checked}"
            );
        }
    }
}

#[test]
fn a_false_reading_books_nothing_if_the_total_soon_returns() {
    assert_checked(&[
        ("549.73 1.2 549.8", 0.07),
        ("549.73 65535 549.8", 0.07),
        ("549.73 560 549.8", 0.07),
        ("549.7 549.73 3.4e38 549.8 549.9", 0.2),
        ("549.73 1.2 65535 4294967295 0 549.8", 0.07),
        ("549.7 549.73 1.2 300 549.8", 0.1),
        ("549.73 1.2 1.3 1.4 1.5 1.6 549.8", 0.07),
        ("500 0 0 0 0 0 0 0 0 502", 2.0),
        ("500 1 501 1 502 1 503 1 504 1 505 1 506 1 507 1 508", 8.0),
        ("100 102 101.9 103", 3.0),
        ("100 -1 103", 3.0),
        ("1 65535 2", 1.0),
        ("9 10 65535 0.5", 1.5),
        ("0 0.1 0.2 0 65535 0.1", 0.3),
    ]);

    assert!((count("549.73 1.2 549.8", 1).plain - 549.8).abs() < 1e-6);
}

#[test]
fn resets_and_lost_totals_count_what_was_used() {
    assert_checked(&[
        ("46.9 47 45 45.3", 0.4),
        ("46.9 47 45 45.3 46 47.1", 2.2),
        ("45 46 46.9 47 45.1 45.2", 2.1),
        ("100 102 3", 5.0),
        ("0 1 0 1 0 1", 3.0),
        ("0 5 10 0 5 10 0 5 10", 30.0),
        ("0.2 5 10 0.21 5 10.1", 19.9),
        ("11.9 12 0.2 6 12.1", 12.2),
        ("0.1 8 0.2 8.1 0.21 8.2", 24.2),
        ("549.73 1.2 1.3 1.4 1.5 1.6 1.7", 1.7),
        ("100 101 5000 5001", 4901.0),
    ]);
}

#[test]
fn an_impossible_first_step_is_the_baseline() {
    assert_checked(&[
        ("0 8123.4 8123.5", 0.1),
        ("0 0 8123.4 8123.4 8123.5 8124", 0.6),
        ("1.2 8123.4 8123.5", 0.1),
        ("549.73 65535 65535.1 549.8", 0.07),
        ("0 2 2.1", 2.1),
        ("100 200 200.1", 100.1),
    ]);
}

#[test]
fn a_changed_unit_is_converted_and_a_corrected_label_is_not() {
    let cases = [
        ("1500 1501 kWh>Wh 1501200 1501700", 1700.0),
        ("1500000 1501000 Wh>kWh 1501.2 1501.7", 1.7),
        ("1500 1501 kWh>Wh", 1000.0),
        ("1500 1501 kWh>Wh Wh>kWh 1502", 2.0),
        ("1500 1501 kWh>Wh 1502000 Wh>MWh 1.503", 0.003),
        ("2000 2500 L>m³ 2.75", 0.75),
        ("1500 1501 Wh>kWh 1502", 2.0),
    ];
    for (readings, expected) in cases {
        for interval in [1, 10 * MINUTE, DAY] {
            let Amounts { net, plain, checked } = count(readings, interval);
            let is_right = [net, plain, checked]
                .iter()
                .all(|amount| (amount - expected).abs() < 1e-6);
            assert!(is_right, "{readings}, every {interval} ms: {net}, {plain}, {checked}");
        }
    }

    // A report and a description can overtake each other.
    assert_checked(&[
        ("1500 1501 1501200 kWh>Wh 1501700", 1700.0),
        ("1500 1501 kWh>Wh 0 1501700", 1700.0),
    ]);
    assert_eq!(unit_mark("kWh", "L"), None);
}

#[test]
fn a_temperature_needs_no_room_for_checked_amounts() {
    let mut random = Xoshiro256PlusPlus::seed_from_u64(1);
    let mut summaries = Summaries::default();
    let mut temperature = 20.0;
    for at in (0..3 * DAY).step_by(5 * MINUTE as usize) {
        temperature += f64::from(random.random_range(-2..=2)) / 10.0;
        summaries.add(at, temperature);
    }

    let later_quarters = Vec::from_iter(summaries.quarters().filter(|&(start, _)| start >= DAY));
    let differing = later_quarters
        .iter()
        .filter(|(_, amounts)| amounts.plain != amounts.checked);
    let differing = differing.count();
    assert!(differing < later_quarters.len() / 10, "{differing} quarters differ");
}

/// A meter whose true consumption is known.
struct SimulatedMeter {
    random: Xoshiro256PlusPlus,
    resets_daily: bool,
    /// The index in `UNITS` of the unit in which it reports.
    unit: usize,
    /// The total that it shows, in Wh.
    total: f64,
    readings: Vec<(i64, Sample)>,
    /// The true consumption in Wh, by the day of the next true reading.
    used: BTreeMap<i64, f64>,
    /// The counts of its faults: false readings, resets, lost totals and new units.
    faults: [usize; 4],
}

const UNITS: [(&str, f64); 3] = [("Wh", 1.0), ("kWh", 1e3), ("MWh", 1e6)];

impl SimulatedMeter {
    /// Reports for a month. A fault is followed by some true readings, and keeps clear of the daily reset.
    fn run(seed: u64) -> Self {
        let mut meter = Self {
            random: Xoshiro256PlusPlus::seed_from_u64(seed),
            resets_daily: seed.is_multiple_of(2),
            unit: 1,
            total: if seed.is_multiple_of(2) { 0.0 } else { 500_000.0 },
            readings: Vec::new(),
            used: BTreeMap::new(),
            faults: [0; 4],
        };
        meter.report(0, meter.total);

        let mut at = 0;
        let mut calm_readings = 0;
        while at < 30 * DAY {
            let previous_at = at;
            let is_clear = !meter.resets_daily || (8 * HOUR..21 * HOUR).contains(&(at % DAY));
            calm_readings += 1;
            if calm_readings > 3 && is_clear && meter.random.random_ratio(1, 8) {
                at = meter.cause_fault(at);
                calm_readings = 0;
            }

            at += meter.random.random_range(MINUTE..20 * MINUTE);
            if meter.resets_daily && day_of(at) != day_of(previous_at) {
                meter.total = 0.0;
                meter.faults[1] += 1;
            }

            let amount = f64::from(meter.random.random_range(20..60));
            meter.total += amount;
            *meter.used.entry(day_of(at)).or_default() += amount;
            meter.report(at, meter.total);
        }
        meter
    }

    fn report(&mut self, at: i64, watt_hours: f64) {
        self.readings
            .push((at, Sample::Number(watt_hours / UNITS[self.unit].1)));
    }

    /// Causes a fault just after `at`. Returns the time of its last reading.
    fn cause_fault(&mut self, mut at: i64) -> i64 {
        match self.random.random_range(0..40) {
            0 => {
                let former_unit = self.unit;
                self.unit = (former_unit + self.random.random_range(1..3)) % 3;
                self.readings
                    .push((at + 1, mark(UNITS[former_unit].0, UNITS[self.unit].0)));
                self.faults[3] += 1;
            }
            1 if self.total > 20_000.0 => {
                self.total *= 0.95;
                self.report(at + 1, self.total);
                self.faults[2] += 1;
            }
            _ => {
                for _ in 0..self.random.random_range(1..=checked::EXCURSION_LEVELS_MAX) {
                    at += self.random.random_range(1..20 * MINUTE);
                    let false_total = [0.0, 1.2, -1.0, 6.5535e9, 3.4e38][self.random.random_range(0..5)];
                    self.report(at, false_total);
                }
                self.faults[0] += 1;
            }
        }
        at + 1
    }
}

#[test]
fn seeded_meters_with_false_readings_resets_and_new_units_count_their_true_consumption() {
    let mut faults = [0; 4];
    for seed in 0..12 {
        let mut meter = SimulatedMeter::run(seed);
        let mut stored = StoredSummaries::default();
        let mut rest = &meter.readings[..];
        while !rest.is_empty() {
            let pass_size = meter.random.random_range(1..=rest.len().min(30));
            stored.run_pass(rest.split_off(..pass_size).unwrap());
        }

        for (&day, &used) in &meter.used {
            let counted = stored.sum(day..day + DAY).checked * UNITS[meter.unit].1;
            assert!(
                (counted - used).abs() < 1e-3,
                "seed {seed}, day {}: {counted} for {used}",
                day / DAY
            );
        }
        faults = std::array::from_fn(|kind| faults[kind] + meter.faults[kind]);
    }

    assert!(faults.iter().all(|&count| count > 20), "{faults:?}");
}
