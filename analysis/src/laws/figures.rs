//! Draws the figures of the report of `gossip-analysis laws`, one for each of its claims. They plot the gossip rounds
//! against the number of nodes N, against the load of the busiest node, and against the copies of the rumor that were
//! sent. The report on goodness of fit shares the functions that place labels.
//!
//! A `Study` holds one strategy's runs, and how their rounds grow with N. The flag of `text_style` selects bold type.

use plotters::element::{Circle, PathElement, Text};
use plotters::prelude::{DashedLineSeries, LineSeries};
use plotters::style::{Color, RGBColor};

use super::fits::{Form, Point};
use super::study::{Growth, Study};
use crate::plot::style::{
    Area, Axis, Chart, Drawn, GREY, INK, MIDDLE_LEFT, TOP_CENTER, chart, plain, qualitative, stroke, text_style, titled,
};
use crate::plot::{Figure, PlotError};

/// The font size of the labels of lines and points.
const LABEL_FONT_SIZE: f64 = 21.0;

/// The width of the margin for the names at the right ends of the lines, in pixels.
const NAME_MARGIN_WIDTH: i32 = 430;

/// A figure that plots one quantity against N, with a labelled line for each strategy.
struct GrowthFigure<'a> {
    title: &'a str,
    subtitle: &'a str,
    /// The function of N in which the horizontal axis is linear, such as log N. [`Form::of`] evaluates it.
    axis: Form,
    /// The name, colour and points of each line.
    lines: Vec<(String, RGBColor, &'a [Point])>,
}

/// Draws the rounds until all nodes are informed against N. The horizontal axis is linear in the law `axis`, so a
/// strategy that follows this law appears as a straight line.
///
/// # Errors
/// [`PlotError::Draw`].
pub(crate) fn growth(studies: &[&Study], axis: Form) -> Result<Figure, PlotError> {
    let (name, reading_hint) = match axis {
        Form::Log => (
            "rounds-log",
            "A strategy that takes log N rounds is a straight line here; one that takes fewer bends down.",
        ),
        _ => (
            "rounds-log-log",
            "A strategy that takes log log N rounds is a straight line here; one that takes log N bends up.",
        ),
    };

    let lines = GrowthFigure {
        title: "Rounds until all N nodes know",
        subtitle: reading_hint,
        axis,
        lines: named_lines(studies, |study| &study.all),
    };

    let caption = format!(
        "Mean number of synchronous rounds until all N nodes know a rumor that one of them started, on an axis \
         in {}. {reading_hint} Bars: two \
         standard errors of the mean, mostly smaller than the points. N to 10^18 by the exact chain; strategies without one end where they \
         can be played node by node.",
        axis.name()
    );
    lines.figure(name, &caption)
}

/// Draws the end phase, that is, the rounds from informing half of the nodes to informing all, with and without loss.
///
/// # Errors
/// [`PlotError::Draw`].
pub(crate) fn end_phase(studies: &[&Study]) -> Result<Figure, PlotError> {
    let subtitle =
        "Without loss the pull half squares the uninformed share each round: log log N. Any loss makes it log N.";
    let lines = GrowthFigure {
        title: "The end phase alone: rounds from 50 % to all",
        subtitle,
        axis: Form::LogLog,
        lines: named_lines(studies, |study| &study.end),
    };

    lines.figure(
        "end-phase",
        &format!("Mean rounds from the moment at which half of the nodes know until all do. {subtitle}"),
    )
}

