//! Builds the figures and the table at the top of the report of a *sweep*, a plan that varies one key over several
//! values. They show time and cost against the swept value.
//!
//! A *series* is a setting as the plan's file states it, before the sweep turns it into one setting per value. The
//! data come from the `StudySupplement`, which has the plan, and a `ClusterGroup` for each cluster size and setting.

use event_log::plan::SweepPoint;

use crate::clusters::ClusterGroup;
use crate::plot::style::QUALITATIVE;
use crate::plot::sweep::{Measurement, SweepAxis, figure};
use crate::plot::{Figure, PlotError};
use crate::report::overview::range_cell;
use crate::report::page::ReportPage;
use crate::report::sheet::{Cell, SheetBuilder};
use crate::result::StudySupplement;

/// The measurements of one cluster size and setting, with their position in the sweep.
#[derive(Clone, Copy)]
struct SweepRow<'a> {
    group: &'a ClusterGroup,
    /// The swept value, or `None` if the sweep does not apply to this setting.
    point: Option<&'a SweepPoint>,
}

impl SweepRow<'_> {
    fn series(&self) -> &str {
        self.point.map_or(&self.group.key.setting, |point| &point.series)
    }
}

/// Adds the figures and the table, if the plan has a sweep.
pub(super) fn add_section(supplement: &StudySupplement, page: &mut ReportPage) -> Result<(), PlotError> {
    let plan = &supplement.extras.plan;
    let groups = &supplement.groups;
    let Some(key) = plan.extensions.sweep.as_ref().filter(|_| !groups.is_empty()) else {
        return Ok(());
    };

    let rows: Vec<SweepRow<'_>> = groups
        .iter()
        .map(|group| SweepRow { group, point: plan.sweep_point(&group.key.setting) })
        .collect();

    // Each line of a figure holds the rows of one series at one size.
    let mut lines: Vec<Vec<SweepRow<'_>>> = Vec::new();
    for row in &rows {
        let size = row.group.key.size;
        let line = lines
            .iter_mut()
            .find(|line| line[0].series() == row.series() && line[0].group.key.size == size);
        match line {
            Some(line) => line.push(*row),
            None => lines.push(vec![*row]),
        }
    }
    lines.sort_by_key(|line| std::cmp::Reverse(line[0].group.key.size));

    page.add_figure_row(figures(key, &rows, &lines)?);

    let has_series = rows.iter().any(|row| row.series() != rows[0].series());
    // Each column has a heading on the page and its names in the CSV file. Without a heading, it is only in the file.
    let sheet = SheetBuilder::new(lines.concat())
        .add("N", "size", |row| Cell::integer(row.group.key.size as usize))
        .add("", "setting", |row| Cell::text(&row.group.key.setting))
        .add(if has_series { "series" } else { "" }, "series", |row| {
            Cell::text(if has_series { row.series() } else { "" })
        })
        .add("", "key", |_| Cell::text(key))
        .add(key, "value", |row| {
            Cell::maybe(row.point, |point| Cell::text(&point.value))
        })
        .add("", "number", |row| {
            Cell::optional(row.point.and_then(|point| point.number))
        })
        .add("", "unit", |row| {
            Cell::maybe(row.point, |point| Cell::text(&point.unit))
        })
        .add("all know, ms", "all_know_ms", |row| {
            Cell::number(row.group.all_know_ms())
        })
        // The page has this column only if a row has an interval.
        .add_if_any("95 % interval", "low_ms high_ms", |row| {
            Cell::maybe(row.group.confidence_interval(), range_cell)
        })
        // The page shows "3 of 4", and the file has the two columns `unfinished` and `events`.
        .add("unfinished events", "unfinished events", |row| {
            Cell::part_of(row.group.unfinished_count(), row.group.events.curves.len())
        })
        .add("datagrams per node and s", "datagrams_per_s", |row| {
            Cell::optional(row.group.cost.datagrams_per_second)
        })
        .add("bytes per node and s", "bytes_per_s", |row| {
            Cell::optional(row.group.cost.bytes_per_second)
        })
        .sheet;
    page.add_table("sweep", sheet);
    Ok(())
}

/// Draws time, datagrams and bytes against the swept `key`. `lines` holds the same `rows`, grouped by series and size.
fn figures(key: &str, rows: &[SweepRow<'_>], lines: &[Vec<SweepRow<'_>>]) -> Result<Vec<Figure>, PlotError> {
    let mut values: Vec<(&str, Option<f64>)> = Vec::new();
    for point in rows.iter().filter_map(|row| row.point) {
        if !values.iter().any(|(text, _)| *text == point.value) {
            values.push((&point.value, point.number));
        }
    }
    let unit: &str = rows.iter().find_map(|row| row.point).map_or("", |point| &point.unit);
    let axis = SweepAxis::new(key, unit, &values);

    let has_series = rows.iter().any(|row| row.series() != rows[0].series());
    let draw = |name: &str, [what, quantity]: [&str; 2], caption: &str, measure: fn(&ClusterGroup) -> Option<f64>| {
        let point = |row: &SweepRow<'_>| Measurement {
            value: row
                .point
                .and_then(|point| values.iter().position(|(text, _)| *text == point.value)),
            y: measure(row.group).unwrap_or(f64::NAN),
            interval: row.group.confidence_interval().filter(|_| name == "sweep-time"),
        };
        let named_line = |line: &Vec<SweepRow<'_>>| {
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

        // Each line needs a colour of its own from the palette `QUALITATIVE`.
        let shown: Vec<(String, Vec<Measurement>)> = lines.iter().take(QUALITATIVE.len()).map(named_line).collect();
        let more_note = if shown.len() < lines.len() {
            " The table has more sizes and series."
        } else {
            ""
        };
        figure(
            name,
            [&format!("{what} against {key}"), quantity],
            format!("{caption}{more_note}"),
            &axis,
            &shown,
        )
    };

    let mut time_caption = "Median time until all know.".to_owned();
    if rows.iter().any(|row| row.group.confidence_interval().is_some()) {
        time_caption.push_str(" Bars: 95 % intervals over clusters.");
    }
    if rows.iter().any(|row| row.group.all_know_ms().is_infinite()) {
        time_caption.push_str(" A time that was not reached has no point.");
    }
    let datagrams_caption = "All that a node sent during the run, including what a loss dropped at the sender.";

    Ok(vec![
        draw(
            "sweep-time",
            ["Time", "time until all know (ms)"],
            &time_caption,
            |group| Some(group.all_know_ms()),
        )?,
        draw(
            "sweep-datagrams",
            ["Datagrams", "datagrams per node and second"],
            datagrams_caption,
            |group| group.cost.datagrams_per_second,
        )?,
        draw(
            "sweep-bytes",
            ["Bytes", "bytes per node and second"],
            "Their UDP payload.",
            |group| group.cost.bytes_per_second,
        )?,
    ])
}
