//! Draws the time until all nodes know an event against N, for two gossip implementations (agents) that ran the same
//! experiment plans.

use plotters::element::{Circle, PathElement, Text};
use plotters::prelude::LineSeries;
use plotters::style::{Color, RGBColor};

use crate::metrics::times::Summary;
use crate::plot::style::{
    Area, Axis, Drawn, MIDDLE_LEFT, chart, mark_sizes, plain, qualitative, stroke, text_style, titled,
};
use crate::plot::{Figure, PlotError};

/// Results of one agent under one setting.
#[derive(Debug, Clone)]
pub struct Line {
    /// Index of the agent: 0 or 1.
    pub side: usize,
    /// The name of the experiment plan.
    pub plan: String,
    /// The name of the setting, which is a variant within the plan.
    pub setting: String,
    /// Each cluster size N with the time to inform all its nodes, in milliseconds.
    pub points: Vec<(u32, Summary)>,
}

/// The width reserved for the names at the right ends of the lines, in pixels.
const NAME_MARGIN_WIDTH: i32 = 420;

const LABEL_FONT_SIZE: f64 = 21.0;

/// Draws the time to inform all nodes against N, with both axes logarithmic and one colour per agent.
///
/// # Errors
/// Returns [`PlotError::Draw`] if the drawing library fails.
pub fn times(names: &[String; 2], lines: &[Line]) -> Result<Figure, PlotError> {
    let title = format!("Time until all nodes know: {} beside {}", names[0], names[1]);
    let caption = format!(
        "{title}, both axes logarithmic: median over events with its 95 % bootstrap interval. Settings in which half of the events never \
         reached all nodes have no point."
    );
    let alt = "Time to all against N, one line per agent and setting".to_owned();

    let finite_points = |line: &Line| -> Vec<(u32, Summary)> {
        line.points
            .iter()
            .filter(|(_, summary)| summary.median.is_finite())
            .copied()
            .collect()
    };

    Figure::draw("peers".to_owned(), alt, caption, (1800, 1000), |area| {
        let remaining = titled(area, &title, "same machine, same session, same plans")?;

        let all_points: Vec<(u32, Summary)> = lines.iter().flat_map(finite_points).collect();
        let mut sizes: Vec<u32> = all_points.iter().map(|(size, _)| *size).collect();
        sizes.sort_unstable();
        sizes.dedup();
        let (Some(smallest), Some(largest)) = (sizes.first(), sizes.last()) else {
            return Ok(());
        };

        let x = |size: u32| f64::from(size).log2();
        let y = |ms: f64| ms.max(0.1).log10();
        let low = all_points
            .iter()
            .map(|(_, summary)| y(summary.interval.low))
            .fold(f64::INFINITY, f64::min);
        let high = all_points
            .iter()
            .map(|(_, summary)| y(summary.top()))
            .fold(0.0, f64::max);

        let (_, height) = remaining.dim_in_pixel();
        let (plot, name_margin) = remaining.split_horizontally(remaining.dim_in_pixel().0 as i32 - NAME_MARGIN_WIDTH);
        let no_label = |_: &f64| String::new();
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
                range: x(*smallest) - 0.2..x(*largest) + 0.2,
                title: "number of nodes N (log scale)",
                label: &no_label,
                labels: 0,
            },
            &Axis {
                range: low.floor()..high + 0.1,
                title: "time (ms, log scale)",
                label: &power_label,
                labels: 7,
            },
        )?;
        mark_sizes(&plot, &chart, &sizes, low.floor())?;

        let line_names: Vec<String> = lines
            .iter()
            .map(|line| format!("{}, {}", names[line.side], line.setting))
            .collect();
        let mut ends = Vec::new();
        for (line, name) in lines.iter().zip(&line_names) {
            // Each agent has a colour of the palette for unordered series.
            let color = qualitative(line.side);
            let points = finite_points(line);
            chart.draw_series(LineSeries::new(
                points.iter().map(|(size, summary)| (x(*size), y(summary.median))),
                stroke(color, 3),
            ))?;

            for (size, summary) in &points {
                let bar = vec![(x(*size), y(summary.interval.low)), (x(*size), y(summary.top()))];
                chart.draw_series([PathElement::new(bar, stroke(color, 3))])?;
                chart.draw_series([Circle::new((x(*size), y(summary.median)), 7, color.filled())])?;
            }

            if let Some((size, summary)) = points.last() {
                ends.push((chart.backend_coord(&(x(*size), y(summary.median))), name, color));
            }
        }

        label_ends(&name_margin, &plot, ends, height as i32)
    })
}

/// Writes names beside the ends of their lines, and moves the names apart where they would overlap.
///
/// `name_margin` is the area to the right of `plot`. Each item of `ends` has the pixel position of a line's end, its
/// name and its colour.
fn label_ends(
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
