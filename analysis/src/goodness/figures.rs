//! Draws the figures of the report of `gossip-analysis goodness`. Each figure compares all gossip strategies under one
//! setting (a named variant of the experiment), and each `Cell` holds the measurements of one run.

use plotters::element::{Circle, PathElement};
use plotters::prelude::{DashedLineSeries, LineSeries};
use plotters::style::Color;

use super::{Cell, Quantity, distinct_in_order};
use crate::laws::figures::{label_ends, label_points};
use crate::plot::style::{Axis, Drawn, INK, Mark, chart, legend, mark_sizes, plain, qualitative, stroke, titled};
use crate::plot::{Figure, PlotError, slug};

/// The width of the margin for the names at the right ends of the lines, in pixels.
const NAME_MARGIN_WIDTH: i32 = 330;

/// Draws the time until all nodes know an event against the cluster size N, with both axes logarithmic. Measured values
/// are points, and the model's predictions are dashed lines.
///
/// # Errors
/// [`PlotError::Draw`].
pub fn times(setting: &str, cells: &[&Cell]) -> Result<Figure, PlotError> {
    let title = "Time until all nodes know";
    let caption = format!(
        "{title} against N, setting \"{setting}\", both axes logarithmic: median over events with its 95 % bootstrap interval; dashed, the \
         median of the model without fitted parameters, where there is one."
    );
    let alt = format!("Time to all against N, one line per strategy, {setting}");

    Figure::draw(format!("times-{}", slug(setting)), alt, caption, (1800, 1000), |area| {
        let remaining = titled(area, title, &format!("setting: {setting}"))?;
        let remaining = legend(
            &remaining,
            &[
                (
                    "real nodes, median over events, 95 % interval".to_owned(),
                    INK,
                    Mark::Point,
                ),
                ("simulated nodes".to_owned(), INK, Mark::Ring),
                ("model, no fitted parameter".to_owned(), INK, Mark::Dashed),
            ],
        )?;
        paint_times(&remaining, cells)
    })
}

/// Returns the model's median time until all nodes know an event. Returns `None` if the model has no finite prediction
/// for this run.
fn predicted_median_ms(cell: &Cell) -> Option<f64> {
    // Each test compares one measured quantity with the model's prediction.
    let test = cell
        .tests
        .as_ref()
        .ok()?
        .iter()
        .find(|test| test.quantity == Quantity::All)?;
    test.model.is_finite().then_some(test.model)
}

