//! Draws the figures of `docs/lab/findings.md`, which answers whether gossip can inform N nodes in O(log log N)
//! rounds: informed containers against time, rounds against N, and time against datagrams.
//!
//! `gossip-analysis answer` writes these figures.

use std::collections::BTreeMap;

use plotters::drawing::DrawingAreaErrorKind;
use plotters::element::{Circle, PathElement, Text};
use plotters::prelude::{DashedLineSeries, LineSeries};
use plotters::style::{Color, RGBColor, WHITE};

use crate::curves::{Curve, axis_end};
use crate::plot::small::{self, log_log};
use crate::plot::spread::events_in_words;
use crate::plot::style::{
    Area, Axis, GREY, INK, MIDDLE_LEFT, Mark, QUALITATIVE, SvgError, chart, legend, plain, stroke, text_style, titled,
};
use crate::plot::{Figure, PlotError, sizes};
use crate::stats::Interval;

/// The width and height of a full-size figure, in pixels.
const CANVAS_SIZE: (u32, u32) = (1400, 860);

/// One measurement of a gossip strategy.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct StrategyPoint {
    /// Name of the strategy.
    pub strategy: String,
    /// Probability that a datagram is lost.
    pub loss: f64,
    /// The number of nodes in a figure of rounds, or the datagrams per node and second in the figure of cost.
    pub x: f64,
    /// The rounds, or in the figure of cost the milliseconds, until all nodes know the event.
    pub y: f64,
    /// The confidence interval of `y`.
    pub interval: Interval,
}

/// Draws the number of informed containers against time, from the curves of the events at each cluster size.
pub(crate) fn informed_figure(sizes: &BTreeMap<u32, Vec<Curve>>) -> Result<Figure, PlotError> {
    let title = "Informed containers against time";
    let axis_ends = sizes.values().map(|curves| axis_end(curves)).map(|(end, _)| end);
    let end = axis_ends.fold(1.0, f64::max);

    Figure::draw(
        "informed".to_owned(),
        title.to_owned(),
        String::new(),
        CANVAS_SIZE,
        |area| {
            let events = events_in_words(sizes.values().map(Vec::len));
            let remaining = titled(
                area,
                title,
                &format!("thin lines: {events} events for each size; thick lines: their median"),
            )?;

            let axes = ["time since the event's start (ms)", "containers that know the event"];
            sizes::draw_curves(&remaining, sizes, end, axes, |size| format!("{size} containers"))
        },
    )
}

/// Colours for strategies beyond those of [`QUALITATIVE`], from Paul Tol's muted scheme.
const MORE_COLORS: [RGBColor; 4] = [
    RGBColor(0x88, 0x22, 0x55),
    RGBColor(0x33, 0x22, 0x88),
    RGBColor(0x99, 0x99, 0x33),
    RGBColor(0x11, 0x77, 0x33),
];

/// Returns the strategies with their colours, in the order of their first points.
fn strategy_colors(points: &[StrategyPoint]) -> Vec<(&str, RGBColor)> {
    let mut names: Vec<(&str, RGBColor)> = Vec::new();
    let colors = [&QUALITATIVE[..], &MORE_COLORS].concat();
    for point in points {
        if !names.iter().any(|(name, _)| *name == point.strategy) {
            names.push((&point.strategy, colors[names.len() % colors.len()]));
        }
    }

    names
}

/// Returns the distinct loss probabilities of `points`, in ascending order.
fn distinct_losses(points: &[StrategyPoint]) -> Vec<f64> {
    let mut losses: Vec<f64> = points.iter().map(|point| point.loss).collect();
    losses.sort_unstable_by(f64::total_cmp);
    losses.dedup();
    losses
}

/// Returns the legend's entry for all points with loss, if there are any.
fn loss_legend_entry(points: &[StrategyPoint], mark: Mark) -> Option<(String, RGBColor, Mark)> {
    let percents: Vec<String> = distinct_losses(points)
        .iter()
        .filter(|loss| **loss > 0.0)
        .map(|loss| plain(&(loss * 100.0)))
        .collect();
    (!percents.is_empty()).then(|| (format!("with {} % loss", percents.join(", ")), GREY, mark))
}

