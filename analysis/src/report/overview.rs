//! The report's first screen: one sentence of result, two figures, and the table of sizes and settings.

use crate::clusters::{CLUSTERS_MIN, Group, TAIL_EVENTS};
use crate::plot::overview::{Series, informed, times};
use crate::plot::{Figure, PlotError};
use crate::report::format::{count, ms, significant};
use crate::report::sheet::{Cell, Columns, Sheet};
use crate::result::Supplement;
use crate::simulated::FALSE_ALARMS;
use crate::stats::Interval;

/// Most sizes of the first setting, and most other settings, whose curves are on the first screen.
const SERIES_MAX: usize = 4;

/// Returns the result in one sentence: the first setting at its smallest and largest size, and the slowest other one.
pub(super) fn sentence(supplement: &Supplement) -> String {
    let groups = &supplement.groups;
    let first: Vec<&Group> = groups.iter().filter(|group| group.setting == 0).collect();
    let (Some(smallest), Some(largest)) = (first.first(), first.last()) else {
        return "There is no result: the log has no events.".to_owned();
    };
    let others = largest_of_other_settings(groups);
    let other = others.iter().max_by(|a, b| a.all_know_ms().total_cmp(&b.all_know_ms()));
    let mut text = "The median event".to_owned();
    if first.len() > 1 && smallest.all_know_ms().is_finite() {
        let verb = if largest.all_know_ms().is_finite() { "and" } else { "but did not reach" };
        text.push_str(&format!(
            " reached {} {} {verb} {} {}",
            nodes(smallest),
            outcome(smallest),
            nodes(largest),
            outcome(largest)
        ));
    } else {
        text.push_str(&format!(" {} {} {}", verb(largest), nodes(largest), outcome(largest)));
    }
    if let Some(other) = other {
        text.push_str(&format!("; under \"{}\" it {} {} {}", other.label, verb(other), nodes(other), outcome(other)));
    }
    let sum = |of: fn(&Group) -> u64| groups.iter().map(of).sum::<u64>();
    let (in_time, due) = (sum(|group| group.events.in_time), sum(|group| group.events.due));
    if in_time < due {
        text.push_str(&format!("; {} of {} deliveries were in time", count(in_time), count(due)));
    }
    text + "."
}

fn nodes(group: &Group) -> String {
    let size = group.key.size;
    let are_all_due = group.events.curves.iter().all(|curve| curve.expected == size as usize);
    if are_all_due { format!("all {size} nodes") } else { format!("all awake nodes of {size}") }
}

fn verb(group: &Group) -> &'static str {
    if group.all_know_ms().is_finite() { "reached" } else { "did not reach" }
}

/// Returns the time of a group with its tail: "in 663 ms (slowest: 912 ms)".
fn outcome(group: &Group) -> String {
    if group.all_know_ms().is_infinite() {
        return "in time".to_owned();
    }
    let name = if group.has_percentile() { "99 %" } else { "slowest" };
    let tail = if group.tail_ms().is_finite() { duration(group.tail_ms()) } else { "unfinished".to_owned() };
    format!("in {} ({name}: {tail})", duration(group.all_know_ms()))
}

fn duration(value: f64) -> String {
    format!("{} ms", ms(value))
}

fn largest_of_other_settings(groups: &[Group]) -> Vec<&Group> {
    groups.chunk_by(|a, b| a.setting == b.setting).skip(1).filter_map(<[Group]>::last).collect()
}

/// Draws informed nodes against time, and time against N. Without events there is no figure.
pub(super) fn figures(supplement: &Supplement) -> Result<Vec<Figure>, PlotError> {
    let groups = &supplement.groups;
    if groups.is_empty() {
        return Ok(Vec::new());
    }
    let series = |group| Series { group, band: supplement.band(&group.key) };
    let first: Vec<&Group> = groups.iter().filter(|group| group.setting == 0).collect();
    let others = largest_of_other_settings(groups);
    let shown = first[first.len().saturating_sub(SERIES_MAX)..].iter().chain(others.iter().take(SERIES_MAX));
    let shown: Vec<Series<'_>> = shown.map(|group| series(*group)).collect();
    Ok(vec![informed(&shown, groups.len())?, times(&groups.iter().map(series).collect::<Vec<_>>())?])
}