/// Draws the chart of `times` into `area`, which lies below the title and legend.
fn paint_times(area: &crate::plot::style::Area<'_>, cells: &[&Cell]) -> Drawn {
    // Index 3 holds the time to inform 100 % of the nodes.
    let time_to_all = |cell: &&Cell| cell.times.get(3).filter(|summary| summary.median.is_finite()).copied();
    let shown: Vec<(&Cell, crate::metrics::times::Summary)> = cells
        .iter()
        .filter_map(|cell| Some((*cell, time_to_all(cell)?)))
        .collect();
    if shown.is_empty() {
        return Ok(());
    }

    let mut sizes: Vec<u32> = shown.iter().map(|(cell, _)| cell.size).collect();
    sizes.sort_unstable();
    sizes.dedup();
    let x = |size: u32| f64::from(size).log2();
    let y = |ms: f64| ms.max(0.1).log10();
    // `top` is the upper end of a summary's interval, or its median if that end is infinite.
    let (fastest_ms, slowest_ms) = shown
        .iter()
        .fold((f64::INFINITY, 0.0_f64), |(low, high), (_, summary)| {
            (low.min(summary.interval.low), high.max(summary.top()))
        });
    let (low, high) = (y(fastest_ms).floor(), y(slowest_ms) + 0.08);

    let (_, height) = area.dim_in_pixel();
    let (plot, name_margin) = area.split_horizontally(area.dim_in_pixel().0 as i32 - NAME_MARGIN_WIDTH);
    let no_label = |_: &f64| String::new();
    let power_label = |value: &f64| {
        if value.fract().abs() < 1e-9 {
            plain(&10_f64.powf(*value))
        } else {
            String::new()
        }
    };
    let range = x(sizes[0]) - 0.3..x(sizes[sizes.len() - 1]) + 0.3;
    let mut chart = chart(
        &plot,
        &Axis {
            range,
            title: "number of nodes N (log scale)",
            label: &no_label,
            labels: 0,
        },
        &Axis {
            range: low..high,
            title: "time (ms, log scale)",
            label: &power_label,
            labels: 6,
        },
    )?;
    mark_sizes(&plot, &chart, &sizes, low)?;

    let strategies: Vec<String> = distinct_in_order(cells.iter().map(|cell| cell.strategy.as_str()))
        .into_iter()
        .map(str::to_owned)
        .collect();
    let mut ends = Vec::new();
    for (index, strategy) in strategies.iter().enumerate() {
        let color = qualitative(index);
        let mut strategy_cells: Vec<&(&Cell, crate::metrics::times::Summary)> =
            shown.iter().filter(|(cell, _)| cell.strategy == *strategy).collect();
        strategy_cells.sort_unstable_by_key(|(cell, _)| cell.size);

        // Real nodes share processors and simulated nodes do not, so one line through both kinds would zigzag.
        for simulated in [false, true] {
            let same_backend = strategy_cells.iter().filter(|(cell, _)| cell.simulated == simulated);
            let measured = same_backend
                .clone()
                .map(|(cell, summary)| (x(cell.size), y(summary.median)));
            chart.draw_series(LineSeries::new(measured, stroke(color, 3)))?;
            let model: Vec<(f64, f64)> = same_backend
                .filter_map(|(cell, _)| Some((x(cell.size), y(predicted_median_ms(cell)?))))
                .collect();
            // The dashes are 12 pixels long, with gaps of 8.
            chart.draw_series(DashedLineSeries::new(model, 12, 8, stroke(color, 3)))?;
        }

        for (cell, summary) in &strategy_cells {
            let bar = vec![
                (x(cell.size), y(summary.interval.low)),
                (x(cell.size), y(summary.top())),
            ];
            chart.draw_series([PathElement::new(bar, stroke(color, 3))])?;
            let style = if cell.simulated {
                stroke(color, 3)
            } else {
                color.filled()
            };
            chart.draw_series([Circle::new((x(cell.size), y(summary.median)), 7, style)])?;
        }

        if let Some((cell, summary)) = strategy_cells.last() {
            ends.push((chart.backend_coord(&(x(cell.size), y(summary.median))), strategy, color));
        }
    }

    label_ends(&name_margin, &plot, ends, height as i32)
}

/// Returns the largest cluster size that was measured on real nodes, or the largest simulated size if no nodes were
/// real.
fn largest_size(cells: &[&Cell]) -> u32 {
    let (_, size) = cells
        .iter()
        .map(|cell| (!cell.simulated, cell.size))
        .max()
        .unwrap_or_default();
    size
}