/// Draws rounds against N on a log log N axis. The left panel shows all strategies, and the right panel enlarges the
/// range of the fastest ones.
pub(crate) fn rounds_figure(points: &[StrategyPoint]) -> Result<Figure, PlotError> {
    let title = "Rounds until all nodes know, against N";
    let rounds_max = points.iter().map(|point| point.y).fold(1.0, f64::max);

    Figure::draw(
        "rounds".to_owned(),
        title.to_owned(),
        String::new(),
        CANVAS_SIZE,
        |area| {
            let remaining = titled(
                area,
                title,
                "each step on the axis squares N: log log N is a straight line, log N bends upwards",
            )?;
            let entries = strategy_colors(points)
                .into_iter()
                .map(|(name, color)| (name.to_owned(), color, Mark::Line(5)));
            let remaining = legend(
                &remaining,
                &entries
                    .chain(loss_legend_entry(points, Mark::Dashed))
                    .collect::<Vec<_>>(),
            )?;

            let (left, right) = remaining.split_horizontally(CANVAS_SIZE.0 / 2);
            let top = rounds_max * 1.05;
            draw_rounds_panel(&left, points, "rounds", top, 5)?;

            let enlarged_top = (fastest_rounds(points) * 2.3).clamp(1.0, top);
            draw_rounds_panel(&right, points, "rounds, enlarged", enlarged_top, 5)?;
            Ok(())
        },
    )
}

/// Returns the rounds that the fastest strategy needs at the largest cluster size.
fn fastest_rounds(points: &[StrategyPoint]) -> f64 {
    let largest = points.iter().map(|point| point.x).fold(0.0, f64::max);
    points
        .iter()
        .filter(|point| point.x == largest)
        .map(|point| point.y)
        .fold(f64::INFINITY, f64::min)
}

/// Draws rounds against N without loss, on the small canvas used at the top of a report. Each strategy's name is
/// written beside its line.
pub(crate) fn model_rounds_figure(points: &[StrategyPoint]) -> Result<Figure, PlotError> {
    let points: Vec<StrategyPoint> = points.iter().filter(|point| point.loss == 0.0).cloned().collect();
    let caption = "Computed from models of synchronous rounds without loss; nothing here was measured in this run. On \
                   this axis log log N is a straight line, and log N bends upwards.";
    let alt = "Rounds until all nodes know against N in the models, for each strategy".to_owned();

    Figure::draw(
        "model-rounds".to_owned(),
        alt,
        caption.to_owned(),
        small::CANVAS_SIZE,
        |area| {
            let remaining = small::draw_header(area, "Models, not this run: rounds against N", &[])?;

            // The names take a column on the right, so `names_left` is the x coordinate at which that column begins.
            let widest = points
                .iter()
                .map(|point| crate::plot::style::width(&point.strategy, small::LABEL_FONT_SIZE))
                .max()
                .unwrap_or(0);
            let names_left = small::CANVAS_SIZE.0 as i32 - widest.min(400) - 8;
            let (plot, _) = remaining.split_horizontally(names_left + 10);

            let top = points
                .iter()
                .map(|point| point.y * 1.05)
                .fold(1.0, f64::max)
                .min(fastest_rounds(&points) * 7.0)
                .max(1.0);
            let ends = draw_rounds_panel(&plot, &points, "rounds until all know, in the model", top, 0)?;
            small::draw_name_column(&remaining, names_left, ends)
        },
    )
}

/// Draws one panel of rounds against N, with a line for each strategy and loss. The vertical axis ends at `top`, and
/// `radius` is the size of the points. Returns where each line without loss ends, so that the caller can label it.
fn draw_rounds_panel(
    area: &Area<'_>,
    points: &[StrategyPoint],
    title: &str,
    top: f64,
    radius: u32,
) -> Result<Vec<small::LineEnd>, DrawingAreaErrorKind<SvgError>> {
    let positions = || points.iter().map(|point| log_log(point.x));
    let low = positions().fold(f64::INFINITY, f64::min) - 0.1;
    let high = positions().fold(f64::NEG_INFINITY, f64::max) + 0.1;
    let mut chart = chart(
        area,
        &Axis {
            range: low..high,
            title: "nodes N (log log scale)",
            label: &plain,
            // With 0 the axis gets no labels or grid lines. Its ticks are drawn below.
            labels: 0,
        },
        &Axis { range: 0.0..top, title, label: &plain, labels: 10 },
    )?;

    let ticks = [
        (1, "10"),
        (2, "10²"),
        (4, "10⁴"),
        (8, "10⁸"),
        (16, "10¹⁶"),
        (32, "10³²"),
    ];
    let ticks = ticks.map(|(exponent, label)| (log_log(10f64.powi(exponent)), label.to_owned()));
    let visible_ticks: Vec<_> = ticks.into_iter().filter(|(x, _)| (low..high).contains(x)).collect();
    small::draw_ticks(area, &chart, &visible_ticks)?;

    let mut ends = Vec::new();
    for (name, color) in strategy_colors(points) {
        for loss in distinct_losses(points) {
            let line_points = points
                .iter()
                .filter(|point| point.strategy == name && point.loss == loss);
            let mut line: Vec<(f64, f64)> = line_points.map(|point| (log_log(point.x), point.y)).collect();
            line.sort_unstable_by(|a, b| a.0.total_cmp(&b.0));

            if loss > 0.0 {
                chart.draw_series(DashedLineSeries::new(clip_line(&line, top), 10, 7, stroke(color, 3)))?;
            } else {
                let shown = clip_line(&line, top);
                ends.extend(
                    shown
                        .last()
                        .map(|end| (small::pixel_position(area, &chart, *end), name.to_owned(), color)),
                );
                chart.draw_series(LineSeries::new(shown, stroke(color, 4)))?;
                chart.draw_series(
                    line.iter()
                        .filter(|(_, y)| *y <= top)
                        .map(|at| Circle::new(*at, radius, color.filled())),
                )?;
            }
        }
    }

    Ok(ends)
}