/// Returns the name, colour and points of a line for each study, and omits lines without points. `select` picks the
/// quantity.
fn named_lines<'a>(
    studies: &[&'a Study],
    select: impl Fn(&'a Study) -> &'a Growth,
) -> Vec<(String, RGBColor, &'a [Point])> {
    let line = |(index, study): (usize, &&'a Study)| {
        (
            study.series.title(),
            qualitative(index),
            select(study).points.as_slice(),
        )
    };
    studies
        .iter()
        .enumerate()
        .map(line)
        .filter(|(_, _, points)| !points.is_empty())
        .collect()
}

impl GrowthFigure<'_> {
    fn figure(&self, name: &str, caption: &str) -> Result<Figure, PlotError> {
        let alt = format!("{} against N, one line per strategy", self.title);
        Figure::draw(name.to_owned(), alt, caption.to_owned(), (1800, 1000), |area| {
            self.paint(area)
        })
    }

    fn paint(&self, area: &Area<'_>) -> Drawn {
        let remaining = titled(area, self.title, self.subtitle)?;

        let points = || self.lines.iter().flat_map(|(_, _, points)| points.iter());
        let nodes_min = points().map(|point| point.nodes).fold(f64::INFINITY, f64::min);
        let nodes_max = points().map(|point| point.nodes).fold(4.0, f64::max);
        let top = points().map(|point| point.mean).fold(1.0, f64::max);
        let (low, high) = (self.axis.of(nodes_min), self.axis.of(nodes_max));

        let (_, height) = remaining.dim_in_pixel();
        let (plot, name_margin) = remaining.split_horizontally(remaining.dim_in_pixel().0 as i32 - NAME_MARGIN_WIDTH);
        let no_label = |_: &f64| String::new();
        let x_title = format!("number of nodes N (axis linear in {})", self.axis.name());
        let pad = 0.02 * (high - low);
        let mut chart = chart(
            &plot,
            &Axis {
                range: low - pad..high + pad,
                title: &x_title,
                label: &no_label,
                // With 0 the axis gets no labels or grid lines. `draw_ticks` adds the powers of ten below.
                labels: 0,
            },
            &Axis {
                range: 0.0..top * 1.05,
                title: "rounds",
                label: &plain,
                labels: 9,
            },
        )?;
        self.draw_ticks(&plot, &chart, nodes_min, nodes_max)?;

        let mut ends = Vec::new();
        for (name, color, points) in &self.lines {
            let position = |point: &Point| (self.axis.of(point.nodes), point.mean);
            chart.draw_series(LineSeries::new(points.iter().map(position), stroke(*color, 4)))?;

            for point in *points {
                let (x, y) = position(point);
                let error = 2.0 * point.sd / (point.runs as f64).sqrt();
                let bar = vec![(x, (y - error).max(0.0)), (x, y + error)];
                chart.draw_series([PathElement::new(bar, stroke(*color, 2))])?;
                chart.draw_series([Circle::new((x, y), 6, color.filled())])?;
            }

            if let Some(last) = points.last() {
                ends.push((chart.backend_coord(&position(last)), name, *color));
            }
        }

        label_ends(&name_margin, &plot, ends, height as i32)
    }

    /// Draws a tick at each power of ten from `nodes_min` to `nodes_max`, and labels the ticks that are far enough
    /// apart on this axis.
    fn draw_ticks(&self, area: &Area<'_>, chart: &Chart<'_, '_>, nodes_min: f64, nodes_max: f64) -> Drawn {
        let (left, top) = area.get_base_pixel();
        // The x coordinate at which the previous label ends.
        let mut label_end = i32::MIN;
        for exponent in nodes_min.log10().ceil() as i32..=nodes_max.log10().floor() as i32 {
            let (x, y) = chart.backend_coord(&(self.axis.of(10_f64.powi(exponent)), 0.0));
            let (x, y) = (x - left, y - top);
            area.draw(&PathElement::new(vec![(x, y), (x, y + 8)], stroke(GREY, 2)))?;

            if x - 30 > label_end {
                area.draw(&Text::new(
                    power_of_ten(exponent),
                    (x, y + 12),
                    text_style(22.0, INK, false, TOP_CENTER),
                ))?;
                label_end = x + 34;
            }
        }
        Ok(())
    }
}

