//! Draws the distribution of the number of hops that events travelled from their origin to each node.

use plotters::element::Circle;
use plotters::prelude::LineSeries;
use plotters::style::{Color, RGBColor};

use crate::metrics::paths::Paths;
use crate::plot::style::{Area, Axis, Drawn, Mark, chart, legend, sequential, stroke, titled};
use crate::plot::{Figure, PlotError};

/// Draws the share of first deliveries at each number of hops, with one line per cluster size. `name` is the figure's
/// file name, `setting` names the setting, and `runs` pairs each cluster size with its hop counts.
///
/// # Errors
/// Returns [`PlotError::Draw`] if the drawing library fails.
pub fn figure(name: &str, setting: &str, runs: &[(u32, &Paths)]) -> Result<Figure, PlotError> {
    let caption = format!(
        "Number of hops from the origin to the first receipt of an event, setting \"{setting}\": share of all first \
         deliveries at each size."
    );
    let alt = format!("Histogram of hop counts, {setting}");
    Figure::draw(name.to_owned(), alt, caption, (1600, 820), |area| {
        paint(area, setting, runs)
    })
}

fn paint(area: &Area<'_>, setting: &str, runs: &[(u32, &Paths)]) -> Drawn {
    let remaining = titled(
        area,
        "Hops from the origin to each node",
        &format!("setting: {setting} · first deliveries"),
    )?;
    // Each legend entry shows a line of width 5.
    let entries: Vec<(String, RGBColor, Mark)> = runs
        .iter()
        .enumerate()
        .map(|(rank, (size, _))| (format!("N = {size}"), sequential(rank, runs.len()), Mark::Line(5)))
        .collect();
    let remaining = legend(&remaining, &entries)?;

    let hops_max = runs.iter().filter_map(|(_, paths)| paths.hops_max()).max().unwrap_or(1);
    let share =
        |paths: &Paths, hops: u32| paths.hops.get(&hops).copied().unwrap_or(0) as f64 / paths.total().max(1) as f64;
    let top = runs
        .iter()
        .flat_map(|(_, paths)| (1..=hops_max).map(|hops| share(paths, hops)))
        .fold(0.05, f64::max);

    let integer_label = |value: &f64| {
        if value.fract().abs() < 1e-9 {
            format!("{value:.0}")
        } else {
            String::new()
        }
    };
    let percent_label = |share: &f64| format!("{:.0} %", share * 100.0);
    // For each axis, `label` formats a tick, and `labels` is the approximate number of ticks.
    let mut chart = chart(
        &remaining,
        &Axis {
            range: 0.5..f64::from(hops_max) + 0.5,
            title: "hops",
            label: &integer_label,
            labels: (hops_max as usize + 1).min(20),
        },
        &Axis {
            range: 0.0..top * 1.08,
            title: "first deliveries",
            label: &percent_label,
            labels: 6,
        },
    )?;

    for (rank, (_, paths)) in runs.iter().enumerate() {
        let color = sequential(rank, runs.len());
        let line: Vec<(f64, f64)> = (1..=hops_max)
            .map(|hops| (f64::from(hops), share(paths, hops)))
            .collect();
        chart.draw_series(LineSeries::new(line.clone(), stroke(color, 4)))?;
        chart.draw_series(line.into_iter().map(|point| Circle::new(point, 7, color.filled())))?;
    }

    Ok(())
}