/// Returns `line` up to the point at which it first rises above `top`.
fn clip_line(line: &[(f64, f64)], top: f64) -> Vec<(f64, f64)> {
    let mut kept: Vec<(f64, f64)> = line.iter().copied().take_while(|(_, y)| *y <= top).collect();
    if let (Some(&(x, y)), Some(&(next_x, next_y))) = (kept.last(), line.get(kept.len())) {
        kept.push((x + (next_x - x) * (top - y) / (next_y - y), top));
    }
    kept
}

/// Draws the time until all nodes know an event against the datagrams that each strategy sends.
pub(crate) fn cost_figure(points: &[StrategyPoint]) -> Result<Figure, PlotError> {
    let title = "Time against datagrams";
    let right = points.iter().map(|point| point.x).fold(1.0, f64::max) * 1.25;
    let top = points
        .iter()
        .map(|point| point.interval.high.max(point.y))
        .fold(1.0, f64::max)
        * 1.06;

    Figure::draw(
        "cost".to_owned(),
        title.to_owned(),
        String::new(),
        CANVAS_SIZE,
        |area| {
            let remaining = titled(area, title, "lower left is better; bars: 95 % intervals over clusters")?;
            let entries = [("without loss".to_owned(), GREY, Mark::Point)]
                .into_iter()
                .chain(loss_legend_entry(points, Mark::Ring));
            let remaining = legend(&remaining, &entries.collect::<Vec<_>>())?;

            let mut chart = chart(
                &remaining,
                &Axis {
                    range: 0.0..right,
                    title: "datagrams sent per node and second",
                    label: &plain,
                    labels: 10,
                },
                &Axis {
                    range: 0.0..top,
                    title: "median time until all know (ms)",
                    label: &plain,
                    labels: 9,
                },
            )?;

            for (name, color) in strategy_colors(points) {
                let mut strategy_points: Vec<&StrategyPoint> =
                    points.iter().filter(|point| point.strategy == name).collect();
                strategy_points.sort_by(|a, b| a.loss.total_cmp(&b.loss));
                chart.draw_series(LineSeries::new(
                    strategy_points.iter().map(|point| (point.x, point.y)),
                    color.mix(0.5).stroke_width(2),
                ))?;

                for StrategyPoint { loss, x, y, interval, .. } in &strategy_points {
                    let fill = if *loss > 0.0 { WHITE } else { color };
                    chart.draw_series([
                        Circle::new((*x, *y), 9, fill.filled()),
                        Circle::new((*x, *y), 9, stroke(color, 3)),
                    ])?;
                    chart.draw_series([PathElement::new(
                        vec![(*x, interval.low), (*x, interval.high)],
                        stroke(color, 3),
                    )])?;
                }

                let last = strategy_points[strategy_points.len() - 1];
                let (x, y) = small::pixel_position(&remaining, &chart, (last.x, last.y));
                let is_bold = false;
                remaining.draw(&Text::new(
                    name.to_owned(),
                    (x + 18, y - 6),
                    text_style(23.0, INK, is_bold, MIDDLE_LEFT),
                ))?;
            }

            Ok(())
        },
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_that_leaves_the_panel_ends_at_its_edge() {
        assert_eq!(
            clip_line(&[(0.0, 2.0), (1.0, 6.0), (2.0, 14.0)], 10.0),
            [(0.0, 2.0), (1.0, 6.0), (1.5, 10.0)]
        );
        assert_eq!(clip_line(&[(0.0, 12.0), (1.0, 16.0)], 10.0), []);
    }
}
