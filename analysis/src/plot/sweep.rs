//! Draws the figures of a sweep, an experiment that varies one key of its plan over several values. Each figure shows a
//! measured quantity against the swept value, with a line for each cluster size and series (a setting as the plan's
//! file states it, before the sweep varies it).
//!
//! `small` has the parts of figures that stay readable on a phone. `qualitative` picks a colour from the palette for
//! unordered series, and `plain` formats a number without trailing zeros.

use plotters::element::{Circle, PathElement};
use plotters::prelude::{DashedLineSeries, LineSeries};
use plotters::style::Color;

use crate::plot::small::{self, CANVAS_SIZE};
use crate::plot::style::{Axis, Chart, Drawn, Mark, chart, plain, qualitative, stroke};
use crate::plot::{Figure, PlotError};
use crate::stats::Interval;

/// The largest ratio between the swept numbers for which the axis is linear. Beyond it the axis is logarithmic.
const LINEAR_RATIO_MAX: f64 = 20.0;

/// The swept values, as positions on the horizontal axis.
#[derive(Debug, Clone)]
pub(crate) struct SweepAxis {
    title: String,
    /// The position and the label of each value, in the order of the plan.
    ticks: Vec<(f64, String)>,
}

impl SweepAxis {
    /// Builds the axis for the swept `key`. Each of `values` is a text, with its number if it is numeric. If any value
    /// is not numeric, the values are spaced evenly.
    pub(crate) fn new(key: &str, unit: &str, values: &[(&str, Option<f64>)]) -> Self {
        let Some(numbers) = values.iter().map(|(_, number)| *number).collect::<Option<Vec<f64>>>() else {
            let ticks = values
                .iter()
                .enumerate()
                .map(|(index, (text, _))| (index as f64, (*text).to_owned()));
            return Self { title: key.to_owned(), ticks: ticks.collect() };
        };

        let smallest = numbers.iter().copied().fold(f64::INFINITY, f64::min);
        let is_log = smallest > 0.0 && numbers.iter().any(|number| *number > smallest * LINEAR_RATIO_MAX);
        let notes: Vec<&str> = [unit, if is_log { "log scale" } else { "" }]
            .into_iter()
            .filter(|note| !note.is_empty())
            .collect();

        Self {
            title: if notes.is_empty() {
                key.to_owned()
            } else {
                format!("{key} ({})", notes.join(", "))
            },
            ticks: numbers
                .iter()
                .map(|number| (if is_log { number.ln() } else { *number }, plain(number)))
                .collect(),
        }
    }
}

/// One measurement.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Measurement {
    /// The index of the swept value. It is `None` for a program that does not have the swept key, whose measurement is
    /// drawn as a horizontal dashed line.
    pub value: Option<usize>,
    /// The measured quantity. It is not drawn unless it is finite.
    pub y: f64,
    /// The confidence interval of `y`.
    pub interval: Option<Interval>,
}

/// Draws one figure with the named `lines`. `name` is the figure's file name, `title` its heading, and `quantity` the
/// title of the vertical axis.
pub(crate) fn figure(
    name: &str,
    [title, quantity]: [&str; 2],
    caption: String,
    sweep_axis: &SweepAxis,
    lines: &[(String, Vec<Measurement>)],
) -> Result<Figure, PlotError> {
    let heights = lines
        .iter()
        .flat_map(|(_, points)| points)
        .map(|point| point.interval.map_or(point.y, |range| range.high));
    let top = heights
        .filter(|y| y.is_finite() && *y > 0.0)
        .reduce(f64::max)
        .map_or(1.0, |top| 1.1 * top);

    let mut ticks = sweep_axis.ticks.clone();
    ticks.sort_by(|a, b| a.0.total_cmp(&b.0));
    let low = ticks.first().map_or(0.0, |tick| tick.0);
    let high = ticks.last().map_or(0.0, |tick| tick.0);
    let margin = if high > low { 0.08 * (high - low) } else { 1.0 };

    Figure::draw(name.to_owned(), title.to_owned(), caption, CANVAS_SIZE, |area| {
        let mark = |points: &[Measurement]| {
            if points.iter().all(|point| point.value.is_none()) {
                Mark::Dashed
            } else {
                Mark::Point
            }
        };
        let entries = lines
            .iter()
            .enumerate()
            .map(|(rank, (name, points))| (name.clone(), qualitative(rank), mark(points)));
        let plot_area = small::draw_header(area, title, &entries.collect::<Vec<_>>())?;

        // `labels` is the approximate number of labels. The horizontal axis has none, because `draw_ticks` labels it.
        let mut chart = chart(
            &plot_area,
            &Axis {
                range: low - margin..high + margin,
                title: &sweep_axis.title,
                label: &plain,
                labels: 0,
            },
            &Axis {
                range: 0.0..top,
                title: quantity,
                label: &plain,
                labels: 7,
            },
        )?;
        small::draw_ticks(&plot_area, &chart, &ticks)?;

        for (rank, (_, points)) in lines.iter().enumerate() {
            draw_line(&mut chart, sweep_axis, points, rank)?;
        }
        Ok(())
    })
}

/// Draws the points of one line with their intervals, and connects them. `rank` is the line's index in the figure.
fn draw_line(chart: &mut Chart<'_, '_>, sweep_axis: &SweepAxis, points: &[Measurement], rank: usize) -> Drawn {
    let color = qualitative(rank);
    // Later lines get smaller points, so that they do not hide the points of earlier lines at the same position.
    let radius = [11, 8].get(rank).copied().unwrap_or(6);

    let mut line: Vec<(f64, f64)> = Vec::new();
    for Measurement { value, y, interval } in points {
        let Some(x) = value.map(|value| sweep_axis.ticks[value].0) else {
            let ends = [chart.x_range().start, chart.x_range().end].map(|x| (x, *y));
            let ends: Vec<(f64, f64)> = ends.into_iter().filter(|_| y.is_finite()).collect();
            chart.draw_series(DashedLineSeries::new(ends, 10, 7, stroke(color, 4)))?;
            continue;
        };

        line.push((x, *y));
        if y.is_finite() {
            let bar = interval
                .map(|range| PathElement::new(vec![(x, range.low.max(0.0)), (x, range.high)], stroke(color, 4)));
            chart.draw_series(bar)?;
            chart.draw_series([Circle::new((x, *y), radius, color.filled())])?;
        }
    }

    line.sort_by(|a, b| a.0.total_cmp(&b.0));
    // A missing or infinite value leaves a gap in the line.
    for part in line.split(|(_, y)| !y.is_finite()).filter(|part| part.len() > 1) {
        chart.draw_series(LineSeries::new(part.to_vec(), stroke(color, 3)))?;
    }

    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_stand_at_their_values_and_words_evenly() {
        let axis = |unit, values: &[(&str, Option<f64>)]| {
            let values = SweepAxis::new("key", unit, values);
            (
                values.title,
                values.ticks.iter().map(|tick| tick.0).collect::<Vec<f64>>(),
            )
        };

        assert_eq!(
            axis("%", &[("0 %", Some(0.0)), ("50 %", Some(50.0))]),
            ("key (%)".to_owned(), vec![0.0, 50.0])
        );
        assert_eq!(
            axis("", &[("4", Some(4.0)), ("growing", None)]),
            ("key".to_owned(), vec![0.0, 1.0])
        );
        assert_eq!(
            axis("ms", &[("1ms", Some(1.0)), ("1s", Some(1e3))]).0,
            "key (ms, log scale)"
        );
    }
}
