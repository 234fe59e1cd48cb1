//! Builds the figures and the table at the top of the report of a *sweep*, a plan that varies one key over several
//! values. They show time and cost against the swept value.
//!
//! A *series* is a setting as the plan's file states it, before the sweep turns it into one setting per value.

use event_log::plan::SweepPoint;

use crate::clusters::Group;
use crate::plot::style::QUALITATIVE;
use crate::plot::sweep::{Point, Values, figure};
use crate::plot::{Figure, PlotError};
use crate::report::overview::range;
use crate::report::page::Page;
use crate::report::sheet::{Cell, Columns};
use crate::result::Supplement;

/// The measurements of one cluster size and setting, with their position in the sweep.
#[derive(Clone, Copy)]
struct Row<'a> {
    group: &'a Group,
    /// The swept value, or `None` if the sweep does not apply to this setting.
    point: Option<&'a SweepPoint>,
}

impl Row<'_> {
    fn series(&self) -> &str {
        self.point.map_or(&self.group.key.setting, |point| &point.series)
    }
}

/// Adds the figures and the table, if the plan has a sweep.
pub(super) fn section(supplement: &Supplement, page: &mut Page) -> Result<(), PlotError> {
    let plan = &supplement.extras.plan;
    let groups = &supplement.groups;
    let Some(key) = plan.extensions.sweep.as_ref().filter(|_| !groups.is_empty()) else {
        return Ok(());
    };

    let rows: Vec<Row<'_>> = groups
        .iter()
        .map(|group| Row { group, point: plan.sweep_point(&group.key.setting) })
        .collect();

    // Each line of a figure holds the rows of one series at one size.
    let mut lines: Vec<Vec<Row<'_>>> = Vec::new();
    for row in &rows {
        match lines
            .iter_mut()
            .find(|line| line[0].series() == row.series() && line[0].group.key.size == row.group.key.size)
        {
            Some(line) => line.push(*row),
            None => lines.push(vec![*row]),
        }
    }
    lines.sort_by_key(|line| std::cmp::Reverse(line[0].group.key.size));

    page.beside(figures(key, &rows, &lines)?);

    let has_series = rows.iter().any(|row| row.series() != rows[0].series());
    let sheet = Columns::of(lines.concat())
        .add("N", "size", |it| Cell::whole(it.group.key.size as usize))
        .add("", "setting", |it| Cell::text(&it.group.key.setting))
        .add(if has_series { "series" } else { "" }, "series", |it| {
            Cell::text(if has_series { it.series() } else { "" })
        })
        .add("", "key", |_| Cell::text(key))
        .add(key, "value", |it| {
            Cell::maybe(it.point, |point| Cell::text(&point.value))
        })
        .add("", "number", |it| {
            Cell::optional(it.point.and_then(|point| point.number))
        })
        .add("", "unit", |it| Cell::maybe(it.point, |point| Cell::text(&point.unit)))
        .add("all know, ms", "all_know_ms", |it| Cell::number(it.group.all_know_ms()))
        .add_if_any("95 % interval", "low_ms high_ms", |it| {
            Cell::maybe(it.group.interval(), range)
        })
        .add("unfinished events", "unfinished events", |it| {
            Cell::share(it.group.unfinished(), it.group.events.curves.len())
        })
        .add("datagrams per node and s", "datagrams_per_s", |it| {
            Cell::optional(it.group.cost.datagrams_per_second)
        })
        .add("bytes per node and s", "bytes_per_s", |it| {
            Cell::optional(it.group.cost.bytes_per_second)
        })
        .sheet;
    page.table("sweep", sheet);
    Ok(())
}

/// Draws time, datagrams and bytes against the swept `key`. `lines` holds the same `rows`, grouped by series and size.
fn figures(key: &str, rows: &[Row<'_>], lines: &[Vec<Row<'_>>]) -> Result<Vec<Figure>, PlotError> {
    let mut values: Vec<(&str, Option<f64>)> = Vec::new();
    for point in rows.iter().filter_map(|row| row.point) {
        if !values.iter().any(|(text, _)| *text == point.value) {
            values.push((&point.value, point.number));
        }
    }
    let axis = Values::of(
        key,
        rows.iter().find_map(|row| row.point).map_or("", |point| &point.unit),
        &values,
    );

    let has_series = rows.iter().any(|row| row.series() != rows[0].series());
    let draw = |name: &str, [what, quantity]: [&str; 2], caption: &str, of: fn(&Group) -> Option<f64>| {
        let point = |row: &Row<'_>| Point {
            value: row
                .point
                .and_then(|point| values.iter().position(|(text, _)| *text == point.value)),
            y: of(row.group).unwrap_or(f64::NAN),
            interval: row.group.interval().filter(|_| name == "sweep-time"),
        };
        let named = |line: &Vec<Row<'_>>| {
            let series = if has_series {
                format!(", {}", line[0].series())
            } else {
                String::new()
            };
            (
                format!("N = {}{series}", line[0].group.key.size),
                line.iter().map(point).collect(),
            )
        };

        let shown: Vec<(String, Vec<Point>)> = lines.iter().take(QUALITATIVE.len()).map(named).collect();
        let more = if shown.len() < lines.len() {
            " The table has more sizes and series."
        } else {
            ""
        };
        figure(
            name,
            [&format!("{what} against {key}"), quantity],
            format!("{caption}{more}"),
            &axis,
            &shown,
        )
    };

    let mut time = "Median time until all know.".to_owned();
    if rows.iter().any(|row| row.group.interval().is_some()) {
        time.push_str(" Bars: 95 % intervals over clusters.");
    }
    if rows.iter().any(|row| row.group.all_know_ms().is_infinite()) {
        time.push_str(" A time that was not reached has no point.");
    }
    let sent = "All that a node sent during the run, including what a loss dropped at the sender.";

    Ok(vec![
        draw("sweep-time", ["Time", "time until all know (ms)"], &time, |it| {
            Some(it.all_know_ms())
        })?,
        draw(
            "sweep-datagrams",
            ["Datagrams", "datagrams per node and second"],
            sent,
            |it| it.cost.datagrams_per_second,
        )?,
        draw(
            "sweep-bytes",
            ["Bytes", "bytes per node and second"],
            "Their UDP payload.",
            |it| it.cost.bytes_per_second,
        )?,
    ])
}