/// Writes names beside the ends of their lines, and moves the names apart where they would overlap.
///
/// `name_margin` is the area to the right of `plot`. Each item of `ends` has the pixel position of a line's end, its
/// name and its colour.
pub(crate) fn label_ends(
    name_margin: &Area<'_>,
    plot: &Area<'_>,
    mut ends: Vec<((i32, i32), &String, RGBColor)>,
    height: i32,
) -> Drawn {
    /// The minimum vertical distance between two names, in pixels.
    const NAME_SPACING_MIN: i32 = 30;

    ends.sort_unstable_by_key(|((_, y), ..)| *y);
    let (_, top) = name_margin.get_base_pixel();
    let mut name_ys: Vec<i32> = ends.iter().map(|((_, y), ..)| y - top).collect();

    // The first pass pushes overlapping names down. The second pushes them back up from the bottom edge.
    for i in 1..name_ys.len() {
        name_ys[i] = name_ys[i].max(name_ys[i - 1] + NAME_SPACING_MIN);
    }

    let bottom = height - 60;
    if let Some(last) = name_ys.last_mut().filter(|last| **last > bottom) {
        *last = bottom;
    }
    for i in (1..name_ys.len()).rev() {
        name_ys[i - 1] = name_ys[i - 1].min(name_ys[i] - NAME_SPACING_MIN);
    }

    let (plot_left, _) = plot.get_base_pixel();
    let plot_right = plot_left + plot.dim_in_pixel().0 as i32;
    for (((x, y), name, color), name_y) in ends.into_iter().zip(name_ys) {
        name_margin.draw(&Text::new(
            name.clone(),
            (20, name_y),
            text_style(LABEL_FONT_SIZE, color, true, MIDDLE_LEFT),
        ))?;
        // A short leader line points from the name towards its line if the name was moved, or if the line ends early.
        if plot_right - x > 80 || (y - top - name_y).abs() > 12 {
            let leader = vec![(0, y - top), (14, name_y)];
            name_margin.draw(&PathElement::new(leader, stroke(color, 1)))?;
        }
    }
    Ok(())
}

/// Writes names beside their points. A name that would overlap another name or point is moved, and connected to its
/// point by a leader line. Each item of `points` has a pixel position, a name and a colour.
pub(crate) fn label_points(area: &Area<'_>, points: &[((i32, i32), &str, RGBColor)]) -> Drawn {
    let (left, top) = area.get_base_pixel();
    let right = area.dim_in_pixel().0 as i32 - 10;
    let position = |&((x, y), ..): &((i32, i32), &str, RGBColor)| (x - left, y - top);

    // The occupied boxes, as (left edge, vertical centre, width). The points themselves are the first of them.
    let mut occupied: Vec<(i32, i32, i32)> = points.iter().map(position).map(|(x, y)| (x - 12, y, 24)).collect();

    for point in points {
        let (x, y) = position(point);
        let (_, name, color) = *point;
        let name_width = crate::plot::style::width(name, LABEL_FONT_SIZE);

        let is_free = |&(label_x, label_y): &(i32, i32)| {
            !occupied.iter().any(|&(other_x, other_y, other_width)| {
                (label_y - other_y).abs() < 25 && label_x < other_x + other_width && other_x < label_x + name_width
            })
        };
        let positions_at = |step: i32| {
            [
                (x + 18, y - 13 * step),
                (x + 18, y + 13 * step),
                (x - 18 - name_width, y - 13 * step),
            ]
        };
        let is_inside = |&(label_x, _): &(i32, i32)| label_x > 125 && label_x + name_width < right;
        let mut candidates = (0..30).flat_map(positions_at).filter(is_inside);
        let (label_x, label_y) = candidates.find(is_free).unwrap_or((x + 18, y));
        occupied.push((label_x, label_y, name_width));

        if (label_y - y).abs() > 13 {
            let end = if label_x > x {
                label_x - 4
            } else {
                label_x + name_width + 4
            };
            area.draw(&PathElement::new(vec![(x, y), (end, label_y)], stroke(color, 1)))?;
        }
        area.draw(&Text::new(
            name.to_owned(),
            (label_x, label_y),
            text_style(LABEL_FONT_SIZE, color, true, MIDDLE_LEFT),
        ))?;
    }

    Ok(())
}

