//! Draws informed nodes against time for several cluster sizes in one chart. Each event, leave or crash gets a thin
//! line, and the median of each size a thick one.

use std::collections::BTreeMap;

use plotters::prelude::LineSeries;
use plotters::style::Color;

use crate::curves::Curve;
use crate::plot::overview::median_curve;
use crate::plot::small;
use crate::plot::spread::{CURVES_MAX, step_corners};
use crate::plot::style::{Area, Axis, Drawn, chart, plain, sequential, stroke};

/// Draws the curves of each cluster size up to the time `end`. `titles` holds the titles of the horizontal and the
/// vertical axis, and `label` formats a size for the label at the end of its median line.
pub(crate) fn draw_curves(
    area: &Area<'_>,
    sizes: &BTreeMap<u32, Vec<Curve>>,
    end: f64,
    titles: [&str; 2],
    label: fn(u32) -> String,
) -> Drawn {
    let top = sizes
        .values()
        .flatten()
        .map(|curve| curve.expected)
        .max()
        .unwrap_or(0)
        .max(1) as f64;
    let time_labels = if area.dim_in_pixel().0 > small::CANVAS_SIZE.0 {
        10
    } else {
        6
    };
    let mut chart = chart(
        area,
        &Axis {
            range: 0.0..end,
            title: titles[0],
            label: &plain,
            labels: time_labels,
        },
        &Axis {
            range: 0.0..top * 1.08,
            title: titles[1],
            label: &plain,
            labels: 9,
        },
    )?;

    let mut labels = Vec::new();
    for (rank, (size, curves)) in sizes.iter().enumerate().rev() {
        // The palette is asked for one colour more than there are sizes, so that its lightest colour stays unused.
        let color = sequential(rank, sizes.len() + 1);
        for curve in curves.iter().take(CURVES_MAX) {
            let step_height = 1.0;
            let line = step_corners(&curve.reached_ms, end, step_height);
            chart.draw_series(LineSeries::new(line, color.mix(0.22).stroke_width(2)))?;
        }

        let mut line = median_curve(curves, end);
        // No node knows of a leave or crash at time 0, so such a line stays at zero until the first node learns of it.
        let first_ms = line.first().map_or(end, |point| point.0);
        if first_ms > 0.0 {
            line.splice(0..0, [(0.0, 0.0), (first_ms, 0.0)]);
        }
        labels.extend(line.last().map(|last| (label(*size), *last)));
        chart.draw_series(LineSeries::new(line, stroke(color, 6)))?;
    }

    labels.reverse();
    small::label_ends(area, &chart, &labels)
}