/// Draws the share of uninformed nodes against time at the largest size, on a log scale. Exponential decay appears as a
/// straight line, and doubly exponential decay bends down.
///
/// # Errors
/// [`PlotError::Draw`].
pub fn uninformed(setting: &str, cells: &[&Cell]) -> Result<Figure, PlotError> {
    let size = largest_size(cells);
    let title = "Nodes not yet informed";
    let caption = format!(
        "Share of {size} nodes that have not received an event against the time since its start, on a log scale: mean over events; setting \
         \"{setting}\". A straight line is exponential decay, as of push. Pulls square the share in each round, so that \
         the line bends down."
    );
    let alt = format!("Share of uninformed nodes against time, one line per strategy, {setting}");

    let strategies = distinct_in_order(cells.iter().map(|cell| cell.strategy.as_str()));
    let shown: Vec<&&Cell> = cells
        .iter()
        .filter(|cell| cell.size == size && !cell.uninformed.is_empty())
        .collect();

    Figure::draw(
        format!("uninformed-{}", slug(setting)),
        alt,
        caption,
        (1800, 1000),
        |area| {
            let remaining = titled(area, title, &format!("N = {size} · setting: {setting}"))?;
            let color = |cell: &Cell| {
                let index = strategies.iter().position(|strategy| *strategy == cell.strategy);
                qualitative(index.unwrap_or(0))
            };
            let entries: Vec<_> = shown
                .iter()
                .map(|cell| (cell.strategy.clone(), color(cell), Mark::Line(4)))
                .collect();
            let plot = legend(&remaining, &entries)?;

            // The axis ends at a tenth of a node, because a smaller share comes from a single late event among more
            // than ten.
            let floor = (0.1 / f64::from(size.max(1))).log10();
            let line_end_ms = |cell: &Cell| {
                let last_visible = cell
                    .uninformed
                    .iter()
                    .rev()
                    .find(|(_, share)| *share > 0.0 && share.log10() >= floor);
                last_visible.map_or(1.0, |(ms, _)| *ms)
            };
            let latest_ms = shown.iter().map(|cell| line_end_ms(cell)).fold(1.0, f64::max);

            let power_label = |value: &f64| {
                if value.fract().abs() < 1e-9 {
                    plain(&10_f64.powf(*value))
                } else {
                    String::new()
                }
            };
            let mut chart = chart(
                &plot,
                &Axis {
                    range: 0.0..latest_ms * 1.02,
                    title: "time since the start (ms)",
                    label: &plain,
                    labels: 9,
                },
                &Axis {
                    range: floor..0.05,
                    title: "share of uninformed nodes (log scale)",
                    label: &power_label,
                    labels: 5,
                },
            )?;

            for cell in &shown {
                let line: Vec<(f64, f64)> = cell
                    .uninformed
                    .iter()
                    .take_while(|(_, share)| *share > 0.0)
                    .map(|(ms, share)| (*ms, share.log10()))
                    .filter(|(_, share)| *share >= floor)
                    .collect();
                chart.draw_series(LineSeries::new(line, stroke(color(cell), 4)))?;
            }
            Ok(())
        },
    )
}

/// Draws the time until all nodes know an event against the datagrams per second of the busiest node, at the largest
/// size.
///
/// # Errors
/// [`PlotError::Draw`].
pub fn load(setting: &str, cells: &[&Cell]) -> Result<Figure, PlotError> {
    let title = "Time against the busiest node's load";
    let size = largest_size(cells);
    let strategies = distinct_in_order(cells.iter().map(|cell| cell.strategy.as_str()));

    let point = |cell: &&Cell| {
        // Index 3 holds the time to inform 100 % of the nodes.
        let time = cell.times.get(3).filter(|summary| summary.median.is_finite())?.median;
        let traffic = cell.traffic.as_ref()?;
        (cell.size == size).then(|| (cell.strategy.clone(), traffic.datagrams_per_second_max, time))
    };
    let points: Vec<(String, f64, f64)> = cells.iter().filter_map(point).collect();

    let caption = format!(
        "{title}: median time until all of {size} nodes know against the datagrams that the busiest node sent in a second, all its traffic \
         counted; setting \"{setting}\"."
    );
    let alt = format!("Time to all against load, a point per strategy, {setting}");

    Figure::draw(format!("load-{}", slug(setting)), alt, caption, (1800, 900), |area| {
        let remaining = titled(area, title, &format!("N = {size} · setting: {setting}"))?;

        let load_max = points.iter().map(|&(_, load, _)| load).fold(1.0, f64::max) * 1.35;
        let (low, high) = points
            .iter()
            .fold((f64::INFINITY, 1.0_f64), |(low, high), &(_, _, time)| {
                (low.min(time), high.max(time))
            });
        let power_label = |value: &f64| {
            if value.fract().abs() < 1e-9 {
                plain(&10_f64.powf(*value))
            } else {
                String::new()
            }
        };
        let low = if low.is_finite() {
            low.max(0.1).log10().floor()
        } else {
            0.0
        };
        let mut chart = chart(
            &remaining,
            &Axis {
                range: 0.0..load_max,
                title: "datagrams per second, busiest node",
                label: &plain,
                labels: 8,
            },
            &Axis {
                range: low..high.log10() + 0.15,
                title: "time until all know (ms, log scale)",
                label: &power_label,
                labels: 6,
            },
        )?;

        let mut labels = Vec::new();
        for (name, load, time) in &points {
            let color = qualitative(strategies.iter().position(|strategy| strategy == name).unwrap_or(0));
            let at = (*load, time.max(0.1).log10());
            chart.draw_series([Circle::new(at, 9, color.filled())])?;
            labels.push((chart.backend_coord(&at), name.as_str(), color));
        }
        label_points(&remaining, &labels)
    })
}