/// Formats 10 to the power `exponent` with superscript digits.
fn power_of_ten(exponent: i32) -> String {
    let digit = |digit: char| "⁰¹²³⁴⁵⁶⁷⁸⁹".chars().nth(digit as usize - '0' as usize).unwrap_or('?');
    format!("10{}", exponent.to_string().chars().map(digit).collect::<String>())
}

/// Cost and time of a strategy at one size.
#[derive(Debug, Clone, PartialEq)]
pub struct Cost {
    /// The strategy.
    pub name: String,
    /// The mean number of rounds until all nodes were informed.
    pub rounds: f64,
    /// The greatest number of calls that one node made in one round, as a mean over the runs.
    pub load: f64,
    /// Copies of the rumor per node, mean over the runs.
    pub copies: f64,
}

/// The kind of cost that a figure plots the time against.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Price {
    /// The greatest load of one node.
    Load,
    /// The copies of the rumor that were sent, per node.
    Copies,
}

/// Draws the rounds against the cost `price` for all strategies, in a cluster of `nodes` nodes.
///
/// # Errors
/// [`PlotError::Draw`].
pub(crate) fn trade_off(costs: &[Cost], nodes: f64, price: Price) -> Result<Figure, PlotError> {
    let (name, title, subtitle, x_title) = match price {
        Price::Load => (
            "trade-off-load",
            "Time against the greatest load of one node",
            "No strategy can be below the dashed line, log N / log(1 + 2Δ): a node that makes and receives Δ calls informs at most 2Δ others per round.",
            "calls of the busiest node in a round, Δ (log scale)",
        ),
        Price::Copies => (
            "trade-off-copies",
            "Time against what is sent",
            "One copy per node is the least that informs everybody.",
            "copies of the rumor sent, per node (log scale)",
        ),
    };

    let value = |cost: &Cost| if price == Price::Load { cost.load } else { cost.copies };
    let caption = format!("{title} at N = {nodes:e}: mean over the runs. {subtitle}");
    let high = costs.iter().map(value).fold(2.0, f64::max).log10() + 0.9;
    let top = costs.iter().map(|cost| cost.rounds).fold(1.0, f64::max) * 1.1;

    Figure::draw(
        name.to_owned(),
        format!("{title}, a point per strategy"),
        caption,
        (1800, 1000),
        |area| {
            let remaining = titled(
                area,
                title,
                &format!("N = {} · {subtitle}", power_of_ten(nodes.log10().round() as i32)),
            )?;

            let power_label = |value: &f64| {
                if value.fract().abs() < 1e-9 {
                    plain(&10_f64.powf(*value))
                } else {
                    String::new()
                }
            };
            let low = if price == Price::Load { -0.05 } else { -0.3 };
            let mut chart = chart(
                &remaining,
                &Axis {
                    range: low..high,
                    title: x_title,
                    label: &power_label,
                    labels: high as usize + 2,
                },
                &Axis {
                    range: 0.0..top,
                    title: "rounds until all know",
                    label: &plain,
                    labels: 8,
                },
            )?;

            if price == Price::Load {
                let bound = |step: i32| {
                    let load = low + (high - low) * f64::from(step) / 100.0;
                    (load, nodes.ln() / (1.0 + 2.0 * 10_f64.powf(load)).ln())
                };
                let line: Vec<(f64, f64)> = (0..=100).map(bound).filter(|(_, rounds)| *rounds <= top).collect();
                chart.draw_series(DashedLineSeries::new(line, 12, 8, stroke(GREY, 3)))?;
            }

            let mut points = Vec::new();
            for (index, cost) in costs.iter().enumerate() {
                let at = (value(cost).max(0.5).log10(), cost.rounds);
                chart.draw_series([Circle::new(at, 9, qualitative(index).filled())])?;
                points.push((chart.backend_coord(&at), cost.name.as_str(), qualitative(index)));
            }
            label_points(&remaining, &points)
        },
    )
}