/// Returns the table with a row for each size and setting. It has no column that would be empty.
pub(super) fn sheet(supplement: &Supplement) -> Sheet {
    let groups = &supplement.groups;
    let rows = groups.iter().filter(|group| supplement.band(&group.key).is_some()).count();
    let limits = |group: &Group| supplement.band(&group.key)?.limits(group.clusters.len(), rows);
    let tail = match groups.iter().filter(|group| group.has_percentile()).count() {
        0 => "slowest, ms",
        all if all == groups.len() => "99 %, ms",
        _ => "99 % or slowest, ms",
    };
    Columns::of(groups.iter().collect())
        .add("N", "size", |it| Cell::whole(it.key.size as usize))
        .add("setting", "setting", |it| Cell::text(&it.key.setting).shown_as(&it.label))
        .add("all know, ms", "all_know_ms", |it| Cell::number(it.all_know_ms()))
        .add_if_any("95 % interval", "low_ms high_ms", |it| Cell::maybe(it.interval(), range))
        .add(tail, "tail_ms tail_percentile", |it| {
            Cell::new(ms(it.tail_ms()), &[it.tail_ms(), if it.has_percentile() { 99.0 } else { 100.0 }])
        })
        .add_if_any("simulated, ms", "simulated_low_ms simulated_high_ms", |it| {
            Cell::maybe(supplement.band(&it.key), |band| range(band.all_know))
        })
        .add_if_any("band", "band", |it| Cell::maybe(limits(it), |limits| mark(it.all_know_ms(), limits)))
        .add("clusters", "clusters", |it| Cell::whole(it.clusters.len()))
        .add("events", "events", |it| Cell::whole(it.events.curves.len()))
        .add("in time", "in_time_percent", |it| Cell::percent(it.events.in_time, it.events.due))
        .add("late", "late", |it| Cell::count(it.events.late))
        .add_if_any("limits of chance, ms", "chance_low_ms chance_high_ms", |it| Cell::maybe(limits(it), range))
        .sheet
}

pub(super) fn range(Interval { low, high }: Interval) -> Cell {
    let end = |value: f64| if value.is_finite() { significant(value.max(0.0)) } else { "∞".to_owned() };
    Cell::new(format!("{}–{}", end(low), end(high)), &[low.max(0.0), high])
}

fn mark(value: f64, limits: Interval) -> Cell {
    // simulated.csv has whole microseconds.
    const ROUNDING_MS: f64 = 0.001;
    if value > limits.high + ROUNDING_MS {
        Cell::text("above").shown_as("▲ ABOVE")
    } else if value < limits.low - ROUNDING_MS {
        Cell::text("below").shown_as("▼ BELOW")
    } else {
        Cell::text("within")
    }
}

/// Explains the table, and says why there is no band or no interval.
pub(super) fn explanation(supplement: &Supplement) -> String {
    let groups = &supplement.groups;
    let mut text = format!(
        "\"All know\" is a cluster's median time until every node that stayed and was awake knew an event; of several \
         clusters, their mean. An event that a node still lacked at the end of its wait counts as infinitely slow. \
         Beside it is the 99 % value, or the slowest of fewer than {TAIL_EVENTS} events. "
    );
    if groups.iter().all(|group| group.clusters.len() < CLUSTERS_MIN) {
        text.push_str(&format!("An interval needs {CLUSTERS_MIN} clusters or more (the plan's key repeat). "));
    } else {
        text.push_str("The interval is Student's, over the clusters. ");
    }
    let clusters = groups.iter().filter_map(|group| supplement.band(&group.key)).map(|band| band.clusters.len()).min();
    text + &match (&supplement.simulated, clusters) {
        (Err(absent), _) => absent.to_string(),
        (Ok(_), None) => {
            "There is no band of simulated clusters: simulated.csv has other sizes or settings.".to_owned()
        }
        (Ok(_), Some(clusters)) => format!(
            "The band holds the middle 95 % of {clusters} simulated clusters. A row is marked if it is beyond the limits \
             of chance, which are set so that about {:.0} % of all reports have a mark without a cause. A busy machine \
             puts rows above them.",
            100.0 * FALSE_ALARMS
        ),
    }
}
