//! Tells an outage from a value that has merely not changed.
//!
//! Many devices report only changes, so a silence alone means nothing. It is an *outage* if the point had been
//! reporting steadily until then. The input is a point's history in *stretches*: summaries of up to an hour each.

use super::hour::HourSummary;
use super::{DAY, HOUR};

/// The time before a silence from which a point's rhythm is judged.
pub(super) const RHYTHM_SPAN: i64 = DAY;

/// The longest silence that is never an outage. An unchanged value is stored only every quarter of an hour.
const HARMLESS_SILENCE_MAX: i64 = 35 * 60_000;

/// A silence is an outage if it is this many times as long as the longest pause before it.
const SILENCE_FACTOR: i64 = 3;

/// A point reports steadily once it has done so for an hour, and for this many times its longest pause.
const STEADY_PAUSES_MIN: i64 = 5;

/// Returns whether the silence between the last of the `stretches` and the time `end` is an outage. The stretches are
/// those since the previous outage, in order of time.
pub(super) fn is_outage(stretches: &[HourSummary], end: i64) -> bool {
    let Some(last) = stretches
        .last()
        .filter(|last| end - last.last_at > HARMLESS_SILENCE_MAX)
    else {
        return false;
    };

    let recent = &stretches[stretches.partition_point(|stretch| stretch.last_at < last.last_at - RHYTHM_SPAN)..];
    let pauses_between = recent.windows(2).map(|pair| pair[1].first_at - pair[0].last_at);
    let pauses_within = recent
        .iter()
        .map(|stretch| (stretch.last_at - stretch.first_at) / (stretch.totals.count as i64 - 1).max(1));
    let longest_pause = pauses_between.chain(pauses_within).max().unwrap_or(0);

    let is_steady = last.last_at - recent[0].first_at >= HOUR.max(STEADY_PAUSES_MIN * longest_pause);
    is_steady && end - last.last_at > SILENCE_FACTOR * longest_pause && !has_just_stopped(recent)
}

/// Returns whether the number has just fallen to 0, as the power of a washer does, which then has nothing to report.
fn has_just_stopped(stretches: &[HourSummary]) -> bool {
    let [.., previous, last] = stretches else {
        return false;
    };
    let last_number = |stretch: &HourSummary| stretch.course().map_or(stretch.totals.min, |it| it.last_number);
    last_number(last) == 0.0 && (last.totals.max != 0.0 || last_number(previous) != 0.0)
}
